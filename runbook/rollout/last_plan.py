"""`--plan last`: the newest record approves an apply only if it is plainly the plan that the operator has read."""

from __future__ import annotations

import os
from collections.abc import Iterator
from datetime import datetime, timedelta
from pathlib import Path

from runbook.errors import COMMAND_LINE, ParameterError, Problem
from runbook.interactive import operator
from runbook.paths import open_regular
from runbook.records import journal, record
from runbook.records.journal import Entry

LAST = "last"
RECENT = timedelta(days=1)
"""A plan that is older than the last one by more than this is not mistaken for it."""


def terminal_name() -> str:
    """Return the terminal of this command, which tells apart people and cron jobs under one account; or nothing."""
    for descriptor in filter(os.isatty, (0, 2)):
        return f"{os.fstat(descriptor).st_rdev:x}"
    return ""


def require_own(name: str, author: str) -> None:
    """Raise ParameterError unless the operator is the `author` of the last plan, the record `name`."""
    if author != operator():
        raise _refusal(f"the last plan was made by {author}, and you are {operator()}", name)


def require_plain(directory: Path, *, site_named: bool) -> str:
    """Return a line that names the last plan, the verified record in `directory`.

    Raises ParameterError if another operator made it, or if an earlier plan may be meant: one from this terminal while
    the last is not, or, unless the command names its site, one for another site.
    """
    last, name, here = _opening(directory), record.name_of(directory), terminal_name()
    require_own(name, last["operator"])
    for other in _unapplied(directory, last):
        if not site_named and other["site"] != last["site"]:
            message = f"the last plan is for {last['site']}, but your plan for {other['site']} was not applied either"
            raise _refusal(message, name, other["record"])
        if here and other.get("terminal") == here != last.get("terminal"):
            raise _refusal("the last plan was made elsewhere, after the one on this terminal", name, other["record"])
    return f"--plan last is {name}: {last['site']} ({last['site_file']}), planned at {last['time']}"


def _unapplied(directory: Path, last: Entry) -> Iterator[Entry]:
    """Yield the first entry of the operator's other recent plans that no apply on their site followed, newest first."""
    oldest = f"{datetime.fromisoformat(last['time']) - RECENT:%Y%m%dT%H%M%SZ}"
    recent = (path for path in record.all_of(directory.parent) if path.name >= oldest and path != directory)
    applied = set()
    for opening in sorted(filter(None, map(_opening, recent)), key=lambda entry: entry["time"], reverse=True):
        if opening["mode"] == "apply":
            applied.add(opening["site"])
        elif opening["mode"] == "plan" and opening["operator"] == operator() and opening["site"] not in applied:
            yield opening


def _opening(directory: Path) -> Entry:
    """Return the first entry of a command's record; empty if there is none. Such a record can approve nothing."""
    try:
        with open_regular(directory / journal.NAME) as file:
            entries = journal.entries(file.readline())
    except OSError:
        return {}
    needed = {"record", "site", "mode", "operator", "time", "options"}
    return entries[0] if entries and needed <= entries[0].keys() else {}


def _refusal(message: str, *names: str) -> ParameterError:
    hint = f"name the plan that you reviewed: {' or '.join(f'--plan {name}' for name in names)}"
    return ParameterError([Problem(COMMAND_LINE, 0, "--plan", message, hint)])
