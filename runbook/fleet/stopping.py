"""Signals during a fleet run. The first starts no further site; the second also interrupts those that run."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from types import FrameType

from runbook.run import signals

FIRST = "no further site is started; waiting for those that run. A second signal (Ctrl-C) interrupts them.\n"
LATER = "interrupting the sites that run; each closes its record\n"


@dataclass
class StopRequest:
    """The number of the first signal, 0 before it, and whether another one followed."""

    signal: int = 0
    is_urgent: bool = False


@contextmanager
def requested() -> Iterator[StopRequest]:
    """Turn SIGINT, SIGTERM and SIGHUP into a request during the `with` block. Must be called in the main thread."""
    request = StopRequest()

    def handle(number: int, frame: FrameType | None) -> None:
        # A terminal that closes sends SIGHUP twice, by the kernel and by the shell.
        request.is_urgent |= bool(request.signal) and number != signal.SIGHUP
        request.signal = request.signal or number
        with suppress(OSError):  # the terminal may be gone
            os.write(2, (LATER if request.is_urgent else FIRST).encode())

    handlers = signals.handle(handle)
    try:
        yield request
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
