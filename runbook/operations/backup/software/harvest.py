"""Add software files to a backup. A file that an earlier backup has is reused instead of transferred."""

import tarfile
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing
from datetime import datetime
from typing import IO, Any

from runbook._util.chunks import ChunkReader
from runbook.errors import BackupError, BecomeFailed, HostTimeout, HostUnreachable, StepFailed
from runbook.operations.backup.software.parsing import Parser, parsed
from runbook.secrets import mask
from runbook.store import BackupWriter, Entry

PART = "software"
ASKED = 3
"""The number of hosts that are asked for one thing."""
COUNT = "files"
"""The fact of an entry that was made from a host's files: how many were listed before, all of which arrived."""


def entry_name(file: str) -> str:
    return f"{PART}/{file}"


class Harvest:
    """Collects the part `software` of a backup that is being written.

    The digest of a file is unknown before it is made. So each has an `identity` among its facts, such as the id of an
    image, by which a later backup finds it.

    lacks: the reason for each item that could not be saved.
    held_before: the items that earlier backups of the site hold.
    """

    def __init__(self, writer: BackupWriter) -> None:
        self.writer = writer
        self.lacks: dict[str, str] = {}
        self.held_before: set[str] = set()
        self._unreachable: dict[str, str] = {}
        self._earlier: dict[tuple[str, str], Entry] = {}
        times: dict[tuple[str, str], datetime] = {}
        for backup in writer.store.ids():  # one at a time: each manifest lists every blob of the registry
            try:
                manifest = writer.store.backup(backup).manifest
            except BackupError:
                continue
            if manifest.site == writer.site:
                self.held_before |= manifest.health(PART).holds
            for name, entry in manifest.entries.items():
                if name.startswith(entry_name("")) and "identity" in entry.facts and is_checked(entry):
                    key = name, entry.facts["identity"]
                    if manifest.started >= times.get(key, manifest.started):
                        self._earlier[key], times[key] = entry, manifest.started

    def reuse(self, file: str, identity: str, *, counted: bool = False) -> Entry | None:
        """Add and return an earlier backup's intact file of this identity, with a `COUNT` if `counted`; else None."""
        earlier = self._earlier.get((entry_name(file), identity))
        if earlier is None or (counted and COUNT not in earlier.facts):
            return None
        return self.writer.reuse(entry_name(file), earlier.sha256, **earlier.facts)

    def add(
        self, file: str, identity: str, chunks: Iterable[bytes], parser: Parser, source: str, **facts: Any
    ) -> Entry:
        """Add a file from host `source`. Raises StepFailed if it is damaged, BackupError, and errors of `chunks`."""
        whole = parsed(chunks, parser, f"{source}: {file}")
        return self.writer.add(entry_name(file), whole, identity=identity, source=source, parsed=True, **facts)

    def attempt(self, host: str, save: Callable[[str], None]) -> str:
        """Call `save(host)`, and return why it failed; empty on success. Errors of the store are raised.

        A host that was unreachable is remembered, and not tried again.
        """
        if host in self._unreachable:
            return self._unreachable[host]
        try:
            save(host)
        except (StepFailed, HostTimeout) as error:
            return mask("; ".join(filter(None, (error.message, error.hint))))
        except (HostUnreachable, BecomeFailed) as error:
            return self._unreachable.setdefault(host, mask(error.message))
        return ""

    def take(self, item: str, hosts: Sequence[str], save: Callable[[str], None]) -> None:
        """Call `save` for up to `ASKED` of these hosts until it succeeds; otherwise enter the item in `lacks`."""
        reasons = []
        for host in sorted(hosts, key=lambda name: name in self._unreachable)[:ASKED]:
            if not (reason := self.attempt(host, save)):
                return
            reasons.append(reason)
        self.lacks[item] = reasons[0]


def is_checked(entry: Entry) -> bool:
    """Return whether an archive was found to be whole when it was saved. A later backup has no key to read it.

    Format 1 parsed nothing, but `rpm -K` checked the original packages on their hosts, which may no longer have them.
    """
    facts = entry.facts
    return bool(facts.get("parsed")) or (facts.get("rebuilt") is False and facts.get("source") != "artifacts")


def files_in(chunks: Generator[bytes], place: str) -> Iterator[tuple[str, int, IO[bytes]]]:
    """Yield name, size and content of the regular files in a tar stream. Raises StepFailed, and errors of `chunks`."""
    with closing(chunks), ChunkReader(chunks) as stream:
        try:
            with tarfile.open(fileobj=stream, mode="r|", bufsize=1 << 16) as archive:
                for member in archive:
                    if member.isreg() and (content := archive.extractfile(member)):
                        yield member.name, member.size, content
        except tarfile.TarError as error:
            raise StepFailed(f"{place}: not an archive of tar: {error}", "run the backup again") from error
        for _ in chunks:  # the exit status comes last
            continue
