"""A tree of znodes as lines of JSON: read at one point in time, written back, and deleted.

Requests are sent in batches, without waiting for each answer. Memory holds the data of one batch, and the paths that
are still to be read. The order depends on the tree alone, so equal trees give equal bytes.

Source: the meaning of the fields of `Stat`, in ZooKeeper's programmer's guide.
"""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Any, TypeVar

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL, Id

from runbook.errors import BackupError
from runbook.events import emit
from runbook.wording import plural

BATCH = 128
"""Znodes whose requests are under way at once. Each may have 1 MB."""

Item = TypeVar("Item")


class TreeChanged(BackupError):
    """Znodes were changed while they were read."""


@dataclass(frozen=True)
class SavedZnode:
    """A znode. `path` is below the root of its tree, which itself has the empty path."""

    path: str
    data: bytes | None
    acl: tuple[tuple[int, str, str], ...]

    def line(self) -> bytes:
        data = None if self.data is None else base64.b64encode(self.data).decode()
        return json.dumps({"path": self.path, "data": data, "acl": self.acl}).encode() + b"\n"


def parsed(chunks: Iterable[bytes]) -> Iterator[SavedZnode]:
    """Yield the znodes in the lines of a backup."""
    rest = b""
    for chunk in chunks:
        *lines, rest = (rest + chunk).split(b"\n")
        for fields in map(json.loads, lines):
            data = None if fields["data"] is None else base64.b64decode(fields["data"])
            yield SavedZnode(fields["path"], data, tuple(map(tuple, fields["acl"])))


@dataclass(frozen=True)
class ZnodeTree:
    """The persistent znodes from `root` down, without the children of the root that `left_out` names."""

    zookeeper: KazooClient
    root: str
    left_out: Collection[str] = ()

    def read(self) -> Iterator[SavedZnode]:
        """Yield the znodes, each before its children. They were one state of the tree if no error follows them.

        A second walk compares the transaction ids of each znode's data, children and ACL. If none has changed, the
        tree had this state between the two walks. Raises TreeChanged otherwise.
        """
        self.zookeeper.sync(self.root)  # the member may lag behind its leader
        first, second = hashlib.sha256(), hashlib.sha256()
        changed = TreeChanged(f"{self.root} changed while it was read")
        try:
            for path, stat, (data, acl) in self._walk(self._request_content):
                first.update(_version(path, stat))
                if not stat.ephemeralOwner:
                    _require_visible(self.root + path, acl)
                    yield SavedZnode(path, data, tuple((item.perms, *item.id) for item in acl))
            for path, stat, _ in self._walk(self._request_stat):
                second.update(_version(path, stat))
        except NoNodeError:
            raise changed from None
        if first.digest() != second.digest():
            raise changed

    def write(self, znodes: Iterable[SavedZnode]) -> None:
        """Create the znodes, which come as from `read`. Of these only the root may exist."""
        znodes = iter(znodes)
        for root in islice(znodes, 1):
            self.zookeeper.ensure_path(self.root)
            self.zookeeper.set(self.root, root.data)
            self.zookeeper.set_acls(self.root, _acl(root))
        _pipelined(lambda znode: self.zookeeper.create_async(self.root + znode.path, znode.data, _acl(znode)), znodes)

    def clear(self) -> None:
        """Delete everything below the root."""
        paths = [path for path, _, _ in self._walk(self._request_stat) if path]
        _pipelined(lambda path: self.zookeeper.delete_async(self.root + path), reversed(paths))

    def _walk(self, request: Callable[[str], Callable[[], tuple[ZnodeStat, Any]]]) -> Iterator[tuple[str, Any, Any]]:
        """Yield the path, stat and content of each znode. `request` sends a request, and returns how to await it."""
        left, count = [""] if self.zookeeper.exists(self.root) else [], 0
        while left:
            batch = [left.pop() for _ in range(min(BATCH, len(left)))]
            answers = [(path, *wait()) for path, wait in [(path, request(self.root + path)) for path in batch]]
            parents = [path for path, stat, _ in answers if stat.numChildren]
            listings = [(path, self.zookeeper.get_children_async(self.root + path)) for path in parents]
            yield from answers
            for path, listing in listings:
                names = sorted(listing.get(), reverse=True)
                left += (f"{path}/{name}" for name in names if path or name not in self.left_out)
            count += len(batch)
            emit(event="progress", host="", step=f"read {self.root}: {plural(count, 'znode')}", done=0, total=0)

    def _request_content(self, path: str) -> Callable[[], tuple[ZnodeStat, Any]]:
        data, acl = self.zookeeper.get_async(path), self.zookeeper.get_acls_async(path)
        return lambda: (data.get()[1], (data.get()[0], acl.get()[0]))  # the earlier stat, so that it covers both

    def _request_stat(self, path: str) -> Callable[[], tuple[ZnodeStat, Any]]:
        answer = self.zookeeper.exists_async(path)

        def wait() -> tuple[ZnodeStat, None]:
            if (stat := answer.get()) is None:
                raise NoNodeError
            return stat, None

        return wait


def _version(path: str, stat: ZnodeStat) -> bytes:
    return f"{path} {stat.czxid} {stat.mzxid} {stat.pzxid} {stat.aversion}\n".encode()


def _require_visible(path: str, acl: Iterable[ACL]) -> None:
    """Raise BackupError for an ACL that would lock its owner out after a restore.

    To a session without the permission ADMIN, ZooKeeper shows `user:x` in place of a digest (observed with 3.8.0).
    """
    if any(item.id.scheme == "digest" and item.id.id.endswith(":x") for item in acl):
        raise BackupError(f"{path}: its ACL is hidden from this session", "set marathon.zk_digest")


def _acl(znode: SavedZnode) -> list[ACL]:
    return [ACL(permissions, Id(scheme, name)) for permissions, scheme, name in znode.acl]


def _pipelined(send: Callable[[Item], Any], items: Iterable[Item]) -> None:
    """Send a request for each item. ZooKeeper carries out the requests of a session in their order."""
    items, count = iter(items), 0
    while answers := [send(item) for item in islice(items, BATCH)]:
        for answer in answers:
            answer.get()
        count += len(answers)
        emit(event="progress", host="", step=f"{plural(count, 'znode')} changed", done=0, total=0)
