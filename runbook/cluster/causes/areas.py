"""The areas of a cluster in which a trouble can lie, and which of them depend on which."""

from collections.abc import Iterable, Mapping
from enum import StrEnum

from runbook.site import HostParameters, Role


class Area(StrEnum):
    """A layer of the cluster. Each comes after those that it needs; its value is its name in messages."""

    HOST = "hosts"
    DOCKER = "Docker"
    ZOOKEEPER = "ZooKeeper"
    MASTERS = "masters"
    SLAVES = "slaves"
    MARATHON = "Marathon"
    REGISTRY = "registry"
    WEB_UI = "registry web UI"
    MYSQL = "MySQL"
    APPS = "apps"


ROLE: Mapping[Area, Role | None] = {
    Area.HOST: None,
    Area.DOCKER: "docker",
    Area.ZOOKEEPER: "zookeeper",
    Area.MASTERS: "mesos_master",
    Area.SLAVES: "mesos_slave",
    Area.MARATHON: "marathon",
    Area.REGISTRY: "registry",
    Area.WEB_UI: "registry_web",
    Area.MYSQL: "mesos_slave",
    Area.APPS: "mesos_slave",
}
"""The role of the hosts on which an area lies; None for all hosts."""

AREA: Mapping[Role, Area] = {role: area for area, role in reversed(list(ROLE.items())) if role}
"""The area of the daemon or container of each role."""

NEEDS_IN_PLACE: Mapping[Area, tuple[Area, ...]] = {
    Area.HOST: (),
    Area.DOCKER: (Area.HOST,),
    Area.ZOOKEEPER: (Area.HOST,),
    Area.MASTERS: (Area.HOST,),
    Area.SLAVES: (Area.HOST, Area.DOCKER),
    Area.MARATHON: (Area.HOST,),
    Area.REGISTRY: (Area.HOST, Area.DOCKER),
    Area.WEB_UI: (Area.HOST, Area.DOCKER, Area.REGISTRY),
    Area.MYSQL: (Area.HOST, Area.DOCKER, Area.SLAVES),
    Area.APPS: (Area.HOST, Area.DOCKER, Area.SLAVES, Area.REGISTRY, Area.MYSQL),
}
"""The areas whose trouble on one host, or with one app, disturbs an area there."""

NEEDS_AS_A_WHOLE: Mapping[Area, tuple[Area, ...]] = {
    Area.MASTERS: (Area.ZOOKEEPER,),
    Area.SLAVES: (Area.ZOOKEEPER, Area.MASTERS),
    Area.MARATHON: (Area.ZOOKEEPER, Area.MASTERS),
    Area.MYSQL: (Area.ZOOKEEPER, Area.MASTERS, Area.SLAVES, Area.MARATHON),
    Area.APPS: (Area.ZOOKEEPER, Area.MASTERS, Area.SLAVES, Area.MARATHON),
}
"""The areas that disturb an area everywhere, but only if they fail as a whole, as when a quorum is lost."""


def only_runs_tasks(host: HostParameters) -> bool:
    """Return whether a host has no service on which other hosts depend."""
    return {"mesos_slave", "docker"}.issuperset(host.roles)


def with_needs(areas: Iterable[Area]) -> list[Area]:
    """Return these areas and all that they need, the lowest first."""
    needed = {other for area in areas for other in (area, *NEEDS_IN_PLACE[area], *NEEDS_AS_A_WHOLE.get(area, ()))}
    return [area for area in Area if area in needed]
