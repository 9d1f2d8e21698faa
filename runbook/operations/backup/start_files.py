"""Find the units, wrappers and environment files from which a host's daemons start, whichever tool wrote them."""

import posixpath
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from runbook.cluster.daemon import DAEMON_ROLES, daemon_class
from runbook.engine.hosts import Hosts
from runbook.hosts.facts import FactUnknown, HostFacts
from runbook.operations.backup.definitions import definition, mounted_settings
from runbook.services.common.daemon.containers import daemon_containers
from runbook.services.common.daemon.launch import LaunchQuery
from runbook.services.common.daemon.named_files import NamedFiles
from runbook.services.registry.location import RegistrySettings
from runbook.site import HostParameters, Site

_KERNEL = ("/proc/", "/sys/")
"""A wrapper may read these files. They are not settings, and tar fails on their false sizes."""


@dataclass(frozen=True)
class StartFiles:
    """`unknown`: the daemons that could not be read. `containers`: the definition of each daemon's, by its program.

    `lack`: why the definitions are incomplete. `problem`: why the paths are.
    """

    paths: tuple[str, ...] = ()
    unknown: tuple[str, ...] = ()
    containers: Mapping[str, Any] = field(default_factory=dict, repr=False)
    lack: str = ""
    problem: str = ""


def _find_non_systemd_files(host: HostFacts, query: LaunchQuery) -> set[str]:
    """Return the job of Upstart or the init script of a daemon without a unit, with the files that it names."""
    job = f"/etc/init/{query.unit}"
    named = NamedFiles(host, query.programs)
    named.follow([f"{job}.conf", f"{job}.override", f"/etc/init.d/{query.unit}", f"/etc/default/{query.unit}"])
    return {posixpath.normpath(path) for path in named.files}


def start_files(hosts: Hosts, host: HostParameters) -> StartFiles:
    """Read the paths from which a host's daemons start, and their containers' definitions. Raises HostUnreachable."""
    queries = _list_launch_queries(hosts.site, host)
    facts = hosts.reading(host.name)
    facts.load(fact for query in queries for fact in query.needed_facts)
    launches = [query.read(facts) for query in queries]
    paths = {posixpath.normpath(path) for launch in launches for path in launch.files}
    for query, launch in zip(queries, launches, strict=True):
        if not (launch.problem or launch.next_start):
            paths |= _find_non_systemd_files(facts, query)
    unknown = [launch.name for launch in launches if launch.problem]
    definitions = {}
    lack = ""
    try:
        for container in daemon_containers(hosts.site, facts, host.roles).values():
            definitions[container.program] = definition(facts, container)
            lack = container.lack or lack
            starters = NamedFiles(facts, ".*/docker")
            starters.follow(container.starters(facts))
            paths.update(mounted_settings(facts, container), starters.files)
    except FactUnknown as error:
        lack = error.message
    paths = {path for path in paths if not path.startswith(_KERNEL)}
    if "registry" in host.roles:
        registry = RegistrySettings.ask(hosts)
        if registry.unknown:
            unknown.append("the registry")
        elif path := _find_registry_file(registry):
            paths.add(path)
    problem = next((launch.problem for launch in launches if launch.problem), "")
    return StartFiles(tuple(sorted(paths)), tuple(unknown), definitions, lack, problem)


def _list_launch_queries(site: Site, host: HostParameters) -> list[LaunchQuery]:
    return [daemon_class(role).build_launch_query(site) for role in DAEMON_ROLES if role in host.roles]


def _find_registry_file(registry: RegistrySettings) -> str | None:
    """Return the host's path of the registry's configuration; None if that is only in the container."""
    mount = registry.mount_of(registry.file)
    if mount is None or not mount.source:
        return None
    return posixpath.normpath(f"{mount.source}/{posixpath.relpath(registry.file, mount.destination)}")
