"""Check the entries of the decision `accept` against the report. Accepting never changes a written file."""

from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from runbook._util.wording import first
from runbook.errors import ParameterError, Problem
from runbook.export.ledger import CAUSES, dotted, leaves
from runbook.export.plan import ExportPlan
from runbook.export.reading.sources import SourceItem
from runbook.export.report.result import ExportReport, ItemReport
from runbook.site.errors import did_you_mean


def warnings(plan: ExportPlan, report: ExportReport, path: Path) -> list[str]:
    """Return warnings on the entries of `accept` that close nothing.

    Another decision or a later release can remove a remark, so an entry that names a field or a cause stays valid.
    Raises ParameterError for one that names neither.
    """
    problems, unused_entries, blocking_entries = [], [], []
    for place, names, items, sources in _list_accept_scopes(plan, report):
        remarks = [remark for item in items for remark in item.remarks]
        for name in names:
            matching_remarks = [remark for remark in remarks if name in (remark.field, remark.cause)]
            if any(remark.open for remark in matching_remarks):
                blocking_entries.append(f"{name} ({place})")
            if matching_remarks:
                continue
            if name in CAUSES or any(name in _list_field_names(source) for source in sources):
                unused_entries.append(f"{name} ({place})")
            else:
                known = sorted({*CAUSES, *(remark.field for remark in remarks)})
                hint = did_you_mean(name, known) or "correct or remove it"
                problems.append(Problem(path, 0, f"{place}.accept", f"the report has no remark on {name}", hint))
    if problems:
        raise ParameterError(problems)
    messages = {
        "matches no remark, and can be removed": unused_entries,
        "cannot close a remark that blocks an app": blocking_entries,
    }
    return [f"`accept` {message}: {first(entries, 3)}" for message, entries in messages.items() if entries]


def _list_accept_scopes(
    plan: ExportPlan, report: ExportReport
) -> Iterator[tuple[str, Collection[str], Sequence[ItemReport], Sequence[SourceItem]]]:
    """Yield the place of each `accept`, its entries, and the reports and definitions to which it applies."""
    yield "all_apps", plan.decisions.all_apps.accept, report.items, plan.content.items
    reports = {app.id: app for app in report.apps}
    for app in plan.apps:
        id = app.item.id
        yield f"apps.{id}", plan.decisions.own(id).accept, [reports[id]], [app.item]


def _list_field_names(source: SourceItem) -> set[str]:
    """Return the fields that can have a remark: those that a definition has or leaves unstated, except a valid id."""
    ledger = source.root.ledger
    present = {leaf[:end] for leaf in leaves(ledger.data) for end in range(len(leaf) + 1)}
    return {dotted(place) for place in present | ledger.asked} - {"id"}
