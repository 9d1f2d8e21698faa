"""Parse an archive while it is saved: an exit status does not show that it is whole.

Docker 1.11 appends an error that occurs after the first byte to the archive, and `docker save` succeeds.

Sources: moby 1.11.1, `getImagesGet`; 'Image Tarball Specification' of Docker 1.10; those of `rpm_header`.
"""

import gzip
import hashlib
import io
import json
import os
import posixpath
import tarfile
import zlib
from collections.abc import Callable, Collection, Generator, Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import IO, cast

from runbook._util.hashing import sha256
from runbook.errors import StepFailed
from runbook.operations.backup.archives import require_arrival
from runbook.steps.rpm_header import MAGIC, SIGNED_MD5, RpmHeader, header_in, headers_in

_CHUNK = 1 << 20

Parser = Callable[[IO[bytes]], Iterator[None]]
"""Reads a file to its end, and yields after each piece. Raises ValueError for a defect."""


def parsed(chunks: Iterable[bytes], parser: Parser, place: str) -> Iterator[bytes]:
    """Yield the chunks while `parser` reads them. Raises StepFailed for a defect, and errors of `chunks`."""
    consumed: list[bytes] = []

    def record_chunks() -> Iterator[bytes]:
        for chunk in chunks:
            consumed.append(chunk)
            yield chunk

    try:
        for _ in parser(cast("IO[bytes]", _MeasuredFile(record_chunks()))):
            yield from consumed
            consumed.clear()
    except (ValueError, EOFError, tarfile.TarError, gzip.BadGzipFile, zlib.error) as error:
        hint = "check the free space and the disks of that host, and back up again"
        raise StepFailed(f"{place}: the archive is damaged: {error}", hint) from error
    yield from consumed


def parse_package(file: IO[bytes]) -> Iterator[None]:
    """Compare header and payload of an RPM file with the digest in its signature."""
    signature, header = headers_in(file)
    digest = hashlib.md5(MAGIC + header, usedforsecurity=False)
    while chunk := file.read(_CHUNK):
        digest.update(chunk)
        yield
    if digest.digest() != bytes(RpmHeader.parse(signature).numbers(SIGNED_MD5)):
        raise ValueError("its content does not match the MD5 digest in its RPM signature")


def read_header(chunks: Iterator[bytes]) -> RpmHeader:
    """Return the header at the beginning of an RPM file. Raises ValueError, and errors of `chunks`."""
    return RpmHeader.parse(header_in(cast("IO[bytes]", _MeasuredFile(chunks))))


def parse_zookeeper(expected: str, file: IO[bytes], listed: Collection[str] = ()) -> Iterator[None]:
    """Compare ZooKeeper's archive with `expected`, the SHA-256 of what `sha256sum` printed for the host's files.

    Raises StepFailed if it lacks one of the `listed` paths.
    """
    with gzip.GzipFile(fileobj=file, mode="rb") as unpacked:
        archive = yield from _parse_tar(cast("IO[bytes]", unpacked))
    digests = {f"./{name.partition('/')[2]}": digest for name, digest in archive.digests.items()}
    require_arrival("ZooKeeper's directory", set(listed) - digests.keys())
    lines = (f"{digest}  {path}\n" for path, digest in digests.items())
    if sha256(os.fsencode("".join(lines))) != expected:
        raise ValueError("its files differ from those on the host")


def parse_image(file: IO[bytes]) -> Iterator[None]:
    """Check that an archive of `docker save` has each layer of its image, with the digest that `docker load` needs."""
    archive = yield from _parse_tar(file)
    try:
        image = json.loads(archive.documents["manifest.json"])[0]
        listed = json.loads(archive.documents[image["Config"]])["rootfs"].get("diff_ids") or ()
        for layer, expected in zip(image["Layers"] or (), listed, strict=True):
            digest = archive.digests[archive.links.get(layer, layer)]
            # containerd's store saves compressed layers, which are named by their digests.
            if expected != f"sha256:{digest}" and layer != f"blobs/sha256/{digest}":
                raise ValueError(f"the layer {layer} does not match the SHA-256 that the image lists for it")
    except KeyError as error:
        raise ValueError(f"it lacks {error}") from error
    except (IndexError, TypeError, AttributeError) as error:
        raise ValueError("manifest.json describes no image") from error


@dataclass
class _TarContents:
    """By the name of a member: the SHA-256 of each file, the content of those that may be JSON, and link targets."""

    digests: dict[str, str] = field(default_factory=dict)
    documents: dict[str, bytes] = field(default_factory=dict)
    links: dict[str, str] = field(default_factory=dict)


def _parse_tar(file: IO[bytes]) -> Generator[None, None, _TarContents]:
    """Read a tar archive, yield after each piece, and return its contents. Raises ValueError if it is cut off."""
    contents = _TarContents()
    source = _MeasuredFile(iter(partial(file.read, _CHUNK), b""))
    with tarfile.open(fileobj=source, mode="r|", bufsize=1 << 16) as archive:
        for member in archive:
            if member.issym():
                target = posixpath.join(posixpath.dirname(member.name), member.linkname)
                contents.links[member.name] = posixpath.normpath(target)
            elif member.isreg() and (content := archive.extractfile(member)):
                digest = hashlib.sha256()
                while chunk := content.read(_CHUNK):
                    digest.update(chunk)
                    if len(chunk) == member.size and chunk.startswith((b"{", b"[")):
                        contents.documents[member.name] = chunk
                    yield
                contents.digests[member.name] = digest.hexdigest()
        end = archive.offset
    while source.read(_CHUNK):
        yield
    # tarfile takes a missing or malformed header for the end.
    if source.before_zeros > end or source.length < end + 2 * tarfile.BLOCKSIZE:
        raise ValueError(f"it breaks off after {end:,} bytes")
    return contents


class _MeasuredFile(io.RawIOBase):
    """Chunks as a file. `length`: the bytes that were read. `before_zeros`: those up to the last that is not 0."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = filter(None, chunks)
        self._pending = bytearray()
        self.length = self.before_zeros = 0

    def read(self, size: int = _CHUNK) -> bytes:
        """Return `size` bytes; fewer only at the end."""
        while len(self._pending) < size and (chunk := next(self._chunks, b"")):
            self._pending += chunk
        data = bytes(self._pending[:size])
        del self._pending[:size]
        if filled := len(data.rstrip(b"\0")):
            self.before_zeros = self.length + filled
        self.length += len(data)
        return data
