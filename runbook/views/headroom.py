"""How near several measured values are to their limits: a bar per value, the fullest first."""

from collections.abc import Iterator, Sequence
from dataclasses import astuple, dataclass, fields

from markupsafe import Markup
from rich.console import Console, ConsoleOptions, RenderResult
from rich.table import Table as RichTable
from rich.text import Text
lazy import pandas as pd

from runbook._util.html_text import html
from runbook.views import svg
from runbook.views.cells import to_typed
from runbook.views.marks import MARKS

SHOWN = 25
"""Maximum number of values that are shown."""
_LEFT, _BAR, _ROW = 330, 140, 20


@dataclass(frozen=True)
class Gauge:
    """A measured value. `share` is the value as a fraction of its limit; `severity` is a key of `marks.MARKS`."""

    subject: str
    name: str
    value: str
    share: float
    severity: str = "ok"

    @property
    def label(self) -> str:
        return f"{self.subject}: {self.name}" if self.subject else self.name


@dataclass(frozen=True)
class Headroom:
    """A picture of gauges. A line marks the limit; longer bars are cut off at the line."""

    gauges: Sequence[Gauge]

    @property
    def frame(self) -> pd.DataFrame:
        """A row per gauge, including those that the picture leaves out."""
        cells = pd.DataFrame(map(astuple, self.gauges), columns=[item.name for item in fields(Gauge)])
        return to_typed(cells.astype({"share": float}))

    @property
    def fullest(self) -> list[Gauge]:
        """The gauges that are shown."""
        return sorted(self.gauges, key=lambda gauge: -gauge.share)[:SHOWN]

    @property
    def title(self) -> str:
        shown = len(self.fullest)
        more = f", the {shown} fullest of {len(self.gauges)}" if shown < len(self.gauges) else ""
        return f"used part of each limit{more}"

    def svg(self) -> Markup:
        height = 30 + len(self.fullest) * _ROW
        return svg.picture(self.title, _LEFT + _BAR + 230, height, self._draw_parts(height))

    def _draw_parts(self, height: float) -> Iterator[Markup]:
        """Yield the SVG elements: the title, a bar for each shown gauge, and the line of the limit."""
        yield svg.text(0, 14, self.title, weight=600)
        for row, gauge in enumerate(self.fullest):
            y = 24 + row * _ROW
            colour = MARKS[gauge.severity].tone.colour
            yield svg.group(
                f"{gauge.label}: {gauge.value}, {gauge.share:.0%} of the limit",
                svg.text(0, y + 11, gauge.label if len(gauge.label) < 52 else f"{gauge.label[:50]}…"),
                svg.bar(_LEFT, y, _BAR, 14, svg.EMPTY),
                svg.bar(_LEFT, y, max(1.0, _BAR * min(1.0, gauge.share)), 14, colour),
                svg.text(_LEFT + _BAR + 8, y + 11, gauge.value),
            )
        yield svg.bar(_LEFT + _BAR, 20, 1.5, height - 24, "currentColor")

    def _repr_html_(self) -> Markup:
        if not self.gauges:
            return Markup("<p>nothing was measured</p>")
        return html(t'<div class="runbook-headroom">{svg.to_html(self.svg())}</div>')

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        table = RichTable("", self.title, "", show_edge=False)
        for gauge in self.fullest:
            full = round(20 * min(1.0, gauge.share))
            bar = Text.assemble(("█" * full, MARKS[gauge.severity].tone.style), ("░" * (20 - full), "dim"))
            table.add_row(Text(gauge.label), bar, Text(gauge.value))
        yield table

    def __repr__(self) -> str:
        return f"{self.title}: " + ", ".join(f"{gauge.label} {gauge.share:.0%}" for gauge in self.fullest)
