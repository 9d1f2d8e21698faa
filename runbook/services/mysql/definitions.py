"""Read the statement that creates an item, and repair what SHOW CREATE prints inexactly.

SHOW CREATE TABLE and information_schema round a default of FLOAT, and print `?` for what three bytes of UTF-8 cannot
express in a default or in a member of ENUM or SET (seen with MySQL 5.7.20). DEFAULT() returns the real
number, and a temporary copy of the column has the real texts.
"""

import re
import struct

from runbook.services.mysql.console import SqlConsole, SqlFailed
from runbook.services.mysql.items import NAME, SEQUENCE, ItemState, digest_of, identifier, unquoted

_CLIENT = ("character_set_client", "collation_connection")
_SHOWN = {
    "database": ("statement",),
    "table": ("statement",),
    "view": ("statement", *_CLIENT),
    "event": ("sql_mode", "time_zone", "statement", *_CLIENT, "collation"),
    **dict.fromkeys(("function", "procedure", "trigger"), ("sql_mode", "statement", *_CLIENT, "collation")),
}
"""The columns of SHOW CREATE after the name."""
_TEXT = r"'(?:[^'\\]|''|\\.)*'"
_COLUMN = re.compile(
    rf"^  (?P<name>{NAME}) (?P<type>\w+)(?:\((?P<members>{_TEXT}(?:,{_TEXT})*)\))?"
    rf"(?:[^'`\n]*? DEFAULT (?P<default>{_TEXT}|0x[0-9A-F]+|-?[0-9][0-9.e+-]*)(?=[ ,\n]))?",
    re.MULTILINE,
)
_PLACE = re.compile(
    rf"(?P<quoted>{NAME}|{_TEXT})| /\*!50100 TABLESPACE (?!`innodb_){NAME} \*/| TABLESPACE = (?!`innodb_){NAME}"
    rf"| (?:DATA|INDEX) DIRECTORY ?= ?{_TEXT}"
)
# MySQL 8 names the character set of a column after it was created with only its collation, and an ALTER TABLE
# changes that of the strings in expressions.
_UNSTEADY = re.compile(
    r" CHARACTER SET \w+(?= COLLATE )| AUTO_INCREMENT=\d+|,$|(?<=[ (,])_[a-z0-9]+(?='[ -&(-~]*')", re.MULTILINE
)
_TRIGGER_TABLE = re.compile(
    r"(\b(?:BEFORE|AFTER)\s+(?:INSERT|UPDATE|DELETE)\s+)ON\b.*?(?=\bFOR\s+EACH\s+ROW\b)", re.DOTALL | re.IGNORECASE
)
_SEQUENCE = re.compile(rf"(?P<definition>.*);\nDO SETVAL\({NAME}, (?P<value>-?\d+), 0\)", re.DOTALL)
_COPY = "runbook_column"
_TABLE_OPTIONS = "\n) "
"""ENGINE need not follow: a tablespace comes before it."""


def read_definition(console: SqlConsole, state: ItemState) -> None:
    """Read an item's CREATE statement and settings into `state`. Call it outside a transaction. Raises SqlFailed."""
    item = state.item
    [row] = console.rows(f"USE {identifier(item.database)};\nSHOW CREATE {item.kind.upper()} {item.sql};")
    shown = dict(zip(_SHOWN[item.kind], row[1:], strict=False))
    state.collation = shown.pop("collation", state.collation)
    define(state, shown.pop("statement"))
    state.settings = shown
    if state.engine == SEQUENCE:
        [_, statement], [value, *_] = console.rows(f"SHOW CREATE SEQUENCE {item.sql};\nSELECT * FROM {item.sql};")
        define_sequence(state, statement, value)
    elif item.kind == "table" and not state.is_remote:
        console.rows(f"SELECT 1 FROM {item.sql} LIMIT 1;")
        state.statement = _COLUMN.sub(lambda column: _correct_column(console, state, column), state.statement)


def hold_definition(console: SqlConsole, table: ItemState) -> bool:
    """Lock a table against DDL until the transaction ends; return whether it still has the definition in `table`.

    It reads no row, and so takes no snapshot. `table.statement` gets the current AUTO_INCREMENT counter: the name
    may have passed to another table of the same definition. Raises SqlFailed.
    """
    name = table.item.sql
    [[_, statement]] = console.rows(
        f"USE {identifier(table.item.database)};\nSELECT 1 FROM {name} LIMIT 0;\nSHOW CREATE TABLE {name};"
    )
    current = ItemState(table.item)
    define(current, statement)
    if current.printed != table.printed:
        return False
    columns, separator, _ = table.statement.rpartition(_TABLE_OPTIONS)
    table.statement = columns + separator + current.statement.rpartition(_TABLE_OPTIONS)[2]
    return True


def is_same_view(console: SqlConsole, saved: ItemState) -> bool:
    """Return whether a view, even an invalid one, is known to have the saved definition."""
    present = ItemState(saved.item)
    try:
        read_definition(console, present)
    except SqlFailed:
        return False
    database = f"{identifier(saved.item.database)}."  # an invalid view is printed with it
    return present.statement.replace(database, "") == saved.statement.replace(database, "")


def on_table(trigger: str, table: str) -> str:
    """Return the statement of a trigger for another table of its database. RENAME TABLE rewrites the same words."""
    return _TRIGGER_TABLE.sub(lambda match: f"{match[1]}ON {identifier(table)} ", trigger, count=1)


def define(state: ItemState, statement: str) -> None:
    """Store the output of SHOW CREATE and its digest in `state`. A table's tablespace or directory is left out."""
    if state.item.kind != "table":
        state.statement = statement
        state.printed = digest_of(statement.strip())
        return
    state.statement = _PLACE.sub(lambda match: match["quoted"] or "", statement)
    if state.statement != statement:
        state.uncovered.append("its tablespace or directory; it is restored into the data directory")
    state.printed = digest_of(sorted(_UNSTEADY.sub("", state.statement).split("\n")))


def define_sequence(state: ItemState, statement: str, value: str) -> None:
    """Store in `state` the statement that creates a sequence and lets it continue with `value`."""
    define(state, f"{statement};\nDO SETVAL({identifier(state.item.name)}, {value}, 0)")


def is_further_on(sequence: ItemState, saved: ItemState) -> bool:
    """Return whether a sequence is the saved one, and has only handed out more numbers."""
    present, earlier = _SEQUENCE.fullmatch(sequence.statement), _SEQUENCE.fullmatch(saved.statement)
    if not (present and earlier) or present["definition"] != earlier["definition"]:
        return False
    if " increment by -" in present["definition"]:
        return int(present["value"]) < int(earlier["value"])
    return int(present["value"]) > int(earlier["value"])


def _correct_column(console: SqlConsole, state: ItemState, column: re.Match[str]) -> str:
    """Return the beginning of a column's definition with its exact members and default.

    The exact values are added to the digest `state.described`, and a failure to read them to `state.uncovered`.
    """
    members, default = column["members"] or "", column["default"] or ""
    if _has_float_default(column):
        return column[0].removesuffix(default) + _read_float_default(console, state, column)
    is_binary = column["type"] in ("binary", "varbinary") and default.strip("'")
    if not (is_binary or "?" in members + default or default.startswith("0x")):
        return column[0]
    try:
        real_default, *real_members = _read_exact_values(console, state, column)
    except SqlFailed as error:
        state.uncovered.append(f"the exact default and members of column {unquoted(column['name'])}: {error.reason}")
        return column[0]
    text = column[0]
    if default:
        text = text.removesuffix(default) + real_default
    if members:
        text = text.replace(f"({members})", f"({','.join(real_members)})", 1)
    state.described = digest_of([state.described, real_default, real_members])
    return text


def float_defaults(state: ItemState) -> list[str]:
    """Return the clauses with which an ALTER TABLE keeps the defaults of FLOAT, which it would otherwise round."""
    columns = filter(_has_float_default, _COLUMN.finditer(state.statement))
    return [f"ALTER COLUMN {column['name']} SET DEFAULT {column['default']}" for column in columns]


def _has_float_default(column: re.Match[str]) -> bool:
    is_float = column[0].startswith(f"  {column['name']} float ")  # FLOAT(M, D) is printed with all its digits
    return is_float and (column["default"] or "0").strip("'") != "0"


def _read_float_default(console: SqlConsole, state: ItemState, column: re.Match[str]) -> str:
    """Return the exact default of a FLOAT column. Update `state.described`, or `state.uncovered` if it is unknown."""
    name, printed = column["name"], column["default"]
    source = f"(SELECT 1) one LEFT JOIN {state.item.sql} t ON TRUE"
    [[value]] = console.rows(f"SELECT DEFAULT(t.{name}) * 1e0 FROM {source} LIMIT 1;")
    if value == "NULL":  # for NOT NULL, the server needs a row
        state.uncovered.append(f"more than six digits of the default of column {unquoted(name)}, while it has no rows")
        return printed
    if struct.pack("f", float(value)) == struct.pack("f", float(printed.strip("'"))):
        return printed
    state.described = digest_of([state.described, value])
    return f"'{value}'"


def _read_exact_values(console: SqlConsole, state: ItemState, column: re.Match[str]) -> list[str]:
    """Return hex literals for a column's default and each of its members, read through a temporary table."""
    name, kind = column["name"], column["type"]
    count = len(re.findall(_TEXT, column["members"] or ""))
    numbers = "".join(f", ({1 << index if kind == 'set' else index + 1})" for index in range(count))
    copy = f"{identifier(state.item.database)}.{_COPY}"
    rows = console.rows(
        "SET sql_log_bin = 0;\n"
        f"CREATE TEMPORARY TABLE {copy} ENGINE = InnoDB SELECT {name} FROM {state.item.sql} LIMIT 0;\n"
        f"INSERT INTO {copy} ({name}) VALUES (DEFAULT){numbers};\n"
        f"SELECT HEX({name}) FROM {copy};\n"
        f"DROP TEMPORARY TABLE {copy};\nSET sql_log_bin = 1;"
    )
    return [f"x'{value}'" for (value,) in rows]
