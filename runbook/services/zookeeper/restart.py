"""Compare a member with its next start, to find the zoo.cfg keys, JVM options, variables or user that change.

A process that was started from a login has inherited variables that no file of ZooKeeper sets. A start by zkServer.sh
gets them again. A unit cannot be given them, so such a restart is refused.

Sources: zkServer.sh and zkEnv.sh of ZooKeeper 3.4 to 3.8.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from runbook._util.shell_text import Sh, sh
from runbook.engine.change import Change
from runbook.errors import StepFailed
from runbook.hosts.facts.files import FileText, RealPath
from runbook.hosts.facts.processes import Process, ProcessDetails
from runbook.hosts.facts.system import ProgramPath
from runbook.secrets import MASK, mask_arguments
from runbook.services.common.daemon.costs import add_foreign_gate, refuse_identity_changes
from runbook.services.common.daemon.hiding import hidden
from runbook.services.common.daemon.launch import DaemonProcess, Launch, LaunchQuery, NextStart
from runbook.services.common.daemon.loaded_file import SettingsFile
from runbook.services.common.daemon.settings import SettingStates, settings_of
from runbook.services.common.daemon.start_script import UNKNOWN, Shell
from runbook.services.zookeeper.config import DIRECTORIES, PROCESS, ZooCfg, foreign_settings, zoo_cfg_path
from runbook.services.zookeeper.member import HostMember, config_of, is_directory
from runbook.steps.services import started_at

QUERY = LaunchQuery("zookeeper", "java", f".*{PROCESS}", ".*/(zkServer[.]sh|java)")

_ENVIRONMENT_FILES = ("zookeeper-env.sh", "java.env")
_SCRIPTS = ("bin/zkServer.sh", "bin/zkEnv.sh", "libexec/zkEnv.sh")
_FLAGS = ("SERVER_JVMFLAGS", "JVMFLAGS")
_VARIABLES = re.compile(
    r"ZOO_\w+|ZOOCFGDIR|ZOOPIDFILE|ZK_SERVER_HEAP|JMX\w+|JAVA_HOME|JAVA_TOOL_OPTIONS|(JDK)?_JAVA_OPTIONS|CLASSPATH"
    r"|KRB5\w+|LD_\w+|MALLOC_\w+|TZ"
)
"""The other variables that the scripts or the JVM read."""
_OPTION = re.compile(r"-X(?:m[xsn]|ss)|-XX:[-+]?\w+|-[^=:]+")
_DEFAULT_HEAP = "-Xmx1000m"  # zkEnv.sh, from 3.5 on


def settings_to_activate(member: HostMember) -> SettingStates:
    """Return the keys that others may have written to zoo.cfg after the member started. Raises FactUnknown."""
    if member.process is None:
        return SettingStates("zookeeper")
    file = SettingsFile(
        "zookeeper",
        member.files.path,
        "zoo.cfg",
        _select_nondefault_keys(member.config),
        parse=lambda backup: _select_nondefault_keys(ZooCfg.parse(backup.data)),
    )
    return file.edited_since(started_at(member.host, member.process), member.host, _get_declared(member))


def find_undeclared_keys(member: HostMember) -> list[str]:
    """Return the keys of zoo.cfg that the parameters do not set, and that differ from their defaults."""
    known = (*_get_declared(member), *member.config.groups)
    return list(foreign_settings(member.config, known, member.config.servers))


def _get_declared(member: HostMember) -> Mapping[str, object]:
    own = next((host for host in member.site.hosts if host.name == member.host.name), None)
    return member.site.declared(own, "zookeeper") if own else member.site.zookeeper.settings


def _select_nondefault_keys(config: ZooCfg) -> dict[str, str]:
    """Return the keys that differ from their defaults. Directories and members have guards of their own."""
    return foreign_settings(config, (*DIRECTORIES, *config.groups), config.servers)


def refuse_moved_data(member: HostMember, zoo_cfg: str, reported: Mapping[str, tuple[str, str]]) -> None:
    """Raise StepFailed if others have changed a directory in the file `zoo_cfg` since the process started.

    `reported`: its `running_differences`. A process that does not report its directories has at least created
    version-2 in them. What the parameters change was judged before it was written.
    """
    for key in DIRECTORIES:
        if key not in reported:
            continue
        running, upcoming = reported[key]
        real_running, real_upcoming = member.files.resolved(running, upcoming)
        if not real_upcoming or real_running != real_upcoming:
            refuse_identity_changes(_describe_directory_change(key, running, upcoming, zoo_cfg))
    logs = member.files.path_of("dataLogDir")
    if logs and not is_directory(member.host, f"{logs}/version-2"):
        refuse_identity_changes(_describe_directory_change("dataLogDir", "another directory", logs, zoo_cfg))


def _describe_directory_change(key: str, old: str, new: str, zoo_cfg: str) -> SettingStates:
    return SettingStates("zookeeper", [key], settings_of({key: old}, "its process"), settings_of({key: new}, zoo_cfg))


@dataclass(frozen=True)
class MemberRestart:
    """The comparison of a running member with its next start.

    inherited: the variables that the start needs in order to keep the settings.
    changed: the settings that get another value from a file that was edited after the process started.
    lost: the other settings that the start lacks. Secrets are masked in both lists.
    """

    inherited: Mapping[str, str] = field(repr=False)
    changed: tuple[str, ...]
    lost: tuple[str, ...]

    @classmethod
    def read(cls, member: HostMember, unit: str, edited: bool) -> MemberRestart:
        """Compare the process of a member with a start by `unit`, or by zkServer.sh if that is empty.

        `edited`: whether a file of ZooKeeper is newer than the process. Raises StepFailed if the process is unknown.
        """
        start = _Start.read(member, unit)
        same_starter = unit == member.unit
        has_edited_unit = bool(unit) and not start.launch.unchanged
        edited = same_starter and (edited or has_edited_unit)
        inherited = {} if unit else start.needs(edited)
        missing, is_certain = start.lacks(inherited)
        if same_starter and not edited and not is_certain:  # the same files computed them for the process
            missing = {}
        missing |= dict.fromkeys(start.lacks_identity(same_starter), False)
        changed = [setting for setting, has_successor in missing.items() if has_successor and edited]
        lost = [setting for setting in missing if setting not in changed]
        return cls(inherited, tuple(map(_mask_secrets, changed)), tuple(map(_mask_secrets, lost)))

    def guarded(self, restart: Change, edited: Sequence[str]) -> Change:
        """Return `restart` with the inherited variables, behind a gate if it activates changes by others.

        `edited` describes each file that others have changed since the process started.
        """
        if self.inherited:
            note = f" kept from the process: {', '.join(self.inherited)}\n"
            restart = replace(restart, diff=restart.diff + note, payload=replace(restart.payload, shell=self.exports))
        waiting = [*edited, *(f"{setting} gets another value" for setting in self.changed)]
        return add_foreign_gate(restart, waiting, f"the restart activates changes by others: {'; '.join(waiting)}")

    @property
    def exports(self) -> Sh:
        """The sh text that sets the inherited variables. It may contain secrets."""
        return Sh("").join(sh(t"export {name}={value}\n") for name, value in self.inherited.items())


def _read_launch(member: HostMember, process: ProcessDetails) -> Launch:
    """Return how a process was started, with the files that zkServer.sh may read. Raises StepFailed if unknown."""
    host, zookeeper = member.host, member.site.zookeeper
    paths = [f"{conf}/{name}" for conf in (zookeeper.conf_dir, f"{zookeeper.home}/conf") for name in _ENVIRONMENT_FILES]
    paths += [f"{zookeeper.home}/{name}" for name in _SCRIPTS]
    host.load([*QUERY.needed_facts, *map(FileText, paths)])
    launch = QUERY.read(host, process.pid)
    launch.require_known()
    files = {file.path: file for file in host.existing(map(FileText, paths)) if file.kind == "file"}
    return replace(
        launch,
        files={**launch.files, **{path: file.text for path, file in files.items()}},
        absent=launch.absent | (set(paths) - files.keys()),
        unchanged=launch.unchanged and all(file.changed <= started_at(host, process) for file in files.values()),
    )


@dataclass(frozen=True, repr=False)
class _Start:
    """The next start of `process`, by `unit` or else by zkServer.sh."""

    member: HostMember
    launch: Launch
    process: DaemonProcess
    unit: NextStart | None

    @classmethod
    def read(cls, member: HostMember, unit: str) -> _Start:
        """Read the member's process and, if `unit` is given, its next start. Raises StepFailed if unknown."""
        launch = _read_launch(member, member.process) if member.process else None
        if launch is None or launch.process is None:
            raise StepFailed(
                "could not read the command line of ZooKeeper",
                "check that ZooKeeper runs and that the SSH user can read /proc/PID/cmdline, then repeat this command",
            )
        return cls(member, launch, launch.process, launch.next_start if unit else None)

    def lacks_identity(self, same_starter: bool) -> list[str]:
        """Describe the zoo.cfg and the user of the process, each only if the next start would use another."""
        member = self.member
        assert member.process is not None
        expected = zoo_cfg_path(member.site)
        lost = []
        loaded = config_of(member.host, member.process)
        if loaded and not member.is_config(loaded):
            lost.append(f"the configuration {loaded} (expected {expected})")
        if self.unit is None:
            return lost
        if member.site.zookeeper.user is None and same_starter:
            lost += self.launch.lost(options=False)
        running, upcoming = self.process.arguments[-1], self.unit.arguments[-1]
        is_path = re.fullmatch(r"/([\w/.-]| (?!/))+\.cfg", upcoming)
        if is_path and upcoming not in (running, expected):
            lost.append(f"the configuration {running} (the unit has {upcoming})")
        return lost

    def needs(self, edited: bool) -> dict[str, str]:
        """Return the variables of the process that the next start must inherit, because no file sets them.

        The scripts prepend to the flags and to the class path, which must not grow with every restart.
        """
        environment = self.process.environment
        missing, _ = self.lacks({})
        wanted = {setting for setting, has_successor in missing.items() if not (has_successor and edited)}
        needed = {
            name: value
            for name, value in environment.items()
            if f"{name}={value}" in wanted and not value.startswith("secret:")
        }
        if "CLASSPATH" in needed:
            needed["CLASSPATH"] = ":".join(dict.fromkeys(needed["CLASSPATH"].split(":")))
        if self.process.arguments[0] == "java" and "PATH" in environment and self._has_other_java():
            needed["PATH"] = environment["PATH"]
        for name in _FLAGS:
            words = [word for word in environment.get(name, "").split() if _hide_secret_value(word) in wanted]
            if words:
                needed[name] = " ".join(reversed(dict.fromkeys(reversed(words))))  # the last one counts
        return needed

    def _has_other_java(self) -> bool:
        """Return whether the process runs another program than the `java` that a script would find."""
        host = self.member.host
        java = host.value(ProgramPath("java"))
        return java is None or host.need(RealPath(java)) != host.need(Process(self.process.pid)).program

    def lacks(self, inherited: Mapping[str, str]) -> tuple[dict[str, bool], bool]:
        """Return `(missing, is_certain)`: the process's options and variables that a start with `inherited` lacks.

        Each maps to whether it gets another value. The second result is whether the start could be fully predicted.
        """
        command = self.unit.arguments if self.unit else ()
        shell = Shell(self.launch.files, self.launch.absent)
        shell.export(self.unit.environment if self.unit else inherited, "")
        if any(PROCESS in word for word in command):  # the unit runs Java itself
            words, scripts = list(command), ""
        else:
            words, scripts = self._follow_scripts(shell)
        missing = self._find_missing_options(words, scripts) | self._find_missing_variables(shell.variables, scripts)
        is_complete = shell.complete and (self.unit is None or self.unit.complete)
        read = [value for name, value in shell.variables.items() if _VARIABLES.fullmatch(name) and name != "CLASSPATH"]
        return missing, is_complete and not any(UNKNOWN in text for text in (*words, *read))

    def _follow_scripts(self, shell: Shell) -> tuple[list[str], str]:
        """Source the environment files into `shell`, as zkServer.sh does. Return the JVM options and script code."""
        zookeeper = self.member.site.zookeeper
        conf = f"{zookeeper.home}/conf"
        if "ZOOCFGDIR" in self.process.environment or not is_directory(self.member.host, conf):
            conf = zookeeper.conf_dir
        for name in _ENVIRONMENT_FILES:
            shell.source(f"{conf}/{name}")
        words = [word for name in _FLAGS for word in shell.variables.get(name, "").split()]
        texts = [text for path, text in shell.files.items() if path.endswith(("/zkServer.sh", "/zkEnv.sh"))]
        scripts = re.sub(r"""(?m)^\s*(#|echo ).*|["']""", "", "\n".join(texts))
        if "ZK_SERVER_HEAP" in scripts and "ZK_SERVER_HEAP" in shell.variables:
            words.append(f"-Xmx{shell.variables['ZK_SERVER_HEAP']}m")
        elif "ZK_SERVER_HEAP" in scripts:
            scripts += f" {_DEFAULT_HEAP}"
        return words, scripts

    def _find_missing_options(self, words: list[str], scripts: str) -> dict[str, bool]:
        """Return the process's JVM options that `words` and `scripts` lack, each with whether it gets a new value."""
        given, names = set(map(_hide_secret_value, words)), set(map(_strip_option_value, words))
        exported = {
            _hide_secret_value(word) for name in _FLAGS for word in self.process.environment.get(name, "").split()
        }
        missing = {}
        for option in self.process.arguments[1:]:
            if not option.startswith("-") or option in ("-cp", "-classpath") or option in given:
                continue
            is_literal = re.search(rf"{re.escape(option)}(?!\S)", scripts)
            # The variable of a computed option is compared instead.
            is_computed = f"{_strip_option_value(option)}=$" in scripts and option not in exported
            if not is_literal and not is_computed:
                missing[option] = _strip_option_value(option) in names
        return missing

    def _find_missing_variables(self, variables: Mapping[str, str], scripts: str) -> dict[str, bool]:
        """Return the process's `NAME=value` pairs that the start lacks, each with whether it gets a new value."""
        missing = {}
        for name, value in self.process.environment.items():
            if not _VARIABLES.fullmatch(name) or (name not in variables and f"export {name}" in scripts):
                continue
            is_extended = name in variables and (name == "CLASSPATH" or f"{name}={value}\n" in scripts)
            if not is_extended and hidden(name, variables.get(name, "")) != value:
                missing[f"{name}={value}"] = name in variables
        return missing


def _strip_option_value(option: str) -> str:
    """Return an option of the JVM without its value."""
    match = _OPTION.match(option)
    return re.sub(":[-+]", ":", match[0]) if match else option


def _hide_secret_value(option: str) -> str:
    name, equals, value = option.partition("=")
    return f"{name}={hidden(name, value)}" if equals else option


def _mask_secrets(setting: str) -> str:
    return mask_arguments(re.sub(r"secret:\w+|(?<=[Dd]igest=)\S+", MASK, setting))
