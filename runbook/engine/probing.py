"""The adapter between the engine, which has a host, and the methods of `Step`, which take the output of a probe.

Whatever handles a step of any kind calls it through the first four functions. They hand it a text that still has the
host, and a `FactStep` takes the host out again. This detour lets an own step extend or wrap a shipped one: its
`plan(state)` gets the output of its probe, and may pass any part of that to the shipped step.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, NoReturn, Self

from runbook.engine.change import Change
from runbook.engine.diff import Differences
from runbook.engine.step import NO_PROBE, StateStep, Step
from runbook.errors import StepFailed
from runbook.hosts.facts.host import HostFacts

if TYPE_CHECKING:
    from runbook.site import Role, Site


def plan_step(step: Step, host: HostFacts, pending: frozenset[str] = frozenset()) -> Change | None:
    """Return the change that a step plans on a host. See `Step.plan`."""
    with _as_state(host) as state:
        return step.plan(state, pending)


def plan_step_ahead(step: Step, host: HostFacts, pending: frozenset[str]) -> Change | None:
    """See `Step.plan_ahead`."""
    with _as_state(host) as state:
        return step.plan_ahead(state, pending)


def compare_step(step: StateStep, host: HostFacts, pending: frozenset[str]) -> Differences:
    """See `StateStep.compare`."""
    with _as_state(host) as state:
        return step.compare(state, pending)


def unguarded_roles_of(step: Step, site: Site, host: HostFacts) -> tuple[Role, ...]:
    """See `Step.unguarded_roles`."""
    with _as_state(host) as state:
        return tuple(step.unguarded_roles(site, state))


def plan_alone(step: Step, host: HostFacts, pending: frozenset[str] = frozenset()) -> Change | None:
    """Fetch the facts of a step and plan it, without the engine. Raises ValueError if the step has a probe."""
    return step.plan(state_on(host, step), pending)


class ProbedState(str):
    """The `state` of a step: the output of its probe, and in `host` the facts of that moment."""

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


@contextmanager
def _as_state(host: HostFacts) -> Iterator[ProbedState]:
    """Yield the probed state of `host`, through which a step reaches its facts during the `with` block."""
    with planning_on(host):
        yield ProbedState(host.probe_output, host)


def host_of(state: str) -> HostFacts:
    """Return the host's facts that `state` carries, or else those set by `planning_on`. Without either, return facts
    that raise StepFailed when they are asked.
    """
    host = state.host if isinstance(state, ProbedState) else _planning.get()
    if host is None:
        host = HostFacts(_refuse_to_fetch)
    return host.with_probe_output(str(state))


def _refuse_to_fetch(batches: object) -> NoReturn:
    raise StepFailed("this step plans from the facts of a host, not from text", "give the step to `Hosts.apply`")


def state_on(host: HostFacts, step: Step) -> ProbedState:
    """Fetch a step's facts, and return the state to plan it without the engine. Raises ValueError for a probe."""
    if step.probe() != NO_PROBE:
        raise ValueError(f"'{step.label}' has a probe: give the step to `Hosts.apply`")
    host.load(step.needed_facts)
    return ProbedState("", host)
