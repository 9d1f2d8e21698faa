"""The place in the binary log at which a snapshot was taken.

As with `mysqldump --single-transaction --master-data`, commits wait under a global read lock while the snapshot is
taken and the position is read. That lock waits for running statements, and other clients wait behind it. So it is not
asked for while a long statement runs, and is given up after a moment.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from runbook._util.concurrency import poll
from runbook.services.mysql.console import SqlConsole, SqlFailed

PATIENCE = 5.0
"""Seconds to wait for long statements to end."""
_LONG_STATEMENTS = (
    "SELECT COUNT(*) FROM information_schema.processlist"
    " WHERE time >= 1 AND id <> CONNECTION_ID()"
    " AND (command IN ('Query', 'Execute') OR command = 'Connect' AND info IS NOT NULL);"  # the latter: of an event
)
# If this machine falls silent, the server ends the session, and with it the lock.
_PAUSE = "SET lock_wait_timeout = 2, wait_timeout = 10;\nFLUSH TABLES WITH READ LOCK;"


@dataclass(frozen=True)
class LogPosition:
    """The events before `position` in `file` are in the snapshot, and no later ones.

    gtids: empty without GTIDs. server: its `server_uuid`, which a new data directory changes; MariaDB has none.
    """

    file: str
    position: int
    gtids: str = ""
    server: str = ""

    def __str__(self) -> str:
        return f"{self.file}, position {self.position}"


class PositionUnknown(Exception):
    """The server has a binary log, but the position of the snapshot could not be determined. The text says why."""


def is_logging(console: SqlConsole) -> bool:
    return console.rows("SELECT @@log_bin + 0;") == [["1"]]


def read_position(console: SqlConsole) -> LogPosition:
    """Return the current end of the binary log, which is stable only under a global read lock. Raises SqlFailed."""
    [[version]] = console.rows("SELECT VERSION();")
    series = tuple(int(number) for number in version.split(".")[:2])
    statement = "SHOW MASTER STATUS;"
    if series >= (8, 4) and "MariaDB" not in version:
        statement = "SHOW BINARY LOG STATUS;"
    [[file, position, _, _, *gtids]] = console.rows(statement)
    return LogPosition(file, int(position), "".join(gtids).replace("\n", ""), _read_server_uuid(console))


def _read_server_uuid(console: SqlConsole) -> str:
    return "".join(value for _, value in console.rows("SHOW GLOBAL VARIABLES LIKE 'server_uuid';"))


@contextmanager
def paused_commits(console: SqlConsole) -> Iterator[LogPosition]:
    """Keep all clients from committing, in a second session, and yield the position. Raises PositionUnknown."""
    with SqlConsole(lambda: console.server) as side:
        try:
            if not poll(lambda: side.rows(_LONG_STATEMENTS) == [["0"]], seconds=PATIENCE):
                raise PositionUnknown(
                    "commits were not paused: all writers would have had to wait for a long-running statement"
                )
            side.rows(_PAUSE)
            position = read_position(side)
        except SqlFailed as error:
            raise PositionUnknown(f"commits could not be paused: {error.reason}") from error
        yield position
        if reason := side.attempt("UNLOCK TABLES;"):
            raise PositionUnknown(f"the pause of commits may have ended before the snapshot: {reason}")


def has_position(console: SqlConsole, position: LogPosition) -> bool:
    """Return whether `position` is of this server, and its log file still exists and is at least that long."""
    if not is_logging(console) or position.server != _read_server_uuid(console):
        return False
    files = console.rows("SHOW BINARY LOGS;")
    return any(name == position.file and int(size) >= position.position for name, size, *_ in files)
