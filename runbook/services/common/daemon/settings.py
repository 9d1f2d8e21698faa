"""The settings of a daemon on one host, as three mappings: running, at the next start, and desired."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from runbook.services.common.daemon.hiding import hidden, shown
from runbook.services.common.daemon.start_script import UNKNOWN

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


DesiredSettings = Mapping[str, Setting | None]
"""The settings that the parameters name. None: it must not be set."""


@dataclass(frozen=True)
class SettingChange:
    """A setting that a restart changes. None: it is not set."""

    name: str
    before: Setting | None
    after: Setting | None

    def __str__(self) -> str:
        return f"{self.name}: {self._masked(self.before)} -> {self._masked(self.after)}"

    def _masked(self, setting: Setting | None) -> str:
        if setting is None:
            return "(not set)"
        value = shown(hidden(self.name, setting.value))
        return shown(f"{self.name}={value}").partition("=")[2]  # the name may tell that JSON is an environment
