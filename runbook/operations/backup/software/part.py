"""The part of a backup with packages, ZooKeeper and images. A rollout installs it: see `runbook.site.software`."""

from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from functools import partial
from typing import Any

import msgspec

from runbook._util.wording import first, plural
from runbook.errors import BackupError
from runbook.operations.backup.exclusions import advise_excluding, describe_excluded, is_excluded
from runbook.operations.backup.part import Part
from runbook.operations.backup.software import inventory
from runbook.operations.backup.software.archives import save_image, save_installed, save_zookeeper, zookeeper_file
from runbook.operations.backup.software.harvest import PART, Harvest, entry_name
from runbook.operations.backup.software.inventory import JAVA, HostSoftware, PackageInUse, UsedImage, name_exclusion
from runbook.operations.backup.software.packages import save_packages
from runbook.secrets import mask
from runbook.site import ROLES, Site
from runbook.site.software import CONTENTS, SavedFile, SavedImageArchive, SavedPackage, SoftwareContents
from runbook.store import BackupWriter

_ZOOKEEPER_ITEM, _JAVA_ITEM = "ZooKeeper", "Java"


class ClusterSoftware:
    """The software of all hosts: the names of the hosts that have each thing, the most common thing first."""

    def __init__(self, hosts: Mapping[str, HostSoftware]) -> None:
        self.hosts = hosts
        builds = self._group_hosts_by(lambda software: sorted(software.packages))
        most_common = {package.file: package for package in reversed(builds)}
        self.packages = {package: names for package, names in builds.items() if most_common[package.file] == package}
        self.other_builds = {package: names for package, names in builds.items() if package not in self.packages}
        self.images: dict[UsedImage, list[str]] = self._group_hosts_by(lambda software: sorted(software.images))
        self.zookeepers = self._group_hosts_by(lambda software: filter(None, [software.zookeeper]))
        self.zookeeper = next(iter(self.zookeepers.items()), None)
        self.installed = self._group_hosts_by(lambda software: sorted(software.installed))

    def _group_hosts_by[T: Hashable](self, things: Callable[[HostSoftware], Iterable[T]]) -> dict[T, list[str]]:
        """Return the names of the hosts by each thing that `things` lists for them, the most common thing first."""
        holders: dict[T, list[str]] = {}
        for name, software in self.hosts.items():
            for thing in things(software):
                holders.setdefault(thing, []).append(name)
        return dict(sorted(holders.items(), key=lambda item: -len(item[1])))

    def needed_by(self, package: PackageInUse) -> tuple[str, ...]:
        """Return the files of the dependencies of a role's package, except those that other roles install."""
        needs = self.hosts[self.packages[package][0]].needs
        of_roles = needs.keys() - {JAVA}
        return tuple(other.file for other in needs.get(package.name, ()) if other.name not in of_roles)

    @property
    def java(self) -> tuple[str, ...]:
        """The files of the most common Java and its dependencies."""
        javas = self._group_hosts_by(lambda software: filter(None, [software.needs.get(JAVA)]))
        return tuple(package.file for package in next(iter(javas), ()))

    @property
    def unread(self) -> dict[str, str]:
        """The reason for each host that could not be examined completely, by its item."""
        return {f"host {name}": mask(software.failure) for name, software in self.hosts.items() if software.failure}

    @property
    def items(self) -> set[str]:
        """The names of all things and hosts, for the summary."""
        items = {f"host {name}" for name in self.hosts}
        items.update(package.item for package in self.packages)
        items.update(image.item for image in self.images)
        items.update(files.item for files in self.installed)
        if self.zookeeper:
            items.add(_ZOOKEEPER_ITEM)
        if self.java:
            items.add(_JAVA_ITEM)
        return items

    @property
    def unsavable(self) -> dict[str, str]:
        """The reason for each item that some host has in a form that no backup saves."""
        return {
            item: f"{name}: {reason}; install a package of it, {advise_excluding(name_exclusion(item))}"
            for name, software in self.hosts.items()
            for item, reason in software.unsavable.items()
        }

    def absent(self, items: set[str]) -> set[str]:
        """Return those of `items` that no host has."""
        has_java = any(software.has_java for software in self.hosts.values())
        return items - self.items - self.unsavable.keys() - ({_JAVA_ITEM} if has_java else set())


class SoftwarePart(Part):
    """Each package, ZooKeeper and each image in use, once, from a host that has it."""

    name = PART

    def preview(self) -> str:
        cluster = self._read_cluster_software()
        text = _describe_counts(len(cluster.packages), bool(cluster.zookeeper), len(cluster.images))
        text += self._describe_installed(cluster, ())
        return f"{text}; cannot examine {first(list(cluster.unread), 3)}" if cluster.unread else text

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        """Add the hosts' packages, ZooKeeper, images and their index to `writer`. Return the summary with its lacks."""
        cluster, harvest = self._read_cluster_software(), Harvest(writer)
        save_packages(harvest, self.hosts, cluster.packages)
        for files, holders in cluster.installed.items():
            harvest.take(files.item, holders, partial(save_installed, harvest, self.hosts, files=files))
        for version, holders in cluster.zookeepers.items():
            harvest.take(_ZOOKEEPER_ITEM, holders, partial(save_zookeeper, harvest, self.hosts, version=version))
        for image, holders in cluster.images.items():
            harvest.take(image.item, holders, partial(save_image, harvest, self.hosts, image=image))
        lost = cluster.absent(_list_needed_items(self.site) & harvest.held_before)  # such as after a disk was replaced
        lacks = dict.fromkeys(lost, "found on no host; an earlier backup has it") | cluster.unread
        lacks |= cluster.unsavable | harvest.lacks
        contents = _build_contents(cluster, writer, lacks)
        writer.add_json(entry_name(CONTENTS), msgspec.to_builtins(contents))
        writer.uncovered += _describe_uncovered(cluster)
        text = _describe_counts(len(contents.packages), bool(contents.zookeeper), len(contents.images))
        rebuilt = [f"{package.name}-{package.version}" for package in contents.packages if package.rebuilt]
        if rebuilt:
            text += f"; rebuilt from installed files: {first(rebuilt, 5)}"
        text += self._describe_installed(cluster, lacks)
        return {"text": text, "rebuilt": rebuilt, "holds": sorted(cluster.items - lacks.keys()), "lacks": lacks}

    def _describe_installed(self, cluster: ClusterSoftware, lacks: Collection[str]) -> str:
        """Return the words on installed files and on exclusions that end the line of the part."""
        items = sorted({files.item for files in cluster.installed}.difference(lacks))
        excluded = (text.removeprefix(f"{PART}:") for text in self.site.backups.exclude if text.startswith(f"{PART}:"))
        return (f"; the installed files of {first(items, 5)}" if items else "") + describe_excluded(excluded)

    def _read_cluster_software(self) -> ClusterSoftware:
        """Return the software of all hosts. Raises BackupError if no host could be read."""
        cluster = ClusterSoftware(inventory.ask(self.hosts))
        if cluster.items == cluster.unread.keys():
            failures = [f"{host}: {reason}" for host, reason in cluster.unread.items()]
            raise BackupError(f"could not determine the software of {first(failures, 3)}", "run `runbook check`")
        return cluster


def _describe_counts(packages: int, has_zookeeper: bool, images: int) -> str:
    zookeeper = ["ZooKeeper's directory"] if has_zookeeper else []
    return ", ".join([plural(packages, "package"), *zookeeper, plural(images, "image")])


def _list_needed_items(site: Site) -> set[str]:
    items = {f"package {name}" for host in site.hosts for name in inventory.packages_of(site, host)}
    if site.having("zookeeper"):
        items.add(_ZOOKEEPER_ITEM)
    if any("java" in ROLES[role].tools for host in site.hosts for role in host.roles):
        items.add(_JAVA_ITEM)
    return {item for item in items if not is_excluded(site, name_exclusion(item))}


def _build_contents(cluster: ClusterSoftware, writer: BackupWriter, lacks: Mapping[str, str]) -> SoftwareContents:
    """Return the index of the software that `writer` has saved, for a rollout that installs it."""

    def is_saved(file: str) -> bool:
        return entry_name(file) in writer.entries

    def saved(file: str) -> tuple[str, str]:
        return file, writer.entries[entry_name(file)].sha256

    def saved_package(package: PackageInUse) -> SavedPackage:
        rebuilt = writer.entries[entry_name(package.file)].facts["rebuilt"]
        return SavedPackage(*saved(package.file), package.name, package.version, rebuilt, cluster.needed_by(package))

    zookeeper = zookeeper_file(cluster.zookeeper[0]) if cluster.zookeeper else ""
    images = [image for image in cluster.images if is_saved(image.file)]
    return SoftwareContents(
        packages=tuple(saved_package(package) for package in cluster.packages if is_saved(package.file)),
        java=cluster.java if cluster.java and is_saved(cluster.java[0]) else (),
        zookeeper=SavedFile(*saved(zookeeper)) if is_saved(zookeeper) else None,
        images=tuple(SavedImageArchive(*saved(image.file), image.tag, image.id) for image in images),
        lacks=tuple(sorted(lacks.items())),
    )


def _describe_uncovered(cluster: ClusterSoftware) -> list[str]:
    """Describe the software that is not saved, such as other builds, each with its hosts."""
    hosts = {f"another build of {package}": names for package, names in cluster.other_builds.items()}
    for name, software in cluster.hosts.items():
        for text in software.lacks:
            hosts.setdefault(text, []).append(name)
    return [f"{first(names, 3)}: {text}" for text, names in hosts.items()]
