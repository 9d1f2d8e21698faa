"""The items in a dump of mysqldump, which backups of format 1 have. It is read as a stream.

A dump consists of sections, each after a comment such as "Table structure for table `t`". MySQL writes many rows in a
line, MariaDB one. Both escape line breaks in values; only the bodies of routines, events and triggers have them.

Sources: dumps of MySQL 5.7.20 and 8.4, and of MariaDB 10.11.
"""

import re
from collections.abc import Iterable, Iterator

from runbook.errors import BackupError
from runbook.services.mysql.definitions import define, define_sequence
from runbook.services.mysql.items import NAME, SEQUENCE, ItemState, ItemStates, RowSum, SqlItem, decoded, unquoted

_DELIMITER = ";;"
_INSERT = re.compile(rf"INSERT INTO {NAME} (?:\((?:{NAME}(?:, )?)*\) )?VALUES".encode())
_ROW = re.compile(rb"\((?>[^'()]++|'(?>[^'\\]++|\\.)*+')*+\)", re.DOTALL)
_SETTING = re.compile(
    r"/\*!\d+ SET (sql_mode|time_zone|character_set_client|collation_connection) += '?([^@' ]*)'? \*/"
)
_ANY_NAME = rf'(?:{NAME}|"(?:[^"]|"")+"|[^\s.(`"]+)'
_GAP = r"(?:\s|/\*.*?\*/|(?:-- |#)[^\n]*\n)*"
_PROGRAM = re.compile(
    rf"CREATE\b.*?\s(TRIGGER|EVENT|FUNCTION|PROCEDURE|PACKAGE){_GAP}(?:IF NOT EXISTS\s+)?"
    rf"(?:{_ANY_NAME}\.)?({_ANY_NAME})"
    rf"(?:{_GAP}(BEFORE|AFTER){_GAP}(\w+))?",
    re.DOTALL | re.IGNORECASE,
)
_WRAPPED = re.compile(r"/\*!\d+ (CREATE.*?) ?\*/\s/\*!\d+ (DEFINER.*?) ?\*/\s/\*!\d+ (.*?)\s?\*/ ?", re.DOTALL)


class DumpContents:
    """The `version` of the server, the `items`, the `spans` of bytes with each table's rows, and the `longest` line.

    Memory grows with the longest line and the number of items only. Checksums hold within one process.
    Raises BackupError for a dump that it cannot understand.
    """

    def __init__(self, chunks: Iterable[bytes], database: str = "") -> None:
        self.version = ""
        self.items: ItemStates = {}
        self.spans: dict[SqlItem, range] = {}
        self.uncovered: list[str] = []
        self.longest = 0
        self._offset = 0
        self._database = database
        self._table = ItemState(SqlItem("table", database))
        self._settings: dict[str, str] = {}
        self._collation = ""
        self._lines = self._split_lines(chunks)
        for line in self._lines:
            self._parse_statement(decoded(line))

    def _split_lines(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        """Yield the lines in `chunks`, and update `_offset` and `longest`."""
        pending: list[bytes] = []
        for chunk in chunks:
            *ends, rest = chunk.split(b"\n")
            for end in ends:
                line = b"".join((*pending, end))
                pending.clear()
                self._offset += len(line) + 1
                self.longest = max(self.longest, len(line))
                yield line
            pending.append(rest)

    def _parse_statement(self, line: str) -> None:
        """Parse the statement that begins with `line`, and store its item or setting. May consume further lines."""
        if line.startswith("-- Server version"):
            self.version = line.split()[3].partition("-")[0]
        elif match := _SETTING.match(line):
            self._settings[match[1]] = match[2]
        elif match := re.match(r"ALTER DATABASE .* COLLATE (\w+) ;", line):
            self._collation = "" if self._collation else match[1]  # two of them surround a stored program
        elif match := re.fullmatch(rf"CREATE DATABASE /\*.*?\*/ ({NAME})(.*);", line):
            self._database = unquoted(match[1])
            self._add_item("database", "", f"CREATE DATABASE {match[1]}{match[2]}")
        elif match := re.fullmatch(rf"USE ({NAME});", line):
            self._database = unquoted(match[1])
        elif match := re.match(rf"CREATE (TABLE|SEQUENCE) ({NAME})", line):
            self._table = self._add_item("table", unquoted(match[2]), self._read_until(line, ";"))
            engine = re.search(r"^\).*? ENGINE=(\w+)", self._table.statement, re.MULTILINE)
            self._table.engine = engine[1] if engine else SEQUENCE
            self._table.total = RowSum(0, "0", "0") if self._table.has_rows else None
        elif match := re.fullmatch(rf"(?:DO|SELECT) SETVAL\({NAME}, (-?\d+), 0\);", line):
            define_sequence(self._table, self._table.statement, match[1])
        elif line.startswith("LOCK TABLES `"):
            self._read_rows()
        elif line.startswith("/*!50001 CREATE ALGORITHM"):
            statement = _strip_version_comments(self._read_until(line, "*/;") + "*/")
            view = self._add_item("view", unquoted(re.findall(rf" VIEW ({NAME})", statement)[0]), statement)
            view.settings = {name: self._settings[name] for name in ("character_set_client", "collation_connection")}
        elif re.match(r"(/\*!(50003|50106) )?CREATE\b", line):
            self._read_program(line)

    def _add_item(self, kind: str, name: str, statement: str) -> ItemState:
        """Store an item of the current database in `items`, with `statement` as its definition, and return it."""
        state = ItemState(SqlItem(kind, self._database, name))
        define(state, statement)
        self.items[state.item] = state
        return state

    def _read_until(self, text: str, end: str) -> str:
        """Consume lines up to one that ends with `end`. Return `text` and these lines, without `end`."""
        while not text.endswith(end):
            line = next(self._lines, None)
            if line is None:
                raise self._build_parse_error()
            text += f"\n{decoded(line)}"
        return text.removesuffix(end)

    def _read_rows(self) -> None:
        """Consume the rows of the current table, and store their count, checksum and span of bytes."""
        start, count, checksum = self._offset, 0, 0
        for line in self._lines:
            if line == b"UNLOCK TABLES;":
                break
            if (insert := _INSERT.match(line)) or line.startswith(b"("):
                rows = _ROW.findall(line, insert.end() if insert else 0)
                count += len(rows)
                checksum += sum(map(hash, rows))
        if self._table.has_rows:
            self._table.total = RowSum(count, str(checksum), str(checksum))
            self.spans[self._table.item] = range(start, self._offset)

    def _read_program(self, line: str) -> None:
        """Consume the stored program that begins with `line`, and add it to `items`; a package to `uncovered`."""
        is_event = line.startswith("/*!50106")
        text = self._read_until(line, f" {_DELIMITER}" if is_event else f"{_DELIMITER}\nDELIMITER ;")
        statement = _strip_version_comments(text).rstrip()
        match = _PROGRAM.match(statement)
        if match is None:
            raise self._build_parse_error()
        kind, name = match[1].lower(), match[2]
        if name[0] in '`"':
            name = name[1:-1].replace(2 * name[0], name[0])
        if kind == "package":
            self.uncovered.append(f"packages of {self._database}: load them by hand from the extracted dump")
            return
        state = self._add_item(kind, name, statement)
        state.settings = {name: value for name, value in self._settings.items() if is_event or name != "time_zone"}
        state.collation = self._collation
        if kind == "trigger":
            state.table = self._table.item.name
            state.moment = f"{match[3]} {match[4]}".upper()
            state.position = len(self.items)

    def _build_parse_error(self) -> BackupError:
        message = f"the dump of MySQL has an unknown statement in {self._database}, before byte {self._offset:,}"
        return BackupError(message, "get the dump with `runbook backup extract`, and load it by hand")


def _strip_version_comments(text: str) -> str:
    """Return a statement without mysqldump's comments for old servers, which a body with `-- …` would leave open."""
    match = _WRAPPED.fullmatch(text)
    return " ".join(match.groups()) if match else text
