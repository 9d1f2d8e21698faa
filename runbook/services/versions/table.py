"""The supported versions, and the combinations that must not meet. docs/reference/versions.md prints this table."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from runbook.services.common.versions import version_numbers


class Component(StrEnum):
    """A program whose version matters."""

    ZOOKEEPER = "ZooKeeper"
    MESOS = "Mesos"
    MARATHON = "Marathon"
    DOCKER = "Docker"
    REGISTRY = "registry"
    MYSQL = "MySQL"
    MARIADB = "MariaDB"


class Proof(StrEnum):
    """What the support of a version rests on."""

    RUN = "ran for real"
    RECORDED = "recordings"
    READ = "source read"


@dataclass(frozen=True)
class Refusal:
    """Why a version, a combination or a change of version is refused, and what to do instead.

    `keeps_hint`: as in `CheckOutcome`.
    """

    cause: str
    hint: str
    keeps_hint: bool = False


@dataclass(frozen=True)
class VersionRange:
    """The versions from `first` to `last`. `last` includes all versions that begin with it; () stands for no limit."""

    first: tuple[int, ...] = ()
    last: tuple[int, ...] = ()

    def __contains__(self, version: str) -> bool:
        numbers = version_numbers(version)
        return bool(numbers) and self.first <= numbers and numbers[: len(self.last)] <= self.last

    def __str__(self) -> str:
        first, last = dotted(self.first), dotted(self.last)
        if first and last:
            return first if first == last else f"{first} to {last}"
        return f"{first} or later" if first else f"{last} or earlier"


def dotted(numbers: tuple[int, ...]) -> str:
    """Return the text of a version: `1.4` for (1, 4)."""
    return ".".join(map(str, numbers))


@dataclass(frozen=True)
class Support:
    """Versions of a component that are supported. `basis` describes what exactly was run or read."""

    component: Component
    span: VersionRange
    proof: Proof
    basis: str


_TOGETHER = "in the 2016 guide's stack"
_LATER = "in [a later stack](limits.md#a-later-stack)"

SUPPORTED = (
    Support(Component.ZOOKEEPER, VersionRange((3, 4), (3, 4)), Proof.RUN, f"3.4.6 {_TOGETHER}"),
    Support(Component.ZOOKEEPER, VersionRange((3, 5), (3, 7)), Proof.READ, ""),
    Support(Component.ZOOKEEPER, VersionRange((3, 8), (3, 8)), Proof.RUN, "3.8.0 in the lab"),
    Support(Component.ZOOKEEPER, VersionRange((3, 9), (3, 9)), Proof.READ, ""),
    Support(Component.MESOS, VersionRange((0, 28), (0, 28)), Proof.RUN, f"0.28.0 {_TOGETHER}"),
    Support(Component.MESOS, VersionRange((1, 0), (1, 0)), Proof.RUN, "1.0.4 in [an upgrade](limits.md#an-upgrade)"),
    Support(Component.MESOS, VersionRange((1, 1), (1, 10)), Proof.READ, "Mesosphere's and Apache's packages"),
    Support(Component.MESOS, VersionRange((1, 11), (1, 11)), Proof.RUN, f"1.11.0 {_LATER}, in Apache's packaging"),
    Support(Component.MARATHON, VersionRange((1, 1), (1, 1)), Proof.RUN, f"1.1.1 {_TOGETHER}"),
    Support(Component.MARATHON, VersionRange((1, 3), (1, 7)), Proof.READ, ""),
    Support(Component.MARATHON, VersionRange((1, 8), (1, 8)), Proof.RUN, f"1.8.222 {_LATER}"),
    Support(Component.MARATHON, VersionRange((1, 9), (1, 11)), Proof.READ, ""),
    Support(Component.DOCKER, VersionRange((1, 11), (1, 11)), Proof.RUN, f"1.11.1 {_TOGETHER}"),
    Support(Component.DOCKER, VersionRange((1, 12), (19,)), Proof.READ, ""),
    Support(Component.DOCKER, VersionRange((20,), (20,)), Proof.RUN, "20.10.24 in the lab"),
    Support(Component.DOCKER, VersionRange((23,), (29,)), Proof.READ, ""),
    Support(
        Component.REGISTRY, VersionRange((2, 3), (2, 3)), Proof.RUN, f"2.3.0 {_TOGETHER}; it has no garbage collection"
    ),
    Support(Component.REGISTRY, VersionRange((2, 4), (2, 7)), Proof.READ, ""),
    Support(Component.REGISTRY, VersionRange((2, 8), (2, 8)), Proof.RUN, "2.8.2 in the lab"),
    Support(Component.REGISTRY, VersionRange((3,), (3,)), Proof.RUN, f"3.0.0 {_LATER}"),
    Support(Component.MYSQL, VersionRange((5, 7), (5, 7)), Proof.RUN, f"5.7.20 {_TOGETHER}"),
    Support(Component.MYSQL, VersionRange((8, 0), (8, 3)), Proof.READ, "the official image"),
    Support(
        Component.MYSQL,
        VersionRange((8, 4), (9,)),
        Proof.RUN,
        f"8.4.2 {_LATER}; of 9.6.0 only the server, with the client, checks and diagnosis",
    ),
    Support(Component.MARIADB, VersionRange((10, 11), (10, 11)), Proof.RUN, "in the lab, in place of MySQL"),
)


@dataclass(frozen=True)
class Conflict:
    """Versions of two components that must not meet."""

    component: Component
    span: VersionRange
    other: Component
    other_span: VersionRange
    cause: str
    hint: str
    source: str


def _define_mesos_conflict(marathon: VersionRange, newest_refused: tuple[int, ...], needed: str) -> Conflict:
    """Return the conflict of the versions `marathon` with Mesos up to `newest_refused`."""
    return Conflict(
        Component.MARATHON,
        marathon,
        Component.MESOS,
        VersionRange(last=newest_refused),
        cause=f"it needs Mesos {needed} or later",
        hint="upgrade Mesos first, or choose an earlier marathon.version",
        source="Marathon, changelog.md and LibMesos.scala",
    )


CONFLICTS = (
    Conflict(
        Component.DOCKER,
        VersionRange((26,)),
        Component.MESOS,
        VersionRange(last=(1, 11)),
        cause="a slave with the containerizer docker starts no Docker task, because images lack ContainerConfig",
        hint="set docker.version to 25 or earlier",
        source="Mesos, src/docker/docker.cpp; Docker, docs/deprecated.md",
    ),
    _define_mesos_conflict(VersionRange((1, 3), (1, 3)), (0, 28), "1.0"),
    _define_mesos_conflict(VersionRange((1, 4), (1, 6)), (1, 0), "1.1"),
    _define_mesos_conflict(VersionRange((1, 7)), (1, 4), "1.5"),
)

CGROUP_V2 = Refusal(
    "the host has only cgroup v2, on which no slave of Apache Mesos starts",
    "boot it with systemd.unified_cgroup_hierarchy=0; if your slave runs on v2, set mesos.slave.allow_cgroup_v2",
)
"""Source: Mesos 0.28.0 and 1.11.0, src/linux/systemd.cpp and src/docker/docker.cpp."""

_CLUSTERD = re.compile(r"1\.11\.0-0\.\d+\.\d+")


def unsupported(component: Component, version: str) -> Refusal | None:
    """Return why a version is not supported, or None if it is. A text without a version is refused."""
    spans = [support.span for support in SUPPORTED if support.component is component]
    hint = f"use {component} {', '.join(map(str, spans))} (docs/reference/versions.md)"
    if not version_numbers(version):
        return Refusal(f"{version!r} is not a version of {component}", hint)
    if component is Component.MESOS and _CLUSTERD.match(version):
        return Refusal(f"{version} is a release of Clusterd, a fork of Mesos that is not supported", hint)
    if not any(version in span for span in spans):
        return Refusal(f"{component} {version} is not supported", hint)
    return None


def is_only_read(component: Component, version: str) -> bool:
    """Return whether the support of a version rests on its source alone."""
    proofs = [support.proof for support in SUPPORTED if support.component is component and version in support.span]
    return proofs == [Proof.READ]


def conflict(component: Component, version: str, others: Mapping[Component, str]) -> Refusal | None:
    """Return why a version must not meet the versions of `others`, or None if it may."""
    for rule in CONFLICTS:
        other = others.get(rule.other, "")
        if rule.component is component and version in rule.span and other in rule.other_span:
            return Refusal(f"{component} {version} does not work with {rule.other} {other}: {rule.cause}", rule.hint)
    return None


_REPOSITORIES = {"mysql": Component.MYSQL, "mariadb": Component.MARIADB, "registry": Component.REGISTRY}


def of_image(tag: str) -> tuple[Component, str] | None:
    """Return the component and the version in the name of an image such as `mysql:5.7.13`.

    Return None unless the repository has the name of an official image, and the tag begins with a minor version.
    """
    name, version = tag.rpartition("/")[2].partition(":")[0], version_of_tag(tag)
    return (_REPOSITORIES[name], version) if version and name in _REPOSITORIES else None


def version_of_tag(tag: str) -> str:
    """Return the version with which the tag of an image begins; empty if there is none."""
    version = re.match(r"\d+(\.\d+){1,2}", tag.rpartition("/")[2].partition(":")[2])
    return version[0] if version else ""
