"""Probes that share their queries print what they print alone, with fewer processes."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest
from local_host import LocalHost, one_line

from runbook.remote.engine.step import Step
from runbook.remote.queries import probe_pieces, setups
from runbook.remote.ssh.shell import Piece, shared, shared_value
from runbook.steps import File, Package, Service
from runbook.steps.images import Image

Calls = Callable[..., list[str]]

RPM = """\
format=$3; shift 3; status=0
for name; do
  case $format in (*NAME*) suffix="  $name";; (*) suffix=;; esac
  case $name in
    (missing) echo "package $name is not installed"; status=1;;
    (kernel) echo "3.10-1$suffix"; echo "3.10-2$suffix";;
    (*) echo "1.0-${#name}$suffix";;
  esac
done
exit $status"""
SYSTEMCTL = """\
properties=$3; shift 3
for name; do
  name=${name%.service}
  [ "$name" != broken ] || { echo 'no bus' >&2; exit 1; }
  [ "$name" != alias ] || name=primary
  echo "MainPID=${#name}"
  case $properties in (Id,*) echo "Id=$name.service";; esac
  printf 'LoadState=loaded\\nUnitFileState=\\n\\n'
done"""
DOCKER = """\
[ "$1" = inspect ] || exit 0
shift 5; status=0
for tag; do if [ "$tag" = missing:1 ]; then status=1; else echo "sha256:$tag []"; fi; done
exit $status"""


@pytest.fixture
def calls(host: LocalHost, program: Callable[[str, str], None], tmp_path: Path) -> Calls:
    """Compare the probes of steps, alone and together. Return the calls of the given programs when together."""
    log = tmp_path / "calls"

    def compare(steps: Sequence[Step], **programs: str) -> list[str]:
        for name, text in programs.items():
            program(name, f"echo {name} >> {log}\n{text}")
        alone = host.run(*(Piece(str(n), step.probe(), short=True) for n, step in enumerate(steps)))
        assert len(alone) == len(steps)
        log.write_text("")
        shared = setups([step.queries for step in steps])
        pieces = (Piece(str(n), step.probe(), short=True, setup=shared[n]) for n, step in enumerate(steps))
        assert host.run(*pieces) == alone
        return log.read_text().split()

    return compare


def real(*names: str) -> dict[str, str]:
    return {name: f'exec {shutil.which(name)} "$@"' for name in names}


def files(directory: Path, *names: str) -> list[Step]:
    for name in names:
        (directory / name).write_text(name)
    return [File(str(directory / name), "a") for name in names]


def test_files_cost_one_stat_and_one_hash(calls: Calls, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "fifo")
    (tmp_path / "link").symlink_to("a")
    others = [File(str(tmp_path / name), "") for name in ("fifo", "link", "absent", "bin")]
    steps = [*others, *files(tmp_path, "a", "aa", "b.conf"), one_line(str(tmp_path / "a"), "x")]
    assert calls(steps, **real("stat", "sha256sum")) == ["stat", "sha256sum"]


def test_paths_that_need_quotes_are_probed_alone(calls: Calls, tmp_path: Path) -> None:
    assert len(calls(files(tmp_path, "a", "b", "*", "a\n", "a\\b", "$(exit)"), **real("sha256sum"))) == 1 + 4


@pytest.mark.parametrize(("name", "count"), [("right", 1), ("wrong", 3)])
def test_a_wrong_label_is_reported_for_its_file(calls: Calls, tmp_path: Path, name: str, count: int) -> None:
    restorecon = 'for p; do case $p in (*/wrong) echo "restorecon reset $p";; esac; done'
    assert calls(files(tmp_path, "a", name), selinuxenabled=":", restorecon=restorecon).count("restorecon") == count


def test_installed_packages_cost_one_rpm(calls: Calls) -> None:
    assert len(calls([*map(Package, ("mesos", "missing", "kernel", "os"))], rpm=RPM)) == 1 + 1


@pytest.mark.parametrize(("name", "count"), [("marathon", 1), ("alias", 2), ("broken", 3)])
def test_units_cost_one_systemctl_if_it_names_all(calls: Calls, name: str, count: int) -> None:
    assert len(calls([Service("rsyslog"), Service(name)], systemctl=SYSTEMCTL)) == count


@pytest.mark.parametrize(("tag", "count"), [("a:1", 1), ("missing:1", 5)])
def test_images_cost_one_docker_if_all_exist(calls: Calls, tag: str, count: int) -> None:
    assert len(calls([Image(name, Path("a.tar"), "0" * 64) for name in (tag, "b:1")], docker=DOCKER)) == count


def together(host: LocalHost, *scripts: str) -> list[tuple[str, str, int | None]]:
    frames = host.run(*probe_pieces({str(n): (script, ()) for n, script in enumerate(scripts)}))
    return [(frame.out, frame.err, frame.status) for frame in frames.values()]


def test_a_shared_command_runs_once_also_within_another(host: LocalHost, tmp_path: Path) -> None:
    command = f"echo run >> {tmp_path}/runs; echo 'a  *'"
    outer = shared(f"{shared(command)} | tr a b")
    outputs = together(host, outer, outer, f'v={shared_value(command)}; echo "$v"')
    assert outputs == [("b  *\n", "", 0), ("b  *\n", "", 0), ("a  *\n", "", 0)]
    assert (tmp_path / "runs").read_text() == "run\n"


def test_a_shared_command_that_fails_does_so_in_each_probe(host: LocalHost) -> None:
    script = shared("echo half; echo broken >&2; exit 3")
    assert together(host, script, script) == [("half\n", "broken\n", 3)] * 2


@pytest.mark.parametrize(("state", "address"), [("active", "usual"), ("inactive", "unix:///run/docker-is-stopped")])
def test_a_shared_command_does_not_start_a_stopped_docker(
    host: LocalHost, program: Callable[[str, str], None], state: str, address: str
) -> None:
    host.environment["DOCKER_HOST"] = "usual"
    program("systemctl", f"echo active; echo {state}; [ {state} = active ]")
    program("docker", 'echo "$DOCKER_HOST"')
    assert together(host, shared("docker info"), shared("docker info")) == [(f"{address}\n", "", 0)] * 2
