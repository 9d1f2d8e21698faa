"""Handle termination signals, so that a command can close its record before it exits."""

from __future__ import annotations

import signal
from collections.abc import Callable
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
