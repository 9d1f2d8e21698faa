"""What one backup contains. A manifest is not encrypted: it has names, sizes and digests, and no content."""

import json
from datetime import UTC, datetime, timedelta
from typing import Annotated, Any, Literal

import msgspec

from runbook._util.decoding import from_builtins, from_json
from runbook.errors import BackupError
from runbook.store import format1
from runbook.store.health import PartHealth

FORMAT = 4
"""The format in which stores and manifests are written. All earlier ones are read."""
CLOCK_SKEW = timedelta(minutes=10)
"""How far the clock of the machine that made a backup may be ahead before its date counts as in the future."""

Compression = Literal["", "gzip"]
Digest = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{64}\Z")]
EntryName = Annotated[str, msgspec.Meta(pattern=r"\A(?!(.*/)?\.\.?(/|\Z))[^/\x00-\x1f]+(/[^/\x00-\x1f]+)*\Z")]
"""A relative path without `.` and `..`, which therefore stays below any directory."""


class PieceList(msgspec.Struct, frozen=True):
    """The content of a stored file that lists the pieces of an entry. It is never encrypted."""

    sha256: Digest
    size: int
    compression: Compression


class Entry(msgspec.Struct, frozen=True, omit_defaults=True):
    """One file of a backup: `sha256` and `size` of its content, and the digest under which it is `stored`.

    `facts`: what its part records about it; never a secret. `compression`: what was applied before the encryption.
    `pieces`: if it is set, the stored file is this list of the pieces that have the content.
    """

    sha256: Digest
    size: int
    stored: Digest
    facts: dict[str, Any] = {}  # msgspec copies it
    compression: Compression = ""
    pieces: PieceList | None = None


class BackupManifest(msgspec.Struct, frozen=True):
    """One backup.

    `parts`: a summary of each part that was saved, such as `registry`. `failures`: the reason for each part that
    was not. `uncovered`: what the cluster has and this backup was not asked to save. `recipients`: the public keys;
    none if the files are not encrypted. `record`: the name of the record of the run. `before_restore`: if it has
    what a restore was about to overwrite, the name of the backup that was restored. `during_restore`: if that
    restore continued an interrupted one, the name of the backup that has the state before the first attempt.
    """

    format: int
    id: str
    site: str
    started: datetime
    finished: datetime
    runbook: str
    record: str
    recipients: tuple[str, ...]
    parts: dict[str, dict[str, Any]]
    failures: dict[str, str]
    uncovered: tuple[str, ...]
    entries: dict[EntryName, Entry]
    before_restore: str = ""
    during_restore: str = ""

    def health(self, part: str) -> PartHealth:
        """Return what a part holds and lacks. A part that failed or was left out has a `failure`."""
        if part in self.failures or part not in self.parts:
            return PartHealth(failure=self.failures.get(part) or "not saved")
        if self.format == 1:
            digests = {name: entry.sha256 for name, entry in self.entries.items() if entry.size}
            return format1.health(part, self.parts[part], digests, self.uncovered)
        try:
            return from_builtins(self.parts[part], PartHealth)
        except msgspec.ValidationError as error:
            return PartHealth(failure=f"its summary cannot be read: {error}")

    @property
    def attempted(self) -> list[str]:
        """The parts that were saved or failed, sorted."""
        return sorted({*self.parts, *self.failures})

    @property
    def shortcomings(self) -> dict[str, str]:
        """For each part that failed or is not whole, the reason in one line."""
        return {part: text for part in self.attempted if (text := self.health(part).shortcoming)}

    @property
    def complete(self) -> bool:
        """Whether every part that was asked for is whole."""
        return not self.shortcomings

    @property
    def is_future(self) -> bool:
        """Whether it is dated in the future, so that its real age is unknown."""
        return self.started > datetime.now(UTC) + CLOCK_SKEW

    @property
    def is_routine(self) -> bool:
        """Whether the backup can be chosen as `last`: no restore made it, and it is not dated in the future."""
        return not (self.before_restore or self.is_future)

    @property
    def size(self) -> int:
        """The bytes of all contents, each counted once."""
        return sum({entry.sha256: entry.size for entry in self.entries.values()}.values())

    @property
    def data_apps(self) -> set[str]:
        """The apps whose data directories the backup has."""
        return set(self.parts.get("data", {}).get("apps", ()))

    def serialize(self) -> bytes:
        """Return the content of manifest.json."""
        text = json.dumps(msgspec.to_builtins(self, order="deterministic"), indent=1, ensure_ascii=False)
        return text.encode(errors="replace") + b"\n"  # a reason may quote a name that is not UTF-8

    @classmethod
    def parse(cls, data: bytes, place: object) -> BackupManifest:
        """Return the manifest in a file. Raises BackupError, with `place` in its message."""
        check_format(data, place)
        try:
            return from_json(data, cls)
        except msgspec.MsgspecError as error:
            raise BackupError(f"{place}: damaged: {error}", "use another backup") from error


class _Versioned(msgspec.Struct):
    format: int


def check_format(data: bytes, place: object) -> int:
    """Return the format of a JSON object. Raises BackupError unless this version reads it."""
    try:
        number = from_json(data, _Versioned).format
    except msgspec.MsgspecError as error:
        raise BackupError(f"{place}: damaged: {error}", "use another backup") from error
    if not 1 <= number <= FORMAT:
        raise BackupError(f"{place}: format {number} is not known to this version", "use a later release of runbook")
    return number


def check_name(name: str) -> None:
    """Raise BackupError unless `name` can name an entry."""
    try:
        from_builtins(name, EntryName)
    except msgspec.ValidationError:
        raise BackupError(f"invalid entry name {name!r}", "use a relative path without . and ..") from None
