"""Handle termination signals, so that a command can close its record before it exits."""

import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType

from runbook._util.stdio import write_to_terminal

Handler = Callable[[int, FrameType | None], object] | int | None
_ECHO = 0.05
"""Seconds within which a second signal is the first one again: timeout(1) sends it to a process and to its group."""


def handle(handler: Handler) -> dict[int, Handler]:
    """Set the handler of SIGINT, SIGTERM and SIGHUP. Return the handlers that it replaced, by signal.

    A signal that is ignored (nohup, background jobs of a shell) stays ignored.
    """
    return {
        number: signal.signal(number, handler)
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
        if signal.getsignal(number) is not signal.SIG_IGN
    }


def is_echo(number: int, first_at: float) -> bool:
    """Return whether a signal only repeats the one that arrived at `first_at`, a time of `time.monotonic`."""
    # A terminal that closes sends SIGHUP twice, by the kernel and by the shell.
    return number == signal.SIGHUP or time.monotonic() - first_at < _ECHO


@contextmanager
def interrupts_deferred(message: str) -> Iterator[None]:
    """Answer Ctrl-C in the `with` block with `message` on standard error, and raise KeyboardInterrupt at its end."""
    if threading.current_thread() is not threading.main_thread() or not callable(signal.getsignal(signal.SIGINT)):
        yield  # no interrupt arrives here
        return
    interrupted = threading.Event()

    def explain(number: int, frame: FrameType | None) -> None:
        interrupted.set()
        write_to_terminal(f"{message}\n")

    handler = signal.signal(signal.SIGINT, explain)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, handler)
    if interrupted.is_set():
        raise KeyboardInterrupt
