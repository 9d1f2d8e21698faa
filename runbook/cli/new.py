"""`runbook new`."""

import os
from pathlib import Path

import click

from runbook.cli.common import DIRECTORY
lazy from runbook._util.paths import upwards
lazy from runbook.run.notebooks import Notebook
lazy from runbook.run.workspace import scaffold


@click.command()
@click.argument("kind", type=click.Choice(["notebook", "chapter", "operation"]))
@click.argument("name")
@click.option("--notebooks", type=DIRECTORY, help="Directory of the notebooks.  [default: notebooks]")
def new(kind: str, name: str, notebooks: Path | None) -> None:
    """Begin a notebook, a chapter or an operation of your own in the working directory.

    A notebook declares its steps in cells. A chapter and an operation also get a class, in own/NAME.py. Each runs as it
    is, and only writes a file below /var/lib/runbook/own on the hosts. From then on, every rollout of all chapters
    includes a new notebook or chapter.
    """
    write = {"notebook": scaffold.notebook, "chapter": scaffold.chapter, "operation": scaffold.operation}[kind]
    paths = write(notebooks or upwards("notebooks"), name)
    click.echo(f"created {' and '.join(map(os.path.relpath, paths))}")
    if kind != "operation":
        click.echo(f"next: runbook plan SITE --chapters {Notebook(paths[-1]).number}")
    else:
        click.echo(f"next: runbook operate {name} SITE -p hosts=NAME --mode plan")
