"""The trace: one line for each execution over SSH and each request, for debugging.

The lines go to the logger `runbook.trace`, at the level DEBUG. `--trace` and the variable RUNBOOK_TRACE print them to
standard error. They name host, subject, status and duration, and never a script or anything that was read.
"""

from __future__ import annotations

import logging
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from runbook._util.stdio import VISIBLE
from runbook.secrets import mask

VARIABLE = "RUNBOOK_TRACE"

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
    """Return whether anyone takes the lines. The variable counts at once, also if a cell has just set it."""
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
    """One exchange with a host. `status` is set when it is known."""

    host: str
    subject: Callable[[], str]
    status: str = ""

    def __post_init__(self) -> None:
        self._began = time.monotonic()

    def end(self, error: BaseException | None = None) -> None:
        """Log the exchange. Of an error only the kind is named, because its message may quote what was read."""
        if is_on():
            status = self.status or (type(error).__name__ if error else "ok")
            log(f"{self.host}: {self.subject()}: {status}, {time.monotonic() - self._began:.3f} s")


@contextmanager
def span(host: str, subject: Callable[[], str]) -> Iterator[TraceSpan]:
    """Log the exchange inside the `with` block, however it ends. `subject` is called only for a trace."""
    exchange = TraceSpan(host, subject)
    try:
        yield exchange
    except BaseException as error:
        exchange.end(error)
        raise
    exchange.end()
