"""What the running Docker has and its next start would lack, after a restart or a change of its package.

Sources: dockerd's reference; Docker's docs/deprecated.md; docker-engine.spec of 1.11.1 and 1.12.6, whose unit is not a
configuration file; moby/moby#22847 ('no sockets found').
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

from runbook.errors import StepFailed
from runbook.facts import HostFacts
from runbook.facts.docker import DAEMON_NAMES, DAEMON_WORD, LONG_OPTIONS, UNIT, DaemonOption, daemon_options
from runbook.facts.files import PathStatus
from runbook.facts.packages import ChangedFiles
from runbook.remote.engine.change import Change
from runbook.services.common.daemon.containers import running_daemons
from runbook.services.common.daemon.costs import ACTIVATE, DROP, Cost, cost_of
from runbook.services.common.daemon.hiding import shown
from runbook.services.common.daemon.launch import Launch, LaunchQuery
from runbook.services.common.daemon.start_script import UNKNOWN
from runbook.services.docker.client import SETTINGS
from runbook.services.docker.settings import DaemonSettings, key_of, with_waiting_keys
from runbook.services.versions.routes import Hop
from runbook.services.versions.table import VersionRange

QUERY = LaunchQuery(UNIT, DAEMON_NAMES, DAEMON_WORD, f".*/s?bin/{DAEMON_NAMES}")

_OWN_SOCKET = "/etc/systemd/system/docker.socket"
_VARIABLES = r"(?i:(https?|no)_proxy)|DOCKER_(TMPDIR|DRIVER|RAMDISK|CERT_PATH)"
_WITHOUT_SOCKET = VersionRange((1, 12), (18, 9, 0))
_REMOVED = (("daemon", (17, 6), "dockerd"), ("-g", (23,), "--data-root"), ("--graph", (23,), "--data-root"))
"""A word of the command, the first version that refuses it, and its successor."""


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
    def settings(self) -> DaemonSettings:
        """daemon.json, compared with the running daemon."""
        return DaemonSettings.of(self.host, self.declared)

    @property
    def is_read(self) -> bool:
        """Whether the process of the daemon itself was found, and not only a wrapper."""
        process = self.launch.process
        return process is not None and bool(re.fullmatch(f"(.*/)?{DAEMON_NAMES}", process.arguments[0]))

    def next_value(self, option: str) -> str | None:
        """Return the value that the command of the next start or daemon.json is known to give an option, or None."""
        if self.launch.next_start is None:
            return None
        given = dict(self._upcoming)
        if "--config-file" not in given:
            given = dict(_of_file(self.settings.content)) | given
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
        if sorted(_options(process.arguments)) == sorted(self._upcoming):
            return None
        return _command(process.arguments), _command(start.arguments)

    def guarded(self, change: Change, given_up: Callable[[str], bool] = lambda entry: False) -> Change:
        """Return a change that restarts Docker, behind a gate if it activates settings that others wrote.

        `given_up` tells the insecure registries that the caller removes on purpose. Raises StepFailed if Docker would
        lose a setting, get another storage or bridge, or cannot be read.
        """
        if change.after_crash:
            return self.settings.activated_by(change)
        self.refuse_daemons()
        if obstacles := self.obstacles(given_up):
            place = self.launch.next_start.place if self.launch.next_start else "its unit"
            raise StepFailed(
                f"Docker is not restarted: it would {'; '.join(obstacles)}",
                f"correct {place} or the files that it names; or drain the host, and restart Docker by hand",
            )
        change = self.settings.activated_by(change)
        if "restart" in change.actions:
            change = with_waiting_keys(change, self.host, self.declared or {})
        if gained := [option for option in self._gained() if option[0] != "--insecure-registry"]:
            return change.with_gate(ACTIVATE, f"the restart activates {_text(gained)}, which the runbook did not set")
        return change

    def refuse_daemons(self) -> None:
        """Raise StepFailed if a daemon of the cluster runs in a container, which a restart of Docker may end."""
        if daemons := list(running_daemons(self.host)):
            raise StepFailed(
                f"Docker is neither restarted nor stopped: {'; '.join(map(str, daemons))}",
                "do it by hand on one host at a time, each only while `runbook status` shows all daemons healthy",
            )

    def obstacles(self, given_up: Callable[[str], bool] = lambda entry: False) -> list[str]:
        """Return what a restart must not do, but would. Raises StepFailed if the running Docker cannot be read."""
        self.launch.require_known()
        process = self.launch.process
        if process is None or not self.is_read:
            raise StepFailed("could not read the command line of Docker", "check the host, then run this again")
        if process.unit != QUERY.unit:
            return [f"start beside process {process.pid}, which docker.service did not start"]
        dropped = self._dropped(given_up)
        lost = [*self.launch.lost(_VARIABLES, options=False), *([_text(dropped)] if dropped else [])]
        vital = [option for option in self._gained() if _is_vital(option)]
        obstacles = [f"lose {', '.join(lost)}"] if lost else []
        if vital:
            obstacles.append(f"switch to {_text(vital)}")
        twice = dict(self._upcoming).keys() & dict(_of_file(self.settings.content)).keys()
        if names := sorted(name for name in twice if name != "--insecure-registry"):  # chapter 7 repairs that one
            obstacles.append(f"fail, because both its command and {SETTINGS} set {', '.join(names)}")
        return obstacles

    def require_file_decides(self, keys: Sequence[str]) -> None:
        """Raise StepFailed if the next start would not read these keys of daemon.json, or would fail at one."""
        self.launch.require_known()
        start, process = self.launch.next_start, self.launch.process
        if start is None:
            return
        options = dict(self._upcoming)
        if process is not None and (not start.complete or UNKNOWN in "".join(start.arguments)):
            options |= _options(process.arguments)
        if other := options.get("--config-file"):
            message = f"{start.place} starts Docker with --config-file={other}, and the runbook writes {SETTINGS}"
            raise StepFailed(message, "remove that option, or the `settings` of this host")
        if twice := [name for name in options if key_of(name) in keys or (name == "--data-root" and "graph" in keys)]:
            message = f"{start.place} gives Docker {twice[0]}, and Docker does not start if {SETTINGS} sets that too"
            raise StepFailed(message, "remove the option there, or the key from `settings`")

    def rewriting(self, drop_in: str, change: Change, given_up: Callable[[str], bool]) -> Change:
        """Like `guarded`, if `drop_in` is first made to repeat the unit's command, which may have been edited since."""
        change = self.guarded(change, given_up)
        if change.after_crash or drop_in not in self.launch.unit_files:
            return change
        bare = DockerRestart(self.host, replace(QUERY, without=drop_in).read(self.host))
        bare.launch.require_known()
        dropped = bare._dropped(given_up)
        if vital := [option for option in (*dropped, *bare._gained()) if _is_vital(option)]:
            raise StepFailed(
                f"Docker is not restarted: its process and its unit differ in {_text(vital)}",
                f"correct the unit; or drain the host, remove {drop_in}, and restart Docker by hand",
            )
        return change.with_gate(DROP, f"the unit no longer has {_text(dropped)}") if dropped else change

    def _dropped(self, given_up: Callable[[str], bool]) -> list[DaemonOption]:
        return [
            (name, value)
            for name, value in _options(self.launch.process.arguments if self.launch.process else ())
            if not self._keeps(name, value) and not (name == "--insecure-registry" and given_up(value))
        ]

    @property
    def _upcoming(self) -> list[DaemonOption]:
        return _options(self.launch.next_start.arguments) if self.launch.next_start else []

    def _keeps(self, name: str, value: str) -> bool:
        if (name, value) == ("--host", "fd://"):  # the default socket takes its place
            return True
        upcoming = [*self._upcoming, *_of_file(self.settings.content)]
        candidates: list[str | None] = [other for key, other in upcoming if key == name]
        return any(self.launch.keeps(value, other) for other in (*candidates, None))

    def _gained(self) -> list[DaemonOption]:
        reported = self.settings.reported
        current = [
            *_options(self.launch.process.arguments if self.launch.process else ()),
            ("--storage-driver", reported.get("Storage Driver")),
            ("--data-root", reported.get("Docker Root Dir")),
        ]
        gained = [
            option
            for option in self._upcoming
            if option not in current and not _is_packaged(option)
            if not (UNKNOWN in "".join(option) and self.launch.unchanged)
        ]
        if dict(gained).keys() & {"--storage-driver", "--data-root"}:  # Docker may have chosen the same by itself
            self.settings.require_answer()
        return gained

    def upgrade_notes(self, hop: Hop, package: str, renamed: bool) -> list[str]:
        """Return what another package does to the unit of the installed `package`. `renamed`: their names differ.

        Raises StepFailed if Docker would lose options, or would not start.
        """
        self.launch.require_known()
        if (start := self.launch.next_start) is None:
            return []
        unit = next((path for path in self.launch.unit_files if path.endswith(".service")), "")
        is_replaced = unit.startswith(("/usr/lib/", "/lib/"))
        texts = {path: self.launch.files.get(path, "") for path in (unit, *self.launch.unit_files)}
        staying = "\n".join(text for path, text in texts.items() if path != unit or not is_replaced)
        keeps_command = bool(re.search(r"(?m)^\s*ExecStart\s*=", staying))
        loses_socket = hop.desired in _WITHOUT_SOCKET and hop.current not in _WITHOUT_SOCKET
        if loses_socket and self.host.value(PathStatus(_OWN_SOCKET)) is None:
            if keeps_command and ("--host", "fd://") in self._upcoming:
                raise StepFailed(
                    f"{hop}: {start.place} has -H fd://, but the new package has no docker.socket",
                    f"move the options to {SETTINGS} and remove that file; or remove -H fd:// there",
                )
            if re.search(r"(?m)^\s*Requires\s*=.*docker\.socket", staying):
                message = f"{hop}: the unit requires docker.socket, which the new package lacks"
                raise StepFailed(message, "remove that line: `systemctl cat docker` shows its file")
        if hop.desired not in _WITHOUT_SOCKET and not keeps_command and self.settings.content.get("hosts"):
            message = f"{hop}: the new unit has -H, and Docker does not start if {SETTINGS} also sets hosts"
            raise StepFailed(message, "set ExecStart without -H in a drop-in, then run this again")
        words = {word.partition("=")[0] for word in start.arguments} if keeps_command else set()
        words |= {f"--{key}" for key in self.settings.content}
        for word, since, successor in _REMOVED:
            if word in words and hop.desired in VersionRange(since):
                message = f"{hop}: the new version does not start with `{word}`"
                hint = f"use {successor} in {start.place} or {SETTINGS}; if Docker lacks it, take a smaller hop first"
                raise StepFailed(message, hint)
        if not is_replaced:
            return []
        changed = self.host.value(ChangedFiles(package)) or ()
        is_edited = any("5" in file.flags and file.path.endswith("/docker.service") for file in changed)
        if not (renamed or is_edited):
            return []
        options = [] if keeps_command else [option for option in self._upcoming if not _is_packaged(option)]
        lost = [_text(options)] if options else []
        for name, place in start.places.items():
            is_used = re.fullmatch(_VARIABLES, name) or re.search(rf"\$\{{?{name}\b", staying)
            if is_used and (place == unit or (place in texts[unit] and place not in staying)):
                lost.append(f"the variable {name}")
        if lost:
            raise StepFailed(
                f"{hop}: the package replaces {unit}, and Docker would lose {', '.join(lost)}",
                f"move the options from there to {SETTINGS}, and the variables to a drop-in; then run this again",
            )
        return [f"the package replaces {unit}, which was edited"] if is_edited else []


def _options(arguments: Sequence[str]) -> list[DaemonOption]:
    return daemon_options(arguments, ("-", UNKNOWN))


def _is_vital(option: DaemonOption) -> bool:
    return cost_of("docker", key_of(option[0])) in (Cost.TASKS, Cost.IDENTITY)


def _is_packaged(option: DaemonOption) -> bool:
    return option == ("--host", "fd://") or option[0] == "--containerd"


def _of_file(content: Mapping[str, Any]) -> Iterator[DaemonOption]:
    """Yield the options that the settings of daemon.json stand for. Most lists have the plural as their key."""
    for key, value in content.items():
        items = value if isinstance(value, list) else [value]
        if isinstance(value, dict):
            items = [f"{name}={item}" for name, item in value.items()]
        for name in (f"--{key}", f"--{re.sub('ies$', 'y', key).removesuffix('s')}"):
            yield from (
                (LONG_OPTIONS.get(name, name), item if isinstance(item, str) else json.dumps(item)) for item in items
            )


def _command(arguments: Sequence[str]) -> str:
    return shown(" ".join(word for word in arguments[1:] if word != "daemon"))


def _text(options: Sequence[DaemonOption]) -> str:
    return " ".join(f"{name}={shown(value)}" for name, value in options)
