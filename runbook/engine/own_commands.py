"""Commands that an operator runs from a cell. No one knows what they change, so the record names each."""

import sys
import threading
import traceback
from collections.abc import Collection, Iterable, Mapping
from types import CodeType, FrameType

lazy import pandas as pd

from runbook._util.wording import first
from runbook.engine.first_pass import require_fresh_facts
from runbook.engine.modes import Status
from runbook.errors import ParameterError, Problem
from runbook.events import Note, emit
from runbook.hosts.executions import script_text
from runbook.secrets import mask
lazy from runbook.engine.results import StepResult
lazy from runbook.site import Site
lazy from runbook.views.tables import Table

NAMED = 100
"""Maximum number of characters of a command in a note or a caption."""
NOT_RUN = "a command runs only in mode apply, on hosts that the run may change; if it only reads, pass read_only=True"
_OWN = "runbook.own."


def is_called_by_operator(through: Collection[CodeType]) -> bool:
    """Return whether the caller is code in `own/`, or was reached from a cell or a program with no code of this package
    but `through`.

    The package calls the sections of its chapters and their checks, so the readings of those do not count. A thread
    that has no such code works for whatever the main thread runs.
    """
    callers = (frame for frame, _ in traceback.walk_stack(sys._getframe(1)) if frame.f_code not in through)
    if (caller := next(callers, None)) and caller.f_globals.get("__name__", "").startswith(_OWN):
        return True
    if _has_package_code(sys._getframe(1), through):
        return False
    main = threading.main_thread()
    if threading.current_thread() is main:
        return True
    frame = sys._current_frames().get(main.ident or 0)
    return frame is None or not _has_package_code(frame, through)


def _has_package_code(innermost: FrameType, through: Collection[CodeType]) -> bool:
    """Return whether the stack from `innermost` up to the cell has code of this package other than `through`."""
    for frame, _ in traceback.walk_stack(innermost):
        module = frame.f_globals.get("__name__", "")
        if module == "__main__" and frame.f_code.co_name == "<module>":  # below a cell, there is only the kernel
            break
        if module.startswith("runbook.") and not module.startswith(_OWN) and frame.f_code not in through:
            return True
    return False


def hosts_named(site: Site, names: str | Iterable[str]) -> list[str]:
    """Return the hosts that have one of these names or roles; all hosts without any. Raises ParameterError."""
    wanted = {names} if isinstance(names, str) else set(names)
    known = dict.fromkeys([*(host.name for host in site.hosts), *(role for host in site.hosts for role in host.roles)])
    if unknown := sorted(wanted - known.keys()):
        message = f"{unknown[0]!r} is neither a host nor a role of {site.name}"
        raise ParameterError([Problem(site.file, 0, "hosts", message, f"use one or more of: {first(list(known), 30)}")])
    return [host.name for host in site.hosts if not wanted or wanted & {host.name, *host.roles}]


def announce(script: str, hosts: list[str]) -> None:
    """Record a warning that an operator's script may change `hosts`, and empty the fact cache. Raises RecordError."""
    require_fresh_facts()
    text = f"a command of the operator may have changed {first(hosts, 20)}: {_abridge(script)}"
    emit(**Note.warning(text).event(), own_command=True, runs_on=hosts)


def foresee(script: str, hosts: list[str]) -> None:
    """Record in a plan that the apply runs an operator's script on `hosts`. Raises RecordError."""
    if hosts:
        text = f"the apply runs a command of the operator on {first(hosts, 20)}: {_abridge(script)}"
        emit(**Note.warning(text).event(), own_command=True)


def list_failures(script: str, failures: Mapping[str, str]) -> list[StepResult]:
    """Return a result for each host on which an operator's script has failed. `failures`: how it has, by host."""
    label = f"command `{_abridge(script)}`"
    return [StepResult(host, label, Status.FAILED, mask(failure)) for host, failure in failures.items()]


def tabulate(script: str, outputs: Mapping[str, tuple[int | None, str]], left_out: Collection[str]) -> Table:
    """Return a table with a row for each distinct exit status and output, masked, and one for the hosts `left_out`."""
    hosts: dict[tuple[int | None, str], list[str]] = {}
    for host, (status, printed) in outputs.items():
        hosts.setdefault((status, printed), []).append(host)
    rows = [
        (", ".join(names), "no answer" if status is None else str(status), script_text.shorten_output(mask(printed)))
        for (status, printed), names in hosts.items()
    ]
    codes = [status for status, _ in hosts]
    if left_out:
        rows.append((", ".join(left_out), "not run", NOT_RUN))
        codes.append(None)
    frame = pd.DataFrame(rows, columns=["hosts", "status", "output"])
    frame["exit code"] = pd.array(codes, dtype="Int64")  # programs compare `status` with "0"
    return Table(frame, _abridge(script), literal=("output",), hidden=("exit code",))


def _abridge(script: str) -> str:
    line = "; ".join(filter(None, map(str.strip, script_text.shown(script).splitlines())))
    return line if len(line) <= NAMED else f"{line[:NAMED]}…"
