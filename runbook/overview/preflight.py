"""Preflight: whether the files of a site and its hosts are ready, for `runbook check` and chapter 0.

All hosts are read over SSH at the same time (`host_report`), and their facts are evaluated (`checks`).
"""

import itertools
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import pandas as pd
from markupsafe import Markup
from rich.console import Console, ConsoleOptions, RenderResult

from runbook._util.concurrency import run_concurrently
from runbook._util.wording import plural
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.errors import Problem
from runbook.overview.checks import evaluate
from runbook.overview.host_report import ask
from runbook.services.marathon.instances.steps import needs_no_file
from runbook.site import ROLES, Site
from runbook.views.failure import ShownFailure, conclude
from runbook.views.findings import Finding, Severity
from runbook.views.next_action import NextAction
from runbook.views.tables import Table

WIDEST = 6
"""The largest number of hosts for which the table has a column per host; with more hosts it has a row per host."""


@dataclass(frozen=True, repr=False)
class Preflight:
    """The result of preflight, shown as tables.

    `site`: the name of the site. `problems`: the problems with files and secrets. `checks`: for each check, one finding
    per host. `unused`: the warnings about the parameters.
    """

    site: str
    problems: tuple[Problem, ...]
    checks: Mapping[str, Sequence[Finding]]
    unused: tuple[Problem, ...] = ()

    @property
    def ok(self) -> bool:
        """Whether every check was evaluated and found no problem with files, secrets or hosts. Warnings pass."""
        return not self.problems and self.fit and not self.unevaluated

    @property
    def fit(self) -> bool:
        """Whether no host has a problem."""
        return not self.having(Severity.PROBLEM)

    def having(self, severity: Severity) -> tuple[Finding, ...]:
        findings = itertools.chain.from_iterable(self.checks.values())
        return tuple(finding for finding in findings if finding.severity is severity)

    @property
    def unevaluated(self) -> tuple[Finding, ...]:
        """The checks whose facts are unknown, without those that only follow from another finding."""
        return tuple(finding for finding in self.having(Severity.UNKNOWN) if finding.cause)

    @property
    def frame(self) -> pd.DataFrame:
        """One row per host and one column per check. Each cell has the symbol of the severity and a short cause."""
        cells = {
            check: {finding.subject: f"{finding.severity.symbol} {finding.cause}".rstrip() for finding in findings}
            for check, findings in self.checks.items()
        }
        return pd.DataFrame(cells).rename_axis("host")

    @property
    def tables(self) -> list[Table]:
        """The table of all checks and, if there are any, the table of problems and warnings."""
        frame = self.frame.T.rename_axis("check") if len(self.frame) <= WIDEST else self.frame
        tables = [Table(frame, self.heading, states=tuple(frame.columns))]
        rows = [
            (f"{item.severity.symbol} {item.severity}", item.subject, item.cause, item.evidence, item.hint)
            for item in self._list_troubles()
        ]
        if rows:
            frame = pd.DataFrame(rows, columns=["state", "where", "check", "evidence", "hint"])
            tables.append(Table(frame, "problems and warnings", states=("state",)))
        return tables

    def describe_troubles(self) -> list[ShownFailure]:
        """Return the rows of the second table as failures. After a problem, the last one states what holds."""
        troubles = reversed(self._list_troubles())
        named = (replace(item, cause=f"{item.evidence} ({item.cause})") for item in troubles)
        failures = [ShownFailure.of_finding(item, "") for item in named]
        if self.ok or not failures:
            return failures
        again = NextAction("Then check again", "runbook check SITE")
        return [*failures[:-1], *conclude(failures[-1:], "", ["nothing was changed: a check only reads"], [again])]

    def _list_troubles(self) -> list[Finding]:
        """Return problems, warnings and unknowns: one finding for equal hosts, with its check as the cause."""
        troubles = []
        local = {Severity.PROBLEM: self.problems, Severity.WARNING: self.unused, Severity.UNKNOWN: ()}
        for severity, problems in local.items():
            for item in problems:
                troubles.append(
                    Finding("this machine", item.place, f"{item.field}: {item.message}", item.hint, severity)
                )
            hosts: dict[tuple[str, str, str], list[str]] = {}
            for check, findings in self.checks.items():
                for finding in findings:
                    if finding.severity is severity and (finding.cause or finding.evidence):
                        hosts.setdefault((check, finding.evidence, finding.hint), []).append(finding.subject)
            troubles += [Finding(", ".join(names), *texts, severity) for texts, names in hosts.items()]
        return troubles

    @property
    def heading(self) -> str:
        """One line with the numbers of hosts, problems and warnings."""
        problems = len(self.problems) + len(self.having(Severity.PROBLEM))
        warnings = len(self.unused) + len(self.having(Severity.WARNING))
        counts = plural(len(self.frame), "host"), plural(problems, "problem"), plural(warnings, "warning")
        heading = f"{self.site}: {', '.join(counts)}"
        if self.unevaluated:
            heading += f", {plural(len(self.unevaluated), 'check')} not evaluated"
        return heading

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        for table in self.tables:
            yield table
            yield ""

    def _repr_html_(self) -> Markup:
        return Markup().join(table._repr_html_() for table in self.tables)

    def __repr__(self) -> str:
        return "\n\n".join(map(str, self.tables))


def run(site: Site, hosts: Hosts | None = None) -> Preflight:
    """Check the files and secrets of a site, and all its hosts.

    `hosts`: the connections to use (default: new ones, closed at the end). Problems are in the result, not raised.
    """
    connected = hosts or Hosts.of(site)
    try:
        reports = run_concurrently(lambda host: ask(site, host, connected), site.hosts, name="preflight")
        checks = evaluate(site, reports, verifies=connected.mode is Mode.VERIFY)
        instances = [report for report in reports if "marathon" in report.host.roles]
        is_installed = all(report.output.ok and needs_no_file(site, report.facts) for report in instances)
    finally:
        if hosts is None:
            connected.close()
    roles = [role for role in ROLES if role != "marathon" or not is_installed]
    problems = (*site.missing_files(roles), *site.missing_secrets())
    return Preflight(site.name, problems, checks, tuple(site.warnings()))
