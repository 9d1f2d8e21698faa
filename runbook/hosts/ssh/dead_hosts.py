"""Decide whether a host is dead, so that the clients of its services need not wait for it one after the other.

A host is dead if its SSH server is silent (`silence.py`), and so are its ZooKeeper, Mesos and Marathon. A silent SSH
server alone is not enough: its port may be filtered, and services outlive their sshd.
"""

import socket
import threading
from collections import defaultdict
from collections.abc import Callable
from functools import partial

from runbook._util.concurrency import run_concurrently
from runbook.errors import TunnelFailed
from runbook.hosts.ssh import silence
from runbook.hosts.ssh.login import Login
from runbook.site import HostParameters, Site
from runbook.site.roles import CLUSTER_ROLES, ROLES

ANSWER_TIMEOUT = 4.0
"""Seconds for a service to accept a connection, and again to answer. TCP repeats a lost SYN after 1 and 3 s."""

OpenPort = Callable[[int, float], socket.socket]
"""Connects to a port of the host within some seconds, without its SSH server. Raises OSError and TunnelFailed."""

_examining: dict[str, threading.Lock] = defaultdict(threading.Lock)


def is_dead(host: HostParameters, site: Site, open_port: OpenPort) -> bool:
    """Return whether neither the SSH server nor any service of a host answers.

    If the SSH server is remembered as silent, the services are asked, and their silence is remembered too.
    """
    login = str(Login.of(host))
    requests = _list_requests(host, site)
    if not requests or not silence.is_remembered(login):
        return False
    subject = f"services of {login}"
    probe = partial(_is_any_port_alive, open_port, requests)
    with _examining[subject]:  # the other threads take over the verdict
        if silence.recall(subject, probe):
            return True
        if probe():
            return False
        silence.remember(subject, silence.Silence(host.name, host.address, f"{host.name} does not answer"), probe)
        return True


def _list_requests(host: HostParameters, site: Site) -> list[tuple[int, bytes]]:
    """Return a port and a harmless request for each daemon of a host. A frozen host still accepts connections."""
    daemons = (ROLES[role] for role in CLUSTER_ROLES if role in host.roles)
    return [(site.value(facts.ports[0]), facts.ping) for facts in daemons]


def _is_any_port_alive(open_port: OpenPort, requests: list[tuple[int, bytes]]) -> bool:
    return any(run_concurrently(lambda request: _is_port_alive(open_port, *request), requests))


def _is_port_alive(open_port: OpenPort, port: int, request: bytes) -> bool:
    """Return whether a port gives any sign of life: an answer, a closed connection, or a refusal."""
    try:
        with open_port(port, ANSWER_TIMEOUT) as connection:
            connection.sendall(request)
            connection.recv(1)
    except ConnectionError:
        return True
    except OSError, TunnelFailed:
        return False
    return True
