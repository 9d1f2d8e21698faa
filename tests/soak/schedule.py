"""The rounds of a soak. They follow from the seed alone, whatever the cluster answers."""

import itertools
import random
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Literal

HOSTS = ("node1", "node2", "node3")
MEMBERS = ("zookeeper", "mesos-master", "marathon")
"""The daemons that elect a leader."""
ROLLOUT_GATES = ("reset-slave-metadata", "restart-docker", "recreate-container", "restart-stateful-app", "kill-task")
DRAIN_GATES = ("drain-slave", "interrupt-tasks", "change-app")
RESTORE_GATES = ("change-app", "restore-tags", "restore-database")
APPS = ("hello", "centos-marathon")
"""The apps that somebody else scales."""
REPOSITORY, TAGS = "soak", ("a", "b")
"""The images that somebody else pushes."""
DATABASE = "soak"
"""The database to which the observer writes."""

Parameters = Mapping[str, int | float | str]
"""Values that replace those of the lab's parameter file, by their dotted names."""


@dataclass(frozen=True)
class Fault:
    """A daemon that is stopped, frozen (SIGSTOP), or silent: it works, but drops the packets of this machine."""

    kind: Literal["stopped", "frozen", "silent"]
    host: str
    daemon: str


@dataclass(frozen=True)
class Heal:
    """The end of all faults."""


@dataclass(frozen=True)
class Scale:
    """Somebody else sets the number of instances of an app."""

    app: str
    instances: int


@dataclass(frozen=True)
class Push:
    """Somebody else pushes a new image to a tag."""

    tag: str


@dataclass(frozen=True)
class StopWriter:
    """The observer stops writing to MySQL until the round ends, like an app that is stopped for a restore."""


@dataclass(frozen=True)
class Meanwhile:
    """Kill a command, or `scale` an app instead, `seconds` after the command wrote `lines` lines to its journal."""

    lines: int
    seconds: float
    scale: Scale | None = None


@dataclass(frozen=True)
class Command:
    """`runbook rollout`, or with an `operation`: `runbook backup`, `runbook restore` or `runbook operate`.

    `follows` is the option that gets the record of the command before. `hosts` are those of `--hosts`, or of the
    operation. `chapters` is a range of whole chapters, and `bounds` are the values of `--from` and `--to`.
    `parts` are what a backup saves; `apps`, `images` and `databases` are what a restore writes.
    """

    mode: Literal["plan", "apply", "verify"] = "apply"
    operation: str = ""
    chapters: tuple[int, int] | None = None
    bounds: tuple[str, str] | None = None
    hosts: tuple[str, ...] | None = None
    max_errors: int | None = None
    yes: bool = False
    approve: tuple[str, ...] = ()
    follows: Literal["", "--plan", "--resume", "--retry-failed"] = ""
    meanwhile: Meanwhile | None = None
    parts: tuple[str, ...] = ()
    apps: tuple[str, ...] = ()
    images: tuple[str, ...] = ()
    databases: tuple[str, ...] = ()

    def covers(self, chapter: int) -> bool:
        """Return whether the command is asked to run the whole chapter."""
        if self.operation or self.follows == "--retry-failed":
            return False
        if self.bounds:
            first, last = (float(bound) for bound in self.bounds)
            return first <= chapter <= last and not 0 < last - chapter < 1
        return self.chapters is None or self.chapters[0] <= chapter <= self.chapters[1]


Action = Fault | Heal | Scale | Push | StopWriter | Command


@dataclass(frozen=True)
class Round:
    """Actions that begin on a whole cluster, with one set of parameters."""

    title: str
    parameters: Parameters = field(default_factory=dict)
    actions: tuple[Action, ...] = ()


@dataclass(frozen=True)
class Setting:
    """A parameter whose change restarts `daemon` in `chapter`.

    `value` gives a new value for the number of a round. `text` is then found in `file` on every host.
    """

    name: str
    chapter: int
    daemon: str
    value: Callable[[int], int | float | str]
    file: str = ""
    text: str = "{}"


SETTINGS = (
    Setting("zookeeper.init_limit", 1, "zookeeper", lambda n: 10 + n, "/etc/zookeeper/conf/zoo.cfg", "initLimit={}"),
    Setting("mesos.cluster", 2, "mesos-master", "soak-{}".format, "/etc/mesos-master/cluster"),
    Setting(
        "mesos.slave.executor_registration_timeout",
        3,
        "mesos-slave",
        lambda n: f"{5 + n}mins",
        "/etc/mesos-slave/executor_registration_timeout",
    ),
    Setting("mesos.slave.cpus", 3, "mesos-slave", lambda n: 2 + n, "/etc/mesos-slave/resources", "cpus:{}"),
    Setting("marathon.libprocess_port", 4, "marathon", lambda n: 8000 + n % 80, "/etc/default/marathon"),
    Setting("mysql.mem", 6, "", lambda n: 1023 - n % 200),
    Setting("registry.port", 7, "docker", lambda n: 8200 + n % 100, "/etc/docker/daemon.json", ":{}"),
)


KINDS = (*SETTINGS, *SETTINGS[:2], "move", "drain", "drain", "look", "restore", "restore")
"""What rounds are about."""


def rounds(seed: int, only: str | None = None) -> Iterator[Round]:
    """Yield rounds without end, of all kinds or of the kind `only`. Each kind occurs once before any is repeated.

    A changed parameter stays, so later rounds meet what a refused or killed command left undone.
    """
    draw, numbers = _Draw(seed), itertools.count(1)
    parameters: dict[str, int | float | str] = {}
    while True:
        kinds: list[Setting | str] = [only] if only else list(KINDS)
        draw.shuffle(kinds)
        for kind in kinds:
            number = next(numbers)
            if isinstance(kind, Setting):
                parameters = parameters | {kind.name: kind.value(number)}
                yield Round(f"change {kind.name}", parameters, tuple(draw.change(kind)))
            elif kind == "move":
                moved = parameters | {"mysql.host": draw.choice(HOSTS[1:])}
                yield Round("change mysql.host", moved, tuple(draw.move()))
            else:
                actions = {"drain": draw.drain, "look": draw.look, "restore": draw.restore}[kind]
                yield Round(kind, parameters, tuple(actions()))


class _Draw(random.Random):
    """The random choices of rounds."""

    def change(self, setting: Setting) -> Iterator[Action]:
        """Roll out a changed parameter, and continue the rollout in one of the ways that an operator has."""
        faults = self._faults(setting.daemon)
        yield from faults
        command = self._scoped(setting.chapter)
        if self._chance(0.3):
            yield replace(command, mode="plan")
            if self._chance(0.4):
                yield self._scale()
            command = replace(command, follows="--plan")
        else:
            command = self._approved(command, ROLLOUT_GATES)
        yield (command := self._disturbed(command))
        if faults and self._chance(0.7):
            yield Heal()
        again = self._approved(replace(command, meanwhile=None), ROLLOUT_GATES)
        sequels = [
            replace(again, follows="--resume"),
            replace(again, follows=""),
            self._approved(Command(follows="--retry-failed"), ROLLOUT_GATES),
            Command("verify", chapters=command.chapters, bounds=command.bounds),
        ]
        yield self.choices(sequels, (6, 2, 1, 1) if command.meanwhile or faults else (1, 2, 1, 3))[0]

    def move(self) -> Iterator[Action]:
        """Try to deploy MySQL on a host without its data. Everything is approved except leaving the data behind."""
        approve = self.choice([(), ROLLOUT_GATES])
        command = Command(bounds=self.choice([("6", "6.2"), ("6.2", "6.2"), ("6", "6")]), approve=approve)
        yield command
        yield self.choice([replace(command, follows="--resume"), Command(bounds=("6", "6.2"), approve=approve)])

    def drain(self) -> Iterator[Action]:
        """Drain a slave and return it. A drain that was disturbed is run again, after an app has grown."""
        hosts = (self.choice(HOSTS),)
        yield from self._faults(self.choice(MEMBERS)) if self._chance(0.3) else ()
        drain = Command(operation="drain_slaves", hosts=hosts)
        if self._chance(0.3):
            yield replace(drain, mode="plan")
        yield (first := self._disturbed(self._approved(drain, DRAIN_GATES), lines=20))
        if first.meanwhile or not first.yes:
            yield Scale("hello", self.randint(6, 9))
            yield replace(drain, approve=DRAIN_GATES[: self.randint(1, 2)])
        yield Heal()
        yield Command(operation="return_slaves", hosts=hosts, approve=DRAIN_GATES)

    def look(self) -> Iterator[Action]:
        """Run commands that must change nothing, although all gates are approved."""
        yield self._scale()
        yield Command(self.choice(["plan", "verify"]), chapters=(self.randint(1, 4), self.randint(5, 8)), yes=True)
        yield Command(chapters=(1, 3), hosts=(), yes=True)
        yield from self._faults(self.choice(MEMBERS))
        yield Command("verify", "cluster_check")

    def restore(self) -> Iterator[Action]:
        """Back up, let somebody change an app and a tag, and restore them. What was disturbed is run again.

        Most rounds also restore the observer's database. In some, the writer is stopped only for the second attempt.
        """
        app, tag = self.choice(APPS), self.choice(TAGS)
        yield from (Push(tag), Scale(app, self.randint(1, 3)))
        others = [part for part in ("configuration", "mesos", "database", "znodes") if self._chance(0.7)]
        databases = (DATABASE,) if "database" in others and self._chance(0.9) else ()
        keeps_writing = bool(databases) and self._chance(0.35)
        backup = Command(operation="backup", parts=("apps", "registry", *others))
        faults = self._faults(self.choice(MEMBERS)) if self._chance(0.4) else []
        yield from faults
        yield (first := self._disturbed(backup, lines=3))  # later lines follow the manifest
        if faults:
            yield Heal()
        if faults or first.meanwhile:
            yield backup
        yield from (Push(tag), Scale(app, self.randint(4, 6)))
        image = self.choice([REPOSITORY, f"{REPOSITORY}:{tag}"])
        apps, images = self.choice([((app,), ()), ((), (image,)), ((app,), (image,)), ((app,), (image,))])
        restore = Command(operation="restore", apps=apps, images=images, databases=databases)
        if databases and not keeps_writing:
            yield StopWriter()
        if self._chance(0.35):
            yield replace(restore, mode="plan")
            if self._chance(0.4):
                yield Push(tag)
            first = replace(restore, follows="--plan")
        else:
            first = self._approved(restore, RESTORE_GATES)
        yield (first := self._disturbed(first, lines=12))
        if keeps_writing:
            yield StopWriter()
        is_done = first.yes and not first.meanwhile and not keeps_writing
        yield replace(restore, mode="verify") if is_done else replace(restore, approve=RESTORE_GATES)

    def _faults(self, daemon: str) -> list[Fault]:
        """Return faults that leave every quorum: at most one daemon is down, and another one may be silent."""
        if not self._chance(0.55):
            return []
        if daemon not in (*MEMBERS, "mesos-slave") or self._chance(0.15):
            daemon = self.choice(MEMBERS)
        first, second = self.sample(HOSTS, 2)
        down, silent = Fault(self.choice(["stopped", "frozen"]), first, daemon), Fault("silent", second, daemon)
        return self.choice([[down], [silent], [down, silent], [down, silent]])

    def _scoped(self, chapter: int) -> Command:
        command = self.choice(
            [
                Command(chapters=(chapter, chapter)),
                Command(bounds=(str(chapter), str(chapter))),
                Command(bounds=(str(max(chapter - 1, 1)), str(chapter))),
            ]
        )
        hosts = tuple(sorted(self.sample(HOSTS, self.randint(1, 2)))) if self._chance(0.25) else None
        return replace(command, hosts=hosts, max_errors=self.choice([None, None, 0, 1]))

    def _approved(self, command: Command, gates: tuple[str, ...]) -> Command:
        some = tuple(gate for gate in gates if self._chance(0.6))
        yes, approve = self.choice([(False, ()), (False, some), (False, gates), (True, ()), (True, ())])
        return replace(command, yes=yes, approve=approve)

    def _disturbed(self, command: Command, lines: int = 50) -> Command:
        if not self._chance(0.45):
            return command
        scale = self._scale() if self._chance(0.25) else None
        return replace(command, meanwhile=Meanwhile(self.randint(2, lines), round(self.uniform(0, 4), 1), scale))

    def _scale(self) -> Scale:
        return Scale(self.choice(APPS), self.randint(2, 6))

    def _chance(self, probability: float) -> bool:
        return self.random() < probability
