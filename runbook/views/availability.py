"""Which host led each service over time, and when none did."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby, pairwise
from typing import NamedTuple

from markupsafe import Markup
lazy import pandas as pd

from runbook._util.html_text import html
from runbook.views import svg
from runbook.views.cells import to_typed
from runbook.views.marks import Tone

_LEFT, _WIDTH, _ROW = 100, 700, 36
_PREDICTED, _FAULT = "#8a4fd3", "#c77d0a"


class Sample(NamedTuple):
    """A request: its time in seconds, and the host that answered it as the leader; None if it failed."""

    seconds: float
    leader: str | None


@dataclass(frozen=True)
class ServiceLane:
    """The requests to one service, in their order. `predicted`: the seconds without a leader that were expected."""

    name: str
    samples: Sequence[Sample]
    predicted: float

    @property
    def terms(self) -> list[tuple[float, float, str | None]]:
        """Start, end and leader of each period with the same leader, or without one."""
        firsts = [next(group) for _, group in groupby(self.samples, key=lambda sample: sample.leader)]
        return [(first.seconds, end.seconds, first.leader) for first, end in pairwise([*firsts, *self.samples[-1:]])]

    @property
    def outage(self) -> float:
        """The seconds without a leader."""
        return sum(end - begin for begin, end, leader in self.terms if leader is None)

    @property
    def failed(self) -> int:
        """The number of failed requests."""
        return sum(sample.leader is None for sample in self.samples)


@dataclass(frozen=True)
class Availability:
    """A picture with a lane for each service. `fault`: its start and end in seconds."""

    lanes: Sequence[ServiceLane]
    fault: tuple[float, float]

    @property
    def frame(self) -> pd.DataFrame:
        """A row per service and period, in seconds. `leader` is missing while the service had none."""
        rows = [(lane.name, *term) for lane in self.lanes for term in lane.terms]
        cells = pd.DataFrame(rows, columns=["service", "start", "end", "leader"])
        return to_typed(cells.astype({"start": float, "end": float}))

    def _draw_parts(self) -> Iterator[Markup]:
        """Yield the SVG elements: legend, fault, a lane of leaders for each service, and the time axis."""
        began, ended = self.fault
        total = max(ended, *(max(lane.samples[-1].seconds, began + lane.predicted) for lane in self.lanes))
        scale = _WIDTH / total
        yield from svg.legend(
            {"leader": Tone.GOOD.tint, "no leader": Tone.BAD.colour, "predicted at most": _PREDICTED}, 0
        )
        yield svg.text(0, 38, "fault")
        yield svg.bar(_LEFT + began * scale, 29, (ended - began) * scale, 10, _FAULT)
        for row, lane in enumerate(self.lanes):
            y = 50 + row * _ROW
            yield svg.text(0, y + 14, lane.name)
            for begin, end, leader in lane.terms:
                x, width, label = (
                    _LEFT + begin * scale,
                    max(2.0, (end - begin) * scale),
                    leader or f"{end - begin:.0f} s",
                )
                yield svg.group(
                    f"{leader or 'no leader'}: {begin:.0f} s to {end:.0f} s",
                    svg.bar(x, y, width, 20, Tone.GOOD.tint if leader else Tone.BAD.colour),
                    svg.text(x + 4, y + 14, label if width > 8 * len(label) else "", fill="" if leader else "white"),
                )
            yield svg.bar(_LEFT + began * scale, y + 22, lane.predicted * scale, 3, _PREDICTED)
        for seconds in range(0, int(total) + 1, 5 * math.ceil(total / 50)):
            yield svg.text(_LEFT + seconds * scale, 60 + len(self.lanes) * _ROW, f"{seconds} s", anchor="middle")

    def _repr_html_(self) -> Markup:
        picture = svg.picture(repr(self), _LEFT + _WIDTH + 20, 68 + len(self.lanes) * _ROW, self._draw_parts())
        return html(t"<div>{svg.to_html(picture)}</div>")

    def __repr__(self) -> str:
        return "without a leader: " + ", ".join(f"{lane.name} {lane.outage:.0f} s" for lane in self.lanes)
