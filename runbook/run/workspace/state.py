"""The state of the chapters in a `runbook open` session: the last outcome of each, and what it calls for."""

import glob
import json
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from runbook._util.numbering import is_chapter_number
from runbook._util.wording import duration
from runbook.engine.modes import Mode
from runbook.engine.outcomes import Outcome
from runbook.engine.undone import UndoneChanges
from runbook.errors import HINT
from runbook.records import files, record
from runbook.records.coverage import Coverage
from runbook.records.history import ChapterHistory, History
from runbook.run.cells import outline
lazy from runbook.run.workspace.layout import FILES

NOT_RUN, NOT_FINISHED = "not run", "not finished"
WORKING_COPIES = "working-copies"
"""The directory of a record that JupyterLab serves."""
_HINTS: Mapping[str, str] = {
    NOT_FINISHED: "Run its remaining cells. The last one records the outcome.",
    Outcome.SKIPPED: "No section did anything. Run its cells from top to bottom.",
    Outcome.INCOMPLETE: "Supply what its last cell names as not examined, then run it again.",
    Outcome.DRIFT: "Review the differences. To remove them, run the chapter in mode apply.",
    Outcome.FAILED: "Fix the errors that the notebook shows, then run it again.",
}


@dataclass(frozen=True)
class ChapterState:
    """A chapter whose notebook is `path`, and its last run in the record; None if it was not run."""

    path: Path
    run: ChapterHistory | None

    @property
    def number(self) -> int:
        return int(self.path.name[:2])

    @property
    def title(self) -> str:
        return read_title(self.path)

    @property
    def status(self) -> str:
        """The outcome of the last run, `not finished`, or `not run`."""
        if self.run is None:
            return NOT_RUN
        return describe_outcome(self.run)

    def passed(self, mode: Mode) -> bool:
        """Return whether later chapters can run in `mode`.

        After a plan that found differences, they can run only in plan mode.
        """
        return self.status in (Outcome.OK, Outcome.CHANGED, *([Outcome.WOULD_CHANGE] if mode is Mode.PLAN else []))

    @property
    def hint(self) -> str:
        """What to do after its last run; empty if that calls for nothing."""
        return _HINTS.get(self.status, "")


@dataclass(frozen=True, repr=False)
class WorkspaceState:
    """The chapters in the `directory` of the working copies, and the `history` of their record."""

    directory: Path
    history: History
    chapters: tuple[ChapterState, ...]

    def was_run(self, number: str) -> bool:
        """Return whether the chapter with this number was started before."""
        return any(chapter.number == number for chapter in self.history.chapters)

    def list_completed(self, number: str, mode: Mode, parameters: object) -> set[str]:
        """Return the sections that earlier runs of a chapter have completed in this mode, with these parameters.

        A run that has failed as a whole completes none: its changes may have been rolled back.
        """
        runs = [run for run in self.history.chapters if (run.number, run.mode) == (number, mode)]
        same = (
            run for run in runs if run.started.get("parameters") == parameters and not (run.finished and run.reason)
        )
        return {section.number for run in same for section in run.sections if section.ended_well}

    def missing_before(self, number: str, mode: Mode) -> str:
        """Return a note that names the chapters before `number` that have not passed in the record; empty if all have.

        `verify` depends on no other chapter, and neither do the notebooks in `operations/`.
        """
        if mode is Mode.VERIFY or not is_chapter_number(number):
            return ""
        earlier = (chapter for chapter in self.chapters if chapter.number < int(number))
        names = ", ".join(chapter.title for chapter in earlier if not chapter.passed(mode))
        hint = "Run them first, unless an earlier rollout has applied them"
        return f"not passed in this record: {names}. {hint}" if names else ""

    def rows(self) -> list[tuple[ChapterState, str, str, str]]:
        """Return a row for each chapter: itself, its status, its mode and duration, and what failed or was left out."""
        rows = []
        for chapter in self.chapters:
            run, failures, rollback = chapter.run, [], ""
            if run is not None and chapter.status != NOT_FINISHED:
                failures = run.failures(self.history.hosts)
                failures += Coverage.of_chapters([run], {}).left_out()
                rollback = UndoneChanges.of([step for section in run.sections for step in section.steps]).describe()
            how = f"{run.mode} {duration(run.seconds)}".strip() if run else ""
            remark = "; ".join(filter(None, [rollback, *map(_abridge, failures[:1])]))
            rows.append((chapter, chapter.status, how, remark))
        return rows


def chapters(directory: Path | None = None) -> WorkspaceState:
    """Return the chapters of a record with their state, for the start page.

    By default that is the record that this kernel continues, otherwise the one in the working directory. Raises
    RecordError if there is no journal or it is damaged.
    """
    directory = find_record(directory or Path(os.environ.get(record.VARIABLE, ".")))
    history = record.history_of(directory)
    if (directory / WORKING_COPIES).is_dir():
        directory /= WORKING_COPIES
    runs = {chapter.number: chapter for chapter in history.chapters}
    notebooks = sorted(directory.glob("[0-9][0-9]_*.ipynb"))
    states = tuple(ChapterState(path, runs.get(str(int(path.name[:2])))) for path in notebooks)
    return WorkspaceState(directory, history, states)


def describe_outcome(run: ChapterHistory) -> str:
    """Return the outcome of a run, or `not finished`."""
    if run.outcome_text == Outcome.DIED and not run.finished:  # its kernel may still run
        return NOT_FINISHED
    return run.outcome_text


def read_title(notebook: Path) -> str:
    """Return the heading of a notebook, for instance `1 · ZooKeeper`; without one, the name of the file."""
    try:
        cells = json.loads(files.read(notebook))["cells"]
        heading = next(line for cell in cells for line in "".join(cell["source"]).splitlines())
    except LookupError, TypeError, ValueError, StopIteration:
        heading = ""
    return heading.removeprefix("# ") if heading.startswith("# ") else notebook.stem


def find_record(directory: Path) -> Path:
    """Return the record of a directory with working copies: its parent, or the directory itself."""
    if record.name_of(directory) == WORKING_COPIES:
        return record.parent_of(directory)
    return directory


def find_notebooks(directory: Path, kind: str, number: str) -> list[Path]:
    """Return the notebooks in a directory such as `notebooks/` that have this number, and open the class `kind`."""
    pattern = f"{int(number):02}_*.ipynb" if is_chapter_number(number) else f"operations/{glob.escape(number)}.ipynb"
    return [path for path in sorted(directory.glob(pattern)) if opens_class(path, kind)]


def opens_class(notebook: Path, kind: str) -> bool:
    """Return whether a notebook can be read, and opens a chapter of the class named `kind`."""
    try:
        return f"{kind}.open(".encode() in notebook.read_bytes()
    except OSError:
        return False


def shipped_sections(kind: str, number: str) -> tuple[str, ...]:
    """Return the sections that the package's notebook of a chapter calls; none if it opens no class named `kind`."""
    return next(map(outline.sections_of, find_notebooks(FILES / "notebooks", kind, number)), ())


def _abridge(failure: str) -> str:
    """Return a failure in one line: its first line and its last three, among which a script gives its reason."""
    first_line, *further = failure.partition(HINT)[0].rstrip().split("\n")
    return " · ".join([first_line, *further[-3:]])
