"""The methods of the notebook `investigate`."""

import re
from collections import ChainMap, Counter
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Annotated, Any, Self

import pandas as pd
from markupsafe import Markup
from pydantic import Field

from runbook._util.concurrency import run_concurrently
from runbook._util.wording import plural
from runbook.cluster.causes import Area, ExaminedCluster
from runbook.cluster.causes.areas import only_runs_tasks
from runbook.cluster.causes.catalogue import all_rules
from runbook.cluster.causes.diagnosis import WORKERS_EXAMINED, run_rules
from runbook.cluster.cluster import Cluster
from runbook.errors import DriftFound, RunbookError
from runbook.hosts.facts import HostFacts
from runbook.operations.investigate.readings import LOG_KB, STREAMS, Readings, warn_of_silent
from runbook.operations.operation import Operation
from runbook.run.chapter import section
from runbook.secrets import mask, mask_data
from runbook.services.marathon.definitions import list_set_fields
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.questions import app_if_deployed
from runbook.services.marathon.task_history import KnownTask
from runbook.services.mesos.model import TERMINAL
from runbook.site.arguments import OperationArguments
from runbook.views import plots
from runbook.views.cells import time_cell, to_cells
from runbook.views.findings import Finding, Findings, Severity
from runbook.views.tables import Table

ROWS = 20
"""The most tasks in a table. `tasks()` and `usage()` have all."""
_FREE_TEXT = frozenset({"cmd", "args", "command", "env", "labels", "parameters", "options", "uris", "storeUrls"})
"""The fields that are left out of a definition, at any depth. `fetch` repeats `uris`."""


@dataclass(frozen=True, repr=False)
class PlottedTable(Table):
    """A table that a notebook shows below a chart."""

    chart: plots.Chart = field(kw_only=True)

    def _repr_html_(self) -> Markup:
        return self.chart.svg() + super()._repr_html_()


class Investigate(Readings, Operation):
    """Why the tasks of an app or a host fail. It changes nothing in any mode."""

    number = "investigate"
    title = "Investigate an incident"
    needs = ("mesos_master",)
    takes_lock = False

    class Arguments(OperationArguments):
        app: str = ""
        """The id of the app, such as /shop. Without it, all apps."""
        host: str = ""
        """The name of the host. Without it, all hosts."""
        failures: Annotated[int, Field(ge=1, le=50)] = 3
        """How many failed tasks are shown with their logs."""
        lines: Annotated[int, Field(ge=1, le=1000)] = 15
        """How many lines are shown of the end of each log."""

    arguments: Arguments

    @classmethod
    def read(cls, site_file: str | Path) -> Self:
        chapter = super().read(site_file)
        chapter.configure()
        return chapter

    def configure(self, *values: object, **given: object) -> None:
        super().configure(*values, **given)
        self._list_hosts(self.arguments.host)

    def examine_site(self) -> None:
        """Raise ParameterError if the cluster does not know the app, so that no section repeats that."""
        if self.arguments.app:
            self._find_tasks(self._begin_reading(), self.arguments.app, self.arguments.host)

    @section("1", "Tasks")
    def show_tasks(self) -> Table:
        """Return the running tasks, and those that ended last."""
        tasks = self.tasks(self.arguments.app, self.arguments.host)
        has_ended = ("TASK_" + tasks.state.astype(str).str.upper()).isin(TERMINAL)  # the time may be unknown
        live, ended = tasks[~has_ended], tasks[has_ended]
        shown = pd.concat([live.sort_values("healthy").head(ROWS // 2), ended.head(ROWS // 2)])
        caption = f"{len(shown)} of {plural(len(tasks), 'task')}: {len(live)} live, {tasks.failed.sum()} failed"
        shown["message"] = shown.message.str.replace(r"(?s)^(.{99}).{2,}", r"\1…", regex=True)  # `show_logs` has all
        return Table(_format_times(shown.drop(columns=["app", "failed", "started"])), caption, states=("state",))

    @section("2", "Failures over time")
    def show_failures(self) -> Table:
        """Return a chart of the tasks that failed or were killed, and their numbers by app, host and state."""
        tasks = self.tasks(self.arguments.app, self.arguments.host)
        ended = tasks[tasks.ended.notna() & (tasks.failed | (tasks.state == "killed"))]
        groups = ended.groupby(["app", "host", "state"], observed=True)
        counts = groups.agg(
            tasks=("task", "size"), median_seconds=("seconds", "median"), first=("ended", "min"), last=("ended", "max")
        )
        cells = _format_times(counts.reset_index().sort_values("tasks", ascending=False))
        caption = f"{plural(len(ended), 'task')} failed or killed, as far as the cluster remembers"
        if ended.empty:
            return Table(cells, caption)
        names = ended.host if self.arguments.app else ended.app
        moments = [(time.timestamp(), name) for time, name in zip(ended.ended, names, strict=True)]
        chart = plots.count_over_time("Failed and killed tasks", moments, "others")
        return PlottedTable(cells, caption, states=("state",), chart=chart)

    @section("3", "The last failures and their logs")
    def show_logs(self) -> Table:
        """Return the status and both logs of the last failed tasks; without any, of the latest tasks."""
        tasks = self._list_tasks()
        failed = [task for task in tasks if task.failed or task.healthy is False]
        chosen = _interleave_apps(failed or tasks)[: self.arguments.failures]
        cluster, known = self._begin_reading(), self._list_hosts("")

        def describe_host(host: str) -> dict[str, list[tuple[str, str, str]]]:
            facts = cluster.hosts.reading(host) if host in known else None
            return {task.id: self._describe_task(cluster, task, facts) for task in chosen if task.host == host}

        described = ChainMap(*run_concurrently(describe_host, {task.host for task in chosen}))
        rows = [row for task in chosen for row in described[task.id]]
        caption = f"{len(chosen)} of {plural(len(failed), 'failed or unhealthy task')}"
        if not failed:
            caption = f"no task is known to have failed; {len(chosen)} of {plural(len(tasks), 'other')}"
        return Table(pd.DataFrame(rows, columns=["app", "part", "text"]), caption, literal=("text",))

    @section("4", "Memory and CPU")
    def show_usage(self) -> Table:
        """Return the running tasks that are nearest to their limit of memory."""
        usage = self.usage(self.arguments.app, self.arguments.host)
        shown = usage.sort_values("mem_percent", ascending=False).head(ROWS).drop(columns="app")
        return Table(shown, f"{len(shown)} of {plural(len(usage), 'running task')}")

    @section("5", "Disks")
    def show_disks(self) -> Table:
        """Return the disks of the host, or of those that ran the tasks last, the fullest first."""
        hosts = self._list_involved_hosts()
        disks = self._read_disks(hosts).sort_values("percent", ascending=False, na_position="first")
        return Table(disks.drop(columns=["used_gb", "inodes", "free_inodes"]), f"disks of {plural(len(hosts), 'host')}")

    @section("6", "Definition")
    def show_definition(self) -> Table:
        """Return the app's definition in Marathon, without the free texts, which may hold secrets."""
        name = self.arguments.app and app_id(self.arguments.app)
        app = app_if_deployed(self._begin_reading(), name) if name else None
        rows = list_set_fields(mask_data(_drop_free_text(app or {})))
        caption = f"Marathon has no app {name}" if name else "set `app` to see its definition"
        return Table(pd.DataFrame(rows, columns=["field", "value"]), name if app else caption, literal=("value",))

    @section("7", "Findings")
    def show_findings(self) -> Findings:
        """Return what the known causes find about the app or the host, and what explains that.

        Raises DriftFound if one of them is a present problem, or could not be examined.
        """
        app, host = self.arguments.app and app_id(self.arguments.app), self.arguments.host
        hosts = self._list_involved_hosts()
        servers = [server.name for server in self.site.hosts if not only_runs_tasks(server)]
        rules = [rule for rule in all_rules() if not rule.foresees or rule.area is Area.APPS]
        diagnosis = run_rules(
            ExaminedCluster(self.site, self.hosts(), focus=app), rules, dict.fromkeys([*hosts, *servers])
        )

        def is_relevant(finding: Finding) -> bool:
            if app:
                return finding.subject in (app, *hosts, "") or app in finding.involves
            return not host or finding.subject in (host, "") or host in finding.involves

        roots = {root: effects for root, effects in diagnosis.roots.items() if any(map(is_relevant, (root, *effects)))}
        risks = tuple(filter(is_relevant, diagnosis.risks))
        findings = replace(diagnosis, roots=roots, risks=risks).findings(app or host or self.site.name)
        present = (finding for root, effects in roots.items() for finding in (root, *effects))
        if any(finding.severity in (Severity.PROBLEM, Severity.UNKNOWN) for finding in present):
            raise DriftFound("\n".join(root.summary for root in roots), next(iter(roots)).hint, result=findings)
        return findings

    def _describe_task(self, cluster: Cluster, task: KnownTask, facts: HostFacts | None) -> list[tuple[str, str, str]]:
        """Return a row for a task's status, and one for each of its logs."""
        ended = f" at {time_cell(task.ended)} UTC" if task.ended else ""
        status = ": ".join(filter(None, [f"{task.state}{ended} on {task.host}", task.reason, task.message]))
        rows = [(task.app, "status", f"{task.id}\n{status}")]
        for stream in STREAMS:
            try:
                lines = self._read_log(cluster, task, stream, LOG_KB, facts).splitlines()[-self.arguments.lines :]
            except RunbookError as error:  # the other logs may show the cause
                lines = [f"⚠ not read: {mask(str(error))}"]
            rows.append(("", stream, "\n".join(lines) or "(empty)"))
        return rows

    def _list_tasks(self) -> list[KnownTask]:
        """Return the chosen tasks, and warn of what did not answer. Raises ParameterError."""
        tasks, silent = self._find_tasks(self._begin_reading(), self.arguments.app, self.arguments.host)
        warn_of_silent(silent, "tasks or their details may be missing")
        return tasks

    def _list_involved_hosts(self) -> list[str]:
        """Return the chosen host, or else the hosts of the last failed tasks, then of the others; at most 16."""
        if self.arguments.host:
            return [self.arguments.host]
        tasks = self._list_tasks()
        known = set(self._list_hosts(""))
        hosts = dict.fromkeys(task.host for task in sorted(tasks, key=lambda task: not task.failed))
        return [host for host in hosts if host in known][:WORKERS_EXAMINED]


def _drop_free_text(value: Any) -> Any:
    """Return a part of a definition without `_FREE_TEXT`, and with only the hosts of its URIs."""
    if isinstance(value, list):
        return list(map(_drop_free_text, value))
    if not isinstance(value, dict):
        return value
    kept = {name: _drop_free_text(inner) for name, inner in value.items() if name not in _FREE_TEXT}
    if "uri" in kept:
        # With an `@` after the first slash, what looks like the host may be a part of an unescaped password.
        origin = re.fullmatch(r"(\w+://)(?:[^/?#]*@)?([^/?#@]*)(?:[/?#][^@]*)?", kept["uri"])
        kept["uri"] = f"{origin[1]}{origin[2]}/…" if origin else "…"
    return kept


def _interleave_apps(tasks: list[KnownTask]) -> list[KnownTask]:
    """Return the first task of each app before any second one, so that an app that fails often hides no other."""
    counts: Counter[str] = Counter()

    def count(task: KnownTask) -> int:
        counts[task.app] += 1
        return counts[task.app]

    return sorted(tasks, key=count)


def _format_times(frame: pd.DataFrame) -> pd.DataFrame:
    return frame.assign(**{str(name): to_cells(frame[name], time_cell) for name in frame.select_dtypes("datetimetz")})
