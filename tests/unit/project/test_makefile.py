"""Tests run without the caller's settings of Python, locale and terminal; the targets for operators keep them."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from local_host import write_program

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
    doubles = ("BIN=bin", "MAKE=bin/make", "need=")
    program = shutil.which("make") or pytest.skip("make is not installed")
    return received(
        directory, program, "-s", "-f", ROOT / "Makefile", "-o", "environment", "-o", "check", *doubles, target
    )


@pytest.mark.parametrize(
    "target", ["quick", "test", "test-all", "test-operations", "sweep", "soak-simulation", "soak-bank"]
)
def test_tests_do_not_inherit_settings(tmp_path: Path, target: str) -> None:
    assert make(tmp_path, target) == {*KEPT}


def test_ci_does_not_inherit_settings(tmp_path: Path) -> None:
    assert received(tmp_path, ROOT / ".ci" / "run") == {*KEPT}


def test_ci_allows_no_skip(tmp_path: Path) -> None:
    write_program(tmp_path, "make", f'exec {shutil.which("make")} --dry-run -o environment MAKE=true "$@"')
    printed = subprocess.check_output([ROOT / ".ci" / "run"], env={"PATH": f"{tmp_path}:{os.defpath}"}, text=True)
    assert "/pytest -p no_skips " in printed


def test_ci_uses_the_systems_python(tmp_path: Path) -> None:
    write_program(tmp_path, "make", 'echo "$@"')
    printed = subprocess.check_output([ROOT / ".ci" / "run"], env={"PATH": f"{tmp_path}:{os.defpath}"}, text=True)
    assert "PYTHON=/usr/bin/python3" in printed.split()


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
    assert printed.strip() == f".venv/bin/runbook rollout {arguments}"


def test_no_other_file_can_be_declared_to_be_the_lab(tmp_path: Path) -> None:
    command = [shutil.which("make"), "--dry-run", "-f", ROOT / "Makefile", "-o", "lab", "rollout", "LAB_SITE=mine.yml"]
    printed = subprocess.check_output(command, cwd=tmp_path, env={"PATH": os.defpath}, text=True)
    assert printed.strip() == ".venv/bin/runbook rollout parameters/lab.yml --mode apply --yes"


@pytest.mark.parametrize("target", ["rollout", "open"])
def test_an_operator_keeps_terminal_and_locale(tmp_path: Path, target: str) -> None:
    assert make(tmp_path, target) == {*KEPT, *DROPPED}
