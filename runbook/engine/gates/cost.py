"""What a gate costs, for people: each consequence once for all its hosts, and tasks summed by app.

An approval is bound to the question and the table of its gate, which name every task. The cost is kept beside them,
and is part of no hash.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Self

from runbook.engine.gates.tasks import AffectedTask, app_of
from runbook.secrets import mask_message

Row = Mapping[str, str]

STEP_COLUMNS = ("host", "step", "consequence")
"""The columns of the table for steps on hosts, in which each row is a consequence of its own."""
_SELF_EVIDENT = frozenset({"consequence", "subject", "effect", "change", "reason", "item", "name", "path"})
"""The columns whose cells are clear without their heading."""


@dataclass(frozen=True)
class SharedConsequence:
    """The rows of a gate's table that differ only in their host."""

    text: str
    hosts: Sequence[str]


@dataclass(frozen=True)
class AppCost:
    """The `count` tasks of the app `name` that have one fate, or the containers of that name. See `AffectedTask`.

    ids: the tasks, if their app is unknown. total: all tasks of the app; None if Marathon did not report them.
    """

    name: str
    count: int
    hosts: Sequence[str]
    data: Sequence[str] = ()
    fate: str = ""
    ids: Sequence[str] = ()
    is_container: bool = False
    is_share: bool = False
    total: int | None = None


@dataclass(frozen=True)
class GateCost:
    """The cost of one gate, with secrets masked. `question` is empty if it only repeats the gate and its hosts."""

    question: str = ""
    consequences: Sequence[SharedConsequence] = ()
    apps: Sequence[AppCost] = ()

    @classmethod
    def of(cls, question: str, rows: Sequence[Row], tasks: Iterable[AffectedTask] = ()) -> Self:
        """Return the cost of a gate's table: equal rows merged across hosts, task rows and `tasks` counted by app."""
        hosts: dict[str, list[str]] = {}
        affected = list(tasks)
        for row in rows:
            if row.get("task"):
                affected.append(_parse_task_row(row))
            else:
                hosts.setdefault(_describe_row(row, "host"), []).append(row.get("host", ""))
        consequences = [SharedConsequence(text, _deduplicate_and_mask(names)) for text, names in hosts.items()]
        if rows and set(rows[0]) == set(STEP_COLUMNS) and re.fullmatch(r"\S+ on \S+(, \S+)*", question):
            question = ""
        return cls(mask_message(question), consequences, _group_by_app(affected))

    @classmethod
    def recorded(cls, gate: Mapping[str, Any]) -> Self:
        """Return the cost of a gate in a journal, or of one that waits for a second person."""
        if cost := gate.get("cost"):
            consequences = [SharedConsequence(**fields) for fields in cost["consequences"]]
            return cls(cost["question"], consequences, [AppCost(**fields) for fields in cost["apps"]])
        rows = list(gate.get("table") or ())
        if (missing := gate.get("rows", 0) - len(rows)) > 0:
            rows.append({"consequence": f"and {missing:,} more rows that were not recorded"})
        return cls.of(gate.get("question", ""), rows)

    def among(self, totals: Mapping[str, int]) -> Self:
        """Return a copy in which each app's `total` is its number of tasks in `totals`, or None."""
        return replace(self, apps=[replace(app, total=totals.get(app.name)) for app in self.apps])


def _parse_task_row(row: Row) -> AffectedTask:
    """Return the task in a row. Without a column `effect` it is no share: the table may list more tasks than end."""
    app = row.get("app") or app_of(row["task"])
    fate = _describe_row(row, "host", "app", "task", "data", "ports")
    return AffectedTask(row["task"], app, (row.get("data", ""),), row.get("host", ""), fate, is_share="effect" in row)


def _describe_row(row: Row, *left_out: str) -> str:
    """Return a table row as one masked text: `step: consequence`, or else its cells except those `left_out`."""
    if set(row) == set(STEP_COLUMNS):
        return f"{mask_message(row['step'])}: {mask_message(row['consequence'])}"
    cells = {name: mask_message(cell) for name, cell in row.items() if cell and name not in left_out}
    texts = (cell if name in _SELF_EVIDENT else f"{name} {cell}" for name, cell in cells.items())
    return "; ".join(dict.fromkeys(texts))


def _group_by_app(tasks: Iterable[AffectedTask]) -> list[AppCost]:
    """Return one `AppCost` for each app or container and fate, sorted, with secrets masked."""
    groups: dict[tuple[bool, str, str, bool], list[AffectedTask]] = {}
    for task in tasks:
        name = task.id if task.is_container else task.app
        groups.setdefault((task.is_container, name, task.fate, task.is_share and bool(task.app)), []).append(task)
    return [
        AppCost(
            mask_message(name),
            count=len({(task.host, task.id) for task in group}),  # two steps may name the same task
            hosts=_deduplicate_and_mask(task.host for task in group),
            data=_deduplicate_and_mask(place for task in group for place in task.data),
            fate=fate,
            ids=_deduplicate_and_mask(task.id for task in group if not name),
            is_container=is_container,
            is_share=is_share,
        )
        for (is_container, name, fate, is_share), group in sorted(groups.items())
    ]


def _deduplicate_and_mask(texts: Iterable[str]) -> list[str]:
    return [mask_message(text) for text in dict.fromkeys(texts) if text]
