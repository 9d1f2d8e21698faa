"""Leftovers of a manual installation, on models of hosts."""

from pathlib import Path

import pytest

from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import AllContainers, ListedContainer
from runbook.hosts.facts.disks import QuickUsage
from runbook.hosts.facts.files import RealPath
from runbook.hosts.facts.packages import ChangedFile, ChangedFiles
from runbook.hosts.facts.processes import WorkingDirectories
from runbook.overview import leftovers
from runbook.overview.leftovers import ManualLeftover
from runbook.site import Site
from tests.support.models.docker import running_docker, silenced
from tests.support.models.host import ModelHost
from tests.support.models.system import with_system

SITE = Site.parse(
    "name: test\nhosts:\n  - {name: node1, address: 198.51.100.11, roles: [zookeeper, mesos_master, mesos_slave, "
    "marathon, docker, registry, registry_web]}\nzookeeper: {allow_even: true}\nmesos: {master: {allow_even: true}}\n",
    Path("test.yml"),
)


RULE = 'if $programname == \'mesos-slave\' then {{\n   action(type="omfile" file="/x.log")\n{}}}\n'
STOPPING = RULE.format("   stop\n")


def reported(host: ModelHost, site: Site = SITE) -> list[ManualLeftover | Unknown]:
    return [*leftovers.leftovers(site, site.hosts[0], host.facts())]


def clean() -> ModelHost:
    host = with_system(running_docker()).write("/etc/zookeeper/conf/zoo.cfg", "dataDir=/var/lib/zookeeper/\r\n")
    return host.write("/etc/rsyslog.d/other.conf", "# programname mesos-slave\n*.* /var/log/messages\n")


def with_rows(*rows: tuple[str, str, str, str]) -> ModelHost:
    host = clean()
    host.given[AllContainers] = tuple(
        ListedContainer(name, name, image, "", "", status, ports) for name, image, ports, status in rows
    )
    return host


def with_slave(*arguments: str, tasks: int = 0, **environment: str) -> ModelHost:
    host = clean().mkdir("/tmp/mesos").unit("mesos-slave", 9).run(9, "mesos-slave", *arguments, environment=environment)
    host.given |= {QuickUsage: 12 * 1024, WorkingDirectories: ("/tmp/mesos2", *["/tmp/mesos/slaves/1"] * tasks)}
    return host


def with_edited_unit(package: str, unit: str) -> ModelHost:
    host = clean().install(package, "1-1")
    directory = "/usr/lib/systemd/system"
    host.given[ChangedFiles] = (
        ChangedFile("S.5....T.", "c", f"{directory}/{unit}.service"),
        ChangedFile(".......T.", "", f"{directory}/touched.service"),
    )
    return host


def test_a_host_configured_by_the_chapters_has_no_leftovers() -> None:
    host = with_rows(
        ("registry", "registry:2.3.0", "0.0.0.0:8600->5000/tcp", "Up 3 days"),
        ("registry-web", "hyper/docker-registry-web:v0.0.4", "0.0.0.0:8400->8080/tcp", "Up 3 days"),
        ("mesos-4c-S1.fd", "registry:2.3.0", "", "Exited (0) 3 days ago"),
        ("shop", "shop:7", "", "Up 3 days"),
    )
    assert reported(host.write("/etc/rsyslog.d/mesos.conf", STOPPING)) == []


@pytest.mark.parametrize(
    ("host", "section", "item", "use", "removal"),
    [
        (
            clean().write("/etc/zookeeper/conf/myid", "1\n"),
            "2.2.1",
            "/etc/zookeeper/conf/myid (1)",
            "",
            "rm /etc/zookeeper/conf/myid",
        ),
        (with_slave("--work_dir=/var/lib/mesos"), "3", "/tmp/mesos, 12.3 kB", "", "rm -rf /tmp/mesos"),
        (with_slave(), "3", "/tmp/mesos", "work_dir of the slave", "rm -rf /tmp/mesos"),
        (with_slave("--work_dir=/tmp/mesos/slave"), "3", "/tmp/mesos", "work_dir of the slave", "rm -rf /tmp/mesos"),
        (
            with_slave(tasks=2, MESOS_WORK_DIR="/var/lib/mesos"),
            "3",
            "/tmp/mesos",
            "2 processes of earlier tasks",
            "rm -rf /tmp/mesos",
        ),
        (
            clean().write("/etc/rsyslog.d/mesos.conf", RULE.format("")),
            "2.2.7",
            "without `stop`",
            "until chapter 2",
            "chapter 2 replaces",
        ),
        (
            clean().write("/etc/rsyslog.d/50-old.conf", STOPPING),
            "2.2.7",
            "/etc/rsyslog.d/50-old.conf",
            "",
            "systemctl restart",
        ),
        (
            with_edited_unit("docker-engine", "docker"),
            "7.2",
            "docker.service was edited",
            "depend on it",
            "yum reinstall docker-engine",
        ),
        (
            with_edited_unit("marathon", "marathon"),
            "2.1",
            "marathon.service was edited",
            "marathon depends on it",
            "systemctl edit",
        ),
        (
            with_rows(("lonely_bohr", "hyper/docker-registry-web", "0.0.0.0:8400->8080/tcp", "Up 3 days")),
            "8.2",
            "lonely_bohr (hyper/docker-registry-web; Up 3 days)",
            "at port 8400, until section 8.2 takes it over",
            "docker stop lonely_bohr; docker rm lonely_bohr",
        ),
        (with_rows(("old", "registry:latest", "", "Created")), "7.3", "the container old", "", "docker rm old"),
        (
            with_rows(("mad_kare", "registry", ":::5000->5000/tcp", "Up 2 days")),
            "7.3",
            "mad_kare",
            "running",
            "docker stop",
        ),
        (with_rows(("registry.replaced", "shop:1", "", "Exited (0)")), "8.2", "registry.replaced", "", "docker rm"),
        (
            clean().write("/tmp/mysql.tar", "", size=378400000),
            "5.3",
            "/tmp/mysql.tar, 378.4 MB",
            "",
            "rm /tmp/mysql.tar",
        ),
        (
            clean().write("/root/mysql.json", '{"MYSQL_PASSWORD": "test"}'),
            "6.2",
            "passwords in clear text",
            "",
            "change the passwords",
        ),
    ],
)
def test_a_leftover_has_its_use_and_removal(host: ModelHost, section: str, item: str, use: str, removal: str) -> None:
    (leftover,) = reported(host)
    assert leftover.section == section
    assert item in leftover.item
    assert use in leftover.use
    assert bool(use) == bool(leftover.use)
    assert removal in leftover.removal
    assert leftover.state.startswith("○ in use" if use else "⚠ may be removed")


def test_a_hung_docker_hides_no_other_leftover() -> None:
    unknown, archive = reported(silenced(clean()).write("/tmp/registry.tar", "x"))
    assert leftovers.unknown_state(unknown) == "unknown: could not ask Docker: Docker did not answer within 30 s"
    assert archive.removal == "rm /tmp/registry.tar"


def test_a_work_dir_of_unknown_use_may_not_be_removed() -> None:
    host = with_slave("--work_dir=/var/lib/mesos")
    host.given[WorkingDirectories] = Unknown("no /proc")
    assert reported(host) == [Unknown("no /proc")]


@pytest.mark.parametrize(("daemon", "work_dir"), [("master", "/tmp/mesos"), ("slave", "/tmp/mesos/slave")])
def test_a_directory_that_contains_a_work_dir_is_no_leftover(daemon: str, work_dir: str) -> None:
    settings = getattr(SITE.mesos, daemon).model_copy(update={"work_dir": work_dir})
    site = SITE.model_copy(update={"mesos": SITE.mesos.model_copy(update={daemon: settings})})
    assert reported(with_slave(), site) == []


def test_a_linked_myid_is_no_leftover() -> None:
    host = clean().write("/etc/zookeeper/conf/myid", "3\n")
    host.given[RealPath("/var/lib/zookeeper/myid")] = "/etc/zookeeper/conf/myid"
    assert reported(host) == []
