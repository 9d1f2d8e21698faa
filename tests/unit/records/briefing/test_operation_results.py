"""Notes, findings and conclusions in a briefing, and the verdict of the daily check."""

from dataclasses import asdict
from pathlib import Path

import pytest

from runbook import Finding, Note
from runbook.operations.cluster_check.verdict import verdict
from runbook.records.briefing import findings, notes
from runbook.records.briefing.shown import ShownRecord
from runbook.records.history import History
from runbook.views.findings import Severity
from runbook.views.lines import plain
from tests.support.recorded.briefings import entries_of, text_of


def shown(part, *events, verbose=False):
    history = History({"parameters": {"hosts": [{"name": f"n{number}"} for number in range(300)]}})
    history.extend({"time": "", **event} for event in events)
    return plain(part.lines(ShownRecord(Path("record"), history, verbose=verbose)), 100)


def result(*items):
    return {"event": "result", "kind": "findings", "rows": list(map(asdict, items))}


def finding(severity, cause="cause", host="n0"):
    return Finding(host, cause, f"seen on {host}", f"repair {cause}", Severity(severity))


def test_notes_are_shown_once_by_their_level():
    events = [note.event() for note in (Note.warning("loss"), Note("plain"), Note.detail("routine"), Note("plain"))]
    assert shown(notes, *events) == ["note: plain", "⚠ loss"]
    assert shown(notes, *events, verbose=True) == ["note: plain", "note: routine", "⚠ loss"]


def test_an_earlier_attempt_has_no_verdict_and_its_warnings_are_dated():
    entries = entries_of("restore")
    text = text_of([*entries, {**entries[0], "event": "attempt_started", "attempt": 2}])
    assert "⚠ in an earlier attempt: crm.orders has 2 rows without a parent" in text
    assert "Restored from" not in text


def test_a_record_without_conclusion_and_levels_shows_all_notes():
    entries = [entry for entry in entries_of("backup") if entry["event"] != "conclusion"]
    for entry in entries:
        entry.pop("level", None)
    assert "note: backup 2027" in text_of(entries)


def test_one_cause_on_300_hosts_is_one_entry():
    lines = shown(findings, result(*(finding("problem", host=f"n{number}") for number in range(300))))
    assert (lines[0], len(lines)) == ("✗ all 300 hosts: cause", 6)


def test_only_warnings_lose_their_details():
    warnings = result(*(finding("warning", f"risk {number}") for number in range(30)))
    others = result(finding("unknown", "silence"), finding("problem", "outage"))
    lines = shown(findings, warnings, others)
    assert [line[15:] for line in lines if "Next:" in line] == ["Repair outage.", "Repair silence."]
    assert sum(line.startswith("⚠") for line in lines) == 30
    assert "  Next:        Repair risk 29." in shown(findings, warnings, others, verbose=True)


@pytest.mark.parametrize(
    ("troubles", "risks", "left_out", "expected"),
    [
        ([], ["ok"], [], "✓ Cluster x is healthy: nothing found."),
        ([], ["warning"], [], "⚠ Cluster x works: 1 warning."),
        ([], ["problem"], [], "✗ Cluster x needs attention: 1 problem."),
        (["problem"], ["warning"], [], "✗ Cluster x is unhealthy: 1 problem, 1 warning."),
        (["warning"], [], [], "⚠ Cluster x is degraded: 1 warning."),
        (["unknown"], [], [], "⚠ Cluster x was not fully examined: 1 not examined."),
        ([], [], ["health"], "⚠ Cluster x was not fully examined: no result for health."),
    ],
)
def test_verdict(troubles, risks, left_out, expected):
    assert verdict("x", map(finding, troubles), map(finding, troubles + risks), left_out) == expected
