"""The HTML of the board: the sources, and the small tables of ZooKeeper, the masters and Marathon."""

import re
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import Any

import ipywidgets
from markupsafe import Markup

from runbook._util.html_text import html
from runbook._util.wording import duration
from runbook.overview.daemon_states import failure_state, instance_state, master_state
from runbook.pages.board.labels import Labels
from runbook.pages.board.sources import Reading
from runbook.pages.board.state import MarathonState, MastersState, WaitingApp
from runbook.pages.markup import badge, error, quiet, table
from runbook.services.mesos.election import MasterView
from runbook.services.zookeeper.ensemble import EnsembleMember
from runbook.views.marks import MARKS

_DOLLAR = re.compile(r"[$](?![^<>]*>)")  # outside of tags


def put(widget: ipywidgets.HTML, content: str) -> None:
    """Show HTML if it differs from what the widget shows.

    Each dollar sign is wrapped in its own element, because MathJax renders text between two dollar signs as a formula.
    """
    content = _DOLLAR.sub("<span>$</span>", content)
    if widget.value != content:
        widget.value = content


def sources(readings: Iterable[tuple[str, Reading[Any]]], now: float | None, labels: Labels) -> Markup:
    """Return a line with the age of each source's data. It has no ticks: a service that answers may be unhealthy.

    `now` is in seconds since 1970. It is None once the sources are closed, because no age would stay true.
    """
    parts = [_render_source(name, reading, now, labels) for name, reading in readings]
    return html(t'<div class="bd-sources" role="status"><span>{labels("ages")}</span> {parts}</div>')


def _render_source(name: str, reading: Reading[Any], now: float | None, labels: Labels) -> Markup:
    """Return HTML for one source: its name, marked if it fails, and the age of its data or, at the end, its time."""
    age = None if now is None else reading.age(now)
    title = name
    if now is None:
        note = labels("no_data")
        if reading.read_at is not None:
            note = labels("read_until", f"{datetime.fromtimestamp(reading.read_at, UTC):%H:%M:%S}")
    elif reading.error is not None:
        title = badge("", name, MARKS["failed"])
        note = labels("no_data") if age is None else labels("last_data", _format_age(age))
    elif age is None:
        note = labels("reading")
    else:
        note = _format_age(age)
    tooltip = reading.error.message if reading.error else name
    return html(t'<span class="bd-source" title="{tooltip}">{title} {note}</span>')


def _format_age(seconds: float) -> str:
    """Return a rounded age, so that the line does not change every second."""
    return f"{5 * (seconds // 5 + 1):.0f} s" if seconds < 60 else _format_minutes(seconds)


def _format_minutes(seconds: float) -> str:
    if seconds < 60:
        return "< 1 min"
    return duration(60 * (seconds // 60)).removesuffix(" 0 s")


def problems(readings: Iterable[Reading[Any]]) -> Markup:
    messages = {reading.error.message: reading.error for reading in readings if reading.error}
    return Markup("").join(map(error, messages.values()))


def heading(text: str) -> Markup:
    return html(t"<h3>{text}</h3>")


def title(text: str) -> ipywidgets.HTML:
    return ipywidgets.HTML(heading(text))


def _format_number(value: int | None) -> str:
    return "–" if value is None else f"{value:,}"


def members(ensemble: Sequence[EnsembleMember], labels: Labels) -> Markup:
    rows = []
    for member in ensemble:
        if member.error:
            rows.append((member.host, badge(failure_state(member.error)), *[""] * 5))
        elif stats := member.stats:
            numbers = member.count("outstanding_requests"), member.count("watch_count"), stats.connections, stats.znodes
            rows.append((member.host, badge(stats.mode), f"0x{stats.zxid:x}", *map(_format_number, numbers)))
    head = [labels(name) for name in ("host", "mode", "zxid", "outstanding", "watches", "connections", "znodes")]
    return heading(labels("zookeeper")) + table(head, rows, numbers=(2, 3, 4, 5, 6))


def masters(state: MastersState, labels: Labels) -> Markup:
    """Return an HTML table of the masters, and the number of log replicas."""
    rows = []
    for host, view in state.views.items():
        if isinstance(view, MasterView):
            uptime = _format_minutes(view.uptime.total_seconds()) if view.uptime else ""
            rows.append((host, badge(master_state(view)), view.leader or "–", view.version, uptime))
        else:
            rows.append((host, badge(master_state(view)), "", "", ""))
    quorum = labels("quorum", _format_number(state.replicas), len(state.views), state.quorum)
    head = [labels(name) for name in ("host", "state", "leader", "version", "uptime")]
    return heading(labels("masters")) + table(head, rows) + quiet(quorum)


def marathons(state: MarathonState, labels: Labels) -> Markup:
    rows = [
        (view.name, badge(instance_state(view)), "", "")
        if view.problem
        else (view.name, badge(instance_state(view)), view.leader or "–", view.version or "")
        for view in state.instances
    ]
    head = [labels(name) for name in ("host", "state", "leader", "version")]
    return heading(labels("marathon")) + table(head, rows)


def queue(waiting: Sequence[WaitingApp], labels: Labels) -> Markup:
    """Return an HTML table of the apps whose tasks wait to be launched, with the reason."""
    if not waiting:
        return heading(labels("queue")) + quiet(labels("no_queue"))
    rows = [(item.app, f"{item.count:,}", item.reason) for item in waiting]
    head = [labels(name) for name in ("app", "count", "reason")]
    return heading(labels("queue")) + table(head, rows, numbers=(1,))
