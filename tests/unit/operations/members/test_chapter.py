"""A slave that leaves the cluster is stopped without a drain only if it is known not to run."""

from collections.abc import Callable

import pytest

from runbook import events
from runbook.engine import outcomes
from runbook.engine.hosts import Hosts, Output
from runbook.engine.modes import Mode
from runbook.engine.typed_events import decode
from runbook.errors import CheckFailed, HostUnreachable, StepFailed
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.units import Unit
from runbook.operations.members import ChangeMembers
from runbook.operations.members.transition import Transition
from runbook.services.mesos.client import Masters
from runbook.services.mesos.model import SlaveRecord
from runbook.services.mesos.slave.maintenance import MachineState
from runbook.services.mesos.workload import MesosWorkload
from tests.support.models.given_facts import Printed, on_hosts, unit_shown
from tests.support.samples.mesos_site import site

Remove = Callable[[Printed], None]


@pytest.fixture
def actions(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """What is done to the slave, which the leader lists."""
    actions: list[str] = []
    monkeypatch.setattr(Masters, "leader", lambda masters: None)
    monkeypatch.setattr(MachineState, "ask", lambda leader, host: MachineState(SlaveRecord("S4"), (), None, ()))
    monkeypatch.setattr(ChangeMembers, "_drain_slave", lambda *_: actions.append("drain"))
    monkeypatch.setattr(Hosts, "apply", lambda *_: actions.append("stop"))
    monkeypatch.setattr(MesosWorkload, "ask", lambda *_: MesosWorkload())
    return actions


@pytest.fixture
def remove(actions: list[str], monkeypatch: pytest.MonkeyPatch) -> Remove:
    """Removes the slave node4, on which `systemctl show` has the given output."""

    def remove(output: Printed) -> None:
        previous = site(slaves=4)
        on_hosts(monkeypatch, lambda host: {Unit: output})
        with Hosts.of(previous, mode=Mode.APPLY) as hosts:
            chapter = ChangeMembers.included(hosts)
            chapter._transition = Transition(previous, site(slaves=3))
            chapter._remove_slave(previous.hosts[-1])

    return remove


@pytest.mark.parametrize("state", ["active", "activating"])
def test_slave_that_runs_or_restarts_is_drained_first(remove: Remove, actions: list[str], state: str) -> None:
    remove(unit_shown(state))
    assert actions == ["drain", "stop"]


@pytest.mark.parametrize("shown", [unit_shown("inactive"), unit_shown("failed"), unit_shown("inactive", "not-found")])
def test_stopped_slave_is_not_drained(remove: Remove, actions: list[str], shown: Fetched) -> None:
    remove(shown)
    assert actions == ["stop"]


def test_stopped_slave_whose_tasks_still_run_is_not_removed(
    remove: Remove, actions: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(MesosWorkload, "ask", lambda *_: MesosWorkload(processes=("4711 mysqld",)))
    with pytest.raises(CheckFailed, match="still runs process 4711 mysqld"):
        remove(unit_shown("failed"))
    assert actions == []


@pytest.mark.parametrize(
    ("output", "error"),
    [
        (Unknown("no route", HostUnreachable("node4: no route to host")), HostUnreachable),
        (Fetched(0, "", "Failed to get D-Bus connection"), StepFailed),
    ],
)
def test_slave_in_an_unknown_state_is_left_alone(
    remove: Remove, actions: list[str], output: Printed, error: type[Exception]
) -> None:
    with pytest.raises(error, match="node4"):
        remove(output)
    assert actions == []


def test_a_plan_fails_if_a_joining_host_does_not_answer(
    emitted: list[events.Event], monkeypatch: pytest.MonkeyPatch
) -> None:
    desired = site(slaves=4)
    monkeypatch.setattr(Hosts, "run", lambda *_, **__: {"node4": Output(error=HostUnreachable("no route to host"))})
    with Hosts.of(desired, mode=Mode.PLAN) as hosts:
        chapter = ChangeMembers.included(hosts)
        chapter._transition = Transition(site(slaves=3), desired)
        chapter._prepare_once()
    checks = [event for event in emitted if event["event"] == "check"]
    assert outcomes.of_section(list(map(decode, checks)), Mode.PLAN) == "failed"
