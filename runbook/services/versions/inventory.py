"""The versions that are installed on the hosts, and those that their daemons run.

Sources: rpm(8); proc(5). The daemons of Mesos, and Marathon, load a library whose name has the version of Mesos.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from runbook.remote.hosts import Hosts, Output
from runbook.remote.probes import unit_properties, values
from runbook.remote.ssh.shell import Facts, facts, quote
from runbook.services.versions.docker_package import docker_probe
from runbook.services.versions.table import Component
from runbook.site import HostParameters, Role, Site
from runbook.steps.move_me import DAEMON_PROCESSES, HERTZ, started_at, watched
from runbook.steps.yum import newest as newest
from runbook.steps.yum import newest_probe as newest_probe

PACKAGED: Mapping[Role, Component] = {
    "mesos_master": Component.MESOS,
    "mesos_slave": Component.MESOS,
    "marathon": Component.MARATHON,
    "docker": Component.DOCKER,
}
"""The roles whose program comes from a package, in the order of an upgrade."""

UNREADABLE = "?"
"""The version of a package if rpm fails."""
EARLIER = "an earlier package"
"""The version of a daemon that started before its package was installed, if the process does not reveal more."""

_PACKAGES = """\
package() {
  answer=$(LC_ALL=C rpm -q --qf 'is %{VERSION}-%{RELEASE} %{INSTALLTIME}\\n' "$2" 2>&1)
  case $answer in
    (*error:*) echo "package=$1 ? 0";;
    (*"is not installed"*) ;;
    (*"is "[0-9]*) echo "package=$1 ${answer##*is }";;
    (*) echo "package=$1 ? 0";;
  esac
}
"""

# Field 22 of /proc/PID/stat is the start of a process in clock ticks since boot.
_DAEMONS = r"""
echo "hertz=$_hertz"
for pair in "mesos_master:$master" "mesos_slave:$slave" "marathon:$marathon"; do
  pid=${pair#*:}
  { read -r stat < "/proc/${pid:-0}/stat"; } 2>/dev/null || continue
  set -- ${stat##*) }
  echo "daemon=${pair%:*} ${20} $(sed -n '/\/libmesos-/ { s|.*/libmesos-||p; q; }' "/proc/$pid/maps" 2>/dev/null)"
done
systemctl show -p ExecStart mesos-slave 2>/dev/null | sed -n 's/.*mesos-init-wrapper \([a-z]*\).*/slave=mesos-\1/p'
"""

# The unit's main process may be a wrapper, whose command line does not show the flags. A wrapper loads no libmesos.
_WORK_DIR = r"""
for pid in $slave $(daemon_processes 'mesos-(slave|agent)' '.*'); do
  grep -qsF /libmesos- "/proc/$pid/maps" || continue
  grep -qszE '^(--work_dir|MESOS_WORK_DIR)=' "/proc/$pid/cmdline" "/proc/$pid/environ" || echo work_dir=unset
done
"""

CGROUP = '[ ! -e /sys/fs/cgroup/cgroup.controllers ] || echo "cgroup=2"\n'
"""Prints `cgroup=2` if only the unified hierarchy is mounted (the kernel's cgroup-v2.rst, 'Core Interface Files')."""

STORAGE_DRIVER = (
    "timeout 20 docker info 2>/dev/null | sed -n 's/^ *Storage Driver: /driver=/p; s/^ *Supports d_type: /d_type=/p'\n"
)


def package_of(site: Site, component: Component) -> tuple[str, str | None]:
    """Return the name of a component's package, and its version in the parameters."""
    section = site.value(component.lower())
    return section.package, section.version


def question(site: Site) -> str:
    """Return the sh text whose output `HostVersions.read` reads. It changes nothing."""
    components = (Component.MESOS, Component.MARATHON)
    calls = "".join(f"package {component} {quote(package_of(site, component)[0])}\n" for component in components)
    calls += docker_probe(site.docker.package)
    calls += f'docker_name=${{docker_rpm%% *}}; package {Component.DOCKER} "${{docker_name:-docker}}"\n'
    calls += unit_properties("mesos-master", master="MainPID")
    calls += unit_properties("mesos-slave", slave="MainPID")
    calls += unit_properties("marathon", marathon="MainPID")
    return f"(\n{_PACKAGES}{calls}{HERTZ}{_DAEMONS}{DAEMON_PROCESSES}{_WORK_DIR}{CGROUP}{watched(['/'])})\n"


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
    def read(cls, output: str) -> HostVersions:
        """Parse the output of `question`."""
        present = facts(output)
        packages = {Component(words[0]): words[1:] for words in map(str.split, values(output, "package"))}
        daemons = {words[0]: words[1:] for words in map(str.split, values(output, "daemon"))}
        running: dict[Role, str] = {}
        outdated: set[Role] = set()
        for role, component in PACKAGED.items():
            if role not in daemons or component not in packages:
                continue
            (version, installed_at, *_), (ticks, *library) = packages[component], daemons[role]
            started = started_at(Facts(present | {"ticks": ticks}))
            running[role] = version
            if started is None or int(installed_at) > started:
                loaded = library[0].removesuffix(".so") if library and component is Component.MESOS else EARLIER
                running[role] = loaded
                outdated.add(role)
            elif "(deleted)" in library:
                outdated.add(role)
        installed = {component: words[0] for component, words in packages.items()}
        return cls(
            installed,
            running,
            frozenset(outdated),
            cgroup_v2=present.get("cgroup") == "2",
            slave_program=present.get("slave", ""),
            default_work_dir="work_dir" in present,
        )

    def in_effect(self, role: Role) -> str:
        """Return the version that the daemon of a role runs, or would run if it started; empty if there is none."""
        return self.running.get(role) or self.installed.get(PACKAGED[role], "")


@dataclass(frozen=True)
class Inventory:
    """The versions on some hosts of a site, by their names. `silent`: why each of the others gave no answer."""

    site: Site
    hosts: Mapping[str, HostVersions]
    silent: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def ask(cls, hosts: Hosts) -> Inventory:
        """Ask these hosts at once. Errors are not raised."""
        return cls.read(hosts.site, hosts.run(question(hosts.site)))

    @classmethod
    def read(cls, site: Site, outputs: Mapping[str, Output]) -> Inventory:
        """Parse the outputs of `question`, by the names of their hosts."""
        answers = {name: HostVersions.read(output.stdout) for name, output in outputs.items() if output.ok}
        return cls(site, answers, {name: output.failure() for name, output in outputs.items() if not output.ok})

    def of(self, component: Component) -> Iterator[tuple[HostParameters, Role, HostVersions]]:
        """Yield each host that answered with each of its roles that need a component, the masters first."""
        for role in (role for role, needed in PACKAGED.items() if needed is component):
            for host in self.site.having(role):
                if host.name in self.hosts:
                    yield host, role, self.hosts[host.name]

    def installed(self, component: Component) -> dict[str, str]:
        """Return the installed version of a component by host, for the hosts that need and have it."""
        hosts = ((host.name, versions.installed) for host, _, versions in self.of(component))
        return {name: installed[component] for name, installed in hosts if component in installed}
