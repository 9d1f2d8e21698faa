"""Compare the settings of a daemon on one host, to find what its next start would change.

A *setting* is a flag, a variable of the environment, or a key in a configuration file. It has up to three values:

- *running*: the value that the process has loaded.
- *upcoming*: the value that a start would read from the files as they are now.
- *desired*: the value that the runbook is about to write.

`SettingStates` holds all three, for any daemon. Nothing in this module reads or changes a host.
"""

import json
from collections.abc import Callable, Container, Mapping, Sequence
from dataclasses import dataclass, field, replace

from runbook.secrets import mask_data
from runbook.services.common.daemon.hiding import hidden, shown
from runbook.services.common.daemon.start_script import UNKNOWN
from runbook.site.declared import DaemonRole

SECONDS = {"ns": 1e-9, "us": 1e-6, "ms": 1e-3, "secs": 1, "mins": 60, "hrs": 3600, "days": 86400, "weeks": 604800}
"""The units of a duration in a flag of Mesos (stout's `duration.hpp`)."""


@dataclass(frozen=True)
class Setting:
    """The value of a setting, and its `origin`: a file, a variable in a file, a command line, or a parameter.

    A switch is `true` or `false`. A secret is a hash (`hiding.py`).
    """

    value: str = field(repr=False)
    origin: str

    @property
    def is_known(self) -> bool:
        """Whether the value is known without running a program of the host."""
        return UNKNOWN not in self.value

    @property
    def meaning(self) -> object:
        """The value by which two settings are compared, unless `SettingStates.same` is given."""
        return self.value


@dataclass(frozen=True)
class JsonSetting(Setting):
    """A JSON value other than a string. `value` is its masked text, so comparisons use the unmasked `data`."""

    data: object = field(repr=False)

    @property
    def meaning(self) -> object:
        """The value by which two settings are compared: the decoded JSON, so that its spelling does not count."""
        return self.data


def settings_of(values: Mapping[str, object], origin: str) -> dict[str, Setting]:
    """Wrap each string or JSON value in a `Setting` from `origin`, and return them by name. None is left out."""
    settings = {}
    for name, value in values.items():
        if isinstance(value, str):
            settings[name] = Setting(value, origin)
        elif value is not None:
            settings[name] = JsonSetting(json.dumps(mask_data(value)), origin, value)
    return settings


DesiredSettings = Mapping[str, Setting | None]
"""The settings that the parameters name. None: it must not be set."""


@dataclass(frozen=True)
class SettingChange:
    """A setting whose value differs before and after a restart. None means that it is not set."""

    name: str
    before: Setting | None
    after: Setting | None

    def __str__(self) -> str:
        return f"{self.name}: {self._format_value(self.before)} -> {self._format_value(self.after)}"

    def _format_value(self, setting: Setting | None) -> str:
        """Return the value for display, with secrets masked; `(not set)` for None."""
        if setting is None:
            return "(not set)"
        value = shown(hidden(self.name, setting.value))
        return shown(f"{self.name}={value}").partition("=")[2]  # the name may tell that JSON is an environment


def _has_same_meaning(name: str, setting: Setting, other: Setting) -> bool:
    return setting.meaning == other.meaning


@dataclass(frozen=True)
class SettingStates:
    """The running, upcoming and desired settings of one daemon on one host.

    states = SettingStates("docker", ["debug"], running={}, desired=settings_of({"debug": True}, "parameters"))
    str(states.changes()[0])  # debug: (not set) -> true
    """

    role: DaemonRole
    names: Sequence[str] = ()
    """The settings that may differ, in the order in which plans and gates list them."""
    running: Mapping[str, Setting] | None = None
    """The values of the process. None if no process shows them: then its files stand in for it."""
    upcoming: Mapping[str, Setting] = field(default_factory=dict)
    """The values that a start would read from the files as they are."""
    desired: DesiredSettings = field(default_factory=dict)
    """The values that the runbook puts in their place before that start. None: it removes the setting."""
    same: Callable[[str, Setting, Setting], bool] = field(default=_has_same_meaning, repr=False, compare=False)
    """Returns whether the daemon treats two values of the named setting as equal."""
    uncertain: Mapping[str, str] = field(default_factory=dict)
    """Further settings that may change but cannot be compared, each with the reason."""

    def changes(self) -> list[SettingChange]:
        """Return the settings in `names` that the next start changes, once the desired values are written.

        A name that lacks a value on either side counts as changed.
        """
        current = self.upcoming if self.running is None else self.running
        next_start = {**self.upcoming, **self.desired}
        changes = []
        for name in self.names:
            before, after = current.get(name), next_start.get(name)
            if before is None or after is None or not self.same(name, before, after):
                changes.append(SettingChange(name, before, after))
        return changes

    def changed_values(self) -> dict[str, tuple[str, str]]:
        """Return the unmasked old and new value of each change, by name. Added and removed settings are left out."""
        return {
            change.name: (change.before.value, change.after.value)
            for change in self.changes()
            if change.before and change.after
        }

    def only(self, names: Container[str]) -> SettingStates:
        """Return a copy that compares only those of its settings that are in `names`."""
        return replace(self, names=[name for name in self.names if name in names])
