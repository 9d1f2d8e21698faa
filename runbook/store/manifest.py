"""What one backup contains. A manifest is not encrypted: it has names, sizes and digests, and no content."""

from __future__ import annotations

import re
from datetime import datetime
from typing import Annotated, Any

import msgspec

from runbook.errors import BackupError

FORMAT = 1
"""The format of stores and manifests."""

Digest = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{64}\Z")]
EntryName = Annotated[str, msgspec.Meta(pattern=r"\A(?!(.*/)?\.\.?(/|\Z))[^/\x00-\x1f]+(/[^/\x00-\x1f]+)*\Z")]
"""A relative path without `.` and `..`, which therefore stays below any directory."""

_CONTENTS = ("database/dump.sql", "registry/manifests/", "znodes/")
"""The entries that are missing or empty if their server is."""
_COUNTED = ("apps", "database")
"""The parts whose summary begins with the number of apps or tables. Their entries are not empty if that is 0: a MySQL
that has lost its data creates its database again, and a Marathon its znodes."""
_NO_SOFTWARE = re.compile(r"(?:package \S+|ZooKeeper's \S+|Java), which (?:is not|belongs to no) .*")
"""The end of a text in `uncovered` about software that a host should have, and that could not be saved from it."""


class Entry(msgspec.Struct, frozen=True, omit_defaults=True):
    """One file of a backup: `sha256` and `size` of its content, and the digest under which it is `stored`.

    `facts`: what its part records about it; never a secret.
    """

    sha256: Digest
    size: int
    stored: Digest
    facts: dict[str, Any] = {}  # msgspec copies it


class BackupManifest(msgspec.Struct, frozen=True):
    """One backup.

    `parts`: a summary of each part that was saved whole, such as `registry`. `failures`: the reason for each part that
    was not. `uncovered`: what the cluster has and this backup was not asked to save. `recipients`: the public keys;
    none if the files are not encrypted. `record`: the name of the record of the run. `before_restore`: if it has
    what a restore was about to overwrite, the name of the backup that was restored.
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

    @property
    def complete(self) -> bool:
        """Whether everything that was asked for was saved."""
        return not self.failures

    @property
    def is_regular(self) -> bool:
        """Whether it can be the last backup of its site: it is complete, and was not made by a restore."""
        return self.complete and not self.before_restore

    @property
    def size(self) -> int:
        """The bytes of all contents, each counted once."""
        return sum({entry.sha256: entry.size for entry in self.entries.values()}.values())

    @property
    def data_apps(self) -> set[str]:
        """The apps whose data directories it has."""
        return set(self.parts.get("data", {}).get("apps", ()))

    @property
    def missed_images(self) -> set[str]:
        """What `uncovered` has about images, such as one of which the registry had lost a blob."""
        return {text for text in self.uncovered if text.startswith(("image ", "images "))}

    @property
    def missed_software(self) -> set[str]:
        """What `uncovered` has about missing software, such as that of a host with a new disk, without the hosts."""
        return {match[0] for text in self.uncovered if (match := _NO_SOFTWARE.search(text))}

    def covers(self, other: BackupManifest) -> bool:
        """Return whether it is of the same site as `other`, has its parts and data, and misses no more than it.

        A part that is empty does not cover one that is not: a server that has lost its data is saved without an error.
        """
        if any(other._has(prefix) and not self._has(prefix) for prefix in _CONTENTS):
            return False
        if any(other._counts(part) and not self._counts(part) for part in _COUNTED):
            return False
        if "znodes" in other.parts and self._has_half_a_state and not other._has_half_a_state:
            return False
        if "software" in other.parts and self.missed_software - other.missed_software:
            return False
        if "registry" in other.parts and self.missed_images - other.missed_images:
            return False
        return self.site == other.site and self.parts.keys() >= other.parts.keys() and self.data_apps >= other.data_apps

    @property
    def _has_half_a_state(self) -> bool:
        """Whether its znodes were saved before a restore of them had finished."""
        return bool(self.parts.get("znodes", {}).get("unfinished"))

    def _has(self, prefix: str) -> bool:
        return any(entry.size and name.startswith(prefix) for name, entry in self.entries.items())

    def _counts(self, part: str) -> bool:
        return part in self.parts and not str(self.parts[part].get("text")).startswith("0 ")

    def serialize(self) -> bytes:
        """Return the content of manifest.json."""
        return msgspec.json.format(msgspec.json.encode(self, order="deterministic"), indent=1) + b"\n"

    @classmethod
    def parse(cls, data: bytes, place: object) -> BackupManifest:
        """Return the manifest in a file. Raises BackupError, with `place` in its message."""
        check_format(data, place)
        try:
            return msgspec.json.decode(data, type=cls)
        except msgspec.MsgspecError as error:
            raise BackupError(f"{place}: damaged: {error}", "use another backup") from error


class _Versioned(msgspec.Struct):
    format: int


def check_format(data: bytes, place: object) -> None:
    """Raise BackupError unless a JSON object has a format that this version reads."""
    try:
        number = msgspec.json.decode(data, type=_Versioned).format
    except msgspec.MsgspecError as error:
        raise BackupError(f"{place}: damaged: {error}", "use another backup") from error
    if number != FORMAT:
        raise BackupError(f"{place}: format {number} is not known to this version", "use a later runbook")


def check_name(name: str) -> None:
    """Raise BackupError unless `name` can name an entry."""
    try:
        msgspec.convert(name, EntryName)
    except msgspec.ValidationError:
        raise BackupError(f"{name!r} cannot name a file of a backup", "use a relative path without . and ..") from None
