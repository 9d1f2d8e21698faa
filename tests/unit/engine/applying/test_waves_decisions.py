"""What ends a rolling change, and which changes of a wave stay within a reviewed plan."""

from dataclasses import dataclass, replace

import pytest

from runbook import events
from runbook.engine.change import Change, ChangeReview, ChangeUndo
from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.consent import Consent
from runbook.engine.gates.limit import EVENT, ChangeEffect, DiffLines, HostLimit, ListedChange, PlanLimit
from runbook.engine.modes import Mode, Status
from runbook.engine.step import FactStep
from runbook.engine.typed_events import StepEvent
from runbook.errors import ApplyFailed, CheckFailed, GateRefused
from runbook.hosts.facts.fact import Probe
from runbook.run.approvals.plan_limit import limit_of
from runbook.steps import Command
from tests.support.hosts.loopback import Fleet
from tests.support.hosts.turns import take_turns
from tests.support.hosts.waves import WELL, Person, Restart, restarted, tasks

HOSTS = 2


def test_a_host_whose_step_failed_is_not_awaited_and_ends_the_change(fleet: Fleet) -> None:
    awaited = []
    with fleet.hosts() as hosts, pytest.raises(ApplyFailed) as failure:
        hosts.rolling([Restart(), Command("fail", "false", "false")], until=lambda host: awaited.append(host) or WELL)
    assert (restarted(fleet), awaited) == (["node1"], [])
    assert failure.value.result.results[2].summary == "not changed, because node1 failed or cannot be reached"


def test_a_host_that_is_not_back_ends_the_change(fleet: Fleet, emitted: list[events.Event]) -> None:
    with fleet.hosts() as hosts, pytest.raises(CheckFailed, match="node1 is back") as failure:
        hosts.rolling([Restart()], until=lambda host: CheckOutcome(False, "silent"), patience=0.0)
    assert failure.value.result.results[1].summary.startswith("not changed, because of an earlier host: silent")
    turns = [event for event in emitted if "order" in event]
    assert [(event["done"], "host 1 of 2" in event.values()) for event in turns] == [(0, True), (1, False)]


def test_a_refused_gate_is_asked_once_and_names_itself_on_each_host(fleet: Fleet) -> None:
    tasks(fleet, "node2").write_text("web")
    person = Person(patience=0)
    with fleet.hosts() as hosts, pytest.raises(GateRefused) as refusal:
        replace(hosts, approval=Approval(terminal=person)).rolling([Restart()], until=lambda host: WELL)
    assert [result.summary for result in refusal.value.result] == [
        "not changed, because a gate of another host was not approved",
        "gate 'restart' was not approved",
    ]
    assert len(person.asked) == 1


def test_a_host_that_was_repaired_during_the_wait_at_a_gate_needs_no_precondition(fleet: Fleet) -> None:
    tasks(fleet, "node1").write_text("web")
    person = Person(meanwhile=(fleet["node1"].home / "restarted").touch)
    with fleet.hosts() as hosts:
        one = replace(hosts, approval=Approval(terminal=person)).only("node1")
        (result,) = one.rolling([Restart()], until=lambda host: WELL, before=lambda host: CheckOutcome(False, "no"))
    assert result.status is Status.OK


@dataclass(frozen=True)
class Activation(Restart):
    """Takes `actions`, for the file /etc/shop that it watches or after a crash."""

    actions: tuple[str, ...] = ()
    after_crash: bool = False

    activates = frozenset({"/etc/shop"})

    def plan_on(self, host, pending):
        return super().plan_on(host, pending) and Change(
            "restart", actions=self.actions, review=ChangeReview(after_crash=self.after_crash)
        )


@pytest.mark.parametrize(("action", "changed"), [("start", ["node1", "node2"]), ("stop", ["node1"])])
def test_a_first_start_that_stops_a_service_takes_turns(fleet: Fleet, action: str, changed: list[str]) -> None:
    step, silent = Activation(actions=(action,)), CheckOutcome(False, "silent")
    with fleet.hosts() as hosts, pytest.raises(CheckFailed, match="node1 is back"):
        take_turns(hosts, [step], until=lambda host: silent, patience=0.0, never_ran=lambda: True)
    assert restarted(fleet) == changed


@pytest.mark.parametrize(
    ("step", "written", "is_within"),
    [
        (Activation(actions=("restart",)), "/etc/shop", True),
        (Activation(actions=("restart",)), "/etc/other", False),
        (Activation(actions=("stop",)), "/etc/shop", False),
        (Activation(actions=("restart",), after_crash=True), "/etc/other", True),
        (Activation(actions=("stop",), after_crash=True), "/etc/other", False),
    ],
)
def test_an_unlisted_restart_is_within_the_plan_for_a_planned_file_or_after_a_crash(
    fleet: Fleet, step: Activation, written: str, is_within: bool
) -> None:
    limit = PlanLimit("plan", {"node1": HostLimit(effects=[ChangeEffect("file", frozenset({written}))])})
    person = Person()
    with fleet.hosts() as hosts:
        replace(hosts, approval=Approval(consent=Consent(limit=limit), terminal=person)).only("node1").apply([step])
    effect = limit.on("node1").effects[-1]
    assert (not person.asked, effect.is_planned) == (is_within, is_within)
    assert (effect.has_ended, effect.is_complete) == (True, True)


def test_a_limit_has_the_differences_of_its_plan_and_the_effects_of_its_own_applies() -> None:
    steps = [
        {"host": "node1", "step": "same", "status": "ok", "files": {"/a": ["1"]}},
        {"host": "node1", "step": "differs", "status": "would change", "files": {"/a": ["2"]}},
    ]
    applied = [{"event": EVENT, "plan": plan, "host": "node1", "step": plan} for plan in ("mine", "other")]
    limit = limit_of("mine", map(StepEvent.of, steps), [*applied, {"event": "note"}]).on("node1")
    assert [(listing.step, listing.uncertain) for listing in limit.listed] == [("differs", False)]
    assert (limit.files, limit.effects) == ({"/a": ["1", "2"]}, [ChangeEffect("mine")])


@dataclass(frozen=True)
class Write(FactStep):
    """Claims to write /etc/shop, and creates the file `written`."""

    change: Change

    label = "write"
    touches = frozenset({"/etc/shop"})

    needed_facts = (Probe("ls written 2>/dev/null || :"),)

    def plan_on(self, host, pending):
        return None if host.need(self.needed_facts[0]).strip() else self.change

    def script(self, change):
        return "touch written"


@pytest.mark.parametrize(("listed", "asked"), [([ListedChange("write", DiffLines())], 0), ([], 2)])
def test_a_restart_in_the_wave_of_its_file_is_planned_only_if_that_is(
    fleet: Fleet, listed: list[ListedChange], asked: int
) -> None:
    person = Person()
    approval = Approval(consent=Consent(limit=PlanLimit("plan", {"node1": HostLimit(listed)})), terminal=person)
    with fleet.hosts() as hosts:
        steps = [Write(Change("write")), Activation(actions=("restart",))]
        replace(hosts, approval=approval).only("node1").apply(steps)
    assert sum(map(len, person.asked)) == asked


@pytest.mark.parametrize(
    ("change", "summary"),
    [
        (
            Change("write", gate="upgrade", undo=ChangeUndo(irreversible="it migrates")),
            "write; no rollback: it migrates",
        ),
        (Change("write", undo=ChangeUndo(irreversible="it migrates")), "write"),
        (Change("write", gate="upgrade"), "write"),
    ],
)
def test_a_plan_warns_of_a_gated_change_without_a_way_back(fleet: Fleet, change: Change, summary: str) -> None:
    with fleet.hosts(Mode.PLAN) as hosts:
        (result,) = hosts.only("node1").apply([Write(change)])
    assert result.summary == summary
