"""The changes and differences of a record, each once for all hosts that share it."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from runbook.engine.modes import DIFFERING, Mode, Status
from runbook.engine.outcomes import Outcome
from runbook.engine.typed_events import (
    StepEvent,
)
from runbook.records.briefing.shown import ShownRecord
from runbook.records.effect import Fate, MadeChange, Motive
from runbook.records.history import ChapterHistory
from runbook.records.section_history import SectionHistory
from runbook.views.changes import ChangeText, group_hosts
from runbook.views.values import changed_rows


@dataclass
class SharedChange:
    """The `steps` of one section that have the same label and status. `word` is that status, or `drift`.

    For a change that no longer stands, `word` is its fate. `diffs` has the net diff by host, where that is not the
    step's own. `motives` are those of a change that was made.
    """

    chapter: ChapterHistory
    section: SectionHistory
    label: str
    word: str
    steps: list[StepEvent] = field(default_factory=list)
    diffs: dict[str, str] = field(default_factory=dict)
    motives: tuple[Motive, ...] = ()

    @property
    def hosts(self) -> list[str]:
        return sorted({step.host for step in self.steps})

    def texts(self, record: ShownRecord, *, with_diffs: bool) -> dict[ChangeText, list[str]]:
        """Return each distinct text with its hosts. Hosts that differ only in their own name or address share one."""
        is_in_gate = self.section.expected and all(step.lists_tasks for step in self.steps)
        if is_in_gate and not record.verbose:
            where = "above" if record.in_report else "below"
            return {ChangeText(f"see the gate {where}", ()): self.hosts}
        texts = []
        for step in self.steps:
            diff: str = self.diffs.get(step.host, step.diff or "") if with_diffs else ""
            if record.is_sitting and self.motives and self.label.startswith("service ") and not record.verbose:
                diff = ""  # it is about one restart; the files have the values of the whole sitting
            rows = diff.splitlines() if record.verbose else changed_rows(diff)
            texts.append((step.host, ChangeText(step.summary, tuple(rows))))
        if record.verbose:
            return group_hosts(texts, {})
        addresses = {host["name"]: host["address"] for host in record.history.opened["parameters"]["hosts"]}
        return group_hosts(texts, addresses)


def list_standing_changes(record: ShownRecord) -> list[SharedChange]:
    """Return what the record has changed in the end, each from the value that it found."""
    return _share_edits(record.effect.standing)


def list_past_changes(record: ShownRecord) -> list[SharedChange]:
    """Return the changes that were overtaken or rolled back."""
    return _share_edits(edit for edit in record.effect.edits if edit.fate not in (Fate.STANDS, Fate.AMENDED))


def _share_edits(edits: Iterable[MadeChange]) -> list[SharedChange]:
    changes: dict[tuple[int, str, str], SharedChange] = {}
    for edit in edits:
        stands = edit.fate is Fate.STANDS
        word = Status.CHANGED.value if stands else edit.fate.value
        motives = edit.motives if stands else edit.motives[-1:]
        new = SharedChange(edit.chapter, edit.section, edit.step.step, word, motives=motives)
        change = changes.setdefault((id(edit.section), new.label, word), new)
        change.steps.append(edit.step)
        if stands and edit.diff != edit.step.diff:
            change.diffs[edit.step.host] = edit.diff
    return list(changes.values())


def list_differences(record: ShownRecord) -> list[SharedChange]:
    """Return the differences that remain, in the order of the run.

    A later section of a plan finds a difference again if it needs that change. Only the first listing is kept.
    """
    changes: dict[tuple[int, str, str], SharedChange] = {}
    listed: set[tuple[str, ...]] = set()
    for chapter, section in record.sections:
        for step in section.steps:
            word: str = step.status
            difference = (step.host, step.step, word, step.diff or step.summary)
            if word not in DIFFERING or difference in listed:
                continue
            listed.add(difference)
            if section.mode is Mode.VERIFY and word == Status.WOULD_CHANGE:
                word = Outcome.DRIFT
            change = SharedChange(chapter, section, step.step, word)
            changes.setdefault((id(section), change.label, word), change).steps.append(step)
    return list(changes.values())
