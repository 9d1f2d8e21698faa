"""The lines of the failures."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from runbook._util.wording import first
from runbook.records.briefing import gates
from runbook.records.briefing.failures.commands import filled, next_command
from runbook.records.briefing.failures.failure import Failure
from runbook.records.briefing.failures.merging import group_by_dead_host, merged
from runbook.records.briefing.failures.reading import failures_of
from runbook.records.briefing.shown import ShownRecord
from runbook.records.history import UNKNOWN
from runbook.records.journal import Entry
from runbook.views.excerpts import evidence
from runbook.views.lines import Line

NAMED = 3
"""Maximum number of sections, checks or parameters that an entry names."""


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield an entry for each cause, what is unknown or unfinished, and the next commands."""
    history = record.history
    addresses = {host["name"]: host.get("address", "") for host in history.opened["parameters"]["hosts"]}
    failures = merged(failures_of(record), addresses)
    if not record.verbose:
        failures = group_by_dead_host(failures, addresses)
    for failure in failures:
        yield from _entry(record, failure)
    yield from (Line(text, style="yellow", literal=True, link="failures") for text in _unknown(record))
    yield from (Line(text, style="yellow", literal=True) for text in history.unfinished)
    if not failures:
        return
    if command := next_command(record, failures):
        yield Line(command, style="bold", literal=True)
    if not record.verbose and not record.in_report:
        yield Line(f"Whole log: runbook record show {record.argument} --failed", style="dim", literal=True)


def _entry(record: ShownRecord, failure: Failure) -> Iterator[Line]:
    cause, *further = failure.message.split("\n")
    yield Line(_heading(record, failure, cause), style="bold red", link=failure.link)
    if failure.gate:
        yield from gates.cost_lines(record, failure.gate)
    yield from (Line(text, 1) for text in further)
    if record.verbose:
        yield from (Line(log, 2, literal=True) for log in failure.logs if log)
    elif line := evidence(*failure.logs):
        yield Line(f"log: {line}", 1)
    if failure.claims:
        label = "explains the failed check" if failure.is_dead_host else "failed check"
        yield Line(f"{label}: {_some(record, failure.claims)}", 1)
    yield from (Line(text, 1) for text in _parameters(record, failure.parameters))
    for text, hosts in _by_text(failure.state).items():
        yield Line(f"{record.hosts(hosts)}: {text}", 1)
    yield from (Line(f"hint: {filled(record, hint)}", 1) for hint in failure.hints)
    if failure.command:
        yield Line(failure.command, 1, literal=True)
    if failure.varies:
        yield Line(f"shown for {failure.hosts[0]}; likewise for the others", 1, "dim")


def _heading(record: ShownRecord, failure: Failure, cause: str) -> str:
    """Return `✗ HOSTS: STEP: CAUSE (PLACE)`. A cause that fails many steps is not about one of them."""
    steps = list(dict.fromkeys(failure.steps))
    if len(steps) > NAMED:
        steps = []
    hosts = record.hosts(failure.hosts)
    heading = ": ".join(filter(None, [hosts, ", ".join(steps), cause.removeprefix(f"{hosts}: ")]))
    if failure.places:
        heading += f" ({_places(record, failure.places)})"
    return f"✗ {heading}"


def _places(record: ShownRecord, places: Sequence[str]) -> str:
    if len(set(places)) > 1 and all(place.startswith("section ") for place in places):
        return f"sections {_some(record, (place.removeprefix('section ') for place in places))}"
    return _some(record, places)


def _some(record: ShownRecord, names: Iterable[str]) -> str:
    distinct = list(dict.fromkeys(names))
    return first(distinct, len(distinct) if record.verbose else NAMED)


def _parameters(record: ShownRecord, parameters: Iterable[Entry]) -> Iterator[str]:
    """Yield where the suspected values are written, and why they are suspected."""
    places = []
    for parameter in parameters:
        file = record.name_file(parameter["file"])
        reason = "the error mentions" if parameter["mentioned"] else "possible cause: this run changed"
        places.append((f"{parameter['field']} ({file}:{parameter['line']})", reason))
    for reason, fields in _by_text(places).items():
        yield f"{reason} {_some(record, fields)}"


def _unknown(record: ShownRecord) -> Iterator[str]:
    """Yield `History.unknown`, with one line for a change that was started on several hosts."""
    started: dict[tuple[str, str], list[str]] = {}
    others = []
    for line in record.history.unknown:
        place, is_change, change = line.partition(f"{UNKNOWN}: ")
        host, _, label = change.partition(": ")
        if is_change:
            started.setdefault((place, label), []).append(host)
        else:
            others.append(line)
    for (place, label), hosts in started.items():
        yield f"{place}{UNKNOWN}: {', '.join(hosts)}: {label}"
    yield from others


def _by_text(pairs: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    """Group pairs of a name and a text: return the names by their text."""
    names: dict[str, list[str]] = {}
    for name, text in pairs:
        names.setdefault(text, []).append(name)
    return names
