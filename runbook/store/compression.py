"""Streams in the format of gzip (RFC 1952), by ISA-L: zlib is slower than a dump arrives. `gzip -d` reads them."""

from collections.abc import Iterable, Iterator

from isal import igzip, isal_zlib

from runbook._util.chunks import ChunkReader
from runbook.errors import BackupError

SAMPLE = 1 << 16
"""How many bytes at the beginning of a content decide whether it is compressed."""
PIECE = 1 << 20
"""The most bytes that are decompressed at a time."""

_LEVEL = 1
_GZIP = 16 + isal_zlib.MAX_WBITS
_DISK_BLOCK = 4096
_PACKED = (b"\x1f\x8b", b"\xed\xab\xee\xdb")
"""The first bytes of gzip and RPM, whose beginning may shrink although the rest does not."""


def is_worthwhile(head: bytes) -> bool:
    """Return whether to compress a content. `head`: at least its first `SAMPLE` bytes, or all of it."""
    if len(head) <= _DISK_BLOCK or head.startswith(_PACKED):
        return False
    if head[257:262] == b"ustar":  # the first file of an archive is no sample of the others
        return True
    sample = head[:SAMPLE]
    return len(isal_zlib.compress(sample, _LEVEL)) < 0.95 * len(sample)


def compressed(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield a content as one member of gzip."""
    compressor = isal_zlib.compressobj(_LEVEL, wbits=_GZIP)
    yield from map(compressor.compress, chunks)
    yield compressor.flush()


def decompressed(chunks: Iterable[bytes], size: int) -> Iterator[bytes]:
    """Yield the content of a gzip stream. Raises BackupError if it is damaged, or has not `size` bytes."""
    length = 0
    try:
        with igzip.open(ChunkReader(iter(chunks))) as file:  # type: ignore[no-untyped-call]
            while piece := file.read(PIECE):
                length += len(piece)
                if length > size:
                    raise _build_damage_error(f"it has more than {size:,} bytes, the size in the manifest")
                yield piece
    except (igzip.BadGzipFile, EOFError, isal_zlib.error) as error:  # type: ignore[misc]  # a stub declares an instance
        raise _build_damage_error(str(error)) from error
    if length < size:
        raise _build_damage_error("it ends early")


def decompress_piece(data: bytes, limit: int) -> bytes:
    """Return the content of one member of gzip. Raises BackupError if it is damaged, or has over `limit` bytes."""
    decompressor = isal_zlib.decompressobj(_GZIP)
    try:
        content = decompressor.decompress(data, limit)
    except isal_zlib.error as error:  # type: ignore[misc]  # its stub declares an instance
        raise _build_damage_error(str(error)) from error
    if not decompressor.eof:
        raise _build_damage_error(f"it does not end within {limit:,} bytes")
    return content


def _build_damage_error(reason: str) -> BackupError:
    return BackupError(f"damaged: cannot be decompressed: {reason}", "use another backup")
