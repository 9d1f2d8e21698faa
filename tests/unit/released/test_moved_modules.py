"""The old path of every moved module keeps working."""

from __future__ import annotations

import importlib
import subprocess
import sys
from pathlib import Path

import pytest

from runbook._released.modules import MODULES


@pytest.mark.parametrize("old", MODULES)
def test_an_old_path_has_the_names_of_its_module(old: str) -> None:
    alias, module = importlib.import_module(old), importlib.import_module(MODULES[old])
    if not hasattr(alias, "__path__"):
        assert alias is module
        assert module.__spec__.name == MODULES[old]
    own = [name for name, thing in vars(module).items() if getattr(thing, "__module__", "") == module.__name__]
    assert [name for name in own if getattr(alias, name) is not getattr(module, name)] == []


def test_each_form_of_import_works_in_a_new_process() -> None:
    program = """
import runbook.remote.shell
from runbook.remote import session
from runbook.remote.gates import Approval, consent
from runbook.services.common.daemon import BlockUnitStart
import runbook.rollout
print(runbook.remote.shell.quote("a b"), session.__name__, consent.__name__, runbook.rollout.holder.Holder.__name__)
"""
    output = subprocess.run([sys.executable, "-W", "error", "-c", program], capture_output=True, text=True, check=True)
    assert output.stdout == "'a b' runbook.remote.ssh.session runbook.remote.gates.consent Holder\n"


def test_a_kernelspec_of_an_earlier_release_finds_its_program() -> None:
    command = [sys.executable, "-P", "-m", "runbook.rollout.kernel_app", "--help"]
    assert "IPython" in subprocess.run(command, capture_output=True, text=True, check=True).stdout


def run(program: str) -> None:
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=120)
    assert result.returncode == 0, result.stderr


def test_a_split_module_has_the_names_of_its_heirs_in_a_new_process() -> None:
    run("""
from importlib import import_module
from runbook._released.modules import SPLIT

for path, heirs in SPLIT.items():
    old = import_module(path)
    assert not hasattr(old, "no_such_name"), path
    starred = {}
    exec(f"from {path} import *", starred)
    for heir in heirs:
        for name, thing in vars(import_module(heir)).items():
            if getattr(thing, "__module__", "") == heir and not name.startswith("_"):
                assert hasattr(old, name), (path, name)
                assert name in starred or "__all__" in vars(old), (path, name)
""")


@pytest.mark.parametrize(
    "statement", ["import runbook.{0} as old", "from runbook import {0} as old", "import runbook; old = runbook.{0}"]
)
def test_the_aliases_at_the_top_work_in_a_new_process(statement: str) -> None:
    aliases = {old.removeprefix("runbook."): new for old, new in MODULES.items() if old.count(".") == 1}
    assert {"wording", "board"} <= aliases.keys()
    run("\n".join(f"{statement.format(old)}\nassert old.__name__ == {new!r}" for old, new in aliases.items()))


def test_a_star_imports_the_old_names_and_tools_do_not_see_them() -> None:
    run("""
from runbook.remote.steps import *
from runbook.remote.gates import *
from runbook.services.mesos.chapter import *
File, Approval, MesosChapter, MesosMasters
import runbook.services.mesos.chapter
assert not hasattr(runbook.services.mesos.chapter, "__all__")
""")


def test_a_pickle_finds_its_class_by_the_old_path() -> None:
    run(r"""
import pickle
assert pickle.loads(b"crunbook.remote.shell\nFrame\n.").__module__ == "runbook.remote.ssh.shell"
assert pickle.loads(b"crunbook.chapter\nChapterMisused\n.").__module__ == "runbook.running.sections"
from runbook import Chapter
assert pickle.loads(pickle.dumps(Chapter)) is Chapter
""")


def test_a_module_keeps_its_own_lazy_names_and_the_old_ones_after_a_reload() -> None:
    run("""
import importlib
from runbook._released.names import NAMES
NAMES["runbook.chapters"] = {"old": "runbook.errors:Problem"}
from runbook import chapters, errors, wording

for _ in range(2):
    assert chapters.Overview.number == "0"
    assert chapters.old is errors.Problem
    assert errors.RunbookError("broken", remedy="mend it").remedy == "mend it"
    for module in (chapters, errors, wording):
        assert importlib.reload(module) is module
""")


def test_threads_import_an_old_path_at_the_same_time() -> None:
    run("""
import time
from concurrent.futures import ThreadPoolExecutor
import runbook.remote

def load(position):
    time.sleep(position * 0.01)
    from runbook.remote.session import SshSession
    return SshSession

assert len(set(ThreadPoolExecutor(8).map(load, range(8)))) == 1
""")


def test_a_directory_that_git_has_left_behind_does_not_hide_an_old_module(tmp_path: Path) -> None:
    (tmp_path / "steps" / "__pycache__").mkdir(parents=True)
    run(f"""
import runbook.remote
runbook.remote.__path__.append({str(tmp_path)!r})
from runbook.remote.steps import File
""")


def test_a_module_without_a_file_runs_as_an_empty_program() -> None:
    subprocess.run([sys.executable, "-m", "runbook.remote.steps"], check=True)
