"""What keeps a master from being started or stopped, and what the steps that end tasks show and notice."""

import copy
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.engine.step import FactStep
from runbook.errors import EndpointUnreachable, HostUnreachable, StepFailed
from runbook.hosts.executions.execution import MAIN
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.logs import MatchingLines
from runbook.hosts.presence import Presence
from runbook.operations.drain import quorums
from runbook.services.mesos import configuration, steps
from runbook.services.mesos.configuration import in_place
from runbook.services.mesos.ensemble import MasterEnsemble
from runbook.services.mesos.master import guards as master_guards
from runbook.services.mesos.master import steps as master_steps
from runbook.services.mesos.master.checks import catching_up
from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.questions import master_ensemble, slave_registrations
from runbook.services.mesos.registrations import Registrations
from runbook.services.mesos.slave import daemon as slaves
from runbook.services.mesos.slave import guards
from runbook.services.mesos.slave import steps as slave_steps
from runbook.services.mesos.slave.effect import Forecast
from runbook.services.mesos.slave.forecast import ENDED_TASKS
from runbook.services.mesos.slave.info import Incompatibility
from runbook.services.mesos.slave.reset import EndLeftoverTasks, latest_path
from runbook.services.mesos.slave.tasks import live_tasks
from runbook.steps import Absent, File
from tests.support.hosts.local import MINE
from tests.support.hosts.loopback import Fleet
from tests.support.logged_ids import logged_ids
from tests.support.models.host import on_models
from tests.support.models.masters import REFUSED, SILENT, address, failure, masters
from tests.support.models.mesos import MesosHost
from tests.support.recorded.mesos import payload, text
from tests.support.samples.mesos_site import site

SITE = site()
START, RESTART, STOP = (Change("", actions=(action,)) for action in ("start", "restart", "stop"))


NO_ROUTE = failure(EndpointUnreachable, OSError("no route"))


def evaluated(step: FactStep, change: Change, host: str = "node1") -> list[CheckOutcome]:
    return [precondition.probe() for precondition in step.preconditions(host, change)]


# masters


@pytest.fixture(autouse=True)
def models(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> dict[str, MesosHost | Unknown]:
    """The hosts that have more than an empty log. A test with the fixture `fleet` has real hosts."""
    models: dict[str, MesosHost | Unknown] = {}
    if "fleet" not in request.fixturenames:
        on_models(monkeypatch, lambda name: models.get(name, MesosHost()))
    return models


@pytest.mark.parametrize(
    ("host", "log", "votes"),
    [
        ("node2", MesosHost(given={MatchingLines: None}), True),
        ("node2", MesosHost(log="Replica is in EMPTY status"), False),
        ("node2", MesosHost(given={MatchingLines: Unknown("grep: Permission denied")}), False),
        ("node2", Unknown("no route", HostUnreachable("no route")), False),
        ("node1", Unknown("no route", HostUnreachable("no route")), True),  # the leader
    ],
)
def test_restart_stop_and_drain_count_only_masters_that_are_known_to_vote(
    host: str, log: MesosHost | Unknown, votes: bool, models: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    models[host] = log
    monkeypatch.setattr(master_ensemble, "ask", lambda *_, **__: masters(2, 2, 2))
    monkeypatch.setattr(quorums, "takes_part", lambda *_: CheckOutcome(True, ""))
    monkeypatch.setattr(master_guards, "can_rejoin", lambda *_: CheckOutcome(True, ""))
    guard = master_guards.MasterGuard(SITE, lambda _: ())
    drained = quorums.can_do_without(Hosts.of(SITE), SITE.hosts[2].model_copy(update={"roles": ("mesos_master",)}))
    outcomes = [drained, *(guard("node3", change)[-1].probe() for change in (RESTART, STOP))]
    assert [outcome.holds for outcome in outcomes] == [votes] * 3


@pytest.mark.parametrize(
    ("ensemble", "presence"),
    [
        (masters(2, 2, REFUSED), Presence.ABSENT),
        (masters(2, 2, REFUSED, replicas=[1, 2, 3]), Presence.UNKNOWN),
        (masters(2, 2, SILENT), Presence.UNKNOWN),
        (masters(2, 2, NO_ROUTE), Presence.UNKNOWN),
        (replace(masters(2, 2, SILENT, replicas=[1, 2, 3]), processes={"node3": False}), Presence.ABSENT),
        (replace(masters(2, 2, REFUSED), processes={"node3": True}), Presence.UNKNOWN),
    ],
)
def test_a_master_without_an_answer_is_touched_only_if_it_is_absent(
    ensemble: MasterEnsemble, presence: Presence
) -> None:
    assert ensemble.presence("node3") is presence
    assert ensemble.can_spare("node3").holds is (presence is Presence.ABSENT)
    assert (ensemble.order(SITE.hosts)[0].name == "node3") is (presence is Presence.ABSENT)


def test_a_master_that_still_copies_the_log_is_no_vote(models: dict[str, Any]) -> None:
    empty, joined = "Replica is in EMPTY status\n", "Successfully joined the Paxos group\n"
    models.update(node1=MesosHost(), node2=MesosHost(log=empty + joined), node3=MesosHost(log=empty))
    ensemble = replace(masters(2, 2, 2), catching_up=catching_up(SITE, Hosts.of(SITE)))
    assert [ensemble.can_spare(host).holds for host in models] == [False, False, True]


def test_a_master_without_a_log_waits_for_the_new_quorum() -> None:
    stopped = replace(masters(2, 2, REFUSED, REFUSED, REFUSED, quorum=3), with_log=frozenset({"node3"}))
    ensemble = replace(stopped, processes={"node3": False, "node4": False, "node5": False})
    assert (ensemble.can_spare("node3").holds, ensemble.can_spare("node4").holds) == (True, False)


def test_an_increase_of_the_quorum_pauses_writes_only_if_no_master_may_join() -> None:
    assert masters(3, 3, 2, REFUSED, REFUSED, quorum=3).can_spare("node3").holds
    joining = replace(masters(3, 3, 2, 3, 3, quorum=3), catching_up=frozenset({"node4", "node5"}))
    assert not joining.can_spare("node3").holds


def test_a_failover_is_not_yet_an_outage() -> None:
    assert masters(REFUSED, 2, 2, replicas=[1, 2, 3]).may_be_electing
    assert not masters(REFUSED, REFUSED, 2, replicas=[1, 3]).may_be_electing
    assert not masters(2, 2, REFUSED).may_be_electing


def test_the_znode_of_a_master_that_does_not_answer_is_no_vote() -> None:
    assert not masters(2, 2, REFUSED, replicas=[1, 2, 3]).can_spare("node2").holds


@pytest.mark.parametrize(
    "ensemble", [masters(SILENT, 2, REFUSED, replicas=[1, 2]), masters(REFUSED, 2, REFUSED, replicas=[9, 2])]
)
def test_a_leader_that_cannot_be_asked_may_work(ensemble: MasterEnsemble) -> None:
    assert not ensemble.leaderless
    assert not ensemble.can_spare("node2", leaderless=True).holds


@pytest.mark.parametrize(
    ("running", "holds"),
    [((2, 2, 2), False), ((3, 3, 2), False), ((3, 3, SILENT), False), ((3, 3, 3), True)],
)
def test_the_smallest_running_quorum_limits_the_masters(running: tuple[Any, ...], holds: bool) -> None:
    outcome = masters(*running, REFUSED, REFUSED, quorum=3, replicas=[1, 2, 3]).can_spare("node4")
    assert outcome.holds is holds, outcome.text


def test_a_dead_host_does_not_keep_a_master_from_starting() -> None:
    assert masters(3, 3, 3, REFUSED, SILENT, quorum=3).can_spare("node4").holds


def test_a_stopped_master_with_a_log_returns_before_the_quorum_grows() -> None:
    growing = replace(masters(2, 2, REFUSED, REFUSED, REFUSED, quorum=3), with_log=frozenset({"node3"}))
    assert [host.name for host in growing.order(site(5).hosts)] == ["node3", "node2", "node1", "node4", "node5"]
    assert growing.can_spare("node3").holds


@pytest.mark.parametrize(("running", "desired"), [(1, 2), (2, 1), (2, 4)])
def test_no_restart_makes_a_change_of_the_quorum_that_mesos_does_not_support(running: int, desired: int) -> None:
    outcome = masters(running, running, running, quorum=desired).can_spare("node2")
    assert (outcome.holds, outcome.final) == (False, True)


def test_the_quorum_decreases_only_after_the_former_masters_have_stopped() -> None:
    assert not masters(3, 3, 3, replicas=[1, 2, 3, 4, 5]).can_spare("node2").holds
    assert masters(3, 3, 3).can_spare("node2").holds


def test_a_master_that_names_a_dead_leader_is_not_back() -> None:
    ensemble = masters(2, 2, 2)
    restarted = replace(ensemble.answering["node1"], elected=None, recovered=False)
    ensemble = replace(ensemble, views={**ensemble.views, "node1": restarted})
    assert ensemble.is_back("node1").text == f"node1 names {address(1)}, which does not lead"
    assert not ensemble.is_back("node2").holds


@pytest.mark.parametrize(
    ("ensemble", "holds"),
    [
        (masters(3, 3, 3, 3), True),
        (masters(3, 3, REFUSED, 3), False),  # the parameters say 2
        (masters(2, REFUSED, REFUSED, 2, replicas=[1, 2, 4]), False),
        (masters(2, REFUSED, REFUSED, 1, replicas=[1]), True),  # it belongs to no cluster
    ],
)
def test_a_master_without_the_role_stops_only_if_it_is_not_needed(
    ensemble: MasterEnsemble, holds: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(master_ensemble, "ask", lambda *_, **__: ensemble)
    parameters = site(slaves=4)
    step = slave_steps.start_steps(parameters, parameters.hosts[3], Forecast("node4"), Mode.APPLY)[-1]
    assert [outcome.holds for outcome in evaluated(step, STOP, "node4")] == [holds]
    assert evaluated(step, Change("", actions=("disable",)), "node4") == []


def test_the_step_of_a_master_checks_its_files_and_the_quorum(monkeypatch: pytest.MonkeyPatch) -> None:
    def nothing_written(hosts: Hosts, host: str, settings: Sequence[File], hint: str) -> CheckOutcome:
        return CheckOutcome(False, " ".join(step.path for step in settings))

    monkeypatch.setattr(configuration, "in_place", nothing_written)
    monkeypatch.setattr(master_ensemble, "ask", lambda *_, **__: masters(2, 2, REFUSED))
    _, files, spared = evaluated(
        master_steps.master_service(SITE),
        replace(RESTART, payload=replace(RESTART.payload, pending=frozenset({"/etc/mesos-master/ip"}))),
    )
    assert {"/etc/mesos-master/quorum", "/etc/mesos/zk"} <= set(files.text.split())
    assert "/etc/mesos-master/ip" not in files.text.split(), "the same wave writes it"
    assert (spared.holds, spared.text) == (False, "1 log replicas remain without node1, quorum needs 2")


def test_settings_are_compared_on_the_host(fleet: Fleet, tmp_path: Path) -> None:
    files = [File(str(tmp_path / name), "2\n", **MINE) for name in ("quorum", "ip")]
    with fleet.hosts() as hosts:
        hosts.apply(files[:1])
        assert in_place(hosts, "node1", files[:1], "").holds
        outcome = in_place(hosts, "node1", files, "")
    assert (outcome.holds, outcome.text) == (False, f"not as in the parameters: {files[1].label}")


# slaves

LEADER = payload("nine-chapters/leader_state.json")
(MYSQL,) = (task for task in ClusterState.of(LEADER).live_tasks if task.id.startswith("mysql"))
SLAVE_ID = MYSQL.slave_id
LIVE = live_tasks(ClusterState.of(LEADER))[SLAVE_ID]
RESTARTING = Forecast("node1", SLAVE_ID, known_from="the slave", tasks=tuple(map(str, LIVE)), live=LIVE)
PORTS = (Incompatibility("port", "1", "2"),)
DESTRUCTION = text("operations/slave-restart-destroys-docker-task.log")


def test_a_task_is_listed_with_its_data() -> None:
    assert str(MYSQL).endswith("(TASK_RUNNING, marathon) with data in /opt/mysql")


def test_tasks_of_a_slave_that_the_leader_does_not_list_are_unknown() -> None:
    assert live_tasks(ClusterState.of({"slaves": [{"id": "idle"}]})) == {"idle": ()}


class Rollout:
    """The steps and `Turns` of `roll_out`, on one slave whose forecast, log and leader a test sets."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.forecast, self.log, self.leader = RESTARTING, "", copy.deepcopy(LEADER)
        for module in (slaves, guards):
            monkeypatch.setattr(module, "forecasts", lambda *_: {"node1": self.forecast})
        monkeypatch.setattr(configuration, "in_place", lambda *_: CheckOutcome(True, ""))
        monkeypatch.setattr(master_ensemble, "ask", lambda *_, **__: masters(2, 2, 2))
        monkeypatch.setattr(slaves, "registration", lambda _, **options: CheckOutcome(True, "registered"))
        monkeypatch.setattr(
            slave_registrations,
            "ask",
            lambda _: Registrations.of({"node1": self.leader["slaves"][0]["pid"].partition("@")[2]}, self.leader),
        )
        on_models(monkeypatch, lambda _: MesosHost(log=self.log))
        self.applied: list[FactStep] = []
        monkeypatch.setattr(Hosts, "apply", lambda _, steps, name: self.applied.extend(steps))
        monkeypatch.setattr(
            Hosts, "take_turns", lambda _, steps, turns, *__: vars(self).update(vars(turns), steps=steps)
        )

    def begin(self) -> Any:
        slaves.SlaveDaemon(Hosts.of(SITE, mode="apply").only("node1")).start()
        return self.step("service mesos-slave")

    def step(self, label: str) -> Any:
        return next(step for step in vars(self)["steps"](SITE.hosts[0]) if step.label == label)

    def is_back(self) -> CheckOutcome:
        outcome: CheckOutcome = vars(self)["until"][0](SITE.hosts[0])
        return outcome

    def end_mysql(self, state: str) -> None:
        (task,) = (task for task in self.leader["frameworks"][0]["tasks"] if task["id"] == MYSQL.id)
        task["state"] = state


@pytest.fixture
def rollout(monkeypatch: pytest.MonkeyPatch) -> Rollout:
    return Rollout(monkeypatch)


def test_a_reset_lists_the_tasks_that_are_there_at_its_turn(rollout: Rollout) -> None:
    rollout.forecast = replace(RESTARTING, differences=PORTS, tasks=())
    rollout.begin()
    rollout.forecast = replace(RESTARTING, differences=PORTS)
    reset = rollout.step("registration of the slave")
    assert (
        str(MYSQL)
        in reset.plan_on(MesosHost().register(SLAVE_ID, RESTARTING.work_dir).facts(), frozenset()).consequence
    )


@pytest.mark.parametrize(("state", "holds"), [("TASK_RUNNING", True), ("TASK_FINISHED", True), ("TASK_LOST", False)])
def test_a_restart_that_ends_a_task_stops_the_rollout(rollout: Rollout, state: str, holds: bool) -> None:
    assert all(outcome.holds for outcome in evaluated(rollout.begin(), RESTART))
    rollout.end_mysql(state)
    outcome = rollout.is_back()
    assert (outcome.holds, str(MYSQL) in outcome.text) == (holds, not holds)


@pytest.mark.parametrize(("state", "warnings"), [("TASK_RUNNING", 0), ("TASK_LOST", 1)])
def test_a_rollback_that_came_too_late_for_a_task_warns_once(rollout: Rollout, emitted, state, warnings) -> None:
    evaluated(rollout.begin(), RESTART)
    rollout.end_mysql(state)
    assert all(vars(rollout)["works"][0](SITE.hosts[0]).holds for _ in range(2))
    assert [str(MYSQL) in event["text"] for event in emitted if event["event"] == "note"] == [True] * warnings


def test_a_destroyed_container_counts_before_the_leader_knows(rollout: Rollout) -> None:
    evaluated(rollout.begin(), RESTART)
    rollout.log = DESTRUCTION.replace("mysql.ef222688-00b9-11f2-9942-0242c633644c", MYSQL.id)
    outcome = rollout.is_back()
    assert (outcome.holds, outcome.final, outcome.text) == (
        False,
        True,
        f"the restart of its slave ended 1 task: {MYSQL}",
    )
    assert logged_ids([rollout.log]) == ["mesos.restart-destroys-containers"]


def test_after_such_a_restart_the_next_one_asks(rollout: Rollout) -> None:
    assert rollout.begin().gate is None
    rollout.forecast = replace(RESTARTING, has_destroyed=True)
    service = rollout.begin()
    assert (service.gate, str(MYSQL) in service.consequence) == ("interrupt-tasks", True)
    evaluated(service, RESTART)
    rollout.end_mysql("TASK_LOST")
    assert (rollout.is_back().holds, str(MYSQL) in rollout.is_back().text) == (True, True)


def test_on_the_unified_hierarchy_the_first_restart_asks_for_docker_tasks(rollout: Rollout) -> None:
    rollout.forecast = replace(RESTARTING, docker=True, unified_cgroup=True)
    service = rollout.begin()
    assert service.gate == "interrupt-tasks"
    assert (str(MYSQL) in service.consequence, "hello." in service.consequence) == (True, False)


def test_without_docker_tasks_the_unified_hierarchy_is_only_a_warning(rollout: Rollout) -> None:
    commands = tuple(task for task in RESTARTING.live if not task.in_docker)
    rollout.forecast = replace(RESTARTING, docker=True, unified_cgroup=True, live=commands)
    assert rollout.forecast.outcome.startswith("⚠ restarts; /proc/self/cgroup has a line `0::`")
    service = rollout.begin()
    assert service.gate is None
    assert all(outcome.holds for outcome in evaluated(service, RESTART))


def test_a_slave_is_not_restarted_into_a_refusal(rollout: Rollout) -> None:
    rollout.forecast = replace(RESTARTING, differences=PORTS)
    service = slave_steps.slave_service(SITE, SITE.hosts[0])
    assert not evaluated(service, RESTART)[-1].holds
    assert evaluated(
        service,
        replace(RESTART, payload=replace(RESTART.payload, pending=frozenset({latest_path(RESTARTING.work_dir)}))),
    )[-1].holds


def test_a_slave_without_a_forecast_is_not_started(rollout: Rollout) -> None:
    rollout.forecast = Forecast("node1", problem="timed out")
    (step,) = slave_steps.start_steps(SITE, SITE.hosts[0], rollout.forecast, Mode.APPLY)
    with pytest.raises(StepFailed, match="timed out"):
        step.plan_on(MesosHost().facts(), frozenset())


# what runs on the host

OLD = "03027f2a-S1"
MOUNTS = [
    {"Source": "/opt/mysql", "Destination": "/var/lib/mysql", "RW": True},
    {"Source": f"/w/slaves/{OLD}/frameworks/F/executors/mysql.1/runs/c1", "Destination": "/mnt/mesos/sandbox"},
]


def with_mysql(host: MesosHost) -> MesosHost:
    return host.execute(12, OLD, "mysql.1", "/w").contain(f"mesos-{OLD}.c1", "mysql", MOUNTS)


@pytest.mark.parametrize(
    ("host", "lost"),
    [
        (with_mysql(MesosHost()), "mysql.1 with data in /opt/mysql"),
        (MesosHost(), "none runs"),
        (MesosHost().hang_docker(), "tasks that cannot be listed"),
    ],
)
def test_stopping_a_slave_names_its_tasks(host: MesosHost, lost: str) -> None:
    change = host.unit("mesos-slave", 7).plan(steps.without_slave(site(slaves=1).hosts[2])[-1])
    assert change is not None
    assert (change.gate, change.consequence.rpartition("75 s: ")[2]) == ("stop-mesos-slave", lost)


def test_leftovers_are_named_with_their_data() -> None:
    step = EndLeftoverTasks(("/w",))
    change = with_mysql(MesosHost().register("new-S2", "/w")).plan(step)
    assert change is not None
    assert change.consequence.endswith("will be ended: mysql.1 with data in /opt/mysql")
    with pytest.raises(StepFailed, match="could not list the containers"):
        MesosHost().register("new-S2", "/w").hang_docker().plan(step)


@pytest.mark.parametrize("forecast", [replace(RESTARTING, differences=PORTS), Forecast("node1", tasks=())])
def test_every_task_ends_before_its_slave_gets_a_new_id(forecast: Forecast) -> None:
    _packaging, step, *_ = slave_steps.start_steps(SITE, SITE.hosts[0], replace(forecast, work_dir="/w"), Mode.APPLY)
    host = MesosHost().register(OLD, "/w")
    assert host.plan(step) is None
    change = with_mysql(host.contain(f"mesos-{OLD}.c2", "web")).plan(step)
    assert change is not None
    assert (change.gate, change.actions) == (
        "reset-slave-metadata",
        (f"12:{OLD}", f"mesos-{OLD}.c2", f"mesos-{OLD}.c1"),
    )
    assert change.consequence.endswith(": c2, mysql.1 with data in /opt/mysql")
    assert step.script(change).startswith(f"{MAIN}systemctl stop mesos-slave")


STOPPED = MesosHost().daemon("mesos-slave").facts()


@pytest.mark.parametrize("tasks", [RESTARTING.tasks, None])
def test_a_slave_without_its_registration_starts_only_through_the_gate(rollout: Rollout, tasks: Any) -> None:
    rollout.forecast = Forecast("node1", restarts=False, tasks=tasks)  # the change is not in /etc/mesos-slave
    service = rollout.begin()
    assert not evaluated(service, service.plan_on(STOPPED, frozenset()))[-1].holds
    rollout.forecast = replace(rollout.forecast, restarts=True)
    service = rollout.begin()
    change = service.plan_on(STOPPED, frozenset())
    assert (change.gate, evaluated(service, change)[-1].holds) == ("reset-slave-metadata", True)


def test_the_start_of_a_slave_that_the_leader_removed_asks(rollout: Rollout) -> None:
    rollout.forecast = replace(RESTARTING, tasks=None, live=())
    assert rollout.begin().plan_on(STOPPED, frozenset()).gate is None
    rollout.forecast = replace(rollout.forecast, executors=("mysql.1 with data in /opt/mysql",))
    assert not evaluated(slave_steps.slave_service(SITE, SITE.hosts[0]), START)[-1].holds
    service = rollout.begin()
    change = service.plan_on(STOPPED, frozenset())
    assert (change.gate, evaluated(service, change)[-1].holds) == ("interrupt-tasks", True)
    assert change.consequence.endswith("may end: mysql.1 with data in /opt/mysql")


def test_only_tasks_that_the_gate_named_may_end(rollout: Rollout) -> None:
    others = tuple(task for task in RESTARTING.live if task != MYSQL)
    rollout.forecast = replace(RESTARTING, has_destroyed=True)
    assert rollout.begin().plan_on(STOPPED, frozenset()).gate == "interrupt-tasks"
    rollout.forecast = replace(rollout.forecast, live=others)
    service = rollout.begin()
    rollout.forecast = RESTARTING
    evaluated(service, RESTART)
    rollout.end_mysql("TASK_LOST")
    assert not rollout.is_back().holds


def test_the_host_remembers_a_loss_until_a_restart_keeps_all_tasks(rollout: Rollout) -> None:
    evaluated(rollout.begin(), RESTART)
    assert (rollout.is_back().holds, rollout.applied) == (True, [])
    rollout.end_mysql("TASK_LOST")
    assert (rollout.is_back().holds, rollout.applied[-1]) == (False, File(ENDED_TASKS, f"{MYSQL}\n"))
    rollout.forecast = replace(RESTARTING, has_destroyed=True)
    evaluated(rollout.begin(), RESTART)
    rollout.end_mysql("TASK_RUNNING")
    assert (rollout.is_back().holds, rollout.applied[-1]) == (True, Absent(ENDED_TASKS))


def test_tasks_without_checkpointing_are_named_before_the_first_restart(rollout: Rollout) -> None:
    rollout.leader["frameworks"][0]["checkpoint"] = False
    rollout.forecast = replace(RESTARTING, live=live_tasks(ClusterState.of(rollout.leader))[SLAVE_ID])
    service = rollout.begin()
    assert (service.gate, str(MYSQL) in service.consequence) == ("interrupt-tasks", True)
    evaluated(service, replace(RESTART, gate=service.gate))
    rollout.end_mysql("TASK_LOST")
    assert (rollout.is_back().holds, rollout.applied) == (True, [])
