"""Compare the running Docker with its next start, to refuse or gate a restart that would change its settings.

Source: dockerd's reference.
"""

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

from runbook.engine.change import Change
from runbook.engine.diff import before_after
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.docker import (
    DAEMON_NAMES,
    DAEMON_WORD,
    LONG_OPTIONS,
    SETTINGS,
    UNIT,
    DaemonOption,
    daemon_options,
    docker_daemon,
)
from runbook.hosts.facts.files import text_of
from runbook.services.common.daemon.containers import running_daemons
from runbook.services.common.daemon.costs import ACTIVATE, DROP, Cost, add_cost_gates, cost_of
from runbook.services.common.daemon.hiding import shown
from runbook.services.common.daemon.launch import Launch, LaunchQuery
from runbook.services.common.daemon.loaded_file import SettingsFile
from runbook.services.common.daemon.settings import SettingStates
from runbook.services.common.daemon.start_script import UNKNOWN
from runbook.services.docker.running import REPORTED
from runbook.services.docker.settings import DaemonJson, key_of, reads_other_file
from runbook.steps.services import started_at

QUERY = LaunchQuery(UNIT, DAEMON_NAMES, DAEMON_WORD, f".*/s?bin/{DAEMON_NAMES}")

VARIABLES = r"(?i:(https?|no)_proxy)|DOCKER_(TMPDIR|DRIVER|RAMDISK|CERT_PATH)"
"""Matches the variables that configure Docker."""


@dataclass(frozen=True, repr=False)
class DockerRestart:
    """The running Docker and its next start."""

    host: HostFacts
    launch: Launch
    declared: Mapping[str, Any] | None = None
    """The settings that are written to daemon.json before that start."""

    @classmethod
    def of(cls, host: HostFacts, declared: Mapping[str, Any] | None = None) -> DockerRestart:
        """Read a host. If that fails, `launch` has a problem. The methods raise FactUnknown for further facts."""
        return cls(host, QUERY.read(host), declared)

    @cached_property
    def settings(self) -> DaemonJson:
        """daemon.json, compared with the running daemon."""
        return DaemonJson.of(self.host, self.declared)

    @property
    def is_read(self) -> bool:
        """Whether the process of the daemon itself was found, and not only a wrapper."""
        process = self.launch.process
        return process is not None and bool(re.fullmatch(f"(.*/)?{DAEMON_NAMES}", process.arguments[0]))

    def next_value(self, option: str) -> str | None:
        """Return the value that the command of the next start or daemon.json is known to give an option, or None."""
        if self.launch.next_start is None:
            return None
        given = dict(self.next_options)
        if "--config-file" not in given:
            given = dict(_guess_options(self.settings.content)) | given
        value = given.get(option)
        return None if value is None or UNKNOWN in value else value

    @property
    def next_restores(self) -> bool:
        """Whether the next start is known to have live-restore."""
        return self.next_value("--live-restore") == "true"

    @property
    def next_driver(self) -> str:
        """The storage driver that the next start is known to be given; empty if Docker may choose it."""
        start = self.launch.next_start
        return self.next_value("--storage-driver") or (start.environment.get("DOCKER_DRIVER", "") if start else "")

    def other_options(self) -> tuple[str, str] | None:
        """Return the options of the process and of the next start, masked, if they are known to differ."""
        process, start = self.launch.process, self.launch.next_start
        if process is None or start is None or not self.is_read or UNKNOWN in "".join(start.arguments):
            return None
        if sorted(_parse_options(process.arguments)) == sorted(self.next_options):
            return None
        return _format_arguments(process.arguments), _format_arguments(start.arguments)

    def guarded(self, change: Change, given_up: Callable[[str], bool] = lambda entry: False) -> Change:
        """Return a change that restarts Docker, behind a gate if it activates settings that others wrote.

        `given_up` is true for insecure registries that the caller removes on purpose. Raises StepFailed if Docker would
        lose a setting, get another storage or bridge, or cannot be read.
        """
        if change.review.after_crash:
            return with_reported_settings(self.settings, change)
        self.refuse_daemons()
        self._refuse_obstacles(given_up)
        change = with_reported_settings(self.settings, change)
        if "restart" in change.actions:
            change = add_cost_gates(change, settings_to_activate(self.host, self.declared or {}))
        if gained := [option for option in self._find_gained_options() if option[0] != "--insecure-registry"]:
            return change.with_gate(
                ACTIVATE, f"the restart activates {describe_options(gained)}, which the runbook did not set"
            )
        return change

    def require_allowed(self) -> None:
        """Raise StepFailed if `guarded` would refuse a restart. Its gates are left to the step that restarts."""
        self.guarded(Change("restart", actions=("restart",)))

    def _refuse_obstacles(self, given_up: Callable[[str], bool]) -> None:
        """Raise StepFailed if a restart has any of the harmful effects that `obstacles` lists."""
        if obstacles := self.obstacles(given_up):
            place = self.launch.next_start.place if self.launch.next_start else "its unit"
            raise StepFailed(
                f"Docker is not restarted: it would {'; '.join(obstacles)}",
                f"correct {place} or the files that it names; or drain the host, and restart Docker by hand",
            )

    def refuse_daemons(self) -> None:
        """Raise StepFailed if a daemon of the cluster runs in a container, which a restart of Docker may end."""
        if daemons := list(running_daemons(self.host)):
            raise StepFailed(
                f"a restart or stop of Docker may end a daemon of the cluster: {'; '.join(map(str, daemons))}",
                "restart or stop Docker by hand on one host at a time, only while `runbook status` shows all "
                "daemons healthy",
            )

    def obstacles(self, given_up: Callable[[str], bool] = lambda entry: False) -> list[str]:
        """Return the harm of a restart: lost options, new ones that end tasks or hide data, or one set twice.

        Raises StepFailed if Docker cannot be read.
        """
        self.launch.require_known()
        process = self.launch.process
        if process is None or not self.is_read:
            raise StepFailed(
                "could not read the command line of Docker",
                "check that Docker runs and that the SSH user can read /proc/PID/cmdline, then repeat this command",
            )
        if process.unit != QUERY.unit:
            return [f"start beside process {process.pid}, which docker.service did not start"]
        dropped = self._find_dropped_options(given_up)
        lost = self.launch.lost(VARIABLES, options=False)
        if dropped:
            lost.append(describe_options(dropped))
        vital = [option for option in self._find_gained_options() if _is_vital(option)]
        obstacles = [f"lose {', '.join(lost)}"] if lost else []
        if vital:
            obstacles.append(f"switch to {describe_options(vital)}")
        twice = dict(self.next_options).keys() & dict(_guess_options(self.settings.content)).keys()
        if names := sorted(name for name in twice if name != "--insecure-registry"):  # chapter 7 repairs that one
            obstacles.append(f"fail, because both its command and {SETTINGS} set {', '.join(names)}")
        return obstacles

    def require_file_decides(self, keys: Sequence[str]) -> None:
        """Raise StepFailed if the next start would not read these keys of daemon.json, or would fail at one."""
        self.launch.require_known()
        start, process = self.launch.next_start, self.launch.process
        if start is None:
            return
        options = dict(self.next_options)
        if process is not None and (not start.complete or UNKNOWN in "".join(start.arguments)):
            options |= _parse_options(process.arguments)
        if other := options.get("--config-file"):
            message = f"{start.place} starts Docker with --config-file={other}, and the runbook writes {SETTINGS}"
            raise StepFailed(
                message, "remove that option, or remove the `settings` of docker for this host from the parameters"
            )
        if twice := [name for name in options if key_of(name) in keys or (name == "--data-root" and "graph" in keys)]:
            message = f"{start.place} gives Docker {twice[0]}, and Docker does not start if {SETTINGS} sets that too"
            raise StepFailed(message, "remove the option there, or remove its key from the `settings` of docker")

    def rewriting(self, drop_in: str, change: Change, given_up: Callable[[str], bool]) -> Change:
        """Return `guarded(change)` for a restart before which `drop_in` is rewritten from the unit's current command.

        The unit may have been edited: lost options add a gate, and vital differences raise StepFailed.
        """
        change = self.guarded(change, given_up)
        if change.review.after_crash or drop_in not in self.launch.unit_files:
            return change
        without_drop_in = DockerRestart(self.host, replace(QUERY, without=drop_in).read(self.host))
        without_drop_in.launch.require_known()
        dropped = without_drop_in._find_dropped_options(given_up)
        if vital := [option for option in (*dropped, *without_drop_in._find_gained_options()) if _is_vital(option)]:
            raise StepFailed(
                f"Docker is not restarted: the running daemon and its systemd unit differ in {describe_options(vital)}",
                f"correct the unit; or drain the host, remove {drop_in}, and restart Docker by hand",
            )
        return change.with_gate(DROP, f"the unit no longer has {describe_options(dropped)}") if dropped else change

    def _find_dropped_options(self, given_up: Callable[[str], bool]) -> list[DaemonOption]:
        """Return the options of the process that the next start lacks, except the registries that are `given_up`."""
        return [
            (name, value)
            for name, value in _parse_options(self.launch.process.arguments if self.launch.process else ())
            if not self._is_option_kept(name, value) and not (name == "--insecure-registry" and given_up(value))
        ]

    @property
    def next_options(self) -> list[DaemonOption]:
        """The options in the command of the next start."""
        return _parse_options(self.launch.next_start.arguments) if self.launch.next_start else []

    def _is_option_kept(self, name: str, value: str) -> bool:
        """Return whether the next start still has this option of the process, in its command or in daemon.json.

        The candidate None stands for an option that was not found. It counts as kept if the next command cannot be
        fully predicted, and no file of the unit has changed since the process started.
        """
        if (name, value) == ("--host", "fd://"):  # the default socket takes its place
            return True
        upcoming = [*self.next_options, *_guess_options(self.settings.content)]
        candidates: list[str | None] = [other for key, other in upcoming if key == name]
        return any(self.launch.keeps(value, other) for other in (*candidates, None))

    def _find_gained_options(self) -> list[DaemonOption]:
        """Return the next start's options that the process lacks, except a packaged unit's. Raises FactUnknown."""
        reported = self.settings.reported
        current = [
            *_parse_options(self.launch.process.arguments if self.launch.process else ()),
            ("--storage-driver", reported.get("Storage Driver")),
            ("--data-root", reported.get("Docker Root Dir")),
        ]
        added = [option for option in self.next_options if option not in current and not is_packaged(option)]
        # A value that cannot be worked out is the present one, as long as the start's files are unchanged.
        gained = [option for option in added if not (UNKNOWN in "".join(option) and self.launch.unchanged)]
        if dict(gained).keys() & {"--storage-driver", "--data-root"}:  # Docker may have chosen the same by itself
            self.settings.require_answer()
        return gained


def with_reported_settings(file: DaemonJson, change: Change) -> Change:
    """Return `change` with the gates for settings of daemon.json that `docker info` shows to be not in use yet.

    Raises StepFailed for a restart after which Docker would not start, or not find its images.
    """
    if "restart" not in change.actions:
        return change
    if file.invalid:
        raise StepFailed(f"Docker would not start again: {file.invalid}", "correct the file; Docker still runs")
    if file.content.keys() & {*REPORTED, "graph", "exec-opts"}:
        file.require_answer()
    if file.unreported:
        note = f" {SETTINGS} also sets {', '.join(file.unreported)}: Docker does not report their current values\n"
        change = replace(change, diff=change.diff + note)
    refused = [name for name in file.foreign if cost_of("docker", name) is Cost.IDENTITY]
    change = add_cost_gates(change, file.in_use.only({*file.due, *refused}))
    if not file.foreign:
        return change
    consequence = f"the restart activates {file} of {SETTINGS}, which the runbook did not write"
    return replace(change, diff=change.diff + before_after(file.foreign)).with_gate(ACTIVATE, consequence)


def settings_to_activate(host: HostFacts, declared: Mapping[str, Any]) -> SettingStates:
    """Return the unreported keys that others may have written after Docker started. Raises FactUnknown."""
    daemon = docker_daemon(host)
    if daemon is None or reads_other_file(daemon):
        return SettingStates("docker")
    values = _parse_unreported_settings(text_of(host, SETTINGS) or "")
    file = SettingsFile(
        "docker", SETTINGS, SETTINGS, values, parse=lambda backup: _parse_unreported_settings(backup.text)
    )
    return file.edited_since(started_at(host, daemon), host, declared)


def find_unloaded_settings(host: HostFacts, declared: Mapping[str, Any]) -> SettingStates:
    """Return the declared keys that `docker info` omits, unless Docker has loaded their values. Raises FactUnknown."""
    if not declared:
        return SettingStates("docker")
    edited = settings_to_activate(host, {})
    uncertain = {name: reason for name, reason in edited.uncertain.items() if name in declared}
    return replace(edited.only(declared), uncertain=uncertain)


def _parse_unreported_settings(text: str) -> dict[str, Any]:
    file = DaemonJson.of_file(text, {})
    return {key: file.content[key] for key in file.unreported}


def _parse_options(arguments: Sequence[str]) -> list[DaemonOption]:
    return daemon_options(arguments, ("-", UNKNOWN))


def _is_vital(option: DaemonOption) -> bool:
    return cost_of("docker", key_of(option[0])) in (Cost.TASKS, Cost.IDENTITY)


def is_packaged(option: DaemonOption) -> bool:
    """Return whether an option comes with the unit of a package."""
    return option == ("--host", "fd://") or option[0] == "--containerd"


def _guess_options(content: Mapping[str, Any]) -> Iterator[DaemonOption]:
    """Yield each setting as (option, value) twice: under its key, and under the key's singular, as `labels` is
    `--label`. One of the two may be no real option.
    """
    for key, value in content.items():
        items = value if isinstance(value, list) else [value]
        if isinstance(value, dict):
            items = [f"{name}={item}" for name, item in value.items()]
        for name in (f"--{key}", f"--{re.sub('ies$', 'y', key).removesuffix('s')}"):
            yield from (
                (LONG_OPTIONS.get(name, name), item if isinstance(item, str) else json.dumps(item)) for item in items
            )


def _format_arguments(arguments: Sequence[str]) -> str:
    return shown(" ".join(word for word in arguments[1:] if word != "daemon"))


def describe_options(options: Sequence[DaemonOption]) -> str:
    """Return options as on a command line, with secrets masked."""
    return " ".join(f"{name}={shown(value)}" for name, value in options)
