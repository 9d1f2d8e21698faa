"""How a daemon runs on a host, and how systemd would start it next, whichever tool set it up.

The next start is read from the files on the disk, because every start by the runbook reloads systemd first.

Source: systemd.unit(5) (search path, drop-ins).
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from itertools import dropwhile

from runbook.engine.hosts import Hosts
from runbook.errors import StepFailed
from runbook.hosts.facts import FactUnknown, HostFacts, Unknown
from runbook.hosts.facts.contained import ContainedProcess, contained_processes
from runbook.hosts.facts.containers import mounted_path
from runbook.hosts.facts.daemons import ProcessSearch
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileText, FileTree
from runbook.hosts.facts.options import parse_options
from runbook.hosts.facts.processes import ProcessDetails, Processes
from runbook.hosts.facts.system import Clock
from runbook.hosts.facts.units import NO_UNIT, ManagerEnvironment, SystemdVersion, Unit
from runbook.services.common.daemon import unit_file
from runbook.services.common.daemon.hiding import hidden_arguments, hidden_variables, shown
from runbook.services.common.daemon.named_files import NamedFiles
from runbook.services.common.daemon.start_script import UNKNOWN, Shell
from runbook.steps.services import started_at

MANAGER = "systemctl set-environment"
"""The place of the variables that systemd passes to every unit."""

_UNIT_DIRECTORIES = ("/etc/systemd/system", "/run/systemd/system", "/usr/lib/systemd/system")
"""The places of units, by precedence."""
_SHELL = re.compile(r"(.*/)?(ba|da)?sh")
_SHEBANG = re.compile(r"#!.*\b(ba|da)?sh\b")
_PREFIXES = ("nice", "ionice", "numactl", "taskset", "chrt", "setsid", "stdbuf")
"""Programs that run the command after their options, with the same user and environment."""
_WRAPPERS = 6
"""The number of wrappers that may call each other."""
_GENERATED = ("/proc/", "/sys/", "/run/systemd/generator")
"""Their times show no edit. Each daemon-reload writes the unit of an init script again; the script is read too."""


@dataclass(frozen=True)
class DaemonProcess:
    """A running daemon. `unit`: the service that started it; empty if none did. Secret values are hashes."""

    pid: int
    user: str
    arguments: tuple[str, ...] = field(repr=False)
    environment: Mapping[str, str] = field(repr=False)
    unit: str
    open_files: str = ""
    container: str = ""
    """Its Docker container; empty on the host. Such a daemon has no `unit`, even if one runs `docker run`."""
    mounts: Mapping[str, str] = field(default_factory=dict, repr=False)
    published: Mapping[int, int] = field(default_factory=dict, repr=False)
    """The port in its container, by the port of the host that leads to it."""

    def host_port(self, port: int) -> int:
        """Return the port of the host at which a port of the daemon is reached."""
        outer = [outer for outer, inner in self.published.items() if inner == port]
        return port if port in outer else min(outer, default=port)

    def host_path(self, path: str) -> str | None:
        """Return where a path of the daemon is on the host; None if it exists only in its container."""
        return mounted_path(self.mounts, path) if self.container else path


@dataclass(frozen=True)
class NextStart:
    """What a unit and its wrappers would start. Secret values are hashes, and any text may contain `UNKNOWN`.

    `places`: the file that sets each variable. `place`: the file with the command. `complete`: whether all names of
    options and variables are known. `kill_mode`: the KillMode of the unit; empty if it has no file.
    """

    user: str
    arguments: tuple[str, ...] = field(repr=False)
    environment: Mapping[str, str] = field(repr=False)
    places: Mapping[str, str]
    place: str
    complete: bool = True
    kill_mode: str = ""


@dataclass(frozen=True)
class Launch:
    """A daemon on one host: unknown if there is a `problem`, otherwise running if there is a `process`.

    `next_start`: None if it has no unit. `files`: the text of the unit and of the files that it names, directly or not.
    `unchanged`: whether a unit started the process, and none of these files has changed since.
    """

    name: str
    problem: str = ""
    process: DaemonProcess | None = None
    next_start: NextStart | None = None
    files: Mapping[str, str] = field(default_factory=dict, repr=False)
    unchanged: bool = False
    changed: Mapping[str, float] = field(default_factory=dict, repr=False)
    """When each file last changed, in seconds since 1970."""
    absent: frozenset[str] = field(default=frozenset(), repr=False)
    """The paths that the files name, and that do not exist."""
    unit_files: tuple[str, ...] = ()
    """The file of the unit, then its drop-ins in the order in which they take effect."""
    newer: frozenset[str] = frozenset()
    """The files that have changed since the process started."""

    def require_known(self) -> None:
        """Raise StepFailed if the daemon could not be read."""
        if self.problem:
            message = f"could not determine the settings of {self.name}: {self.problem}"
            hint = "check that the host answers over SSH, and that the SSH user may read the daemon's files and process"
            raise StepFailed(message, f"{hint}; then repeat this command")

    def lost(self, variables: str = "", *, options: bool = True) -> list[str]:
        """Describe the settings of the process that its next start would lack, with secrets masked.

        Compares the user, the variables whose names match the regular expression `variables`, and the `options`. What
        cannot be determined counts as lost, unless no file has changed. Raises StepFailed if the daemon is unknown.
        """
        self.require_known()
        process, start = self.process, self.next_start
        if process is None:
            return []
        start = start or NextStart(process.user, (), {}, {}, "")
        lost = [] if start.user in (process.user, UNKNOWN) else [f"user {process.user}"]
        pairs = [(name, value) for name, value in process.environment.items() if re.fullmatch(variables, name)]
        pairs += _parse_option_pairs(process.arguments) if options else ()
        upcoming = [*start.environment.items(), *_parse_option_pairs(start.arguments)]
        for name, value in pairs:
            candidates: list[str | None] = [other for key, other in upcoming if key == name]
            if not any(self.keeps(value, other) for other in candidates or [None]):
                lost.append(f"{name}={shown(value)}" if value else name)
        return lost

    def keeps(self, value: str, upcoming: str | None) -> bool:
        """Return whether a value of the process survives a restart. `upcoming`: its next value, if one was found."""
        if upcoming is None:
            return self.unchanged and self.next_start is not None and not self.next_start.complete
        return self.unchanged if UNKNOWN in upcoming else value.split() == upcoming.split()


@dataclass(frozen=True)
class LaunchQuery:
    """A query for how one daemon runs, and how it would be started next.

    `unit`: the expected name of its service. If that has no process, or only a wrapper, the daemon is the process whose
    name matches `names` and one of whose arguments matches `word`. `programs` matches the paths that are not read as
    wrappers. All three are regular expressions. `files`: further files that these programs source.
    """

    unit: str
    names: str = ""
    word: str = ".*"
    programs: str = ""
    files: tuple[str, ...] = ()
    without: str = ""
    """A drop-in that is left out, to learn how the daemon would start without it."""

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        """The facts with which `read` begins, and those to which they usually lead."""
        files = map(FileText, (*_list_unit_paths(self.unit), *self.files))
        return (
            Unit(self.unit),
            ManagerEnvironment(),
            Clock(),
            Processes(),
            *files,
            *_list_drop_in_directories(self.unit),
        )

    def ask(self, hosts: Hosts) -> dict[str, Launch]:
        """Read the daemon on these hosts, by host name. A host that does not answer has a `problem`."""
        launches = {}
        for host, launch in hosts.examine(self.read).items():
            launches[host] = Launch(self.unit, str(launch)) if isinstance(launch, Unknown) else launch
        return launches

    def read(self, host: HostFacts, pid: int = 0, texts: Mapping[str, str] | None = None) -> Launch:
        """Read the daemon on a host. An unknown fact becomes its `problem`; raises the errors of the connection.

        pid: its process, if that is known. texts: further files, by path, whose `file://` values are read too.
        """
        try:
            return self._read_or_raise(host, pid, texts or {})
        except FactUnknown as error:
            return Launch(self.unit, error.message)

    def recognises(self, program: str) -> bool:
        """Return whether a path is the daemon or one of `programs`, and not a launcher that could not be read."""
        return bool(re.fullmatch(self.programs, program) or re.fullmatch(self.names, program.rpartition("/")[2]))

    def _read_or_raise(self, host: HostFacts, pid: int, texts: Mapping[str, str]) -> Launch:
        """Return the daemon's process and next start, as `read` does, but raise FactUnknown."""
        host.load(self.needed_facts)
        search = ProcessSearch(host, self.unit, self.names, self.word)
        running = search.process(pid)
        if self.names and _may_be_contained(search, running, pid):
            for contained in contained_processes(host, self.names, self.word):
                if pid in (0, contained.process.pid):
                    return self._describe_container_launch(contained)
        if running is None:
            return self._read_unit_launch(host, self.unit, None, texts)
        owner = search.owner(running)
        launch = self._read_unit_launch(host, owner or self.unit, running, texts)
        started = started_at(host, running)
        newer = frozenset(path for path, moment in launch.changed.items() if moment > started)
        return replace(
            launch, process=_build_daemon_process(running, owner), unchanged=bool(owner) and not newer, newer=newer
        )

    def _read_unit_launch(
        self, host: HostFacts, unit: str, running: ProcessDetails | None, texts: Mapping[str, str]
    ) -> Launch:
        """Return a `Launch` with the unit's files and next start, but no process.

        The files that `running` and `texts` name as `file://` values are read too.
        """
        fragment, drop_ins = _find_unit_files(host, unit)
        drop_ins = [path for path in drop_ins if path != self.without]
        paths = (*fragment, *drop_ins)
        named = NamedFiles(host, self.programs)
        named.follow([*paths, *self.files])
        followed = {path: file.text for path, file in named.files.items()}
        named.read_values({**followed, **texts, **_dump_command_and_environment(running)})
        files = {path: file.text for path, file in named.files.items()}
        changed = {path: 0.0 if path.startswith(_GENERATED) else file.changed for path, file in named.files.items()}
        absent = frozenset(named.absent)

        settings = unit_file.service_settings(paths, files) if fragment else _read_transient_unit(host, unit)
        start = self._predict_next_start(host, settings, Shell(files, absent), running)
        return Launch(self.unit, next_start=start, files=files, changed=changed, absent=absent, unit_files=paths)

    def _describe_container_launch(self, contained: ContainedProcess) -> Launch:
        """Describe a daemon in a container. Its next start is that of the container, so it equals the process."""
        container = contained.container
        process = replace(
            _build_daemon_process(contained.process, unit=""),
            container=container.name,
            mounts=container.mounts,
            published=container.published_ports,
        )
        place = f"container {container.name}"
        places = dict.fromkeys(process.environment, place)
        start = NextStart(process.user, process.arguments, process.environment, places, place)
        return Launch(self.unit, process=process, next_start=start)

    def _predict_next_start(
        self, host: HostFacts, service: unit_file.Settings, shell: Shell, running: ProcessDetails | None
    ) -> NextStart | None:
        """Return what the unit would start; None without ExecStart. Loads the unit's variables into `shell`."""
        shell.export(host.need(ManagerEnvironment()), MANAGER)  # first: without systemd's answer, nothing is known
        if not service.get("ExecStart"):
            return None
        for line, place in service.get("Environment", ()):
            shell.export(unit_file.assignments(_split_unit_line(host, line)), place)
        for line, _ in service.get("EnvironmentFile", ()):
            pattern = line.removeprefix("-")
            paths = sorted(path for path in shell.files if fnmatchcase(path, pattern))
            shell.complete &= bool(paths) or pattern in shell.absent
            for path in paths:
                shell.export(unit_file.environment_file(shell.files[path]), path)
        line, place = service["ExecStart"][-1]
        words = unit_file.expanded(_split_unit_line(host, line.lstrip("-").replace("$$", "\0")), shell.environment)
        command, place = self._follow_wrappers([word.replace("\0", "$") for word in words], place, shell)
        user = _get_last_value(service, "User", "root")
        if running and user == str(running.uid):
            user = running.user
        return NextStart(
            UNKNOWN if UNKNOWN in command[0] else user,
            tuple(hidden_arguments(command)),
            hidden_variables(shell.environment),
            shell.places,
            place,
            shell.complete and not any(UNKNOWN in word.partition("=")[0] for word in command),
            _get_last_value(service, "KillMode", "control-group"),
        )

    def _follow_wrappers(self, command: list[str], place: str, shell: Shell) -> tuple[list[str], str]:
        """Return the daemon's command behind all wrappers, and its file. Their variables are set in `shell`."""
        for _ in range(_WRAPPERS):
            program, *arguments = command or [UNKNOWN]
            name = program.rpartition("/")[2]
            if re.fullmatch(self.programs, program):
                break
            if name in ("env", "nohup"):
                command = _export_leading(arguments, place, shell)
            elif name in _PREFIXES:
                command = list(dropwhile(lambda word: not (word.startswith("/") or self.recognises(word)), arguments))
            elif _SHELL.fullmatch(program) and (inner := self._follow_shell_call(arguments, place, shell)):
                command, place = inner
            elif _SHEBANG.match(shell.files.get(program, "")):
                place = program
                command = shell.command_of(shell.files[program], place, arguments)
            elif program in shell.files or _SHELL.fullmatch(program) or name in ("su", "runuser", "sudo"):
                command = [UNKNOWN]
        return command or [UNKNOWN], place

    def _follow_shell_call(self, arguments: list[str], place: str, shell: Shell) -> tuple[list[str], str] | None:
        """Return the command that `sh ARGUMENTS` runs, and its file; None if unknown. Sets variables in `shell`."""
        match arguments:
            case ["-c" | "-ec", text, *rest]:
                return shell.command_of(text, place, rest[1:]), place  # the first of the rest is $0
            case [script, *_] if re.fullmatch(self.programs, script):
                return arguments, place
            case [script, *rest] if script in shell.files:
                return shell.command_of(shell.files[script], script, rest), script
        return None


def _may_be_contained(search: ProcessSearch, running: ProcessDetails | None, pid: int) -> bool:
    """Return whether the daemon may run in a container. `pid`: its process, if the caller has named it."""
    if running is None or running.in_container:
        return True
    return not pid and search.is_wrapper(running)


def _build_daemon_process(running: ProcessDetails, unit: str) -> DaemonProcess:
    arguments = tuple(hidden_arguments(running.arguments))
    environment = hidden_variables(running.environment)
    return DaemonProcess(running.pid, running.user, arguments, environment, unit, running.open_files)


def _export_leading(arguments: Sequence[str], place: str, shell: Shell) -> list[str]:
    """Export the leading assignments in the arguments of `env` to `shell`. Return the command after them."""
    command = list(arguments)
    while command and re.match(r"\w+=", command[0]):
        variable, value = command.pop(0).split("=", 1)
        shell.export({variable: value}, place)
    return command


def _list_unit_paths(unit: str) -> list[str]:
    return [f"{directory}/{unit}.service" for directory in _UNIT_DIRECTORIES]


def _list_drop_in_directories(unit: str) -> list[FileTree]:
    return [FileTree(f"{path}.d") for path in _list_unit_paths(unit)]


def _find_unit_files(host: HostFacts, unit: str) -> tuple[list[str], list[str]]:
    """Return the file of a unit, if it has one, and its drop-ins in the order in which they take effect."""
    *local, packaged = _list_unit_paths(unit)
    loaded = (host.value(Unit(unit)) or NO_UNIT).fragment
    files = [FileText(path) for path in (*local, loaded, packaged) if path]
    beside = [FileTree(f"{loaded}.d")] if loaded.startswith("/lib/") else []  # Debian without a merged /usr
    host.load([*files, *beside])
    candidates = host.existing(files)
    drop_ins = {}
    for directory in reversed([*_list_drop_in_directories(unit), *beside]):
        for file in host.value(directory) or ():
            if fnmatchcase(file.name, "[!.]*.conf") and file.path == f"{directory.path}/{file.name}":
                drop_ins[file.name] = file.path
    return [file.path for file in candidates if file.kind != "link"][:1], [drop_ins[name] for name in sorted(drop_ins)]


def _read_transient_unit(host: HostFacts, unit: str) -> unit_file.Settings:
    """Return the settings of a unit that has no file."""
    properties = (host.value(Unit(unit)) or NO_UNIT).properties
    command = re.search(r"argv\[\]=(.*?) ;", properties.get("ExecStart", ""))
    if command is None:
        return {}
    values = {"ExecStart": command[1], "Environment": properties.get("Environment", ""), "KillMode": ""}
    return {name: [(value, "its unit")] for name, value in values.items()}


def _get_last_value(service: unit_file.Settings, name: str, default: str) -> str:
    values = service.get(name)
    return values[-1][0] if values else default


def _split_unit_line(host: HostFacts, line: str) -> list[str]:
    """Split a line of a unit as the host's systemd does. Its version is asked only if it matters."""
    old, new = unit_file.split_as_219(line), unit_file.split_words(line)
    if old != new and host.need(SystemdVersion()) <= unit_file.KEEPS_QUOTES:
        return old
    return new


def _dump_command_and_environment(process: ProcessDetails | None) -> dict[str, str]:
    """Return `{"/proc/PID": text}`, with a line for each argument and variable; empty without a process."""
    if process is None:
        return {}
    words = [*process.arguments, *(f"{name}={value}" for name, value in process.environment.items())]
    return {f"/proc/{process.pid}": "\n".join(words)}


def _parse_option_pairs(words: Sequence[str]) -> list[tuple[str, str]]:
    return [(name, value or "") for name, value in parse_options(words, several=False)]
