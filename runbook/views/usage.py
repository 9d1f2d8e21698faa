"""Used and free resources of the slaves: bars for a few slaves, one curve per resource for many."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar

from markupsafe import Markup
from rich.console import Console, ConsoleOptions, RenderResult
from rich.table import Table as RichTable
from rich.text import Text

from runbook._util.html_text import html
from runbook._util.wording import number
from runbook.views import svg
from runbook.views.cells import to_typed

if TYPE_CHECKING:
    import pandas as pd

FEW = 40
"""Maximum number of slaves that are shown with their own bars."""
USED = "#2f81f7"
_LEFT, _COLUMN, _BAR, _ROW = 120, 128, 116, 30
_PANEL, _HEIGHT = 300, 90


@dataclass(frozen=True)
class _Resource:
    """A resource of slaves.

    `total` and `used` are its columns in the table of slaves, in `unit`.
    """

    name: str
    unit: str
    total: str
    used: str

    @property
    def heading(self) -> str:
        return self.name if self.name == self.unit else f"{self.name} ({self.unit})"

    def of(self, slaves: pd.DataFrame) -> pd.DataFrame:
        """Return `total` and `used` of each slave, and `share`, the used part from 0 to 1."""
        frame = slaves[[self.total, self.used]].astype(float)
        frame.columns = frame.columns.map({self.total: "total", self.used: "used"})
        return frame.assign(share=(frame["used"] / frame["total"]).where(frame["total"] > 0, 0.0))

    def amounts(self, row: pd.Series[float]) -> str:
        return f"{number(row['used'])} of {number(row['total'])} {self.unit}"


@dataclass(frozen=True)
class Usage:
    """A picture of the resources in a table of slaves (`services.mesos.slaves_table`). Only active slaves are shown.

    `problem` is shown instead if the slaves could not be read.
    """

    frame: pd.DataFrame
    problem: str = ""

    RESOURCES: ClassVar = (
        _Resource("CPUs", "CPUs", "cpus", "cpus_used"),
        _Resource("memory", "MB", "mem", "mem_used"),
        _Resource("disk", "MB", "disk", "disk_used"),
        _Resource("ports", "ports", "port_count", "port_count_used"),
    )

    def __post_init__(self) -> None:
        object.__setattr__(self, "frame", to_typed(self.frame))

    @property
    def active(self) -> pd.DataFrame:
        """The slaves that are shown, sorted by host."""
        frame = self.frame[self.frame["active"].fillna(False).astype(bool)]
        used = frame["port_count"] - frame["port_count_free"]
        return frame.assign(port_count_used=used).sort_values("host", ignore_index=True)

    def svg(self) -> Markup:
        """Return the picture as SVG: bars for up to `FEW` active slaves, else curves. A paragraph if there is none."""
        active = self.active
        if active.empty:
            return html(t"<p>{self.problem or 'no active slaves'}</p>")
        if len(active) <= FEW:
            parts, width, height = [*self._draw_bars(active)], _LEFT + 4 * _COLUMN, 22 + len(active) * _ROW
        else:
            parts, width, height = [*self._draw_curves(active)], 2 * _PANEL + 40, 2 * (_HEIGHT + 62)
        legend = svg.legend({"used": USED, "free": svg.EMPTY}, height + 6)
        return svg.picture(f"used and free on {len(active)} slaves", width, height + 26, [*parts, *legend])

    def _draw_bars(self, active: pd.DataFrame) -> Iterator[Markup]:
        """Yield a row for each slave, with a bar for each resource."""
        for row, host in enumerate(active["host"]):
            yield svg.text(0, 38 + row * _ROW, svg.cut(host, 16))
        for column, resource in enumerate(self.RESOURCES):
            x = _LEFT + column * _COLUMN
            yield svg.text(x, 14, resource.heading, weight=600)
            for row, (_, amounts) in enumerate(resource.of(active).iterrows()):
                y = 22 + row * _ROW
                yield svg.group(
                    f"{active['host'][row]}: {resource.amounts(amounts)} used",
                    svg.bar(x, y + 15, _BAR, 8, svg.EMPTY),
                    svg.bar(x, y + 15, _BAR * min(1.0, amounts["share"]), 8, USED),
                    svg.text(x, y + 11, f"{number(amounts['used'])} of {number(amounts['total'])}"),
                )

    def _draw_curves(self, active: pd.DataFrame) -> Iterator[Markup]:
        """Yield a panel for each resource, with the used share of each slave, highest first."""
        for panel, resource in enumerate(self.RESOURCES):
            x, y = panel % 2 * (_PANEL + 40), panel // 2 * (_HEIGHT + 62) + 34
            frame = resource.of(active)
            shares = frame["share"].clip(0, 1).sort_values(ascending=False).tolist()
            points = " ".join(
                f"{x + _PANEL * position / (len(shares) - 1):.1f},{y + _HEIGHT * (1 - share):.1f}"
                for position, share in enumerate(shares)
            )
            total = f"{resource.amounts(frame.sum())} used ({_compute_used_share(frame):.0%})"
            full, idle = sum(share >= 0.95 for share in shares), sum(share == 0 for share in shares)
            yield svg.text(x, y - 20, resource.name, weight=600)
            yield svg.text(x, y - 5, total)
            yield svg.group(
                f"{resource.name}: {total}",
                svg.bar(x, y, _PANEL, _HEIGHT, svg.EMPTY),
                html(t'<polygon points="{x},{y + _HEIGHT} {points} {x + _PANEL},{y + _HEIGHT}" fill="{USED}"/>'),
            )
            yield svg.text(x, y + _HEIGHT + 15, f"{len(shares)} slaves, highest use first: {full} full, {idle} idle")

    def _repr_html_(self) -> Markup:
        return html(t'<div class="runbook-usage">{svg.to_html(self.svg())}</div>')

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        """Yield a table for the terminal: a row per active slave, if there are few, and the total."""
        active = self.active
        table = RichTable("", *(f"{resource.name} used" for resource in self.RESOURCES), show_edge=False)
        frames = [(resource, resource.of(active)) for resource in self.RESOURCES]
        for row, host in enumerate(active["host"] if len(active) <= FEW else []):
            table.add_row(str(host), *(_format_bar(resource, frame.iloc[row]) for resource, frame in frames))
        totals = [(resource, frame.sum(), _compute_used_share(frame)) for resource, frame in frames]
        table.add_row("all", *(_format_bar(resource, total, share) for resource, total, share in totals))
        yield Text(self.problem) if self.problem else table

    def __repr__(self) -> str:
        active = self.active
        shares = ", ".join(
            f"{resource.name} {_compute_used_share(resource.of(active)):.0%}" for resource in self.RESOURCES
        )
        return self.problem or f"Usage of {len(active)} slaves: {shares}"


def _compute_used_share(frame: pd.DataFrame) -> float:
    """Return the used share of all slaves together, from 0 to 1."""
    total = float(frame["total"].sum())
    return float(frame["used"].sum()) / total if total else 0.0


def _format_bar(resource: _Resource, row: pd.Series[float], share: float | None = None) -> Text:
    full = round(10 * (row["share"] if share is None else share))
    return Text.assemble(("█" * full, "blue"), ("░" * (10 - full), "dim"), f" {resource.amounts(row)}")
