"""Facts that are fetched together have the answers that they have alone, and cost fewer processes."""

import os
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from runbook.engine.applying.fetching import script_of
from runbook.hosts.facts import Found, Missing
from runbook.hosts.facts.fact import AnyFact, Fetched
from runbook.hosts.facts.files import FileDigest, FileText, WrongLabel
from runbook.hosts.facts.host import batches_of
from runbook.hosts.facts.images import InspectedImage
from runbook.hosts.facts.packages import InstalledPackage
from runbook.hosts.facts.system import ProgramPath
from runbook.hosts.facts.units import Unit
from runbook.hosts.ssh.shell import Piece, question
from tests.support.hosts.local import LocalHost

Calls = Callable[..., list[str]]

RPM = """\
shift 3; status=0
for name; do
  case $name in
    (missing) echo "package $name is not installed"; status=1;;
    (kernel) echo "$name 3.10-1 1"; echo "$name 3.10-2 2";;
    (*) echo "$name 1.0-${#name} 1";;
  esac
done
exit $status"""
SYSTEMCTL = """\
shift 2
for name; do
  [ "$name" != broken ] || { echo 'no bus' >&2; exit 1; }
  [ "$name" != alias ] || name=primary
  printf 'MainPID=%s\\nId=%s.service\\nLoadState=loaded\\nActiveState=active\\n\\n' "${#name}" "$name"
done"""
DOCKER = """\
comma=; printf '['
for word; do
  case $word in
    (missing:1) echo ']'; echo "Error: No such image: $word" >&2; exit 1;;
    (*:1) printf '%s{"Id": "sha256:%s", "RepoTags": ["%s"], "Config": {}}' "$comma" "${word%:1}" "$word"; comma=,;;
  esac
done
echo ']'"""
RESTORECON = """\
for p; do
  case $p in (*/wrong) echo "restorecon reset $p context system_u:object_r:tmp_t:s0->system_u:object_r:etc_t:s0";; esac
done"""


@pytest.fixture
def calls(host: LocalHost, program: Callable[[str, str], None], tmp_path: Path) -> Calls:
    """Compare facts, alone and together. Return the calls of the given programs when together."""
    log = tmp_path / "calls"

    def compare(facts: Sequence[AnyFact], **programs: str) -> list[str]:
        for name, text in programs.items():
            program(name, f"echo {name} >> {log}\n{text}")
        alone = [host.facts()[fact] for fact in facts]
        assert any(isinstance(answer, Found | Missing) for answer in alone), alone
        log.write_text("")
        together = host.facts()
        together.load(facts)
        assert [together[fact] for fact in facts] == alone
        return log.read_text().split()

    return compare


def real(*names: str) -> dict[str, str]:
    return {name: f'exec {shutil.which(name)} "$@"' for name in names}


def files(directory: Path, *names: str) -> list[str]:
    for name in names:
        (directory / name).write_text(name)
    return [str(directory / name) for name in names]


def test_files_cost_one_find_and_one_grep(calls: Calls, tree: Path) -> None:
    os.mkfifo(tree / "fifo")
    (tree / "link").symlink_to("a")
    (tree / "directory").mkdir()
    others = [str(tree / name) for name in ("fifo", "link", "absent", "directory")]
    paths = [*others, *files(tree, "a", "aa", "b.conf")]
    assert calls([*map(FileText, paths)], **real("find", "grep")) == ["find", "grep"]


def test_paths_that_need_quotes_cost_one_hash(calls: Calls, tree: Path) -> None:
    paths = files(tree, "a", "b", "*", "a\n", "a\\b", "$(exit)")
    assert calls([*map(FileDigest, paths)], **real("sha256sum")) == ["sha256sum"]


@pytest.mark.parametrize(("name", "count"), [("right", 1), ("wrong", 3)])
def test_a_wrong_label_is_reported_for_its_file(
    calls: Calls, host: LocalHost, tree: Path, name: str, count: int
) -> None:
    labels = [*map(WrongLabel, files(tree, "a", name))]
    assert calls(labels, selinuxenabled=":", restorecon=RESTORECON).count("restorecon") == count
    wrong = [("system_u:object_r:tmp_t:s0", "system_u:object_r:etc_t:s0")]
    assert host.facts().existing(labels) == (wrong if name == "wrong" else [])


def test_programs_are_found_in_one_run(calls: Calls, host: LocalHost) -> None:
    paths = [*map(ProgramPath, ("cat", "no-such-program", "find"))]
    calls(paths)
    assert len(batches_of(paths)) == 1
    assert host.facts().existing(paths) == [shutil.which("cat"), shutil.which("find")]


def test_packages_cost_one_rpm(calls: Calls) -> None:
    assert calls([*map(InstalledPackage, ("mesos", "missing", "kernel", "os"))], rpm=RPM) == ["rpm"]


@pytest.mark.parametrize(("name", "count"), [("marathon", 1), ("alias", 1), ("broken", 3)])
def test_units_cost_one_systemctl_if_it_shows_all(calls: Calls, name: str, count: int) -> None:
    assert len(calls([Unit("rsyslog"), Unit(name)], systemctl=SYSTEMCTL)) == count


@pytest.mark.parametrize(("tag", "count"), [("a:1", 1), ("missing:1", 2)])
def test_images_cost_one_docker_if_all_exist(calls: Calls, tag: str, count: int) -> None:
    assert len(calls([InspectedImage(tag), InspectedImage("b:1")], docker=DOCKER)) == count


@pytest.mark.parametrize(("state", "address"), [("active", "usual"), ("inactive", "unix:///run/docker-is-stopped")])
def test_a_probe_does_not_start_a_stopped_docker(
    host: LocalHost, program: Callable[[str, str], None], state: str, address: str
) -> None:
    host.environment["DOCKER_HOST"] = "usual"
    program("systemctl", f"echo active; echo {state}; [ {state} = active ]")
    program("docker", 'echo "$DOCKER_HOST"')
    frame = host.run(Piece("probe", question("docker info"), short=True))["probe"]
    assert (frame.out, frame.err, frame.status) == (f"{address}\n", "", 0)


def test_more_arguments_than_a_program_takes_are_split_into_a_few_runs(host: LocalHost) -> None:
    absent = [FileText(f"/absent/{number:0200}") for number in range(12_000)]
    assert sum(len(fact.path) for fact in absent) > 2 << 20  # the usual ARG_MAX
    batches = batches_of(absent)
    assert [fact for batch in batches for fact in batch.facts] == absent
    assert 1 < len(batches) < 30
    longest = max(batches, key=lambda batch: len(batch.facts))
    frame = host.run(Piece("fact", script_of(longest), short=True))["fact"]
    assert set(longest.answers(Fetched(frame.status, frame.out, frame.err)).values()) == {Missing()}
