"""Logs and files of containers, through the facts' own scripts and a double of Docker's client."""

from pathlib import Path

import pytest

from runbook.hosts.facts import Fact, HostFacts, Unknown
from runbook.hosts.facts.container_files import ContainerFile, EditedPaths, RegistryFiles
from runbook.hosts.facts.containers import AllContainers, ContainerLog, ContainerMatches
from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.logs import JournalMatches, LogLines, LogMatches
from tests.support.hosts.local import PRESENT, LocalHost
from tests.support.models.given_facts import printing


def with_docker(directory: Path, script: str) -> HostFacts:
    for name, text in {"docker": script, "systemctl": "exit 3"}.items():
        (directory / name).write_text(f"#!/bin/sh\n{text}\n")
        (directory / name).chmod(0o755)
    return LocalHost(PRESENT[0], directory / "state", environment={"PATH": f"{directory}:/usr/bin:/bin"}).facts()


def test_a_listed_name_leaves_out_the_aliases_of_links() -> None:
    output = Fetched(0, 'CONTAINER ID|NAMES\n1|web/db,db|mysql:5.7|1 day|Exited (0)||"mysqld"\n')
    assert [container.name for container in printing({AllContainers: output}).need(AllContainers())] == ["db"]


@pytest.mark.parametrize(("docker", "lines"), [(":", ()), ("echo out; printf 'status 1' >&2", ("out", "status 1"))])
def test_a_log_has_both_streams(tmp_path: Path, docker: str, lines: tuple[str, ...]) -> None:
    assert with_docker(tmp_path, docker).need(ContainerLog("db")).lines == lines


def test_the_host_selects_lines_before_it_limits_them(tmp_path: Path) -> None:
    log = tmp_path / "log"
    log.write_text("1 error real\n" + "2 note\n3 error routine\n" * 50)
    (tmp_path / "journalctl").symlink_to("docker")
    host = with_docker(tmp_path, f"cat {log}")
    for fact in (
        ContainerMatches("db", 2, hours=1, pattern="error", ignored="routine"),
        JournalMatches((), 2, pattern=".*error.*", ignored="routine"),
        LogMatches(str(log), 2, "error", "routine"),
    ):
        assert host.need(fact).lines == ("1 error real",)
    assert host.need(ContainerMatches("db", hours=1, pattern="absent")).lines == ()
    assert host.need(LogMatches(str(log), 2, "absent")).lines == ()
    assert host.value(LogMatches(f"{log}.1", 2, "error")) is None


def test_the_times_of_a_log_may_have_any_zone() -> None:
    lines = ("1970-01-01T08:00:59.000000001+08:00 former", "1969-12-31T19:01:01-05:00 west", "1970-01-01T00:01:02Z utc")
    assert LogLines(lines).stamped_since(60) == ["west", "utc"]


def test_only_docker_can_call_a_log_missing(tmp_path: Path) -> None:
    assert with_docker(tmp_path, "echo 'Error: No such container: db' >&2; exit 1").value(ContainerLog("db")) is None
    assert with_docker(tmp_path, "echo 'no reading' >&2; exit 1")[ContainerLog("db")] == Unknown("no reading")


@pytest.mark.parametrize(
    "docker", ['[ $1 = exec ] && shift 2 && exec "$@"', "[ $1 = cp ] && tar -C HERE -cf - c.yml"], ids=["exec", "cp"]
)
def test_a_file_is_read_from_a_running_or_a_stopped_container(tmp_path: Path, docker: str) -> None:
    (tmp_path / "c.yml").write_text("secret: heron\n")
    file = with_docker(tmp_path, docker.replace("HERE", str(tmp_path))).need(ContainerFile("1", f"{tmp_path}/c.yml"))
    assert file.text == "secret: heron\n"
    assert "heron" not in repr(file)


def test_added_and_changed_paths_are_edited(tmp_path: Path) -> None:
    host = with_docker(tmp_path, "printf '%s\\n' 'A /a b' 'C /c' 'D /d' 'A /e/f' 'C /other'")
    assert host.need(EditedPaths("1", ("/a b", "/c", "/d", "/e"))) == {"/a b", "/c"}


@pytest.mark.parametrize("fetched", [Fetched(0), Fetched(0, "hello world\n"), Fetched(1, "", "broken\n")])
@pytest.mark.parametrize(
    "fact", [ContainerLog("1"), ContainerFile("1", "/a"), EditedPaths("1", ("/a",)), RegistryFiles("/a")], ids=repr
)
def test_output_without_an_answer_is_unknown(fact: Fact[object], fetched: Fetched) -> None:
    assert isinstance(printing({type(fact): fetched})[fact], Unknown)
