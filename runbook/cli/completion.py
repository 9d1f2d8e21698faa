"""What a shell offers after Tab. These functions run at each key press, so they import little and read no journal."""

from collections.abc import Iterable
from pathlib import Path

import click

from runbook._util.paths import upwards
lazy from runbook.site import GATES


def operations(ctx: click.Context, parameter: click.Parameter, begun: str) -> list[str]:
    paths = (Path(ctx.params.get("notebooks") or upwards("notebooks")) / "operations").glob("*.ipynb")
    return _filter_by_prefix((path.stem for path in paths if not _is_page(path)), begun)


def gates(ctx: click.Context, parameter: click.Parameter, begun: str) -> list[str]:
    return _filter_by_prefix(GATES, begun)


def records(ctx: click.Context, parameter: click.Parameter, begun: str) -> list[str]:
    """Offer `last` and the names of the records in `outputs`; for a path, the directories that begin with it."""
    if "/" in begun:
        parent = begun.rpartition("/")[0]
        return _filter_by_prefix((f"{parent}/{path.name}" for path in Path(parent or "/").glob("*/")), begun)
    return _filter_by_prefix(
        ["last", *(path.parent.name for path in upwards("outputs").glob("*/journal.jsonl"))], begun
    )


def _is_page(notebook: Path) -> bool:
    """Return whether a notebook is tagged `stays-open`, as the board and the console are; False if unreadable."""
    try:
        return b'"stays-open"' in notebook.read_bytes()
    except OSError:  # a traceback would land in the command line
        return False


def _filter_by_prefix(words: Iterable[str], begun: str) -> list[str]:
    return sorted(word for word in words if word.startswith(begun) and word.isprintable())
