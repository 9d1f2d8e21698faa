"""A fleet run as a table, and as the lines with which its command ends."""

import shlex
from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

lazy import pandas as pd

from runbook._util.wording import first, plural
from runbook.errors import HINT
from runbook.fleet.continuing import ways_on
from runbook.fleet.history import FleetHistory, SiteState
from runbook.fleet.job import records_of
from runbook.fleet.order import QUESTIONS
from runbook.fleet.results import LEFT_OUT, NOT_STARTED, RUNNING, UNHEALTHY, UNKNOWN
from runbook.views import marks
from runbook.views.failure import ShownFailure
from runbook.views.lines import UNWRAPPED, plain
from runbook.views.marks import MARKS, PENDING, UNFINISHED, Mark, Tone
lazy from runbook.views.tables import Table

COLUMNS = ("site", "wave", "outcome", "changed", "differing", "seconds", "worker", "details", "record")
NAMED, MOST_CAUSES = 4, 20
"""How many sites the line of a cause names, and how many causes are printed. The page has all."""
_MARKS = {
    NOT_STARTED: PENDING,
    RUNNING: UNFINISHED,
    UNKNOWN: Mark("?", Tone.BAD),
    UNHEALTHY: MARKS["failed"],
    LEFT_OUT: Mark("–", Tone.WARNING),
    "incomplete": Mark("◐", Tone.WARNING),
}


def mark_of(outcome: str) -> Mark:
    return _MARKS.get(outcome) or marks.mark_of(outcome)


def details(state: SiteState) -> str:
    """Return one line about a site: what it does, or what went wrong, differs or was left out."""
    if state.result is None:
        return state.doing
    # The first line of an error may only count the hosts that failed. Then the second has the first cause.
    reason = [line.strip().removesuffix(":") for line in state.result.reason.splitlines()[:2]]
    text = ": ".join(line for line in reason if line and not line.startswith("hint:"))
    if state.is_left_out:
        return f"earlier {state.result.outcome}: {text}"
    return text or first(state.result.causes, 1) or first(state.result.limits, 1)


def lines_of_site(state: SiteState, outputs: Path) -> Iterator[str]:
    """Yield all that the run has recorded about one site, and last the directory of its record if it has one."""
    yield f"{state.site.name}: {state.outcome}"
    result = state.result
    if result is None:
        return
    yield from result.findings or filter(None, (result.reason, *result.causes, *result.gates, *result.limits))
    if result.record:
        yield str(records_of(state.site.name, outputs) / result.record)


def seconds(state: SiteState) -> float | None:
    """Return how long a site took, or has been running."""
    if state.outcome == RUNNING:
        return (datetime.now(UTC) - datetime.fromisoformat(state.started)).total_seconds()
    return state.seconds


def counts(history: FleetHistory) -> str:
    """Return the number of sites in each state: `2 drift, 28 ok`."""
    return ", ".join(f"{count:,} {outcome}" for outcome, count in history.counts.items())


def of_sites(history: FleetHistory) -> Table:
    """Return the table with a row for each site. Its frame also has the name of each record that was fetched."""

    def row(state: SiteState) -> tuple[object, ...]:
        result, time = state.result, seconds(state)
        steps = (result.changed, result.differing) if result and result.record else (None, None)
        rounded = None if time is None else round(time, 1)
        record = result.record if result else ""
        return state.site.name, state.wave, state.outcome, *steps, rounded, state.worker, details(state), record

    frame = pd.DataFrame(map(row, history.states.values()), columns=list(COLUMNS))
    frame = frame.astype({"changed": "Int64", "differing": "Int64", "seconds": "Float64"}).set_index("site")
    unused = {
        "wave": len(history.waves) == 1,
        "changed": history.order.mode != "apply",
        "differing": history.order.command in QUESTIONS,
        "worker": not history.access.scheduler,
    }
    hidden = ("record", *(name for name, is_unused in unused.items() if is_unused))
    return Table(frame, f"{history.order.title}: {counts(history)}", states=("outcome",), hidden=hidden)


def lines(history: FleetHistory, directory: Path) -> Iterator[str]:
    """Yield what follows the table: causes, errors, gates and the way on, then outcome and directory for scripts."""
    if history.order.command not in QUESTIONS:
        yield from _describe_findings(history, directory)
    elif any(map(details, history.states.values())):
        yield from _describe_errors(history)
        yield f"for all findings of a site, run: runbook fleet show {shlex.quote(str(directory))} --site SITE"
    if history.stopped:
        yield f"stopped: {history.stopped}"
    yield from map(str, ways_on(history, directory))
    yield f"{history.outcome}: {counts(history)}"
    yield str(directory)


def _describe_findings(history: FleetHistory, directory: Path) -> Iterator[str]:
    """Yield lines for the causes of drift, the errors, and the gates that an apply will meet."""
    causes = list(history.causes.items())
    for cause, names in causes[:MOST_CAUSES]:
        yield f"{plural(len(names), 'site')}: {cause} ({first(names, NAMED)})"
    if len(causes) > MOST_CAUSES:
        yield f"and {len(causes) - MOST_CAUSES:,} more causes: see {directory / 'report.html'}"
    ended = {state.site.name: state.result for state in history.included if state.result}
    yield from _describe_errors(history)
    if gates := [(name, gate) for name, result in ended.items() for gate in result.costs or result.gates]:
        yield f"gates that the apply will meet (--plan {directory} approves exactly these):"
        yield from (f"  {line}" for text in _group_sites_by_text(gates) for line in text.split("\n"))
        if failed := [name for name, result in ended.items() if result.is_error]:
            yield f"This list of gates is incomplete: the plan of {first(failed, NAMED)} failed."


def _describe_errors(history: FleetHistory) -> Iterator[str]:
    """Yield each error once, with its sites and whether they may have been changed. The ways on follow later."""
    sites: dict[str, list[SiteState]] = {}
    for state in history.included:
        if state.result and state.result.is_error:
            sites.setdefault(next(iter(state.result.findings), state.result.reason), []).append(state)
    for text, states in sites.items():
        message, _, hint = text.partition(HINT)
        if history.order.command == "status" and not hint:
            hint = f"find the cause: runbook status {shlex.quote(states[0].site.file)}"
        failure = ShownFailure.of_message(f"{', '.join(state.site.name for state in states)}: {message}", hint)
        changed = [state.site.name for state in states if history.may_have_changed(state)]
        now = f"this run may have changed {first(changed, NAMED)}" if changed else "this run has changed nothing there"
        yield from plain(replace(failure, now=[now]).lines(), UNWRAPPED)


def _group_sites_by_text(texts: Iterable[tuple[str, str]]) -> Iterator[str]:
    sites: dict[str, list[str]] = {}
    for name, text in texts:
        sites.setdefault(text, []).append(name)
    return (f"{', '.join(names)}: {text}" for text, names in sites.items())
