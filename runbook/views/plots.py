"""Charts with axes, as SVG: rows of bars, histograms, and values over time. Text has the colour of the page."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import cycle

from markupsafe import Markup

from runbook.views import svg

COLOURS = ("#2f81f7", "#2da44e", "#bf8700", "#cf3f6b", "#8a4fd3", "#0e8f7e", "#c77d0a", "#8c959f")
WIDTH = 520
_TOP, _ROW, _NAMES = 28, 20, 120
_LEFT, _PLOT, _HEIGHT = 44, 430, 130
_BOTTOM = _TOP + 8 + _HEIGHT

Series = Sequence[tuple[float, int]]
"""Counts by their time, in seconds since 1970, the earliest first."""


@dataclass(frozen=True)
class Chart:
    """The elements of a chart below its title, down to `bottom`, and the colours that its legend explains."""

    title: str
    parts: Sequence[Markup]
    bottom: float
    legend: Mapping[str, str] | None = None

    def svg(self) -> Markup:
        """Return the chart as SVG, with its title above and its legend, in three columns, below."""
        entries, height = [], self.bottom + 4
        for position, (name, colour) in enumerate((self.legend or {}).items()):
            x, y = position % 3 * WIDTH // 3, self.bottom + 8 + position // 3 * 18
            entries.append(svg.group(name, svg.bar(x, y, 12, 12, colour), svg.text(x + 18, y + 10, svg.cut(name, 21))))
            height = y + 16
        return svg.picture(self.title, WIDTH, height, [svg.text(0, 14, self.title, weight=600), *self.parts, *entries])


def colours(names: Iterable[str]) -> dict[str, str]:
    """Return a colour for each name. Names are sorted, so that they keep their colours when the values change."""
    return dict(zip(sorted(set(names)), cycle(COLOURS)))


def shares(title: str, rows: Mapping[str, Mapping[str, float]]) -> Chart:
    """Return a chart with a row of bars for each name, and a column for each kind of share, from 0 to 1."""
    kinds = list(dict.fromkeys(kind for row in rows.values() for kind in row))
    pitch = (WIDTH - _NAMES) // max(1, len(kinds))
    length = pitch - 48
    parts = [svg.text(_NAMES + column * pitch, _TOP + 8, kind) for column, kind in enumerate(kinds)]
    for position, (name, row) in enumerate(rows.items()):
        y = _TOP + 16 + position * _ROW
        parts.append(_draw_row_name(name, y))
        for kind, share in row.items():
            x = _NAMES + kinds.index(kind) * pitch
            bars = svg.bar(x, y, length, 14, svg.EMPTY), svg.bar(x, y, length * min(1.0, share), 14, COLOURS[0])
            parts.append(
                svg.group(f"{name}, {kind}: {share:.0%}", *bars, svg.text(x + length + 4, y + 11, f"{share:.0%}"))
            )
    return Chart(title, parts, _TOP + 16 + len(rows) * _ROW)


def histograms(title: str, panels: Mapping[str, Sequence[float]], axis: str, unit: str) -> Chart:
    """Return a panel for each name: how many of its shares are 0 to 9 %, 10 to 19 %, …, counted in `unit`."""
    counts = {name: [0] * 10 for name in panels}
    for name, values in panels.items():
        for share in values:
            counts[name][min(9, int(share * 10))] += 1
    scale, parts = _draw_count_axis(max((max(bins) for bins in counts.values()), default=0))
    pitch = _PLOT // max(1, len(panels))
    step = (pitch - 20) / 10
    for panel, (name, bins) in enumerate(counts.items()):
        left = _LEFT + panel * pitch
        for place, count in enumerate(bins):
            bar = svg.bar(left + place * step, _BOTTOM - count * scale, step - 1, count * scale, COLOURS[0])
            parts.append(svg.group(f"{name} {place * 10}–{place * 10 + 10}%: {count} {unit}", bar))
        parts += [
            svg.text(left, _BOTTOM + 15, "0"),
            svg.text(left + 10 * step, _BOTTOM + 15, "100%", anchor="end"),
            svg.text(left + 5 * step, _BOTTOM + 30, name, anchor="middle"),
        ]
    return Chart(title, [*parts, svg.text(_LEFT + _PLOT / 2, _BOTTOM + 46, axis, anchor="middle")], _BOTTOM + 48)


def stacked_rows(title: str, rows: Mapping[str, Mapping[str, int]]) -> Chart:
    """Return a chart with a bar for each name, which has a segment for each of its counts, and their sum."""
    legend = colours(kind for row in rows.values() for kind in row)
    scale = (WIDTH - _NAMES - 50) / max([1, *(sum(row.values()) for row in rows.values())])
    parts = []
    for position, (name, row) in enumerate(rows.items()):
        x, y = float(_NAMES), _TOP + position * _ROW
        parts.append(_draw_row_name(name, y))
        for kind, count in sorted(row.items()):
            parts.append(svg.group(f"{name}, {kind}: {count}", svg.bar(x, y, count * scale, 14, legend[kind])))
            x += count * scale
        parts.append(svg.text(x + 4, y + 11, sum(row.values())))
    return Chart(title, parts, _TOP + len(rows) * _ROW, legend)


def steps(title: str, values: Mapping[str, Series], targets: Mapping[str, Series]) -> Chart:
    """Return a chart of each name's values over time, with its target dashed. A value lasts until the next one."""
    points = [point for series in (*values.values(), *targets.values()) for point in series]
    times = _TimeAxis.of([time for time, _ in points])
    scale, parts = _draw_count_axis(max((count for _, count in points), default=0))
    legend = colours([*values, *targets])
    for lines, dashes in ((targets, "4 4"), (values, "none")):
        for name, series in lines.items():
            corners = [(times.x(time), _BOTTOM - count * scale) for time, count in series]
            parts.append(svg.group(name, svg.step_line(corners, legend[name], dashes)))
    return Chart(title, [*parts, *times.labels("%H:%M:%S")], _BOTTOM + 32, legend)


def count_over_time(title: str, events: Sequence[tuple[float, str]], others: str) -> Chart:
    """Return up to 41 columns that count events, each a time and a name. Rare names share the colour of `others`."""
    times = [time for time, _ in events] or [0.0]
    width = max(60.0, (max(times) - min(times)) / 40)
    frequent = dict(Counter(name for _, name in events).most_common(len(COLOURS) - 1))
    counts: dict[float, Counter[str]] = defaultdict(Counter)
    for time, name in events:
        counts[time // width * width][name if name in frequent else others] += 1
    return stacked_columns(title, counts)


def stacked_columns(title: str, columns: Mapping[float, Mapping[str, int]]) -> Chart:
    """Return a chart with a column at each time, in seconds since 1970, and a segment for each of its counts."""
    times = _TimeAxis.of(list(columns))
    scale, parts = _draw_count_axis(max((sum(column.values()) for column in columns.values()), default=0))
    legend = colours(name for column in columns.values() for name in column)
    for time, column in columns.items():
        y = float(_BOTTOM)
        for name, count in sorted(column.items()):
            y -= count * scale
            bar = svg.bar(times.x(time) - 4, y, 8, count * scale, legend[name])
            parts.append(svg.group(f"{_to_utc(time):%m-%d %H:%M}, {name}: {count}", bar))
    return Chart(title, [*parts, *times.labels("%m-%d %H:%M")], _BOTTOM + 32, legend)


def _draw_row_name(name: str, y: float) -> Markup:
    return svg.group(name, svg.text(0, y + 11, svg.cut(name, 16)))


def _draw_count_axis(most: int) -> tuple[float, list[Markup]]:
    """Return the pixels per unit of a vertical axis that reaches `most`, and its lines, at whole numbers only."""
    step = max(1, -(-most // 4))
    marks = range(0, max(1, most) + step, step)
    scale = _HEIGHT / marks[-1]
    lines = [svg.bar(_LEFT, _BOTTOM - mark * scale, _PLOT, 1, svg.EMPTY) for mark in marks]
    return scale, [*lines, *(svg.text(_LEFT - 8, _BOTTOM - mark * scale + 4, mark, anchor="end") for mark in marks)]


@dataclass(frozen=True)
class _TimeAxis:
    begin: float
    end: float

    @classmethod
    def of(cls, times: Sequence[float]) -> _TimeAxis:
        return cls(min(times, default=0.0), max(times, default=0.0))

    def x(self, time: float) -> float:
        """Return the position of a time; the middle if the axis has only this one."""
        return _LEFT + _PLOT * ((time - self.begin) / (self.end - self.begin) if self.end > self.begin else 0.5)

    def labels(self, form: str) -> Iterator[Markup]:
        """Yield the first, middle and last time, or fewer where they would read the same."""
        times = (self.begin, (self.begin + self.end) / 2, self.end)
        for label, time in {f"{_to_utc(time):{form}}": time for time in reversed(times)}.items():
            yield svg.text(self.x(time), _BOTTOM + 16, label, anchor="middle")
        yield svg.text(_LEFT + _PLOT / 2, _BOTTOM + 31, "UTC", anchor="middle")


def _to_utc(seconds: float) -> datetime:
    return datetime.fromtimestamp(seconds, UTC)
