"""Create the bank's tables, and read them from the server, and from backups as docs/backup-format.md describes."""

import gzip
import json
import re
from pathlib import Path
from typing import Any

from .observations import OPENING_BALANCE, Books, Saved
from .schedule import TABLES

ACCOUNTS = range(1, 21)
STAGING, MARK = "runbook_restore_staging_", "runbook_restore_unfinished"
"""The databases of a restore (docs/how-to/restore.md)."""

_SCHEMA = (
    "CREATE DATABASE bank",
    "USE bank",
    "CREATE TABLE accounts (id INT PRIMARY KEY, balance INT NOT NULL)",
    "CREATE TABLE ledger (token INT PRIMARY KEY, source INT, target INT, amount INT)",
    "CREATE TABLE customers (token INT NOT NULL, id INT PRIMARY KEY AUTO_INCREMENT)",
    "CREATE TABLE orders (token INT PRIMARY KEY, customer INT, FOREIGN KEY (customer) REFERENCES customers (id))",
    "CREATE TABLE catalog (token INT PRIMARY KEY, side INT NOT NULL)",
    "CREATE TABLE staged_catalog LIKE catalog",
    "INSERT INTO accounts VALUES " + ", ".join(f"({number}, {OPENING_BALANCE})" for number in ACCOUNTS),
    "INSERT INTO catalog VALUES (1, 1)",
    "INSERT INTO staged_catalog VALUES (2, 2)",
)
FIRST_TOKEN = 3


def query(connection: Any, statement: str) -> list[tuple[Any, ...]]:
    """Execute a statement, and return its rows."""
    with connection.cursor() as cursor:
        cursor.execute(statement)
        return list(cursor.fetchall())


def databases(connection: Any) -> list[str]:
    return [name for (name,) in query(connection, "SHOW DATABASES")]


def staged_tables(connection: Any) -> int:
    """Return the number of tables that a restore has begun to load."""
    return len(
        query(connection, f"SELECT table_name FROM information_schema.tables WHERE table_schema LIKE '{STAGING}%'")
    )


def open_bank(connection: Any) -> None:
    """Replace the bank with a new one, and remove what restores have left."""
    query(connection, "SET foreign_key_checks = 0")
    for name in databases(connection):
        if name.startswith(("bank", "runbook_")):
            query(connection, f"DROP DATABASE `{name}`")
    for statement in _SCHEMA:
        query(connection, statement)


def of_server(connection: Any) -> Books:
    existing = {name for (name,) in query(connection, "SHOW TABLES FROM bank")}
    return {name: sorted(query(connection, f"SELECT * FROM bank.{name}")) for name in TABLES if name in existing}


def manifests(store: Path) -> set[Path]:
    return set(store.glob("backups/*/manifest.json"))


def of_backup(path: Path) -> Saved:
    """Read the unencrypted backup with this manifest."""
    manifest, books = json.loads(path.read_bytes()), {}
    for table in TABLES:
        if entry := manifest["entries"].get(f"database/bank/tables/{table}.sql"):
            content = (path.parents[2] / "files" / entry["stored"][:2] / entry["stored"]).read_bytes()
            if entry.get("compression") == "gzip":
                content = gzip.decompress(content)
            rows = re.findall(rb"(?m)^\(([-\d,]+)\)[,;]$", content)
            books[table] = sorted(tuple(map(int, row.split(b","))) for row in rows)
    part = manifest["parts"].get("database", {})
    unfinished = bool(part.get("unfinished"))
    return Saved(manifest["id"], books, not (manifest["failures"] or part.get("lacks") or unfinished), unfinished)
