"""Fit the steps that write a daemon's flags to the way in which a host really starts it.

| the flag | its step |
| --- | --- |
| has the desired value from another place, or in another spelling | is left out, so that nothing restarts |
| is computed in a file of variables | is left out if the process has that value, or it is an address or a name |
| differs, and the runbook's own place takes precedence | stays |
| differs in any other place, or the start reads none of the runbook's files | is refused, with that place |
| excludes a flag of the next start | is left out if the daemon finds the value by itself; otherwise it is refused |
| names another znode | is refused as `znodes.py` describes |

Sources: stout's `flags.hpp` (the command line overrides the environment; a flag that it has twice is fatal).
"""

from __future__ import annotations

import re
from abc import abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from runbook.errors import StepFailed
from runbook.remote.engine.step import Change, Step
from runbook.remote.hosts import Hosts
from runbook.services.common.daemon.flag_directory import FlagDirectory
from runbook.services.common.daemon.flags import ZK_FILE, ConfiguredFlag, Flags, FlagSource
from runbook.services.common.daemon.hiding import shown
from runbook.services.common.daemon.protection import without_digest
from runbook.services.common.daemon.spellings import same_machines
from runbook.services.common.daemon.start_script import UNKNOWN
from runbook.services.common.daemon.unit_file import split_words
from runbook.services.common.daemon.znodes import ZnodeFlag, refusal_of_cluster
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.site import HostParameters, Role
from runbook.steps import Directory, File, Lines
from runbook.steps.units import ReportOnlyStep

Fit = Callable[[HostParameters, Sequence[Step]], Sequence[Step]]

_DETECTED = frozenset({"ip", "hostname", "LIBPROCESS_IP", "mesos_user"})
"""Settings for which a daemon finds a value by itself. The checks of the chapters show whether it works."""


@dataclass(frozen=True)
class RefusedSettings(ReportOnlyStep):
    """Settings that are unknown, or cannot be put in force. The step fails, so that those after it are skipped."""

    unit: str
    message: str
    hint: str

    @classmethod
    def because(cls, unit: str, error: StepFailed) -> RefusedSettings:
        """Return the step that fails with `error`."""
        return cls(unit, error.message, error.hint or "")

    @property
    def label(self) -> str:
        return f"settings of {self.unit}"

    def plan(self, state: str, pending: frozenset[str] = frozenset()) -> Change | None:
        raise StepFailed(self.message, self.hint)


class DependsOnFlags(Step):
    """A step that needs to know the flags that are in force."""

    @abstractmethod
    def given(self, flags: Flags) -> Step:
        """Return the step for a daemon with these flags."""


@dataclass(frozen=True)
class DesiredFlag:
    """What a step writes to `path`: a flag, or a variable that is none. `line` sets `variable`, if there is one."""

    name: str
    value: str | None = field(repr=False)
    path: str
    variable: str = ""
    line: str = field(default="", repr=False)

    @property
    def place(self) -> str:
        """The place, as in `ConfiguredFlag.source`."""
        return f"{self.variable} in {self.path}" if self.variable else self.path


def fitting(source: FlagSource, hosts: Hosts, others: Mapping[Role, FlagSource] | None = None) -> Fit:
    """Read a daemon on these hosts once. Return the function that gives `fitted` steps for one of them.

    `others`: the daemons of other roles that share a znode with it.
    """
    flags = Flags.ask(source, hosts)
    refusal = refusal_of_cluster(hosts, flags, others or {})
    return lambda host, steps: fitted(steps, seen_from(host, flags[host.name]), refusal)


def seen_from(host: HostParameters, flags: Flags, registered: str | None = None) -> Flags:
    """Return flags whose values also equal other spellings of the same machines, as `host` resolves them.

    For `hostname` that holds only of the one in force, or `registered`: any other would cost a slave its tasks.
    """

    def same(name: str, value: str, desired: str) -> bool:
        if flags.source.same(name, value, desired):
            return True
        is_new_name = name == "hostname" and value != (registered or flags.value(name))
        return not is_new_name and same_machines(host, name, value, desired)

    implied = dict(flags.source.implied)
    if registered and "hostname" not in flags.effective:  # the slave found this name by itself
        implied["hostname"] = registered
    return replace(flags, source=replace(flags.source, same=same, implied=implied), host=host)


def fitted(steps: Sequence[Step], flags: Flags, refusal: StepFailed | None = None) -> tuple[Step, ...]:
    """Return `steps` without what the daemon already has, or only `RefusedSettings`. Steps about no flag stay.

    `refusal`: the result of `refusal_of_cluster`. It concerns only a daemon that does not run.
    """
    try:
        flags.require_known()
        if refusal and flags.launch.process is None:
            raise refusal
        return tuple(_fitted(steps, flags))
    except StepFailed as error:
        return (RefusedSettings.because(flags.source.unit, error),)


def desired_flags(steps: Sequence[Step], source: FlagSource) -> dict[str, str | None]:
    """Return the flags that `steps` write, by name; None for one that they remove."""
    url = _url(steps)
    return {flag.name: flag.value for step in steps for flag in _written(step, source, url)}


def _fitted(steps: Sequence[Step], flags: Flags) -> Iterator[Step]:
    url, source = _url(steps), flags.source
    written = [list(_written(step, source, url)) for step in steps]
    desired = [flag for group in written for flag in group]
    for flag in desired:
        if flag.name in source.znodes and not _is_excluded(flag, flags):
            _require_same_znode(flag, flags)
    needed = [flag for flag in desired if _is_needed(flag, flags)]
    needs_url = flags.names(ZK_FILE) or any(ZK_FILE in flag.line for flag in needed)
    files = [flag for flag in needed if not flag.variable and flag.value is not None]
    lacks_directory = flags.lacks_directory and source.directory not in map(_path, steps)
    for step, group in zip(steps, written, strict=True):
        if group and not any(flag in needed for flag in group):
            continue
        if lacks_directory and files and files[0] in group:
            yield Directory(source.directory)
        if isinstance(step, Lines) and not all(flag in needed for flag in group):
            lines = tuple(pair for pair, flag in zip(step.lines, group, strict=True) if flag in needed)
            yield replace(step, lines=lines)
        elif isinstance(step, FlagDirectory):
            if flags.uses_script:
                yield replace(step, written=frozenset())  # `_is_needed` has refused what would be set twice
        elif isinstance(step, Directory) and step.path == source.directory:
            if files:
                yield step
        elif needs_url or _path(step) not in (ZK_FILE, ZK_FILE.rpartition("/")[0]):
            yield step.given(flags) if isinstance(step, DependsOnFlags) else step


def _require_same_znode(desired: DesiredFlag, flags: Flags) -> None:
    url, upcoming = desired.value or "", flags.next_value(desired.name) or ""
    is_written = without_digest(upcoming) != without_digest(url) and not flags.source.same(desired.name, upcoming, url)
    ZnodeFlag(flags, desired.name, url).require_same(changes=is_written)


def _is_excluded(desired: DesiredFlag, flags: Flags) -> bool:
    """Return whether the next start has a flag in place of this one. Raises StepFailed if that cannot stay so."""
    names = flags.source.exclusive.get(desired.name, ())
    other = next((flags.upcoming[name] for name in names if name in flags.upcoming), None)
    if other is None:
        return False
    conflict = f"{flags.source.unit} does not start with both --{desired.name} and --{other.name} ({other.source})"
    if current := flags.upcoming.get(desired.name):
        raise StepFailed(f"{current.source}: {conflict}", "remove one of them, then run this again")
    if desired.name not in _DETECTED:
        raise StepFailed(conflict, f"remove --{other.name}, or manage this daemon without the runbook")
    return True


def _is_needed(desired: DesiredFlag, flags: Flags) -> bool:
    """Return whether a flag belongs in the runbook's own place. Raises StepFailed if it cannot be put in force."""
    if _is_excluded(desired, flags):
        return False
    source, name = flags.source, desired.name
    current = flags.upcoming.get(name) or flags.upcoming_variables.get(name)
    writable = flags.uses_script and not flags.elsewhere
    if current is None:
        default = source.implied.get(name)
        is_default = desired.value is None or (default is not None and source.same(name, default, desired.value))
        if writable:
            runs_without = flags.launch.process is not None and name not in flags.effective
            return desired.value is None or not (is_default and runs_without)
        if is_default or name in _DETECTED:
            return False
        raise _refusal(desired, None, flags)
    is_own = writable and current.source.rstrip("/") == desired.place
    if writable and name in flags.duplicates:  # `FlagDirectory` names both places
        return True
    if desired.value is None:
        return is_own and current.value != source.implied.get(name)
    if source.same(name, current.value, desired.value) and _digest(current.value) == _digest(desired.value):
        return is_own and _is_spelled_alike(desired, current, flags)
    if writable and not is_own and _is_computed_alike(desired, flags):
        return False
    loses_digest = _digest(current.value) and not _digest(desired.value)
    if is_own and not (loses_digest and ZK_FILE in desired.line):  # a step guards the credentials in its own file
        return True
    if ZK_FILE in desired.line and _comes_from_url_file(current, flags):
        return False  # the other place takes the URL from that file, which is written
    if writable and not loses_digest and _overrides(desired, current, source):
        return True
    raise _refusal(desired, current, flags)


def _is_computed_alike(desired: DesiredFlag, flags: Flags) -> bool:
    """Return whether a variable like `IP=$(hostname -i)` gives the flag, and nothing speaks against its value."""
    if not flags.is_computed(desired.name):
        return False
    running = flags.running_value(desired.name)
    if running is None:
        return desired.name in _DETECTED
    return flags.source.same(desired.name, running, desired.value or "")


def _comes_from_url_file(current: ConfiguredFlag, flags: Flags) -> bool:
    files, configured = flags.launch.files, flags.configured.get(current.name)
    text = files.get(current.source.rpartition(" in ")[2], configured.word if configured else "")
    return ZK_FILE in text and files.get(ZK_FILE, "").strip() == current.value


def _is_spelled_alike(desired: DesiredFlag, current: ConfiguredFlag, flags: Flags) -> bool:
    """Return whether the step would leave the content of its file as it is."""
    if desired.variable:
        return desired.line in flags.launch.files.get(desired.path, desired.line).splitlines()
    return flags.configured[current.name].value == desired.value and desired.path not in flags.unterminated


def _overrides(desired: DesiredFlag, current: ConfiguredFlag, source: FlagSource) -> bool:
    """Return whether the runbook's place takes precedence over the current one, without setting the flag twice."""
    if not current.variable:
        return False
    if current.variable != desired.variable:
        return source.flag_of(current.variable) is None
    later = source.defaults[source.defaults.index(desired.path) + 1 :]
    return not current.source.endswith(later)


def _refusal(desired: DesiredFlag, current: ConfiguredFlag | None, flags: Flags) -> StepFailed:
    start = flags.launch.next_start
    place = current.source if current else start.place if start else "its command line"
    name = desired.name if desired.name.isupper() else f"--{desired.name}"
    if current and UNKNOWN in current.value:
        hint = (
            "write the value there as plain text; or restart the daemon by hand: a slave after a drain, a master on "
            f"{KEEP_QUORUM}"
        )
        return StepFailed(f"{place}: could not determine {name} of {flags.source.unit} without running it", hint)
    return StepFailed(
        f"{place}: {name} of {flags.source.unit} is {shown(current.value) if current else 'not set'}, "
        f"expected {shown(desired.value or '')}; the runbook cannot change that through {desired.place}",
        "set it there and run this again, or give the parameters the current value",
    )


def _digest(url: str) -> str:
    return "" if url == without_digest(url) else url.rpartition("@")[0]


def _path(step: Step) -> str:
    return str(getattr(step, "path", ""))


def _content(step: Step) -> str | None:
    """Return what a step writes as the whole content of its file; None if it removes the file."""
    if isinstance(step, File):
        return (step.content if isinstance(step.content, str) else step.content.decode()).strip()
    return step.lines[0][1] if isinstance(step, Lines) else getattr(step, "value", None)


def _url(steps: Sequence[Step]) -> str | None:
    return next((_content(step) for step in steps if _path(step) == ZK_FILE), None)


def _written(step: Step, source: FlagSource, url: str | None) -> Iterator[DesiredFlag]:
    directory, _, name = _path(step).rpartition("/")
    if directory and directory == source.directory:
        yield DesiredFlag(name, _content(step), _path(step))
    elif isinstance(step, Lines) and step.path in source.defaults:
        for pattern, line in step.lines:
            variable = re.findall(r"(\w+)=", pattern)[-1]
            value = url if ZK_FILE in line else " ".join(split_words(line.partition("=")[2])) or None
            flag = source.flag_of(variable) or source.read_as_flag(variable)
            yield DesiredFlag(flag or variable, value, step.path, variable, line)
