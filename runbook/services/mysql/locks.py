"""Keep other clients away from tables, and name those that are in the way.

LOCK TABLES … WRITE waits until each transaction that has used one of the tables has ended. So no client that goes on
afterwards is in the middle of its work on them. The locks end with the session.

Sources: 'LOCK TABLES and UNLOCK TABLES Statements' and 'Metadata Locking' of MySQL 5.7.
"""

from collections.abc import Collection

from runbook._util.wording import first, plural
from runbook.engine.checks import CheckOutcome
from runbook.services.mysql.connections import ClientNames, connections, holder_ids
from runbook.services.mysql.console import DEADLOCK, LOCKED, SqlConsole, SqlFailed
from runbook.services.mysql.items import SqlItem

HOLD_WAIT = 10
"""Seconds to wait for the lock of a table. Other clients queue behind that request."""
VANISHED = (1049, 1146)
"""The errors for a database and a table that do not exist."""
HOLD_SILENCE = 600
"""Seconds after which the server ends a session with locks that sends nothing, as when this machine is cut off."""
_DEADLOCKS = 3
_NAMED = 5
_HINT = "stop these clients, or end their connections with KILL ID, which rolls their transactions back"


def lock_tables(console: SqlConsole, tables: Collection[SqlItem]) -> None:
    """Lock tables against all other sessions, until the console is closed or unlocks them. Raises SqlFailed."""
    console.announce("lock the tables to restore")
    request = f"SET wait_timeout = {HOLD_SILENCE}, net_write_timeout = {HOLD_SILENCE};\n{_lock_sql(tables, HOLD_WAIT)}"
    for tries_left in reversed(range(_DEADLOCKS)):
        try:
            console.rows(request)
            return
        except SqlFailed as error:
            if error.number != DEADLOCK or not tries_left:
                raise


def _lock_sql(tables: Collection[SqlItem], seconds: int) -> str:
    """Return the SQL that locks `tables` for writing, and waits up to `seconds` for each lock."""
    if not tables:
        return ""
    # While it logs, MySQL 5.7.20 with GTIDs refuses to lock tables of InnoDB and of MyISAM together (error 1785).
    return (
        f"SET @wait = @@lock_wait_timeout, @logs = @@sql_log_bin + 0, lock_wait_timeout = {seconds}, sql_log_bin = 0;\n"
        f"LOCK TABLES {', '.join(f'{table.sql} WRITE' for table in sorted(tables))};\n"
        "SET lock_wait_timeout = @wait, sql_log_bin = @logs;"
    )


def try_locks(console: SqlConsole, tables: Collection[SqlItem], names: ClientNames) -> CheckOutcome:
    """Lock the tables for a moment, and return whether that was possible. Raises SqlFailed for other causes."""
    try:
        lock_tables(console, tables)
    except SqlFailed as error:
        if error.number not in LOCKED:
            raise
        return blocked(console, tables, names)
    console.rows("UNLOCK TABLES;")
    return CheckOutcome(True, f"{plural(len(tables), 'table')} could be locked")


def look_for_locks(console: SqlConsole, tables: Collection[SqlItem], names: ClientNames) -> CheckOutcome:
    """Check from the server's status whether the tables are in use. Takes no lock, so that no client has to wait."""
    clients, ids = connections(console), holder_ids(console, tables)
    if ids is not None:
        if holders := [client for client in clients if client.id in ids]:
            return CheckOutcome.not_evaluated(f"no lock was tried; the tables are in use by {names.of(holders)}")
        return CheckOutcome(True, "the server records no lock on the tables")
    in_use = {SqlItem("table", *row[:2]) for row in console.rows("SHOW OPEN TABLES WHERE in_use > 0;")}
    facts = []
    if busy := sorted(table.path for table in in_use.intersection(tables)):
        facts.append(f"in use: {first(busy, _NAMED)}")
    if open_ones := [client for client in clients if client.in_transaction]:
        facts.append(f"open transactions, on tables that the server does not name: {names.of(open_ones)}")
    if facts:
        return CheckOutcome.not_evaluated(f"no lock was tried; {'; '.join(facts)}")
    return CheckOutcome(True, "no transaction is open, and none of the tables is in use")


def blocked(console: SqlConsole, tables: Collection[SqlItem], names: ClientNames) -> CheckOutcome:
    """Return a failed outcome that names the busy tables and their holders. Locks each table briefly to find them."""
    console.announce("find the clients that hold the tables")
    busy: list[SqlItem] = []
    for table in sorted(tables):
        try:
            console.rows(f"{_lock_sql([table], 1)}\nUNLOCK TABLES;")
        except SqlFailed as error:
            if error.number in LOCKED:
                busy.append(table)
        if len(busy) == _NAMED:
            break
    text = f"{', '.join(table.path for table in busy) or 'the tables'} could not be locked"
    return CheckOutcome(False, f"{text}; {_describe_holders(console, busy or tables, names)}", hint=_HINT, final=True)


def _describe_holders(console: SqlConsole, tables: Collection[SqlItem], names: ClientNames) -> str:
    """Describe the clients that hold the tables, or all that might if the server does not record its locks."""
    clients, ids = connections(console), holder_ids(console, tables) or set()
    if holders := [client for client in clients if client.id in ids]:
        return f"held by {names.of(holders)}"
    lasting = [client for client in clients if client.in_transaction and client.transaction_seconds >= HOLD_WAIT]
    others = [client for client in clients if client not in lasting]
    facts = ["the server does not name the holder"]
    if lasting:
        facts.append(f"transactions that are open for {HOLD_WAIT} s or more: {names.of(lasting)}")
    if others:  # LOCK TABLES, HANDLER and a transaction on MyISAM leave no trace in InnoDB
        facts.append(f"other clients: {names.of(others)}")
    return "; ".join(facts)
