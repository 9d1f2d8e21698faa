"""Daemons in containers are checked and saved through their mounts, and nothing changes them or starts a second one."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from model_docker import STOPPED, run_in_container, running_docker, silenced, stop_container, stopped_docker
from model_host import STARTED, ModelHost, on_models
from model_system import GB, disk, with_system

from runbook.board.output import BYTES, tail
from runbook.errors import StepFailed
from runbook.facts.disks import Disk
from runbook.facts.logs import LogEnd, LogLines
from runbook.facts.system import BOOT_ID
from runbook.findings import Severity
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.start_files import start_files
from runbook.operations.backup.znodes.part import MarathonZnodes
from runbook.operations.cluster_check import containers as container_checks
from runbook.operations.cluster_check import hosts as host_checks
from runbook.operations.collect.sources import container_variables, containers_of
from runbook.operations.drain import DrainSlaves, ReturnSlaves
from runbook.operations.drills import faults
from runbook.remote.hosts import Hosts, Output
from runbook.remote.modes import Mode
from runbook.services.common.daemon.containers import PROGRAMS, daemon_containers, refuse_containers
from runbook.services.docker.steps import DockerPackage, DockerService
from runbook.services.marathon.chapter import MarathonChapter
from runbook.services.mesos.chapter import MesosMasters, MesosSlaves
from runbook.services.overview import checks as preflight_checks
from runbook.services.overview.host_report import HostReport
from runbook.services.zookeeper import steps as zookeeper
from runbook.services.zookeeper.chapter import ZooKeeper
from runbook.site import Role, Site

SITE = Site.parse(
    "name: test\nhosts:\n"
    "- {name: node1, address: 198.51.100.11, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker]}\n"
    "zookeeper: {allow_even: true}\nmesos: {master: {allow_even: true}}\n",
    Path("test.yml"),
)
NODE1 = SITE.hosts[0]
COMMANDS = {
    "zookeeper": ("java", "-cp", "zk.jar", "org.apache.zookeeper.server.quorum.QuorumPeerMain", "/conf/zoo.cfg"),
    "mesos_master": ("mesos-master", "--registry=replicated_log"),
    "mesos_slave": ("mesos-slave",),
    "marathon": ("java", "-jar", "./bin/../target/marathon-assembly-1.1.1.jar", "--zk", "zk://a:2181/marathon"),
}
ZOO_CFG = "clientPort=2181\ndataDir=/data\n"
UNIT = "/etc/systemd/system/multi-user.target.wants/scheduler.service"


def running(role: Role, **container: Any) -> ModelHost:
    host = with_system(running_docker(), NODE1.address).write("/proc/40/root/conf/zoo.cfg", ZOO_CFG)
    container.setdefault("image", f"vendor/{PROGRAMS[role]}:1")
    return run_in_container(host, "box", 40, *COMMANDS[role], **container)


def found(host: ModelHost) -> list[str]:
    return list(map(str, daemon_containers(SITE, host.facts(), NODE1.roles).values()))


@pytest.fixture
def on(monkeypatch: pytest.MonkeyPatch) -> Callable[..., Hosts]:
    def hosts(host: ModelHost, mode: Mode = Mode.APPLY) -> Hosts:
        on_models(monkeypatch, lambda _: host)
        return Hosts.of(SITE, mode=mode)

    return hosts


# finding them


@pytest.mark.parametrize("role", PROGRAMS)
def test_each_daemon_is_found_running_and_stopped(role: Role) -> None:
    host, program = running(role), PROGRAMS[role]
    assert found(host) == [f"{program} runs in the container box"]
    assert found(stop_container(host, "box")) == [f"{program} has the stopped container box"]
    assert found(host.unit(program)) == []


def test_a_marathon_on_marathon_is_not_the_daemon() -> None:
    host = running("marathon", environment={"MESOS_SANDBOX": "/mnt/mesos/sandbox"})
    assert found(host) == found(stop_container(host, "box")) == []


def test_a_stopped_marathon_lb_is_not_marathon() -> None:
    assert found(stop_container(running("marathon", image="mesosphere/marathon-lb:v1"), "box")) == []


def test_only_the_zookeeper_at_the_client_port_is_the_member() -> None:
    assert found(running("zookeeper", ports={2181: 2181})) == ["zookeeper runs in the container box"]
    assert found(running("zookeeper", ports={12181: 2181})) == []
    assert found(running("zookeeper").write("/proc/40/root/conf/zoo.cfg", "clientPort=12181\n")) == []


def test_a_unit_whose_container_was_removed_still_counts() -> None:
    host = running_docker().write(UNIT, "ExecStart=/usr/bin/docker run --rm \\\n mesosphere/marathon:v1 --zk zk://a\n")
    assert found(host) == ["marathon has the stopped container of scheduler.service"]


def test_a_stopped_docker_refuses_an_apply_only_if_it_has_containers(on: Callable[..., Hosts]) -> None:
    host = stopped_docker()
    refuse_containers(on(host), "marathon")
    host.write("/var/lib/docker/containers/1/config.v2.json", "{}")
    with pytest.raises(StepFailed, match=f"node1: could not determine .*{STOPPED.cause}"):
        refuse_containers(on(host), "marathon")


# refusals


@pytest.mark.parametrize("mode", Mode)
@pytest.mark.parametrize(
    ("chapter", "role"),
    [
        (ZooKeeper, "zookeeper"),
        (MesosMasters, "mesos_master"),
        (MesosSlaves, "mesos_slave"),
        (MarathonChapter, "marathon"),
    ],
)
def test_only_the_chapter_of_the_daemon_is_refused(
    on: Callable[..., Hosts], chapter: type, role: Role, mode: Mode
) -> None:
    with pytest.raises(StepFailed, match=f"node1: {PROGRAMS[role]} runs in the container box"):
        chapter.included(on(running(role), mode))
    other = "mesos_master" if role == "marathon" else "marathon"
    assert isinstance(chapter.included(on(running(other), mode)), chapter)


def test_preflight_stops_a_rollout_before_its_first_change() -> None:
    report = HostReport(NODE1, Output(status=0), running("marathon").facts(), {})
    finding = preflight_checks._tools(SITE, report)
    assert (finding.severity, finding.cause) == (Severity.PROBLEM, "in containers")
    assert "marathon runs in the container box" in finding.evidence


def test_the_step_of_zookeeper_starts_no_second_member() -> None:
    with pytest.raises(StepFailed, match="runs in the container box"):
        running("zookeeper").plan(zookeeper.service(SITE))


@pytest.mark.parametrize("role", PROGRAMS)
@pytest.mark.parametrize(
    "step",
    [
        DockerService(package="docker-engine"),
        DockerService(package="docker-engine", running=False),
        DockerPackage("docker-engine", "1.11.2-1.el7.centos"),
    ],
    ids=["restart", "stop", "upgrade"],
)
def test_docker_is_not_restarted_below_a_daemon(role: Role, step: Any) -> None:
    host = running(role).install("docker-engine", "1.11.1-1.el7.centos", int(STARTED + 50))
    with pytest.raises(StepFailed, match=r"Docker is neither restarted nor stopped: .* in the container box"):
        host.plan(step)


def test_a_hung_docker_is_not_restarted_below_a_daemon() -> None:
    host = silenced(running("zookeeper")).install("docker-engine", "1.11.1-1.el7.centos", int(STARTED + 50))
    with pytest.raises(StepFailed, match="Docker did not answer"):
        host.plan(DockerService(package="docker-engine"))


@pytest.mark.parametrize(("role", "command"), [("mesos_slave", ()), ("zookeeper", ("true",))])
def test_a_drain_is_refused(on: Callable[..., Hosts], role: Role, command: tuple[str, ...]) -> None:
    drain = DrainSlaves.included(on(running(role)))
    drain.configure(hosts="node1", command=" ".join(command))
    with pytest.raises(StepFailed, match="does not drain the host of a daemon in a container"):
        drain.drain()


def test_a_return_is_refused(on: Callable[..., Hosts]) -> None:
    operation = ReturnSlaves.included(on(stop_container(running("mesos_slave"), "box")))
    operation.configure(hosts="node1")
    with pytest.raises(StepFailed, match="mesos-slave has the stopped container box"):
        operation.bring_up()


def test_a_drill_needs_daemons_that_units_control(on: Callable[..., Hosts]) -> None:
    with pytest.raises(StepFailed, match="does not freeze a daemon in a container"):
        faults.require_units(on(running("mesos_master")), ["mesos_master"])
    by_hand = running_docker().run(50, "/usr/sbin/mesos-master")
    with pytest.raises(StepFailed, match="mesos-master runs outside its unit"):
        faults.require_units(on(by_hand), ["mesos_master"])
    faults.require_units(on(by_hand.unit("mesos-master", 50)), ["mesos_master"])


@pytest.mark.parametrize(
    ("host", "cause"),
    [(running("marathon"), "in the container box"), (running_docker().run(50, *COMMANDS["marathon"]), "as process 50")],
)
def test_znodes_are_not_restored_while_marathon_runs(on: Callable[..., Hosts], host: ModelHost, cause: str) -> None:
    outcome = MarathonZnodes(on(host), BackupSelection())._is_stopped()
    assert (outcome.holds, cause in outcome.text, "docker stop" in outcome.hint) == (False, True, True)


# reading and saving


def causes(host: ModelHost) -> list[str]:
    containers = daemon_containers(SITE, host.facts(), NODE1.roles).values()
    return [finding.cause for finding in container_checks.findings(host.facts(), containers)]


def test_a_container_starts_at_boot_by_its_policy_or_by_a_unit() -> None:
    down = ["a reboot would leave Marathon down"]
    assert causes(running("marathon")) == []
    assert causes(running("marathon").unit("docker", 7, enablement="disabled")) == down
    host = running("marathon", restart="on-failure", image="own")
    assert causes(host) == down
    assert causes(host.write(UNIT, "# ExecStart=/usr/bin/docker start -a box\n")) == down
    assert causes(host.write(UNIT, "ExecStart=/usr/bin/docker run --name=box own\n")) == []
    assert causes(stop_container(running("marathon"), "box")) == ["the container of Marathon is stopped"]


def test_the_daily_check_measures_the_disks_of_the_mounts() -> None:
    host = running("zookeeper", mounts={"/data": "/srv/zk", "/sys": "/sys"}).write(BOOT_ID.path, "b")
    host.given |= {Disk("/srv/zk"): disk(GB, "/srv"), Disk("/sys"): disk(0, "/sys")}
    numbers = host_checks.read(SITE, NODE1, Output(status=0), host.facts())
    assert (set(numbers.usage("disk")), numbers.unread) == ({"/", "/srv"}, [])
    assert (numbers.has_on_host("zookeeper"), numbers.has_on_host("marathon")) == (False, True)
    assert not host_checks.read(SITE, NODE1, Output(status=0), silenced(host).facts()).has_on_host("zookeeper")


@pytest.mark.parametrize(("mounts", "root"), [({"/work": "/srv/slave"}, "/srv/slave"), ({}, "/proc/40/root/work")])
def test_the_board_reads_a_sandbox_of_the_container(on: Callable[..., Hosts], mounts: dict, root: str) -> None:
    path = f"{root}/slaves/S0/frameworks/F/executors/web.1/runs/1/stdout"
    host = running("mesos_slave", mounts=mounts, environment={"MESOS_WORK_DIR": "/work"}).write(path, "")
    host.given[LogEnd(path, BYTES)] = LogLines(("started",))
    assert tail(on(host), "node1", "web.1", "stdout") == "started\n"


def test_collect_reads_the_log_and_the_settings_in_the_container(on: Callable[..., Hosts]) -> None:
    variables = container_variables(containers_of(on(running("zookeeper")), NODE1))
    assert variables == {"daemons": "zookeeper:box", "zookeeper_conf": "/proc/40/root/conf"}


def test_a_backup_has_the_definition_and_the_files_of_a_container(on: Callable[..., Hosts]) -> None:
    environment = {"JAAS": "/secrets/jaas.conf", "DATA": "/data"}
    host = running("zookeeper", mounts={"/secrets": "/etc/zk", "/data": "/srv/zk"}, environment=environment)
    host.write("/proc/40/root/data/myid", "1\n").write("/etc/zk/jaas.conf", "x").write("/srv/zk/log.1", "x")
    host.write(UNIT, "EnvironmentFile=/etc/box.env\nExecStart=/usr/bin/docker start -a box\n").write("/etc/box.env", "")
    files = start_files(on(host), NODE1)
    assert (set(files.paths) >= {UNIT, "/etc/box.env", "/etc/zk/jaas.conf"}, files.unknown) == (True, ())
    assert not [path for path in files.paths if path.startswith("/srv")]
    saved = files.containers["zookeeper"]
    assert saved["files"] == {"/conf/zoo.cfg": ZOO_CFG, "/data/myid": "1\n"}
    assert saved["container"]["Config"]["Env"] == ["JAAS=/secrets/jaas.conf", "DATA=/data"]
    assert "State" not in saved["container"]
