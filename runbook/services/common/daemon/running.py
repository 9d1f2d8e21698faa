"""Find the settings in which the process of a Mesos master, a slave or Marathon differs from its files.

The functions take `Flags`, a reading of one daemon: `running` has the settings of the process, and `upcoming` those
that its next start would read. They do not contact the host, and change nothing.

- A setting is *in force* if the process runs with the value in the files.
- A setting is *foreign* if neither the parameters nor the package set it. It *waits* if it is not in force yet.
- `allowed` holds the names that the parameters declare or accept. These do not count as foreign.
"""

import re

from runbook.services.common.daemon.flag_source import SETTING_VARIABLES, ZK_FILE, ConfiguredFlag, FlagSource
from runbook.services.common.daemon.flags import Flags, is_computed_again
from runbook.services.common.daemon.hiding import shown
from runbook.services.common.daemon.launch import MANAGER, DaemonProcess
from runbook.services.common.daemon.settings import SettingStates

_SHELL_VARIABLES = frozenset(
    {"PATH", "HOME", "PWD", "OLDPWD", "SHLVL", "USER", "LOGNAME", "SHELL", "TERM", "LD_LIBRARY_PATH", "_"}
)
"""Variables that a file may extend (`PATH=$PATH:…`). They are not compared: their earlier value is unknown."""


def settings_in_use(flags: Flags, allowed: frozenset[str]) -> SettingStates:
    """Return a comparison whose `changes()` are the settings that the process should have loaded, but has not.

    Left out: waiting foreign flags, and computed values, for which the time of a file decides. The comparison is empty
    if no process shows its flags, or if a shell cannot parse the files.
    """
    if not flags.running or (flags.uses_script and not flags.is_parsed):
        return SettingStates(flags.source.role)
    waiting = {flag.name for flag in waiting_flags(flags, allowed)}
    in_files = [name for name in flags.upcoming if name not in waiting and _is_compared(flags, name, allowed)]
    removed = [name for name in flags.running if _was_removed(flags, name)]
    return SettingStates(
        flags.source.role,
        names=[*in_files, *removed],
        running=flags.running,
        upcoming=flags.upcoming,
        same=lambda name, _old, _new: in_force(flags, flags.upcoming[name]) is not False,
    )


def _is_compared(flags: Flags, name: str, allowed: frozenset[str]) -> bool:
    """Return whether to compare the setting `name` of the files with the process.

    It must have a known value. It must also be in a file of the package, managed by the runbook, or `allowed`.
    """
    flag = flags.upcoming[name]
    if not flag.is_known:
        return False
    if name not in flags.running and in_force(flags, flag) is not False:
        return False  # such as a variable that only the start script reads
    is_packaged = flags.uses_script and flags.source.reads(flag.path)
    return is_packaged or name in flags.source.own or flag.is_among(allowed)


def _was_removed(flags: Flags, name: str) -> bool:
    """Return whether the process has a setting that was since removed from its files.

    That is assumed only of what the package's start script passes on, and of what the parameters declare.
    """
    flag = flags.running[name]
    if name in flags.upcoming or flags.next_value(name) == flag.value:
        return False
    is_packaged = flags.uses_script and (flag.is_flag or name.startswith(("LIBPROCESS_", "GLOG_")))
    return is_packaged or name in flags.declared


def running_differences(flags: Flags, allowed: frozenset[str]) -> dict[str, tuple[str, str]]:
    """Return the running and the configured value of each setting that differs, masked and labelled for a plan.

    An example is `{"process, --port": ("--port=5051", "--port=5052 (/etc/mesos-slave/port)")}`.
    """
    differences = {}
    for change in settings_in_use(flags, allowed).changes():
        label, running, configured = _describe_difference(flags, change.name)
        differences[f"process, {label}"] = (running, configured)
    return differences


def _describe_difference(flags: Flags, name: str) -> tuple[str, str, str]:
    """Return the label of a setting, its running value and its configured one, masked."""
    old, new = flags.running.get(name), flags.upcoming.get(name)
    if name == "ULIMIT" and new and flags.launch.process:
        return "open files", flags.launch.process.open_files, f"{_parse_open_files(new.value)} ({new.origin})"
    variable = (old or flags.upcoming[name]).variable
    if variable and (old or not flags.source.flag_of(variable)):
        running = shown(old.value) if old else "(not set)"
        configured = f"{shown(new.value)} ({new.path})" if new else "(no file sets it)"
        return variable, running, configured
    running = old.masked_option if old else "(not set)"
    configured = f"{new.masked_option} ({new.origin})" if new else "(no file sets it)"
    return f"--{name}", running, configured


def waiting_flags(flags: Flags, allowed: frozenset[str] = frozenset()) -> list[ConfiguredFlag]:
    """Return the foreign flags and variables that are in the files but not in the process, except `allowed` ones."""
    return [flag for flag in foreign_flags(flags, allowed) if in_force(flags, flag) is False]


def unloaded_from(flags: Flags, path: str) -> dict[str, str] | None:
    """Describe, by name, the settings that were set in or removed from the file `path` since the process loaded it.

    Return None if the file cannot be compared with the process, for instance because it holds no flags.
    """
    is_compared = flags.running and flags.is_parsed and flags.uses_script
    if not is_compared or not (path == ZK_FILE or flags.source.reads(path)):
        return None
    unloaded = {}
    for name, flag in flags.upcoming.items():
        is_from_file = _is_set_in(flag, path) or (path == ZK_FILE and name in flags.source.znodes)
        if is_from_file and in_force(flags, flag) is False:
            unloaded[name] = flag.masked_option
    file_name = path.removeprefix(f"{flags.source.directory}/").partition("/")[0].removeprefix("?")
    for name in flags.running:
        belongs_in_file = path in flags.source.defaults or flags.source.switch(file_name)[0] == name
        if belongs_in_file and _was_removed(flags, name):
            unloaded[name] = f"{name} is not set"
    return unloaded


def _is_set_in(flag: ConfiguredFlag, path: str) -> bool:
    """Return whether `path` is the file that sets `flag`, or lies in the directory that sets it."""
    return f"{path}/".startswith(f"{flag.path.rstrip('/')}/")


def in_force(flags: Flags, flag: ConfiguredFlag) -> bool | None:
    """Return whether the process runs with this value of a flag or variable; None if that cannot be determined."""
    process = flags.launch.process
    if process is None or not flags.running or flag.name in _SHELL_VARIABLES:
        return None
    if not flag.is_known:
        return is_computed_again(flags, flag)
    if flag.name == "ULIMIT":
        return _has_limit(flags, process, _parse_open_files(flag.value))
    becomes_flag = flag.is_flag and (flags.source.flag_of(flag.variable) or not flags.uses_script)
    if not flag.variable or becomes_flag:
        return flags.running_value(flag.name) == flag.value
    return _has_variable(flags, process, flag)


def _has_limit(flags: Flags, process: DaemonProcess, limit: str) -> bool | None:
    """Return whether the process has this limit of open files; None if it is unknown or no script applies it."""
    if not (limit and process.open_files and flags.uses_script):
        return None
    return limit == process.open_files


def _has_variable(flags: Flags, process: DaemonProcess, flag: ConfiguredFlag) -> bool | None:
    """Return whether the environment of the process has the value of `flag`; None if it cannot show that.

    A missing variable equals an empty one.
    """
    source = flags.source
    if flag.variable in process.environment:
        return source.variable(flag.variable, process.environment[flag.variable], "").value == flag.value
    # Some start scripts do not export the variables in their files. Then the process has none of them.
    names = {other.variable for other in flags.assigned if other.path in source.defaults} - _SHELL_VARIABLES
    is_unexported = flags.uses_script and flag.path in source.defaults and names.isdisjoint(process.environment)
    if is_unexported or flag.path == MANAGER:
        return None
    return not flag.value


def _parse_open_files(limits: str) -> str:
    """Return the soft limit of open files in the arguments of `ulimit`; empty if they set none."""
    match = re.search(r"(?:^|\s)-S?n\s*(\d+)", limits)
    return match[1] if match else ""


def foreign_flags(flags: Flags, allowed: frozenset[str] = frozenset()) -> list[ConfiguredFlag]:
    """Return the foreign flags and variables of the next start that are not `allowed`."""
    if flags.uses_script:
        foreign = [flag for flag in flags.assigned if _is_foreign_to_script(flag, flags.source)]
    else:
        foreign = [flag for flag in flags.upcoming.values() if flag.is_flag and flag.name not in flags.source.own]
    return [flag for flag in foreign if not flag.is_among(allowed)]


def _is_foreign_to_script(flag: ConfiguredFlag, source: FlagSource) -> bool:
    """Return whether a setting affects the daemon, and neither the package nor the runbook put it there."""
    if flag.path == MANAGER:
        return flag.is_flag or re.fullmatch(f"LD_.+|{SETTING_VARIABLES}", flag.name) is not None
    if flag.name in source.own:
        return flag.path in source.defaults and flag.origin != source.home(flag.name, None).origin
    has_effect = flag.is_flag or not (source.flag_of(flag.name) or flag.name.startswith(source.no_flags))
    is_shipped = source.shipped.get(flag.origin) == flag.value
    return has_effect and source.reads(flag.path) and not is_shipped
