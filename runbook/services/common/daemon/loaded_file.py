"""The version of a file that a running daemon has read, for daemons that do not report their settings."""

from __future__ import annotations

from runbook.facts import HostFacts
from runbook.facts.files import DirectoryEntries, FileText, HostFile
from runbook.remote.ssh.state_directory import state_path


def loaded_file(host: HostFacts, path: str, started: float) -> HostFile | None:
    """Return the file as it was at `started`: itself or a backup. None if the host lacks it. Raises FactUnknown."""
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
