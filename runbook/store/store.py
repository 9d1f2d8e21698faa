"""The directory of backups. A backup appears by one rename after all its files are durable, or not at all."""

from __future__ import annotations

import json
import os
import re
import shutil
import threading
import uuid
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from importlib.metadata import version
from pathlib import Path
from typing import Any

import msgspec
from filelock import FileLock, Timeout

from runbook.concurrency import run_concurrently
from runbook.errors import BackupError, RecordError
from runbook.events import emit
from runbook.hashing import sha256
from runbook.paths import read_regular
from runbook.records import files, signatures
from runbook.signing.allowed_signers import AllowedSigners
from runbook.signing.envelope import Envelope
from runbook.store.blobs import Blobs, writing
from runbook.store.encryption import Identities, Recipients
from runbook.store.manifest import FORMAT, BackupManifest, Entry, check_format, check_name

MARKER = "store.json"
MANIFEST = "manifest.json"
STATEMENT = "manifest.dsse.json"
_LARGEST = 1 << 30
_ANOTHER = "use another backup"
_NAME = re.compile(r"(?P<time>\d{8}T\d{6}Z)-(?P<site>.+)-[0-9a-f]{6}")


@dataclass(frozen=True)
class Backup:
    """A backup in a store. `envelope` has the signatures of its manifest, which are valid."""

    directory: Path
    manifest: BackupManifest
    envelope: Envelope
    blobs: Blobs
    identities: Identities = field(default_factory=Identities)

    @property
    def id(self) -> str:
        """Its name: the time at which it began, and its site."""
        return self.manifest.id

    @property
    def is_refuted(self) -> bool:
        """Whether its last proof failed (`proofs.RestoreProof`)."""
        proof = self.annotation("proof")
        return isinstance(proof, dict) and proof.get("holds") is False

    def names(self, prefix: str = "") -> list[str]:
        """Return the names of the entries that begin with `prefix`, sorted."""
        return sorted(name for name in self.manifest.entries if name.startswith(prefix))

    def entry(self, name: str) -> Entry:
        """Return an entry. Raises BackupError if there is none."""
        if name not in self.manifest.entries:
            raise BackupError(f"backup {self.id} has no {name}", _ANOTHER)
        return self.manifest.entries[name]

    def chunks(self, name: str) -> Iterator[bytes]:
        """Yield the content of an entry. Raises BackupError; for damage, at the latest in place of the last chunk."""
        return self.blobs.read(self.entry(name), self.identities if self.manifest.recipients else None, name)

    def read(self, name: str) -> bytes:
        """Return the content of a small entry. Raises BackupError."""
        return b"".join(self.chunks(name))

    def json(self, name: str) -> Any:
        """Return the value of an entry that `BackupWriter.add_json` wrote. Raises BackupError."""
        return json.loads(self.read(name))

    def faults(self, names: Iterable[str] | None = None) -> dict[str, str]:
        """Read every byte of these entries, or of all, and return what is wrong with each that is not intact.

        The stored files are checked without a key. With one, they are decrypted and their contents are checked.
        """

        def fault(name: str) -> str | None:
            emit(event="progress", host="", step=f"check {name}", done=0, total=0)
            if not self.identities.keys:
                return self.blobs.fault(self.entry(name).stored, name)
            try:
                for _ in self.chunks(name):
                    continue
            except BackupError as error:
                return error.message
            return None

        chosen = self.names() if names is None else list(names)
        sample = {self.entry(name).stored: name for name in chosen}
        found = dict(zip(sample, run_concurrently(fault, sample.values()), strict=True))
        return {name: text for name in chosen if (text := found[self.entry(name).stored])}

    def require(self, names: Iterable[str] | None = None) -> None:
        """Raise BackupError unless these entries, or all, can be read and are intact. Call it before any change."""
        if self.manifest.recipients:
            by_size = sorted(self.manifest.entries, key=lambda name: self.entry(name).size)
            intact = (name for name in by_size if self.blobs.fault(self.entry(name).stored) is None)
            self.read(next(intact, by_size[0]))  # names a wrong key once
        self.require_intact(names)

    def require_intact(self, names: Iterable[str] | None = None) -> None:
        """Raise BackupError if these entries, or all, have `faults`. It needs no key."""
        if faults := self.faults(names):
            listed = "\n".join(f"{name}: {text}" for name, text in list(faults.items())[:10])
            raise BackupError(f"backup {self.id} is damaged ({len(faults)} of its files):\n{listed}", _ANOTHER)

    def signer(self, signers: AllowedSigners) -> str:
        """Return who signed it with a key that was allowed then or is now. Raises BackupError if no such key did."""
        times = self.manifest.finished, datetime.now(UTC)
        answers = [signers.find(item.key.fingerprint, time) for item in self.envelope.signatures for time in times]
        if who := next((who for who, _ in answers if who), None):
            return who
        reason = answers[0][1] if answers else "it is not signed"
        raise BackupError(f"backup {self.id} has no signature that counts: {reason}", "find out who wrote it")

    def annotate(self, name: str, data: Any) -> None:
        """Keep something that was learned about the backup later, such as a proved restore. It is not signed."""
        files.replace(self.directory / f"{name}.note.json", json.dumps(data, indent=1, default=str).encode() + b"\n")

    def annotation(self, name: str) -> Any:
        """Return what `annotate` kept; None if there is nothing, or if it cannot be read."""
        try:
            return json.loads(read_regular(self.directory / f"{name}.note.json", _LARGEST))
        except (OSError, ValueError):
            return None


@dataclass
class BackupWriter:
    """A backup that is being made. Threads may add entries at the same time. `new_bytes`: the size of new contents."""

    store: Store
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

    def reuse(self, name: str, digest: str, **facts: Any) -> Entry | None:
        """Add an entry without a transfer if the store has the content with this SHA-256, intact. Otherwise None."""
        entry = self.store.blobs.find(digest, self.recipients)
        return entry and self._enter(name, entry, facts)

    def add(self, name: str, chunks: Iterable[bytes], *, digest: str | None = None, **facts: Any) -> Entry:
        """Store a content under `name`. Raises BackupError, also if its SHA-256 is not `digest`, and what `chunks` do.

        `chunks` must raise an error if their source ends early: the store cannot tell.
        """
        check_name(name)
        entry, new = self.store.blobs.add(chunks, self.recipients, digest)
        with self._counting:
            self.new_bytes += entry.size if new else 0
        return self._enter(name, entry, facts)

    def add_json(self, name: str, data: Any, **facts: Any) -> Entry:
        """Store a value as JSON with sorted keys, so that equal values are stored once."""
        return self.add(name, [json.dumps(data, indent=1, sort_keys=True).encode() + b"\n"], **facts)

    def finish(self, record: str = "", note: Callable[[str], None] = lambda text: None) -> Backup:
        """Write the manifest, signed as a record would be, and let the backup appear. Raises BackupError.

        `note` is called with the reason if it cannot be signed.
        """
        if not self.entries:
            raise BackupError("nothing was saved", "; ".join(self.failures.values()) or "choose at least one part")
        name = f"{self.started:%Y%m%dT%H%M%SZ}-{self.site}-{uuid.uuid4().hex[:6]}"
        origin = name, self.site, self.started, datetime.now(UTC), version("runbook"), record, self.recipients.keys
        contents = self.parts, self.failures, tuple(self.uncovered), self.entries
        content = BackupManifest(FORMAT, *origin, *contents, self.before_restore).serialize()
        signed = signatures.envelopes({STATEMENT: _statement(content)}, note)
        root, staged = self.store.root, self.store.blobs.temporary / name
        with writing(root):
            staged.mkdir()
            for file, data in {MANIFEST: content, **signed}.items():
                files.create(staged / file, data)
            files.sync_directory(root / "files")
            files.sync_directory(root)  # the names `files` and `backups`
            staged.rename(root / "backups" / name)
            files.sync_directory(root / "backups")
        return self.store.backup(name)

    def _enter(self, name: str, entry: Entry, facts: dict[str, Any]) -> Entry:
        check_name(name)
        self.entries[name] = msgspec.structs.replace(entry, facts=facts)
        return self.entries[name]


@dataclass(frozen=True)
class Store:
    """A directory with the backups of any number of sites. Only its owner can enter it."""

    root: Path
    identities: Identities = field(default_factory=Identities)

    @classmethod
    def open(cls, root: Path, identities: Identities | None = None) -> Store:
        """Return an existing store. Raises BackupError if `root` is none, or has a later format."""
        try:
            check_format(read_regular(root / MARKER, _LARGEST), root / MARKER)
        except OSError as error:
            hint = "name the directory that was given to `runbook backup --to`"
            raise BackupError(f"{root}: not a directory of backups: {MARKER}: {error.strerror}", hint) from error
        return cls(root.absolute(), identities or Identities())

    @classmethod
    def create(cls, root: Path) -> Store:
        """Return the store at `root`, which is created if the directory is missing or empty. Raises BackupError."""
        with writing(root):
            if not (root / MARKER).exists():
                missing = [path for path in (root, *root.parents) if not path.exists()]
                root.mkdir(parents=True, exist_ok=True)
                for path in missing:
                    files.sync_directory(path.parent)
                if any(not name.startswith((files.TEMPORARY, "lost+found")) for name in os.listdir(root)):
                    raise BackupError(f"{root}: has other files than backups", "name a new or an empty directory")
                root.chmod(0o700)
                files.replace(root / MARKER, json.dumps({"format": FORMAT}).encode() + b"\n")
        return cls.open(root)

    @property
    def blobs(self) -> Blobs:
        """Its files."""
        return Blobs(self.root)

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Keep other commands from writing or pruning. Raises BackupError if one does."""
        lock = FileLock(self.root / "lock", timeout=0, thread_local=False)
        with writing(self.root):
            try:
                lock.acquire()
            except Timeout:
                raise BackupError(f"{self.root}: another command is using it", "wait until it ends") from None
        try:
            yield
        finally:
            lock.release()

    @contextmanager
    def writer(self, site: str, recipients: Recipients) -> Iterator[BackupWriter]:
        """Begin a backup. Without `finish` it never appears, but the next one reuses its files. Raises BackupError."""
        with self.locked():
            with writing(self.root):
                if not recipients.keys and self.root.stat().st_mode & 0o077:
                    message = f"{self.root}: others can enter it, and the backup would not be encrypted"
                    raise BackupError(message, f"chmod 700 {self.root}, or encrypt the backup")
                shutil.rmtree(self.blobs.temporary, ignore_errors=True)
                for name in ("tmp", "files", "backups"):
                    (self.root / name).mkdir(exist_ok=True)
            yield BackupWriter(self, site, recipients)

    def ids(self) -> list[str]:
        """Return the names of all backups, damaged ones too, sorted by the second in which they began."""
        return sorted(path.name for path in self.root.glob("backups/*"))

    def backup(self, name: str) -> Backup:
        """Return a backup by its name. Raises BackupError if its manifest is not the one that was written."""
        directory = self.root / "backups" / name
        try:
            content, envelope = files.read(directory / MANIFEST), Envelope.parse(files.read(directory / STATEMENT))
        except (OSError, ValueError, RecordError) as error:
            raise BackupError(f"backup {name} is damaged: {getattr(error, 'message', error)}", _ANOTHER) from error
        manifest = BackupManifest.parse(content, directory / MANIFEST)
        if envelope.payload != _statement(content) or envelope.invalid() or manifest.id != name:
            raise BackupError(f"backup {name} is damaged: its manifest was modified", _ANOTHER)
        return Backup(directory, manifest, envelope, self.blobs, self.identities)

    def backups(self) -> tuple[list[Backup], dict[str, BackupError]]:
        """Return the backups, the oldest first, and the error of each whose manifest cannot be read."""
        readable, damaged = [], {}
        for name in self.ids():
            try:
                readable.append(self.backup(name))
            except BackupError as error:
                damaged[name] = error
        return sorted(readable, key=lambda backup: backup.manifest.started), damaged

    def find(self, reference: str = "last", site: str | None = None, parts: Collection[str] = ()) -> Backup:
        """Return a backup by the beginning of its name, or for `last` the newest regular one of `site` with `parts`.

        Raises BackupError if there is none or several. `last` does not pass over a newer backup that is damaged.
        """
        hint = f"choose one from `runbook backup list {self.root}`"
        if reference != "last":
            matching = [name for name in self.ids() if name.startswith(reference)]
            if len(matching) != 1:
                raise BackupError(f"{self.root}: {len(matching) or 'no'} backups begin with {reference!r}", hint)
            return self.backup(matching[0])
        readable, damaged = self.backups()
        of_site = [item for item in readable if item.manifest.is_regular and site in (None, item.manifest.site)]
        complete = [item for item in of_site if item.manifest.parts.keys() >= set(parts)]
        if newer := [error for name, error in damaged.items() if not complete or name[:16] >= complete[-1].id[:16]]:
            raise BackupError(newer[-1].message, hint)
        if not complete:
            having = f" with {', '.join(parts)}" if of_site else ""
            raise BackupError(f"{self.root}: no complete backup{f' of {site}' if site else ''}{having}", hint)
        return complete[-1]

    def protected(self) -> set[str]:
        """Return the names of the backups that are never removed: the regular ones that no later one replaces.

        A backup replaces those that its manifest `covers`, unless its last proof failed.
        """
        regular = [backup for backup in self.backups()[0] if backup.manifest.is_regular]
        refuted = {backup.id for backup in regular if backup.is_refuted}
        return {
            item.id
            for position, item in enumerate(regular, 1)
            if not any(later.id not in refuted and later.manifest.covers(item.manifest) for later in regular[position:])
        }

    def remove(self, names: Sequence[str]) -> int:
        """Remove backups, and the files that no other backup has. Return the number of bytes that were freed.

        Raises BackupError, before anything is removed, if one of them is protected or may be the last of its site, if a
        protected one is damaged, or if the manifest of a backup that stays cannot be read.
        """
        with self.locked():
            readable, damaged = self.backups()
            protected = self.protected()
            if unknown := set(names) - set(self.ids()):
                raise BackupError(f"{self.root}: no backup {min(unknown)}", "list the backups")
            if last := protected.intersection(names):
                raise BackupError(f"{min(last)} is the last complete backup of its kind", "make another one first")
            if unreadable := damaged.keys() - set(names):
                raise BackupError(damaged[min(unreadable)].message, "remove it too: its files cannot be determined")
            kept = [backup for backup in readable if backup.id not in names]
            for name in damaged:  # the error may be temporary, and its files may be intact
                if not _is_followed(name, (backup.manifest for backup in kept if backup.id in protected)):
                    hint = f"make another one first, or delete {self.root / 'backups' / name} yourself"
                    raise BackupError(f"{name} cannot be read, and may be the last complete backup of its site", hint)
            for backup in kept:
                if backup.id in protected and backup.faults():
                    raise BackupError(f"{backup.id}, the last complete backup, is damaged", "make another one first")
            with writing(self.root):
                self.blobs.temporary.mkdir(exist_ok=True)
                for name in names:  # first out of sight, so that no backup is listed with files missing
                    (self.root / "backups" / name).rename(self.blobs.temporary / name)
                files.sync_directory(self.root / "backups")
                shutil.rmtree(self.blobs.temporary)
                unused = self.blobs.unused(entry.stored for item in kept for entry in item.manifest.entries.values())
                freed = sum(path.stat().st_size for path in unused)
                for path in unused:
                    path.unlink()
                self.blobs.tidy_index()
            return freed


def _is_followed(name: str, others: Iterable[BackupManifest]) -> bool:
    """Return whether one of `others` is a later backup of the site in a name. True if it is no name of a backup."""
    match = _NAME.fullmatch(name)
    return not match or any(other.site == match["site"] and other.id[:16] > match["time"] for other in others)


def _statement(manifest: bytes) -> bytes:
    """Return what is signed: an in-toto statement whose subject is the manifest."""
    statement = {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"name": MANIFEST, "digest": {"sha256": sha256(manifest)}}],
        "predicateType": "urn:runbook:backup:1",
        "predicate": {},
    }
    return json.dumps(statement, separators=(",", ":")).encode()
