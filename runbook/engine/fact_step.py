"""The base classes for writing a step: the desired state of one thing on a host, planned from facts.

A *fact* is a question about the host, such as the status of a path; `HostFacts` fetches and keeps the answers. A step
compares them with the desired state, and returns a `Change`, which the engine makes once the operator has approved its
*gates*. `steps/permissions.py` is a short example.

The engine calls the methods of `Step`, whose `state` is a text that also carries the host's facts. The classes here
take the facts out (`host_of`), and call the method of the same name that ends in `_on`.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from typing import TYPE_CHECKING

from runbook.engine.change import Change
from runbook.engine.diff import Differences
from runbook.engine.probing import compare_step, host_of
from runbook.engine.step import StateStep, Step
from runbook.hosts.facts.host import HostFacts

if TYPE_CHECKING:
    from runbook.site import Role, Site


class FactStep(Step):
    """The desired state of one thing on a host. A subclass defines four members:

    - `label`: its subject in a few words.
    - `needed_facts`: what the engine fetches for it, in one execution with the facts of the other steps.
    - `plan_on`: the change from those facts to the desired state. It has no side effects.
    - `script`: the sh text that makes the change.

    After the script, the engine fetches the facts again. The step is `changed` only if `plan_on` then finds nothing
    to do. `Step` has the optional members, such as `preconditions`.
    """

    @abstractmethod
    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the change from the current state of `host` to the desired state; None if nothing differs.

        `pending` holds the paths that earlier steps of the same call will change. A fact that is not among
        `needed_facts` costs an execution of its own. After a change, it also shows the later changes of that wave.

        Raises StepFailed if the step must not touch what is there. `host.value` raises FactUnknown, which is a
        StepFailed, for a fact that could not be read.
        """

    def plan_ahead_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return a change whose gates must be approved before earlier steps change the paths that this one `reads`.

        The arguments are those of `plan_on`. By default there is no such change.
        """
        return None

    def unguarded_roles_on(self, site: Site, host: HostFacts) -> Sequence[Role]:
        """Return the roles whose daemon this step may start, stop or replace without having that daemon's guards."""
        return ()

    # The same three in the terms of `Step`; see `probing.py`.

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        """Return what `plan_on` returns for the host from which `state` was read."""
        return self.plan_on(host_of(state), pending)

    def plan_ahead(self, state: str, pending: frozenset[str]) -> Change | None:
        """Return what `plan_ahead_on` returns for the host from which `state` was read."""
        return self.plan_ahead_on(host_of(state), pending)

    def unguarded_roles(self, site: Site, state: str) -> Sequence[Role]:
        """Return what `unguarded_roles_on` returns for the host from which `state` was read."""
        return self.unguarded_roles_on(site, host_of(state))


class FactStateStep(FactStep, StateStep):
    """A `FactStep` that compares named values. A subclass defines `compare_on` in the place of `plan_on`.

    The change is derived from the values that differ: its diff, its actions (their names) and by default its summary.
    """

    @abstractmethod
    def compare_on(self, host: HostFacts, pending: frozenset[str]) -> Differences:
        """Return the current and the desired value by name, such as `{"mode": ("700", "755")}`.

        The arguments and errors are those of `plan_on`.
        """

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the change for the values in which `compare_on` finds a difference; None if all agree."""
        return self._plan_differences(compare_step(self, host, pending))

    def compare(self, state: str, pending: frozenset[str]) -> Differences:
        """Return what `compare_on` returns for the host from which `state` was read."""
        return self.compare_on(host_of(state), pending)
