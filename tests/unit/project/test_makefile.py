"""Tests run without the caller's settings of Python, locale and terminal; the targets for operators keep them."""

import os
import re
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

from tests.support.hosts.local import write_program
from tests.support.needs import needs_root

ROOT = Path(__file__).parents[3]
DROPPED = {
    **dict.fromkeys(("PYTHONUNBUFFERED", "PYTHONUTF8", "PYTHONPATH", "NO_COLOR", "FORCE_COLOR", "CLICOLOR_FORCE"), "1"),
    **dict.fromkeys(("LANG", "LANGUAGE", "LC_ALL", "LC_TIME"), "C"),
    **dict.fromkeys(("TERM", "TERM_PROGRAM", "COLORTERM"), "xterm"),
    **dict.fromkeys(("PY_COLORS", "TTY_COMPATIBLE"), "1"),
    **dict.fromkeys(("COLUMNS", "LINES"), "50"),
}
KEPT = dict.fromkeys(
    ("PYTHON", "HOME", "https_proxy", "PIP_INDEX_URL", "UV_DEFAULT_INDEX", "SSL_CERT_FILE", "RUNBOOK_LAB_DIR"), "kept"
)


def received(directory: Path, *command: str | Path) -> set[str]:
    """Run a command with all those variables, and return the ones that reach the programs it starts."""
    for name in ("pytest", "python", "runbook", "make"):
        write_program(directory / "bin", name, "env")
    environment = DROPPED | KEPT | {"PATH": f"{directory / 'bin'}:{os.environ['PATH']}"}
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=True)
    return {line.partition("=")[0] for line in done.stdout.splitlines()} & {*DROPPED, *KEPT}


def make(directory: Path, target: str) -> set[str]:
    """Make a target without installing anything."""
    doubles = (
        "BIN=bin",
        "MAKE=bin/make",
        "need=",
        "--old-file=lab",
        "--old-file=lab-prerequisites",
        "--old-file=.venv/.third-party",
        "--old-file=.venv/.mutation",
    )
    program = shutil.which("make") or pytest.skip("make is not installed")
    return received(
        directory, program, "-s", "-f", ROOT / "Makefile", "-o", "environment", "-o", "check", *doubles, *target.split()
    )


@pytest.mark.parametrize(
    "target",
    [
        "test",
        "test-integration",
        "test-long PART=export",
        "test-all",
        "test-operations",
        "sweep",
        "soak-simulation",
        "soak-bank",
        "mutation",
    ],
)
def test_tests_do_not_inherit_settings(tmp_path: Path, target: str) -> None:
    assert make(tmp_path, target) == {*KEPT}


def test_ci_does_not_inherit_settings(tmp_path: Path) -> None:
    write_program(tmp_path / "bin", "id", "echo 1000")
    assert received(tmp_path, ROOT / ".ci" / "run") == {*KEPT}


def test_ci_allows_no_skip(tmp_path: Path) -> None:
    write_program(tmp_path, "id", "echo 1000")
    write_program(tmp_path, "make", f'exec {shutil.which("make")} --dry-run -o environment MAKE=true "$@"')
    printed = subprocess.check_output([ROOT / ".ci" / "run"], env={"PATH": f"{tmp_path}:{os.defpath}"}, text=True)
    assert printed.count("/pytest -p tests.support.no_skips ") == printed.count("/pytest ") == 2


@pytest.mark.parametrize(("installed", "chosen"), [("python3.15", "python3.15"), ("python3.14", "python3")])
def test_make_prefers_the_supported_python_to_the_systems(tmp_path: Path, installed: str, chosen: str) -> None:
    write_program(tmp_path, installed, "")
    command = [shutil.which("make"), "--dry-run", "environment", f"VENV={tmp_path / 'venv'}"]
    (tmp_path / "getconf").symlink_to(shutil.which("getconf"))
    printed = subprocess.check_output(command, cwd=ROOT, env={"PATH": str(tmp_path)}, text=True)
    assert f"\n{chosen} -m venv " in printed


CI_TARGETS = """\
quick-programs environment:
	@mkdir -p .venv ../python/bin; echo installed > ../python/bin/file
	@ln -s "$$HOME/python/bin/file" .venv/file; echo "home = $$HOME/python/bin" > .venv/pyvenv.cfg
test:
	@echo $@ $$(id -un) $$(cat "$(CURDIR)/.venv/file") $(PYTEST_FLAGS)
	@git ls-files --error-unmatch Makefile >/dev/null; touch left $$HOME/left; exit $$(cat status)
test-integration:
	@echo $@ $$(id -un)
"""


@needs_root
@pytest.mark.parametrize(("status", "following"), [(0, ["test-integration root"]), (1, [])])
def test_ci_runs_the_quick_tests_without_root(tmp_path: Path, status: int, following: list[str]) -> None:
    """The clone, and the Python to which its .venv links, lie in a directory that only root may enter."""
    clone = tmp_path / "only for root" / "clone"
    shutil.copytree(ROOT / ".ci", clone / ".ci")
    clone.parent.chmod(0o700)
    for name, text in {"Makefile": CI_TARGETS, ".gitignore": ".venv\n", "status": str(status)}.items():
        (clone / name).write_text(text)
    for words in ("init", "add Makefile", "-c user.name=test -c user.email=test@localhost commit -m first"):
        subprocess.run(["git", *words.split()], cwd=clone, check=True, capture_output=True)
    environment = {"PATH": os.environ["PATH"], "HOME": str(clone.parent)}
    done = subprocess.run(
        ["bash", ".ci/run"], cwd=clone, env=environment, umask=0o077, capture_output=True, text=True, check=False
    )
    lines = [line for line in done.stdout.splitlines() if line.startswith("test")]
    assert lines == ["test nobody installed -p tests.support.no_skips", *following], done.stderr
    assert bool(done.returncode) == bool(status)
    assert [path for path in clone.parent.rglob("*") if path.name == "left" or path.owner() != "root"] == []


@pytest.mark.parametrize(
    ("variables", "arguments"),
    [
        ({}, "parameters/lab.yml --mode apply --yes"),
        ({"SITE": "./parameters/lab.yml"}, "./parameters/lab.yml --mode apply --yes"),
        ({"RUNBOOK_LAB_SITE": "/srv/lab2.yml"}, "/srv/lab2.yml --mode apply --yes"),
        ({"SITE": "parameters/mine.yml"}, "parameters/mine.yml --mode apply"),
        ({"RUNBOOK_LAB_SITE": "/srv/lab2.yml", "SITE": "parameters/lab.yml"}, "parameters/lab.yml --mode apply"),
    ],
)
def test_rollout_approves_gates_only_on_its_lab(tmp_path: Path, variables: dict[str, str], arguments: str) -> None:
    command = [shutil.which("make"), "--dry-run", "-f", ROOT / "Makefile", "-o", "lab", "rollout"]
    printed = subprocess.check_output(command, cwd=tmp_path, env={"PATH": os.defpath} | variables, text=True)
    assert printed.partition("|")[0].strip() == f".venv/bin/runbook rollout {arguments}"


def test_no_other_file_can_be_declared_to_be_the_lab(tmp_path: Path) -> None:
    command = [shutil.which("make"), "--dry-run", "-f", ROOT / "Makefile", "-o", "lab", "rollout", "LAB_SITE=mine.yml"]
    printed = subprocess.check_output(command, cwd=tmp_path, env={"PATH": os.defpath}, text=True)
    assert printed.partition("|")[0].strip() == ".venv/bin/runbook rollout parameters/lab.yml --mode apply --yes"


@pytest.mark.parametrize("target", ["rollout", "open"])
def test_an_operator_keeps_terminal_and_locale(tmp_path: Path, target: str) -> None:
    assert make(tmp_path, target) == {*KEPT, *DROPPED}


def run_make(directory: Path, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run make in a directory whose `bin` comes first in PATH."""
    environment = {"PATH": f"{directory}/bin:{os.defpath}", **variables}
    command = [shutil.which("make"), "-s", "-f", ROOT / "Makefile", "BIN=bin", *arguments]
    return subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("status", [0, 1])
def test_rollout_ends_with_its_report(tmp_path: Path, status: int) -> None:
    write_program(tmp_path / "bin", "runbook", f"mkdir 'a b'; touch 'a b/report.html'; echo 'a b'; exit {status}")
    done = run_make(tmp_path, "-o", "lab", "rollout")
    following = "" if status else "next:   bin/runbook status parameters/lab.yml\n"
    assert done.stdout == "a b\n"
    assert done.stderr.partition("make: ")[0] == f"\nreport: a b/report.html\n{following}"
    assert bool(done.returncode) == bool(status)


@pytest.mark.parametrize("target", ["rollout", "test-integration", "test-all"])
@pytest.mark.parametrize(("system", "reason"), [("Darwin", "it needs Linux"), ("Linux", "there is no Docker engine")])
def test_nothing_is_installed_where_no_lab_can_run(tmp_path: Path, target: str, system: str, reason: str) -> None:
    write_program(tmp_path / "bin", "uname", f"echo {system}")
    done = run_make(tmp_path, target, DOCKER_HOST=f"unix://{tmp_path}/none")
    assert done.stderr.startswith(f"The lab cannot run here: {reason}")
    assert "make test " in done.stderr
    assert (done.returncode, done.stdout, os.listdir(tmp_path)) == (2, "", ["bin"])


def test_access_to_an_engine_is_enough_for_the_lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_program(tmp_path / "bin", "id", "echo 1000")
    monkeypatch.chdir(tmp_path)  # the path of a socket must be short
    with socket.socket(socket.AF_UNIX) as engine:
        engine.bind("docker.sock")
        assert run_make(tmp_path, "lab-prerequisites", DOCKER_HOST="unix://docker.sock").returncode == 0


@pytest.mark.parametrize(
    "target", ["test-integration", "test-long", "test-operations", "sweep", "test-all", "example", "transcripts"]
)
def test_a_target_says_first_that_it_recreates_the_nodes(tmp_path: Path, target: str) -> None:
    done = run_make(tmp_path, "-o", "lab-prerequisites", "PART=export", target)  # it finds nothing to install from
    assert done.stdout.startswith("This recreates the lab's nodes")


def test_the_quick_tests_leave_the_lab_alone(tmp_path: Path) -> None:
    commands = run_make(tmp_path, "--dry-run", "-o", "environment", "MAKE=true", "test").stdout
    assert "bin/pytest" in commands
    assert not re.search(r"\blab\b", commands)


def test_each_long_test_belongs_to_a_part_of_the_makefile(tmp_path: Path) -> None:
    offered = run_make(tmp_path, "test-long").stderr.splitlines()[0].partition(": ")[2].split()
    files = [*ROOT.glob("tests/**/*.py"), *ROOT.glob("rehearsal/tests/**/*.py")]
    marks = {mark for file in files for mark in re.findall(r"mark\.long\b(\(.*?\))?", file.read_text("utf-8"))}
    assert marks == {f'(part="{part}")' for part in offered}
