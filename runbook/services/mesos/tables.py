"""The state of Mesos as DataFrames. Columns and their types are the same in an empty table.

Text is `string`, amounts are `float64` (CPUs; MB of memory and disk), counts are `Int64`, truth values are `boolean`,
and times are `datetime64[ns, UTC]`. Unknown values are `<NA>` or `NaT`. A column of ports contains text such as
`[8401-8599,8601-9100]`, which `PortRanges.of_mesos` parses.

The argument `state` is the state of the leader, from `MesosMaster.cluster` or `MesosMaster.state`. The tables are for
display: decide on the types of `model`. They are built by column, which is faster (benchmarks/mesos_tables.py).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec
lazy import numpy as np
lazy import pandas as pd

from runbook.services.common.typed_table import Schema, typed_table
from runbook.services.mesos.client import State
from runbook.services.mesos.model import SCALARS, ClusterState, FrameworkRecord, MesosAmounts, SlaveRecord
from runbook.site.resources import scalar
from runbook.views.cells import TIME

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


def slaves_table(state: ClusterState | State) -> pd.DataFrame:
    """Return the registered slaves with their total, used and free resources."""
    cluster = ClusterState.of(state)
    slaves, live = cluster.slaves, Counter(task.slave_id for task in cluster.live_tasks)
    free = [slave.free for slave in slaves]
    columns: dict[str, list[Any]] = {
        "id": [slave.id for slave in slaves],
        "host": [slave.hostname for slave in slaves],
        "active": [slave.active for slave in slaves],
        "version": [slave.version for slave in slaves],
        "registered": [slave.registered_time for slave in slaves],
        "reregistered": [slave.reregistered_time for slave in slaves],
        "tasks": [live[slave.id] for slave in slaves],
        "ports": [str(slave.resources.ports) for slave in slaves],
        "ports_free": [str(amounts.ports) for amounts in free],
        "port_count": [len(slave.resources.ports) for slave in slaves],
        "port_count_free": [len(amounts.ports) for amounts in free],
        "attributes": list(map(attributes_text, slaves)),
        "reserved": [msgspec.to_builtins(slave.reserved_resources, enc_hook=str) for slave in slaves],
    }
    for name in SCALARS:
        columns[name] = [slave.resources.amount(name) for slave in slaves]
        columns[f"{name}_used"] = [slave.used_resources.amount(name) for slave in slaves]
        columns[f"{name}_free"] = [amounts.amount(name) for amounts in free]
    return typed_table(SLAVES, columns)


def frameworks_table(state: ClusterState | State) -> pd.DataFrame:
    """Return the frameworks with their status.

    `completed` frameworks have ended. `unregistered` frameworks have not registered again since the leader changed:
    only their ids and tasks are known.
    """
    cluster = ClusterState.of(state)
    rows = [("active" if framework.active else "inactive", framework) for framework in cluster.frameworks]
    rows += [("completed", framework) for framework in cluster.completed_frameworks]
    known = {framework.id for _, framework in rows}
    rows += [("unregistered", FrameworkRecord(key)) for key in cluster.unregistered_frameworks if key not in known]
    live = Counter(task.framework_id for task in cluster.live_tasks)
    return typed_table(
        FRAMEWORKS,
        {
            "id": [framework.id for _, framework in rows],
            "name": [None if status == "unregistered" else framework.name for status, framework in rows],
            "status": [status for status, _ in rows],
            "host": [framework.hostname for _, framework in rows],
            "registered": [framework.registered_time for _, framework in rows],
            "tasks": [live[framework.id] for _, framework in rows],
        },
    )


def resources_table(state: ClusterState | State) -> pd.DataFrame:
    """Return the CPUs, memory, disk and ports of all active slaves: total, used, offered and free.

    Offered resources are included in the free ones: a framework holds them only until it accepts or declines the offer.
    """
    slaves = [slave for slave in ClusterState.of(state).slaves if slave.active]
    units = {"cpus": "CPUs", "mem": "MB", "disk": "MB", "ports": "ports"}

    def sums(parts: Sequence[MesosAmounts]) -> list[float]:
        return [scalar(sum(part.amount(name) for part in parts)) for name in units]

    total, used = sums([slave.resources for slave in slaves]), sums([slave.used_resources for slave in slaves])
    return typed_table(
        RESOURCES,
        {
            "resource": list(units),
            "unit": list(units.values()),
            "total": total,
            "used": used,
            "offered": sums([slave.offered_resources for slave in slaves]),
            "free": sums([slave.free for slave in slaves]),
            "used_share": [part / whole if whole else np.nan for whole, part in zip(total, used, strict=True)],
        },
    )


def metrics_table(metrics: Mapping[str, float]) -> pd.DataFrame:
    """Return the metrics in `KEY_METRICS` with value and meaning. The value is NaN if the master does not report it."""
    values = [metrics.get(name, np.nan) for name in KEY_METRICS]
    return typed_table(METRICS, {"metric": list(KEY_METRICS), "value": values, "meaning": list(KEY_METRICS.values())})


def attributes_text(slave: SlaveRecord) -> str:
    """Return the attributes of a slave as in its flag: `level:3;rack:r1`."""
    return ";".join(f"{name}:{value}" for name, value in sorted(slave.attribute_texts.items()))
