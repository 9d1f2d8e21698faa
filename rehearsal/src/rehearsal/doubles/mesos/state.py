"""The cluster as an elected master sees it: slaves, frameworks and offers."""

import threading
import time
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from ..common.http import Json
from ..common.resources import Resources
from .http import EventStream
from .tasks import Task


@dataclass
class RegisteredSlave:
    """A registered slave. The master sends messages to it over `stream`."""

    id: str
    info: Json  # hostname, ip, port, resources, attributes
    registered_time: float
    stream: EventStream
    reregistered_time: float | None = None
    connected: bool = True
    next_ping: float = 0.0  # by the monotonic clock
    unanswered: int = 0  # pings in a row
    tasks: dict[tuple[str, str], Task] = field(default_factory=dict)  # by framework and task id

    @property
    def pid(self) -> str:
        return f"slave(1)@{self.info['ip']}:{self.info['port']}"

    @property
    def total(self) -> Resources:
        return Resources.from_api(self.info["resources"])

    @property
    def used(self) -> Resources:
        return _used_by(self.tasks.values())

    def __str__(self) -> str:
        return f"{self.id} at {self.pid} ({self.info['hostname']})"


@dataclass
class Offer:
    id: str
    framework_id: str
    slave: RegisteredSlave
    resources: Resources


@dataclass
class Framework:
    """A framework that has subscribed. Without a stream it has `failover_timeout` seconds to subscribe again."""

    id: str
    info: Json
    registered_time: float
    stream: EventStream | None = None
    stream_id: str = ""
    reregistered_time: float | None = None
    unregistered_time: float = 0.0
    removed_at: float | None = None  # when to remove it, by the monotonic clock, unless it subscribes again
    suppressed: bool = False
    next_heartbeat: float = 0.0
    filters: list[tuple[str, Resources, float]] = field(default_factory=list)  # slave id, declined resources, end
    tasks: dict[str, Task] = field(default_factory=dict)
    completed: deque[Task] = field(default_factory=deque)

    @property
    def used(self) -> Resources:
        return _used_by(self.tasks.values())

    def send(self, kind: str, **content: object) -> None:
        """Send an event if the framework is connected."""
        if self.stream:
            self.stream.send({"type": kind, **content})

    def filters_out(self, slave_id: str, free: Resources) -> bool:
        """Return whether the framework declined these resources of a slave and the filter is still in force."""
        now = time.monotonic()
        self.filters = [entry for entry in self.filters if entry[2] > now]
        return any(slave == slave_id and declined.contains(free) for slave, declined, _ in self.filters)

    def __str__(self) -> str:
        return f"{self.id} ({self.info['name']})"


@dataclass
class Cluster:
    """The whole state. Hold `lock` while reading or writing it."""

    max_completed_frameworks: int
    max_completed_tasks: int
    lock: threading.RLock = field(default_factory=threading.RLock)
    slaves: dict[str, RegisteredSlave] = field(default_factory=dict)
    removed: set[str] = field(default_factory=set)  # ids of slaves that may not register again
    recovered: dict[str, Json] = field(default_factory=dict)  # in the registry, but not registered again yet
    frameworks: dict[str, Framework] = field(default_factory=dict)
    completed: deque[Framework] = field(default_factory=deque)
    offers: dict[str, Offer] = field(default_factory=dict)
    deactivated: dict[str, bool] = field(default_factory=dict)  # ids of slaves, and whether each is also drained
    counts: Counter[str] = field(default_factory=Counter)  # metrics by name, without `master/`
    numbers: Counter[str] = field(default_factory=Counter)  # assigned ids by kind

    def next_number(self, kind: str) -> int:
        self.numbers[kind] += 1
        return self.numbers[kind] - 1

    def is_active(self, slave: RegisteredSlave) -> bool:
        """Return whether the resources of a slave are offered."""
        return slave.connected and slave.id not in self.deactivated

    def drain_state(self, slave: RegisteredSlave) -> str | None:
        """Return DRAINING or DRAINED after DRAIN_AGENT, and None otherwise."""
        if not self.deactivated.get(slave.id):
            return None
        return "DRAINING" if slave.tasks else "DRAINED"

    def offered(self, slave_id: str | None = None, framework_id: str | None = None) -> Resources:
        """Return the sum of all offered resources, or only of those on one slave or offered to one framework."""
        total = Resources.none()
        for offer in self.offers.values():
            if slave_id in (None, offer.slave.id) and framework_id in (None, offer.framework_id):
                total = total + offer.resources
        return total

    def orphans(self) -> Iterator[Task]:
        """Yield the tasks of frameworks that have not subscribed since the failover."""
        for slave in self.slaves.values():
            for task in slave.tasks.values():
                if task.framework_id not in self.frameworks:
                    yield task

    def forget(self, task: Task) -> None:
        """Remove a task from its slave, and add it to the completed tasks of its framework."""
        slave = self.slaves.get(task.slave_id)
        if slave:
            slave.tasks.pop((task.framework_id, task.id), None)
        framework = self.frameworks.get(task.framework_id)
        if framework and framework.tasks.pop(task.id, None):
            framework.completed.append(task)
            while len(framework.completed) > self.max_completed_tasks:
                framework.completed.popleft()

    def rescind(self, offer: Offer) -> None:
        """Withdraw an offer and notify its framework."""
        del self.offers[offer.id]
        if framework := self.frameworks.get(offer.framework_id):
            framework.send("RESCIND", rescind={"offer_id": {"value": offer.id}})


def _used_by(tasks: Iterable[Task]) -> Resources:
    total = Resources.none()
    for task in tasks:
        if not task.terminal:
            total = total + task.resources
    return total
