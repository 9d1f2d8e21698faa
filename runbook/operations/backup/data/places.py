"""Decide which paths of a host are the data of an app, and which a restore may replace."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import PurePosixPath

from runbook.remote.engine.step import check_path
from runbook.remote.ssh.state_directory import state_path
from runbook.services.common.host_data import is_host_access
from runbook.services.marathon.definitions import app_id
from runbook.site import Site

_SYSTEM = (
    *("/bin", "/boot", "/dev", "/lib", "/lib64", "/proc", "/root/.ssh", "/run", "/sbin", "/sys", "/usr/bin"),
    *("/usr/lib", "/usr/lib64", "/usr/libexec", "/usr/sbin", "/var/lib/docker", "/var/lib/rpm", "/var/run"),
)
"""The host's own directories, with all that is below them."""
_SHARED = ("/etc", "/tmp", "/usr", "/usr/share", "/var", "/var/log", "/var/tmp")
"""The host's own directories. One below them may be the data of an app."""
_SENSITIVE = ("/etc", "/usr/local/bin", "/usr/local/sbin", "/var/spool/cron")
"""What an app keeps below these is saved, but root could run it, so a restore does not write there."""


def is_app_data(site: Site, path: str) -> bool:
    """Return False for a writable mount that is the host's own, or holds the state of a service of the cluster."""
    if is_host_access(path) or path in _SHARED:
        return False
    if _find_above(path, _SYSTEM):
        return False
    return not _find_above(path, _list_cluster_directories(site, has_mysql=bool(mysql_app(site))))


def mysql_app(site: Site) -> str | None:
    """Return the id of the app whose tables the part `database` saves; None if the site has no MySQL."""
    return app_id(site.mysql.app) if site.mysql.image in site.images else None


def find_foreign_content(site: Site, path: str) -> str | None:
    """Return a directory of the host or the cluster that lies within `path`; None if there is none."""
    others = (*_SYSTEM, *_list_cluster_directories(site, has_mysql=bool(mysql_app(site))))
    return next((other for other in others if PurePosixPath(other).is_relative_to(path)), None)


def objection_to(site: Site, path: str) -> str | None:
    """Return why a restore must not write to a path; None if it may."""
    try:
        check_path(path)
    except ValueError:
        return "it is not a plain path"
    reserved = (*_SYSTEM, *_SENSITIVE, *_list_cluster_directories(site, has_mysql=True))
    within = (other for other in (*reserved, *_SHARED, "/home") if PurePosixPath(other).is_relative_to(path))
    other = _find_above(path, reserved) or next(within, None)
    return f"it overlaps {other}, which belongs to the host or the cluster" if other else None


def _list_cluster_directories(site: Site, *, has_mysql: bool) -> list[str]:
    names = ("mesos.master.work_dir", "mesos.slave.work_dir", "zookeeper.data_dir", "zookeeper.home")
    directories = [*(directory for name in names for directory in site.values_in_use(name)), state_path()]
    if has_mysql and site.mysql.volume:
        directories.append(site.mysql.volume)
    if site.having("registry"):
        directories.append(site.registry.data_dir)
    return directories


def _find_above(path: str, directories: Iterable[str]) -> str | None:
    return next((other for other in directories if PurePosixPath(path).is_relative_to(other)), None)
