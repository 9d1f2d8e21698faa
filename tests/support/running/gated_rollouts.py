"""Rollouts of a notebook with gates, by the command."""

from dataclasses import dataclass
from pathlib import Path

import nbformat
from click.testing import CliRunner
from nbformat.v4 import new_code_cell

from runbook.cli import main
from tests.support.running.notebook_runs import Rollout, notebook


@dataclass(frozen=True)
class Cluster:
    directory: Path

    @property
    def site(self) -> Path:
        return self.directory / "site.yml"

    @property
    def things(self) -> list[str]:
        return sorted(path.name for path in (self.directory / "things").iterdir())

    def add(self, *names: str) -> None:
        for name in names:
            (self.directory / "things" / name).touch()

    def write(self, *cells: str, number: int = 0) -> None:
        nb = notebook("nothing_to_do")
        opening = "import gated\n\nchapter = gated.Chapter.open(site_file, mode, approve_all=approve_all)"
        nb.cells[2:] = map(new_code_cell, (opening, *cells, "chapter.finish()"))
        nbformat.write(nb, self.directory / "notebooks" / f"{number:02}_gated.ipynb")

    def arguments(self, *options: object) -> list[str]:
        places = ("--notebooks", self.directory / "notebooks", "--outputs", self.directory / "outputs")
        return list(map(str, ("rollout", self.site, *places, *options)))

    def run(self, *options: object) -> Rollout:
        return Rollout(CliRunner().invoke(main, self.arguments(*options)))
