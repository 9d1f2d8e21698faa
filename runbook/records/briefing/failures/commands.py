"""Build the commands that the briefing suggests after a failure."""

from __future__ import annotations

import re
from collections.abc import Sequence

from runbook.engine.modes import Mode
from runbook.records.briefing.failures.failure import Failure
from runbook.records.briefing.shown import ShownRecord


def filled(record: ShownRecord, hint: str) -> str:
    """Return a hint with this record and its parameter file in place of RECORD and SITE."""
    hint = hint.replace("runbook apply --resume RECORD", _build_resume_command(record))
    return re.sub(r"(?<= )SITE\b", lambda _: record.site_argument, hint)


def next_command(record: ShownRecord, failures: Sequence[Failure]) -> str:
    """Return the line with the command to run after the hints were followed; empty if the record shows none."""
    history = record.history
    if not history.options or any("--resume RECORD" in hint for failure in failures for hint in failure.hints):
        return ""
    if history.awaits_rollback:
        return f"To complete the rollback: {_build_resume_command(record)}"
    if history.operation:  # its hints tell whether it may be repeated
        return ""
    if history.mode is Mode.VERIFY and history.counts["would_change"]:
        return f"To plan the repair: {record.command(Mode.PLAN)}"
    if history.mode is not Mode.APPLY:
        return f"Then: {record.command(history.mode)}"
    gates = [failure.gate.name for failure in failures if failure.gate]
    was_rolled_back = history.rolled_back_in == len(history.attempts)
    if was_rolled_back or any(failure.parameters for failure in failures) or (gates and history.inputs.get("plan")):
        return f"Then: {record.command(Mode.PLAN)}"
    if gates:
        return f"To approve: {_build_resume_command(record)}{_build_approve_options(record, gates)}"
    return f"To continue: {_build_resume_command(record)}"


def _build_resume_command(record: ShownRecord) -> str:
    """Return the `runbook apply` or `runbook operate` command that resumes this record."""
    operation = record.history.operation
    command = f"operate {operation}" if operation else "apply"
    return f"runbook {command} --resume {record.argument}"


def _build_approve_options(record: ShownRecord, gates: Sequence[str]) -> str:
    """Return the options that approve these gates. No other approval is renewed: its cost is not shown."""
    history = record.history
    options = "".join(f" --approve {gate}" for gate in dict.fromkeys(gates))
    if history.opened["parameters"].get("require_reason"):
        options += " --reason TEXT"
    return options
