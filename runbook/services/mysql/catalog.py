"""List a server's items from information_schema, without system databases and the working data of a restore.

Sources: 'INFORMATION_SCHEMA Tables' of MySQL 5.7 and 8.4, and of MariaDB 10.11.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from runbook.services.mysql.console import SqlConsole
from runbook.services.mysql.items import (
    KINDS,
    SEQUENCE,
    STAGING,
    UNFINISHED,
    ItemState,
    ItemStates,
    SqlItem,
    digest_of,
    identifier,
)
from runbook.services.mysql.orphans import ORPHANED, orphaned_tables

INVALID = "it is invalid"
"""The problem of a view whose tables, columns or definer are missing."""

SYSTEM = ("information_schema", "mysql", "performance_schema", "sys")
_FOREIGN = "#mysql50#"
"""Up to 5.7, a directory such as lost+found is listed as a database, with this prefix."""
_TABLE = ("'table'", "table_schema", "table_name")
_CLIENT = "definer, character_set_client, collation_connection"
_SOURCES = {
    "schemata": ("'database'", "schema_name", "''", "default_collation_name"),
    # The comment of an invalid view is its error. MariaDB finds that only if a column makes it open the view.
    "tables": (
        *("IF(table_type = 'VIEW', 'view', 'table')", "table_schema", "table_name"),
        "table_type, IFNULL(engine, ''), table_comment, table_collation, IFNULL(table_rows, 0) * 0",
    ),
    "routines": (
        *("LOWER(routine_type)", "routine_schema", "routine_name"),
        f"routine_definition, is_deterministic, sql_data_access, security_type, sql_mode, routine_comment, {_CLIENT}",
    ),
    "triggers": (
        *("'trigger'", "trigger_schema", "trigger_name"),
        f"event_object_table, action_timing, event_manipulation, action_order, action_statement, sql_mode, {_CLIENT}",
    ),
    "events": (
        *("'event'", "event_schema", "event_name"),
        f"event_definition, execute_at, interval_value, interval_field, starts, ends, time_zone, sql_mode, {_CLIENT}",
    ),
    "views": ("'view'", "table_schema", "table_name", f"check_option, security_type, {_CLIENT}"),
    "columns": (
        *_TABLE,
        "ordinal_position, column_name, data_type, extra, column_type, is_nullable, collation_name, column_comment,"
        " IF(data_type = 'timestamp', '', column_default)",  # MySQL 8 keeps it in the time zone of its creator
    ),
    "statistics": (*_TABLE, "index_name, seq_in_index, column_name, non_unique, sub_part, index_type"),
    "partitions": (*_TABLE, "partition_name, subpartition_name, partition_method, partition_description"),
    "key_column_usage": (
        *_TABLE,
        "constraint_name, column_name, referenced_table_schema, referenced_table_name, referenced_column_name",
    ),
}
"""For each table of information_schema: the kind, database and name of an item, and what describes it."""
_GENERATED = re.compile(r"\b(VIRTUAL|STORED|PERSISTENT|ROW START|ROW END)\b")


def list_items(console: SqlConsole, expected: Iterable[SqlItem] = ()) -> ItemStates:
    """Return all items, sorted, without their statements and rows. Raises what `SqlConsole.rows` does.

    An `expected` table that only InnoDB's dictionary has is listed too, as unreadable.
    """
    console.announce("read MySQL's catalog")
    conditions = dict.fromkeys(("statistics", "partitions"), _exclude_federated(console))
    queries = (
        f"SELECT '{source}', {', '.join(fields)} FROM information_schema.{source}"
        f" WHERE {_exclude_system(fields[1])}{conditions.get(source, '')};\n"
        for source, fields in _SOURCES.items()
    )
    facts: dict[SqlItem, dict[str, list[list[str]]]] = defaultdict(lambda: defaultdict(list))
    for source, kind, database, name, *values in console.rows("".join(queries)):
        if kind in KINDS and not database.startswith((STAGING, UNFINISHED, _FOREIGN)):
            facts[SqlItem(kind, database, name)][source].append(values)
    listed = (item for item in facts if item.kind not in ("table", "view") or "tables" in facts[item])
    states = {item: _build_state(item, facts[item]) for item in listed}
    states = {item: state for item, state in states.items() if not state.owner.name.startswith(STAGING)}
    if missing := set(expected) - states.keys():
        states |= {item: ItemState(item, problem=ORPHANED) for item in missing & orphaned_tables(console)}
    return dict(sorted(states.items()))


def _exclude_system(column: str) -> str:
    return f"CAST({column} AS BINARY) NOT IN {SYSTEM}"  # a database may be named `Sys`


def _exclude_federated(console: SqlConsole) -> str:
    """Return SQL that excludes FEDERATED tables. In 5.7, one silent remote server fails a whole query for indexes."""
    rows = console.rows(
        "SELECT HEX(table_schema), HEX(table_name) FROM information_schema.tables"
        f" WHERE engine = 'FEDERATED' AND {_exclude_system('table_schema')};"
    )
    return "".join(
        f" AND NOT (BINARY table_schema = x'{database}' AND BINARY table_name = x'{name}')" for database, name in rows
    )


def _build_state(item: SqlItem, facts: dict[str, list[list[str]]]) -> ItemState:
    """Build the state of an item from `facts`, its rows in each table of information_schema."""
    state = ItemState(item, described=digest_of([sorted(facts[source]) for source in _SOURCES]))
    if item.kind == "database":
        state.collation = facts["schemata"][0][0]
    elif item.kind == "trigger":
        state.table, timing, event, position, *_ = facts["triggers"][0]
        state.moment = f"{timing} {event}"
        state.position = int(position)
    elif item.kind == "view" and facts["tables"][0][2] != "VIEW":
        state.problem = INVALID
    elif item.kind == "table":
        table_type, engine, *_ = facts["tables"][0]
        state.engine = SEQUENCE if table_type == SEQUENCE else engine
        columns = sorted(facts["columns"], key=lambda column: int(column[0]))
        state.columns = [(name, kind) for _, name, kind, extra, *_ in columns if not _GENERATED.search(extra)]
        if table_type == "SYSTEM VERSIONED":
            state.uncovered.append("the history of its rows")
        if state.is_remote:
            state.uncovered.append(f"its rows, which {engine} keeps outside the server")
    return state


def server_version(console: SqlConsole) -> str:
    """Return the version as numbers, such as `5.7.20`."""
    return console.rows("SELECT VERSION();")[0][0].partition("-")[0]


def table_sizes(console: SqlConsole) -> dict[SqlItem, int]:
    """Return the server's estimate of the bytes that each table takes on disk, also of those of a restore."""
    rows = console.rows(
        "SELECT table_schema, table_name, IFNULL(data_length + index_length, 0) FROM information_schema.tables"
        f" WHERE {_exclude_system('table_schema')};"
    )
    return {SqlItem("table", database, name): int(size) for database, name, size in rows}


class ReferringKey(NamedTuple):
    """A foreign key of the table `child`. `columns` and `referenced` are quoted names with commas."""

    child: SqlItem
    columns: str
    referenced: str
    name: str


def referring_keys(console: SqlConsole) -> defaultdict[SqlItem, list[ReferringKey]]:
    rows = console.rows(
        "SELECT referenced_table_schema, referenced_table_name, table_schema, table_name, constraint_name, column_name,"
        " referenced_column_name FROM information_schema.key_column_usage"
        f" WHERE referenced_table_name IS NOT NULL AND {_exclude_system('table_schema')} ORDER BY ordinal_position;"
    )
    pairs = defaultdict(list)
    for *key, column, referenced in rows:
        pairs[tuple(key)].append((identifier(column), identifier(referenced)))
    keys = defaultdict(list)
    for (database, table, child_database, child, name), names in pairs.items():
        if not (child_database.startswith(STAGING) or child.startswith(STAGING)):
            columns, referenced = map(", ".join, zip(*names, strict=True))
            referring = ReferringKey(SqlItem("table", child_database, child), columns, referenced, name)
            keys[SqlItem("table", database, table)].append(referring)
    return keys


def never_saved(console: SqlConsole) -> Iterator[str]:
    """Yield a message for each object of the server that no backup saves, such as a plugin or an orphaned table."""
    rows = console.rows(
        "SELECT LOWER(routine_type), CONCAT(routine_schema, '.', routine_name) FROM information_schema.routines"
        f" WHERE routine_type NOT IN ('FUNCTION', 'PROCEDURE') AND {_exclude_system('routine_schema')};\n"
        "SELECT 'loadable function', name FROM mysql.func;\n"
        "SELECT 'plugin', name FROM mysql.plugin;\n"
        "SELECT 'foreign server', server_name FROM mysql.servers;\n"
        "SELECT 'role', user FROM mysql.user WHERE user = 'PUBLIC' AND host = '';"
    )
    yield from (f"{kind} {name}: this kind is not saved" for kind, name in sorted(rows))
    yield from (f"{table}: {ORPHANED}" for table in sorted(orphaned_tables(console)))
    for (name,) in console.rows("SELECT DISTINCT table_schema FROM information_schema.tables ORDER BY 1;"):
        if name.startswith(_FOREIGN):
            yield f"database {name}: the name of its directory is not valid"
