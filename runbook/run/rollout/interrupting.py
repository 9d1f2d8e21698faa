"""What SIGINT, SIGTERM and SIGHUP do to a rollout.

The first signal lets the chapter of an apply stop at a safe point. A second one aborts it, and so does the first where
nothing is being changed. The rollout also polls for each signal: Python discards an exception inside a finalizer.
"""

import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

from runbook._util.stdio import write_to_terminal
from runbook.run import signals
lazy from runbook.run.kernels.kernel import NotebookKernel

STOPPING = (
    "stopping at a safe point: a restart in progress ends first, with its rollback, and nothing more begins. "
    "A second signal (Ctrl-C) aborts.\n"
)
CLOSING = (
    "ending the chapter and closing the record; wait a moment. If you kill the process (SIGKILL), the next `runbook` "
    "command closes the record.\n"
)


class Interrupted(KeyboardInterrupt):
    """A signal ended the rollout. No `except Exception` catches it."""

    def __init__(self, number: int) -> None:
        self.signal = signal.Signals(number)
        super().__init__(f"interrupted by {self.signal.name}")


class Stop:
    """The signals that a rollout has received."""

    def __init__(self) -> None:
        self._number = 0
        self._received_at = 0.0
        self._is_aborted = self._is_held = False
        self._kernel: NotebookKernel | None = None

    def reason(self) -> str | None:
        """Return "interrupted by SIGNAL" once a signal has arrived, otherwise None."""
        return str(Interrupted(self._number)) if self._number else None

    def reason_to_abort(self) -> str | None:
        """Return why the running chapters must end at once; None while they may go on."""
        return self.reason() if self._is_aborted else None

    def raise_if_requested(self) -> None:
        """If a signal has arrived, `hold` all further ones, and raise Interrupted."""
        if self._number:
            self.hold()
            raise Interrupted(self._number)

    def hold(self) -> None:
        """From now on, answer signals only with a message."""
        self._is_held = True

    @contextmanager
    def passed_to(self, kernel: NotebookKernel | None) -> Iterator[None]:
        """During the `with` block, the first signal only asks this kernel to stop (`kernels/stopping.py`)."""
        self._kernel = kernel
        try:
            yield
        finally:
            self._kernel = None

    def handle(self, number: int, frame: FrameType | None) -> None:
        """Store a signal. The first asks the kernel of `passed_to` to stop safely, and a second one kills it.

        Raises Interrupted on that second signal, or on the first without a kernel. After `hold`, only prints a message.
        """
        is_first = not self._number
        if self._is_held:
            write_to_terminal(CLOSING)
            return
        if is_first:
            self._number, self._received_at = number, time.monotonic()
        if is_first and self._kernel is not None:
            self._kernel.interrupt()
            write_to_terminal(STOPPING)
            return
        if not is_first and signals.is_echo(number, self._received_at):
            return
        self._is_aborted = True
        if not is_first and self._kernel is not None:
            self._kernel.abort()
        self.raise_if_requested()


@contextmanager
def stop_on_signals() -> Iterator[Stop]:
    """Handle the signals during the `with` block. Must be called in the main thread."""
    stop = Stop()
    handlers = signals.handle(stop.handle)
    try:
        yield stop
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
