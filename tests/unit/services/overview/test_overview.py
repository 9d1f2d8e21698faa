"""Chapter 0: versions and addresses from the output of hosts, and the effect of preflight on the chapter."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from local_host import PRESENT, SHELLS
from zookeeper_payloads import site

from runbook.errors import ChapterFailed, DriftFound
from runbook.findings import Finding, Severity
from runbook.rollout.resuming import scope
from runbook.rollout.resuming.scope import Scope
from runbook.services.overview import preflight
from runbook.services.overview.chapter import NOT_INSTALLED, SOFTWARE, Overview, agreement, question, versions
from runbook.services.overview.preflight import Preflight

# 0.3 of the source document, on node 3
DOCUMENT = """\
OS=CentOS Linux 7 (Core)
kernel=3.10.0-327.el7.x86_64
ZooKeeper=3.4.6-169--1, built on 02/10/2016 05:49 GMT
mesos=mesos 0.28.0
marathon=1.1.1
docker=Docker version 1.11.1, build 5604cbe
container=registry registry:2.3.0
container=mesos-79f63b10-S4.4c57ed91 centos:latest
"""


def test_versions_are_those_of_the_document() -> None:
    assert versions(site(), DOCUMENT) == {
        "OS": "CentOS Linux 7 (Core)",
        "kernel": "3.10.0-327.el7.x86_64",
        "ZooKeeper": "3.4.6-169--1",
        "mesos": "0.28.0",
        "marathon": "1.1.1",
        "docker": "1.11.1",
        "registry": "registry:2.3.0",
    }


def test_missing_software_is_not_installed() -> None:
    installed = versions(site(), "OS=Debian GNU/Linux 12 (bookworm)\nkernel=6.1\n")
    assert [installed[name] for name in SOFTWARE[2:]] == [NOT_INSTALLED] * 5


@pytest.mark.parametrize(
    ("output", "version"),
    [
        ("ZooKeeper=\nzookeeper_jar=3.4.6.2.4.0.0-169.jar\n", "3.4.6.2.4.0.0-169"),
        ("ZooKeeper=\n", "installed, never started"),
        ("ZooKeeper=3.8.0-${mvngit.commit.id}, built on 2024-12-29 17:54 UTC\n", "3.8.0"),
    ],
)
def test_the_version_of_zookeeper(output: str, version: str) -> None:
    assert versions(site(), output)["ZooKeeper"] == version


def test_programs_that_do_not_start_are_installed() -> None:
    installed = versions(site(), "mesos=\ndocker=\n")
    assert installed["mesos"] == installed["docker"] == "installed, does not start"


def test_only_the_container_of_the_parameters_is_the_registry() -> None:
    assert versions(site(), "container=other registry:2\n")["registry"] == NOT_INSTALLED


@pytest.mark.parametrize("shell", PRESENT)
@pytest.mark.parametrize("content", [None, "NAME='CentOS", "PRETTY_NAME='CentOS Linux 7'; exit 3"])
def test_a_missing_or_malformed_os_release_does_not_end_the_question(
    tmp_path: Path, shell: str, content: str | None
) -> None:
    """CentOS 6 has none; and errors of `.`, a special built-in utility, end a POSIX shell (POSIX, 2.8.1)."""
    if content is not None:
        (tmp_path / "os-release").write_text(content)
    text = question(site()).replace("/etc/os-release", str(tmp_path / "os-release"))
    done = subprocess.run([*SHELLS[shell], "-s"], input=text, text=True, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert versions(site(), done.stdout)["kernel"] != NOT_INSTALLED
    assert "OS=" not in done.stdout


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
    chapter.preflight()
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
    monkeypatch.setenv(scope.VARIABLE, Scope(hosts=selected).environment()[scope.VARIABLE])
    chapter = Overview.open(node2_refuses, "plan")
    chapter.preflight()
    with pytest.raises(ChapterFailed, match="node2: the key was refused"):
        chapter.finish()


@pytest.mark.parametrize("mode", ["plan", "apply", "verify"])
def test_a_host_that_is_left_out_need_not_be_ready(
    node2_refuses: Path, mode: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(scope.VARIABLE, Scope(hosts=("node1",)).environment()[scope.VARIABLE])
    chapter = Overview.open(node2_refuses, mode)
    chapter.preflight()
    summary = chapter.finish()
    assert summary.outcome == "ok"
    assert "partial: section 0: not selected" in summary.limits()
