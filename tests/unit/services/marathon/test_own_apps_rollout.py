"""A rollout, in kernels, of notebooks that have no cell for the operator's own apps."""

from __future__ import annotations

from pathlib import Path

import nbformat
from click.testing import CliRunner
from nbformat.v4 import new_code_cell

from runbook.cli import main
from tests.support.doubles.marathon import marathon_site, parameters
from tests.support.running.notebook_runs import Rollout, kernel_environment, notebook

OPEN = (
    "from runbook.chapters import MarathonChapter\n\n"
    "chapter = MarathonChapter.open(site_file, mode, approve_all=approve_all)"
)


def test_only_the_notebook_of_the_chapter_covers_its_apps(tmp_path: Path) -> None:
    site_file, notebooks = tmp_path / "site.yml", tmp_path / "notebooks"
    notebooks.mkdir()
    nb = notebook("nothing_to_do")
    nb.cells[2:] = map(new_code_cell, (OPEN, "chapter.show_apps()", "chapter.finish()"))
    for name in ("04_marathon", "20_mine"):
        nbformat.write(nb, notebooks / f"{name}.ipynb")
    with marathon_site() as (site, _), kernel_environment(tmp_path):
        site_file.write_text(parameters(site.marathon.http_port) + "apps: {web: {cmd: serve}}\n")
        places = ["--notebooks", str(notebooks), "--outputs", str(tmp_path / "outputs")]
        verified = Rollout(CliRunner().invoke(main, ["rollout", str(site_file), "--mode", "verify", *places]))
    assert verified.result.exit_code == 3, verified.result.output
    assert "app /web" in str(verified.executed("marathon"))
    assert "app /web" not in str(verified.executed("mine"))
