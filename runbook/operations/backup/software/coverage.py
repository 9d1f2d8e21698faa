"""Check whether a backup has all the software needed to rebuild the hosts."""

from collections.abc import Collection, Iterator

from runbook.engine.hosts import Hosts
from runbook.hosts.facts import Unknown
from runbook.operations.backup.software import inventory
from runbook.operations.backup.software.archives import zookeeper_file
from runbook.operations.backup.software.harvest import entry_name
from runbook.operations.backup.software.inventory import HostSoftware
from runbook.secrets import mask
from runbook.store import Backup


def rebuildable(backup: Backup, hosts: Hosts) -> dict[str, list[str | Unknown]]:
    """Return what a backup lacks of the software that each host has today, by name; nothing if it could be rebuilt.

    Only the manifest is read, so no key is needed. A host that cannot be examined has an `Unknown` among its items.
    """
    return {name: list(lacking(software, backup.manifest.entries)) for name, software in inventory.ask(hosts).items()}


def lacking(software: HostSoftware, entries: Collection[str]) -> Iterator[str | Unknown]:
    """Describe each piece of a host's software that the backup's `entries` lack. A failure yields `Unknown`."""
    if software.failure:
        yield Unknown(mask(software.failure))
    yield from (*software.lacks, *software.unsavable)
    files = {package.file: f"package {package}" for package in sorted(software.packages)}
    if software.zookeeper:
        files[zookeeper_file(software.zookeeper)] = f"ZooKeeper's directory (version {software.zookeeper})"
    files |= {image.file: f"image {image}" for image in sorted(software.images)}
    files |= {installed.file: str(installed) for installed in sorted(software.installed)}
    yield from (text for file, text in files.items() if entry_name(file) not in entries)
