"""What `adopt` reads on a host. Nothing is changed.

Each daemon is read with the probe of the step that configures it, so the survey shows what `verify` compares.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

from runbook.concurrency import run_concurrently
from runbook.errors import StepFailed
from runbook.remote.hosts import Hosts
from runbook.remote.probes import COMMAND_OF, HOST_PROCESSES, INSPECT_EACH, values
from runbook.remote.ssh.shell import Facts, decoded, facts
from runbook.remote.ssh.state_directory import state_path
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.steps import ConfiguredDaemon, PackagedDaemon
from runbook.services.common.machines import MachineReport, is_numeric, machine_probe, normal
from runbook.services.docker import steps as docker
from runbook.services.marathon import steps as marathon
from runbook.services.mesos import steps as mesos
from runbook.services.mesos.flags import MASTER, SLAVE
from runbook.services.registry.steps import FILES
from runbook.services.versions.docker_package import docker_probe
from runbook.services.zookeeper.config import PROCESS, SETTING, ServerLine
from runbook.services.zookeeper.process import OWN_UNIT, UNIT
from runbook.services.zookeeper.steps import RunningMember
from runbook.site import HostParameters, Role, Site
from runbook.steps.images import ASK_DOCKER
from runbook.steps.move_me import CONFIGS

PACKAGES = ("mesos", "marathon")
"""The packages whose versions are read, besides that of Docker."""
UNITS: Mapping[Role, str] = {
    "mesos_master": MASTER,
    "mesos_slave": SLAVE,
    "marathon": marathon.PROGRAM,
    "docker": docker.UNIT,
}
"""The key of each role's daemon in `HostSurvey.daemons`."""
_LEADER_FLAGS = {MASTER: "zk", SLAVE: "master", marathon.PROGRAM: "master"}

# The probe of the host itself.
HOST = (
    COMMAND_OF
    + HOST_PROCESSES
    + SETTING
    + machine_probe()
    + docker_probe()
    + f"""
for p in {" ".join(PACKAGES)}; do
  v=$(rpm -q --qf '%{{VERSION}}-%{{RELEASE}}' "$p" 2>/dev/null) && echo "package=$p $v"
done
systemctl show -p ExecStart {SLAVE} 2>/dev/null | grep -q 'mesos-init-wrapper agent' && echo packaging=apache
echo "zk=$(head -n 1 /etc/mesos/zk 2>/dev/null)"
for f in {state_path("artifacts")}/*/*.rpm /tmp/marathon*.rpm /root/marathon*.rpm; do
  [ -f "$f" ] || continue
  s=$(sha256sum < "$f"); echo "rpm=${{s%% *}} $(rpm -qp --qf '%{{NAME}} %{{VERSION}}-%{{RELEASE}}' "$f" 2>/dev/null) $f"
done
for f in /etc/rsyslog.conf /etc/rsyslog.d/*.conf; do
  grep -q '^[^#]*programname.*mesos' "$f" 2>/dev/null && echo "rules=$(base64 < "$f" | tr -d '\\n') $f"
done
for d in /usr/hdp/[0-9]*/zookeeper /opt/*zookeeper* /usr/local/*zookeeper* /usr/lib/zookeeper /usr/share/zookeeper; do
  [ -x "$d/bin/zkServer.sh" ] && echo "home=$d"
done
pid=$(host_processes {PROCESS} | tail -n 1)
! grep -qsxF '{OWN_UNIT}' /etc/systemd/system/*.wants/{UNIT} || echo start_at_boot=yes
cfg=/etc/zookeeper/conf/zoo.cfg
if [ -n "$pid" ]; then
  echo "pid=$pid"; echo "command=$(command_of "$pid")"
  getent passwd "$(awk '$1 == "Uid:" {{ print $3 }}' "/proc/$pid/status")" | sed 's/:.*//; s/^/zookeeper_user=/'
  cfg=$(tr '\\0' '\\n' < "/proc/$pid/cmdline" | tail -n 1)
  case $cfg in (/*) ;; (*) cfg=/proc/$pid/cwd/$cfg;; esac
  tr '\\0:' '\\n\\n' < "/proc/$pid/cmdline" | sed -rn 's,(/bin/[.][.])?(/lib)?/[^/]*(jar|[*])$,,p' |
    sort -u | while read -r d; do
    [ ! -x "$d/bin/zkServer.sh" ] || echo "home=$d"
  done
fi
if [ -r "$cfg" ]; then
  conf=$(cd -P "${{cfg%/*}}" && pwd)  # zkServer.sh names it through a link in its home
  [ ! -x "${{conf%/*}}/bin/zkServer.sh" ] || echo "home=${{conf%/*}}"
  [ "$conf" != "$(readlink -f /etc/zookeeper/conf)" ] || conf=/etc/zookeeper/conf
  echo "conf=$conf/${{cfg##*/}}"; echo "cfg=$(base64 < "$cfg" | tr -d '\\n')"
  data=$(setting dataDir "$cfg"); pids=$data/zookeeper_server.pid
  for f in "$data" /var/run/zookeeper /run/zookeeper; do
    if [ -n "$pid" ] && [ "$(cat "$f/zookeeper_server.pid" 2>/dev/null)" = "$pid" ]; then echo "pid_dir=$f"; fi
  done
  echo "myid=$(head -n 1 "$data/myid" 2>/dev/null | tr -cd 0-9)"
  f=$(setting dynamicConfigFile "$cfg")
  if [ -n "$f" ]; then f=$(absolute "$f"); [ -r "$f" ] && echo "dynamic=$(base64 < "$f" | tr -d '\\n')"; fi
fi
:
"""
)
CONTAINERS = (
    ASK_DOCKER
    + INSPECT_EACH
    + f"""
ids=$(timeout 30 docker ps --no-trunc --format '{{{{.ID}}}} {{{{.Names}}}}' | sed '/ mesos-/d; s/ .*//')
inspect_each 'container={{{{json .}}}}' $ids
{CONFIGS}
cut -d : -f 1 {FILES}/htpasswd 2>/dev/null | head -n 1 | sed 's/^/registry_user=/'
:
"""
)


@dataclass(frozen=True)
class DaemonSurvey:
    """A packaged daemon on one host: whether it runs, its flags, and its drop-ins that no package installed."""

    running: bool = False
    flags: Flags | None = None
    drop_ins: tuple[str, ...] = ()

    @classmethod
    def read(cls, step: PackagedDaemon, state: str) -> DaemonSurvey:
        """Parse a daemon's state, as printed by `step.probe()`."""
        flags = Flags.read(step.flags, state) if isinstance(step, ConfiguredDaemon) else None
        drop_ins = tuple(path.rpartition("/")[2] for _, path in step.foreign_drop_ins(state))
        is_active = facts(state).get("ActiveState") in ("active", "activating", "reloading")
        return cls(is_active or bool(flags and flags.launch.process), flags, drop_ins)

    def flag(self, name: str) -> str | None:
        """Return the effective value of a flag, or None. Raises StepFailed if that of a running daemon is unknown."""
        try:
            return self.flags.value(name) if self.flags else None
        except StepFailed:
            if self.running:
                raise
            return None  # most hosts have the files of daemons that they never run

    def variable(self, name: str) -> str | None:
        """Return the value of a variable of the process or, if none runs, of its next start; None if it is not set."""
        if self.flags is None:
            return None
        if process := self.flags.launch.process:
            return process.environment.get(name)
        variable = self.flags.upcoming_variables.get(name)
        return variable.value if variable else None

    @property
    def foreign(self) -> tuple[str, ...]:
        """The names of the flags and variables that the parameters do not define."""
        return tuple(dict.fromkeys(flag.name for flag in self.flags.foreign(frozenset()))) if self.flags else ()


@dataclass(frozen=True)
class HostSurvey:
    """What one host reported. `login` is the address at which SSH reached it."""

    login: str
    output: str
    daemons: Mapping[str, DaemonSurvey] = field(default_factory=dict)
    docker_output: str = ""

    @cached_property
    def facts(self) -> Facts:
        """The values that occur once, by name."""
        return facts(self.output)

    @cached_property
    def member(self) -> RunningMember:
        """The host's ZooKeeper."""
        return RunningMember.parse(self.output)

    @property
    def hostname(self) -> str:
        """The output of `uname -n`."""
        return self.facts["hostname"]

    @property
    def packaging(self) -> str:
        """Who built the package of Mesos, as in `mesos.packaging`."""
        return self.facts.get("packaging", "mesosphere")

    def daemon(self, name: str) -> DaemonSurvey:
        """Return a daemon by the name of its unit."""
        return self.daemons.get(name, DaemonSurvey())

    @cached_property
    def machine(self) -> MachineReport:
        """The host's identity and addresses, and what the `names` mean on it."""
        return MachineReport.read(self.output)

    def has(self, address: str) -> bool:
        """Return whether an address or name that was read on this host means the host itself."""
        return self.machine.is_meant_by(address) or self.login in (self.machine.resolve(address) or (address,))

    def meanings(self, address: str) -> tuple[str, ...]:
        """Return what an address or name that was read on this host stands for, in a form that holds elsewhere."""
        if self.has(address):
            return (self.machine.interface(address) or self.login,)
        return self.machine.resolve(address) or (normal(address),)

    def runs(self, role: Role) -> bool:
        """Return whether the daemon of a role runs. The roles that are containers have none."""
        return bool(self.member.pid) if role == "zookeeper" else self.daemon(UNITS.get(role, "")).running

    @cached_property
    def servers(self) -> Mapping[int, ServerLine]:
        """The members in the host's zoo.cfg, by id."""
        lines = self.member.config.servers.items()
        return {int(key.partition(".")[2]): server for key, line in lines if (server := ServerLine.parse(line))}

    @cached_property
    def leader_flags(self) -> tuple[str, ...]:
        """Where each running daemon looks for the leading master, the master first: a URL or `host:port`."""
        flags = (self.daemon(unit).flag(name) for unit, name in _LEADER_FLAGS.items() if self.daemon(unit).running)
        return tuple(filter(None, flags))

    @property
    def clients_of(self) -> list[str]:
        """The hosts in the ZooKeeper URLs of the running daemons."""
        urls = filter(None, map(zookeeper_url, self.leader_flags))
        return list(dict.fromkeys(without_port(member) for members, _ in urls for member in members))

    @property
    def fixed_masters(self) -> list[str]:
        """The masters that daemons name directly, and not through ZooKeeper."""
        return [without_port(flag) for flag in self.leader_flags if re.fullmatch(r"[\w.-]+:\d+", flag)]

    @property
    def advertised(self) -> list[str]:
        """What the running daemons call this host. The slave is first: it cannot change its name and keep its tasks."""
        daemons = (self.daemon(unit) for unit in (SLAVE, MASTER, marathon.PROGRAM))
        flags = (daemon.flag(name) for daemon in daemons if daemon.running for name in ("hostname", "ip"))
        return [normal(flag) for flag in flags if flag]

    @property
    def names(self) -> list[str]:
        """The names of hosts in this host's settings."""
        addresses = [self.login, *self.advertised, *self.clients_of, *self.fixed_masters]
        addresses += (server.addresses[0][0] for server in self.servers.values())
        addresses += map(without_port, self.ensemble[0] if self.ensemble else ())
        return [address for address in addresses if not is_numeric(address)]

    @cached_property
    def packages(self) -> Mapping[str, str]:
        """The version-release of each installed package."""
        return dict(_pair(line) for line in values(self.output, "package"))

    @property
    def rpms(self) -> Iterator[tuple[str, str, str, str]]:
        """The RPM files on the host: SHA-256, package, version-release and path."""
        for line in values(self.output, "rpm"):
            match line.split(" ", 3):
                case [sha256, package, version, path]:
                    yield sha256, package, version, path

    @property
    def rules(self) -> Mapping[str, str]:
        """The files of rsyslog with rules for Mesos: their content by path."""
        pairs = (_pair(line) for line in values(self.output, "rules"))
        return {path: decoded(content) for content, path in pairs}

    @cached_property
    def containers(self) -> tuple[Mapping[str, Any], ...]:
        """The running containers, except Mesos tasks, as `docker inspect` shows them."""
        return tuple(map(json.loads, values(self.docker_output, "container")))

    @cached_property
    def url(self) -> str:
        """Where the daemons look for the leading master. Their next start and /etc/mesos/zk count only if none runs."""
        if any(self.daemon(unit).running for unit in _LEADER_FLAGS):
            return next(filter(zookeeper_url, self.leader_flags), "")
        upcoming = (self.daemon(unit).flag(name) or "" for unit, name in _LEADER_FLAGS.items())
        return next(filter(zookeeper_url, upcoming), self.facts.get("zk", ""))

    @property
    def ensemble(self) -> tuple[tuple[str, ...], str] | None:
        """The members (`host:port`) and the path in `url`; None if there is no such URL."""
        return zookeeper_url(self.url)


def without_port(address: str) -> str:
    """Return the host of `host:port`."""
    return address.rpartition(":")[0] or address


def with_url(surveys: Iterable[HostSurvey]) -> list[HostSurvey]:
    """Return the hosts whose URL of ZooKeeper counts. A URL that no daemon uses may be stale, so it comes last."""
    hosts = [host for host in surveys if host.ensemble]
    return [host for host in hosts if host.leader_flags] or hosts


def _pair(line: str) -> tuple[str, str]:
    name, _, value = line.partition(" ")
    return name, value


def zookeeper_url(text: str) -> tuple[tuple[str, ...], str] | None:
    """Return the members (`host:port`) and the path of a URL such as `zk://a:2181,b:2181/mesos`; None for others."""
    match = re.fullmatch(r"zk://(?:[^@/]*@)?([^/@]+)(/.*)", text.strip())
    if match is None:
        return None
    return tuple(host if ":" in host else f"{host}:2181" for host in match[1].split(",")), match[2].rstrip("/")


def survey(hosts: Hosts) -> dict[str, HostSurvey | str]:
    """Return the survey of each host by its address, or the reason why there is none. `hosts.site` is preliminary."""
    reports = hosts.run(HOST)
    daemons = _daemons(hosts, {host: HostSurvey(host, output.stdout) for host, output in reports.items() if output.ok})
    containers = hosts.run(CONTAINERS)

    def completed(host: HostParameters) -> HostSurvey | str:
        output = reports[host.name]
        if not output.ok:
            return str(output.error or output.failure())
        if error := containers[host.name].error:
            return str(error)
        for unit, daemon in daemons[host.name].items():
            if daemon.flags and (problem := daemon.flags.launch.problem):
                return f"could not determine the settings of {unit}: {problem}"
        report = HostSurvey(host.address, output.stdout, daemons[host.name], containers[host.name].stdout)
        return _with_names(report, replace(hosts, members=(host,)))

    return dict(zip((host.address for host in hosts), run_concurrently(completed, hosts), strict=True))


def _with_names(report: HostSurvey, host: Hosts) -> HostSurvey | str:
    """Return a survey with the names in its settings resolved on its host, or the reason why that failed."""
    if not report.names:
        return report
    (output,) = host.run(machine_probe(report.names)).values()
    return replace(report, output=f"{report.output}\n{output.stdout}") if output.ok else output.failure()


def machines(hosts: Hosts, names: Iterable[str] = ()) -> dict[str, MachineReport]:
    """Return the machine that answers at each address, with `names` resolved on it. Silent ones are left out."""
    outputs = hosts.run(machine_probe(names))
    return {host.address: MachineReport.read(outputs[host.name].stdout) for host in hosts if outputs[host.name].ok}


def _daemons(hosts: Hosts, reports: Mapping[str, HostSurvey]) -> dict[str, dict[str, DaemonSurvey]]:
    """Return the daemons of each host in `reports`, read from the files that its packages use."""
    site, daemons = hosts.site, {host: dict[str, DaemonSurvey]() for host in reports}
    kinds: dict[tuple[str, str], list[str]] = {}
    for host, report in reports.items():
        kinds.setdefault((report.packaging, report.packages.get("marathon", site.marathon.version)), []).append(host)
    for (packaging, version), names in kinds.items():
        installed = {
            "mesos": site.mesos.model_copy(update={"packaging": packaging}),
            "marathon": site.marathon.model_copy(update={"version": version}),
        }
        for unit, step in daemon_steps(site.model_copy(update=installed)).items():
            for host, output in hosts.only(*names).run(step.probe()).items():
                daemons[host][unit] = DaemonSurvey.read(step, output.stdout)
    return daemons


def daemon_steps(site: Site) -> Mapping[str, PackagedDaemon]:
    """Return the step for each packaged daemon, by unit name."""
    host = site.hosts[0]
    return {
        MASTER: mesos.master_service(site),
        SLAVE: mesos.slave_service(site, host),
        marathon.PROGRAM: marathon.service(site, host),
        docker.UNIT: docker.service(site),
    }
