"""The ids of the parts of a report, to which the lines of its summary link."""

from runbook.engine.typed_events import (
    StepEvent,
)
from runbook.records.history import ChapterHistory, History
from runbook.records.section_history import SectionHistory


class Links:
    """The ids in the report of one record. A chapter or section that ran several times has an id for each run."""

    def __init__(self, history: History) -> None:
        """Assign an id to each run of a chapter and to its sections. A chapter's last run gets the plain one."""
        self._ids: dict[int, str] = {}
        last_runs = {chapter.number: chapter for chapter in history.chapters}
        for run, chapter in enumerate(history.chapters, 1):
            name = f"chapter-{chapter.number}"
            if last_runs[chapter.number] is not chapter:
                name += f"-run-{run}"
            self._ids[id(chapter)] = name
            for position, section in enumerate(chapter.sections, 1):
                self._ids[id(section)] = f"{name}-section-{position}"
        self._steps: dict[int, dict[tuple[str, str], int]] = {}

    def of(self, part: ChapterHistory | SectionHistory) -> str:
        """Return the id of a run of a chapter or of a section."""
        return self._ids[id(part)]

    def of_step(self, section: SectionHistory, step: StepEvent) -> str:
        """Return the id that the steps of a section share if they have the same label and status."""
        numbers = self._steps.get(id(section))
        if numbers is None:
            kinds = dict.fromkeys((other.step, other.status) for other in section.steps)
            numbers = self._steps[id(section)] = {kind: number for number, kind in enumerate(kinds, 1)}
        return f"{self.of(section)}-step-{numbers[step.step, step.status]}"
