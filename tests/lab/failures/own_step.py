"""A notebook of the operator's own, whose steps fail or wait as a scene needs it."""

import nbformat

from tests.lab.failures.desk import Desk
from tests.lab.failures.scene import SITE, Action, on
from tests.lab.failures.terminal import Job
from tests.lab.troubles.trouble import succeeds

HOST, HOME = "node2", "/srv/reports"
APPLY = f"runbook apply {SITE} --chapters 20"
COPY = f"cp {HOME}/template {HOME}/index"
SLOW = f"touch {HOME}/begun; timeout 120 sh -c 'until [ -e {HOME}/ready ]; do sleep 0.2; done'; touch {HOME}/index"


def write(script: str) -> Action:
    """Write the chapter 20. It makes a directory, builds an index with `script`, and then writes a file."""
    return write_cells(
        "from runbook import Command, Directory, File\n\n"
        f'run.apply([Directory("{HOME}"), Command("report index", "test -e {HOME}/index", {script!r})], "{HOST}")',
        f'run.apply([File("{HOME}/published", "yes")], "{HOST}")',
    )


def write_cells(*cells: str) -> Action:
    """Write the chapter 20, with these cells between those that open and finish it."""

    def write_notebook(desk: Desk) -> None:
        desk.must("runbook new notebook reports")
        path = desk.directory / "notebooks/20_reports.ipynb"
        notebook = nbformat.read(path, as_version=4)
        notebook.cells[-2:-1] = map(nbformat.v4.new_code_cell, cells)
        nbformat.write(notebook, path)

    return write_notebook


def has_begun(desk: Desk) -> bool:
    return succeeds(HOST, f"test -e {HOME}/begun")(desk.cluster)


def is_published(desk: Desk) -> bool:
    return succeeds(HOST, f"test -e {HOME}/published")(desk.cluster)


def begin(desk: Desk) -> Job:
    """Start an apply, and return it in the middle of its slow step."""
    write(SLOW)(desk)
    job = desk.start(APPLY)
    assert job.watch(lambda: has_begun(desk))
    return job


let_end = on(HOST, f"touch {HOME}/ready")
add_template = on(HOST, f"touch {HOME}/template")
remove = on(HOST, f"rm -rf {HOME} /var/lib/runbook/added")
