"""Compare two records: what was found, what was changed, and the versions. Times, durations and ids are ignored."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from runbook import outcomes
from runbook.records.history import History, SectionHistory

NOISE = re.compile(
    r"""
    \d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:?\d\d|\ UTC)?   # times
    | \b\d\d:\d\d:\d\d(\.\d+)?\b
    | \b\d+(\.\d+)?\ ?(ms|s|min|h|d|seconds?|minutes?|hours?|days?)\b        # durations
    | \b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}(-[A-Za-z]*\d+)*\b      # ids of Mesos and Marathon
    | (?<!sha256:)\b(?=[a-f]*\d)(?=\d*[a-f])[0-9a-f]{12,64}\b            # ids of containers
    | (?<=pid\ )\d+\b
    | (?<=_)\d{10}\b                                                      # numbers of sequential znodes
    """,
    re.VERBOSE,
)
ABSENT = "not there"
VERSIONS, CHECK = "versions", "check "


class Subject(NamedTuple):
    """Something that both records may contain. `host` is empty for what concerns the whole cluster."""

    group: str
    name: str
    host: str = ""


def compare(before: History, after: History) -> dict[str, list[str]]:
    """Return a line for each difference between two records, by section.

    Hosts with the same difference share a line. Sections that only one record contains are listed, not compared.
    """
    first, second = dict(_states(before)), dict(_states(after))
    groups = [{subject.group for subject in states} for states in (first, second)]
    hosts_by_change: dict[tuple[str, str, str, str], list[str]] = {}
    for subject in dict.fromkeys([*first, *second]):
        states = (first.get(subject, ABSENT), second.get(subject, ABSENT))
        if states[0] != states[1] and all(subject.group in group for group in groups):
            hosts_by_change.setdefault((subject.group, subject.name, *states), []).append(subject.host)
    lines: dict[str, list[str]] = {}
    for (group, name, old, new), hosts in hosts_by_change.items():
        if ABSENT in (old, new) and (group == VERSIONS or name.startswith(CHECK)):
            continue  # not every chapter reads the versions, and some checks follow a change only
        where = ", ".join(filter(None, outcomes.in_order(hosts, after.hosts)))
        lines.setdefault(group, []).append(f"{where}: {_line(name, old, new)}" if where else _line(name, old, new))
    for history, others in ((before, after), (after, before)):
        if alone := _only_in(history, others):
            lines[f"only in {history.opened['record']}"] = alone
    return lines


def _only_in(history: History, other: History) -> list[str]:
    """Return the chapters that `other` lacks and, for chapters in both records, the sections that it lacks."""
    chapters = {chapter.number: {_title(section) for section in chapter.sections} for chapter in other.chapters}
    lines = []
    for chapter in history.chapters:
        if chapter.number not in chapters:
            lines.append(f"chapter {chapter.number} {chapter.title}")
        else:
            titles = map(_title, chapter.sections)
            lines += [title for title in dict.fromkeys(titles) if title not in chapters[chapter.number]]
    return lines


def _title(section: SectionHistory) -> str:
    return f"{section.number} {section.title}".strip() or "between the sections"


def _line(name: str, old: str, new: str) -> str:
    (first, _, diff), (second, _, other) = old.partition("\n"), new.partition("\n")
    again = " (another difference)" if first == second and diff != other else ""
    return f"{name}: {first} → {second}{again}"


def _states(history: History) -> Iterator[tuple[Subject, str]]:
    """Yield what a record states about each subject: one line, then the difference that was found, without noise."""
    yield Subject("outcome", "outcome"), str(history.outcome)
    for name, value in _values(history.opened["parameters"]):
        yield Subject("parameters", name), value
    for host, versions in history.versions.items():
        for software, version in versions.items():
            yield Subject(VERSIONS, software, host), version
    for section in history.sections:
        yield from _states_of(section)


def _states_of(section: SectionHistory) -> Iterator[tuple[Subject, str]]:
    group = _title(section)
    yield Subject(group, "outcome"), str(section.outcome)
    for step in section.steps:
        state = f"{step['status']}: {step['summary']}" if step.get("summary") else step["status"]
        yield Subject(group, step["step"], step["host"]), without_noise(f"{state}\n{step.get('diff', '')}")
    for check in section.checks:
        state = f"{outcomes.verdict(check)}: {' '.join(check['evidence'].split())}"
        yield Subject(group, f"{CHECK}{check['name']}"), without_noise(state)


def without_noise(text: str) -> str:
    """Replace times, durations and ids, which differ in every record, by `…`."""
    return NOISE.sub("…", text)


def _values(parameters: Any, place: str = "") -> Iterator[tuple[str, str]]:
    """Yield each value of nested parameters with its place: `zookeeper.sync_limit`, `hosts.node1.address`."""
    if isinstance(parameters, Mapping) and parameters:
        for name, value in parameters.items():
            yield from _values(value, f"{place}.{name}" if place else str(name))
    elif isinstance(parameters, list) and parameters and all(isinstance(value, Mapping) for value in parameters):
        for position, value in enumerate(parameters):
            yield from _values(value, f"{place}.{value.get('name', position)}")
    else:
        yield place, str(parameters)
