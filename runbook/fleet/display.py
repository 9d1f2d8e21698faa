"""A fleet run in a terminal: a line for each site that ends, and below them a live table of those that run."""

from collections.abc import Iterator
from contextlib import contextmanager

from rich.console import Console, Group
from rich.live import Live
from rich.table import Column, Table
from rich.text import Text

from runbook._util.wording import clock, duration, plural
from runbook.fleet import tables
from runbook.fleet.history import FleetHistory
from runbook.fleet.order import QUESTIONS
from runbook.fleet.record import FleetRecord
from runbook.fleet.results import RUNNING
from runbook.records.journal import Entry


def line_of(entry: Entry, history: FleetHistory) -> Text | None:
    """Return the line for an entry of the journal; None if it gets none."""
    match entry["event"]:
        case "wave_started" if len(waves := history.waves) > 1:
            return Text(
                f"wave {entry['wave']} of {len(waves)}: {plural(len(waves[entry['wave'] - 1]), 'site')}", "bold"
            )
        case "site_finished" if history.order.command not in QUESTIONS:  # the table at the end has their one line
            state = history.states[entry["site"]]
            mark, time = tables.mark_of(state.outcome), duration(state.seconds)
            details = f": {text}" if (text := tables.details(state)) else ""
            return Text.assemble(
                (f"{mark.symbol} {state.site.name}: {state.outcome}", mark.tone.style),
                f" ({time})" if time else "",
                details,
            )
        case "note":
            return Text(entry["text"], "yellow")
    return None


def live_table(history: FleetHistory, height: int) -> Group:
    """Return the sites that run, as many as fit into `height` lines, and the number of sites in each state."""
    columns = (
        ("site", "wave", "time", "worker", "chapter")
        if history.access.scheduler
        else ("site", "wave", "time", "chapter")
    )
    table = Table(*(Column(name, no_wrap=True) for name in columns), box=None, pad_edge=False)
    for state in list(history.having(RUNNING))[: max(1, height - 3)]:
        time = clock(tables.seconds(state) or 0)
        cells = {
            "site": state.site.name,
            "wave": str(state.wave),
            "time": time,
            "worker": state.worker,
            "chapter": state.doing,
        }
        table.add_row(*(Text(cells[name]) for name in columns))
    return Group(table, Text(tables.counts(history), "bold"))


@contextmanager
def lines_shown(record: FleetRecord, console: Console) -> Iterator[None]:
    """Print the line of each entry that is added in the `with` block."""

    def show(entry: Entry) -> None:
        if line := line_of(entry, record.history):
            console.print(line, soft_wrap=True)

    earlier, record.listener = record.listener, show
    try:
        yield
    finally:
        record.listener = earlier


@contextmanager
def table_shown(history: FleetHistory, console: Console) -> Iterator[None]:
    """Show the live table during the `with` block, if the console is a terminal."""
    if not console.is_terminal:
        yield
        return
    with Live(
        console=console,
        get_renderable=lambda: live_table(history, console.height),
        refresh_per_second=2,
        transient=True,
        redirect_stdout=False,
        redirect_stderr=False,
    ):
        yield
