"""The ways to start a rollout. Each builds a `RolloutRequest`, runs it to its end, and returns the result.

- `start` begins a new rollout.
- `resume` continues one that failed, in the same record.
- `retry_failed` begins a new one on the hosts that failed.
- `apply_plan` applies what a reviewed plan showed.

A *record* is the directory that a run leaves, and its `History` is its parsed journal. Options are given by their names
on the command line; missing ones have the defaults of the command. The *fork server* is a process that imports this
package once, so that the Jupyter kernel of each chapter starts quickly. What imports papermill is lazy here, because
it would delay the start of that server.
"""

from dataclasses import replace
from pathlib import Path
from typing import Any

from runbook.errors import RecordError
from runbook.records import record
from runbook.records.history import History
from runbook.run.rollout.request import Options, Retried, RolloutRequest
from runbook.run.rollout.server import provide_server
from runbook.secrets import MASK
lazy from runbook.run.approvals.reviewed_plan import ReviewedPlan
lazy from runbook.run.progress.finished import Finished
lazy from runbook.run.resuming import attempts as resuming
lazy from runbook.run.resuming.attempts import Resumption
lazy from runbook.run.rollout import run

APPROVING = ("yes", "approve", "reason")


def start(site_file: Path, options: Options, resumed: Resumption | None = None) -> Finished:
    """Run the chapters on a site. See `RolloutRequest.of_options` for the options, and `run.run` for the errors."""
    return launch(RolloutRequest.of_options(site_file, options, resumed))


def launch(request: RolloutRequest) -> Finished:
    """Run a request to its end, and return the result. Starts and stops a fork server, unless the request has one."""
    options = {name: getattr(request, name) for name in ("server", "notebooks", "operation", "chapters")}
    with provide_server(options) as server:  # it imports at the same time as this process
        return run.run(replace(request, server=server))


def resume(directory: Path, site_file: Path | None, given: Options, *, accept_changes: bool = False) -> Finished:
    """Continue the rollout that left the record in `directory`, with its options and those that are `given`.

    `site_file` is needed only if the parameter file was moved. Raises the errors of `Resumption.of` and `run.run`.
    """
    return launch(request_to_resume(directory, site_file, given, accept_changes=accept_changes))


def request_to_resume(
    directory: Path, site_file: Path | None, given: Options, *, accept_changes: bool = False
) -> RolloutRequest:
    """Return the request that continues the rollout recorded in `directory`, without running it.

    It has the recorded options without their approvals, and those that are `given`. The reviewed plan of the earlier
    attempt still limits the changes, unless another plan is given or changed files were accepted. Raises RecordError,
    and the errors of `Resumption.of`.
    """
    history = _read_history(directory)
    options = {**_inherit_options(history), **given, "mode": history.mode, "outputs": directory.parent}
    site_file = site_file or _find_site_file(history)
    notebooks = Path(options["notebooks"])
    resumed = Resumption.of(directory, site_file, notebooks, accept_changes=accept_changes)
    request = RolloutRequest.of_options(site_file, options, resumed)
    if request.approving.plan is not None or resumed.accepted:  # accepted changes end the link to the plan
        return request
    return replace(request, earlier_plan=ReviewedPlan.behind(directory, history))


def retry_failed(directory: Path, site_file: Path | None, given: Options) -> Finished:
    """Begin a rollout on the hosts that failed in the record in `directory` (`resuming.failed_part`).

    It has the mode and options of that rollout, unless `given` overrides them, and ends by naming what is still
    unfinished. Raises RecordError if no host failed.
    """
    history = _read_history(directory)
    scope = resuming.failed_part(directory, history)
    options = {**_inherit_options(history), "mode": history.mode, **scope.options(), **given}
    request = RolloutRequest.of_options(site_file or _find_site_file(history), options)
    # The earlier rollout may have been a retry itself.
    earlier: Retried = history.inputs["retried"] or Retried(record=str(directory), unfinished=[])
    unfinished = [*earlier["unfinished"], *resuming.unfinished(history, request.scope)]
    retried = Retried(record=earlier["record"], unfinished=list(dict.fromkeys(unfinished)))
    return launch(replace(request, retried=retried))


def apply_plan(site_file: Path | None, given: Options) -> Finished:
    """Run the apply of the reviewed plan `given["plan"]`. `site_file` defaults to the plan's parameter file."""
    return start(site_file or _find_site_file(given["plan"].history), given)


def operation_of(directory: Path) -> str | None:
    """Return the name of the operation that left a record; None for a rollout of chapters. Raises RecordError."""
    return _read_history(directory).operation


def _inherit_options(history: History) -> dict[str, Any]:
    """Return the options of an earlier rollout without its approvals, which are valid for one attempt.

    Raises RecordError if a value of `-p` contained a secret: the record has only its mask.
    """
    if MASK in str(history.arguments):
        reason = "a value of -p contained a secret, which the record does not keep"
        raise RecordError(f"{history.opened['record']}: cannot be continued: {reason}", "run the operation again")
    return {name: value for name, value in history.options.items() if name not in APPROVING and value != ""}


def _read_history(directory: Path) -> History:
    """Return the history of a rollout's record. Raises RecordError if it does not contain the options of a rollout."""
    if not record.is_record(directory):
        raise RecordError(
            f"{directory}: not a record", "name a directory below outputs/; `runbook record list` shows the records"
        )
    history = record.history_of(directory)
    if not history.options:
        reason = "left by a chapter that was opened by hand, or by an earlier version of runbook"
        raise RecordError(f"{directory}: cannot be continued: {reason}", "start a new rollout")
    return history


def _find_site_file(history: History) -> Path:
    """Return the path of the parameter file that a recorded rollout used. Raises RecordError if the file is gone."""
    path = Path(history.inputs["site_file"])
    if not path.exists():
        raise RecordError(
            f"{path}: the parameter file of the rollout is missing",
            "if the file was moved, give its new path as the argument SITE",
        )
    return path
