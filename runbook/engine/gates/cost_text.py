"""The cost of a gate as lines: in a plan, at a prompt, in a refusal, in a dialog and in a report."""

import textwrap
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from runbook._util.wording import first, plural
from runbook.engine.gates.cost import AppCost, GateCost, SharedConsequence
from runbook.views.lines import INDENT, Line

NAMED = 5
"""Maximum number of hosts, volumes or ids in a line."""
STATELESS = 6
"""Maximum number of lines for apps and containers without data. Those with data always have a line."""
CONSEQUENCES = 8
"""Maximum number of consequences of steps on hosts, in a text that points to the others."""
ITEMS = 200
"""The same for any other gate, whose rows are distinct things such as tables."""


def some(names: Sequence[str]) -> str:
    """Return the first few of these names, and the number of the others."""
    return first(names, NAMED if len(names) <= NAMED else NAMED - 2)


@dataclass(frozen=True)
class CostText:
    """How to write a cost. `hosts` names hosts. With `verbose`, nothing is left out.

    `rest`: where to find the consequences beyond `CONSEQUENCES`. Without it, as at a prompt, all are listed.
    """

    hosts: Callable[[Sequence[str]], str] = some
    verbose: bool = False
    rest: str = ""

    def lines(self, cost: GateCost) -> Iterator[Line]:
        """Yield the question, the consequences and the apps, indented to follow a heading."""
        if cost.question:
            yield Line(cost.question, 1)
            yield from self._format_consequences(cost.consequences, depth=2, most=ITEMS)
        else:
            yield from self._format_consequences(cost.consequences, depth=1, most=CONSEQUENCES)
        yield from self._format_apps(cost.apps)

    def text(self, cost: GateCost) -> str:
        """Return the `lines` as one text."""
        return "\n".join(textwrap.indent(line.text, INDENT * line.depth) for line in self.lines(cost))

    def asking(self, question: str, cost: GateCost) -> str:
        """Return the question of a gate and, on further lines, its cost."""
        if not cost.question:  # it is `GATE on HOSTS`
            gate, word, hosts = question.partition(" on ")
            question = gate + word + self.hosts(hosts.split(", "))
        return f"{question}\n{self.text(replace(cost, question=''))}".rstrip()

    def _format_consequences(self, consequences: Sequence[SharedConsequence], depth: int, most: int) -> Iterator[Line]:
        """Yield each consequence with its hosts and diff. If `rest` is set, abridge a list longer than `most`."""
        shown = consequences
        if self.rest and not self.verbose and len(consequences) > most:
            shown = consequences[: most - 1]
        for consequence in shown:
            text, *diff = consequence.text.split("\n")
            yield Line(": ".join(filter(None, [self.hosts(consequence.hosts), text])), depth)
            yield from (Line(row, depth + 1, literal=True) for row in diff)
        if more := len(consequences) - len(shown):
            yield Line(f"and {more:,} more: {self.rest}", depth)

    def _format_apps(self, apps: Sequence[AppCost]) -> Iterator[Line]:
        """Yield a line for each app with data, then for the others by the share of tasks that they lose, unknown apps
        first. Unless `verbose`, more than `STATELESS` of the others are summed up.
        """
        yield from (Line(self._describe_app(app), 2, "bold") for app in apps if app.data)
        stateless = sorted(
            (app for app in apps if not app.data), key=lambda app: (bool(app.name), -_compute_share(app))
        )
        shown = stateless
        if not self.verbose and len(stateless) > STATELESS:
            shown = stateless[: STATELESS - 1]
        yield from (Line(self._describe_app(app), 2) for app in shown)
        others: dict[tuple[str, str], list[AppCost]] = {}
        for app in stateless[len(shown) :]:
            others.setdefault(("more container" if app.is_container else "more task", app.fate), []).append(app)
        for (noun, fate), group in others.items():
            count = plural(sum(app.count for app in group), noun)
            names = self._join_app_names(group)
            yield Line("; ".join(filter(None, [f"and {count}: {names}", fate])), 2)

    def _join_app_names(self, apps: Sequence[AppCost]) -> str:
        """Return the names of the apps. Abridge them only if `rest` points to the full list."""
        names = [app.name for app in apps]
        if self.rest and len(names) > NAMED:
            return f"{some(names)} ({self.rest})"
        return ", ".join(names)

    def _describe_app(self, app: AppCost) -> str:
        """Return one line with an app's or container's affected tasks, hosts, data and fate."""
        join_names = ", ".join if self.verbose else some
        if app.is_container:
            text = f"container {app.name}"
        elif app.name:
            text = f"{app.name}: {_format_task_count(app)}"
        else:
            text = f"{plural(app.count, 'task')} ({join_names(app.ids)})"
        if app.hosts:
            text += f" on {self.hosts(app.hosts)}"
        if app.data:
            text += f"; data in {join_names(app.data)}"
        return "; ".join(filter(None, [text, app.fate]))


def _compute_share(app: AppCost) -> float:
    return app.count / (app.total or app.count)


def _format_task_count(app: AppCost) -> str:
    """Return the number of an app's affected tasks as text, such as `2 of 5 tasks`."""
    if not app.is_share:
        return plural(app.count, "task")
    if app.total is None:
        return f"{plural(app.count, 'task')} (total unknown)"
    if app.total < app.count:
        return f"{plural(app.count, 'task')} (Marathon lists {app.total:,})"
    if app.total == 1:
        return "its only task"
    return f"{app.count:,} of {app.total:,} tasks"
