"""Start a rollout: a first one, the next attempt of one that failed, or one on the hosts that failed.

Options are given by their names on the command line. Those that are missing have the defaults of the command.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any

from runbook.errors import RecordError
from runbook.paths import upwards
from runbook.records import record
from runbook.records.history import History
from runbook.remote.modes import Mode
from runbook.rollout import fork_server
from runbook.rollout.scope import Scope
from runbook.secrets import MASK

if TYPE_CHECKING:  # these import papermill, which must not delay the start of the fork server
    from runbook.rollout.resuming import Resumption
    from runbook.rollout.reviewed_plan import ReviewedPlan
    from runbook.rollout.run import Finished

Options = Mapping[str, Any]
APPROVING = ("yes", "approve", "reason")


def start(site_file: Path, options: Options, resumed: Resumption | None = None) -> Finished:
    """Run the chapters on a site. See `run.rollout` for the options and errors.

    `plan` is a `ReviewedPlan`, whose options are added. The terminal is asked at gates unless `no_input` is set.
    `server` is a fork server that already runs.
    """
    plan: ReviewedPlan | None = options.get("plan")
    options = plan.options(options, resumed=resumed is not None) if plan else options
    asked = not options.get("no_input", False)
    with server_for(options) as server:  # it imports at the same time as this process
        from runbook.rollout import run
        from runbook.rollout.approving import Approving

        return run.rollout(
            site_file,
            chapters=options.get("chapters"),
            operation=options.get("operation"),
            parameters=options.get("parameters"),
            mode=Mode(options.get("mode", Mode.PLAN)),
            yes=options.get("yes", False),
            active_checks=options.get("active_checks", False),
            outputs=options.get("outputs") or upwards("outputs"),
            notebooks=Path(options.get("notebooks") or "notebooks"),
            cell_timeout=options.get("cell_timeout") or run.CELL_TIMEOUT,
            scope=Scope.of_options(options),
            resumed=resumed,
            server=server,
            verbose=options.get("verbose", False),
            sequential=options.get("sequential", False),
            retried=options.get("retried"),
            fleet=options.get("fleet"),
            on_record=options.get("on_record"),
            approving=Approving(tuple(options.get("approve", ())), plan, options.get("reason") or "", asked),
        )


def resume(directory: Path, site_file: Path | None, given: Options, *, accept_changes: bool = False) -> Finished:
    """Continue the rollout that left the record in `directory`, with its options and those that are `given`.

    `site_file` is needed only if the parameter file was moved. Raises the errors of `Resumption.of` and `run.rollout`.
    """
    from runbook.rollout.resuming import Resumption

    history = _history(directory)
    options = {**_inherited(history), **given, "mode": history.mode, "outputs": directory.parent}
    site_file = site_file or _site_file(history)
    notebooks = upwards(options["notebooks"])
    resumed = Resumption.of(directory, upwards(site_file), notebooks, accept_changes=accept_changes)
    return start(site_file, options, resumed)


def retry_failed(directory: Path, site_file: Path | None, given: Options) -> Finished:
    """Begin a rollout on the hosts that failed in the record in `directory` (`resuming.failed_part`).

    It has the mode and options of that rollout, unless `given` overrides them, and ends by naming what is still
    unfinished. Raises RecordError if no host failed.
    """
    from runbook.rollout import resuming

    history = _history(directory)
    scope = resuming.failed_part(directory, history)
    options = {**_inherited(history), "mode": history.mode, **scope.options(), **given}
    unfinished = resuming.unfinished(history, Scope.of_options(options))
    earlier = history.inputs["retried"] or {"record": str(directory), "unfinished": []}  # it was a retry itself
    options["retried"] = {**earlier, "unfinished": list(dict.fromkeys([*earlier["unfinished"], *unfinished]))}
    return start(site_file or _site_file(history), options)


def apply_plan(site_file: Path | None, given: Options) -> Finished:
    """Apply the reviewed plan `given["plan"]`, by default with its own parameter file."""
    return start(site_file or _site_file(given["plan"].history), given)


def operation_of(directory: Path) -> str | None:
    """Return the name of the operation that left a record; None for a rollout of chapters. Raises RecordError."""
    name: str | None = _history(directory).inputs["options"].get("operation")
    return name


def server_for(options: Options) -> AbstractContextManager[fork_server.ForkServer | None]:
    """Run the fork server of a run with these options in a `with` block, unless they have one as `server`."""
    if "server" in options:
        return nullcontext(options["server"])
    return fork_server.started(_imports(options), one_kernel=bool(options.get("operation")))


def _imports(options: Options) -> list[str]:
    """Return the names that the notebooks import from this package, for the fork server.

    Modules of the user are left to the kernels: they may read the environment, which the server does not have.
    """
    directory = upwards(options.get("notebooks") or "notebooks")
    operation = options.get("operation")
    paths = [directory / "operations" / f"{operation}.ipynb"] if operation else sorted(directory.glob("[0-9]*.ipynb"))
    text = "".join(path.read_text("utf-8", errors="replace") for path in paths if os.access(path, os.R_OK))
    imports = re.findall(r"from (runbook(?!\.own\b)(?:\.\w+)*) import (\w+)", text)
    return list(dict.fromkeys(f"{module}:{name}" for module, name in imports))


def _inherited(history: History) -> dict[str, Any]:
    """Return the options of an earlier rollout without its approvals, which are valid for one attempt.

    Raises RecordError if the record has a mask in place of a part of them.
    """
    if MASK in str(history.inputs["options"].get("parameters", "")):
        reason = "a value of -p contained a secret, which the record does not keep"
        raise RecordError(f"{history.opened['record']}: cannot be continued: {reason}", "run the operation again")
    return {name: value for name, value in history.inputs["options"].items() if name not in APPROVING and value != ""}


def _history(directory: Path) -> History:
    """Return the history of a rollout's record. Raises RecordError if it does not contain the options of a rollout."""
    if not record.is_record(directory):
        raise RecordError(f"{directory}: not a record", "name a directory below outputs/")
    history = record.history_of(directory)
    if not history.inputs.get("options"):
        reason = "left by a chapter that was opened by hand, or by an earlier version of runbook"
        raise RecordError(f"{directory}: cannot be continued: {reason}", "start a new rollout")
    return history


def _site_file(history: History) -> Path:
    """Return the parameter file of a rollout. Raises RecordError if it is not where it was."""
    path = Path(history.inputs["site_file"])
    if not path.exists():
        raise RecordError(f"{path}: the parameter file of the rollout is missing", "name the file as SITE")
    return path
