"""Arguments, options and output that several commands share."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import click
from rich.console import Console

Decorator = Callable[[Callable[..., None]], Callable[..., None]]

WIDE = 10_000
"""Output width for a pipe or file: wide enough that no table is truncated, so that other programs see whole names."""

ssh_config_option = click.option(
    "--ssh-config",
    metavar="FILE",
    default="~/.ssh/config",
    show_default=True,
    callback=lambda _context, _option, text: None if text == "none" else Path(text),
    help="OpenSSH's configuration, or `none`. A host may be named by its alias there.",
)


def print_table(table: Any) -> None:
    """Print a table, fitted to the terminal if there is one."""
    console = Console()
    if not console.is_terminal:
        console.width = WIDE
    console.print(table)


UNITS = {"m": "minutes", "h": "hours", "d": "days", "w": "weeks"}


def record_path(reference: str) -> Path:
    """Return the directory of a record, from its path, its name in `outputs`, a prefix of that name, or `last`.

    Raises RecordError if there is none, or several.
    """
    from runbook.paths import upwards
    from runbook.records.record import find

    return find(reference, upwards("outputs"))


def point_in_time(text: str) -> datetime:
    """Parse a date, a date with a time (UTC by default), or an age such as `90d`. Raises BadParameter."""
    try:
        if age := re.fullmatch(r"(\d+)([mhdw])", text):
            return datetime.now(UTC) - timedelta(**{UNITS[age[2]]: int(age[1])})
        time = datetime.fromisoformat(text)
    except (ValueError, OverflowError) as error:
        message = f"{text!r} is neither a date, such as 2026-11-30, nor an age, such as 90d or 12h"
        raise click.BadParameter(message) from error
    return time if time.tzinfo else time.replace(tzinfo=UTC)


DIRECTORY = click.Path(path_type=Path, file_okay=False)
FILE = click.Path(path_type=Path, dir_okay=False)
site_argument = click.argument("site", type=FILE)
cell_timeout_option = click.option(
    "--cell-timeout",
    type=click.IntRange(min=1),
    metavar="SECONDS",
    help="End a cell that gives no sign of life for this long. Work that reports progress is not limited.  "
    "[default: 3600]",
)


def mode_option(help: str, *modes: str) -> Decorator:
    """Return the option `--mode` of a command that supports `plan` and other modes."""
    return click.option("--mode", type=click.Choice(["plan", *modes]), default="plan", show_default=True, help=help)


def close_dead(outputs: Path) -> None:
    """Close the records in `outputs` whose rollouts were killed on this machine, and name them on standard error."""
    from runbook.records import closing

    for directory, evidence in closing.close_dead(outputs):
        click.echo(f"{directory} was closed because its rollout died: {evidence}", err=True)
