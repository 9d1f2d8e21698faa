"""List the changes on some hosts across records: `runbook record list --changed`."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime
from pathlib import Path
from typing import Any

from runbook.engine.modes import Status
from runbook.engine.typed_events import GateEvent
from runbook.errors import RecordError
from runbook.hosts.executions.execution import OWN_READING, ExecutionStage
from runbook.records import files, journal
from runbook.records.briefing.approvals import approval_of
from runbook.records.effect import Fate, Motive, NetEffect
from runbook.records.history import UNKNOWN, Attempt, ChapterHistory, History
from runbook.records.journal import Entry
from runbook.records.section_history import SectionHistory
from runbook.views.lines import Line
from runbook.views.values import changed_rows

_SIGNS_OF_CHANGE = re.compile(rb'"(?:changed|change_started|attempted|sent|returned)"')
"""A journal has one of these words for each thing that `_list_section_changes` yields."""


def may_have_changes(directory: Path) -> bool:
    """Return False if a record's journal shows no change, without decoding it. Most records are plans and checks."""
    try:
        return _SIGNS_OF_CHANGE.search(files.read(directory / journal.NAME)) is not None
    except OSError, RecordError:  # its reader reports that
        return True


@dataclass(frozen=True)
class HostChange:
    """A change that was made or may have been made. `hosts` are machines, or else the service.

    `values` are the rows of its diff, such as `former → new`. `fate` is what its record did with it afterwards.
    """

    time: str
    section: str
    hosts: tuple[str, ...]
    step: str
    status: str
    summary: str
    values: tuple[str, ...] = ()
    fate: str = Fate.STANDS
    reason: str = ""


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
    approvals: list[GateEvent] = field(default_factory=list)
    changes: list[HostChange] = field(default_factory=list)
    reason: str | None = None

    def row(self) -> dict[str, Any]:
        """Return the attempt and its changes as JSON values."""
        fields = ("name", "time", "by", "second", "how", "reason")
        approvals = [{name: gate.stored.get(name) for name in fields} for gate in self.approvals]
        return asdict(replace(self, approvals=[])) | {"approvals": approvals}

    def lines(self) -> Iterator[Line]:
        """Yield the lines with the attempt's operator, reason, parameters and approvals, then one for each change."""
        attempt = f", attempt {self.attempt}" if self.attempt > 1 else ""
        yield Line(f"{self.record}{attempt}: by {self.operator}", style="bold", literal=True)
        reasons = {change.reason for change in self.changes}
        if len(reasons) == 1 and self.reason:
            yield Line(f"reason: {self.reason}", 1)
        yield Line(f"parameters: {self.parameters}", 1)
        if self.plan:
            yield Line(f"reviewed plan: {self.plan}", 1)
        for text in dict.fromkeys(f"{gate.name}: approved by {approval_of(gate)}" for gate in self.approvals):
            yield Line(text, 1)
        for change in self.changes:
            moment = f"{datetime.fromisoformat(change.time):%Y-%m-%d %H:%M:%S}"
            status = "" if change.status == Status.CHANGED else change.status
            parts = filter(None, [", ".join(change.hosts), change.step, status, change.summary.partition("\n")[0]])
            fate = "" if change.fate == Fate.STANDS else f" ({change.fate})"
            yield Line(f"{moment} {': '.join(parts)}{fate}", 1)
            if len(reasons) > 1 and change.reason:
                yield Line(f"reason: {change.reason}", 2)
            yield from (Line(row, 2, literal=True) for row in _select_former_values(change.values))


def _select_former_values(rows: Sequence[str]) -> Sequence[str]:
    """Return the rows of a diff, but none of a new text: it has no former values, and `record show` has it whole."""
    return () if all(row.startswith("+") for row in rows) else rows


@dataclass(frozen=True)
class ChangeFilter:
    """The changes that are asked for. Without `hosts`, those of all hosts and services."""

    hosts: Collection[str] = ()
    since: datetime | None = None
    until: datetime | None = None

    def runs(self, history: History) -> list[ChangingRun]:
        """Return the attempts of a record that have changes which pass this filter, with those changes."""
        runs = []
        fates = {id(edit.step): edit.fate for edit in NetEffect.of(history).edits}
        for attempt in history.attempts:
            run = _build_empty_run(history, attempt)
            for chapter in history.chapters:
                self._add_chapter_changes(run, history, chapter, fates)
            run.changes.sort(key=lambda change: change.time)
            run.reason = "; ".join(dict.fromkeys(filter(None, (change.reason for change in run.changes)))) or None
            if run.changes:
                runs.append(run)
        return runs

    def _add_chapter_changes(
        self, run: ChangingRun, history: History, chapter: ChapterHistory, fates: Mapping[int, Fate]
    ) -> None:
        """Add a chapter's changes that pass this filter to `run` and, if there are any, the approvals for its hosts."""
        sections = [section for section in chapter.sections if section.attempt == run.attempt]
        changes = [
            replace(change, reason=Motive.of(history, chapter, section).reason)
            for section in sections
            for change in _list_section_changes(history, section, fates)
            if self._is_selected(change)
        ]
        if not changes:
            return
        run.changes += changes
        for gate in (gate for section in sections for gate in section.gates if gate.is_approved):
            machines = set(gate.hosts or ()).intersection(history.hosts)
            if not (self.hosts and machines) or machines.intersection(self.hosts):
                run.approvals.append(gate)

    def _is_selected(self, change: HostChange) -> bool:
        """Return whether a change lies in the period, and concerns one of `hosts` if any are given."""
        moment = datetime.fromisoformat(change.time)
        if (self.since and moment < self.since) or (self.until and moment >= self.until):
            return False
        return not self.hosts or any(host in self.hosts for host in change.hosts)


def _build_empty_run(history: History, attempt: Attempt) -> ChangingRun:
    return ChangingRun(
        record=history.opened["record"],
        site=history.opened["site"],
        attempt=attempt.number,
        operator=attempt.operator,
        parameters=history.describe_parameters(attempt.number),
        parameter_source=history.parameter_sources.get(attempt.number),
        plan=(history.inputs.get("plan") or {}).get("record"),
    )


def _list_section_changes(history: History, section: SectionHistory, fates: Mapping[int, Fate]) -> Iterator[HostChange]:
    """Yield a section's changes, including those that failed midway or have no result, and scripts outside steps."""
    for step in section.steps:
        has_failed = step.status in (Status.FAILED, Status.UNREACHABLE)
        was_begun = bool(step.attempted or section.executions_of(step, [step.host]))
        if step.status == Status.CHANGED or (has_failed and was_begun):
            hosts = tuple(history.machines_of(step) or [step.host])
            texts = (step.step, step.status, step.summary)
            values = tuple(changed_rows(step.diff))
            yield HostChange(step.time, section.number, hosts, *texts, values, fates.get(id(step), Fate.STANDS))
    unfinished = section.unknown
    for step in section.unknown_steps:
        hosts = tuple(history.machines_of(step) or [step.host])
        yield HostChange(step.time, section.number, hosts, step.step, UNKNOWN, "")
    for execution in section.executions.unclaimed:
        is_on_host = execution.host in history.hosts and execution.stage in (ExecutionStage.SENT, ExecutionStage.ENDED)
        if is_on_host and execution.step != OWN_READING and (execution.host, execution.step) not in unfinished:
            summary = execution.command_line
            yield HostChange(
                execution.time, section.number, (execution.host,), execution.step, execution.verdict, summary
            )
