"""The items of a server (databases, tables, views, stored programs), and the SQL that creates each.

Text is decoded with `surrogateescape`: a routine is kept in the character set of the client that created it.
"""

import hashlib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

KINDS = ("database", "table", "function", "procedure", "view", "trigger", "event")
"""The kinds of items, in the order in which they are created."""
SEQUENCE = "SEQUENCE"
"""Stands for the engine of one of MariaDB's sequences."""
STAGING = "runbook_restore_staging_"
"""The prefix of the databases into which a restore loads tables, and of tables on their way from there."""
UNFINISHED = "runbook_restore_unfinished"
"""The database that exists while a restore replaces items, and lists them."""
COMPARE_FIRST = (
    "do not restore again yet, which would discard the rows written since. "
    "Run `runbook restore SITE --only database --mode verify`, which tells you how to finish the restore"
)
"""The hint for a server that has the database `UNFINISHED`."""

SETTINGS = """\
SET NAMES utf8mb4;
SET character_set_results = binary, time_zone = '+00:00', sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES,\
NO_ENGINE_SUBSTITUTION',
 foreign_key_checks = 0, innodb_strict_mode = 0 /*M!100201 , check_constraint_checks = 0 */
 /*!80030 , sql_require_primary_key = 0, sql_generate_invisible_primary_key = 0 */
 /*!80400 , restrict_fk_on_non_standard_key = 0 */;
"""
"""With these, a server returns values as it has stored them, and accepts all that it may have stored."""

NAME = r"`(?:[^`]|``)+`"
"""The pattern of a quoted name."""
_NAMES = rf"\({NAME}(?:, ?{NAME})*\)"
_FOREIGN_KEY = re.compile(rf",\n  (CONSTRAINT {NAME} FOREIGN KEY {_NAMES} REFERENCES (?:{NAME}\.?)+ {_NAMES}[A-Z ]*)")
_SOURCE = re.compile(rf"(?:from|join) \(*(?:({NAME})\.)?({NAME})")
_WITH_BACKSLASH = ("big5", "cp932", "gb18030", "gbk", "sjis")
"""In these character sets, the second byte of a character may be that of a backslash or a backtick."""


class SqlItem(NamedTuple):
    """`kind`: one of `KINDS`, or `account`. A database has no `name`, an account no `database`."""

    kind: str
    database: str
    name: str = ""

    def __str__(self) -> str:
        return f"{self.kind} {self.path}"

    @property
    def path(self) -> str:
        """Its name as the operator types it: `shop.orders`."""
        return ".".join(filter(None, (self.database, self.name)))

    @property
    def sql(self) -> str:
        """Its quoted name."""
        return ".".join(map(identifier, filter(None, (self.database, self.name))))

    @property
    def drop(self) -> str:
        return f"DROP {self.kind.upper()} IF EXISTS {self.sql};\n"


class RowSum(NamedTuple):
    """The number of rows of a table, and a checksum of their values in any order.

    reloaded: the checksum after a load. inexact: the number of rows that a load changes, through the text of JSON.
    """

    rows: int
    checksum: str
    reloaded: str
    inexact: int = 0


@dataclass
class ItemState:
    """An item as a server reports it.

    statement: creates it. settings: the variables of the session that created a view or a stored program.
    printed: a digest of SHOW CREATE. described: a digest of its rows in information_schema.
    collation: that of a database, or that which its database had when a stored program was created.
    columns: name and type of those that are not generated. total: set when the rows have been read.
    table, moment, position: of a trigger, such as `orders`, `BEFORE INSERT` and 1.
    problem: why it cannot be read. uncovered: what `statement` and the rows do not carry.
    """

    item: SqlItem
    statement: str = field(default="", repr=False)
    settings: dict[str, str] = field(default_factory=dict)
    printed: str = ""
    described: str = ""
    collation: str = ""
    engine: str = ""
    columns: list[tuple[str, str]] = field(default_factory=list)
    total: RowSum | None = None
    table: str = ""
    moment: str = ""
    position: int = 0
    problem: str = ""
    uncovered: list[str] = field(default_factory=list)

    @property
    def has_rows(self) -> bool:
        """Whether it is a table that stores rows itself."""
        without = ("MRG_MYISAM", "BLACKHOLE", SEQUENCE)
        return self.item.kind == "table" and not self.is_remote and self.engine.upper() not in without

    @property
    def is_remote(self) -> bool:
        """Whether it is a table whose rows are outside the server."""
        return self.engine.upper() in ("FEDERATED", "CONNECT", "SPIDER", "SPHINX", "OQGRAPH")

    @property
    def owner(self) -> SqlItem:
        """The table of a trigger; otherwise the item itself."""
        return SqlItem("table", self.item.database, self.table) if self.table else self.item

    @property
    def foreign_keys(self) -> list[str]:
        return _FOREIGN_KEY.findall(self.statement)

    @property
    def without_foreign_keys(self) -> str:
        """The statement that creates a table without its foreign keys."""
        return _FOREIGN_KEY.sub("", self.statement)

    @property
    def sources(self) -> list[SqlItem]:
        """The tables and views from which a view selects, each with the kind `view`."""
        matches = _SOURCE.findall(self.statement) if self.item.kind == "view" else []
        return [SqlItem("view", unquoted(database) or self.item.database, unquoted(name)) for database, name in matches]

    def build_sql(self, collation: str) -> str:
        """Return the SQL that replaces the item, without rows, in a database that has this `collation`."""
        database = identifier(self.item.database)
        text = f"{self.statement};\n"
        if self.settings:
            delimiter = ";;"
            while delimiter in self.statement:
                delimiter += "$"
            values = ", ".join(f"{name} = '{value}'" for name, value in sorted(self.settings.items()))
            # The delimiter has its own line, because a body may end with a comment.
            text = f"SET {values};\nDELIMITER {delimiter}\n{self.statement}\n{delimiter}\nDELIMITER ;\n"
            if (characters := self.settings.get("character_set_client")) in _WITH_BACKSLASH:
                text = f"/*!\\C {characters} */;\n{text}/*!\\C latin1 */;\n"
            text += SETTINGS
        if self.collation not in ("", collation):
            alter = f"ALTER DATABASE {database} COLLATE"
            text = f"{alter} {self.collation};\n{text}{alter} {collation};\n"
        return f"USE {database};\n{self.item.drop}{text}"


ItemStates = dict[SqlItem, ItemState]


def creation_order(states: Iterable[ItemState]) -> list[ItemState]:
    """Sort by kind, triggers as they fire, and views after those that they select from."""
    ordered = sorted(states, key=lambda state: (KINDS.index(state.item.kind), state.position, state.item))
    by_item = {state.item: state for state in ordered}
    return [by_item[item] for item in dependency_order({state.item: state.sources for state in ordered})]


def dependency_order(earlier: Mapping[SqlItem, Iterable[SqlItem]]) -> list[SqlItem]:
    """Return the keys, each after those that it maps to, as far as cycles allow."""
    ordered: list[SqlItem] = []
    unvisited = set(earlier)

    def visit(item: SqlItem) -> None:
        if item in unvisited:
            unvisited.remove(item)
            for other in earlier[item]:
                visit(other)
            ordered.append(item)

    for item in earlier:
        visit(item)
    return ordered


def identifier(name: str) -> str:
    """Quote a name."""
    return "`" + name.replace("`", "``") + "`"


def unquoted(name: str) -> str:
    """Return the name that `identifier` has quoted."""
    return name[1:-1].replace("``", "`")


def encoded(text: str) -> bytes:
    """Encode text as UTF-8, and restore the invalid bytes that `decoded` has preserved."""
    return text.encode(errors="surrogateescape")


def decoded(data: bytes) -> str:
    """Decode UTF-8, and preserve invalid bytes as surrogates, so that `encoded` restores them."""
    return data.decode(errors="surrogateescape")


def digest_of(value: object) -> str:
    """Return a digest of strings, or of lists of them."""
    return hashlib.sha256(ascii(value).encode()).hexdigest()[:32]
