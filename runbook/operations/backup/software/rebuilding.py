"""Make an RPM file from an installed package.

The database of rpm keeps the header of the original file (`%{HEADERIMMUTABLE}`), with scriptlets, triggers,
dependencies, owners, modes and flags. It is used again, so the file needs nothing of rpm that the original did not
need. Only the payload is new. `rpmrebuild` and `rpmbuild` would have to be installed, and translate all this to a spec.

Sources: those of `rpm_header`; rpm 4.11.3, lib/cpio.c and lib/rpmfi.h.
"""

import gzip
import hashlib
import json
import os
import stat
import struct
from collections.abc import Collection, Iterable, Iterator
from fnmatch import fnmatchcase
from functools import partial
from itertools import chain
from typing import IO

from runbook.steps.rpm_header import CONFIG, GHOST, SIGNED_MD5, RpmHeader, Tag

REBUILT = "rebuilt-by-runbook"
"""The build host of a rebuilt package, which `rpm -qi` shows."""

_EDITED = b"edited files:"
"""The beginning of the packager's name, if `edited_files` follow. A file keeps this through later backups."""

_DIGESTS = {1: "md5", 2: "sha1", 8: "sha256", 9: "sha384", 10: "sha512"}
_OF_PAYLOAD = (1046, 5092, 5093, 5097)
"""The tags with size and digests of the original payload."""
_SIGNATURES, _SHA1, _SHA256, _SIZE, _PAYLOAD_SIZE = 62, 269, 273, 1000, 1007
_CHUNK = 1 << 20


class Rebuild:
    """A package that is being rebuilt from its header. Raises ValueError for one that cannot be."""

    def __init__(self, header: bytes) -> None:
        self._header = RpmHeader.parse(header)
        self._paths = paths_in(self._header)
        self._modes, self._flags = self._header.numbers(Tag.FILEMODES), self._header.numbers(Tag.FILEFLAGS)
        self._sizes, self._digests = self._header.numbers(Tag.FILESIZES), self._header.strings(Tag.FILEDIGESTS)
        self._times = self._header.numbers(Tag.FILEMTIMES)
        if not len(self._paths) == len(self._modes) == len(self._sizes):
            raise ValueError("it has a file of more than 4 GB, or the format of rpm 3")
        self._written = 0
        self.changed_settings = edited_files(self._header)
        """After `package`: the configuration files and texts that it has with another content than the original."""

    @property
    def files(self) -> dict[str, int]:
        """The regular files whose contents `package` needs, with their positions in the header."""
        listed = enumerate(zip(self._paths, self._modes, self._flags, strict=True))
        return {path: index for index, (path, mode, flags) in listed if stat.S_ISREG(mode) and not flags & GHOST}

    def package(
        self, name: str, files: Iterable[tuple[str, int, IO[bytes]]], scratch: IO[bytes], omitted: Collection[str] = ()
    ) -> Iterator[bytes]:
        """Yield the RPM file. `files`: path, size and content of each file. `scratch`: an empty temporary file.

        A file that is not among `files` becomes a `%ghost`: the package owns it, and does not install it. So does a
        changed file that matches a pattern in `omitted`. Hard links become copies.
        """
        left = self.files
        with gzip.GzipFile("", "wb", 6, scratch, mtime=0) as payload:
            self._write_special_files(payload)
            for path, size, content in files:
                if path not in left:
                    raise ValueError(f"the host sent {path}, which the package's header does not list")
                if any(fnmatchcase(path, pattern) for pattern in omitted):
                    if self._hash_content([data := content.read()]) == self._digests[left[path]]:
                        self._write_file(payload, left.pop(path), size, [data])
                else:
                    self._write_file(payload, left.pop(path), size, iter(partial(content.read, _CHUNK), b""))
            self._write_entry(payload, b"TRAILER!!!", (0, 0, 0, 0), 0, ())
        for index in left.values():
            self._flags[index] |= GHOST
        header = self._update_header()
        yield _build_lead(name) + self._build_signature(header, scratch) + header
        scratch.seek(0)
        yield from iter(partial(scratch.read, _CHUNK), b"")

    def _write_special_files(self, payload: gzip.GzipFile) -> None:
        """Write directories, links and devices, which the header describes completely."""
        links, devices = self._header.strings(Tag.FILELINKTOS), self._header.numbers(Tag.FILERDEVS)
        for index, mode in enumerate(self._modes):
            if not stat.S_ISREG(mode) and not self._flags[index] & GHOST:
                status = index + 1, mode, self._times[index], devices[index]
                self._write_entry(payload, self._encode_path(index), status, len(links[index]), [links[index]])

    def _write_file(self, payload: gzip.GzipFile, index: int, size: int, chunks: Iterable[bytes]) -> None:
        """Write a file to the payload, and store its size and digest. Add an edited text to `changed_settings`."""
        status = index + 1, self._modes[index], self._times[index], 0
        rest = iter(chunks)
        start = next(rest, b"")
        digest = self._write_entry(payload, self._encode_path(index), status, size, chain([start], rest))
        is_editable = self._flags[index] & CONFIG or b"\0" not in start  # such as a unit or a start script
        if digest != self._digests[index] and is_editable and self._paths[index] not in self.changed_settings:
            self.changed_settings.append(self._paths[index])
        self._sizes[index], self._digests[index] = size, digest

    def _write_entry(
        self, payload: gzip.GzipFile, name: bytes, status: tuple[int, int, int, int], size: int, data: Iterable[bytes]
    ) -> bytes:
        """Write an entry of cpio's format `newc`, and return the digest of its data."""

        def written(chunks: Iterable[bytes]) -> Iterator[bytes]:
            for chunk in chunks:
                self._written += payload.write(chunk)
                yield chunk
            self._written += payload.write(bytes(-self._written % 4))

        inode, mode, time, device = status
        fields = inode, mode, 0, 0, 1, time, size, 0, 0, device >> 8, device & 0xFF, len(name) + 1, 0
        list(written([b"070701" + b"".join(b"%08x" % value for value in fields) + name + b"\0"]))
        return self._hash_content(written(data))

    def _hash_content(self, chunks: Iterable[bytes]) -> bytes:
        """Return the hex digest of a file's content, by the algorithm that the header names (by default MD5)."""
        algorithm, *_ = self._header.numbers(Tag.FILEDIGESTALGO) or [1]
        digest = hashlib.new(_DIGESTS[algorithm], usedforsecurity=False)
        for chunk in chunks:
            digest.update(chunk)
        return digest.hexdigest().encode()

    def _encode_path(self, index: int) -> bytes:
        return b"." + os.fsencode(self._paths[index])

    def _update_header(self) -> bytes:
        """Update the header for the new payload, mark it as rebuilt, and return it serialized."""
        header = self._header
        if self._paths:
            header.set_numbers(Tag.FILESIZES, self._sizes)
            header.set_numbers(Tag.FILEFLAGS, self._flags)
            header.set_numbers(Tag.FILEINODES, range(1, len(self._paths) + 1))
            header.set_strings(Tag.FILEDIGESTS, self._digests)
        header.set_string(Tag.BUILDHOST, REBUILT)
        if self.changed_settings:
            header.set_string(Tag.PACKAGER, f"{_EDITED.decode()} {json.dumps(self.changed_settings)}")
        header.set_string(Tag.PAYLOADCOMPRESSOR, "gzip")
        header.set_string(Tag.PAYLOADFLAGS, "6")
        for tag in _OF_PAYLOAD:
            header.values.pop(tag, None)
        return header.serialize()

    def _build_signature(self, header: bytes, payload: IO[bytes]) -> bytes:
        """Return a signature header with the sizes and digests that rpm checks. The vendor's no longer fits."""
        whole = hashlib.md5(header, usedforsecurity=False)
        payload.seek(0)
        for chunk in iter(partial(payload.read, _CHUNK), b""):
            whole.update(chunk)
        signature = RpmHeader(_SIGNATURES)
        signature.set_string(_SHA1, build_of(header))
        signature.set_string(_SHA256, hashlib.sha256(header).hexdigest())
        signature.set_numbers(_SIZE, [len(header) + payload.tell()])
        signature.set_binary(SIGNED_MD5, whole.digest())
        signature.set_numbers(_PAYLOAD_SIZE, [self._written])
        data = signature.serialize()
        return data + bytes(-len(data) % 8)


def paths_in(header: RpmHeader) -> list[str]:
    """Return the paths of a package, in the order of its header. Raises ValueError."""
    directories, names = header.strings(Tag.DIRNAMES), header.strings(Tag.BASENAMES)
    indexes = header.numbers(Tag.DIRINDEXES)
    return [os.fsdecode(directories[index] + name) for index, name in zip(indexes, names, strict=True)]


def edited_files(header: RpmHeader) -> list[str]:
    """Return the files that a rebuilt package has as they were edited on a host. Raises ValueError."""
    packager = b"".join(header.strings(Tag.PACKAGER))
    return list(json.loads(packager.removeprefix(_EDITED))) if packager.startswith(_EDITED) else []


def build_of(header: bytes) -> str:
    """Return what identifies a build, `%{SHA1HEADER}`, of a header with its magic."""
    return hashlib.sha1(header, usedforsecurity=False).hexdigest()


def _build_lead(name: str) -> bytes:
    """Return the first bytes of a binary package for Linux in format 3.0, whose signature is a header."""
    return struct.pack(">4sBBhh66shh16x", b"\xed\xab\xee\xdb", 3, 0, 0, 1, name.encode()[:65], 1, 5)
