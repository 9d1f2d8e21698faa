"""`StepRun`: one step on one host, from its probe to its result. `run.py` drives all steps of a host together.

A *probe* is a read-only script that prints what no fact shows. A *piece* is a part of the script of one SSH execution,
and a *frame* is its output with its exit status; both have the same key, such as `change-2`. The *record* is the
directory with the journal of a rollout.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace

from runbook.engine.applying.fetching import PendingFacts, take_probe
from runbook.engine.applying.file_marks import marks_of_step
from runbook.engine.change import Change
from runbook.engine.modes import Mode, Status
from runbook.engine.results import StepResult
from runbook.engine.step import FactStep
from runbook.errors import MAY_HAVE_CHANGED, RunbookError, StepFailed
from runbook.hosts.executions import recording
from runbook.hosts.executions.execution import Execution
from runbook.hosts.facts.fact import Probe
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.ssh.relay import Delivery
from runbook.hosts.ssh.shell import Frame, Piece, question
from runbook.hosts.ssh.state_directory import Upload
from runbook.hosts.ssh.uploads import artifact_size, placing
from runbook.secrets import mask

NOTHING: frozenset[str] = frozenset()
NO_PROBE = ": it plans from facts\n"
"""The piece of a step without a probe. In a wave, its end shows that the step's facts have arrived."""
Vet = Callable[[HostFacts, Change], Change]


@dataclass(eq=False)
class StepRun:
    """The progress of one step on one host.

    reading: the host when the step was last probed; None before.
    change: what remains to be done. attempted: the change that was sent to the host and may have been made.
    cut_off: whether the output of a script ended before it showed what became of `attempted`.
    output: what the script of the change printed, if it failed.
    notes: what the result adds to its summary.
    fetching: the facts that the script of the current wave fetches for this step.
    executions: the scripts that were sent for its change, or that a plan shows.
    vet: returns a change that ends tasks, with a gate for their data. Raises StepFailed if one could not start again.
    """

    index: int
    step: FactStep
    reading: HostFacts | None = None
    change: Change | None = None
    attempted: Change | None = None
    cut_off: bool = False
    output: str = ""
    result: StepResult | None = None
    notes: list[str] = field(default_factory=list)
    fetching: PendingFacts | None = None
    executions: list[Execution] = field(default_factory=list)
    vet: Vet | None = None

    @property
    def facts(self) -> HostFacts:
        """The `reading` of a step that has been probed."""
        assert self.reading is not None
        return self.reading

    @property
    def pending(self) -> Change | None:
        """The change to make, or None if there is none or it is only reported (`Change.kept`)."""
        return self.change if self.change is not None and not self.change.kept else None

    @property
    def _awaited(self) -> str:
        return f'the step "{self.step.label}"'

    @property
    def own_probe(self) -> Probe | None:
        """The step's first `Probe`. It runs after the shared facts, so that only this step is blamed if it hangs."""
        return next((fact for fact in self.step.needed_facts if isinstance(fact, Probe)), None)

    @property
    def probe(self) -> Piece:
        """The piece that runs `own_probe`."""
        key, probe = f"probe-{self.index}", self.own_probe
        if probe is None:
            return Piece(key, NO_PROBE, short=True, awaited=self._awaited)
        return Piece(key, question(probe.text), short=True, subject=f"probe {self.step.label}", awaited=self._awaited)

    def read(self, frames: Mapping[str, Frame], host: HostFacts) -> None:
        """Store `host` as the step's `reading`, and add the answer of `own_probe` from these frames to it."""
        self.reading = host
        if probe := self.own_probe:
            take_probe(host, probe, frames[f"probe-{self.index}"])

    def plan(self, touched: frozenset[str] = NOTHING) -> Change | None:
        """Return the change from the last probed state to the desired one, or None. `touched`: paths that will change.

        Raises StepFailed if a fact is unknown, the desired state cannot be reached, or a file to upload is not as
        expected.
        """
        change = self.step.plan_on(self.facts, touched)
        if change is None:
            return None
        for upload in change.payload.uploads:
            artifact_size(upload)
        if self.vet and change.listings and not change.undo.is_rollback:
            return self.vet(self.facts, change)
        return change

    @property
    def keys(self) -> tuple[str, str]:
        """The keys of the pieces that put its uploads in place, and that make its change."""
        return f"place-{self.index}", f"change-{self.index}"

    def begin_change(self, script: str, deliveries: Mapping[Upload, Delivery]) -> list[Piece]:
        """Mark the pending change as `attempted`, and return the pieces that place its uploads and run its `script`.

        Nothing is sent. `deliveries` tells where each upload is on the host; their notes are added to `notes`.
        """
        self.attempted = change = self.pending
        assert change is not None
        place, make = self.keys
        pieces = []
        for upload in change.payload.uploads:
            delivery = deliveries[upload]
            assert delivery.path is not None
            if delivery.note:
                self.notes.append(delivery.note)
            pieces.append(Piece(place, placing(upload, delivery.path), must_succeed=True))
        subject = f"change {self.step.label}"
        return [*pieces, Piece(make, script, must_succeed=True, subject=subject, awaited=self._awaited)]

    def record_sending(self, host: str, pieces: Iterable[Piece]) -> list[tuple[Piece, recording.NewExecution]]:
        """Write this step's own `pieces` to the record, before they are sent, and add them to `executions`.

        Return each with its entry in the record, which the caller completes with the outcome.
        """
        own = [piece for piece in pieces if piece.key in self.keys]
        sent = [(piece, recording.sending(host, self.step.label, piece.text)) for piece in own]
        self.executions += [execution for _, execution in sent]
        return sent

    def _record_planned_script(self, host: str, change: Change) -> None:
        """Record the script that an apply would send, and add it to `executions`. Do nothing if building it fails."""
        try:
            script = self.step.script(change)
        except Exception:  # noqa: BLE001 (a user's step need not expect this call in a plan)
            return
        self.executions.append(recording.planning(host, self.step.label, script))

    def take_failure(self, frames: Mapping[str, Frame]) -> StepFailed | None:
        """If this step's upload or script has failed, keep what it printed in `output`, and return the error."""
        failed = next((frames[key] for key in self.keys if key in frames and frames[key].status), None)
        if failed is None:
            return None
        assert self.change is not None
        self.output = mask(failed.err.strip() or failed.out.strip()) or f"exited with status {failed.status}"
        return StepFailed(f"{self.change.summary}: {self.output}")

    def replan_to_confirm(self) -> str:
        """Plan again from the last probe, and set `change`. Return why the step is not done; empty if it is."""
        try:
            self.change = self.plan()
        except RunbookError as error:  # its plan may have asked for a further fact
            made = "the change was made, but is not confirmed: " if self.attempted else ""
            return f"{made}{error}"
        if self.pending is None:
            return ""
        return f"the change was made, but the host still differs (- as found, + as desired):\n{self.pending.diff}"

    @property
    def accepted(self) -> tuple[Status, str, str]:
        """The status, summary and diff of a step that is in the desired state, or whose difference is kept."""
        if self.attempted is not None:
            return Status.CHANGED, self.attempted.summary, self.attempted.diff
        if self.change is None:
            return Status.OK, "", ""
        status = Status.KEPT if self.change.is_evaluated else Status.SKIPPED
        return status, self.change.summary, self.change.diff

    def given_up(self, reason: str, hint: str | None = None) -> tuple[str, str]:
        """Return the summary and diff for a step that did not succeed. If its script was `cut_off`, the summary warns
        that the host may have changed; otherwise the diff is empty.
        """
        if self.cut_off and self.attempted:
            return str(RunbookError(f"{reason}; {MAY_HAVE_CHANGED}", hint)), self.attempted.diff
        return str(RunbookError(reason, hint)), ""

    def finish(self, result: StepResult, mode: Mode) -> None:
        """Add the step's notes, output and scripts to `result`, write it to the journal, and keep it in `self.result`.

        A plan also gets the marks of the step's files, by which its apply notices an edit, and the planned script.
        """
        result = replace(result, summary="; ".join(filter(None, [result.summary, *self.notes])))
        if mode is Mode.PLAN:
            result = replace(result, files=marks_of_step(self.step, self.reading, contents=self.pending is not None))
            result = replace(result, lists_tasks=self.change is not None and self.change.review.lists_tasks)
            if self.pending is not None:
                result = replace(result, touches=sorted(path for path in self.step.touches if path.startswith("/")))
            if self.pending is not None and not result.uncertain:
                self._record_planned_script(result.host, self.pending)
        if any(change and change.undo.of_other_record for change in (self.change, self.attempted)):
            result = replace(result, of_other_record=True)
        if result.status is Status.SKIPPED and self.change is not None and not self.change.is_evaluated:
            result = replace(result, routine=True)  # the host has nothing with which to compare it
        if result.status is Status.OK and self.reading is not None:
            result = replace(result, values=self.step.list_values(self.reading))
        if self.output and self.attempted:
            result = replace(result, output=self.output, attempted=self.attempted.diff)
        self.result = replace(result, executions=tuple(self.executions)).record()
