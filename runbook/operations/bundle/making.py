"""Write a bundle from a backup."""

import hashlib
import tempfile
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from runbook import __version__
from runbook._util.wording import size
from runbook.errors import BackupError
from runbook.events import emit_progress, reported
from runbook.operations.backup.software.harvest import entry_name
from runbook.operations.bundle import archive, sources
from runbook.operations.bundle.archive import Member
from runbook.operations.bundle.contents import FORMAT, LIST, STATEMENT, BundleContents, BundledFile, statement
from runbook.operations.bundle.screening import require_no_secrets
from runbook.records import signatures
from runbook.store import Backup
from runbook.store.manifest import check_name


def contents_of(
    backup: Backup, members: Iterable[Member], since: BundleContents | None = None, part_size: int = 0
) -> BundleContents:
    """Return the list of these files, with a mark on those that `since` has. Raises BackupError for a bad name."""
    earlier = {(name, file.sha256) for name, file in since.files.items()} if since else set()
    files = {item.name: BundledFile(item.sha256, item.size, (item.name, item.sha256) in earlier) for item in members}
    for name in files:
        check_name(name)
    origin = backup.manifest.site, backup.id, datetime.now(UTC), __version__
    return BundleContents(FORMAT, *origin, since.id if since else "", files, part_size, sources.lacks_of(backup))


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
    note: called with each stage as it begins, and with what the operator should know.

    Raises BackupError, also if a file may contain a secret; nothing is written then.
    An existing bundle is never replaced.
    """

    def stage(text: str) -> None:
        note(text)
        emit_progress(text)

    if present := archive.existing(path):
        raise BackupError(f"{present[0]} exists", "choose another name, or remove it")
    stage(f"checking the software of backup {backup.id}")
    members = sources.of_backup(backup)
    require_no_secrets(members)
    if any(member.name.startswith(entry_name("images/")) for member in members):
        note("a bundle is not encrypted, and its images were not searched for secrets")
    try:
        with tempfile.TemporaryDirectory(dir=path.parent, prefix=f".{path.name}.") as directory:
            scratch = Path(directory)
            if repository:
                stage("making the yum repository")
                members += sources.repository(members, scratch)
            if wheels is True:
                stage("building and downloading the wheels, which can take minutes")
                wheels = sources.locked_wheels(scratch)
            if wheels:
                members += sources.below("wheels", wheels)
            members += sources.notebooks()
            contents = contents_of(backup, members, since, part_size or 0)
            listed = contents.serialize()
            signed = signatures.envelopes({STATEMENT: statement(listed)}, _refuse_unsigned)[STATEMENT]
            shipped = [Member.of_bytes(LIST, listed), Member.of_bytes(STATEMENT, signed)]
            shipped += [
                replace(member, chunks=partial(_read_verified, member))
                for member in members
                if not contents.files[member.name].earlier
            ]
            stage(f"writing {size(sum(member.size for member in shipped))} to {path}")
            chunks = reported(archive.tar_of(shipped), f"write {path}")
            return contents, archive.write(path, chunks, part_size)
    except OSError as error:
        hint = "make room, or correct the path"
        raise BackupError(f"{path}: cannot be made: {error.filename or path.parent}: {error.strerror}", hint) from error


def _refuse_unsigned(reason: str) -> None:
    cause = reason.partition("\n")[0].removeprefix("the record is not signed: ")
    raise BackupError(
        f"the bundle cannot be signed: {cause}", "repair the signing key, or name another with --sign or RUNBOOK_SIGN"
    )


def _read_verified(member: Member) -> Iterator[bytes]:
    """Yield a member's content. At its end, raise BackupError if it no longer has the listed SHA-256."""
    digest = hashlib.sha256()
    for chunk in member.chunks():
        digest.update(chunk)
        yield chunk
    if digest.hexdigest() != member.sha256:
        raise BackupError(f"{member.name} changed while the bundle was written", "repeat this command")
