"""Everything that the bank saw, as data. Times are seconds since the epoch."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, Self

from pydantic import TypeAdapter

OPENING_BALANCE = 1000

Books = dict[str, list[tuple[int, ...]]]
"""The rows of each table that exists. Every row but an account begins with the token of the commit that inserted it.

- `accounts`: id, balance
- `ledger`: token, source, target, amount
- `customers`: token, id
- `orders`: token, customer's id. An order has the token of its customer
- `catalog`, `staged_catalog`: token, side. The side stays with a table when the two swap their names
"""


@dataclass(frozen=True)
class Commit:
    """An acknowledged transaction, which has inserted a row with `token` into each of `tables`."""

    token: int
    tables: tuple[str, ...]
    begin: float
    end: float


@dataclass(frozen=True)
class Saved:
    """A backup. `unfinished`: its manifest states that the database was half restored."""

    name: str
    books: Books
    complete: bool = True
    unfinished: bool = False


@dataclass(kw_only=True)
class Run:
    """A command. No client works while `before` and `after` are read.

    tables, source: what a restore was given. commits: those between `before` and `after`; unless the database is
    `marked`, each writer makes some after the command's end. errors: the clients' errors during the command.
    closed: their errors after it. made: the new backups. changed: the record has a step that changed the server.
    """

    operation: Literal["backup", "restore"]
    before: Books
    after: Books
    tables: tuple[str, ...] = ()
    source: Saved | None = None
    visited: bool = False
    begin: float = 0.0
    end: float = 0.0
    status: int = 0
    killed: bool = False
    crashed: bool = False
    marked: bool = False
    changed: bool = False
    commits: list[Commit] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    closed: list[str] = field(default_factory=list)
    made: list[Saved] = field(default_factory=list)
    log: str = ""


@dataclass
class Played:
    """A round on one server. It begins with a new bank and an empty directory of backups."""

    server: str
    number: int
    plot: str
    runs: list[Run] = field(default_factory=list)


@dataclass
class Observations:
    """`complete`: the soak did not break off. `whole`: it was to play all plots."""

    seed: int = 0
    complete: bool = False
    whole: bool = True
    rounds: list[Played] = field(default_factory=list)

    def save(self, path: Path) -> None:
        path.write_bytes(TypeAdapter(Observations).dump_json(self))

    @classmethod
    def load(cls, path: Path) -> Self:
        return TypeAdapter(cls).validate_json(path.read_bytes())
