"""What the name of a file tells about it: a log, a cache or a file of a database.

Sources: hier(7); the documented layouts of SQLite, MySQL, PostgreSQL, MongoDB, LevelDB, Lucene and Kafka.
"""

import re
from collections.abc import Iterable

SQLITE = b"SQLite format 3\0"
"""The first bytes of a database of SQLite, whatever its name."""
JOURNALS = ("-wal", "-journal")
"""The endings of the files that belong to a database of SQLite."""

_LOG = re.compile(r"(^|/)(logs?/|std(out|err)\b)|[._](log|out|err)([.-][^/]*)?$")
_DATABASE = re.compile(
    r"[^/]*(\.(db|db3|sqlite3?|ibd|MYD|MYI|MAD|MAI|wt|ns|ldb|sst|mdb)|-wal|-journal)$"
    r"|(^|/)(ibdata\d+|ib_logfile\d+|MANIFEST-\d+|segments_[0-9a-z]+|\d{20}\.log|journal/j\._\d+)$"
    r"|(^|/)(base/\d+/\d+[^/]*|global/(\d+|pg_control)|pg_(xlog|wal)/[0-9A-F]{24})$"
)
_CACHE = re.compile(
    r"/(\.?cache|__pycache__|\.npm|hsperfdata_[^/]*|work/Catalina)/|\.(py[co]|cache)$|^/var/lib/(apt|yum)/"
)
_TEMPORARY = re.compile(
    r"^/(dev|proc|run|sys|var/lock|var/run)/|/(tmp|temp|logs?)/|\.(pid|lock|sock|tmp)$|/\.[a-z_]*history$"
    r"|^/etc/(hostname|hosts|resolv\.conf)$"
    # Narrower than `is_log`, because a mistake here loses a file, such as `audit_log.frm`.
    r"|(/std(out|err)|[._]log|\.out|\.err)([.-][\d._-]*\d)?(\.(gz|bz2|xz|zip|old))?$"
)


def is_log(path: str) -> bool:
    """Return whether a file is named like a log, rotated or not."""
    is_numbered = re.search(r"(^|/)\d+\.log$", path)  # as the data of Kafka and LevelDB
    return bool(_LOG.search(path)) and not is_numbered


def is_database(path: str, head: bytes = b"") -> bool:
    """Return whether a file belongs to a database, by its name or its first bytes."""
    return head.startswith(SQLITE) or bool(_DATABASE.search(path))


def find_database_directory(path: str) -> str | None:
    """Return the directory of the database to which a file is known to belong by its name; None for any other."""
    match = None if _CACHE.search(path) else _DATABASE.search(path)
    return path[: match.start()].rstrip("/") if match else None


def is_disposable(path: str) -> bool:
    """Return whether a file in a container's own layer is a log, a cache or a temporary file. `path` is absolute.

    A database counts as data even in /tmp, where Kafka keeps its own by default.
    """
    if _CACHE.search(path):
        return True
    is_segment = re.search(r"/\d+\.log$", path) and not re.search("/logs?/", path)  # as those of LevelDB
    return bool(_TEMPORARY.search(path)) and not (is_segment or is_database(path))


def split_journal(path: str) -> tuple[str, str]:
    """Return the path of the database to which a file belongs, and the ending by which it is a journal, if any."""
    ending = next((ending for ending in JOURNALS if path.endswith(ending)), "")
    return path.removesuffix(ending), ending


def name_databases(paths: Iterable[str]) -> list[str]:
    """Return the paths of the databases to which these files belong."""
    return sorted({split_journal(path)[0] for path in paths})
