"""The parts of a backup."""

from __future__ import annotations

from runbook.operations.backup.configuration import ConfigurationPart
from runbook.operations.backup.data import DataPart
from runbook.operations.backup.database import DatabasePart
from runbook.operations.backup.part import Part
from runbook.operations.backup.registry import RegistryPart

PARTS: tuple[type[Part], ...] = (
    # parameters
    # software
    ConfigurationPart,
    # znodes
    # mesos
    RegistryPart,
    DatabasePart,
    DataPart,
    # apps
)
"""In the order of restoring: apps start when their images and data are back."""
