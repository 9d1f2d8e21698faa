"""Format the report for one screen of a terminal. With many apps, the details are left to the HTML page."""

from collections.abc import Iterator, Sequence

from runbook._util.wording import first, plural
from runbook.export.report.result import CauseReport, ExportReport, aligned

_FEW = 10  # apps that are listed by name, with their remarks
_CAUSES = 14
_EXAMPLES = 3


def lines(report: ExportReport) -> Iterator[str]:
    """Yield the open causes, worst first; then what was accepted, the work to do by hand, and the summary."""
    causes = [cause for cause in report.causes if cause.open]
    if len(report.items) <= _FEW:
        yield from (*aligned(report.table), "")
        for cause in causes:
            yield from _format_cause_with_remarks(report, cause)
        if report.proposals:
            yield from (
                "proposed for decisions.yml; merge it if you have `all_apps` already:",
                *report.proposed_decisions.splitlines(),
                "",
            )
    elif causes:
        yield from _format_cause_table(causes)
    yield from _format_accepted(report)
    yield from _format_manual_work(report)
    yield from report.prerequisites[:_EXAMPLES]
    if waiting := [step.id for step in report.order if step.stays]:
        yield f"to move, in this order: {first(waiting, _EXAMPLES)}"
    yield from (*report.notes, *report.warnings, report.summary)


def _format_cause_table(causes: Sequence[CauseReport]) -> Iterator[str]:
    """Yield a table of the first `_CAUSES` causes with their risk and number of apps; name a few of the rest."""
    rows = [[f"! {cause.harm}", f"{len(cause.open):5,}", cause.name, cause.title] for cause in causes[:_CAUSES]]
    yield from aligned([["  risk", " apps", "cause", ""], *rows])
    if len(causes) > _CAUSES:
        yield f"! also: {first([cause.name for cause in causes[_CAUSES:]], 5)}"
    yield ""


def _format_cause_with_remarks(report: ExportReport, cause: CauseReport) -> Iterator[str]:
    """Yield the lines for one cause: its title, and its first open remarks with their hints."""
    yield f"{cause.name}: {cause.title} (risk: {cause.harm})"
    groups = [group for group in report.remarks_of(cause) if group.state == "open"]
    for group in groups[:_EXAMPLES]:
        places = [f"{id} {field}".rstrip() for id, field in group.places]
        yield f"  ! {first(places, _EXAMPLES)}: {group.reason}"
        yield f"    hint: {group.hint}"
    if len(groups) > _EXAMPLES:
        yield f"  ! and {sum(len(group.places) for group in groups[_EXAMPLES:]):,} more"
    yield ""


def _format_accepted(report: ExportReport) -> Iterator[str]:
    """Yield the lines on accepted remarks. An accepted field can get new remarks, so their causes are named."""
    by_cause = [f"{cause.name} ({len(cause.accepted):,})" for cause in report.causes if cause.accepted]
    if by_cause:
        yield f"accepted: {first(by_cause, 6)}"
    by_field = [cause for cause in report.causes if cause.accepted_by_field]
    if by_field:
        yield "closed because their field is accepted; check that you meant these, and accept the cause to confirm it:"
    for cause in by_field[:_EXAMPLES]:
        yield f"  {cause.name} (risk: {cause.harm}): {cause.title}: {first(cause.accepted_by_field, 2)}"
    if len(by_field) > _EXAMPLES:
        yield f"  also: {', '.join(cause.name for cause in by_field[_EXAMPLES:])}"


def _format_manual_work(report: ExportReport) -> Iterator[str]:
    """Yield one line that counts the volumes, secrets, addresses and other work that the report lists."""
    counts = [
        (sum(len(app.data) for app in report.apps), "volume to copy", "volumes to copy"),
        (sum(len(app.secrets) for app in report.apps), "secret", "secrets"),
        (len(report.namespaces), "namespace", "namespaces"),
        (sum(len(app.addresses) for app in report.apps), "changed address", "changed addresses"),
        (len(report.proposals), "proposed replacement", "proposed replacements"),
        (len(report.differences), "difference for all apps", "differences for all apps"),
    ]
    parts = [plural(count, noun, nouns) for count, noun, nouns in counts if count]
    if parts:
        yield f"in the report: {', '.join(parts)}"
