"""Distribution of an app's instances over hosts: a row per host, a box per instance with its port."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar

from markupsafe import Markup
from rich.console import Console, ConsoleOptions, RenderResult
from rich.table import Table as RichTable
from rich.text import Text

from runbook._util.html_text import html
from runbook._util.wording import plural
from runbook.views import svg
from runbook.views.tables import Table

if TYPE_CHECKING:
    import pandas as pd

ROW_HOLDS = 10
"""Maximum number of boxes in a row. If any host has more instances, all hosts are drawn with a bar instead."""
FEW = 40
"""Up to this number of hosts, hosts without instances are shown as well."""
_TOP, _LEFT, _ROW, _BOX = 26, 130, 28, 52


@dataclass(frozen=True)
class Distribution:
    """Where the instances of an app run.

    `tasks` is the table of its tasks (task, host, ports, state); `hosts` are the hosts on which they may run.
    `problem` is shown instead if the tasks could not be read.
    """

    app: str
    tasks: pd.DataFrame
    hosts: Sequence[str]
    problem: str = ""

    COLOURS: ClassVar = {"healthy": "#2da44e", "running": "#2f81f7", "staging": "#bf8700", "unhealthy": "#cf222e"}

    @property
    def counts(self) -> dict[str, int]:
        """The number of instances per host, in the order of `hosts`; other hosts come last.

        Hosts without instances are left out if there are more than FEW hosts.
        """
        used = {str(host): int(count) for host, count in self.tasks["host"].value_counts().sort_index().items()}
        counts = dict.fromkeys(self.hosts, 0) | used
        return counts if len(counts) <= FEW else {host: count for host, count in counts.items() if count}

    @property
    def title(self) -> str:
        """The app and the numbers of its instances and hosts."""
        hosts = self.tasks["host"].nunique()
        return f"{self.app}: {plural(len(self.tasks), 'instance')} on {plural(hosts, 'host')}"

    @property
    def frame(self) -> pd.DataFrame:
        """The rows of `table`."""
        return self.table().frame

    def table(self) -> Table:
        """Return a row per host: its name, the number of instances, and their ports."""
        import pandas as pd

        ports = self.tasks.groupby("host", observed=True)["ports"].agg(", ".join)
        rows = [(host, count, ports.get(host, "")) for host, count in self.counts.items()]
        return Table(pd.DataFrame(rows, columns=["host", "instances", "ports"]).astype({"instances": "int64"}))

    def svg(self) -> Markup:
        """Return the picture as SVG: a row of boxes, or a bar, for each host."""
        counts = self.counts
        most = max(counts.values(), default=0)
        parts = [svg.text(0, 14, self.title, weight=600)]
        for row, (host, count) in enumerate(counts.items()):
            y = _TOP + row * _ROW
            parts.append(svg.text(0, y + 15, host))
            if not count:
                parts.append(svg.text(_LEFT, y + 15, "–"))
            elif most > ROW_HOLDS:
                parts.append(self._draw_bar(host, count, y, most))
            else:
                parts += self._draw_boxes(host, y)
        bottom = _TOP + len(counts) * _ROW
        states = set(self.tasks["state"])
        parts += svg.legend({state: self.COLOURS[state] for state in self.COLOURS if state in states}, bottom + 10)
        return svg.picture(self.title, _LEFT + ROW_HOLDS * _BOX + 50, bottom + 24, parts)

    def _draw_bar(self, host: str, count: int, y: float, most: int) -> Markup:
        length = ROW_HOLDS * _BOX * count / most
        bar = svg.bar(_LEFT, y, length, 22, self.COLOURS["running"])
        return svg.group(f"{host}: {count} instances", bar, svg.text(_LEFT + length + 6, y + 15, count))

    def _draw_boxes(self, host: str, y: float) -> list[Markup]:
        """Return an SVG box for each task on a host, with its ports and the colour of its state."""
        boxes = []
        for position, task in enumerate(self.tasks[self.tasks["host"] == host].to_dict("records")):
            x = _LEFT + position * _BOX
            box = svg.bar(x, y, _BOX - 6, 22, self.COLOURS.get(str(task["state"]), svg.EMPTY))
            port = svg.text(x + _BOX / 2 - 3, y + 15, task["ports"], anchor="middle", fill="#fff")
            boxes.append(svg.group(f"{task['task']} on {host}:{task['ports']}, {task['state']}", box, port))
        return boxes

    def _repr_html_(self) -> Markup:
        if self.problem:
            return html(t"<p>{self.problem}</p>")
        return html(t'<div class="runbook-distribution">{svg.to_html(self.svg())}{self.table()._repr_html_()}</div>')

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        table = RichTable("host", "instances", "ports", title=self.title, title_justify="left", show_edge=False)
        for host, count, ports in self.table().cells.itertuples(index=False):
            table.add_row(host, Text("█" * min(count, 40) + f" {count}", style="blue" if count else "dim"), ports)
        yield Text(self.problem) if self.problem else table

    def __repr__(self) -> str:
        counts = ", ".join(f"{host} {count}" for host, count in self.counts.items())
        return self.problem or f"{self.title}: {counts or 'no hosts'}"
