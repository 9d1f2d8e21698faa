"""A directory of backups: files by digest, and a manifest for each backup. docs/backup-format.md describes it.

encryption  age, to SSH keys or age keys
blobs       the files, written once and verified whenever they are read
manifest    what one backup contains
store       the directory: begin, list, read, verify and prune backups
proofs      the result of loading a backup into scratch servers
extraction  write the files of a backup to a directory
"""

from runbook.store.backup import Backup
from runbook.store.encryption import Identities, Recipients
from runbook.store.health import PartHealth
from runbook.store.manifest import FORMAT, BackupManifest, Entry
from runbook.store.store import Store
from runbook.store.writer import BackupWriter

__all__ = [
    "FORMAT",
    "Backup",
    "BackupManifest",
    "BackupWriter",
    "Entry",
    "Identities",
    "PartHealth",
    "Recipients",
    "Store",
]
