"""`HostProgress`: which steps of one host are still open, and the ways in which they get their results.

Each step has a `StepRun`. A step is *open* until it has a result. Each result is final, and is written to the journal
at once, so every method that sets one may raise RecordError.
"""

import time
from collections.abc import Collection, Sequence

from runbook.engine.applying.step_run import StepRun, Vet
from runbook.engine.modes import Mode, Status
from runbook.engine.results import StepResult
from runbook.engine.step import FactStep
from runbook.errors import RunbookError


class HostProgress:
    """The `steps` of one call on the host with the name `host`. `runs` has the `StepRun` of each, in the same order."""

    def __init__(self, host: str, mode: Mode, steps: Sequence[FactStep], vet: Vet | None = None) -> None:
        self.host = host
        self._vet = vet
        self.mode = mode
        self.start_over(steps)

    def start_over(self, steps: Sequence[FactStep]) -> None:
        """Forget all progress, and begin again with `steps`."""
        self.steps = steps
        self.runs = [StepRun(index, step, vet=self._vet) for index, step in enumerate(steps)]
        self.restart_clock()

    def restart_clock(self) -> None:
        """Measure the duration of the coming results from now."""
        self._began = time.monotonic()

    @property
    def open(self) -> list[StepRun]:
        """The steps that have no result yet, in order."""
        return [run for run in self.runs if run.result is None]

    @property
    def has_sent_change(self) -> bool:
        """Whether the script of any step was sent to the host, whatever its outcome."""
        return any(run.attempted for run in self.runs)

    def record(self, run: StepRun, status: Status, summary: str, diff: str = "", *, uncertain: bool = False) -> None:
        """Give a step its result, and write that to the journal."""
        seconds = time.monotonic() - self._began
        result = StepResult(self.host, run.step.label, status, summary, diff, seconds, uncertain=uncertain)
        run.finish(result, self.mode)

    def record_success(self, run: StepRun) -> None:
        """Give a step that needs nothing more its result: `changed` if its script was sent, otherwise usually `ok`."""
        self.record(run, *run.accepted)

    def record_error(self, status: Status, error: RunbookError, at: StepRun | None = None) -> None:
        """Make `error` the result of the step `at`, or of the first open step.

        The open steps after it are skipped, or also `unreachable` if that is the status.
        """
        first, *others = (run for run in self.open if at is None or run.index >= at.index)
        self.record(first, status, *first.given_up(error.message, error.hint))
        if status is Status.UNREACHABLE:
            for run in others:
                self.record(run, status, *run.given_up(error.message))
        else:
            self.skip_after_failure(others)

    def skip_after_failure(self, runs: Sequence[StepRun]) -> None:
        """Record these steps as skipped, because an earlier one failed. One whose script may have run fails too."""
        for run in runs:
            status = Status.FAILED if run.cut_off else Status.SKIPPED
            self.record(run, status, *run.given_up("an earlier step failed"))

    def skip_open(self, reason: str, planned: Collection[StepRun], steps: Sequence[FactStep] = ()) -> None:
        """Record all open steps as skipped because of `reason`.

        If `steps` is given, `reason` concerns only these; the others report it as that of another step.

        A step whose script was cut off by a lost connection is not skipped. It counts as changed if it is among those
        that were `planned` again since, and has nothing left to do. Otherwise it fails.
        """
        labels = {step.label for step in steps}
        for run in self.open:
            is_concerned = not steps or run.step.label in labels
            why = reason if is_concerned else f"another step of this host: {reason}"
            if run.attempted is None:
                self.record(run, Status.SKIPPED, why)
            elif run in planned and run.pending is None:
                self.record_success(run)
            else:
                summary = (
                    f"{run.attempted.summary}: interrupted, and may be partly made; the second try was skipped: {why}"
                )
                self.record(run, Status.FAILED, summary, run.attempted.diff)
