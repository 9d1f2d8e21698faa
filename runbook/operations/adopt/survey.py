"""What `adopt` reads on a host. Nothing is changed.

Each daemon is read with the probe of the step that configures it, so the survey shows what `verify` compares.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from runbook.remote.hosts import Hosts
from runbook.remote.probes import COMMAND_OF, HOST_PROCESSES, INSPECT_EACH, values
from runbook.remote.shell import Facts, decoded, facts
from runbook.remote.step import state_path
from runbook.services.common.daemon import ConfiguredDaemon, PackagedDaemon
from runbook.services.common.flags import Flags
from runbook.services.docker import steps as docker
from runbook.services.marathon import steps as marathon
from runbook.services.mesos import steps as mesos
from runbook.services.mesos.flags import MASTER, SLAVE
from runbook.services.registry.steps import FILES
from runbook.services.zookeeper.config import PROCESS, SETTING
from runbook.services.zookeeper.process import OWN_UNIT, UNIT
from runbook.services.zookeeper.steps import RunningMember
from runbook.site import Site
from runbook.steps.images import ASK_DOCKER

PACKAGES = ("mesos", "marathon", "docker-engine", "docker-ce", "docker", "docker-io")
"""The packages whose versions are read. For Docker, the first installed package is used."""

# The probe of the host itself.
HOST = (
    COMMAND_OF
    + HOST_PROCESSES
    + SETTING
    + f"""
echo "hostname=$(uname -n)"
ip -o -4 addr 2>/dev/null | awk '{{ sub("/.*", "", $4); print "address=" $4 }}'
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
  cfg=$(command_of "$pid" | sed 's/.* //')
fi
if [ -r "$cfg" ]; then
  conf=$(cd -P "${{cfg%/*}}" && pwd)  # zkServer.sh names it through a link in its home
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
        return cls(facts(state).get("ActiveState") in ("active", "activating", "reloading"), flags, drop_ins)

    def flag(self, name: str) -> str | None:
        """Return the value of a flag in the daemon's files, its process, or its variables; None if it is not set."""
        if self.flags is None:
            return None
        if name in self.flags.configured:
            return self.flags.configured[name].value
        word = (self.flags.running or {}).get(name)
        if word is not None:
            return word.partition("=")[2]
        return self.variable(f"{self.flags.source.prefix}{name.upper()}")

    def variable(self, name: str) -> str | None:
        """Return the value of a variable in the daemon's files; None if it is not set."""
        variables = self.flags.variables if self.flags else ()
        return next((variable.value for variable in reversed(variables) if variable.name == name), None)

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

    def has(self, address: str) -> bool:
        """Return whether an address or name is this host's."""
        names = {self.login, self.hostname.lower(), self.hostname.lower().partition(".")[0]}
        return address.lower() in names or address in values(self.output, "address")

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

    @property
    def ensemble(self) -> tuple[tuple[str, ...], str] | None:
        """The members (`host:port`) and the path in /etc/mesos/zk; None if there is no such URL."""
        return zookeeper_url(self.facts.get("zk", ""))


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
    surveys: dict[str, HostSurvey | str] = {}
    reports = hosts.run(HOST)
    daemons = _daemons(hosts, {host: HostSurvey(host, output.stdout) for host, output in reports.items() if output.ok})
    containers = hosts.run(CONTAINERS)
    for host in hosts:
        output = reports[host.name]
        if output.ok:
            surveys[host.address] = HostSurvey(
                host.address, output.stdout, daemons[host.name], containers[host.name].stdout
            )
        else:
            surveys[host.address] = str(output.error or output.failure())
    return surveys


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
