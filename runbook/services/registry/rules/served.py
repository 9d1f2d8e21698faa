"""Find why the container of the registry or of its web UI does not serve its port.

Source: 'Inspect a container' of Docker's Engine API.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from runbook.cluster.causes import Kind, KnownCause, logged
from runbook.errors import ConnectionCut, EndpointTimeout, EndpointUnreachable, ServiceError
from runbook.hosts.facts import Found, HostFacts, Unknown
from runbook.hosts.facts.containers import ContainerDetails, ContainerLog, InspectedContainer
from runbook.hosts.facts.processes import Processes
from runbook.hosts.facts.replies import HttpReply
from runbook.hosts.facts.system import Clock
from runbook.secrets import mask
from runbook.services.common.rules.limits import SUSPENDED
from runbook.services.common.rules.network import BLOCKED
from runbook.services.docker.rules.messages import OF_IMAGES, OF_STARTS
from runbook.services.docker.rules.published import blocked, suspended
from runbook.services.registry.container import LOG_LINES, ContainerReport
from runbook.site import HostParameters
from runbook.steps.container_host import named_container, publishers
from runbook.steps.containers import Published, way_out
from runbook.views.findings import ApplyCommand, Finding

RECENT = 900
"""Seconds for which an error in the log of a running container counts."""
APPLY = ApplyCommand("{chapter}", "{host}")
_LOG = "docker logs --tail 50 {container}"
_SOURCE = "the state of the container in `docker inspect`"

_COMPLAINT = re.compile(r"error|warn|exception|refused|fatal|panic", re.IGNORECASE)
_STOPS = (0, 2, 137, 143)
"""The exit statuses after `docker stop`. A program in Go that does not handle SIGTERM ends with 2."""

MISSING = KnownCause(
    "container.missing",
    "container missing",
    hint="create {container} again from the parameters",
    command=APPLY,
    source=_SOURCE,
)
STOPPED = KnownCause(
    "container.stopped",
    "container not running",
    hint="start {container}, unless it was stopped on purpose",
    on_host="docker start {container}",
    source=_SOURCE,
)
ENDS = KnownCause(
    "container.ends",
    "container exits by itself",
    hint="correct what its log reports; applying chapter {chapter} replaces a container that differs from the "
    "parameters",
    on_host=_LOG,
    source=_SOURCE,
    kind=Kind.EFFECT,
)
PAUSED = KnownCause(
    "container.paused",
    "container paused",
    hint="unpause {container}, unless it was paused for a snapshot",
    on_host="docker unpause {container}",
    source=_SOURCE,
)
OUT_OF_MEMORY = KnownCause(
    "container.out-of-memory",
    "killed for lack of memory",
    hint="raise the limit of {container} with `docker update --memory`, or free memory on {host}; then start it",
    on_host="docker start {container}",
    source=_SOURCE,
)
PORT_TAKEN = KnownCause(
    "container.port-taken",
    "port used by another program",
    hint="{way_out}; then apply chapter {chapter}",
    on_host="ss -ltnp 'sport = :'{port}",
    source=_SOURCE,
)
OTHER_PORT = KnownCause(
    "container.other-port",
    "container published at another port",
    hint="correct the port in the parameters, or let chapter {chapter} replace {container}, which interrupts the "
    "service",
    command=APPLY,
    source="the ports of the container, compared with the parameters",
)
DETACHED = KnownCause(
    "container.detached",
    "container has no network",
    hint="connect {container} to its network again",
    on_host="docker network connect {network} {container}",
    source=_SOURCE,
)
SILENT = KnownCause(
    "container.silent",
    "container running but not answering",
    hint="wait a minute if {container} has just started; otherwise read its log, and run `docker restart {container}`",
    on_host=_LOG,
    source=_SOURCE,
    kind=Kind.EFFECT,
)
UNREACHABLE = KnownCause(
    "container.unreachable",
    "unreachable from this machine",
    hint="the service answers inside {container}: open port {port} for this machine, or remove it from open_ports, so "
    "that it is reached through SSH",
    on_host="iptables -S",
    source="a request from this machine, compared with one within the container",
    kind=Kind.EFFECT,
)
WRONG_ANSWER = KnownCause(
    "container.wrong-answer",
    "no valid answer",
    hint="{hint}",
    on_host=_LOG,
    source="the 2016 guide, 8.3.2",
    kind=Kind.EFFECT,
)
CAUSES = (
    *(MISSING, STOPPED, ENDS, PAUSED, SUSPENDED, OUT_OF_MEMORY, PORT_TAKEN, OTHER_PORT, DETACHED),
    *(SILENT, BLOCKED, UNREACHABLE, WRONG_ANSWER, *OF_IMAGES, *OF_STARTS),
)


@dataclass(frozen=True)
class ServedPort:
    """A service as the parameters declare it: the container `name`, of the image `tag`, at `port` of a host.

    chapter: the chapter that runs the service. path: the URL path to probe. at_start: the known causes of a failed
    start.
    """

    service: str
    chapter: int
    host: HostParameters
    name: str
    tag: str
    port: int
    container_port: int
    path: str
    at_start: Sequence[KnownCause]

    def container(self, host: HostFacts) -> ContainerDetails | None:
        """Return the service's container: one of the image `tag` that publishes the port, or else the one `name`d."""
        for container in publishers(host, self.name, [self.port]):
            holder = Published.of(container)
            if not holder.is_task and holder.same_image(self.tag):
                return container
        return named_container(host, self.name)

    def finding(self, cause: KnownCause, evidence: str, **values: object) -> Finding:
        """Return a finding whose cause begins with the name of the service."""
        values = {"container": self.name, "chapter": self.chapter, "port": self.port, **values}
        finding = cause.finding(self.host.name, evidence, involves=(), severity=None, **values)
        return replace(finding, cause=f"{self.service}: {cause.cause}")

    def not_running(self, host: HostFacts) -> Iterator[Finding]:
        """Yield a finding with the cause if the service's container does not run. Raises FactUnknown."""
        served, report, container = self._read_container(host)
        if container is None or not report.running:
            yield served._explain_stopped(host, report, container)

    def explain(self, host: HostFacts, error: ServiceError) -> Iterator[Finding]:
        """Yield why this machine got an error from the service. Raises FactUnknown."""
        yield from self.not_running(host)
        served, report, container = self._read_container(host)
        if container is not None and report.running:
            yield served._explain_running(host, report, container, error)

    def _read_container(self, host: HostFacts) -> tuple[ServedPort, ContainerReport, ContainerDetails | None]:
        """Return a copy of `self` with the container's real name, its report, and its details (None if missing)."""
        host.load([InspectedContainer(self.name), Clock(), Processes()])
        container = self.container(host)
        served = replace(self, name=container.name) if container else self
        return served, ContainerReport.read(self.host, served.name, host), container

    def _explain_stopped(self, host: HostFacts, report: ContainerReport, container: ContainerDetails | None) -> Finding:
        state = report.inspected.get("State", {})
        status = f"{self.name}: {report.status}"
        if state.get("Paused"):
            return self.finding(PAUSED, f"{self.name} is paused")
        if other := next((other for other in report.others if self.port in other.ports), None):
            return self.finding(PORT_TAKEN, f"{other} publishes port {self.port}; {status}", way_out=way_out(other))
        if process := next((process for process in report.listeners if process.port == self.port), None):
            advice = "stop it if it is unused, or choose another port in the parameters"
            return self.finding(PORT_TAKEN, f"port {self.port}: {process}", way_out=advice)
        if report.unknown_holders:
            status += f"; it is unknown whether a process holds port {self.port}: {report.unknown_holders}"
        if container is None:
            return self.finding(MISSING, status)
        if state.get("OOMKilled"):
            return self.finding(OUT_OF_MEMORY, status)
        lines = log_since_start(host, container)
        if revealed := list(logged([*lines, report.status], (*self.at_start, *OF_IMAGES, *OF_STARTS))):
            cause, line = revealed[-1]
            return self.finding(cause, f"{line} ({status})")
        has_panicked = any(line.startswith("panic: ") for line in lines)
        if state.get("Restarting") or state.get("Error") or state.get("ExitCode", 0) not in _STOPS or has_panicked:
            return self.finding(ENDS, status + complaint(lines, or_last=True))
        return self.finding(STOPPED, status)

    def _explain_running(
        self, host: HostFacts, report: ContainerReport, container: ContainerDetails, error: ServiceError
    ) -> Finding:
        if pids := suspended(host, container):
            return self.finding(
                SUSPENDED, f"process {pids[0]} of {self.name} is in state T", pid=pids, program=self.name
            )
        if container.inspected.get("NetworkSettings", {}).get("Networks") == {}:
            network = container.inspected["HostConfig"]["NetworkMode"].replace("default", "bridge")
            return self.finding(DETACHED, f"{self.name} is connected to no network", network=network)
        ports = report.published(self.container_port)
        if self.port not in ports and not container.has_host_network:
            published = ", ".join(map(str, ports)) or "no port"
            return self.finding(OTHER_PORT, f"{self.name} is published at {published}, expected {self.port}")
        if not is_silence(error):
            return self.finding(WRONG_ANSWER, error.message, hint=error.hint or "read its log")
        reply = host.need(HttpReply("127.0.0.1", self.container_port, self.path, container.pid))
        if reply.answered:
            return blocked(host, self.port, self.container_port) or self.finding(UNREACHABLE, error.message)
        evidence = f"within {self.name}, its port {self.container_port} gives no answer: {reply}"
        return self.finding(SILENT, evidence + complaint(log_since_start(host, container)))


def is_silence(error: ServiceError) -> bool:
    """Return whether an error means that no answer arrived. Errors of TLS and of an SSH tunnel do not count."""
    return type(error) in (EndpointUnreachable, EndpointTimeout, ConnectionCut)


def log_since_start(host: HostFacts, container: ContainerDetails) -> list[str]:
    """Return the last masked log lines since the container started; if it runs, only of the last `RECENT` seconds.

    If the log is unknown, the only line is the reason.
    """
    log = ContainerLog(container.name, LOG_LINES, timestamps=True)
    host.load([log, Clock()])
    answer = host[log]
    if isinstance(answer, Unknown):
        return [f"error: the log is unknown: {answer}"]
    state = container.inspected["State"]
    since = container.started - 2  # Docker notes the start after the first lines
    if container.is_running and not state.get("Restarting"):
        since = max(since, host.need(Clock()).now - RECENT)
    if not isinstance(answer, Found):
        return []
    return [mask(line) for line in answer.value.stamped_since(since)]


def complaint(lines: Sequence[str], *, or_last: bool = False) -> str:
    """Return the last line that reports an error, to append to evidence. `or_last`: else the last line of all."""
    complaints = [line for line in lines if _COMPLAINT.search(line)]
    if or_last and not complaints:
        complaints = list(lines)
    return f"; its log: {complaints[-1][:300]}" if complaints else ""
