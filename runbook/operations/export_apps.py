"""The methods of the notebook `export_apps`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import pandas as pd

from runbook.chapter import Chapter, section
from runbook.export import run, sources
from runbook.export.report import ItemReport
from runbook.site.arguments import OperationArguments, one_of
from runbook.views.tables import Table


class ExportApps(Chapter):
    """The apps of the running Marathon as files for Kubernetes or Compose. It changes no host in any mode."""

    number = "export_apps"
    title = "Export the apps"
    needs = ("marathon",)
    takes_lock = False

    _items: tuple[ItemReport, ...] = ()

    class Arguments(OperationArguments):
        target: Annotated[run.Target, one_of(("kubernetes", "compose"), "target")] = "kubernetes"
        """kubernetes or compose."""
        to: str = ""
        """The directory, relative to the parameter file. Without it, `export` in the record."""

    arguments: Arguments

    @section("1", "Export")
    def export(self) -> Table:
        """Write the files and the report, and return the table of apps. Raises what `runbook.export.run` does."""
        to = self.arguments.to
        directory = self.site.file.parent / Path(to).expanduser() if to else self.directory / "export"
        report = run.export(self.arguments.target, sources.of_site(self.site), directory)
        self._items = tuple(report.items)
        heading, *rows = report.table
        caption = "; ".join([report.summary, *report.notes, f"open {directory / 'report.html'}"])
        return Table(pd.DataFrame(rows, columns=heading), caption)

    @section("2", "What is not exact")
    def remarks(self) -> Table:
        """Return each field that was approximated or refused, or is unknown."""
        rows = [
            (item.id, remark.field, remark.treatment, "open" if remark.open else "", remark.reason, remark.hint)
            for item in self._items
            for remark in item.remarks
        ]
        return Table(pd.DataFrame(rows, columns=["app", "field", "treatment", "decision", "why", "what to do"]))

    @section("3", "Secrets and data")
    def by_hand(self) -> Table:
        """Return the secrets to create and the data to move."""
        rows = []
        for item in self._items:
            rows += [(item.id, "create", secret.content, secret.place) for secret in item.secrets]
            for move in item.data:
                rows.append(
                    (item.id, "move", f"{', '.join(move.hosts) or 'unknown host'}: {move.path}", move.destination)
                )
        return Table(pd.DataFrame(rows, columns=["app", "action", "from", "to"]))
