"""What a dump of mysqldump contains, read as a stream, so that two dumps can be compared table by table.

A dump consists of sections, each after a comment such as "Table structure for table `t`". MySQL writes many rows in a
line, MariaDB one. Both escape line breaks in values; only the bodies of routines, events and triggers have them.

Sources: dumps of MySQL 8.4 and MariaDB 10.11; client/mysqldump.c of MySQL 5.7.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

_HEADING = re.compile(
    rb"-- (?:Current (?P<database>Database):|(?P<table>Table|Sequence) structure for(?: table)?"
    rb"|(?:Temporary \w+|Final view) structure for (?P<view>view)) `(?P<name>.*)`"
    rb"|-- Dumping (?P<programs>events|routines) for database '.*'"
)
_VERSION = b"-- Server version"
_INSERT = re.compile(rb"INSERT INTO `(?:[^`]|``)+` (?:\((?:`(?:[^`]|``)+`(?:, )?)+\) )?VALUES")
_ROW = re.compile(rb"\((?:[^'()]++|'(?:[^'\\]++|\\.)*+')*+\)", re.DOTALL)
_SESSION = re.compile(rb"--|USE `|(?:/\*M?!\d+ +)?SET |/\*M?!999999|$")
# MySQL 8 names the character set of a column after it was loaded from a dump that names only its collation.
_UNSTEADY = re.compile(rb" CHARACTER SET \w+(?= COLLATE )")


class DumpSection(NamedTuple):
    """`kind`: `database`, `table` (with its triggers), `view`, or all `events` or `routines` of the database."""

    database: str
    kind: str
    name: str = ""

    def __str__(self) -> str:
        if self.kind in ("events", "routines"):
            return f"{self.kind} of {self.database}"
        return f"{self.kind} {self.database}.{self.name}" if self.name else f"database {self.database}"


@dataclass
class SectionContent:
    """The number of rows, a hash of them in any order, and one of the definition. Hashes hold within one process."""

    rows: int = 0
    values: int = 0
    definition: int = 0


@dataclass(frozen=True)
class DumpContents:
    """The `version` of the server that was dumped, the sections, and the bytes of the `longest` line."""

    version: str
    sections: Mapping[DumpSection, SectionContent]
    longest: int

    @classmethod
    def read(cls, chunks: Iterable[bytes]) -> DumpContents:
        """Read a dump. Memory grows with its longest line and its number of tables only."""
        sections: dict[DumpSection, SectionContent] = defaultdict(SectionContent)
        section, version, longest = DumpSection("", "database"), "", 0
        in_rows = in_program = False
        for line in _lines(chunks):
            longest = max(longest, len(line))
            if in_rows:
                in_rows = line != b"UNLOCK TABLES;"
                if (insert := _INSERT.match(line)) or line.startswith(b"("):
                    rows = _ROW.findall(line, insert.end() if insert else 0)
                    sections[section].rows += len(rows)
                    sections[section].values += sum(map(hash, rows))
            elif in_program or line == b"DELIMITER ;;":
                in_program = line != b"DELIMITER ;"
                sections[section].definition = hash((sections[section].definition, line))
            elif heading := _HEADING.fullmatch(line):
                section = _section(heading, section.database)
            elif line.startswith(b"LOCK TABLES `"):
                in_rows = True
            elif line.startswith(_VERSION):
                version = line.removeprefix(_VERSION).decode(errors="replace").strip()
            elif section.database and not _SESSION.match(line):
                sections[section].definition = hash((sections[section].definition, _UNSTEADY.sub(b"", line)))
        return cls(version, dict(sections), longest)

    @property
    def databases(self) -> list[str]:
        """The names of the databases, sorted."""
        return sorted({section.database for section in self.sections})

    @property
    def rows(self) -> int:
        """The number of rows in all tables."""
        return sum(content.rows for content in self.sections.values())

    def differences(self, other: DumpContents, *, definitions: bool) -> dict[DumpSection, str]:
        """Describe how each section of `other` differs from this dump.

        With `definitions`, these are compared too, unless the servers' versions differ: each prints them in its way.
        """
        differences = {}
        for section in sorted({*self.sections, *other.sections}):
            saved, current = self.sections.get(section), other.sections.get(section)
            if saved is None or current is None:
                differences[section] = "missing" if saved else "not in the backup"
            elif saved.rows != current.rows:
                differences[section] = f"number of rows is {current.rows:,}, in the backup {saved.rows:,}"
            elif saved.values != current.values:
                differences[section] = "rows have other values"
            elif definitions and self.version == other.version and saved.definition != current.definition:
                differences[section] = "definition differs"
        return differences


def _section(heading: re.Match[bytes], database: str) -> DumpSection:
    if heading["programs"]:
        return DumpSection(database, heading["programs"].decode())
    name = heading["name"].replace(b"``", b"`").decode(errors="replace")
    if heading["database"]:
        return DumpSection(name, "database")
    return DumpSection(database, "view" if heading["view"] else "table", name)


def _lines(chunks: Iterable[bytes]) -> Iterator[bytes]:
    begun: list[bytes] = []
    for chunk in chunks:
        *whole, rest = chunk.split(b"\n")
        if whole:
            whole[0], begun = b"".join([*begun, whole[0]]), []
            yield from whole
        begun.append(rest)
    yield b"".join(begun)
