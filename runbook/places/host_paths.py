"""Decide which paths of a host belong to it or to the cluster, and which a restore may replace.

Only what is known to be the host's or a service's own is no data. Any other path is saved, wherever it lies.

Sources: the root directories of Docker 1.11 to 20.10; src/slave/paths.hpp of Mesos.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from runbook.engine.step import check_path
from runbook.hosts.facts import Found
from runbook.hosts.facts.docker import DockerInfo, daemon_json
from runbook.hosts.facts.files import RealPath
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.facts.users import HomeDirectory
from runbook.hosts.ssh.state_directory import state_path
from runbook.places.place import NoData, Place
from runbook.places.system import (
    LIBRARIES,
    SYSTEM,
    SYSTEM_ENTRIES,
    SYSTEM_PARENTS,
    find_above,
    find_entry,
    find_within,
    is_host_own,
)
from runbook.places.volumes import Storage
from runbook.site import Site

_DOCKER_ROOT = "/var/lib/docker"
_SENSITIVE = (*LIBRARIES, "/etc", "/usr/local/bin", "/usr/local/sbin", "/var/spool/cron")
"""What an app keeps below these is saved, but root could run it, so a restore does not write there."""
_TEMPORARY = ("/tmp", "/var/tmp")
_MIXED = ("/usr/local", "/var", "/var/cache", "/var/lib", "/var/spool", "/var/spool/cron")
"""Directories with the files of many programs. Who only reads one watches the host."""

# Each of these names the entries of a directory that are not an app's, as patterns.
_DOCKER = (
    "aufs btrfs builder buildkit containerd containers devicemapper engine-id execdriver graph image init linkgraph.db"
    " network overlay overlay2 plugins repositories-* runtimes swarm tmp trust vfs zfs"
)
_MESOS = "csi docker meta provisioner replicated_log resource_providers slaves store"
_SERVICE_ENTRIES = {
    ("mesos_master", "mesos.master.work_dir"): _MESOS,
    ("mesos_slave", "mesos.slave.work_dir"): _MESOS,
    ("zookeeper", "zookeeper.data_dir"): "myid version-2 zookeeper_server.pid",
    ("zookeeper", "zookeeper.home"): "*.jar bin conf contrib lib logs",
}
_DAEMON_LOGS = "lt-mesos-* marathon*.log* mesos-* zookeeper*.log* zookeeper*.out"


@dataclass(frozen=True)
class HostPaths:
    """The paths that belong to a host or to the cluster. Without `read`, it has only those that every host has.

    `services`: the roles, and `mysql`, whose directories count; None for all.
    """

    site: Site
    docker_roots: tuple[str, ...] = (_DOCKER_ROOT,)
    homes: tuple[str, ...] = ("/root", "/home/centos")
    services: frozenset[str] | None = None

    @classmethod
    def read(cls, site: Site, host: HostFacts, user: str) -> HostPaths:
        """Return the places of a host, with its root of Docker and the home of the SSH `user`. Raises FactUnknown."""
        usual = cls(site)
        homes = list(usual.homes)
        if home := host.value(HomeDirectory(user)):
            homes += [home, host.need(RealPath(home))]
        return cls(site, (*usual.docker_roots, _find_docker_root(host)), tuple(homes))

    def locate_volume(self, name: str) -> str:
        """Return the directory that a local volume of Docker has, or would get."""
        return f"{self.docker_roots[-1]}/volumes/{name}/_data"

    def judge(self, place: Place) -> Place:
        """Return a place with a rule if its path is the cluster's, and with a problem if others have files there."""
        if place.volume.storage is not Storage.PATH or place.rule not in (None, NoData.LEFT_BEHIND):
            return place
        path, advice = place.path, "mount only a directory of its own"
        if path in self._list_mixed():
            if not place.volume.is_writable and path not in (*self.homes, *_TEMPORARY):
                return replace(place, rule=NoData.HOST)
            return replace(place, problem=f"the host and other programs have files there too; {advice}")
        on_host = replace(self, services=self._list_services_at(place))
        if not on_host.is_app_data(path):
            return replace(place, rule=NoData.CLUSTER)
        if other := on_host.find_foreign_content(path):
            return replace(place, problem=f"it contains {other}, which is the host's or the cluster's; {advice}")
        return place

    def _list_services_at(self, place: Place) -> frozenset[str]:
        """Return the services of a place's host. Elsewhere, another program may use their usual directories."""
        site = self.site
        roles = {role for host in site.hosts if host.name == place.host for role in host.roles}
        first_slave = next((host.name for host in site.having("mesos_slave")), None)
        has_mysql = place.owner == mysql_app(site) or place.host == (site.mysql.host or first_slave)
        return frozenset({*roles, "mysql"} if has_mysql else roles)

    def _has(self, service: str) -> bool:
        return self.services is None or service in self.services

    def is_app_data(self, path: str) -> bool:
        """Return False for a path that is the host's own, that many programs share, or that has a service's state."""
        has_mysql = bool(mysql_app(self.site))
        directories = (*self._list_shared(), *self._list_services(has_mysql=has_mysql))
        return not (is_host_own(path) or path in directories or self._find_owner(path))

    def find_foreign_content(self, path: str) -> str | None:
        """Return a directory of the host or the cluster that lies within `path`; None if there is none."""
        return find_within(path, (*SYSTEM, *self._list_services(has_mysql=bool(mysql_app(self.site)))))

    def objection_to(self, path: str) -> str | None:
        """Return why a restore must not write to a path; None if it may."""
        try:
            check_path(path)
        except ValueError:
            return "it is not a plain path"
        # MySQL takes each directory in its volume for a database, and ZooKeeper runs what is in its home.
        closed = [*_SENSITIVE, *self.site.values_in_use("zookeeper.home"), *filter(None, [self.site.mysql.volume])]
        reserved = (*SYSTEM, *self._list_services(has_mysql=True), *self._list_shared())
        other = find_above(path, closed) or self._find_owner(path) or find_within(path, reserved)
        return f"it overlaps {other}, which belongs to the host or the cluster" if other else None

    def _find_owner(self, path: str) -> str | None:
        """Return the path at or above `path` that belongs to the host or a service with all its content; or None."""
        logs = ((directory, _DAEMON_LOGS) for directory in self._list_log_directories())
        keys = ((home, ".ssh") for home in self.homes)
        entries = (*SYSTEM_ENTRIES.items(), *self._list_service_entries(), *logs, *keys)
        return find_above(path, (*SYSTEM, state_path())) or find_entry(path, entries)

    def _list_shared(self) -> list[str]:
        """Return the directories that are not one app's, although one below them may be."""
        return [*SYSTEM_PARENTS, *self._list_mixed(), *self._list_log_directories()]

    def _list_mixed(self) -> list[str]:
        """Return those of them in which an app may have files among those of others."""
        volumes = [f"{root}/volumes" for root in self.docker_roots]
        for work_dir in self.site.values_in_use("mesos.slave.work_dir"):
            volumes += [f"{work_dir}/volumes", f"{work_dir}/volumes/roles"]
        return [*_TEMPORARY, *_MIXED, *self.homes, *volumes]

    def _list_log_directories(self) -> list[str]:
        names = ("mesos.master.log_dir", "zookeeper.log_dir")
        configured = (path for name in names for path in self.site.values_in_use(name))
        return ["/var/log/marathon", "/var/log/mesos", "/var/log/zookeeper", self.site.syslog.log_dir, *configured]

    def _list_service_entries(self) -> Iterator[tuple[str, str]]:
        """Yield each directory of a service, with the patterns of the entries that the service keeps there."""
        yield from ((root, _DOCKER) for root in self.docker_roots)
        for (role, name), patterns in _SERVICE_ENTRIES.items():
            if self._has(role):
                yield from ((directory, patterns) for directory in self.site.values_in_use(name))
        if self.site.having("registry") and self._has("registry"):
            yield self.site.registry.data_dir, "docker"

    def _list_services(self, *, has_mysql: bool) -> list[str]:
        directories = [*(directory for directory, _ in self._list_service_entries()), state_path()]
        if has_mysql and self.site.mysql.volume and self._has("mysql"):
            directories.append(self.site.mysql.volume)
        return directories


def mysql_app(site: Site) -> str | None:
    """Return the id of the app whose tables the part `database` saves; None if the site has no MySQL."""
    return f"/{site.mysql.app.strip('/')}" if site.mysql.image in site.images else None


def _find_docker_root(host: HostFacts) -> str:
    """Return the root directory of a host's Docker; if that does not answer, the one in its settings."""
    report = host[DockerInfo()]
    if isinstance(report, Found):
        return report.value.values.get("Docker Root Dir", _DOCKER_ROOT)
    settings = daemon_json(host)
    return str(settings.get("data-root") or settings.get("graph") or _DOCKER_ROOT).rstrip("/")
