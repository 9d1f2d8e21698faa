"""The state of the cluster on the start page of `runbook open`."""

from __future__ import annotations

import shlex
from datetime import UTC, datetime
from pathlib import Path

import pandas as pd

from runbook.errors import RunbookError
from runbook.findings import Severity
from runbook.secrets import redact
from runbook.services.overview.status import ClusterStatus
from runbook.site import Site
from runbook.views.marks import MARKS
from runbook.views.tables import Table


def status(site_file: str | Path) -> Table:
    """Return the rows of `runbook status`, with the time of the reading. Raises ParameterError.

    A cluster that cannot be asked gives a row with the reason, so that the page opens all the same.
    """
    site = Site.load(site_file)
    try:
        cluster = ClusterStatus.ask(site, is_awaited=True)
    except RunbookError as error:
        state = Severity.UNKNOWN
        rows = [_row("cluster", state, str(error))]
    else:
        state = cluster.state
        rows = [_row(part.part, part.state, part.summary) for part in cluster.parts]
        rows += [_row("not seen", Severity.UNKNOWN, reason) for reason in cluster.not_seen]
    caption = f"{site.name}: {state} at {datetime.now(UTC):%Y-%m-%d %H:%M} UTC"
    if state is not Severity.OK:
        caption += f"; for the cause, run: runbook status {shlex.quote(str(site_file))}"
    return Table(pd.DataFrame(rows, columns=["part", "state", "summary"]), caption, states=("state",))


def _row(part: str, state: Severity, summary: str) -> tuple[str, str, str]:
    return part, f"{MARKS[state].symbol} {state}", redact(summary)
