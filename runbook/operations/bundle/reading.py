"""Open, verify and unpack a bundle. Only names of its list become paths, and only regular files are written."""

import hashlib
import os
import tarfile
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from itertools import islice
from pathlib import Path

from runbook._util.chunks import ChunkReader
from runbook._util.hashing import sha256, stream_sha256
from runbook._util.paths import open_regular
from runbook._util.wording import plural
from runbook.errors import BackupError
from runbook.events import reported
from runbook.operations.bundle import archive, sources
from runbook.operations.bundle.contents import COPY_AGAIN, LIST, STATEMENT, BundleContents, statement
from runbook.operations.bundle.making import contents_of
from runbook.records import files
from runbook.signing.envelope import Envelope
from runbook.store import Backup

_LARGEST_LIST = 1 << 26

Files = Generator[tuple[str, Iterable[bytes]]]
"""Names and contents. A content must be read before the next is asked for."""


@dataclass(frozen=True)
class SoftwareBundle:
    """An archive, a directory into which one was unpacked, or the same files in a backup.

    `envelope` has the signatures, which are valid. `listing` has the contents of `LIST` and `STATEMENT`.
    `parts`: the files of an archive.
    """

    contents: BundleContents
    envelope: Envelope
    listing: tuple[bytes, bytes]
    files: Callable[[], Files]
    parts: Sequence[Path] = ()

    @classmethod
    def open(cls, path: Path) -> SoftwareBundle:
        """Read the list of an archive or a directory. Raises BackupError, also if a part is missing."""
        if path.is_dir():
            listed, signed = (_read_with_limit(archive.chunks_of(path / name)) for name in (LIST, STATEMENT))
            contents, envelope = BundleContents.parse(listed, signed, path)
            return cls(contents, envelope, (listed, signed), partial(_read_directory_files, path, list(contents.files)))
        parts = archive.parts_of(path)
        read = partial(_read_archive_files, parts)
        with closing(read()) as members:
            first = {name: _read_with_limit(chunks) for name, chunks in islice(members, 2)}
        if list(first) != [LIST, STATEMENT]:
            raise BackupError(f"{parts[0]}: not a bundle: it does not begin with {LIST} and {STATEMENT}", COPY_AGAIN)
        listing = first[LIST], first[STATEMENT]
        return cls(*BundleContents.parse(*listing, parts[0]), listing, read, parts)

    @classmethod
    def of(cls, backup: Backup) -> SoftwareBundle:
        """Return the software and the parameters of a backup, with its signatures. Raises BackupError."""
        members = sources.of_backup(backup)
        contents = contents_of(backup, members)
        listing = contents.serialize(), Envelope(statement(contents.serialize())).serialize()
        return cls(contents, backup.envelope, listing, lambda: ((item.name, item.chunks()) for item in members))

    def digests(self) -> list[tuple[str, str]]:
        """Read every byte, and return name and SHA-256 of each file."""
        with closing(self.files()) as members:
            return [(name, _hash_chunks(reported(chunks, f"check {name}"))) for name, chunks in members]

    def faults(self, earlier: Iterable[tuple[str, str]] = (), hint: str = "name it with --with") -> dict[str, str]:
        """Read the bundle, and return each faulty file with its fault; or the parts of a wrong size, if any.

        earlier: `digests` of the bundles before it. hint: what to do if they lack files that this one leaves out.
        """
        listed, digests, faults = self.contents.files, self.digests(), {}
        for name, digest in digests:
            if name in listed and digest != listed[name].sha256:
                faults[name] = "damaged: it is truncated, or has another SHA-256"
            elif name not in listed and (name not in (LIST, STATEMENT) or digest not in map(sha256, self.listing)):
                faults[name] = "not in the list of contents"
        present, before = {name for name, _ in digests}, set(earlier)
        absent = {name: file for name, file in listed.items() if name not in present}
        missing = {name: "missing" for name, file in absent.items() if not file.earlier}
        faults |= missing
        if missing or (faults and len(self.parts) > 1):
            faults = self._find_wrong_part_sizes() or faults
        if left_out := [name for name, file in absent.items() if file.earlier and (name, file.sha256) not in before]:
            needed = f"needed for {plural(len(left_out), 'file')}, such as {left_out[0]}"
            faults[f"the earlier bundle {self.contents.since}"] = f"{needed}: {hint}"
        return faults

    def _find_wrong_part_sizes(self) -> dict[str, str]:
        """Return a fault for each part of the archive whose size does not fit the list of contents."""
        if not self.parts:
            return {}
        sizes = {name: file.size for name, file in self.contents.files.items() if not file.earlier}
        sizes.update(zip((LIST, STATEMENT), map(len, self.listing), strict=True))
        return archive.wrong_sizes(self.parts, archive.tar_size(sizes), self.contents.part_size)

    def unpack(self, target: Path) -> int:
        """Write the files below `target`, and return how many were new or replaced.

        Raises BackupError, before anything is written, if a file is damaged or missing, if a link leads out of
        `target`, or if a file would be replaced that no earlier bundle put there. After any other error, run it again.
        """
        listed = self.contents.files
        paths = {name: _resolve_inside(target, name) for name in (*listed, LIST, STATEMENT)}
        present = {name: _hash_file(path) for name, path in paths.items() if os.path.lexists(path)}
        if faults := self.faults(present.items(), f"unpack it into {target} first"):
            raise BackupError(
                f"the bundle is not complete:\n{described(faults)}",
                f"unpack the earlier bundles first, or {COPY_AGAIN}",
            )
        new = {name for name, file in listed.items() if present.get(name) != file.sha256}
        replaced = new & present.keys()  # none after a kill between `LIST` and `STATEMENT`, which then do not match
        has_list = LIST in present and STATEMENT in present
        unpacked = SoftwareBundle.open(target).contents.files if replaced and has_list else {}
        if edited := [name for name in replaced if name not in unpacked or unpacked[name].sha256 != present[name]]:
            raise BackupError(
                f"{paths[min(edited)]} would be overwritten, but it was edited or did not come from an earlier bundle",
                "move it away, or choose another directory",
            )
        try:
            target.mkdir(0o700, parents=True, exist_ok=True)
            with closing(self.files()) as members:
                for name, chunks in members:
                    if name in new:
                        _write_verified(paths[name], reported(chunks, f"write {name}"), listed[name].sha256)
            for name, content in zip((LIST, STATEMENT), self.listing, strict=True):
                _write_verified(paths[name], [content], sha256(content))
        except OSError as error:
            raise BackupError(
                f"{target}: cannot be written: {error.strerror}", "make room, then repeat this command"
            ) from error
        return len(new)


def described(faults: dict[str, str], most: int = 20) -> str:
    more = [f"and {len(faults) - most} more"] if len(faults) > most else []
    return "\n".join([*(f"{name}: {text}" for name, text in islice(faults.items(), most)), *more])


def _read_archive_files(parts: Sequence[Path]) -> Files:
    """Yield the name and content of each member, up to any damage. Only regular files have content."""

    def content(member: tarfile.TarInfo) -> Iterator[bytes]:
        with suppress(tarfile.TarError):  # truncated, which its digest shows
            if member.isreg() and (file := tar.extractfile(member)):
                yield from iter(partial(file.read, archive.CHUNK), b"")

    with (
        closing(archive.chunks_of(*parts)) as chunks,
        ChunkReader(chunks) as stream,
        suppress(tarfile.TarError),  # the files after the damage count as missing
        tarfile.open(fileobj=stream, mode="r|", bufsize=1 << 16) as tar,
    ):
        for member in tar:
            yield member.name if member.isreg() else f"{member.name} (not a regular file)", content(member)


def _read_directory_files(directory: Path, names: Iterable[str]) -> Files:
    return ((name, archive.chunks_of(directory / name)) for name in names if os.path.isfile(directory / name))


def _read_with_limit(chunks: Iterable[bytes]) -> bytes:
    return b"".join(islice(chunks, _LARGEST_LIST // archive.CHUNK))


def _hash_chunks(chunks: Iterable[bytes]) -> str:
    digest = hashlib.sha256()
    for chunk in chunks:
        digest.update(chunk)
    return digest.hexdigest()


def _hash_file(path: Path) -> str:
    try:
        with open_regular(path) as file:
            return stream_sha256(file)
    except OSError as error:
        raise BackupError(f"{path}: cannot be read: {error.strerror}", "move it away") from error


def _resolve_inside(target: Path, name: str) -> Path:
    if not (target / name).resolve().is_relative_to(target.resolve()):
        raise BackupError(f"{target / name}: a link leads out of {target}", "remove it, or choose another directory")
    return target / name


def _write_verified(path: Path, chunks: Iterable[bytes], expected: str) -> None:
    """Write a file, which appears only with the expected digest: the bundle may have changed since it was verified."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with files.stage_file(path.parent) as file:
        file.writelines(chunks)
        file.close()
        if _hash_file(Path(file.name)) != expected:
            raise BackupError(f"{path.name} changed while the bundle was unpacked", COPY_AGAIN)
        os.replace(file.name, path)
