"""Let Ctrl-C, or JupyterLab's stop button, end a call at a safe point: never between a restart and its verdict."""

import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from types import FrameType

from runbook._util.stdio import write_to_terminal
from runbook.errors import RunbookError
from runbook.events import emit_note

DEFERRED = "stopping at a safe point: a change in progress ends first, with its rollback. Interrupt again to abort.\n"


class Aborted(KeyboardInterrupt):
    """A second Ctrl-C has ended a change before its safe point."""


@dataclass
class Interruption:
    """Whether a call must begin nothing more.

    is_stopping: returns whether the process was asked to stop, perhaps before the call began.
    is_deferred: whether a change is in progress. The first signal is then only noted.
    is_noted: whether the call has learnt of the request.
    is_cleanup: whether the call cleans up after an exception. It then runs to its end.
    """

    is_stopping: Callable[[], bool] = lambda: False
    is_deferred: bool = False
    is_noted: bool = False
    is_cleanup: bool = False

    @property
    def is_requested(self) -> bool:
        """Whether the operator has interrupted the run. Asks `is_stopping`, and keeps a yes in `is_noted`."""
        self.is_noted = self.is_noted or self.is_stopping()
        return self.is_noted

    def note(self) -> bool:
        """Mark the call as interrupted, unless it is a cleanup. Return whether KeyboardInterrupt may be raised now."""
        self.is_noted = not self.is_cleanup  # Python discards the exception if it is raised in a finalizer
        return not (self.is_deferred or self.is_cleanup)


_running: Interruption | None = None
"""The outermost call of the main thread."""


def request_stop() -> bool:
    """Mark the running call as interrupted, and return whether a handler of SIGTERM or SIGHUP may raise now.

    They may not while other code has taken over SIGINT, which is how it protects its work.
    """
    if _running is not None:
        return _running.note()
    return signal.getsignal(signal.SIGINT) is signal.default_int_handler


@contextmanager
def interruptible(is_stopping: Callable[[], bool] = lambda: False) -> Iterator[Interruption]:
    """Handle SIGINT during a call. If it was deferred, raise KeyboardInterrupt when the call ends without an error.

    A call is not interrupted if it is part of another one, or cleans up after an exception.
    """
    global _running
    is_outermost = signal.getsignal(signal.SIGINT) is signal.default_int_handler
    if threading.current_thread() is not threading.main_thread() or not is_outermost:
        yield Interruption()
        return
    is_cleanup = sys.exception() is not None
    interruption = Interruption(is_cleanup=True) if is_cleanup else Interruption(is_stopping)
    signals = 0

    def handle(number: int, frame: FrameType | None) -> None:
        """Raise KeyboardInterrupt if that is safe. Otherwise defer the first SIGINT, and abort on the second."""
        nonlocal signals
        signals += 1
        if interruption.note():
            raise KeyboardInterrupt
        if signals > 1:
            raise Aborted
        write_to_terminal(DEFERRED)

    try:
        _running = interruption
        signal.signal(signal.SIGINT, handle)
        yield interruption
    except RunbookError:
        if interruption.is_noted:  # the failure is the outcome, so nothing else would show the request
            emit_note("a stop was requested; the change in progress ended first, and failed")
        raise
    finally:
        _running = None
        signal.signal(signal.SIGINT, signal.default_int_handler)
    if signals or interruption.is_noted:
        raise KeyboardInterrupt
