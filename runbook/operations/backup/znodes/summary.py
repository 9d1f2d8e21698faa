"""Summarize Marathon's znodes: the framework id, any workload, and the marker of an unfinished restore."""

import hashlib
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from runbook._util.wording import plural
from runbook.operations.backup.znodes.tree import SavedZnode
from runbook.services.marathon.instances.restore_guard import UNFINISHED

_UUID = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_WORKLOAD_ZNODE = re.compile(r"/state/(app:|tasks?:|(apps|pods|instance)/[^/]+/)")
"""An app, a pod or a task. From Marathon 1.4 on they are in buckets, which may be empty."""
_FRAMEWORK_ZNODE = re.compile(r"/state/(framework:id|framework-id/.+)")
_FRAMEWORK_ID = re.compile(rf"(?:{_UUID}|\d{{8}}-\d{{6}}-\d+-\d+-\d+)-\d{{4,}}".encode())
"""The id of a master and a number. The first form is that from Mesos 0.25 on."""
_TASK_ID = re.compile(rb'"taskId":"([^"]+)"')
"""A task in the znode of an instance, which is JSON from Marathon 1.4 on."""


@dataclass
class StateSummary:
    """A summary of the znodes that `lines` has read."""

    count: int = 0
    framework: str | None = None
    sha256: str = ""
    is_unfinished: bool = False
    has_workload: bool = False

    @classmethod
    def of(cls, znodes: Iterable[SavedZnode]) -> StateSummary:
        summary = cls()
        for _ in summary.lines(znodes):
            continue
        return summary

    def lines(self, znodes: Iterable[SavedZnode]) -> Iterator[bytes]:
        """Yield each znode as a line of the backup, and add it to this summary. `sha256` is set at the end."""
        digest = hashlib.sha256()
        for znode in znodes:
            self.count += 1
            self.is_unfinished |= znode.path == f"/{UNFINISHED}"
            self.has_workload |= bool(_WORKLOAD_ZNODE.match(znode.path))
            if _FRAMEWORK_ZNODE.fullmatch(znode.path) and (match := _FRAMEWORK_ID.search(znode.data or b"")):
                self.framework = match[0].decode()
            digest.update(line := znode.line())
            yield line
        self.sha256 = digest.hexdigest()

    def __str__(self) -> str:
        return (
            f"{plural(self.count, 'znode')}, {f'framework {self.framework}' if self.framework else 'no framework id'}"
        )


class StoredTasks:
    """The tasks that a state of Marathon lists. Marathon kills the other tasks of its framework.

    In 1.8 the successor of a task has the same instance and UUID: `web.instance-UUID._app.2`. So the UUID in the path
    of a znode counts only if it has no map of tasks. Source: `TaskStatusUpdateProcessorImpl.scala`.
    """

    def __init__(self, znodes: Iterable[SavedZnode]) -> None:
        self._ids: set[bytes] = set()
        self._uuids: set[int] = set()
        for znode in znodes:
            data = znode.data or b""
            if znode.path.startswith("/state/instance/") and b'"tasksMap"' in data:
                self._ids.update(_TASK_ID.findall(data))
            else:
                self._uuids |= uuids_in(znode.path)

    def __contains__(self, task_id: str) -> bool:
        return task_id.encode() in self._ids or bool(uuids_in(task_id) & self._uuids)


def uuids_in(text: str) -> set[int]:
    """Return the UUIDs in a text. That of a task is in its id and in the path of its znode, in all versions."""
    return {int(uuid.replace("-", ""), 16) for uuid in re.findall(_UUID, text)}
