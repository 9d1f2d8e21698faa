"""requirements.lock holds every dependency for each Python that the project supports.

Markers in the lock are for the target's Python. pip's --python-version does not apply to them, so they are evaluated
here with the target's values.
"""

from __future__ import annotations

import re
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

import pytest
from packaging.markers import default_environment
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.utils import canonicalize_name

import runbook

ROOT = Path(__file__).parents[3]
PYTHONS = ["3.11.0", "3.12.0", "3.13.0", "3.14.0"]
"""The oldest of each minor version: what installs there installs on Debian 12 (3.11.2) and 13 (3.13.5), too."""
OLD_PYTHON = "import sys; sys.version_info = (3, 9, 2)"
EXTRAS = re.findall(r"--extra (\w+)", (ROOT / "Makefile").read_text(encoding="utf-8"))
"""The optional dependencies that `make lock` includes."""


def project(path: str) -> dict[str, Any]:
    """The table `project` of a pyproject.toml."""
    return dict(tomllib.loads((ROOT / path).read_text(encoding="utf-8"))["project"])


def pins(python: str) -> dict[str, tuple[str, int]]:
    """The version that a CPython on Linux installs of each distribution, and the number of its hashes."""
    environment = default_environment() | {"python_full_version": python, "python_version": python.rpartition(".")[0]}
    found = {}
    for line in (ROOT / "requirements.lock").read_text(encoding="utf-8").replace("\\\n", " ").splitlines():
        requirement = Requirement(re.sub(r"\s+--hash=\S+", "", line).strip())
        if requirement.marker is None or requirement.marker.evaluate(dict(environment)):
            name = canonicalize_name(requirement.name)
            assert name not in found
            found[name] = str(requirement.specifier).removeprefix("=="), line.count("--hash=")
    return found


@pytest.mark.parametrize("python", PYTHONS)
def test_lock_satisfies_every_dependency(python: str) -> None:
    locked = pins(python)
    assert all(hashes for _, hashes in locked.values())
    product, rehearsal = project("pyproject.toml"), project("rehearsal/pyproject.toml")
    extras = [text for name in EXTRAS for text in product["optional-dependencies"][name]]
    for text in [*product["dependencies"], *rehearsal["dependencies"], *extras]:
        requirement = Requirement(text)
        version, _ = locked[canonicalize_name(requirement.name)]
        assert requirement.specifier.contains(version), text


def test_conda_installs_the_extras_of_the_lock() -> None:
    assert f"-e .[{','.join(EXTRAS)}]" in (ROOT / "environment.yml").read_text(encoding="utf-8")


def test_supported_pythons_are_locked() -> None:
    supported = SpecifierSet(project("pyproject.toml")["requires-python"])
    minors = {f"3.{minor}" for minor in range(30) if supported.contains(f"3.{minor}.9")}
    assert minors == {python.rpartition(".")[0] for python in PYTHONS}


@pytest.mark.lock
@pytest.mark.timeout(600)
@pytest.mark.parametrize("python", PYTHONS)
def test_every_pin_can_be_installed(python: str, tmp_path: Path) -> None:
    """Run by `make lock`: asks the package index for every pin."""
    listed = tmp_path / "pins.txt"
    listed.write_text("".join(f"{name}=={version}\n" for name, (version, _) in pins(python).items()), encoding="utf-8")
    command = [sys.executable, "-m", "pip", "install", "-q", "--dry-run", "--no-deps", "--only-binary=:all:"]
    target = ["--python-version", python, "--target", str(tmp_path / "target"), "-r", str(listed)]
    done = subprocess.run([*command, *target], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def test_another_python_is_refused_before_anything_is_installed(tmp_path: Path) -> None:
    python = tmp_path / "python"
    python.write_text(f'#!/bin/sh\n[ "$1" = -V ] && echo Python 3.9.2 || {sys.executable} -c "{OLD_PYTHON}; $2"\n')
    python.chmod(0o755)
    command = ["make", "environment", f"PYTHON={python}", f"VENV={tmp_path / 'venv'}"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    oldest, newest = (version.rpartition(".")[0] for version in (PYTHONS[0], PYTHONS[-1]))
    assert f"runbook needs Python {oldest} to {newest}, and {python} is Python 3.9.2" in done.stderr
    assert not (tmp_path / "venv").exists()


def test_windows_is_refused_in_one_line() -> None:
    program = "import sys; sys.platform = 'win32'; import runbook.cli"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert done.stderr == "runbook does not run on Windows: install it on Linux, for instance in WSL 2\n"


def test_the_version_is_that_of_the_distribution() -> None:
    assert runbook.__version__ == project("pyproject.toml")["version"]
