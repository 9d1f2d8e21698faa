"""The two stores to which the observer writes numbers. A number whose write failed may be there or not."""

import time
from collections.abc import Iterable

import pymysql
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from .cluster import PORTS, TIMEOUT, Cluster
from .observations import Observations, Reading, Task
from .schedule import DATABASE

READ_TIMEOUT = 30.0


def runs_of(numbers: Iterable[int]) -> list[tuple[int, int]]:
    """Return the first and the last number of each run of consecutive ones."""
    runs: list[tuple[int, int]] = []
    for number in sorted(numbers):
        if runs and runs[-1][1] == number - 1:
            runs[-1] = (runs[-1][0], number)
        else:
            runs.append((number, number))
    return runs


class ZooKeeperStore:
    """One znode for each number. Each member has its own client, so a silent member hides no other."""

    def __init__(self, cluster: Cluster, seen: Observations, name: str) -> None:
        self._seen, self._path = seen, f"/{name}"
        retry = {"max_tries": -1, "max_delay": 1}
        self._clients = {
            host: KazooClient(f"{address}:{PORTS['zookeeper']}", connection_retry=retry)
            for host, address in cluster.addresses.items()
        }
        for client in self._clients.values():
            client.start(READ_TIMEOUT)
        client.ensure_path(self._path)

    def write(self, number: int) -> bool:
        """Return whether the write was acknowledged. The connected members take turns."""
        connected = [client for client in self._clients.values() if client.connected]
        if not connected:
            return False
        try:
            connected[number % len(connected)].create_async(f"{self._path}/{number}").get(timeout=TIMEOUT)
        except KazooException, KazooTimeoutError:
            return False
        return True

    def read(self) -> bool:
        """Read the numbers through each member, after it has caught up. Return whether all answered."""
        answers = 0
        for host, client in self._clients.items():
            began = time.time()
            try:
                client.sync_async("/").get(timeout=READ_TIMEOUT)
                exists = client.exists_async(self._path).get(timeout=READ_TIMEOUT)
                names = client.get_children_async(self._path).get(timeout=READ_TIMEOUT) if exists else []
            except KazooException, KazooTimeoutError:
                continue
            self._seen.readings.append(Reading("zookeeper", host, began, runs_of(map(int, names))))
            answers += 1
        return answers == len(self._clients)

    def close(self) -> None:
        """Remove the znodes if a member serves, and disconnect."""
        try:
            if client := next((client for client in self._clients.values() if client.connected), None):
                client.delete(self._path, recursive=True)
        finally:
            for client in self._clients.values():
                client.stop()
                client.close()


class MySqlStore:
    """One row for each number, in whichever server runs. Each new connection begins by reading all rows."""

    def __init__(self, cluster: Cluster, seen: Observations, name: str) -> None:
        self._cluster, self._seen, self._table = cluster, seen, f"{DATABASE}.{name}"
        self._connection: pymysql.Connection | None = None
        self._host = ""

    def write(self, number: int) -> bool:
        """Return whether the write was acknowledged."""
        if self._connection is None and not self.read():
            return False
        return self._execute(f"INSERT INTO {self._table} VALUES ({number})") is not None

    def read(self) -> bool:
        """Read the numbers. Return whether a server answered."""
        began = time.time()
        if self._connection is None:
            servers = [task for task in self._seen.tasks if task.app == "mysql" and task.gone is None]
            if not servers or not self._connect(servers[-1]):
                return False
        rows = self._execute(f"SELECT number FROM {self._table}")
        if rows is not None:
            self._seen.readings.append(Reading("mysql", self._host, began, runs_of(row[0] for row in rows)))
        return rows is not None

    def close(self) -> None:
        """Remove the table if a server is connected, and disconnect."""
        self._execute(f"DROP TABLE {self._table}")
        self._disconnect()

    def _connect(self, server: Task) -> bool:
        try:
            self._connection = pymysql.connect(
                host=self._cluster.addresses[server.host],
                port=server.port,
                user="root",
                password=self._cluster.mysql_password,
                autocommit=True,
                connect_timeout=TIMEOUT,
                read_timeout=READ_TIMEOUT,
                write_timeout=READ_TIMEOUT,
            )
        except pymysql.MySQLError:
            return False
        self._host = server.host
        self._execute(f"CREATE DATABASE IF NOT EXISTS {DATABASE}")
        return self._execute(f"CREATE TABLE IF NOT EXISTS {self._table} (number INT PRIMARY KEY)") is not None

    def _execute(self, statement: str) -> list[tuple[int]] | None:
        """Return the rows of a statement; None if it failed, which also ends the connection."""
        if self._connection is None:
            return None
        try:
            with self._connection.cursor() as cursor:
                cursor.execute(statement)
                return list(cursor.fetchall())
        except pymysql.MySQLError:
            self._disconnect()
            return None

    def _disconnect(self) -> None:
        if self._connection is not None and self._connection.open:
            self._connection.close()
        self._connection = None
