"""The places from which the start script of a packaged daemon takes its flags and variables.

Sources: Mesosphere's mesos-deb-packaging, mesos-init-wrapper; Marathon's bin/marathon-framework.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from runbook.facts import HostFacts
from runbook.facts.fact import AnyFact
from runbook.facts.files import FileText, FileTree, HostFile, IsShellScript
from runbook.services.common.daemon.hiding import hidden, shown
from runbook.services.common.daemon.launch import LaunchQuery
from runbook.services.common.daemon.start_script import Shell
from runbook.services.common.daemon.unit_file import environment_file

ZK_FILE = "/etc/mesos/zk"

_ASSIGNED = re.compile(r"(?m)^[ \t]*(?:export[ \t]+)?([A-Za-z_]\w*)=")


@dataclass(frozen=True)
class FlagSource:
    """Where the start script of a daemon reads its flags.

    `unit`: the systemd unit, and the name of the program. `directory`: each file in it becomes a flag (empty: none).
    `lists`: directories in it whose files form one flag, `name:content;name:content`. `defaults`: files of variables in
    the order in which the script reads them. `variables`: maps a flag to the variable from which the script sets it.
    `prefix`: the prefix of variables that the program reads as flags. `script`: a regular expression that is found
    in the path of the start script.

    `own`: the flags that the runbook writes. `own_variables`: its variables, as `file:NAME`. `shipped`: variables of
    the package with their values.
    """

    unit: str
    directory: str
    defaults: tuple[str, ...]
    script: str
    prefix: str
    own: frozenset[str]
    own_variables: frozenset[str]
    lists: tuple[str, ...] = ()
    variables: Mapping[str, str] = field(default_factory=dict)
    shipped: Mapping[str, str] = field(default_factory=dict)
    separate: bool = False
    """Whether the script turns every variable with the prefix into a flag, with the value as a separate argument."""
    ignored: str = ""
    """Variables with this prefix have no effect."""
    variables_only: bool = False
    """Whether the program reads its flags from variables itself, so that its command line has none."""
    names: str = ""
    word: str = ".*"
    programs: str = "-"
    """With `names` and `word`: how to recognise the daemon (`LaunchQuery`)."""
    options: str = ""
    """A file whose words the start script adds to the command line."""
    implied: Mapping[str, str] = field(default_factory=dict)
    """The program's defaults for flags that the runbook writes."""
    same: Callable[[str, str, str], bool] = field(default=lambda _, value, other: value == other, repr=False)
    """Returns whether the program treats two values of the named flag as equal."""
    znodes: Mapping[str, str] = field(default_factory=dict)
    """The flags that name a znode, each with the parameter that has its path."""
    exclusive: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """For a flag that the runbook writes, the flags beside which the program does not start."""
    passed_as: str = ""
    """The prefix of the variables in which the start script may pass flags on, instead of the command line."""
    environment_files: tuple[str, ...] = ()
    """Those of the `defaults` that only systemd reads, as an EnvironmentFile."""

    @property
    def query(self) -> LaunchQuery:
        """The question of how the daemon is launched."""
        files = (*self.defaults, *filter(None, [self.options]))
        return LaunchQuery(self.unit, self.names, self.word, f".*({self.script})|{self.programs}", files)

    def read_as_flag(self, variable: str) -> str | None:
        """Return the flag that a variable with the prefix stands for, or None."""
        is_flag = variable.startswith(self.prefix) and not self.ignores(variable)
        return variable.removeprefix(self.prefix).lower() if is_flag else None

    def reads(self, path: str) -> bool:
        """Return whether the daemon reads flags or variables from a path: a file, or the directory of flags."""
        return path in (self.directory, *self.defaults) or path.startswith(f"{self.directory or '?'}/")

    def ignores(self, variable: str) -> bool:
        """Return whether a variable has no effect."""
        return bool(self.ignored) and variable.startswith(self.ignored)

    def flag_of(self, variable: str) -> str | None:
        """Return the flag that the start script sets from a variable, or None."""
        if self.separate:
            return self.read_as_flag(variable)
        return next((flag for flag, name in self.variables.items() if name == variable), None)

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        """The facts with which `Flags.read` begins."""
        directory = [FileTree(self.directory)] if self.directory else []
        return (*self.query.needed_facts, *directory, FileText(ZK_FILE), *map(IsShellScript, self.scripts))

    @property
    def scripts(self) -> list[str]:
        """The files of variables that a shell reads."""
        return [path for path in self.defaults if path not in self.environment_files]

    def files_on(self, host: HostFacts) -> list[HostFile]:
        """Return the files that the start script turns into flags. Raises FactUnknown.

        mesos-init-wrapper tests each entry with `-f`, which follows links. Marathon's script runs `find -type f`.
        """
        entries = host.value(FileTree(self.directory)) if self.directory else None
        files = [file for file in entries or () if file.kind == "file" and not file.name.startswith(".")]
        if not self.separate:
            return [file for file in files if file.path == f"{self.directory}/{file.name}"]
        links = tuple(f"{entry.path}/" for entry in entries or () if entry.is_link)
        return [file for file in files if not f"{file.path}/".startswith(links)]

    def variables_in(self, files: Mapping[str, str], absent: frozenset[str]) -> tuple[ConfiguredFlag, ...]:
        """Return the variables that each of the `defaults` assigns, with their values after it was read.

        No file is run, so a value that only a program can give is `UNKNOWN`.
        """
        shell, variables = Shell(files, absent), []
        for path in filter(files.__contains__, self.defaults):
            if path in self.environment_files:
                assigned = environment_file(files[path])
                shell.export(assigned, path)
            else:
                shell.source(path)
                assigned = {name: shell.variables.get(name, "") for name in _ASSIGNED.findall(files[path])}
            for name, value in sorted(assigned.items()):
                variables.append(ConfiguredFlag(name, f"{name}={hidden(name, value)}", path))
        return tuple(variables)


@dataclass(frozen=True)
class ConfiguredFlag:
    """A configured flag or variable.

    `word`: `--name=value` as on the command line, or `NAME=value`. `source`: where it is set, usually a file.
    `variable`: the variable from which the start script sets the flag, if any.
    """

    name: str
    word: str
    source: str
    variable: str = ""

    @property
    def value(self) -> str:
        """The value; empty for a flag without one."""
        return normalized(self.word.partition("=")[2])

    @property
    def masked_word(self) -> str:
        """The word with a secret value masked."""
        return masked_word(self.word)

    def __str__(self) -> str:
        return f"{self.masked_word} ({self.source})"


def masked_word(word: str) -> str:
    """Return `--flag=value` or `NAME=value` with a secret value masked."""
    name, equals, value = word.partition("=")
    return f"{name}{equals}{shown(value)}"


def normalized(text: str) -> str:
    """Return a text with single blanks between its words."""
    return " ".join(text.split())
