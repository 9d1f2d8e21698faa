"""Tables that InnoDB still has, with their rows, while their .frm file is gone. No other table can take their name.

MySQL 5.7 also leaves one when it drops a table whose .frm is corrupt. MySQL 8 has no such files.
Sources: 'Troubleshooting InnoDB Data Dictionary Operations' and 'Mapping of Identifiers to File Names' of MySQL 5.7.
"""

import re
from collections.abc import Collection
from datetime import UTC, datetime

from runbook.services.mysql.console import SqlConsole
from runbook.services.mysql.items import SqlItem

ORPHANED = "InnoDB has it, but its .frm file is missing"

_FILE = r"(?:\w|@[0-9a-f]{4})+"
"""Accented, Greek and Cyrillic letters have other codes, which 5.7 does not decode for a client. Those are left out."""
_STORED = re.compile(rf"({_FILE})/(?!FTS_[0-9a-f]{{16}}_)({_FILE})(?:#[Pp]#.*)?")
"""A table or a partition in the dictionary, but no temporary table and no part of a full-text index."""


def orphaned_tables(console: SqlConsole) -> set[SqlItem]:
    """Return the tables of InnoDB's dictionary that the server does not list. Raises SqlFailed."""
    if not console.rows("SHOW TABLES FROM information_schema LIKE 'INNODB_SYS_TABLES';"):
        return set()
    stored = _read_innodb_names(console)
    listed = console.rows("SELECT table_schema, table_name FROM information_schema.tables;")
    stored &= _read_innodb_names(console)  # a table that was dropped or renamed meanwhile is no orphan
    matches = map(_STORED.fullmatch, stored)
    tables = {SqlItem("table", _decode_file_name(match[1]), _decode_file_name(match[2])) for match in matches if match}
    return tables - {SqlItem("table", *row) for row in listed}


def make_droppable(console: SqlConsole, orphan: SqlItem, model: SqlItem) -> None:
    """Give an orphan a copy of the .frm file of `model`, a table of InnoDB. Raises StepFailed."""
    [[directory]] = console.rows("SELECT @@datadir;")
    source, target = (
        f"{directory}{encode_file_name(item.database)}/{encode_file_name(item.name)}.frm" for item in (model, orphan)
    )
    console.server.copy_file(source, target)


def _read_innodb_names(console: SqlConsole) -> set[str]:
    return {name for (name,) in console.rows("SELECT name FROM information_schema.innodb_sys_tables;")}


def _decode_file_name(file_name: str) -> str:
    return re.sub(r"@(....)", lambda match: chr(int(match[1], 16)), file_name)


def encode_file_name(sql_name: str) -> str:
    """Return the name of a table's files or a database's directory."""
    return re.sub(r"[^A-Za-z0-9_]", lambda match: f"@{ord(match[0]):04x}", sql_name)


def keep_table_files(console: SqlConsole, tables: Collection[SqlItem]) -> list[str]:
    """Give each file of these tables a second name in the data directory, and return the names. Raises StepFailed.

    No dump can save the files of a corrupt table, or those without a .frm file. The names lie outside the database's
    directory, which they would keep from being dropped. With their suffix, no server takes them for a tablespace.
    """
    if not tables:
        return []
    [[directory]] = console.rows("SELECT @@datadir;")
    patterns = (f"{_match_file_name(table.database)}/{_match_file_name(table.name)}[.#]*" for table in tables)
    suffix = f"before-restore-{datetime.now(UTC):%Y%m%dT%H%M%S.%fZ}"
    return console.server.link_files(directory, sorted(patterns), suffix)


def _match_file_name(sql_name: str) -> str:
    """Return the shell pattern of a name's file. A letter beyond ASCII has a code of two or four characters."""
    return "".join(encode_file_name(letter) if letter.isascii() else "@??*" for letter in sql_name)
