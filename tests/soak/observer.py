"""The observer: it writes to ZooKeeper and MySQL, and watches leaders, daemons and tasks, all the time.

Daemons and tasks are read from the processes of the nodes, so they are seen while no master leads.
"""

import itertools
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Self

from rehearsal.waiting import until

from .cluster import Cluster, NodeError
from .observations import Daemon, Observations, Outage, Task
from .schedule import HOSTS, MEMBERS
from .stores import MySqlStore, ZooKeeperStore

WRITE_PAUSE, NODE_PAUSE, LEADER_PAUSE = 0.5, 1.0, 2.0
"""Seconds between two writes, two looks at a node, and two looks for a leader."""
PATIENCE = 120.0


class Observer:
    """Adds to the observations while its `with` block runs. It writes nothing to the stores in `paused`."""

    def __init__(self, cluster: Cluster, seen: Observations) -> None:
        self._cluster, self._seen = cluster, seen
        name = seen.name
        self._stores = {"zookeeper": ZooKeeperStore(cluster, seen, name), "mysql": MySqlStore(cluster, seen, name)}
        self._locks = {store: threading.Lock() for store in self._stores}
        self.paused: set[str] = set()
        self._looked = dict.fromkeys(HOSTS, 0.0)
        self._leaders = dict.fromkeys(MEMBERS, "")
        self._ended = threading.Event()
        self._pool = ThreadPoolExecutor(len(HOSTS) + len(MEMBERS) + len(self._stores))
        self._threads: list[Future[None]] = []

    def __enter__(self) -> Self:
        for host in HOSTS:
            self._look(host)
        jobs = [
            *(partial(self._watch, host) for host in HOSTS),
            *(partial(self._attempt, f"{name} leader", partial(self._is_led, name), LEADER_PAUSE) for name in MEMBERS),
            *(
                partial(self._attempt, store, partial(self._write, store, itertools.count()), WRITE_PAUSE)
                for store in self._stores
            ),
        ]
        self._threads = [self._pool.submit(job) for job in jobs]
        return self

    def __exit__(self, *error: object) -> None:
        """Stop, read both stores a last time, and remove what was written."""
        self._ended.set()
        self._pool.shutdown()
        for name, store in self._stores.items():
            try:
                until(store.read, seconds=PATIENCE, pause=2)
            except TimeoutError:
                self._seen.stuck.append((time.time(), f"{name} cannot be read at the end"))
            store.close()
        self._raise_failure()

    def catch_up(self) -> None:
        """Wait until every node was looked at after now. Raises the error that ended a part of the observer."""
        now = time.time()
        until(lambda: self._raise_failure() or min(self._looked.values()) > now, seconds=PATIENCE)

    def rows(self) -> list[tuple[int, int]] | None:
        """Return the numbers that MySQL has now; None if it does not answer."""
        with self._locks["mysql"]:
            if not self._stores["mysql"].read():
                return None
            return next(reading.runs for reading in reversed(self._seen.readings) if reading.store == "mysql")

    def _raise_failure(self) -> None:
        for thread in self._threads:
            if thread.done():
                thread.result()

    def _attempt(self, service: str, attempt: Callable[[], bool], pause: float) -> None:
        """Repeat an attempt, and record each series of failures as an outage."""
        succeeded, failures = time.time(), 0
        while not self._ended.wait(pause):
            if not attempt():
                failures += 1
                continue
            if failures:
                self._seen.outages.append(Outage(service, succeeded, time.time(), failures))
            succeeded, failures = time.time(), 0
        if failures:
            self._seen.outages.append(Outage(service, succeeded, time.time(), failures))

    def _write(self, store: str, numbers: Iterator[int]) -> bool:
        with self._locks[store]:
            if store in self.paused:
                return True
            number = next(numbers)
            if acknowledged := self._stores[store].write(number):
                self._seen.writes[store][number] = time.time()
        return acknowledged

    def _is_led(self, daemon: str) -> bool:
        known = self._leaders[daemon]
        hosts = sorted(HOSTS, key=lambda host: host != known)
        leader = next((host for host in hosts if self._cluster.leads(host, daemon)), "")
        if leader and leader != known:
            self._leaders[daemon] = leader
            self._seen.leaders.append((time.time(), daemon, leader))
        return bool(leader)

    def _watch(self, host: str) -> None:
        while not self._ended.wait(NODE_PAUSE):
            try:
                self._look(host)
            except NodeError:  # systemd does not answer while it reloads
                if time.time() - self._looked[host] > PATIENCE:
                    raise

    def _look(self, host: str) -> None:
        began, processes, ended = time.time(), self._cluster.processes(host), time.time()
        new = {"host": host, "absent": self._looked[host], "first": ended, "last": began}
        daemons, tasks = dict(processes.daemons), dict(processes.tasks)
        for daemon in self._seen.daemons:
            if daemon.host == host and daemon.gone is None:
                if daemons.get(daemon.name) == daemon.pid:
                    daemon.last = began
                    del daemons[daemon.name]
                else:
                    daemon.exited, daemon.gone = daemon.name in processes.restarting, ended
        for task in self._seen.tasks:
            if task.host == host:
                if variables := tasks.pop(task.id, None):  # a process shows no variables while it calls exec
                    task.last, task.gone = began, None
                    task.container = variables.get("MESOS_CONTAINER_NAME", task.container)
                elif task.gone is None:
                    task.gone = ended
        self._seen.daemons.extend([Daemon(name=name, pid=pid, **new) for name, pid in daemons.items()])
        for task_id, variables in tasks.items():
            container, port = variables.get("MESOS_CONTAINER_NAME", ""), int(variables.get("PORT0", 0))
            self._seen.tasks.append(Task(id=task_id, container=container, port=port, **new))
        self._looked[host] = began
