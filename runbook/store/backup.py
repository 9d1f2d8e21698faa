"""One backup of a store: read its entries, and check them."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from runbook._util.concurrency import run_concurrently
from runbook._util.hashing import sha256
from runbook._util.ownership import give_to_owner
from runbook._util.paths import read_regular
from runbook.errors import BackupError, RecordError
from runbook.events import emit_progress
from runbook.records import files
from runbook.signing.allowed_signers import AllowedSigners
from runbook.signing.envelope import Envelope
from runbook.store.blobs import Blobs
from runbook.store.encryption import Identities
from runbook.store.layout import LARGEST, MANIFEST, STATEMENT
from runbook.store.manifest import BackupManifest, Entry
from runbook.store.pieces import read_archive, read_list

_READERS = 8
"""How many files are checked at the same time. Each takes a few MB of memory, or 100 MB if it is in pieces."""
_ANOTHER = "use another backup"


@dataclass(frozen=True)
class Backup:
    """A backup in a store. `envelope` has the signatures of its manifest, which are valid."""

    directory: Path
    manifest: BackupManifest
    envelope: Envelope
    blobs: Blobs
    identities: Identities = field(default_factory=Identities)

    @classmethod
    def load(cls, directory: Path, blobs: Blobs, identities: Identities) -> Backup:
        """Return the backup in a directory. Raises BackupError if its manifest is not the one that was written."""
        name = directory.name
        try:
            content, envelope = files.read(directory / MANIFEST), Envelope.parse(files.read(directory / STATEMENT))
        except (OSError, ValueError, RecordError) as error:
            raise BackupError(f"backup {name} is damaged: {getattr(error, 'message', error)}", _ANOTHER) from error
        manifest = BackupManifest.parse(content, directory / MANIFEST)
        if envelope.payload != statement_of(content) or envelope.invalid() or manifest.id != name:
            raise BackupError(f"backup {name} is damaged: its manifest was modified", _ANOTHER)
        return cls(directory, manifest, envelope, blobs, identities)

    @property
    def id(self) -> str:
        """Its name: the time at which it began, and its site."""
        return self.manifest.id

    def names(self, prefix: str = "") -> list[str]:
        return sorted(name for name in self.manifest.entries if name.startswith(prefix))

    def entry(self, name: str) -> Entry:
        """Return an entry. Raises BackupError if there is none."""
        if name not in self.manifest.entries:
            raise BackupError(f"backup {self.id} has no {name}", _ANOTHER)
        return self.manifest.entries[name]

    def chunks(self, name: str) -> Iterator[bytes]:
        """Yield the content of an entry. Raises BackupError; for damage, at the latest in place of the last chunk."""
        entry, identities = self.entry(name), self.identities if self.manifest.recipients else None
        if entry.pieces:
            return read_archive(self.blobs, entry, identities, name)
        return self.blobs.read(entry, identities, name)

    def stored_files(self) -> set[str]:
        """Return the digests of all its files in the store. Raises BackupError if a list of pieces is damaged."""
        entries = self.manifest.entries.values()
        pieces = (extent.piece for entry in entries if entry.pieces for extent in read_list(self.blobs, entry))
        try:
            return {*(entry.stored for entry in entries), *pieces}
        except BackupError as error:
            hint = f"fetch that file from a copy of the store, or delete {self.directory}"
            raise BackupError(f"the files of backup {self.id} cannot be determined: {error.message}", hint) from error

    def read(self, name: str) -> bytes:
        """Return the content of a small entry. Raises BackupError."""
        return b"".join(self.chunks(name))

    def json(self, name: str) -> Any:
        """Return the value of an entry that `BackupWriter.add_json` wrote. Raises BackupError."""
        return json.loads(self.read(name))

    def faults(self, names: Iterable[str] | None = None) -> dict[str, str]:
        """Read every byte of these entries, or of all, and return what is wrong with each that is not intact.

        The stored files are checked without a key. Their contents are checked too, unless that needs a missing key.
        """

        def fault(name: str) -> str | None:
            """Read one entry, and describe its damage; None if it is intact."""
            emit_progress(f"check {name}")
            if self.entry(name).pieces and self.manifest.recipients and not self.identities.keys:
                return self._find_damaged_piece(name)
            if not (self.identities.keys or self.entry(name).pieces):
                text = self.blobs.fault(self.entry(name).stored, name)
                if text or self.manifest.recipients or not self.entry(name).compression:
                    return text
            try:
                for _ in self.chunks(name):
                    continue
            except BackupError as error:
                return error.message
            return None

        chosen = self.names() if names is None else list(names)
        name_by_stored_file = {self.entry(name).stored: name for name in chosen}
        fault_by_file = dict(
            zip(
                name_by_stored_file,
                run_concurrently(fault, name_by_stored_file.values(), workers=_READERS),
                strict=True,
            )
        )
        return {name: text for name in chosen if (text := fault_by_file[self.entry(name).stored])}

    def _find_damaged_piece(self, name: str) -> str | None:
        """Check the list and the pieces of an entry without a key. Describe the first damage; None if there is none."""
        try:
            pieces = {extent.piece for extent in read_list(self.blobs, self.entry(name))}
        except BackupError as error:
            return error.message
        faults = (f"{self.blobs.path(piece)}: {text}" for piece in pieces if (text := self.blobs.fault(piece, name)))
        return next(faults, None)

    def require(self, names: Iterable[str] | None = None) -> None:
        """Read these entries, or all; raise BackupError for damage or a wrong key. Call it before any change."""
        if self.manifest.recipients:
            by_size = sorted(self.manifest.entries, key=lambda name: self.entry(name).size)
            intact = (name for name in by_size if self.blobs.fault(self.entry(name).stored) is None)
            next(self.chunks(next(intact, by_size[0])), None)  # names a wrong key once
        self.require_intact(names)

    def require_intact(self, names: Iterable[str] | None = None) -> None:
        """Raise BackupError if these entries, or all, have `faults`. It needs no key."""
        if faults := self.faults(names):
            listed = "\n".join(f"{name}: {text}" for name, text in list(faults.items())[:10])
            raise BackupError(f"backup {self.id} is damaged ({len(faults)} of its files):\n{listed}", _ANOTHER)

    def signer(self, signers: AllowedSigners) -> str:
        """Return who signed the backup with a key that was allowed then or is now. Raises BackupError otherwise."""
        times = self.manifest.finished, datetime.now(UTC)
        answers = [signers.find(item.key.fingerprint, time) for item in self.envelope.signatures for time in times]
        if who := next((who for who, _ in answers if who), None):
            return who
        reason = answers[0][1] if answers else "it is not signed"
        raise BackupError(
            f"backup {self.id} has no signature from an allowed signer: {reason}",
            "find out who wrote this backup before you use it",
        )

    def annotate(self, name: str, data: Any) -> None:
        """Write `data`, such as a proof's result, to an unsigned JSON file beside the manifest."""
        path = self.directory / f"{name}.note.json"
        files.replace(path, json.dumps(data, indent=1, default=str).encode() + b"\n")
        give_to_owner(path)

    def annotation(self, name: str) -> Any:
        """Return the data that `annotate` wrote under `name`; None if it is missing or cannot be read."""
        try:
            return json.loads(read_regular(self.directory / f"{name}.note.json", LARGEST))
        except OSError, ValueError:
            return None


def statement_of(manifest: bytes) -> bytes:
    """Return the payload to sign: an in-toto statement whose subject is the manifest."""
    statement = {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"name": MANIFEST, "digest": {"sha256": sha256(manifest)}}],
        "predicateType": "urn:runbook:backup:1",
        "predicate": {},
    }
    return json.dumps(statement, separators=(",", ":")).encode()
