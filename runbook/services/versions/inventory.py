"""The versions that are installed on the hosts, and those that their daemons run.

Sources: rpm(8); proc(5). The daemons of Mesos, and Marathon, load a library whose name has the version of Mesos.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from runbook.engine.hosts import Hosts
from runbook.hosts.facts import FactUnknown, HostFacts, Unknown
from runbook.hosts.facts.daemons import main_pid, own_processes
from runbook.hosts.facts.files import FileText, PathStatus, matching_files
from runbook.hosts.facts.options import parse_flags
from runbook.hosts.facts.packages import InstalledPackage
from runbook.hosts.facts.processes import Process, Processes
from runbook.hosts.facts.system import Clock
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.services.versions.docker_package import docker_packages, installed_docker
from runbook.services.versions.table import Component
from runbook.site import HostParameters, Role, Site
from runbook.site.roles import CLUSTER_ROLES, ROLES
from runbook.steps.installing import installed_as
from runbook.steps.services import started_at

PACKAGED: Mapping[Role, Component] = {
    role: Component[facts.software.upper()] for role, facts in ROLES.items() if facts.package
}
"""The roles whose program comes from a package, in the order of an upgrade."""

UNREADABLE = "?"
"""The version of a package if rpm or dpkg fails."""
EARLIER = "an earlier package"
"""The version of a daemon that started before its package was installed, if the process does not reveal more."""

_CGROUP_V2 = PathStatus("/sys/fs/cgroup/cgroup.controllers")


def has_cgroup_v2(host: HostFacts) -> bool:
    """Return whether only the unified hierarchy is mounted (the kernel's cgroup-v2.rst, 'Core Interface Files')."""
    return host.value(_CGROUP_V2) is not None


def zookeeper_jar_version(host: HostFacts, home: str) -> str:
    """Return the version in the name of ZooKeeper's jar; empty if there is none. Raises FactUnknown."""
    jars = [jar for place in (home, f"{home}/lib") for jar in matching_files(host, f"{place}/zookeeper-[0-9]*.jar")]
    if not jars:
        return ""
    return jars[-1].name.removeprefix("zookeeper-").removesuffix(".jar")


def package_of(site: Site, component: Component) -> tuple[str, str | None]:
    section = site.value(component.lower())
    return section.package, section.version


def _read_package_version(site: Site, host: HostFacts, component: Component) -> str:
    """Return the version of a component's package: empty if there is none, or UNREADABLE."""
    name, desired = package_of(site, component)
    try:
        if component is Component.DOCKER:
            name, _ = installed_docker(host, name) or (name, "")
        return installed_as(host, name, desired)
    except FactUnknown:
        return UNREADABLE


def _build_maps_fact(pid: int) -> FileText:
    return FileText(f"/proc/{pid}/maps")


def _read_libmesos(host: HostFacts, pid: int) -> list[str]:
    """Return the words after `libmesos-` in a process's memory map, such as `["1.0.4.so", "(deleted)"]`.

    `(deleted)` means that the file was replaced. The list is empty if there is none; only root can read the map.
    """
    maps = host.value(_build_maps_fact(pid))
    library = re.search(rb"/libmesos-(.*)", maps.content or b"") if maps else None
    return library[1].decode(errors="replace").split() if library else []


def _has_default_work_dir(host: HostFacts) -> bool:
    """Return whether a slave runs without `--work_dir` and without MESOS_WORK_DIR."""
    # The unit's main process may be a wrapper, whose command line does not show the flags. A wrapper loads no libmesos.
    slaves = own_processes(host, "mesos_slave")
    if pid := main_pid(host, ROLES["mesos_slave"].unit):
        slaves += host.existing([Process(pid)])
    for slave in slaves:
        has_flag = "work_dir" in parse_flags(slave.arguments)
        if not has_flag and "MESOS_WORK_DIR" not in (slave.variables or {}) and _read_libmesos(host, slave.pid):
            return True
    return False


def _read_slave_program(host: HostFacts) -> str:
    """Return the program that the slave's unit starts, such as `mesos-agent`; empty if the unit does not show it."""
    unit = host.value(Unit(ROLES["mesos_slave"].unit)) or NO_UNIT
    names = re.findall(r"mesos-init-wrapper ([a-z]+)", unit.properties.get("ExecStart", ""))
    return f"mesos-{names[-1]}" if names else ""


@dataclass(frozen=True)
class HostVersions:
    """The versions on one host.

    installed: the `version-release` of each installed package, or UNREADABLE.
    running: the version of each role's daemon that runs, or EARLIER. Docker's package restarts its daemon.
    outdated: the roles whose daemon still runs a package, or a library of Mesos, that was replaced.
    slave_program: the program that the installed unit of the slave starts; empty if it is unknown.
    default_work_dir: whether the slave runs without the flag work_dir.
    """

    installed: Mapping[Component, str] = field(default_factory=dict)
    running: Mapping[Role, str] = field(default_factory=dict)
    outdated: frozenset[Role] = frozenset()
    cgroup_v2: bool = False
    slave_program: str = ""
    default_work_dir: bool = False

    @classmethod
    def read(cls, site: Site, host: HostFacts) -> HostVersions:
        """Read the versions on a host. Raises FactUnknown, but not for failures of rpm or dpkg."""
        site = site.on(host.name)
        packages = {component: InstalledPackage(package_of(site, component)[0]) for component in PACKAGED.values()}
        units = {role: ROLES[role].unit for role in CLUSTER_ROLES if role in PACKAGED}
        host.load(
            [*packages.values(), *docker_packages(), *map(Unit, units.values()), Processes(), Clock(), _CGROUP_V2]
        )
        installed = {
            component: version for component in packages if (version := _read_package_version(site, host, component))
        }
        processes = host.need(Processes()).processes
        pids = {role: pid for role, unit in units.items() if (pid := main_pid(host, unit)) in processes}
        host.load(map(_build_maps_fact, pids.values()))
        running: dict[Role, str] = {}
        outdated: set[Role] = set()
        for role, pid in pids.items():
            component, library = PACKAGED[role], _read_libmesos(host, pid)
            if component not in installed:
                continue
            running[role] = installed[component]
            started = started_at(host, processes[pid])
            if installed[component] != UNREADABLE and host.need(packages[component]).installed > started:
                running[role] = library[0].removesuffix(".so") if library and component is Component.MESOS else EARLIER
                outdated.add(role)
            elif "(deleted)" in library:
                outdated.add(role)
        return cls(
            installed,
            running,
            frozenset(outdated),
            cgroup_v2=has_cgroup_v2(host),
            slave_program=_read_slave_program(host),
            default_work_dir=_has_default_work_dir(host),
        )

    def in_effect(self, role: Role) -> str:
        """Return the version that the daemon of a role runs, or would run if it started; empty if there is none."""
        return self.running.get(role) or self.installed.get(PACKAGED[role], "")


@dataclass(frozen=True)
class Inventory:
    """The versions on some hosts of a site, by their names. `silent`: why each of the others gave no answer."""

    site: Site
    hosts: Mapping[str, HostVersions]
    silent: Mapping[str, Unknown] = field(default_factory=dict)

    @classmethod
    def ask(cls, hosts: Hosts) -> Inventory:
        """Ask these hosts at once. Errors are not raised."""
        results = hosts.examine(lambda host: HostVersions.read(hosts.site, host))
        answers = {name: result for name, result in results.items() if isinstance(result, HostVersions)}
        silent = {name: result for name, result in results.items() if isinstance(result, Unknown)}
        return cls(hosts.site, answers, silent)

    def of(self, component: Component) -> Iterator[tuple[HostParameters, Role, HostVersions]]:
        """Yield each host that answered with each of its roles that need a component, the masters first."""
        for role in (role for role, needed in PACKAGED.items() if needed is component):
            for host in self.site.having(role):
                if host.name in self.hosts:
                    yield host, role, self.hosts[host.name]

    def desired(self, host: str, component: Component) -> str | None:
        """Return the version that the parameters give a component on a host; None if they accept any."""
        return package_of(self.site.on(host), component)[1]

    def installed(self, component: Component) -> dict[str, str]:
        """Return the installed version of a component by host, for the hosts that need and have it."""
        hosts = ((host.name, versions.installed) for host, _, versions in self.of(component))
        return {name: installed[component] for name, installed in hosts if component in installed}
