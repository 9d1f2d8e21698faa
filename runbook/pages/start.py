"""The state of the cluster on the start page of `runbook open`."""

import shlex
from datetime import UTC, datetime
from pathlib import Path

from runbook.errors import RunbookError
from runbook.overview.status import ClusterStatus
from runbook.run.workspace.state import StatusPanel
from runbook.secrets import mask_output
from runbook.site import Site
from runbook.views.findings import Severity


def status(site_file: str | Path) -> StatusPanel:
    """Query the cluster, and return the rows of `runbook status` with the time. Raises ParameterError.

    A cluster that cannot be asked gives a row with the reason, so that the page opens all the same.
    """
    site = Site.load(site_file)
    try:
        cluster = ClusterStatus.ask(site, is_awaited=True)
    except RunbookError as error:
        state = Severity.UNKNOWN
        rows = [("cluster", state, str(error))]
    else:
        state = cluster.state
        rows = [(part.part, part.state, part.summary) for part in cluster.parts]
        rows += [("not seen", Severity.UNKNOWN, reason) for reason in cluster.not_seen]
    caption = f"{site.name}: {state} at {datetime.now(UTC):%Y-%m-%d %H:%M} UTC"
    if state is not Severity.OK:
        caption += f"; for the cause, run: runbook status {shlex.quote(str(site_file))}"
    return StatusPanel(caption, tuple((part, state, mask_output(summary)) for part, state, summary in rows))
