"""A daemon's flags and variables: those of its running process, and those of its next start.

Any file that its packaging reads (flag_source.py) changes the daemon at its next start, and a process may run with
flags that no file contains any more.

`ForeignFlags` reports flags and variables that no parameter names; `ConfiguredDaemon` (steps.py) restarts a process
whose flags differ from those in its files; writing.py puts the desired ones there.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial

from runbook.errors import StepFailed
from runbook.facts import FactUnknown, HostFacts, Unknown
from runbook.facts.files import FileTree, IsShellScript, text_of
from runbook.facts.units import NO_UNIT, Unit
from runbook.remote.hosts import Hosts
from runbook.secrets.words import names_secret
from runbook.services.common.daemon.costs import Cost, cost_of
from runbook.services.common.daemon.flag_source import ZK_FILE as ZK_FILE
from runbook.services.common.daemon.flag_source import ConfiguredFlag as ConfiguredFlag
from runbook.services.common.daemon.flag_source import Edit, is_variable
from runbook.services.common.daemon.flag_source import FlagSource as FlagSource
from runbook.services.common.daemon.hiding import shown
from runbook.services.common.daemon.launch import Launch
from runbook.services.common.daemon.settings import DesiredSettings, SettingChange
from runbook.services.common.daemon.start_script import UNKNOWN
from runbook.services.common.daemon.zk_url import ZkUrl
from runbook.site import HostParameters
from runbook.site.declared_rules import why_refused

_SETTINGS = "LIBPROCESS_[A-Z_]+|GLOG_[a-z_]+|JAVA_OPTS|MESOSPHERE_[A-Z_]+"
"""Variables that configure these daemons without being flags."""

_SHELL_VARIABLES = frozenset(
    {"PATH", "HOME", "PWD", "OLDPWD", "SHLVL", "USER", "LOGNAME", "SHELL", "TERM", "LD_LIBRARY_PATH", "_"}
)
"""Variables that a file may extend (`PATH=$PATH:…`). They are not compared: their earlier value is unknown."""

_MANAGER = "systemctl set-environment"


@dataclass(frozen=True)
class Flags:
    """The settings of one daemon on one host: `running`, `upcoming`, and those that the parameters have `declared`.

    A flag has its name without dashes, whether a file, a variable or a command line sets it.
    """

    source: FlagSource
    launch: Launch
    assigned: tuple[ConfiguredFlag, ...] = ()
    """The settings of the next start in all their places; the last of a name wins."""
    is_parsed: bool = True
    """Whether a shell can parse the files of variables."""
    unterminated: tuple[str, ...] = ()
    """The files of flags that lack a final newline."""
    references: tuple[str, ...] = ()
    """The `file://` values in the files of flags."""
    lacks_directory: bool = False
    """Whether the daemon is installed, and the directory of flags was removed."""
    is_enabled: bool = False
    """Whether the daemon starts at boot."""
    mesos_url: str = field(default="", repr=False)
    """The content of `ZK_FILE`."""
    host: HostParameters | None = field(default=None, repr=False, compare=False)
    """The host of the daemon, if the reader knows it."""
    declared: DesiredSettings = field(default_factory=dict)
    hostname: str | None = None
    """The name under which a slave is registered, if that is known."""
    peers: tuple[HostParameters, ...] = field(default=(), repr=False, compare=False)
    """The hosts whose daemons connect to this one by its `hostname`, as Marathon's standbys do to the leader."""

    @classmethod
    def ask(cls, source: FlagSource, hosts: Hosts) -> dict[str, Flags]:
        """Read the daemon on these hosts, by host name. For a host that does not answer, `launch` has a problem."""
        daemons = {}
        for host, flags in hosts.examine(partial(cls.read, source)).items():
            daemons[host] = cls.unread(source, str(flags)) if isinstance(flags, Unknown) else flags
        return daemons

    @classmethod
    def unread(cls, source: FlagSource, problem: str = "") -> Flags:
        """Return the flags of a daemon that could not be read because of `problem`; without one, of a new host."""
        return cls(source, Launch(source.unit, problem))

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
        process, start = launch.process, launch.next_start
        # The runbook's drop-in only adds variables, so a wrapper still computes the same values.
        unchanged = bool(process and process.unit) and launch.newer <= {source.drop_in}
        launch = replace(launch, newer=launch.newer | pending, unchanged=unchanged)
        has_directory = not source.directory or host.value(FileTree(source.directory)) is not None
        is_blocked = any(path.endswith("/unconfigured.conf") for path in launch.unit_files)
        flags = cls(
            source,
            launch,
            is_parsed=all(host.need(IsShellScript(path)) for path in source.scripts if path in launch.files),
            unterminated=tuple(file.path for file in files if "\n" not in file.text),
            references=tuple(file.text for file in files if file.text.startswith("file://")),
            lacks_directory=not has_directory and start is not None,
            is_enabled=(host.value(Unit(source.unit)) or NO_UNIT).enablement == "enabled" and not is_blocked,
            mesos_url=(text_of(host, ZK_FILE) or "").partition("\n")[0],
        )
        if process and not process.unit and start is None:
            return flags
        assigned = list(source.on(launch).assigned(host, launch))
        last = {(flag.name, flag.origin): flag for flag in assigned}
        places = [flags._resolved(flag) for flag in assigned if last[flag.name, flag.origin] is flag]
        return replace(flags, assigned=tuple(flags._with_computed(places)))

    def _resolved(self, flag: ConfiguredFlag) -> ConfiguredFlag:
        """Replace `file://PATH` by the content of the file, in the flags that have parameters of their own."""
        if flag.name not in self.source.own or not flag.value.startswith("file://"):
            return flag
        content = self.launch.files.get(flag.value.removeprefix("file://"), UNKNOWN)
        return self.source.flag(flag.name, content.strip(), flag.origin, flag.variable)

    def _with_computed(self, assigned: Sequence[ConfiguredFlag]) -> Iterator[ConfiguredFlag]:
        """Yield the settings. One like `IP=$(hostname -i)` gets the value of the process while no file has changed."""
        last, start = {flag.name: flag for flag in assigned}, self.launch.next_start
        for flag in assigned:
            running = self.running.get(flag.name)
            if running and not flag.is_known and flag is last[flag.name] and self._is_computed_again(flag):
                yield replace(flag, value=running.value, option=running.option)
            else:
                yield flag
        for name, running in self.running.items():
            if start and running.is_flag and name not in last and self.launch.keeps(running.value, None):
                yield replace(running, origin=start.place, variable="")

    def _is_computed_again(self, flag: ConfiguredFlag) -> bool:
        """Return whether neither the file of a setting nor one that it reads has changed since the process started."""
        if not (self.uses_script and flag.path in self.source.defaults):
            return self.launch.unchanged
        text = self.launch.files.get(flag.path, "")
        inputs = {flag.path, *(path for path in self.launch.files if path in text)}
        if not re.search(rf"\b{flag.variable}=.*{ZK_FILE}", text):  # the package's own line names it for the URL alone
            inputs.discard(ZK_FILE)
        return inputs.isdisjoint(self.launch.newer)

    # the mappings

    @cached_property
    def running(self) -> Mapping[str, ConfiguredFlag]:
        """The settings of the process. Empty if none runs, it is still the start script, or it shows no flag."""
        process = self.launch.process
        if process is None or re.fullmatch(r"(.*/)?(ba|da)?sh", "".join(process.arguments[:1])):
            return {}
        settings = {flag.name: self._resolved(flag) for flag in self.source.of_process(process)}
        return settings if any(flag.is_flag for flag in settings.values()) else {}

    @cached_property
    def upcoming(self) -> Mapping[str, ConfiguredFlag]:
        """The settings of the next start. A value may contain `UNKNOWN`."""
        return {flag.name: flag for flag in self.assigned}

    @cached_property
    def effective(self) -> Mapping[str, ConfiguredFlag]:
        """The flags of the process, or those of the next start if none runs. Raises StepFailed if they are unknown."""
        if not self.running:
            self.require_known()
        alike = {name: flag for name, flag in self.upcoming.items() if not self.running or self._is_running(flag)}
        return {name: flag for name, flag in {**self.running, **alike}.items() if flag.is_flag}

    def after(self, edits: Iterable[Edit]) -> Flags:
        """Return the daemon as it is once these edits are made."""
        assigned = list(self.assigned)
        for edit in edits:
            assigned = [flag for flag in assigned if flag.origin.rstrip("/") != edit.origin]
            if edit.value is not None and is_variable(edit.name):
                assigned.append(self.source.variable(edit.name, edit.value, edit.path))
            elif edit.value is not None:
                assigned.append(self.source.flag(edit.name, edit.value, edit.origin, edit.variable))
        return replace(self, assigned=tuple(assigned))

    def changes(self, edits: Iterable[Edit]) -> list[SettingChange]:
        """Return what a start after these edits changes. A daemon that has never run has nothing to change."""
        before, after = self.running or self.upcoming, self.after(edits).upcoming
        changes = []
        for name in dict.fromkeys((*after, *before)) if self._has_run else ():
            old, new = before.get(name), after.get(name)
            if not (old and new and self.source.same(name, old.value, new.value)):
                changes.append(SettingChange(name, old, new))
        return changes

    @property
    def _has_run(self) -> bool:
        """Whether the daemon runs, or was set up to. A master gets its own flags in sections before its first start."""
        is_named = "hostname" in self.upcoming and self.source.role != "mesos_master"
        is_set_up = (self.is_enabled or is_named) and self.source.znodes.keys() <= self.upcoming.keys()
        return bool(self.running) or is_set_up

    # single values

    def value(self, name: str) -> str | None:
        """Return the effective value of a flag; None if nothing sets it. Raises StepFailed if that is unknown."""
        flag, start = self.effective.get(name), self.launch.next_start
        is_read = start is None or (start.complete and self.source.query.recognises(start.arguments[0]))
        is_open = not flag.is_known if flag else not (self.running or is_read)
        if is_open and start:
            message = f"could not determine --{name} of {self.source.unit} without running {start.place}"
            raise StepFailed(message, "write the value there as plain text, or start the daemon by hand")
        return flag.value if flag else None

    def running_value(self, name: str) -> str | None:
        """Return the value of a flag in the process; None if none runs, or it does not show that flag."""
        return self.running[name].value if name in self.running else None

    def next_value(self, name: str) -> str | None:
        """Return the value of a flag at the next start; None if it has none, or an unknown one."""
        if flag := self.upcoming.get(name):
            return flag.value if flag.is_known else None
        return self.source.fallback(name, self.mesos_url) if self.uses_script and self.mesos_url else None

    def is_computed(self, name: str) -> bool:
        """Return whether a file of variables sets a flag of the next start to a value that only a run would show."""
        flag = self.upcoming.get(name)
        return flag is not None and not flag.is_known and flag.path in self.source.defaults

    def _is_running(self, flag: ConfiguredFlag) -> bool:
        return self.running_value(flag.name) == flag.value

    # how the daemon is started

    @property
    def uses_script(self) -> bool:
        """Whether the next start reads the package's files. So will that of a daemon that is not installed yet."""
        return self.source.on(self.launch) is self.source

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
        if self.uses_script and not self.is_parsed:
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
        texts += self.references if self.uses_script else ()
        return not files or any(re.search(rf"(?m)^[^#\n]*{re.escape(path)}", text) for text in texts)

    # what a restart loses

    def lost(self, managed: frozenset[str] = frozenset()) -> list[str]:
        """Describe the settings of the process that its next start would lack. Raises StepFailed if that is unknown.

        `managed`: flags and variables to leave out, because the caller sets them.
        """
        self.require_known()
        process, start = self.launch.process, self.launch.next_start
        if process is None:
            return []
        flags = (flag for flag in self.running.values() if flag.is_flag and flag.name not in managed)
        lost = [flag.masked_option for flag in flags if self.loses(flag.name)]
        names = {name for name in process.environment if re.fullmatch(_SETTINGS, name)}
        names -= managed | self.upcoming.keys()
        runs_java = start is not None and start.arguments[0].endswith("java")
        others = self.launch.lost("|".join(names), options=runs_java)
        is_packaged = self.uses_script and not (start and start.place.startswith("/etc/"))
        # An upgrade of the package may change the user.
        return lost + [text for text in others if not text.startswith(("--", "user ") if is_packaged else "--")]

    def holds_state(self, name: str) -> bool:
        """Return whether the daemon needs a flag to find its state or its cluster. A registration can be reset."""
        return cost_of(self.source.role, name) is Cost.IDENTITY and name not in self.source.registered

    def loses(self, name: str) -> bool:
        """Return whether the next start lacks a running flag. Another value is a loss only if it `holds_state`."""
        running, upcoming = self.running[name].value, self.next_value(name)
        if upcoming is None:  # a variable of the start script may have a value that is not known
            return self.holds_state(name) or not (self.uses_script and self.is_computed(name))
        if not self.holds_state(name) or self.source.same(name, running, upcoming):
            return False
        old, new = ZkUrl.parse(running), ZkUrl.parse(upcoming)  # members may join and leave
        return not (old and new and old.path == new.path and set(old.members) & set(new.members))

    # what no parameter names

    def foreign(self, allowed: frozenset[str]) -> Iterator[ConfiguredFlag]:
        """Yield the flags and variables that are not set by the runbook or the package, and are not `allowed`."""
        source = self.source
        for flag in self.assigned if self.uses_script else self.upcoming.values():
            if not self.uses_script:
                is_foreign = flag.is_flag and flag.name not in source.own
            elif flag.path == _MANAGER:
                is_foreign = flag.is_flag or re.fullmatch(f"LD_.+|{_SETTINGS}", flag.name) is not None
            elif flag.name in source.own:
                is_foreign = flag.path in source.defaults and flag.origin != source.home(flag.name, None).origin
            else:
                has_effect = flag.is_flag or not (source.flag_of(flag.name) or flag.name.startswith(source.no_flags))
                is_foreign = has_effect and source.reads(flag.path) and source.shipped.get(flag.origin) != flag.value
            if is_foreign and not _is_among(flag, allowed):
                yield flag

    def declarable(self, host: HostFacts) -> dict[str, str]:
        """Return what the daemon has beyond the runbook's own flags, as `flags` of a parameter file.

        Left out: secrets, computed values, what the program lacks, and what is not in force. Raises FactUnknown.
        """
        known, names = self.source.switches(host, self.launch), {flag.name for flag in self.foreign(frozenset())}
        values = {}
        for name, flag in self.upcoming.items():
            is_variable_setting = re.fullmatch(_SETTINGS, name) or (name == "ULIMIT" and name in names)
            is_setting = name in (known or ()) if flag.is_flag else is_variable_setting
            text = self.launch.files.get(flag.path, "")
            is_computed = not flag.is_known or re.search(rf"(?m)^[^#\n]*\b{flag.variable or name}[= ].*[$`]", text)
            is_plain = not (is_computed or names_secret(name) or why_refused(self.source.role, name, flag.value))
            if is_setting and is_plain and name not in self.source.own and self.in_force(flag) is not False:
                values[name] = flag.value
        return values

    # the process and its files

    def in_force(self, flag: ConfiguredFlag) -> bool | None:
        """Return whether the process runs with this value of a flag or variable; None if that cannot be determined."""
        process = self.launch.process
        if process is None or not self.running or flag.name in _SHELL_VARIABLES:
            return None
        if not flag.is_known:
            return self._is_computed_again(flag)
        if flag.name == "ULIMIT":
            limit = _open_files(flag.value)
            return limit == process.open_files if limit and process.open_files and self.uses_script else None
        if not flag.variable or (flag.is_flag and (self.source.flag_of(flag.variable) or not self.uses_script)):
            return self._is_running(flag)
        if flag.variable in process.environment:
            return self.source.variable(flag.variable, process.environment[flag.variable], "").value == flag.value
        # Some start scripts do not export the variables in their files. Then the process has none of them.
        names = {other.variable for other in self.assigned if other.path in self.source.defaults} - _SHELL_VARIABLES
        is_unexported = self.uses_script and flag.path in self.source.defaults and names.isdisjoint(process.environment)
        return None if is_unexported or flag.path == _MANAGER else not flag.value

    def waiting(self, allowed: frozenset[str]) -> list[ConfiguredFlag]:
        """Return the foreign flags and variables that the next start of the daemon would activate."""
        return [flag for flag in self.foreign(allowed) if self.in_force(flag) is False]

    def differences(self, allowed: frozenset[str]) -> dict[str, tuple[str, str]]:
        """Return the differences between process and files: (running, configured) by flag or variable.

        Left out: foreign flags that wait for the next start, and computed values, for which the time of a file decides.
        """
        if self.launch.process is None or not self.running or (self.uses_script and not self.is_parsed):
            return {}
        waiting, differences = {flag.name for flag in self.waiting(allowed)}, {}
        for name in dict.fromkeys((*self.upcoming, *self.running)):
            old, new = self.running.get(name), self.upcoming.get(name)
            flag = old or self.upcoming[name]
            if new is None:
                is_packaged = self.uses_script and (flag.is_flag or name.startswith(("LIBPROCESS_", "GLOG_")))
                differs = (is_packaged or name in self.declared) and self.next_value(name) != flag.value
            else:
                is_packaged = self.uses_script and self.source.reads(new.path)
                is_compared = is_packaged or name in self.source.own or _is_among(new, allowed)
                differs = is_compared and name not in waiting and new.is_known and self.in_force(new) is False
            if differs and new and name == "ULIMIT":
                limit = f"{_open_files(new.value)} ({new.origin})"
                differences["process, open files"] = (self.launch.process.open_files, limit)
            elif differs and flag.variable and (old or not self.source.flag_of(flag.variable)):
                after = f"{shown(new.value)} ({new.path})" if new else "(no file sets it)"
                differences[f"process, {flag.variable}"] = (shown(old.value) if old else "(not set)", after)
            elif differs:
                after = f"{new.masked_option} ({new.origin})" if new else "(no file sets it)"
                differences[f"process, --{name}"] = (old.masked_option if old else "(not set)", after)
        return differences


def _is_among(flag: ConfiguredFlag, names: frozenset[str]) -> bool:
    """Return whether parameters name a flag: by its name, as its option is spelled, or by its variable."""
    option = flag.option.partition("=")[0].removeprefix("--")
    return not names.isdisjoint({flag.name, option, option.lower(), flag.variable})


def _open_files(limits: str) -> str:
    """Return the soft limit of open files in the arguments of `ulimit`; empty if they set none."""
    match = re.search(r"(?:^|\s)-S?n\s*(\d+)", limits)
    return match[1] if match else ""
