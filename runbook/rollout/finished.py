"""The end of a rollout, as lines for people and as data for scripts."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from runbook import outcomes
from runbook.outcomes import Outcome
from runbook.records import journal
from runbook.records.coverage import Coverage
from runbook.records.history import ChapterHistory, History, SectionHistory, expected_gates
from runbook.records.journal import Entry
from runbook.remote.engine.prediction import is_idle
from runbook.remote.modes import Mode
from runbook.rollout.approvals.reviewed_plan import gate_lines
from runbook.views.tables import WIDEST
from runbook.wording import chapter_ending


@dataclass(frozen=True)
class Finished:
    """The result of a rollout: the directory of its record, its history, and the exit status of the command.

    `left_out` has a line for the own apps of each chapter that it did not reach.
    """

    directory: Path
    history: History
    status: int
    left_out: Sequence[str] = ()

    @cached_property
    def results(self) -> list[Entry]:
        """What the sections of an operation returned (`runbook.records.results`)."""
        if not self.history.operation:
            return []
        from runbook.records import results

        return results.of_last_attempt(journal.Tail(self.directory / journal.NAME).read())

    def lines(self, width: int = WIDEST) -> list[str]:
        """Return what the command prints: results, what was found, left out and foreseen, then outcome and directory.

        Tables are at most `width` characters wide. Scripts read the last two lines.
        """
        history = self.history
        counts = ", ".join(f"{count} {name.replace('_', ' ')}" for name, count in history.counts.items())
        printed = [row for result in self.results for row in result.get("rows", ())]
        can_be_applied = history.mode is Mode.PLAN and not history.outcome.is_failure
        gates = gate_lines(self.directory, history, printed) if can_be_applied else ()
        failures = [
            f"{chapter_ending(chapter.number, chapter.title, chapter.outcome)}: {reason}"
            for chapter, reason in self._failures()
        ]
        found = [*self._result_lines(width), *self._further_differences(), *failures]
        return [*found, *self._limits(), *gates, f"{history.outcome}: {counts}", str(self.directory)]

    def data(self) -> dict[str, Any]:
        """Return the same as JSON values. docs/reference/commands.md describes the keys."""
        history = self.history
        gate_keys = ("name", "chapter", "section", "question", "outage", "hosts", "table")
        failures = history.failures
        failures += [failure for failure in self._failures() if failure not in failures]
        return {
            "record": str(self.directory),
            "site": history.opened["site"],
            "mode": history.mode,
            "outcome": history.outcome,
            "status": self.status,
            "stopped": history.stopped,
            "counts": history.counts,
            "chapters": [
                {"number": chapter.number, "title": chapter.title, "outcome": chapter.outcome}
                for chapter in history.last_runs
            ],
            "results": self.results,
            "differences": history.differences,
            "failures": [{"chapter": chapter.number, "reason": reason} for chapter, reason in failures],
            "limits": self._limits(),
            "notes": history.notes,
            "gates": [{key: gate.get(key) for key in gate_keys} for gate in expected_gates(history.sections)],
        }

    def _failures(self) -> list[tuple[ChapterHistory, str]]:
        """Return why the run failed. The progress of an operation has left out all messages, so each is here once."""
        history = self.history
        if not self.history.operation:
            return history.failures
        return [
            (chapter, message)
            for chapter in history.last_runs
            if chapter.outcome.is_failure
            for message in _messages(chapter, history.hosts)
        ]

    def _limits(self) -> list[str]:
        history = self.history
        return [*history.unknown, *self.left_out, *Coverage.of(history).lines(), *history.unfinished]

    def _result_lines(self, width: int) -> list[str]:
        if not self.results:
            return []
        from runbook.records import results

        return [line for result in self.results for line in (*results.lines(result, width), "")]

    def _further_differences(self) -> list[str]:
        """Return the differences, without the drift that only repeats the findings of a result."""
        listed = {result["section"] for result in self.results if result["kind"] == "findings" and result["rows"]}
        sections = (section for section in self.history.sections if section.number in listed)
        repeated = {f"section {section.number}: drift: {section.drift}" for section in sections}
        counted = (section for chapter in self.history.last_runs for section in chapter.counted)
        lines = (line for section in counted for line in _folded(section).differences(self.history.hosts))
        return [line for line in lines if line not in repeated]


def _folded(section: SectionHistory) -> SectionHistory:
    """Return the section with one step per host in place of all that only await the same earlier step."""
    steps = []
    idle: dict[tuple[str, str], list[Entry]] = {}
    for step in section.steps:
        if is_idle(step.get("summary", "")):
            idle.setdefault((step["host"], step["summary"]), []).append(step)
        else:
            steps.append(step)
    for group in idle.values():
        label = f"{len(group)} further steps" if len(group) > 1 else group[0]["step"]
        steps.append({**group[0], "step": label})
    return replace(section, steps=steps)


def _messages(chapter: ChapterHistory, hosts: Sequence[str]) -> Iterator[str]:
    """Yield the error of each section, after those of its failed steps and checks that the error does not quote."""
    errors = set()
    for section in chapter.counted:
        error = (section.error or "") if section.outcome.is_failure else ""
        prefix = f"section {section.number}: " if section.number else ""
        events = (*section.steps, *section.checks)
        failed = (event for event in events if outcomes.of_event(event, section.mode) is Outcome.FAILED)
        unquoted = [
            event for event in failed if not error or (event.get("summary") or event.get("evidence", "")) not in error
        ]
        yield from (prefix + line for line in outcomes.describe_all(unquoted, hosts))
        if error and error not in errors:
            errors.add(error)
            yield error if error == chapter.reason else prefix + error
        if section.outcome is Outcome.DIED and not chapter.reason:
            yield from section.failures(hosts)
    if chapter.reason and chapter.reason not in errors:
        yield chapter.reason
