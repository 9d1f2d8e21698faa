"""Whether the tasks of planned deployments fit on the slaves.

This is a forecast: Marathon chooses the slaves itself, and other frameworks take resources too.

Source: Marathon's 'Application Deployments' (`minimumHealthCapacity`).
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import cached_property
from typing import Any

import pandas as pd

from runbook.errors import ServiceError
from runbook.services.marathon.apps import App
from runbook.services.marathon.fit import fit_rows, free_after, host_ports
from runbook.services.marathon.tables import Task, is_instance
from runbook.site.ports import PortRanges
from runbook.wording import first

FITS = "fits"
DOES_NOT_FIT = "DOES NOT FIT"

Slave = dict[Any, Any]
"""A row of Mesos' `slaves_table`."""


class Room:
    """The free resources of the slaves. Each deployment takes its share, so that a later one finds what is left.

    `slaves` returns Mesos' `slaves_table`. It is called once, when it is first needed.
    """

    def __init__(self, slaves: Callable[[], pd.DataFrame]) -> None:
        self._ask = slaves

    def take(self, desired: App, current: App | None = None, *, restarts: bool = True) -> str:
        """Place the tasks that a deployment starts. Return `FITS`, `DOES_NOT_FIT` with what is missing, or a doubt.

        `current` is the app with its tasks, if it exists. `restarts`: they are replaced.
        """
        if self._slaves is None:
            return "unknown whether it fits: Mesos does not answer"
        instances = int(desired.get("instances", 1))
        tasks = [task for task in (current or {}).get("tasks") or () if is_instance(task)]
        if current is not None and restarts and tasks:
            capacity = (desired.get("upgradeStrategy") or {}).get("minimumHealthCapacity", 1)
            overlaps = math.ceil(capacity * instances) >= len(tasks)  # no old task may end before a new one runs
            rows = fit_rows(desired, self._slaves)
            if overlaps and all(row["fits"] is False for row in rows):
                return f"{DOES_NOT_FIT}: no room for a new task beside the old ones ({_lacks(rows)})"
            for task in tasks:
                self._release(current, task)
            tasks = []
        return self._place(desired, instances, tasks)

    @cached_property
    def _slaves(self) -> list[Slave] | None:
        try:
            return self._ask().to_dict("records")
        except ServiceError:
            return None

    def _place(self, app: App, instances: int, tasks: list[Task]) -> str:
        slaves, doubt = self._slaves or [], ""
        while len(tasks) < instances:
            rows = fit_rows(app, slaves, tasks)
            places = [(slave, row) for slave, row in zip(slaves, rows, strict=True) if row["fits"] is not False]
            if not places:
                return f"{DOES_NOT_FIT}: room for {len(tasks)} of {instances} instances ({_lacks(rows)})"
            slave, row = max(places, key=lambda place: place[0]["mem_free"])
            doubt = doubt or row["unknown"]
            _occupy(slave, app)
            tasks.append({"slaveId": slave["id"], "host": slave["host"]})
        return f"unknown whether it fits: {doubt}" if doubt else FITS

    def _release(self, app: App, task: Task) -> None:
        for slave in (slave for slave in self._slaves or () if slave["host"] == task["host"]):
            slave.update(free_after(slave, app, -1))
            slave["ports_free"] = str(PortRanges.of_mesos(slave["ports_free"]) | PortRanges.of(task.get("ports") or ()))


def _occupy(slave: Slave, app: App) -> None:
    slave.update(free_after(slave, app, 1))
    free = PortRanges.of_mesos(slave["ports_free"])
    for port in sorted(host_ports(app), reverse=True):  # fixed ports first; 0 is any port
        free -= PortRanges.of([port or next(iter(free))])
    slave["ports_free"] = str(free)


def _lacks(rows: Sequence[dict[str, Any]]) -> str:
    return first([f"{row['host']}: {row['lacks']}" for row in rows], 3) or "no slave is registered"
