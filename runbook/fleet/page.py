"""`report.html` of a fleet run: sites by outcome, drift by cause, gates and versions. It loads nothing."""

from pathlib import Path

from runbook._util.wording import plural
from runbook.fleet.continuing import ways_on
from runbook.fleet.history import FleetHistory, SiteState
from runbook.fleet.tables import mark_of
from runbook.records import templates
from runbook.records.record import REPORT

HERE = Path(__file__).parent


def render(history: FleetHistory, directory: Path) -> str:
    """Return the page of a closed run, whose record is in `directory`."""
    ways = list(ways_on(history, directory))
    return templates.render(
        "report", HERE, run=history, ways=ways, link=_build_report_link, mark=mark_of, plural=plural
    )


def _build_report_link(state: SiteState) -> str:
    """Return the path of a site's report, relative to the run's page; empty if no record was fetched."""
    name = state.result.record if state.result else ""
    return f"../../sites/{state.site.name}/{name}/{REPORT}" if name else ""
