"""Survey a host for `adopt`: read its packages, daemons and containers. Nothing is changed.

Each daemon is read with the facts of the step that configures it, so the survey shows what `verify` compares. A part
that cannot be read is noted with its cause, and costs no other part.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from typing import Any

from runbook.cluster.access.installed import RULES, HostAccess, InstalledAccess
from runbook.engine.hosts import Hosts
from runbook.errors import AuthenticationRefused, HostKeyUnknown, StepFailed
from runbook.hosts.facts import Found, HostFacts, Unknown
from runbook.hosts.facts.daemons import ProcessSearch
from runbook.hosts.facts.docker import DAEMON_NAMES, DAEMON_WORD, UNIT, daemon_json
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileDigest, matching_files, text_of
from runbook.hosts.facts.listeners import ListeningSockets
from runbook.hosts.facts.packages import InstalledPackage, RpmFile
from runbook.hosts.facts.processes import Processes
from runbook.hosts.facts.system import DaemonSupport, HostPlatform, Platform, Uname, support_for
from runbook.hosts.facts.units import Unit
from runbook.hosts.ssh.state_directory import state_path
from runbook.operations.adopt.containers import ContainerSurvey
from runbook.operations.adopt.member import MemberSurvey, host_port
from runbook.operations.adopt.reports import DaemonAnswer
from runbook.overview.leftovers import rsyslog_rules
from runbook.services.common.daemon.containers import daemon_containers
from runbook.services.common.daemon.desired import declarable
from runbook.services.common.daemon.flag_source import ConfiguredFlag
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.hiding import shown
from runbook.services.common.daemon.launch import DaemonProcess
from runbook.services.common.daemon.running import foreign_flags, waiting_flags
from runbook.services.common.daemon.steps import ConfiguredDaemon, PackagedDaemon
from runbook.services.common.daemon.zk_url import ZkUrl
from runbook.services.common.machines import MACHINE_FACTS, MachineReport, is_numeric, normal, without_port
from runbook.services.docker import settings as docker_settings
from runbook.services.docker import steps as docker
from runbook.services.marathon.instances import steps as marathon
from runbook.services.mesos.flags import MASTER, SLAVE
from runbook.services.mesos.master import steps as master_steps
from runbook.services.mesos.slave import steps as slave_steps
from runbook.services.versions.docker_package import docker_packages, installed_docker
from runbook.services.versions.inventory import has_cgroup_v2
from runbook.site import Role, Site
from runbook.site.roles import CLUSTER_ROLES, ROLES
from runbook.steps.installing import from_packages

PACKAGES = ("mesos", "marathon")
"""The packages whose versions are read, besides that of Docker."""
_LEADER_FLAGS = {MASTER: "zk", SLAVE: "master", marathon.PROGRAM: "master"}


@dataclass(frozen=True)
class DaemonSurvey:
    """A daemon on one host: whether it runs, its flags, and its drop-ins that no package installed.

    `problem`: why the host does not show it. `report`: its own answer, if it was asked. `declarable`: its settings
    that have no parameter of their own, as far as `flags` or `settings` may have them. `waiting`, `waiting_drop_ins`:
    the names of the further settings and of the drop-ins that only its next start activates. `keys`: all those of
    daemon.json that could be declared or allowed.
    """

    running: bool = False
    flags: Flags | None = None
    drop_ins: tuple[str, ...] = ()
    process: DaemonProcess | None = None
    problem: str = ""
    report: DaemonAnswer | None = None
    declarable: Mapping[str, Any] = field(default_factory=dict, repr=False)
    waiting: tuple[str, ...] = ()
    waiting_drop_ins: tuple[str, ...] = ()
    keys: tuple[str, ...] = ()
    is_installed = False  # the survey does not look for its program

    @classmethod
    def read(cls, step: PackagedDaemon, host: HostFacts) -> DaemonSurvey:
        """Read the daemon of a step. Raises the errors of the connection."""
        daemon = cls()
        try:
            if isinstance(step, ConfiguredDaemon):
                flags = Flags.read(step.flags, host)
                if flags.launch.problem:
                    return cls(problem=flags.launch.problem)
                daemon = cls(bool(flags.launch.process), flags, process=flags.launch.process)
            elif process := _find_docker_process(host):
                daemon = cls(True, process=process)
            if step.unit_on(host).active in ("active", "activating", "reloading"):
                daemon = replace(daemon, running=True)
            daemon = replace(daemon, drop_ins=tuple(file.name for file in step.foreign_drop_ins(host)))
            if daemon.drop_ins and daemon.running:
                daemon = replace(daemon, waiting_drop_ins=tuple(file.name for file in step.waiting_drop_ins(host)))
            if daemon.flags and daemon.is_known:
                waiting = tuple(flag.variable or flag.name for flag in waiting_flags(daemon.flags))
                daemon = replace(daemon, waiting=waiting)  # also if the program cannot be asked for its flags
                return replace(daemon, declarable=declarable(flags, host))
            if daemon.flags is None and daemon.running:
                file = docker_settings.DaemonJson.of(host)
                daemon = replace(daemon, waiting=file.waiting_keys, keys=tuple(file.list_undeclared(())))
                return replace(daemon, declarable=docker_settings.declarable(daemon_json(host)))
            return daemon
        except StepFailed as error:
            return replace(daemon, problem=error.message)

    def reporting(self, report: DaemonAnswer) -> DaemonSurvey:
        """Return a copy with the daemon's API answer. One that answers counts as running, even without a process."""
        return replace(self, report=report, running=self.running or not report.problem)

    @property
    def unfiled(self) -> list[ConfiguredFlag]:
        """The flags without a parameter of a process that no unit started; no file is known to set them."""
        if self.flags is None or self.process is None or self.process.unit:
            return []
        return [flag for flag in self.flags.running.values() if flag.is_flag and flag.name not in self.flags.source.own]

    @property
    def settings(self) -> Mapping[str, Any]:
        """The `declarable` settings, and the known, non-secret flags of a process that no unit started.

        A variable is a flag only if the daemon reports it: an image may set others.
        """
        settings = {}
        for flag in self.unfiled:
            is_accepted = not flag.variable or self.reported.get(flag.name) == flag.value
            if is_accepted and flag.is_known and shown(flag.value) == flag.value:
                settings[flag.name] = flag.value
        return {**settings, **self.declarable}

    def list_undeclared(self, declared: Collection[str], _usual: Sequence[str], _peers: Sequence[Any]) -> Iterator[str]:
        """Yield the settings that `verify` reports despite `declared`."""
        yield from (key for key in self.keys if key not in declared)
        if self.flags:
            unfiled = (flag for flag in self.unfiled if flag.name not in declared)
            for flag in (*foreign_flags(self.flags, frozenset(declared)), *unfiled):
                yield flag.variable or flag.name

    def judge_process(self, platform: HostPlatform, unit: str, is_packaged: bool) -> tuple[DaemonSupport, str]:
        """Return the support for its process, and what prevents a change. `unit` is the one that steps control."""
        assert self.process is not None
        container, own = self.process.container, self.process.unit
        support = support_for(platform, container=container, has_unit=bool(own), is_packaged=is_packaged)
        return support, "" if own == unit else f"its unit is not {unit}.service"

    @property
    def reported(self) -> Mapping[str, str]:
        """The flags in the daemon's API answer; empty if it gave none."""
        return self.report.flags if self.report else {}

    @property
    def is_known(self) -> bool:
        """Whether its process, its answer or its unit shows its flags. Only then does a missing flag mean a default."""
        return bool(self.process or self.reported or (self.flags and self.flags.launch.next_start))

    def flag(self, name: str) -> str | None:
        """Return the value of a flag in the process, else in the daemon's answer, else in its files; or None."""
        if self.flags and (self.process or not self.reported):
            with suppress(StepFailed):  # see `undetermined`
                return self.flags.value(name)
        return self.reported.get(name)

    @property
    def undetermined(self) -> list[str]:
        """The error for each flag with a parameter whose value neither the host nor the running daemon shows."""
        causes = []
        if self.flags and self.running and not self.reported:
            for name in sorted(self.flags.source.own):
                try:
                    self.flags.value(name)
                except StepFailed as error:
                    causes.append(error.message)
        return causes

    def port(self, name: str, default: int) -> str:
        """Return the value of a flag for a port; for a container, the port of the host that leads to it."""
        return host_port(self.process, self.flag(name) or str(default))

    def variable(self, name: str) -> str | None:
        """Return the value of a variable of the process or, if none runs, of its next start; None if it is not set."""
        if self.flags is None:
            return None
        if process := self.flags.launch.process:
            return process.environment.get(name)
        variable = self.flags.upcoming.get(self.flags.source.read_as_flag(name) or name)
        return variable.value if variable else None


def _find_docker_process(host: HostFacts) -> DaemonProcess | None:
    search = ProcessSearch(host, UNIT, DAEMON_NAMES, DAEMON_WORD)
    process = search.process()
    return DaemonProcess(process.pid, process.user, (), {}, search.owner(process)) if process else None


@dataclass(frozen=True)
class HostSurvey:
    """What one host reported.

    login: the address at which SSH reached it. hostname: the output of `uname -n`. machine: its identity and addresses,
    and what the `names` mean on it. packages: the version-release of each of PACKAGES that is installed. docker: name
    and version of Docker's package. packaging: as in `mesos.packaging`. zk: the first line of /etc/mesos/zk.
    rpms: SHA-256, package, version-release and path of each RPM file. rules: rsyslog's files for Mesos, by path.
    ports: its listening TCP ports; None if they are unknown. unread: the cause for each part that could not be read.
    down: the name of each container in which the daemon of a role is down. cgroup_v2: it has only cgroup v2.
    access: its rules of chapter 9; None if it has none, or they are unknown.
    """

    login: str
    hostname: str
    machine: MachineReport
    daemons: Mapping[str, DaemonSurvey] = field(default_factory=dict)
    member: MemberSurvey = field(default_factory=MemberSurvey)
    containers: ContainerSurvey = field(default_factory=ContainerSurvey)
    packages: Mapping[str, str] = field(default_factory=dict)
    docker: tuple[str, str] | None = None
    packaging: str = "mesosphere"
    zk: str = field(default="", repr=False)
    rpms: tuple[tuple[str, str, str, str], ...] = ()
    rules: Mapping[str, str] = field(default_factory=dict, repr=False)
    platform: HostPlatform | None = None
    ports: frozenset[int] | None = frozenset()
    unread: Mapping[str, str] = field(default_factory=dict)
    down: Mapping[Role, str] = field(default_factory=dict)
    cgroup_v2: bool = False
    access: HostAccess | None = None

    @classmethod
    def read(cls, site: Site, login: str, host: HostFacts) -> HostSurvey:
        """Read a host. `site` is preliminary. Raises errors of the connection, and StepFailed if it shows nothing."""
        first: list[AnyFact] = [Platform(), ListeningSockets(), Processes(), *map(InstalledPackage, PACKAGES)]
        first += docker_packages()
        host.load([*MACHINE_FACTS, *first, *(Unit(facts.unit) for facts in ROLES.values() if facts.package)])
        if isinstance(host[Processes()], Unknown):
            host.need(Uname())
        unread: dict[str, str] = {}

        def part[Part](name: str, read: Callable[[HostFacts], Part], otherwise: Part) -> Part:
            try:
                return read(host)
            except StepFailed as error:
                unread.setdefault(name, error.message)
                return otherwise

        hostname = part("name and addresses", lambda host: host.need(Uname()).hostname, login.replace(".", "-"))
        only_login = MachineReport(normal(hostname), login, (login,) if is_numeric(login) else (), (), {})
        packages = part("packages", _read_package_versions, dict[str, str]())
        slave_unit = host[Unit(SLAVE)]  # if it is unknown, that is the problem of the daemon
        is_apache = isinstance(slave_unit, Found) and "wrapper agent" in slave_unit.value.properties.get(
            "ExecStart", ""
        )
        packaging = "apache" if is_apache else "mesosphere"
        # Each daemon is read from the files that the host's packages use.
        installed = {
            "mesos": site.mesos.model_copy(update={"packaging": packaging}),
            "marathon": site.marathon.model_copy(update={"version": packages.get("marathon", site.marathon.version)}),
        }
        steps = daemon_steps(site.model_copy(update=installed))
        host.load(
            fact for step in steps.values() if isinstance(step, ConfiguredDaemon) for fact in step.flags.needed_facts
        )
        platform = part("system", lambda host: host.need(Platform()), None)
        has_rpm = platform is not None and platform.package_manager == "rpm" and "packages" not in unread
        survey = cls(
            login,
            hostname,
            part("name and addresses", MachineReport.read, only_login),
            daemons={unit: DaemonSurvey.read(step, host) for unit, step in steps.items()},
            member=MemberSurvey.read(host),
            containers=ContainerSurvey.read(host),
            packages=packages,
            docker=part("packages", installed_docker, None),
            packaging=packaging,
            access=part("access rules", _read_access, None),
            zk=part("/etc/mesos/zk", lambda host: text_of(host, "/etc/mesos/zk") or "", "").partition("\n")[0],
            rpms=part("RPM files", lambda host: tuple(_find_rpm_files(host)), ()) if has_rpm else (),
            rules=part("rules of rsyslog", _read_rsyslog_rules, {}),
            platform=platform,
            ports=_read_listening_ports(host),
            unread=unread,
            cgroup_v2=part("system", has_cgroup_v2, False),
        )
        resolved = part("name and addresses", partial(MachineReport.read, names=survey.names), survey.machine)
        is_known = not (survey.containers.problem or survey.problems)
        down = (
            part("stopped containers", partial(survey._find_down_containers, site), dict[Role, str]())
            if is_known
            else {}
        )
        return replace(survey, machine=resolved, down=down)

    def _find_down_containers(self, site: Site, host: HostFacts) -> dict[Role, str]:
        """Ask Docker for containers of the daemons that do not run on this host. Return their names by role."""
        roles = [role for role in CLUSTER_ROLES if not (self.runs(role) or self.of(role).is_installed)]
        return {role: container.name for role, container in daemon_containers(site, host, roles).items()}

    def probed(self, site: Site) -> HostSurvey:
        """Probe the usual ports of the daemons without a process. Return a copy that includes those that answer."""
        survey = self
        for role, facts in ROLES.items():
            for port in facts.usual_ports:
                if not self.runs(role) and (self.ports is None or port in self.ports):
                    report = DaemonAnswer.ask(site, role, [self.login], port)
                    survey = survey if report.problem else survey.reporting(role, report)
        return survey

    def reporting(self, role: Role, report: DaemonAnswer) -> HostSurvey:
        """Return a copy in which the daemon of a role has its answer over the network."""
        daemon = self.of(role).reporting(report)
        if isinstance(daemon, MemberSurvey):
            return replace(self, member=daemon)
        return replace(self, daemons={**self.daemons, ROLES[role].unit: daemon})

    @property
    def problems(self) -> list[str]:
        """Why daemons that may run here could not be read."""
        causes = (self.member.problem, *(daemon.problem for daemon in self.daemons.values()))
        return list(dict.fromkeys(filter(None, causes)))

    def daemon(self, name: str) -> DaemonSurvey:
        return self.daemons.get(name, DaemonSurvey())

    def of(self, role: Role) -> DaemonSurvey | MemberSurvey:
        """Return the daemon of a role. That of a role in a container does not run."""
        return self.member if role == "zookeeper" else self.daemon(ROLES[role].unit)

    def has(self, address: str) -> bool:
        return self.machine.is_meant_by(address) or self.login in (self.machine.resolve(address) or (address,))

    def meanings(self, address: str) -> tuple[str, ...]:
        """Resolve an address or name as this host does. Return addresses that are also valid on other hosts."""
        if self.has(address):
            return (self.machine.interface(address) or self.login,)
        return self.machine.resolve(address) or (normal(address),)

    def runs(self, role: Role) -> bool:
        """Return whether the daemon of a role runs. The roles that are containers have none."""
        return self.of(role).running

    def port(self, role: Role) -> int:
        """Return the port of the host at which the daemon of a role serves clients."""
        flag = ROLES[role].ports[0].rpartition(".")[2]  # the parameter has the name of the flag
        usual = ROLES[role].usual_ports[0]
        return number(self.of(role).port(flag, usual)) or usual

    def reached_at(self, role: Role, port: int) -> int:
        """Return the host's port that leads to the `port` which a role's daemon announces, perhaps in a container."""
        process = self.of(role).process
        return process.host_port(port) if process else port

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
        """The masters (`host:port`) that daemons name directly, and not through ZooKeeper."""
        return [flag for flag in self.leader_flags if re.fullmatch(r"[\w.-]+:\d+", flag)]

    @property
    def advertised(self) -> list[str]:
        """The running daemons' `hostname` and `ip` flags. The slave's come first: renaming it ends its tasks."""
        daemons = (self.daemon(unit) for unit in (SLAVE, MASTER, marathon.PROGRAM))
        flags = (daemon.flag(name) for daemon in daemons if daemon.running for name in ("hostname", "ip"))
        return [normal(flag) for flag in flags if flag]

    @property
    def names(self) -> list[str]:
        """The names of hosts in this host's settings."""
        addresses = [self.login, *self.advertised, *self.clients_of, *map(without_port, self.fixed_masters)]
        addresses += (server.addresses[0][0] for server in self.member.servers.values())
        addresses += map(without_port, self.ensemble[0] if self.ensemble else ())
        return [address for address in addresses if not is_numeric(address)]

    @cached_property
    def url(self) -> str:
        """The ZooKeeper URL of the running daemons. If none runs, that of their next start, or of /etc/mesos/zk."""
        if any(self.daemon(unit).running for unit in _LEADER_FLAGS):
            return next(filter(zookeeper_url, self.leader_flags), "")
        upcoming = (self.daemon(unit).flag(name) or "" for unit, name in _LEADER_FLAGS.items())
        return next(filter(zookeeper_url, upcoming), self.zk)

    @property
    def ensemble(self) -> tuple[tuple[str, ...], str] | None:
        """The members (`host:port`) and the path in `url`; None if there is no such URL."""
        return zookeeper_url(self.url)


def number(text: str | None) -> int | None:
    """Return the number in the value of a setting; None if it has none."""
    return int(text) if text and text.isdecimal() else None


def with_url(surveys: Iterable[HostSurvey]) -> list[HostSurvey]:
    """Return the hosts whose running daemons use a ZooKeeper URL; without any, all with a URL, which may be stale."""
    hosts = [host for host in surveys if host.ensemble]
    return [host for host in hosts if host.leader_flags] or hosts


def _read_package_versions(host: HostFacts) -> dict[str, str]:
    packages = (from_packages(host, InstalledPackage(name)) for name in PACKAGES)
    return {package.name: package.version for package in packages if package}


def _read_rsyslog_rules(host: HostFacts) -> dict[str, str]:
    return {file.path: file.text for file in rsyslog_rules(host, "mesos")}


def _read_access(host: HostFacts) -> HostAccess | None:
    return host.need(InstalledAccess()) if text_of(host, RULES) else None


def _read_listening_ports(host: HostFacts) -> frozenset[int] | None:
    """Return the TCP ports on which the host listens; None if they cannot be read."""
    sockets = host[ListeningSockets()]
    if not isinstance(sockets, Found):
        return None
    return frozenset(socket.port for socket in sockets.value if socket.protocol == "tcp")


def _find_rpm_files(host: HostFacts) -> Iterator[tuple[str, str, str, str]]:
    """Yield SHA-256, package, version and path of each valid RPM file among the artifacts, or of Marathon."""
    patterns = (f"{state_path('artifacts')}/*/*.rpm", "/tmp/marathon*.rpm", "/root/marathon*.rpm")
    paths = [file.path for file in matching_files(host, *patterns) if file.kind == "file"]
    host.load([*map(FileDigest, paths), *map(RpmFile, paths)])
    for path in paths:
        match host[FileDigest(path)], host[RpmFile(path)]:
            case Found(digest), Found(package):  # an aborted download is of no use
                yield digest, package.name, package.version, path


def zookeeper_url(text: str) -> tuple[tuple[str, ...], str] | None:
    """Return the members (`host:port`) and the path of a URL such as `zk://a:2181,b:2181/mesos`; None for others."""
    url = ZkUrl.parse(text)
    return (url.members, url.path.rstrip("/")) if url else None


def survey(hosts: Hosts) -> dict[str, HostSurvey | str]:
    """Return the survey of each host by its address, or the reason why there is none. `hosts.site` is preliminary."""
    logins = {host.name: host.address for host in hosts}
    surveys = hosts.examine(lambda host: HostSurvey.read(hosts.site, logins[host.name], host))
    return {
        logins[name]: _describe_failure(result) if isinstance(result, Unknown) else result
        for name, result in surveys.items()
    }


class RefusedLogin(str):
    """The reason why a host has no survey, if the host has refused the login."""


class UnknownKey(str):
    """The same, if its key is not known. `hint` tells how to add it."""

    hint = ""


def _describe_failure(result: Unknown) -> str:
    if isinstance(result.error, HostKeyUnknown):
        reason = UnknownKey(result)
        reason.hint = result.error.hint or ""
        return reason
    return RefusedLogin(result) if isinstance(result.error, AuthenticationRefused) else str(result)


def machines(hosts: Hosts, names: Iterable[str] = ()) -> dict[str, MachineReport]:
    """Return the report of each host that answers, by its address, with `names` resolved on it."""
    reports = hosts.examine(partial(MachineReport.read, names=tuple(names)))
    return {host.address: report for host in hosts if isinstance(report := reports[host.name], MachineReport)}


def daemon_steps(site: Site) -> Mapping[str, PackagedDaemon]:
    """Return the step for each packaged daemon, by unit name."""
    host = site.hosts[0]
    return {
        MASTER: master_steps.master_service(site),
        SLAVE: slave_steps.slave_service(site, host),
        marathon.PROGRAM: marathon.service(site, host),
        UNIT: docker.service(site),
    }
