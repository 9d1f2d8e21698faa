"""The znodes of other programs in the ensemble, such as the jobs of Chronos: one entry for each tree.

Such a tree may change all the time, as Kafka's offsets do. So it is read once, and its copy may match no moment.
"""

import re
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import accumulate
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.protocol.serialization import GetACL, GetChildren, GetData, Sync

from runbook._util.wording import first, plural
from runbook.engine.checks import CheckOutcome, Precondition
from runbook.engine.diff import before_after
from runbook.errors import BackupError
from runbook.events import Note, emit_note, emit_progress
from runbook.operations.backup.exclusions import advise_excluding, describe_excluded, is_excluded
from runbook.operations.backup.part import Difference
from runbook.operations.backup.znodes.pipeline import ZnodePipeline
from runbook.operations.backup.znodes.summary import StateSummary
from runbook.operations.backup.znodes.tree import (
    BATCH,
    HiddenAcl,
    SavedZnode,
    ZnodeTree,
    parsed,
    require_visible,
    require_writable,
)
from runbook.services.common.zookeeper_session import digests_of, session_of
from runbook.services.marathon.instances.restore_guard import UNFINISHED
from runbook.site import Site
from runbook.store import Backup, BackupWriter

KIND = "znode "
"""Precedes the path of a tree in the name of its item."""
MOST_STEPS = 1_000_000
"""By how much a restore advances the counters of one tree in all. A step is two writes, which every member logs."""
_SEQUENTIAL = re.compile(r"(?<!\d{3})0\d{9}$")  # a Unix time has no leading zero, or has milliseconds
_PREFIX, _SUFFIX = "znodes/others", ".jsonl"


def name_entry(root: str) -> str:
    return f"{_PREFIX}{root}{_SUFFIX}"


def list_saved(backup: Backup) -> list[str]:
    return [name.removeprefix(_PREFIX).removesuffix(_SUFFIX) for name in backup.names(f"{_PREFIX}/")]


def read_tree(zookeeper: KazooClient, root: str, ephemeral: list[str] | None = None) -> Iterator[SavedZnode]:
    """Yield the persistent znodes of a tree, level by level. Add the paths of the others to `ephemeral`.

    Znodes that vanish meanwhile are skipped. Raises NoAuthError and HiddenAcl.
    """
    pending, count = deque([""]), 0
    with ZnodePipeline.beside(zookeeper) as pipeline:
        pipeline.ask_all(Sync(root))
        while batch := [pending.popleft() for _ in range(min(BATCH, len(pending)))]:
            paths = [root + path for path in batch]
            requests = [item for path in paths for item in (GetData(path, None), GetACL(path), GetChildren(path, None))]
            answers = pipeline.ask(requests, may_vanish=True)
            for path, content, rights, children in zip(batch, answers, answers, answers, strict=True):
                if None in (content, rights, children):
                    continue
                if not content[1].ephemeralOwner:
                    require_visible(root + path, rights[0])
                    pending += (f"{path}/{name}" for name in sorted(children))
                    yield SavedZnode(path, content[0], tuple((item.perms, *item.id) for item in rights[0]))
                elif ephemeral is not None:
                    ephemeral.append(root + path)
            count += len(batch)
            emit_progress(f"read {root}: {plural(count, 'znode')}")


@dataclass(frozen=True)
class OtherTrees:
    """The trees in a site's ensemble that belong neither to ZooKeeper, Mesos or Marathon, nor to the runbook."""

    site: Site

    def find(self, zookeeper: KazooClient) -> tuple[list[str], list[str]]:
        """Return the paths of the trees to save, and of the excluded ones. A tree is split around what is left out."""
        own = {"/zookeeper", self.site.marathon.zk_path, self.site.mesos.zk_path, self.site.zookeeper.lock_path or ""}
        named = {text.removeprefix("znodes:") for text in self.site.backups.exclude if text.startswith("znodes:")}
        roots, excluded, parents = [], [], [""]
        with ZnodePipeline.beside(zookeeper) as pipeline:
            for parent in parents:
                (names,) = pipeline.ask([GetChildren(parent or "/", None)], may_vanish=True)
                for path in sorted({f"{parent}/{name}" for name in names or ()} - own):
                    if is_excluded(self.site, f"znodes:{path}"):
                        excluded.append(path)
                    elif any(other.rstrip("/").startswith(f"{path}/") for other in own | named):
                        parents.append(path)
                    else:
                        roots.append(path)
        return roots, excluded

    def describe(self) -> str:
        """Return the words on these trees that end the line of the part in a plan."""
        with session_of(self.site) as zookeeper:
            return _describe_trees(*self.find(zookeeper))

    def save(self, writer: BackupWriter, only: Sequence[str] | None = None) -> dict[str, Any]:
        """Add each tree, or those in `only`, to `writer`. Return the `text`, `holds` and `lacks` of them."""
        saved, lacks = [], {}
        with session_of(self.site) as zookeeper:
            roots, excluded = self.find(zookeeper) if only is None else (list(only), [])
            for root in roots:
                summary = StateSummary()
                try:
                    writer.add(name_entry(root), summary.lines(read_tree(zookeeper, root)))
                except HiddenAcl, NoAuthError:
                    advice = f"let one of the site's digests read it, {advise_excluding(f'znodes:{root}')}"
                    lacks[KIND + root] = f"its ACLs keep this machine from reading it; {advice}"
                    continue
                if summary.is_unfinished:
                    lacks[KIND + root] = "its restore has not finished"
                if summary.count and not summary.is_unfinished:
                    saved.append(root)
                else:
                    del writer.entries[name_entry(root)]
        return {"text": _describe_trees(saved, excluded), "holds": [KIND + root for root in saved], "lacks": lacks}

    def find_missing(self, backup: Backup) -> tuple[str, ...]:
        """Return the paths of the saved trees that ZooKeeper lacks, or whose restore has not finished."""
        missing = []
        with session_of(self.site) as zookeeper, ZnodePipeline.beside(zookeeper) as pipeline:
            for root in list_saved(backup):
                with suppress(NoAuthError):  # then it exists
                    pipeline.ask_all(Sync(root))
                    if not pipeline.exists(root) or pipeline.exists(f"{root}/{UNFINISHED}"):
                        missing.append(root)
        return tuple(missing)

    def compare(self, backup: Backup, roots: Sequence[str]) -> dict[str, Difference]:
        """Return a row for each of these trees that differs from the backup, by its path."""
        rows = {}
        with session_of(self.site) as zookeeper:
            for root in roots:
                row, saved = partial(Difference, "zookeeper", KIND + root), backup.entry(name_entry(root)).sha256
                try:
                    current = StateSummary.of(read_tree(zookeeper, root))
                except HiddenAcl, NoAuthError:
                    rows[root] = row("replace", obstacle="its ACLs keep this machine from reading it")
                    continue
                if not current.count or current.is_unfinished:
                    rows[root] = row("create", overwrites=False, obstacle=self._find_obstacle(backup, root))
                elif current.sha256 != saved:
                    diff = before_after({"SHA-256": (current.sha256, saved)})
                    rows[root] = row(f"replace {plural(current.count, 'znode')}", diff)
        return rows

    def _find_obstacle(self, backup: Backup, root: str) -> str:
        """Return why the saved ACLs of a tree prevent its creation, if so. It must not keep the apps from returning."""
        try:
            require_writable(parsed(backup.chunks(name_entry(root))), digests_of(self.site))
        except BackupError as error:
            return f"{error.message}; {error.hint}"
        return ""

    def build_precondition(self, backup: Backup, root: str) -> Precondition:
        """Return the claim that no client has a znode in a tree, and that ZooKeeper accepts the saved ones."""

        def evaluate() -> CheckOutcome:
            with session_of(self.site) as zookeeper:
                ephemeral: list[str] = []
                StateSummary.of(read_tree(zookeeper, root, ephemeral))
                if ephemeral:
                    hint = "stop the program that uses it, and wait until its sessions have expired"
                    return CheckOutcome(False, f"a client holds {first(ephemeral, 3)}", hint=hint)
                tree, digests = ZnodeTree(zookeeper, root), digests_of(self.site)
                require_writable(parsed(backup.chunks(name_entry(root))), digests)
                if path := tree.locked(digests):
                    text = f"the ACL of {path} denies this machine changes"
                    return CheckOutcome(False, text, hint="open the ACL as the owner of the znodes", final=True)
                if length := tree.refused_size(parsed(backup.chunks(name_entry(root)))):
                    hint = f"set -Djute.maxbuffer well above {length} in java.env on all members"
                    return CheckOutcome(False, "a saved znode is too large", hint=hint, final=True)
            return CheckOutcome(True, "it has no ephemeral znode, and no ACL prevents the restore")

        return Precondition(f"{root} is unused and can be written", evaluate, 45.0)

    def restore(self, backup: Backup, root: str) -> None:
        """Replace a tree by the saved one. Until that is complete, its root has the child `UNFINISHED`."""
        counters = _find_counters(parsed(backup.chunks(name_entry(root))))
        feasible = _select_feasible(counters)
        with session_of(self.site) as zookeeper:
            ZnodeTree(zookeeper, root).overwrite(parsed(backup.chunks(name_entry(root))), UNFINISHED, feasible)
        if others := sorted(root + parent for parent in counters.keys() - feasible.keys()):
            text = f"the counters of {first(others, 3)} need over {MOST_STEPS:,} steps, and start again at 0"
            emit_note(Note.warning(f"{text}: new sequential znodes there sort before the restored ones"))


def _select_feasible(counters: Mapping[str, int]) -> dict[str, int]:
    """Return the lowest counters, as far as their sum stays within `MOST_STEPS`."""
    parents = sorted(counters, key=counters.__getitem__)
    sums = accumulate(counters[parent] for parent in parents)
    return {parent: counters[parent] for parent, total in zip(parents, sums, strict=True) if total <= MOST_STEPS}


def _find_counters(znodes: Iterable[SavedZnode]) -> dict[str, int]:
    """Return the highest number among the sequential children of each parent that has any, by its path."""
    counters: dict[str, int] = {}
    for znode in znodes:
        if match := _SEQUENTIAL.search(znode.path):
            parent = znode.path.rpartition("/")[0]
            counters[parent] = max(int(match[0]), counters.get(parent, 0))
    return counters


def _describe_trees(roots: Sequence[str], excluded: Sequence[str]) -> str:
    return (f"; also {first(list(roots), 5)}" if roots else "") + describe_excluded(excluded)
