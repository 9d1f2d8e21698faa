"""The guard of a kernel, without a kernel. test_entries.py stops real ones."""

import signal
import threading
from queue import Queue
from types import SimpleNamespace

import pytest
from ipykernel.kernelapp import IPKernelApp

from runbook.run.kernels import stopping


@pytest.fixture
def kernel(tmp_path, monkeypatch):
    """A kernel whose `events` are the signals that its guard repeats, and its exit."""
    connection = tmp_path / "kernel.json"
    connection.touch()
    events = Queue()

    def leave(_):
        events.put("exit")
        raise SystemExit  # ends the thread

    application = SimpleNamespace(abs_connection_file=connection, io_loop=SimpleNamespace(add_callback=lambda _: None))
    monkeypatch.setattr(IPKernelApp, "instance", lambda: application)
    monkeypatch.setattr(threading, "excepthook", lambda _: None)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    monkeypatch.setattr(signal, "pthread_kill", lambda *_: events.put("signal"))
    monkeypatch.setattr(stopping.os, "_exit", leave)
    monkeypatch.setattr(stopping, "_LAST_REPLY", 0)
    monkeypatch.setattr(stopping.StopGuard, "current", None)
    yield SimpleNamespace(connection=str(connection), events=events)
    for thread in threading.enumerate():
        if thread.name == "stop":
            thread.join(30)


def test_a_launcher_sees_the_guard_until_its_release(kernel):
    assert not stopping.is_guarded(kernel.connection)
    guard = stopping.StopGuard(lambda: None)
    is_guarded = stopping.is_guarded(kernel.connection)
    guard.release()
    assert is_guarded
    assert not stopping.is_guarded(kernel.connection)


def test_a_request_is_repeated_until_the_chapter_has_closed(kernel):
    guard = stopping.StopGuard(lambda: None)
    guard.reason = "interrupted by SIGTERM"
    try:
        assert [kernel.events.get(timeout=30) for _ in range(2)] == ["signal", "signal"]
    finally:
        guard.release()
    assert set(iter(lambda: kernel.events.get(timeout=30), "exit")) <= {"signal"}
