"""Export Marathon's apps for Kubernetes or Compose: the sections of the notebook `export_apps`."""

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import pandas as pd

from runbook._util.wording import first
from runbook.export import run
from runbook.export.reading import sources
from runbook.export.report.result import ExportReport
from runbook.operations.operation import Operation
from runbook.records.conclusion import Conclusion
from runbook.run.chapter import section
from runbook.site.arguments import OperationArguments, SiteDirectory, one_of
from runbook.views.cells import Cell
from runbook.views.tables import Table


class ExportApps(Operation):
    """The apps of the running Marathon as files for Kubernetes or Compose. It changes no host in any mode."""

    number = "export_apps"
    title = "Export the apps"
    needs = ("marathon",)
    takes_lock = False

    _report = ExportReport("", [], [], [], [])

    class Arguments(OperationArguments):
        target: Annotated[run.Target, one_of(("kubernetes", "compose"), "target")] = "kubernetes"
        """kubernetes or compose."""
        to: SiteDirectory = ""
        """The directory, relative to the parameter file. Without it, `export` in the record."""

    arguments: Arguments

    @section("1", "Export")
    def export(self) -> Table:
        """Write the files and the report, and return the table of apps. Raises what `runbook.export.run` does."""
        to = self.arguments.to
        directory = self.site.file.parent / Path(to).expanduser() if to else self.directory / "export"
        report = run.export(self.arguments.target, sources.of_site(self.site), directory)
        self._report = report
        lines = [report.summary, *(f"⚠ {text}" for text in (*report.notes, *report.warnings))]
        for cause in report.causes:
            if apps := cause.apps.get("open"):
                lines.append(f"⚠ {first(apps, 3)}: {cause.title} [{cause.name}]")
        Conclusion(f"For what differs, and the secrets and data to move, open {directory}/report.html", lines).record()
        heading, *rows = report.table
        caption = "; ".join([report.summary, *report.notes, *report.warnings, f"open {directory / 'report.html'}"])
        cells = [
            (app, status, *(Cell(count, int(count), "Int64") for count in counts), file)
            for app, status, *counts, file in rows
        ]
        return Table(pd.DataFrame(cells, columns=heading, dtype=object), caption)

    @section("1.1", "Causes")
    def causes(self) -> Table:
        """Return the causes of the remarks, worst first, and then what differs for all apps."""
        rows = [
            (cause.harm, cause.name, cause.title, state, first(ids, 3))
            for cause in self._report.causes
            for state, ids in cause.apps.items()
            if ids
        ]
        rows += [("", "", sentence, "note", "all") for sentence in self._report.differences.values()]
        return self._build_table(rows, ["risk", "cause", "meaning", "state", "apps"])

    @section("2", "What is not exact")
    def remarks(self) -> Table:
        """Return each field that was approximated or refused, or is unknown, in the order of the causes."""
        rows = []
        for item in self._report.items:
            for remark in item.remarks:
                state = "" if remark.state == "note" else remark.state
                rows.append((item.id, remark.field, remark.treatment, state, remark.reason, remark.hint, remark.cause))
        order = [cause.name for cause in self._report.causes]
        rows.sort(key=lambda row: order.index(row[-1]))
        return self._build_table(rows, ["app", "field", "treatment", "decision", "why", "what to do", "cause"])

    @section("2.1", "Old and new addresses")
    def addresses(self) -> Table:
        """Return the old names, addresses and ports with their successors, and the proposed replacements."""
        rows = [
            (app.id, change.kind, change.old, change.new or "no successor")
            for app in self._report.apps
            for change in app.addresses
        ]
        rows += [("all", "proposed replacement", old, new) for old, new in self._report.proposals.items()]
        return self._build_table(rows, ["app", "kind", "old", "new"])

    @section("3", "Secrets and data")
    def by_hand(self) -> Table:
        """Return the secrets to create and the data to move."""
        rows = []
        for item in self._report.items:
            rows += [(item.id, "create", secret.description, secret.place) for secret in item.secrets]
            for move in item.data:
                source = f"{', '.join(move.hosts) or 'unknown host'}: {move.path}"
                rows.append((item.id, "move", source, move.destination))
        caption = f"in the directory of the export, run: {self._report.command}" if self._report.command else ""
        return self._build_table(rows, ["app", "action", "from", "to"], caption)

    def _build_table(self, rows: Sequence[tuple[object, ...]], columns: list[str], caption: str = "") -> Table:
        """Return the rows as a table. Before the export has run, its caption says that they are unknown."""
        if not self._report.target:
            caption = "unknown: section 1 has not exported the apps"
        return Table(pd.DataFrame(rows, columns=columns), caption)
