"""The addresses by which the daemons find ZooKeeper and each other."""

import socket
import time
from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import replace

from runbook._util.concurrency import run_concurrently
from runbook.engine.applying.fetching import host_facts
from runbook.engine.change import Change
from runbook.engine.modes import Mode
from runbook.engine.step import FactStep
from runbook.errors import EndpointUnreachable, RunbookError
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.ssh import routes
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.session import SshSession
from runbook.services.common.daemon.flag_source import ZK_FILE
from runbook.services.common.daemon.protection import url_file, with_digest
from runbook.services.common.machines import MachineReport, is_numeric, is_relative
from runbook.site import HostParameters, Site
from runbook.site.roles import CLUSTER_ROLES
from runbook.steps import Directory

CONNECTION_ROLES = frozenset(CLUSTER_ROLES)
"""The roles whose hosts have /etc/mesos/zk: the ZooKeeper members, and every daemon that looks up a leader."""
_RETRY_AFTER = 30.0
"""Seconds for which a silent host is not asked again. Each attempt costs the time limit of a login."""

_machines: dict[tuple[Login, tuple[str, ...]], MachineReport] = {}
_silent_until: dict[Login, float] = {}


def connection_file(site: Site, *, as_found: bool = True) -> tuple[FactStep, ...]:
    """Return the steps for /etc/mesos/zk (1.1), the ZooKeeper URL that Mesos and Marathon read at start.

    `as_found`: an adopted host may keep another file, or none. It must not if a daemon is about to depend on the file.
    """
    url = with_digest(site.mesos_zk, site.mesos.zk_digest)
    directory = _UrlDirectory("/etc/mesos") if as_found else Directory("/etc/mesos")
    return directory, url_file(ZK_FILE, url, "mesos.zk_digest", as_found=as_found)


class _UrlDirectory(Directory):
    """The directory of /etc/mesos/zk. A host that stays without that file does not need it."""

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the directory's change; None also if it is missing and `as_found` accepts a missing URL file."""
        if host.value(PathStatus(self.path)) is None and host.as_found.accepts(f"file {ZK_FILE}", "absent"):
            return None
        return super().plan_on(host, pending)


def ip_of(host: HostParameters) -> str:
    """Return the IPv4 address that a host's daemons bind to and announce; their flag `--ip` accepts no host name.

    A name is resolved on the host, and the result is on one of its interfaces. A host that does not answer is
    recognised by the address that others resolve. Raises EndpointUnreachable if the name leads to no such address.
    """
    if is_numeric(host.address):
        return host.address
    machine = machine_of(host)
    if machine is None:
        ip = next(_resolve_from_outside(host), None)
        problem = "cannot be resolved, and the host does not answer"
    else:
        ip = machine.interface(host.address) or _guess_interface(host, machine)
        problem = f"resolves to none of its interfaces ({', '.join(machine.addresses)})"
    if ip is None:
        # A notebook tries again after the hint was followed.
        _machines.pop((_build_unprivileged_login(host), (host.address,)), None)
        hint = "set its IPv4 address in the parameters, or map the name to that address on all hosts"
        raise EndpointUnreachable(f"{host.name}: {host.address} {problem}", hint)
    return ip


def ips_of(hosts: Iterable[HostParameters]) -> dict[str, str]:
    """Return the address (`ip_of`) of each host by name, querying all at once. Raises EndpointUnreachable."""
    hosts = tuple(hosts)
    run_concurrently(machine_of, (host for host in hosts if not is_numeric(host.address)))
    return {host.name: ip_of(host) for host in hosts}


def machine_of(host: HostParameters, *names: str) -> MachineReport | None:
    """Return a host's addresses, and those to which it resolves `names` (default: its own); None if it is silent.

    The report is kept for the life of the process.
    """
    login, names = _build_unprivileged_login(host), names or (host.address,)
    if (login, names) not in _machines and _silent_until.get(login, 0) <= time.monotonic():
        if machine := _read_machine_report(host.name, login, names):
            _machines[login, names] = machine
        else:
            _silent_until[login] = time.monotonic() + _RETRY_AFTER
    return _machines.get((login, names))


def _build_unprivileged_login(host: HostParameters) -> Login:
    return replace(Login.of(host), become=False)


def _read_machine_report(resolver: str, login: Login, names: tuple[str, ...]) -> MachineReport | None:
    """Log in to the host `resolver`, and return its report with `names` resolved; None on any error."""
    try:
        with closing(SshSession(resolver, login)) as session:
            return MachineReport.read(host_facts(session, Mode.APPLY), names)
    except RunbookError:
        return None


def _guess_interface(host: HostParameters, machine: MachineReport) -> str | None:
    """Guess the address of a host that resolves its own name to none of its interfaces, such as to 127.0.1.1."""
    if len(machine.addresses) == 1:
        return machine.addresses[0]
    return next((ip for ip in _resolve_from_outside(host) if ip in machine.addresses), None)


def _resolve_from_outside(host: HostParameters) -> Iterator[str]:
    """Yield the addresses of a host's name: on its neighbours if it is reached through SSH, then on this machine."""
    neighbours = routes.neighbours(host) if routes.is_tunnelled(host) else ()
    for neighbour in neighbours:
        if machine := machine_of(neighbour, host.address):
            yield from (ip for ip in machine.resolve(host.address) if not is_relative(ip))
    if not Login.of(host).is_direct:
        return  # in this machine's network, the name may be that of another host
    try:
        ip = socket.gethostbyname(host.address)
    except OSError:
        return
    if not is_relative(ip):
        yield ip
