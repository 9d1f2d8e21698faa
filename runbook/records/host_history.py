"""List the changes on some hosts across records: `runbook record list --changed`."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import asdict, dataclass, field
from datetime import datetime
from typing import Any

from runbook.records.briefing.approvals import approval_of
from runbook.records.history import UNKNOWN, Attempt, ChapterHistory, History, SectionHistory
from runbook.records.journal import Entry
from runbook.remote.executions.execution import MAIN, OWN_COMMAND, OWN_READING, Execution, ExecutionStage
from runbook.remote.modes import Status
from runbook.views.lines import Line


@dataclass(frozen=True)
class HostChange:
    """A change that was made or may have been made. `hosts` are machines, or else the service."""

    time: str
    section: str
    hosts: tuple[str, ...]
    step: str
    status: str
    summary: str


@dataclass
class ChangingRun:
    """One attempt of a record, with its changes and the gates that were approved for them."""

    record: str
    site: str
    attempt: int
    operator: str
    parameters: str
    parameter_source: Entry | None
    plan: str | None
    approvals: list[Entry] = field(default_factory=list)
    changes: list[HostChange] = field(default_factory=list)
    reason: str | None = None

    def row(self) -> dict[str, Any]:
        """Return the attempt and its changes as JSON values."""
        return asdict(self)

    def lines(self) -> Iterator[Line]:
        """Yield the lines with the attempt's operator, reason, parameters and approvals, then one for each change."""
        attempt = f", attempt {self.attempt}" if self.attempt > 1 else ""
        yield Line(f"{self.record}{attempt}: by {self.operator}", style="bold", literal=True)
        if self.reason:
            yield Line(f"reason: {self.reason}", 1)
        yield Line(f"parameters: {self.parameters}", 1)
        if self.plan:
            yield Line(f"reviewed plan: {self.plan}", 1)
        for text in dict.fromkeys(f"{gate['name']}: approved by {approval_of(gate)}" for gate in self.approvals):
            yield Line(text, 1)
        for change in self.changes:
            moment = f"{datetime.fromisoformat(change.time):%Y-%m-%d %H:%M:%S}"
            status = "" if change.status == Status.CHANGED else change.status
            parts = filter(None, [", ".join(change.hosts), change.step, status, change.summary.partition("\n")[0]])
            yield Line(f"{moment} {': '.join(parts)}", 1)


@dataclass(frozen=True)
class ChangeFilter:
    """The changes that are asked for. Without `hosts`, those of all hosts and services."""

    hosts: Collection[str] = ()
    since: datetime | None = None
    until: datetime | None = None

    def runs(self, history: History) -> list[ChangingRun]:
        """Return the attempts of a record that have changes which pass this filter, with those changes."""
        runs = []
        for attempt in history.attempts:
            run = _build_empty_run(history, attempt)
            for chapter in history.chapters:
                self._add_chapter_changes(run, history, chapter)
            run.changes.sort(key=lambda change: change.time)
            if run.changes:
                runs.append(run)
        return runs

    def _add_chapter_changes(self, run: ChangingRun, history: History, chapter: ChapterHistory) -> None:
        """Add a chapter's changes that pass this filter to `run` and, if there are any, the approvals for its hosts."""
        sections = [section for section in chapter.sections if section.attempt == run.attempt]
        changes = [
            change
            for section in sections
            for change in _list_section_changes(history, section)
            if self._is_selected(change)
        ]
        if not changes:
            return
        run.changes += changes
        for gate in (gate for section in sections for gate in section.gates if gate["answer"] == "approved"):
            machines = set(gate.get("hosts") or ()).intersection(history.hosts)
            if not (self.hosts and machines) or machines.intersection(self.hosts):
                fields = ("name", "time", "by", "second", "how", "reason")
                run.approvals.append({name: gate.get(name) for name in fields})

    def _is_selected(self, change: HostChange) -> bool:
        """Return whether a change lies in the period, and concerns one of `hosts` if any are given."""
        moment = datetime.fromisoformat(change.time)
        if (self.since and moment < self.since) or (self.until and moment >= self.until):
            return False
        return not self.hosts or any(host in self.hosts for host in change.hosts)


def _build_empty_run(history: History, attempt: Attempt) -> ChangingRun:
    """Return the ChangingRun of an attempt, still without changes and approvals."""
    return ChangingRun(
        record=history.opened["record"],
        site=history.opened["site"],
        attempt=attempt.number,
        operator=attempt.operator,
        parameters=history.describe_parameters(attempt.number),
        parameter_source=history.parameter_sources.get(attempt.number),
        plan=(history.inputs.get("plan") or {}).get("record"),
        reason=history.reason or None,
    )


def _format_command_line(execution: Execution) -> str:
    """Return a script on one line: all of an operator's own command, or only the main lines of any other."""
    if execution.step != OWN_COMMAND:
        return "; ".join(execution.main_lines)
    return "; ".join(execution.text.rpartition(MAIN)[2].strip().splitlines())


def _list_section_changes(history: History, section: SectionHistory) -> Iterator[HostChange]:
    """Yield a section's changes, including those that failed midway or have no result, and scripts outside steps."""
    for step in section.steps:
        has_failed = step["status"] in (Status.FAILED, Status.UNREACHABLE)
        was_begun = bool(step.get("attempted") or section.executions_of(step, [step["host"]]))
        if step["status"] == Status.CHANGED or (has_failed and was_begun):
            hosts = tuple(history.machines_of(step) or [step["host"]])
            yield HostChange(step["time"], section.number, hosts, step["step"], step["status"], step.get("summary", ""))
    unfinished = section.unknown
    for host, label in unfinished:
        hosts = tuple(history.machines_of({"host": host, "step": label}) or [host])
        yield HostChange(section.begun_at[host, label], section.number, hosts, label, UNKNOWN, "")
    for execution in section.executions.unclaimed:
        is_on_host = execution.host in history.hosts and execution.stage in (ExecutionStage.SENT, ExecutionStage.ENDED)
        if is_on_host and execution.step != OWN_READING and (execution.host, execution.step) not in unfinished:
            summary = _format_command_line(execution)
            yield HostChange(
                execution.time, section.number, (execution.host,), execution.step, execution.verdict, summary
            )
