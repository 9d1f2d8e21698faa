"""Read the links between tables: foreign keys, and the AUTO_INCREMENT counters that hand out their values."""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence

from runbook.services.mysql.catalog import ReferringKey
from runbook.services.mysql.console import SqlConsole
from runbook.services.mysql.items import NAME, ItemState, SqlItem, unquoted

Keys = Mapping[SqlItem, Sequence[ReferringKey]]
"""The foreign keys that refer to each table."""

_CLAUSE = re.compile(
    rf"CONSTRAINT (?P<constraint>{NAME}) FOREIGN KEY \((?:{NAME}|[, ])+\) REFERENCES "
    rf"(?P<parent>(?:(?P<database>{NAME})\.)?(?P<table>{NAME}))"
)
_COUNTER = re.compile(rf"^\)(?: /\*!50100 TABLESPACE {NAME} \*/)? ENGINE=\w+ AUTO_INCREMENT=(\d+)", re.MULTILINE)
_COUNTED = re.compile(
    rf"^  (?P<name>{NAME}) (?P<type>\w+)(?:\([\d,]+\))?(?P<unsigned> unsigned)?[^'\n]* AUTO_INCREMENT\b", re.MULTILINE
)
_BITS = {"tinyint": 8, "smallint": 16, "mediumint": 24, "int": 32}


class KeyClause:
    """One of the `ItemState.foreign_keys` of `child`."""

    def __init__(self, child: SqlItem, text: str) -> None:
        match = _CLAUSE.match(text)
        assert match is not None
        self._match = match
        self.name = unquoted(match["constraint"])
        self.parent = SqlItem("table", child.database, unquoted(match["table"]))
        if match["database"]:
            self.parent = self.parent._replace(database=unquoted(match["database"]))

    def referring_to(self, parent: SqlItem) -> str:
        start, end = self._match.span("parent")
        return f"{self._match.string[:start]}{parent.sql}{self._match.string[end:]}"


def key_clauses(table: ItemState) -> list[KeyClause]:
    """Return the foreign keys in the definition of a table."""
    return [KeyClause(table.item, text) for text in table.foreign_keys]


def children(keys: Keys, tables: Iterable[SqlItem]) -> set[SqlItem]:
    """Return the tables that refer to one of `tables`."""
    return {key.child for table in tables for key in keys.get(table, ())}


def parents(keys: Keys, tables: Collection[SqlItem]) -> set[SqlItem]:
    """Return the tables to which one of `tables` refers."""
    return {parent for parent, referring in keys.items() if any(key.child in tables for key in referring)}


def with_ancestors(keys: Keys, tables: Collection[SqlItem]) -> set[SqlItem]:
    """Return `tables`, and those from which a change can cascade to them."""
    reached = set(tables)
    while further := parents(keys, reached) - reached:
        reached |= further
    return reached


def orphan_count(console: SqlConsole, parent: SqlItem, key: ReferringKey) -> int:
    """Count the rows of the child that refer to no row of the parent. Raises SqlFailed."""
    pairs = list(zip(re.findall(NAME, key.columns), re.findall(NAME, key.referenced), strict=True))
    is_set = " AND ".join(f"c.{column} IS NOT NULL" for column, _ in pairs)
    is_parent = " AND ".join(f"p.{referenced} = c.{column}" for column, referenced in pairs)
    [[count]] = console.rows(
        f"SELECT COUNT(*) FROM {key.child.sql} c"
        f" WHERE {is_set} AND NOT EXISTS (SELECT 1 FROM {parent.sql} p WHERE {is_parent});"
    )
    return int(count)


def counter_in(statement: str) -> int:
    """Return the AUTO_INCREMENT counter in the definition of a table. MySQL 8 has only stale ones in its catalog."""
    match = _COUNTER.search(statement)
    return int(match[1]) if match else 1


def raised_counter(console: SqlConsole, saved: ItemState, keys: Iterable[ReferringKey], *, is_present: bool) -> int:
    """Return the counter that a saved table needs so that no id is used twice; 0 if its own is high enough.

    That is the counter of the table that `is_present` under its name, or one above the values of `keys`. A number that
    the saved column cannot store is left out: it would refuse every new row. Raises SqlFailed.
    """
    column = _COUNTED.search(saved.statement)
    if column is None:
        return 0
    candidates = []
    if is_present:
        [[_, statement]] = console.rows(f"SHOW CREATE TABLE {saved.item.sql};")
        candidates.append(counter_in(statement))
    limit = 2 ** (_BITS.get(column["type"], 64) - (not column["unsigned"])) - 1
    for key in keys:
        for own, referenced in zip(re.findall(NAME, key.columns), re.findall(NAME, key.referenced), strict=True):
            if referenced.lower() == column["name"].lower():
                query = f"SELECT IFNULL(FLOOR(MAX({own})), 0) FROM {key.child.sql} WHERE {own} < {limit};"
                candidates.append(int(console.rows(query)[0][0]) + 1)
    return max((value for value in candidates if counter_in(saved.statement) < value <= limit), default=0)
