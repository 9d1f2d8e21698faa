"""A *step* describes the desired state of one thing on a host, such as a file, a package or a service.

A step changes nothing itself. The engine takes it through these stages:

1. Read: fetch its `needed_facts`. A *fact* is a question about the host, such as the status of a path.
2. Plan: `plan_on` returns a `Change`, or None if the host is as desired.
3. Approve: ask the operator at the *gates* of that change, and check its `preconditions`.
4. Apply: run its `script`, then read and plan again to confirm that nothing differs.

A *wave* is a group of steps on one host that are planned from one reading and applied in one SSH execution. `touches`,
`reads` and `withholds` tell the engine how steps depend on each other. `steps/permissions.py` is a short example.
"""

import inspect
import re
from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import PurePosixPath

from runbook.engine.change import Change
from runbook.engine.diff import ABSENT, Differences, before_after
from runbook.hosts.facts.fact import AnyFact
lazy from runbook.engine.checks import Precondition
lazy from runbook.hosts.facts.host import HostFacts
lazy from runbook.site import Role, Site

ANYTHING = "*"
"""The value in `FactStep.touches` for effects that cannot be foreseen, such as those of a package's scriptlets."""


class FactStep(ABC):
    """The desired state of one thing on a host. A subclass defines four members, and the others are optional:

    - `label`: its subject in a few words.
    - `needed_facts`: what the engine fetches for it, in one execution with the facts of the other steps.
    - `plan_on`: the change from those facts to the desired state. It has no side effects.
    - `script`: the sh text that makes the change.

    After the script, the engine fetches the facts again. The step is `changed` only if `plan_on` then finds nothing
    to do.
    """

    def __init_subclass__(cls) -> None:
        """Raise TypeError for a class that plans from text. The engine would silently ignore those methods."""
        super().__init_subclass__()
        for name in ("probe", "plan", "compare"):
            if inspect.isfunction(getattr(cls, name, None)):
                raise TypeError(
                    f"the step {cls.__name__} defines `{name}`, which is no longer called: list a `Probe` in "
                    "`needed_facts`, and read it in `plan_on` or `compare_on` (see CHANGELOG.md)"
                )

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
        """The paths that determine the plan. If a pending change touches one, the host is read again afterwards."""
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

    @abstractmethod
    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the change from the current state of `host` to the desired state; None if nothing differs.

        `pending` holds the paths that earlier steps of the same call will change. A fact that is not among
        `needed_facts` costs an execution of its own. After a change, it also shows the later changes of that wave.

        Raises StepFailed if the step must not touch what is there. `host.value` raises FactUnknown, which is a
        StepFailed, for a fact that could not be read.
        """

    @abstractmethod
    def script(self, change: Change) -> str:
        """Return the sh text that makes `change`. Any exit status but 0 is a failure."""

    def rewrites(self, change: Change) -> Sequence[str]:
        """Return the files that `change` may write or remove. The host keeps copies, for the rollback of a restart.

        By default, these are the paths in `touches`; none for a change with uploads.
        """
        if change.payload.uploads:
            return ()
        return sorted(path for path in self.touches if path.startswith("/"))

    def preconditions(self, host: str, change: Change) -> Sequence[Precondition]:
        """Return the claims that must hold just before `change` is made on the host with this name.

        They are evaluated after the gate, however the step is applied. Hosts are then changed one at a time.
        """
        return ()

    def unguarded_roles(self, site: Site, host: HostFacts) -> Sequence[Role]:
        """Return the roles whose daemon this step may start, stop or replace without having that daemon's guards.

        `Hosts` gives such a step the guards, gates and order of the daemon.
        """
        return ()

    def plan_ahead(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return a change whose gates must be approved before earlier steps change the paths that this one `reads`.

        The arguments are those of `plan_on`. By default there is no such change.
        """
        return None

    def with_choice(self, chosen: str) -> FactStep:
        """Return a step that reuses what a reviewed plan resolved (`ChangeReview.chosen`), such as the newest version.

        It must need the same facts. By default, return this step unchanged.
        """
        return self

    def list_values(self, host: HostFacts) -> Sequence[str]:
        """Return the few values that the step has found in order on a host, masked, for its result to show.

        Use only `needed_facts`. By default there are none.
        """
        return ()

    def reviewed(self, change: Change) -> Sequence[str]:
        """Return the texts that `change` writes: by default, the added lines of its diff.

        A reviewed plan approves the gate of the change only if the plan had each of these texts.
        """
        return change.additions


class FactStateStep(FactStep):
    """A step that compares named values, such as the mode and the owner of a directory.

    A subclass defines `compare_on` in the place of `plan_on`. The change is derived from the values that differ: its
    diff, its actions (their names) and by default its summary.
    """

    @abstractmethod
    def compare_on(self, host: HostFacts, pending: frozenset[str]) -> Differences:
        """Return the current and the desired value of everything that is compared, by name.

        An example is `{"mode": ("700", "755"), "owner": ("root", "root")}`. ABSENT is the value of something that does
        not exist, or should not. The arguments are those of `plan_on`.
        """

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the change that removes the differences which `compare_on` finds; None if there are none."""
        compared = self.compare_on(host, pending)
        differences = {name: (current, desired) for name, (current, desired) in compared.items() if current != desired}
        return self.change(differences) if differences else None

    def change(self, differences: Differences) -> Change:
        """Return the change that removes these differences."""
        return Change(self.summary(differences), before_after(differences), actions=tuple(differences))

    def summary(self, differences: Differences) -> str:
        """Return what the change does, in a few words."""
        is_new = all(current == ABSENT for current, _ in differences.values())
        return "create" if is_new else f"set {', '.join(differences)}"


def plan_alone(step: FactStep, host: HostFacts, pending: frozenset[str] = frozenset()) -> Change | None:
    """Fetch the facts of a step together, and return its change, without the engine."""
    host.load(step.needed_facts)
    return step.plan_on(host, pending)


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
