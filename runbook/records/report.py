"""The report of a record: one HTML page that needs no network and no other file.

It opens with the briefing, whose lines link to the folded rest.
Steps, checks and gates come from the journal, other outputs from the executed notebooks.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from itertools import chain
from pathlib import Path

from runbook._util.wording import FURTHER_GATES, first
from runbook.engine import outcomes
from runbook.engine.gates.cost_text import CostText
from runbook.engine.modes import DIFFERING, Status
from runbook.engine.typed_events import (
    StepEvent,
)
from runbook.hosts.executions.views import folded
from runbook.records import templates
from runbook.records.briefing.shown import ShownRecord
from runbook.records.briefing.whole import report_summary
from runbook.records.coverage import Coverage
from runbook.records.expected_gates import expected_approvals, may_ask_again
from runbook.records.filtering import Filtering
from runbook.records.grouping import alike, is_notable
from runbook.records.history import UNKNOWN, History
from runbook.records.links import Links
from runbook.records.notebook_outputs import outputs_of
from runbook.records.section_history import SectionHistory
from runbook.records.timeline import timelines
from runbook.views.lines import Line
from runbook.views.values import diff_lines

COLUMNS = 12
"""Maximum number of hosts that have a column of their own in the table of a section."""
_PLACEHOLDERS = {
    "RECORD": "is the directory of this page",
    "SITE": "is the parameter file",
    "NOTEBOOKS": "has the notebooks that were run",
    "--verbose": "is an option of `runbook record show`",
}


def render(directory: Path, history: History) -> str:
    shown = ShownRecord(directory, history, in_report=True)
    summary = report_summary(shown)
    return templates.render(
        "report",
        summary=summary,
        placeholders=_explain_placeholders(summary),
        links=shown.links,
        history=history,
        opened=history.opened,
        seconds=(datetime.fromisoformat(history.finished) - datetime.fromisoformat(history.started)).total_seconds(),
        chapters=[(chapter, outputs_of(directory, chapter)) for chapter in history.chapters],
        gates=list(chain.from_iterable(section.gates for section in history.sections)),
        coverage=Coverage.of(history),
        expected=expected_approvals(history.current_sections),
        cost=lambda gate: CostText(rest="see the table").text(gate.cost),
        may_ask_again=may_ask_again,
        further_gates=FURTHER_GATES,
        unknown=UNKNOWN,
        software=sorted({name for versions in history.versions.values() for name in versions}),
        filtering=Filtering(history),
        timelines=timelines(history),
        frame_style=templates.read("frame.css"),
        columns=COLUMNS,
        changes_by_id=lambda section: _group_changes_by_id(section, history.hosts, shown.links),
        folded=folded,
        status_table=status_table,
        totals=totals,
        names=lambda hosts: first(hosts, COLUMNS),
        diff_lines=diff_lines,
        verdicts=_count_verdicts(history),
        in_order=outcomes.in_order,
        flat=chain.from_iterable,
    )


def _explain_placeholders(summary: Sequence[Line]) -> list[str]:
    """Return a sentence that explains each placeholder, such as RECORD, that occurs in the summary."""
    text = " ".join(line.text for line in summary)
    return [f"`{word}` {meaning}." for word, meaning in _PLACEHOLDERS.items() if word in text]


def _count_verdicts(history: History) -> Counter[str]:
    """Count the checks of `History.counts` by their `verdict_text`."""
    sections = (section for chapter in history.chapters for section in chapter.counted)
    return Counter(check.verdict_text for section in sections for check in section.checks)


def changes(section: SectionHistory, order: Sequence[str]) -> list[tuple[StepEvent, list[str]]]:
    """Return each distinct change and failure of a section once, with the hosts on which it occurred."""
    return list(alike(filter(is_notable, section.steps), order))


def _group_changes_by_id(
    section: SectionHistory, order: Sequence[str], links: Links
) -> dict[str, list[tuple[StepEvent, list[str]]]]:
    """Group `changes` by their id, so that a link to a step leads to its results on all hosts."""
    groups: dict[str, list[tuple[StepEvent, list[str]]]] = {}
    for step, hosts in changes(section, order):
        groups.setdefault(links.of_step(section, step), []).append((step, hosts))
    return groups


def status_table(steps: Iterable[StepEvent]) -> dict[str, dict[str, list[StepEvent]]]:
    """Return steps by their name and then by host."""
    table: dict[str, dict[str, list[StepEvent]]] = {}
    for step in steps:
        table.setdefault(step.step, {}).setdefault(step.host, []).append(step)
    return table


def totals(by_host: Mapping[str, Iterable[StepEvent]]) -> list[tuple[str, list[str]]]:
    """Return the statuses of a step on many hosts, the worst first, each with its hosts."""
    hosts: dict[str, list[str]] = {}
    for host, steps in by_host.items():
        for step in steps:
            hosts.setdefault(step.status, []).append(host)
    worst = [Status.FAILED, Status.UNREACHABLE, Status.CHANGED, *DIFFERING, Status.SKIPPED, Status.OK]
    return sorted(hosts.items(), key=lambda item: worst.index(Status(item[0])))
