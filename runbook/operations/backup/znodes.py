"""Marathon's state in ZooKeeper. It is restored only on request: when the state is lost, or to undo an upgrade.

- A leader caches the state, so all instances must be stopped while it is written (`EntityStoreCache.scala`).
- Marathon kills each task of its framework that the state does not list (`TaskStatusUpdateProcessorImpl.scala`).
- Under another framework id, the running tasks are orphaned and all start a second time (`MarathonScheduler.scala`).
- A new leader resumes the stored deployments, so none may run during a backup (`MarathonSchedulerActor.scala`).
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import pandas as pd

from runbook.errors import BackupError, StepFailed
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.operations.backup.scratch_zookeeper import scratch_zookeeper
from runbook.operations.backup.znode_tree import SavedZnode, TreeChanged, ZnodeTree, parsed, require_writable
from runbook.remote.checks import CheckOutcome, Precondition, wait_for
from runbook.remote.diff import before_after
from runbook.remote.gate_request import GateRequest
from runbook.remote.presence import Presence, listening
from runbook.remote.shell import facts
from runbook.services.common.host_data import host_data
from runbook.services.common.zookeeper_session import digests_of, read_children, session_of
from runbook.services.marathon.checks import UNFINISHED
from runbook.services.marathon.client import Marathon
from runbook.services.mesos.checks import masters_of
from runbook.services.mesos.client import State
from runbook.services.mesos.tables import TERMINAL, listed_tasks
from runbook.store import Backup, BackupWriter
from runbook.wording import first, plural

RESTORE_ZNODES = "restore-znodes"
"""The gate before Marathon's state in ZooKeeper is replaced."""
ENTRY = "znodes/znodes.jsonl"
ELECTIONS = ("leader", "leader-curator")
"""The znodes in which the instances elect a leader, up to Marathon 1.1 and later. They are no part of the state."""
ATTEMPTS = 5
DEPLOYMENTS = 60.0
"""Seconds for which a backup waits until no deployment runs."""
UNIT_STATE = "systemctl show -p ActiveState marathon"

_UUID = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_FRAMEWORK_ZNODE = re.compile(r"/state/(framework:id|framework-id/.+)")
_FRAMEWORK_ID = re.compile(rf"(?:{_UUID}|\d{{8}}-\d{{6}}-\d+-\d+-\d+)-\d{{4,}}".encode())
"""The id of a master and a number. The first form is that from Mesos 0.25 on."""


@dataclass
class _StateSummary:
    """What the znodes that have passed through `lines` contain."""

    count: int = 0
    framework: str | None = None
    sha256: str = ""
    is_unfinished: bool = False

    @classmethod
    def of(cls, znodes: Iterable[SavedZnode]) -> _StateSummary:
        summary = cls()
        for _ in summary.lines(znodes):
            continue
        return summary

    def lines(self, znodes: Iterable[SavedZnode]) -> Iterator[bytes]:
        digest = hashlib.sha256()
        for znode in znodes:
            self.count += 1
            self.is_unfinished |= znode.path == f"/{UNFINISHED}"
            if _FRAMEWORK_ZNODE.fullmatch(znode.path) and (match := _FRAMEWORK_ID.search(znode.data or b"")):
                self.framework = match[0].decode()
            digest.update(line := znode.line())
            yield line
        self.sha256 = digest.hexdigest()

    def __str__(self) -> str:
        return (
            f"{plural(self.count, 'znode')}, {f'framework {self.framework}' if self.framework else 'no framework id'}"
        )


def _uuids(text: str) -> set[int]:
    """Return the UUIDs in a text. That of a task is in its id and in the path of its znode, in all versions."""
    return {int(uuid.replace("-", ""), 16) for uuid in re.findall(_UUID, text)}


class MarathonZnodes(RestorablePart):
    """The znodes below `marathon.zk_path`, with their data and ACLs."""

    name = "znodes"
    on_request = True

    def applies(self) -> bool:
        return bool(self.site.having("marathon"))

    @contextmanager
    def _tree(self) -> Iterator[ZnodeTree]:
        with session_of(self.site) as zookeeper:
            yield ZnodeTree(zookeeper, self.site.marathon.zk_path, ELECTIONS)

    def preview(self) -> str:
        with self._tree() as tree:
            if not tree.zookeeper.exists(tree.root):
                return f"{tree.root} does not exist"
            return f"the znodes below {tree.root}"

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        def steady(znodes: Iterable[SavedZnode]) -> Iterator[SavedZnode]:
            yield from znodes
            if not (outcome := self._no_deployment()).holds:
                raise TreeChanged(outcome.text)

        for _ in range(ATTEMPTS):
            if not (outcome := wait_for("no deployment runs", self._no_deployment, DEPLOYMENTS)).holds:
                raise BackupError(outcome.text, outcome.hint)
            summary = _StateSummary()
            try:
                with self._tree() as tree:
                    writer.add(ENTRY, summary.lines(steady(tree.read())))
            except TreeChanged as error:
                reason = error.message
            else:
                if not summary.count:
                    writer.uncovered.append(f"Marathon's state: ZooKeeper has no {self.site.marathon.zk_path}")
                saved = {"text": str(summary), "znodes": summary.count, "framework": summary.framework}
                if summary.is_unfinished:  # no error: the restore that finishes it first saves what it overwrites
                    writer.uncovered.append("Marathon's state: a restore of its znodes has not finished")
                    saved |= {"text": f"{summary}; half of a state, which cannot be restored", "unfinished": True}
                return saved
        hint = "suspend apps whose tasks keep failing, or stop all instances of Marathon, and back up again"
        raise BackupError(f"no consistent copy in {ATTEMPTS} attempts: {reason}", hint)

    def _no_deployment(self) -> CheckOutcome:
        port = self.site.marathon.api_port
        if all(listening(host.address, port) is Presence.ABSENT for host in self.site.having("marathon")):
            return CheckOutcome(True, "Marathon is stopped")
        with Marathon.of(self.site) as marathon:
            deployments = marathon.deployments()
        # That of a pod or a group names no app.
        names = sorted({name for item in deployments for name in item["affectedApps"] or [item["id"]]})
        hint = "wait until it ends or cancel it; or back up --without znodes"
        return CheckOutcome(not names, f"Marathon is deploying {first(names, 5) or 'nothing'}", hint=hint)

    def prove(self, backup: Backup) -> CheckOutcome:
        host = self.site.having("zookeeper")[0]
        with scratch_zookeeper(self.hosts, host) as zookeeper:
            tree = ZnodeTree(zookeeper, "/proof")
            tree.write(parsed(backup.chunks(ENTRY)))
            loaded = _StateSummary.of(tree.read())
        equal = loaded.sha256 == backup.entry(ENTRY).sha256
        text = f"{loaded}: loaded into a scratch ZooKeeper on {host.name}, and read back {'un' if equal else ''}changed"
        return CheckOutcome(equal, text, hint="make a new backup", final=True)

    def compare(self, backup: Backup) -> Sequence[Difference]:
        return self._differences(backup, self._current())

    def _current(self) -> _StateSummary:
        try:
            with self._tree() as tree:
                return _StateSummary.of(tree.read())
        except TreeChanged as error:
            raise BackupError(error.message, "stop all instances of Marathon first") from error

    def _differences(self, backup: Backup, current: _StateSummary) -> tuple[Difference, ...]:
        if current.sha256 == backup.entry(ENTRY).sha256:
            return ()
        summary = f"replace {current} by {backup.manifest.parts[self.name]['text']}"
        # With the digests, a state that changes after it was saved is saved again.
        diff = before_after({"SHA-256": (current.sha256, backup.entry(ENTRY).sha256)})
        return (Difference("zookeeper", self.site.marathon.zk_path, summary, diff, overwrites=current.count > 0),)

    def plan(self, backup: Backup) -> RestorePlan:
        current = self._current()
        if not (differences := self._differences(backup, current)):
            return RestorePlan()
        saved = _StateSummary.of(parsed(backup.chunks(ENTRY)))
        if not saved.count:
            message = f"backup {backup.id} has no znode, so its restore would only delete Marathon's state"
            raise BackupError(message, "name a backup from before the state was lost with --backup")
        if saved.is_unfinished:
            message = f"backup {backup.id} has half of Marathon's state: it was made before a restore had finished"
            raise BackupError(message, "name an earlier backup with --backup")
        require_writable(parsed(backup.chunks(ENTRY)), digests_of(self.site))
        with masters_of(self.site) as masters:
            state = masters.state()
        _require_framework(state, saved.framework, current.framework)
        hosts = {slave["id"]: self.site.names.get(slave["hostname"], slave["hostname"]) for slave in state["slaves"]}
        listed = {uuid for znode in parsed(backup.chunks(ENTRY)) for uuid in _uuids(znode.path)}
        killed = sorted(
            (task["id"], hosts.get(task["slave_id"], task["slave_id"]), ", ".join(host_data(task)))
            for task in _live_tasks(state, {saved.framework})
            if not _uuids(task["id"]) & listed
        )
        question = (
            f"replace Marathon's state in {self.site.marathon.zk_path}. When Marathon starts, all apps are as in the "
            f"backup, and it kills {plural(len(killed), 'task')} that the backup does not list"
        )
        # A new leader lists a slave and its tasks only when that slave has registered again.
        if unlisted := [host.name for host in self.site.having("mesos_slave") if host.name not in hosts.values()]:
            question += f", and any such task on {', '.join(unlisted)}, whose tasks the leading master does not know"
        request = GateRequest(RESTORE_ZNODES, question, pd.DataFrame(killed, columns=["task", "host", "data"]))
        note = "keep all instances of Marathon stopped until this restore has succeeded; then start them with chapter 4"
        return RestorePlan(differences, (request,), (note,))

    def preconditions(self, backup: Backup, plan: RestorePlan) -> Sequence[Precondition]:
        # The session of an instance that was killed lasts up to 40 s.
        return [Precondition("all instances of Marathon are stopped", self._is_stopped, 45.0)]

    def _is_stopped(self) -> CheckOutcome:
        hint = "run `systemctl stop marathon` on each of its hosts; tasks keep running"
        outputs = self.hosts.having("marathon").run_checked(UNIT_STATE)
        if running := [
            name for name, text in outputs.items() if facts(text)["ActiveState"] not in ("inactive", "failed")
        ]:
            return CheckOutcome(False, f"marathon is not stopped on {', '.join(running)}", hint=hint, final=True)
        with self._tree() as tree:
            members = [
                data for name in ELECTIONS for data in read_children(tree.zookeeper, f"{tree.root}/{name}").values()
            ]
        if members:
            names = ", ".join(sorted(member.decode(errors="replace") for member in members))
            return CheckOutcome(False, f"still in the election: {names}", hint="stop these instances")
        return CheckOutcome(True, f"stopped on {', '.join(outputs)}, and no instance is in the election")

    def restore(self, backup: Backup, plan: RestorePlan) -> None:
        with self._tree() as tree:
            tree.overwrite(parsed(backup.chunks(ENTRY)), UNFINISHED)


def _live_tasks(state: State, frameworks: set[str | None]) -> list[Any]:
    tasks = (task for _, task in listed_tasks(state))
    return [task for task in tasks if task["framework_id"] in frameworks and task["state"] not in TERMINAL]


def _require_framework(state: State, saved: str | None, current: str | None) -> None:
    """Raise StepFailed if Marathon cannot return under the saved framework id, or would leave tasks behind."""
    hint = "restore the apps instead, through Marathon's API: runbook restore SITE --from DIR --only apps"
    if saved in {framework["id"] for framework in state.get("completed_frameworks", ())}:
        raise StepFailed(f"Mesos has removed the framework {saved} of the backup, and refuses its id", hint)
    named = {framework["id"] for framework in state["frameworks"] if framework.get("name") == "marathon"}
    # After a failover the leader has no name for a framework that is stopped, so it may be Marathon.
    unnamed = set(state.get("unregistered_frameworks", ()))
    unnamed |= {framework["id"] for framework in state["frameworks"] if not framework.get("name")}
    if tasks := _live_tasks(state, {current, *named, *unnamed} - {saved}):
        frameworks = ", ".join(sorted({task["framework_id"] for task in tasks}))
        raise StepFailed(
            f"the backup has the framework id {saved or 'none'}, but {plural(len(tasks), 'task')} of {frameworks} "
            "would keep running, and would start a second time",
            hint,
        )
