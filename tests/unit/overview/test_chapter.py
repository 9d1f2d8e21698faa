"""Chapter 0: versions and addresses on models of hosts, and the effect of preflight on the chapter."""

from pathlib import Path

import pytest

from runbook.engine.targets import SCOPE_VARIABLE
from runbook.errors import ChapterFailed, DriftFound
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.logs import LogLines, MatchingLines
from runbook.hosts.facts.system import ProgramVersion
from runbook.overview import preflight
from runbook.overview.chapter import NOT_INSTALLED, SOFTWARE, Overview, agreement, versions
from runbook.overview.preflight import Preflight
from runbook.run.resuming.scope import Scope
from runbook.views.findings import Finding, Severity
from tests.support.models.docker import HUNG, add_container, running_docker, silenced, without_docker
from tests.support.models.host import ModelHost
from tests.support.models.system import with_system
from tests.support.recorded.zookeeper import site

HOME = site().zookeeper.home


def with_zookeeper(host: ModelHost, logged: str) -> ModelHost:
    host.given[MatchingLines] = LogLines((f"environment:zookeeper.version={logged}",) if logged else ())
    return host.write(f"{HOME}/bin/zkServer.sh", "", mode=0o755).write(f"{site().zookeeper.log_dir}/zookeeper.log", "")


def document() -> ModelHost:
    """Return node 3 as in 0.3 of the source document."""
    host = with_zookeeper(with_system(running_docker()), "3.4.6-169--1, built on 02/10/2016 05:49 GMT")
    host.given[ProgramVersion("mesos-master")] = "mesos 0.28.0"
    host.given[ProgramVersion("docker")] = "Docker version 1.11.1, build 5604cbe"
    add_container(host, "registry", "registry:2.3.0")
    add_container(host, "mesos-79f63b10-S4.4c57ed91", "centos:latest")
    return host.install("marathon", "1.1.1-1.0.472.el7")


def test_versions_are_those_of_the_document() -> None:
    assert versions(site(), document().facts()) == {
        "OS": "CentOS Linux 7 (Core)",
        "kernel": "3.10.0-327.el7.x86_64",
        "ZooKeeper": "3.4.6-169--1",
        "mesos": "0.28.0",
        "marathon": "1.1.1",
        "docker": "1.11.1",
        "registry": "registry:2.3.0",
    }


def test_missing_software_is_not_installed() -> None:
    installed = versions(site(), with_system(without_docker()).facts())
    assert [installed[name] for name in SOFTWARE[2:]] == [NOT_INSTALLED] * 5


@pytest.mark.parametrize(
    ("logged", "jar", "version"),
    [
        ("", "zookeeper-3.4.6.2.4.0.0-169.jar", "3.4.6.2.4.0.0-169"),
        ("", "other.jar", "installed, never started"),
        ("3.8.0-${mvngit.commit.id}, built on 2024-12-29 17:54 UTC", "other.jar", "3.8.0"),
    ],
)
def test_the_version_of_zookeeper(logged: str, jar: str, version: str) -> None:
    host = with_zookeeper(document(), logged).write(f"{HOME}/{jar}", "")
    assert versions(site(), host.facts())["ZooKeeper"] == version


def test_programs_that_do_not_start_are_installed() -> None:
    host = with_system(without_docker())
    host.given[ProgramVersion] = Unknown("error while loading shared libraries")
    installed = versions(site(), host.facts())
    assert installed["mesos"] == installed["docker"] == "installed, does not start"


def test_only_the_container_of_the_parameters_is_the_registry() -> None:
    assert (
        versions(site(), add_container(with_system(running_docker()), "other", "registry:2").facts())["registry"]
        == NOT_INSTALLED
    )


def test_a_hung_docker_hides_no_other_version() -> None:
    installed = versions(site(), silenced(document(), HUNG).facts())
    assert (installed["registry"], installed["mesos"]) == ("unknown", "0.28.0")


@pytest.mark.parametrize("content", ["", "NAME='CentOS", "PRETTY_NAME='CentOS Linux 7'; exit 3"])
def test_a_malformed_os_release_hides_no_other_version(content: str) -> None:
    installed = versions(site(), document().write("/etc/os-release", content).facts())
    assert installed["kernel"] != NOT_INSTALLED
    assert installed["OS"] == NOT_INSTALLED


@pytest.mark.parametrize(
    ("address", "expected"),
    [("192.0.2.1", "✓ the same"), ("192.0.2.9", "⚠ not on any interface"), ("node1.example.net", "– a name")],
)
def test_the_address_is_compared_with_those_of_the_host(address: str, expected: str) -> None:
    assert agreement(address, ["192.0.2.1", "198.51.100.1"]) == expected


@pytest.mark.parametrize("mode", ["plan", "apply", "verify"])
def test_a_host_name_that_maps_to_the_loopback_is_drift(
    mode: str, working_directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A rollout works around it, but a name that is mapped later breaks programs that resolve it."""
    file = working_directory / "site.yml"
    file.write_text("name: x\nhosts: [{name: node1, address: 127.0.0.1, roles: [docker]}]\n")
    warning = Finding("node1", "node1 is 127.0.0.1", "/etc/hosts line 2 maps node1", "remove it", Severity.WARNING)
    monkeypatch.setattr(preflight, "run", lambda site, hosts: Preflight("x", (), {"address": (warning,)}))
    chapter = Overview.open(file, mode)
    chapter.check_hosts()
    if mode == "verify":
        with pytest.raises(DriftFound, match="node1: /etc/hosts line 2 maps node1"):
            chapter.finish()
    else:
        assert chapter.finish().outcome == "ok"


@pytest.fixture
def node2_refuses(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The parameter file of two hosts, of which the second refuses the login."""
    file = working_directory / "site.yml"
    hosts = ", ".join(f"{{name: node{n}, address: 127.0.0.{n}, roles: [docker]}}" for n in (1, 2))
    file.write_text(f"name: x\nhosts: [{hosts}]\n")
    login = (
        Finding("node1", "root", "", "", Severity.OK),
        Finding("node2", "refused", "the key was refused", "install it", Severity.PROBLEM),
    )
    monkeypatch.setattr(preflight, "run", lambda site, hosts: Preflight("x", (), {"login": login, "address": ()}))
    return file


@pytest.mark.parametrize("selected", [(), ("node2",)])
def test_a_plan_fails_on_a_host_that_is_not_ready(
    node2_refuses: Path, selected: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(SCOPE_VARIABLE, Scope(hosts=selected).environment()[SCOPE_VARIABLE])
    chapter = Overview.open(node2_refuses, "plan")
    chapter.check_hosts()
    with pytest.raises(ChapterFailed, match="node2: the key was refused"):
        chapter.finish()


@pytest.mark.parametrize("mode", ["plan", "apply", "verify"])
def test_a_host_that_is_left_out_need_not_be_ready(
    node2_refuses: Path, mode: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(SCOPE_VARIABLE, Scope(hosts=("node1",)).environment()[SCOPE_VARIABLE])
    chapter = Overview.open(node2_refuses, mode)
    chapter.check_hosts()
    summary = chapter.finish()
    assert summary.outcome == "ok"
    assert "partial: section 0: not selected" in summary.limits()
