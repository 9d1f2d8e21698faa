"""`make test-all` continues where it stopped, and counts only what has passed on this commit."""

import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest
from filelock import FileLock

from tests.stages.results import Stage, git

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
MAKEFILE = f"""\
first:
\t{sys.executable} -m pytest -p xdist -n $(WORKERS) --dist loadfile $(PYTEST_FLAGS)
second:
\techo second >> build/ran
down:
	echo down >> build/ran
"""
TESTS = """\
import os, pathlib, signal, pytest

def test_one():
    with open("build/ran", "a") as file:
        print(__name__, file=file)

def test_two(request):
    exec(os.environ.get(__name__, ""))
"""


@dataclass
class Project:
    """A repository with two stages. The first has three test files."""

    directory: Path
    status: int = 0
    output: str = ""

    def commit(self) -> None:
        git(self.directory, "add", ".")
        settings = ("-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false")
        git(self.directory, *settings, "commit", "-qm", "test")

    def run(self, *stages: str, **variables: str) -> list[str]:
        """Return what ran. A variable with the name of a test file has the code of its second test."""
        ran = self.directory / "build" / "ran"
        ran.write_text("")
        environment = {
            "PATH": os.environ["PATH"],
            "PYTHONPATH": str(ROOT),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
            "WORKERS": "0",
        }
        done = subprocess.run(
            [sys.executable, "-m", "tests.stages", *(stages or ("first", "second"))],
            cwd=self.directory,
            env=environment | variables,
            capture_output=True,
            text=True,
            start_new_session=True,
        )
        self.status, self.output = done.returncode, re.sub(" +", " ", done.stdout + done.stderr)
        return ran.read_text().split()


@pytest.fixture
def project(tmp_path: Path) -> Project:
    (tmp_path / "build").mkdir()
    (tmp_path / ".gitignore").write_text("build\n__pycache__\n")
    (tmp_path / "pytest.ini").touch()
    (tmp_path / "Makefile").write_text(MAKEFILE)
    for name in "abc":
        (tmp_path / f"test_{name}.py").write_text(TESTS)
    git(tmp_path, "init", "-q")
    project = Project(tmp_path)
    project.commit()
    return project


@pytest.mark.long(part="variants")
@pytest.mark.parametrize(
    ("fault", "workers"),
    [("assert False", "0"), ("request.addfinalizer(lambda: 1 / 0)", "0"), ("pytest.skip('no program')", "1")],
)
def test_only_the_failed_file_runs_again_and_is_named(project: Project, fault: str, workers: str) -> None:
    assert project.run(test_b=fault, WORKERS=workers) == ["test_a", "test_b", "test_c", "second"]
    assert project.status == 1
    assert "first failed 1 2 4" in project.output
    assert "first: test_b.py failed" in project.output

    assert project.run(WORKERS=workers) == ["test_b"]
    assert project.status == 0
    assert "first passed 1 3 6" in project.output
    assert "first: test_b.py passed only when repeated" in project.output


@pytest.mark.long(part="variants")
def test_killed_run_continues_with_the_unfinished_file(project: Project) -> None:
    assert project.run(test_b="os.killpg(0, signal.SIGKILL)") == ["test_a", "test_b"]
    assert project.run() == ["test_b", "test_c", "second"]
    assert (project.run(), project.status) == ([], 0)


@pytest.mark.long(part="variants")
def test_results_of_another_commit_or_other_variables_do_not_count(project: Project) -> None:
    project.run()
    assert project.run("--before", "down", "first", "second SEED=2") == ["down", "second"]
    (project.directory / "new.py").touch()
    assert (project.run(), project.status) == ([], 1)
    assert "commit or remove these changes\n?? new.py" in project.output
    project.commit()
    assert project.run() == ["test_a", "test_b", "test_c", "second"]


@pytest.mark.long(part="variants")
def test_a_stage_that_another_run_has_taken_is_left_to_it(project: Project) -> None:
    stage = Stage(project.directory, git(project.directory, "rev-parse", "HEAD"), "first")
    with FileLock(stage.file.with_suffix(".lock")):
        assert (project.run(), project.status) == (["second"], 1)
    assert "first unfinished" in project.output


@pytest.mark.long(part="variants")
def test_results_after_an_edit_do_not_count(project: Project) -> None:
    project.run(test_b="pathlib.Path('pytest.ini').write_text('#')")
    assert project.status == 1
    assert "first unfinished 0 1 2 -\nsecond unfinished" in project.output
    git(project.directory, "restore", ".")
    assert project.run() == ["test_b", "test_c", "second"]


@pytest.mark.long(part="variants")
def test_options_of_the_caller_hide_no_failure(project: Project) -> None:
    project.run(test_b="assert False", PYTEST_ADDOPTS="-k one", MAKEFLAGS="i")
    assert "first failed" in project.output


def test_skipped_module_fails(project: Project) -> None:
    (project.directory / "test_d.py").write_text("import pytest\npytest.importorskip('missing')\n")
    project.commit()
    project.run()
    assert project.status == 1
    assert "this run allows no skip" in project.output


@pytest.mark.long(part="variants")
def test_a_flaky_test_that_passes_its_rerun_is_named(project: Project) -> None:
    (project.directory / "pytest.ini").write_text("[pytest]\naddopts = -p pytest_rerunfailures --reruns 1\n")
    project.commit()
    project.run("first", test_b="assert request.node.execution_count > 1")
    assert (project.status, "test_b.py passed only when repeated" in project.output) == (0, True)
