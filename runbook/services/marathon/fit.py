"""Which slave has room for one more task of an app, and what the others lack.

Marathon 1.1 only reports that a task waits, not why. Sources: 'Constraints' and 'Ports' of Marathon's documentation;
`ResourceMatcher.scala`, `Constraints.scala` and `InfoResource.scala` of 1.1.1 and 1.3.0.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import pandas as pd

from runbook.errors import ServiceError
from runbook.services.common.typed_table import Schema, typed_table
from runbook.services.marathon.apps import App, docker_of, minor_version, port_mappings_of, without_ended
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.tables import Task
from runbook.services.mesos.checks import masters_of
from runbook.services.mesos.host_names import host_names
from runbook.services.mesos.tables import SCALARS, slaves_table
from runbook.site import Site
from runbook.site.ports import PortRanges
from runbook.wording import plural

_NO_TEXT = re.compile(r"-?[0-9]+(?:\.[0-9]+)?|\[.*\]")
"""The values of attributes that Mesos stores as a number or as ranges."""


def slaves_of(site: Site) -> pd.DataFrame:
    """Return the slaves of a site, for `fit_table`. Raises ServiceError if Mesos does not answer."""
    with masters_of(site) as masters:
        slaves = slaves_table(masters.state())
    if not site.having("marathon"):
        return slaves
    with Marathon.of(site) as marathon:
        return seen_by(marathon, slaves)


def registered_hostname(site: Site, host: str) -> str:
    """Return the hostname by which a constraint must name the slave on `host`.

    It is empty if the slave is not registered, or if Mesos does not answer.
    """
    if not site.having("mesos_master"):
        return ""
    try:
        with masters_of(site) as masters:
            state = masters.state()
    except ServiceError:
        return ""
    names = host_names(site, state)
    slaves = sorted(state["slaves"], key=lambda slave: not slave["active"])  # an earlier registration may be listed
    return next((slave["hostname"] for slave in slaves if names.get(slave["hostname"]) == host), "")


def seen_by(marathon: Marathon, slaves: pd.DataFrame) -> pd.DataFrame:
    """Return Mesos' `slaves_table` with the role and the version of Marathon, on which `fit_table` depends.

    Marathon is asked only if a slave has reserved resources, or an attribute that is no text. If it does not answer,
    the table is returned as it is, and `fit_table` reports reserved resources as unknown.
    """
    values = (value for text in slaves["attributes"] for value in _pairs(text).values())
    if not (any(slaves["reserved"]) or any(map(_NO_TEXT.fullmatch, values))):
        return slaves
    try:
        info = marathon.info()
    except ServiceError:
        return slaves
    role = (info.get("marathon_config") or {}).get("mesos_role") or "*"
    return slaves.assign(marathon_role=role, marathon_version=str(info["version"]))


FIT: Schema = {
    "host": "string",
    "fits": "boolean",  # <NA>: unknown
    **{f"{name}_free": "float64" for name in SCALARS},
    "ports_free": "Int64",
    "lacks": "string",
    "unknown": "string",  # requirements that cannot be checked from Mesos' state
}


def fit_table(app: App, slaves: pd.DataFrame, tasks: Iterable[Task] = ()) -> pd.DataFrame:
    """Return for each slave whether one more task of an app fits, and what is missing.

    `slaves` is Mesos' `slaves_table`, best passed through `seen_by`. `tasks` are the current tasks of the app, needed
    to evaluate its constraints.
    """
    rows = fit_rows(app, slaves.to_dict("records"), tasks)
    return typed_table(FIT, {column: [row[column] for row in rows] for column in FIT})


def fit_rows(app: App, records: Sequence[Mapping[Any, Any]], tasks: Iterable[Task] = ()) -> list[dict[str, Any]]:
    """Return the rows of `fit_table` for the rows of `slaves_table`."""
    needed, needed_ports, gpus = resources_of(app), host_ports(app), float(app.get("gpus") or 0)
    attributes = {slave["id"]: _attributes(slave) for slave in records}
    occupied = [attributes.get(task.get("slaveId"), _of_host(task["host"])) for task in without_ended(tasks)]
    rows = []
    for slave in records:
        free_ports = PortRanges.of_mesos(slave["ports_free"])
        lacks = [] if slave["active"] else ["it is not active"]
        lacks += [
            f"{name}: {amount:g} needed, {slave[f'{name}_free']:g} of {slave[name]:g} free"
            for name, amount in needed.items()
            if amount > slave[f"{name}_free"]
        ]
        lacks += _missing_ports(needed_ports, free_ports, PortRanges.of_mesos(slave["ports"]))
        unknown = [f"gpus: {gpus:g} needed, number of free ones unknown"] if gpus else []
        if not lacks and (slave.get("reserved") or app.get("acceptedResourceRoles")):
            certain, possible = _shares(app, slave)
            lacks += possible.lacks(needed, needed_ports, slave)
            if not lacks and (certain.lacks(needed, needed_ports, slave) or not certain.has_surely(needed, slave)):
                unknown.append(f"roles: unknown how much is free outside {certain.withheld}")
        for constraint in app.get("constraints") or []:
            text = f"constraint {' '.join(constraint)}"
            if problem := _undecidable(constraint, attributes[slave["id"]]):
                unknown.append(f"{text}: {problem}")
            elif violation := _violation(constraint, attributes[slave["id"]], occupied):
                lacks.append(f"{text}: {_misread(constraint[0], slave) or violation}")
        rows.append(
            {
                "host": slave["host"],
                "fits": False if lacks else None if unknown else True,
                **{f"{name}_free": slave[f"{name}_free"] for name in SCALARS},
                "ports_free": len(free_ports),
                "lacks": "; ".join(lacks),
                "unknown": "; ".join(unknown),
            }
        )
    return rows


def resources_of(app: App) -> dict[str, float]:
    """Return the CPUs, and the memory and disk in MB, that one task needs."""
    defaults = {"cpus": 1.0, "mem": 128.0, "disk": 0.0}
    return {name: default if app.get(name) is None else float(app[name]) for name, default in defaults.items()}


def free_after(slave: Mapping[Any, Any], app: App, started: int) -> dict[str, float]:
    """Return the columns `…_free` of a slave after `started` more tasks of an app; a negative number ends tasks.

    Mesos counts resources with three decimal places. Without that, 0.3 - 0.1 - 0.1 leaves less than 0.1.
    """
    needed = resources_of(app)
    return {f"{name}_free": round(slave[f"{name}_free"] - started * needed[name], 3) for name in needed}


@dataclass(frozen=True)
class _Share:
    """The part of a slave that belongs to the roles of an app. `others`: the resources of each other role."""

    others: Mapping[str, Mapping[str, Any]]

    @property
    def withheld(self) -> str:
        """The rest of the slave, in words."""
        names = (f"reserved for {role}" if role != "*" else "unreserved" for role in sorted(self.others))
        return f"the resources that are {' or '.join(names)}"

    def _of_others(self, name: str) -> float:
        return float(sum(resources.get(name, 0.0) for resources in self.others.values()))

    def lacks(self, needed: Mapping[str, float], ports: Collection[int], slave: Mapping[Any, Any]) -> list[str]:
        """Return what the share lacks, even if all current tasks use the resources of other roles."""
        amounts = {name: round(slave[name] - self._of_others(name), 3) for name in needed}
        missing = [f"{name} {needed[name]:g} of {amounts[name]:g}" for name in needed if needed[name] > amounts[name]]
        free = PortRanges.of_mesos(slave["ports_free"])
        for resources in self.others.values():
            free -= PortRanges.of_mesos(resources.get("ports"))
        missing += ["ports"] if _missing_ports(ports, free, free) else []
        return [f"roles: it needs {', '.join(missing)}, and cannot use {self.withheld}"] if missing else []

    def has_surely(self, needed: Mapping[str, float], slave: Mapping[Any, Any]) -> bool:
        """Return whether the amounts are free, even if all current tasks use this share.

        The state of Mesos does not show from which role a task has its resources.
        """
        free = {name: max(0.0, round(slave[f"{name}_free"] - self._of_others(name), 3)) for name in needed}
        return all(amount <= free[name] for name, amount in needed.items())


def _shares(app: App, slave: Mapping[Any, Any]) -> tuple[_Share, _Share]:
    """Return the share of a slave that an app can use for certain, and the one that it possibly can.

    Mesos offers Marathon unreserved resources and those of its role (from 1.9 on: of the app's role), of which the app
    takes its `acceptedResourceRoles`. The shares differ if the role is unknown.
    """
    by_role = dict(slave.get("reserved") or {})
    ports = PortRanges.of_mesos(slave["ports"])
    for resources in by_role.values():
        ports -= PortRanges.of_mesos(resources.get("ports"))
    unreserved = {name: slave[name] - sum(part.get(name, 0.0) for part in by_role.values()) for name in SCALARS}
    by_role["*"] = {**unreserved, "ports": str(ports)}
    role = app.get("role") or slave.get("marathon_role")
    accepted = set(app.get("acceptedResourceRoles") or by_role)

    def share(offered: Collection[str]) -> _Share:
        return _Share({name: part for name, part in by_role.items() if name not in offered or name not in accepted})

    certain = share(("*", role or "*"))
    return certain, certain if role else share(by_role)


def host_ports(app: App) -> list[int]:
    """Return the ports that a task needs on its slave, one for each port mapping or definition; 0 means any port."""
    mappings = port_mappings_of(app)
    if mappings is not None and (docker_of(app).get("network") == "BRIDGE" or app.get("networks")):
        ports = [mapping.get("hostPort", 0) for mapping in mappings]
        return [int(port) for port in ports if port is not None]
    if app.get("portDefinitions") is not None:
        ports = [int(definition.get("port", 0)) for definition in app["portDefinitions"]]
    else:
        ports = [int(port) for port in app.get("ports", [0])]
    return ports if app.get("requirePorts") else [0] * len(ports)


def _missing_ports(needed: Collection[int], free: PortRanges, offered: PortRanges) -> list[str]:
    fixed = [port for port in needed if port]
    missing = [
        f"port {port}: {'in use' if port in offered else f'not among its ports {offered}'}"
        for port in fixed
        if port not in free
    ]
    any_port = len(needed) - len(fixed)
    left = len(free - PortRanges.of(fixed))
    return [*missing, f"ports: {any_port} needed, {left} free"] if any_port > left else missing


def _attributes(slave: Mapping[Any, Any]) -> dict[str, str]:
    """Return the attributes of a slave as Marathon reads them."""
    pairs = _pairs(slave["attributes"])
    return {name: "" if _misread(name, slave) else value for name, value in pairs.items()} | _of_host(slave["host"])


def _pairs(attributes: object) -> dict[str, str]:
    pairs = (text.partition(":") for text in str(attributes or "").split(";") if text)
    return {name: value for name, _, value in pairs}


def _misread(name: str, slave: Mapping[Any, Any]) -> str | None:
    """Return how Marathon misreads an attribute of a slave, or None. Up to 1.1 it reads only values that are texts."""
    version, value = slave.get("marathon_version"), _pairs(slave["attributes"]).get(name, "")
    if version and minor_version(version) < (1, 2) and _NO_TEXT.fullmatch(value):
        return f"Marathon {version} reads {name}:{value} as empty, because the value is no text"
    return None


def _of_host(host: str) -> dict[str, str]:
    return {"hostname": host, "@hostname": host}


_OPERATORS = ("UNIQUE", "CLUSTER", "IS", "LIKE", "UNLIKE", "MAX_PER", "GROUP_BY")


def _undecidable(constraint: list[str], attributes: Mapping[str, str]) -> str | None:
    """Return why a constraint cannot be evaluated from Mesos' state, or None.

    Fault domains (`@zone`, `@region`) are not attributes, and Mesos' state contains them only from 1.5 on.
    """
    name, operator, value = [*constraint, ""][:3]
    if name.startswith("@") and name not in attributes:
        return f"{name} is unknown"
    if operator not in _OPERATORS:
        return f"the operator {operator} is unknown"
    try:
        re.compile(value if "LIKE" in operator else "")
    except re.error as error:
        return f"the pattern is invalid: {error}"
    return None


def _violation(constraint: list[str], attributes: Mapping[str, str], occupied: list[dict[str, str]]) -> str | None:
    """Return why one more task on a slave with these attributes would violate a constraint, or None if it would not.

    `occupied`: for each current task, the attributes of its slave.
    """
    name, operator, value = [*constraint, ""][:3]
    here = attributes.get(name)
    if here is None:
        return None if operator == "UNLIKE" else f"it has no {name}"
    groups = Counter(task.get(name) for task in occupied)
    match operator:
        case "UNIQUE" if here in groups:
            return f"a task is on {here} already"
        case "CLUSTER" if value and value != here:
            return f"its {name} is {here}"
        case "CLUSTER" if set(groups) - {here}:
            return f"the tasks are on {', '.join(map(str, groups))}"
        case "IS" if _rounded(value) != _rounded(here):
            return f"its {name} is {here}"
        case "LIKE" if not re.fullmatch(value, here):
            return f"its {name} is {here}"
        case "UNLIKE" if re.fullmatch(value, here):
            return f"its {name} is {here}"
        case "MAX_PER" if value.isdigit() and groups[here] >= int(value):
            return f"{here} has {plural(groups[here], 'task')} already"
        case "GROUP_BY" if here in groups:
            if len(groups) < (int(value) if value.isdigit() else 0):
                return f"only {len(groups)} of {value} groups have tasks, and {here} is one of them"
            if groups[here] > min(groups.values()):
                return f"{here} has {plural(groups[here], 'task')}, another group {min(groups.values())}"
    return None


def _rounded(value: str) -> str:
    """Return a number rounded to three decimal places, as Marathon compares it, and any other text unchanged."""
    return f"{round(float(value), 3):g}" if re.fullmatch(r"[0-9]+(?:\.[0-9]+)?", value) else value
