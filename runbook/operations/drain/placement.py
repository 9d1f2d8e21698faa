"""Predict what becomes of the tasks of a slave that is drained.

The prediction places one task after the other where it fits (`fit_table`). Marathon uses the first offer that fits, so
it may choose a different slave than predicted.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import islice

import pandas as pd

from runbook.services.marathon.apps import App, volumes_of
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.diagnose import fit_table, host_ports
from runbook.services.marathon.tables import Task, is_instance
from runbook.services.mesos.checks import Registrations
from runbook.services.mesos.tables import SCALARS, slaves_table, tasks_table
from runbook.site import Site
from runbook.site.ports import PortRanges


class Effect(StrEnum):
    """What draining does to a task."""

    MOVES = "✓ moves"  # it ends after its replacement is healthy
    RESTARTS = "⚠ restarts"  # it ends before its replacement starts
    STOPS = "✗ stops"  # no replacement is expected until the slave returns


@dataclass(frozen=True)
class TaskMove:
    """The prediction for one task on `host`. `to`: a slave with room for it. `reason`: why it is interrupted."""

    host: str
    app: str
    task: str
    effect: Effect
    to: str = ""
    reason: str = ""


def moves_table(moves: Iterable[TaskMove]) -> pd.DataFrame:
    """Return a row for each task."""
    rows = [(move.host, move.app, move.task, move.effect.value, move.to, move.reason) for move in moves]
    return pd.DataFrame(rows, columns=["host", "app", "task", "effect", "to", "reason"])


class DrainForecast:
    """A model of the slaves and their tasks, from which `drain` removes one slave after the other."""

    def __init__(self, registrations: Registrations, apps: Iterable[App], tasks: Iterable[Task]) -> None:
        assert registrations.state is not None
        self._ids = {host: entry["id"] for host, entry in registrations.entries.items()}
        self._names = {slave: host for host, slave in self._ids.items()}
        self._slaves = slaves_table(registrations.state).sort_values("host").set_index("id", drop=False)
        self._apps = {app["id"]: app for app in apps}
        self._tasks = {task["id"]: task for task in tasks if is_instance(task) and task["appId"] in self._apps}
        in_mesos = tasks_table(registrations.state)
        self._foreign = in_mesos[in_mesos["live"] & ~in_mesos["id"].isin(list(self._tasks))]
        self._drained: set[str] = set()

    @classmethod
    def ask(cls, site: Site) -> DrainForecast:
        """Ask the leaders of Mesos and Marathon. Raises ServiceError."""
        registrations = Registrations.ask(site)
        if registrations.problem is not None:
            raise registrations.problem
        if not site.having("marathon"):
            return cls(registrations, (), ())
        with Marathon.of(site) as marathon:
            return cls(registrations, marathon.apps(), marathon.tasks())

    def drain(self, host: str, instances: Mapping[str, int] | None = None) -> list[TaskMove]:
        """Return the prediction for each task of a host's slave, and move the tasks in the model.

        `instances`: the original sizes of apps that an interrupted drain scaled up. Surplus tasks need no replacement.
        """
        if host not in self._ids:
            return []
        self._drained.add(self._ids[host])
        moves = []
        for name in sorted({task["appId"] for task in self._tasks.values() if task["slaveId"] == self._ids[host]}):
            app = self._apps[name]
            moves += self._drain_app(host, app, (instances or {}).get(name, app["instances"]))
        for task in self._foreign[self._foreign["slave_id"] == self._ids[host]].fillna("").to_dict("records"):
            reason = "it belongs to no app of Marathon: its framework decides whether to start it again"
            moves.append(TaskMove(host, task["framework"], task["id"], Effect.STOPS, reason=reason))
        return moves

    def _drain_app(self, host: str, app: App, instances: int) -> list[TaskMove]:
        tasks = [task for task in self._tasks.values() if task["appId"] == app["id"]]
        here = [task for task in tasks if task["slaveId"] == self._ids[host]]
        surplus = max(0, len(tasks) - instances)
        moves = [TaskMove(host, app["id"], task["id"], Effect.MOVES, "replaced already") for task in here[:surplus]]
        obstacle = next(_obstacles(app), "")
        for task in here[surplus:]:
            effect, reason = Effect.MOVES, ""
            slave, lacks = self._room(app, tasks)
            if slave is None or obstacle:
                effect, reason = Effect.RESTARTS, obstacle or lacks
                slave, lacks = self._room(app, [other for other in tasks if other not in here])
            if slave is None:
                del self._tasks[task["id"]]
                moves.append(TaskMove(host, app["id"], task["id"], Effect.STOPS, reason=lacks))
                continue
            self._occupy(slave, app)
            self._tasks[task["id"]] = {**task, "slaveId": slave}
            tasks.append(self._tasks[task["id"]])
            moves.append(TaskMove(host, app["id"], task["id"], effect, self._name(slave), reason))
        return moves

    def _room(self, app: App, tasks: Sequence[Task]) -> tuple[str | None, str]:
        """Return the id of a slave with room for one more task beside `tasks`; or None, and what the slaves lack."""
        if any("persistent" in volume for volume in volumes_of(app)):
            return None, "its persistent volume is on this slave"
        table = fit_table(app, self._slaves, tasks).set_index(self._slaves.index).drop(list(self._drained))
        if fitting := list(table.index[table["fits"].fillna(False)]):
            return min(fitting, key=[task["slaveId"] for task in tasks].count), ""
        lacks = [f"{self._name(str(slave))}: {row['lacks'] or row['unknown']}" for slave, row in table[:3].iterrows()]
        return None, "; ".join(lacks) or "there is no other slave"

    def _occupy(self, slave: str, app: App) -> None:
        for name in SCALARS:
            self._slaves.loc[[slave], f"{name}_free"] -= app.get(name, 0)
        ports = host_ports(app)
        free = PortRanges.of_mesos(str(self._slaves.at[slave, "ports_free"])) - PortRanges.of(filter(None, ports))
        self._slaves.at[slave, "ports_free"] = str(free - PortRanges.of(islice(free, ports.count(0))))

    def _name(self, slave: str) -> str:
        return self._names.get(slave) or str(self._slaves.at[slave, "host"])


def _obstacles(app: App) -> Iterator[str]:
    """Yield the reasons why an app must not run an additional task, even if there is room."""
    for volume in volumes_of(app):
        if volume.get("mode") == "RW" and str(volume.get("hostPath", "")).startswith("/"):
            yield f"it writes to {volume['hostPath']} on its host, and the data does not move"
    if (app.get("upgradeStrategy") or {}).get("maximumOverCapacity") == 0:
        yield "its upgradeStrategy allows no additional task (maximumOverCapacity is 0)"
