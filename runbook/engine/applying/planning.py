"""Plan the steps of one host from their last reading: the next wave of an apply, or the results of a plan or verify.

A step *touches* the paths that its change alters, and *reads* those that determine its plan. If it reads a path that an
earlier change touches, its current state is not known yet. An apply then ends the *wave*, the steps that one execution
applies, before that step (`plan_wave`). A plan goes on, and marks the result as uncertain (`Predictor`).

Nothing here changes a host, though a step may fetch a further fact. Results are written to the journal at once.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from itertools import takewhile

from runbook.engine.applying.host_progress import HostProgress
from runbook.engine.applying.step_run import NOTHING, StepRun
from runbook.engine.applying.wave_script import Wave
from runbook.engine.change import Change
from runbook.engine.choices import of_step, record_choice
from runbook.engine.modes import Mode, Status
from runbook.engine.step import ANYTHING, FactStep
from runbook.engine.undo.prediction import limit_of_rollback, unknown_until
from runbook.errors import StepFailed
from runbook.hosts.ssh.relay import NOTICE

Touched = dict[str, str]
"""Each path that is going to change, with the label of the first step that changes it."""
Foreseen = tuple[str, Collection[str]]
"""A change that a plan has shown for a host: the label of its step, and the files that it touches."""
FindUnloaded = Callable[[StepRun], frozenset[str]]
"""Returns the files that the daemon of a step has not loaded, although their times do not show that."""


def plan_wave(progress: HostProgress, find_unloaded: FindUnloaded) -> Wave:
    """Set the `change` of each open step, up to the first whose state an earlier change may alter. Return that wave.

    A step that cannot be planned fails, and the later ones are skipped. If the wave has nothing to change, its steps
    get their results now.
    """
    open_runs = progress.open
    planned: list[StepRun] = []
    ahead: list[tuple[FactStep, Change]] = []
    touched: Touched = {}
    for position, run in enumerate(open_runs):
        paths = frozenset(touched)
        if _find_altering_step(run.step, touched) is not None:
            ahead = _plan_later_gates(open_runs[position:], paths)
            break
        try:
            run.change = run.plan(paths | find_unloaded(run))
        except StepFailed as error:
            is_withheld = any(paths & later.step.withholds for later in open_runs[position:])
            progress.record_error(Status.FAILED, error, run)
            if is_withheld:  # the earlier changes must not be made without this step or a later one
                progress.skip_open(f"not changed, because '{run.step.label}' is refused", planned)
                return Wave()
            break
        _register_change(progress.host, run, touched)
        planned.append(run)
    wave = Wave(planned, ahead)
    if not wave.changes:
        for run in planned:
            progress.record_success(run)
    return wave


@dataclass
class Predictor:
    """Gives the steps of one host their results in mode `plan` or `verify`.

    installing: the label of an earlier step that may bring any file, such as a package. In a plan, it is set to the
        first such step if it is empty.
    condition: when the apply makes these changes, if it does not always. It is added to their summaries.
    relays: whether the host may get its uploads from another host.
    earlier: what the plan has shown for the host in earlier calls. The apply has made these changes by now.
    """

    progress: HostProgress
    installing: str
    condition: str
    relays: bool
    earlier: Sequence[Foreseen] = ()

    def predict_all(self, find_unloaded: FindUnloaded) -> None:
        """Set the `change` of each open step, and record its result.

        A step that cannot be planned fails, and the later ones are skipped, unless an earlier change may alter it.
        """
        touched: Touched = {}
        for run in self.progress.open:
            changing = self._find_written_earlier(run.step) | touched
            altered_by = _find_altering_step(run.step, changing)
            paths = frozenset(changing) if self._is_plan else NOTHING  # a verify is followed by no change
            error = None
            try:
                run.change = run.plan(paths | find_unloaded(run))
            except StepFailed as failure:
                if altered_by is None:
                    self.progress.record_error(Status.FAILED, failure, run)
                    return
                run.change = None
                error = failure  # the earlier change may remove its cause
            _register_change(self.progress.host, run, touched)
            awaited = self._find_awaited_label(run, altered_by)
            if self._is_plan and run.pending and ANYTHING in run.step.touches and not self.installing:
                self.installing = run.step.label
            self._record_prediction(run, awaited, error)

    @property
    def _is_plan(self) -> bool:
        return self.progress.mode is Mode.PLAN

    def _find_written_earlier(self, step: FactStep) -> Touched:
        """Return the files that earlier calls change after they have last shown a change of `step`."""
        written: Touched = {}
        for label, paths in takewhile(lambda change: change[0] != step.label, reversed(self.earlier)):
            written |= dict.fromkeys(paths, label)
        return written

    def _find_awaited_label(self, run: StepRun, altered_by: str | None) -> str:
        """Return the label of an earlier step whose change may outdate the prediction for `run`; empty if none may."""
        if altered_by is not None:
            return altered_by
        if self._is_plan and run.pending and any(path.startswith("/") for path in run.step.touches):
            return self.installing
        return ""

    def _record_prediction(self, run: StepRun, awaited: str, error: StepFailed | None) -> None:
        """Record the result of a planned step, with its notes.

        awaited: the label of an earlier step on which the result depends, if any.
        error: why the step cannot be planned until that one is applied.
        """
        summary, diff = "", ""
        if run.change is not None:
            summary, diff = run.change.summary, run.change.diff
        if awaited and error:
            summary = unknown_until(awaited, error.message)
        elif awaited and self._is_plan:
            summary = unknown_until(awaited, summary)
        self._add_notes(run)
        status = Status.WOULD_CHANGE if summary else Status.OK
        if run.change is not None and run.change.kept:
            status, _, _ = run.accepted
        may_differ = bool(awaited or self.condition) or (run.change is not None and run.change.review.uncertain)
        uncertain = may_differ and self._is_plan and status is Status.WOULD_CHANGE
        self.progress.record(run, status, summary, diff, uncertain=uncertain)

    def _add_notes(self, run: StepRun) -> None:
        """Add to `run.notes` that an upload may be relayed, what a rollback cannot undo, and the `condition`."""
        if run.change and run.change.payload.uploads and self.relays:
            run.notes.append(NOTICE)
        if not run.pending:
            return
        if self._is_plan:
            earlier = [(other.step, other.pending) for other in self.progress.runs[: run.index] if other.pending]
            run.notes.append(limit_of_rollback(run.step, run.pending, run.facts, earlier))
        run.notes.append(self.condition)


def _find_altering_step(step: FactStep, touched: Touched) -> str | None:
    """Return the label of the earlier step whose change may alter the current state of `step`, if there is one."""
    if ANYTHING in touched:
        return touched[ANYTHING]
    return next((touched[path] for path in sorted(step.reads) if path in touched), None)


def _plan_later_gates(later: Sequence[StepRun], paths: frozenset[str]) -> list[tuple[FactStep, Change]]:
    """Return the changes of the `later` steps whose gates must be approved before a wave changes `paths`."""
    ahead = []
    for run in later:
        if change := run.step.plan_ahead(run.facts, paths):
            ahead.append((run.step, change))
    return ahead


def _register_change(host: str, run: StepRun, touched: Touched) -> None:
    """If a step has a change to make, add its paths to `touched`, and record what it has chosen, such as a version."""
    if not run.pending:
        return
    if run.pending.review.chosen:
        record_choice(of_step(host, run.step.label), run.pending.review.chosen)
    for path in run.step.touches:
        touched.setdefault(path, run.step.label)
