"""Diagnose why the web UI does not list the registry's content: web UI, registry, network or variables (8.3.2).

The document refers to the logs of both containers and to the API. This diagnosis changes nothing. It inspects both
containers, and tries to reach each service from several places: the registry from its own host, from this machine and
from the network namespace of the web UI; the web UI from its own host and from this machine. `diagnose` derives the
causes; consequences of a cause are not reported as further causes.

A published port accepts connections even if no process listens behind it (docker-proxy), so only a line of HTTP counts
as an answer. Hosts do not need curl for this test: bash opens the connection through /dev/tcp.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from runbook.errors import EndpointTimeout, EndpointUnreachable, RunbookError, TunnelFailed
from runbook.findings import Finding, Findings
from runbook.remote.checks import CheckOutcome
from runbook.remote.hosts import Hosts, Output
from runbook.remote.probes import values
from runbook.remote.ssh.shell import quote
from runbook.secrets import Secret
from runbook.services.common.known_failures import KnownFailure, find_failures
from runbook.services.common.precautions import RESTART_DOCKER
from runbook.services.registry import Registry
from runbook.services.registry.container import ContainerReport, inspect
from runbook.services.registry.known_failures import AT_START
from runbook.services.registry_web.checks import lists_registry
from runbook.services.registry_web.client import web_ui
from runbook.services.registry_web.steps import (
    DEFAULT,
    Address,
    generation_of,
    queried_address,
    registry_address,
    variables,
)
from runbook.site import Site

_JAVA = "OpenJDK's messages; the image runs Tomcat"
KNOWN: tuple[KnownFailure, ...] = (
    KnownFailure(
        "memory",
        re.compile(r"java\.lang\.OutOfMemoryError|insufficient memory for the Java Runtime|Could not reserve enough"),
        cause="its Java has too little memory",
        hint="free memory on the host, then restart the container",
        source=_JAVA,
    ),
    KnownFailure(
        "open files",
        re.compile(r"unable to allocate file descriptor table"),
        cause="Docker's limit of open files is too high for its Java",
        hint=f"set LimitNOFILE=1048576 in Docker's unit instead of infinity; then {RESTART_DOCKER}",
        source="JDK-8150460",
    ),
    KnownFailure(
        "certificate",
        re.compile(r"PKIX path (?:building|validation) failed"),
        cause="its Java does not trust the registry's certificate",
        hint="use a version from 0.1.0 on, with `registry_web.variables: url`, then run section 8.2",
        source=_JAVA,
    ),
    KnownFailure(
        "TLS version",
        re.compile(r"Received fatal alert: (?:protocol_version|handshake_failure)"),
        cause="its Java and the registry have no version or cipher of TLS in common",
        hint="use the registry console instead, or an image of the web UI with Java 8 or later",
        source=_JAVA,
    ),
)
"""The messages in the log of a web UI that ends, or that does not list the registry."""


@dataclass(frozen=True)
class Reply:
    """The first line that a host received from an address, or the error. Both are empty if there was no test."""

    line: str = ""
    error: str = ""

    @property
    def answered(self) -> bool:
        """Whether the address answered with HTTP."""
        return self.line.startswith("HTTP/")

    @property
    def silent(self) -> bool:
        """Whether the address was tested and did not answer with HTTP."""
        return bool(self.line or self.error) and not self.answered


@dataclass(frozen=True)
class ServiceReport:
    """The container of a service, and whether the service answers.

    `local` is the reply to a request from the service's own host, and `error` the error of a request from this machine,
    if any.
    """

    container: ContainerReport
    local: Reply = Reply()
    error: RunbookError | None = None


@dataclass(frozen=True)
class WebUiReport(ServiceReport):
    """Report on a web UI.

    `registry` is the registry's reply to a request from the web UI's container. `listing` is the result of comparing
    the web UI's list with the registry.
    """

    registry: Reply = Reply()
    listing: CheckOutcome = field(default_factory=lambda: CheckOutcome(False, "", evaluated=False))


# collecting

_REQUEST = r"""
request='exec 3<>"/dev/tcp/$0/$1" && printf "GET %s HTTP/1.0\r\nHost: %s\r\n\r\n" "$2" "$0" >&3 &&
  IFS= read -r line <&3 && printf "%s\n" "$line"'
reply() {
  key=$1 host=$2 port=$3 path=$4; shift 4
  for tool in bash ${1:+"$1"}; do
    command -v "$tool" >/dev/null 2>&1 || return 0
  done
  line=$(timeout 8 "$@" bash -c "$request" "$host" "$port" "$path" 2>&1); status=$?
  [ $status -ne 124 ] || line='no answer within 8 s'
  printf '%s=%s %s\n' "$key" "$status" "$(printf '%s' "$line" | tr -d '\r' | head -n 1)"
}
"""


def registry_script(port: int) -> str:
    """Return the sh text with which the registry's host tests its own registry."""
    return f"{_REQUEST}reply local 127.0.0.1 {port} /v2/\n"


def web_ui_script(container: ContainerReport, port: int, registry: Address | None) -> str:
    """Return the sh text for two tests: host to web UI, and web UI container to registry."""
    text = f"{_REQUEST}reply local 127.0.0.1 {port} /\n"
    pid = int(container.inspected.get("State", {}).get("Pid") or 0)
    if registry is not None and container.running and pid:
        host, registry_port = registry
        text += f"reply registry {quote(host)} {registry_port} /v2/ nsenter -t {pid} -n\n"
    return text


def read_reply(output: Output, key: str) -> Reply:
    """Parse the result of the connection test `key`; empty if bash or nsenter were missing or could not be used."""
    status, _, line = "".join(values(output.stdout, key)[:1]).partition(" ")
    if not status or line.startswith("nsenter:"):
        return Reply()
    if status == "0":
        return Reply(line=line or "an empty line")
    # such as `bash: line 1: /dev/tcp/…: Connection refused`; empty if the port was closed after the request
    return Reply(error=line.rpartition(": ")[2].strip() or "the connection ended without an answer")


def collect(site: Site, hosts: Hosts) -> tuple[ServiceReport, tuple[WebUiReport, ...]]:
    """Return reports on the registry and on each web UI. Raises nothing: errors are part of the reports."""

    def ping() -> None:
        with Registry.of(site) as registry:
            registry.ping()

    (container,) = inspect(hosts.having("registry"), site.registry.container)
    name = container.host.name
    output = hosts.only(name).run(registry_script(site.registry.port))[name]
    registry = ServiceReport(container, read_reply(output, "local"), _error(ping))
    web_uis = inspect(hosts.having("registry_web"), site.registry_web.container)
    return registry, tuple(_report_web_ui(site, hosts, container) for container in web_uis)


def _report_web_ui(site: Site, hosts: Hosts, container: ContainerReport) -> WebUiReport:
    host = container.host

    def load() -> None:
        with web_ui(site, host) as endpoint:
            endpoint.get("/")

    address = queried_address(container.environment, site.registry_web.variables)
    output = hosts.only(host.name).run(web_ui_script(container, site.registry_web.port, address))[host.name]
    try:
        listing = lists_registry(site, host)
    except RunbookError as error:
        listing = CheckOutcome.of_error(error)
    return WebUiReport(container, read_reply(output, "local"), _error(load), read_reply(output, "registry"), listing)


def _error(request: Callable[[], None]) -> RunbookError | None:
    try:
        request()
    except RunbookError as error:
        return error
    return None


# the causes


def diagnose(site: Site, registry: ServiceReport, web_uis: Sequence[WebUiReport]) -> Findings:
    """Return why web UIs do not list what the registry has, in the order in which to fix it."""
    tags = {key: declared.tag for key, declared in site.images.items()}
    settings, own_settings = site.registry, site.registry_web
    ports = settings.port, settings.container_port
    fault = [*_container_fault("registry", "7.3", registry, ports, tags.get(settings.image, ""), AT_START)]
    fault = fault or [*_answer_fault("registry", registry)]
    findings = [*fault]
    ports = own_settings.port, own_settings.container_port
    for own in web_uis:
        causes = [*_container_fault("web UI", "8.2", own, ports, tags.get(own_settings.image, ""), KNOWN)]
        if not causes and getattr(own.error, "answer", None) is None:  # its answer is part of the listing
            causes = [*_answer_fault("web UI", own)]
        causes = causes or [*_wrong_variables(site, own)] or [*_network_fault(site, own, registry)]
        findings += causes or ([] if fault else [*_listing_fault(site, own)])
    return Findings("registry web UI", tuple(findings))


def _container_fault(
    service: str, section: str, report: ServiceReport, ports: tuple[int, int], tag: str, known: Sequence[KnownFailure]
) -> Iterator[Finding]:
    """Yield what is wrong with a container, as its own host sees it."""
    container = report.container
    if fault := container.fault(service, section, *ports, tag, known):
        yield fault
    elif report.local.silent:
        host, reason = container.host.name, report.local.error or report.local.line
        evidence = f"{host} gets no answer from its own port {ports[0]}: {reason}{_complaint(container)}"
        hint = f"wait a minute if it was just started; otherwise read its log (docker logs {container.name})"
        yield Finding(host, f"{service}: container running but not answering", evidence, hint)


def _answer_fault(service: str, report: ServiceReport) -> Iterator[Finding]:
    """Yield a finding if a service does not answer this machine although its container is fine."""
    error, host = report.error, report.container.host.name
    if error is None:
        return
    if isinstance(error, TunnelFailed):
        yield Finding(host, f"SSH: no tunnel to the {service}", error.message, error.hint or "check SSH to this host")
    elif report.local.answered and type(error) in (EndpointUnreachable, EndpointTimeout):  # not TlsMismatch
        hint = "open the port for this machine (open_ports), or run the notebook within that network"
        yield Finding(host, f"network: {service} unreachable from this machine", error.message, hint)
    else:
        yield Finding(host, f"{service}: no valid answer", error.message, error.hint or "read its log")


_ROUTE = frozenset({"REGISTRY_HOST", "REGISTRY_PORT", "REGISTRY_URL", "REGISTRY_TRUST_ANY_SSL", "REGISTRY_BASIC_AUTH"})
"""The variables that decide whether the web UI reaches the registry."""


def _wrong_variables(site: Site, own: WebUiReport) -> Iterator[Finding]:
    """Yield a finding if variables of a web UI prevent it from reaching the registry."""
    present = own.container.environment
    wrong = []
    for name, value in variables(site).items():
        if name not in _ROUTE or present.get(name) == (value.reveal() if isinstance(value, Secret) else value):
            continue
        current, expected = present.get(name, "not set"), value
        if isinstance(value, Secret):
            current, expected = "another secret" if name in present else "not set", "the secret of the parameters"
        wrong.append(f"{name} is {current}, expected {expected}")
    if not wrong:
        return
    evidence = "; ".join(wrong)
    address = queried_address(present, site.registry_web.variables)
    if address and address[0] in ("localhost", "127.0.0.1", "::1"):
        evidence += f"; within a container {address[0]} is the container itself"
    yield Finding(
        own.container.host.name, "variables: they name another registry", evidence, "run section 8.2: it corrects them"
    )


def _network_fault(site: Site, own: WebUiReport, registry: ServiceReport) -> Iterator[Finding]:
    """Yield a finding if the registry answers its own host but not the web UI."""
    if not own.registry.silent or not registry.local.answered:
        return
    host, port = registry_address(site)
    evidence = (
        f"from within {own.container.name}, {host}:{port} returns: {own.registry.error or own.registry.line}; on "
        f"{registry.container.host.name} itself: {registry.local.line}{_complaint(own.container)}"
    )
    hint = (
        f"allow the containers of {own.container.host.name} to reach port {port} (iptables -S); after a reload of "
        f"firewalld {RESTART_DOCKER}, which writes its rules again"
    )
    yield Finding(own.container.host.name, "network: web UI cannot reach the registry", evidence, hint)


def _listing_fault(site: Site, own: WebUiReport) -> Iterator[Finding]:
    """Yield a finding if a web UI without any other fault does not list the registry."""
    listing, container = own.listing, own.container
    if listing.holds or not listing.text:
        return
    host, generation = container.host.name, site.registry_web.variables
    evidence = f"{listing.text}{_complaint(container)}"
    if generation_of(container.image) not in (None, generation) or f"{DEFAULT[0]}:{DEFAULT[1]}" in evidence:
        other = {"host_port": "url", "url": "host_port"}[generation]
        yield Finding(
            host,
            "variables: not supported by the image",
            f"{container.image} ignores the variables of `{generation}`: {evidence}",
            f"set registry_web.variables: {other} in the parameters, then run section 8.2",
        )
    elif logged := find_failures(container.log, KNOWN):
        yield Finding(host, f"web UI: {logged[-1].failure.cause}", logged[-1].last, logged[-1].failure.hint)
    else:
        yield Finding(
            host,
            "web UI: does not list the registry's repositories",
            evidence,
            f"read its log (docker logs {container.name})",
        )


def _complaint(container: ContainerReport) -> str:
    """Return the last line of a container's log that reports an error, to append to the evidence."""
    pattern = r"error|warn|exception|refused|fatal|panic"
    complaints = [line for line in container.log if re.search(pattern, line, re.IGNORECASE)]
    return f"; its log: {complaints[-1][:300]}" if complaints else ""
