"""Write a bundle from a backup."""

from __future__ import annotations

import hashlib
import tempfile
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from runbook import __version__
from runbook.errors import BackupError
from runbook.operations.backup.software.harvest import entry_name
from runbook.operations.bundle import archive, sources
from runbook.operations.bundle.archive import Member
from runbook.operations.bundle.contents import FORMAT, LIST, STATEMENT, BundleContents, BundledFile, statement
from runbook.operations.bundle.screening import require_no_secrets
from runbook.records import signatures
from runbook.store import Backup
from runbook.store.manifest import check_name


def contents_of(backup: Backup, members: Iterable[Member], since: BundleContents | None = None) -> BundleContents:
    """Return the list of these files, with a mark on those that `since` has. Raises BackupError for a bad name."""
    earlier = {(name, file.sha256) for name, file in since.files.items()} if since else set()
    files = {item.name: BundledFile(item.sha256, item.size, (item.name, item.sha256) in earlier) for item in members}
    for name in files:
        check_name(name)
    origin = backup.manifest.site, backup.id, datetime.now(UTC), __version__
    return BundleContents(FORMAT, *origin, since.id if since else "", files)


def make(
    backup: Backup,
    path: Path,
    *,
    wheels: Path | bool = True,
    repository: bool = True,
    since: BundleContents | None = None,
    part_size: int | None = None,
    note: Callable[[str], None] = lambda text: None,
) -> tuple[BundleContents, list[Path]]:
    """Write a bundle, signed as a record would be, and return its contents and its files.

    wheels: a directory of wheels; True: download the locked ones that the runbook needs; False: none.
    repository: whether to add the metadata of a yum repository.
    since: a bundle whose files are left out. part_size: the largest size of a file, in bytes.
    note: called with what the operator should know.

    Raises BackupError, also if a file may contain a secret; nothing is written then.
    An existing bundle is never replaced.
    """
    if found := archive.existing(path):
        raise BackupError(f"{found[0]} exists", "choose another name, or remove it")
    members = sources.of_backup(backup)
    require_no_secrets(members)
    if any(member.name.startswith(entry_name("images/")) for member in members):
        note("a bundle is not encrypted, and its images were not searched for secrets")
    try:
        with tempfile.TemporaryDirectory(dir=path.parent, prefix=f".{path.name}.") as directory:
            scratch = Path(directory)
            members += sources.repository(members, scratch) if repository else []
            if wheels:
                members += sources.below("wheels", sources.locked_wheels(scratch) if wheels is True else wheels)
            members += sources.notebooks()
            contents = contents_of(backup, members, since)
            listed = contents.serialize()
            signed = signatures.envelopes({STATEMENT: statement(listed)}, _refuse_unsigned)[STATEMENT]
            shipped = [Member.of_bytes(LIST, listed), Member.of_bytes(STATEMENT, signed)]
            shipped += [
                replace(member, chunks=partial(_unchanged, member))
                for member in members
                if not contents.files[member.name].earlier
            ]
            return contents, archive.write(path, archive.tar_of(shipped), part_size)
    except OSError as error:
        hint = "make room, or correct the path"
        raise BackupError(f"{path}: cannot be made: {error.filename or path.parent}: {error.strerror}", hint) from error


def _refuse_unsigned(reason: str) -> None:
    cause = reason.partition("\n")[0].removeprefix("the record is not signed: ")
    raise BackupError(f"the bundle cannot be signed: {cause}", "correct the settings for signing")


def _unchanged(member: Member) -> Iterator[bytes]:
    digest = hashlib.sha256()
    for chunk in member.chunks():
        digest.update(chunk)
        yield chunk
    if digest.hexdigest() != member.sha256:
        raise BackupError(f"{member.name} changed while the bundle was written", "run this again")
