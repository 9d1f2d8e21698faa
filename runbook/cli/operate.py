"""`runbook operate`."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from datetime import date
from pathlib import Path
from typing import Any

import click

from runbook.cli.common import DIRECTORY, cell_timeout_option, echo, mode_option, site_argument
from runbook.cli.gates import gate_options, with_plan

OPTIONS = {"site_file": "the argument SITE", "mode": "--mode", "yes": "--yes"}
"""The parameters that every notebook has, and how the command sets them."""


def _parameters(ctx: click.Context, option: click.Parameter, given: Iterable[str]) -> dict[str, str]:
    """Return the values of `-p NAME=VALUE` by their names, as they were written."""
    values = {}
    for text in given:
        name, equals, value = text.partition("=")
        if not name.isidentifier() or not equals:
            raise click.BadParameter(f"expected NAME=VALUE, got {text!r}", ctx, option)
        if name in OPTIONS:  # the lock and the record follow the command, so the notebook must not differ from it
            raise click.BadParameter(f"{name} must be set with {OPTIONS[name]}", ctx, option)
        values[name] = value
    return values


def _value(name: str, text: str, default: object) -> Any:
    """Read a value as YAML. If the notebook's default is a string, keep it as written, unless it is a `[list]`."""
    from ruamel.yaml import YAML
    from ruamel.yaml.error import YAMLError

    if isinstance(default, str) and not text.startswith("["):
        return text
    try:
        value = YAML(typ="safe").load(text)
    except YAMLError as error:
        raise click.BadParameter(f"{name}: not a value in YAML: {text!r}", param_hint="'-p'") from error
    return text if isinstance(value, date) else value  # a notebook gets times as texts


def _validated(name: str, site_file: Path, notebooks: Path, texts: dict[str, str]) -> dict[str, Any]:
    """Return the values of an operation's parameters. Raises ParameterError, before there is a record."""
    from runbook import chapters
    from runbook.paths import upwards
    from runbook.rollout.notebooks import Notebook, notebook_of
    from runbook.site import Site
    from runbook.workspace.layout import FILES

    notebook = notebook_of(upwards(notebooks), name)
    defaults = notebook.defaults
    given = {key: _value(key, text, defaults.get(key)) for key, text in texts.items()}
    notebook.prepare(given, {})
    if (kind := chapters.operation(name)) is not None:
        # A customised notebook may have further parameters, which only its own cells use.
        known = Notebook(FILES / "notebooks" / "operations" / notebook.path.name).defaults.keys() - OPTIONS
        values = {key: value for key, value in (defaults | given).items() if key in known}
        kind(Site.load(upwards(site_file))).configure(**values)
    return given


def place_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options `--outputs` and `--notebooks` to a command."""
    outputs = click.option("--outputs", type=DIRECTORY, help="Directory for the record.  [default: outputs]")
    notebooks = click.option("--notebooks", type=DIRECTORY, help="Directory of the notebooks.  [default: notebooks]")
    return outputs(notebooks(command))


@click.command()
@click.argument("name")
@site_argument
@click.option(
    "-p",
    "parameters",
    metavar="NAME=VALUE",
    multiple=True,
    callback=_parameters,
    help="A parameter of the operation's notebook, for instance -p hosts=node3 or -p disk_days=30; may be repeated.",
)
@mode_option("plan shows what would happen; apply does it; verify reports problems.", "apply", "verify")
@gate_options
@place_options
@cell_timeout_option
@click.pass_context
def operate(ctx: click.Context, /, name: str, site: Path, parameters: dict[str, str], **options: Any) -> None:
    """Run the operation NAME on SITE and write a record.

    NAME is a notebook in notebooks/operations/, for instance cluster_check. Its text describes the operation, its
    parameters, and how to undo it. Exit statuses are those of `runbook rollout`. With --plan, the parameters are
    those of the plan.
    """
    from runbook.rollout import start

    options = with_plan(options)
    values = {}
    if parameters or "plan" not in options:  # otherwise those of the plan, which were validated then
        values = _validated(name, site, options["notebooks"] or Path("notebooks"), parameters)
    finished = start.start(site, {**options, "operation": name, "parameters": values})
    for line in finished.lines():
        echo(line)
    ctx.exit(finished.status)
