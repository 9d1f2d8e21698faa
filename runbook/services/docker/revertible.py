"""Adapt daemon.json to `reverting.py`, which restores a setting whose line was deleted from the parameters."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.docker import SETTINGS
from runbook.hosts.facts.files import text_of
from runbook.services.common.daemon.reverting import Revertible
from runbook.services.docker.settings import DaemonJson
from runbook.services.docker.writing import SHARED_LIST


@dataclass(frozen=True)
class RevertibleDaemonJson(Revertible):
    """The settings of daemon.json. Objects are merged, so each member is a setting of its own, named `KEY MEMBER`."""

    def declared(self) -> Mapping[str, Any]:
        return _flatten_members(self.site.declared(self.host, "docker"))

    def current(self, facts: HostFacts) -> Mapping[str, Any]:
        """Return the settings in the host's daemon.json, by flattened name. Raises StepFailed if it is invalid."""
        file = DaemonJson.of_file(text_of(facts, SETTINGS) or "", {})
        if file.invalid:
            raise StepFailed(file.invalid)
        return _flatten_members(file.content)

    def unloaded(self, facts: HostFacts) -> Collection[str]:
        return DaemonJson.of(facts).waiting_keys

    def paths(self, name: str, value: Any, facts: HostFacts) -> Collection[str]:
        return [SETTINGS]

    def as_parameters(self, values: Mapping[str, Any], current: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return flattened `values` as `settings`: each member joins its declared object; an emptied object is None."""
        declared, upcoming = self.site.declared(self.host, "docker"), {**current, **self.declared(), **values}
        parameters: dict[str, Any] = {}
        for name, value in values.items():
            key, _, member = name.partition(" ")
            has_members = any(other.startswith(f"{key} ") and upcoming[other] is not None for other in upcoming)
            if not member:
                parameters[key] = value
            elif has_members and declared.get(key, {}) is not None:
                parameters.setdefault(key, dict(declared.get(key, {})))[member] = value
            else:
                parameters[key] = None
        return parameters


def _flatten_members(content: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings with each object's members as `KEY MEMBER`, and without the insecure registries."""
    settings: dict[str, Any] = {}
    for key, value in content.items():
        if isinstance(value, dict):
            settings |= {f"{key} {member}": item for member, item in value.items()}
        elif key != SHARED_LIST:
            settings[key] = value
    return settings
