"""Whether a daemon listens where the parameters expect it."""

import re
from collections.abc import Iterator
from dataclasses import replace

from runbook.cluster.causes import KnownCause
from runbook.hosts.facts.listeners import Listener, ListeningSocket, ListeningSockets, listeners
from runbook.hosts.facts.processes import TASK_ID, Process, Processes
from runbook.secrets import mask
from runbook.services.common.rules.daemon import ROLLOUT, HostDaemon, daemon_rule
from runbook.views.findings import Finding

PORT_TAKEN = KnownCause(
    "daemon.port-taken",
    "another process uses the port of the daemon",
    hint="move that process to another port, or end it if nothing needs it; then start {program}",
    on_host="ps -ww -fp {pid}; cat /proc/{pid}/cgroup",
    source="d2iq-archive/marathon#6974; bind(2), EADDRINUSE",
)
ONLY_LOOPBACK = KnownCause(
    "daemon.only-loopback",
    "the daemon listens only at a loopback address",
    hint="make {program} listen at the address of {host}, and check that /etc/hosts does not map the host's name to "
    "127.x. Chapter {chapter} writes its settings, and asks for approval before a risky restart",
    command=ROLLOUT,
    source="the addresses at which the daemon listens",
)
OTHER_PORT = KnownCause(
    "daemon.other-port",
    "the daemon does not listen at the port in the parameters",
    hint="correct the port in the parameters, or let chapter {chapter} restart {program} with port {port}",
    command=ROLLOUT,
    source="ss(8)",
)

_RELATIVES = ("QuorumPeerMain", "mesos", "marathon", "docker", "containerd", "mysqld", "mariadbd", "sshd")
"""Parts of the commands of processes that no hint ends."""


def own_sockets(daemon: HostDaemon) -> list[ListeningSocket]:
    """Return the TCP sockets at which a daemon or a process below it listens. Raises FactUnknown."""
    if daemon.process is None:
        return []
    table, pid = daemon.host.need(Processes()), daemon.process.pid
    return [
        socket
        for socket in daemon.host.need(ListeningSockets())
        if socket.protocol == "tcp"
        and any(above.pid == pid for owner in socket.owners for above in table.lineage(owner))
    ]


def is_loopback(socket: ListeningSocket) -> bool:
    """Return whether only the host itself can connect to a socket."""
    return re.fullmatch(r"\[?((::ffff:)?127\.[\d.]+|::1)\]?(%lo)?", socket.address) is not None


@daemon_rule("ports", PORT_TAKEN, ONLY_LOOPBACK, OTHER_PORT)
def ports(daemon: HostDaemon) -> Iterator[Finding]:
    """Yield a finding if another process has a port of the daemon, or it listens on loopback or another port."""
    details = daemon.container.details if daemon.container else None
    if not daemon.ports or (details is not None and not details.has_host_network):  # Docker listens in its place
        return
    own = own_sockets(daemon)
    is_local = daemon.site.host(daemon.host.name).address.startswith(("127.", "localhost"))
    for port in daemon.ports:
        sockets = [socket for socket in own if socket.port == port]
        if not sockets:
            yield from _find_port_holders(daemon, port)
        elif all(map(is_loopback, sockets)) and not is_local:
            yield daemon.finding(ONLY_LOOPBACK, f"{daemon.program} listens at {sockets[0].address}:{port}")
    listened = {socket.port for socket in own}
    if daemon.ports[0] not in listened and (others := listened & _parse_port_flags(daemon)):
        yield daemon.finding(OTHER_PORT, f"{daemon.program} listens at port {min(others)}, expected {daemon.ports[0]}")


def _find_port_holders(daemon: HostDaemon, port: int) -> Iterator[Finding]:
    for listener in listeners(daemon.host, [port]):
        if listener.pid is None:  # without root, the daemon's own sockets have no owner either
            continue
        if daemon.is_restarting and _is_in_unit(daemon, listener.pid):  # it has started since its unit was read
            continue
        finding = daemon.finding(PORT_TAKEN, f"{listener} listens at port {port}", pid=listener.pid)
        if _is_cluster_or_system_process(daemon, listener, listener.pid):
            yield _drop_advice_to_kill(daemon, finding, listener)
        else:
            yield finding


def _is_in_unit(daemon: HostDaemon, pid: int) -> bool:
    """Return whether a process is known to be in the control group of the daemon's unit."""
    process = daemon.host.value(Process(pid))
    return process is not None and f"/{daemon.unit_name}.service" in process.cgroups


def _is_cluster_or_system_process(daemon: HostDaemon, listener: Listener, pid: int) -> bool:
    """Return whether a process may be a daemon, a task, a container or part of the system; True if unreadable."""
    if listener.contained or pid == 1 or any(name in listener.command for name in _RELATIVES):
        return True
    process = daemon.host.value(Process(pid))
    return process is None or process.variables is None or TASK_ID in process.variables


def _drop_advice_to_kill(daemon: HostDaemon, finding: Finding, listener: Listener) -> Finding:
    """Return the finding without the advice to end the process, which may be a daemon, or part of a task."""
    hint = (
        f"if that process is the cluster's {daemon.program}, correct its paths in the parameters. Otherwise move it or "
        f"its container to another port, then start {daemon.program}"
    )
    last = mask(listener.command.rpartition(" ")[2])
    if last.endswith((".cfg", ".properties")):  # it tells one ZooKeeper from another
        finding = replace(finding, evidence=f"{finding.evidence}, with {last}")
    return replace(finding, hint=hint)


def _parse_port_flags(daemon: HostDaemon) -> set[int]:
    """Return the ports that the flags of the process name for its clients. It may not have opened them yet."""
    if daemon.process is None or not daemon.port_flag:
        return set()
    variables = " ".join(f"{name}={value}" for name, value in (daemon.process.variables or {}).items())
    flag = rf"(?i)(?:--|\bMESOS_|\bMARATHON_(?:CMD_)?){daemon.port_flag}[= ](\d+)"
    return set(map(int, re.findall(flag, f"{daemon.process.command} {variables}")))
