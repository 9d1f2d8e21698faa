"""Results of sections that cannot do their work."""

from __future__ import annotations

from collections.abc import Callable

import pandas as pd

from runbook.errors import RunbookError
from runbook.remote.checks import CheckOutcome, check
from runbook.remote.modes import Mode, Status
from runbook.remote.results import ApplyResult, StepResult
from runbook.views.tables import Table


def unavailable(mode: Mode, error: RunbookError) -> Table:
    """Return a table that shows `error`: before the first rollout no service answers. In apply mode, raise it.

    The section counts as not evaluated.
    """
    if mode is Mode.APPLY:
        raise error
    check("the service answers", lambda: CheckOutcome.not_evaluated(error.message), mode=mode)
    return Table(pd.DataFrame({"not available": [error.message]}))


def if_available(mode: Mode, make: Callable[[], Table]) -> Table:
    """Return the table that `make` creates. Errors are handled by `unavailable`."""
    try:
        return make()
    except RunbookError as error:
        return unavailable(mode, error)


def skipped(mode: Mode, host: str, step: str, reason: str) -> ApplyResult:
    """Record that a step was skipped, and return that as the result of a section."""
    return ApplyResult(step, mode, (StepResult(host, step, Status.SKIPPED, reason).record(),))
