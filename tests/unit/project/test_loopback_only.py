"""The guard against SSH to foreign addresses. It wraps a double here, so nothing connects."""

from unittest.mock import Mock

import pytest

from tests.support.loopback_only import guarded


@pytest.mark.parametrize("address", ["192.0.2.1", "2001:db8::1"])
def test_a_foreign_address_fails_the_test_before_it_is_connected(address: str) -> None:
    connect, refused = Mock(), []
    with pytest.raises(pytest.fail.Exception, match=f"opened SSH to {address}"):
        guarded(connect, refused)(None, hostname=address, port=22)
    assert refused == [address]
    connect.assert_not_called()


@pytest.mark.parametrize(("address", "sock"), [("127.0.0.2", None), ("::1", None), ("192.0.2.1", "a proxy")])
def test_the_loopback_and_a_proxy_of_the_test_are_connected(address: str, sock: str | None) -> None:
    connect = Mock()
    guarded(connect, [])(None, hostname=address, sock=sock)
    connect.assert_called_once_with(None, address, sock=sock)
