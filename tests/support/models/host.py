"""A host as data. It answers facts without scripts, so the product decides on whatever state a test describes."""

import hashlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

import pytest

from runbook.engine.change import Change
from runbook.engine.step import FactStep
from runbook.hosts.facts import Found, HostFacts, Missing, Unknown
from runbook.hosts.facts.container_files import LayerChanges
from runbook.hosts.facts.containers import AllContainers, DockerVolumes, RunningContainers
from runbook.hosts.facts.fact import AnyFact, FactAnswer
from runbook.hosts.facts.files import (
    DirectoryEntries,
    FileDigest,
    FileEnds,
    FileText,
    FileTree,
    HasFiles,
    IsShellScript,
    PathStatus,
    RealPath,
    WrongLabel,
)
from runbook.hosts.facts.firewall import FilterRules
from runbook.hosts.facts.listeners import ListeningSocket, ListeningSockets
from runbook.hosts.facts.packages import ChangedFiles, InstalledPackage, OwningPackage, PackageFiles, PackageVersion
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.facts.processes import (
    CommandLines,
    Environments,
    OpenFiles,
    Process,
    ProcessDetails,
    Processes,
    ProcessTable,
    ProcessWords,
)
from runbook.hosts.facts.reaching import ConnectionFault
from runbook.hosts.facts.system import Clock, ClockReading, HostPlatform, Platform, ReaderId, SystemName, Uname
from runbook.hosts.facts.units import Enablement, ManagerEnvironment, SystemdVersion, Unit, UnitState
from runbook.hosts.facts.users import DeniedPaths, UserName
from runbook.hosts.facts.yum import Offer, OfferedPackage

CLOCK = ClockReading(now=1_000_000.0, uptime=1_000.0)
"""The host started at 999,000. Its files are older, unless a test dates them."""
STARTED = 999_500.0
"""When the processes of `ModelHost.run` started."""


@dataclass
class ModelHost:
    """The state of a host.

    given: answers that go before all others, by a fact or by its class. Each is a value, None for a missing fact,
    an `Unknown`, or a function that returns one of these for the fact.
    """

    name: str = "node1"
    files: dict[str, HostFile] = field(default_factory=dict)
    units: dict[str, UnitState] = field(default_factory=dict)
    processes: dict[int, ProcessDetails] = field(default_factory=dict)
    packages: dict[str, PackageVersion] = field(default_factory=dict)
    owners: dict[str, str] = field(default_factory=dict)
    """The package of each path that has one."""
    sockets: list[ListeningSocket] = field(default_factory=list)
    clock: ClockReading = CLOCK
    platform: HostPlatform = field(default_factory=HostPlatform)
    given: dict[object, Any] = field(default_factory=dict)

    # describing it

    def write(self, path: str, content: str | bytes, modified: float = 1.0, **status: Any) -> ModelHost:
        """Add a file. `status` are further fields of `HostFile`."""
        data = content.encode() if isinstance(content, str) else content
        fields = {"size": len(data), "modified": modified, "changed": modified, "content": data, **status}
        self.files[path] = HostFile(path, **fields)
        return self

    def mkdir(self, path: str, mode: int = 0o755, **status: Any) -> ModelHost:
        """Add a directory. Those above a file exist without this."""
        self.files[path] = HostFile(path, "directory", mode, **status)
        return self

    def install(self, name: str, version: str, installed: int = 1) -> ModelHost:
        """Add a package."""
        self.packages[name] = PackageVersion(name, version, installed)
        return self

    def offer(self, name: str, version: str) -> ModelHost:
        """Let the repositories offer a package."""
        self.given[OfferedPackage(name)] = Offer(version)
        return self

    def run(self, pid: int, *arguments: str, environment: Mapping[str, str] | None = None, **details: Any) -> ModelHost:
        """Add a process. `details` are further fields of `ProcessDetails`."""
        usual = {
            "name": arguments[0].rpartition("/")[2][:15],
            "program": arguments[0],
            "started": round((STARTED - self.clock.booted) * self.clock.hertz),
        }
        variables = dict(environment or {})
        self.processes[pid] = ProcessDetails(pid, arguments=arguments, variables=variables, **usual | details)
        return self

    def unit(self, name: str, pid: int = 0, **state: Any) -> ModelHost:
        """Add an enabled service, which runs if it has a `pid`. `state` are further fields of `UnitState`."""
        usual = {"load": "loaded", "enablement": "enabled", "id": f"{name}.service", "main_pid": pid}
        usual |= {"active": "active", "sub": "running"} if pid else {"active": "inactive", "sub": "dead"}
        self.units[name] = UnitState(**usual | state)
        return self

    def listen(self, port: int, pid: int | None = None, address: str = "*") -> ModelHost:
        """Add a TCP socket. Without `pid`, its process is not visible."""
        self.sockets.append(ListeningSocket("tcp", address, port, {pid: ""} if pid else {}))
        return self

    # asking it

    def facts(self) -> HostFacts:
        """Begin a reading."""
        return _Reading(self)

    def plan(self, step: FactStep, *pending: str) -> Change | None:
        """Return what a step would change."""
        return step.plan_on(self.facts(), frozenset(pending))

    def answer(self, fact: AnyFact) -> FactAnswer[Any]:
        """Return the answer to a fact. Raises NotImplementedError for one that must be `given`."""
        key = next((key for key in (fact, type(fact)) if key in self.given), None)
        value = self._value(fact) if key is None else self.given[key]
        if callable(value):
            value = value(fact)
        if value is None:
            return Missing()
        return value if isinstance(value, Unknown) else Found(value)

    def _value(self, fact: AnyFact) -> Any:
        match fact:
            case FileText(path):
                return self._file(path)
            case PathStatus(path):
                return (file := self._file(path)) and replace(file, content=None)
            case FileTree(path) | DirectoryEntries(path):
                return self._file(path) and self._below(path, fact.depth)
            case HasFiles(path):
                below = (file for name, file in self.files.items() if f"{name}/".startswith(f"{path.rstrip('/')}/"))
                return any(file.kind != "directory" for file in below)
            case LayerChanges() | DockerVolumes():
                return {}
            case FileDigest(path):
                return (file := self._file(path)) and hashlib.sha256(file.data).hexdigest()
            case FileEnds(path):
                return (file := self._file(path)) and (file.data[:8], file.data[-8:])
            case RealPath(path):
                return path
            case IsShellScript():
                return True
            case OpenFiles():
                return 3
            case Enablement(name):
                return self.units[name.removesuffix(".service")].enablement
            case ConnectionFault() | FilterRules():
                return None
            case WrongLabel() | RunningContainers() | AllContainers():
                return None
            case Unit(name):
                return self.units.get(name.removesuffix(".service"))
            case ManagerEnvironment():
                return {"PATH": "/usr/sbin:/usr/bin"}
            case SystemdVersion():
                return 219
            case Process(pid):
                return self.processes.get(pid)
            case Processes():
                return ProcessTable(dict(self.processes))
            case Environments():
                return self._words(lambda process: [f"{name}={value}" for name, value in process.environment.items()])
            case CommandLines():
                return self._words(lambda process: process.arguments)
            case InstalledPackage(name):
                return self.packages.get(name)
            case OfferedPackage():
                return Offer("", "Error: No matching Packages to list")
            case OwningPackage(path):
                return self.owners.get(path)
            case PackageFiles(name) if name in self.packages:
                return tuple(path for path, owner in self.owners.items() if owner == name)
            case PackageFiles(name) | ChangedFiles(name):
                return () if name in self.packages else None
            case Platform():
                return self.platform
            case Clock():
                return self.clock
            case ListeningSockets():
                return tuple(self.sockets)
            case Uname():
                return SystemName(self.name)
            case ReaderId():
                return 0
            case UserName(user):
                return user
            case DeniedPaths():
                return ()
        raise NotImplementedError(f"the model of {self.name} has no answer to {fact}")

    def _file(self, path: str) -> HostFile | None:
        if path in self.files:
            return replace(self.files[path], seen=self.clock.uptime)
        prefix = f"{path.rstrip('/')}/"
        return HostFile(path, "directory", 0o755) if any(other.startswith(prefix) for other in self.files) else None

    def _below(self, path: str, depth: int) -> tuple[HostFile, ...]:
        prefix = f"{path.rstrip('/')}/"
        names = [other.removeprefix(prefix).split("/") for other in self.files if other.startswith(prefix)]
        paths = {prefix + "/".join(parts[:level]) for parts in names for level in range(1, depth + 1)}
        return tuple(map(self._file, sorted(paths)))

    def _words(self, words: Callable[[ProcessDetails], Iterable[str]]) -> ProcessWords:
        return ProcessWords({pid: list(words(process)) for pid, process in self.processes.items()})


class _Reading(HostFacts):
    def __init__(self, model: ModelHost) -> None:
        super().__init__(dict.fromkeys, model.name)
        self._model = model

    def lacking(self, facts: Iterable[AnyFact]) -> list:
        return []

    def __getitem__(self, fact: AnyFact) -> FactAnswer[Any]:
        if fact in self._answers:  # a probe, which the engine has run
            return self._answers[fact]
        return self._model.answer(fact)


def on_models(patch: pytest.MonkeyPatch, model: Callable[[str], ModelHost | Unknown]) -> None:
    """Let `Hosts` and the engine read these models, by the name of the host. `Unknown` answers every fact."""

    def reading(session: Any, mode: object) -> HostFacts:
        host = model(session.name)
        if isinstance(host, Unknown):
            return HostFacts(lambda batches: dict.fromkeys(batches, host), session.name)
        return replace(host, name=session.name).facts()

    for module in ("runbook.engine.hosts", "runbook.engine.applying.run"):
        patch.setattr(f"{module}.host_facts", reading)
