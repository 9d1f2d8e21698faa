"""A step: the desired state of one thing on a host."""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Self

from runbook.errors import StepFailed
from runbook.facts.fact import AnyFact
from runbook.facts.host import HostFacts
from runbook.remote.diff import ABSENT, Differences, before_after
from runbook.remote.gates.request import GateRequest
from runbook.remote.gates.tasks import TaskListing
from runbook.remote.ssh.state_directory import Upload

if TYPE_CHECKING:
    import pandas as pd

    from runbook.remote.checks import Precondition
    from runbook.site import Role, Site

ANYTHING = "*"
"""The value in `Step.touches` for effects that cannot be foreseen, such as those of a package's scriptlets."""


@dataclass(frozen=True)
class Change:
    """The difference between the current and the desired state, and what the script needs to remove it.

    summary, diff: the difference as people see it.
    observed: the state that the script must still find when it runs, such as the hash of a file (compare and swap).
    content: the new content of a file.
    attributes: the mode, owner and group that the script sets, if they are not those of the step (`as_found`).
    actions: the names of the actions that the script takes.
    uploads: the files that the script needs on the host.
    gate: the approval that the change needs. further_gates: those that it needs besides (`with_gate`).
    covered_gates: gates that also apply, and that the approval of `gate` includes (`covering`).
    consequence, evidence: shown by the gate: what the change does beyond the step itself, and a table of the affected
        containers, tags or tasks.
    foreseen_consequence: the same consequence in the words of a plan that could not know its details. The gate is asked
        in these words if the reviewed plan has them.
    listings: the tasks that either consequence lists by id, so that the gate can name their apps.
    uncertain: the current state cannot be read yet, so the apply may find nothing to do.
    lists_tasks: the diff lists tasks that the gate names too. A reviewed plan compares them at that gate alone.
    kept: the difference is an administrator's choice. It is reported but never removed; no script runs.
    is_evaluated: False for a `kept` change that only reports why the host cannot be compared. The step is skipped.
    after_crash: the action `restart` ends no process, only systemd's wait before the next start of a crashed service.
    irreversible: why a restart that fails after this change cannot be rolled back. A plan shows it.
    keeps_former: the change replaces a daemon by a new instance, and can keep the former one for a rollback.
    is_revocable: set by the engine for `Step.script` if it will roll this restart back, should it fail.
    is_rollback: set by the engine on the change that does so. The files then differ from the parameters.
    chosen: what the step resolved where its description leaves it open, such as the newest version of a package. It is
        recorded, and the apply of a plan passes it to `Step.with_choice`.
    """

    summary: str
    diff: str = ""
    observed: str = ""
    content: bytes | None = field(default=None, repr=False)
    actions: tuple[str, ...] = ()
    uploads: tuple[Upload, ...] = ()
    gate: str | None = None
    consequence: str = ""
    kept: bool = False
    evidence: pd.DataFrame | None = field(default=None, repr=False, compare=False)
    attributes: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False, kw_only=True)
    after_crash: bool = field(default=False, repr=False, compare=False, kw_only=True)
    is_evaluated: bool = field(default=True, repr=False, kw_only=True)
    lists_tasks: bool = field(default=False, repr=False, compare=False, kw_only=True)
    further_gates: tuple[str, ...] = field(default=(), kw_only=True)
    covered_gates: tuple[str, ...] = field(default=(), kw_only=True)
    irreversible: str = field(default="", repr=False, compare=False, kw_only=True)
    keeps_former: bool = field(default=False, repr=False, compare=False, kw_only=True)
    is_revocable: bool = field(default=False, repr=False, compare=False, kw_only=True)
    is_rollback: bool = field(default=False, repr=False, compare=False, kw_only=True)
    chosen: str = field(default="", kw_only=True)
    uncertain: bool = field(default=False, repr=False, compare=False, kw_only=True)
    foreseen_consequence: str = field(default="", repr=False, kw_only=True)
    listings: tuple[TaskListing, ...] = field(default=(), repr=False, compare=False, kw_only=True)

    @property
    def gates(self) -> tuple[str, ...]:
        """All gates that must be approved, `gate` first."""
        return tuple(dict.fromkeys(filter(None, (self.gate, *self.further_gates))))

    def with_gate(self, name: str, consequence: str = "") -> Change:
        """Return the change with one more gate, which needs an approval of its own, and with its `consequence`."""
        gate, *further = dict.fromkeys((*self.gates, name))
        foreseen = self.foreseen_consequence and "; ".join(filter(None, [self.foreseen_consequence, consequence]))
        consequence = "; ".join(filter(None, [self.consequence, consequence]))
        return replace(
            self, gate=gate, further_gates=tuple(further), consequence=consequence, foreseen_consequence=foreseen
        )

    def listing(self, *listings: TaskListing) -> Change:
        """Return the change with more `listings`."""
        return replace(self, listings=(*self.listings, *listings))

    def covering(self, *names: str | None) -> Change:
        """Return the change with gates that apply too, but are not asked: `gate` needs as many approvers as they do.

        If the change has no gate, the first name becomes its gate. None is ignored.
        """
        gate = self.gate or next(filter(None, names), None)
        covered = dict.fromkeys(name for name in (*self.covered_gates, *names) if name and name != gate)
        return replace(self, gate=gate, covered_gates=tuple(covered))

    def escalated(self, name: str) -> Change:
        """Return the change behind the gate `name`, which stands for a worse case of its `gate` and covers that."""
        return replace(self, gate=name).covering(self.gate)

    def requests(self) -> tuple[GateRequest, ...]:
        """Return the question at each of `gates`."""
        question = self.consequence or self.summary
        return tuple(
            GateRequest(name, question, self.evidence, () if position else self.covered_gates)
            for position, name in enumerate(self.gates)
        )

    @property
    def additions(self) -> list[str]:
        """The desired side of `diff`. The current side may hold values that never stay the same, such as a pid."""
        return [line[1:] for line in self.diff.splitlines() if line.startswith("+")]


NO_PROBE = ": it plans from facts\n"
"""The probe of a step that needs none."""


class Step(ABC):
    """The desired state of one thing on a host. It learns the current state from facts (`host_of`), or by a `probe`."""

    @property
    def touches(self) -> frozenset[str]:
        """The paths (or ANYTHING) that a change of this step alters."""
        return frozenset()

    @property
    def withholds(self) -> frozenset[str]:
        """The paths that earlier steps of the same wave must not change if this step is refused or skipped."""
        return frozenset()

    @property
    def reads(self) -> frozenset[str]:
        """The paths that determine the plan. If a pending change touches one, the step is probed again afterwards."""
        return frozenset()

    @property
    def activates(self) -> frozenset[str]:
        """The paths whose content a change of this step puts into effect, as a restart does."""
        return frozenset()

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        """The facts that are fetched at once with those of the other steps, also directly after the change."""
        return ()

    @property
    @abstractmethod
    def label(self) -> str:
        """The subject of the step in a few words, the same on every host."""

    def probe(self) -> str:
        """Return the sh text that prints what no fact shows of the current state. It changes nothing."""
        return NO_PROBE

    @abstractmethod
    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        """Return the change from `state` (see `ProbedState`) to the desired state; None if nothing differs.

        `pending` holds the paths that earlier steps of the same call will change. Raises StepFailed if the step must
        not touch what is there, such as a directory in the place of a file.
        """

    @abstractmethod
    def script(self, change: Change) -> str:
        """Return the sh text that makes `change`. Any exit status but 0 is a failure."""

    def rewrites(self, change: Change) -> Sequence[str]:
        """Return the files that `change` may write or remove. The host keeps them, for the rollback of a restart."""
        if change.uploads:
            return ()
        return sorted(path for path in self.touches if path.startswith("/"))

    def preconditions(self, host: str, change: Change) -> Sequence[Precondition]:
        """Return the claims that must hold just before `change` is made on the host with this name.

        They are evaluated after the gate, however the step is applied. Hosts are then changed one at a time.
        """
        return ()

    def unguarded_roles(self, site: Site, state: str) -> Sequence[Role]:
        """Return the roles whose daemon this step may start, stop or replace without having that daemon's guards.

        `state` is as for `plan`. `Hosts` gives such a step the guards, gates and order of the daemon.
        """
        return ()

    def plan_ahead(self, state: str, pending: frozenset[str]) -> Change | None:
        """Return a change whose gates must be approved before the `pending` paths that this step `reads` change."""
        return None

    def with_choice(self, chosen: str) -> Step:
        """Return the step that takes an earlier `Change.chosen` instead of choosing again. It has the same probe."""
        return self

    def reviewed(self, change: Change) -> Sequence[str]:
        """Return what `change` writes. A reviewed plan approves its gate only if the plan had each of these texts."""
        return change.additions


class ProbedState(str):
    """The `state` of a step: the output of its probe, and in `host` the facts of that moment.

    A fact that is not among `Step.needed_facts` is fetched when it is asked for, which costs an execution. After a
    change, it then also shows the later changes of the same wave.
    """

    host: HostFacts

    def __new__(cls, output: str, host: HostFacts) -> Self:
        state = super().__new__(cls, output)
        state.host = host
        return state

    def __reduce__(self) -> tuple[type[str], tuple[str]]:
        return str, (str(self),)  # a copy is plain text: facts may contain secrets, and belong to a connection


_planning: ContextVar[HostFacts | None] = ContextVar("planning", default=None)


@contextmanager
def planning_on(host: HostFacts) -> Iterator[None]:
    """Let `host_of` find the host also for a step that another one plans with a part of its state."""
    token = _planning.set(host)
    try:
        yield
    finally:
        _planning.reset(token)


def host_of(state: str) -> HostFacts:
    """Return the facts in the `state` of a step. Raises StepFailed for plain text."""
    host = state.host if isinstance(state, ProbedState) else _planning.get()
    if host is None:
        raise StepFailed("this step plans from the facts of a host, not from text", "give the step to `Hosts.apply`")
    return host


def state_on(host: HostFacts, step: Step) -> ProbedState:
    """Return the state of a step that has no probe, to plan it without the engine."""
    if step.probe() != NO_PROBE:
        raise ValueError(f"'{step.label}' has a probe: give the step to `Hosts.apply`")
    host.load(step.needed_facts)
    return ProbedState("", host)


class StateStep(Step):
    """A step that compares named values, such as the mode and the owner of a directory.

    The change is derived from the values that differ: its diff, its actions (the names of the values) and by default
    its summary.
    """

    @abstractmethod
    def compare(self, state: str, pending: frozenset[str]) -> Differences:
        """Return the current and the desired value of everything that is compared, by name.

        An example is `{"mode": ("700", "755"), "owner": ("root", "root")}`. ABSENT is the value of something that does
        not exist, or should not. The arguments are those of `plan`.
        """

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        differences = {name: pair for name, pair in self.compare(state, pending).items() if pair[0] != pair[1]}
        return self.change(differences) if differences else None

    def change(self, differences: Differences) -> Change:
        """Return the change that removes these differences."""
        return Change(self.summary(differences), before_after(differences), actions=tuple(differences))

    def summary(self, differences: Differences) -> str:
        """Return what the change does, in a few words."""
        is_new = all(current == ABSENT for current, _ in differences.values())
        return "create" if is_new else f"set {', '.join(differences)}"


def check_name(name: str, what: str) -> None:
    """Raise ValueError if a program could take `name` for an option or for several words.

    `what` describes the named thing in the error message, such as `a service`.
    """
    if not re.fullmatch(r"[^-\s\0][^\s\0]*", name):
        raise ValueError(f"{name!r} is not the name of {what}")


def check_path(path: str) -> None:
    """Raise ValueError unless `path` is absolute and normalized."""
    if not path.startswith("/") or path == "/" or str(PurePosixPath(path)) != path or ".." in path.split("/"):
        raise ValueError(f"{path!r} is not a plain absolute path")
