"""A directory of backups: files by digest, and a manifest for each backup. docs/backup-format.md describes it.

Begin with `store`.

layout       the names in the directory
encryption   age, to SSH keys or age keys
compression  gzip
blobs        the files, written once and verified whenever they are read
pieces       an archive in files that later backups reuse
manifest     what one backup contains
health       what one part of it holds and lacks
format1      the same, derived from a manifest of format 1
backup       read and check one backup
directory    list the backups
writer       write one backup
store        the directory: open and lock it; begin, find and remove backups
choosing     which backup is `last`
sizes        how large the items of a backup are
ranges       the sizes that an item has had lately
ledger       the stored losses and ranges of a site
acceptance   accept losses
losses       what a chosen backup lacks that earlier ones have
policy       which backups the rules of `prune` select
retention    which backups must stay
rotation     which deletions are ordinary work
readers      the backups that a restore is reading
removal      remove backups and their files
proofs       the results of loading a backup into scratch servers
damage       the backups that need a damaged file
attempts     restores that have not finished
extraction   write the files of a backup to a directory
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
