"""Put the failures of a record into their shape, for the briefing, the report and a notebook."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from runbook._util.wording import first
from runbook.records.briefing import gates
from runbook.records.briefing.failures.failure import Failure
from runbook.records.briefing.failures.merging import attach_causes, group_by_dead_host, merged
from runbook.records.briefing.failures.reading import failures_of
from runbook.records.briefing.failures.state import describe_state
from runbook.records.briefing.failures.way_on import find_way_on, fit_hint
from runbook.records.briefing.shown import ShownRecord
from runbook.records.journal import Entry
from runbook.views.excerpts import evidence
from runbook.views.failure import PRINTED, Row, ShownFailure, conclude, drop_ids
from runbook.views.lines import Line
from runbook.views.next_action import NextAction

NAMED = 3
"""Maximum number of sections, checks or parameters that an entry names."""


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield the unfinished parts of an earlier run, then each failure. The last one ends with the next action."""
    yield from (Line(text, style="yellow", literal=True) for text in record.history.unfinished)
    failures = describe_run(record)
    for failure in failures:
        if record.verbose:
            failure = replace(failure, evidence=[*failure.evidence, *failure.folded])
        yield from failure.lines()
    if failures and not record.verbose:
        yield Line(f"Whole log: runbook record show {record.argument} --failed", style="dim", literal=True)


def describe_run(record: ShownRecord) -> list[ShownFailure]:
    """Return each cause of a record's failure, with the state that the run has left and the way on."""
    return describe(record, failures_of(record))


def describe(record: ShownRecord, occurrences: Iterable[Failure]) -> list[ShownFailure]:
    """Return the same for some of its failures; nothing if there are none."""
    failures = merged(occurrences, record.addresses)
    if not record.verbose:
        failures = attach_causes(group_by_dead_host(failures, record.addresses))
    if not failures:
        return []
    way_on = find_way_on(record, failures)
    shown = [_shape_failure(record, failure, way_on) for failure in failures]
    state = describe_state(record, [f"app {subject}" for failure in failures for subject, _ in failure.state])
    concluded = conclude(shown, f"The run has failed for these {len(shown)} reasons", state, [way_on] if way_on else [])
    return [failure.on_site(record.site_argument) for failure in concluded]


def _shape_failure(record: ShownRecord, failure: Failure, way_on: NextAction) -> ShownFailure:
    message = failure.message if record.verbose else drop_ids(failure.message)
    cause, *further = message.split("\n")
    details = [*(gates.cost_lines(record, failure.gate) if failure.gate else ()), *(Line(text, 1) for text in further)]
    if failure.varies:
        details.append(Line(f"(shown for {failure.hosts[0]}; likewise for the others)", 1, "dim"))
    hints = [fit_hint(record, hint, way_on) for hint in failure.hints]
    return ShownFailure(
        _format_heading(record, failure, cause),
        details,
        [row for row in _list_evidence(record, failure) if row[1]],
        [f"{record.hosts(hosts)}: {text}" for text, hosts in _group_names_by_text(failure.state).items()],
        list(filter(None, [failure.action, *hints])),
        [row for row in _list_folded(record, failure) if row[1]],
    )


def _list_evidence(record: ShownRecord, failure: Failure) -> Iterator[Row]:
    if not (failure.found_in or failure.evidence or failure.logs):  # otherwise the heading says enough
        yield "Expected", _abbreviate_names(record, failure.claims)
    yield "Evidence", failure.evidence if record.verbose else drop_ids(failure.evidence)
    yield PRINTED, evidence(*failure.logs)
    for cause in failure.causes:
        yield (
            "Also found" if failure.logs else "Cause",
            ": ".join(filter(None, [record.hosts(cause.hosts), cause.message])),
        )
        yield "Evidence", drop_ids(cause.evidence)
    for text in _format_suspected_parameters(record, failure.parameters):
        yield "Parameter", text
    yield (
        "Also failed",
        _abbreviate_names(record, [*(failure.claims if failure.is_dead_host else ()), *failure.sequels]),
    )


def _list_folded(record: ShownRecord, failure: Failure) -> Iterator[Row]:
    yield "Checks", _abbreviate_names(record, failure.claims)
    yield "Plan hash", failure.gate.plan if failure.gate else ""
    yield "Whole log", "\n".join(filter(None, failure.logs))


def _format_heading(record: ShownRecord, failure: Failure, cause: str) -> str:
    """Return `HOSTS: STEP: CAUSE (PLACE)`, without the parts that another one implies, or more than `NAMED` steps."""
    steps = list(dict.fromkeys(failure.steps))
    hosts = record.hosts(failure.hosts or _find_hosts_by_address(record, cause))
    cause = cause.removeprefix(f"{hosts}: ")
    if len(steps) > NAMED:
        steps = []
    elif steps and all(step.startswith("app /") for step in steps):  # the service is always Marathon
        hosts, steps = "", [step for step in steps if step.removeprefix("app ") not in cause]
    heading = ": ".join(filter(None, [hosts, ", ".join(steps), cause]))
    if failure.places and (record.verbose or not record.history.request.get("operation")):
        heading += f" ({_format_places(record, failure.places)})"
    return heading


def _find_hosts_by_address(record: ShownRecord, cause: str) -> list[str]:
    """Return the host whose login a cause begins with, such as `root@192.0.2.1:22`."""
    login = re.match(r"[\w.-]+@(\S+):\d+ ", cause)
    return [name for name, address in record.addresses.items() if login and address == login[1]][:1]


def _format_places(record: ShownRecord, places: Sequence[str]) -> str:
    """Return the places of a failure as one abridged text; several sections become `sections 1.2, 1.3`."""
    if len(set(places)) > 1 and all(place.startswith("section ") for place in places):
        return f"sections {_abbreviate_names(record, (place.removeprefix('section ') for place in places))}"
    return _abbreviate_names(record, places)


def _abbreviate_names(record: ShownRecord, names: Iterable[str]) -> str:
    distinct = list(dict.fromkeys(names))
    return first(distinct, len(distinct) if record.verbose else NAMED)


def _format_suspected_parameters(record: ShownRecord, parameters: Iterable[Entry]) -> Iterator[str]:
    """Yield a line for each reason why parameters are suspected, with their names, files and lines."""
    places = []
    for parameter in parameters:
        file = record.name_file(parameter["file"])
        reason = "" if parameter["mentioned"] else " (a possible cause: this run changed it)"
        places.append((f"{parameter['field']} in {file}:{parameter['line']}", reason))
    for reason, fields in _group_names_by_text(places).items():
        yield f"{_abbreviate_names(record, fields)}{reason}"


def _group_names_by_text(pairs: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    """Group pairs of a name and a text: return the names by their text."""
    names: dict[str, list[str]] = {}
    for name, text in pairs:
        names.setdefault(text, []).append(name)
    return names
