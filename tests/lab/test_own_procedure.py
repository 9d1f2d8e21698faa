"""The notebook with which docs/how-to/add-a-step.md begins, planned and applied by papermill on the nodes."""

import subprocess
import sys
from pathlib import Path

import nbformat
import pytest

from runbook.run.workspace import scaffold
from runbook.site import Site
from tests.support.lab.chapters import Journal
from tests.support.running.own_directory import DOCS, blocks

pytestmark = [pytest.mark.long(part="guides"), pytest.mark.usefixtures("rolled_out")]


def test_the_procedure_restarts_the_slaves_in_turn_and_then_holds(site: Site, tmp_path: Path) -> None:
    (tmp_path / "notebooks").mkdir()
    (path,) = scaffold.notebook(tmp_path / "notebooks", "housekeeping")
    notebook = nbformat.read(path, as_version=4)
    notebook.cells[2:] = [nbformat.v4.new_code_cell(blocks(DOCS / "how-to/add-a-step.md", "python")[0])]
    nbformat.write(notebook, path)

    def run(mode: str, *options: object) -> Journal:
        papermill = Path(sys.executable).with_name("papermill")
        subprocess.run([papermill, path, "out.ipynb", "-p", "mode", mode, *options], cwd=tmp_path, check=True)
        return Journal.newest(tmp_path)

    planned = run("plan", "-p", "site_file", site.file.absolute())
    applied = run("apply", "-p", "plan", "last")

    labels = ("sysctl vm.swappiness", "cron job clean-tmp", "service mesos-slave")
    expected = {(host.name, label) for host in site.having("mesos_slave") for label in labels}
    assert planned.steps("would change").keys() == applied.steps("changed").keys() == expected
    assert run("verify", "-p", "site_file", site.file.absolute()).outcome == "ok"
