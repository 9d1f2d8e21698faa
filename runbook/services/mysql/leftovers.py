"""The working data of a restore in the server: staging databases, raised settings, and the items that it replaces."""

import json
import re
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from runbook.errors import RunbookError
from runbook.services.mysql.console import SqlConsole
from runbook.services.mysql.items import STAGING, UNFINISHED, SqlItem, digest_of

_LIST = f"{UNFINISHED}.items"
_LIFTED = re.compile(rf"{STAGING}(max_allowed_packet|log_bin_trust_function_creators)_(\d+)_(\d+)")
"""An empty database that names a global variable, its usual value and its raised one. It outlasts a killed restore."""


@dataclass(frozen=True)
class RestoreLeftovers:
    """The `staging` databases, whether the database `UNFINISHED` exists, and the items that it lists."""

    staging: tuple[str, ...] = ()
    is_marked: bool = False
    items: frozenset[SqlItem] = frozenset()

    @classmethod
    def read(cls, console: SqlConsole) -> RestoreLeftovers:
        """Read the staging databases and the list of unfinished items from the server."""
        databases = [name for (name,) in console.rows("SHOW DATABASES;")]
        has_list = UNFINISHED in databases and console.rows(f"SHOW TABLES FROM {UNFINISHED};")
        rows = console.rows(f"SELECT item FROM {_LIST};") if has_list else []
        items = frozenset(SqlItem(*json.loads(text)) for (text,) in rows)
        return cls(tuple(name for name in databases if name.startswith(STAGING)), UNFINISHED in databases, items)


def staged(table: SqlItem) -> SqlItem:
    """Return the name of a table in the staging database into which a restore loads it."""
    return table._replace(database=STAGING + digest_of(table.database)[:12])


def hidden(table: SqlItem) -> SqlItem:
    """Return the name under which a loaded table gets its triggers, in its own database."""
    return table._replace(name=STAGING + digest_of(table.name)[:12])


@contextmanager
def lifted(
    console: SqlConsole, name: str, needed: int, report: Callable[[Sequence[str]], None] = lambda statements: None
) -> Iterator[None]:
    """Set the server's global variable `name` to at least `needed` within the context, and reset it afterwards.

    `report` gets the statements that reset it before it is raised, and none once it is reset.
    """
    _reset_globals(console)
    usual = _read_global(console, name)
    if usual >= needed:
        yield
        return
    marker = f"{STAGING}{name}_{usual}_{needed}"
    report([f"SET GLOBAL {name} = {usual};", f"DROP DATABASE IF EXISTS {marker};"])
    try:
        console.rows(f"CREATE DATABASE {marker};\nSET GLOBAL {name} = {needed};")
        yield
    except BaseException:
        with suppress(RunbookError):  # the first error is the cause, and the next restore resets it too
            _reset_globals(console)
        raise
    _reset_globals(console)
    report([])


def _reset_globals(console: SqlConsole) -> None:
    """Reset each variable that a restore has raised, unless a restart or a person has changed it since."""
    for match in filter(None, map(_LIFTED.fullmatch, RestoreLeftovers.read(console).staging)):
        name, usual, raised = match.groups()
        if _read_global(console, name) == int(raised):
            console.rows(f"SET GLOBAL {name} = {usual};")
        console.rows(SqlItem("database", match[0]).drop)


def _read_global(console: SqlConsole, name: str) -> int:
    [[value]] = console.rows(f"SELECT @@GLOBAL.{name} + 0;")
    return int(value)


def drop_staging(console: SqlConsole) -> None:
    """Reset raised variables, and drop all staging databases. The hidden tables, which exist only beside those, too."""
    _reset_globals(console)
    databases = RestoreLeftovers.read(console).staging
    if not databases:
        return
    for database, name in console.rows("SELECT table_schema, table_name FROM information_schema.tables;"):
        if name.startswith(STAGING):
            console.rows(SqlItem("table", database, name).drop)
    for name in databases:
        console.rows(SqlItem("database", name).drop)


def mark_unfinished(console: SqlConsole, items: Collection[SqlItem]) -> None:
    """Replace the server's list of half-restored items with `items`. Without any, drop the list's database."""
    if not items:
        console.rows(SqlItem("database", UNFINISHED).drop)
        return
    inserts = "".join(f"INSERT INTO {_LIST} VALUES (x'{json.dumps(item).encode().hex()}');\n" for item in items)
    console.rows(
        f"CREATE DATABASE IF NOT EXISTS {UNFINISHED};\n"
        f"CREATE TABLE IF NOT EXISTS {_LIST} (item BLOB) ENGINE = InnoDB;\n"
        f"BEGIN;\nDELETE FROM {_LIST};\n{inserts}COMMIT;"
    )
