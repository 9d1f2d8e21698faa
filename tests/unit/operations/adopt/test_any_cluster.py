"""`adopt` writes a valid file for whatever it finds, and its table names what it could not ask.

The hosts are models. The services are replaced at their clients, and answer for the site that made the models.
"""

import json
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from runbook.cli import main
from runbook.errors import HostUnreachable
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import InspectedContainer
from runbook.hosts.facts.files import FileDigest, FileText
from runbook.hosts.facts.names import Interfaces
from runbook.hosts.facts.packages import ChangedFiles, InstalledPackage, OwningPackage, PackageFiles
from runbook.hosts.facts.processes import Process
from runbook.hosts.facts.system import HelpText, HostPlatform, Platform, SupportLevel, Uname
from runbook.hosts.facts.units import Unit
from runbook.operations.adopt import Adoption, FoundService, reports
from runbook.operations.adopt.reports import DaemonAnswer
from runbook.operations.adopt.survey import daemon_steps
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.protection import Protection
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos import steps as mesos
from runbook.services.mesos.model import FrameworkRecord
from runbook.services.zookeeper.config import PROCESS, server_lines
from runbook.site import Site
from runbook.views.findings import Severity
from tests.support.editor import complaints_by_own_schema
from tests.support.models import adopted_cluster
from tests.support.models.adopted_cluster import FLAGS, IPS, SITE, Cluster
from tests.support.models.adopted_hosts import model_of
from tests.support.models.daemons import LATER, PIDS
from tests.support.models.docker import run_in_container, running_docker, silenced, stop_container, without_docker
from tests.support.models.host import ModelHost
from tests.support.models.system import networked

cluster = adopted_cluster.cluster

BROKEN = Unknown("it is broken")


def row(result: Adoption, service: str, host: str = "") -> FoundService:
    (found,) = (row for row in result.services if (row.host, row.service) == (host, service))
    return found


def level(result: Adoption, service: str, host: str) -> SupportLevel | None:
    support = row(result, service, host).support
    return support.level if support else None


def problems(result: Adoption) -> list[str]:
    """Return the findings that make `verify` fail, without that about the model's passwords of MySQL."""
    found = (finding for finding in result.findings if finding.severity is Severity.PROBLEM)
    return [finding.summary for finding in found if not finding.cause.startswith("6.2")]


def assert_whole(result: Adoption) -> None:
    """Assert that the file has all hosts, apps and MySQL, and the values that differ from the defaults."""
    site = result.site
    assert [(host.address, host.roles) for host in site.hosts] == [(host.address, host.roles) for host in SITE.hosts]
    assert (site.apps.keys(), site.mysql.host) == (SITE.apps.keys(), "node2")
    for name in ("mesos.zk_path", "mesos.master.port", "mesos.slave.ports", "marathon.http_port", "marathon.zk_path"):
        assert site.value(name) == SITE.value(name), name


def without_process(host: ModelHost, unit: str) -> None:
    """Remove a daemon with its unit and its package."""
    del host.processes[PIDS[unit]], host.units[unit], host.files[f"/usr/lib/systemd/system/{unit}.service"]
    host.packages.pop(unit.partition("-")[0], None)


def in_containers(ip: str, myid: int) -> ModelHost:
    host = networked(running_docker(), ip).install("docker-engine", "1.11.1-1")
    host.given[HelpText] = None
    servers = "".join(f"{key}={value}\n" for key, value in server_lines(SITE).items())
    host.write("/proc/201/root/conf/zoo.cfg", f"dataDir=/data\ntickTime=2000\ninitLimit=7\n{servers}")
    host.write("/proc/201/root/data/myid", f"{myid}\n")
    run_in_container(host, "zk", 201, "java", PROCESS, "/conf/zoo.cfg", mounts={"/data": "/srv/zk"})
    for name, pid, role in (("mesos-master", 202, "mesos_master"), ("mesos-slave", 203, "mesos_slave")):
        variables = {f"MESOS_{flag.upper()}": value for flag, value in FLAGS[role].items()}
        run_in_container(host, name, pid, name, environment=variables, mounts={"/data": "/srv/mesos"})
    words = [word for flag, value in FLAGS["marathon"].items() for word in (f"--{flag}", value)]
    return run_in_container(host, "marathon", 204, "java", "mesosphere.marathon.Main", *words)


# systems


def test_an_installed_marathon_needs_no_rpm_file(cluster: Cluster) -> None:
    result = cluster.adopt()
    assert_whole(result)
    assert (result.site.artifacts, problems(result), cluster.skipped) == ({}, [], {})
    assert row(result, "marathon", "node1").can == "read and back up, verify, change and restart, install and upgrade"
    assert "#   marathon on node1, node2, node3: 1.1.1-1.0.472.el7, started by marathon.service\n" in result.text
    assert [row.service for row in result.services if row.unasked] == []


def test_the_command_prints_json_and_writes_the_file(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    adoption, file = cluster.adopt(), tmp_path / "test.yml"
    monkeypatch.setattr("runbook.cli.adopt.read", lambda *_: replace(adoption, files={file: adoption.text}))
    result = CliRunner().invoke(main, ["adopt", IPS[0], "--ssh-config", "none", "--to", str(file), "--json"])
    data = json.loads(result.stdout)
    assert (result.exit_code, data["files"], file.read_text()) == (0, [str(file)], adoption.text)
    assert complaints_by_own_schema(file) == []
    assert {"host": "node1", "service": "marathon", "support": "install"}.items() <= next(
        item for item in data["services"] if item["service"] == "marathon"
    ).items()
    assert len(data["findings"]) == len(adoption.findings)


def test_hosts_of_different_systems_give_no_false_finding(cluster: Cluster) -> None:
    cluster["node1"].install("mesos", "0.28.0-2.0.16.debian81").platform = HostPlatform("Debian 8", "dpkg", True)
    cluster["node2"].install("mesos", "0.28.0-2.0.16.debian81").platform = HostPlatform("Ubuntu 14.04", "dpkg", False)
    result = cluster.adopt()
    assert_whole(result)
    assert (result.site.mesos.version, problems(result)) == (SITE.mesos.version, []), "a rollout installs on node3"
    levels = [level(result, "mesos_slave", host.name) for host in SITE.hosts]
    assert levels == [SupportLevel.CHANGE, SupportLevel.READ, SupportLevel.INSTALL]
    assert cluster.skipped == {role: ["node2"] for role in SITE.hosts[1].roles}
    assert not result.expressed


def test_another_version_where_nothing_is_installed_is_a_warning(cluster: Cluster) -> None:
    cluster["node1"].install("mesos", "0.27.2-1").platform = HostPlatform("Debian 8", "dpkg", True)
    (finding,) = (finding for finding in cluster.adopt().findings if "version" in finding.cause)
    assert (finding.subject, finding.severity) == ("node1", Severity.WARNING)
    assert finding.evidence.endswith("this host has 0.27.2-1")


def test_programs_without_packages_have_the_version_that_they_report(cluster: Cluster) -> None:
    for host in SITE.hosts:
        cluster[host.name].packages.clear()
    result = cluster.adopt()
    assert_whole(result)
    assert (result.site.mesos.version, result.site.marathon.version) == ("0.28.0", "1.1.1")
    assert level(result, "mesos_master", "node1") is SupportLevel.CHANGE
    assert "version: 0.28.0 # as the daemons report it" in result.text


def test_paths_of_containers_are_those_on_the_host(cluster: Cluster) -> None:
    cluster.hosts = {f"node{myid}": in_containers(ip, myid) for myid, ip in enumerate(IPS, start=1)}
    result = cluster.adopt()
    site = result.site
    assert [host.roles for host in site.hosts] == [SITE.hosts[0].roles] * 3
    assert (site.zookeeper.data_dir, site.zookeeper.init_limit) == ("/srv/zk", 7)
    assert (site.mesos.slave.work_dir, site.apps.keys()) == ("/srv/mesos/slave", SITE.apps.keys())
    inside = [finding.evidence.partition(":")[0] for finding in result.findings if "only in a" in finding.cause]
    assert inside == ["zookeeper.conf_dir", "mesos.master.work_dir"]
    assert (site.mesos.slave.flags, site.mesos.slave.allowed_flags) == ({"gc_delay": "2days"}, ())
    assert row(result, "marathon", "node2").started_by == "container marathon"
    assert (level(result, "marathon", "node2"), result.services.can_verify) == (SupportLevel.READ, False)
    assert row(result, "registry").found == "no container on these hosts"


def test_ports_of_containers_are_those_on_the_host(cluster: Cluster) -> None:
    for myid, ip in enumerate(IPS, start=1):
        host = cluster.hosts[f"node{myid}"] = in_containers(ip, myid)
        for name, inner, outer in (("zk", 2181, 12181), ("mesos-master", 5050, 15050), ("marathon", 8280, 18280)):
            bindings = {f"{inner}/tcp": [{"HostPort": str(outer)}]}
            settings = host.given[InspectedContainer(f"id-{name}")].inspected["HostConfig"]
            settings |= {"NetworkMode": "default", "PortBindings": bindings}
    asked: set[tuple[str, int]] = set()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            reports, "_ask_daemon", lambda _, role, address, port: asked.add((role, port)) or DaemonAnswer("1.1.1")
        )
        site = cluster.adopt().site
    assert (site.zookeeper.client_port, site.mesos.master.port, site.marathon.http_port) == (12181, 15050, 18280)
    assert asked == {("zookeeper", 12181), ("mesos_master", 15050), ("mesos_slave", 5051), ("marathon", 18280)}


def test_a_stopped_container_is_not_offered_an_installation(cluster: Cluster) -> None:
    cluster.hosts = {f"node{myid}": in_containers(ip, myid) for myid, ip in enumerate(IPS, start=1)}
    stop_container(cluster["node2"], "marathon")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(reports, "_ask_daemon", lambda *_: cluster.silent.add("down") or cluster.require("down"))
        result = cluster.adopt()
    assert (level(result, "marathon", "node2"), cluster.skipped["marathon"]) == (SupportLevel.READ, list(cluster.hosts))
    assert row(result, "marathon", "node2").started_by == "container marathon, in which it is down"


def test_a_host_without_a_package_manager_has_nothing_to_repair(cluster: Cluster) -> None:
    neither = Unknown("the host has neither rpm nor dpkg")
    for host in SITE.hosts:
        model = cluster[host.name]
        model.platform = HostPlatform("CoreOS 1010.5.0", "", True)
        model.given |= dict.fromkeys((InstalledPackage, OwningPackage, PackageFiles, ChangedFiles), neither)
    drop_in = "/etc/systemd/system/docker.service.d/10-mirror.conf"
    model.write(drop_in, "").unit("docker", 7, drop_ins=(drop_in,))
    result = cluster.adopt()
    assert_whole(result)
    assert [row for row in result.services if row.unasked] == []
    assert [finding for finding in result.findings if neither.cause in str(finding)] == []
    assert level(result, "marathon", "node1") is SupportLevel.CHANGE
    flags = Flags.read(marathon.flag_source(SITE), model.facts())
    for step in (daemon_steps(SITE)["marathon"], *mesos.install(SITE), marathon.drift(SITE, flags)[0]):
        change = model.plan(step)
        assert change is None or not change.is_evaluated, step.label


def test_mesos_in_its_build_directory_is_found(cluster: Cluster) -> None:
    for unit in ("mesos-master", "mesos-slave"):
        process = cluster["node1"].processes[PIDS[unit]]
        without_process(cluster["node1"], unit)
        cluster["node1"].run(process.pid, f"/opt/mesos/build/src/.libs/lt-{unit}", *process.arguments[1:])
    result = cluster.adopt()
    assert [row(result, role, "node1").started_by for role in ("mesos_master", "mesos_slave")] == ["no unit"] * 2
    assert [change for step in mesos.install(SITE) if (change := cluster["node1"].plan(step)) and not change.kept] == []


def test_the_table_promises_no_restart_that_the_step_refuses(cluster: Cluster) -> None:
    host, pid = cluster["node1"], PIDS["marathon"]
    host.unit("marathon").unit("scheduler", pid)
    host.processes[pid] = replace(host.processes[pid], cgroups="1:name=systemd:/system.slice/scheduler.service\n")
    del host.files[f"{SITE.zookeeper.pid_dir}/zookeeper_server.pid"]  # as under supervisord
    result = cluster.adopt()
    assert row(result, "marathon", "node1").can == "read and back up (its unit is not marathon.service)"
    assert row(result, "zookeeper", "node1").can == "read and back up (no unit started it, and no pid file names it)"
    assert level(result, "zookeeper", "node2") is SupportLevel.INSTALL


# one unknown fact


@pytest.mark.parametrize(
    ("fact", "service"),
    [
        (InstalledPackage, "system"),
        (Platform, "system"),
        (Interfaces, "system"),
        (Uname, "system"),
        (FileText("/etc/mesos/zk"), "system"),
        (Unit, "mesos_slave"),
        (Process(PIDS["marathon"]), "marathon"),
        (Process(PIDS["mesos-slave"]), "mesos_slave"),
        (FileText("/etc/zookeeper/conf/zoo.cfg"), "zookeeper"),
    ],
    ids=str,
)
def test_an_unknown_fact_costs_only_its_row(cluster: Cluster, fact: object, service: str) -> None:
    cluster["node1"].given[fact] = BROKEN
    result = cluster.adopt(IPS[1])
    assert_whole(result)
    assert result.complete
    assert BROKEN.cause in row(result, service, result.site.hosts[0].name).unasked
    assert [row for row in result.services if row.unasked and row.host != result.site.hosts[0].name] == []
    assert problems(result) == []


def test_a_broken_package_database_everywhere_leaves_the_reported_versions(cluster: Cluster) -> None:
    for host in SITE.hosts:
        cluster[host.name].given |= {InstalledPackage: BROKEN, OwningPackage: BROKEN}
    result = cluster.adopt()
    assert_whole(result)
    assert (result.site.mesos.version, result.site.docker.version) == ("0.28.0", None)


def test_a_hung_docker_is_not_a_missing_registry(cluster: Cluster) -> None:
    silenced(cluster["node3"])
    result = cluster.adopt()
    assert (row(result, "registry").found, row(result, "registry").unasked) == ("unknown", "the containers of node3")
    assert "did not answer within" in row(result, "docker", "node3").unasked
    assert cluster.skipped == {"docker": ["node3"]}


def test_daemons_in_a_hung_docker_are_asked_over_the_network(cluster: Cluster) -> None:
    for myid, ip in enumerate(IPS, start=1):
        cluster.hosts[f"node{myid}"] = silenced(in_containers(ip, myid)).listen(2181).listen(5050)
    result = cluster.adopt()
    assert [host.roles for host in result.site.hosts] == [SITE.hosts[0].roles] * 3
    assert (result.site.marathon.http_port, result.site.apps.keys()) == (8280, SITE.apps.keys())
    assert "work_dir: /data/slave # no process was read" in result.text
    assert (row(result, "marathon", "node2").found, row(result, "marathon", "node2").started_by) == ("1.1.1", "unknown")


# services that are only listed


def test_a_marathon_without_a_process_is_asked(cluster: Cluster) -> None:
    for host in SITE.hosts:
        without_process(cluster[host.name], "marathon")
        del cluster[host.name].files["/etc/marathon/conf/zk"]
    cluster.frameworks[0] = FrameworkRecord("1", "production", True, webui_url="http://balancer:80")
    result = cluster.adopt()
    assert_whole(result)
    assert problems(result) == []
    assert "no process on the host was recognised" in row(result, "marathon", "node3").unasked
    assert row(result, "frameworks").found == "none besides Marathon"


def test_a_host_without_ssh_is_described_by_its_daemons(cluster: Cluster) -> None:
    cluster.hosts["node3"] = Unknown("no route", HostUnreachable("no route", "correct it"))
    result = cluster.adopt()
    name = result.site.hosts[2].name
    assert (result.complete, result.site.hosts[2].roles) == (False, SITE.hosts[0].roles)
    assert (row(result, "mesos_slave", name).found, level(result, "mesos_slave", name)) == ("0.28.0", None)
    assert row(result, "system", name).unasked == "SSH: no route"
    assert row(result, "registry").found == "unknown"


def test_a_host_with_only_zookeeper_leads_to_the_cluster(cluster: Cluster) -> None:
    for unit in PIDS:
        for host in SITE.hosts:
            without_process(cluster[host.name], unit)
    for host in SITE.hosts:
        model = cluster[host.name]
        model.files = {
            path: file for path, file in model.files.items() if "mesos" not in path and "marathon" not in path
        }
    assert_whole(cluster.adopt())


def test_a_registry_and_a_mysql_without_parameters_are_named(cluster: Cluster) -> None:
    cluster.hosts["node3"] = model_of(SITE, SITE.hosts[2].model_copy(update={"roles": SITE.hosts[0].roles}))
    cluster["node3"].given[FileDigest] = None
    volume = {"hostPath": "/srv/db", "containerPath": "/var/lib/mysql", "mode": "RW"}
    container = {"docker": {"image": "hub.example.org/mariadb:10"}, "volumes": [volume]}
    cluster.apps = [{"id": "/db", "cpus": 1, "mem": 64, "instances": 1, "container": container}]
    result = cluster.adopt()
    assert row(result, "registry").found == "no container on these hosts; apps pull from hub.example.org"
    assert row(result, "mysql").found == "/db (under `apps`: not dumped)"


def test_other_frameworks_are_named(cluster: Cluster) -> None:
    cluster.frameworks.insert(0, FrameworkRecord("2", "chronos\nhosts: []", True))
    result = cluster.adopt()
    assert row(result, "frameworks").found == "chronos\nhosts: [] (not in the parameters)"
    assert_whole(result)


# services that do not answer


def test_apps_that_were_not_asked_are_not_empty(cluster: Cluster) -> None:
    cluster.silent = {"marathon"}
    result = cluster.adopt()
    assert (row(result, "apps").found, row(result, "mysql").found) == ("unknown", "unknown")
    assert "marathon refused the connection" in row(result, "apps").unasked
    assert (result.site.apps, result.expressed) == ({}, False)
    assert "# UNKNOWN, and so is MySQL: the apps could not be listed" in result.text


def test_a_silent_zookeeper_hides_no_slave(cluster: Cluster) -> None:
    cluster.silent = {"zookeeper"}
    result = cluster.adopt()
    assert_whole(result)
    assert "ZooKeeper opened no session" in row(result, "further hosts").unasked
    assert row(result, "frameworks").found == "none besides Marathon"


def test_a_protected_cluster_is_written_without_its_secrets(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    def ask(site: Site, role: str, address: str, port: int) -> DaemonAnswer:
        Protection.of_marathon(site)  # raises for a reference that cannot be resolved
        return cluster.ask(site, role, address, port)

    monkeypatch.delenv("RUNBOOK_MARATHON_CREDENTIALS", raising=False)
    monkeypatch.setattr(reports, "_ask_daemon", ask)
    edited(cluster, {"all": {"/etc/marathon/conf/http_credentials": "admin:hunter22"}})
    cluster.silent = {"marathon"}
    result = cluster.adopt()
    assert (result.site.marathon.credentials, len(result.site.hosts)) == ("env:RUNBOOK_MARATHON_CREDENTIALS", 3)
    assert (row(result, "apps").found, result.expressed, "hunter22" in result.text) == ("unknown", False, False)
    (finding,) = (finding for finding in result.findings if "RUNBOOK_MARATHON_CREDENTIALS" in finding.evidence)
    assert finding.severity is Severity.PROBLEM


def test_a_cluster_that_only_ssh_reaches_is_written(cluster: Cluster) -> None:
    cluster.silent = set(FLAGS)
    result = cluster.adopt()
    assert [host.roles for host in result.site.hosts] == [host.roles for host in SITE.hosts]
    assert {row.service for row in result.services if row.found == "unknown"} >= {"apps", "mysql", "frameworks"}
    assert row(result, "mesos_master", "node1").unasked == "its API: mesos_master refused the connection"


# flags and settings


def edited(cluster: Cluster, files: Mapping[str, Mapping[str, str]]) -> None:
    """Add lines to files before the daemons start. `files`: by the name of a host, or `all`."""
    for host in SITE.hosts:

        def edit(model: ModelHost, name: str = host.name) -> None:
            for path, line in {**files.get("all", {}), **files.get(name, {})}.items():
                model.write(path, f"{model.files[path].text if path in model.files else ''}{line}\n")

        cluster.hosts[host.name] = model_of(SITE, host, edit)
        cluster[host.name].given[FileDigest] = None


def test_a_value_is_for_the_site_only_if_all_hosts_have_it(cluster: Cluster) -> None:
    everywhere = {
        "/etc/mesos-slave/gc_delay": "2days",
        "/etc/marathon/conf/task_launch_timeout": "300000",
        "/etc/zookeeper/conf/zoo.cfg": "maxClientCnxns=200",
        "/etc/docker/daemon.json": '{"log-level": "warn"}',
    }
    own = {"/etc/mesos-slave/gc_delay": "3days", "/etc/mesos-master/offer_timeout": "1mins"}
    edited(cluster, {"all": everywhere, "node2": own})
    site = cluster.adopt().site
    assert (site.mesos.slave.flags, site.mesos.master.flags) == ({}, {})
    assert [host.slave.flags["gc_delay"] for host in site.hosts] == ["2days", "3days", "2days"]
    assert [host.master.flags for host in site.hosts] == [{}, {"offer_timeout": "1mins"}, {}]
    assert (site.marathon.flags, site.docker.settings) == ({"task_launch_timeout": "300000"}, {"log-level": "warn"})
    assert site.zookeeper.settings["maxClientCnxns"] == "200"
    assert site.marathon.allowed_flags == site.mesos.slave.allowed_flags == site.mesos.master.allowed_flags == ()


def test_a_host_that_was_not_read_gets_no_value(cluster: Cluster) -> None:
    edited(cluster, {"all": {"/etc/mesos-slave/gc_delay": "2days"}})
    cluster.hosts["node3"] = Unknown("no route", HostUnreachable("no route", "correct it"))
    site = cluster.adopt().site
    assert [site.declared(host, "mesos_slave") for host in site.hosts] == [{"gc_delay": "2days"}] * 2 + [{}]


def test_a_flag_that_waits_for_a_restart_is_reported_and_not_allowed(cluster: Cluster) -> None:
    cluster.hosts["node1"].write("/etc/mesos-slave/isolation", "cgroups/cpu\n", LATER)
    result = cluster.adopt()
    assert "isolation" not in result.text.partition("# What needed attention")[0]
    waiting = [finding.evidence for finding in result.findings if finding.cause == "a setting is not in force"]
    assert waiting == ["mesos_slave: the next start activates isolation"]


def test_secrets_and_computed_values_are_only_allowed(cluster: Cluster) -> None:
    everywhere = {
        "/etc/marathon/conf/ssl_keystore_password": "hunter22",
        "/etc/zookeeper/conf/zoo.cfg": "ssl.keyStore.password=hunter22",
        "/etc/docker/daemon.json": '{"log-opts": {"splunk-token": "hunter22"}}',
        "/etc/default/mesos-slave": "MESOS_GC_DELAY=2days",
        "/etc/delay": "2days",
    }
    edited(cluster, {"all": everywhere, "node1": {"/etc/default/mesos-slave": "MESOS_GC_DELAY=$(cat /etc/delay)"}})
    result = cluster.adopt()
    site = result.site
    assert "hunter22" not in result.text
    assert (site.marathon.allowed_flags, site.mesos.slave.allowed_flags) == (
        ("ssl_keystore_password",),
        ("MESOS_GC_DELAY",),
    )
    assert site.zookeeper.allowed_settings == (*SITE.zookeeper.allowed_settings, "ssl.keyStore.password")
    assert site.declared(site.hosts[0], "mesos_slave") == {}
    assert result.text.count("# found, but their values are not written") == 4


@pytest.mark.parametrize(("option", "is_written"), [("-Dagent.license_key=hunter22", False), ("-Dagent.name=a", True)])
def test_options_of_java_are_written_unless_one_may_be_a_secret(
    cluster: Cluster, option: str, is_written: bool
) -> None:
    edited(cluster, {"all": {"/etc/default/marathon": f"JAVA_OPTS='-Xmx1g {option}'"}})
    result = cluster.adopt()
    assert (option in result.text) is is_written
    assert ("JAVA_OPTS" in result.site.marathon.allowed_flags) is not is_written


def test_the_flags_of_a_daemon_without_a_unit_are_those_of_its_process(cluster: Cluster) -> None:
    process = cluster["node3"].processes[PIDS["marathon"]]
    without_process(cluster["node3"], "marathon")
    cluster["node3"].run(process.pid, *process.arguments, "--mesos_role", "shop", "--ssl_keystore_password", "hunter22")
    result = cluster.adopt()
    assert row(result, "marathon", "node3").started_by == "no unit"
    assert result.site.hosts[2].marathon.flags == {"mesos_role": "shop"}
    assert result.site.marathon.allowed_flags == ("ssl_keystore_password",)
    assert "hunter22" not in result.text


def test_settings_of_containers_have_the_paths_of_the_host(cluster: Cluster) -> None:
    for myid, ip in enumerate(IPS, start=1):
        host = cluster.hosts[f"node{myid}"] = in_containers(ip, myid)
        config = host.files["/proc/201/root/conf/zoo.cfg"]
        host.write(config.path, f"{config.text}dataLogDir=/data/log\n")
    assert cluster.adopt().site.zookeeper.settings == {"dataLogDir": "/srv/zk/log"}


# what a parameter file refuses


def test_a_slave_without_a_known_master_is_in_the_table(cluster: Cluster) -> None:
    cluster.silent = set(FLAGS)
    for host in SITE.hosts:
        without_process(cluster[host.name], "mesos-master")
    result = cluster.adopt()
    assert result.site.hosts[0].roles == ("zookeeper", "docker")
    assert "requires a host with the role mesos_master" in row(result, "mesos_slave", "node1").found
    assert sum("a service is not in the parameters" in text for text in problems(result)) == 6


def test_a_lone_slave_without_docker_gets_a_marked_placeholder(cluster: Cluster) -> None:
    cluster.silent = set(FLAGS)
    lone = model_of(SITE, SITE.hosts[0].model_copy(update={"roles": ("mesos_slave",)}))
    lone.given |= without_docker().given
    del lone.packages[SITE.docker.package]
    slave = lone.processes[PIDS["mesos-slave"]]
    lone.processes[slave.pid] = replace(slave, arguments=slave.arguments[:1], variables={})
    cluster.hosts = {"node1": lone}
    for path in [path for path in lone.files if "mesos" in path and path.startswith("/etc")]:
        del lone.files[path]
    result = cluster.adopt()
    assert ([host.roles for host in result.site.hosts], result.expressed) == ([("docker",)], False)
    assert "only a placeholder" in result.text
    assert "not in the parameters" in row(result, "mesos_slave", "node1").found


def test_a_second_registry_is_in_the_table(cluster: Cluster) -> None:
    cluster.hosts["node1"] = model_of(SITE, SITE.hosts[0].model_copy(update={"roles": SITE.hosts[2].roles}))
    cluster["node1"].given[FileDigest] = None
    result = cluster.adopt()
    assert [host.name for host in result.site.having("registry")] == ["node1"]
    assert row(result, "registry", "node3").found.endswith("the parameters describe one registry)")


def test_members_with_the_same_id_are_written(cluster: Cluster) -> None:
    for host in SITE.hosts:
        cluster[host.name].write("/etc/zookeeper/conf/zoo.cfg", "dataDir=/data\n").write("/data/myid", "2\n")
    result = cluster.adopt()
    assert_whole(result)
    assert any("is already the id of" in text for text in problems(result))


def test_a_port_that_is_no_number_is_no_crash(cluster: Cluster) -> None:
    master = cluster["node1"].processes[PIDS["mesos-master"]]
    cluster["node1"].processes[master.pid] = replace(master, arguments=(*master.arguments, "--port=http"))
    result = cluster.adopt()
    (parameter,) = problems(result)
    assert "hosts[0].overrides.mesos.master.port: expected a whole number" in parameter
    assert result.site.as_found["mesos_master.port"] == {"node1": "http"}


def test_any_name_of_the_file_gives_a_name_of_the_cluster(cluster: Cluster) -> None:
    assert cluster.adopt(name="My_Cluster.yml").site.name == "my-cluster"
