"""Hosts with dpkg or without systemd, and daemons that no package brought."""

from dataclasses import replace
from pathlib import Path

import pytest

from runbook.engine.guarding import daemon_support
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.errors import ApplyFailed, StepFailed
from runbook.hosts.facts import FactUnknown, Found, Missing, Unknown
from runbook.hosts.facts.containers import RunningContainers
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.logs import LogLines, MatchingLines
from runbook.hosts.facts.packages import InstalledPackage
from runbook.hosts.facts.system import HostPlatform, ProgramPath
from runbook.hosts.facts.units import ManagerEnvironment, Unit
from runbook.operations.backup.software.coverage import lacking
from runbook.operations.backup.software.inventory import HostSoftware
from runbook.services.common.daemon.steps import BlockUnitStart
from runbook.services.common.sections import require_systemd
from runbook.services.common.versions import version_numbers, without_distribution
from runbook.services.marathon.instances.stalls import EVENTS, is_stalled
from runbook.services.platform.rules.versions import packages
from runbook.services.versions.docker_package import installed_docker
from runbook.services.versions.order import UpgradeOrder
from runbook.services.versions.review import require_installable
from runbook.services.versions.steps import MesosPackage
from runbook.site import Site
from runbook.steps import File, Package, Service
from tests.support.models.cluster import ModelCluster
from tests.support.models.given_facts import printing
from tests.support.models.host import ModelHost, on_models

DEBIAN = HostPlatform("Debian GNU/Linux 8 (jessie)", "dpkg")
UBUNTU = HostPlatform("Ubuntu 14.04.4 LTS", "dpkg", has_systemd=False)
SLACKWARE = HostPlatform("Slackware 14.2", "")


@pytest.fixture(scope="module")
def site() -> Site:
    return Site.load(Path(__file__).parents[3] / "parameters" / "production.yml")


def mesos(site: Site, version: str) -> MesosPackage:
    return MesosPackage("mesos", version, order=UpgradeOrder(site, "mesos_master"))


def with_master(platform: HostPlatform) -> ModelHost:
    host = ModelHost(platform=platform).run(7, "/usr/local/sbin/mesos-master").unit("mesos-master", 7)
    host.write("/proc/7/maps", "7f-8f r-xp 0 0:0 1 /usr/local/lib/libmesos-0.28.0.so\n")
    if not platform.package_manager:
        host.given[InstalledPackage] = Unknown("the host has neither rpm nor dpkg")
    return host


@pytest.mark.parametrize(
    ("version", "numbers", "program"),
    [
        ("0.28.0-2.0.16.ubuntu1404", (0, 28, 0), "0.28.0-2.0.16"),
        ("1.1.1-1.0.472.debian81", (1, 1, 1), "1.1.1-1.0.472"),
        ("20.10.24+dfsg1-1", (20, 10, 24), "20.10.24"),
        ("1.11.1-0~trusty", (1, 11, 1), "1.11.1-0~trusty"),
        ("5:20.10.7~3-0~ubuntu", (20, 10, 7), "5:20.10.7~3-0"),
    ],
)
def test_debians_versions(version: str, numbers: tuple[int, ...], program: str) -> None:
    assert (version_numbers(version), without_distribution(version)) == (numbers, program)


def test_debians_package_docker_is_another_program() -> None:
    host = ModelHost(platform=UBUNTU).install("docker", "1.5-1")
    assert installed_docker(host.facts(), "docker") is None
    assert installed_docker(host.install("lxc-docker", "1.9.1").facts(), "docker") == ("lxc-docker", "1.9.1")


def test_the_build_for_another_distribution_is_no_upgrade_with_dpkg_only(site: Site) -> None:
    step = mesos(site, "0.28.0-2.0.16.debian81")
    assert ModelHost(platform=DEBIAN).install("mesos", "0.28.0-2.0.16.ubuntu1404").plan(step) is None
    assert ModelHost().install("mesos", "0.28.0-2.0.16.centos701406").plan(step).gates == ("upgrade",)


@pytest.mark.parametrize("installed", ["", "0.28.0-2.0.16.debian81"])
def test_dpkg_gets_no_installation_and_no_upgrade(site: Site, installed: str) -> None:
    host = ModelHost(platform=DEBIAN)
    if installed:
        host.install("mesos", installed)
    assert host.plan(BlockUnitStart("mesos-master", "mesos")) is None
    for step in (mesos(site, "0.28.2-1"), Package("nc")):
        with pytest.raises(StepFailed, match=r"installs only with RPM, and Debian .* has dpkg"):
            host.plan(step)


@pytest.mark.parametrize("platform", [HostPlatform(), DEBIAN, SLACKWARE], ids=repr)
def test_a_daemon_from_source_is_neither_installed_nor_upgraded(site: Site, platform: HostPlatform) -> None:
    host = with_master(platform)
    assert host.plan(BlockUnitStart("mesos-slave", "mesos")) is None
    report = host.plan(mesos(site, "0.28.0-2.0.16.centos701406"))
    assert (report.kept, report.is_evaluated) == (True, False)
    with pytest.raises(StepFailed, match=r"cannot replace mesos 0\.28\.0 by 0\.28\.2-1"):
        host.plan(mesos(site, "0.28.2-1"))


def test_a_package_that_was_removed_under_its_daemon_is_installed_again(site: Site) -> None:
    host = with_master(HostPlatform()).unit("mesos-master", 7, fragment="/usr/lib/systemd/system/mesos-master.service")
    assert host.plan(mesos(site, "0.28.0-1")).summary == "install mesos"


@pytest.mark.parametrize("platform", [DEBIAN, SLACKWARE], ids=repr)
def test_a_host_without_rpm_is_read_for_versions_and_backups(site: Site, platform: HostPlatform) -> None:
    host, (parameters, *_) = with_master(platform), site.having("mesos_master")
    host.given[RunningContainers] = ()
    host.given[ProgramPath] = None
    assert ModelCluster(site, {parameters.name: host}).found(packages, parameters.name) == []
    parameters = parameters.model_copy(update={"roles": ("zookeeper", "mesos_master")})
    software = HostSoftware.read(site, parameters, host.facts())
    assert software.unsavable.keys() == {"Java", "package mesos"}
    assert "ZooKeeper (jars)" in lacking(software, ())


@pytest.mark.parametrize(
    "output",
    [
        Fetched(0, "none\n"),
        Fetched(1, "unbooted\n", "System has not been booted with systemd as init system (PID 1). Can't operate.\n"),
    ],
)
def test_without_systemd_there_is_no_unit_and_no_environment(output: Fetched) -> None:
    host = printing({Unit: output, ManagerEnvironment: output})
    assert (host[Unit("marathon")], host[ManagerEnvironment()]) == (Missing(), Found({}))


def test_a_systemd_that_does_not_answer_is_not_absent() -> None:
    assert isinstance(printing({Unit: Fetched(1, "", "Failed to connect to bus\n")})[Unit("marathon")], Unknown)


def test_without_systemd_no_service_counts_as_stopped() -> None:
    with pytest.raises(StepFailed, match="does not run systemd"):
        ModelHost(platform=UBUNTU).plan(Service("marathon", running=False, enabled=False))


def test_zookeeper_alone_needs_no_systemd_unless_another_init_starts_it(site: Site) -> None:
    site = site.model_copy(update={"zookeeper": site.zookeeper.model_copy(update={"start_at_boot": False})})
    parameters, host = site.hosts[0].model_copy(update={"roles": ("zookeeper",)}), ModelHost(platform=UBUNTU)
    assert "systemd" not in daemon_support(site, parameters, host.facts()).cause
    assert "systemd" in daemon_support(site, parameters, host.write("/etc/init/zookeeper.conf", "").facts()).cause


@pytest.fixture
def two_hosts(site: Site, monkeypatch: pytest.MonkeyPatch) -> Hosts:
    """Two models, of which the second has no systemd. A script for either fails the test."""
    first, second, *_ = (host.name for host in site.having("mesos_slave"))
    on_models(monkeypatch, lambda name: ModelHost(platform=UBUNTU if name == second else DEBIAN).mkdir("/etc"))
    monkeypatch.setattr("runbook.hosts.ssh.session.SshSession.execute", lambda *_, **__: pytest.fail("a script ran"))
    monkeypatch.setattr("runbook.hosts.ssh.routes.use", lambda site: None)
    return Hosts.of(site).only(first, second).for_daemons()


def test_verify_skips_a_host_without_systemd(two_hosts: Hosts) -> None:
    results = replace(two_hosts, mode=Mode.VERIFY).apply([File("/etc/a", "a")])
    assert [result.status for result in results] == [Status.WOULD_CHANGE, Status.SKIPPED]


def test_an_apply_changes_no_host_if_one_has_no_systemd(two_hosts: Hosts) -> None:
    with pytest.raises(ApplyFailed, match=r"(?s)does not run systemd.*--hosts") as failed:
        replace(two_hosts, mode=Mode.APPLY).apply([File("/etc/a", "a")])
    assert [result.status for result in failed.value.result] == [Status.SKIPPED, Status.FAILED]


def test_an_operation_is_refused_without_systemd(two_hosts: Hosts) -> None:
    with pytest.raises(StepFailed, match=f"cannot drain {two_hosts.members[1].name}: the host does not run systemd"):
        require_systemd(two_hosts, "drain")


def test_an_operation_that_would_install_is_refused_without_rpm(two_hosts: Hosts) -> None:
    with pytest.raises(StepFailed, match="cannot install mesos: the runbook installs only with RPM"):
        require_installable(two_hosts.only(two_hosts.members[0].name))


def test_without_a_journal_syslog_shows_a_stalled_marathon() -> None:
    offered, defeated, joined, _ = EVENTS
    host = ModelHost(platform=UBUNTU)
    with pytest.raises(FactUnknown, match="neither a journal"):
        is_stalled(host.facts())
    host.write("/var/log/syslog", "")
    for events, expected in {(defeated, joined): True, (defeated, offered, joined): False}.items():
        host.given[MatchingLines] = LogLines(tuple(f"May  1 10:00:00 node3 marathon[7]: {text}" for text in events))
        assert is_stalled(host.facts()) is expected
