"""Decide which runs count if a person runs a chapter several times in one record, as in `runbook open`.

Each run has its own mode, parameters and notebook. These functions decide which runs count for the outcome, and which
one describes the record. They apply since format 8.
"""

from collections.abc import Iterable, Sequence
from typing import Protocol

from runbook.engine.modes import Mode
from runbook.engine.outcomes import Outcome
from runbook.records.journal import Entry
from runbook.records.section_history import SectionHistory, last_runs

_UNSETTLED = (Outcome.WOULD_CHANGE, Outcome.INCOMPLETE, Outcome.DRIFT, Outcome.FAILED, Outcome.DIED)


class Run(Protocol):
    """The members of `ChapterHistory` that this module uses. They are documented there."""

    number: str
    mode: Mode
    outcome: Outcome
    reason: str | None
    finished: bool
    not_run: list[str] | None
    superseded: bool
    sections: list[SectionHistory]
    unsettled: list[SectionHistory]
    started: Entry
    notebook: str

    @property
    def has_changed(self) -> bool: ...


def mark_superseded(runs: Sequence[Run]) -> None:
    """Set `superseded` and `unsettled` of each run after which its chapter was opened again.

    A section that failed or found a difference stays unsettled until a later run repeats it: opening a chapter again
    proves nothing. A run without such a section is superseded.
    """
    for position, run in enumerate(runs):
        later = [other for other in runs[position + 1 :] if other.number == run.number and other.started.get("again")]
        if not later:
            continue
        repeated = [section for other in later for section in other.sections]
        run.unsettled = [section for section in _list_troubles(run) if not _is_settled(section, later)]
        is_replaced = bool(repeated) or not run.sections
        run.superseded = is_replaced and not run.unsettled


def _list_troubles(run: Run) -> list[SectionHistory]:
    """Return the sections that failed or found a difference, and those whose changes a failure may have undone."""
    has_failed_as_a_whole = run.finished and bool(run.reason)
    return [
        section
        for section in last_runs(section for section in run.sections if section.name)
        if section.outcome in _UNSETTLED or (has_failed_as_a_whole and section.begun)
    ]


def _is_settled(section: SectionHistory, later: Sequence[Run]) -> bool:
    """Return whether a later run replaces a section's outcome. A user's own cell needs a whole run, or was a plan."""
    if any(new.settles(section) for run in later for new in run.sections):
        return True
    if section.number:
        return False
    whole = (run for run in later if run.finished and run.sections and not run.not_run)
    return section.mode is Mode.PLAN or any(run.mode in (section.mode, Mode.APPLY) for run in whole)


def list_not_run(counting: Iterable[Run], runs: Sequence[Run]) -> list[str]:
    """Return the sections that the `counting` runs left out. `runs` are all runs of the record.

    A run that changed nothing does not take back what another has run in the mode of the record.
    """
    mode = find_mode(runs)
    covered = {(run.number, section.number) for run in runs if run.mode is mode for section in run.sections}
    left_out = []
    for run in counting:
        for number in run.not_run or ():
            if run.has_changed or (run.number, number) not in covered:
                left_out.append(number)
    return left_out


def find_mode(runs: Iterable[Run]) -> Mode:
    """Return the mode of a record: `apply` if any run had it, else `verify` if any had it, else `plan`."""
    return max((run.mode for run in runs), key=[Mode.PLAN, Mode.VERIFY, Mode.APPLY].index)


def find_main_run[RunT: Run](runs: Sequence[RunT]) -> RunT:
    """Return the run that an auditor looks for: the last that changed something, else failed, else applied or ran."""
    return max(
        reversed(runs),
        key=lambda run: (
            run.has_changed,
            not run.has_changed and run.outcome.is_failure,
            bool(run.sections),
            run.mode is Mode.APPLY,
        ),
    )


def name_notebooks(runs: Sequence[Run]) -> None:
    """Set the `notebook` of each run whose kernel has kept one.

    The main run of a chapter gets the plain name, such as `02_mesos_master.ipynb`, and another one
    `02_mesos_master-run-1-plan.ipynb`. One in which nothing ran or failed gets none.
    """
    by_name: dict[str, list[Run]] = {}
    for run in runs:
        if name := run.started.get("notebook"):
            by_name.setdefault(name, []).append(run)
    for name, namesakes in by_name.items():
        main = find_main_run(namesakes)
        for count, run in enumerate(namesakes, 1):
            if run is main:
                run.notebook = f"{name}.ipynb"
            elif run.sections or run.outcome.is_failure:
                run.notebook = f"{name}-run-{count}-{run.mode}.ipynb"
            else:
                run.notebook = ""
