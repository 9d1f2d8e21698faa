"""Recognise the cluster's daemons in a step for a unit or a package, however the step spells them."""

import re
from collections.abc import Callable
from fnmatch import fnmatchcase
from functools import partial

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.contained import STARTS_CONTAINER, contained_processes
from runbook.hosts.facts.containers import ContainerDetails
from runbook.hosts.facts.daemons import own_processes
from runbook.hosts.facts.processes import Process, ProcessDetails, Processes
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.site import Role, Site
from runbook.site.roles import CLUSTER_ROLES, ROLES

_JAVA_DAEMON = re.compile(r"[a-z.]*(QuorumPeer|marathon\.)Main|/[^:]*/(bin/marathon|marathon-assembly[^/:]*)")


def roles_of_names(*names: str) -> tuple[Role, ...]:
    """Return the roles whose daemon has a unit or program with one of these names."""
    spellings = [name.removesuffix(".service") for name in names]
    patterns = {role: facts.aliases for role, facts in ROLES.items() if facts.aliases}
    return tuple(role for role, pattern in patterns.items() if any(re.fullmatch(pattern, name) for name in spellings))


def roles_of_unit(host: HostFacts, name: str) -> tuple[Role, ...]:
    """Return the roles whose daemon a unit runs, judged by its names and processes, also in a shell or a container."""
    unit = host.value(Unit(name)) or NO_UNIT
    processes = host.existing([Process(unit.main_pid)] if unit.main_pid else [])
    if processes and processes[0].is_shell:
        processes += host.existing(map(Process, host.need(Processes()).children(unit.main_pid)))
    roles = roles_of_names(
        name, unit.id, *(program for process in processes for program in _list_daemon_names(process))
    )
    commands = " ".join([unit.properties.get("ExecStart", ""), *(process.command for process in processes)])
    if roles or not STARTS_CONTAINER.search(commands):
        return roles
    return roles_of_containers(host, partial(_is_started_by, commands))


def roles_of_containers(host: HostFacts, is_meant: Callable[[ContainerDetails], bool]) -> tuple[Role, ...]:
    """Return the roles whose daemon runs not on the host, but in a container that `is_meant`. Raises FactUnknown."""
    roles = (role for role in CLUSTER_ROLES if not own_processes(host, role))
    found = ((role, daemon) for role in roles for daemon in contained_processes(host, *ROLES[role].process_patterns))
    return tuple(dict.fromkeys(role for role, daemon in found if is_meant(daemon.container)))


def _is_started_by(commands: str, container: ContainerDetails) -> bool:
    """Return whether a unit's `commands` name the container or its image, or run Compose and it is Compose's."""
    config = container.inspected["Config"]
    if re.search("docker[- ]compose", commands) and "com.docker.compose.project" in (config.get("Labels") or {}):
        return True
    return not {container.name, config["Image"]}.isdisjoint(re.split(r"[\s=]", commands))


def _list_daemon_names(process: ProcessDetails) -> list[str]:
    """Return the words that identify a process as a cluster's daemon: its main class, jar or program; else none."""
    if process.name == "java":
        return [word for word in process.arguments if _JAVA_DAEMON.fullmatch(word)]
    if re.fullmatch("docker(-current|-latest)?", process.name):  # `docker run` has that name too
        return [process.name] if "daemon" in process.arguments else []
    name = process.name.removeprefix("lt-")  # see `process_patterns` of the master
    return [name] if name.startswith(("mesos-", "dockerd")) else []


def roles_of_package(site: Site, spec: str) -> tuple[Role, ...]:
    """Return the roles whose daemon is in a package. As for yum, `spec` may have a version, architecture or glob."""
    bare, roles = package_name(spec), []
    for role, facts in ROLES.items():
        names = (*facts.usual_packages, *(site.values_in_use(facts.package) if facts.package else ()))
        if spec in names or any(fnmatchcase(name, bare) for name in names):
            roles.append(role)
    return tuple(roles)


def package_name(spec: str) -> str:
    """Return the name in an argument of `yum install`, without a directory, version or architecture."""
    return re.sub(r"^.*/|-\d.*|\.(x86_64|aarch64|noarch|rpm)$", "", spec)
