"""The report of a host for preflight: its clock, its facts, and its ports as this machine sees them."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from runbook._util.concurrency import run_concurrently
from runbook.engine.hosts import Hosts, Output
from runbook.engine.probes import skew, timed
from runbook.errors import RunbookError, TunnelFailed
from runbook.hosts.facts import FactUnknown, HostFacts
from runbook.hosts.facts.disks import Disk, DiskSpace
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileText, PathStatus
from runbook.hosts.facts.listeners import ListeningSockets
from runbook.hosts.facts.packages import InstalledPackage
from runbook.hosts.facts.system import (
    HOSTS_FILE,
    NAME_FACTS,
    OS_RELEASE,
    Capacity,
    Platform,
    ProgramPath,
    ReaderId,
    loopback_names,
)
from runbook.hosts.facts.units import SystemState, Unit
from runbook.hosts.ssh.routes import open_connection, through_ssh
from runbook.hosts.ssh.state_directory import state_path
from runbook.services.common.daemon.containers import DaemonContainer, daemon_containers
from runbook.services.common.machines import MACHINE_FACTS, MachineReport
from runbook.site import ROLES, HostParameters, Role, Site
from runbook.views.findings import Finding, Severity

CONNECT_TIMEOUT = 2.0
"""Seconds after which a port without any answer, not even a refusal, counts as closed by a firewall."""
TOOLS = (
    *("awk", "base64", "cat", "chmod", "chown", "cp", "cut", "date", "df", "dirname", "env", "find", "flock"),
    *("getconf", "grep", "head", "ls", "mkdir", "mktemp", "mv", "od", "readlink", "rm", "sed", "sha256sum", "sleep"),
    *("sort", "stat", "sync", "tail", "timeout", "tr", "xargs"),
)
"""The programs that the scripts of steps and checks call."""
FIREWALLD = Unit("firewalld")
FILE_SYSTEMS = FileText("/proc/filesystems")
(DOCKER_ROOT,) = ROLES["docker"].disk
DOCKER_PACKAGES = (*ROLES["docker"].usual_packages, "docker-common", "podman-docker")
"""Packages with another Docker, which conflict with docker-engine."""
DOCKER_POLICIES = ("docker-selinux", "container-selinux")
"""SELinux policies of other Docker packages. They conflict with docker-engine-selinux, which docker-engine requires
(docker-engine-selinux.spec of 1.11.1: Conflicts; containers/container-selinux issue 35)."""


@dataclass(frozen=True)
class HostReport:
    """The report of one host.

    `output`: the readings of its clock, or why the login failed. `facts` fetches what a check needs beyond the usual.
    `reachable`: for each port that this machine tried, whether it answered, even if it refused the connection.
    `tunnelled`: they were tried through SSH. `no_tunnel`: why that was not possible.
    """

    host: HostParameters
    output: Output
    facts: HostFacts = field(repr=False)
    reachable: Mapping[int, bool]
    tunnelled: bool = False
    no_tunnel: TunnelFailed | None = None

    @property
    def machine(self) -> MachineReport:
        """The host's identity and addresses. Raises FactUnknown."""
        return MachineReport.read(self.facts, [self.host.address])

    def has(self, program: str) -> bool:
        """Return whether a program is installed. Raises FactUnknown."""
        return self.facts.value(ProgramPath(program)) is not None

    def disks(self, site: Site) -> dict[str, DiskSpace]:
        """Return the file system of each directory that needs space. Raises FactUnknown."""
        return {path: self.facts.need(Disk(path)) for path in required_space(site, self.host)}

    def containers(self, site: Site) -> dict[Role, DaemonContainer]:
        """Return the containers of the host's daemons, as far as they are known. Each chapter asks again."""
        try:
            return daemon_containers(site, self.facts, self.host.roles)
        except FactUnknown:
            return {}

    @property
    def skew(self) -> float:
        """The host's minimum clock skew in seconds: positive if ahead, negative if behind, 0 if none is measurable."""
        return skew(self.output)

    def ok(self, summary: str) -> Finding:
        """Return the result of a check that found nothing wrong."""
        return Finding(self.host.name, summary, "", "", Severity.OK)

    def unknown(self, error: RunbookError | None = None) -> Finding:
        """Return the result of a check that could not be evaluated. Without `error`, another finding has the cause."""
        if error is None:
            return Finding(self.host.name, "", "", "", Severity.UNKNOWN)
        return Finding(self.host.name, "unknown", error.message, error.hint or "", Severity.UNKNOWN)

    def warning(self, cause: str, evidence: str, hint: str) -> Finding:
        """Return something that an operator should know."""
        return Finding(self.host.name, cause, evidence, hint, Severity.WARNING)

    def problem(self, cause: str, evidence: str, hint: str) -> Finding:
        """Return a finding with the severity `problem`: a chapter would fail on this host."""
        return Finding(self.host.name, cause, evidence, hint, Severity.PROBLEM)


def ask(site: Site, host: HostParameters, hosts: Hosts) -> HostReport:
    """Return the report of one host, and try its ports from this machine, by the route that the chapters take."""
    site = site.on(host)
    output, facts = hosts.only(host.name).run(timed(":"))[host.name], hosts.reading(host.name)
    if not output.ok:
        return HostReport(host, output, facts, {})
    facts.load(_list_usual_facts(site, host))
    ports = sorted(set(site.listening(host).values()))
    try:
        answers = run_concurrently(lambda port: _is_port_reachable(host.address, port), ports)
    except TunnelFailed as error:
        return HostReport(host, output, facts, {}, no_tunnel=error)
    return HostReport(host, output, facts, dict(zip(ports, answers, strict=True)), through_ssh(host.address))


def _is_port_reachable(address: str, port: int) -> bool:
    """Return whether a port answers, even if it refuses the connection.

    A firewall drops packets, or reports that there is no route. Raises TunnelFailed.
    """
    try:
        open_connection(address, port, CONNECT_TIMEOUT).close()
    except ConnectionRefusedError:
        return True
    except OSError:
        return False
    return True


def required_space(site: Site, host: HostParameters) -> dict[str, float]:
    """Return the GB that should be free on a host, by directory."""
    site = site.on(host)
    space = {state_path(): 1.0}
    for role in host.roles:
        for directory, gigabytes in ROLES[role].disk.items():
            path = directory if directory.startswith("/") else site.value(directory)
            space[path] = max(gigabytes, space.get(path, 0))
    return space


def has_loopback_as_found(host: HostFacts) -> bool:
    """Return whether /etc/hosts maps the host's name to the loopback as at its adoption, as Debian's installer does."""
    entries = ", ".join(f"{name} is {address}" for name, address, _ in loopback_names(host))
    return bool(entries) and host.as_found.accepts(f"file {HOSTS_FILE}", entries)


def docker_rivals(site: Site) -> list[InstalledPackage]:
    """Return the facts of Docker's package, and of all that may conflict with it."""
    return list(map(InstalledPackage, dict.fromkeys((site.docker.package, *DOCKER_PACKAGES, *DOCKER_POLICIES))))


def zookeeper_script(site: Site) -> PathStatus:
    return PathStatus(f"{site.zookeeper.home}/bin/zkServer.sh")


def has_zookeeper(site: Site, host: HostFacts) -> bool:
    """Return whether ZooKeeper is installed in the home of the parameters. Raises FactUnknown."""
    script = host.value(zookeeper_script(site))
    return script is not None and script.kind == "file" and bool(script.mode & 0o111)


def _list_usual_facts(site: Site, host: HostParameters) -> Iterator[AnyFact]:
    """Yield the facts that most checks of preflight need, so that they are read in one batch."""
    yield from (ReaderId(), OS_RELEASE, Platform(), Capacity(), SystemState(), FIREWALLD, ListeningSockets())
    yield from map(ProgramPath, (*TOOLS, "rpm", "yum", "ss", "java", "docker"))
    yield from MACHINE_FACTS
    yield from NAME_FACTS
    yield from map(Disk, required_space(site, host))
    if "zookeeper" in host.roles:
        yield from (zookeeper_script(site), FileText(f"{site.zookeeper.conf_dir}/zookeeper-env.sh"))
    if "docker" in host.roles:
        yield FILE_SYSTEMS
        yield from docker_rivals(site)
