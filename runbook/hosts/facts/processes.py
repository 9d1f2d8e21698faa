"""The processes of a host, also those in its containers. Sources: proc(5); namespaces(7)."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Self

from runbook._util.shell_text import Sh, sh
from runbook.hosts.facts.fact import Fact, FactAnswer, FactUnknown, Fetched, Found, Missing, SingleFact, Unknown
from runbook.hosts.facts.paths import GREP, LAST, FoundPaths, find_script

TASK_ID = "MESOS_TASK_ID"
"""The variable in which Marathon gives a task's processes and container its id ('Task Environment Variables')."""

_PROC = "/proc"
_TEXTS = ("stat", "cmdline", "environ", "cgroup", "limits")
_PLACES = ("ns/pid", "root/.")
"""The PID namespace and the root directory. With `docker run --pid host`, only the second is a container's own."""
_SHELL = re.compile(r".*/(sh|bash|dash|su|sudo|runuser)([ ;].*)?")  # after an update, the link ends with "(deleted)"


@dataclass(frozen=True)
class HostProcess:
    """A process. `name`: the first 15 characters of its program's name. `started`: in clock ticks since the boot."""

    pid: int
    parent: int = 1
    name: str = ""
    started: int = 0
    state: str = "S"


@dataclass(frozen=True)
class ProcessTable:
    """All processes, by their ids."""

    processes: Mapping[int, HostProcess]

    def lineage(self, pid: int) -> Iterator[HostProcess]:
        """Yield a process and its ancestors, the nearest first."""
        seen = set()  # the files are not read at one moment, so reused ids can form a circle
        while pid in self.processes and pid not in seen:
            seen.add(pid)
            yield self.processes[pid]
            pid = self.processes[pid].parent

    def named(self, pattern: str) -> list[int]:
        """Return the ids of the processes whose whole name matches a regular expression, in ascending order."""
        return sorted(pid for pid, process in self.processes.items() if re.fullmatch(pattern, process.name))

    def children(self, pid: int) -> list[int]:
        """Return the ids of a process's children."""
        return [child.pid for child in self.processes.values() if child.parent == pid]


def _build_proc_script(name: str) -> Sh:
    return sh(t"{GREP} /proc/[0-9]*/{name} {LAST} | base64")


def _parse_by_pid(fetched: Fetched) -> dict[int, list[str]]:
    """Return the parts of the file of each process, from the output of `_build_proc_script`."""
    paths = FoundPaths.of(fetched)
    return {int(path.split("/")[2]): paths.texts(path) for path in paths.parts if path != LAST}


class Processes(SingleFact[ProcessTable]):
    """The table of processes. One that ends while it is read may be left out."""

    program = _PROC
    script = _build_proc_script("stat")

    def read(self, fetched: Fetched) -> ProcessTable:
        return ProcessTable({pid: _parse_stat(pid, parts[0]) for pid, parts in _parse_by_pid(fetched).items()})


@dataclass(frozen=True)
class ProcessWords:
    """The arguments, or the assignments of the environment, of every process that has any, by its id."""

    words: Mapping[int, Sequence[str]] = field(repr=False)

    def matching(self, pattern: str) -> list[int]:
        """Return the ids of the processes in one of whose words a regular expression is found, in ascending order."""
        search = re.compile(pattern).search
        return sorted(pid for pid, words in self.words.items() if any(map(search, words)))

    def variables(self, pid: int) -> dict[str, str]:
        """Return the environment of a process."""
        return variables(self.words.get(pid, ()))


class CommandLines(SingleFact[ProcessWords]):
    """The arguments of all processes."""

    program = _PROC
    script = _build_proc_script("cmdline")

    def read(self, fetched: Fetched) -> ProcessWords:
        return ProcessWords(_parse_by_pid(fetched))


class Environments(CommandLines):
    """The environments with which processes started. Only root sees those of other users (`ReaderId`)."""

    script = _build_proc_script("environ")


class WorkingDirectories(SingleFact[tuple[str, ...]]):
    """The working directory of each process. Only root sees those of other users."""

    program = _PROC
    script = "readlink /proc/[0-9]*/cwd; echo end"

    def read(self, fetched: Fetched) -> tuple[str, ...]:
        """Return the directories that readlink printed. Raises ValueError if there is none, or the output was cut."""
        *paths, end = fetched.out.splitlines()
        if end != "end" or not any(path.startswith("/") for path in paths):  # the reader has one too
            raise ValueError("the output of `readlink /proc/*/cwd` was cut, or lists no directory")
        return tuple(paths)


@dataclass(frozen=True)
class OpenFiles(SingleFact[int]):
    """The number of a process's open descriptors. Missing if it has ended."""

    pid: int

    program = _PROC
    script = 'exec ls -a "/proc/$1/fd"'
    statuses = (0, 1, 2)

    def read(self, fetched: Fetched) -> int | Missing:
        """Return the number of descriptors in /proc/PID/fd; Missing if the process has ended."""
        if "No such file or directory" in fetched.err:
            return Missing()
        names = fetched.out.split()
        if fetched.status or ".." not in names:
            raise ValueError(f"ls could not list /proc/{self.pid}/fd")
        return sum(map(str.isdigit, names))


@dataclass(frozen=True)
class ProcessDetails(HostProcess):
    """A running program.

    user, uid: its effective user. program, directory: its executable and working directory, if they may be read.
    open_files: its soft limit. in_container: one that cannot be inspected counts as the host's.
    stamped: the mtime of its directory in /proc, which the kernel sets at the first access; 0 if it is unknown.
    """

    arguments: tuple[str, ...] = field(default=(), repr=False)
    variables: Mapping[str, str] | None = field(default=None, repr=False)
    user: str = "root"
    uid: int = 0
    program: str = ""
    directory: str = ""
    cgroups: str = ""
    open_files: str = ""
    in_container: bool = False
    stamped: float = field(default=0.0, compare=False)

    @property
    def command(self) -> str:
        """The arguments as one line. It may contain secrets."""
        return " ".join(self.arguments).replace("\n", " ").rstrip()

    @property
    def environment(self) -> Mapping[str, str]:
        """The variables with which it started. Raises FactUnknown if they may not be read."""
        if self.variables is None:
            raise FactUnknown(_PROC, f"/proc/{self.pid}/environ is not readable")
        return self.variables

    def inside(self, path: str) -> str:
        """Return the path by which the host reads what the process sees at an absolute path."""
        return f"/proc/{self.pid}/root{path}"

    @property
    def is_shell(self) -> bool:
        """Whether it is a shell, or a program that only changes the user."""
        return _SHELL.fullmatch(self.program) is not None

    @property
    def service(self) -> str:
        """The name of the service in whose cgroup it runs, without `.service`; empty if there is none."""
        match = re.search(r"(?m)^\d*:(?:name=systemd)?:.*/([^/\n]*)\.service$", self.cgroups)
        return match[1] if match else ""


@dataclass(frozen=True)
class Process(Fact[ProcessDetails]):
    """A process by its id. One without a command line, as a zombie or a thread of the kernel, is missing."""

    pid: int

    program = _PROC
    script = sh(t'set -- {[f"/proc/self/{name}" for name in _PLACES]} "$@"\n{find_script("-P", 0, content=True)}')

    @property
    def arguments(self) -> Sequence[str]:
        return [f"/proc/{self.pid}/{name}" for name in (".", "exe", "cwd", *_PLACES, *_TEXTS)]

    @classmethod
    def parse(cls, asked: Sequence[Self], fetched: Fetched) -> Mapping[Self, FactAnswer[ProcessDetails]]:
        paths = FoundPaths.of(fetched)
        return {fact: _parse_details(fact.pid, paths) for fact in asked}


def _parse_stat(pid: int, stat: str) -> HostProcess:
    name, _, rest = stat.partition("(")[2].rpartition(") ")  # the name may contain anything
    state, parent, *numbers = rest.split()
    return HostProcess(pid, int(parent), name, int(numbers[17]), state)


def _parse_details(pid: int, paths: FoundPaths) -> FactAnswer[ProcessDetails]:
    """Return a process's details from its files in /proc; Missing if it has ended or has no command line."""
    root = f"/proc/{pid}"
    if any(paths.is_missing(f"{root}/{name}") for name in _TEXTS):
        return Missing()
    if reason := paths.errors.get(f"{root}/cmdline"):
        return Unknown(f"{root}/cmdline: {reason}")
    process = _parse_stat(pid, paths.texts(f"{root}/stat")[0])
    arguments = tuple(paths.texts(f"{root}/cmdline"))
    if not arguments:
        return Missing()
    links = {name: file.target for name in ("exe", "cwd") if (file := paths.files.get(f"{root}/{name}"))}
    limit = re.search(r"(?m)^Max open files +(\S+)", "".join(paths.texts(f"{root}/limits")))
    place, own_place = _read_namespace_and_root(root, paths), _read_namespace_and_root("/proc/self", paths)
    details = ProcessDetails(
        **vars(process),
        arguments=arguments,
        variables=None if f"{root}/environ" in paths.errors else variables(paths.texts(f"{root}/environ")),
        user=paths.files[f"{root}/."].owner,
        uid=paths.files[f"{root}/."].uid,
        program=links.get("exe", ""),
        directory=links.get("cwd", ""),
        cgroups="".join(paths.texts(f"{root}/cgroup")),
        open_files=limit[1] if limit else "",
        in_container=place is not None and place != own_place,
        stamped=paths.files[f"{root}/."].modified,
    )
    return Found(details)


def _read_namespace_and_root(root: str, paths: FoundPaths) -> tuple[str, tuple[int, int]] | None:
    """Return the PID namespace and the root directory's device and inode for /proc/PID; None if unreadable."""
    namespace, directory = (paths.files.get(f"{root}/{name}") for name in _PLACES)
    if namespace is None or directory is None or not namespace.target:
        return None
    return namespace.target, directory.identity


def variables(assignments: Iterable[str]) -> dict[str, str]:
    """Return the variables in texts of the form `NAME=value`."""
    return dict(text.split("=", 1) for text in assignments if "=" in text)
