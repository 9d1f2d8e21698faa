"""An iterator of bytes as a file, for tarfile and gzip."""

import io
from collections.abc import Iterator
from typing import Any


class ChunkReader(io.RawIOBase):
    """A readable file over an iterator of chunks. A read returns at most the rest of one chunk."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self.chunks, self._rest = chunks, memoryview(b"")

    def read(self, size: int = -1) -> bytes:
        self._rest = self._rest or memoryview(next(filter(None, self.chunks), b""))
        piece = self._rest[:size] if size >= 0 else self._rest
        self._rest = self._rest[len(piece) :]
        return bytes(piece)

    def readinto(self, buffer: Any, /) -> int:
        piece = self.read(len(buffer))
        buffer[: len(piece)] = piece
        return len(piece)
