"""Check that the hosts which the operator declares lost do not run, and list the images that are lost with them.

A host that is switched off answers nothing, and neither does a running one behind a firewall. So silence alone is not
enough: the leaders of ZooKeeper and Mesos must answer, and no leader may count on the host. Marathon may be without a
leader: its only instance can be the lost one, and the repair of a quorum must not wait for its election. The check
then warns of what it could not see.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import pandas as pd

from runbook._util.concurrency import run_concurrently
from runbook.cluster.cluster import Cluster
from runbook.cluster.daemon import DAEMON_ROLES, daemon_class
from runbook.engine.checks import CheckOutcome
from runbook.engine.gates.request import GateRequest
from runbook.errors import HostUnreachable, ServiceError, TunnelFailed
from runbook.events import Note, emit_note
from runbook.hosts.ssh import routes
from runbook.hosts.ssh.connection import connect
from runbook.hosts.ssh.login import Login
from runbook.operations.arguments import Validation
from runbook.services.common.daemon.addresses import ip_of
from runbook.services.marathon.client import InstanceView, Marathon
from runbook.services.marathon.questions import instance_views
from runbook.services.mesos.host_names import host_names
from runbook.services.registry.usage import images_from
from runbook.site import HostParameters, Site

ABANDON = "abandon-registry"
"""The gate before a cluster gives up the registry of a lost host, with all its images."""
CLAIM = "the lost hosts do not run"
PATIENCE = 120.0
"""Seconds until the leaders have noticed a loss. Mesos needs the longest: it removes a silent slave after 75 s."""
TIMEOUT = 5.0
"""Seconds to wait for a connection to a lost host."""


@dataclass(frozen=True)
class LostHosts:
    """The lost hosts, by their `names`: they are in the `previous` site, and no longer in `site`."""

    previous: Site
    site: Site
    names: frozenset[str]

    @classmethod
    def named(cls, validation: Validation, previous: Site, site: Site, value: object) -> LostHosts:
        """Return the hosts that the parameter `lost` names. A host still in `site` adds a problem to `validation`."""
        former = [host for host in previous.hosts if host.address not in site.names]
        names = frozenset(host.name for host in validation.hosts("lost", value, former, "former host"))
        return cls(previous, site, names)

    @property
    def hosts(self) -> list[HostParameters]:
        return [host for host in self.previous.hosts if host.name in self.names]

    @property
    def had_registry(self) -> bool:
        return self._had_role("registry")

    @property
    def survivors(self) -> Site:
        """The site without the lost hosts, in which each host has both its former and its new roles."""
        hosts = {host.name: host for host in self.previous.hosts if host.name not in self.names}
        for host in self.site.hosts:
            former = hosts.get(host.name, host).roles
            hosts[host.name] = host.model_copy(update={"roles": tuple(dict.fromkeys((*host.roles, *former)))})
        return self.site.model_copy(update={"hosts": tuple(hosts.values())})

    def do_not_run(self) -> CheckOutcome:
        """Check that no lost host accepts a connection, and that no leader lists one. Activates the survivors' routes.

        A port to which no route works is unknown, and the check fails. Raises ServiceError if a leader cannot be asked.
        """
        routes.use(self.survivors)
        tasks = self._list_marathon_tasks()
        for host in self.hosts:
            if not (outcome := _check_no_port_open(host, self._list_ports_to_probe(host, tasks or ()))).holds:
                return outcome
        had_marathon = self._had_role("marathon")
        views = _ask_marathon_instances(self.survivors) if had_marathon else []
        if signs := list(self._find_signs_of_life()):
            hint = (
                "if it runs behind a firewall, switch it off; if it has just failed, repeat this command in 2 minutes"
            )
            return CheckOutcome(False, "; ".join(signs), hint=hint)
        gaps = []
        if had_marathon and not any(view.leader for view in views):
            gaps.append("whether it leads Marathon")
        if tasks is None:
            gaps.append("whether its tasks listen")
        names = ", ".join(sorted(self.names))
        if not gaps:
            return CheckOutcome(True, f"{names}: no port is open, and no leader counts on it")
        unknown = f"no remaining Marathon names a leader, so it is unknown {' and '.join(gaps)}"
        emit_note(Note.warning(f"make sure that {names} is switched off: {unknown}"))
        return CheckOutcome(True, f"{names}: no port of SSH or of a role is open; {unknown}")

    def _had_role(self, role: str) -> bool:
        return any(role in host.roles for host in self.hosts)

    def _list_marathon_tasks(self) -> Sequence[Mapping[str, Any]] | None:
        """Return Marathon's tasks if a slave is lost, else (). Return None if no leader can list them."""
        if not self._had_role("mesos_slave"):
            return ()
        if not self.survivors.having("marathon"):
            return None if self._had_role("marathon") else ()
        with Marathon.of(self.survivors) as marathon:
            return marathon.tasks() if any(view.leader for view in marathon.views()) else None

    def _list_ports_to_probe(self, host: HostParameters, tasks: Sequence[Mapping[str, Any]]) -> set[int]:
        """Return the ports of a host's roles, and those of its tasks, which keep running without their slave."""
        ports = set(self.previous.listening(host).values())
        if "mesos_slave" in host.roles and tasks:
            names = host_names(self.previous)
            # A task on no known host may be on this one, which cannot report its names.
            own = (task for task in tasks if names.get(task["host"], host.name) == host.name)
            ports.update(port for task in own for port in task.get("ports") or ())
        return ports

    def _find_signs_of_life(self) -> Iterator[str]:
        """Yield a message for each sign in the remaining daemons that a lost host still runs."""
        for role in DAEMON_ROLES:
            if lost := {ip_of(host): host for host in self.hosts if role in host.roles}:
                yield from daemon_class(role).find_signs_of_life(self.survivors, lost)

    def abandonment(self) -> GateRequest:
        """Return the question at the gate `abandon-registry`, with the apps that need an image of that registry."""
        (host,) = self.previous.having("registry")
        address = self.previous.registry_address
        rows = [(host.name, "the registry", "all its images are gone; none is copied")]
        try:
            images = images_from(self.survivors, self.previous)
        except ServiceError:  # the only instance may be lost too
            rows.append((host.name, "the apps", "unknown, because Marathon does not answer"))
        else:
            rows += [(host.name, app, f"needs {image} to start on another host") for app, image in images.items()]
        question = f"give up the registry at {address}: its images are gone, and must be pushed again"
        return GateRequest(ABANDON, question, pd.DataFrame(rows, columns=["host", "subject", "consequence"]))


# what this machine sees


def _check_no_port_open(host: HostParameters, others: set[int]) -> CheckOutcome:
    """Connect to the SSH port and the `others` of a host. The check fails if one is open or cannot be tried."""
    login = Login.of(host)

    def attempt(port: int) -> bool | TunnelFailed:
        try:
            return _is_port_open(host, login, port)
        except TunnelFailed as error:
            return error

    ports = sorted({login.port, *others})
    answers = dict(zip(ports, run_concurrently(attempt, ports), strict=True))
    if accepted := [str(port) for port, answer in answers.items() if answer is True]:
        text = f"{host.name} is declared lost, but answers at port {', '.join(accepted)}"
        hint = "switch the host off; or fix its SSH login and remove it from `lost`, so that its daemons get stopped"
        return CheckOutcome(False, text, hint=hint, final=True)
    for port, answer in answers.items():
        if isinstance(answer, TunnelFailed):
            text = f"it is unknown whether {host.name} answers at port {port}: {answer.message}"
            return CheckOutcome(False, text, hint=answer.hint)
    return CheckOutcome(True, f"no port of {host.name} is open")


def _is_port_open(host: HostParameters, login: Login, port: int) -> bool:
    """Return whether a port accepts a connection, even if a login fails. Raises TunnelFailed if it was not tried."""
    is_ssh = port == login.port
    try:
        if is_ssh and login.gateway is not None:
            routes.open_from_gateway(login.gateway, login.address, port, TIMEOUT).close()
        elif is_ssh and (login.proxy or login.advertised) and _has_ssh_server(login):
            return True
        elif is_ssh and login.proxy:  # a ProxyCommand fails alike if it is broken, and if the host is off
            routes.open_from_neighbour(host, port, TIMEOUT).close()
        else:
            routes.open_from_outside(host, port, TIMEOUT).close()
    except OSError:
        return False
    return True


def _has_ssh_server(login: Login) -> bool:
    """Return whether an SSH server answers on a route that only `ssh.config` knows, even if it refuses the login."""
    try:
        connect(login, 3 * TIMEOUT).close()
    except HostUnreachable as error:
        return type(error) is not HostUnreachable
    return True


def _ask_marathon_instances(site: Site) -> list[InstanceView]:
    """Return each Marathon instance's own address and the leader that it names; [] if the site has no Marathon."""
    if not site.having("marathon"):
        return []
    return instance_views(Cluster(site))
