"""Plain services and packages for the cluster's daemons, as a user's chapter has them, judged by the invariants."""

from collections import Counter
from collections.abc import Callable, Iterator
from copy import deepcopy
from dataclasses import replace
from typing import Any

import pytest

from runbook.cluster.judged_step import JudgedStep
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome
from runbook.engine.step import FactStep
from runbook.hosts.facts.daemons import ProcessSearch
from runbook.run.chapter import Chapter, section
from runbook.site import HostParameters
from runbook.steps import File, Package, Service

from . import commands, facts, shell
from .bad_values import check_taken_back
from .commands import Run
from .model import EXITS, MASTER, SLAVE, ZOOKEEPER, Cluster, Host
from .moves import Command, Edit, Incident, Setup
from .parameters import Parameters
from .simulation import Simulation, _file, simulated

LIMITS = "/etc/limits"
ALIASES = {"mesos-master.service": MASTER, "leader": MASTER, "mesos-agent": SLAVE, "zookeeper-server": ZOOKEEPER}
Own = Callable[..., Run]
Check = Callable[[HostParameters], CheckOutcome]


class OwnService(Service):
    """A subclass with a guard of its own."""

    def preconditions(self, host: str, change: Change) -> tuple[()]:
        return ()


def restart(unit: str, **options: object) -> list[FactStep]:
    return [File(LIMITS, "1\n"), OwnService(unit, enabled=None, restart_if_newer=(LIMITS,), **options)]


def _resolved(step: FactStep) -> FactStep:
    step = step.step if isinstance(step, JudgedStep) else step
    return replace(step, name=ALIASES.get(step.name, step.name)) if isinstance(step, Service) else step


@pytest.fixture
def simulation() -> Iterator[Simulation]:
    with simulated():
        yield Simulation(Setup("2", Parameters(marathons="1"), web=3), Counter())


@pytest.fixture
def own(simulation: Simulation) -> Iterator[Own]:
    """Runs steps on all hosts, in a chapter that stands in for chapter 2."""
    shown, perform = facts.shown, shell.perform

    def with_aliases(cluster: Cluster, host: Host) -> facts.Shown:
        model = shown(cluster, host)
        model.unit(ZOOKEEPER, host.processes[ZOOKEEPER].pid if ZOOKEEPER in host.processes else 0)
        model.units |= {alias: model.units[unit] for alias, unit in ALIASES.items()}
        return model

    def run(
        steps: list[FactStep],
        rolling: bool = False,
        plan: Run | None = None,
        checks: dict[str, Check] | None = None,
        **options: Any,
    ) -> Run:
        class OwnChapter(Chapter):
            number, title = "2", "Own"

            @section("2.1", "Steps")
            def steps(self) -> None:
                if checks:
                    self.hosts().rolling(steps, **checks)
                elif rolling:
                    self.hosts().rolling(steps, until=lambda host: CheckOutcome(True, "unchecked"))
                else:
                    self.hosts().apply(steps)

        patch.setattr(commands, "_cells", lambda notebook, runs_tests: (OwnChapter, ("steps",)))
        command = Run(simulation.cluster, Command(**options), Counter(), None, plan and plan.record)
        command.execute("2", simulation.parameters, _file(simulation.parameters))
        return command

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(facts, "shown", with_aliases)
        patch.setattr(shell, "perform", lambda model, host, step, change: perform(model, host, _resolved(step), change))
        yield run


def changed(run: Run) -> list[str]:
    return [host for host, what in run.judge.changes if not what.startswith(("file", "rollback"))]


@pytest.mark.parametrize("rolling", [False, True])
@pytest.mark.parametrize("unit", [MASTER, "mesos-master.service", "leader", "zookeeper-server"])
def test_the_leader_restarts_last(simulation: Simulation, own: Own, unit: str, rolling: bool) -> None:
    cluster = simulation.cluster
    masters = {process.pid: host for host, process in cluster.running(MASTER).items()}
    leader = cluster.zookeeper_leader if "zookeeper" in unit else masters[cluster.master_leader]
    run = own(restart(unit), rolling)
    assert (run.error, len(changed(run)), changed(run)[-1:]) == (None, 3, [leader])
    assert not changed(own(restart(unit), rolling))


@pytest.mark.parametrize("daemon", [MASTER, ZOOKEEPER])
def test_a_restart_that_would_cost_the_quorum_is_refused(simulation: Simulation, own: Own, daemon: str) -> None:
    simulation.play(Incident("kill", "node3", daemon))
    run = own(restart(daemon), hosts="12")
    assert "can do without" in str(run.error)
    assert not changed(run)


def test_a_master_is_not_restarted_with_another_quorum(own: Own) -> None:
    path = "/etc/mesos-master/quorum"
    run = own([File(path, "1\n"), Service(MASTER, restart_if_newer=(path,))])
    assert "has its settings" in str(run.error)
    assert not changed(run)


def test_stopping_masters_needs_the_gate_and_keeps_the_quorum(own: Own) -> None:
    stop = [Service(MASTER, running=False, gate="own-gate")]
    assert "stop-mesos-master" in str(own(stop, approval="--approve own-gate").error)
    assert "own-gate" in str(own(stop, approval="--approve stop-mesos-master").error)
    assert len(changed(own(stop))) == 1


def test_no_slave_follows_one_that_is_not_back(simulation: Simulation, own: Own) -> None:
    simulation.play(Incident("spoil", "node2", SLAVE))
    run = own(restart("mesos-agent"))
    assert "node2 is back" in str(run.error)
    assert changed(run) == ["node1", "node2"]
    assert "node2: the rollback failed" in str(run.error)  # the setting was not the cause


@pytest.mark.parametrize("daemon", [MASTER, SLAVE, ZOOKEEPER])
def test_a_daemon_that_exits_is_rolled_back(simulation: Simulation, own: Own, daemon: str) -> None:
    path, before = f"/etc/{daemon}/external_log_file", deepcopy(simulation.cluster)
    run = own([File(path, EXITS), Service(daemon, enabled=None, restart_if_newer=(path,))])
    assert "runs again, and is healthy" in str(run.error)
    assert len(changed(run)) == 1
    check_taken_back(simulation.cluster, before)


def test_the_package_of_mesos_is_an_upgrade(simulation: Simulation, own: Own) -> None:
    upgrade = [Package("mesos", "1.0.4-2.0.1")]
    assert "mesos.version" in str(own(upgrade).error)
    simulation.play(Edit("mesos", "1.0.4-2.0.1"))
    assert "gate 'upgrade' was not approved" in str(own(upgrade, approval="").error)
    assert len(changed(own(upgrade, approval="--plan", plan=own(upgrade, mode="plan")))) == 3


def test_a_slave_is_not_restarted_with_attributes_that_cost_its_tasks(own: Own) -> None:
    path = "/etc/mesos-slave/attributes"
    run = own([File(path, "rack:9\n"), Service(SLAVE, restart_if_newer=(path,))], approval="--yes")
    assert "attributes" in str(run.error)
    assert not changed(run)


def test_no_setting_is_written_if_the_own_gate_is_refused(own: Own) -> None:
    path = "/etc/mesos-master/offer_timeout"
    steps = [File(path, "1mins\n"), Service(MASTER, restart_if_newer=(path,), gate="own-gate")]
    run = own(steps, approval="")
    assert "own-gate" in str(run.error)
    assert not run.judge.changes


def test_no_setting_is_written_if_the_plan_of_the_restart_refuses(own: Own, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ProcessSearch, "owner", lambda search, process: "other")
    path = "/etc/mesos-master/offer_timeout"
    run = own([File(path, "1mins\n"), Service(MASTER, restart_if_newer=(path,))])
    assert "under other.service" in str(run.error)
    assert not run.judge.changes


@pytest.mark.parametrize(("unit", "flag"), [(MASTER, "offer_timeout"), (SLAVE, "gc_delay")])
def test_the_plan_of_an_own_flag_approves_its_apply(own: Own, unit: str, flag: str) -> None:
    path = f"/etc/{unit}/{flag}"
    steps = [File(path, "1mins\n"), Service(unit, restart_if_newer=(path,), gate="own-gate")]
    run = own(steps, approval="--plan", plan=own(steps, mode="plan"))
    assert (run.error, len(changed(run))) == (None, 3)


def test_a_glob_in_the_name_does_not_hide_an_upgrade_of_zookeeper(own: Own) -> None:
    run = own([Package("zookeeper*", "3.4.9-1")])
    assert "cannot tell which package" in str(run.error)
    assert not changed(run)


@pytest.mark.parametrize("second_is_down", [False, True])
def test_a_rollback_ends_a_process_only_if_the_check_before_holds(
    simulation: Simulation, own: Own, second_is_down: bool
) -> None:
    """Slaves have no quorum, so only the chapter's own check protects the one that still runs."""
    cluster = simulation.cluster

    def others_run(host: HostParameters) -> CheckOutcome:
        others = cluster.running(SLAVE).keys() - {host.name}
        return CheckOutcome(len(others) == 2, f"{len(others)} other slaves run")

    def has_no_limits(host: HostParameters) -> CheckOutcome:
        return CheckOutcome(LIMITS not in cluster.running(SLAVE)[host.name].files, "it must run without limits")

    def until(host: HostParameters) -> CheckOutcome:
        outcome = has_no_limits(host)
        if second_is_down and not outcome.holds:
            Incident("kill", "node2", SLAVE).happen(cluster)
        return outcome

    run = own(restart(SLAVE), checks={"before": others_run, "until": until})
    assert changed(run) == ["node1"]
    assert LIMITS not in cluster.hosts["node1"].files
    assert (LIMITS in cluster.running(SLAVE)["node1"].files) == second_is_down
    assert ("1 other slaves run" in str(run.error)) == second_is_down
