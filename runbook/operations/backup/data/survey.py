"""Find the data of all apps: what their definitions name, and what their running containers mount."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache

from runbook.cluster.cluster import Cluster
from runbook.engine.hosts import Hosts
from runbook.errors import HostTimeout, HostUnreachable
from runbook.hosts.facts.files import DirectoryEntries, text_of
from runbook.operations.backup.archives import ARCHIVE_ERRORS
from runbook.operations.backup.data.directory import AppDirectory
from runbook.operations.backup.data.places import HostPlaces, mysql_app
from runbook.operations.backup.data.volumes import (
    VOLUME_NAME,
    DataOrigin,
    find_persistent_volumes,
    is_persistent_volume,
    locate_volume,
    name_anonymous,
)
from runbook.operations.backup.exclusions import advise_excluding, is_excluded
from runbook.operations.backup.mounts import LiveMount, find_containers, list_mounts
from runbook.services.common.host_data import ANONYMOUS_NAME, DataVolume, Storage, data_volumes
from runbook.services.marathon.definitions import App, tied_to
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.questions import defined_pods, listed_apps
from runbook.services.mesos.host_names import host_names
from runbook.site.mysql_definition import DATA


class DataSurvey:
    """The data of Marathon's apps and pods. An app, a place or a host fails alone. Raises ServiceError.

    `named` apps must have data, and `backups.exclude` does not apply to them as a whole. With `only_named`, the others
    are left out.

    origins, owners: of what exists, by its name. blank: the anonymous volumes without files. marked: what a restore has
    begun to switch. lacks: the reason for each item that may be data, and cannot be saved. incomplete: their apps.
    """

    def __init__(self, hosts: Hosts, named: Sequence[str] = (), *, only_named: bool = False) -> None:
        self._hosts, self._site = hosts, hosts.site
        self._names = host_names(self._site)
        self._read_host = cache(hosts.reading)
        self._unreachable: dict[str, str] = {}
        self.origins: dict[AppDirectory, DataOrigin] = {}
        self.owners: dict[AppDirectory, set[str]] = defaultdict(set)
        self.blank: set[AppDirectory] = set()
        self._absent: set[AppDirectory] = set()
        self._mounted: dict[str, set[str]] = {}  # by surveyed app, the paths in it that have more than a blank volume
        self.marked: set[AppDirectory] = set()
        self.inner_mounts: set[str] = set()
        self.lacks: dict[str, str] = {}
        self.incomplete: set[str] = set()
        self.excluded: set[str] = set()
        self._excluded_places: dict[str, set[str]] = defaultdict(set)  # by app, all names of its excluded mounts
        with Cluster(self._site) as cluster:
            apps = {app["id"]: app for app in (*listed_apps(cluster), *defined_pods(cluster))}
        self._apps = set(apps)
        self.running = {name for name, app in apps.items() if "containers" in app or MarathonApp.of(app).may_run}
        for name, app in sorted(apps.items()):
            if name in named or not (only_named or self._excludes(name)):
                self._record_app(name, app)
        for name in named:
            if name not in apps:
                self._lack(name, f"app {name}", "Marathon has no such app")
            elif name not in self.incomplete.union(*self.owners.values()):
                self._lack(name, f"app {name}", f"{name} has no data directory that can be saved")

    def has_vanished(self, origin: DataOrigin, apps: Sequence[str]) -> bool:
        """Return whether a place of an earlier backup is gone although its app still needs it."""
        if not origin.inside:
            return origin.name in self._absent
        app = apps[0]
        if app not in self._mounted or app in self.incomplete or origin.name in self.origins:
            return False
        return origin.inside not in self._mounted[app] and not self._excludes(app, origin.inside)

    def is_retired(self, origin: DataOrigin, apps: Sequence[str]) -> bool:
        """Return whether each app of a place of an earlier backup is deleted, or excluded as a whole or with it."""
        names = {origin.path, origin.volume, origin.inside}
        if is_persistent_volume(origin.path):
            names.add(origin.path.split("#")[-2])
        remaining = (app for app in apps if app in self._apps and not is_excluded(self._site, app))
        return origin.name not in self.origins and all(names & self._excluded_places[app] for app in remaining)

    def _excludes(self, app: str, *places: str) -> bool:
        """Return whether an app, or the mount with these names, is excluded. If so, add it to `excluded`."""
        names = [f"{app}:{place}" for place in places if place] or [app]
        self.excluded.update(name for name in names if is_excluded(self._site, name))
        if self.excluded.isdisjoint(names):
            return False
        self._excluded_places[app].update(filter(None, places))
        return True

    def _lack(self, app: str, item: str, reason: str) -> None:
        self.lacks[item] = reason
        self.incomplete.add(app)

    @contextmanager
    def _failing_alone(self, app: str, host: str, item: str) -> Iterator[None]:
        """Enter an error of the block in `lacks`, and remember a host that is unreachable."""
        try:
            yield
        except ARCHIVE_ERRORS as error:
            if isinstance(error, HostUnreachable) and not isinstance(error, HostTimeout):  # one mount may hang
                self._unreachable[host] = error.message
            self._lack(app, item, error.message)

    def _require_reachable(self, host: str) -> None:
        if host in self._unreachable:
            raise HostUnreachable(self._unreachable[host])

    def _record_app(self, name: str, app: App) -> None:
        """Record the data of an app on the hosts of its tasks, and on all slaves that may have run it."""
        is_pod = "containers" in app
        self._mounted[name] = {item.mounted_at for item in data_volumes(app) if item.storage is not Storage.ANONYMOUS}
        mounted = set() if is_pod else self._record_containers(name, app)
        tied = None if is_pod else self._names.get(tied_to(app))
        hosts = [tied] if tied else [host.name for host in self._site.having("mesos_slave")]
        for volume in data_volumes(app):
            if self._is_database(name, volume.mounted_at) or self._excludes(name, volume.name, volume.mounted_at):
                continue
            if volume.storage is Storage.PATH:
                for host in hosts:
                    self._record_path(name, host, volume.name)
            elif volume.storage is Storage.PERSISTENT:
                self._record_persistent(name, hosts, volume)
            elif volume.storage is Storage.NAMED and not volume.driver and VOLUME_NAME.fullmatch(volume.name):
                for host in hosts:
                    self._record_named(name, host, volume.name)
            elif volume.storage in (Storage.NAMED, Storage.EXTERNAL) and volume.name not in mounted:
                advice = f"start the app, {advise_excluding(f'{name}:{volume.name}')}"
                self._lack(name, f"data {volume} of {name}", f"no Docker container mounts it; {advice}")

    def _is_database(self, app: str, inside: str) -> bool:
        return app == mysql_app(self._site) and inside.rstrip("/") == DATA

    def _record_containers(self, name: str, app: App) -> set[str]:
        """Record what the app's running containers may write to. Return the names of their volumes."""
        container = app.get("container")
        if not container or container.get("type") == "MESOS":  # it runs without Docker
            return set()
        volumes = set()
        for slave in sorted({task.host for task in MarathonApp.of(app).tasks if task.may_run and task.host}):
            if not (host := self._names.get(slave)):
                reason = "it runs on this slave, which matches no host of the parameters; add the slave to `hosts`"
                self._lack(name, f"data {slave}:mounts of {name}", reason)
                continue
            with self._failing_alone(name, host, f"data {host}:mounts of {name}"):
                self._require_reachable(host)
                containers = sorted(find_containers(self._read_host(host), name), key=lambda found: found.id)
                for mount in (mount for found in containers for mount in list_mounts(found) if mount.is_writable):
                    volumes.add(mount.volume)
                    self._record_mount(name, host, mount)
        return volumes

    def _record_mount(self, app: str, host: str, mount: LiveMount) -> None:
        """Record a writable mount of a running container. Raises FactUnknown, and the errors of a connection."""
        if self._is_database(app, mount.inside) or self._excludes(app, mount.volume or mount.source, mount.inside):
            return
        if not mount.volume:
            self._record_path(app, host, mount.source)
        elif not mount.source:
            reason = f"Docker shows no path of it; {advise_excluding(f'{app}:{mount.inside}')}"
            self._lack(app, f"data {host}:{mount.inside} in {app}", reason)
        elif not ANONYMOUS_NAME.fullmatch(mount.volume):
            self._record(app, DataOrigin(host, mount.source, volume=mount.volume, driver=mount.driver))
        else:
            path = name_anonymous(app, mount.inside)
            while AppDirectory(host, path) in self.origins:  # a further task on this host
                path += "+"
            origin = DataOrigin(host, path, mount.source, mount.volume, mount.driver, mount.inside)
            if not self._read_host(host).value(DirectoryEntries(mount.source)):
                self.blank.add(origin.name)
            else:
                self._mounted[app].add(mount.inside)
            self._record(app, origin)

    def _record_path(self, app: str, host: str, path: str) -> None:
        if not HostPlaces(self._site).is_app_data(path):  # this needs no answer of the host
            return
        item = AppDirectory(host, path).item
        with self._failing_alone(app, host, item):
            self._require_reachable(host)
            places = HostPlaces.read(self._site, self._read_host(host), self._hosts.session(host).login.user)
            if not places.is_app_data(path):
                return
            if other := places.find_foreign_content(path):
                advice = f"mount only the app's own directory, {advise_excluding(f'{app}:{path}')}"
                self._lack(app, item, f"it contains {other}, which is not the app's; {advice}")
            else:
                self._record(app, DataOrigin(host, path))

    def _record_named(self, app: str, host: str, volume: str) -> None:
        if "docker" not in self._site.host(host).roles:
            return
        with self._failing_alone(app, host, f"data {host}:volume {volume}"):
            self._require_reachable(host)
            facts = self._read_host(host)
            origin = DataOrigin(host, locate_volume(facts, volume), volume=volume)
            # With options, as for NFS, Docker mounts its files only for a running container.
            options = text_of(facts, origin.path.removesuffix("_data") + "opts.json") or ""
            if origin.name in self.origins or not re.search(r'"MountDevice":"[^"]', options):
                self._record(app, origin)
            elif app not in self.running:
                reason = f"it is not mounted; start the app, {advise_excluding(f'{app}:{volume}')}"
                self._lack(app, origin.name.item, reason)

    def _record_persistent(self, app: str, hosts: Sequence[str], volume: DataVolume) -> None:
        origins = []
        for host in hosts:
            with self._failing_alone(app, host, f"data {host}:{volume} of {app}"):
                self._require_reachable(host)
                work_dir = self._site.on(host).mesos.slave.work_dir
                paths = find_persistent_volumes(self._read_host(host), work_dir, app)
                origins += [DataOrigin(host, path) for path in paths if f"#{volume.name}#" in path]
        for origin in origins:
            self._record(app, origin)
        if not origins and app in self.running:
            reason = f"it is in no slave's work directory; {advise_excluding(f'{app}:{volume.name}')}"
            self._lack(app, f"data {volume} of {app}", reason)

    def _record(self, app: str, origin: DataOrigin) -> None:
        """Record a place with its owner if it is a directory or a file, and any traces of a restore."""
        name = origin.name
        if name in self.origins:
            self.owners[name].add(app)
            return
        with self._failing_alone(app, name.host, name.item):
            self._require_reachable(name.host)
            state = AppDirectory(name.host, origin.source or origin.path).examine(self._hosts)
            self.inner_mounts.update(f"{name.host}:{mount}" for mount in state.inner_mounts)
            if state.marked:
                self.marked.add(name)
            if state.kind in ("directory", "file"):
                self.origins[name] = DataOrigin(name.host, name.path, is_file=True) if state.kind == "file" else origin
                self.owners[name].add(app)
            elif state.marked:
                self._lack(app, name.item, "an interrupted restore has not put it in place")
            else:
                self._absent.add(name)
