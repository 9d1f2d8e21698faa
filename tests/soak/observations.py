"""Everything that a soak saw, as data. Times are seconds since the epoch, on the clock that journals use."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, Self

from pydantic import TypeAdapter

from .schedule import Command, Fault, Scale

Event = dict[str, Any]
"""A line of a journal, with its `time` in seconds."""


@dataclass(kw_only=True)
class Life:
    """Something that ran on a host. It began between `absent` and `first`, and ended between `last` and `gone`."""

    host: str
    absent: float
    first: float
    last: float
    gone: float | None = None


@dataclass(kw_only=True)
class Daemon(Life):
    """A process of a service. `exited`: it ended by itself, for systemd waited to restart it."""

    name: str
    pid: int
    exited: bool = False


@dataclass(kw_only=True)
class Task(Life):
    """The processes that have one MESOS_TASK_ID."""

    id: str
    container: str = ""
    port: int = 0

    @property
    def app(self) -> str:
        return self.id.rpartition(".")[0]


@dataclass(frozen=True)
class Outage:
    """A time between two successes in which all `attempts` failed: writes to a store, or looks for a leader."""

    service: str
    begin: float
    end: float
    attempts: int


@dataclass(frozen=True)
class Reading:
    """The numbers in a store, as runs of consecutive ones: [first, last]. `source` is the host that answered."""

    store: str
    source: str
    time: float
    runs: list[tuple[int, int]]


@dataclass(frozen=True)
class File:
    """A configuration file on a host."""

    modified: str
    content: str


@dataclass(frozen=True, kw_only=True)
class Saved:
    """A backup. `digest`: that of its manifest. `damaged`: its entries that are missing or have another digest.

    `parts`: those that are whole. `unencrypted`: the entries that can be read without a key.
    `instances`, `tags` and `rows` are what it has of apps, images and the observers' tables; None without that part.
    """

    digest: str = ""
    complete: bool = False
    before_restore: str = ""
    parts: list[str] = field(default_factory=list)
    damaged: list[str] = field(default_factory=list)
    unencrypted: list[str] = field(default_factory=list)
    instances: dict[str, int] | None = None
    tags: dict[str, str] | None = None
    rows: dict[str, list[tuple[int, int]]] | None = None


@dataclass(frozen=True)
class Snapshot:
    """The configuration files by host and path, the version and size of each app, and the digests of the soak's tags.

    None stands for what a service did not answer. `backups` are read only around a backup or restore, and the `rows` of
    the observer's table only around a restore.
    """

    files: dict[str, dict[str, File]]
    apps: dict[str, str] | None = None
    instances: dict[str, int] | None = None
    tags: dict[str, str] | None = None
    backups: dict[str, Saved] = field(default_factory=dict)
    rows: list[tuple[int, int]] | None = None


@dataclass
class Injection:
    """A fault, and how long it lasted."""

    fault: Fault
    begin: float
    end: float | None = None


@dataclass(frozen=True)
class Scaling:
    """A request to scale an app that had `before` instances, which Marathon may have accepted."""

    scale: Scale
    before: int
    time: float


@dataclass(frozen=True, kw_only=True)
class Run:
    """A command that was run.

    `status` is negative if a signal ended it; `killed` if that was scheduled. `events` are the lines that it added to
    the journal of `record`, and `head` is the SHA-256 of the last one. `reviewed`: the plans that the record after
    `--plan` showed. `duty`: what a run at the end of the soak must achieve.
    """

    round: int
    command: Command
    words: list[str]
    parameters: dict[str, int | float | str]
    begin: float
    end: float
    status: int
    killed: bool = False
    traceback: bool = False
    record: str = ""
    events: list[Event] = field(default_factory=list)
    head: str = ""
    reviewed: list[str] = field(default_factory=list)
    before: Snapshot
    after: Snapshot
    duty: Literal["", "converge", "change nothing"] = ""

    def having(self, kind: str, **values: object) -> list[Event]:
        """Return the events of a kind that have these values."""
        return [event for event in self.events if event["event"] == kind and values.items() <= event.items()]


@dataclass(frozen=True)
class Audit:
    """A record at the end: the hashes of its lines, the breaks in its chain, and `runbook record verify` on it."""

    record: str
    hashes: list[str]
    breaks: list[str]
    verified: bool
    verdict: str = ""


@dataclass
class Observations:
    """What the judge gets. `writes`: by store, the time at which each number was acknowledged.

    `leaders`: time, service and host of each change of a leader. `stuck`: time and reason whenever the cluster did not
    become whole although no fault was left.
    """

    seed: int = 0
    begin: float = 0.0
    complete: bool = False
    runs: list[Run] = field(default_factory=list)
    injections: list[Injection] = field(default_factory=list)
    scalings: list[Scaling] = field(default_factory=list)
    daemons: list[Daemon] = field(default_factory=list)
    tasks: list[Task] = field(default_factory=list)
    writes: dict[str, dict[int, float]] = field(default_factory=lambda: {"zookeeper": {}, "mysql": {}})
    readings: list[Reading] = field(default_factory=list)
    outages: list[Outage] = field(default_factory=list)
    leaders: list[tuple[float, str, str]] = field(default_factory=list)
    audits: list[Audit] = field(default_factory=list)
    stuck: list[tuple[float, str]] = field(default_factory=list)

    @property
    def name(self) -> str:
        """The name of the observer's znode and table."""
        return f"soak_{int(self.begin)}"

    def save(self, path: Path) -> None:
        path.write_bytes(TypeAdapter(Observations).dump_json(self))

    @classmethod
    def load(cls, path: Path) -> Self:
        return TypeAdapter(cls).validate_json(path.read_bytes())
