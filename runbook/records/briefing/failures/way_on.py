"""The action that ends a failure's advice, once its cause is removed: continue, approve, plan again, or repeat."""

import re
from collections.abc import Sequence
from dataclasses import replace

from runbook.engine.modes import Mode
from runbook.records.briefing.failures.failure import Failure
from runbook.records.briefing.failures.state import find_account
from runbook.records.briefing.shown import ShownRecord
from runbook.views.next_action import NextAction

APPROVE = "if you accept the consequences, run again"
RESUME = "runbook apply --resume RECORD"
"""How a hint names the command that continues its own run."""
_REPEAT = re.compile(
    r"(?:(?:[,;]| and|, and) )?(?:then )?(?:repeat th(?:is|e) (?:command|operation)|plan and apply again)$"
)
"""The end of a hint that only asks for another run. The way on says that, with its command."""


def fit_hint(record: ShownRecord, hint: str, way_on: NextAction) -> NextAction:
    """Return a hint as an action with this record's commands, and without an end that `way_on` repeats."""
    if way_on:
        hint = _REPEAT.sub("", hint).rstrip()
    if way_on.text == APPROVE:
        hint = re.sub(rf"[;.]? ?(?:otherwise,? |or,? )?{APPROVE} with .*", "", hint)
    return NextAction.of_hint(hint.replace(RESUME, record.history.build_resume_command(record.argument)))


def find_way_on(record: ShownRecord, failures: Sequence[Failure]) -> NextAction:
    """Return the last action after these failures; an empty one if their hints have it, or the record shows none."""
    history = record.history
    if account := find_account(history):
        action = account.way_on
        repeats = history.operation and not action.command and _REPEAT.search(action.text)
        return replace(action, command=record.command(Mode.APPLY)) if repeats else action
    hints = [hint for failure in failures for hint in failure.hints]
    if any(RESUME in hint for hint in hints) or any(failure.is_way_on for failure in failures):
        return NextAction()
    gates = [failure.gate.name for failure in failures if failure.gate]
    then = "Then " if hints or any(failure.action for failure in failures) else ""
    if not then and any(failure.parameters for failure in failures):
        then = "Correct the parameter, then "
    elif not then and any(failure.steps for failure in failures):
        then = "Remove the cause, then "
    if not history.options:
        return NextAction() if gates and hints else NextAction(f"{then}run the notebook again")
    resume = history.build_resume_command(record.argument)
    if history.awaits_rollback:
        return NextAction(f"{then}complete the rollback", resume)
    if history.operation and not history.traits.states_way_on:  # its hints tell whether it may be repeated
        return NextAction()
    has_repair = history.operation or any(failure.action.command for failure in failures)
    if history.mode is Mode.VERIFY and history.counts["would_change"] and not has_repair:
        return NextAction(f"{then}plan the repair", record.command(Mode.PLAN))
    if history.mode is not Mode.APPLY:
        return NextAction(f"{then}{history.mode} again", record.command(history.mode))
    was_rolled_back = history.rolled_back_in == len(history.attempts)
    if was_rolled_back or any(failure.parameters for failure in failures) or (gates and history.inputs.get("plan")):
        return NextAction(f"{then}plan again", record.command(Mode.PLAN))
    if gates:  # a resumed run keeps what this one has resolved, such as the backup `last`
        return NextAction(APPROVE, resume + _build_approve_options(record, gates))
    if not history.operation:
        return NextAction(f"{then}continue the run", resume)
    if any(chapter.standing for chapter in history.chapters):  # it has changed something, and names no way on
        return NextAction()
    return NextAction(f"{then}repeat the operation", record.command(Mode.APPLY))


def _build_approve_options(record: ShownRecord, gates: Sequence[str]) -> str:
    """Return the options that approve these gates, and keep what `--approve` has allowed in the failed sections.

    Without those, the next run would stop at the earlier gate. No other approval is renewed: its cost is not shown.
    """
    failed = (section for _, section in record.sections if section.outcome.is_failure)
    kept = [gate.name for section in failed for gate in section.gates if gate.is_approved and gate.how == "--approve"]
    options = "".join(f" --approve {gate}" for gate in dict.fromkeys([*kept, *gates]))
    if record.history.opened["parameters"].get("require_reason"):
        options += " --reason TEXT"
    return options
