"""The table of versions, the hops between them, the order of an upgrade, and what preflight reports."""

import os
import tarfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from docs import versions as documentation
from runbook.cluster.judged_step import JudgedStep
from runbook.engine.change import Change, ChangePayload
from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.approval import UPGRADE
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.engine.step import FactStep
from runbook.errors import CheckFailed, HostUnreachable, StepFailed
from runbook.hosts.facts import FactAnswer, Found, Unknown
from runbook.hosts.facts.containers import RunningContainers
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.files import FileText
from runbook.hosts.facts.logs import LogLines, MatchingLines
from runbook.hosts.facts.packages import InstalledPackage
from runbook.hosts.facts.processes import Processes
from runbook.hosts.facts.system import Clock
from runbook.hosts.facts.units import Unit, UnitState
from runbook.hosts.facts.yum import OfferedPackage
from runbook.services.docker import steps as docker
from runbook.services.marathon.daemon import MarathonDaemon
from runbook.services.marathon.instances import steps as marathon
from runbook.services.marathon.questions import marathon_instances
from runbook.services.mesos import steps as mesos
from runbook.services.mesos.master import steps as master_steps
from runbook.services.mesos.slave import steps as slave_steps
from runbook.services.mysql import data_version
from runbook.services.platform.rules.versions import packages
from runbook.services.registry import steps as registry
from runbook.services.versions import review
from runbook.services.versions.inventory import EARLIER, HostVersions, Inventory
from runbook.services.versions.order import UpgradeOrder, awaiting_mesos, pending, review_route, upgrades_daemons
from runbook.services.versions.review import VersionSurvey
from runbook.services.versions.routes import Hop, lost_storage, registry_notes, route
from runbook.services.versions.steps import keep_setup
from runbook.services.versions.table import SUPPORTED, Component, Proof, unsupported
from runbook.services.zookeeper.install import Installation
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import Role, Site
from runbook.steps import Package
from runbook.views.findings import Severity
from tests.support.hosts.local import PRESENT, LocalHost, write_program
from tests.support.logged_ids import logged_ids
from tests.support.models.cluster import ModelCluster
from tests.support.models.containers import with_containers
from tests.support.models.host import STARTED, ModelHost, on_models
from tests.support.recorded.docker import answer
from tests.support.samples.registry_site import site as registry_site

ZOOKEEPER, MESOS, MARATHON, DOCKER, REGISTRY, MYSQL, MARIADB = Component
RESTART = Change("restart", actions=("restart",))


def site(mesos: str = "0.28.0-1", marathon: str = "1.1.1-1", more: str = "", slave: str = "{}") -> Site:
    """Three masters with Marathon, and the slave node4."""
    masters = "".join(
        f"- {{name: node{n}, address: 192.0.2.{n}, roles: [zookeeper, mesos_master, marathon]}}\n" for n in (1, 2, 3)
    )
    return Site.parse(
        f"name: t\nhosts:\n{masters}- {{name: node4, address: 192.0.2.4, roles: [mesos_slave, docker]}}\n"
        f"mesos: {{version: {mesos}, slave: {slave}}}\nmarathon: {{version: {marathon}}}\n"
        f"artifacts: {{marathon: {{file: m.rpm, sha256: '{'0' * 64}'}}}}\n{more}",
        Path("t.yml"),
    )


BROKEN_RPM = Unknown("error: cannot open Packages database in /var/lib/rpm")
BEFORE, AFTER = int(STARTED) - 100, int(STARTED) + 100


def host(mesos: str, *, runs: str | None = None, marathon: str = "1.1.1-1") -> ModelHost:
    """A host whose three daemons run. `runs`: the package of Mesos came later; they run this. `?`: rpm is broken."""
    model = ModelHost().install("mesos", mesos, BEFORE if runs is None else AFTER).install("marathon", marathon, BEFORE)
    for pid, unit in enumerate(("mesos-master", "mesos-slave", "marathon"), start=11):
        model.unit(unit, pid).run(pid, unit, "--work_dir=/data")
        if runs:
            model.write(f"/proc/{pid}/maps", f"7f00-7f01 r-xp 0 fd:00 9 /usr/lib/libmesos-{runs}.so (deleted)\n")
    if mesos == "?":
        model.given[InstalledPackage] = BROKEN_RPM
    return model


def old() -> ModelHost:
    return host("0.28.0-1")


def having(package: str, version: str) -> ModelHost:
    """A host with nothing but this package, if there is a version."""
    return ModelHost().install(package, version) if version else ModelHost()


def on_cgroup_v2(model: ModelHost) -> ModelHost:
    return model.write("/sys/fs/cgroup/cgroup.controllers", "")


Cluster = Callable[..., None]


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    """Set the answers of node1 to node4. None: the host cannot be reached."""

    def set_answers(*models: ModelHost | None) -> None:
        down = Unknown("no route", HostUnreachable("no route"))
        on_models(monkeypatch, lambda name: models[int(name.removeprefix("node")) - 1] or down)

    return set_answers


def planned(step: FactStep, model: ModelHost) -> Change:
    change = model.plan(step)
    assert change is not None
    return change


# the table and the hops


def test_the_page_prints_the_table() -> None:
    assert documentation.PAGE.read_text(encoding="utf-8") == documentation.page(), "run python -m docs.reference"


def test_a_run_or_a_recording_names_its_release() -> None:
    assert [row for row in SUPPORTED if row.proof is not Proof.READ and not row.basis] == []


@pytest.mark.parametrize(
    ("component", "version", "supported"),
    [
        (MESOS, "0.28.0-2.0.16.centos701406", True),
        (MESOS, "1.11.0-2.0.1.el7", True),
        (MESOS, "1.11.0-0.7.1.el9", False),
        (MESOS, "0.27.2", False),
        (MESOS, "1.12.0", False),
        (MARATHON, "1.2.0", False),
        (MARATHON, "1.10.26", True),
        (DOCKER, "1.9.1", False),
        (DOCKER, "17.03.0.ce-1.el7.centos", True),
        (DOCKER, "3:25.0.5-1.el7", True),
        (ZOOKEEPER, "3.4.6-169--1", True),
        (MYSQL, "5.6.51", False),
        (REGISTRY, "3.1.1", True),
        (REGISTRY, "stable", False),
    ],
)
def test_supported_versions(component: Component, version: str, supported: bool) -> None:
    assert (unsupported(component, version) is None) is supported


@pytest.mark.parametrize(
    ("component", "current", "desired", "cause"),
    [
        (MESOS, "0.28.0", "1.0.4", None),
        (MESOS, "1.0.4", "1.11.0", None),
        (MESOS, "1.4.3", "1.4.1", None),
        (MESOS, "0.28.0", "1.1.0", "skips 1.0"),
        (MESOS, "1.10.0", "1.9.0", "downgrade"),
        (MESOS, "0.27.2", "0.28.0", "procedure"),
        (MESOS, "snapshot", "1.0.4", "not a version"),
        (MARATHON, "1.1.1", "1.1.7", None),
        (MARATHON, "1.1.1-2", "1.1.1-1", None),
        (MARATHON, "1.1.7", "1.1.1", "downgrade"),
        (MARATHON, "1.1.1", "1.3.14", "procedure"),
        (MARATHON, "1.3.14", "1.5.15", "skips 1.4"),
        (MARATHON, "1.4.13", "1.7.0", "procedure"),
        (MARATHON, "1.5.15", "1.8.0", "skips 1.6"),
        (ZOOKEEPER, "3.4.6", "3.8.4", "procedure"),
        (ZOOKEEPER, "3.8.4", "3.5.10", "downgrade"),
        (DOCKER, "26.1.4", "25.0.5", None),
        (MYSQL, "5.7.13", "5.7", None),
        (MYSQL, "5.7.13", "8.0.36", "procedure"),
        (MYSQL, "5.7.13", "8.4.2", "skips 8.0"),
        (MYSQL, "8.4.2", "8.0.36", "downgrade"),
    ],
)
def test_hops(component: Component, current: str, desired: str, cause: str | None) -> None:
    refusal = Hop(component, current, desired).refusal
    assert refusal is None if cause is None else refusal is not None and cause in refusal.cause


@pytest.mark.parametrize(
    ("desired", "driver", "refused"),
    [("25.0.5", "devicemapper", True), ("25.0.5", "overlay2", False), ("25.0.5", "", True), ("20.10.24", "", False)],
)
def test_docker_must_keep_its_storage_driver(desired: str, driver: str, refused: bool) -> None:
    assert (lost_storage(Hop(DOCKER, "19.03.15", desired), driver) is not None) is refused


@pytest.mark.parametrize("driver", ["overlay", "aufs"])
def test_docker_23_needs_a_deprecated_driver_in_its_settings(driver: str) -> None:
    hop = Hop(DOCKER, "20.10.24", "23.0.6")
    assert "unless that is configured" in lost_storage(hop, driver).cause
    assert lost_storage(hop, driver, is_set=True) is None
    assert lost_storage(Hop(DOCKER, "20.10.24", "24.0.9"), driver, is_set=True) is not None


def test_the_route_crosses_components(cluster: Cluster) -> None:
    cluster(*[host("0.28.0-1")] * 4)
    assert list(route(pending(Inventory.ask(Hosts.of(site("1.11.0-2.0.1", "1.8.2-1")))))) == [
        "Mesos 0.28.0-1 -> 1.0 (chapter 2, then 3, then 4)",
        "Mesos 1.0 -> 1.11.0-2.0.1 (chapter 2, then 3, then 4)",
        "Marathon 1.1.1-1 -> 1.4 (by hand)",
        "Marathon 1.4 -> 1.6 (by hand)",
        "Marathon 1.6 -> 1.8.2-1 (by hand)",
    ]


# reading hosts


def read_here(directory: Path, shell: str, rpm: str, units: dict[Unit, UnitState]) -> HostVersions:
    """Read the processes of this machine, with a program in the place of rpm, and with these units."""
    local = LocalHost(shell, directory)
    write_program(directory / "bin", "rpm", rpm)
    local.environment["PATH"] = f"{directory}/bin:{os.environ['PATH']}"
    facts = local.facts()
    real = dict.fromkeys((InstalledPackage, Processes, Clock, FileText), lambda fact: known(facts[fact]))
    return HostVersions.read(site(), ModelHost(given=real | units).facts())


def known(answer: FactAnswer) -> object:
    if isinstance(answer, Found):
        return answer.value
    return answer if isinstance(answer, Unknown) else None


@pytest.mark.parametrize("shell", PRESENT)
@pytest.mark.parametrize(
    ("rpm", "installed", "running"),
    [
        ("echo 'mesos 1.0.4-2 1'", "1.0.4-2", "1.0.4-2"),
        ("echo 'mesos 1.0.4-2 99999999999'", "1.0.4-2", EARLIER),
        ("echo 'package mesos is not installed'; exit 1", None, None),
        ("echo 'error: rpmdb open failed' >&2; echo 'package mesos is not installed'; exit 1", "?", "?"),
        ("exit 127", "?", "?"),
    ],
)
@pytest.mark.slow
def test_the_question_reads_packages_and_processes(
    tmp_path: Path, shell: str, rpm: str, installed: str | None, running: str | None
) -> None:
    shown = Unit("mesos-master")
    versions = read_here(tmp_path, shell, rpm, {shown: UnitState("loaded", "active", main_pid=os.getpid())})
    assert (versions.installed.get(MESOS), versions.running.get("mesos_master")) == (installed, running)
    assert "mesos_slave" not in versions.running


def test_an_outdated_daemon_runs_the_version_of_its_library() -> None:
    versions = HostVersions.read(site(), host("1.0.4-1", runs="0.28.0").facts())
    assert (versions.in_effect("mesos_master"), versions.in_effect("marathon")) == ("0.28.0", "1.1.1-1")
    assert versions.outdated == {"mesos_master", "mesos_slave", "marathon"}


# the steps that install


def test_the_package_of_mesos_is_gated_or_refused() -> None:
    *_, package = mesos.install(site("1.0.4-1"))
    assert planned(package, ModelHost()).gate is None
    assert package.preconditions("node1", planned(package, ModelHost())) == ()
    change = planned(package, having("mesos", "0.28.0-1"))
    assert change.gate == UPGRADE
    assert "registry_strict" in change.consequence
    assert "cannot undo" in change.consequence
    with pytest.raises(StepFailed, match="downgrade"):
        having("mesos", "1.4.3-1").plan(package)
    with pytest.raises(StepFailed, match="not supported"):
        ModelHost().plan(mesos.install(site("0.27.2-1"))[-1])


def test_no_slave_is_installed_on_cgroup_v2() -> None:
    def plan(described: Site, role: Role) -> Change:
        return planned(mesos.install(described, UpgradeOrder(described, role))[-1], on_cgroup_v2(ModelHost()))

    with pytest.raises(StepFailed, match="cgroup v2"):
        plan(site(), "mesos_slave")
    assert plan(site(), "mesos_master") == plan(site(slave="{allow_cgroup_v2: true}"), "mesos_slave")


def test_the_package_of_marathon_needs_its_mesos() -> None:
    with pytest.raises(StepFailed, match=r"needs Mesos 1\.5"):
        ModelHost().plan(marathon.install(site(marathon="1.8.2-1")))
    assert planned(marathon.install(site(marathon="1.1.7-1")), having("marathon", "1.1.1-1")).gate == UPGRADE


@pytest.mark.parametrize(("contained", "status"), [("1.1.7-1", 0), ("1.8.2-1", 1)])
def test_a_file_with_another_version_is_not_installed(tmp_path: Path, contained: str, status: int) -> None:
    step = marathon.install(site(marathon="1.1.7-1"))
    rpm = f"case $1 in (-qp) echo {contained};; (*) echo installs;; esac"
    output = answer(tmp_path, PRESENT[0], step.script(Change("", actions=("replace",))), rpm=rpm)
    assert (output.status, "installs" in output.stdout) == (status, status == 0)


def offered(version: str) -> ModelHost:
    return ModelHost(given={RunningContainers: None}).offer("docker-engine", version)


def test_the_newest_docker_is_judged_and_then_installed_by_its_version() -> None:
    step = docker.install(site())
    assert "docker-engine-25.0.5-1.el7" in step.script(planned(step, offered("25.0.5-1.el7")))
    with pytest.raises(StepFailed, match="ContainerConfig"):
        offered("26.1.4-1.el7").plan(step)
    with pytest.raises(StepFailed, match=r"could not determine the newest.*No matching"):
        ModelHost(given={RunningContainers: None}).plan(step)
    assert offered("26.1.4-1.el7").plan(docker.install(site(slave="{containerizers: mesos}")))
    assert offered("26.1.4-1.el7").plan(docker.install(site(), site().hosts[0]))


# the order


def may_replace(described: Site, name: str) -> CheckOutcome:
    *_, package = mesos.install(described)
    (precondition,) = package.preconditions(name, Change("", gate=UPGRADE))
    return precondition.probe()


def may_start(described: Site, name: str) -> CheckOutcome:
    (member,) = (member for member in described.hosts if member.name == name)
    is_slave = "mesos_slave" in member.roles
    step = slave_steps.slave_service(described, member) if is_slave else master_steps.master_service(described)
    return step.preconditions(name, RESTART)[0].probe()


OLD, NEW, AWAITING = host("0.28.0-1"), host("1.0.4-1"), host("1.0.4-1", runs="0.28.0")


@pytest.mark.parametrize(
    ("third_master", "allowed"),
    [
        (NEW, True),
        (OLD, False),
        (AWAITING, False),
        (host("1.0.4-1", runs=""), False),
        (host("?"), False),
        (None, False),
    ],
)
def test_slaves_wait_until_every_master_runs_the_new_version(
    cluster: Cluster, third_master: ModelHost | None, allowed: bool
) -> None:
    cluster(NEW, NEW, third_master, OLD)
    assert may_replace(site("1.0.4-1"), "node4").holds is allowed
    cluster(NEW, NEW, third_master, AWAITING)
    assert may_start(site("1.0.4-1"), "node4").holds is allowed


def test_masters_continue_an_interrupted_upgrade(cluster: Cluster) -> None:
    cluster(NEW, AWAITING, OLD, OLD)
    described = site("1.0.4-1")
    assert may_start(described, "node2").holds
    assert may_replace(described, "node3").holds
    assert may_start(described, "node4").holds, "the old slave may restart as it is"


@pytest.mark.parametrize("slave", [OLD, AWAITING, host("1.0.4-1", runs=""), None])
def test_the_next_hop_waits_for_the_last_slave(cluster: Cluster, slave: ModelHost | None) -> None:
    cluster(NEW, NEW, NEW, slave)
    outcome = may_replace(site("1.4.3-1"), "node1")
    assert (outcome.holds, outcome.text.partition(":")[0]) == (False, "node4")


def test_a_package_installed_by_hand_does_not_skip_a_hop(cluster: Cluster) -> None:
    cluster(*[host("1.4.3-1", runs="0.28.0")] * 4)
    assert "skips 1.0" in may_start(site("1.4.3-1"), "node1").text


def test_an_upgrade_does_not_change_the_directory_of_flags(cluster: Cluster) -> None:
    cluster(*[NEW] * 4)
    assert may_replace(site("1.11.0-2.0.1.el7"), "node1").holds
    assert "reads /etc/mesos-agent" in may_replace(site("1.11.0-1.el7"), "node1").text


def test_the_parameters_do_not_define_the_packaging_of_what_is_installed(cluster: Cluster) -> None:
    start = "{ path=/usr/bin/mesos-init-wrapper ; argv[]=/usr/bin/mesos-init-wrapper slave ; }"
    cluster(*[host("1.0.4-1").unit("mesos-slave", 12, properties={"ExecStart": start})] * 4)
    assert "reads /etc/mesos-agent" in may_replace(site("1.11.0-1.el7, packaging: apache"), "node1").text


@pytest.mark.parametrize("shell", PRESENT)
@pytest.mark.parametrize("status", [0, 1])
def test_an_upgrade_leaves_a_disabled_unit_disabled(tmp_path: Path, shell: str, status: int) -> None:
    *_, package = mesos.install(site("1.0.4-1"))
    systemctl = 'case "$*" in (is-*master) echo disabled; exit 1;; (is-*) echo enabled;; (*) echo "$*" >&3;; esac'
    script = "exec 3>&1\n" + package.script(planned(package, having("mesos", "0.28.0-1")))
    output = answer(tmp_path, shell, script, yum=f"echo yum; exit {status}", rpm="echo 1.0.4-1", systemctl=systemctl)
    assert (output.status, output.stdout) == (status, "yum\ndisable mesos-master\n")


@pytest.mark.parametrize("shell", PRESENT)
@pytest.mark.parametrize("is_own_step", [False, True])
@pytest.mark.parametrize(("installed", "added"), [("0.28.0-1", set()), ("", {"work_dir", "port.rpmnew"})])
def test_only_a_first_installation_brings_the_settings_of_the_package(
    tmp_path: Path, shell: str, is_own_step: bool, installed: str, added: set[str]
) -> None:
    flags = tmp_path / "mesos-slave"
    flags.mkdir()
    (flags / "port").touch()
    *_, step = mesos.install(site("1.0.4-1"))
    if is_own_step:
        step = JudgedStep(Package("mesos", "1.0.4-1"), step, keep_setup("mesos"))
    script = step.script(planned(step, having("mesos", installed))).replace("/etc/", f"{tmp_path}/")
    yum = f"cd {flags}; touch work_dir port.rpmnew port.rpmsave foreign"
    rpm = f'case "$*" in (*_dir | *port) ;; (-qf*) exit 1;; ("-q mesos") [ "{installed}" ];; (*) echo 1.0.4-1;; esac'
    assert answer(tmp_path, shell, script, yum=yum, rpm=rpm, systemctl="echo enabled").status == 0
    assert {file.name for file in flags.iterdir()} == {"port", "port.rpmsave", "foreign", *added}


@pytest.mark.parametrize(
    ("flags", "variables", "target", "allowed"),
    [
        ([], {}, "1.0.4-1", False),
        ([], {}, "0.28.2-1", True),
        (["--work_dir=/tmp/mesos"], {}, "1.0.4-1", True),
        ([], {"MESOS_WORK_DIR": "/data"}, "1.0.4-1", True),
    ],
)
@pytest.mark.parametrize("has_wrapper", [False, True])
def test_no_master_is_upgraded_while_a_slave_lacks_the_work_dir_that_it_will_need(
    cluster, flags, variables, target, allowed, has_wrapper
) -> None:
    slave = old().run(20, "/usr/sbin/mesos-slave", *flags, environment=variables)
    slave.write("/proc/20/maps", "7f00-7f01 r-xp 0 fd:00 9 /usr/lib/libmesos-0.28.0.so\n")
    slave.run(12, "/bin/bash", "/usr/bin/mesos-init-wrapper").unit("mesos-slave", 12 if has_wrapper else 20)
    cluster(OLD, OLD, OLD, slave)
    outcome = may_replace(site(target), "node1")
    assert (outcome.holds, "node4: its slave uses the default work_dir" in outcome.text) == (allowed, not allowed)


def test_no_slave_starts_on_cgroup_v2(cluster: Cluster) -> None:
    cluster(OLD, OLD, OLD, on_cgroup_v2(having("mesos", "0.28.0-1")))
    assert "cgroup v2" in may_start(site(), "node4").text
    assert may_start(site(slave="{allow_cgroup_v2: true}"), "node4").holds


def with_keys(described: Site, name: str, **keys: object) -> Site:
    hosts = (member.model_copy(update=keys) if member.name == name else member for member in described.hosts)
    return described.model_copy(update={"hosts": tuple(hosts)})


@pytest.mark.parametrize("name", ["node2", "node4"])
def test_a_host_with_its_own_version_needs_no_upgrade_and_blocks_no_restart(cluster: Cluster, name: str) -> None:
    mixed = with_keys(site(), name, overrides={"mesos.version": "1.0.4-1"})
    cluster(*(NEW if member.name == name else OLD for member in mixed.hosts))
    hosts = Hosts.of(mixed)
    assert (pending(Inventory.ask(hosts)), awaiting_mesos(hosts)) == ({}, set())
    assert not upgrades_daemons(review_route(hosts, "mesos_master"), "mesos_master")
    assert all(may_start(mixed, member.name).holds for member in mixed.hosts)


def test_an_override_does_not_bypass_the_order_of_an_upgrade(cluster: Cluster) -> None:
    cluster(OLD, OLD, OLD, OLD)
    early = with_keys(site(), "node4", overrides={"mesos.version": "1.0.4-1"})
    assert "must run Mesos 1.0.4-1 first" in may_replace(early, "node4").text
    cluster(NEW, NEW, NEW, OLD)
    behind = with_keys(site("1.1.3-1"), "node4", overrides={"mesos.version": "0.28.0-1"})
    assert may_replace(behind, "node1").text.startswith("node4: ")


def test_no_upgrade_passes_a_read_only_host_of_unknown_version(cluster: Cluster) -> None:
    cluster(NEW, NEW, ModelHost(), OLD)
    assert "read-only" in may_replace(with_keys(site("1.0.4-1"), "node3", read_only=True), "node4").text


def test_preflight_accepts_cgroup_v2_where_the_slave_runs() -> None:
    described = site(more="docker: {version: 1.11.1-1}")

    def is_refused(model: ModelHost) -> bool:
        slave = described.host("node4")
        survey = VersionSurvey.read(described, slave, on_cgroup_v2(model).install("docker-engine", "1.11.1-1").facts())
        return any("cgroup v2" in finding.evidence for finding in review.review(described, slave, survey, {}))

    assert is_refused(having("mesos", "0.28.0-1"))
    assert not is_refused(old())


def test_a_host_that_is_down_does_not_block_an_ordinary_restart(cluster: Cluster) -> None:
    cluster(OLD, OLD, None, OLD)
    assert may_start(site(), "node1").holds
    assert may_start(site(), "node4").holds


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.APPLY])
def test_a_broken_rpm_database_stops_a_chapter_before_its_steps(cluster: Cluster, mode: Mode) -> None:
    cluster(host("?"), OLD, OLD, OLD)
    with pytest.raises(CheckFailed, match="node1: the package manager cannot read the version of Mesos"):
        review_route(Hosts.of(site(), mode=mode), "mesos_master")


def test_a_broken_rpm_database_is_neither_a_missing_package_nor_a_kept_version(cluster: Cluster) -> None:
    cluster(host("?"), OLD, OLD, OLD)
    outcome = may_start(site(), "node1")
    assert (outcome.holds, outcome.hint) == (
        False,
        "repair the database of packages there: rpm --rebuilddb, or dpkg --audit",
    )
    for step in (mesos.install(site())[-1], marathon.install(site()), docker.install(site())):
        with pytest.raises(StepFailed, match="rpm"):
            host("?").plan(step)


def test_cluster_check_reports_versions_that_are_unknown() -> None:
    hosts = {"node1": host("?"), "node2": replace(OLD, given={Unit: Unknown("systemd hangs")}), "node4": OLD}
    model = ModelCluster(site(), hosts)
    mesos, marathon = model.found(packages, "node1")
    assert (mesos.id, marathon.id) == ("version.unknown", "version.unknown")
    assert ("Mesos" in mesos.evidence, "Marathon" in marathon.evidence) == (True, True)
    with pytest.raises(StepFailed, match="systemd hangs"):
        model.found(packages, "node2")
    assert model.found(packages, "node4") == []


@pytest.mark.parametrize(("slave", "allowed"), [(NEW, True), (AWAITING, False)])
def test_marathon_loads_the_new_library_last(cluster: Cluster, slave: ModelHost, allowed: bool) -> None:
    replaced = host("1.0.4-1").write("/proc/13/maps", "/usr/lib/libmesos-0.28.0.so (deleted)\n")
    cluster(replaced, replaced, replaced, slave)
    described = site("1.0.4-1")
    precondition, *_ = marathon.service(described, described.hosts[0]).preconditions("node1", RESTART)
    assert precondition.probe().holds is allowed


@pytest.mark.parametrize("mode", [Mode.PLAN, Mode.APPLY])
def test_a_new_host_does_not_join_with_a_version_that_the_others_cannot_reach(cluster: Cluster, mode: Mode) -> None:
    cluster(OLD, OLD, OLD, ModelHost())
    with pytest.raises(CheckFailed, match=r"node1: .* skips 1\.0"):
        review_route(Hosts.of(site("1.4.3-1"), mode=mode), "mesos_slave")
    hosts = Hosts.of(site("1.0.4-1"), mode=Mode.APPLY)
    assert upgrades_daemons(review_route(hosts, "mesos_master"), "mesos_master")
    assert not upgrades_daemons(review_route(hosts, "mesos_slave"), "mesos_slave")


@pytest.mark.parametrize(
    ("name", "others", "allowed"),
    [
        ("node1", OLD, False),
        ("node1", host("0.28.0-1", marathon="1.1.7-1"), True),
        ("node1", old().install("marathon", "1.1.7-1", AFTER), False),  # installed, but not restarted
        ("node2", OLD, True),
    ],
)
def test_the_leader_of_marathon_is_upgraded_last(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, name: str, others: ModelHost, allowed: bool
) -> None:
    cluster(OLD, *[others] * 3)
    monkeypatch.setattr(
        marathon_instances, "ask", lambda *_, **__: SimpleNamespace(may_lead="node1".__eq__, leader="node1")
    )
    daemon = MarathonDaemon(Hosts.of(site(marathon="1.1.7-1"), "marathon", mode=Mode.APPLY))
    preconditions = daemon._build_package_step(site().hosts[0]).preconditions(name, Change("", gate=UPGRADE))
    assert [precondition.probe().holds for precondition in preconditions] == [True, allowed]


# runbook check, and cluster_check


def with_docker(model: ModelHost, version: str = "26.1.4-1.el7") -> ModelHost:
    model.given[DockerInfo] = Unknown("Cannot connect to the Docker daemon")
    return model.install("docker-engine", version)


def with_jar(version: str, model: ModelHost | None = None) -> ModelHost:
    return (model or ModelHost()).write(f"{site().zookeeper.home}/zookeeper-{version}.jar", "")


@pytest.mark.parametrize(
    ("described", "position", "model", "severity", "evidence"),
    [
        (site(), 3, with_docker(old(), "1.11.1-1"), None, ""),
        (site(), 3, with_docker(old()), Severity.PROBLEM, "ContainerConfig"),
        (site(), 3, old().offer("docker-engine", "26.1.4-1.el7"), Severity.PROBLEM, "ContainerConfig"),
        (site(), 3, replace(OLD, given={OfferedPackage: Unknown("hung")}), Severity.PROBLEM, "yum list: hung"),
        (site(), 3, OLD, Severity.PROBLEM, "could not determine the newest"),
        (site(more="docker: {version: 26.1.4-1}"), 3, ModelHost(), Severity.PROBLEM, "ContainerConfig"),
        (site(more="docker: {version: 25.0.5-1}"), 3, with_docker(old()), Severity.WARNING, "route: Docker 26.1.4"),
        (site(), 3, on_cgroup_v2(offered("1.11.1-1")), Severity.PROBLEM, "cgroup v2"),
        (site(), 0, on_cgroup_v2(ModelHost()), None, ""),
        (site(), 0, replace(OLD, given={InstalledPackage("mesos"): BROKEN_RPM}), Severity.PROBLEM, "cannot read"),
        (site("1.0.4-1"), 0, OLD, Severity.WARNING, "route: Mesos 0.28.0-1 -> 1.0.4-1"),
        (site("1.4.3-1"), 0, OLD, Severity.PROBLEM, "route: Mesos 0.28.0-1 -> 1.0 "),
        (site(marathon="1.4.13-1"), 0, ModelHost(), Severity.PROBLEM, "needs Mesos 1.1"),
        (site(), 0, with_jar("3.3.6"), Severity.PROBLEM, "ZooKeeper 3.3.6 is not supported"),
        (site(more="zookeeper: {version: 3.4.6-169--1}"), 0, with_jar("3.4.6.2.4.0.0-169"), None, ""),
        (site(more="zookeeper: {version: 3.4.6}"), 0, with_jar("3.8.4"), Severity.WARNING, "expected"),
    ],
)
def test_preflight_judges_pinned_installed_and_newest_versions(
    described: Site, position: int, model: ModelHost, severity: Severity | None, evidence: str
) -> None:
    member = described.hosts[position]
    survey = VersionSurvey.read(described, member, model.facts())
    hops = pending(Inventory(described, {member.name: survey.versions}))
    findings = review.review(described, member, survey, hops)
    findings = [finding for finding in findings if not finding.cause.startswith("proof of")]
    expected = [] if severity is None else [(severity, True)]
    assert [(finding.severity, evidence in finding.evidence) for finding in findings] == expected


@pytest.mark.parametrize(
    ("described", "position", "model", "named"),
    [
        (site(), 0, with_jar("3.4.6", old()), []),
        (site(), 0, with_jar("3.6.3"), ["ZooKeeper 3.6.3"]),
        (site("1.4.3-1", marathon="1.4.13-1"), 0, ModelHost(), ["Mesos 1.4.3", "Marathon 1.4.13"]),
        (site("1.4.3-1"), 0, host("1.3.0-1"), ["Mesos 1.3.0", "Mesos 1.4.3"]),
        (site(), 3, old().offer("docker-engine", "24.0.9-1.el7"), ["Docker 24.0.9"]),
        (site(), 3, with_docker(old()), []),  # it is refused instead
    ],
)
def test_preflight_warns_of_versions_that_never_ran(
    described: Site, position: int, model: ModelHost, named: list
) -> None:
    member = described.hosts[position]
    findings = review.review(described, member, VersionSurvey.read(described, member, model.facts()), {})
    warnings = [finding.evidence for finding in findings if finding.severity is Severity.WARNING]
    assert {text.partition(" was never run")[0] for text in warnings if "only its source" in text} == set(named)


def test_an_archive_of_an_unsupported_zookeeper_is_not_installed(tmp_path: Path) -> None:
    with tarfile.open(tmp_path / "zk.tgz", "w:gz") as archive:
        archive.addfile(tarfile.TarInfo("zookeeper/zookeeper-3.3.6.jar"))
    text = "name: t\nhosts: [{name: a, address: 192.0.2.1, roles: [zookeeper]}]\nzookeeper: {allow_even: true}\n"
    described = Site.parse(
        f"{text}artifacts: {{zookeeper: {{file: zk.tgz, sha256: '{'0' * 64}'}}}}", tmp_path / "t.yml"
    )
    with pytest.raises(StepFailed, match=r"3\.3\.6 is not supported"):
        ModelHost().write("/usr/bin/java", "", mode=0o755).plan(Installation(described))


@pytest.mark.parametrize(("serving", "allowed"), [(None, True), ("3.8.0-5a02a05", True), ("3.4.6-169--1", False)])
def test_an_archive_does_not_bring_another_version_into_an_ensemble(
    monkeypatch: pytest.MonkeyPatch, serving: str | None, allowed: bool
) -> None:
    member = SimpleNamespace(host="node1", stats=serving and SimpleNamespace(version=serving))
    monkeypatch.setattr(zookeeper_ensemble, "ask", lambda _: SimpleNamespace(members=[member]))
    (precondition,) = Installation(site()).preconditions("node2", Change("", payload=ChangePayload(observed="3.8.4")))
    assert precondition.probe().holds is allowed


def test_cluster_check_reports_unfit_versions_and_awaited_restarts() -> None:
    hosts = {"node1": NEW, "node2": AWAITING, "node4": with_docker(host("1.0.4-1"))}
    model = ModelCluster(site("1.0.4-1"), hosts)
    findings = [finding for name in hosts for finding in model.found(packages, name)]
    assert [(finding.subject, finding.id) for finding in findings] == [
        ("node2", "version.restart-pending"),
        ("node4", "version.unfit"),
    ]
    assert "Docker" in findings[1].evidence


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("Unable to create image: Unable to find 'ContainerConfig.Entrypoint'", "app.docker-too-new"),
        (
            "Failed to initialize systemd: Failed to locate systemd cgroups hierarchy: does not exist",
            "mesos.no-cgroup-v1",
        ),
        (
            "Failed to create docker: Failed to find a mounted cgroups hierarchy for the 'cpu' subsystem",
            "mesos.no-cgroup-v1",
        ),
    ],
)
def test_logs_reveal_unfit_versions(line: str, name: str) -> None:
    assert logged_ids([line]) == [name]


# images over data


@pytest.mark.parametrize("shell", PRESENT)
@pytest.mark.parametrize(
    ("files", "release"),
    [
        ({"ib_logfile0": "MySQL 5.7.13"}, (MYSQL, "5.7.13")),
        ({"ib_logfile0": "MariaDB 10.11.6"}, (MARIADB, "10.11.6")),
        ({"#innodb_redo/#ib_redo9": "MySQL 8.0.36", "mysql_upgrade_history": '"version":"8.4.2"'}, (MYSQL, "8.4.2")),
        ({"ib_logfile0": "ibbackup 160101 10:00:00"}, None),
    ],
)
def test_the_data_of_mysql_names_its_version(
    tmp_path: Path, shell: str, files: dict[str, str], release: data_version.Release | None
) -> None:
    (tmp_path / "#innodb_redo").mkdir()
    for name, text in files.items():
        (tmp_path / name).write_bytes(bytes(16) + text.encode().ljust(496, b"\0"))
    assert data_version.of_data(LocalHost(shell, tmp_path).facts(), str(tmp_path)) == release
    assert data_version.of_environment({"MYSQL_VERSION": "8.4.3-1.el9"}) == (MYSQL, "8.4.3")


@pytest.mark.parametrize(
    ("tag", "image", "cause"),
    [
        ("mysql:8", (MYSQL, "8.0.40"), None),
        ("mysql:8", (MYSQL, "8.4.2"), "procedure"),
        ("team/db:2024.1", None, "cannot be read"),
        ("mariadb:10.11", None, "but mariadb:10.11 is MariaDB"),
    ],
)
def test_an_image_over_the_data_of_mysql(tag: str, image: data_version.Release | None, cause: str | None) -> None:
    refusal = data_version.refusal(tag, image, (MYSQL, "8.0.36"), has_data=True)
    assert refusal is None if cause is None else refusal is not None and cause in refusal.cause


def test_the_registry_is_not_downgraded_over_oci_manifests() -> None:
    assert registry_notes("registry:2.8.2", "registry:3.0.0") == [
        "from 3.0 on, stored manifests of schema 1 cannot be read"
    ]
    assert registry_notes("registry:latest", "registry:2.8.2") == []
    with pytest.raises(StepFailed, match="cannot tell"):
        registry_notes("registry:2", "registry:2.3.0")
    running = {"Id": "1", "Name": "/registry", "Image": "sha256:2", "State": {"Running": True}}
    running["HostConfig"] = {"RestartPolicy": {"Name": "always"}}
    running["Config"] = {"Image": "registry:2.8.2"}
    state = with_containers(running, images={"sha256:1": {}}, tagged="sha256:1").facts()
    with pytest.raises(StepFailed, match="downgrade"):
        registry.container(registry_site()).plan_on(state, frozenset())


@pytest.mark.parametrize(("mode", "restarted"), [(Mode.PLAN, ["node1"]), (Mode.APPLY, []), (Mode.VERIFY, [])])
def test_a_plan_foresees_that_marathon_restarts_for_the_new_library(
    cluster: Cluster, mode: Mode, restarted: list[str]
) -> None:
    cluster(OLD, NEW, NEW, NEW)
    described = site("1.0.4-1")
    with Hosts.of(described, mode=mode) as hosts:
        assert sorted(awaiting_mesos(hosts)) == restarted
    running = (
        ModelHost(given={MatchingLines: LogLines(())})
        .unit("marathon", 7)
        .run(7, "java", "mesosphere.marathon.Main")
        .facts()
    )
    service = replace(marathon.service(described, described.hosts[0]), awaits_mesos=bool(restarted))
    assert ("configuration" in service.compare_on(running, frozenset())) == bool(restarted)
