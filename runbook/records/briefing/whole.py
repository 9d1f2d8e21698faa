"""Join the parts of a briefing. The most important come last, where a terminal shows them."""

from collections.abc import Iterator

from runbook.records import journal
from runbook.records.briefing import (
    approvals,
    changes,
    failures,
    gaps,
    gates,
    next_command,
    notes,
    operations,
    unconfirmed,
)
from runbook.records.briefing.shown import ShownRecord
from runbook.records.section_history import describe_active_checks
from runbook.views.lines import Line, paragraphs


def briefing(record: ShownRecord) -> list[Line]:
    """Return the briefing on a record. Scripts read its last two lines: the outcome with counts, and the directory."""
    try:
        lines = _arrange_parts(record)
    except (*journal.MALFORMED, OSError) as error:  # the outcome must still be shown
        lines = [Line(f"✗ {reason}") for _, reason in record.history.failures]
        lines.append(Line(f"⚠ this record cannot be summarized ({error!r}): read its report.html", style="yellow"))
    counts = ", ".join(f"{count} {name.replace('_', ' ')}" for name, count in record.history.counts.items())
    outcome = Line(f"{record.history.outcome_text}: {counts}", literal=True)
    return [*lines, outcome, Line(str(record.directory), literal=True)]


def _arrange_parts(record: ShownRecord) -> list[Line]:
    """Return the parts of the briefing, with failures and the next command last."""
    ending = [list(failures.lines(record)), [*operations.conclusion(record), *next_command.lines(record)]]
    return paragraphs(
        notes.unfinished(record),
        _format_main_result(record),
        unconfirmed.lines(record),
        gates.lines(record),
        [*approvals.lines(record), *gaps.lines(record), *notes.lines(record)],
        *(reversed(ending) if record.history.outcome.is_failure else ending),
    )


def _format_main_result(record: ShownRecord) -> Iterator[Line]:
    """Yield an operation's result, or else the changes of the chapters; then the tests that write temporarily."""
    if record.history.operation:
        yield from operations.lines(record)
    else:
        yield from changes.lines(record)
    yield from map(Line, describe_active_checks(record.history.current_sections))
