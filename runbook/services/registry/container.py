"""What Docker reports about the container of a service, and why that container does not serve its port.

Used for the registry and for the registry web UI. Source: 'Inspect a container' of Docker's Engine API.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from runbook.findings import Finding
from runbook.remote.hosts import Hosts, Output
from runbook.remote.probes import LISTENERS, Listener, listeners, values
from runbook.remote.ssh.shell import facts, quote
from runbook.secrets import mask
from runbook.services.common.known_failures import KnownFailure, find_failures
from runbook.services.docker.known_failures import OF_IMAGES, OF_STARTS
from runbook.site import HostParameters
from runbook.steps.container_drift import variables
from runbook.steps.containers import PUBLISHED, Published, published, way_out
from runbook.steps.images import ASK_DOCKER


@dataclass(frozen=True)
class ContainerReport:
    """One container on its host, as `docker inspect` and `docker logs` show it.

    If the container could not be inspected, `problem` is the reason and `hint` what to do; `hint` is None if Docker
    answers but has no such container. `others` are the other running containers on the host, and `listeners` the
    processes on the host that listen at a port; both are needed, and read, only if the container is not running.
    """

    host: HostParameters
    name: str
    problem: str = ""
    inspected: Mapping[str, Any] = field(default_factory=dict, repr=False)
    log: tuple[str, ...] = ()
    hint: str | None = None
    others: tuple[Published, ...] = ()
    listeners: tuple[Listener, ...] = ()

    @classmethod
    def read(cls, host: HostParameters, name: str, output: Output) -> ContainerReport:
        """Parse the output of `inspect_script`."""
        if output.error is not None:
            hint = output.error.hint or "make sure that the host can be reached"
            return cls(host, name, output.error.message, hint=hint)
        present = facts(output.stdout)
        if not output.ok or "silent" in present:
            reason = present.get("silent") or mask(output.stderr.strip())
            return cls(host, name, f"Docker does not answer: {reason}", hint="run chapter 5")
        others = tuple(container for container in published(output.stdout) if container.name != name)
        processes = listeners(output.stdout) or ()
        inspected = json.loads(present["container"] or "{}")
        if inspected.get("Name") != f"/{name}":
            return cls(host, name, f"there is no container {name}", others=others, listeners=processes)
        log = tuple(mask(line) for line in values(output.stdout, "log"))
        return cls(host, name, "", inspected, log, others=others, listeners=processes)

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


LOG_LINES = 40
"""The least number of log lines that are read. So one reading serves sections that show different numbers."""

_INSPECT = """\
inspected=$(docker inspect --type container -f '{{{{json .}}}}' {name} 2>/dev/null)
printf 'container=%s\\n' "$inspected"
docker logs --tail {lines} {name} 2>&1 | tr '\\r' ' ' | cut -c 1-400 | sed 's/^/log=/'
case $inspected in (*'"Running":true,"Paused":false,"Restarting":false'*) exit 0;; esac
"""


def inspect_script(name: str, lines: int = LOG_LINES) -> str:
    """Return the sh text whose output `ContainerReport.read` parses, with the last `lines` lines of the log."""
    return ASK_DOCKER + _INSPECT.format(name=quote(name), lines=lines) + LISTENERS + PUBLISHED + ":\n"


def inspect(hosts: Hosts, name: str, lines: int = 20) -> tuple[ContainerReport, ...]:
    """Return a report on the container `name` of each host, with the last `lines` lines of its log.

    Errors are not raised: they are part of the report.
    """
    outputs = hosts.run(inspect_script(name, max(lines, LOG_LINES)))
    reports = (ContainerReport.read(host, name, outputs[host.name]) for host in hosts)
    return tuple(replace(report, log=report.log[-lines:] if lines else ()) for report in reports)
