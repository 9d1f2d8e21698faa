"""The clients of a server: which of them hold tables or wait for them, and to which of Marathon's apps they belong.

Only `performance_schema.metadata_locks` shows who holds a table. MySQL 5.7 and MariaDB leave it empty by default; the
open transactions of InnoDB are then the nearest answer.

Sources: 'The INFORMATION_SCHEMA PROCESSLIST Table', '… INNODB_TRX Table' and 'The metadata_locks Table' of MySQL 5.7.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from runbook._util.wording import first
from runbook.cluster.cluster import Cluster
from runbook.errors import SecretError, ServiceError
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.questions import listed_tasks
from runbook.services.mesos.host_names import host_names
from runbook.services.mysql.console import SqlConsole, SqlFailed
from runbook.services.mysql.items import SqlItem
from runbook.services.mysql.steps import data_host
from runbook.site import Site

# Depending on the version, `trx_started` is in the time zone of the machine or in that of the session.
_CONNECTIONS = """\
SET @zone = @@time_zone, time_zone = 'SYSTEM';
SELECT id, user, host, IFNULL(db, ''), IFNULL(state, '') LIKE 'Waiting for table%lock', trx_id IS NOT NULL,
 IFNULL(trx_rows_modified, 0), IFNULL(TIMESTAMPDIFF(SECOND, trx_started, NOW()), 0)
FROM information_schema.processlist LEFT JOIN information_schema.innodb_trx ON trx_mysql_thread_id = id
WHERE id <> CONNECTION_ID() AND user <> 'system user' AND command NOT IN ('Daemon', 'Binlog Dump', 'Binlog Dump GTID')
ORDER BY id;
SET time_zone = @zone;"""
_HOLDERS = """\
SELECT processlist_id, object_schema, object_name
FROM performance_schema.metadata_locks JOIN performance_schema.threads ON thread_id = owner_thread_id
WHERE object_type = 'TABLE' AND lock_status = 'GRANTED';"""


@dataclass(frozen=True)
class SqlConnection:
    """A connection of another client. `database`: its default one, or empty. `changed_rows`: in its transaction."""

    id: int
    user: str
    address: str
    database: str = ""
    waits_for_table: bool = False
    in_transaction: bool = False
    changed_rows: int = 0
    transaction_seconds: int = 0


def connections(console: SqlConsole) -> list[SqlConnection]:
    """Return all other connections of clients. Raises SqlFailed."""
    clients = []
    for number, user, host, database, waits, is_open, rows, seconds in console.rows(_CONNECTIONS):
        address = host.rsplit(":", 1)[0]
        transaction = (is_open == "1", int(rows), int(seconds))
        clients.append(SqlConnection(int(number), user, address, database, waits == "1", *transaction))
    return clients


def holder_ids(console: SqlConsole, tables: Collection[SqlItem]) -> set[int] | None:
    """Return the ids of the connections with a lock on one of the tables; None if the server does not record locks."""
    try:
        rows = console.rows(_HOLDERS)
    except SqlFailed:
        return None
    if not rows:  # this query itself has two
        return None
    return {int(number) for number, *name in rows if number.isdigit() and SqlItem("table", *name) in tables}


class ClientNames:
    """Describes connections by user, address and app. Marathon is asked once; if it is silent, no app is named."""

    def __init__(self, site: Site) -> None:
        self._site = site

    def of(self, clients: Sequence[SqlConnection]) -> str:
        """Return a text such as `connection 7 of shop from 10.0.0.2 (app /web)`, with one entry for each origin."""
        by_origin: dict[tuple[str, str], list[SqlConnection]] = {}
        for client in clients:
            by_origin.setdefault((client.user, client.address), []).append(client)
        texts = []
        for (user, address), group in by_origin.items():
            noun = "connection" if len(group) == 1 else "connections"
            text = f"{noun} {first([str(client.id) for client in group], 10)} of {user} from {address}"
            if apps := self._describe_address(address):
                text += f" ({apps})"
            texts.append(text)
        return "; ".join(texts)

    def _describe_address(self, address: str) -> str:
        """Return the host or the apps behind a client's address; empty if they are unknown.

        A container on MySQL's host has its own address. Other clients have that of their host, or of the bridge.
        """
        if not self._tasks:
            return self._site.names.get(address, "")
        names, server_host = host_names(self._site), data_host(self._site).name
        host = self._site.names.get(address)
        other_tasks = []
        for task in self._tasks:
            task_host = names.get(task["host"], task["host"])
            addresses = [entry.get("ipAddress", "") for entry in task.get("ipAddresses") or ()]
            if task["appId"] != app_id(self._site.mysql.app):
                other_tasks.append((task["appId"], task_host, addresses))
            elif address in (own.rpartition(".")[0] + ".1" for own in addresses):
                host = host or server_host
        if host is None:
            apps = {app for app, at, addresses in other_tasks if at == server_host and address in addresses}
            return ", ".join(f"app {app}" for app in sorted(apps))
        if apps := {app for app, at, _ in other_tasks if at == host}:
            return f"{host}, which runs {first(sorted(apps), 10)}"
        return host

    @cached_property
    def _tasks(self) -> list[Any]:
        """Marathon's tasks; empty if the site has no Marathon, or it cannot be asked."""
        if not self._site.having("marathon"):
            return []
        try:
            return listed_tasks(Cluster(self._site))
        except ServiceError, SecretError:
            return []
