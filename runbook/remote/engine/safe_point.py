"""Let Ctrl-C, or JupyterLab's stop button, end a call at a safe point: never between a restart and its verdict."""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from types import FrameType

DEFERRED = "stopping at a safe point: a change in progress ends first, with its rollback. Interrupt again to abort.\n"


@dataclass
class Interruption:
    """Whether a call must begin nothing more.

    is_stopping: asks the rollout, whose signal may not have reached this process.
    is_deferred: whether a change is in progress. The first signal is then only noted.
    is_noted: whether the call has learnt of the request.
    """

    is_stopping: Callable[[], bool] = lambda: False
    is_deferred: bool = False
    is_noted: bool = False

    @property
    def is_requested(self) -> bool:
        """Whether the operator has interrupted the run."""
        self.is_noted = self.is_noted or self.is_stopping()
        return self.is_noted


@contextmanager
def interruptible(is_stopping: Callable[[], bool] = lambda: False) -> Iterator[Interruption]:
    """Handle SIGINT during a call. If it was deferred, raise KeyboardInterrupt when the call ends without an error.

    A call is not interrupted if it is part of another one, or cleans up after an exception.
    """
    is_outermost = signal.getsignal(signal.SIGINT) is signal.default_int_handler
    if threading.current_thread() is not threading.main_thread() or not is_outermost:
        yield Interruption()
        return
    is_cleanup = sys.exception() is not None
    interruption = Interruption() if is_cleanup else Interruption(is_stopping)
    signals = 0

    def handle(number: int, frame: FrameType | None) -> None:
        nonlocal signals
        signals += 1
        interruption.is_noted = not is_cleanup  # Python discards the exception if it is raised in a finalizer
        if signals > 1 or not (interruption.is_deferred or is_cleanup):
            raise KeyboardInterrupt
        with suppress(OSError):  # print() may fail in a handler: the signal may have interrupted a print()
            os.write(2, DEFERRED.encode())

    signal.signal(signal.SIGINT, handle)
    try:
        yield interruption
    finally:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    if signals or interruption.is_noted:
        raise KeyboardInterrupt
