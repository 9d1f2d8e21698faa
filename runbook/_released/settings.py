"""Adapters for the models of settings of 0.4.0."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from operator import attrgetter
from typing import Any

from runbook.facts.docker import SETTINGS
from runbook.services.common.daemon.flag_source import ConfiguredFlag, Edit
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.foreign import foreign_flags
from runbook.services.common.daemon.settings import SettingChange, SettingStates, settings_of
from runbook.services.docker.settings import DaemonJson


def changes(flags: Flags, edits: Iterable[Edit]) -> list[SettingChange]:
    """Return what a start after these edits changes."""
    return flags.states(edits).changes()


def foreign(flags: Flags, allowed: frozenset[str]) -> Iterator[ConfiguredFlag]:
    """Yield the foreign flags and variables that are not `allowed`."""
    yield from foreign_flags(flags, allowed)


def holds_state(flags: Flags, name: str) -> bool:
    """Return whether the daemon needs a flag to find its state or its cluster."""
    return flags.source.holds_state(name)


class ReleasedDaemonSettings(DaemonJson):
    """A daemon.json that is made from the value in use and the value after a restart of each `waiting` setting."""

    def __init__(self, waiting: Mapping[str, tuple[str, str]] | None = None, *args: Any, **fields: Any) -> None:
        if waiting is not None:
            running = settings_of({name: old for name, (old, _) in waiting.items()}, "docker info")
            upcoming = settings_of({name: new for name, (_, new) in waiting.items()}, SETTINGS)
            args = (SettingStates("docker", list(waiting), running, upcoming), *args)
            fields.pop("in_use", None)  # `dataclasses.replace` passes both
        super().__init__(*args, **fields)

    def __eq__(self, other: object) -> bool:
        compared = attrgetter("waiting", "unreported", "invalid", "silence")
        return isinstance(other, DaemonJson) and compared(self) == compared(other)

    __hash__ = None  # type: ignore[assignment]
