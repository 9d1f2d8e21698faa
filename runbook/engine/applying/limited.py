"""Hold the changes of an apply to a reviewed plan: find those that exceed it, and record what each one has altered.

The *limit* (`PlanLimit`) knows the changes that the plan listed, and the files as it saw them. The *marks* of a file
identify its content, so that an edit since the plan shows. The *effect* of a change lists the files that it altered:
these are no foreign edits. A *broad* change, such as a package, may alter any file. A *wave* is a group of changes on
one host that one SSH execution makes.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from runbook.engine.applying.fetching import host_facts
from runbook.engine.applying.file_marks import read_marks
from runbook.engine.applying.run import HostRun
from runbook.engine.change import Change
from runbook.engine.gates.limit import ChangeEffect, FileMarks, PlanLimit, ProposedChange, is_part_of_a_change
from runbook.engine.modes import Status
from runbook.engine.step import ANYTHING, FactStep

_RESTARTS = ((), ("restart",), ("stop", "start"))
"""The `Change.actions` with which a step only puts its watched files into effect."""


@dataclass(frozen=True)
class LimitedWaves:
    """The limit for the changes of one call.

    is_part: whether these changes belong to one that is allowed already, as its rollback does. The default comes from
        `part_of_a_change`, which holds for one thread, so create the object in the caller's thread.
    """

    limit: PlanLimit
    is_part: bool = field(default_factory=is_part_of_a_change)

    def judged(self, run: HostRun, changes: Sequence[tuple[FactStep, Change]]) -> Iterator[tuple[ProposedChange, str]]:
        """Yield each change with the reason why it exceeds the plan; that is empty if it does not.

        Each is judged as if the earlier ones had begun. Nothing is recorded: this works on a copy of the host's limit.
        """
        known = self.limit.on(run.host)
        expected = replace(known, effects=list(known.effects))
        for step, change in changes:
            proposed = self._describe_change(run, step, change)
            objection = expected.objection(proposed)
            expected.add(proposed.effect(is_planned=not objection))
            yield proposed, objection

    def _describe_change(self, run: HostRun, step: FactStep, change: Change) -> ProposedChange:
        """Return a step's change in the form that the limit compares with the plan."""
        is_due_anyway = change.review.after_crash and change.actions in _RESTARTS  # systemd is about to start it
        return ProposedChange(
            run.host,
            step.label,
            change.summary,
            change.diff,
            touches=step.touches - {ANYTHING},
            reads=step.reads,
            activates=step.activates if change.actions in _RESTARTS else frozenset(),
            files=run.file_marks(step),
            is_broad=ANYTHING in step.touches,
            is_part=self.is_part or is_due_anyway,
            is_in_use=change.review.lists_tasks,
        )

    def act(self, run: HostRun) -> None:
        """Apply the next wave of a host, and record in `limit` which files each of its changes has altered.

        Each effect is recorded twice: before the wave with all files that it may alter, in case the run is cut off, and
        after it with those whose marks differ. Raises what `HostRun.apply_wave` raises.
        """
        judged = list(self.judged(run, run.changes))
        before = {path: marks for change, _ in judged for path, marks in change.files.items()}
        unedited: FileMarks = {}
        if any(change.is_broad for change, _ in judged):  # an earlier edit must not pass for the work of a package
            unedited = self._read_unedited_files(run)
        effects = {}
        for change, objection in judged:
            effects[change.step] = _foresee_effect(change, unedited, is_planned=not objection)
            self.limit.record(run.host, effects[change.step])
        run.apply_wave()
        self._record_altered_files(run, effects, {**before, **unedited})

    def _read_unedited_files(self, run: HostRun) -> FileMarks:
        """Read the files that the limit knows on a host. Return the marks of those that nobody else has edited."""
        known = self.limit.on(run.host)
        current = _read_marks(run, list(known.files))
        return {path: marks for path, marks in current.items() if not known.is_edited(path, marks)}

    def _record_altered_files(self, run: HostRun, effects: Mapping[str, ChangeEffect], before: FileMarks) -> None:
        """Read the files of the `effects`, and record each effect as ended, with the files that differ from `before`.

        The keys of `effects` are the labels of their steps.
        """
        after = _read_marks(run, list({path for effect in effects.values() for path in effect.files}))
        altered = {path: marks for path, marks in after.items() if set(marks).isdisjoint(before.get(path, ()))}
        made = {result.step for result in run.results if result.status is Status.CHANGED}
        for label, effect in effects.items():
            files = {path: altered[path] for path in effect.files if path in altered}
            self.limit.record(run.host, replace(effect, files=files, has_ended=True, is_complete=label in made))


def _foresee_effect(change: ProposedChange, unedited: FileMarks, *, is_planned: bool) -> ChangeEffect:
    """Return the effect of a change that is about to be made, with each file that it may alter, and no marks yet.

    A broad change may also alter all `unedited` files.
    """
    effect = change.effect(is_planned=is_planned)
    paths = [*effect.files, *(path for path in change.files if path.startswith("/"))]
    if change.is_broad:
        paths += unedited
    return replace(effect, files=dict.fromkeys(paths, ()))


def _read_marks(run: HostRun, paths: Sequence[str]) -> FileMarks:
    """Return the current marks of these files, from a new reading of the host."""
    return read_marks(host_facts(run.session, run.mode), paths)
