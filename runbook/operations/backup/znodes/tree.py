"""A tree of znodes as lines of JSON: read at one point in time, written back, and deleted.

Requests are sent in batches, without waiting for each answer. A reader's memory holds the data of one znode, and the
names that are still to be read. The order depends on the persistent znodes alone, so equal trees give equal bytes.

Source: the meaning of the fields of `Stat`, in ZooKeeper's programmer's guide.
"""

import base64
import hashlib
import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import reduce
from itertools import accumulate, chain, islice, repeat
from operator import or_
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, NoAuthError, NoNodeError
from kazoo.protocol.serialization import Create, Delete, Exists, GetACL, GetChildren, GetData, SetACL, SetData, Sync
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL, OPEN_ACL_UNSAFE, Id, Permissions, make_digest_acl_credential

from runbook._util.wording import plural
from runbook.errors import BackupError
from runbook.events import emit_progress
from runbook.operations.backup.znodes.pipeline import ZnodePipeline
from runbook.secrets import Secret

BATCH = 128
"""Znodes whose requests are under way at once. Each may have 1 MB. The order of the lines in a backup depends on it."""
_ANY_VERSION = -1
_SEQUENTIAL = 2
_USUAL_REQUEST = 1_000_000
"""Bytes that ZooKeeper accepts with its default `jute.maxbuffer`."""
_OF_PARENTS = Permissions.READ | Permissions.CREATE | Permissions.DELETE

_Question = Callable[[ZnodePipeline, list[str]], Iterator[tuple[ZnodeStat, Any]]]


class TreeChanged(BackupError):
    """Znodes were changed while they were read."""


class HiddenAcl(BackupError):
    """The session may not see the whole ACL of a znode."""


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
    rest = b""
    for chunk in chunks:
        *lines, rest = (rest + chunk).split(b"\n")
        for fields in map(json.loads, lines):
            data = None if fields["data"] is None else base64.b64decode(fields["data"])
            yield SavedZnode(fields["path"], data, tuple(map(tuple, fields["acl"])))


@dataclass(frozen=True)
class ZnodeTree:
    """The persistent znodes from `root` down, without the children of the root that `left_out` names.

    Each method opens a session of its own, at the members and with the identities of `zookeeper`.
    """

    zookeeper: KazooClient
    root: str
    left_out: Collection[str] = ()

    def read(self) -> Iterator[SavedZnode]:
        """Yield the znodes, each before its children. They were one state of the tree if no error follows them.

        A second walk compares the transaction ids of each znode's data, children and ACL. If none has changed, the
        tree had this state between the two walks. Raises TreeChanged otherwise.
        """
        first, second = hashlib.sha256(), hashlib.sha256()
        changed = TreeChanged(f"{self.root} changed while it was read")
        with ZnodePipeline.beside(self.zookeeper) as pipeline:
            pipeline.ask_all(Sync(self.root))  # the member may lag behind its leader
            try:
                for path, stat, (data, acl) in self._walk(pipeline, _fetch_contents, "read"):
                    first.update(_encode_version(path, stat))
                    if not stat.ephemeralOwner:
                        require_visible(self.root + path, acl)
                        yield SavedZnode(path, data, tuple((item.perms, *item.id) for item in acl))
                for path, stat, _ in self._walk(pipeline, _fetch_stats, "check"):
                    second.update(_encode_version(path, stat))
            except NoNodeError:
                raise changed from None
        if first.digest() != second.digest():
            raise changed

    def write(self, znodes: Iterable[SavedZnode]) -> None:
        """Create the znodes, which come as from `read`. Only the root may exist; it gets the saved data and ACL."""
        znodes = iter(znodes)
        with ZnodePipeline.beside(self.zookeeper) as pipeline:
            for root in islice(znodes, 1):
                _create_missing_path(pipeline, self.root)
                pipeline.ask_all(
                    SetData(self.root, root.data, _ANY_VERSION), SetACL(self.root, _build_acl(root), _ANY_VERSION)
                )
            _send_in_batches(
                pipeline, (Create(self.root + znode.path, znode.data, _build_acl(znode), 0) for znode in znodes)
            )

    def clear(self) -> None:
        """Delete everything below the root, except the children that `left_out` names."""
        with ZnodePipeline.beside(self.zookeeper) as pipeline:
            pipeline.ask_all(Sync(self.root))
            paths = [path for path, _, _ in self._walk(pipeline, _fetch_stats, "list") if path]
            _send_in_batches(pipeline, (Delete(self.root + path, _ANY_VERSION) for path in reversed(paths)))

    def overwrite(self, znodes: Iterable[SavedZnode], mark: str, counters: Mapping[str, int] = frozendict()) -> None:
        """Replace the tree with `znodes`. The root has the child `mark` until the last change is made.

        `counters`: by the path of a parent, the number beyond which its next sequential child must be.
        """
        with ZnodePipeline.beside(self.zookeeper) as pipeline:
            pipeline.ask_all(Sync(self.root))
            _create_missing_path(pipeline, f"{self.root}/{mark}")
        ZnodeTree(self.zookeeper, self.root, (*self.left_out, mark)).clear()
        self.write(znodes)
        with ZnodePipeline.beside(self.zookeeper) as pipeline:
            for parent, number in counters.items():
                _advance_counter(pipeline, f"{self.root}{parent}/{mark}-", number)
            pipeline.ask_all(Delete(f"{self.root}/{mark}", _ANY_VERSION))

    def locked(self, digests: Iterable[Secret]) -> str | None:
        """Return the znode whose ACL would end `overwrite` halfway, for a session with these digests; None if none."""
        own = _list_identities(digests)
        with ZnodePipeline.beside(self.zookeeper) as pipeline:
            try:
                parents = [
                    path for path, stat, _ in self._walk(pipeline, _fetch_stats, "list") if stat.numChildren or not path
                ]
                for start in range(0, len(parents), BATCH):
                    batch = parents[start : start + BATCH]
                    answers = pipeline.ask_all(*(GetACL(self.root + path) for path in batch))
                    for path, (acl, _) in zip(batch, answers, strict=True):
                        needed = Permissions.DELETE if path else Permissions.ALL
                        if not _may_grant([(item.perms, *item.id) for item in acl], own, needed):
                            return self.root + path
            except NoAuthError:
                return f"a znode in {self.root}"
        return None

    def refused_size(self, znodes: Iterable[SavedZnode]) -> int | None:
        """Return the bytes of the largest request of `write`, if the member does not accept as many.

        A member closes the connection at a request above its `jute.maxbuffer`, also at one that only reads.
        """
        requests = (Create(self.root + znode.path, znode.data, _build_acl(znode), 0) for znode in znodes)
        largest = max((len(request.serialize()) for request in requests), default=0)
        if largest > _USUAL_REQUEST:
            with ZnodePipeline.beside(self.zookeeper) as pipeline:
                try:
                    pipeline.exists("/" + "x" * (largest - len(Exists("/", None).serialize())))
                except ConnectionLoss:
                    return largest
        return None

    def _walk(self, pipeline: ZnodePipeline, ask: _Question, verb: str) -> Iterator[tuple[str, ZnodeStat, Any]]:
        """Yield the path, stat and content (as `ask` fetches it) of each znode, parents first. Report progress."""
        pending, count = [("", [""])] if pipeline.exists(self.root) else [], 0  # a prefix, and the names after it
        while pending:
            room, parents = BATCH, []
            while batch := list(islice(_pop_paths(pending), room)):
                answers = ask(pipeline, [self.root + path for path in batch])
                for path, (stat, content) in zip(batch, answers, strict=True):
                    room -= not stat.ephemeralOwner  # the order must be that of a restored tree, which has none
                    if stat.numChildren:
                        parents.append(path)
                    yield path, stat, content
            listings = pipeline.ask([GetChildren(self.root + path, None) for path in parents])
            for path, names in zip(parents, listings, strict=True):
                pending.append((f"{path}/", sorted((n for n in names if path or n not in self.left_out), reverse=True)))
            count += BATCH - room
            emit_progress(f"{verb} {self.root}: {plural(count, 'znode')}")


def require_writable(znodes: Iterable[SavedZnode], digests: Iterable[Secret]) -> None:
    """Raise BackupError if the ACL of a parent shuts out a session with these `user:password`s.

    `write` would fail below it, and could not be repeated.
    """
    own = _list_identities(digests)
    closed = set()
    for znode in znodes:
        if (parent := znode.path.rpartition("/")[0]) in closed:
            message = f"the saved ACL of {parent or 'the root znode'} would deny this machine access"
            raise BackupError(
                message,
                "set marathon.zk_digest to the value that it had when the backup was made, or use a later backup",
            )
        if not _may_grant(znode.acl, own, _OF_PARENTS):
            closed.add(znode.path)


def _list_identities(digests: Iterable[Secret]) -> set[str]:
    return {"anyone", *(make_digest_acl_credential(*digest.reveal().partition(":")[::2]) for digest in digests)}


def _may_grant(acl: Iterable[tuple[int, str, str]], own: Collection[str], needed: int) -> bool:
    """Return whether an ACL may give these identities the permissions. Only the server can judge other schemes."""
    granted = (bits for bits, scheme, name in acl if name in own or scheme not in ("world", "digest"))
    return reduce(or_, granted, 0) & needed == needed


def _create_missing_path(pipeline: ZnodePipeline, path: str) -> None:
    for part in accumulate(f"/{name}" for name in path.split("/")[1:]):
        if not pipeline.exists(part):
            pipeline.ask_all(Create(part, b"", OPEN_ACL_UNSAFE, 0))


def _advance_counter(pipeline: ZnodePipeline, prefix: str, number: int) -> None:
    """Create and delete a child whose path is `prefix`, until its parent has had more than `number` children.

    ZooKeeper numbers a sequential znode by that count, which no request can set (`PrepRequestProcessor` of 3.4.6).
    """
    (probe,) = pipeline.ask_all(Create(prefix, b"", OPEN_ACL_UNSAFE, _SEQUENTIAL))
    pipeline.ask_all(Delete(probe, _ANY_VERSION))
    pair = (Create(prefix, b"", OPEN_ACL_UNSAFE, 0), Delete(prefix, _ANY_VERSION))
    _send_in_batches(pipeline, chain.from_iterable(repeat(pair, number - int(probe.removeprefix(prefix)))))


def _pop_paths(stack: list[tuple[str, list[str]]]) -> Iterator[str]:
    """Remove and yield paths from the top of a stack of (prefix, names), until it is empty."""
    while stack:
        prefix, names = stack[-1]
        if names:
            yield prefix + names.pop()
        else:
            stack.pop()


def _fetch_contents(pipeline: ZnodePipeline, paths: list[str]) -> Iterator[tuple[ZnodeStat, Any]]:
    answers = pipeline.ask([request for path in paths for request in (GetData(path, None), GetACL(path))])
    for data, stat in answers:
        yield stat, (data, next(answers)[0])  # the earlier stat, so that it covers both


def _fetch_stats(pipeline: ZnodePipeline, paths: list[str]) -> Iterator[tuple[ZnodeStat, Any]]:
    return ((stat, None) for stat in pipeline.ask([Exists(path, None) for path in paths]))


def _encode_version(path: str, stat: ZnodeStat) -> bytes:
    return f"{path} {stat.czxid} {stat.mzxid} {stat.pzxid} {stat.aversion}\n".encode()


def require_visible(path: str, acl: Iterable[ACL]) -> None:
    """Raise HiddenAcl for an ACL that would lock its owner out after a restore.

    To a session without the permission ADMIN, ZooKeeper shows `user:x` in place of a digest (observed with 3.8.0).
    """
    if any(item.id.scheme == "digest" and item.id.id.endswith(":x") for item in acl):
        raise HiddenAcl(
            f"{path}: its ACL is hidden from this session",
            "set marathon.zk_digest to the login with which Marathon owns its znodes",
        )


def _build_acl(znode: SavedZnode) -> list[ACL]:
    return [ACL(permissions, Id(scheme, name)) for permissions, scheme, name in znode.acl]


def _send_in_batches(pipeline: ZnodePipeline, requests: Iterator[Any]) -> None:
    """Send the changing requests, `BATCH` at a time, and report progress. Raises kazoo's error for any of them."""
    count = 0
    while answers := pipeline.ask_all(*islice(requests, BATCH)):
        count += len(answers)
        emit_progress(f"{plural(count, 'znode')} changed")
