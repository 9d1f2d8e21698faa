"""The JSON that a master serves: `/state`, `/slaves`, `/frameworks`, and the metrics that chapter 2 reads."""

import math
import os
import time

from ..common.http import Json
from ..common.releases import LATER, MESOS
from ..common.resources import Resources, show_attribute
from .registrar import Registrar
from .state import Cluster, Framework, RegisteredSlave

COUNTED = (
    *("slave_removals", "slave_removals/reason_registered", "slave_removals/reason_unhealthy"),
    *("slave_removals/reason_unregistered", "recovery_slave_removals"),
    *("tasks_failed", "tasks_lost", "dropped_messages"),
)


def state(cluster: Cluster) -> Json:
    active = [cluster.is_active(slave) for slave in cluster.slaves.values()]
    return {
        "activated_slaves": float(active.count(True)),
        "deactivated_slaves": float(active.count(False)),
        "slaves": [_show_slave(cluster, slave) for slave in cluster.slaves.values()],
        "orphan_tasks": [task.to_state() for task in cluster.orphans()],
        **frameworks(cluster),
    }


def slaves(cluster: Cluster) -> Json:
    return {
        "slaves": [
            _show_slave(cluster, slave)
            | {
                "reserved_resources_full": {},
                "used_resources_full": slave.used.to_api(),
                "offered_resources_full": cluster.offered(slave_id=slave.id).to_api(),
            }
            for slave in cluster.slaves.values()
        ]
    }


def frameworks(cluster: Cluster) -> Json:
    return {
        "frameworks": [_show_framework(cluster, framework) for framework in cluster.frameworks.values()],
        "completed_frameworks": [_show_framework(cluster, framework) for framework in cluster.completed],
        "unregistered_frameworks": list(dict.fromkeys(task.framework_id for task in cluster.orphans())),
    }


def _show_slave(cluster: Cluster, slave: RegisteredSlave) -> Json:
    total = slave.total.to_state()
    shown = {
        "id": slave.id,
        "pid": slave.pid,
        "hostname": slave.info["hostname"],
        "registered_time": slave.registered_time,
        "resources": total,
        "used_resources": slave.used.to_state(),
        "offered_resources": cluster.offered(slave_id=slave.id).to_state(),
        "reserved_resources": {},
        "unreserved_resources": total,
        "attributes": {a["name"]: show_attribute(a) for a in slave.info["attributes"]},
        "active": cluster.is_active(slave),
        "version": MESOS,
    }
    if LATER:
        shown |= {"deactivated": slave.id in cluster.deactivated, "capabilities": ["AGENT_DRAINING"]}
    if drain_state := cluster.drain_state(slave):
        shown["drain_info"] = {"state": drain_state, "config": {"mark_gone": False}}
    return shown if slave.reregistered_time is None else shown | {"reregistered_time": slave.reregistered_time}


def _show_framework(cluster: Cluster, framework: Framework) -> Json:
    info, offered = framework.info, cluster.offered(framework_id=framework.id)
    shown = {
        "id": framework.id,
        "name": info["name"],
        "user": info["user"],
        "role": info.get("role", "*"),
        "hostname": info.get("hostname", ""),
        "webui_url": info.get("webui_url", ""),
        "capabilities": [capability["type"] for capability in info.get("capabilities", [])],
        "failover_timeout": float(info.get("failover_timeout", 0)),
        "checkpoint": info.get("checkpoint", False),
        "active": framework.stream is not None or framework.unregistered_time > 0,
        "registered_time": framework.registered_time,
        "unregistered_time": framework.unregistered_time,
        "used_resources": framework.used.to_state(),
        "offered_resources": offered.to_state(),
        "resources": (framework.used + offered).to_state(),
        "tasks": [task.to_state() for task in framework.tasks.values()],
        "completed_tasks": [task.to_state() for task in framework.completed],
        "offers": [
            {
                "id": offer.id,
                "framework_id": offer.framework_id,
                "slave_id": offer.slave.id,
                "resources": offer.resources.to_state(),
            }
            for offer in cluster.offers.values()
            if offer.framework_id == framework.id
        ],
        "executors": [],
    }
    if LATER:
        shown |= {"connected": framework.stream is not None, "recovered": False, "unreachable_tasks": []}
    if "principal" in info:
        shown["principal"] = info["principal"]
    if framework.reregistered_time is not None:
        shown["reregistered_time"] = framework.reregistered_time
    return shown


def metrics(cluster: Cluster, start: float, elected: bool, registrar: Registrar | None) -> Json:
    """Return the content of `/metrics/snapshot`. `start` is the master's start time in seconds since the epoch.

    `registrar` is None unless this master has recovered the registry.
    """
    total = used = Resources.none()
    for slave in cluster.slaves.values():
        total, used = total + slave.total, used + slave.used
    states = [task.state for framework in cluster.frameworks.values() for task in framework.tasks.values()]
    connected = {
        "frameworks": [framework.stream is not None for framework in cluster.frameworks.values()],
        "slaves": [slave.connected for slave in cluster.slaves.values()],
    }
    page = os.sysconf("SC_PAGE_SIZE")
    shown: Json = {
        "master/elected": float(elected),
        "master/uptime_secs": time.time() - start,
        "master/event_queue_dispatches": 0.0,
        "master/tasks_running": float(states.count("TASK_RUNNING")),
        "master/tasks_staging": float(states.count("TASK_STAGING")),
        "registrar/queued_operations": 0.0,
        "system/load_5min": os.getloadavg()[1],
        "system/mem_free_bytes": float(os.sysconf("SC_AVPHYS_PAGES") * page),
        "system/mem_total_bytes": float(os.sysconf("SC_PHYS_PAGES") * page),
    }
    shown |= {f"master/{name}": float(cluster.counts[name]) for name in COUNTED}
    for name in ("cpus", "disk", "mem"):
        shown[f"master/{name}_percent"] = used.get(name) / total.get(name) if total.get(name) else 0.0
    for kind, flags in connected.items():
        shown |= {f"master/{kind}_{name}": float(flags.count(True)) for name in ("active", "connected")}
        shown |= {f"master/{kind}_{name}": float(flags.count(False)) for name in ("inactive", "disconnected")}
    if registrar:
        shown["registrar/registry_size_bytes"] = float(registrar.size)
        if times := sorted(registrar.store_seconds):
            shown["registrar/state_store_ms/p99"] = times[math.ceil(len(times) * 0.99) - 1] * 1000
    return shown
