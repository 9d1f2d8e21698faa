"""The report of a record: one HTML page that needs no network and no other file.

It opens with the outcome, the causes of a failure, and the changes. The notes and outputs of the executed notebooks
follow, then the steps, checks and gates of the journal.
"""

from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Any

from runbook._util.wording import FURTHER_GATES, first, plural
from runbook.engine import outcomes
from runbook.engine.gates.cost_text import CostText
from runbook.engine.outcomes import Outcome
from runbook.hosts.executions.views import folded
from runbook.records import templates
from runbook.records.briefing import approvals, gaps, next_command, notes, operations
from runbook.records.briefing.failures import describe_run
from runbook.records.briefing.shown import ShownRecord
from runbook.records.coverage import Coverage
from runbook.records.expected_gates import expected_approvals, may_ask_again
from runbook.records.filtering import Filtering
from runbook.records.grouping import alike, is_notable
from runbook.records.history import History
from runbook.records.journal import MALFORMED
from runbook.records.listing import FINDINGS
from runbook.records.notebook_outputs import outputs_of
from runbook.records.report_changes import list_rows
from runbook.records.section_history import describe_active_checks
from runbook.records.timeline import timelines
from runbook.views.failure import PRINTED
from runbook.views.findings import ComparedFinding, Finding, Severity, by_cause
from runbook.views.values import diff_lines

COLUMNS = 12
"""Maximum number of hosts that have a column of their own in the table of a section."""


def render(directory: Path, history: History) -> str:
    shown = ShownRecord(directory, history, in_report=True)
    details = _collect_details(shown)
    try:
        return templates.render("report", **details, **_collect_overview(shown), problem="")
    except (*MALFORMED, OSError) as error:  # the record must still be closed
        return templates.render("report", **details, outcome=history.outcome_text, problem=repr(error))


def _collect_overview(shown: ShownRecord) -> dict[str, Any]:
    """Return the values of the template for the first screen."""
    history, in_full = shown.history, replace(shown, verbose=True)
    failures = describe_run(shown)
    findings = _group_findings(history)
    expected = expected_approvals(history.current_sections)
    next_steps = [line.text for line in next_command.lines(shown)]
    unfinished = [line.text for line in notes.unfinished(shown)]
    remarks = [line.text for line in (*gaps.lines(in_full), *notes.lines(in_full))]
    remarks += describe_active_checks(history.current_sections)
    return {
        "outcome": _describe_outcome(shown, findings),
        "failures": failures,
        "printed": PRINTED,
        "fatal_gates": [gate for _, part in shown.sections for gate in part.refusals if part.failure.get("gate")],
        "unfinished": [*unfinished, *history.unfinished],
        "verdict": list(operations.conclusion(shown)),
        "findings": findings,
        "expected": expected,
        "further_gates": FURTHER_GATES if may_ask_again(expected) else "",
        "changes": list_rows(shown),
        "next_steps": next_steps,
        "remarks": [text for text in remarks if not text.startswith("scope: ")],  # the heading has the scope
    }


def _collect_details(shown: ShownRecord) -> dict[str, Any]:
    """Return the values of the template for the heading, and for all that follows the first screen."""
    history = shown.history
    return {
        "shown": shown,
        "history": history,
        "seconds": (datetime.fromisoformat(history.finished) - datetime.fromisoformat(history.started)).total_seconds(),
        "notebooks": [(chapter, outputs_of(shown.directory, chapter)) for chapter in history.chapters],
        "gates": [gate for section in history.sections for gate in section.gates],
        "approval_of": approvals.approval_of,
        "coverage": Coverage.of(history),
        "cost": CostText(rest="see the table").text,
        "software": sorted({name for versions in history.versions.values() for name in versions}),
        "filtering": Filtering(history),
        "timelines": timelines(history),
        "frame_style": templates.read("frame.css"),
        "columns": COLUMNS,
        "notable": lambda section: list(alike(filter(is_notable, section.steps), history.hosts)),
        "folded": folded,
        "first": first,
        "plural": plural,
        "diff_lines": diff_lines,
        "in_order": outcomes.in_order,
    }


def _describe_outcome(shown: ShownRecord, findings: list[list[Finding]]) -> str:
    """Return the outcome in a word. That of a run without changes may be `findings`, `refused`, or just `done`."""
    history = shown.history
    if history.outcome is Outcome.OK or history.outcome.is_omission:
        if any(group[0].severity is Severity.PROBLEM for group in findings):
            return FINDINGS
        if not shown.changes and any(section.refusals for section in history.sections):
            return outcomes.REFUSED
        if history.outcome.is_omission and not any(section.results for section in history.sections):
            return outcomes.DONE
    return history.outcome_text


def _group_findings(history: History) -> list[list[Finding]]:
    """Return the findings of an operation by their cause, the worst first. Those of a chapter explain its failures."""
    results = [result for result in history.results if result["kind"] == "findings" and result["title"] != "Causes"]
    last_results = {result["section"]: result for result in results}.values()
    rows = (row for result in last_results for row in result["rows"])
    return by_cause((ComparedFinding if "news" in row else Finding).from_row(row) for row in rows)
