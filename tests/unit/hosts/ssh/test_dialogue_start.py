"""A dialogue that does not begin leaves no script waiting on the host."""

from unittest.mock import Mock

import pytest

from runbook.hosts.ssh import streams


def test_interrupted_wait_for_the_lock_closes_the_channel(monkeypatch: pytest.MonkeyPatch) -> None:
    stream = Mock(has_begun=False, has_ended=False, receive=Mock(side_effect=KeyboardInterrupt))
    monkeypatch.setattr(streams, "_Stream", lambda *_: stream)
    with pytest.raises(KeyboardInterrupt):
        streams.Dialogue(Mock(), "cat", "label", silence=60, exclusive=True)
    stream.close.assert_called_once()
