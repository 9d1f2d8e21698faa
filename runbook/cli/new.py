"""`runbook new`."""

from __future__ import annotations

import os
from pathlib import Path

import click

from runbook.cli.common import DIRECTORY


@click.command()
@click.argument("kind", type=click.Choice(["chapter", "operation"]))
@click.argument("name")
@click.option("--notebooks", type=DIRECTORY, help="Directory of the notebooks.  [default: notebooks]")
def new(kind: str, name: str, notebooks: Path | None) -> None:
    """Begin a chapter or an operation of your own in the working directory.

    Writes own/NAME.py and a notebook. Both run as they are, and only write a file below /var/lib/runbook/own on the
    hosts. From then on, every rollout of all chapters includes a new chapter.
    """
    from runbook._util.paths import upwards
    from runbook.run.notebooks import Notebook
    from runbook.run.workspace import scaffold

    write = scaffold.chapter if kind == "chapter" else scaffold.operation
    module, notebook = write(notebooks or upwards("notebooks"), name)
    click.echo(f"created {os.path.relpath(module)} and {os.path.relpath(notebook)}")
    if kind == "chapter":
        click.echo(f"next: runbook plan SITE --chapters {Notebook(notebook).number}")
    else:
        click.echo(f"next: runbook operate {name} SITE -p hosts=NAME --mode plan")
