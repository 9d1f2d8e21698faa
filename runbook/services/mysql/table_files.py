"""Keep the files of tables that no dump can save, before a restore drops or overwrites them.

Those are the files of a corrupt table, and those that the catalog does not show, such as MyISAM's without a .frm file.
"""

from collections.abc import Collection
from datetime import UTC, datetime

from runbook.services.mysql.console import SqlConsole
from runbook.services.mysql.items import SqlItem
from runbook.services.mysql.orphans import encode_file_name


def keep_table_files(console: SqlConsole, tables: Collection[SqlItem]) -> list[str]:
    """Give each file of these tables a second name in the data directory, and return the names. Raises StepFailed.

    They lie outside the database's directory, which they would keep from being dropped. With their suffix, no server
    takes them for a tablespace.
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
