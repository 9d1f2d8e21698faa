"""requirements.lock holds every dependency, and all files ask for the same Python."""

import re
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

import runbook

ROOT = Path(__file__).parents[3]
PYTHON = (ROOT / ".python-version").read_text(encoding="utf-8").strip()
OLD_PYTHON = "import sys; sys.version_info = (3, 14, 8)"
EXTRAS = re.findall(r"--extra (\w+)", (ROOT / "Makefile").read_text(encoding="utf-8"))
"""The optional dependencies that `make lock` includes."""


def project(path: str) -> dict[str, Any]:
    """The table `project` of a pyproject.toml."""
    return dict(tomllib.loads((ROOT / path).read_text(encoding="utf-8"))["project"])


def pins() -> dict[str, tuple[str, int]]:
    """The version that this Python installs of each distribution, and the number of its hashes."""
    found = {}
    for line in (ROOT / "requirements.lock").read_text(encoding="utf-8").replace("\\\n", " ").splitlines():
        requirement = Requirement(re.sub(r"\s+--hash=\S+", "", line).strip())
        if requirement.marker is None or requirement.marker.evaluate():
            name = canonicalize_name(requirement.name)
            assert name not in found
            found[name] = str(requirement.specifier).removeprefix("=="), line.count("--hash=")
    return found


def test_lock_satisfies_every_dependency() -> None:
    locked = pins()
    assert all(hashes for _, hashes in locked.values())
    product, rehearsal = project("pyproject.toml"), project("rehearsal/pyproject.toml")
    extras = [text for name in EXTRAS for text in product["optional-dependencies"][name]]
    for text in [*product["dependencies"], *rehearsal["dependencies"], *extras]:
        requirement = Requirement(text)
        version, _ = locked[canonicalize_name(requirement.name)]
        assert requirement.specifier.contains(version), text


def test_conda_installs_the_extras_of_the_lock() -> None:
    assert f"-e .[{','.join(EXTRAS)}]" in (ROOT / "environment.yml").read_text(encoding="utf-8")


def test_all_files_ask_for_the_same_python() -> None:
    for path in ("pyproject.toml", "rehearsal/pyproject.toml"):
        assert project(path)["requires-python"] == f">={PYTHON}"
    assert f"python >={PYTHON}\n" in (ROOT / "environment.yml").read_text(encoding="utf-8")


@pytest.mark.lock
@pytest.mark.timeout(600)
def test_every_pin_can_be_installed(tmp_path: Path) -> None:
    """Run by `make lock`: asks the package index for every pin."""
    listed = tmp_path / "pins.txt"
    listed.write_text("".join(f"{name}=={version}\n" for name, (version, _) in pins().items()), encoding="utf-8")
    command = [sys.executable, "-m", "pip", "install", "-q", "--dry-run", "--no-deps", "--only-binary=:all:"]
    target = ["--python-version", PYTHON, "--target", str(tmp_path / "target"), "-r", str(listed)]
    done = subprocess.run([*command, *target], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def test_another_python_is_refused_before_anything_is_installed(tmp_path: Path) -> None:
    python = tmp_path / "python"
    python.write_text(f'#!/bin/sh\n[ "$1" = -V ] && echo Python 3.14.8 || {sys.executable} -c "{OLD_PYTHON}; $2"\n')
    python.chmod(0o755)
    command = ["make", "environment", f"PYTHON={python}", f"VENV={tmp_path / 'venv'}"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert f"runbook needs Python {PYTHON} or later, and {python} is Python 3.14.8" in done.stderr
    assert not (tmp_path / "venv").exists()


def test_windows_is_refused_in_one_line() -> None:
    program = "import sys; sys.platform = 'win32'; import runbook.cli"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert done.stderr == "runbook does not run on Windows: install it on Linux, for instance in WSL 2\n"


def test_the_version_is_that_of_the_distribution() -> None:
    assert runbook.__version__ == project("pyproject.toml")["version"]
