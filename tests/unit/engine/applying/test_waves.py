"""What the engine guarantees for any step: preconditions, approvals for one plan, and the invariant of `rolling`."""

from dataclasses import dataclass, replace

import pandas as pd
import pytest

from runbook import events, secrets
from runbook.engine.checks import CheckOutcome, Precondition
from runbook.engine.diff import unified_diff
from runbook.engine.gates.approval import Approval
from runbook.engine.gates.consent import Consent
from runbook.engine.gates.request import GateAnswer, GateRequest
from runbook.engine.gates.rounds import ROUNDS
from runbook.engine.modes import Mode, Status
from runbook.engine.targets import Targets
from runbook.errors import ApplyFailed, CheckFailed, EndpointTimeout, GateRefused, LockHeld, StepFailed
from runbook.steps import api
from tests.support.hosts.loopback import Fleet
from tests.support.hosts.turns import take_turns
from tests.support.hosts.waves import WELL, Person, Restart, restarted, tasks
from tests.support.models.api_step import Service, Value

HOSTS = 3


# preconditions


def test_a_direct_apply_evaluates_the_precondition_of_each_host_after_the_change_of_the_last(fleet: Fleet) -> None:
    step = Restart(lambda host: CheckOutcome(not restarted(fleet), "one is down"))
    with fleet.hosts() as hosts, pytest.raises(CheckFailed, match="node2 is spare") as failed:
        hosts.apply([step])
    assert restarted(fleet) == ["node1"]
    assert [result.status for result in failed.value.result] == [Status.CHANGED, Status.SKIPPED, Status.SKIPPED]


def silent(host: str) -> CheckOutcome:
    raise EndpointTimeout("no answer")


@pytest.mark.parametrize("probe", [silent, lambda host: CheckOutcome.not_evaluated("not tried")])
def test_a_precondition_that_is_unknown_refuses(fleet: Fleet, probe) -> None:
    with fleet.hosts() as hosts, pytest.raises(CheckFailed):
        hosts.apply([Restart(probe)])
    assert restarted(fleet) == []


def test_a_precondition_is_evaluated_after_the_gate(fleet: Fleet) -> None:
    tasks(fleet, "node1").write_text("web")
    person = Person()
    step = Restart(lambda host: CheckOutcome(not person.asked, "a member failed while the gate waited"))
    with fleet.hosts() as hosts, pytest.raises(CheckFailed):
        replace(hosts, approval=Approval(terminal=person)).apply([step])
    assert (len(person.asked), restarted(fleet)) == (1, [])


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.VERIFY])
def test_other_modes_evaluate_no_precondition(fleet: Fleet, mode: Mode) -> None:
    with fleet.hosts(mode) as hosts:
        assert hosts.apply([Restart(lambda host: pytest.fail("evaluated"))]).counts == {Status.WOULD_CHANGE: 3}


def test_no_change_starts_without_the_lock(fleet: Fleet) -> None:
    def lose_lock(event: events.Event) -> None:
        if event["event"] == "change_started" and restarted(fleet):
            raise LockHeld("another rollout took the lock")

    unsubscribe = events.subscribe(lose_lock)
    try:
        with fleet.hosts() as hosts, pytest.raises(ApplyFailed, match="took the lock"):
            hosts.rolling([Restart()], until=lambda host: WELL)
        service = Service()
        with pytest.raises(LockHeld):
            api.run(Value("new"), service, Mode.APPLY, Approval())
    finally:
        unsubscribe()
    assert (restarted(fleet), service.value) == (["node1"], "old")


# approvals


def test_consequences_that_change_during_the_wait_at_a_gate_are_asked_again(fleet: Fleet) -> None:
    tasks(fleet, "node1").write_text("web")

    def move_tasks() -> None:
        tasks(fleet, "node1").write_text("web payments")
        tasks(fleet, "node2").write_text("db")

    person = Person(patience=1, meanwhile=move_tasks)
    with fleet.hosts() as hosts, pytest.raises(GateRefused):
        replace(hosts, approval=Approval(terminal=person)).apply([Restart()])
    assert person.asked == [["node1 restart ends web"], ["node1 restart ends web payments", "node2 restart ends db"]]
    assert restarted(fleet) == ["node3"]


def test_rolling_asks_again_for_tasks_that_moved_to_the_next_host(fleet: Fleet) -> None:
    for name in fleet.servers:
        tasks(fleet, name).write_text("web")

    def until(host) -> CheckOutcome:
        tasks(fleet, "node2").write_text("web payments")
        return WELL

    person = Person(patience=1)
    with fleet.hosts() as hosts, pytest.raises(GateRefused):
        replace(hosts, approval=Approval(terminal=person)).rolling([Restart()], until=until)
    assert (person.asked[1], restarted(fleet)) == (["node2 restart ends web payments"], ["node1"])


def test_a_wait_for_a_precondition_is_followed_by_a_new_plan(fleet: Fleet) -> None:
    def before(host) -> CheckOutcome:
        waited = tasks(fleet, "node1").exists()
        tasks(fleet, "node1").write_text("db")
        return CheckOutcome(waited, "electing")

    with fleet.hosts() as hosts, pytest.raises(GateRefused, match="ends db"):
        hosts.rolling([Restart()], until=lambda host: WELL, before=before)
    assert restarted(fleet) == []


class CutOff(Restart):
    """Its script ends the tasks, and does not get further."""

    def script(self, change):
        return "echo 'what is left' > tasks"


def test_a_change_that_was_cut_off_is_not_recorded_as_skipped(fleet: Fleet) -> None:
    tasks(fleet, "node1").write_text("web")

    def cut_next_script() -> None:
        fleet["node1"].faults.drop_after_marks, fleet["node1"].faults.times = 3, 1

    unsubscribe = events.subscribe(lambda event: event["event"] == "change_started" and cut_next_script())
    try:
        with fleet.hosts() as hosts, pytest.raises(ApplyFailed, match="interrupted, and may be partly made") as failed:
            replace(hosts, approval=Approval(terminal=Person(patience=1))).only("node1").apply([CutOff()])
    finally:
        unsubscribe()
    assert "gate 'restart' was not approved" in failed.value.message


def test_a_secret_is_masked_before_the_table_of_a_gate_is_wrapped() -> None:
    secret = "correct horse battery staple of the waves"
    secrets.register(secret)
    request = GateRequest("restart", "restart it", pd.DataFrame({"consequence": [f"ends {secret} " * 20]}))
    assert "horse" not in request.text


def test_the_diff_of_a_file_shows_no_secret_of_the_host() -> None:
    before = b"zk://mesos:S3cr3t@a/mesos\n\nssl.keyStore.password=S3cr3t\ntickTime=2000\n"
    diff = unified_diff("/etc/x", before, b"zk://a/mesos\n\nssl.keyStore.password=S3cr3t\ntickTime=2000\n")
    assert diff.splitlines()[3:] == [
        *("-zk://***@a/mesos", "+zk://a/mesos", " ", " ssl.keyStore.password=***", " tickTime=2000")
    ]


def test_a_plan_that_keeps_changing_is_not_made(fleet: Fleet) -> None:
    tasks(fleet, "node1").write_text("web")
    person = Person(meanwhile=lambda: tasks(fleet, "node1").write_text(f"web-{len(person.asked)}"))
    with fleet.hosts() as hosts, pytest.raises(ApplyFailed, match=f"changed {ROUNDS} times"):
        replace(hosts, approval=Approval(terminal=person)).only("node1").apply([Restart()])
    assert restarted(fleet) == []


def test_a_reviewed_plan_covers_its_hosts_one_by_one(fleet: Fleet, emitted: list[events.Event]) -> None:
    for name in fleet.servers:
        tasks(fleet, name).write_text("web")
    with fleet.hosts(Mode.PLAN) as hosts:
        hosts.apply([Restart()])
    (gate,) = (event for event in emitted if event["event"] == "gate_expected")
    approval = Approval(consent=Consent(plan="reviewed", consequences=frozenset(gate["consequences"])))
    tasks(fleet, "node3").write_text("web db")
    with fleet.hosts() as hosts:
        replace(hosts, approval=approval).only("node2").apply([Restart()])
        with pytest.raises(GateRefused, match="did not show these consequences"):
            replace(hosts, approval=approval).only("node3").apply([Restart()])
    assert restarted(fleet) == ["node2"]


@dataclass(frozen=True)
class RestartWithApps(Restart):
    """A plan would name the app of the task `APP.NUMBER`."""

    def plan_on(self, host, pending):
        change = super().plan_on(host, pending)
        return change and replace(
            change, review=replace(change.review, foreseen_consequence=change.consequence.partition(".")[0])
        )


def test_a_gate_is_asked_in_the_words_of_a_plan_only_if_the_plan_has_them(
    fleet: Fleet, emitted: list[events.Event]
) -> None:
    for name in fleet.servers:
        tasks(fleet, name).write_text("web")
    with fleet.hosts(Mode.PLAN) as hosts:
        hosts.only("node1", "node2").apply([RestartWithApps()])
    (gate,) = (event for event in emitted if event["event"] == "gate_expected")
    approval = Approval(consent=Consent(plan="reviewed", consequences=frozenset(gate["consequences"])))
    for name, task in {"node1": "web.1", "node2": "db.1", "node3": "web.2"}.items():
        tasks(fleet, name).write_text(task)
    with fleet.hosts() as hosts:
        replace(hosts, approval=approval).only("node1").apply([RestartWithApps()])
        for name, task in {"node2": "db.1", "node3": "web.2"}.items():
            with pytest.raises(GateRefused, match=f"ends {task}"):
                replace(hosts, approval=approval).only(name).apply([RestartWithApps()])
    assert restarted(fleet) == ["node1"]


@pytest.mark.parametrize(("reason", "approved"), [("", False), ("change 7", True)])
def test_approve_needs_a_reason_if_the_site_requires_one(reason: str, approved: bool) -> None:
    approval = Approval(require_reason=True, consent=Consent(frozenset({"restart"}), reason=reason))
    if approved:
        assert approval.ask("restart", "restart it") == GateAnswer(True, "--approve", reason)
    else:
        with pytest.raises(GateRefused, match="--approve does not count without --reason"):
            approval.ask("restart", "restart it")


def requests(running: list[str]) -> list[GateRequest]:
    return [GateRequest("drain-slave", "drain", pd.DataFrame({"task": running}))]


def test_agree_returns_the_plan_that_is_current_and_approved() -> None:
    running = ["web"]
    person = Person(meanwhile=lambda: len(running) == 1 and running.append("db"))
    assert Approval(terminal=person).agree(Mode.APPLY, running.copy, requests) == ["web", "db"]
    assert person.asked == [["web"], ["web", "db"]]
    with pytest.raises(StepFailed, match=f"changed {ROUNDS} times"):
        Approval(terminal=Person(meanwhile=lambda: running.append("more"))).agree(Mode.APPLY, running.copy, requests)


@pytest.mark.parametrize(("mode", "recorded"), [(Mode.PLAN, ["gate_expected"]), (Mode.VERIFY, [])])
def test_agree_asks_no_one_in_other_modes(emitted: list[events.Event], mode: Mode, recorded: list[str]) -> None:
    assert Approval().agree(mode, lambda: ["web"], requests) == ["web"]
    assert [event["event"] for event in emitted] == recorded


class Guarded(Value):
    def plan(self, state):
        change = super().plan(state)
        return change and replace(change, consequence=f"loses {state}")

    def preconditions(self, client, change):
        return [Precondition("the data stays", lambda: CheckOutcome(client.value != "precious", "it would not"), 0.0)]


def test_a_step_of_an_api_asks_again_for_another_consequence() -> None:
    service = Service()
    person = Person(patience=1, meanwhile=lambda: setattr(service, "value", "newer"))
    with pytest.raises(GateRefused):
        api.run(Guarded("new", "replace"), service, Mode.APPLY, Approval(terminal=person))
    assert (person.asked, service.value) == ([["loses old"], ["loses newer"]], "newer")


@pytest.mark.parametrize("gate", [None, "replace"])
def test_a_step_of_an_api_is_refused_before_its_gate_is_asked(gate: str | None) -> None:
    service, person = Service("precious"), Person()
    with pytest.raises(CheckFailed, match="the data stays") as failed:
        api.run(Guarded("new", gate), service, Mode.APPLY, Approval(terminal=person))
    assert (service.value, person.asked, failed.value.result.counts) == ("precious", [], {Status.SKIPPED: 1})


# rolling


def test_reruns_break_no_further_host(fleet: Fleet) -> None:
    def until(host) -> CheckOutcome:
        return CheckOutcome(host.name not in restarted(fleet), "it does not register")

    for targets in (Targets(), Targets(), Targets(frozenset({"node2"}))):
        with fleet.hosts() as hosts, pytest.raises(CheckFailed, match="does not register"):
            replace(hosts, targets=targets).rolling([Restart()], until=until, patience=0.0)
        assert restarted(fleet) == ["node1"]


def test_a_host_that_fails_after_its_turn_ends_a_rolling_change(fleet: Fleet) -> None:
    def all_well(earlier) -> CheckOutcome:
        return CheckOutcome(len(earlier) < 2, "node1 crashed")

    with fleet.hosts() as hosts, pytest.raises(CheckFailed, match="the hosts before node3 are healthy"):
        take_turns(hosts, [Restart()], until=lambda host: WELL, all_well=all_well, patience=0.0)
    assert restarted(fleet) == ["node1", "node2"]


def test_a_host_that_is_down_can_be_left_out(fleet: Fleet) -> None:
    fleet["node1"].faults.refuse_key = True
    with fleet.hosts() as hosts:
        others = replace(hosts, targets=Targets(frozenset({"node2", "node3"})))
        others.rolling([Restart()], until=lambda host: CheckOutcome(host.name != "node1", ""), patience=0.0)
    assert restarted(fleet) == ["node2", "node3"]


def test_a_refused_gate_ends_a_rolling_change_also_for_hosts_without_a_gate(fleet: Fleet) -> None:
    tasks(fleet, "node2").write_text("web")
    with fleet.hosts() as hosts, pytest.raises(GateRefused) as refused:
        hosts.rolling([Restart()], until=lambda host: WELL)
    assert (restarted(fleet), refused.value.result.counts) == ([], {Status.SKIPPED: 3})
