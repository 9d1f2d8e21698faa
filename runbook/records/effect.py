"""The net effect of a record: what is different after it, who made that and why, and what is only history.

The briefing, the report, the first cell of a kept notebook and a host's history all read this model.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from enum import StrEnum

from runbook.engine.diff import combine_diffs
from runbook.engine.modes import Status
from runbook.engine.typed_events import (
    GateEvent,
    StepEvent,
)
from runbook.engine.undone import subject_of
from runbook.records.history import ChapterHistory, History
from runbook.records.section_history import SectionHistory
from runbook.records.undone import find_undone


class Fate(StrEnum):
    """What has become of a change by the end of its record."""

    STANDS = "stands"
    OVERTAKEN = "overtaken"
    """A later change has set the same values."""
    AMENDED = "partly overtaken"
    """A later change has set some of its values. The `diff` of that one has the others too."""
    REVERTED = "changed back"
    """It has restored what the record found."""
    ROLLED_BACK = "rolled back"


@dataclass(frozen=True)
class Motive:
    """Who ran a section, and why. `reason` is empty if none was given."""

    operator: str
    reason: str

    @classmethod
    def of(cls, history: History, chapter: ChapterHistory, section: SectionHistory) -> Motive:
        """Return the motive of a section: that of its run by hand, or else that of its attempt."""
        attempt = history.attempts[section.attempt - 1]
        reason = chapter.started.get("reason") or attempt.reason or history.attempts[0].reason
        return cls(attempt.operator, reason)


@dataclass
class MadeChange:
    """A step that has changed something on one host.

    `diff` leads from what the record found to what this step left, so it includes the edits that it has overtaken.
    `motives` are its own, after those of overtaken edits of which a part remains.
    """

    chapter: ChapterHistory
    section: SectionHistory
    step: StepEvent
    diff: str
    motives: tuple[Motive, ...]
    fate: Fate = Fate.STANDS


@dataclass(frozen=True)
class RefusedGate:
    """A gate that was not approved."""

    chapter: ChapterHistory
    section: SectionHistory
    gate: GateEvent
    motive: Motive


@dataclass(frozen=True)
class NetEffect:
    """All edits of a record in the order of its chapters, and its refusals. Rollbacks of these edits are not listed."""

    edits: list[MadeChange] = field(default_factory=list)
    refusals: list[RefusedGate] = field(default_factory=list)

    @classmethod
    def of(cls, history: History) -> NetEffect:
        pairs = find_undone(history.sections)
        undone, undoing = ({id(pair[side]) for pair in pairs} for side in (0, 1))
        effect = cls()
        for chapter in history.chapters:
            for section in chapter.sections:
                made = [step for step in section.steps if step.status == Status.CHANGED and id(step) not in undoing]
                refused = [gate for gate in section.gates if not gate.is_approved]
                if not made and not refused:
                    continue
                motive = Motive.of(history, chapter, section)
                for step in made:
                    fate = Fate.ROLLED_BACK if id(step) in undone else Fate.STANDS
                    effect.edits.append(MadeChange(chapter, section, step, step.diff, (motive,), fate))
                effect.refusals.extend(RefusedGate(chapter, section, gate, motive) for gate in refused)
        effect._combine_edits()
        return effect

    def of_chapter(self, chapter: ChapterHistory) -> NetEffect:
        """Return the part that one run of a chapter has caused, each edit with its own diff and motive."""
        own = (edit for edit in self.edits if edit.chapter is chapter)
        edits = [replace(edit, diff=edit.step.diff, motives=edit.motives[-1:]) for edit in own]
        edits = [replace(edit, fate=Fate.STANDS) if edit.fate is Fate.AMENDED else edit for edit in edits]
        return NetEffect(edits, [refusal for refusal in self.refusals if refusal.chapter is chapter])

    @property
    def standing(self) -> Iterator[MadeChange]:
        return (edit for edit in self.edits if edit.fate is Fate.STANDS)

    def _combine_edits(self) -> None:
        """Let each edit take over the earlier ones of its subject whose values it replaces, and set their fates."""
        by_subject: dict[tuple[str, str], list[MadeChange]] = {}
        for edit in sorted(self.standing, key=lambda edit: edit.step.time):
            subject = subject_of(edit.step)
            earlier = by_subject.setdefault((edit.step.host, subject), [])
            for former in reversed([former for former in earlier if former.fate is Fate.STANDS]):
                if _replaces_whole(edit, former, subject):
                    former.fate = Fate.OVERTAKEN
                elif combined := combine_diffs(former.diff, edit.diff):
                    edit.diff, former.fate = combined.diff, Fate.OVERTAKEN
                    if combined.keeps_earlier:
                        edit.motives, former.fate = (*former.motives, *edit.motives), Fate.AMENDED
                    if not edit.diff:
                        edit.fate = Fate.REVERTED
            earlier.append(edit)


def _replaces_whole(edit: MadeChange, former: MadeChange, subject: str) -> bool:
    """Return whether a change leaves nothing of a former one: it deletes its app, or repeats its restart."""
    if subject.startswith("service "):
        return former.section is not edit.section and edit.section.repeats(former.section)
    return edit.diff == f"-{subject.removeprefix('app ')}\n"
