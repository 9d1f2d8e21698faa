"""Arguments, options and output that several commands share."""

import json
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, nullcontext
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import click
lazy from rich.text import Text

from runbook._util.stdio import VISIBLE
from runbook.cli import path_types
from runbook.views.reminder import Reminder
from runbook.views.terminal import SafeConsole
lazy from runbook.events import Event, subscribe
lazy from runbook.hosts.trace import describe_wait
lazy from runbook.records import closing
lazy from runbook.records.briefing.shown import ShownRecord
lazy from runbook.records.briefing.whole import briefing
lazy from runbook.records.history import History
lazy from runbook.run.references import find_record
lazy from runbook.site.times import NotATime, read_time
lazy from runbook.views.failure import ShownFailure
lazy from runbook.views.lines import UNWRAPPED, Line, fitted

Decorator = Callable[[Callable[..., None]], Callable[..., None]]

NOTEBOOK_OPTIONS = {
    "site_file": "the argument SITE",
    "mode": "--mode",
    "plan": "--plan",
    "approve": "--approve",
    "approve_all": "--yes",
    "yes": "--yes",
}
"""The parameters that every notebook has, and how a command sets them."""


def _validate_reason(ctx: click.Context, option: click.Parameter, text: str | None) -> str | None:
    if text is not None and not text.strip():
        raise click.UsageError("--reason is empty", ctx)
    return text


reason_option = click.option(
    "--reason",
    metavar="TEXT",
    callback=_validate_reason,
    help="Why you run this. It is recorded with the run and with its approvals, and approves nothing.",
)
ssh_config_option = click.option(
    "--ssh-config",
    type=path_types.PATH_TEXT,
    metavar="FILE",
    default="~/.ssh/config",
    show_default=True,
    callback=lambda _context, _option, text: None if text == "none" else Path(text),
    help="OpenSSH's configuration, or `none`. A host may be named by its alias there.",
)
json_option = click.option("--json", "as_json", is_flag=True, help="Print JSON.")
_ESCAPED = {code: f"\\u{code:04x}" for code in VISIBLE}


def print_json(data: object) -> None:
    """Print JSON in which the control characters above 31, which `json` leaves as they are, are escaped too."""
    click.echo(json.dumps(data, indent=2, ensure_ascii=False, default=str).translate(_ESCAPED))


def print_table(table: Any) -> None:
    """Print a table, fitted to the terminal if there is one."""
    table_console().print(table)


def table_console(*, err: bool = False) -> SafeConsole:
    """Return a console with the width of the terminal, or `UNWRAPPED` if there is none."""
    console = SafeConsole(stderr=err)
    if not console.is_terminal:
        console.width = UNWRAPPED
    return console


def print_lines(lines: Iterable[Line], *, err: bool = False) -> None:
    """Print lines, wrapped and in colour if there is a terminal."""
    console = table_console(err=err)
    for text in fitted(lines, console.width):
        console.print(text, soft_wrap=True)


def print_failures(failures: Iterable[ShownFailure], site: str = "SITE", *, err: bool = False) -> None:
    """Print failures that no record describes, with the parameter file `site` in their commands."""
    print_lines((line for failure in failures for line in failure.on_site(site).lines()), err=err)


def print_briefing(directory: Path, history: History, *, verbose: bool = False) -> None:
    """Print the summary with which a run ends, for the record in `directory`."""
    print_lines(briefing(ShownRecord(directory, history, table_console().width, verbose)))


def echo(text: object, *, err: bool = False) -> None:
    """Print a line that may contain text from a host or a record, with its control characters as symbols."""
    click.echo(str(text).translate(VISIBLE), err=err)


@contextmanager
def showing_progress() -> Iterator[None]:
    """Show the latest progress of the block on standard error: in one line on a terminal, and now and then in a log."""
    console = SafeConsole(stderr=True)
    latest = "working"

    def show(event: Event) -> None:
        nonlocal latest
        if event["event"] == "progress":
            latest = event["step"]
            status.update(Text(latest))

    in_log = nullcontext() if console.is_terminal else Reminder(lambda: latest, _print_reminder)
    with console.status("") as status, in_log:
        unsubscribe = subscribe(show)
        try:
            yield
        finally:
            unsubscribe()


def telling_waits() -> Reminder:
    """Return a context manager that prints on standard error which host a long block is waiting for."""
    return Reminder(describe_wait, _print_reminder)


def _print_reminder(text: str) -> None:
    echo(f"{text} ...", err=True)


_MINUTES_OR_MONTHS = re.compile(r"([0-9]{1,9}) ?[mM]")


def record_path(reference: str) -> Path:
    """Return the directory of the record that an argument names (`find_record`). Raises RecordError."""
    return find_record(reference)


def point_in_time(text: str) -> datetime:
    """Parse a date, a date with a time (UTC by default), or an age such as `90d`. Raises BadParameter.

    `m` means minutes, which a note on standard error states.
    """
    if age := _MINUTES_OR_MONTHS.fullmatch(text):
        click.echo(f"{text} is read as {age[1]} minutes; for months, write {age[1]}mo", err=True)
        text = f"{age[1]}min"
    try:
        moment, _ = read_time(text, datetime.now(UTC), UTC)
    except NotATime as error:
        if error.hint:
            raise click.BadParameter(f"{error.message}\n  hint: {error.hint}") from error
        message = f"{text!r} is neither a date, such as 2026-11-30, nor an age, such as 90d or 12h"
        raise click.BadParameter(message) from error
    return moment


def cut_off(text: str) -> datetime:
    """Parse a date or an age for a command that deletes. Refuse `3m`, which may mean minutes or months."""
    if age := _MINUTES_OR_MONTHS.fullmatch(text):
        raise click.BadParameter(f"{text!r} is ambiguous: write {age[1]}min for minutes, or {age[1]}mo for months")
    return point_in_time(text)


DIRECTORY, FILE = path_types.DIRECTORY, path_types.FILE
site_argument = click.argument("site", type=FILE)
cell_timeout_option = click.option(
    "--cell-timeout",
    type=click.IntRange(min=1),
    metavar="SECONDS",
    help="End a cell that gives no sign of life for this long. Work that reports progress is not limited.  "
    "[default: 3600]",
)


def combined(*options: Decorator) -> Decorator:
    """Return a decorator that adds these options to a command, in this order."""

    def decorate(command: Callable[..., None]) -> Callable[..., None]:
        for option in reversed(options):
            command = option(command)
        return command

    return decorate


def names_option(*flags: str, help: str, metavar: str = "NAMES", as_text: bool = False) -> Decorator:
    """Return an option for several names: with commas, repeated, or both. The command gets them as a tuple.

    With `as_text` it gets one text with commas, as records store the option; None if it is not given.
    """

    def split(
        _context: click.Context, _option: click.Parameter, texts: tuple[str, ...]
    ) -> tuple[str, ...] | str | None:
        names = tuple(name.strip() for text in texts for name in text.split(","))
        if "" in names:  # an empty variable must not select everything
            raise click.BadParameter("a name is empty")
        if as_text:
            return ",".join(names) or None
        return names

    return click.option(*flags, metavar=metavar, multiple=True, callback=split, help=help)


def flag_of(parameter: click.Parameter) -> str:
    """Return the name of an option in messages: its first long one."""
    return next((flag for flag in parameter.opts if flag.startswith("--")), parameter.opts[0])


def mode_option(help: str, *modes: str) -> Decorator:
    return click.option("--mode", type=click.Choice(["plan", *modes]), default="plan", show_default=True, help=help)


def close_dead(outputs: Path) -> None:
    """Close the records in `outputs` whose rollouts were killed on this machine, and name them on standard error.

    A command searches each directory once.
    """
    context = click.get_current_context(silent=True)
    searched = context.meta.setdefault(f"{__name__}.searched", set()) if context else set()
    if outputs.absolute() in searched:
        return
    searched.add(outputs.absolute())
    for directory, evidence in closing.close_dead(outputs):
        echo(f"{directory} was closed because its rollout died: {evidence}", err=True)
