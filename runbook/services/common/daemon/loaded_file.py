"""The version of a file that a running daemon has read, for daemons that do not report their settings."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import DirectoryEntries, FileText
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.ssh.state_directory import state_path
from runbook.services.common.daemon.settings import SettingStates, settings_of
from runbook.site.declared import DaemonRole


@dataclass(frozen=True)
class SettingsFile:
    """The file of settings of ZooKeeper or Docker.

    `name`: how messages call it. `values`: what it has now. `parse`: returns the same of an earlier version.
    """

    role: DaemonRole
    path: str
    name: str
    values: Mapping[str, object] = field(repr=False)
    parse: Callable[[HostFile], Mapping[str, object]]

    def edited_since(self, started: float, host: HostFacts, declared: Mapping[str, object]) -> SettingStates:
        """Return the settings that others may have written after the daemon `started`. Raises FactUnknown.

        What the runbook writes for the `declared` settings is left out: its cost is asked before the write.
        """
        loaded = loaded_file(host, self.path, started)
        if loaded is None:
            staying = [key for key, value in self.values.items() if declared.get(key, value) == value]
            return SettingStates(self.role, uncertain=dict.fromkeys(staying, f"{self.path} is newer than the process"))
        if loaded.path == self.path:
            return SettingStates(self.role)
        running = settings_of(self.parse(loaded), self.name)
        upcoming = settings_of(self.values, self.name)
        names = sorted((running.keys() | upcoming.keys()) - declared.keys())
        return SettingStates(self.role, names, running, upcoming)


def loaded_file(host: HostFacts, path: str, started: float) -> HostFile | None:
    """Return the version of a file at the time `started`: itself, a backup, or None. Raises FactUnknown."""
    current = host.value(FileText(path))
    if current is not None and max(current.modified, current.changed) <= started:
        return current
    return backup_at(host, path, started)


def backup_at(host: HostFacts, path: str, moment: float) -> HostFile | None:
    """Return the backup of the file that was at `path` at `moment`, if there is one. Raises FactUnknown.

    A backup keeps the modification time of its original (`cp -p`); its own ctime is when the original was replaced.
    """
    records = host.value(DirectoryEntries(state_path("backup"))) or ()
    for backup in host.existing(FileText(record.path + path) for record in records):
        if backup.modified <= moment < backup.changed:
            return backup
    return None
