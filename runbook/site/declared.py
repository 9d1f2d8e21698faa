"""The types of `flags` and `settings` in a parameter file: a daemon's settings, under the daemon's own names.

    zookeeper:
      settings: {maxClientCnxns: 100}

A site declares them for all hosts with the daemon, and a host may override them (`DECLARED_IN`).
"""

from collections.abc import Mapping
from typing import Annotated, Literal, get_args

from pydantic import BeforeValidator, JsonValue, WithJsonSchema

from runbook.site.roles import ROLES

DaemonRole = Literal["zookeeper", "mesos_master", "mesos_slave", "marathon", "docker"]
"""The roles whose daemon has settings."""

DECLARED_IN: Mapping[DaemonRole, tuple[str, str]] = {
    role: fields for role in get_args(DaemonRole) if (fields := ROLES[role].settings)
}
"""The field with the settings of each daemon: that of the site, and that of a host."""


def _convert_to_text(value: object) -> object:
    """Return a YAML boolean or number as the text that a daemon reads. Return any other value unchanged."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int | float):
        return str(value)
    return value


SettingText = Annotated[
    str | None, BeforeValidator(_convert_to_text), WithJsonSchema({"type": ["string", "number", "boolean", "null"]})
]
"""A value as the daemon reads it. A switch is `true` or `false`. None: the setting must not be set."""

DeclaredFlags = dict[str, SettingText]
"""Flags of Mesos or Marathon without their dashes, and variables of their environment in capitals."""

DeclaredProperties = dict[str, SettingText]
"""Keys of zoo.cfg."""

DeclaredJson = dict[str, JsonValue]
"""Keys of daemon.json."""
