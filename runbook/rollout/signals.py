"""Handle termination signals, so that a command can close its record before it exits."""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType

Handler = Callable[[int, FrameType | None], object] | int | None


def handle(handler: Handler) -> dict[int, Handler]:
    """Set the handler of SIGINT, SIGTERM and SIGHUP. Return the handlers that it replaced, by signal.

    A signal that is ignored (nohup, background jobs of a shell) stays ignored.
    """
    return {
        number: signal.signal(number, handler)
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
        if signal.getsignal(number) is not signal.SIG_IGN
    }


@contextmanager
def interrupts_deferred(message: str) -> Iterator[None]:
    """Answer Ctrl-C in the `with` block with `message` on standard error, and raise KeyboardInterrupt at its end."""
    if threading.current_thread() is not threading.main_thread() or not callable(signal.getsignal(signal.SIGINT)):
        yield  # no interrupt arrives here
        return
    interrupted = threading.Event()

    def explain(number: int, frame: FrameType | None) -> None:
        interrupted.set()
        os.write(2, f"{message}\n".encode())  # print() may fail in a handler: the signal may have interrupted a print()

    handler = signal.signal(signal.SIGINT, explain)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, handler)
    if interrupted.is_set():
        raise KeyboardInterrupt
