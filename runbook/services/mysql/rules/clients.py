"""Whether a MySQL that runs also serves: Marathon's health check only opens a connection, which Docker accepts.

Nothing is written.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

from pymysql.constants import ER

from runbook._util.wording import first, plural
from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, cluster_rule
from runbook.cluster.causes.gaps import Obstacle, note
from runbook.cluster.causes.rule import CannotTell
from runbook.cluster.cluster import question
from runbook.errors import (
    BecomeFailed,
    ConnectionCut,
    EndpointUnreachable,
    HostUnreachable,
    LoginRefused,
    NotFound,
    NotReady,
    ServiceError,
    StatementRefused,
)
from runbook.hosts.facts import Found, Unknown
from runbook.hosts.facts.containers import AllContainers
from runbook.hosts.facts.system import Uname
from runbook.hosts.presence import failed_tunnel
from runbook.hosts.ssh.vantage import open_from
from runbook.services.common.rules.network import BLOCKED
from runbook.services.docker.rules.published import blocked, suspended
from runbook.services.marathon.normal_form import app_id
from runbook.services.mysql.client import ANSWER_TIMEOUT, Account, MySqlServer, MySqlSession
from runbook.services.mysql.host import MySqlContainer
from runbook.services.mysql.host_cache import VARIABLES, count_allowed_errors
from runbook.services.mysql.rules.messages import LOG
from runbook.services.mysql.rules.server import containers, deployed, finding
from runbook.services.mysql.steps import data_host
from runbook.site.mysql_definition import ROOT_PASSWORD, is_on_host_network, server_mapping
from runbook.site.secret_files import MOUNT
from runbook.views.findings import Finding, Severity

LONG = 10
"""Seconds after which a lock counts as held, and a client as waiting for it."""
BUSY = 0.9
"""The used part of max_connections that is reported."""
_CLIENTS = """\
SELECT id, user, host, command, time, IFNULL(state, '') FROM information_schema.processlist
WHERE id <> CONNECTION_ID() AND user NOT IN ('system user', 'event_scheduler') AND command NOT LIKE 'Binlog Dump%'"""
_LIMITS = "SELECT @@max_connections, @@read_only"
_IN_USE = "SHOW OPEN TABLES WHERE in_use > 0"
_TRANSACTIONS = "SELECT trx_mysql_thread_id, trx_state FROM information_schema.innodb_trx WHERE trx_rows_locked > 0"
_WOULD_WRITE = "SELECT 1 FROM mysql.db LIMIT 0 FOR UPDATE"
"""It needs what any write needs from a global read lock, and touches no row."""
_MARIADB_WRITES_UP_TO = 4
"""The highest innodb_force_recovery at which MariaDB 10.11 still writes. MySQL writes at none."""


def _build_root_command(statement: str) -> str:
    """Return the command that runs a statement with the client and the password that the container has."""
    password = f"${{{{{ROOT_PASSWORD}:-$(cat {MOUNT}/{ROOT_PASSWORD})}}}}"
    client = "$(command -v mysql || command -v mariadb)"
    return f"docker exec {{container}} sh -c 'MYSQL_PWD={password} {client} -u root -e \"{statement}\"'"


def _define_client_cause(
    name: str, cause: str, kind: Kind, source: str = "error messages of mysqld 5.7.20"
) -> KnownCause:
    return KnownCause(f"mysql.{name}", cause, hint="{hint}", on_host=LOG, source=source, kind=kind)


PASSWORD = _define_client_cause(
    "login-refused", "the server refuses the passwords of the parameters", Kind.ROOT, "docker-library/mysql#1009"
)
ROOT_REFUSED = replace(PASSWORD, id="mysql.root-refused", kind=Kind.RISK)
"""The app's user can log in, so that this explains no trouble of its clients."""
NO_DATABASE = _define_client_cause("database-missing", "the database of the parameters is missing", Kind.ROOT)
REFUSES = _define_client_cause("refuses", "the server refuses the client", Kind.EFFECT)
CLOSES = _define_client_cause(
    "closes-connections",
    "the server closes connections: it is starting or stopping",
    Kind.SYMPTOM,
    source="an attempt to connect to the server",
)
SILENT = _define_client_cause(
    "silent", "the server does not answer", Kind.SYMPTOM, source="an attempt to connect to the server"
)
FULL = KnownCause(
    "mysql.too-many-connections",
    "the server has no connection left",
    hint="stop the client that leaks connections. The command allows 50 more until the next restart, which takes "
    "memory; it fails if clients with root's privileges have taken the spare connection too",
    on_host=_build_root_command("SET GLOBAL max_connections = @@max_connections + 50"),
    source="error messages of mysqld 5.7.20",
)
NEARLY_FULL = replace(
    FULL,
    id="mysql.many-connections",
    cause="the server has few connections left",
    hint="stop the client that leaks connections, or raise max_connections",
    on_host=_build_root_command("SHOW PROCESSLIST"),
    kind=Kind.RISK,
    severity=Severity.WARNING,
    source="the number of connections, compared with max_connections",
)
READ_ONLY = KnownCause(
    "mysql.read-only",
    "the server is read-only",
    hint="allow writes again, but not if they were stopped for a migration: two servers that accept writes diverge",
    on_host=_build_root_command("SET GLOBAL read_only = 0"),
    source="the server's variable read_only",
)
FORCED_RECOVERY = KnownCause(
    "mysql.forced-recovery",
    "the server refuses writes: InnoDB runs in forced recovery",
    hint="take a backup, then remove innodb_force_recovery from the server's command or option file, and restart it. "
    "If it then crashes, restore the backup into an empty data directory",
    on_host="docker exec {container} grep -rs force.recovery /etc/my.cnf /etc/my.cnf.d /etc/mysql",
    source="MySQL 5.7, 'Forcing InnoDB Recovery'; provoked with MariaDB 10.11",
)
RECOVERY_LEFT_ON = replace(
    FORCED_RECOVERY,
    id="mysql.recovery-left-on",
    cause="InnoDB runs in forced recovery, which ignores damage",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
LOCKED = KnownCause(
    "mysql.locked",
    "a lock keeps clients from writing",
    hint="unless a backup or a restore is running, use KILL ID to end the connection that holds the lock, "
    "which rolls its "
    "transaction back",
    on_host=_build_root_command("{verb} {operand}"),
    source="the states in the server's process list",
)
HOST_BLOCKED = KnownCause(
    "mysql.host-blocked",
    "MySQL has blocked a host after too many connections without a login",
    hint="the command lifts that limit until the server's next restart. Each TCP health check counts, unless the "
    "server has --skip-name-resolve: add that, or set improvements.mysql_health_check to false",
    on_host=_build_root_command("SET GLOBAL max_connect_errors = 4294967295"),
    source="MySQL 5.7, 'DNS Lookups and the Host Cache'; provoked with MariaDB 10.11",
)
CAUSES = (
    *(BLOCKED, HOST_BLOCKED, PASSWORD, ROOT_REFUSED, NO_DATABASE, REFUSES, CLOSES, SILENT),
    *(FULL, NEARLY_FULL, READ_ONLY, FORCED_RECOVERY, RECOVERY_LEFT_ON, LOCKED),
)


class ListedClient(NamedTuple):
    """A row of the process list. `seconds`: for how long it has been in its `state`."""

    id: int
    user: str
    host: str
    command: str
    seconds: int
    state: str

    @property
    def waits(self) -> bool:
        """Whether it waits for a lock on a table, or on the whole server."""
        return self.state.startswith("Waiting for") and self.state.endswith(("lock", "flush"))

    @property
    def origin(self) -> str:
        """Its user and address."""
        return f"{self.user} from {self.host.rsplit(':', 1)[0]}"


@dataclass(frozen=True)
class ServerState:
    """The result of logging in. `errors`: those of root and of the app's user. `lock`: a lock that blocks writes.

    `root_refusal`: why only the app's user could log in. Many servers admit root from their own host alone.
    `recovery`: the level of innodb_force_recovery. `blocks_after`: see `count_allowed_errors`.
    `by_way_of`: the host from which the logins came, if this machine is kept out.
    """

    errors: tuple[ServiceError, ...] = ()
    clients: tuple[ListedClient, ...] = ()
    max_connections: int = 0
    refuses_writes: bool = False
    lock: str = ""
    root_refusal: LoginRefused | None = None
    recovery: int = 0
    is_mariadb: bool = False
    blocks_after: int = 0
    log_error: str = ""
    by_way_of: str = ""


def published_port(cluster: ExaminedCluster) -> int | None:
    """Return the server's port on its host, as Marathon lists it; None without a task or such a port."""
    app, inside = deployed(cluster), cluster.site.mysql.container_port
    if app is None:
        return None
    task = next((task for task in app.tasks if task.runs), None)
    if task is None:
        return None
    if is_on_host_network(dict(app.raw)):
        return inside
    mapping = server_mapping(dict(app.raw), inside)
    if mapping is None:
        return None
    return dict(enumerate(task.ports)).get(int(mapping[-1]))


@question
def server_state(cluster: ExaminedCluster) -> ServerState:
    """Log in as root and as the app's user, and return the server's clients, locks and errors.

    Firewalls and grants often admit only the hosts of apps. So if this machine is kept out, a slave makes the
    connections. Raises SecretError, CannotTell without a port, and ServiceError if that slave cannot try.
    """
    site, port = cluster.site, published_port(cluster)
    if port is None:
        raise CannotTell
    host, accounts = data_host(site), (Account.root(site), Account.of_app(site))
    server = MySqlServer(host.address, port, app_id(site.mysql.app), cluster.patience or ANSWER_TIMEOUT)
    state = ask(server, *accounts, site.mysql.database)
    error = next(filter(_may_concern_only_this_machine, state.errors), None)
    if error is None:
        return state
    witness = next((slave for slave in site.having("mesos_slave") if slave.name != host.name), host).name
    if isinstance(cluster.host(witness)[Uname()], Found):
        with suppress(HostUnreachable, BecomeFailed):
            second = ask(server_from(cluster, witness, 0, host.address), *accounts, site.mysql.database)
            if not any(map(failed_tunnel, second.errors)):
                return replace(second, by_way_of=witness)
    if _has_error_number(error, ER.ACCESS_DENIED_ERROR):
        return state
    note(Area.MYSQL, host.name, error, Obstacle.BARRED)
    raise error


def _may_concern_only_this_machine(error: ServiceError) -> bool:
    """Return whether a connection did not come about, or was refused by a rule for its address."""
    if _has_error_number(error, ER.HOST_NOT_PRIVILEGED, ER.HOST_IS_BLOCKED, ER.ACCESS_DENIED_ERROR):
        return True
    return isinstance(error, EndpointUnreachable) or isinstance(error.__cause__, TimeoutError)


def server_from(cluster: ExaminedCluster, name: str, pid: int, address: str) -> MySqlServer:
    """Return the published server at `address`, as a host reaches it; with a `pid`, from that process's network."""
    opener = partial(open_from, cluster.hosts.session(name), pid)
    label = f"{app_id(cluster.site.mysql.app)} from {name}"
    return MySqlServer(address, published_port(cluster) or 0, label, cluster.patience or ANSWER_TIMEOUT, opener)


def ask(server: MySqlServer, root: Account, user: Account, database: str | None) -> ServerState:
    """Log in as root and as `user`, and return the server's state. A timeout skips the second login. Raises nothing."""
    try:
        with server.session(root) as session:
            state = _read_server_state(session)
    except LoginRefused as error:
        state = ServerState(root_refusal=error)
    except ServiceError as error:
        return ServerState((error,))
    try:
        with server.session(user, database) as session:
            session.rows(_LIMITS)  # MariaDB lets an account with an expired password log in, and refuses any query
            return state
    except ServiceError as error:
        return replace(state, errors=(error,), root_refusal=None)


def _read_server_state(session: MySqlSession) -> ServerState:
    """Query the server's clients, connection limit, locks, read-only mode and recovery level. Writes no data."""
    session.rows("SET lock_wait_timeout = 2")
    ((limit, read_only),) = session.rows(_LIMITS)
    in_use = {row[:2] for row in session.rows(_IN_USE)}
    clients = tuple(ListedClient(*row) for row in session.rows(_CLIENTS))
    in_use &= {row[:2] for row in session.rows(_IN_USE)}
    lock = ""
    if waiting := [client for client in clients if client.waits and client.seconds >= LONG]:
        seconds = max(client.seconds for client in waiting)
        lock = f"{plural(len(waiting), 'client')} in the state '{waiting[0].state}' for up to {seconds} s"
    elif in_use and any(client.seconds >= LONG for client in clients) and _are_idle(clients):
        lock = f"{first(sorted(map('.'.join, in_use)), 3)} in use, although no client reads or writes"
    elif _has_read_lock(session):
        lock = "the whole server is locked, as by FLUSH TABLES WITH READ LOCK"
    else:
        lock = row_lock(clients, {row[0]: row[1] for row in session.rows(_TRANSACTIONS)})
    is_read_only = str(read_only) not in ("0", "OFF")
    refuses_writes = is_read_only and not _is_replica(session)
    variables = {row[0]: row[1] for row in session.rows(VARIABLES)}
    recovery = int(variables.get("innodb_force_recovery", 0))
    is_mariadb = "MariaDB" in variables.get("version", "")
    state = ServerState((), clients, limit, refuses_writes, lock, recovery=recovery, is_mariadb=is_mariadb)
    return replace(state, blocks_after=count_allowed_errors(variables), log_error=variables.get("log_error", ""))


def row_lock(clients: Sequence[ListedClient], transactions: Mapping[int, str]) -> str:
    """Describe clients that wait for rows beside a forgotten transaction; empty if there are none.

    `transactions`: the state of each that locks rows, by the id of its client.
    """
    locking = [client for client in clients if client.id in transactions]
    waiting = [client for client in locking if transactions[client.id] == "LOCK WAIT" and client.seconds > 1]
    idle = [client for client in locking if client.command == "Sleep" and client.seconds >= LONG]
    if not waiting or not idle:
        return ""
    holder = max(idle, key=lambda client: client.seconds)
    return (
        f"{plural(len(waiting), 'client')} waiting for rows, while the transaction of connection {holder.id} "
        f"has been idle for {holder.seconds} s"
    )


def _are_idle(clients: Sequence[ListedClient]) -> bool:
    return all(client.command == "Sleep" or client.state == "User sleep" or client.waits for client in clients)


def _has_read_lock(session: MySqlSession) -> bool:
    """Return whether a global read lock blocks writes: a `SELECT … FOR UPDATE` of no row then times out."""
    try:
        session.rows(_WOULD_WRITE)
    except StatementRefused as error:  # a server with super_read_only refuses it too
        return _has_error_number(error, ER.LOCK_WAIT_TIMEOUT)
    return False


def _is_replica(session: MySqlSession) -> bool:
    with suppress(StatementRefused):  # before MySQL 8.0.22; 8.4 knows only this spelling
        return bool(session.rows("SHOW REPLICA STATUS"))
    return bool(session.rows("SHOW SLAVE STATUS"))


def _has_error_number(error: ServiceError, *numbers: int) -> bool:
    return error.message.endswith(tuple(f"({number})" for number in numbers))


def find_serving_container(cluster: ExaminedCluster) -> MySqlContainer | None:
    """Return the container of a running task. None if it is paused or suspended, which the rules for apps report."""
    app = deployed(cluster)
    tasks = {task.id for task in app.tasks if task.runs} if app else set()
    if not tasks:
        return None
    host = cluster.host(data_host(cluster.site).name)
    for container in containers(cluster):
        details = container.details
        if details and container.running and container.task in tasks:
            is_stopped = details.inspected["State"].get("Paused") or suspended(host, details)
            return None if is_stopped else container
    return None


@cluster_rule(Area.MYSQL, "logins and locks", *CAUSES)
def serves(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find a running server that refuses the accounts of the parameters, is full, read-only or locked."""
    if published_port(cluster) and isinstance(cluster.host(data_host(cluster.site).name)[AllContainers()], Unknown):
        for cause, evidence, values in judge(server_state(cluster)):
            result = finding(cluster.site, cause, evidence, container="", **values)
            yield replace(result, command="", command_host="")  # each command names the container
    container = find_serving_container(cluster)
    if container is None:
        return
    state = server_state(cluster)
    for cause, evidence, values in judge(state):
        yield finding(cluster.site, cause, evidence, container=container.short, **values)
        if cause is SILENT:
            host = cluster.host(data_host(cluster.site).name)
            yield from filter(
                None, (blocked(host, port, cluster.site.mysql.container_port) for port in container.ports)
            )


def judge(state: ServerState) -> Iterator[tuple[KnownCause, str, dict[str, object]]]:
    """Yield each cause in the state of a server once, with its evidence and the values for its hint."""
    errors = {cause_of(error): error for error in reversed(state.errors)}
    usage = ""
    if state.clients:
        ((origin, count),) = Counter(client.origin for client in state.clients).most_common(1)
        usage = f"{len(state.clients)} of {state.max_connections} connections are used, {count} by {origin}"
    for cause, error in errors.items():
        evidence = f"{usage}; {error.message}" if cause is FULL and usage else error.message
        yield cause, evidence, {"hint": error.hint or "read the log of its container"}
    if state.root_refusal:
        yield ROOT_REFUSED, state.root_refusal.message, {"hint": state.root_refusal.hint}
    if usage and FULL not in errors and len(state.clients) >= BUSY * state.max_connections:
        yield NEARLY_FULL, usage, {}
    if state.refuses_writes:
        yield READ_ONLY, "read_only is on, and the server is no replica", {}
    if state.recovery:
        still_writes = state.is_mariadb and state.recovery <= _MARIADB_WRITES_UP_TO
        yield RECOVERY_LEFT_ON if still_writes else FORCED_RECOVERY, f"innodb_force_recovery is {state.recovery}", {}
    if state.lock:
        suspects = sorted((client for client in state.clients if not client.waits), key=lambda client: -client.seconds)
        names = first([f"connection {client.id} of {client.origin}" for client in suspects], 3)
        if len(suspects) == 1:
            yield LOCKED, f"{state.lock}; held by {names}", {"verb": "KILL", "operand": suspects[0].id}
        else:
            yield LOCKED, f"{state.lock}; other clients: {names or 'none'}", {"verb": "SHOW", "operand": "PROCESSLIST"}


def cause_of(error: ServiceError) -> KnownCause:
    if _has_error_number(error, ER.CON_COUNT_ERROR):
        return FULL
    if _has_error_number(error, ER.HOST_IS_BLOCKED):
        return HOST_BLOCKED
    match error:
        case LoginRefused():
            return PASSWORD
        case NotFound():
            return NO_DATABASE
        case ConnectionCut():
            return CLOSES
        case StatementRefused() | NotReady():
            return REFUSES
    return SILENT
