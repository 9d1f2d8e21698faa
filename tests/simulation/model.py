"""A cluster as data: hosts with files and processes, the two quorums, slaves, apps and their tasks.

The model imports nothing of the product. Time is virtual: `Cluster.wait` advances it, and lets everything happen that
is due. It follows ZooKeeper 3.4.6, Mesos 0.28 and Marathon 1.1, as recorded in tests/payloads:

- A daemon reads its files when it starts, answers at once, and takes part some seconds later.
- The znodes of a master outlive its process by the session time-out. A new master votes after it has copied the log.
- A new leader lists no slave until that slave has registered again.
- There is one election of masters: the invariants forbid daemons on two znodes.
- Tasks outlive their slave's process. After a reset they keep running, unknown to Mesos and Marathon.
- Marathon places tasks without regard to maintenance windows.
- A closed peer port keeps the established connections, so it shuts out only members that start later.
- An app with `forcePullImage` starts no task while the registry lacks its image.
- Each failure lengthens the delay of an app's next launch. Every 10 s, Marathon forgets the delays that are over.
- The leader learns that a task has failed only while its slave is connected. A new leader knows no earlier failure.
- Marathon reads its znodes when it starts, and kills the tasks that they do not list.
"""

import json
import math
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

ZOOKEEPER, MASTER, SLAVE = "zookeeper", "mesos-master", "mesos-slave"
ZOO_CFG, MYID, SNAPSHOTS = "/etc/zookeeper/conf/zoo.cfg", "/var/lib/zookeeper/myid", "/var/lib/zookeeper/version-2"
QUORUM, LOG = "/etc/mesos-master/quorum", "/var/lib/mesos/replicated_log"
RESOURCES = "/etc/mesos-slave/resources"
URL, IP, IP_COMMAND = "/etc/mesos/zk", "/etc/mesos-master/ip", "/etc/mesos-master/ip_discovery_command"
PACKAGE, FIRST_MESOS = "/var/lib/rpm/mesos", "0.28.0-2.0.16.centos701406"
"""The file in which the model keeps the installed version of Mesos, and the version of a host without that file."""
SESSION = 10.0
"""Seconds until ZooKeeper removes the znodes of a process that has ended."""
RESTART = 20.0
"""RestartSec of the unit of a slave."""
NEVER_STARTS = "crash"
"""The command of an app whose new tasks fail. Its deployment never ends, and the old tasks keep running."""
EXITS, HANGS = "666", "667"
"""A daemon with the first in one of its files exits at its start. With the second it is stuck."""
TASK_CPUS = 0.5
STATE, FRAMEWORK = "/marathon", "00000000-0000-0000-0000-000000000000-0000"
"""The root of Marathon's znodes, and its id in Mesos."""


def address_of(name: str) -> str:
    """Return the address of `nodeN`. Nothing is sent there: the simulation cannot open a socket."""
    return f"127.0.9.{name.removeprefix('node')}"


def znode_in(files: dict[str, str]) -> str:
    """Return the znode of the masters that the files of a host name; empty if they name none."""
    return re.sub("^zk://[^/]*", "", files.get(URL, "").strip())


@dataclass
class Process:
    """A daemon. `files`: the host's files at its start. `stuck`: it runs and answers, but never takes part."""

    pid: int
    started: float
    ready_at: float
    files: dict[str, str]
    stuck: bool = False
    servers: frozenset[str] = frozenset()
    """The addresses of the members in ZooKeeper's list; empty if it runs standalone."""

    @property
    def quorum(self) -> int:
        return int(self.files[QUORUM])

    @property
    def mesos(self) -> str:
        return self.files.get(PACKAGE, FIRST_MESOS)


@dataclass
class Registration:
    """What a slave stores when it registers."""

    id: str
    resources: str
    at: float


@dataclass
class Host:
    """A machine, and what is wrong with it.

    `silent`: how each daemon fails to answer the operator's machine (`timeout` or `cut`), while it works for the
    cluster. `firewalled`: nothing answers that machine, not even SSH. `lost`: it is switched off for good. `delay`: the
    seconds that a daemon or task needs to become ready. `spoiled`: the daemons whose next process is stuck.
    """

    name: str
    address: str
    files: dict[str, str] = field(default_factory=dict)
    modified: dict[str, float] = field(default_factory=dict)
    directories: set[str] = field(default_factory=set)
    modes: dict[str, int] = field(default_factory=dict)
    data: set[str] = field(default_factory=set)
    """The directories that contain data: of ZooKeeper, of a master, of an app."""
    processes: dict[str, Process] = field(default_factory=dict)
    enabled: set[str] = field(default_factory=set)
    registration: Registration | None = None
    refused: str = ""
    """The resources with which the slave last refused to start."""
    restarts_at: float | None = None
    """When systemd next starts a slave that exits because its machine is down (Restart=always)."""
    silent: dict[str, str] = field(default_factory=dict)
    firewalled: bool = False
    returns_at: float | None = None
    """When the outage ends during which the host is `firewalled`."""
    silent_since: float | None = None
    """When the product gave up waiting for the host in that outage."""
    lost: bool = False
    delay: float = 3.0
    spoiled: set[str] = field(default_factory=set)
    closed: set[int] = field(default_factory=set)
    """The peer ports of ZooKeeper at which its firewall rejects new connections."""
    kept: dict[str, tuple[str, float]] = field(default_factory=dict)
    """The content and the time of each file that the product keeps for a rollback."""


@dataclass
class App:
    """An app of Marathon. `wanted`: the number of instances that its owner asked for.

    `life`: about how many seconds its tasks run before they fail by themselves; 0 if they do not. After a failure, it
    launches no task for `delay` seconds, until `delayed_until`.
    """

    definition: dict[str, Any]
    version: float
    configured: float
    wanted: int
    deployment: str = ""
    life: float = 0.0
    delay: float = 0.0
    delayed_until: float = 0.0

    @property
    def instances(self) -> int:
        return self.definition["instances"]

    @property
    def path(self) -> str:
        """The directory of the host that its tasks write to; empty if they have none."""
        volumes = (self.definition.get("container") or {}).get("volumes", ())
        return next((volume["hostPath"] for volume in volumes if volume["mode"] == "RW"), "")

    @property
    def starts(self) -> bool:
        return self.definition.get("cmd") != NEVER_STARTS

    @property
    def pinned(self) -> str:
        """The only address at which it may run; empty if there is no such constraint."""
        return next((rule[2] for rule in self.definition.get("constraints", ()) if rule[1] == "CLUSTER"), "")


@dataclass
class Task:
    """A process under Mesos; `app` is empty for that of another framework.

    `killed`: it ends as soon as its slave is connected. `orphan`: it runs, but Mesos and Marathon have forgotten it.
    `fails_at`: when it fails by itself.
    """

    id: str
    app: str
    host: str
    slave: str
    version: float
    launched: float
    ready_at: float
    path: str = ""
    killed: bool = False
    orphan: bool = False
    fails_at: float = math.inf


def _newer(host: Host, time: float) -> list[str]:
    return [path for path, modified in host.modified.items() if modified > time]


class Refused(Exception):
    """A daemon exits at its start."""


class Cluster:
    """All hosts, and the state that ZooKeeper, the masters and Marathon share.

    `packs`: Marathon fills the first slave with room, instead of spreading tasks.
    """

    def __init__(self, names: tuple[str, ...], packs: bool = False) -> None:
        self.now = 1000.0
        self.hosts = {name: Host(name, address_of(name)) for name in names}
        self.at = {host.address: host for host in self.hosts.values()}
        self.packs = packs
        self.approved_moves: list[str] = []  # the questions of the gate move-app-data that were approved
        self.zookeeper_leader: str | None = None
        self.candidates: dict[int, tuple[str, float | None]] = {}
        """The znodes of the masters by pid, oldest first: the host, and when they expire."""
        self.master_leader: int | None = None
        """The pid of the master that was elected and has recovered the registry."""
        self.listed: dict[str, bool] = {}
        """The slaves that the leader lists, and whether each is connected."""
        self.windows: list[dict[str, Any]] = []
        self.down: set[str] = set()
        self.quotas: dict[str, float] = {}
        """The processors that are guaranteed to each role."""
        self.stored: dict[str, bytes] | None = None
        """Marathon's znodes while it is stopped; None while it runs."""
        self.has_image = True
        """Whether the registry has the image of the apps with `forcePullImage`."""
        self.apps: dict[str, App] = {}
        self.tasks: dict[str, Task] = {}
        self.failed: dict[str, Task] = {}
        """The tasks that the leader knows to have failed, by id, oldest first."""
        self.moment = object()
        """Replaced whenever anything but the time changes."""
        self._serving: set[str] = set()
        self._led_since = 0.0
        self._election_ends: float | None = None
        self._timers: set[float] = set()
        self._serial = 0
        for host in self.hosts.values():
            self.write(host, ZOO_CFG, "tickTime=2000\nclientPort=2181\n")

    # time

    def wait(self, seconds: float) -> None:
        """Let time pass."""
        end = self.now + seconds
        while self._timers and (due := min(self._timers)) <= end:
            self._timers.remove(due)
            self.now = max(self.now, due)
            self.settle()
        self.now = end

    @property
    def next_event(self) -> float | None:
        """The seconds until something happens by itself; None if nothing ever will."""
        return min(self._timers) - self.now if self._timers else None

    def begin_outage(self, host: Host, seconds: float) -> None:
        """Let nothing on a host answer the operator's machine for some seconds."""
        host.firewalled, host.returns_at = True, self._after(seconds)
        self.settle()

    def _after(self, seconds: float) -> float:
        self._timers.add(self.now + seconds)
        return self.now + seconds

    def _number(self) -> int:
        self._serial += 1
        return self._serial

    def _tick(self) -> float:
        """Return a time later than all before, as that of a file or a version."""
        self.now += 0.01
        return self.now

    def essence(self) -> str:
        """Return a text that is equal for two clusters at rest that differ only in times, pids and ids."""
        hosts = [
            (
                (
                    host.files,
                    sorted(host.data),
                    sorted(host.directories),
                    sorted(host.enabled),
                    host.refused,
                    host.restarts_at,
                    host.lost,
                ),
                {name: (p.files, _newer(host, p.started)) for name, p in sorted(host.processes.items())},
                host.registration and (host.registration.resources, _newer(host, host.registration.at)),
            )
            for host in self.hosts.values()
        ]
        dated = any("draining.json" in path for host in self.hosts.values() for path in host.files)  # names versions
        apps = [(app.definition, app.wanted, bool(app.deployment), dated and app.version) for app in self.apps.values()]
        tasks = [(task.app, task.host, task.path, task.killed, task.orphan) for task in self.tasks.values()]
        leaders = self.zookeeper_leader, bool(self.master_leader), [name for name, _ in self.candidates.values()]
        return repr((hosts, apps, tasks, leaders, self.windows, sorted(self.down), self.packs))

    # hosts

    def write(self, host: Host, path: str, content: str) -> None:
        host.files[path], host.modified[path] = content, self._tick()
        self.moment = object()

    def remove(self, host: Host, path: str) -> None:
        del host.files[path], host.modified[path]
        self.moment = object()

    def start(self, host: Host, daemon: str) -> None:
        """Start a daemon unless it runs. Raises Refused if its files do not allow that."""
        if daemon in host.processes:
            return
        servers = frozenset(re.findall(r"(?m)^server\.\d+=([^:]+):", host.files[ZOO_CFG]))
        needed = {ZOOKEEPER: MYID if servers else ZOO_CFG, MASTER: QUORUM, SLAVE: RESOURCES}[daemon]
        if needed not in host.files:
            raise Refused(f"{needed} is missing")
        settings = "".join(text for path, text in host.files.items() if path.startswith(f"/etc/{daemon}/"))
        if EXITS in settings:
            raise Refused("invalid value")
        if daemon == SLAVE:
            if host.registration and host.registration.resources != host.files[RESOURCES]:
                host.refused = host.files[RESOURCES]
                raise Refused("Incompatible slave info detected")
            host.refused, host.restarts_at = "", None
            if host.name in self.down:
                self._shut_down(host)
                return
        started, ready_at = self._tick(), self._after(host.delay)
        self._after(2 * host.delay)
        is_stuck = daemon in host.spoiled or HANGS in settings or (daemon == ZOOKEEPER and self.shuts_out(host.name))
        process = Process(self._number(), started, ready_at, dict(host.files), is_stuck, servers)
        host.processes[daemon] = process
        self.settle()

    def stop(self, host: Host, daemon: str) -> None:
        if daemon == SLAVE:
            host.restarts_at = None
        if (process := host.processes.pop(daemon, None)) and process.pid in self.candidates:
            self.candidates[process.pid] = (host.name, self._after(SESSION))
        self.settle()

    def reboot(self, host: Host) -> None:
        """End all processes and tasks of a host, and start its daemons again."""
        self.tasks = {key: task for key, task in self.tasks.items() if task.host != host.name}
        for daemon in list(host.processes):
            self.stop(host, daemon)
            self.start(host, daemon)

    def running(self, daemon: str) -> dict[str, Process]:
        """Return the processes of a daemon by host."""
        return {name: host.processes[daemon] for name, host in self.hosts.items() if daemon in host.processes}

    def znodes_in_use(self) -> set[str]:
        """Return the znodes on which masters and slaves run."""
        return {znode_in(process.files) for daemon in (MASTER, SLAVE) for process in self.running(daemon).values()}

    def ready(self, daemon: str) -> dict[str, Process]:
        """Return the processes of a daemon that can take part, by host."""
        running = self.running(daemon).items()
        return {name: process for name, process in running if process.ready_at <= self.now and not process.stuck}

    def settle(self) -> None:
        """Let all happen that needs no time."""
        self.moment = object()
        for host in self.hosts.values():
            if host.returns_at is not None and host.returns_at <= self.now:
                host.firewalled, host.returns_at, host.silent_since = False, None, None
        self._settle_zookeeper()
        self._settle_masters()
        self._settle_slaves()
        self._settle_tasks()

    # ZooKeeper

    def quorums(self) -> dict[str, set[str]]:
        """Return the members that could lead, each with those that would follow it and itself."""
        ready, quorums = self.ready(ZOOKEEPER), {}
        for name, process in ready.items():
            address = self.hosts[name].address
            voters = {other for other in ready if address in ready[other].servers}
            if name in voters and 2 * len(voters) > len(process.servers):
                quorums[name] = voters
        return quorums

    def shuts_out(self, name: str) -> bool:
        """Return whether a new member on a host misses the election port of another, or the leader's quorum port."""
        others = (self.hosts[other] for other in self.running(ZOOKEEPER) if other != name)
        return any(
            3888 in host.closed or (2888 in host.closed and host.name == self.zookeeper_leader) for host in others
        )

    def serving(self) -> set[str]:
        """Return the leader and its followers."""
        return self._serving

    def _settle_zookeeper(self) -> None:
        quorums = self.quorums()
        if self.zookeeper_leader not in quorums:
            self.zookeeper_leader = None
            if not quorums:
                self._election_ends = None
            elif self._election_ends is None:
                self._election_ends = self._after(1.0)
            elif self._election_ends <= self.now:
                self.zookeeper_leader, self._election_ends = max(quorums), None
        self._serving = quorums.get(self.zookeeper_leader or "", set())
        for name in self._serving:
            self.hosts[name].data.add(SNAPSHOTS)

    # masters

    def voting(self) -> dict[str, Process]:
        """Return the masters whose replica of the log counts towards the quorum."""
        running = self.running(MASTER).items()
        return {name: p for name, p in running if p.pid in self.candidates and LOG in self.hosts[name].data}

    @property
    def elected(self) -> tuple[int, str] | None:
        """The pid and the host of the master that ZooKeeper names. The process may have ended."""
        return next(((pid, name) for pid, (name, _) in self.candidates.items()), None)

    def _settle_masters(self) -> None:
        for pid, (_, expires) in list(self.candidates.items()):
            if expires is not None and expires <= self.now:
                del self.candidates[pid]
        ready = self.ready(MASTER)
        if self.zookeeper_leader:
            for name, process in ready.items():
                self.candidates.setdefault(process.pid, (name, None))
        online = {name: process for name, process in ready.items() if process.pid in self.candidates}
        voting = len(self.voting())
        is_new = not any(LOG in host.data for host in self.hosts.values())
        for name, process in online.items():
            host = self.hosts[name]
            copied = voting >= process.quorum and process.started + 2 * host.delay <= self.now + 0.001
            if copied or (is_new and len(online) >= 2 * process.quorum - 1):
                host.data.add(LOG)
        pid, name = self.elected or (None, "")
        if name not in online or online[name].pid != pid:
            self.master_leader, self.listed = None, {}
        elif self.master_leader != pid and len(self.voting()) >= online[name].quorum:
            self.master_leader, self.listed, self._led_since = pid, {}, self.now
            self.failed = {}
            for host in self.hosts.values():
                self._after(host.delay)

    # slaves

    def _settle_slaves(self) -> None:
        for host in self.hosts.values():
            if host.restarts_at is not None and host.restarts_at <= self.now:
                self.start(host, SLAVE)
        ready = self.ready(SLAVE)
        self.listed = {name: name in ready for name in self.listed}
        for name, process in ready.items() if self.master_leader else ():
            host = self.hosts[name]
            if name not in self.listed and self._led_since + host.delay <= self.now:
                if host.registration is None:
                    host.registration = Registration(f"M-S{self._number()}", process.files[RESOURCES], self._tick())
                self.listed[name] = True

    def reset(self, host: Host) -> None:
        """Stop a slave, and remove its registration."""
        host.registration = None
        self.listed.pop(host.name, None)
        self._forget(host)
        self.stop(host, SLAVE)

    def set_down(self, host: Host) -> None:
        """Begin the maintenance of a machine. Its slave ends the tasks only if it is connected."""
        self.down.add(host.name)
        self._forget(host)
        if self.listed.pop(host.name, False):
            self._shut_down(host)
        self.settle()

    def _shut_down(self, host: Host) -> None:
        self.tasks = {key: task for key, task in self.tasks.items() if task.host != host.name}
        host.processes.pop(SLAVE, None)
        host.registration, host.restarts_at = None, math.inf
        self.moment = object()

    def set_up(self, host: Host) -> None:
        """End the maintenance of a machine."""
        self.down.discard(host.name)
        if host.restarts_at is not None:
            host.restarts_at = self._after(RESTART)

    def _forget(self, host: Host) -> None:
        for task in self.tasks_on(host.name):
            task.orphan = True

    # apps

    def tasks_on(self, host: str) -> list[Task]:
        return [task for task in self.tasks.values() if task.host == host]

    def tasks_of(self, app: str) -> list[Task]:
        """Return the tasks of an app that Marathon knows, oldest first."""
        return [task for task in self.tasks.values() if task.app == app and not task.orphan]

    def lacks_image(self, name: str) -> bool:
        container = self.apps[name].definition.get("container") if name in self.apps else None
        return not self.has_image and bool((container or {}).get("docker", {}).get("forcePullImage"))

    def healthy(self, app: str) -> int:
        return sum(task.ready_at <= self.now and not task.killed for task in self.tasks_of(app))

    def deploy(self, definition: dict[str, Any]) -> App:
        """Create an app, or change the given fields. Another configuration ends all its tasks first."""
        name, version = definition["id"], self._tick()
        app = self.apps.setdefault(name, App(definition, version, version, definition.get("instances", 1)))
        if any(app.definition.get(key) != value for key, value in definition.items() if key != "instances"):
            app.configured = version
        app.definition, app.version, app.deployment = app.definition | definition, version, f"d{self._number()}"
        for position, task in enumerate(task for task in self.tasks_of(name) if not task.killed):
            task.killed = position >= app.instances or (app.starts and task.version < app.configured)
        self.settle()
        return app

    def delete(self, name: str) -> None:
        for task in self.tasks_of(name):
            task.killed = True
        del self.apps[name]
        self.settle()

    def launch(self, host: Host, name: str = "") -> None:
        """Start a task of an app, or of another framework."""
        assert host.registration is not None
        app = self.apps.get(name)
        key = f"{name[1:] or 'batch'}.{self._number():08x}-0000-0000-0000-000000000000"
        version, path = (app.version, app.path) if app else (0.0, "")
        ready_at = self._after(host.delay)
        self.tasks[key] = Task(key, name, host.name, host.registration.id, version, self.now, ready_at, path)
        host.data.update(filter(None, [path]))
        if app and app.life:
            self._schedule_failure(self.tasks[key], app.life)

    def set_life(self, name: str, seconds: float) -> None:
        """Let each task of an app fail after about so many seconds; with 0, none any more."""
        self.apps[name].life, self.apps[name].delayed_until = seconds, 0.0
        for task in self.tasks_of(name):
            task.fails_at = math.inf
            if seconds:
                self._schedule_failure(task, seconds)

    def _schedule_failure(self, task: Task, life: float) -> None:
        """Lives differ by up to a fifth, so that the tasks of an app do not stay in step."""
        factor = 0.8 + 0.04 * (7 * self._number() % 11)
        task.fails_at = self._after(max(task.ready_at - self.now, 0.0) + factor * life)

    def _delay_launches(self, app: App) -> None:
        """Follow the defaults of `backoffSeconds`, `backoffFactor` and `maxLaunchDelaySeconds`."""
        is_forgotten = self.now // 10 > app.delayed_until // 10
        app.delay = 1.0 if is_forgotten else min(1.15 * app.delay, 3600.0)
        app.delayed_until = self._after(app.delay)

    def cpus(self, host: Host) -> tuple[float, float]:
        """Return the processors that a slave offers, and those that its tasks use."""
        assert host.registration is not None
        total = float(host.registration.resources.partition(";")[0].removeprefix("cpus:"))
        return total, TASK_CPUS * sum(not task.orphan for task in self.tasks_on(host.name))

    def with_room(self) -> Iterator[Host]:
        """Yield the connected slaves that have room for a task."""
        for name, host in self.hosts.items():
            if self.listed.get(name):
                total, used = self.cpus(host)
                if used + TASK_CPUS <= total:
                    yield host

    def _settle_tasks(self) -> None:
        for task in [task for task in self.tasks.values() if task.killed and not task.orphan]:
            if self.listed.get(task.host):
                del self.tasks[task.id]
        for task in [task for task in self.tasks.values() if task.fails_at <= self.now and not task.orphan]:
            if self.listed.get(task.host):
                task.fails_at = self.now  # a slave that was away dates the failure when it recovers
                self.failed[task.id] = self.tasks.pop(task.id)
                self._delay_launches(self.apps[task.app])
        for name, app in self.apps.items() if self.stored is None else ():
            if not app.starts or self.lacks_image(name) or self.now < app.delayed_until:
                continue
            for _ in range(app.instances - len(self.tasks_of(name))):
                if hosts := [host for host in self.with_room() if app.pinned in ("", host.address)]:
                    self.launch(hosts[0] if self.packs else min(hosts, key=lambda host: self.cpus(host)[1]), name)
            if app.deployment and self.healthy(name) == len(self.tasks_of(name)) == app.instances:
                app.deployment = ""

    # Marathon's state

    def znodes(self) -> dict[str, bytes]:
        """Return the data of Marathon's znodes by path, without those of its election."""
        if self.stored is not None:
            return self.stored
        state = {"framework:id": FRAMEWORK.encode()}
        state |= {f"app:{name[1:]}": json.dumps(app.definition).encode() for name, app in self.apps.items()}
        state |= {f"task:{task.id}": task.host.encode() for name in self.apps for task in self.tasks_of(name)}
        return {STATE: b"", f"{STATE}/state": b""} | {f"{STATE}/state/{name}": data for name, data in state.items()}

    def set_znode(self, path: str, data: bytes | None) -> None:
        """Write or delete a znode. A Marathon that runs does not notice, and overwrites it."""
        znodes = self.znodes()
        if data is None:
            del znodes[path]
        else:
            znodes[path] = data
        self.moment = object()

    def unlisted(self) -> list[Task]:
        """Return the tasks that Marathon would kill if it started now."""
        znodes, tasks = self.znodes(), (task for task in self.tasks.values() if not (task.killed or task.orphan))
        return [task for task in tasks if task.app and f"{STATE}/state/task:{task.id}" not in znodes]

    def start_marathon(self) -> None:
        """Start a Marathon that is stopped. The operator does not do that while it would get another id."""
        if self.stored is not None and f"{STATE}/state/framework:id" in self.stored:
            for task in self.unlisted():
                task.killed = True
            definitions = [json.loads(data) for path, data in self.stored.items() if "/app:" in path]
            self.apps = {item["id"]: App(item, self.now, 0.0, item["instances"]) for item in definitions}
            self.stored = None
