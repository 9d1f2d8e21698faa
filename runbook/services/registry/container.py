"""Read the state and the log of a service's container from Docker.

Used for the registry and for the registry web UI. Source: 'Inspect a container' of Docker's Engine API.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from runbook._util.concurrency import run_concurrently
from runbook.engine.hosts import Hosts
from runbook.errors import RunbookError
from runbook.hosts.facts import FactUnknown, Found, HostFacts, Unknown
from runbook.hosts.facts.containers import ContainerLog, InspectedContainer, RunningContainers
from runbook.hosts.facts.listeners import Listener, listeners
from runbook.secrets.logs import list_secrets, mask_log
from runbook.site import HostParameters
from runbook.steps.container_drift import variables
from runbook.steps.container_host import named_container
from runbook.steps.containers import Published, published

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
            return cls(host, name, f"there is no container {name}")._with_port_holders(reading)
        report = cls(host, name, "", container.inspected, _read_log(reading, log, list_secrets(container.environment)))
        return report if report.running else report._with_port_holders(reading)

    def _with_port_holders(self, reading: HostFacts) -> ContainerReport:
        """Return a copy with the host's other containers and listening processes, or why they are unknown."""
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


def _read_log(reading: HostFacts, fact: ContainerLog, secrets: set[str]) -> tuple[str, ...]:
    """Return the masked lines of a log, or one line with the reason why they are unknown."""
    answer = reading[fact]
    if isinstance(answer, Unknown):
        return (f"(the log is unknown: {answer})",)
    lines = answer.value.lines if isinstance(answer, Found) else ()
    return tuple(mask_log(line.replace("\r", " "), secrets)[:_LINE_LENGTH] for line in lines)


def inspect(hosts: Hosts, name: str, lines: int = 20) -> tuple[ContainerReport, ...]:
    """Return a report on the container `name` of each host, with the last `lines` lines of its log.

    Errors are not raised: they are part of the report.
    """

    def read(host: HostParameters) -> ContainerReport:
        return ContainerReport.read(host, name, hosts.reading(host.name), max(lines, LOG_LINES))

    reports = run_concurrently(read, list(hosts))
    return tuple(replace(report, log=report.log[-lines:] if lines else ()) for report in reports)
