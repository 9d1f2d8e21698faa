"""Probe the old and the new deployment of apps side by side. Only GET requests and TCP connections are made."""

import ipaddress
import re
import warnings
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Literal

from urllib3.exceptions import InsecureRequestWarning

from runbook._util.concurrency import run_concurrently
from runbook.errors import COMMAND_LINE, ParameterError, RunbookError
from runbook.export.decisions import Decisions
from runbook.export.model import Deployable, HealthProbe
from runbook.export.plan import read_workload
from runbook.export.reading.sources import SourceContent, SourceItem
from runbook.hosts.ssh.routes import open_connection
from runbook.services.common.http.client import Endpoint, Timeouts
from runbook.services.mesos.host_names import host_names
from runbook.site import Site
from runbook.site.errors import did_you_mean

_ASSIGNMENT = re.compile(r"([^:=]+)(?::([0-9]{1,3}))?=(?:(https?)://)?([\w.-]+|\[[0-9a-fA-F:]+\]):([0-9]{1,5})/?")
_TIMEOUT = 20  # seconds, as for Marathon's checks
_HANG_UP = 1.0  # seconds in which a proxy closes a connection that it cannot pass on


@dataclass(frozen=True)
class PortAddress:
    """Where a port of an app is reached. Without a `scheme`, that of the check applies."""

    host: str
    port: int
    scheme: str = ""


@dataclass(frozen=True)
class ProbeAnswer:
    """What one side answered. `status` is None without an answer, and 0 for a TCP connection."""

    status: int | None
    text: str
    body: bytes = b""
    hangs_up: bool = False

    @property
    def is_healthy(self) -> bool:
        """Whether Marathon would count it as healthy."""
        return self.status is not None and (self.status == 0 or 200 <= self.status < 400)


@dataclass(frozen=True)
class ProbePair:
    """The result of one probe on both sides. `is_fallback`: only a TCP connection to a port without a check."""

    app: str
    probe: str
    old: str
    new: str
    outcome: Literal["same", "differs", "both fail", "not evaluated"]
    is_fallback: bool = False


def compare(
    content: SourceContent, new: Sequence[str], old: Sequence[str], paths: Sequence[str], *, bodies: bool = True
) -> list[ProbePair]:
    """Run the health checks of apps on both sides, and request `paths` from each port that `new` names.

    `new` and `old` have items `APP[:PORT INDEX]=HOST:PORT`. Without one in `old`, a running task is asked if the source
    is a site. A health check must succeed on both sides; a path must give the same status, and with `bodies` the same
    body. Raises ParameterError before any probe.
    """
    if not new:
        raise _build_option_error("--new", "no app is named", "write /web=192.0.2.1:80")
    items = {item.id: item for item in content.workloads}
    news, olds = _parse_addresses("--new", new, items), _parse_addresses("--old", old, items)
    workloads = {id: read_workload(items[id], Decisions(), content, {}) for id, _ in news}
    for path in paths:
        if not re.fullmatch(r"/[!-~]*", path):
            raise _build_option_error("--path", "not the path of a URL", "begin it with /, and encode spaces")
    for id, index in olds.keys() - news.keys():
        raise _build_option_error(
            "--old",
            f"{id} (port index {index}) has no address in --new",
            f"add --new {id}:{index}=HOST:PORT, or remove this --old",
        )
    for id, index in news:
        if index >= max(1, len(workloads[id].ports)):
            raise _build_option_error(
                "--new",
                f"{id} has no port with index {index}",
                "in APP:N, N is the position of the port in the app's definition, from 0",
            )
        if (id, index) not in olds:
            olds[id, index] = _find_task_address(items[id], index, content)
        if (olds[id, index].host.lower(), olds[id, index].port) == (news[id, index].host.lower(), news[id, index].port):
            raise _build_option_error(
                "--new",
                f"the old and the new address of {id} (port index {index}) are the same",
                "give --new the address of the exported app",
            )
    for id, workload in workloads.items():
        for check in _list_health_checks(workload):
            if (index := _find_port_index(workload, check)) >= 0 and (id, index) not in news:
                hint = f"add --new {id}:{index}=HOST:PORT"
                raise _build_option_error(
                    "--new", f"a health check of {id} needs an address for port index {index}", hint
                )

    def probe(id: str) -> list[ProbePair]:
        sides = {index: (olds[app, index], address) for (app, index), address in news.items() if app == id}
        return [*_list_refused_checks(items[id], workloads[id]), *_probe_app(workloads[id], sides, paths, bodies)]

    with warnings.catch_warnings(action="ignore", category=InsecureRequestWarning):
        return [pair for pairs in run_concurrently(probe, sorted(workloads)) for pair in pairs]


def uncompared(pairs: Sequence[ProbePair]) -> list[str]:
    """Return the apps that have health checks, but for which neither a check nor a path was evaluated."""
    evaluated = {pair.app for pair in pairs if pair.outcome != "not evaluated" and not pair.is_fallback}
    return sorted({pair.app for pair in pairs if pair.outcome == "not evaluated"} - evaluated)


def _build_option_error(option: str, message: str, hint: str) -> ParameterError:
    return ParameterError.of(COMMAND_LINE, option, message, hint)


def _parse_addresses(
    option: str, texts: Sequence[str], items: dict[str, SourceItem]
) -> dict[tuple[str, int], PortAddress]:
    """Parse the values of `--new` or `--old` into an address for each app id and port index. Raises ParameterError."""
    addresses = {}
    for text in texts:
        if not (match := _ASSIGNMENT.fullmatch(text)) or not 0 < int(match[5]) < 65_536:
            raise _build_option_error(
                option, "expected APP=HOST:PORT", "write /web=192.0.2.1:80, or /web:1=… for its second port"
            )
        if (id := f"/{match[1].strip('/')}") not in items:
            raise _build_option_error(
                option,
                f"the source has no app {id}",
                did_you_mean(id, items) or "copy the app's id from the export's report.html",
            )
        if (key := (id, int(match[2] or 0))) in addresses:
            raise _build_option_error(option, f"two addresses are given for {id} (port index {key[1]})", "remove one")
        addresses[key] = PortAddress(match[4], int(match[5]), match[3] or "")
    return addresses


def _find_task_address(item: SourceItem, index: int, content: SourceContent) -> PortAddress:
    """Return the address of a port of a running task. Raises ParameterError if the source is not a live site.

    An address in a saved answer may belong to another program by now.
    """
    for task in item.root.value.get("tasks", ()) if content.is_live else ():
        if task.get("startedAt") and task.get("state", "TASK_RUNNING") == "TASK_RUNNING" and task["ports"][index:]:
            return PortAddress(_resolve_slave(task["host"], content.site), task["ports"][index])
    raise _build_option_error(
        "--old", f"no running task of {item.id} is known", f"name one: --old {item.id}:{index}=HOST:PORT"
    )


def _resolve_slave(slave: str, site: Site | None) -> str:
    """Return a slave's address from the parameters, since its name may not resolve here. Raises ParameterError."""
    if site is not None and (name := host_names(site).get(slave)):
        return site.host(name).address
    try:
        return str(ipaddress.IPv4Address(slave))
    except ValueError:
        message = f"the task runs on {slave}, which matches no host of the parameters"
        raise _build_option_error("--old", message, "name its address: --old APP=HOST:PORT") from None


def _list_health_checks(workload: Deployable) -> list[HealthProbe]:
    return [check for container in workload.containers for check in container.health]


def _find_port_index(workload: Deployable, check: HealthProbe) -> int:
    """Return the index of the port that a check probes; -1 for a command, or for an undeclared port."""
    numbers = [port.number for port in workload.ports]
    return numbers.index(check.port) if check.kind != "command" and check.port in numbers else -1


def _list_refused_checks(item: SourceItem, workload: Deployable) -> Iterator[ProbePair]:
    """Yield a `not evaluated` result for each health check that the export could not read."""
    read = {check.at.location for check in _list_health_checks(workload)}
    for at in (*item.root["healthChecks"].each(), *(one["healthCheck"] for one in item.root["containers"].each())):
        if at and at.location not in read:
            yield ProbePair(item.id, at.name, "", "the export refuses it", "not evaluated")


def _probe_app(
    workload: Deployable, sides: dict[int, tuple[PortAddress, PortAddress]], paths: Sequence[str], bodies: bool
) -> Iterator[ProbePair]:
    """Yield old against new for each health check and each of `paths`; for a port with neither, a TCP connection."""
    id, checked = workload.id.value, set()

    def probe_both_sides(index: int, kind: str, path: str, timeout: int = _TIMEOUT) -> list[ProbeAnswer]:
        label = workload.labels.get(f"HAPROXY_{index}_VHOST")
        host = label.value.split(",")[0].strip() if label else ""
        return [_send_probe(address, kind, path, host, timeout) for address in sides[index]]

    for check in _list_health_checks(workload):
        name = f"health check: {check.kind}" + (f" {check.path}" if check.kind.startswith("http") else "")
        index = _find_port_index(workload, check)
        if check.kind == "command":
            yield ProbePair(id, name, "", "it runs only inside the container", "not evaluated")
        elif index not in sides:
            yield ProbePair(id, name, "", f"the app declares no port {check.port}", "not evaluated")
        else:
            checked.add(index)
            yield _compare_health(id, name, *probe_both_sides(index, check.kind, check.path, check.timeout))
    for index in sorted(sides):
        if index not in checked and not paths:
            yield replace(
                _compare_health(id, f"port {index}: tcp", *probe_both_sides(index, "tcp", "")), is_fallback=True
            )
        for path in paths:
            old, new = probe_both_sides(index, "http", path)
            outcome: Literal["same", "differs", "both fail"] = "same"
            if all(answer.status is None or answer.status >= 500 for answer in (old, new)):
                outcome = "both fail"
            elif old.status != new.status or (bodies and old.body != new.body):
                outcome = "differs"
            other = ", another body" if old.status == new.status and old.body != new.body else ""
            yield ProbePair(id, f"port {index}: GET {path}", old.text, new.text + other, outcome)


def _compare_health(id: str, name: str, old: ProbeAnswer, new: ProbeAnswer) -> ProbePair:
    """Return whether both sides are healthy, both fail, or differ; `not evaluated` if both hang up at once."""
    if old.hangs_up and new.hangs_up:
        return ProbePair(id, name, old.text, new.text, "not evaluated")
    if old.is_healthy != new.is_healthy or old.hangs_up != new.hangs_up:
        return ProbePair(id, name, old.text, new.text, "differs")
    return ProbePair(id, name, old.text, new.text, "same" if old.is_healthy else "both fail")


def _send_probe(address: PortAddress, kind: str, path: str, host: str, timeout: int) -> ProbeAnswer:
    """Send one TCP probe or HTTP GET, and return its answer. An error becomes an answer without a status.

    Like Marathon, follow no redirect and verify no certificate.
    """
    try:
        if kind == "tcp":
            return _probe_tcp(address, timeout)
        url = f"{address.scheme or kind}://{address.host}:{address.port}"
        headers = {"Host": host} if re.fullmatch(r"[\w.-]+", host, re.ASCII) else {}
        with Endpoint(url, timeouts=Timeouts(timeout, timeout, timeout), verify=False) as endpoint:
            answer = endpoint.get(path, headers=headers, expect=range(100, 1000))
        return ProbeAnswer(answer.status, f"{answer.status}, {len(answer.body):,} bytes", answer.body)
    except OSError as error:
        return ProbeAnswer(None, error.strerror or str(error))
    except RunbookError as error:
        return ProbeAnswer(None, error.message)


def _probe_tcp(address: PortAddress, timeout: int) -> ProbeAnswer:
    """Connect, and return an answer that tells whether the peer closed the connection at once.

    Docker's proxy and `kubectl port-forward` do that for a dead app.
    """
    with open_connection(address.host.strip("[]"), address.port, timeout) as connection:
        connection.settimeout(_HANG_UP)
        try:
            hangs_up = not connection.recv(1)
        except TimeoutError:
            hangs_up = False
        except ConnectionResetError:
            hangs_up = True
    return ProbeAnswer(0, "connected, and closed at once" if hangs_up else "connected", hangs_up=hangs_up)
