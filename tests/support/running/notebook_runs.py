"""Notebooks that end in every way, and rollouts that run them in kernels."""

import atexit
import json
import os
from collections.abc import Iterator
from contextlib import chdir, contextmanager, nullcontext
from dataclasses import dataclass
from functools import cache, cached_property
from pathlib import Path
from typing import Any

import nbformat
import pytest
from click.testing import CliRunner, Result
from nbformat import NotebookNode
from nbformat.v4 import new_code_cell, new_markdown_cell, new_notebook

from runbook.cli import main
from runbook.records import record
from runbook.run.kernels import fork_server
from tests.support.paths import CHECKOUT

FIXTURES = CHECKOUT / "tests" / "unit" / "notebooks"
SITE = FIXTURES / "site.yml"
OPEN = "import practice\n\nchapter = practice.Chapter.open(site_file, mode, approve_all=approve_all)"
CELLS = {
    "nothing_to_do": ("chapter.nothing_to_do()", "chapter.finish()"),
    "changes": ("chapter.nothing_to_do()", "chapter.change()", "chapter.finish()"),
    "fails": ("chapter.nothing_to_do()", "chapter.fail()", "chapter.claim()", "chapter.finish()"),
    "prints_a_secret": (
        "chapter.print(__import__('os').environ['PRACTICE_SECRET'])",
        "chapter.is_interactive()",
        "chapter.finish()",
    ),
    "kernel_is_killed": ("chapter.nothing_to_do()", "import os\n\nos.kill(os.getpid(), 9)", "chapter.finish()"),
    "kernel_ends_after_failure": ("chapter.fail()", "import os\n\nos._exit(7)"),
    "cell_never_ends": ("chapter.nothing_to_do()", "chapter.wait(600)", "chapter.finish()"),
    "leaves_by_sys_exit": ("chapter.nothing_to_do()", "chapter.leave()", "chapter.change()", "chapter.finish()"),
    "never_finishes": ("chapter.nothing_to_do()",),
    "raises_outside_a_section": ("1 / 0", "chapter.finish()"),
    "differs": ("chapter.differ()", "chapter.act()", "chapter.finish()"),
}
"""The cells of each notebook after the one that opens its chapter."""


def notebook(name: str) -> NotebookNode:
    """A notebook with the cells of `name`."""
    parameters, opening = 'site_file = "site.yml"\nmode = "plan"\napprove_all = False', OPEN
    if name == "differs":
        parameters += "\nactive_checks = False"
        opening = OPEN.replace("Chapter", "Active").replace(")", ", active_checks=active_checks)")
    cells = [new_code_cell(parameters, metadata={"tags": ["parameters"]}), new_code_cell(opening)]
    return new_notebook(
        cells=[new_markdown_cell(f"# {name}"), *cells, *map(new_code_cell, CELLS[name])],
        metadata={"kernelspec": {"name": "python3", "display_name": "Python 3", "language": "python"}},
    )


def chapters(directory: Path, *names: str) -> Path:
    """A directory with these notebooks as chapters 0, 1, …"""
    directory.mkdir()
    for number, name in enumerate(names):
        nbformat.write(notebook(name), directory / f"{number:02}_{name}.ipynb")
    return directory


@dataclass(frozen=True)
class Rollout:
    """What a rollout printed and left."""

    result: Result

    @cached_property
    def directory(self) -> Path:
        return Path(self.result.stdout.splitlines()[-1])

    @cached_property
    def content(self) -> dict[str, Any]:
        """The content of record.json."""
        return dict(json.loads((self.directory / record.RECORD).read_text()))

    @property
    def endings(self) -> list[tuple[str, str | None]]:
        """The outcome of each chapter, and its reason."""
        return [(chapter["outcome"], chapter["reason"]) for chapter in self.content["chapters"]]

    def executed(self, name: str) -> NotebookNode:
        """The executed notebook."""
        (path,) = self.directory.glob(f"*_{name}.ipynb")
        return nbformat.read(path, as_version=4)

    def statuses(self, name: str) -> dict[str, str]:
        """What papermill's metadata contain for each code cell, by its last line."""
        cells = [cell for cell in self.executed(name).cells if cell.cell_type == "code"]
        return {cell.source.splitlines()[-1]: cell.metadata.papermill["status"] for cell in cells}


def rollout(directory: Path, *names: str, mode: str = "apply", options: tuple[str, ...] = ()) -> Rollout:
    """Roll out notebooks by the command, with its files below `directory`."""
    notebooks, outputs = chapters(directory / "notebooks", *names), directory / "outputs"
    arguments = ["rollout", str(SITE), "--mode", mode, "--notebooks", str(notebooks), "--outputs", str(outputs)]
    return Rollout(CliRunner().invoke(main, [*arguments, *options]))


@cache
def shared_server(program: str = fork_server.__name__) -> fork_server.ForkServer:
    """Return the fork server of all tests in this process, because a new one takes seconds for its imports.

    Call it inside `kernel_environment`.
    """
    with chdir("/"):  # so that `kernels_of` counts it for no test
        server = fork_server.ForkServer(["practice"], program)
    atexit.register(server.__exit__)
    return server


@contextmanager
def kernel_environment(directory: Path) -> Iterator[pytest.MonkeyPatch]:
    """The environment of kernels that can import `practice`, with lock files of their own.

    Rollouts in this process fork their kernels from `shared_server`.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(FIXTURES), prepend=os.pathsep)
        patch.setenv("RUNBOOK_LOCKS", str(directory))
        patch.setenv("PRACTICE_SECRET", "a-secret-for-a-cell")  # site.yml refers to it
        for name in ("RUNBOOK_MYSQL_PASSWORD", "RUNBOOK_MYSQL_ROOT_PASSWORD"):  # a seventh notebook is chapter 6
            patch.setenv(name, "a-secret-for-a-cell")
        patch.setattr(fork_server, "started", lambda *_, **__: nullcontext(shared_server()))
        yield patch


def kernels_of(directory: Path) -> list[str]:
    """The command lines of all running kernels, and servers that fork them, which work in the directory."""
    commands = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            command = (process / "cmdline").read_text().replace("\0", " ")
            is_kernel = any(name in command for name in ("ipykernel", "kernel_app", "fork_server"))
            if is_kernel and (process / "cwd").readlink() == directory:
                commands.append(command)
        except FileNotFoundError, ProcessLookupError:  # ended meanwhile
            continue
    return commands
