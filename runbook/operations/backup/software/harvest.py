"""Add files to the part, and transfer none that an earlier backup has."""

from __future__ import annotations

import tarfile
from collections.abc import Generator, Iterable, Iterator
from contextlib import closing
from datetime import datetime
from typing import IO, Any

from runbook.errors import BackupError
from runbook.operations.backup.archives import ChunkReader
from runbook.store import BackupWriter, Entry

PART = "software"


def entry_name(file: str) -> str:
    """Return the name in a backup of a path in the part."""
    return f"{PART}/{file}"


class Harvest:
    """The part of a backup that is being made.

    The digest of a file is unknown before it is made. So each has an `identity` among its facts, such as the id of an
    image, by which a later backup finds it.
    """

    def __init__(self, writer: BackupWriter) -> None:
        self.writer = writer
        self._earlier: dict[tuple[str, str], Entry] = {}
        times: dict[tuple[str, str], datetime] = {}
        for backup in writer.store.ids():  # one at a time: each manifest lists every blob of the registry
            try:
                manifest = writer.store.backup(backup).manifest
            except BackupError:
                continue
            for name, entry in manifest.entries.items():
                if name.startswith(entry_name("")) and "identity" in entry.facts:
                    key = name, entry.facts["identity"]
                    if manifest.started >= times.get(key, manifest.started):
                        self._earlier[key], times[key] = entry, manifest.started

    def reuse(self, file: str, identity: str) -> Entry | None:
        """Add a file from an earlier backup, if one has it intact with this identity."""
        earlier = self._earlier.get((entry_name(file), identity))
        return earlier and self.writer.reuse(entry_name(file), earlier.sha256, **earlier.facts)

    def add(self, file: str, identity: str, chunks: Iterable[bytes], **facts: Any) -> Entry:
        """Add a file. Raises BackupError, and what `chunks` do."""
        return self.writer.add(entry_name(file), chunks, identity=identity, **facts)


def files_in(chunks: Generator[bytes, None, None], place: str) -> Iterator[tuple[str, int, IO[bytes]]]:
    """Yield name, size and content of the regular files in a tar stream. Raises BackupError, and what `chunks` do."""
    with closing(chunks), ChunkReader(chunks) as stream:
        try:
            with tarfile.open(fileobj=stream, mode="r|", bufsize=1 << 16) as archive:
                for member in archive:
                    if member.isreg() and (content := archive.extractfile(member)):
                        yield member.name, member.size, content
        except tarfile.TarError as error:
            raise BackupError(f"{place}: not an archive of tar: {error}", "run the backup again") from error
        for _ in chunks:  # the exit status comes last
            continue
