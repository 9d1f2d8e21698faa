"""Whether Docker's daemon answers, and why it does not start. A stopped or suspended one is a cause of any daemon."""

import json
from collections.abc import Iterator
from dataclasses import replace

from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, host_rule
from runbook.hosts.facts import Found, HostFacts, Unknown
from runbook.hosts.facts.containers import RunningContainers
from runbook.hosts.facts.docker import SETTINGS, DockerInfo, daemon_json, daemon_options
from runbook.hosts.facts.files import PathStatus, text_of
from runbook.hosts.facts.processes import Processes
from runbook.services.common.precautions import RESTART_HARM
from runbook.services.common.rules.daemon import DockerOnHost
from runbook.services.common.rules.limits import SUSPENDED
from runbook.services.common.rules.log import JUST_STARTED, log_command, log_rule
from runbook.services.common.versions import version_numbers
from runbook.services.docker.rules.messages import OF_DAEMON, SETTINGS_INVALID
from runbook.views.findings import Finding

SOCKET = "/var/run/docker.sock"
DEFAULT_ROOT = "/var/lib/docker"
_HELPERS = "containerd|docker-containe"
"""The name of containerd, as /proc shortens it."""
_READS_EMPTY = (23, 0)
"""The first version that starts with an empty daemon.json."""

HUNG = KnownCause(
    "docker.hung",
    "Docker hangs",
    hint=f"look for blocked storage in dmesg; if there is none, restart Docker. {RESTART_HARM}",
    on_host="dmesg | tail -n 50",
    source="mantl/mantl#1490",
    kind=Kind.EFFECT,
)
NO_SOCKET = KnownCause(
    "docker.socket-gone",
    "Docker runs, but its socket is gone",
    hint=f"to recreate the socket, restart docker.socket (if the host has that unit) and then Docker. {RESTART_HARM}",
    on_host="pgrep -af containerd-shim",
    source="unix(7): a server keeps listening at a socket whose file was removed",
)
SILENT = KnownCause(
    "docker.silent",
    "Docker does not answer",
    hint="wait a minute if it has just started; otherwise read its log",
    on_host="journalctl -n 50 --no-pager -u docker",
    source="`docker info`",
    kind=Kind.SYMPTOM,
)
WILL_NOT_START = replace(
    SETTINGS_INVALID,
    id="docker.settings-break-next-start",
    cause=f"Docker will not start again: {SETTINGS} is not valid JSON",
    hint="correct the file before the next restart or reboot; the running Docker is not affected",
    kind=Kind.RISK,
    pattern="",
)


@host_rule(Area.DOCKER, "answers", HUNG, NO_SOCKET, SUSPENDED, SILENT)
def answers(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find a suspended containerd, and a running Docker that does not answer `docker info` or `docker ps`."""
    host.load([DockerInfo(), RunningContainers(), Processes(), PathStatus(SOCKET)])
    daemon = DockerOnHost(cluster, host)
    if daemon.process is None:
        return
    table = host.need(Processes())
    helpers = [pid for pid in table.named(_HELPERS) if table.processes[pid].state == "T"]
    for pid in helpers:
        evidence = f"process {pid} (containerd) is in state T: it got SIGSTOP, and no container starts or stops"
        yield SUSPENDED.finding(host.name, evidence, pid=pid, program="containerd")
    failed_query = next(
        (answer for answer in (host[DockerInfo()], host[RunningContainers()]) if isinstance(answer, Unknown)), None
    )
    if failed_query is None:
        return
    evidence = f"process {daemon.process.pid} runs: {failed_query}"
    if daemon.age >= JUST_STARTED and failed_query.has_hung:
        yield HUNG.finding(host.name, evidence)
    elif daemon.age >= JUST_STARTED and host.value(PathStatus(SOCKET)) is None and _has_usual_socket(daemon):
        yield NO_SOCKET.finding(host.name, f"{SOCKET} does not exist")
    else:
        yield replace(SILENT.finding(host.name, evidence), command=log_command(daemon))


def _has_usual_socket(daemon: DockerOnHost) -> bool:
    """Return whether Docker should listen at /run/docker.sock: no `hosts` are set, or they include it or `fd://`."""
    options = daemon_options(daemon.process.arguments if daemon.process else ())
    places = [value for name, value in options if name == "--host"] + list(daemon_json(daemon.host).get("hosts", ()))
    return not places or any(place.startswith("fd://") or place.endswith("/run/docker.sock") for place in places)


def syntax_error(host: HostFacts) -> str:
    """Return why daemon.json is not a JSON object; empty if it is one, or is missing. Raises FactUnknown."""
    text = text_of(host, SETTINGS)
    if text is None:
        return ""
    if not text.strip():
        return f"{SETTINGS} is empty"
    try:
        content, _ = json.JSONDecoder().raw_decode(text.lstrip("\ufeff \t\r\n"))  # old versions ignore what follows
    except json.JSONDecodeError as error:
        return f"{SETTINGS} line {error.lineno} column {error.colno}: {error.msg}"
    return "" if isinstance(content, dict) else f"{SETTINGS} contains no object"


@host_rule(Area.DOCKER, "daemon.json", SETTINGS_INVALID, WILL_NOT_START)
def settings(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find an invalid daemon.json. The hint moves it aside only if it is empty, and Docker's data is in place."""
    error = syntax_error(host)
    if not error:
        return
    text, daemon = text_of(host, SETTINGS) or "", DockerOnHost(cluster, host)
    if daemon.process is not None and daemon.age >= JUST_STARTED:
        if text.strip() or version_numbers(host.need(DockerInfo()).version) < _READS_EMPTY:
            yield WILL_NOT_START.finding(host.name, error)
        return
    finding = SETTINGS_INVALID.finding(host.name, f"{error}; {daemon.state}")
    if text.strip() or host.value(PathStatus(f"{DEFAULT_ROOT}/containers")) is None:
        yield finding
        return
    hint = "restore the file if it had settings; otherwise move it aside, and start Docker"
    yield daemon.then_start(replace(finding, hint=hint), f"mv --backup=numbered {SETTINGS} {SETTINGS}.invalid")


def _is_log_irrelevant(daemon: DockerOnHost) -> bool:
    """Return whether Docker answers or hangs. In both cases its log has only old lines, which explain nothing."""
    answer = daemon.host[DockerInfo()]
    return isinstance(answer, Found) or (isinstance(answer, Unknown) and answer.has_hung and daemon.age >= JUST_STARTED)


LOG = log_rule(DockerOnHost, OF_DAEMON, works=_is_log_irrelevant, skips=lambda daemon: bool(syntax_error(daemon.host)))
