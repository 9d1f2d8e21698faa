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

from runbook.services.common.host_data import Storage, data_volumes, host_data
from runbook.services.marathon.apps import App
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.fit import fit_table, free_after, host_ports, seen_by
from runbook.services.marathon.tables import Task, is_instance
from runbook.services.mesos.checks import Registrations
from runbook.services.mesos.client import State
from runbook.services.mesos.maintenance import is_connected
from runbook.services.mesos.tables import slaves_table, tasks_table
from runbook.site import Site
from runbook.site.ports import PortRanges


class Effect(StrEnum):
    """What draining does to a task."""

    MOVES = "moves"  # it ends after its replacement is healthy
    RESTARTS = "restarts"  # it ends before its replacement starts
    STOPS = "stops"  # no replacement is expected until the slave returns


_SYMBOLS = {Effect.MOVES: "✓", Effect.RESTARTS: "⚠", Effect.STOPS: "✗"}


@dataclass(frozen=True)
class TaskMove:
    """The prediction for one task on `host`.

    `to`: a slave with room for it. `reason`: why it is interrupted. `data`: what it writes outside its sandbox.
    `leaves_data`: its successor can start on another host, where that data is missing.
    """

    host: str
    app: str
    task: str
    effect: Effect
    to: str = ""
    reason: str = ""
    data: tuple[str, ...] = ()
    leaves_data: bool = False

    @property
    def fate_of_data(self) -> str:
        """What becomes of the data, in a few words; empty for a stateless task."""
        if not self.leaves_data:
            return ", ".join(self.data)
        start = "restarts" if self.effect is Effect.RESTARTS else "may restart"
        return f"{', '.join(self.data)}: it {start} on another host WITHOUT this data"


def moves_table(moves: Iterable[TaskMove]) -> pd.DataFrame:
    """Return a row for each task."""
    rows = [
        (
            move.host,
            move.app,
            move.task,
            f"{_SYMBOLS[move.effect]} {move.effect}",
            move.to,
            move.reason,
            move.fate_of_data,
        )
        for move in moves
    ]
    return pd.DataFrame(rows, columns=["host", "app", "task", "effect", "to", "reason", "data"])


def consequences_table(moves: Iterable[TaskMove]) -> pd.DataFrame:
    """Return the table for a gate. It leaves out the slave with room, which is only a guess."""
    return moves_table(moves).drop(columns="to")


def data_at_stake(moves: Iterable[TaskMove]) -> list[str]:
    """Return a clause for each app that keeps data outside its sandbox, for the question at a gate."""
    return sorted({f"{move.app} keeps data in {move.fate_of_data}" for move in moves if move.data})


class DrainForecast:
    """A model of the slaves and their tasks, from which `drain` removes one slave after the other.

    `marathon` is asked for its role and version, if the placement depends on them.
    """

    def __init__(
        self, registrations: Registrations, apps: Iterable[App], tasks: Iterable[Task], marathon: Marathon | None = None
    ) -> None:
        assert registrations.state is not None
        self._ids = {host: entry["id"] for host, entry in registrations.entries.items()}
        self._names = {slave: host for host, slave in self._ids.items()}
        slaves = slaves_table(registrations.state).sort_values("host").set_index("id", drop=False)
        self._slaves = slaves if marathon is None else seen_by(marathon, slaves)
        self.apps = {app["id"]: app for app in apps}
        """The apps of Marathon, by id."""
        known = (task for task in tasks if is_instance(task) and task["appId"] in self.apps)
        self._tasks = {task["id"]: task for task in sorted(known, key=lambda task: task["id"])}
        in_mesos = tasks_table(registrations.state)
        self._foreign = in_mesos[in_mesos["live"] & ~in_mesos["id"].isin(list(self._tasks))].sort_values("id")
        self._definitions = _definitions(registrations.state)
        self._silent = {entry["id"] for entry in registrations.entries.values() if not is_connected(entry)}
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
            return cls(registrations, marathon.apps(), marathon.tasks(), marathon)

    def slave_id(self, host: str) -> str | None:
        """Return the id of a host's slave; None if the leader does not list it, so that its tasks are unknown."""
        return self._ids.get(host)

    def count(self, app: str, host: str) -> int:
        """Return the number of an app's tasks on a host's slave."""
        return sum(task["appId"] == app and task["slaveId"] == self._ids.get(host) for task in self._tasks.values())

    def lose(self, host: str) -> list[TaskMove]:
        """Return the prediction for a slave that fails, like `drain`: no task gets a replacement before it ends."""
        if host in self._ids:
            self._silent.add(self._ids[host])
        return self.drain(host)

    def drain(self, host: str, instances: Mapping[str, int] | None = None) -> list[TaskMove]:
        """Return the prediction for each task of a host's slave, and move the tasks in the model.

        `instances`: the original sizes of apps that an interrupted drain scaled up. Surplus tasks need no replacement.
        """
        if host not in self._ids:
            return []
        self._drained.add(self._ids[host])
        moves = []
        for name in sorted({task["appId"] for task in self._tasks.values() if task["slaveId"] == self._ids[host]}):
            app = self.apps[name]
            moves += self._drain_app(host, app, (instances or {}).get(name, app["instances"]))
        for task in self._foreign[self._foreign["slave_id"] == self._ids[host]].fillna("").to_dict("records"):
            reason = "it belongs to no app of Marathon: its framework decides whether to start it again"
            data = host_data(self._definitions.get(task["id"], {}))
            moves.append(TaskMove(host, task["framework"], task["id"], Effect.STOPS, "", reason, data, bool(data)))
        return moves

    def _drain_app(self, host: str, app: App, instances: int) -> list[TaskMove]:
        tasks = [task for task in self._tasks.values() if task["appId"] == app["id"]]
        here = [task for task in tasks if task["slaveId"] == self._ids[host]]
        data, leaves_data = host_data(app), self._leaves_data(app, host)
        is_silent = self._ids[host] in self._silent
        surplus = 0 if data or is_silent else max(0, len(tasks) - instances)
        moves = [TaskMove(host, app["id"], task["id"], Effect.MOVES, "replaced already") for task in here[:surplus]]
        obstacle = "it is lost with its slave" if is_silent else next(_obstacles(app), "")
        for task in here[surplus:]:
            effect, reason = Effect.MOVES, ""
            slave, lacks = self._room(app, tasks)
            if slave is None or obstacle:
                effect, reason = Effect.RESTARTS, obstacle or lacks
                slave, lacks = self._room(app, [other for other in tasks if other not in here])
            del self._tasks[task["id"]]
            if slave is None:
                moves.append(TaskMove(host, app["id"], task["id"], Effect.STOPS, "", lacks, data, leaves_data))
                continue
            self._occupy(slave, app)
            successor = {**task, "id": f"successor of {task['id']}", "slaveId": slave}
            self._tasks[successor["id"]] = successor
            tasks.append(successor)
            moves.append(TaskMove(host, app["id"], task["id"], effect, self._name(slave), reason, data, leaves_data))
        for task in here[:surplus]:
            del self._tasks[task["id"]]
        return moves

    def _leaves_data(self, app: App, host: str) -> bool:
        """Whether an app has data on its host, and nothing but a lack of room keeps it from starting on another."""
        storages = {volume.storage for volume in data_volumes(app)} - {Storage.EXTERNAL}
        if not storages or Storage.PERSISTENT in storages:
            return False
        constrained: App = {"cpus": 0, "mem": 0, "ports": [], "constraints": app.get("constraints")}
        others = self._slaves.drop(self._ids[host]).assign(active=True)
        return bool(fit_table(constrained, others)["fits"].fillna(True).any())

    def _room(self, app: App, tasks: Sequence[Task]) -> tuple[str | None, str]:
        """Return the id of a slave with room for one more task beside `tasks`; or None, and what the slaves lack."""
        if any(volume.storage is Storage.PERSISTENT for volume in data_volumes(app)):
            return None, "its persistent volume is on this slave"
        table = fit_table(app, self._slaves, tasks).set_index(self._slaves.index).drop(list(self._drained))
        if fitting := list(table.index[table["fits"].fillna(False)]):
            return min(fitting, key=[task["slaveId"] for task in tasks].count), ""
        lacks = [f"{self._name(str(slave))}: {row['lacks'] or row['unknown']}" for slave, row in table[:3].iterrows()]
        return None, "; ".join(lacks) or "there is no other slave"

    def _occupy(self, slave: str, app: App) -> None:
        for column, amount in free_after(self._slaves.loc[slave].to_dict(), app, 1).items():
            self._slaves.at[slave, column] = amount
        ports = host_ports(app)
        free = PortRanges.of_mesos(str(self._slaves.at[slave, "ports_free"])) - PortRanges.of(filter(None, ports))
        self._slaves.at[slave, "ports_free"] = str(free - PortRanges.of(islice(free, ports.count(0))))

    def _name(self, slave: str) -> str:
        return self._names.get(slave) or str(self._slaves.at[slave, "host"])


def _definitions(state: State) -> dict[str, Task]:
    """Return the tasks in the state of the leader, by id."""
    lists = [state.get("orphan_tasks", ()), *(framework.get("tasks", ()) for framework in state["frameworks"])]
    return {task["id"]: task for tasks in lists for task in tasks}


def _obstacles(app: App) -> Iterator[str]:
    """Yield the reasons why an app must not run an additional task, even if there is room."""
    if data := host_data(app):
        yield f"it writes to {', '.join(data)}, so it gets no additional task"
    if (app.get("upgradeStrategy") or {}).get("maximumOverCapacity") == 0:
        yield "its upgradeStrategy allows no additional task (maximumOverCapacity is 0)"
