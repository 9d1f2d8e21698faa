"""The waves of a host under the limit of a reviewed plan: which changes exceed it, and what each one has altered."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from runbook.remote.engine.change import Change
from runbook.remote.engine.fetching import host_facts
from runbook.remote.engine.file_marks import read_marks
from runbook.remote.engine.run import HostRun
from runbook.remote.engine.step import ANYTHING, Step
from runbook.remote.gates.limit import FileMarks, PlanLimit, ProposedChange, is_part_of_a_change
from runbook.remote.modes import Status

_RESTARTS = ((), ("restart",), ("stop", "start"))
"""The `Change.actions` with which a step only puts its watched files into effect."""


@dataclass(frozen=True)
class LimitedWaves:
    """The limit for the changes of one call. Create it in the caller's thread, for which `part_of_a_change` holds."""

    limit: PlanLimit
    is_part: bool = field(default_factory=is_part_of_a_change)

    def judged(self, run: HostRun, changes: Sequence[tuple[Step, Change]]) -> Iterator[tuple[ProposedChange, str]]:
        """Yield each change with the reason why it exceeds the plan, if it does. The earlier ones count as begun."""
        known = self.limit.on(run.host)
        expected = replace(known, effects=list(known.effects))
        for step, change in changes:
            proposed = self._proposed(run, step, change)
            objection = expected.objection(proposed)
            expected.add(proposed.effect(is_planned=not objection))
            yield proposed, objection

    def _proposed(self, run: HostRun, step: Step, change: Change) -> ProposedChange:
        is_due_anyway = change.after_crash and change.actions in _RESTARTS  # systemd is about to start it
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
            is_in_use=change.lists_tasks,
        )

    def act(self, run: HostRun) -> None:
        """Make the changes of the next wave, and record their effects."""
        known = self.limit.on(run.host)
        judged = list(self.judged(run, run.changes))
        before = {path: marks for change, _ in judged for path, marks in change.files.items()}
        unedited: FileMarks = {}
        if any(change.is_broad for change, _ in judged):  # an earlier edit must not pass for the work of a package
            current = self._read(run, list(known.files))
            unedited = {path: marks for path, marks in current.items() if not known.is_edited(path, marks)}
        effects = {}
        for change, objection in judged:
            effect = change.effect(is_planned=not objection)
            watched = [path for path in change.files if path.startswith("/")]
            paths = [*effect.files, *watched, *(unedited if change.is_broad else ())]
            effects[change.step] = replace(effect, files=dict.fromkeys(paths, ()))
            self.limit.record(run.host, effects[change.step])
        run.apply_wave()
        after = self._read(run, list({path for effect in effects.values() for path in effect.files}))
        before |= unedited
        altered = {path: marks for path, marks in after.items() if set(marks).isdisjoint(before.get(path, ()))}
        made = {result.step for result in run.results if result.status is Status.CHANGED}
        for label, effect in effects.items():
            files = {path: altered[path] for path in effect.files if path in altered}
            self.limit.record(run.host, replace(effect, files=files, has_ended=True, is_complete=label in made))

    @staticmethod
    def _read(run: HostRun, paths: Sequence[str]) -> FileMarks:
        return read_marks(host_facts(run.session, run.mode), paths)
