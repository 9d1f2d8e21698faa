"""The trace: one line for each execution over SSH and each request, for debugging.

The lines go to the logger `runbook.trace`, at the level DEBUG. `--trace` and the variable RUNBOOK_TRACE print them to
standard error. They name host, subject, status and duration, and never a script or anything that was read.
The exchanges that are still open also tell what a slow command waits for (`describe_wait`, `reporting_waits`).
"""

import logging
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from runbook._util.stdio import VISIBLE
from runbook.events import emit_progress
from runbook.secrets import mask

VARIABLE = "RUNBOOK_TRACE"
SLOW = 2.0
"""Seconds after which an open exchange is reported as progress."""
ANSWER = "an answer"
"""What an exchange waits for, unless it names something else."""

logger = logging.getLogger("runbook.trace")


class _Printer(logging.Handler):
    """Prints to the standard error of the moment, which a notebook and the progress display replace."""

    forward: Callable[[str], None] | None = None

    def emit(self, record: logging.LogRecord) -> None:
        if self.forward is not None:
            self.forward(record.getMessage())
        else:
            moment = f"{time.strftime('%H:%M:%S', time.localtime(record.created))}.{record.msecs:03.0f}"
            sys.stderr.write(f"{moment} {record.getMessage()}\n")


_printer = _Printer()
_switching = threading.Lock()


def forward_to(receive: Callable[[str], None] | None) -> None:
    """Pass the lines to `receive` instead of printing them: a kernel of a rollout has no terminal."""
    _printer.forward = receive


def is_on() -> bool:
    """Return whether tracing is on. Also add or remove the printing handler, as RUNBOOK_TRACE is set now."""
    is_wanted = os.environ.get(VARIABLE, "").lower() not in ("", "0", "false", "no")
    with _switching:
        if is_wanted and _printer not in logger.handlers:
            logger.addHandler(_printer)
            logger.setLevel(logging.DEBUG)
        elif not is_wanted and _printer in logger.handlers:
            logger.removeHandler(_printer)
            logger.setLevel(logging.NOTSET)
    return logger.isEnabledFor(logging.DEBUG)


def log(line: str) -> None:
    """Add a line to the trace."""
    if is_on():
        logger.debug("%s", mask(line).translate(VISIBLE))


@dataclass
class TraceSpan:
    """One exchange with a host. `status` is set when it is known.

    `subject` is for the trace. `awaited` is for the operator, such as "Docker", and may change while it lasts.
    """

    host: str
    subject: Callable[[], str]
    status: str = ""
    awaited: str = ANSWER

    def __post_init__(self) -> None:
        self._began = time.monotonic()

    @property
    def seconds(self) -> float:
        """How long ago it began."""
        return time.monotonic() - self._began

    @property
    def wait_text(self) -> str:
        """What it waits for, without its host."""
        return f"waiting for {mask(self.awaited)}"

    def end(self, error: BaseException | None = None) -> None:
        """Log the exchange. Of an error only the kind is named, because its message may quote what was read."""
        if is_on():
            status = self.status or (type(error).__name__ if error else "ok")
            log(f"{self.host}: {self.subject()}: {status}, {self.seconds:.3f} s")


_open_spans: dict[int, TraceSpan] = {}
"""The exchanges of all threads that have not ended, by their `id`, the oldest first."""


def describe_wait() -> str:
    """Return the host of the oldest open exchange, and what it waits for; an empty text if there is none."""
    spans = list(_open_spans.values())
    return f"{spans[0].host}: {spans[0].wait_text}" if spans else ""


@contextmanager
def reporting_waits() -> Iterator[None]:
    """During the `with` block, emit a progress event for each wait of an exchange that is older than `SLOW` seconds."""
    ended = threading.Event()

    def report() -> None:
        """Until the block ends, emit one progress event for each wait that has become slow."""
        reported: list[tuple[str, str]] = []
        while not ended.wait(SLOW / 2):
            slow = [exchange for exchange in list(_open_spans.values()) if exchange.seconds >= SLOW]
            waits = [(exchange.host, exchange.wait_text) for exchange in slow]
            for host, text in waits:
                if (host, text) not in reported:
                    emit_progress(text, host=host)
            reported = waits

    thread = threading.Thread(target=report, name="slow exchanges", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


@contextmanager
def span(host: str, subject: Callable[[], str], awaited: str = ANSWER) -> Iterator[TraceSpan]:
    """Log the exchange inside the `with` block, however it ends. `subject` is called only when it is shown."""
    exchange = TraceSpan(host, subject, awaited=awaited)
    _open_spans[id(exchange)] = exchange
    try:
        yield exchange
    except BaseException as error:
        exchange.end(error)
        raise
    finally:
        del _open_spans[id(exchange)]
    exchange.end()
