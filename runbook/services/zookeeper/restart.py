"""What a member's process has and its next start would lack: options of the JVM, variables, user and zoo.cfg.

A process that was started from a login has inherited variables that no file of ZooKeeper sets. A start by zkServer.sh
gets them again. A unit cannot be given them, so such a restart is refused.

Sources: zkServer.sh and zkEnv.sh of ZooKeeper 3.4 to 3.8.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from runbook.errors import StepFailed
from runbook.facts.files import FileText, RealPath
from runbook.facts.processes import Process, ProcessDetails
from runbook.facts.system import ProgramPath
from runbook.remote.ssh.shell import quote
from runbook.secrets import MASK, mask_arguments
from runbook.services.common.daemon.hiding import hidden
from runbook.services.common.daemon.launch import DaemonProcess, Launch, LaunchQuery, NextStart
from runbook.services.common.daemon.start_script import UNKNOWN, Shell
from runbook.services.zookeeper.config import PROCESS, zoo_cfg_path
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
        site, running = member.site, member.process
        launch = _launch(member, running) if running else None
        if running is None or launch is None or (process := launch.process) is None:
            raise StepFailed("could not read the command line of ZooKeeper", "check the host, then run this again")
        same_starter = unit == member.unit
        edited = same_starter and (edited or (bool(unit) and not launch.unchanged))
        start = _Start(member, launch, process, launch.next_start if unit else None)
        inherited = {} if unit else start.needs(edited)
        missing, is_certain = start.lacks(inherited)
        if same_starter and not edited and not is_certain:  # the same files computed them for the process
            missing = {}
        if (other := config_of(member.host, running)) and not member.is_config(other):
            missing[f"the configuration {other} (expected {zoo_cfg_path(site)})"] = False
        if start.unit is not None:
            if site.zookeeper.user is None and same_starter:
                missing |= dict.fromkeys(launch.lost(options=False), False)
            config = start.unit.arguments[-1]
            is_path = re.fullmatch(r"/([\w/.-]| (?!/))+\.cfg", config)
            if is_path and config not in (process.arguments[-1], zoo_cfg_path(site)):
                missing[f"the configuration {process.arguments[-1]} (the unit has {config})"] = False
        changed = [setting for setting, has_successor in missing.items() if has_successor and edited]
        lost = [setting for setting in missing if setting not in changed]
        return cls(inherited, tuple(map(_masked, changed)), tuple(map(_masked, lost)))

    @property
    def exports(self) -> str:
        """The sh text that sets the inherited variables. It may contain secrets."""
        return "".join(f"export {name}={quote(value)}\n" for name, value in self.inherited.items())


def _launch(member: HostMember, process: ProcessDetails) -> Launch:
    """Return the launch of a process, with the files that zkServer.sh may read. Raises StepFailed if it is unknown."""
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

    def needs(self, edited: bool) -> dict[str, str]:
        """Return the variables of the process that the files do not provide.

        The scripts prepend to the flags and to the class path, which must not grow with every restart.
        """
        environment, (missing, _) = self.process.environment, self.lacks({})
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
            words = [word for word in environment.get(name, "").split() if _hidden(word) in wanted]
            if words:
                needed[name] = " ".join(reversed(dict.fromkeys(reversed(words))))  # the last one counts
        return needed

    def _has_other_java(self) -> bool:
        """Return whether the process runs another program than the `java` that a script would find."""
        host = self.member.host
        java = host.value(ProgramPath("java"))
        return java is None or host.need(RealPath(java)) != host.need(Process(self.process.pid)).program

    def lacks(self, inherited: Mapping[str, str]) -> tuple[dict[str, bool], bool]:
        """Return the missing settings, each with whether it gets another value; and whether the start is known."""
        command = self.unit.arguments if self.unit else ()
        by_script = not any(PROCESS in word for word in command)
        shell = Shell(self.launch.files, self.launch.absent)
        shell.export(self.unit.environment if self.unit else inherited, "")
        words, scripts = list(command), ""
        if by_script:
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
        missing = self._lacks_options(words, scripts) | self._lacks_variables(shell.variables, scripts)
        is_complete = shell.complete and (self.unit is None or self.unit.complete)
        read = [value for name, value in shell.variables.items() if _VARIABLES.fullmatch(name) and name != "CLASSPATH"]
        return missing, is_complete and not any(UNKNOWN in text for text in (*words, *read))

    def _lacks_options(self, words: list[str], scripts: str) -> dict[str, bool]:
        given, names = set(map(_hidden, words)), set(map(_name, words))
        exported = {_hidden(word) for name in _FLAGS for word in self.process.environment.get(name, "").split()}
        missing = {}
        for option in self.process.arguments[1:]:
            if not option.startswith("-") or option in ("-cp", "-classpath") or option in given:
                continue
            is_literal = re.search(rf"{re.escape(option)}(?!\S)", scripts)
            is_computed = f"{_name(option)}=$" in scripts and option not in exported  # its variable is compared
            if not is_literal and not is_computed:
                missing[option] = _name(option) in names
        return missing

    def _lacks_variables(self, variables: Mapping[str, str], scripts: str) -> dict[str, bool]:
        missing = {}
        for name, value in self.process.environment.items():
            if not _VARIABLES.fullmatch(name) or (name not in variables and f"export {name}" in scripts):
                continue
            is_extended = name in variables and (name == "CLASSPATH" or f"{name}={value}\n" in scripts)
            if not is_extended and hidden(name, variables.get(name, "")) != value:
                missing[f"{name}={value}"] = name in variables
        return missing


def _name(option: str) -> str:
    """Return an option of the JVM without its value."""
    match = _OPTION.match(option)
    return re.sub(":[-+]", ":", match[0]) if match else option


def _hidden(option: str) -> str:
    name, equals, value = option.partition("=")
    return f"{name}={hidden(name, value)}" if equals else option


def _masked(setting: str) -> str:
    return mask_arguments(re.sub(r"secret:\w+|(?<=[Dd]igest=)\S+", MASK, setting))
