"""Decide which paths of a host are the data of an app, and which a restore may replace.

Only what is known to be the host's or a service's own is no data. Any other path is saved, wherever it lies.

Sources: hier(7); the root directories of Docker 1.11 to 20.10; src/slave/paths.hpp of Mesos.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

from runbook.engine.step import check_path
from runbook.hosts.facts import Found
from runbook.hosts.facts.docker import DockerInfo, daemon_json
from runbook.hosts.facts.files import RealPath
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.facts.users import HomeDirectory
from runbook.hosts.ssh.state_directory import state_path
from runbook.services.common.host_data import is_host_access
from runbook.services.marathon.normal_form import app_id
from runbook.site import Site

_DOCKER_ROOT = "/var/lib/docker"
_SYSTEM = (
    *("/bin", "/boot", "/dev", "/proc", "/run", "/sbin", "/sys", "/usr/bin", "/usr/sbin", "/var/lock", "/var/run"),
    *("/var/lib/dbus", "/var/lib/dpkg", "/var/lib/rpm", "/var/lib/systemd", "/var/lib/yum"),
)
"""The host's own directories, with all that is below them."""
_LIBRARIES = ("/lib", "/lib64", "/usr/lib", "/usr/lib64", "/usr/libexec")
_SENSITIVE = (*_LIBRARIES, "/etc", "/usr/local/bin", "/usr/local/sbin", "/var/spool/cron")
"""What an app keeps below these is saved, but root could run it, so a restore does not write there."""
_SHARED = (
    *_SENSITIVE,
    *("/tmp", "/usr", "/usr/local", "/usr/share", "/var", "/var/cache", "/var/lib", "/var/log", "/var/spool"),
    *("/var/tmp", "/etc/default", "/etc/docker", "/etc/pki", "/etc/pki/tls", "/etc/pki/tls/certs", "/etc/ssl"),
    *("/etc/ssl/certs", "/etc/sysconfig"),
)
"""The host's own directories. One below them may be the data of an app."""

# Each of these names the entries of a directory that are not an app's, as patterns.
_LIBRARY = "*.so *.so.[0-9]* *-linux-gnu docker firmware jvm locale modules os-release systemd udev"
_LOGS = "audit auth.log boot.log btmp cron dmesg docker docker.log journal kern.log lastlog maillog messages secure"
_LOGS += " syslog wtmp yum.log"
_SYSTEM_ENTRIES = {
    **dict.fromkeys(_LIBRARIES, _LIBRARY),
    "/etc": (
        "*-release cron.* crontab fstab group gshadow hostname hosts machine-id marathon mesos mesos-agent mesos-master"
        " mesos-slave mtab nsswitch.conf pam.d passwd resolv.conf runbook security selinux shadow ssh sudoers sudoers.d"
        " systemd zookeeper"
    ),
    "/etc/docker": "certs.d daemon.json key.json",
    "/etc/pki": "ca-trust",
    "/etc/pki/tls/certs": "ca-bundle.*",
    "/etc/ssl/certs": "ca-bundle.* ca-certificates.crt",
    "/usr/share": "ca-certificates locale zoneinfo",
    "/var/log": " ".join(f"{name} {name}[.-][0-9]*" for name in _LOGS.split()),
}
_DOCKER = (
    "aufs btrfs builder buildkit containerd containers devicemapper engine-id execdriver graph image init linkgraph.db"
    " network overlay overlay2 plugins repositories-* runtimes swarm tmp trust vfs zfs"
)
_MESOS = "csi docker meta provisioner replicated_log resource_providers slaves store"
_SERVICE_ENTRIES = {
    "mesos.master.work_dir": _MESOS,
    "mesos.slave.work_dir": _MESOS,
    "zookeeper.data_dir": "myid version-2 zookeeper_server.pid",
    "zookeeper.home": "*.jar bin conf contrib lib logs",
}
_DAEMON_LOGS = "lt-mesos-* marathon*.log* mesos-* zookeeper*.log* zookeeper*.out"


@dataclass(frozen=True)
class HostPlaces:
    """The paths that belong to a host or to the cluster. Without `read`, it has only those that every host has."""

    site: Site
    docker_roots: tuple[str, ...] = (_DOCKER_ROOT,)
    homes: tuple[str, ...] = ("/root", "/home/centos")

    @classmethod
    def read(cls, site: Site, host: HostFacts, user: str) -> HostPlaces:
        """Return the places of a host, with its root of Docker and the home of the SSH `user`. Raises FactUnknown."""
        usual = cls(site)
        homes = list(usual.homes)
        if home := host.value(HomeDirectory(user)):
            homes += [home, host.need(RealPath(home))]
        return cls(site, (*usual.docker_roots, _find_docker_root(host)), tuple(homes))

    def is_app_data(self, path: str) -> bool:
        """Return False for a writable mount that is the host's own, or holds the state of a service of the cluster."""
        has_mysql = bool(mysql_app(self.site))
        directories = (*self._list_shared(), *self._list_services(has_mysql=has_mysql))
        return not (is_host_access(path) or path in directories or self._find_owner(path))

    def find_foreign_content(self, path: str) -> str | None:
        """Return a directory of the host or the cluster that lies within `path`; None if there is none."""
        return _find_within(path, (*_SYSTEM, *self._list_services(has_mysql=bool(mysql_app(self.site)))))

    def objection_to(self, path: str) -> str | None:
        """Return why a restore must not write to a path; None if it may."""
        try:
            check_path(path)
        except ValueError:
            return "it is not a plain path"
        # MySQL takes each directory in its volume for a database, and ZooKeeper runs what is in its home.
        closed = [*_SENSITIVE, *self.site.values_in_use("zookeeper.home"), *filter(None, [self.site.mysql.volume])]
        reserved = (*_SYSTEM, *self._list_services(has_mysql=True), *self._list_shared())
        other = _find_above(path, closed) or self._find_owner(path) or _find_within(path, reserved)
        return f"it overlaps {other}, which belongs to the host or the cluster" if other else None

    def _find_owner(self, path: str) -> str | None:
        """Return the path at or above `path` that belongs to the host or a service with all its content; or None."""
        if system := _find_above(path, (*_SYSTEM, state_path())):
            return system
        logs = ((directory, _DAEMON_LOGS) for directory in self._list_log_directories())
        keys = ((home, ".ssh") for home in self.homes)
        for directory, patterns in (*_SYSTEM_ENTRIES.items(), *self._list_service_entries(), *logs, *keys):
            if not path.startswith(f"{directory}/"):
                continue
            name = path.removeprefix(f"{directory}/").partition("/")[0]
            if any(fnmatchcase(name, pattern) for pattern in patterns.split()):
                return f"{directory}/{name}"
        return None

    def _list_shared(self) -> list[str]:
        """Return the directories that are no data themselves, although one below them may be."""
        volumes = [f"{root}/volumes" for root in self.docker_roots]
        for work_dir in self.site.values_in_use("mesos.slave.work_dir"):
            volumes += [f"{work_dir}/volumes", f"{work_dir}/volumes/roles"]
        return [*_SHARED, *self.homes, *volumes, *self._list_log_directories()]

    def _list_log_directories(self) -> list[str]:
        names = ("mesos.master.log_dir", "zookeeper.log_dir")
        configured = (path for name in names for path in self.site.values_in_use(name))
        return ["/var/log/marathon", "/var/log/mesos", "/var/log/zookeeper", self.site.syslog.log_dir, *configured]

    def _list_service_entries(self) -> Iterator[tuple[str, str]]:
        """Yield each directory of a service, with the patterns of the entries that the service keeps there."""
        yield from ((root, _DOCKER) for root in self.docker_roots)
        for name, patterns in _SERVICE_ENTRIES.items():
            yield from ((directory, patterns) for directory in self.site.values_in_use(name))
        if self.site.having("registry"):
            yield self.site.registry.data_dir, "docker"

    def _list_services(self, *, has_mysql: bool) -> list[str]:
        directories = [*(directory for directory, _ in self._list_service_entries()), state_path()]
        if has_mysql and self.site.mysql.volume:
            directories.append(self.site.mysql.volume)
        return directories


def mysql_app(site: Site) -> str | None:
    """Return the id of the app whose tables the part `database` saves; None if the site has no MySQL."""
    return app_id(site.mysql.app) if site.mysql.image in site.images else None


def _find_docker_root(host: HostFacts) -> str:
    """Return the root directory of a host's Docker; if that does not answer, the one in its settings."""
    report = host[DockerInfo()]
    if isinstance(report, Found):
        return report.value.values.get("Docker Root Dir", _DOCKER_ROOT)
    settings = daemon_json(host)
    return str(settings.get("data-root") or settings.get("graph") or _DOCKER_ROOT).rstrip("/")


def _find_above(path: str, directories: Iterable[str]) -> str | None:
    return next((other for other in directories if PurePosixPath(path).is_relative_to(other)), None)


def _find_within(path: str, directories: Iterable[str]) -> str | None:
    return next((other for other in directories if PurePosixPath(other).is_relative_to(path)), None)
