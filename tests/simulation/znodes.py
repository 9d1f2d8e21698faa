"""Kazoo's client on the model: the elections, which are only read, and the tree of Marathon's state."""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

from kazoo.exceptions import ConnectionLoss, KazooException, NodeExistsError, NoNodeError, NotEmptyError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.states import ZnodeStat
from kazoo.security import OPEN_ACL_UNSAFE

from tests.support.planned_writes import Write

from . import network

if TYPE_CHECKING:
    from .seams import Process


class Kazoo:
    """A session of `process` with one of `members`. A transaction id is a checksum of what it stands for."""

    _ephemeral: ClassVar[dict[str, bytes]] = {}

    def __init__(self, process: Process, members: str) -> None:
        self._process, self._cluster, self._members = process, process.cluster, members

    def start(self, timeout: float) -> None:
        if not network.opens_session(self._cluster, self._members):
            self._cluster.wait(timeout)
        if not network.opens_session(self._cluster, self._members):
            raise KazooTimeoutError

    def stop(self) -> None:
        """The model keeps nothing of a session."""

    close = stop

    def get_children(self, path: str) -> list[str]:
        self._elected = network.znodes(self._cluster, path)
        return list(self._elected)

    def create(self, path: str, data: bytes, **options: bool) -> None:
        """Create an ephemeral znode outside Marathon's state."""
        self._tree()
        self._receive("Create", path)
        self._ephemeral[path] = data

    def sync(self, path: str) -> None:
        """All members of the model have the same data."""

    def get(self, path: str) -> tuple[bytes, None]:
        if path in self._ephemeral:
            return self._ephemeral[path], None
        return self._elected[path.rpartition("/")[2]], None

    def delete(self, path: str) -> None:
        if self._ephemeral.pop(path, None) is None:
            raise NoNodeError(path)
        self._receive("Delete", path)

    def _receive(self, kind: str, path: str) -> None:
        self._process.judge.receive(Write("zookeeper", path, kind))

    def exists(self, path: str) -> ZnodeStat | None:
        tree = self._tree()
        return _stat(tree, path) if path in tree else None

    # in place of `ZnodePipeline`

    def ask(self, requests: Sequence[Any], *, may_vanish: bool = False) -> Iterator[Any]:
        """Carry out all requests, also those after one that fails, and yield the answers up to the first error."""
        answers = []
        for request in requests:
            try:
                answers.append(self._answer(request))
            except KazooException as error:
                answers.append(None if may_vanish and isinstance(error, NoNodeError) else error)
        for answer in answers:
            if isinstance(answer, KazooException):
                raise answer
            yield answer

    def ask_all(self, *requests: Any) -> list[Any]:
        return list(self.ask(requests))

    def _answer(self, request: Any) -> Any:
        tree, path, kind = self._tree(), request.path.removesuffix("/"), type(request).__name__
        if kind in ("Create", "SetData", "SetACL", "Delete"):
            self._receive(kind, path)
        if kind != "Sync" and (path.rpartition("/")[0] if kind == "Create" else path) not in ("", *tree):
            raise NoNodeError(path)
        match kind:
            case "Sync" | "SetACL":
                return None
            case "Exists":
                return _stat(tree, path)
            case "GetData":
                return tree[path], _stat(tree, path)
            case "GetACL":
                return OPEN_ACL_UNSAFE, _stat(tree, path)
            case "GetChildren":
                return _children(tree, path)
            case "Create" if path in tree:
                raise NodeExistsError(path)
            case "Delete" if _children(tree, path):
                raise NotEmptyError(path)
            case "Create" | "SetData" | "Delete":
                with self._process.acting("zookeeper", f"{kind} {path}"):
                    self._cluster.set_znode(path, getattr(request, "data", None))
                return None
        raise network.NotModelled(f"the request {kind} to ZooKeeper")

    def _tree(self) -> dict[str, bytes]:
        self._process.reading()
        if not network.opens_session(self._cluster, self._members):
            raise ConnectionLoss
        return self._cluster.znodes()


def _children(tree: dict[str, bytes], path: str) -> list[str]:
    return [name for other in tree for parent, _, name in [other.rpartition("/")] if parent == path]


def _stat(tree: dict[str, bytes], path: str) -> ZnodeStat:
    children, data = _children(tree, path), tree[path]
    return ZnodeStat(
        1, zlib.crc32(data), 0, 0, 0, 0, 0, 0, len(data), len(children), zlib.crc32(repr(children).encode())
    )
