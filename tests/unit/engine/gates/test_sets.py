"""A change with several gates, and the diffs to which a reviewed plan is bound."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from runbook import events
from runbook.engine.change import Change
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.consent import Consent
from runbook.engine.gates.request import GateRequest
from runbook.engine.modes import Mode
from runbook.engine.typed_events import ExpectedGate
from runbook.errors import GateRefused
from runbook.run.approvals.approving import Approving
from runbook.run.approvals.reviewed_plan import ReviewedPlan
from runbook.steps import Command, File, api
from tests.support.hosts.local import MINE
from tests.support.hosts.loopback import Fleet

HOSTS = 1

UPGRADE = Change("install").with_gate("upgrade", "1 -> 2").with_gate("restart-docker", "ends a container")
MOVE = Change("move", gate="kill-task").escalated("move-app-data")
Make = Callable[..., object]


@dataclass(frozen=True)
class OnHost(Command):
    planned: Change | None = None

    def plan_on(self, host, pending):
        return super().plan_on(host, pending) and self.planned

    def reviewed(self, change):
        return change.additions


@dataclass
class InApi(api.ApiStep):
    service = label = "thing"
    planned: Change | None

    def read(self, client):
        return self.planned

    def plan(self, state):
        return state

    def apply(self, client, change):
        self.planned = None


def on_hosts(fleet: Fleet, steps: list, approval: Approval, mode: Mode = Mode.APPLY) -> bool:
    with fleet.hosts() as hosts:
        return bool(replace(hosts, approval=approval, mode=mode).apply(steps).changed)


@pytest.fixture(params=["host", "api"])
def make(request: pytest.FixtureRequest, fleet: Fleet) -> Make:
    def run(change: Change, approval: Approval, mode: Mode = Mode.APPLY) -> object:
        if request.param == "api":
            return api.run(InApi(change), None, mode, approval).changed
        return on_hosts(fleet, [OnHost("thing", "[ -e made ]", "touch made", planned=change)], approval, mode)

    return run


def approving(*gates: str, two: str = "") -> Approval:
    return Approval(consent=Consent(frozenset(gates)), two_persons=frozenset({two}))


def reviewed(plan: Callable[[], object]) -> Approval:
    recorded: list[events.Event] = []
    unsubscribe = events.subscribe(recorded.append)
    try:
        plan()
    finally:
        unsubscribe()
    gates = [ExpectedGate.of({**event, "chapter": "1"}) for event in recorded if event["event"] == "gate_expected"]
    history = SimpleNamespace(sections=[SimpleNamespace(expected=gates)])
    return Approval(consent=Approving(plan=ReviewedPlan(Path("plan"), history, gates)).consent("1"))


def test_each_gate_needs_its_approval(make: Make) -> None:
    for given, lacking in (UPGRADE.gates, reversed(UPGRADE.gates)):
        with pytest.raises(GateRefused, match=f"gate '{lacking}' was not approved"):
            make(UPGRADE, approving(given))
        with pytest.raises(GateRefused, match="needs two persons"):
            make(UPGRADE, approving(*UPGRADE.gates, two=lacking))
    assert make(UPGRADE, approving(*UPGRADE.gates))


def test_the_worse_gate_covers_the_others_with_their_approvers(make: Make) -> None:
    for lesser in ("kill-task", "restart-stateful-app", "change-app"):
        with pytest.raises(GateRefused, match="--approve move-app-data"):
            make(MOVE, approving(lesser))
        with pytest.raises(GateRefused, match=f"also falls under {lesser}\nthis gate needs two"):
            make(MOVE, approving("move-app-data", two=lesser))
    assert make(MOVE, replace(approving("move-app-data", two="change-app"), second=lambda *_: "ann"))


def test_a_plan_approves_all_gates_but_no_other_diff(make: Make) -> None:
    approval = reviewed(lambda: make(replace(UPGRADE, diff="-pid 1\n+a\n"), Approval(), Mode.PLAN))
    with pytest.raises(GateRefused, match="showed another diff"):
        make(replace(UPGRADE, diff="-pid 1\n+b\n"), approval)
    assert make(replace(UPGRADE, diff="-pid 2\n+a\n"), approval)


def test_a_plan_of_an_older_release_has_no_diffs(make: Make) -> None:
    consent = reviewed(lambda: make(UPGRADE, Approval(), Mode.PLAN)).consent
    assert make(UPGRADE, Approval(consent=replace(consent, diffs=frozenset())))


def test_a_plan_is_bound_to_the_command_and_the_files_that_it_activates(fleet: Fleet) -> None:
    path = fleet["node1"].home / "settings"

    class Reload(Command):
        activates = frozenset({str(path)})

    def steps(content: str = "a\nb\n", command: str = "touch made") -> list:
        return [File(str(path), content, **MINE), Reload("reload", "[ -e made ]", command, gate="reload")]

    approval = reviewed(lambda: on_hosts(fleet, steps(), Approval(), Mode.PLAN))
    for edited in (steps(content="a\n"), steps(command="touch made more")):
        with pytest.raises(GateRefused, match="showed another diff"):
            on_hosts(fleet, edited, approval)
    assert not path.exists()
    assert on_hosts(fleet, steps(), approval)


def test_a_question_is_masked() -> None:
    assert "otter-in-a-gate" not in GateRequest("gate", "run serve --password otter-in-a-gate").text
