"""Whether MySQL serves the hosts of apps. Firewalls, grants and the server's host cache treat each address by itself.

Each test is a whole login with the app's account: a connection without one counts towards max_connect_errors.
"""

from collections.abc import Iterator

from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, cluster_rule, host_rule
from runbook.cluster.causes.rule import CannotTell
from runbook.cluster.cluster import question
from runbook.errors import LoginRefused, NotReady, SecretError, ServiceError, TunnelFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.system import Uname
from runbook.services.docker.rules import bridged
from runbook.services.mysql.client import Account
from runbook.services.mysql.host_cache import STOP_COUNTING, has_tcp_check
from runbook.services.mysql.rules.clients import (
    HOST_BLOCKED,
    ServerState,
    cause_of,
    find_serving_container,
    published_port,
    server_from,
    server_state,
)
from runbook.services.mysql.rules.server import deployed, finding
from runbook.services.mysql.steps import data_host
from runbook.views.findings import Finding, Severity

HOST_REFUSED = KnownCause(
    "mysql.host-refused",
    "MySQL refuses the app's account from a host of apps",
    hint="as root, compare the accounts of {user} in mysql.user: one for the address in the message must exist, with "
    "the password of the parameters and a grant on the database",
    source="MySQL 5.7, 'Access Control, Stage 1: Connection Verification'",
    kind=Kind.EFFECT,
)
UNREACHABLE = KnownCause(
    "mysql.unreachable",
    "a host of apps does not reach MySQL",
    hint="check the route, and the packet filters on {host} and on {server}: {address} must be open to every slave",
    on_host="iptables -S; ip route",
    source="an attempt to log in from that host",
    kind=Kind.EFFECT,
)
COUNTS_CHECKS = KnownCause(
    "mysql.counts-health-checks",
    "the server counts Marathon's health checks as errors, and will block the leader's host",
    hint=STOP_COUNTING,
    source="MySQL 5.7, 'DNS Lookups and the Host Cache'; provoked with MariaDB 10.11",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)


def _ask_working_server(cluster: ExaminedCluster) -> ServerState | None:
    """Return the state of a server that accepts the app's account; None without a server, or if it refuses.

    Raises CannotTell if it cannot be asked. The rule `serves` reports why.
    """
    try:
        if published_port(cluster) is None:
            return None
        state = server_state(cluster)
    except (SecretError, ServiceError) as error:
        raise CannotTell from error
    return None if state.errors else state


@question
def failed_login(cluster: ExaminedCluster, name: str, pid: int, address: str) -> ServiceError | None:
    """Log in with the app's account from a host, or from the network of its process `pid`, and return any error."""
    try:
        server = server_from(cluster, name, pid, address)
        with server.session(Account.of_app(cluster.site), cluster.site.mysql.database):
            return None
    except NotReady:  # the tests of several hosts at once may take the last connections
        return None
    except ServiceError as error:
        return error


@host_rule(
    Area.MYSQL, "logins from the slaves", HOST_BLOCKED, HOST_REFUSED, UNREACHABLE, bridged.ISOLATED, bridged.CUT_OFF
)
def from_slave(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find a slave that cannot log in to a working server, or whose containers on Docker's bridge cannot."""
    if _ask_working_server(cluster) is None:
        return
    server, port = data_host(cluster.site), published_port(cluster) or 0
    address = f"{server.address}:{port}"
    host.need(Uname())  # a host that cannot be read is not tried again
    if error := failed_login(cluster, host.name, 0, server.address):
        yield _explain_refusal(cluster, host.name, error) or UNREACHABLE.finding(
            host.name, error.message, involves=[server.name], server=server.name, address=address
        )
        return
    container = bridged.choose_container(host, port)
    if container is None or not (numeric := bridged.resolve_for_container(host, server)):
        return
    error = failed_login(cluster, host.name, container.pid, numeric)
    if error and not bridged.has_ended(host, container):
        evidence = f"MySQL answers {host.name}, but not its container {container.name}: {error.message}"
        yield _explain_refusal(cluster, host.name, error) or bridged.explain_cut(host, server, address, evidence)


def _explain_refusal(cluster: ExaminedCluster, name: str, error: ServiceError) -> Finding | None:
    """Return a finding if the server has refused a login from a host. Raises `error` if the host did not try."""
    site = cluster.site
    if isinstance(error, TunnelFailed):
        raise error
    if cause_of(error) is HOST_BLOCKED:
        container = find_serving_container(cluster)
        values = {"host": data_host(site).name, "container": container.short if container else "CONTAINER"}
        return HOST_BLOCKED.finding(name, error.message, involves=(), severity=None, **values)
    if isinstance(error, LoginRefused):
        return HOST_REFUSED.finding(name, error.message, user=Account.of_app(site).user)
    return None


@cluster_rule(Area.MYSQL, "health checks as errors", COUNTS_CHECKS, foresees=True)
def counted_checks(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find an app with a TCP health check whose server resolves names, and so counts each check against its host."""
    state = _ask_working_server(cluster)
    if state and state.blocks_after and (app := deployed(cluster)) and has_tcp_check(app.raw):
        evidence = f"skip_name_resolve is off, and max_connect_errors is {state.blocks_after}"
        yield finding(cluster.site, COUNTS_CHECKS, evidence)
