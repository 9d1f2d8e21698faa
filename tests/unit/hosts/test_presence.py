"""Only a refused connection shows that nothing runs."""

import socket

import pytest
import requests

from runbook.hosts.presence import Presence, listening, presence_of


def test_a_port_is_present_while_a_program_listens() -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        assert listening(*server.getsockname()) is Presence.ABSENT
        with requests.Session() as session:
            session.trust_env = False
            with pytest.raises(requests.ConnectionError) as refused:
                session.get(f"http://127.0.0.1:{server.getsockname()[1]}", timeout=5)
        assert presence_of(refused.value) is Presence.ABSENT
        server.listen()
        assert listening(*server.getsockname()) is Presence.PRESENT


@pytest.mark.parametrize("error", [TimeoutError(), ConnectionResetError(), OSError(113, "No route to host")])
def test_other_errors_leave_it_unknown(error: OSError) -> None:
    assert presence_of(error) is Presence.UNKNOWN


def test_a_presence_is_neither_true_nor_false() -> None:
    with pytest.raises(TypeError):
        bool(Presence.UNKNOWN)
