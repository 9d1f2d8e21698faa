"""A daemon's flags and variables: as configured for its start script, and as seen in its running process.

The packages of Mesos and Marathon start their daemons with a script that builds the command line from the files of a
directory and from the variables in /etc/default. So any file there changes the daemon at its next start, and a process
may run with flags that no file contains any more.

Other tools start them with units and wrappers of their own (launch.py). `Flags.effective` and `Flags.upcoming` are the
flags from all these places, in the program's order of precedence.

`ForeignFlags` reports flags and variables that no parameter names; `ConfiguredDaemon` (steps.py) restarts a process
whose flags differ from those in its files; `FlagDirectory` (flag_directory.py) refuses flags that keep a daemon from
starting.

Sources: Mesosphere's mesos-deb-packaging, mesos-init-wrapper; Marathon's bin/marathon-framework; proc(5).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial

from runbook.errors import StepFailed
from runbook.facts import FactUnknown, HostFacts, Unknown
from runbook.facts.fact import AnyFact
from runbook.facts.files import FileTree, IsShellScript, text_of
from runbook.facts.units import NO_UNIT, Unit
from runbook.remote.engine.step import Change, host_of
from runbook.remote.hosts import Hosts
from runbook.services.common.daemon.flag_source import ZK_FILE as ZK_FILE
from runbook.services.common.daemon.flag_source import ConfiguredFlag as ConfiguredFlag
from runbook.services.common.daemon.flag_source import FlagSource as FlagSource
from runbook.services.common.daemon.flag_source import masked_word as masked_word
from runbook.services.common.daemon.flag_source import normalized
from runbook.services.common.daemon.hiding import hidden, shown
from runbook.services.common.daemon.launch import Launch
from runbook.services.common.daemon.start_script import UNKNOWN, Shell
from runbook.services.common.daemon.unit_file import split_words
from runbook.site import HostParameters
from runbook.steps.units import ReportOnlyStep

ACTIVATE = "activate-foreign-flags"
"""The gate before a restart that activates a flag or drop-in which no parameter names."""

DROP = "drop-settings"
"""The gate before a restart after which a daemon lacks a setting that its process has."""

_VITAL = ("work_dir", "quorum", "zk", "master")
"""The flags without which a daemon does not find its state or its cluster."""

_SETTINGS = "LIBPROCESS_[A-Z_]+|GLOG_[a-z_]+|JAVA_OPTS|MESOSPHERE_[A-Z_]+"
"""Variables that configure these daemons without being flags."""

_SHELL_VARIABLES = frozenset(
    {"PATH", "HOME", "PWD", "OLDPWD", "SHLVL", "USER", "LOGNAME", "SHELL", "TERM", "LD_LIBRARY_PATH", "_"}
)
"""Variables that a file may extend (`PATH=$PATH:…`). They are not compared: their earlier value is unknown."""


@dataclass(frozen=True)
class Flags:
    """The flags and variables of one daemon on one host, both in its files and in its running process.

    `running` and `environment` are the flags and variables of the process. Both are None if there is no process, or if
    the unit does not use the start script, so that the files have no effect. `effective` covers that case too.
    """

    source: FlagSource
    configured: Mapping[str, ConfiguredFlag]
    variables: tuple[ConfiguredFlag, ...]
    """All assignments in the files of variables; the last assignment to a name takes effect."""
    running: Mapping[str, str] | None
    environment: Mapping[str, str] | None = field(repr=False)
    manager: tuple[str, ...]
    """Variables that `systemctl set-environment` passes to every unit."""
    unit_environment: str = field(repr=False)
    open_files: str
    sourced: bool
    """Whether the next start reads the files of variables, and a shell can parse them."""
    launch: Launch = field(default_factory=lambda: Launch("the daemon", "it was not read"))
    unterminated: tuple[str, ...] = ()
    """The files of flags that lack a final newline."""
    lacks_directory: bool = False
    """Whether the daemon is installed, and the directory of flags was removed."""
    mesos_url: str = field(default="", repr=False)
    """The content of `ZK_FILE`."""
    host: HostParameters | None = field(default=None, repr=False, compare=False)
    """The host of the daemon, if the reader knows it."""

    @classmethod
    def ask(cls, source: FlagSource, hosts: Hosts) -> dict[str, Flags]:
        """Read the daemon on these hosts, by host name. For a host that does not answer, `launch` has a problem."""
        daemons = {}
        for host, flags in hosts.examine(partial(cls.read, source)).items():
            daemons[host] = cls.unread(source, str(flags)) if isinstance(flags, Unknown) else flags
        return daemons

    @classmethod
    def unread(cls, source: FlagSource, problem: str) -> Flags:
        """Return the flags of a daemon that could not be read because of `problem`."""
        return cls(source, {}, (), None, None, (), "", "", False, Launch(source.unit, problem))

    @classmethod
    def read(cls, source: FlagSource, host: HostFacts, pending: frozenset[str] = frozenset()) -> Flags:
        """Read the daemon on a host. An unknown fact is the problem of `launch`; raises errors of the connection.

        pending: the files that will have changed before the next start.
        """
        try:
            return cls._read(source, host, pending)
        except FactUnknown as error:
            return cls.unread(source, error.message)

    @classmethod
    def _read(cls, source: FlagSource, host: HostFacts, pending: frozenset[str]) -> Flags:
        host.load(source.needed_facts)
        files = source.files_on(host)
        launch = source.query.read(host, texts={file.path: file.text for file in files})
        if launch.problem:
            return cls.unread(source, launch.problem)
        launch = replace(launch, newer=launch.newer | pending)
        process = launch.process if _uses_script(source, launch) else None
        words = process.arguments if process and not source.variables_only else ()
        if process and not (process.environment if source.variables_only else any(map(_is_flag, words))):
            process = None  # it is still the start script
        running = _running(words, separate=source.separate) if process else None
        variables = source.variables_in(launch.files, launch.absent)
        if running is not None:
            variables = tuple(_with_running_values(source, launch, variables, running))
        are_scripts = all(host.need(IsShellScript(path)) for path in source.scripts if path in launch.files)
        owner = launch.process.unit if launch.process else ""
        unit = host.value(Unit(owner or source.unit)) or NO_UNIT
        has_directory = not source.directory or host.value(FileTree(source.directory)) is not None
        return cls(
            source,
            _configured(source, host, (*_inherited(source, launch), *variables)),
            variables,
            running,
            process.environment if process else None,
            tuple(name for name in launch.manager if re.fullmatch(f"({source.prefix}|LD_).+|{_SETTINGS}", name)),
            unit.properties.get("Environment", ""),
            launch.process.open_files if launch.process else "",
            _uses_script(source, launch) and are_scripts,
            launch,
            tuple(file.path for file in files if "\n" not in file.text),
            not has_directory and launch.next_start is not None,
            (text_of(host, ZK_FILE) or "").partition("\n")[0],
        )

    @property
    def uses_script(self) -> bool:
        """Whether the next start reads the package's files. So will that of a daemon that is not installed yet."""
        return _uses_script(self.source, self.launch)

    @property
    def elsewhere(self) -> str:
        """A description of the process if the expected unit does not control it; otherwise empty."""
        process, unit = self.launch.process, self.source.unit
        if process is None or process.unit == unit:
            return ""
        if process.container:
            return f"{unit} runs in the container {process.container}"
        place = f"under {process.unit}.service instead of" if process.unit else "outside"
        return f"{unit} runs as process {process.pid} {place} {unit}.service"

    def require_known(self) -> None:
        """Raise StepFailed if the daemon or its files of variables could not be read."""
        self.launch.require_known()
        if self.uses_script and self.variables and not self.sourced:
            files = " or ".join(self.source.defaults)
            message = f"could not determine the settings of {self.source.unit}: a shell cannot read {files}"
            raise StepFailed(message, "correct the file; `sh -n FILE` shows errors of syntax")

    def require_own_unit(self) -> None:
        """Raise StepFailed unless a start or stop of the expected unit is known to be one of this daemon."""
        self.launch.require_known()
        if self.elsewhere:
            hint = f"make the change by hand, or move the daemon with its settings to {self.source.unit}.service"
            raise StepFailed(f"{self.elsewhere}: the runbook neither stops it nor starts a second one", hint)

    def names(self, path: str) -> bool:
        """Return whether the unit, a wrapper, a file of variables or a `file://` value may name a path."""
        files = self.launch.files
        unread = () if self.uses_script else self.source.defaults
        texts = [text for file, text in files.items() if file not in unread]
        texts += [flag.word for flag in self.configured.values() if self.uses_script]
        return not files or any(re.search(rf"(?m)^[^#\n]*{re.escape(path)}", text) for text in texts)

    def value(self, name: str) -> str | None:
        """Return the effective value of a flag; None if nothing sets it. Raises StepFailed if that is unknown."""
        flag, start = self.effective.get(name), self.launch.next_start
        is_read = start is None or (start.complete and self.source.query.recognises(start.arguments[0]))
        is_open = UNKNOWN in flag.value if flag else not (self._of_process or is_read)
        if is_open and start:
            message = f"could not determine --{name} of {self.source.unit} without running {start.place}"
            raise StepFailed(message, "write the value there as plain text, or start the daemon by hand")
        return flag.value if flag else None

    def running_value(self, name: str) -> str | None:
        """Return the value of a flag in the process; None if none runs, or it does not show that flag."""
        flag = self._of_process.get(name)
        return flag.value if flag else None

    @cached_property
    def effective(self) -> Mapping[str, ConfiguredFlag]:
        """The flags of the process by name, or those of the next start if none runs. Raises StepFailed if unknown."""
        if not self._of_process:
            self.require_known()
            return self.upcoming
        alike = {name: flag for name, flag in self.upcoming.items() if self._is_running(flag)}
        return {**self._of_process, **alike}

    def _is_running(self, flag: ConfiguredFlag) -> bool:
        running = self._of_process.get(flag.name)
        return running is not None and normalized(running.word).rstrip("=") == normalized(flag.word).rstrip("=")

    @cached_property
    def _of_process(self) -> Mapping[str, ConfiguredFlag]:
        process = self.launch.process
        if process is None:
            return {}
        environment = dict(process.environment)
        if passed_as := self.source.passed_as:
            for name in [name for name in environment if name.startswith(passed_as)]:
                environment[self.source.prefix + name.removeprefix(passed_as)] = environment.pop(name)
        variables = (_variable(name, value, "its environment") for name, value in environment.items())
        return self._resolved(self._of_variables(variables) | self._of_words(process.arguments, "its command line"))

    @cached_property
    def upcoming_variables(self) -> Mapping[str, ConfiguredFlag]:
        """The variables of the next start, by name."""
        variables = (*_inherited(self.source, self.launch), *(self.variables if self.uses_script else ()))
        return {item.name: _variable(item.name, item.value, item.source) for item in variables}

    @cached_property
    def upcoming(self) -> Mapping[str, ConfiguredFlag]:
        """The flags of the next start, by name. A value may contain `UNKNOWN`."""
        source, launch, start = self.source, self.launch, self.launch.next_start
        if launch.process and not launch.process.unit and start is None:
            return {}
        flags = self._of_variables(self.upcoming_variables.values())
        if self.uses_script:
            options = re.sub(r"(?m)^\s*(#|-[DJ]).*", "", launch.files.get(source.options, ""))
            for name, flag in self._of_words(split_words(options), source.options).items():
                flags[name] = replace(flag, word=f"--{name}={hidden(name, flag.value)}") if flag.value else flag
            flags |= self.configured
        if start is None:
            return self._resolved(flags)
        if not (self.uses_script and source.variables):  # mesos-init-wrapper passes no arguments on
            flags |= self._of_words(start.arguments, start.place)
        for name, running in self._of_process.items():  # an unchanged wrapper computes the same values again
            found = flags.get(name)
            if (found is None or UNKNOWN in found.word) and launch.keeps(running.word, found.word if found else None):
                flags[name] = replace(found or ConfiguredFlag(name, "", start.place), word=running.word)
        return self._resolved(flags)

    @cached_property
    def duplicates(self) -> frozenset[str]:
        """The flags that the start script takes both from a file and from a variable."""
        of_variables = {self.source.flag_of(item.name) for item in self.upcoming_variables.values() if item.value}
        return frozenset(name for name, flag in self.configured.items() if not flag.variable and name in of_variables)

    def _of_variables(self, variables: Iterable[ConfiguredFlag]) -> dict[str, ConfiguredFlag]:
        named = ((self.source.read_as_flag(item.name), item) for item in variables)
        return {name: replace(item, name=name, word=f"--{name}={item.value}") for name, item in named if name}

    def _of_words(self, words: Iterable[str], place: str) -> dict[str, ConfiguredFlag]:
        given = _running(tuple(words), separate=self.source.separate or self.source.variables_only)
        return {name: ConfiguredFlag(name, word, place) for name, word in given.items()}

    def _resolved(self, flags: dict[str, ConfiguredFlag]) -> dict[str, ConfiguredFlag]:
        """Replace `file://PATH` by the content of the file, in the flags that the runbook writes."""
        for name, flag in flags.items():
            if name in self.source.own and flag.value.startswith("file://"):
                content = self.launch.files.get(flag.value.removeprefix("file://"), UNKNOWN)
                flags[name] = replace(flag, word=f"--{name}={content.strip()}")
        return flags

    def lost(self, managed: frozenset[str] = frozenset()) -> list[str]:
        """Describe the settings of the process that its next start would lack. Raises StepFailed if that is unknown.

        `managed`: flags and variables to leave out, because the caller sets them.
        """
        self.require_known()
        process, start = self.launch.process, self.launch.next_start
        if process is None:
            return []
        lost = [
            flag.masked_word for name, flag in self._of_process.items() if name not in managed and self._is_lost(flag)
        ]
        names = {name for name in process.environment if re.fullmatch(_SETTINGS, name)}
        names -= managed | self.upcoming_variables.keys()
        runs_java = start is not None and start.arguments[0].endswith("java")
        others = self.launch.lost("|".join(names), options=runs_java)
        is_packaged = self.uses_script and not (start and start.place.startswith("/etc/"))
        # An upgrade of the package may change the user.
        return lost + [text for text in others if not text.startswith(("--", "user ") if is_packaged else "--")]

    def _is_lost(self, flag: ConfiguredFlag) -> bool:
        """Return whether the next start lacks a flag. Another value is no loss, unless it leaves the state behind."""
        upcoming = self.next_value(flag.name)
        if upcoming is None:  # a variable of the start script may have a value that is not known
            return flag.name in _VITAL or not (self.uses_script and self.is_computed(flag.name))
        if flag.name not in _VITAL or self.source.same(flag.name, flag.value, upcoming):
            return False
        return _znodes(flag.value).isdisjoint(_znodes(upcoming))  # members may join and leave

    def is_computed(self, name: str) -> bool:
        """Return whether a file of variables sets a flag of the next start to a value that only a run would show."""
        flag = self.upcoming.get(name)
        return flag is not None and UNKNOWN in flag.word and flag.source.endswith(self.source.defaults)

    def next_value(self, name: str) -> str | None:
        """Return the value of a flag at the next start; None if it has none, or an unknown one."""
        if flag := self.upcoming.get(name):
            return None if UNKNOWN in flag.word else flag.value
        if self.uses_script and self.source.separate and self.mesos_url:  # the fallback of Marathon's start script
            return {"master": self.mesos_url, "zk": f"{self.mesos_url.rpartition('/')[0]}/marathon"}.get(name)
        return None

    def require_vital(self, managed: frozenset[str]) -> None:
        """Raise StepFailed if the next start lacks the work_dir, quorum or a URL of the process, unless `managed`."""
        vital = (flag for name, flag in self._of_process.items() if name in _VITAL and name not in managed)
        if missing := [flag.masked_word for flag in vital if self.next_value(flag.name) is None]:
            place = self.launch.next_start.place if self.launch.next_start else "its unit"
            message = f"a restart of {self.source.unit} would lose {', '.join(missing)}"
            raise StepFailed(message, f"write that as plain text in {place}, then run this again")

    def require_same_znode(self, name: str, desired: str) -> None:
        """Raise StepFailed if a restart would replace the URL in a flag by an unrelated one that is not `desired`."""
        flag = self._of_process.get(name)
        if flag and self._is_lost(flag) and _znodes(self.next_value(name) or "").isdisjoint(_znodes(desired)):
            message = f"a restart of {self.source.unit} would lose {flag.masked_word}"
            raise StepFailed(message, "apply its chapter first, which writes that flag")

    def foreign(self, allowed: frozenset[str]) -> Iterator[ConfiguredFlag]:
        """Yield the flags and variables that are not set by the runbook or the package, and are not `allowed`."""
        source = self.source
        if not self.uses_script:
            accepted = source.own | allowed
            yield from (flag for flag in self.upcoming.values() if accepted.isdisjoint({flag.name, flag.variable}))
            return
        for flag in self.configured.values():
            if not flag.variable and flag.name not in source.own | allowed:
                yield flag
        for variable in self.variables:
            place = f"{variable.source}:{variable.name}"
            known = place in source.own_variables or source.shipped.get(place) == variable.value
            if not known and not source.ignores(variable.name) and not self._names(variable.name) & allowed:
                yield variable
        for name in self.manager:
            if not self._names(name) & allowed:
                value = (self.environment or {}).get(name, "")
                yield ConfiguredFlag(name, f"{name}={value}", "systemctl set-environment")

    def _names(self, variable: str) -> set[str]:
        """Return the names by which parameters may allow a variable: its own, and those of its flag."""
        return {variable, variable.removeprefix(self.source.prefix).lower(), self.source.flag_of(variable) or variable}

    def in_force(self, item: ConfiguredFlag) -> bool | None:
        """Return whether the process runs with this value of a flag or variable; None if that cannot be determined."""
        if not self.uses_script:
            return self._is_running(item) if self._of_process else None
        if self.running is None or self.environment is None:
            return None
        if UNKNOWN in item.word:
            return _is_computed_again(item, self.launch)
        if item.word.startswith("--"):
            return normalized(self.running.get(item.name, "")) == normalized(item.word)
        if flag := self.source.flag_of(item.name):
            return normalized(self.running.get(flag, "").partition("=")[2]) == item.value
        if item.name == "ULIMIT":
            limit = _open_files(item.value)
            return limit == self.open_files if limit else None
        if item.name in _SHELL_VARIABLES or (item.name not in self.environment and not self._exports):
            return None
        return normalized(self.environment.get(item.name, "")) == item.value

    @cached_property
    def _exports(self) -> bool:
        """Whether the start script exports the variables in its files; assumed if the process has any of them."""
        names = {variable.name for variable in self.variables} - _SHELL_VARIABLES
        return not names.isdisjoint(self.environment or {})

    def waiting(self, allowed: frozenset[str]) -> list[ConfiguredFlag]:
        """Return the foreign flags and variables that the next start of the daemon would activate."""
        return [flag for flag in self.foreign(allowed) if self.in_force(flag) is False]

    def differences(self, allowed: frozenset[str]) -> dict[str, tuple[str, str]]:
        """Return the differences between process and files: (running, configured) by flag or variable.

        Foreign flags that wait for the next start are left out.
        """
        if not self.uses_script:
            return self._wrapper_differences(allowed)
        if self.running is None or self.environment is None or not self.sourced:
            return {}
        waiting = {flag.name for flag in self.waiting(allowed)}
        differences = {}
        for name in dict.fromkeys((*self.configured, *self.running)):
            flag, running = self.configured.get(name), self.running.get(name, "")
            if name in waiting or (flag is not None and flag.variable in waiting):
                continue
            if name in self.upcoming and self._is_running(self.upcoming[name]):
                continue
            if flag is not None and UNKNOWN in flag.word:  # the time of its file decides
                continue
            if normalized(flag.word if flag else "") != normalized(running):
                after = str(flag) if flag else "(no file sets it)"
                differences[f"process, --{name}"] = (masked_word(running) or "(not set)", after)
        return differences | self._environment_differences(self.environment, waiting)

    def _wrapper_differences(self, allowed: frozenset[str]) -> dict[str, tuple[str, str]]:
        """Return the flags that the parameters name, and that a foreign unit or wrapper now sets differently."""
        running, foreign = self._of_process, list(self.foreign(allowed))
        return {
            f"process, --{name}": (running[name].masked_word if name in running else "(not set)", str(flag))
            for name, flag in self.upcoming.items()
            if running and flag not in foreign and UNKNOWN not in flag.word and not self._is_running(flag)
        }

    def _environment_differences(self, environment: Mapping[str, str], waiting: set[str]) -> dict[str, tuple[str, str]]:
        source, effective = self.source, {variable.name: variable for variable in self.variables}
        skipped = waiting | _SHELL_VARIABLES | set(self.manager)
        differences = {}
        for name in dict.fromkeys((*environment, *(effective if self._exports else ()))):
            value, variable = environment.get(name, ""), effective.get(name)
            if name in skipped or f"{name}=" in self.unit_environment:
                continue
            if variable is not None and UNKNOWN in variable.value:
                continue
            if variable is None and name in self.upcoming_variables:
                variable = self.upcoming_variables[name]
                if UNKNOWN in variable.value or source.read_as_flag(name) not in source.own:
                    continue
            if source.separate and name.startswith(source.prefix):  # compared as a flag
                continue
            if variable is not None and variable.value != normalized(value):
                differences[f"process, {name}"] = (shown(value), f"{shown(variable.value)} ({variable.source})")
            elif variable is None and name.startswith((source.prefix, "LIBPROCESS_", "GLOG_")):
                differences[f"process, {name}"] = (shown(value), "(no file sets it)")
        limit = effective.get("ULIMIT")
        if limit is not None and "ULIMIT" not in waiting and self.open_files:
            desired = _open_files(limit.value)
            if desired and desired != self.open_files:
                differences["process, open files"] = (self.open_files, f"{desired} (ULIMIT in {limit.source})")
        return differences


def _znodes(url: str) -> set[tuple[str, str]]:
    """Return each server of a ZooKeeper URL with the path; nothing for another text."""
    match = re.fullmatch("zk://(?:.*@)?([^/]+)(.*?)/?", url)
    return {(server, match[2]) for server in match[1].split(",")} if match else set()


def _uses_script(source: FlagSource, launch: Launch) -> bool:
    start = launch.next_start
    return start is None or re.search(f"({source.script})$", start.arguments[0]) is not None


def _variable(name: str, value: str, place: str) -> ConfiguredFlag:
    return ConfiguredFlag(name, f"{name}={value}", f"{name} in {place}", name)


def _is_computed_again(variable: ConfiguredFlag, launch: Launch) -> bool:
    """Return whether neither the file of a variable nor one that it reads has changed since the process started."""
    text = launch.files.get(variable.source, "")
    inputs = {variable.source, *(path for path in launch.files if path in text)}
    if not re.search(rf"\b{variable.name}=.*{ZK_FILE}", text):  # the package's own line names it for the URL alone
        inputs.discard(ZK_FILE)
    return inputs.isdisjoint(launch.newer)


def _with_running_values(
    source: FlagSource, launch: Launch, variables: Sequence[ConfiguredFlag], running: Mapping[str, str]
) -> Iterator[ConfiguredFlag]:
    """Yield the variables. One like `IP=$(hostname -i)` gets the value of the process, unless its files are newer."""
    environment = launch.process.environment if launch.process else {}
    last = {variable.name: variable for variable in variables}
    for variable in variables:
        value = environment.get(variable.name)
        if value is None and (word := running.get(source.flag_of(variable.name) or "")):
            value = word.partition("=")[2]
        is_open = UNKNOWN in variable.word and variable is last[variable.name]
        if is_open and value is not None and _is_computed_again(variable, launch):
            yield replace(variable, word=f"{variable.name}={value}")
        else:
            yield variable


def _inherited(source: FlagSource, launch: Launch) -> Iterator[ConfiguredFlag]:
    """Yield the variables of the next start from its unit and wrappers, and from files that the package's source."""
    if start := launch.next_start:
        for name, value in start.environment.items():
            yield ConfiguredFlag(name, f"{name}={value}", start.places[name])
    shell = Shell(launch.files, launch.absent)
    for path in source.scripts if _uses_script(source, launch) else ():
        shell.source(path)
    for name, value in shell.variables.items():
        yield ConfiguredFlag(name, f"{name}={hidden(name, value)}", shell.places[name])


def flag_of_file(name: str) -> str:
    """Return the flag that a file sets by its name: `?no-logger` and `?logger` set `logger`."""
    return name[1:].removeprefix("no-") if name.startswith("?") else name


def _configured(source: FlagSource, host: HostFacts, variables: Iterable[ConfiguredFlag]) -> dict[str, ConfiguredFlag]:
    """Return the flags that variables, files and lists of files set, by name."""
    flags = {}
    for variable in {variable.name: variable for variable in variables}.values():
        flag = source.flag_of(variable.name)
        if flag and (variable.value or source.separate):
            place = f"{variable.name} in {variable.source}"
            flags[flag] = ConfiguredFlag(flag, f"--{flag}={variable.value}", place, variable.name)
    for file in source.files_on(host):
        name, flag = file.name, flag_of_file(file.name)
        value = hidden(name, file.text.rstrip("\n"))
        word = f"--{name[1:]}" if name.startswith("?") else f"--{name}={value}"
        flags[flag] = ConfiguredFlag(flag, word, f"{source.directory}/{name}")
    for flag in source.lists:
        directory = f"{source.directory}/{flag}/"
        entries = host.value(FileTree(source.directory)) or ()
        files = [file for file in entries if file.path == directory + file.name and not file.name.startswith(".")]
        if parts := [normalized(f"{file.name}:{file.text}") for file in files if file.kind == "file" and file.size]:
            flags[flag] = ConfiguredFlag(flag, f"--{flag}={';'.join(parts)}", directory)
    return flags


def _is_flag(word: str) -> bool:
    return word.startswith("--")


def _open_files(limits: str) -> str:
    """Return the soft limit of open files in the arguments of `ulimit`; empty if they set none."""
    match = re.search(r"(?:^|\s)-S?n\s*(\d+)", limits)
    return match[1] if match else ""


def _running(words: tuple[str, ...], *, separate: bool) -> dict[str, str]:
    """Map each flag name on a command line to `--name=value`, or to `--name` if the flag has no value."""
    flags: dict[str, str] = {}
    flag = ""
    for word in words:
        if word.startswith("--") and len(word) > 2:
            flag = word[2:].partition("=")[0].removeprefix("no-")
            flags[flag] = word
        elif separate and flag:
            flags[flag] += f" {word}" if "=" in flags[flag] else f"={word}"
    return flags


@dataclass(frozen=True)
class ForeignFlags(ReportOnlyStep):
    """A report of the flags and variables that no parameter names, with their files. Nothing is removed."""

    flags: FlagSource
    allowed: frozenset[str] = frozenset()
    known: Flags | None = field(default=None, kw_only=True, compare=False, repr=False)
    """The flags, if the section has already read them."""

    @property
    def label(self) -> str:
        return f"foreign flags of {self.flags.unit}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return self.flags.needed_facts

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        flags = self.known or Flags.read(self.flags, host_of(state))
        flags.launch.require_known()
        effects = {True: "in force", False: "activated by the next start", None: "read at the next start"}
        foreign = [(flag, effects[flags.in_force(flag)]) for flag in flags.foreign(self.allowed)]
        if not foreign:
            return None
        summary = "; ".join(f"{flag.masked_word} ({flag.source}; {effect})" for flag, effect in foreign)
        return Change(
            f"not in the parameters: {summary}; the runbook leaves it as is (accept it in allowed_flags, or remove it)",
            "".join(f"+{flag.source}: {flag.masked_word}\n" for flag, _ in foreign),
            kept=True,
        )


@dataclass(frozen=True)
class OwnUnit(ReportOnlyStep):
    """A daemon that runs under the expected unit, or not at all. Otherwise the step fails, before a stop or a start."""

    flags: FlagSource

    @property
    def label(self) -> str:
        return f"process of {self.flags.unit}"

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        return self.flags.needed_facts

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        Flags.read(self.flags, host_of(state)).require_own_unit()
        return None
