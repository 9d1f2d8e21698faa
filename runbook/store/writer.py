"""Write a backup. It appears by one rename after all its files are durable, or not at all."""

import json
import threading
import uuid
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cached_property
from typing import Any

import msgspec

from runbook.errors import BackupError
from runbook.records import files, signatures
from runbook.store.backup import Backup, statement_of
from runbook.store.blobs import writing
from runbook.store.directory import StoreDirectory
from runbook.store.encryption import Recipients
from runbook.store.health import PartHealth
from runbook.store.index_key import load_index_key
from runbook.store.layout import MANIFEST, STATEMENT, TIME
from runbook.store.manifest import FORMAT, BackupManifest, Entry, check_name
from runbook.store.pieces import ArchiveWriter


@dataclass
class BackupWriter:
    """A backup that is being made. Threads may add entries at the same time.

    `new_bytes`: the size of new contents, before compression. The other fields become those of the manifest.
    """

    store: StoreDirectory
    site: str
    recipients: Recipients
    started: datetime = field(default_factory=lambda: datetime.now(UTC))
    entries: dict[str, Entry] = field(default_factory=dict)
    parts: dict[str, dict[str, Any]] = field(default_factory=dict)
    failures: dict[str, str] = field(default_factory=dict)
    uncovered: list[str] = field(default_factory=list)
    before_restore: str = ""
    new_bytes: int = 0
    _counting: threading.Lock = field(default_factory=threading.Lock)
    during_restore: str = ""
    runbook: str = ""

    def previous(self, part: str) -> PartHealth | None:
        """Return the health of a part in the site's newest earlier routine backup that has it; None without one."""
        manifests = (backup.manifest for backup in self.store.readable(self.site))
        earlier = (manifest for manifest in manifests if manifest.is_routine and manifest.started <= self.started)
        having = (manifest for manifest in earlier if part in manifest.parts)
        newest = max(having, key=lambda manifest: manifest.started, default=None)
        return newest.health(part) if newest else None

    def reuse(self, name: str, digest: str, **facts: Any) -> Entry | None:
        """Add an entry without a transfer if the store has the content with this SHA-256, intact. Otherwise None."""
        entry = self.store.blobs.find(digest, self.recipients)
        return entry and self._register_entry(name, entry, facts)

    def add(self, name: str, chunks: Iterable[bytes], *, digest: str | None = None, **facts: Any) -> Entry:
        """Store a content under `name`. Raises BackupError, also if its SHA-256 is not `digest`.

        Errors of `chunks` propagate. They must raise one if their source ends early: the store cannot detect that.
        """
        check_name(name)
        entry, new = self.store.blobs.add(chunks, self.recipients, digest)
        with self._counting:
            self.new_bytes += entry.size if new else 0
        return self._register_entry(name, entry, facts)

    def add_archive(self, name: str, chunks: Iterable[bytes], previous: Entry | None, **facts: Any) -> Entry:
        """Like `add`, for a tar archive. It is stored in pieces, and shares those of `previous` that still fit.

        Add one archive at a time: one that fills the disk deletes its new pieces, which another might share.
        """
        check_name(name)
        archive = ArchiveWriter(self.store.blobs, self.recipients, self._index_key)
        entry = archive.add(chunks, previous)
        with self._counting:
            self.new_bytes += archive.new_bytes
        return self._register_entry(name, entry, facts)

    def add_json(self, name: str, data: Any, **facts: Any) -> Entry:
        """Store a value as JSON with sorted keys, so that equal values are stored once."""
        return self.add(name, [json.dumps(data, indent=1, sort_keys=True).encode() + b"\n"], **facts)

    def finish(self, record: str = "", note: Callable[[str], None] = lambda text: None) -> Backup:
        """Write the manifest, signed as a record would be, and let the backup appear. Raises BackupError.

        `note` is called with the reason if it cannot be signed.
        """
        if not self.entries:
            raise BackupError("nothing was saved", "; ".join(self.failures.values()) or "choose at least one part")
        name = f"{self.started:{TIME}}-{self.site}-{uuid.uuid4().hex[:6]}"
        origin = name, self.site, self.started, datetime.now(UTC), self.runbook, record, self.recipients.keys
        contents = self.parts, self.failures, tuple(self.uncovered), self.entries
        content = BackupManifest(FORMAT, *origin, *contents, self.before_restore, self.during_restore).serialize()
        signed = signatures.envelopes({STATEMENT: statement_of(content)}, note)
        root, staged = self.store.root, self.store.blobs.temporary / name
        with writing(root):
            staged.mkdir()
            for file, data in {MANIFEST: content, **signed}.items():
                files.create(staged / file, data)
            self.store.blobs.sync()
            files.sync_directory(root)  # the names `files` and `backups`
            staged.rename(root / "backups" / name)
            files.sync_directory(root / "backups")
        return self.store.backup(name)

    @cached_property
    def _index_key(self) -> bytes:
        """An unencrypted backup hides nothing, so it needs no secret."""
        return load_index_key() if self.recipients.keys else b""

    def _register_entry(self, name: str, entry: Entry, facts: dict[str, Any]) -> Entry:
        check_name(name)
        self.entries[name] = msgspec.structs.replace(entry, facts=facts)
        return self.entries[name]
