"""A *step* describes the desired state of one thing on a host, such as a file, a package or a service.

A step changes nothing itself. The engine takes it through these stages:

1. Read: fetch its `needed_facts`, and run its `probe`, a sh text that prints what no fact shows.
2. Plan: `plan` returns a `Change`, or None if the host is as desired.
3. Approve: ask the operator at the *gates* of that change, and check its `preconditions`.
4. Apply: run its `script`, then read and plan again to confirm that nothing differs.

A *wave* is a group of steps on one host that are planned from one reading and applied in one SSH execution. `touches`,
`reads` and `withholds` tell the engine how steps depend on each other. To write a step, begin with `fact_step.py`.
"""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import PurePosixPath
from typing import TYPE_CHECKING

from runbook.engine.change import Change
from runbook.engine.diff import ABSENT, Differences, before_after
from runbook.hosts.facts.fact import AnyFact

if TYPE_CHECKING:
    from runbook.engine.checks import Precondition
    from runbook.hosts.facts.host import HostFacts
    from runbook.site import Role, Site

ANYTHING = "*"
"""The value in `Step.touches` for effects that cannot be foreseen, such as those of a package's scriptlets."""


NO_PROBE = ": it plans from facts\n"
"""The probe of a step that needs none."""


class Step(ABC):
    """The desired state of one thing on a host: what the engine asks of every step.

    Subclass `FactStep`, which plans from facts. Subclass this class itself if no fact shows the current state: its
    `probe` prints that state, and `plan` gets the output.
    """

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
        """Return the change from `state`, the output of the probe, to the desired state; None if nothing differs.

        `pending` holds the paths that earlier steps of the same call will change. Raises StepFailed if the step must
        not touch what is there, such as a directory in the place of a file.
        """

    @abstractmethod
    def script(self, change: Change) -> str:
        """Return the sh text that makes `change`. Any exit status but 0 is a failure."""

    def rewrites(self, change: Change) -> Sequence[str]:
        """Return the files that `change` may write or remove. The host keeps copies, for the rollback of a restart.

        By default, these are the paths in `touches`; none for a change with uploads.
        """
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
        """Return a change whose gates must be approved before earlier steps change the paths that this one `reads`.

        The arguments are those of `plan`. By default there is no such change.
        """
        return None

    def with_choice(self, chosen: str) -> Step:
        """Return a step that reuses what a reviewed plan resolved (`Change.chosen`), such as the newest version.

        It must have the same probe. By default, return this step unchanged.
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
        """Return the change that removes the differences which `compare` finds; None if there are none."""
        return self._plan_differences(self.compare(state, pending))

    def _plan_differences(self, compared: Differences) -> Change | None:
        """Return the change for those of the compared values that differ; None if all agree."""
        differences = {name: (current, desired) for name, (current, desired) in compared.items() if current != desired}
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
