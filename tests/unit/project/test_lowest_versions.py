"""The entries work with the lowest version that pyproject.toml allows of each direct dependency."""

import os
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import pytest

from tests.support.running.entries import BIN_VARIABLE

pytestmark = [pytest.mark.slow, pytest.mark.long(part="entries"), pytest.mark.timeout(1800)]
ROOT = Path(__file__).parents[3]
UV = Path(sys.executable).with_name("uv")
IMPORT_ALL = """
import importlib, pkgutil, runbook
for module in pkgutil.walk_packages(runbook.__path__, "runbook."):
    if not module.name.endswith("__main__"):
        importlib.import_module(module.name)
"""


def run(*words: str | Path, **variables: str) -> None:
    done = subprocess.run(words, cwd=ROOT, env=os.environ | variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def index_of_pip() -> dict[str, str]:
    """Return the variable that gives pip's index to uv, as the Makefile does."""
    words = [sys.executable, "-m", "pip", "config", "get", "global.index-url"]
    configured = subprocess.run(words, capture_output=True, text=True, check=False).stdout.strip()
    index = os.environ.get("PIP_INDEX_URL") or configured
    return {"UV_DEFAULT_INDEX": index} if index else {}


@pytest.fixture(scope="module")
def lowest(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory `bin` of such an environment. A version without a wheel for this Python is passed over."""
    directory = tmp_path_factory.mktemp("lowest")
    python, index = directory / "bin/python", index_of_pip()
    run(UV, "venv", "--python", sys.executable, directory)
    install = (UV, "pip", "install", "--python", python, "--compile-bytecode")
    options = ("--resolution", "lowest-direct", "--only-binary", ":all:")
    run(*install, *options, "-r", "pyproject.toml", "--extra", "fleet", "--extra", "query", **index)
    run(*install, "--no-deps", "-e", ROOT, "-e", ROOT / "rehearsal", **index)
    tools = ("pytest", "pytest-timeout", "pytest-rerunfailures", "pytest-xdist", "hypothesis")
    run(*install, *(f"{name}=={version(name)}" for name in tools), **index)
    return python.parent


def test_every_module_is_imported(lowest: Path) -> None:
    run(lowest / "python", "-c", IMPORT_ALL)


def test_tables_are_drawn(lowest: Path, tmp_path: Path) -> None:
    # Old versions use deprecated names of each other. A user does not see these warnings.
    run(lowest / "pytest", "tests/unit/views", "-W", "ignore::DeprecationWarning", "--basetemp", tmp_path / "run")


@pytest.mark.parametrize("selection", ["own_cell_counts and (changes or last_run)", "rolls_back and ctrl-c"])
def test_the_entries_work(lowest: Path, selection: str, tmp_path_factory: pytest.TempPathFactory) -> None:
    tests = ROOT / "tests/unit/run/test_entries.py"
    options = ("-m", "slow", "-k", selection, "--basetemp", tmp_path_factory.mktemp("run"))
    run(sys.executable, "-m", "pytest", tests, *options, **{BIN_VARIABLE: str(lowest)})
