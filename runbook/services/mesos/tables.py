"""The state of Mesos as DataFrames. Columns and their types are the same in an empty table.

Text is `string`, amounts are `float64` (CPUs; MB of memory and disk), counts are `Int64`, truth values are `boolean`,
and times are `datetime64[ns, UTC]`. Unknown values are `<NA>` or `NaT`. A column of ports contains text such as
`[8401-8599,8601-9100]`, which `PortRanges.of_mesos` parses.

The argument `state` is the state of the leader (`MesosMaster.state`), from Mesos 0.28 to 1.11. Tables are built by
column, not by row: for a thousand slaves with 20,000 tasks, this takes less time than parsing the JSON
(benchmarks/mesos_tables.py).

Source: recorded from Mesos 0.28.0; 'HTTP Endpoints' of Mesos' documentation for later versions.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import numpy as np
import pandas as pd

from runbook.services.common.typed_table import TIME, Schema, typed_table
from runbook.services.mesos.client import State
from runbook.services.mesos.resources import show
from runbook.site.ports import PortRanges

TERMINAL = frozenset(
    f"TASK_{state}"
    for state in ("FINISHED", "FAILED", "KILLED", "ERROR", "LOST", "DROPPED", "GONE", "GONE_BY_OPERATOR")
)
"""The states of tasks that have ended. Such a task stays in `tasks` until its framework acknowledges the state."""

SCALARS = ("cpus", "mem", "disk")

SLAVES: Schema = {
    "id": "string",
    "host": "string",
    "active": "boolean",
    "version": "string",
    "registered": TIME,
    "reregistered": TIME,
    "tasks": "Int64",  # that have not ended
    **{column: "float64" for name in SCALARS for column in (name, f"{name}_used", f"{name}_free")},
    "ports": "string",
    "ports_free": "string",
    "port_count": "Int64",
    "port_count_free": "Int64",
    "attributes": "string",
    "reserved": "object",  # the part of the total that is reserved, as Mesos' resources by role
}

TASKS: Schema = {
    "id": "string",
    "framework": "string",
    "framework_id": "string",
    "slave_id": "string",
    "state": "string",
    "live": "boolean",  # has not ended
}

FRAMEWORKS: Schema = {
    "id": "string",
    "name": "string",
    "status": "string",  # active, inactive, completed, unregistered
    "host": "string",
    "registered": TIME,
    "tasks": "Int64",  # that have not ended
}

RESOURCES: Schema = {
    "resource": "string",
    "unit": "string",
    "total": "float64",
    "used": "float64",
    "offered": "float64",
    "free": "float64",
    "used_share": "float64",  # 0 to 1; NaN if the total is 0
}

METRICS: Schema = {"metric": "string", "value": "float64", "meaning": "string"}

KEY_METRICS: Mapping[str, str] = {
    "master/elected": "1 on the leader, 0 on a standby",
    "master/uptime_secs": "seconds since the master started",
    "registrar/registry_size_bytes": "only on a leader that has recovered the registry",
    "registrar/state_store_ms/p99": "99 of 100 writes to the replicated log take less, in ms",
    "registrar/queued_operations": "writes to the registry that wait for the quorum of the log",
    "master/slaves_active": "slaves whose resources are offered to frameworks",
    "master/slaves_disconnected": "slaves without connection; they are removed after 75 s",
    "master/slave_removals": "slaves removed since the election; their tasks were lost",
    "master/frameworks_active": "connected frameworks, the leader of Marathon among them",
    "master/frameworks_inactive": "disconnected frameworks that may return within their failover_timeout",
    "master/tasks_running": "running tasks",
    "master/tasks_staging": "starting tasks, whose images are being pulled",
    "master/tasks_failed": "tasks that failed since the election",
    "master/tasks_lost": "tasks lost with their slave since the election",
    "master/dropped_messages": "messages that the master could not process",
    "master/event_queue_dispatches": "events that wait in the master",
    "master/cpus_percent": "share of CPUs in use, 0 to 1",
    "master/mem_percent": "share of memory in use, 0 to 1",
    "system/load_5min": "load of the master's host",
    "system/mem_free_bytes": "free memory of the master's host",
}


def slaves_table(state: State) -> pd.DataFrame:
    """Return the registered slaves with their total, used and free resources.

    Resources are used if tasks or executors hold them. Those that are only offered to a framework count as free.
    """
    slaves = state["slaves"]
    live = Counter(task["slave_id"] for _, task in listed_tasks(state) if task["state"] not in TERMINAL)
    total = [slave["resources"] for slave in slaves]
    used = [slave.get("used_resources", {}) for slave in slaves]
    ports = [PortRanges.of_mesos(resources.get("ports")) for resources in total]
    ports_used = [PortRanges.of_mesos(resources.get("ports")) for resources in used]
    ports_free = [all_ports - taken for all_ports, taken in zip(ports, ports_used, strict=True)]
    columns: dict[str, list[Any]] = {
        "id": [slave["id"] for slave in slaves],
        "host": [slave["hostname"] for slave in slaves],
        "active": [slave["active"] for slave in slaves],
        "version": [slave.get("version") for slave in slaves],
        "registered": [slave.get("registered_time") for slave in slaves],
        "reregistered": [slave.get("reregistered_time") for slave in slaves],
        "tasks": [live[slave["id"]] for slave in slaves],
        "ports": list(map(str, ports)),
        "ports_free": list(map(str, ports_free)),
        "port_count": list(map(len, ports)),
        "port_count_free": list(map(len, ports_free)),
        "attributes": [_attributes(slave.get("attributes", {})) for slave in slaves],
        "reserved": [slave.get("reserved_resources") or {} for slave in slaves],
    }
    for name in SCALARS:
        amounts = [resources.get(name, 0.0) for resources in total]
        amounts_used = [resources.get(name, 0.0) for resources in used]
        columns |= {name: amounts, f"{name}_used": amounts_used, f"{name}_free": _less(amounts, amounts_used)}
    return typed_table(SLAVES, columns)


def tasks_table(state: State) -> pd.DataFrame:
    """Return all tasks in the state of the master, including those that have ended."""
    rows = list(listed_tasks(state))
    columns: dict[str, list[Any]] = {
        name: [task[name] for _, task in rows] for name in ("id", "framework_id", "slave_id", "state")
    }
    columns["framework"] = [framework for framework, _ in rows]
    columns["live"] = [task["state"] not in TERMINAL for _, task in rows]
    return typed_table(TASKS, columns)


def frameworks_table(state: State) -> pd.DataFrame:
    """Return the frameworks with their status.

    `completed` frameworks have ended. `unregistered` frameworks have not registered again since the leader changed:
    only their ids and tasks are known.
    """
    rows = [("active" if framework.get("active") else "inactive", framework) for framework in state["frameworks"]]
    rows += [("completed", framework) for framework in state.get("completed_frameworks", ())]
    known = {framework["id"] for _, framework in rows}
    rows += [
        ("unregistered", {"id": framework_id})
        for framework_id in state.get("unregistered_frameworks", ())
        if framework_id not in known
    ]
    live = Counter(task["framework_id"] for _, task in listed_tasks(state) if task["state"] not in TERMINAL)
    return typed_table(
        FRAMEWORKS,
        {
            "id": [framework["id"] for _, framework in rows],
            "name": [framework.get("name") for _, framework in rows],
            "status": [status for status, _ in rows],
            "host": [framework.get("hostname") for _, framework in rows],
            "registered": [framework.get("registered_time") for _, framework in rows],
            "tasks": [live[framework["id"]] for _, framework in rows],
        },
    )


def resources_table(state: State) -> pd.DataFrame:
    """Return the CPUs, memory, disk and ports of all active slaves: total, used, offered and free.

    Offered resources are included in the free ones: a framework holds them only until it accepts or declines the offer.
    """
    slaves = [slave for slave in state["slaves"] if slave["active"]]

    def amount(resources: str, name: str) -> float:
        amounts = (slave.get(resources, {}).get(name) for slave in slaves)
        if name == "ports":
            return float(sum(len(PortRanges.of_mesos(ports)) for ports in amounts))
        return round(sum(number or 0.0 for number in amounts), 3)

    units = {"cpus": "CPUs", "mem": "MB", "disk": "MB", "ports": "ports"}
    total = [amount("resources", name) for name in units]
    used = [amount("used_resources", name) for name in units]
    return typed_table(
        RESOURCES,
        {
            "resource": list(units),
            "unit": list(units.values()),
            "total": total,
            "used": used,
            "offered": [amount("offered_resources", name) for name in units],
            "free": _less(total, used),
            "used_share": [part / whole if whole else np.nan for whole, part in zip(total, used, strict=True)],
        },
    )


def metrics_table(metrics: Mapping[str, float]) -> pd.DataFrame:
    """Return the metrics in `KEY_METRICS` with value and meaning. The value is NaN if the master does not report it."""
    values = [metrics.get(name, np.nan) for name in KEY_METRICS]
    return typed_table(METRICS, {"metric": list(KEY_METRICS), "value": values, "meaning": list(KEY_METRICS.values())})


def _less(total: Sequence[float], used: Sequence[float]) -> list[float]:
    """Return `total` minus `used` for each pair, rounded to three decimals like the amounts of Mesos.

    Without rounding, 2 - 0.1 - 0.1 would not be 1.8 in floating point.
    """
    return [round(whole - part, 3) for whole, part in zip(total, used, strict=True)]


def listed_tasks(state: State) -> Iterator[tuple[str | None, Mapping[str, Any]]]:
    """Yield the name of the framework and the task, for every task. The name is None for orphan tasks."""
    for framework in (*state["frameworks"], *state.get("completed_frameworks", ())):
        # from 1.2 on the tasks of a lost slave are listed separately
        for tasks in ("tasks", "unreachable_tasks", "completed_tasks"):
            for task in framework.get(tasks, ()):
                yield framework.get("name"), task
    for task in state.get("orphan_tasks", ()):
        yield None, task


def _attributes(attributes: Mapping[str, Any]) -> str:
    texts = {name: show(value) if isinstance(value, float) else value for name, value in attributes.items()}
    return ";".join(f"{name}:{value}" for name, value in sorted(texts.items()))
