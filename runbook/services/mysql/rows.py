"""The rows of a table as exact INSERT statements, and the server's own checksum of them.

mysqldump rounds FLOAT to six digits, and converts text to one character set. Here FLOAT is read as DOUBLE, text as
the bytes that are stored, and ENUM, SET and BIT as numbers. No function of the server builds a long value: above
`max_allowed_packet` it would return NULL.

CHECKSUM TABLE is not used, because it depends on the row format and on the server's version.
"""

import re
from collections.abc import Iterable, Iterator, Sequence

from runbook.services.mysql.console import SqlConsole
from runbook.services.mysql.items import RowSum, SqlItem, encoded, identifier

Columns = Sequence[tuple[str, str]]

LARGEST_PACKET = 1 << 30
_STATEMENT = 1 << 19
"""A statement ends with the first row that ends after this many bytes."""
_NUMBER = re.compile(r"(tiny|small|medium|big)?int|decimal|year|enum|set|bit")
_PRINTED = re.compile(r"float|double|date|time|datetime|timestamp|inet4|inet6|uuid")


def row_sum(console: SqlConsole, table: SqlItem, columns: Columns) -> RowSum:
    """Let the server count the rows and sum their hashes. Raises SqlFailed."""
    values = [(_build_value_sql(name, kind), kind) for name, kind in columns]
    terms = ["COUNT(*)", _build_checksum_sql(values)]
    if documents := [value for value, kind in values if kind == "json"]:
        cast = [(_build_json_cast(value) if kind == "json" else value, kind) for value, kind in values]
        terms.append(_build_checksum_sql(cast))
        changes = (
            f"{value} <> {_build_json_cast(value)} OR MD5({value}) <> MD5({_build_json_cast(value)})"
            for value in documents
        )
        terms.append(f"IFNULL(SUM({' OR '.join(changes)}), 0)")
    [[count, checksum, *of_json]] = console.rows(f"SELECT {', '.join(terms)} FROM {table.sql} USE INDEX ();")
    reloaded, inexact = of_json or (checksum, "0")
    return RowSum(int(count), checksum, reloaded, int(inexact))


def _build_value_sql(name: str, kind: str) -> str:
    """Return the SQL that reads a column exactly: FLOAT as DOUBLE, and ENUM, SET and BIT as numbers."""
    if kind in ("float", "double"):
        return f"{identifier(name)} * 1e0"  # a sum would lose the sign of -0
    if kind in ("enum", "set", "bit"):
        return f"CAST({identifier(name)} AS UNSIGNED)"
    return identifier(name)


def _build_json_cast(value: str) -> str:
    return f"CAST(CONVERT({value} USING utf8mb4) AS JSON)"


def _build_checksum_sql(values: Columns) -> str:
    """Return the SQL that sums a hash of each row. `values` has the expression and the type of each column."""
    texts = ["''"]
    for value, kind in values:
        function = "CONCAT" if _NUMBER.fullmatch(kind) or _PRINTED.fullmatch(kind) else "MD5"
        texts.append(f"IFNULL({function}({value}), 'N')")
    return f"IFNULL(SUM(CAST(CONV(LEFT(MD5(CONCAT_WS(',', {', '.join(texts)})), 15), 16, 10) AS UNSIGNED)), 0)"


class RowDump:
    """Yields the INSERT statements of a table, and counts its `rows` and the bytes of the `longest` statement.

    The query returns SQL and quoted values in turn. The client escapes the values and puts tabs around them, which
    become the quotes. So no row is handled by itself.
    """

    def __init__(self, console: SqlConsole, table: SqlItem, columns: Columns) -> None:
        self.rows = 0
        self.longest = 0
        names = ", ".join(identifier(name) for name, _ in columns)
        self._insert = encoded(f"INSERT INTO {identifier(table.name)} ({names}) VALUES\n")
        # Without an index, the order of the rows does not depend on statistics.
        self._output = console.output([encoded(f"SELECT {_build_select_list(columns)} FROM {table.sql} USE INDEX ();")])

    def __iter__(self) -> Iterator[bytes]:
        for lines in _batch_lines(self._output):
            self.rows += lines.count(b"\n") + 1
            values = lines.replace(b"'", b"\\'").replace(b"NULL\tNULL\t", b"NULL").replace(b"\t", b"'")
            statement = b"".join((self._insert, values.replace(b"\n", b",\n"), b";\n"))
            self.longest = max(self.longest, len(statement))
            yield statement


def _build_select_list(columns: Columns) -> str:
    """Return the SELECT list whose tab-separated output `RowDump` turns into the `(…)` of one row."""
    fields: list[str] = []
    between = ["'('"]
    for position, (name, kind) in enumerate(columns):
        value = _build_value_sql(name, kind)
        if position:
            between.append("','")
        if _NUMBER.fullmatch(kind):
            between.append(f"IFNULL(CONCAT({value}), 'NULL')")
            continue
        introducer = "" if kind == "json" or _PRINTED.fullmatch(kind) else "_binary"
        between.append(f"IF(ISNULL({value}), 'NULL', '{introducer}')")
        fields += [f"CONCAT({', '.join(between)})", value]
        between = []
    return ", ".join([*fields, f"CONCAT({', '.join([*between, repr(')')])})"])


def _batch_lines(chunks: Iterable[bytes]) -> Iterator[bytearray]:
    """Regroup chunks into batches of whole lines, without the last line break. Chunk sizes do not affect them."""
    pending = bytearray()
    for chunk in chunks:
        start = max(len(pending), _STATEMENT)
        pending += chunk
        while (end := pending.find(b"\n", start)) >= 0:
            yield pending[:end]
            del pending[: end + 1]
            start = _STATEMENT
    if pending:
        yield pending[:-1]
