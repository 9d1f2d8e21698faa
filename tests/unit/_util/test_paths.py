"""Which files a command finds without being given them, and whose programs it runs."""

import importlib
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import nbformat
import pytest
from click.testing import CliRunner

from runbook import own
from runbook._util.paths import (
    MANIFEST,
    SAFE_VARIABLE,
    cached_until_modified,
    from_notebook,
    may_import_from_here,
    upwards,
)
from runbook.cli import main
from runbook.errors import ParameterError
from tests.support.needs import needs_root
from tests.support.samples.fleet_sites import working_directory

STRANGER = 4711


@pytest.fixture
def top(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A working directory with the site `sites/a.yml`, a chapter, an operation and `own/clocks.py`."""
    directory = working_directory(tmp_path / "work", a="")
    (directory / MANIFEST).write_text("{}")
    for name in ("staging", "own", "notebooks/operations"):
        (directory / name).mkdir()
    (directory / "own/clocks.py").write_text("NAME = 'clocks'\n")
    for name in ("tidy", "board"):
        (directory / f"notebooks/operations/{name}.ipynb").write_bytes(next(directory.glob("*/*.ipynb")).read_bytes())
    monkeypatch.chdir(directory)
    monkeypatch.delenv("SUDO_UID", raising=False)
    yield directory
    own.use(directory / "none")


def refusal(command: str) -> str:
    result = CliRunner().invoke(main, command.split(), catch_exceptions=False)
    assert result.exit_code == 2, result.output
    return " ".join(result.output.split())


@pytest.mark.parametrize("below", ["staging", "notebooks", "notebooks/operations"])
def test_defaults_are_found_at_the_top(top: Path, below: str) -> None:
    os.chdir(below)
    assert upwards("outputs") == top / "outputs"


def test_nothing_above_the_top_is_found(top: Path) -> None:
    (top.parent / "elsewhere").mkdir()
    os.chdir("staging")
    assert upwards("elsewhere") == Path("elsewhere")


def test_outside_a_working_directory_no_parent_is_searched(top: Path) -> None:
    (top / MANIFEST).unlink()
    os.chdir("staging")
    assert [upwards(name) for name in ("notebooks", "own")] == [Path("notebooks"), Path("own")]
    assert "Change to your working directory" in refusal("rollout ../sites/a.yml")
    assert f"because {top}/staging/notebooks does not exist" in refusal("backup ../sites/a.yml --directory store")


@pytest.mark.parametrize("below", ["staging", "notebooks"])
@pytest.mark.parametrize("command", ["check", "status", "rollout", "operate tidy", "open", "board", "fleet plan"])
def test_a_typed_path_is_taken_as_typed(top: Path, below: str, command: str) -> None:
    os.chdir(below)
    assert "No such file" in refusal(f"{command} sites/a.yml")
    assert not list((top / "outputs").iterdir())


def test_typed_notebooks_are_taken_as_typed(top: Path) -> None:
    os.chdir("staging")
    assert "there is no chapter" in refusal("rollout ../sites/a.yml --notebooks notebooks")


def test_only_a_kernel_in_notebooks_or_a_record_reads_paths_from_the_top(top: Path) -> None:
    (top / "outputs/record").mkdir()
    for below, expected in (("notebooks/operations", top), ("outputs/record", top), ("staging", Path())):
        os.chdir(top / below)
        assert from_notebook("sites/a.yml") == expected / "sites/a.yml"


@needs_root
@pytest.mark.parametrize(
    ("command", "path"),
    [
        ("rollout", "notebooks"),
        ("rollout", "notebooks/00_ordered.ipynb"),
        ("fleet plan", "notebooks/00_ordered.ipynb"),
        ("open", "notebooks/00_ordered.ipynb"),
        ("operate tidy", "notebooks/operations"),
        ("operate tidy", "notebooks/operations/tidy.ipynb"),
    ],
)
def test_notebooks_of_another_user_are_refused(top: Path, command: str, path: str) -> None:
    os.chown(path, STRANGER, -1)
    assert f"{path}: belongs to the user {STRANGER}" in refusal(f"{command} sites/a.yml")
    assert not list((top / "outputs").glob("*/journal.jsonl"))


@needs_root
@pytest.mark.parametrize("option", ["--resume", "--retry-failed", "--mode apply --plan"])
def test_the_last_record_is_not_followed_if_another_user_made_it(top: Path, option: str) -> None:
    planted = top / "outputs/20991231T000000Z-a-000000"
    planted.mkdir()
    (planted / "journal.jsonl").touch()
    os.chown(planted, STRANGER, -1)
    assert f"{planted.name}: belongs to the user" in refusal(f"rollout {option} last")


@needs_root
def test_a_marker_does_not_lead_to_another_users_directories(top: Path) -> None:
    os.chown("outputs", STRANGER, -1)
    os.chdir("staging")
    assert upwards("outputs") == Path("outputs")


@needs_root
@pytest.mark.parametrize("path", ["own", "own/clocks.py"])
@pytest.mark.parametrize("variable", ["SUDO_UID", SAFE_VARIABLE])
def test_modules_of_another_user_need_trust(
    top: Path, monkeypatch: pytest.MonkeyPatch, path: str, variable: str
) -> None:
    os.chown(path, STRANGER, -1)
    own.use(top / "own")
    with pytest.raises(ParameterError, match=f"add {top}/own to {SAFE_VARIABLE}"):
        importlib.import_module("runbook.own.clocks")
    monkeypatch.setenv(variable, {"SUDO_UID": str(STRANGER), SAFE_VARIABLE: f"/srv:{top}"}[variable])
    assert importlib.import_module("runbook.own.clocks").NAME == "clocks"


@needs_root
def test_a_link_of_another_user_is_refused(top: Path) -> None:
    link = top / "notebooks/01_more.ipynb"
    link.symlink_to("00_ordered.ipynb")
    os.lchown(link, STRANGER, -1)
    assert "01_more.ipynb: belongs to the user" in refusal("rollout sites/a.yml")


@pytest.mark.slow
def test_no_module_is_imported_from_a_directory_that_all_may_write(top: Path) -> None:
    assert may_import_from_here()
    top.chmod(0o1777)
    (top / "planted.py").write_text("open('ran', 'w').close()\n")
    notebook = nbformat.read("notebooks/00_ordered.ipynb", 4)
    notebook.cells[1:] = [nbformat.v4.new_code_cell("from planted import Planted\nchapter = Planted.open(site_file)")]
    nbformat.write(notebook, "notebooks/00_ordered.ipynb")
    done = subprocess.run(
        [Path(sys.executable).with_name("runbook"), "rollout", "sites/a.yml"], capture_output=True, text=True
    )
    assert "No module named 'planted'" in done.stdout + done.stderr
    assert not (top / "ran").exists()


@needs_root
@pytest.mark.parametrize("module", ["kazoo.py", "kazoo.pyc", "kazoo.abi3.so", "kazoo/__init__.py"])
def test_no_module_is_imported_from_a_directory_with_one_of_another_user(
    top: Path, monkeypatch: pytest.MonkeyPatch, module: str
) -> None:
    os.chown("outputs", STRANGER, -1)
    (top / module).parent.mkdir(exist_ok=True)
    (top / module).touch()
    assert may_import_from_here()
    os.chown(module, STRANGER, -1)
    assert not may_import_from_here()
    monkeypatch.setenv(SAFE_VARIABLE, str(top))
    assert may_import_from_here()


def test_the_cache_tells_files_of_one_name_size_and_time_apart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    read = cached_until_modified(Path.read_text)
    for name in "ab":
        (tmp_path / name).mkdir()
        monkeypatch.chdir(tmp_path / name)
        Path("file").write_text(name)
        os.utime("file", (1, 1))
        assert read(Path("file")) == name
