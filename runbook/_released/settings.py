"""Adapters for the models of settings of 0.4.0. The functions are former methods."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from operator import attrgetter
from typing import Any

from runbook.facts import HostFacts
from runbook.facts.docker import SETTINGS
from runbook.remote.engine.change import Change
from runbook.services.common.daemon import desired, restart, running
from runbook.services.common.daemon.flag_source import ConfiguredFlag, Edit
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.foreign import foreign_flags
from runbook.services.common.daemon.settings import SettingChange, SettingStates, settings_of
from runbook.services.docker import upgrade
from runbook.services.docker.restart import DockerRestart, with_reported_settings
from runbook.services.docker.settings import DaemonJson
from runbook.services.versions.routes import Hop


def changes(self: Flags, edits: Iterable[Edit]) -> list[SettingChange]:
    """Return what a start after these edits changes."""
    return self.states(edits).changes()


def foreign(self: Flags, allowed: frozenset[str]) -> Iterator[ConfiguredFlag]:
    """Yield the foreign flags and variables that are not `allowed`."""
    yield from foreign_flags(self, allowed)


def holds_state(self: Flags, name: str) -> bool:
    """Return whether the daemon needs a flag to find its state or its cluster."""
    return self.source.holds_state(name)


def declarable(self: Flags, host: HostFacts) -> dict[str, str]:
    """Return what a parameter file may declare."""
    return desired.declarable(self, host)


def differences(self: Flags, allowed: frozenset[str]) -> dict[str, tuple[str, str]]:
    """Return the differences between process and files."""
    return running.running_differences(self, allowed)


def in_force(self: Flags, flag: ConfiguredFlag) -> bool | None:
    """Return whether the process runs with this value."""
    return running.in_force(self, flag)


def waiting(self: Flags, allowed: frozenset[str]) -> list[ConfiguredFlag]:
    """Return the foreign flags that the next start would activate."""
    return running.waiting_flags(self, allowed)


def loses(self: Flags, name: str) -> bool:
    """Return whether the next start lacks a running flag."""
    return restart.loses(self, name)


def lost(self: Flags, managed: frozenset[str] = frozenset()) -> list[str]:
    """Return the settings that the next start would lack."""
    return restart.lost_settings(self, managed)


def activated_by(self: DaemonJson, change: Change) -> Change:
    """Return a change of Docker behind the gates of the settings that it activates."""
    return with_reported_settings(self, change)


def upgrade_notes(self: DockerRestart, hop: Hop, package: str, renamed: bool) -> list[str]:
    """Return what another package does to Docker's unit."""
    return upgrade.upgrade_notes(self, hop, package, renamed)


class ReleasedDaemonSettings(DaemonJson):
    """A daemon.json that is made from the value in use and the value after a restart of each `waiting` setting."""

    def __init__(self, waiting: Mapping[str, tuple[str, str]] | None = None, *args: Any, **fields: Any) -> None:
        if waiting is not None:
            in_use = settings_of({name: old for name, (old, _) in waiting.items()}, "docker info")
            upcoming = settings_of({name: new for name, (_, new) in waiting.items()}, SETTINGS)
            args = (SettingStates("docker", list(waiting), in_use, upcoming), *args)
            fields.pop("in_use", None)  # `dataclasses.replace` passes both
        super().__init__(*args, **fields)

    def __eq__(self, other: object) -> bool:
        compared = attrgetter("waiting", "unreported", "invalid", "silence")
        return isinstance(other, DaemonJson) and compared(self) == compared(other)

    __hash__ = None  # type: ignore[assignment]
