"""Read the slaves of a site as a `ClusterCapacity`, and tabulate where a task fits."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeAlias

from runbook.errors import ServiceError
from runbook.services.common.typed_table import Schema, typed_table
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.model import AnyApp, MarathonTask
from runbook.services.marathon.normal_form import host_ports as host_ports
from runbook.services.marathon.tables import Task
from runbook.services.mesos.client import masters_of
from runbook.services.mesos.host_names import host_names
from runbook.services.mesos.model import SCALARS, ClusterState
from runbook.site import Site
from runbook.site.ports import PortRanges
from runbook.views.frames import pd

Slaves: TypeAlias = "ClusterCapacity | pd.DataFrame"
"""The slaves. Released functions also accept Mesos' `slaves_table`."""


def slaves_of(site: Site) -> ClusterCapacity:
    """Ask Mesos, and Marathon if its role matters, and return the slaves. Raises ServiceError if Mesos is silent."""
    with masters_of(site) as masters:
        capacity = ClusterCapacity(masters.cluster().slaves)
    if not site.having("marathon"):
        return capacity
    with Marathon.of(site) as marathon:
        return capacity.seen_by(marathon)


def registered_hostname(site: Site, host: str) -> str:
    """Return the hostname by which a constraint must name the slave on `host`.

    It is empty if the slave is not registered, or if Mesos does not answer.
    """
    if not site.having("mesos_master"):
        return ""
    try:
        with masters_of(site) as masters:
            state = masters.cluster()
    except ServiceError:
        return ""
    names = host_names(site, state)
    slaves = sorted(state.slaves, key=lambda slave: not slave.active)  # an earlier registration may be listed
    return next((slave.hostname for slave in slaves if names.get(slave.hostname) == host), "")


def as_capacity(slaves: Slaves) -> ClusterCapacity:
    """Return the slaves as a `ClusterCapacity`, converting the rows of a `slaves_table`."""
    if isinstance(slaves, ClusterCapacity):
        return slaves
    entries = []
    for row in slaves.to_dict("records"):
        used = {name: row[name] - row[f"{name}_free"] for name in SCALARS}
        ports = PortRanges.of_mesos(row["ports"]) - PortRanges.of_mesos(row["ports_free"])
        entries.append(
            {
                "id": row["id"],
                "hostname": row["host"],
                "active": row["active"],
                "resources": {name: row[name] for name in (*SCALARS, "ports")},
                "used_resources": used | {"ports": str(ports)},
                "reserved_resources": row.get("reserved"),
                "attributes": dict(text.split(":", 1) for text in (row["attributes"] or "").split(";") if ":" in text),
            }
        )
    return ClusterCapacity(ClusterState.of({"slaves": entries}).slaves)


FIT: Schema = {
    "host": "string",
    "fits": "boolean",  # <NA>: unknown
    **{f"{name}_free": "float64" for name in SCALARS},
    "ports_free": "Int64",
    "lacks": "string",
    "unknown": "string",  # requirements that cannot be checked from Mesos' state
}


def fit_table(app: AnyApp, slaves: Slaves, tasks: Iterable[Task] = ()) -> pd.DataFrame:
    """Return for each slave whether one more task of an app fits beside its current `tasks`, and what is missing."""
    rows = [
        {
            "host": fit.slave.hostname,
            "fits": fit.fits,
            **{f"{name}_free": fit.slave.free.amount(name) for name in (*SCALARS, "ports")},
            "lacks": "; ".join(map(str, fit.lacks)),
            "unknown": "; ".join(fit.doubts),
        }
        for fit in as_capacity(slaves).place(app, map(MarathonTask.of, tasks)).slaves
    ]
    return typed_table(FIT, {column: [row[column] for row in rows] for column in FIT})
