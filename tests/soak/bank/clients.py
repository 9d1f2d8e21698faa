"""The bank's clients. They note each commit that the server has acknowledged, and go on after an error."""

import itertools
import random
import threading
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any, get_args

import pymysql

from .books import ACCOUNTS, FIRST_TOKEN, query
from .host import Host
from .observations import Commit
from .schedule import PEOPLE, WRITERS, Moment, Visit, Work

PAUSE = 0.04
"""Seconds between two transactions of a client."""


class Clients:
    """All clients of one round."""

    def __init__(self, host: Host) -> None:
        self.commits: list[Commit] = []
        self.errors: list[str] = []
        self._host = host
        self._tokens = itertools.count(FIRST_TOKEN)
        self._moments: dict[Moment, threading.Event] = {}
        self._ended = threading.Event()

    def reach(self, moment: Moment) -> None:
        """Let the visits begin that wait for this moment."""
        self._moments[moment].set()

    @contextmanager
    def visiting(self, visits: Iterable[Visit]) -> Iterator[None]:
        """Make the visits during a `with` block. At its end, each client finishes its transaction and leaves."""
        self._moments = {moment: threading.Event() for moment in get_args(Moment)}
        self._ended.clear()
        self.reach("start")
        with ThreadPoolExecutor(max_workers=8) as threads:
            futures = [threads.submit(self._visit, visit) for visit in visits]
            try:
                yield
            finally:
                self._ended.set()
                for event in self._moments.values():
                    event.set()
        for future in futures:
            future.result()

    def do_business(self) -> None:
        """Let each writer make two transactions."""
        with self._connect() as connection:
            query(connection, "SET lock_wait_timeout = 10, innodb_lock_wait_timeout = 10")
            for work in [*WRITERS] * 2:
                self._attempt(connection, work, 0)

    def _connect(self) -> Any:
        return self._host.connect("clerk", "bank")

    def _visit(self, visit: Visit) -> None:
        with ExitStack() as stack:
            pooled = stack.enter_context(self._connect()) if visit.pooled else None
            self._moments[visit.moment].wait()
            if self._ended.wait(visit.delay):
                return
            connection = pooled or stack.enter_context(self._connect())
            began = time.monotonic()
            self._attempt(connection, visit.work, visit.seconds)
            while visit.work in WRITERS and not self._ended.wait(PAUSE):
                if visit.seconds is not None and time.monotonic() > began + visit.seconds:
                    break
                self._attempt(connection, visit.work, 0)
            if visit.pooled:
                self._ended.wait()

    def _attempt(self, connection: Any, work: Work, seconds: float | None) -> None:
        """Make one transaction. One that is held stays open for `seconds`, or until the visits end."""
        token, begin = next(self._tokens), time.time()
        try:
            connection.begin()
            tables = _STATEMENTS[work](connection, token)
            if work not in WRITERS:
                self._ended.wait(seconds)
            connection.commit()
            if tables:
                self.commits.append(Commit(token, tables, begin, time.time()))
            if work == "reload":
                query(connection, "RENAME TABLE catalog TO swap, staged_catalog TO catalog, swap TO staged_catalog")
        except pymysql.MySQLError as error:
            self.errors.append(f"{work}: {error}")
            if connection.open:
                connection.rollback()
            else:
                connection.connect()


def _transfer(connection: Any, token: int) -> tuple[str, ...]:
    draw = random.Random(token)
    (source, target), amount = draw.sample(ACCOUNTS, 2), draw.randint(1, 50)
    change = f"IF(id = {source}, -{amount}, {amount})"
    query(connection, f"UPDATE accounts SET balance = balance + {change} WHERE id IN ({source}, {target})")
    query(connection, f"INSERT INTO ledger VALUES ({token}, {source}, {target}, {amount})")
    return ("ledger",)


def _register(connection: Any, token: int) -> tuple[str, ...]:
    query(connection, f"INSERT INTO customers (token) VALUES ({token})")
    query(connection, f"INSERT INTO orders VALUES ({token}, LAST_INSERT_ID())")
    return PEOPLE


def _stage(connection: Any, token: int) -> tuple[str, ...]:
    [(side,)] = query(connection, "SELECT MIN(side) FROM staged_catalog")
    query(connection, f"INSERT INTO staged_catalog VALUES ({token}, {side})")
    return ("staged_catalog",)


def _read(connection: Any, token: int) -> tuple[str, ...]:
    query(connection, f"SELECT COUNT(*) FROM ledger WHERE token < {token}")
    return ()


_STATEMENTS = {
    "transfer": _transfer,
    "register": _register,
    "reload": _stage,
    "hold a read": _read,
    "hold a transfer": _transfer,
}
"""Each executes the statements of a transaction, and returns the tables into which it has inserted the token."""
