"""`report.html` of a fleet run: sites by outcome, drift by cause, gates and versions. It loads nothing."""

from __future__ import annotations

from pathlib import Path

from markupsafe import Markup

from runbook.fleet.continuing import ways_on
from runbook.fleet.history import FleetHistory, SiteState
from runbook.fleet.tables import mark_of
from runbook.records import templates
from runbook.records.record import REPORT
from runbook.wording import plural

HERE = Path(__file__).parent


def render(history: FleetHistory, directory: Path) -> str:
    """Return the page of a closed run, whose record is in `directory`."""
    template = templates.environment().from_string((HERE / "report.html.j2").read_text(encoding="utf-8"))
    style = templates.read("page.css") + (HERE / "report.css").read_text(encoding="utf-8")
    ways = list(ways_on(history, directory))
    return template.render(run=history, ways=ways, style=Markup(style), link=_link, mark=mark_of, plural=plural)


def _link(state: SiteState) -> str:
    """Return the address of a site's report from that of the run; empty if no record came home."""
    name = state.result.record if state.result else ""
    return f"../../sites/{state.site.name}/{name}/{REPORT}" if name else ""
