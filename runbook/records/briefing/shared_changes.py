"""The changes and differences of a record, each once for all hosts that share it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from runbook.outcomes import Outcome
from runbook.records.briefing.shown import ShownRecord
from runbook.records.history import ChapterHistory, SectionHistory
from runbook.records.journal import Entry
from runbook.remote.modes import DIFFERING, Mode, Status
from runbook.views.changes import ChangeText as ChangeText
from runbook.views.changes import group_hosts
from runbook.views.values import changed_rows


@dataclass
class SharedChange:
    """The `steps` of one section that have the same label and status. `word` is that status, or `drift`."""

    chapter: ChapterHistory
    section: SectionHistory
    label: str
    word: str
    steps: list[Entry] = field(default_factory=list)

    @property
    def hosts(self) -> list[str]:
        return sorted({step["host"] for step in self.steps})

    def texts(self, record: ShownRecord, *, with_diffs: bool) -> dict[ChangeText, list[str]]:
        """Return each distinct text with its hosts. Hosts that differ only in their own name or address share one."""
        is_in_gate = self.section.expected and all(step.get("lists_tasks") for step in self.steps)
        if is_in_gate and not record.verbose:
            where = "above" if record.in_report else "below"
            return {ChangeText(f"see the gate {where}", ()): self.hosts}
        texts = []
        for step in self.steps:
            diff = step.get("diff", "") if with_diffs else ""
            rows = diff.splitlines() if record.verbose else changed_rows(diff)
            texts.append((step["host"], ChangeText(step.get("summary", ""), tuple(rows))))
        if record.verbose:
            return group_hosts(texts, {})
        addresses = {host["name"]: host["address"] for host in record.history.opened["parameters"]["hosts"]}
        return group_hosts(texts, addresses)


def shared_changes(record: ShownRecord) -> list[SharedChange]:
    """Return what was changed or found to differ, in the order of the run."""
    changes: dict[tuple[int, str, str], SharedChange] = {}
    for chapter, section, step in _find_notable_steps(record):
        word = step["status"]
        if section.mode is Mode.VERIFY and word == Status.WOULD_CHANGE:
            word = Outcome.DRIFT
        change = SharedChange(chapter, section, step["step"], word)
        changes.setdefault((id(section), change.label, word), change).steps.append(step)
    return list(changes.values())


def _find_notable_steps(record: ShownRecord) -> Iterator[tuple[ChapterHistory, SectionHistory, Entry]]:
    """Yield the changes of all attempts, and the differences that remain.

    A later section of a plan finds a difference again if it needs that change. Only the first listing is yielded.
    """
    counted = {id(section) for _, section in record.sections}
    listed: set[tuple[str, ...]] = set()
    for chapter in record.history.chapters:
        for section in chapter.sections:
            for step in section.steps:
                difference = (step["host"], step["step"], step["status"], step.get("diff") or step.get("summary", ""))
                if step["status"] == Status.CHANGED:
                    yield chapter, section, step
                elif step["status"] in DIFFERING and id(section) in counted and difference not in listed:
                    listed.add(difference)
                    yield chapter, section, step
