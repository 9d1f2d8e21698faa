"""Progress for logs and pipes."""

from __future__ import annotations

import time
from typing import Any

from rich.console import Console
from rich.text import Text

from runbook._util.wording import clock
from runbook.records.journal import Entry
from runbook.rollout.progress.lines import Describe, InOrder, verbose_lines

QUIET = 15.0
"""Seconds without a line after which a log shows the progress within a stage."""
SILENT = 60.0
"""The same in a run without stages, which may wait for minutes until a daemon is back."""


class PlainProgress:
    """Prints the lines of the entries of a journal, each with the elapsed time."""

    def __init__(self, console: Console, describe: Describe = verbose_lines, order: InOrder | None = None) -> None:
        self._console = console
        self._describe = describe
        self._order = order or InOrder()
        self._began = self._printed = time.monotonic()
        self._has_stages = False

    def entry(self, entry: Entry) -> None:
        self._order.add(entry, self._print)

    def _print(self, entry: Entry) -> None:
        for line in self._describe(entry):
            self._log(line)

    def _log(self, line: Text) -> None:
        self._printed = time.monotonic()
        self._console.print(Text(f"{clock(self._printed - self._began)} ") + line, soft_wrap=True)

    def progress(self, event: dict[str, Any]) -> None:
        """Log the progress of a long stage, such as the dump of a database. Other runs log only a long wait."""
        self._has_stages |= bool(event.get("stage"))
        if time.monotonic() - self._printed >= (QUIET if self._has_stages else SILENT):
            share = f" ({event['done'] / event['total']:.0%})" if event.get("total") else ""
            self._log(Text(f"  {event['step']}{share} ...", style="dim"))
