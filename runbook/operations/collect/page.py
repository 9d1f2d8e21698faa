"""`index.html` of a bundle: the findings, a timeline across all hosts, and links to the files."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path

from markupsafe import Markup

from runbook._util.wording import size
from runbook.operations.collect.timeline import Incident
from runbook.records import templates
from runbook.views import svg
from runbook.views.findings import Finding
from runbook.views.marks import Tone

_LEFT, _WIDTH, _ROW = 150, 900, 24


def render(
    site: str,
    period: tuple[float, float],
    hosts: Sequence[str],
    findings: Iterable[Finding],
    incidents: Sequence[Incident],
    files: Mapping[str, int],
    notes: Mapping[str, str],
) -> str:
    """Return the page. `period` is in seconds since 1970; `files` has sizes in bytes, `notes` what is incomplete."""
    begin, end = (datetime.fromtimestamp(moment, UTC) for moment in period)
    return templates.render(
        "index",
        Path(__file__).parent,
        site=site,
        begin=begin,
        end=end,
        findings=tuple(findings),
        incidents=incidents,
        picture=picture(begin, end, hosts, incidents),
        directories=_group_by_directory(files),
        notes=notes,
        size=size,
    )


def _group_by_directory(files: Mapping[str, int]) -> dict[str, dict[str, int]]:
    directories: dict[str, dict[str, int]] = {}
    for name, count in files.items():
        directories.setdefault(name.partition("/")[0], {})[name] = count
    return directories


def picture(begin: datetime, end: datetime, hosts: Sequence[str], incidents: Sequence[Incident]) -> Markup:
    """Return an SVG with a row per host on which something happened, and a mark per logged failure."""
    rows = [host for host in hosts if any(incident.host == host for incident in incidents)]
    if not rows:
        return Markup()
    height = len(rows) * _ROW + 30
    title = "known failures in the logs, by host and time"
    return svg.picture(title, _LEFT + _WIDTH + 20, height, _draw_timeline(begin, end, rows, incidents))


def _draw_timeline(
    begin: datetime, end: datetime, rows: Sequence[str], incidents: Sequence[Incident]
) -> Iterator[Markup]:
    """Yield the SVG elements of the timeline: a line per host in `rows`, a mark per failure, and the time axis."""
    span = max(1.0, (end - begin).total_seconds())
    for row, host in enumerate(rows):
        yield svg.text(0, row * _ROW + 14, host)
        yield svg.bar(_LEFT, row * _ROW + 9, _WIDTH, 2, svg.EMPTY)
    for incident in incidents:
        places = {round(_WIDTH * min(1.0, max(0.0, (time - begin).total_seconds() / span))) for time in incident.times}
        marks = [
            svg.bar(_LEFT + place - 2, rows.index(incident.host) * _ROW + 3, 4, 14, Tone.BAD.colour)
            for place in sorted(places)
        ]
        yield svg.group(f"{incident.host}: {incident.failure.cause} ({len(incident.times)})", *marks)
    for part, anchor in enumerate(("start", "middle", "middle", "middle", "end")):
        moment = begin + (end - begin) * part / 4
        yield svg.text(_LEFT + _WIDTH * part / 4, len(rows) * _ROW + 20, f"{moment:%m-%d %H:%M}", anchor=anchor)
