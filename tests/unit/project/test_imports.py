"""Libraries that loading a site and applying steps must not import: each would delay the start of every run."""

import subprocess
import sys
from pathlib import Path

from benchmarks import fleet
from tests.support.needs import Need

ROOT = Path(__file__).parents[3]
NEVER = {
    *("pandas", "numpy", "rich", "jinja2", "requests", "kazoo", "docker", "IPython", "ipywidgets", "papermill"),
    *("tenacity", "tornado", "ruamel", "msgspec", "humanize", "tarfile"),
}


def imported(program: str, *arguments: object) -> set[str]:
    """Return the top-level modules that a new process has after it ran `program`."""
    command = [sys.executable, "-c", f"import sys\n{program}\nprint(*sys.modules)", *map(str, arguments)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return {name.partition(".")[0] for name in done.stdout.split()}


def test_loading_a_site_imports_nothing_of_ssh() -> None:
    modules = imported("from runbook import Site; Site.load('parameters/production.yml')")
    assert "pydantic" in modules
    assert modules & {*NEVER, "paramiko", "fabric", "cryptography", "asyncio"} == set()


def test_status_imports_no_frames_and_no_rules() -> None:
    program = "import runbook.overview.status; assert not [name for name in sys.modules if '.rules.' in name]"
    assert imported(program) & {"pandas", "numpy", "fabric", "IPython", "jinja2"} == set()


def test_the_rules_of_status_import_no_frames() -> None:
    assert imported("import runbook.overview.vital_rules") & {"pandas", "numpy", "IPython"} == set()


def test_a_kernel_keeps_its_notebook_and_closes_its_record_without_nbformat() -> None:
    program = "import runbook.run.chapter, runbook.run.standalone, runbook.records.report, runbook.records.signatures"
    assert imported(program) & {"nbformat", "jsonschema", "papermill", "requests"} == set()


def test_a_command_can_start_its_fork_server_before_the_large_imports() -> None:
    assert imported("import runbook.cli.rollout, runbook.run.rollout.server") & {"pydantic", "msgspec"} == set()


def test_an_operation_imports_no_other() -> None:
    program = "from runbook import chapters; assert chapters.operation('restore') and not chapters.operation('mine')"
    assert "runbook" in imported(f"{program}; assert 'runbook.operations.drills' not in sys.modules")


@Need("sshd", fleet.SSHD is not None)
def test_steps_without_changes_import_only_ssh_besides() -> None:
    with fleet.start(1) as hosts:
        hosts.fill()
        modules = imported("from benchmarks.run_core import main; main()", hosts.directory)
    assert "paramiko" in modules
    assert modules & NEVER == set()
