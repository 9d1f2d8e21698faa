"""The part of the briefing that names the command to run after a plan, or after a verify that found drift."""

from collections.abc import Iterator

from runbook._util.wording import first
from runbook.engine.modes import Mode
from runbook.engine.outcomes import Outcome
from runbook.records.briefing.shown import ShownRecord
from runbook.records.section_history import expected_gates
from runbook.views.changes import NAMED
from runbook.views.lines import Line


def lines(record: ShownRecord) -> Iterator[Line]:
    """Yield the next command after a plan with work or a verify with drift; none unless a command can follow."""
    history = record.history
    if "notebooks" not in history.request or not history.closed or history.outcome.is_failure:
        return
    operation = history.request.get("operation")
    has_work = any(section.worst is Outcome.WOULD_CHANGE for _, section in record.sections)
    too_large = [step.step for _, section in record.sections for step in section.steps if step.lacks_room]
    if too_large:
        yield Line(f"The slaves have no room for {first(too_large, NAMED)}.", style="bold")
        again = f"Free resources or request fewer, then plan again: {record.command(Mode.PLAN)}"
        yield Line(again, style="bold", literal=True)
    elif history.mode is Mode.PLAN and (has_work or expected_gates(history.sections)):
        command = f"operate {operation} --mode apply" if operation else "apply"
        yield Line(f"To apply this plan: runbook {command} --plan {record.argument}", style="bold", literal=True)
    elif history.mode is Mode.VERIFY and history.outcome is Outcome.DRIFT and not operation:
        yield Line(f"To plan the repair: {record.command(Mode.PLAN)}", style="bold", literal=True)
