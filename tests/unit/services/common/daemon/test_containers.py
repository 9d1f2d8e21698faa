"""Daemons in containers are checked and saved through their mounts, and nothing changes them or starts a second one."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from runbook.engine.guarding import CallGuards, rules_of
from runbook.engine.hosts import Hosts, Output
from runbook.engine.modes import Mode
from runbook.errors import StepFailed
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import InspectedContainer
from runbook.hosts.facts.images import ImageDetails, InspectedImage
from runbook.hosts.facts.logs import LogEnd, LogLines
from runbook.hosts.facts.system import HostPlatform
from runbook.hosts.facts.units import Unit
from runbook.operations.backup.configuration import ConfigurationPart
from runbook.operations.backup.links import LinkTargets
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.software.inventory import HostSoftware
from runbook.operations.backup.start_files import start_files
from runbook.operations.backup.znodes.part import MarathonZnodes
from runbook.operations.collect.sources import container_variables, containers_of
from runbook.operations.drain import DrainSlaves, ReturnSlaves
from runbook.operations.drills import faults
from runbook.operations.members import ChangeMembers
from runbook.operations.members.transition import Transition
from runbook.overview import checks as preflight_checks
from runbook.overview.host_report import HostReport
from runbook.services.common.daemon.containers import daemon_containers, refuse_containers
from runbook.services.common.rules.daemon import HostDaemon
from runbook.services.common.rules.starting import at_boot
from runbook.services.common.rules.starting import down as is_down
from runbook.services.docker.steps import DockerPackage, DockerService
from runbook.services.marathon.chapter import MarathonChapter
from runbook.services.marathon.rules.daemon import MarathonOnHost
from runbook.services.mesos.master.chapter import MesosMasters
from runbook.services.mesos.slave.chapter import MesosSlaves
from runbook.services.mesos.slave.sandbox import read_output
from runbook.services.zookeeper import steps as zookeeper
from runbook.services.zookeeper.chapter import ZooKeeper
from runbook.services.zookeeper.rules.daemon import ZooKeeperOnHost
from runbook.site import Role, Site
from runbook.site.roles import CLUSTER_ROLES, ROLES
from runbook.steps import Service
from runbook.steps.containers import Container
from runbook.store.health import PartHealth
from runbook.views.findings import Severity
from tests.support.models.cluster import ModelCluster
from tests.support.models.docker import (
    STOPPED,
    run_in_container,
    running_docker,
    silenced,
    stop_container,
    stopped_docker,
)
from tests.support.models.host import STARTED, ModelHost, on_models
from tests.support.models.system import with_system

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
    container.setdefault("image", f"vendor/{ROLES[role].unit}:1")
    return run_in_container(host, "box", 40, *COMMANDS[role], **container)


def without_daemon(role: Role, *, restarting: bool = False, **container: Any) -> ModelHost:
    """Return a host whose container runs only its entry point, or waits to be restarted after a crash."""
    host, fact = running(role, **container), InspectedContainer("id-box")
    host.run(40, "/bin/sh", "/entrypoint.sh", in_container=True)
    if restarting:
        del host.processes[40]
        state = {"Running": True, "Restarting": True, "Pid": 0}
        host.given[fact] = replace(host.given[fact], inspected={**host.given[fact].inspected, "State": state})
    return host


def found(host: ModelHost) -> list[str]:
    return list(map(str, daemon_containers(SITE, host.facts(), NODE1.roles).values()))


@pytest.fixture
def on(monkeypatch: pytest.MonkeyPatch) -> Callable[..., Hosts]:
    def hosts(host: ModelHost, mode: Mode = Mode.APPLY) -> Hosts:
        on_models(monkeypatch, lambda _: host)
        return Hosts.of(SITE, mode=mode)

    return hosts


# finding them


@pytest.mark.parametrize("role", CLUSTER_ROLES)
def test_each_daemon_is_found_running_and_stopped(role: Role) -> None:
    host, program = running(role), ROLES[role].unit
    assert found(host) == [f"{program} runs in the container box"]
    assert found(stop_container(host, "box")) == [f"{program} has the stopped container box"]
    assert found(host.unit(program)) == []


def test_a_container_counts_while_its_supervisor_restarts_the_daemon() -> None:
    host = without_daemon("zookeeper", image="mbabineau/zookeeper-exhibitor")
    assert found(host) == ["zookeeper has the container box, which is not stopped"]
    assert causes(host, ZooKeeperOnHost) == []
    with pytest.raises(StepFailed, match="nor starts a second one"):
        host.plan(zookeeper.service(SITE))
    assert found(without_daemon("zookeeper", ports={12181: 2181})) == []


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
    with pytest.raises(StepFailed, match=f"node1: {ROLES[role].unit} runs in the container box"):
        chapter.included(on(running(role), mode))
    other = "mesos_master" if role == "marathon" else "marathon"
    assert isinstance(chapter.included(on(running(other), mode)), chapter)


def test_preflight_stops_a_rollout_before_its_first_change() -> None:
    report = HostReport(NODE1, Output(status=0), running("marathon").facts(), {})
    finding = preflight_checks._check_tools(SITE, report)
    assert (finding.severity, finding.cause) == (Severity.PROBLEM, "in containers")
    assert "marathon runs in the container box" in finding.evidence


def test_the_step_of_zookeeper_starts_no_second_member() -> None:
    with pytest.raises(StepFailed, match="runs in the container box"):
        running("zookeeper").plan(zookeeper.service(SITE))


@pytest.mark.parametrize("role", CLUSTER_ROLES)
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
    with pytest.raises(StepFailed, match=r"may end a daemon of the cluster: .* in the container box"):
        host.plan(step)


def guarded_plan(hosts: Hosts, host: ModelHost, step: Any, *pending: str) -> object:
    guards = CallGuards(SITE, partial(rules_of, hosts))
    return host.plan(guards.guarded(NODE1, step, host.facts()), *pending)


@pytest.mark.parametrize("role", ["zookeeper", "mesos_master", "marathon"])
@pytest.mark.parametrize("command", ["/usr/bin/docker start -a box", "/usr/local/bin/docker-compose up -d"])
def test_an_own_step_does_not_restart_the_unit_of_a_container(
    on: Callable[..., Hosts], role: Role, command: str
) -> None:
    host = running(role).unit("stack", active="active", properties={"ExecStart": f"{{ argv[]={command} ; }}"})
    host.given[InspectedContainer("id-box")].inspected["Config"]["Labels"] = {"com.docker.compose.project": "stack"}
    step = Service("stack", restart_if_newer=("/etc/stack.env",))
    with pytest.raises(StepFailed, match="runs in the container box"):
        guarded_plan(on(host), host, step, "/etc/stack.env")
    host.unit("stack", active="active", properties={"ExecStart": "{ argv[]=/usr/bin/docker start -a boxer ; }"})
    assert guarded_plan(on(host), host, step, "/etc/stack.env").summary == "restart"


def test_an_own_step_does_not_replace_the_container_of_a_daemon(on: Callable[..., Hosts]) -> None:
    host = running("zookeeper", ports={2181: 2181})
    details = host.given[InspectedContainer("id-box")]
    host.given[InspectedContainer("box")] = replace(details, inspected={**details.inspected, "Image": "sha256:1"})
    host.given[InspectedImage] = ImageDetails({"Id": "sha256:2", "Config": {}})
    step = Container("box", "vendor/zookeeper:2", {2181: 2181})
    with pytest.raises(StepFailed, match="does not change the container of a daemon"):
        guarded_plan(on(host), host, step)
    assert Container("other", "nginx:1").unguarded_roles(SITE, host.facts()) == ()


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


@pytest.mark.parametrize("joins", [True, False])
@pytest.mark.parametrize("role", CLUSTER_ROLES)
def test_members_are_not_changed_beside_a_client_or_member_in_a_container(
    monkeypatch: pytest.MonkeyPatch, role: Role, joins: bool
) -> None:
    more = NODE1.model_copy(update={"name": "node2", "address": "198.51.100.12", "roles": ("zookeeper",), "myid": 2})
    larger = SITE.model_copy(update={"hosts": (NODE1, more)})
    change = Transition(SITE, larger) if joins else Transition(larger, SITE)
    on_models(monkeypatch, lambda name: running(role) if name == "node1" else running_docker())
    operation = ChangeMembers.included(replace(Hosts.of(larger, mode=Mode.APPLY), site=larger if joins else SITE))
    operation._transition = change
    with pytest.raises(StepFailed, match=f"node1: {ROLES[role].unit} runs in the container box. The runbook does not"):
        operation.slaves()


def test_a_drill_needs_daemons_that_units_control(on: Callable[..., Hosts]) -> None:
    with pytest.raises(StepFailed, match="does not freeze a daemon in a container"):
        faults.require_units(on(running("mesos_master")), ["mesos_master"])
    by_hand = running_docker().run(50, "/usr/sbin/mesos-master")
    with pytest.raises(StepFailed, match="mesos-master runs outside its unit"):
        faults.require_units(on(by_hand), ["mesos_master"])
    faults.require_units(on(by_hand.unit("mesos-master", 50)), ["mesos_master"])


def test_a_drill_is_refused_while_the_unit_of_its_daemon_is_unknown(on: Callable[..., Hosts]) -> None:
    host = running_docker().run(50, "/usr/sbin/mesos-master").unit("mesos-master", 50)
    host.given[Unit("mesos-master")] = Unknown("systemd did not answer")
    with pytest.raises(StepFailed, match="could not determine how its daemons run"):
        faults.require_units(on(host), ["mesos_master"])


@pytest.mark.parametrize(
    ("host", "cause"),
    [
        (running("marathon"), "in the container box"),
        (running_docker().run(50, *COMMANDS["marathon"]), "as process 50"),
        (without_daemon("marathon"), "box, which is not stopped"),
        (without_daemon("marathon", restarting=True), "box, which is not stopped"),
        (
            running_docker()
            .write(UNIT, "ExecStart=/usr/bin/docker run --rm mesosphere/marathon:v1\n")
            .unit("scheduler", active="activating", sub="auto-restart"),
            "scheduler.service is about to start marathon",
        ),
    ],
)
def test_znodes_are_not_restored_while_marathon_runs(on: Callable[..., Hosts], host: ModelHost, cause: str) -> None:
    outcome = MarathonZnodes(on(host), BackupSelection())._check_stopped()
    assert (outcome.holds, cause in outcome.text, "docker stop" in outcome.hint) == (False, True, True)


def test_a_restore_promises_a_block_only_where_the_unit_starts_marathon(on: Callable[..., Hosts]) -> None:
    def starters(host: ModelHost) -> tuple[list[str], list[str]]:
        part = MarathonZnodes(on(host), BackupSelection())
        return part._list_unblockable_hosts(), part._list_hosts_without_unit()

    assert starters(running_docker().unit("marathon")) == ([], [])
    assert starters(running_docker().unit("marathon", enablement="disabled")) == ([], ["node1"])
    assert starters(running_docker()) == ([], ["node1"]), "as under supervisord"
    assert starters(stop_container(running("marathon"), "box"))[0] == ["node1"]


# reading and saving


def causes(host: ModelHost, kind: type[HostDaemon] = MarathonOnHost) -> list[str]:
    cluster = ModelCluster(SITE, {"node1": host})
    return [finding.id for rule in (at_boot, is_down) for finding in cluster.found(rule(kind), "node1")]


def test_a_container_starts_at_boot_by_its_policy_or_by_a_unit() -> None:
    down = ["daemon.not-at-boot"]
    assert causes(running("marathon")) == []
    assert causes(running("marathon").unit("docker", 7, enablement="disabled")) == down
    host = running("marathon", restart="on-failure", image="own")
    assert causes(host) == down
    assert causes(host.write(UNIT, "# ExecStart=/usr/bin/docker start -a box\n")) == down
    assert causes(host.write(UNIT, "ExecStart=/usr/bin/docker run --name=box own\n")) == []
    assert causes(stop_container(running("marathon"), "box")) == ["daemon.stopped"]


@pytest.mark.parametrize(("mounts", "root"), [({"/work": "/srv/slave"}, "/srv/slave"), ({}, "/proc/40/root/work")])
def test_the_board_reads_a_sandbox_of_the_container(on: Callable[..., Hosts], mounts: dict, root: str) -> None:
    path = f"{root}/slaves/S0/frameworks/F/executors/web.1/runs/1/stdout"
    host = running("mesos_slave", mounts=mounts, environment={"MESOS_WORK_DIR": "/work"}).write(path, "")
    host.given[LogEnd(path, 4096)] = LogLines(("started",))
    hosts = on(host)
    output = read_output(hosts.site, hosts.reading("node1"), "web.1", "stdout", 4096)
    assert output is not None
    assert output.mask(()) == ["started"]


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


@pytest.mark.parametrize(
    ("host", "cause"),
    [
        (running("zookeeper"), ""),
        (stop_container(running("marathon"), "box"), ""),
        (silenced(running("zookeeper")), "Docker did not answer"),
        (stop_container(running("zookeeper"), "box"), "zoo.cfg cannot be read"),
    ],
)
def test_a_backup_without_the_settings_of_a_container_is_not_whole(
    on: Callable[..., Hosts], monkeypatch: pytest.MonkeyPatch, host: ModelHost, cause: str
) -> None:
    monkeypatch.setattr(
        ConfigurationPart, "_read_archive", lambda *_: SimpleNamespace(chunks=(), files={}, links=LinkTargets())
    )
    writer = SimpleNamespace(add=lambda *_, **facts: None, add_json=lambda *_: None, uncovered=[])
    writer.previous = lambda part: None
    summary = ConfigurationPart(on(host), BackupSelection()).save(writer)
    health = PartHealth(holds=frozenset(summary["holds"]), lacks=summary.get("lacks", {}))
    assert (health.is_whole, "containers of node1" in health.holds) == (not cause, not cause)
    assert cause in health.lacks.get("containers of node1", "")
    assert summary["hosts"] == ["node1"]


def test_a_backup_on_ubuntu_saves_the_image_and_not_a_package_of_dpkg() -> None:
    host = replace(running("marathon"), platform=HostPlatform("Ubuntu 16.04", "dpkg"))
    fact = InspectedContainer("id-box")
    host.given[fact] = replace(host.given[fact], inspected={**host.given[fact].inspected, "Image": "sha256:1"})
    host.given[InspectedImage] = None
    software = HostSoftware.read(SITE, NODE1.model_copy(update={"roles": ("marathon",)}), host.facts())
    assert (software.unsavable, software.installed, software.lacks) == ({}, frozenset(), ())
    assert [image.id for image in software.images] == ["sha256:1"]
