"""The charts of the board, drawn as SVG by Vega-Lite.

vl-convert runs Vega without a browser and without a network, so that the same picture appears in JupyterLab, in Voilà
and in a static export. Text and axes have the colour of the page's text.
"""

from __future__ import annotations

import io
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import altair as alt

from runbook.board.labels import Labels
from runbook.board.rows import host_name
from runbook.board.state import MesosState, ProgressSample, TaskRecord

FEW = 30
"""Maximum number of hosts that are shown one by one."""
SERIES = 8
"""Maximum number of apps with a colour of their own."""
_INK = "#010203"  # replaced by the colour of the text
_AXIS: dict[str, Any] = {f"{part}Color": _INK for part in ("label", "title", "tick", "domain", "grid")}
_TEXT: dict[str, Any] = {"labelFontSize": 11, "titleFontSize": 11, "titleFontWeight": 400}
_COLOURS = ["#2f81f7", "#2da44e", "#bf8700", "#cf3f6b", "#8a4fd3", "#0e8f7e", "#c77d0a", "#8c959f"]


def draw(chart: Any) -> str:
    """Return a chart as SVG."""
    text = {"labelColor": _INK, "titleColor": _INK, **_TEXT}
    configured = chart.configure(
        background="transparent",
        padding={"left": 14, "top": 5, "right": 30, "bottom": 5},  # the browser's font may be wider than Vega's
        font="system-ui, sans-serif",
        axis=alt.AxisConfig(**_AXIS, **_TEXT, gridOpacity=0.12),
        legend=alt.LegendConfig(**text),
        header=alt.HeaderConfig(**text),
        view=alt.ViewConfig(stroke=None),
        title=alt.TitleConfig(color=_INK, fontSize=13, fontWeight=600, anchor="start"),
    )
    picture = io.StringIO()
    configured.save(picture, format="svg")
    return picture.getvalue().replace(_INK, "currentColor")


def resources(mesos: MesosState, names: Mapping[str, str], labels: Labels) -> Any:
    """Return a chart of each slave's resource usage or, for many slaves, a histogram of the usage."""
    slaves = [slave for slave in mesos.cluster.slaves if slave.active]
    values = [
        {"host": host_name(slave, names), "resource": labels(f"{name}_short"), "share": used / total}
        for slave in slaves
        for name in ("cpus", "mem", "disk")
        if (total := getattr(slave.resources, name))
        for used in [getattr(slave.used_resources, name)]
    ]
    column = alt.Column("resource:N", title=None, sort=None)
    if len(slaves) <= FEW:
        chart = alt.Chart(alt.InlineData(values=values), title=labels("resources_chart")).mark_bar(color=_COLOURS[0])
        share = alt.X("share:Q", title=None, scale=alt.Scale(domain=[0, 1]), axis=alt.Axis(format="%", tickCount=3))
        return chart.encode(share, alt.Y("host:N", title=None), column).properties(width=150, height={"step": 20})
    chart = alt.Chart(alt.InlineData(values=_binned(values)), title=labels("resources_chart_many"))
    share = alt.X("share:O", title=labels("share"), axis=alt.Axis(format=".0%", labelAngle=0, labelOverlap=True))
    bars = chart.mark_bar(color=_COLOURS[0]).encode(share, alt.Y("count:Q", title=labels("slave_count")), column)
    return bars.properties(width=180, height=120)


def _binned(values: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return how many slaves use 0 to 9 %, 10 to 19 %, … of each resource."""
    counts = Counter((value["resource"], min(9, int(value["share"] * 10)) / 10) for value in values)
    kinds = dict.fromkeys(value["resource"] for value in values)
    return [
        {"resource": kind, "share": place / 10, "count": counts[kind, place / 10]}
        for kind in kinds
        for place in range(10)
    ]


def instances(mesos: MesosState, names: Mapping[str, str], labels: Labels) -> Any:
    """Return the number of tasks on the hosts with the most tasks, by app."""
    hosts = {slave.id: host_name(slave, names) for slave in mesos.cluster.slaves}
    counts = Counter((hosts.get(task.slave_id, "?"), task.name) for task in mesos.cluster.tasks)
    totals: Counter[str] = Counter(dict.fromkeys(hosts.values(), 0))
    apps: Counter[str] = Counter()
    for (host, app), count in counts.items():
        totals[host] += count
        apps[app] += count
    most = FEW if len(totals) <= FEW else FEW // 2
    shown, named = dict(totals.most_common(most)), {name for name, _ in apps.most_common(SERIES - 1)}
    values: Counter[tuple[str, str]] = Counter()
    for (host, app), count in counts.items():
        if host in shown:
            values[host, app if app in named else "…"] += count
    data = [{"host": host, "app": app, "count": count} for (host, app), count in values.items()]
    data += [{"host": host, "app": None, "count": 0} for host, total in shown.items() if not total]
    chart = alt.Chart(alt.InlineData(values=data), title=labels("instances_chart")).mark_bar()
    return chart.encode(
        alt.X("count:Q", title=None, axis=_whole(max(totals.values(), default=1))),
        alt.Y("host:N", title=None),
        _colour(app for _, app in values),
    ).properties(width=300, height={"step": 20})


def progress(samples: Sequence[ProgressSample], labels: Labels) -> Any:
    """Return the running instances of each app during its deployments, with the wanted number as a dashed line."""
    values = [
        {"time": time * 1000, "app": app, "running": running, "wanted": wanted}
        for time, app, running, wanted in samples
    ]
    base = alt.Chart(alt.InlineData(values=values), title=labels("progress_chart")).encode(_time("%H:%M:%S"))
    colour = _colour(app for _, app, _, _ in samples)
    count = _whole(max((max(running, wanted) for _, _, running, wanted in samples), default=1))
    running = base.mark_line(interpolate="step-after").encode(alt.Y("running:Q", title=None, axis=count), colour)
    wanted = base.mark_line(interpolate="step-after", strokeDash=[4, 4], opacity=0.6).encode(alt.Y("wanted:Q"), colour)
    return (running + wanted).properties(width=440, height=140)


def failures(tasks: Sequence[TaskRecord], labels: Labels) -> Any:
    """Return how many tasks failed over time, by app. The framework replaced each of them."""
    times = [task.ended or 0.0 for task in tasks]
    width = max(60.0, (max(times) - min(times)) / 40)
    named = {name for name, _ in Counter(task.name for task in tasks).most_common(SERIES - 1)}
    counts = Counter(((task.ended or 0.0) // width * width, task.name if task.name in named else "…") for task in tasks)
    values = [{"time": begin * 1000, "app": app, "count": count} for (begin, app), count in sorted(counts.items())]
    totals: Counter[float] = Counter()
    for (begin, _), count in counts.items():
        totals[begin] += count
    chart = alt.Chart(alt.InlineData(values=values), title=labels("failures_chart")).mark_bar(size=9)
    return chart.encode(
        _time("%m-%d %H:%M"),
        alt.Y("count:Q", title=None, axis=_whole(max(totals.values()))),
        _colour(app for _, app in counts),
    ).properties(width=440, height=140)


def _whole(most: int) -> Any:
    """Return an axis from 0 to `most` that has marks at whole numbers only."""
    step = max(1, -(-most // 4))
    return alt.Axis(format="d", values=[*range(0, most + step, step)])


def _time(form: str) -> Any:
    axis = alt.Axis(format=form, tickCount=5, labelOverlap=True)
    return alt.X("time:T", title="UTC", scale=alt.Scale(type="utc"), axis=axis)


def _colour(apps: Iterable[str]) -> Any:
    """Return the colour encoding of the apps. They are sorted by name, so that each app keeps its colour."""
    names = sorted(set(apps))
    return alt.Color("app:N", title=None, scale=alt.Scale(domain=names, range=_COLOURS[: max(1, len(names))]))
