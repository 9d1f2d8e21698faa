"""The life cycle of steps on one host: probe, plan, change, and probe again, in as few executions as possible.

To probe a step is to fetch its facts and to run its probe, if it has one. The first execution of a script on the host
probes all steps, which share their facts. The next one makes the changes, and probes each step again after its change.

A *wave* consists of the steps that can be planned from what is known now. It ends before a step whose current state a
pending change may alter, such as a file that a package may install. That step is probed at the end of the wave's
execution, and the next wave is planned from the output. A fact that only another one leads to costs an execution more.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import takewhile

from runbook.errors import HostUnreachable, RecordError, RunbookError, StepFailed
from runbook.events import emit_progress
from runbook.facts.as_found import AsFound
from runbook.facts.fact import FactUnknown
from runbook.facts.host import HostFacts
from runbook.facts.system import DaemonSupport, Platform, SupportLevel
from runbook.remote.changing import begin_change
from runbook.remote.checks import Precondition
from runbook.remote.engine import host_note
from runbook.remote.engine.change import Change
from runbook.remote.engine.choices import Choices, of_step, record_choice
from runbook.remote.engine.fetching import MAX_RECONNECTS, PendingFacts, host_facts
from runbook.remote.engine.file_marks import marks_of_step
from runbook.remote.engine.guarding import leave_out, unchangeable
from runbook.remote.engine.prediction import limit_of_rollback, unknown_until
from runbook.remote.engine.restartable import DaemonReading, Restartable, as_daemon
from runbook.remote.engine.step import ANYTHING, NO_PROBE, Step
from runbook.remote.engine.step_run import NOTHING as NOTHING
from runbook.remote.engine.step_run import StepRun
from runbook.remote.engine.undo_log import UndoLog
from runbook.remote.executions import recording
from runbook.remote.gates.limit import FileMarks
from runbook.remote.modes import Mode, Status
from runbook.remote.results import BAD, StepResult
from runbook.remote.ssh.relay import NOTICE, Delivery
from runbook.remote.ssh.session import ConnectionLost, DeadlinePassed, ShellBroken, SshSession
from runbook.remote.ssh.shell import Frame, Piece, Transcript, quote
from runbook.remote.ssh.state_directory import Upload, state_path
from runbook.remote.ssh.uploads import reporting
from runbook.secrets import mask


@dataclass
class HostRun:
    """The steps of one call on one host.

    record: the name of the record, under which the host keeps backups.
    seconds: how long a script or an upload may take without progress.
    deliveries: the outcomes of relays and uploads for the next wave.
    with_guards: returns a step with the guards that it needs, given the facts of the host.
    support: for a call that concerns daemons, returns what the runbook can do for them on the host.
    unsupported: why it cannot change them, once that was found. No step is planned then.
    choices: what a reviewed plan or an earlier attempt has chosen for the steps.
    installing: in a plan, the label of a step of an earlier call that may bring any file, such as a package. The run
        sets it if it finds the first.
    ahead: the changes of later waves whose gates are asked before the next one (`Step.plan_ahead`).
    undo: where the changes are logged for a rollback. was_well: whether the host's daemon worked before them.
    readers: the daemons that read its files, besides those among the steps.
    as_found: the differences from the parameters that the host keeps.
    condition: in a plan, when the apply makes these changes, if it does not always.
    reading: in mode `verify`, a reading that has begun already, to be used instead of a new one.
    """

    session: SshSession
    steps: Sequence[Step]
    mode: Mode
    record: str
    seconds: float
    deliveries: dict[Upload, Delivery] = field(default_factory=dict)
    with_guards: Callable[[Step, HostFacts], Step] | None = field(default=None, kw_only=True)
    support: Callable[[HostFacts], DaemonSupport] | None = field(default=None, kw_only=True)
    unsupported: str = field(default="", init=False)
    choices: Choices = field(default_factory=Choices, kw_only=True)
    installing: str = field(default="", kw_only=True)
    ahead: list[tuple[Step, Change]] = field(default_factory=list, init=False)
    undo: UndoLog | None = field(default=None, kw_only=True)
    was_well: bool = field(default=False, init=False)
    readers: Sequence[Restartable] = field(default=(), kw_only=True)
    as_found: AsFound = field(default_factory=AsFound, kw_only=True)
    reading: HostFacts | None = field(default=None, kw_only=True)
    condition: str = field(default="", init=False)
    _runs: list[StepRun] = field(init=False)
    _wave: list[StepRun] = field(default_factory=list)
    _reconnects: int = 0
    _began: float = field(default_factory=time.monotonic)

    def __post_init__(self) -> None:
        self._runs = [StepRun(index, step) for index, step in enumerate(self.steps)]
        self._wave = []

    @property
    def host(self) -> str:
        """The name of the host."""
        return self.session.name

    @property
    def results(self) -> tuple[StepResult, ...]:
        """The results so far."""
        return tuple(run.result for run in self._runs if run.result is not None)

    @property
    def changes(self) -> list[tuple[Step, Change]]:
        """The changes that the next wave will make."""
        return [(run.step, run.pending) for run in self._wave if run.pending is not None and run.result is None]

    @property
    def predicted(self) -> list[tuple[Step, Change]]:
        """In plan and verify mode, the changes that an apply would make."""
        return [(run.step, run.pending) for run in self._runs if run.pending is not None]

    @property
    def preconditions(self) -> list[Precondition]:
        """The claims that must hold before the next wave, each once."""
        claims = (claim for step, change in self.changes for claim in step.preconditions(self.host, change))
        return list({claim.claim: claim for claim in claims}.values())

    @property
    def failed(self) -> bool:
        """Whether a step failed, or the host could not be reached."""
        return any(result.status in BAD for result in self.results)

    @property
    def failed_scripts(self) -> set[str]:
        """The labels of the steps whose script has exited with an error."""
        return {run.step.label for run in self._runs if run.output}

    @property
    def finished(self) -> bool:
        """Whether every step has a result."""
        return not self._left

    def file_marks(self, step: Step) -> FileMarks:
        """Return the marks of the files of one of the steps, at its last probe."""
        return marks_of_step(step, next(run.reading for run in self._runs if run.step is step))

    @property
    def daemons(self) -> dict[str, Restartable]:
        """The steps that keep a daemon running, with their guards, by label."""
        return {run.step.label: daemon for run in self._runs if (daemon := as_daemon(run.step))}

    @property
    def withheld_daemons(self) -> list[str]:
        """The labels of the `daemons` whose change was due, and was skipped."""
        skipped = (run for run in self._runs if run.pending and run.result and run.result.status is Status.SKIPPED)
        return [run.step.label for run in skipped if as_daemon(run.step)]

    @property
    def restarts_daemon(self) -> bool:
        """Whether the next wave replaces the process of a daemon."""
        changes = (change for step, change in self.changes if as_daemon(step))
        return any(change.keeps_former or {"restart", "stop"} & set(change.actions) for change in changes)

    @property
    def is_in_turn(self) -> bool:
        """Whether something was changed for a daemon, which may now depend on the remaining steps."""
        return bool(self.daemons) and any(run.attempted for run in self._runs)

    @property
    def has_broken_daemon(self) -> bool:
        """Whether the script of a restart has failed, after this run changed something for a daemon that ran."""
        restarts = self.undo[self.host].restarts if self.undo and self.failed_scripts else ()
        return any(restart.former.instance and restart.label in self.failed_scripts for restart in restarts)

    def with_steps(self, steps: Sequence[Step]) -> HostRun:
        """Return a new run on this host, whose changes are not rolled back."""
        return HostRun(self.session, steps, self.mode, self.record, self.seconds, as_found=self.as_found)

    def read_for(self, step: Step) -> HostFacts:
        """Read the host for one step now, and record nothing. Raises StepFailed, and the errors of a connection."""
        other = self.with_steps([step])
        other._probe()
        (run,) = other._runs
        if run.error is not None:
            raise run.error
        return run.facts

    def read_daemon(self, label: str) -> DaemonReading:
        """Read one of the `daemons` now. Raises what `read_for` raises."""
        daemon = self.daemons[label]
        return daemon.read_daemon(self.read_for(daemon))

    def read_note(self) -> None:
        """Let `undo` read the note of a host that no call has probed. Raises the errors of a connection."""
        if self.undo is not None and not self.undo.has_read(self.host):
            self.undo.read(self.session, host_facts(self.session, self.mode), self.record)

    def run_script(self, script: str, label: str = "end of a change") -> None:
        """Run the deferred end of a recorded change. Raises StepFailed, and the errors of a connection."""
        execution = recording.sending(self.host, label, script)
        piece = Piece("0", script, subject=label)
        (frame,) = self.session.execute([piece], self._deadline, exclusive=True).frames.values()
        execution.end(frame.status, frame.printed)
        if frame.status:
            raise StepFailed(mask(frame.err.strip()) or f"exited with status {frame.status}")

    def guarded(self, action: Callable[[], None]) -> None:
        """Call `action`, and turn an error into results of the remaining steps, so that the other hosts continue.

        Raises RecordError if a result cannot be recorded.
        """
        try:
            action()
        except HostUnreachable as error:
            self._end(Status.UNREACHABLE, error)
        except RecordError:  # no work continues unrecorded
            raise
        except RunbookError as error:
            self._end(Status.FAILED, error)

    def look(self, steps: Sequence[Step] | None = None) -> None:
        """Probe the remaining steps and plan the next wave; in plan and verify mode, determine all results.

        `steps` are a newer description of the steps. After the first change, they only replace those of their labels.
        """
        untouched = not any(run.result or run.attempted for run in self._runs)
        if steps is not None and untouched:
            self.steps = steps
            self.__post_init__()
        elif steps is not None:
            newer = {step.label: step for step in steps}
            for run in self._left:
                run.step = newer.get(run.step.label, run.step)
        if untouched:
            self._began = time.monotonic()
        facts = self._probe()
        if self.undo is not None and self._needs_note:
            self.undo.read(self.session, facts, self.record if self.mode is Mode.APPLY else None)
        if self._is_unsupported():
            return
        if self._add_guards():
            self._probe()
        if self.undo is not None:
            self.undo.daemons(self.host).update({daemon.label: daemon for daemon in self.readers} | self.daemons)
        for run in self._left:
            if chosen := self.choices.fixed.get(of_step(self.host, run.step.label)):
                run.step = run.step.with_choice(chosen)
        self._plan()

    @property
    def _needs_note(self) -> bool:
        """Whether the next probe reads the host's note: in an apply until the first change, otherwise once."""
        if self.undo is None or any(run.attempted for run in self._runs):
            return False
        return self.mode is Mode.APPLY or (self.undo.announces and not self.undo.has_read(self.host))

    def _is_unsupported(self) -> bool:
        """End the run if the daemons of the host cannot be changed: skip it in verify mode, or raise StepFailed."""
        if self.support is None or not self._left:
            return False
        support = self.support(self._left[0].facts)
        if support.level >= SupportLevel.CHANGE:
            return False
        self.unsupported = support.cause
        if self.mode is not Mode.VERIFY:
            raise StepFailed(unchangeable(support), leave_out(self.host, support))
        self.skip(f"not evaluated: {support.cause}")
        return True

    def _add_guards(self) -> bool:
        """Replace the steps that lack guards. Return whether there were any: their guards have probes too."""
        replaced = False
        for run in self._left:
            try:
                step = self.with_guards(run.step, run.facts) if self.with_guards else run.step
            except FactUnknown as error:  # the step may concern a daemon, so it must not run without guards
                self._end(Status.FAILED, error, run)
                break
            replaced |= step is not run.step
            run.step = step
        return replaced

    def is_converged(self) -> bool:
        """Return whether the host is known to have no difference. Nothing is recorded."""
        try:
            self._probe()
            return all(change is None or change.kept for change in (run.plan() for run in self._runs))
        except RunbookError:
            return False

    def upload(self) -> None:
        """Upload the files of the wave that have not arrived yet.

        If an upload fails, its step fails and the steps after it are skipped.
        """
        for run in self._wave:
            for upload in run.pending.uploads if run.pending and run.result is None else ():
                delivery = self.deliveries.get(upload, Delivery(None))
                try:
                    path = delivery.path or self.session.upload(upload, self._deadline, reporting(self.host, upload))
                except StepFailed as error:
                    self._end(Status.FAILED, error, run)
                    return
                self.deliveries[upload] = replace(delivery, path=path)

    def act(self) -> None:
        """Make the changes of the current wave, probe again, and plan the next wave."""
        try:
            self.upload()
            if self.finished:  # an upload failed
                return
            if labels := [step.label for step, _ in self.changes]:
                begin_change(self.host, *labels)
            transcript = self._send(self._pieces())
        except ShellBroken as broken:
            self._judge(broken.transcript)
            if not self.finished:
                raise
            return
        except (ConnectionLost, DeadlinePassed) as broken:
            succeeded = self._judge(broken.transcript)
            if self.finished:
                return
            if not succeeded:  # nothing is tried again after a failure
                raise
            self._reconnect_after(broken)
            # It is unknown which of the remaining changes were made. Wait for the script if it is still running, probe,
            # and plan again: nothing is repeated blindly.
            self._probe(exclusive=True)
        else:
            if not self._judge(transcript):
                self._skip_after_failure(self._left)
        if not self.finished:
            self._plan()

    def skip(self, reason: str, steps: Sequence[Step] = ()) -> None:
        """Skip the remaining steps because of `reason`.

        If `steps` is given, `reason` concerns only these; the other steps report it as that of another step. A step
        whose script was cut off by a lost connection is not skipped: it is changed if the host shows that, or failed.
        """
        for run in self._left:
            concerned = not steps or run.step.label in {step.label for step in steps}
            why = reason if concerned else f"another step of this host: {reason}"
            if run.attempted is None:
                self._finish(run, Status.SKIPPED, why)
            elif run in self._wave and run.pending is None:
                self._accept(run)
            else:
                summary = (
                    f"{run.attempted.summary}: interrupted, and may be partly made; the second try was skipped: {why}"
                )
                self._finish(run, Status.FAILED, summary, run.attempted.diff)

    # the script

    @property
    def _deadline(self) -> float:
        return time.monotonic() + self.seconds

    @property
    def _left(self) -> list[StepRun]:
        return [run for run in self._runs if run.result is None]

    def _pieces(self) -> list[Piece]:
        """Return the pieces of the wave: its changes with their probes, then the probes of the steps after it."""
        left, scripts = self._left, iter(self._scripts())
        pieces = self.undo.unsaved(self.host) if self.undo else []
        for position, run in enumerate(left):
            if self._changes(run):
                pieces += run.pieces(next(scripts), self.deliveries)
            if position == 0 or self._changes(run):  # the steps up to the next change share one reading
                fetching = self._fetching(
                    [run, *takewhile(lambda later: not self._changes(later), left[position + 1 :])]
                )
                pieces += fetching.pieces
            run.fetching = fetching
            pieces.append(run.probe)
        self.deliveries.clear()
        return pieces

    def _scripts(self) -> list[str]:
        """Return the scripts of the wave's changes, in order."""
        wave = [(run.step, run.pending, run.facts) for run in self._left if run in self._wave and run.pending]
        if self.undo is None:
            return [step.script(change) for step, change, _ in wave]
        readers = [(daemon, self._left[0].facts) for daemon in self.readers]
        readers += [(daemon, run.facts) for run in self._left if (daemon := as_daemon(run.step))]
        return self.undo.begin_changes(self.host, self.record, wave, self.was_well, readers)

    def _changes(self, run: StepRun) -> bool:
        return run in self._wave and run.pending is not None

    def _fetching(self, runs: Sequence[StepRun]) -> PendingFacts:
        """Begin a new reading of the host, with the facts of these steps."""
        needed = [fact for run in runs for fact in run.step.needed_facts]
        if self.support is not None and not any(run.attempted for run in self._runs):
            needed.append(Platform())
        if self._needs_note:
            needed.append(host_note.fact())
        if self.reading is None:
            host = host_facts(self.session, self.mode)
        else:
            host = self.reading
            host.load(needed)
        host.as_found = self.as_found
        return PendingFacts(host, needed, runs[0].index if runs else 0)

    def _send(self, pieces: Sequence[Piece]) -> Transcript:
        """Execute the pieces of a wave, and record its scripts with what they print. Raises what `execute` raises."""
        sent = [script for run in self._wave for script in run.sending(self.host, pieces)]
        try:
            transcript = self._execute(pieces, exclusive=True)
        except (ShellBroken, ConnectionLost, DeadlinePassed) as broken:
            _end_all(sent, broken.transcript)
            raise
        except RunbookError as error:  # of the login, or of the host's lock
            for _, execution in sent:
                execution.end_unrun(error.message)
            raise
        _end_all(sent, transcript)
        return transcript

    def _execute(self, pieces: Sequence[Piece], exclusive: bool = False) -> Transcript:
        ended = 0

        def progress(word: str, key: str) -> None:
            nonlocal ended
            ended += word == "end"
            kind, _, index = key.partition("-")
            if word == "begin" and kind == "change":
                label = self.steps[int(index)].label
                emit_progress(label, host=self.host, done=ended, total=len(pieces))

        backup = f"RUNBOOK_BACKUP={quote(state_path('backup', self.record))}\n"
        return self.session.execute(pieces, self._deadline, progress, environment=backup, exclusive=exclusive)

    def _probe(self, exclusive: bool = False) -> HostFacts:
        """Probe the remaining steps, and return the reading. If the connection breaks, reconnect and probe again."""
        fetching = self._fetching(self._left)
        pieces = fetching.pieces + [probe for run in self._left if (probe := run.probe).text != NO_PROBE]
        frames: dict[str, Frame] = {}
        if pieces or exclusive or not self._left:  # without any step, the execution still shows that the host answers
            frames = self._execute_again_if_lost(pieces, exclusive).frames
        host = fetching.take(frames)
        for run in self._left:
            run.read(frames.get(f"probe-{run.index}", Frame()), host)
        return host

    def _execute_again_if_lost(self, pieces: Sequence[Piece], exclusive: bool) -> Transcript:
        while True:
            try:
                return self._execute(pieces, exclusive)
            except (ConnectionLost, DeadlinePassed) as broken:
                self._reconnect_after(broken)

    def _reconnect_after(self, broken: ConnectionLost | DeadlinePassed) -> None:
        """Return if the call may reconnect; otherwise raise `broken`, with the label of the step that was running."""
        self._reconnects += 1
        if self._reconnects <= MAX_RECONNECTS and isinstance(broken, ConnectionLost):
            return
        for key, frame in broken.transcript.frames.items():
            if frame.status is None and key != host_note.KEY:
                label = self.steps[int(key.partition("-")[2])].label
                broken.message = f"{broken.message}; it was running '{label}'"
        raise broken

    # plans and results

    def _plan(self) -> None:
        """Plan the remaining steps; in apply mode up to the first one whose state a pending change may alter."""
        self._wave = []
        self.ahead = []
        touched: dict[str, Step] = {}  # each path that is going to change, with the first step that changes it
        for run in self._left:
            altered_by = _altered_by(run.step, touched)
            if altered_by is not None and self.mode is Mode.APPLY:
                self._plan_later_gates(frozenset(touched))
                break
            error = None
            try:
                # In verify mode nothing is going to change.
                pending = NOTHING if self.mode is Mode.VERIFY else frozenset(touched)
                run.change = run.plan(pending | self._outdated(run))
            except StepFailed as failure:
                if altered_by is None:
                    self._refuse(run, failure, frozenset(touched))
                    break
                run.change = None
                error = failure  # the earlier change may remove its cause
            if run.pending:
                self._note_change(run.step, run.pending, touched)
            if self.mode is Mode.APPLY:
                self._wave.append(run)
            else:
                self._predict(run, altered_by, error)
        if self.mode is Mode.APPLY and not self.changes:
            for run in self._wave:
                self._accept(run)

    def _outdated(self, run: StepRun) -> frozenset[str]:
        """Return the files that a rollback has put back under a daemon, if it has not restarted that daemon."""
        daemon = as_daemon(run.step)
        restart = self.undo[self.host].restart_by(run.step.label) if self.undo and daemon else None
        if daemon is None or restart is None or not restart.loaded or run.error:
            return NOTHING
        return frozenset(restart.loaded.get(daemon.read_daemon(run.facts).instance, ()))

    def _plan_later_gates(self, touched: frozenset[str]) -> None:
        """Find the changes after the wave whose gates must be approved before it."""
        for later in self._left[len(self._wave) :]:
            if change := later.plan_ahead(touched):
                self.ahead.append((later.step, change))

    def _note_change(self, step: Step, change: Change, touched: dict[str, Step]) -> None:
        """Record what a step has chosen, and add its paths to `touched`."""
        if change.chosen:
            record_choice(of_step(self.host, step.label), change.chosen)
        for path in step.touches:
            touched.setdefault(path, step)

    def _refuse(self, run: StepRun, error: StepFailed, pending: frozenset[str]) -> None:
        """Fail a step that cannot be planned. The steps before it still run, unless a later one `withholds` a path."""
        is_withheld = any(pending & later.step.withholds for later in self._left if later.index >= run.index)
        self._end(Status.FAILED, error, run)
        if is_withheld and self.mode is Mode.APPLY:
            self.skip(f"not changed, because '{run.step.label}' is refused")
            self._wave = []

    def _predict(self, run: StepRun, altered_by: Step | None, error: StepFailed | None) -> None:
        """Set the result of a step in plan or verify mode."""
        summary, diff = (run.change.summary, run.change.diff) if run.change else ("", "")
        awaited = self._awaited_step(run, altered_by)
        if awaited and (error or self.mode is Mode.PLAN):
            summary = unknown_until(awaited, error.message if error else summary)
        if run.change and run.change.uploads and self.session.login.relay:
            run.notes.append(NOTICE)
        if self.mode is Mode.PLAN and run.pending:
            earlier = [(other.step, other.pending) for other in self._runs[: run.index] if other.pending]
            run.notes.append(limit_of_rollback(run.step, run.pending, run.facts, earlier))
        status = Status.WOULD_CHANGE if summary else Status.OK
        if run.change is not None and run.change.kept:
            status, _, _ = run.accepted
        if run.pending:
            run.notes.append(self.condition)
        is_open = bool(awaited or self.condition) or (run.change is not None and run.change.uncertain)
        uncertain = is_open and self.mode is Mode.PLAN and status is Status.WOULD_CHANGE
        self._finish(run, status, summary, diff, uncertain=uncertain)

    def _awaited_step(self, run: StepRun, altered_by: Step | None) -> str:
        """Return the label of a step whose change may outdate this prediction, if any. Keeps `installing` current."""
        awaited = altered_by.label if altered_by is not None else ""
        if self.mode is not Mode.PLAN or not run.pending:
            return awaited
        if not awaited and any(path.startswith("/") for path in run.step.touches):
            awaited = self.installing
        if ANYTHING in run.step.touches and not self.installing:
            self.installing = run.step.label
        return awaited

    def _judge(self, transcript: Transcript) -> bool:
        """Set the results of the wave, and the states of the steps after it, as far as the transcript goes.

        A script ends at a change that fails, but not at one that its probe does not confirm: only `plan` can tell that.
        So the changes after an unconfirmed one get their own results, and the other steps are skipped.
        Returns False if a step failed.
        """
        frames = transcript.frames
        confirmed = True
        if not self._note_was_written(frames):
            return False
        if any(frame.status for key, frame in frames.items() if key.startswith("change-")):
            # A further fact would show the damage, and blame it on the steps that had nothing to do before it.
            for run in takewhile(lambda run: run.attempted is None, self._left):
                self._accept(run)
        for run in self._left:
            if failure := run.failure(frames):
                self._end(Status.FAILED, failure, run)
                return False
            probe = frames.get(f"probe-{run.index}")
            if probe is None or probe.status is None:
                for unseen in self._left:
                    unseen.cut_off = unseen.attempted is not None
                break
            assert run.fetching is not None
            run.read(probe, run.fetching.take(frames))
            if run in self._wave and (confirmed or run.attempted):
                confirmed &= self._settle(run)
            elif not confirmed:
                self._skip_after_failure([run])
        return confirmed

    def _note_was_written(self, frames: Mapping[str, Frame]) -> bool:
        """Take the result of the piece that comes before the changes. If that has failed, none was made."""
        frame = frames.get(host_note.KEY)
        if self.undo is None or frame is None or frame.status is None:
            return True
        if not frame.status:
            self.undo.mark_saved(self.host)
            return True
        message = f"not changed, because {host_note.fact().path} cannot be written: {mask(frame.err.strip())}"
        self._end(Status.FAILED, StepFailed(message, "check the space and the mount of that directory"))
        return False

    def _settle(self, run: StepRun) -> bool:
        """Set the result of a step from its last probe. Return False if the step failed."""
        if objection := run.objection():
            self._finish(run, Status.FAILED, objection)
            return False
        self._accept(run)
        return True

    def _accept(self, run: StepRun) -> None:
        self._finish(run, *run.accepted)

    def _finish(self, run: StepRun, status: Status, summary: str, diff: str = "", *, uncertain: bool = False) -> None:
        seconds = time.monotonic() - self._began
        run.finish(
            StepResult(self.host, run.step.label, status, summary, diff, seconds, uncertain=uncertain), self.mode
        )

    def _end(self, status: Status, error: RunbookError, at: StepRun | None = None) -> None:
        """Make `error` the result of the step `at`, or of the first step without a result.

        The steps after it are skipped, or also `unreachable` if that is the status.
        """
        first, *others = (run for run in self._left if at is None or run.index >= at.index)
        self._finish(first, status, *first.given_up(error.message, error.hint))
        if status is Status.UNREACHABLE:
            for run in others:
                self._finish(run, status, *run.given_up(error.message))
        else:
            self._skip_after_failure(others)

    def _skip_after_failure(self, runs: Sequence[StepRun]) -> None:
        """Skip steps because an earlier one failed. One that may have run fails too."""
        for run in runs:
            status = Status.FAILED if run.cut_off else Status.SKIPPED
            self._finish(run, status, *run.given_up("an earlier step failed"))


def _end_all(sent: Sequence[tuple[Piece, recording.NewExecution]], transcript: Transcript) -> None:
    """Record what became of the pieces of one execution, as far as its transcript tells."""
    for piece, execution in sent:
        if frame := transcript.frames.get(piece.key):
            execution.end(frame.status, frame.printed)
        elif transcript.done:
            execution.end_unrun()


def _altered_by(step: Step, pending: dict[str, Step]) -> Step | None:
    """Return the pending step whose change may alter the current state of `step`, if there is one."""
    if ANYTHING in pending:
        return pending[ANYTHING]
    return next((pending[path] for path in step.reads if path in pending), None)
