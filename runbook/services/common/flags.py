"""A daemon's flags and variables: as configured for its start script, and as seen in its running process.

The packages of Mesos and Marathon start their daemons with a script that builds the command line from the files of a
directory and from the variables in /etc/default. So any file there changes the daemon at its next start, and a process
may run with flags that no file contains any more.

`ForeignFlags` reports flags and variables that no parameter names; `ConfiguredDaemon` (daemon.py) restarts a process
whose flags differ from those in its files; `FlagDirectory` (flag_directory.py) refuses flags that keep a daemon from
starting.

Sources: Mesosphere's mesos-deb-packaging, mesos-init-wrapper; Marathon's bin/marathon-framework; proc(5).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property

from runbook.remote.probes import values
from runbook.remote.shell import facts, quote
from runbook.remote.step import Change
from runbook.steps.units import PROCESS, ReportOnlyStep, shown

ACTIVATE = "activate-foreign-flags"
"""The gate before a restart that activates a flag or drop-in which no parameter names."""

_SHELL_VARIABLES = frozenset(
    {"PATH", "HOME", "PWD", "OLDPWD", "SHLVL", "USER", "LOGNAME", "SHELL", "TERM", "LD_LIBRARY_PATH", "_"}
)
"""Variables that a file may extend (`PATH=$PATH:…`). They are not compared: their earlier value is unknown."""


@dataclass(frozen=True)
class FlagSource:
    """Where the start script of a daemon reads its flags.

    `unit`: the systemd unit, and the name of the program. `directory`: each file in it becomes a flag (empty: none).
    `lists`: directories in it whose files form one flag, `name:content;name:content`. `defaults`: files of variables in
    the order in which the script reads them. `variables`: maps a flag to the variable from which the script sets it.
    `prefix`: the prefix of variables that the program reads as flags. `script`: a text that ExecStart contains if the
    unit uses the start script.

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

    def reads(self, path: str) -> bool:
        """Return whether the daemon reads flags or variables from a path: a file, or the directory of flags."""
        return path in (self.directory, *self.defaults) or path.startswith(f"{self.directory or '?'}/")

    def ignores(self, variable: str) -> bool:
        """Return whether a variable has no effect."""
        return bool(self.ignored) and variable.startswith(self.ignored)

    def flag_of(self, variable: str) -> str | None:
        """Return the flag that the start script sets from a variable, or None."""
        if self.separate and variable.startswith(self.prefix) and not self.ignores(variable):
            return variable.removeprefix(self.prefix).lower()
        return next((flag for flag, name in self.variables.items() if name == variable), None)

    @property
    def probe(self) -> str:
        """The sh text whose output `Flags.read` parses. `$unit` must contain MainPID as `systemctl show` prints it."""
        names = f"{self.prefix}[A-Za-z0-9_]+|LIBPROCESS_[A-Z_]+|GLOG_[a-z_]+|JAVA_OPTS|LD_[A-Z_]+"
        return PROCESS + _PROBE.format(
            unit=quote(self.unit),
            directory=quote(self.directory or "/nonexistent"),
            lists=" ".join(map(quote, self.lists)) or '""',
            depth="" if self.separate else "-maxdepth 1",
            defaults=" ".join(map(quote, self.defaults)),
            names=quote(names),
        )


# A subshell sources the files of variables, as the start script does. `eval` receives only names.
_PROBE = """\
script=$(systemctl show -p ExecStart {unit} 2>/dev/null | tr '\\n' ' ')
echo "script=$script"
systemctl show -p Environment {unit} 2>/dev/null | sed 's/^/unit_/'
systemctl show-environment 2>/dev/null | grep -E "^("{names}")=" | sed 's/=.*//; s/^/manager=/'
d={directory}
if [ -d "$d" ]; then
  find "$d/" {depth} -type f ! -name '.*' | LC_ALL=C sort | while IFS= read -r f; do
    hide "given=${{f##*/}} " "${{f##*/}}" "$(cat "$f" 2>/dev/null)"
  done
fi
for list in {lists}; do
  [ -n "$list" ] || continue
  for f in "$d/$list"/*; do
    if [ -f "$f" ] && [ -s "$f" ]; then printf 'part=%s %s:%s\\n' "$list" "${{f##*/}}" "$(cat "$f" | tr '\\n' ' ')"; fi
  done
done
assigned() {{
  sed -n 's/^[[:space:]]*\\(export[[:space:]]\\{{1,\\}}\\)\\{{0,1\\}}\\([A-Za-z_][A-Za-z0-9_]*\\)=.*/\\2/p' "$1" |
    sort -u
}}
all=
for file in {defaults}; do
  [ -f "$file" ] || continue
  for name in $(assigned "$file"); do all="$all|$name"; echo "assigned=$file $name"; done
done
(
  set -a
  for file in {defaults}; do
    [ -f "$file" ] || continue
    . "$file" >/dev/null 2>&1
    for name in $(assigned "$file"); do
      eval "set -- \\"\\${{$name-}}\\""
      hide "variable=$file $name " "$name" "$1"
    done
  done
  echo sourced=yes
) 2>/dev/null
pid=$(printf '%s\\n' "$unit" | sed -n 's/^MainPID=//p')
[ "${{pid:-0}}" = 0 ] || process "$pid" {names}"$all"
"""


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
        return _normalized(self.word.partition("=")[2])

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


@dataclass(frozen=True)
class Flags:
    """The flags and variables of one daemon on one host, both in its files and in its running process.

    `running` and `environment` are the flags and variables of the process. Both are None if there is no process, or if
    the unit does not use the start script, so that the files have no effect.
    """

    source: FlagSource
    configured: Mapping[str, ConfiguredFlag]
    variables: tuple[ConfiguredFlag, ...]
    """All assignments in the files of variables; the last assignment to a name takes effect."""
    running: Mapping[str, str] | None
    environment: Mapping[str, str] | None
    manager: tuple[str, ...]
    """Variables that `systemctl set-environment` passes to every unit."""
    unit_environment: str
    open_files: str
    sourced: bool
    """Whether a shell could read the files of variables."""

    @classmethod
    def read(cls, source: FlagSource, state: str) -> Flags:
        """Parse the output of `source.probe`."""
        output = facts(state)
        contents = {}
        for line in values(state, "variable"):
            file, name, value = line.split(" ", 2)
            contents[file, name] = value
        assigned = (line.split(" ", 1) for line in values(state, "assigned"))
        variables = tuple(
            ConfiguredFlag(name, f"{name}={contents.get((file, name), '')}", file) for file, name in assigned
        )
        words = values(state, "runs")
        if source.variables_only:
            started, words = bool(words and values(state, "environ")), ()
        else:
            started = any(word.startswith("--") for word in words)
        runs_script = started and source.script in output.get("script", "")
        return cls(
            source,
            _configured(source, state, variables),
            variables,
            _running(words, separate=source.separate) if runs_script else None,
            dict(_pair(line) for line in values(state, "environ")) if runs_script else None,
            values(state, "manager"),
            output.get("unit_Environment", ""),
            output.get("files", ""),
            "sourced" in output,
        )

    def foreign(self, allowed: frozenset[str]) -> Iterator[ConfiguredFlag]:
        """Yield the flags and variables that are not set by the runbook or the package, and are not `allowed`."""
        source = self.source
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
        if self.running is None or self.environment is None:
            return None
        if item.word.startswith("--"):
            return _normalized(self.running.get(item.name, "")) == _normalized(item.word)
        if flag := self.source.flag_of(item.name):
            return _normalized(self.running.get(flag, "").partition("=")[2]) == item.value
        if item.name == "ULIMIT":
            limit = _open_files(item.value)
            return limit == self.open_files if limit else None
        if item.name in _SHELL_VARIABLES or (item.name not in self.environment and not self._exports):
            return None
        return _normalized(self.environment.get(item.name, "")) == item.value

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
        if self.running is None or self.environment is None or not self.sourced:
            return {}
        waiting = {flag.name for flag in self.waiting(allowed)}
        differences = {}
        for name in dict.fromkeys((*self.configured, *self.running)):
            flag, running = self.configured.get(name), self.running.get(name, "")
            if name in waiting or (flag is not None and flag.variable in waiting):
                continue
            if _normalized(flag.word if flag else "") != _normalized(running):
                after = str(flag) if flag else "(no file sets it)"
                differences[f"process, --{name}"] = (masked_word(running) or "(not set)", after)
        return differences | self._environment_differences(self.environment, waiting)

    def _environment_differences(self, environment: Mapping[str, str], waiting: set[str]) -> dict[str, tuple[str, str]]:
        source, effective = self.source, {variable.name: variable for variable in self.variables}
        skipped = waiting | _SHELL_VARIABLES | set(self.manager)
        differences = {}
        for name in dict.fromkeys((*environment, *(effective if self._exports else ()))):
            value, variable = environment.get(name, ""), effective.get(name)
            if name in skipped or f"{name}=" in self.unit_environment:
                continue
            if source.separate and name.startswith(source.prefix):  # compared as a flag
                continue
            if variable is not None and variable.value != _normalized(value):
                differences[f"process, {name}"] = (shown(value), f"{shown(variable.value)} ({variable.source})")
            elif variable is None and name.startswith((source.prefix, "LIBPROCESS_", "GLOG_")):
                differences[f"process, {name}"] = (shown(value), "(no file sets it)")
        limit = effective.get("ULIMIT")
        if limit is not None and "ULIMIT" not in waiting and self.open_files:
            desired = _open_files(limit.value)
            if desired and desired != self.open_files:
                differences["process, open files"] = (self.open_files, f"{desired} (ULIMIT in {limit.source})")
        return differences


def flag_of_file(name: str) -> str:
    """Return the flag that a file sets by its name: `?no-logger` and `?logger` set `logger`."""
    return name[1:].removeprefix("no-") if name.startswith("?") else name


def _configured(source: FlagSource, state: str, variables: tuple[ConfiguredFlag, ...]) -> dict[str, ConfiguredFlag]:
    """Return the flags that variables, files and lists of files set, by name."""
    flags = {}
    for variable in {variable.name: variable for variable in variables}.values():
        flag = source.flag_of(variable.name)
        if flag and (variable.value or source.separate):
            place = f"{variable.name} in {variable.source}"
            flags[flag] = ConfiguredFlag(flag, f"--{flag}={variable.value}", place, variable.name)
    for name, value in map(_pair, values(state, "given")):
        flag = flag_of_file(name)
        word = f"--{name[1:]}" if name.startswith("?") else f"--{name}={value}"
        flags[flag] = ConfiguredFlag(flag, word, f"{source.directory}/{name}")
    for flag in source.lists:
        if parts := [_normalized(part) for name, part in map(_pair, values(state, "part")) if name == flag]:
            flags[flag] = ConfiguredFlag(flag, f"--{flag}={';'.join(parts)}", f"{source.directory}/{flag}/")
    return flags


def _pair(line: str) -> tuple[str, str]:
    name, _, value = line.partition(" ")
    return name, value


def _normalized(text: str) -> str:
    return " ".join(text.split())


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

    @property
    def label(self) -> str:
        return f"foreign flags of {self.flags.unit}"

    def probe(self) -> str:
        return f"unit=$(systemctl show -p MainPID {quote(self.flags.unit)} 2>/dev/null)\n{self.flags.probe}"

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        flags = Flags.read(self.flags, state)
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
