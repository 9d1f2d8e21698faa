"""The parts of a backup."""

from runbook.operations.backup.apps.part import AppDefinitions
from runbook.operations.backup.configuration import ConfigurationPart
from runbook.operations.backup.data.part import DataPart
from runbook.operations.backup.database.part import DatabasePart
from runbook.operations.backup.mesos import MesosSettings
from runbook.operations.backup.parameters import ParameterFiles
from runbook.operations.backup.part import Part
from runbook.operations.backup.registry.part import RegistryPart
from runbook.operations.backup.software.part import SoftwarePart
from runbook.operations.backup.znodes.part import MarathonZnodes

PARTS: tuple[type[Part], ...] = (
    ParameterFiles,
    SoftwarePart,
    ConfigurationPart,
    MesosSettings,
    RegistryPart,
    DatabasePart,
    DataPart,
    MarathonZnodes,
    AppDefinitions,
)
"""In the order of restoring: apps start when their images and data are back."""
