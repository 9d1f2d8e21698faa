"""Events: every observer gets them, with secrets masked."""

import threading

import pytest

from runbook import events, secrets


def test_observers_get_events_until_they_unsubscribe() -> None:
    received: list[events.Event] = []
    unsubscribe = events.subscribe(received.append)
    events.emit(event="step", host="node1")
    unsubscribe()
    events.emit(event="step", host="node2")
    assert received == [{"event": "step", "host": "node1"}]


def test_each_observer_gets_a_copy(emitted: list[events.Event]) -> None:
    unsubscribe = events.subscribe(lambda event: event.clear())
    events.emit(event="step", host="node1")
    unsubscribe()
    events.emit(event="step", host="node2")
    assert [event["host"] for event in emitted] == ["node1", "node2"]


def test_secrets_are_masked_at_any_depth(emitted: list[events.Event], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REHEARSAL_SECRET", "a-secret-for-events")
    secrets.SecretReference("env:REHEARSAL_SECRET").resolve()
    events.emit(event="check", evidence="password a-secret-for-events", table=[{"key": "a-secret-for-events"}])
    assert emitted == [{"event": "check", "evidence": "password ***", "table": [{"key": "***"}]}]


def test_an_error_of_an_observer_reaches_the_emitter() -> None:
    def full(event: events.Event) -> None:
        raise OSError("disk full")

    unsubscribe = events.subscribe(full)
    with pytest.raises(OSError, match="disk full"):
        events.emit(event="step")
    unsubscribe()


def test_no_event_is_lost_between_threads(emitted: list[events.Event]) -> None:
    def emit(host: str) -> None:
        for number in range(200):
            events.emit(event="step", host=host, n=number)

    threads = [threading.Thread(target=emit, args=(host,)) for host in ("node1", "node2", "node3")]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    for host in ("node1", "node2", "node3"):
        assert [event["n"] for event in emitted if event["host"] == host] == list(range(200))
