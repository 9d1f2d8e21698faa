"""The places from which a daemon gets its flags and variables (its *packaging*), and how the runbook writes there.

`FlagSource` is the base of the start scripts of packages: see mesos/wrapper.py and marathon/instances/packagings.py.
`ForeignUnit` stands in for one of them on a host whose unit does not run that script.
"""

import re
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import ClassVar

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileText, FileTree, IsShellScript
from runbook.hosts.facts.options import parse_options
from runbook.hosts.facts.paths import HostFile
from runbook.services.common.daemon.costs import Cost, cost_of
from runbook.services.common.daemon.hiding import hidden, shown
from runbook.services.common.daemon.launch import DaemonProcess, Launch, LaunchQuery
from runbook.services.common.daemon.settings import Setting
from runbook.services.common.daemon.start_script import Shell
from runbook.services.common.daemon.unit_file import environment_file
from runbook.site import HostParameters, Site
from runbook.site.declared import DaemonRole
from runbook.site.roles import ROLES

ZK_FILE = "/etc/mesos/zk"

SETTING_VARIABLES = "LIBPROCESS_[A-Z_]+|GLOG_[a-z_]+|JAVA_OPTS|MESOSPHERE_[A-Z_]+"
"""Matches the variables that configure these daemons without being flags."""

_ASSIGNED = re.compile(r"(?m)^[ \t]*(?:export[ \t]+)?([A-Za-z_]\w*)=")


@dataclass(frozen=True)
class ConfiguredFlag(Setting):
    """A flag or variable in one place.

    `option`: as on a command line, or `NAME=value` for a variable that is no flag. `variable`: the one that sets it.
    """

    name: str
    option: str = field(repr=False)
    variable: str = ""

    @property
    def is_flag(self) -> bool:
        """Whether this is a flag of the program, rather than a plain environment variable."""
        return self.option.startswith("--")

    @property
    def path(self) -> str:
        """The origin without the variable: usually a file."""
        return self.origin.removeprefix(f"{self.variable} in ")

    @property
    def masked_option(self) -> str:
        name, equals, value = self.option.partition("=")
        return f"{name}{equals}{shown(value)}"

    @property
    def masked_word(self) -> str:
        """The flag or variable as its file has it, with a secret value masked."""
        return f"{self.variable}={self.masked_option.partition('=')[2]}" if self.variable else self.masked_option

    def is_among(self, names: frozenset[str]) -> bool:
        """Return whether `names` has this setting: by its name, the spelling of its option, or its variable."""
        option = self.option.partition("=")[0].removeprefix("--")
        return not names.isdisjoint({self.name, option, option.lower(), self.variable})

    def __str__(self) -> str:
        return f"{self.masked_word} ({self.path})"


@dataclass(frozen=True)
class Edit:
    """A planned write of the setting `name` to the file `path`, or to `variable` in it. A `value` of None removes it.

    `text`: the content, or the unquoted value. It is None for the URL in `ZK_FILE`, to which the variable then refers.
    """

    name: str
    value: str | None = field(repr=False)
    path: str
    variable: str = ""
    text: str | None = field(default="", repr=False)

    @property
    def origin(self) -> str:
        """The place, as in `Setting.origin`."""
        return f"{self.variable} in {self.path}" if self.variable else self.path


def is_variable(name: str) -> bool:
    """Return whether a setting is a variable of the environment. Flags have no capitals."""
    return name != name.lower()


class Packaging(ABC):
    """One way in which a daemon gets its settings."""

    @abstractmethod
    def assigned(self, host: HostFacts, launch: Launch) -> Iterator[ConfiguredFlag]:
        """Yield the settings of the next start in all their places; the last of a name wins. Raises FactUnknown."""

    @abstractmethod
    def placed(self, name: str, value: str | None, current: ConfiguredFlag | None, launch: Launch) -> Edit | None:
        """Return the edit of the runbook's own files that sets a value, or overrides `current`; None if none can."""


@dataclass(frozen=True, kw_only=True)
class FlagSource(Packaging):
    """The start script of a packaged daemon, and the program that it runs.

    `unit`: the systemd unit. `directory`: each file in it becomes a flag (empty: none). `defaults`: the files of
    variables, in the order in which they are read. `own`: the flags and variables that have parameters of their own.
    `implied`: the program's defaults for `own`.
    `znodes`: the flags that name a znode, each with the parameter that has its path.
    `registered`: the flags that a slave registers with. `judged`: others whose change a guard of its own judges.
    """

    role: DaemonRole
    unit: str
    directory: str
    defaults: tuple[str, ...]
    own: frozenset[str]
    implied: Mapping[str, str]
    znodes: Mapping[str, str]
    judged: frozenset[str]
    registered: frozenset[str] = frozenset()
    detected: frozenset[str] = frozenset({"ip", "hostname", "LIBPROCESS_IP", "mesos_user"})
    """Settings for which a daemon finds a value by itself. The checks of the chapters show whether it works."""
    shipped: Mapping[str, str] = field(default_factory=dict)
    """The values with which the package ships variables, by origin."""
    is_named_early: bool = False
    """Whether its chapter writes `hostname` in a section before the first start."""
    environment_files: tuple[str, ...] = ()
    """Those of the `defaults` that only systemd reads."""

    prefix: ClassVar[str]
    """The prefix of the variables that stand for flags."""
    script: ClassVar[str]
    programs: ClassVar[str]
    """Regular expressions for the end of the script's path, and for other paths that are not read as wrappers."""
    exclusive: ClassVar[Sequence[tuple[str, str]]]
    """The pairs of flags with which the program does not start."""
    needs: ClassVar[Sequence[tuple[str, str]]] = ()
    """Flags, each with one without which the program does not start."""
    no_flags: ClassVar[str]
    """The prefix of the variables that stand for no flag although they have `prefix`."""

    # the program

    @abstractmethod
    def switch(self, option: str) -> tuple[str, str]:
        """Return the name and the value (`true` or `false`) of a switch, from its spelling as an option."""

    @abstractmethod
    def switches(self, host: HostFacts, launch: Launch) -> Mapping[str, bool] | None:
        """Return whether each flag of the program is a switch; None if it is not installed. Raises FactUnknown."""

    @abstractmethod
    def as_variable(self, name: str, value: str | None, path: str, like: str = "") -> Edit:
        """Return the edit that sets a flag or variable in a file of variables. `like`: the variable that has it now."""

    def objection(self, host: HostFacts, launch: Launch, name: str, value: str) -> str:
        """Return why the program cannot load the value of a flag; empty if it can, or cannot be asked."""
        return ""

    def spellings(self, name: str) -> Sequence[str]:
        """Return the names that the program has for a flag, beginning with this one."""
        return [name]

    def same(self, name: str, value: str, other: str) -> bool:
        """Return whether the program treats two values of a setting as equal."""
        return value.split() == other.split()

    def list_peers(self, site: Site, host: HostParameters) -> tuple[HostParameters, ...]:
        """Return the other hosts that must resolve the name which the daemon announces."""
        return ()

    def holds_state(self, name: str) -> bool:
        """Return whether the daemon needs a flag to find its state or its cluster. A registration can be reset."""
        return cost_of(self.role, name) is Cost.IDENTITY and name not in self.registered

    def excluding(self, name: str) -> Sequence[str]:
        """Return the flags that cannot be combined with the flag `name`, including its other spellings."""
        others = [other for pair in self.exclusive if name in pair for other in pair if other != name]
        return [*others, *self.spellings(name)[1:]]

    def direct_prefix(self, program: str) -> str | None:
        """Return the prefix of the variables that `program` reads as flags without the start script, if it does."""
        return self.prefix

    def flag(self, option: str, value: str | None, origin: str, variable: str = "") -> ConfiguredFlag:
        """Build a `ConfiguredFlag` from an option without its dashes, hashing a secret. A switch has no `value`."""
        if value is None:
            name, position = self.switch(option)
            return ConfiguredFlag(position, origin, name, f"--{option}", variable)
        value = " ".join(hidden(option, value).split())
        return ConfiguredFlag(value, origin, option, f"--{option}={value}", variable)

    def variable(self, name: str, value: str, path: str) -> ConfiguredFlag:
        """Build the `ConfiguredFlag` of a variable in `path`, or of the flag that it stands for."""
        if option := self.read_as_flag(name):
            return self.flag(option, value, f"{name} in {path}", name)
        value = " ".join(hidden(name, value).split())
        key = name if is_variable(name) else f"${name}"  # a script's own `port=` is not the flag
        return ConfiguredFlag(value, f"{name} in {path}", key, f"{name}={value}", name)

    def read_as_flag(self, variable: str) -> str | None:
        """Return the option that a variable with the prefix stands for, or None."""
        is_flag = variable.startswith(self.prefix) and not variable.startswith(self.no_flags)
        return variable.removeprefix(self.prefix).lower() if is_flag else None

    def of_words(self, words: Iterable[str], origin: str) -> list[ConfiguredFlag]:
        return [self.flag(name[2:], value, origin) for name, value in parse_options(words, prefixes=("--",))]

    def of_process(self, process: DaemonProcess) -> list[ConfiguredFlag]:
        """Return the settings of a process; the last of a name wins."""
        variables = (self.variable(name, value, "its environment") for name, value in process.environment.items())
        return [*variables, *self.of_words(process.arguments, "its command line")]

    def inherited(self, launch: Launch) -> list[ConfiguredFlag]:
        """Return the variables that the next start gets from its unit and wrappers."""
        if (start := launch.next_start) is None:
            return []
        return [self.variable(name, value, start.places[name]) for name, value in start.environment.items()]

    # the script

    @abstractmethod
    def home(self, name: str, value: str | None) -> Edit:
        """Return the edit that writes a setting to its default place in the package's files (its *home*)."""

    def flag_of(self, variable: str, value: str = "1") -> str | None:
        """Return the option that the start script puts on the command line for a variable, or None."""
        return None

    def fallback(self, name: str, mesos_url: str) -> str | None:
        """Return the value that the start script derives from the content of `ZK_FILE` for a flag that is not set."""
        return None

    def files_on(self, host: HostFacts) -> list[HostFile]:
        """Return the files that the start script may turn into flags. Raises FactUnknown."""
        entries = host.value(FileTree(self.directory)) if self.directory else None
        return [file for file in entries or () if file.kind == "file" and not file.name.startswith(".")]

    def of_files(self, host: HostFacts) -> Iterator[ConfiguredFlag]:
        """Yield the flag of each file: `NAME` has a value, and `?NAME` is a switch. Raises FactUnknown."""
        for file in self.files_on(host):
            value = None if file.name.startswith("?") else file.text.rstrip("\n")
            yield self.flag(file.name.removeprefix("?"), value, f"{self.directory}/{file.name}")

    def of_variables(self, launch: Launch) -> Iterator[ConfiguredFlag]:
        """Yield the variables of the unit, then those of `defaults` and of the files that these source.

        No file is run, so a value that only a program can give is `UNKNOWN`.
        """
        yield from self.inherited(launch)
        shell = Shell(launch.files, launch.absent)
        for path in filter(launch.files.__contains__, self.defaults):
            if path in self.environment_files:
                shell.export(environment_file(launch.files[path]), path)
            else:
                shell.source(path)
            for name in sorted(shell.variables.keys() & _ASSIGNED.findall(launch.files[path])):
                yield self.variable(name, shell.variables[name], path)
        yield from (self.variable(name, value, shell.places[name]) for name, value in shell.variables.items())

    def placed(self, name: str, value: str | None, current: ConfiguredFlag | None, launch: Launch) -> Edit | None:
        """Return the edit of the setting's `home` or the last file of variables; None if `current` would still win."""
        home = self.home(name, value)
        if current is None or current.origin.rstrip("/") == home.origin:
            return home
        if not current.variable:
            return None
        if current.is_flag and not self.flag_of(current.variable):
            return home  # the command line overrides the environment
        if current.variable != home.variable and name in self.own:
            return None
        edit = self.as_variable(name, value, self.defaults[-1], current.variable)
        return home if home.origin == edit.origin else edit

    def is_shared(self, path: str) -> bool:
        """Return whether another daemon may read this file of variables too."""
        return False

    def reads(self, path: str) -> bool:
        """Return whether the script reads flags or variables from a path: a file, or the directory of flags."""
        return path in (self.directory, *self.defaults) or path.startswith(f"{self.directory or '?'}/")

    @property
    def drop_in(self) -> str:
        """The runbook's drop-in, for a unit that does not run the script."""
        return f"/etc/systemd/system/{self.unit}.service.d/runbook-flags.conf"

    @property
    def query(self) -> LaunchQuery:
        """The query that reads how the daemon is launched."""
        patterns = ROLES[self.role].process_patterns
        return LaunchQuery(self.unit, *patterns, f".*({self.script})|{self.programs}", self.defaults)

    @property
    def scripts(self) -> list[str]:
        """The files of variables that a shell reads."""
        return [path for path in self.defaults if path not in self.environment_files]

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        """The facts with which `Flags.read` begins."""
        directory = [FileTree(self.directory)] if self.directory else []
        return (*self.query.needed_facts, *directory, FileText(ZK_FILE), *map(IsShellScript, self.scripts))

    def on(self, launch: Launch) -> Packaging:
        """Return the packaging that the next start really uses. A daemon that is not installed will use the script."""
        start = launch.next_start
        return self if start is None or re.search(f"({self.script})$", start.arguments[0]) else ForeignUnit(self)


@dataclass(frozen=True)
class ForeignUnit(Packaging):
    """A unit that runs the program of `source` itself, or through wrappers of another tool.

    The runbook adds variables in a drop-in of its own. Sources: systemd.exec(5) (an EnvironmentFile overrides
    `Environment=`); systemd.unit(5) (drop-ins take effect in the order of their names).
    """

    source: FlagSource

    def assigned(self, host: HostFacts, launch: Launch) -> Iterator[ConfiguredFlag]:
        assert launch.next_start is not None
        yield from self.source.inherited(launch)
        yield from self.source.of_words(launch.next_start.arguments, launch.next_start.place)

    def placed(self, name: str, value: str | None, current: ConfiguredFlag | None, launch: Launch) -> Edit | None:
        """Return the edit of the runbook's drop-in; None if the daemon would not get the value from there."""
        source, start = self.source, launch.next_start
        if not (start and start.complete and source.query.recognises(start.arguments[0])):
            return None
        prefix = "" if is_variable(name) else source.direct_prefix(start.arguments[0])
        if prefix is None or name == "ULIMIT":  # only the package's script reads that one
            return None
        edit = source.as_variable(name, value, source.drop_in, prefix)
        units = self._list_overridden_unit_files(launch)
        if current and not (current.variable and current.path in units):
            return None
        later_texts = (text for path, text in launch.files.items() if path not in (*units, *source.defaults))
        resets = re.compile(rf"(?m)^[^#\n]*((?<![{{$\w]){edit.variable}\b|^Environment=\s*$)")
        return None if any(map(resets.search, later_texts)) else edit

    def _list_overridden_unit_files(self, launch: Launch) -> list[str]:
        """Return the files of the unit that the runbook's drop-in overrides, and that drop-in itself."""
        own = self.source.drop_in.rpartition("/")[2]
        return [path for path in launch.unit_files if not path.endswith(".conf") or path.rpartition("/")[2] <= own]
