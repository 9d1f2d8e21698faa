"""The lines of a briefing on what tests write."""

import pytest

from tests.support.recorded.briefings import entries_of, text_of


@pytest.mark.parametrize(
    ("name", "states", "heading"),
    [
        ("plan-one-setting", ["planned", "planned"], "Tests that the apply may run (not counted as changes)"),
        ("apply-nothing", ["begun", "done", "begun"], "Tests that ran (not counted as changes)"),
        ("apply-nothing", ["begun"], "Tests that were begun, and may have written"),
    ],
)
def test_a_test_adds_one_line_and_changes_no_other(name, states, heading):
    entries = entries_of(name)
    before = [line for line in text_of(entries).splitlines() if line]
    position = next(number for number, entry in enumerate(entries) if entry["event"] == "section_started")
    test = entries[position] | {"event": "active_check", "service": "marathon", "subject": "/x", "text": "app /x"}
    entries[position + 1 : position + 1] = [test | {"state": state} for state in states]
    after = [line for line in text_of(entries).splitlines() if line]
    after.remove(f"{heading}: app /x")
    assert after == before


@pytest.mark.parametrize(("state", "only_reads"), [("planned", True), ("begun", False), ("done", False)])
def test_failed_verify_claims_to_have_only_read_unless_a_test_has_written(state, only_reads):
    entries = entries_of("stopped-daemon")
    position = next(number for number, entry in enumerate(entries) if entry["event"] == "section_started")
    test = {"event": "active_check", "service": "marathon", "subject": "/x", "text": "app /x", "state": state}
    entries.insert(position + 1, entries[position] | test)
    text = " ".join(text_of(entries).split())
    assert ("Nothing was changed" in text) is only_reads
    assert ("its active checks may have written" in text) is not only_reads
