"""What Docker reports about the container of a service, and why that container does not serve its port.

Used for the registry and for the registry web UI. Source: 'Inspect a container' of Docker's Engine API.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from runbook.concurrency import run_concurrently
from runbook.errors import RunbookError
from runbook.facts import FactUnknown, Found, HostFacts, Unknown
from runbook.facts.containers import ContainerLog, InspectedContainer, RunningContainers
from runbook.facts.listeners import Listener, listeners
from runbook.findings import Finding
from runbook.remote.hosts import Hosts
from runbook.secrets import mask
from runbook.services.common.known_failures import KnownFailure, find_failures
from runbook.services.docker.known_failures import OF_IMAGES, OF_STARTS
from runbook.site import HostParameters
from runbook.steps.container_drift import variables
from runbook.steps.container_host import named_container
from runbook.steps.containers import Published, published, way_out

LOG_LINES = 40
"""The least number of log lines that are read. So one reading serves sections that show different numbers."""
_LINE_LENGTH = 400
_ALL_PORTS = range(65536)


@dataclass(frozen=True)
class ContainerReport:
    """One container on its host, as `docker inspect` and `docker logs` show it.

    If the container could not be inspected, `problem` is the reason and `hint` what to do; `hint` is None if Docker
    answers but has no such container. `others` are the other running containers on the host, and `listeners` the
    processes on the host that listen at a port; both are needed, and read, only if the container is not running.
    `unknown_holders` is the reason if they could not be read.
    """

    host: HostParameters
    name: str
    problem: str = ""
    inspected: Mapping[str, Any] = field(default_factory=dict, repr=False)
    log: tuple[str, ...] = ()
    hint: str | None = None
    others: tuple[Published, ...] = ()
    listeners: tuple[Listener, ...] = ()
    unknown_holders: str = ""

    @classmethod
    def read(cls, host: HostParameters, name: str, reading: HostFacts, lines: int = LOG_LINES) -> ContainerReport:
        """Read the container, and the last `lines` lines of its log. Raises nothing."""
        log = ContainerLog(name, lines)
        reading.load([InspectedContainer(name), log])
        try:
            container = named_container(reading, name)
            if container is None and reading.value(RunningContainers()) is None:
                return cls(host, name, "Docker does not answer: it is not installed", hint="run chapter 5")
        except FactUnknown as error:
            return cls(host, name, f"Docker does not answer: {error.cause}", hint="run chapter 5")
        except RunbookError as error:
            return cls(host, name, error.message, hint=error.hint or "make sure that the host can be reached")
        if container is None:
            return cls(host, name, f"there is no container {name}")._with_holders(reading)
        report = cls(host, name, "", container.inspected, _log(reading, log))
        return report if report.running else report._with_holders(reading)

    def _with_holders(self, reading: HostFacts) -> ContainerReport:
        report = self
        try:
            report = replace(report, others=tuple(other for other in published(reading) if other.name != self.name))
            return replace(report, listeners=listeners(reading, _ALL_PORTS))
        except RunbookError as error:
            return replace(report, unknown_holders=error.message)

    @property
    def missing(self) -> bool:
        """Whether Docker answers, but has no such container."""
        return bool(self.problem) and self.hint is None

    @property
    def running(self) -> bool:
        """Whether the container is running, not paused, and not being restarted."""
        state = self.inspected.get("State", {})
        return bool(state.get("Running")) and not state.get("Restarting") and not state.get("Paused")

    @property
    def status(self) -> str:
        """The state of the container in a few words."""
        state = self.inspected.get("State", {})
        if self.problem or self.running:
            return self.problem or "running"
        ended = f"exit status {state.get('ExitCode', '?')} {state.get('Error', '')}".rstrip()
        return f"{state.get('Status', 'stopped')}, {ended}"

    @property
    def mark(self) -> str:
        """The status for a table: a container that is not running is marked with ✗, or with – if it is missing."""
        return self.status if self.running else f"{'–' if self.missing else '✗'} {self.status}"

    @property
    def image(self) -> str:
        """The tag of the container's image."""
        return str(self.inspected.get("Config", {}).get("Image", ""))

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables of the container, including those of the image."""
        return variables(self.inspected.get("Config", {}))

    def published(self, container_port: int) -> tuple[int, ...]:
        """Return the host ports on which a TCP port of the container is published."""
        key = f"{container_port}/tcp"
        configured = (self.inspected.get("HostConfig", {}).get("PortBindings") or {}).get(key) or ()
        current = (self.inspected.get("NetworkSettings", {}).get("Ports") or {}).get(key) or configured
        return tuple(dict.fromkeys(int(binding["HostPort"]) for binding in current if binding.get("HostPort")))

    def fault(
        self, service: str, section: str, port: int, container_port: int, tag: str, known: Iterable[KnownFailure] = ()
    ) -> Finding | None:
        """Return why the container does not serve `port` of its host, or None if it does.

        `service` is the name of the service for the message, `container_port` its port in the container, and `tag` its
        image. `section` is the section of the runbook that runs the container, and `known` has the messages with
        which the service ends.
        """

        def finding(cause: str, evidence: str, hint: str) -> Finding:
            if self.unknown_holders:
                evidence += f"\nit is unknown whether a process holds port {port}: {self.unknown_holders}"
            return Finding(self.host.name, f"{service}: {cause}", evidence, hint)

        if not self.running:
            if other := next((other for other in self.others if port in other.ports), None):
                ours = not other.is_task and other.same_image(tag)
                hint = (
                    f"run section {section}, which takes it over"
                    if ours
                    else f"{way_out(other)}; then run section {section}"
                )
                evidence = f"{other} publishes port {port}; {self.name}: {self.status}"
                return finding("port used by another container", evidence, hint)
            if process := next((process for process in self.listeners if process.port == port), None):
                hint = f"stop it if it is unused, or choose another port in the parameters; then run section {section}"
                return finding("port used by another process", f"port {port}: {process}", hint)
        if self.problem:
            cause = "container missing" if self.missing else "container could not be inspected"
            return finding(cause, self.problem, self.hint or f"run section {section}")
        if not self.running:
            if logged := find_failures([*self.log, self.status], (*known, *OF_IMAGES, *OF_STARTS)):
                failure = logged[-1].failure  # the log also has the lines of earlier starts
                return finding(failure.cause, f"{self.name}: {self.status}\n{logged[-1].last}", failure.hint)
            if self.inspected.get("State", {}).get("OOMKilled"):
                hint = f"free memory on the host (dmesg has the details), then run section {section}"
                return finding("killed for lack of memory", f"{self.name}: {self.status}", hint)
            evidence = "\n".join([f"{self.name}: {self.status}", *self.log[-4:]])
            return finding("container not running", evidence, f"run section {section}, which starts it")
        shares_network = self.inspected.get("HostConfig", {}).get("NetworkMode") == "host"
        if port not in (ports := self.published(container_port)) and not shares_network:
            evidence = f"{self.name} is published at {', '.join(map(str, ports)) or 'no port'}, expected {port}"
            return finding("container published at another port", evidence, f"run section {section}")
        return None


def _log(reading: HostFacts, fact: ContainerLog) -> tuple[str, ...]:
    """Return the masked lines of a log, or one line with the reason why they are unknown."""
    answer = reading[fact]
    if isinstance(answer, Unknown):
        return (f"(the log is unknown: {answer})",)
    lines = answer.value.lines if isinstance(answer, Found) else ()
    return tuple(mask(line.replace("\r", " "))[:_LINE_LENGTH] for line in lines)


def inspect(hosts: Hosts, name: str, lines: int = 20) -> tuple[ContainerReport, ...]:
    """Return a report on the container `name` of each host, with the last `lines` lines of its log.

    Errors are not raised: they are part of the report.
    """

    def read(host: HostParameters) -> ContainerReport:
        return ContainerReport.read(host, name, hosts.reading(host.name), max(lines, LOG_LINES))

    reports = run_concurrently(read, list(hosts))
    return tuple(replace(report, log=report.log[-lines:] if lines else ()) for report in reports)
