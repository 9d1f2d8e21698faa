"""Schemas, values and damage drawn from a seed. Each schema has every type of column."""

import json
import math
import struct
from collections.abc import Callable, Iterator
from functools import partial
from random import Random

from tests.support.programs.mysql_bench import quoted

_NAMES = ("plain", "o'k", "a\\b", "my-app.v2", "订单", "a`b", "a b;", 'q"%', "NULL", "-- x", "é/#")
_TEXTS = (
    "",
    "NULL",
    "'",
    "\\",
    "\t",
    "\r\n",
    "\0",
    "\x1a",
    "),(",
    " ",
    "冰",
    "🦆",
    "é",
    "表",
    "\\N",
    ";\n",
    "NULL\tNULL\t",
)
_CHARACTER_SETS = ("utf8mb4", "utf8", "latin1", "gbk", "big5", "sjis", "ucs2", "utf16", "utf32", "cp1251", "ascii")
_WITHOUT_UNICODE = {"gbk": ("FE50", "AAA1", "955C"), "sjis": ("8540", "955C"), "cp1251": ("98",)}
_SHAPES = {
    "GEOMETRY": "POINT(0.1 1e-300)",
    "POINT": "POINT(116.407394 39.904211)",
    "LINESTRING": "LINESTRING(0 0, 1 1)",
    "POLYGON": "POLYGON((0 0, 1 0, 1 1, 0 0))",
    "MULTIPOINT": "MULTIPOINT(0 0, 1 1)",
    "MULTILINESTRING": "MULTILINESTRING((0 0, 1 1))",
    "MULTIPOLYGON": "MULTIPOLYGON(((0 0, 1 0, 1 1, 0 0)))",
    "GEOMETRYCOLLECTION": "GEOMETRYCOLLECTION(POINT(1 1))",
}
Column = tuple[str, Callable[[], object]]


class DrawnSchema:
    def __init__(self, seed: int, flavor: str) -> None:
        self._random = Random(seed)
        self._flavor = flavor
        self._count = 0
        self._databases = [self._name(), self._name()]
        self._tables: list[str] = []

    def statements(self) -> Iterator[str]:
        random = self._random
        yield "SET sql_mode = 'ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO', time_zone = '+08:00'"
        for database in self._databases:
            yield f"CREATE DATABASE {quoted(database)} CHARACTER SET {random.choice(_CHARACTER_SETS[:4])}"
        columns = list(self._columns())
        random.shuffle(columns)
        for position, kind in enumerate(("parent", "child", "child", "partitioned", "MyISAM")):
            yield from self._table(kind, columns[position::5])
        shapes = [(kind, self._one_of(f"ST_GeomFromText('{text}')")) for kind, text in _SHAPES.items()]
        yield from self._table("generated", [*shapes, ("JSON", self._document)])
        source = random.choice(self._tables)
        for _ in range(3):
            view = quoted(random.choice(self._databases), self._name())
            yield f"CREATE VIEW {view} AS SELECT id, '冰''' AS word FROM {source} WHERE id < {random.randrange(9)}"
            source = view
        yield f"SET sql_mode = '{random.choice(('', 'ANSI_QUOTES', 'NO_BACKSLASH_ESCAPES', 'TRADITIONAL'))}'"
        yield f"CREATE FUNCTION {quoted(self._name())}(a CHAR(3)) RETURNS INT NO SQL RETURN LENGTH('冰;;\r\n') # end"
        yield "ALTER DATABASE CHARACTER SET cp1251"

    def damage(self) -> Iterator[str]:
        yield "SET foreign_key_checks = 0, sql_mode = 'ALLOW_INVALID_DATES'"
        kinds = ("DROP TABLE {}", "DELETE FROM {} LIMIT 1", "UPDATE {} SET id = id + 100", "ALTER TABLE {} COMMENT 'x'")
        for table in self._random.sample(self._tables, 4):
            yield self._random.choice(kinds).format(table)
        if self._random.random() < 0.3:
            yield f"DROP DATABASE {quoted(self._databases[0])}"

    def _table(self, kind: str, columns: list[Column]) -> Iterator[str]:
        random, database = self._random, self._random.choice(self._databases)
        table = quoted(database, self._name())
        names = [quoted(self._name()) for _ in columns]
        lines = ["id INT PRIMARY KEY AUTO_INCREMENT"]
        lines += [f"{name} {definition}" for name, (definition, _) in zip(names, columns, strict=True)]
        if kind == "child":
            action = random.choice(("", "ON DELETE CASCADE", "ON UPDATE RESTRICT", "ON DELETE NO ACTION"))
            name = random.choice(("", f"CONSTRAINT {quoted(self._name())}"))
            parent = random.choice([*self._tables, table])
            lines += ["other INT DEFAULT 0", f"{name} FOREIGN KEY (other) REFERENCES {parent} (id) {action}"]
        if kind == "generated":
            lines += ["a INT DEFAULT 3 CHECK (a > 0)", "b INT AS (a + 1)", "c INT AS (a * 2) STORED"]
        options = {"partitioned": "PARTITION BY HASH (id) PARTITIONS 2", "MyISAM": "ENGINE = MyISAM"}.get(kind, "")
        yield f"USE {quoted(database)}"
        yield f"CREATE TABLE {table} ({', '.join(lines)}) {options}"
        for number in range(random.randrange(10, 40)):
            values = (
                str(draw()) if random.random() < 0.8 else random.choice(("NULL", "DEFAULT")) for _, draw in columns
            )
            yield f"INSERT IGNORE INTO {table} (id, {', '.join(names)}) VALUES ({number}, {', '.join(values)})"
        order = ""
        for _ in range(random.randrange(3)):
            name = quoted(self._name())
            yield f"CREATE TRIGGER {name} BEFORE INSERT ON {table} FOR EACH ROW {order} SET NEW.id = NEW.id + 1"
            order = f"PRECEDES {name}"
        self._tables.append(table)

    def _columns(self) -> Iterator[Column]:
        random = self._random
        for kind, bits in {"TINYINT": 8, "SMALLINT": 16, "MEDIUMINT": 24, "INT": 32, "BIGINT": 64}.items():
            yield kind, partial(random.randrange, -(2 ** (bits - 1)), 2 ** (bits - 1))
            yield f"{kind} ZEROFILL", self._one_of(0, 7, 2**bits - 1)
        yield "DECIMAL(65, 30)", lambda: f"-{random.randrange(10**35)}.{random.randrange(10**30)}"
        yield "FLOAT DEFAULT 1234567", self._one_of(16777215, 116.407394, "'-0'", 3.4028234e38, 1e-45)
        yield "FLOAT", partial(self._real, "f")
        yield "DOUBLE", partial(self._real, "d")
        yield "DOUBLE", lambda: -random.random() * 10 ** random.randrange(-18, 18)
        for kind in ("FLOAT(12, 3)", "DOUBLE(20, 6)"):
            yield kind, partial(random.uniform, -1e6, 1e6)
        for bits in (1, 13, 64):
            yield f"BIT({bits})", partial(random.getrandbits, bits)
        times = self._one_of("'0000-00-00'", "'2019-02-30'", "'2020-00-01'", "'2021-10-31 02:30:00.123456'")
        for kind in ("DATE", "DATETIME(6)", "TIMESTAMP(3) NULL DEFAULT '2001-01-01'"):
            yield kind, times
        yield "DATE NOT NULL", self._one_of("'0000-00-00'", "'9999-12-31'")
        yield "TIME(6)", self._one_of("'-838:59:59'", "'-00:00:00.000001'", "'12:00'")
        yield "YEAR", self._one_of(0, 1901, 2000, 2155)
        yield "ENUM('2', '1', '', 'it''s?', '🦆', '🐟') CHARSET utf8mb4 DEFAULT '🐟'", partial(random.randrange, 7)
        yield f"SET({', '.join(repr(str(64 - bit)) for bit in range(64))})", partial(random.getrandbits, 64)
        yield "VARCHAR(30) CHARSET utf8mb4 DEFAULT '🦆'", partial(self._text, "utf8mb4")
        for kind in ("BINARY(9)", "VARBINARY(200) DEFAULT x'ff80'", "TINYBLOB", "BLOB", "MEDIUMBLOB", "LONGBLOB"):
            yield kind, lambda: f"x'{random.randbytes(random.randrange(200)).hex()}'"
        texts = ["CHAR(30)", "VARCHAR(40)", "TINYTEXT", "TEXT", "MEDIUMTEXT", "LONGTEXT"] * 2
        for characters, kind in zip(_CHARACTER_SETS, random.sample(texts, len(_CHARACTER_SETS)), strict=True):
            yield f"{kind} CHARSET {characters}", partial(self._text, characters)
        if self._flavor != "5.7":
            yield "INT INVISIBLE", partial(random.randrange, 100)
        if self._flavor == "mariadb":
            yield "INET6", self._one_of("'::1'", "'2001:db8::ab:cde'")
            yield "UUID", self._one_of("'123e4567-e89b-12d3-a456-426655440000'")

    def _name(self) -> str:
        self._count += 1
        return f"{self._random.choice(_NAMES)}{self._count}"

    def _one_of(self, *values: object) -> Callable[[], object]:
        return partial(self._random.choice, values)

    def _real(self, code: str) -> str:
        (value,) = struct.unpack(code, self._random.randbytes(struct.calcsize(code)))
        return f"{value if math.isfinite(value) else 0:.17e}"

    def _text(self, characters: str) -> str:
        if characters in _WITHOUT_UNICODE and self._random.random() < 0.4:
            return f"x'{self._random.choice(_WITHOUT_UNICODE[characters])}'"
        text = "".join(self._random.choices(_TEXTS, k=self._random.randrange(4)))
        return f"CONVERT(_utf8mb4 x'{text.encode().hex()}' USING {characters})"

    def _document(self) -> str:
        value = self._random.choice([None, {"a": self._random.choices(_TEXTS, k=3)}, [2**63, 1.5, True], "NULL"])
        return f"CONVERT(x'{json.dumps(value).encode().hex()}' USING utf8mb4)"
