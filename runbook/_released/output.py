"""The lines that 0.4.0 printed for results, gates and entries of the journal, before a briefing ended each command."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from pathlib import Path
from typing import Any

import pandas as pd
from rich.text import Text

from runbook import outcomes
from runbook._util.wording import FURTHER_GATES
from runbook.findings import Finding
from runbook.outcomes import Outcome
from runbook.records.history import History
from runbook.records.journal import Entry
from runbook.records.section_history import describe_gate, expected_gates
from runbook.remote.gates.request import RECORDED
from runbook.remote.modes import Mode, Verdict
from runbook.rollout.progress.lines import line_of
from runbook.views.tables import folded


def result_lines(result: Mapping[str, Any], width: int) -> Iterator[str]:
    """Yield a result as text. Tables are at most `width` characters wide."""
    yield ": ".join(filter(None, [f"{result['section']} {result['title']}", result["caption"]]))
    rows = result.get("rows", ())
    if result["kind"] == "findings":
        yield from (f"  {line}" for line in _finding_lines(rows))
    elif rows:
        frame = pd.DataFrame(rows, columns=list(dict.fromkeys(result["columns"])), dtype=object)
        yield from (f"  {line}".rstrip() for line in folded(frame, width - 2).splitlines())
    if result.get("more"):
        yield f"  and {result['more']:,} more: see the report of the record"


def _finding_lines(rows: Iterable[Mapping[str, Any]]) -> Iterator[str]:
    """Yield recorded findings; neighbours share their hint. Older records have no ids or commands."""
    findings = [Finding.from_row(row) for row in rows]
    for (hint, next_step), group in groupby(findings, attrgetter("hint", "next_step")):
        for finding in group:
            line, *further = finding.summary.split("\n")
            yield f"{finding.severity}: {line} [{finding.id}]" if finding.id else f"{finding.severity}: {line}"
            yield from (f"  {line}" for line in further)
        if hint:
            yield f"  hint: {hint}"
        if next_step:
            yield f"  {next_step}"


def gate_lines(directory: Path, history: History, printed: Sequence[Mapping[str, Any]] = ()) -> Iterator[str]:
    """Yield the end of a plan: the gates that its apply will meet, if any, with their consequences.

    The table of a gate is left out if all its rows are among those that were `printed` before.
    """
    if not (gates := expected_gates(history.sections)):
        return
    yield f"gates that the apply will meet (--mode apply --plan {directory} approves exactly these):"
    for gate in gates:
        yield f"  {describe_gate(gate)}"
        if printed and all(_is_among(row, printed) for row in gate["table"]):
            continue
        for row in gate["table"][:RECORDED]:
            yield f"    {' | '.join(filter(None, row.values()))}"
        if (more := len(gate["table"]) - RECORDED) > 0:
            yield f"    and {more:,} more: see {directory / 'report.html'}"
    yield FURTHER_GATES


def _is_among(row: Mapping[str, str], others: Sequence[Mapping[str, Any]]) -> bool:
    return any(all(str(other.get(name)) == cell for name, cell in row.items() if cell) for other in others)


def brief_line_of(entry: Entry, mode: Mode) -> Text | None:
    """Return the line for a journal entry about a chapter, a change or a problem; None for any other.

    The differences that `plan` and `verify` find are left to the end of the command, which groups them by host.
    """
    match entry["event"]:
        case "section_finished" if (outcome := Outcome(entry["outcome"])) is Outcome.OK or outcome.is_omission:
            return None
        case "section_finished" if entry["outcome"] == Outcome.DRIFT:
            return line_of({**entry, "error": None})
        case "section_skipped":
            return None
        case "step" if outcomes.of_event(entry, mode) in (Outcome.WOULD_CHANGE, Outcome.DRIFT):
            return None
        case "check" if outcomes.verdict(entry) is not Verdict.FAILS:
            return None
    return line_of(entry)


def operation_line_of(entry: Entry, mode: Mode) -> Text | None:
    """Return an entry's brief line without the message of a failure, which the command prints once at its end."""
    match entry["event"]:
        case "section_finished":
            entry = {**entry, "error": None}
        case "step" if outcomes.of_event(entry, mode) is Outcome.FAILED:
            entry = {**entry, "summary": ""}
        case "check" if outcomes.of_event(entry, mode) is Outcome.FAILED:
            return Text(f"    {Verdict.FAILS.upper()}: {entry['name']}")
    return brief_line_of(entry, mode)
