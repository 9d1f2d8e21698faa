"""Which changes of a version are allowed, and the route across components.

A *line* is a major and a minor version, such as 1.4. A *hop* is one change of the version of one component.

Sources: Mesos, docs/upgrades.md, versioning.md and downgrades.md; Marathon, Migration.scala at the last tag of each
line, and docs/docs/upgrade/index.md; ZooKeeper, zookeeperReconfig.md and zookeeperAdmin.md; Docker, docs/deprecated.md;
the registry, manifest/ (OCI from 2.7); MySQL's manual, 'Upgrade Paths' and 'Downgrading'.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from runbook.errors import StepFailed
from runbook.services.common.versions import version_numbers
from runbook.services.versions.table import (
    Component,
    Refusal,
    VersionRange,
    dotted,
    of_image,
    unsupported,
    version_of_tag,
)

GUIDE = "docs/how-to/upgrade.md"

ORDER = (Component.ZOOKEEPER, Component.MESOS, Component.MARATHON, Component.DOCKER)
"""The order in which components are upgraded, which is that of their chapters."""

STATIONS: Mapping[Component, Mapping[tuple[int, int], str]] = {
    Component.MESOS: {
        (0, 28): "releases before 1.0 work only with their neighbours",
        (1, 0): "masters from 1.1 on do not support slaves of 0.x",
    },
    Component.MARATHON: {
        (1, 4): "1.5 and later read only the state of 1.4 or later",
        (1, 6): "1.8 and later read only the state of 1.6 or later",
    },
    Component.MYSQL: {
        (5, 7): "8.0 reads only the data of 5.7",
        (8, 0): "8.4 reads only the data of 8.0 or later",
        (8, 4): "9.x reads only the data of 8.4 or later",
    },
}
"""The lines that an upgrade must not skip, each with the reason."""

_MAY_SKIP = {(Component.MARATHON, (1, 6), (1, 7))}
"""Exceptions from STATIONS: the component, the line that is skipped, and the line that is reached."""

_NOTES = (
    (Component.MESOS, (1, 0), "a master exits on registry_strict, and executors lose the slave's environment"),
    (Component.MESOS, (1, 0), "a persistent volume that is destroyed loses its files"),
    (Component.MESOS, (1, 3), "the ACLs shutdown_frameworks, set_quotas and remove_quotas are gone"),
    (Component.MESOS, (1, 5), "executors send TASK_STARTING"),
    (Component.MESOS, (1, 9), "a framework cannot change its principal: turn authentication on beforehand"),
    (Component.REGISTRY, (3, 0), "stored manifests of schema 1 cannot be read"),
)

STORAGE_DRIVERS = {
    "aufs": VersionRange(last=(23,)),
    "overlay": VersionRange(last=(23,)),
    "devicemapper": VersionRange(last=(20,)),
    "overlay2": VersionRange((1, 12)),
}
"""The versions of Docker that go on using the data of a storage driver."""

_ONLY_IF_SET = {"aufs": VersionRange((23,), (23,)), "overlay": VersionRange((23,), (23,))}
"""The versions that exit on the data of a driver unless it is configured (moby 23.0.0, graphdriver/driver.go)."""
_NEEDS_D_TYPE = VersionRange((23,))
"""The versions that refuse overlay and overlay2 on XFS with ftype=0, the default of CentOS 7.2 (moby/moby#43472)."""
_REPORTS_D_TYPE = VersionRange((1, 13))


def line(version: str) -> tuple[int, ...]:
    """Return the major and the minor number of a version."""
    return version_numbers(version)[:2]


def is_older(version: str, other: str) -> bool:
    """Return whether `version` is older than `other`, by the numbers that both have. Releases are not compared."""
    numbers, others = version_numbers(version), version_numbers(other)
    return numbers[: len(others)] < others[: len(numbers)]


@dataclass(frozen=True)
class Hop:
    """A change of the version of a component."""

    component: Component
    current: str
    desired: str

    def __str__(self) -> str:
        return f"{self.component} {self.current} -> {self.desired}"

    @property
    def refusal(self) -> Refusal | None:
        """Why the runbook does not make this hop; None if it does."""
        for version in (self.current, self.desired):
            if not version_numbers(version):
                cause = f"{self}: {version!r} is not a version, so the change cannot be judged"
                return Refusal(cause, f"make this change by hand ({GUIDE})")
        if is_older(self.desired, self.current):
            return self._refuse_downgrade()
        if skipped := self.skipped:
            cause = f"{self} skips {dotted(skipped[0])}: {STATIONS[self.component][skipped[0]]}"
            route = ", then ".join(map(str, self.legs))
            return Refusal(cause, f"take one hop at a time: {route} ({GUIDE})")
        if procedure := self.procedure:
            cause = f"{self} needs a procedure that the runbook does not have: {procedure}"
            return Refusal(cause, f"make this hop by hand ({GUIDE}), or return to {self.current} in the parameters")
        return None

    @property
    def skipped(self) -> list[tuple[int, int]]:
        """The compulsory lines between the two versions."""
        first, last = line(self.current), line(self.desired)
        stations = STATIONS.get(self.component, {})
        return [stop for stop in stations if first < stop < last and (self.component, stop, last) not in _MAY_SKIP]

    @property
    def legs(self) -> list[Hop]:
        """The hops that lead to the desired version without skipping a compulsory line."""
        stops = [self.current, *map(dotted, self.skipped), self.desired]
        return [Hop(self.component, stops[index], stops[index + 1]) for index in range(len(stops) - 1)]

    @property
    def procedure(self) -> str:
        """What an upgrade needs beyond a restart of one host at a time; empty if nothing."""
        first, last = line(self.current), line(self.desired)
        match self.component:
            case Component.MESOS if first < last <= (0, 28):
                return "the steps of 'Upgrading Mesos' for each release"
            case Component.MARATHON if first < last:
                return "a backup of its state, and a migration during which the other instances are stopped"
            case Component.ZOOKEEPER if first < (3, 5) <= last:
                return "a snapshot on every member, and new settings before the first restart"
            case Component.MYSQL | Component.MARIADB if first < last:
                return "a backup and a check of the tables, because the conversion of the data cannot be undone"
        return ""

    @property
    def notes(self) -> list[str]:
        """What changes for the operator with this hop."""
        first, last = line(self.current), line(self.desired)
        notes = [
            f"from {dotted(since)} on, {note}"
            for component, since, note in _NOTES
            if component is self.component and first < since <= last
        ]
        if first < last and Hop(self.component, self.desired, self.current).refusal:
            notes.append("the runbook cannot undo it")
        return notes

    def _refuse_downgrade(self) -> Refusal | None:
        """Return the refusal of this downgrade if the older version may not read the newer data; else None."""
        newer, older = line(self.current), line(self.desired)
        match self.component:
            case Component.MESOS if older < newer:
                reason = "an older master exits if the replicated log records a newer feature"
            case Component.ZOOKEEPER if older < newer:
                reason = "an older member may not read the newer transaction logs"
            case Component.MARATHON:
                reason = "an older instance refuses the newer state in ZooKeeper, or overwrites its version"
            case Component.REGISTRY if older < (2, 7) <= newer:
                reason = "a registry before 2.7 does not know the OCI manifests that may be stored"
            case Component.MYSQL | Component.MARIADB:
                reason = "an older server may not start on the newer data"
            case _:
                return None
        hint = f"set the version in the parameters to {self.current}; to go back, restore a backup ({GUIDE})"
        return Refusal(f"{self} is a downgrade over newer data: {reason}", hint)


def lost_storage(hop: Hop, driver: str, *, is_set: bool = False, d_type: str = "") -> Refusal | None:
    """Return why a hop of Docker would hide the images and containers of a storage driver; None if it would not.

    An empty `driver` is unknown: it may be any. `is_set`: the settings of the next start name that driver. `d_type`:
    the value of `Supports d_type` in `docker info`.
    """
    lost = [name for name, span in STORAGE_DRIVERS.items() if hop.current in span and hop.desired not in span]
    unchosen = [name for name, span in _ONLY_IF_SET.items() if hop.desired in span and hop.current not in span]
    if (lost or unchosen) and not driver:
        cause = (
            f"{hop} drops the storage driver {', '.join(lost + unchosen)}, and Docker does not report which one it uses"
        )
        return Refusal(cause, "start Docker, then repeat this command")
    if driver in lost:
        cause = f"{hop} drops the storage driver {driver}, which hides all images and containers"
        return Refusal(cause, f"drain the host, and change the storage driver by hand first ({GUIDE})")
    if driver.startswith("overlay") and hop.desired in _NEEDS_D_TYPE and hop.current not in _NEEDS_D_TYPE:
        cause = f"{hop}: the new version does not start with {driver} on a file system without d_type"
        if d_type == "false":
            hint = f"drain the host, and move Docker's root directory to ext4, or to XFS with ftype=1 ({GUIDE})"
            return Refusal(f"{cause}, such as that of this host", hint)
        if hop.current not in _REPORTS_D_TYPE:
            return Refusal(f"{cause}, and this Docker does not report it", "upgrade to 20.10 first")
    if driver in unchosen and not is_set:
        cause = f"{hop}: the new version does not start on the storage driver {driver} unless that is configured"
        return Refusal(cause, f'set "storage-driver": "{driver}" in /etc/docker/daemon.json, then repeat this command')
    return None


def registry_notes(current: str, desired: str) -> list[str]:
    """Return the notes on replacing the registry's image `current`, which is empty for a new container, by `desired`.

    Raises StepFailed if `desired` is not supported, or if the change is, or may be, a downgrade over newer data.
    """
    if current == desired:
        return []
    old_version, new_version = (version_of_tag(tag) for tag in (current, desired))
    refuse(unsupported(Component.REGISTRY, new_version) if of_image(desired) else None)
    if (
        current
        and not (old_version and new_version)
        and not (line(new_version) >= (2, 7) or () < line(old_version) < (2, 7))
    ):
        cause = f"cannot tell whether {desired} reads the data of {current}: a tag has no version"
        raise StepFailed(cause, "tag the image with its version, such as 2.8.2, or remove the old container by hand")
    if not (old_version and new_version):
        return []
    hop = Hop(Component.REGISTRY, old_version, new_version)
    refuse(hop.refusal)
    return hop.notes


def require_hop(component: Component, current: str, desired: str) -> None:
    """Raise StepFailed unless `desired` is supported and may replace `current`, which is empty for a new host."""
    refuse(unsupported(component, desired))
    if current:
        refuse(Hop(component, current, desired).refusal)


def refuse(refusal: Refusal | None) -> None:
    """Raise StepFailed with the cause and the hint of `refusal`, if there is one."""
    if refusal is not None:
        raise StepFailed(refusal.cause, refusal.hint)


_HOW = {Component.MESOS: "chapter 2, then 3, then 4", Component.MARATHON: "chapter 4", Component.DOCKER: "chapter 5"}


def route(hops: Mapping[Component, Hop]) -> Iterator[str]:
    """Yield the legs of these hops in the order in which to take them, each with the way to take it."""
    for component in (component for component in ORDER if component in hops):
        for leg in hops[component].legs:
            yield f"{leg} ({'by hand' if leg.refusal else _HOW.get(component, 'chapter 1')})"
