"""Parse and serialize the headers of RPM packages. A header is a table of tagged values.

Sources: rpm 4.11.3, lib/header.c, lib/rpmtag.h and lib/signature.c; Linux Standard Base 5.0, 'Package File Format'.
"""

import struct
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from pathlib import Path
from typing import IO

from runbook._util.paths import open_regular

MAGIC = b"\x8e\xad\xe8\x01\0\0\0\0"
LEAD_SIZE = 96
CONFIG, GHOST = 1 << 0, 1 << 6
"""Flags of a file: it has settings; the package owns it without installing it."""
SIGNED_MD5 = 1004
"""The tag of the signature with the digest of header and payload."""

_ENTRY = struct.Struct(">iiii")
_INT32, _STRING, _BINARY, _STRINGS = 4, 6, 7, 8
_NUMBERS = {1: "B", 2: "B", 3: "H", _INT32: "I", 5: "Q", _BINARY: "B"}
"""The code of `struct` for each type that is not text."""


class Tag(IntEnum):
    """The tags of a package's header that are read or changed here."""

    BUILDHOST = 1007
    PACKAGER = 1015
    FILESIZES = 1028
    FILEMODES = 1030
    FILERDEVS = 1033
    FILEMTIMES = 1034
    FILEDIGESTS = 1035
    FILELINKTOS = 1036
    FILEFLAGS = 1037
    PROVIDENAME = 1047
    REQUIREFLAGS = 1048
    REQUIRENAME = 1049
    REQUIREVERSION = 1050
    FILEINODES = 1096
    DIRINDEXES = 1116
    BASENAMES = 1117
    DIRNAMES = 1118
    PAYLOADCOMPRESSOR = 1125
    PAYLOADFLAGS = 1126
    FILEDIGESTALGO = 5011


@dataclass
class RpmHeader:
    """Type, count and bytes of each value, by tag. `region` is the tag that encloses the others."""

    region: int
    values: dict[int, tuple[int, int, bytes]] = field(default_factory=dict)

    @classmethod
    def parse(cls, blob: bytes) -> RpmHeader:
        """Read a header without its `MAGIC`. Raises ValueError."""
        try:
            (region, *_), *entries = _ENTRY.iter_unpack(blob[8 : (start := 8 + 16 * int.from_bytes(blob[:4]))])
        except struct.error as error:
            raise ValueError("the header is truncated") from error
        header = cls(region)
        for tag, kind, offset, count in entries:
            end = start + offset
            if kind in _NUMBERS:
                end += count * struct.calcsize(f">{_NUMBERS[kind]}")
            else:
                for _ in range(count):
                    end = blob.index(b"\0", end) + 1
            if count < 0 or not start <= start + offset <= end <= len(blob):
                raise ValueError(f"the RPM header is damaged: the value of tag {tag} lies outside it")
            header.values[tag] = kind, count, blob[start + offset : end]
        return header

    def serialize(self) -> bytes:
        index, data = bytearray(), bytearray()
        for tag, (kind, count, value) in sorted(self.values.items()):
            data += bytes(-len(data) % struct.calcsize(f">{_NUMBERS.get(kind, 'B')}"))
            index += _ENTRY.pack(tag, kind, len(data), count)
            data += value
        region = _ENTRY.pack(self.region, _BINARY, len(data), 16)
        data += _ENTRY.pack(self.region, _BINARY, -len(region + index), 16)
        return MAGIC + struct.pack(">II", len(self.values) + 1, len(data)) + region + index + data

    def numbers(self, tag: int) -> list[int]:
        """Return the numbers of a tag; none if the header lacks it."""
        kind, count, value = self.values.get(tag, (_INT32, 0, b""))
        if kind not in _NUMBERS:
            raise ValueError(f"tag {tag} of the RPM header holds text, not numbers")
        return list(struct.unpack(f">{count}{_NUMBERS[kind]}", value))

    def strings(self, tag: int) -> list[bytes]:
        """Return the texts of a tag; none if the header lacks it."""
        return self.values[tag][2].split(b"\0")[:-1] if tag in self.values else []

    def set_numbers(self, tag: int, numbers: Sequence[int]) -> None:
        """Set a tag to numbers of 32 bits."""
        self.values[tag] = _INT32, len(numbers), struct.pack(f">{len(numbers)}I", *numbers)

    def set_strings(self, tag: int, strings: Sequence[bytes]) -> None:
        self.values[tag] = _STRINGS, len(strings), b"".join(string + b"\0" for string in strings)

    def set_string(self, tag: int, string: str) -> None:
        self.values[tag] = _STRING, 1, string.encode() + b"\0"

    def set_binary(self, tag: int, value: bytes) -> None:
        self.values[tag] = _BINARY, len(value), value


def header_of(path: Path) -> RpmHeader:
    """Return the header of a file that may be uploaded; an empty one if it cannot be read, which the upload reports."""
    try:
        with open_regular(path) as file:
            return RpmHeader.parse(header_in(file))
    except OSError, ValueError:
        return RpmHeader(0)


def header_in(file: IO[bytes]) -> bytes:
    """Return the header of an RPM file without its `MAGIC`, and stop at the payload. Raises ValueError."""
    return headers_in(file)[1]


def headers_in(file: IO[bytes]) -> tuple[bytes, bytes]:
    """Read an RPM file up to its payload, and return its signature and its header, both without `MAGIC`.

    Raises ValueError.
    """

    def read_next_header() -> bytes:
        """Read one header from `file`, and return it without its `MAGIC`."""
        start = file.read(16)
        length = 16 * int.from_bytes(start[8:12]) + int.from_bytes(start[12:])
        if not start.startswith(MAGIC) or length > 1 << 28:
            raise ValueError("not an RPM file")
        if len(rest := file.read(length)) < length:
            raise ValueError("the header is truncated")
        return start[8:] + rest

    file.read(LEAD_SIZE)
    signature = read_next_header()
    file.read(-len(signature) % 8)  # its padding
    return signature, read_next_header()
