"""Find and save the data directories of apps. If an app, a directory or a host fails, the others are still saved."""

from __future__ import annotations

import posixpath
import tarfile
from collections.abc import Iterable, Sequence
from pathlib import PurePosixPath
from typing import Any

from runbook._util.wording import first
from runbook.errors import HostTimeout, HostUnreachable, StoreFull
from runbook.facts.files import DirectoryEntries
from runbook.facts.host import HostFacts
from runbook.operations.backup.archives import ARCHIVE_ERRORS, counted, is_log
from runbook.operations.backup.data.directory import INNER_MOUNT_HINT, AppDirectory, objection_to
from runbook.operations.backup.links import is_below
from runbook.operations.backup.mounts import LiveMount, find_containers, list_mounts
from runbook.remote.hosts import Hosts
from runbook.services.common.host_data import Storage, data_volumes, read_paths
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import App, tied_to
from runbook.services.marathon.model import MarathonApp
from runbook.services.mesos.host_names import host_names
from runbook.services.mysql.places import directories_of
from runbook.store import BackupWriter

_NAMED = 20
"""How many warnings of tar are kept for a directory."""


class DataSurvey:
    """The directories of the apps with these ids, on each slave that may run them. Raises ServiceError."""

    def __init__(self, hosts: Hosts, names: Sequence[str]) -> None:
        self._hosts = hosts
        self._names = names
        self._owners: dict[AppDirectory, set[str]] = {}  # also of those that could not be examined
        self._marked: set[AppDirectory] = set()
        self._inner_mounts: set[str] = set()
        self._incomplete: set[str] = set()  # the apps that may have data outside their saved directories
        self._unreachable: dict[str, str] = {}
        self._uncovered: list[str] = []
        self.lacks: dict[str, str] = {}
        apps = self._fetch_apps()
        self._running = _select_running_ids(apps.values())
        for name, app in apps.items():
            if app:
                self._record_directories(name, app)
            else:
                self.lacks[f"app {name}"] = "Marathon has no such app"

    @property
    def directories(self) -> list[AppDirectory]:
        """The directories that exist, and whose examination or saving has not failed."""
        return sorted(directory for directory in self._owners if directory.item not in self.lacks)

    def __str__(self) -> str:
        text = first([str(directory) for directory in self.directories], 5) or "no directory"
        if self.lacks:
            text += f"; without {first(sorted(self.lacks), 5)}"
        if self._marked:
            text += f"; half restored: {first(sorted(map(str, self._marked)), 5)}"
        if self._running:
            text += f"; the copy may be inconsistent, because {', '.join(sorted(self._running))} runs"
        if self._inner_mounts:
            mounts = first(sorted(self._inner_mounts), 5)
            text += f"; a restore refuses a mount within a data directory ({mounts}): {INNER_MOUNT_HINT}"
        return text

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        """Add the archives to `writer`, and return the part's summary. Its `apps` are those whose data is whole."""
        writer.uncovered += self._uncovered
        sizes = {}
        warnings = {}
        for directory in self.directories:
            try:
                sizes[directory.item], messages = self._save_directory(writer, directory)
            except StoreFull:
                raise
            except ARCHIVE_ERRORS as error:
                self.lacks[directory.item] = error.message
                continue
            if messages:
                warnings[directory.item] = first(messages, _NAMED)
        writer.uncovered += [f"{item}: {text}" for item, text in warnings.items()]
        self._running |= _select_running_ids(self._fetch_apps().values())
        whole = set(self.directories) - self._marked
        damaged = {app for directory, apps in self._owners.items() if directory not in whole for app in apps}
        summary = {
            "text": str(self),
            "holds": sorted(directory.item for directory in self.directories),
            "apps": sorted(
                {app for directory in whole for app in self._owners[directory]} - damaged - self._incomplete
            ),
        }
        empty = sorted(item for item, amounts in sizes.items() if not amounts["files"] + amounts["logs"])
        optional = {
            "sizes": sizes,
            "empty": empty,
            "lacks": self.lacks,
            "unfinished": bool(self._marked),
            "warnings": warnings,
        }
        return summary | {key: value for key, value in optional.items() if value}

    def _save_directory(self, writer: BackupWriter, directory: AppDirectory) -> tuple[dict[str, int], list[str]]:
        """Add a directory's archive to `writer`. Return its counts of files, bytes and logs, and tar's warnings."""
        amounts = {"files": 0, "bytes": 0, "logs": 0}
        warnings: list[str] = []

        def count(member: tarfile.TarInfo) -> None:
            if member.isdir():
                return
            if is_log(member.name):
                amounts["logs"] += 1
            else:
                amounts["files"] += 1
                amounts["bytes"] += member.size

        writer.add(
            directory.entry,
            counted(lambda: directory.archive(self._hosts, warnings, listed=True), str(directory), count),
            host=directory.host,
            path=directory.path,
            apps=sorted(self._owners[directory]),
            attributes=True,
            unfinished=directory in self._marked,
        )
        return amounts, warnings

    def _fetch_apps(self) -> dict[str, App | None]:
        with Marathon.of(self._hosts.site) as marathon:
            return {name: marathon.find(name) for name in self._names}

    def _record_directories(self, name: str, app: App) -> None:
        """Record an app as owner of its data directories on the slaves, and record the data that cannot be saved."""
        site = self._hosts.site
        tied = host_names(site).get(tied_to(app))
        hosts = [tied] if tied else [host.name for host in site.having("mesos_slave")]
        unsaved = [
            f"{volume}: only paths are saved" for volume in data_volumes(app) if volume.storage is not Storage.PATH
        ]
        for path in directories_of(app):
            if objection := objection_to(site, path):
                unsaved.append(f"{path}: {objection}")
                continue
            for directory in (AppDirectory(host, path) for host in hosts):
                kind = self._examine_directory(directory)
                if kind == "other":
                    unsaved.append(f"{directory}: not a directory")
                elif kind != "absent":
                    self._owners.setdefault(directory, set()).add(name)
        container = app.get("container")
        if container and container.get("type") != "MESOS":  # others run without Docker
            unsaved += self._account_for_containers(name, app)
        if any(name in apps for apps in self._owners.values()):
            self._uncovered += [f"data of {name}: {text}" for text in unsaved]
        else:
            self.lacks[f"app {name}"] = "; ".join([f"{name} has no data directory that can be saved", *unsaved])

    def _account_for_containers(self, name: str, app: App) -> list[str]:
        """Describe what the app's running containers mount beyond its definition. Add missing data to `lacks`."""
        names = host_names(self._hosts.site)
        slaves = {task.host for task in MarathonApp.of(app).tasks if task.may_run and task.host}
        for slave in sorted(slave for slave in slaves if slave not in names):
            reason = "it runs on this slave, which matches no host of the parameters; add the slave to `hosts`"
            self.lacks[f"data {slave}:mounts of {name}"] = reason
            self._incomplete.add(name)
        unsaved = []
        for host in sorted({names[slave] for slave in slaves if slave in names}):
            if host in self._unreachable:
                continue  # its directories are in `lacks`
            try:
                unsaved += self._account_for_mounts(name, app, self._hosts.reading(host))
            except ARCHIVE_ERRORS as error:
                reason = f"could not determine what its containers mount: {error.message}"
                self.lacks[f"data {host}:mounts of {name}"] = reason
                self._incomplete.add(name)
        return list(dict.fromkeys(unsaved))

    def _account_for_mounts(self, name: str, app: App, host: HostFacts) -> list[str]:
        """Describe the undeclared mounts of the app's containers on one host. Raises FactUnknown and connection errors.

        A mount that hides files within a saved directory goes to `lacks` instead, and marks the app as incomplete.
        """
        saved = [
            directory.path for directory, apps in self._owners.items() if directory.host == host.name and name in apps
        ]
        unsaved = []
        for container in find_containers(host, name):
            mounts = list_mounts(container)
            held = [mount for mount in mounts if is_below(PurePosixPath(mount.source), saved)]
            for mount in mounts:
                if mount in held or _is_declared(mount, app):
                    continue
                hint = f"to save it, copy its files to a directory of the host, and mount that at {mount.inside}"
                outer = [other for other in held if other.is_writable and mount.lies_within(other)]
                if outer and mount.is_writable and _may_have_files(host, mount):
                    reason = f"{outer[-1].source} lacks the files of {mount}; {hint}"
                    self.lacks[f"data {host.name}:{mount.inside} in {name}"] = reason
                    self._incomplete.add(name)
                else:
                    unsaved.append(f"{host.name}: {mount}: {hint}")
        return unsaved

    def _examine_directory(self, directory: AppDirectory) -> str | None:
        """Return `directory`, `other` or `absent`; or None, with the reason in `lacks`, if data may be missed there.

        Also record inner mounts, a switch marker, and a host that is unreachable.
        """
        if directory.host in self._unreachable:
            self.lacks[directory.item] = self._unreachable[directory.host]
            return None
        try:
            state = directory.examine(self._hosts)
        except ARCHIVE_ERRORS as error:
            if isinstance(error, HostUnreachable) and not isinstance(error, HostTimeout):  # one mount may hang
                self._unreachable[directory.host] = error.message
            self.lacks[directory.item] = error.message
            return None
        self._inner_mounts.update(f"{directory.host}:{mount}" for mount in state.inner_mounts)
        if state.marked:
            self._marked.add(directory)
            if state.kind != "directory":
                self.lacks[directory.item] = "an interrupted restore has not put it in place"
                return None
        return state.kind


def _is_declared(mount: LiveMount, app: App) -> bool:
    """Return whether the app's definition has a mount, so that it is saved or named from there."""
    if mount.volume:
        volumes = [volume for volume in data_volumes(app) if volume.storage is not Storage.PATH]
        return any(posixpath.normpath(volume.mounted_at) == mount.inside for volume in volumes)
    return mount.source in (*directories_of(app), *read_paths(app))


def _may_have_files(host: HostFacts, mount: LiveMount) -> bool:
    """Return False only if a mount is an empty directory. Raises FactUnknown."""
    return not mount.source or host.value(DirectoryEntries(mount.source)) != ()


def _select_running_ids(apps: Iterable[App | None]) -> set[str]:
    return {app["id"] for app in apps if app and MarathonApp.of(app).may_run}
