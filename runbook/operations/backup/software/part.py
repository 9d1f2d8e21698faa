"""The part of a backup with packages, ZooKeeper and images. A rollout installs it: see `runbook.site.software`."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping
from typing import Any, TypeVar

import msgspec

from runbook.errors import BackupError
from runbook.operations.backup.part import Part
from runbook.operations.backup.software import inventory
from runbook.operations.backup.software.archives import save_image, save_zookeeper, zookeeper_file
from runbook.operations.backup.software.coverage import lacking
from runbook.operations.backup.software.harvest import PART, Harvest, entry_name
from runbook.operations.backup.software.inventory import JAVA, HostSoftware, InstalledPackage, UsedImage
from runbook.operations.backup.software.packages import save_packages
from runbook.site.software import CONTENTS, SavedFile, SavedImageArchive, SavedPackage, SoftwareContents
from runbook.store import BackupWriter
from runbook.wording import first, plural

T = TypeVar("T", bound=Hashable)


class ClusterSoftware:
    """The software of all hosts: the names of the hosts that have each thing, the most common thing first."""

    def __init__(self, hosts: Mapping[str, HostSoftware]) -> None:
        self.hosts = hosts
        builds = self._holders(lambda software: sorted(software.packages))
        most_common = {package.file: package for package in reversed(builds)}
        self.packages = {package: names for package, names in builds.items() if most_common[package.file] == package}
        self.other_builds = {package: names for package, names in builds.items() if package not in self.packages}
        self.images: dict[UsedImage, list[str]] = self._holders(lambda software: sorted(software.images))
        self.zookeeper = next(iter(self._holders(lambda software: filter(None, [software.zookeeper])).items()), None)

    def _holders(self, things: Callable[[HostSoftware], Iterable[T]]) -> dict[T, list[str]]:
        holders: dict[T, list[str]] = {}
        for name, software in self.hosts.items():
            for thing in things(software):
                holders.setdefault(thing, []).append(name)
        return dict(sorted(holders.items(), key=lambda item: -len(item[1])))

    def needed_by(self, package: InstalledPackage) -> tuple[str, ...]:
        """Return the files of the dependencies of a role's package, except those that other roles install."""
        needs = self.hosts[self.packages[package][0]].needs
        of_roles = needs.keys() - {JAVA}
        return tuple(other.file for other in needs.get(package.name, ()) if other.name not in of_roles)

    @property
    def java(self) -> tuple[str, ...]:
        """The files of the most common Java and its dependencies."""
        javas = self._holders(lambda software: filter(None, [software.needs.get(JAVA)]))
        return tuple(package.file for package in next(iter(javas), ()))

    def require_complete(self) -> None:
        """Raise BackupError if a host could not be examined."""
        if failures := [f"{name}: {software.failure}" for name, software in self.hosts.items() if software.failure]:
            raise BackupError(f"could not determine the software of {first(failures, 3)}", "repair it, and run again")

    def __str__(self) -> str:
        zookeeper = ["ZooKeeper"] if self.zookeeper else []
        return ", ".join([plural(len(self.packages), "package"), *zookeeper, plural(len(self.images), "image")])


class SoftwarePart(Part):
    """Each package, ZooKeeper and each image in use, once, from a host that has it."""

    name = PART

    def preview(self) -> str:
        cluster = ClusterSoftware(inventory.ask(self.hosts))
        cluster.require_complete()
        return str(cluster)

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        """Save the software. If a host does not answer, that of the others is saved before the error is raised."""
        cluster, harvest = ClusterSoftware(inventory.ask(self.hosts)), Harvest(writer)
        save_packages(harvest, self.hosts, cluster.packages)
        if cluster.zookeeper:
            version, (host, *_) = cluster.zookeeper
            save_zookeeper(harvest, self.hosts, host, version)
        for image, (host, *_) in cluster.images.items():
            save_image(harvest, self.hosts, host, image)
        contents = _contents(cluster, writer)
        writer.add_json(entry_name(CONTENTS), msgspec.to_builtins(contents))
        cluster.require_complete()
        writer.uncovered += _uncovered(cluster, writer)
        rebuilt = [f"{package.name}-{package.version}" for package in contents.packages if package.rebuilt]
        note = f"; rebuilt from installed files: {first(rebuilt, 5)}" if rebuilt else ""
        return {"text": f"{cluster}{note}", "rebuilt": rebuilt}


def _contents(cluster: ClusterSoftware, writer: BackupWriter) -> SoftwareContents:
    def saved(file: str) -> tuple[str, str]:
        return file, writer.entries[entry_name(file)].sha256

    def saved_package(package: InstalledPackage) -> SavedPackage:
        rebuilt = writer.entries[entry_name(package.file)].facts["rebuilt"]
        return SavedPackage(*saved(package.file), package.name, package.version, rebuilt, cluster.needed_by(package))

    return SoftwareContents(
        packages=tuple(map(saved_package, cluster.packages)),
        java=cluster.java,
        zookeeper=SavedFile(*saved(zookeeper_file(cluster.zookeeper[0]))) if cluster.zookeeper else None,
        images=tuple(SavedImageArchive(*saved(image.file), image.tag, image.id) for image in cluster.images),
    )


def _uncovered(cluster: ClusterSoftware, writer: BackupWriter) -> list[str]:
    hosts = {f"another build of {package}": names for package, names in cluster.other_builds.items()}
    for name, software in cluster.hosts.items():
        for text in lacking(software, writer.entries):
            hosts.setdefault(text, []).append(name)
    return [f"{first(names, 3)}: {text}" for text, names in hosts.items()]
