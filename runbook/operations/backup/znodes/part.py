"""Marathon's state in ZooKeeper, and that of `others`. The former is restored only on request, as after a loss.

- A leader caches the state, so all instances must be stopped while it is written (`EntityStoreCache.scala`).
- Marathon kills each task of its framework that the state does not list (`TaskStatusUpdateProcessorImpl.scala`).
- Under another framework id, the running tasks are orphaned and all start a second time (`MarathonScheduler.scala`).
- A new leader resumes the stored deployments, so none may run during a backup (`MarathonSchedulerActor.scala`).
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any

import pandas as pd
from kazoo.exceptions import BadArgumentsError, InvalidACLError, NoAuthError, NodeExistsError, NoNodeError
from kazoo.security import Permissions

from runbook._util.wording import first, plural, size
from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckOutcome, Precondition, require, wait_for
from runbook.engine.diff import before_after
from runbook.engine.gates.request import GateRequest
from runbook.engine.hosts import Hosts
from runbook.errors import ApplyFailed, BackupError, CheckFailed, HostUnreachable, ServiceError, StepFailed
from runbook.hosts.facts import Found, HostFacts, Unknown
from runbook.hosts.facts.daemons import own_processes
from runbook.hosts.facts.files import FileText
from runbook.hosts.facts.system import Platform
from runbook.hosts.facts.units import Unit
from runbook.hosts.presence import Presence, listening
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.operations.backup.znodes.others import KIND, OtherTrees, list_saved, name_entry, read_tree
from runbook.operations.backup.znodes.scratch_zookeeper import scratch_zookeeper
from runbook.operations.backup.znodes.summary import StateSummary, StoredTasks
from runbook.operations.backup.znodes.tree import (
    HiddenAcl,
    SavedZnode,
    TreeChanged,
    ZnodeTree,
    parsed,
    require_writable,
)
from runbook.services.common.daemon.containers import daemon_containers
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.services.common.zookeeper_session import digests_of, read_children, session_of
from runbook.services.marathon.instances.restore_guard import (
    DROP_IN,
    UNFINISHED,
    AllowStartAfterRestore,
    BlockStartForRestore,
    state_is_whole,
)
from runbook.services.marathon.questions import running_deployments
from runbook.services.mesos.host_names import host_names
from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.questions import leader_state
from runbook.site import HostParameters
from runbook.store import Backup, BackupWriter

RESTORE_ZNODES = "restore-znodes"
"""The gate before Marathon's state in ZooKeeper is replaced."""
ENTRY = "znodes/znodes.jsonl"
ITEM = "znodes"
ELECTIONS = ("leader", "leader-curator")
"""The znodes in which the instances elect a leader, up to Marathon 1.1 and later. They are not part of the state."""
ATTEMPTS = 5
DEPLOYMENTS = 60.0
"""Seconds for which a backup waits until no deployment runs."""

_MALFORMED = (BadArgumentsError, InvalidACLError, NodeExistsError, NoNodeError)
"""The answers with which an empty server refuses what was saved. Other errors do not refute a backup."""


class MarathonZnodes(RestorablePart):
    """The znodes below `marathon.zk_path`, with their data and ACLs, and the trees of other programs.

    A restore replaces the trees that the selection names. Without names, it replaces Marathon's, and creates the others
    that are missing: Marathon's loss is no reason to take Kafka back in time.
    """

    name = "znodes"
    is_in_use = True
    on_request = True

    def applies(self) -> bool:
        return bool(self.site.having("marathon"))

    @contextmanager
    def _open_tree(self) -> Iterator[ZnodeTree]:
        with session_of(self.site) as zookeeper:
            yield ZnodeTree(zookeeper, self.site.marathon.zk_path, ELECTIONS)

    def preview(self) -> str:
        with self._open_tree() as tree:
            if not tree.zookeeper.exists(tree.root):
                return f"{tree.root} does not exist{self._others.describe()}"
            return f"the znodes below {tree.root}{self._others.describe()}"

    @property
    def _others(self) -> OtherTrees:
        return OtherTrees(self.site)

    def _restores_marathon(self, backup: Backup) -> bool:
        return not self.selection.znodes and ENTRY in backup.manifest.entries

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        return _join_summaries(self._save_marathon(writer), self._others.save(writer))

    def save_overwritten(self, writer: BackupWriter, plan: RestorePlan) -> dict[str, Any]:
        own = self._save_marathon(writer) if _replaces_state(plan) else {"text": "none of Marathon", "holds": []}
        return _join_summaries(
            own, self._others.save(writer, _list_trees(item for item in plan.feasible if item.overwrites))
        )

    def needs(self, backup: Backup) -> list[str]:
        """Return the selected entries. Raises BackupError if the backup lacks a tree that was named."""
        saved = list_saved(backup)
        if unknown := [root for root in self.selection.znodes if root not in saved]:
            hint = f"it has {first(saved, 10) or 'no other'}; for those of Marathon, use --only znodes"
            raise BackupError(f"backup {backup.id} has no tree of znodes at {unknown[0]}", hint)
        return [name_entry(root) for root in self.selection.znodes] or backup.names(f"{self.name}/")

    def _save_marathon(self, writer: BackupWriter) -> dict[str, Any]:
        """Wait until no deployment runs, add the znodes to `writer`, and return the summary. Retry if they change.
        Raises BackupError if a deployment goes on, or after `ATTEMPTS` tries.
        """

        def steady(znodes: Iterable[SavedZnode]) -> Iterator[SavedZnode]:
            yield from znodes
            if not (outcome := self._check_no_deployment()).holds:
                raise TreeChanged(outcome.text)

        for _ in range(ATTEMPTS):
            if not (outcome := wait_for("no deployment runs", self._check_no_deployment, DEPLOYMENTS)).holds:
                raise BackupError(outcome.text, outcome.hint)
            summary = StateSummary()
            try:
                with self._open_tree() as tree:
                    writer.add(ENTRY, summary.lines(steady(tree.read())))
            except TreeChanged as error:
                reason = error.message
            else:
                if not summary.count:
                    writer.uncovered.append(f"Marathon's state: ZooKeeper has no {self.site.marathon.zk_path}")
                saved = {"text": str(summary), "znodes": summary.count, "framework": summary.framework, "holds": [ITEM]}
                if not summary.has_workload:
                    saved["empty"] = [ITEM]
                if summary.is_unfinished:  # no error: the restore that finishes it first saves what it overwrites
                    writer.uncovered.append("Marathon's state: a restore of its znodes has not finished")
                    saved |= {"text": f"{summary}; half of a state, which cannot be restored", "unfinished": True}
                return saved
        hint = "suspend apps whose tasks keep failing, or stop all instances of Marathon, and back up again"
        raise BackupError(
            f"could not make a consistent copy of Marathon's znodes in {ATTEMPTS} attempts: {reason}", hint
        )

    def _check_no_deployment(self) -> CheckOutcome:
        """Check that Marathon is stopped, or runs no deployment."""
        ports = {host.address: self.site.on(host).marathon.api_port for host in self.site.having("marathon")}
        if all(listening(address, port) is Presence.ABSENT for address, port in ports.items()):
            return CheckOutcome(True, "Marathon is stopped")
        deployments = running_deployments(Cluster(self.site))
        # That of a pod or a group names no app.
        names = sorted({name for item in deployments for name in item["affectedApps"] or [item["id"]]})
        hint = "wait until it ends or cancel it; or back up --without znodes"
        return CheckOutcome(not names, f"Marathon is deploying {first(names, 5) or 'nothing'}", hint=hint)

    def prove(self, backup: Backup) -> CheckOutcome:
        """Prove the znodes on the first ZooKeeper host that can run a scratch server. Raises StepFailed if none can."""
        failures = []
        for host in self.site.having("zookeeper"):
            try:
                return self._prove_on(host, backup)
            except (HostUnreachable, ServiceError, StepFailed) as error:
                failures.append(error)
        hint = next((error.hint for error in failures if error.hint), "start a member of ZooKeeper, and prove it again")
        raise StepFailed("; ".join(error.message for error in failures) or "the site has no ZooKeeper", hint)

    def _prove_on(self, host: HostParameters, backup: Backup) -> CheckOutcome:
        """Load the saved znodes into a scratch ZooKeeper on `host`, and check that they read back unchanged."""
        with scratch_zookeeper(self.hosts, host) as zookeeper:
            tree = ZnodeTree(zookeeper, "/proof")
            others = {f"/proof{number}": name_entry(root) for number, root in enumerate(list_saved(backup))}
            try:
                tree.write(parsed(backup.chunks(ENTRY)))
                for root, entry in others.items():
                    ZnodeTree(zookeeper, root).write(_open_acls(parsed(backup.chunks(entry))))
            except _MALFORMED as error:
                text = f"a scratch ZooKeeper on {host.name} refuses the znodes: {type(error).__name__}"
                return CheckOutcome(False, text, hint="make a new backup", final=True)
            loaded = StateSummary.of(tree.read())
            equal = loaded.sha256 == backup.entry(ENTRY).sha256 and all(
                StateSummary.of(read_tree(zookeeper, root)) == StateSummary.of(_open_acls(parsed(backup.chunks(entry))))
                for root, entry in others.items()
            )
        text = f"{loaded}: loaded into a scratch ZooKeeper on {host.name}, and read back {'un' if equal else ''}changed"
        return CheckOutcome(equal, text, hint="make a new backup", final=True)

    def compare(self, backup: Backup) -> Sequence[Difference]:
        own = self._list_differences(backup, self._read_current_state()) if self._restores_marathon(backup) else ()
        return (*own, *self._compare_others(backup)[0])

    def _compare_others(self, backup: Backup) -> tuple[list[Difference], list[str]]:
        """Return the rows of the other trees to restore, and the paths of those that differ and are left alone."""
        rows = self._others.compare(backup, self.selection.znodes or list_saved(backup))
        replaces = self.selection.znodes or backup.manifest.before_restore  # an undo backup has only replaced trees
        left = [root for root, row in rows.items() if row.overwrites and not replaces]
        return [row for root, row in rows.items() if root not in left], left

    def _read_current_state(self) -> StateSummary | None:
        """Return the state in ZooKeeper; None if ACLs keep this machine from reading all of it."""
        with self._open_tree() as tree:
            try:
                return StateSummary.of(tree.read())
            except HiddenAcl, NoAuthError:
                return None
            except TreeChanged as error:
                raise BackupError(error.message, "stop all instances of Marathon first") from error

    def _list_differences(self, backup: Backup, current: StateSummary | None) -> tuple[Difference, ...]:
        """Return the row that replaces the znodes; if they are as saved, ask the hosts for leftover start blocks."""
        if _is_restored(backup, current):
            return tuple(self._find_start_blocks())
        summary = f"replace {current or 'znodes that cannot be read'} by {backup.manifest.parts[self.name]['text']}"
        if current is None:
            return (Difference("zookeeper", ITEM, summary, unreadable=True),)
        # With the digests, a state that changes after it was saved is saved again.
        diff = before_after({"SHA-256": (current.sha256, backup.entry(ENTRY).sha256)})
        return (Difference("zookeeper", ITEM, summary, diff, overwrites=current.count > 0),)

    def _find_start_blocks(self) -> Iterator[Difference]:
        """Yield a row for each host on which an interrupted restore may still block Marathon's start."""
        for name, drop_in in self.hosts.having("marathon").ask(FileText(DROP_IN)).items():
            block = partial(Difference, name, "start of marathon", overwrites=False)
            if isinstance(drop_in, Unknown):
                yield block("may be blocked", obstacle=f"{drop_in.cause}; restore again when the host is back")
            elif isinstance(drop_in, Found):
                yield block("lift the block of an interrupted restore", waits=True)  # its step records the change

    def half_restored(self, backup: Backup) -> Sequence[str]:
        return () if state_is_whole(self.site).holds else (ITEM,)

    def plan(self, backup: Backup) -> RestorePlan:
        """Plan the restore of Marathon's znodes and of the other trees, as far as they are selected."""
        own = self._plan_marathon(backup) if self._restores_marathon(backup) else RestorePlan()
        rows, left = self._compare_others(backup)
        requests, notes = list(own.requests), list(own.notes)
        if replaced := [(row.subject, row.summary) for row in rows if row.overwrites and not row.obstacle]:
            question = "replace these trees of znodes; stop the programs that use them first"
            requests.append(GateRequest(RESTORE_ZNODES, question, pd.DataFrame(replaced, columns=["tree", "change"])))
        if left:
            notes.append(f"these trees differ from the backup, and are replaced only with --znodes: {first(left, 10)}")
        return RestorePlan((*own.differences, *rows), tuple(requests), tuple(notes))

    def _plan_marathon(self, backup: Backup) -> RestorePlan:
        """Plan to replace the znodes, behind a gate that lists the tasks that Marathon will then kill; if they are as
        saved, only to lift leftover start blocks. Raises BackupError or StepFailed if the backup is unusable here.
        """
        current = self._read_current_state()
        differences = self._list_differences(backup, current)
        if _is_restored(backup, current):
            return RestorePlan(differences)
        saved = StateSummary.of(parsed(backup.chunks(ENTRY)))
        if not saved.count:
            message = f"backup {backup.id} has no znode, so its restore would only delete Marathon's state"
            raise BackupError(message, "with --backup, name a backup that was made before the state was lost")
        if saved.is_unfinished:
            message = f"backup {backup.id} has half of Marathon's state: it was made before a restore had finished"
            raise BackupError(message, "name an earlier backup with --backup")
        require_writable(parsed(backup.chunks(ENTRY)), digests_of(self.site))
        state = leader_state(Cluster(self.site))
        _require_framework(state, saved.framework, current.framework if current else None)
        names = host_names(self.site, state)
        hosts = {slave.id: names.get(slave.hostname, slave.hostname) for slave in state.slaves}
        listed = StoredTasks(parsed(backup.chunks(ENTRY)))
        killed = sorted(
            (task.id, hosts.get(task.slave_id, task.slave_id), ", ".join(task.data))
            for task in state.live_tasks
            if task.framework_id == saved.framework and task.id not in listed
        )
        question = (
            f"replace Marathon's state in {self.site.marathon.zk_path}. When Marathon starts, all apps are as in the "
            f"backup, and it kills {plural(len(killed), 'task')} that the backup does not list"
        )
        # A new leader lists a slave and its tasks only when that slave has registered again.
        if unlisted := [host.name for host in self.site.having("mesos_slave") if host.name not in hosts.values()]:
            question += f", and any such task on {', '.join(unlisted)}, whose tasks the leading master does not know"
        note = "the start of Marathon is blocked until this restore has succeeded; then start it with chapter 4"
        unblockable = self._list_unblockable_hosts()
        if without_unit := [name for name in self._list_hosts_without_unit() if name not in unblockable]:
            note = "only marathon.service is blocked until this restore has succeeded; start Marathon only then"
            question += (
                f". Only marathon.service is blocked, which is not enabled on {', '.join(without_unit)}: if anything "
                "else starts Marathon there before the restore has succeeded, it may kill all tasks"
            )
        if unblockable:
            note = "start Marathon by hand, and only after this restore has succeeded"
            question += (
                f". Nothing blocks its start on {', '.join(unblockable)}: if it starts there before the restore has "
                "succeeded, as after a reboot, it may kill all tasks"
            )
        request = GateRequest(RESTORE_ZNODES, question, pd.DataFrame(killed, columns=["task", "host", "data"]))
        return RestorePlan(differences, (request,), (note,))

    def preconditions(self, backup: Backup, plan: RestorePlan) -> Sequence[Precondition]:
        """If the znodes are replaced, return the claims that Marathon is stopped and that ZooKeeper accepts them."""
        others = [self._others.build_precondition(backup, root) for root in _list_trees(plan.feasible)]
        if not _replaces_state(plan):
            return others
        return [
            *others,
            self._build_stopped_precondition(),
            Precondition("ZooKeeper accepts the znodes", partial(self._check_writable, backup)),
        ]

    def _check_writable(self, backup: Backup) -> CheckOutcome:
        """Check that no ACL and no size limit of ZooKeeper would stop the restore halfway."""
        with self._open_tree() as tree:
            if path := tree.locked(digests_of(self.site)):
                hint = (
                    "set marathon.zk_digest; or open the ACL as the owner of the znodes. Do not delete them: they hold "
                    "all apps, and no copy of them is saved yet"
                )
                return CheckOutcome(False, f"the ACL of {path} denies this machine changes", hint=hint, final=True)
            if length := tree.refused_size(parsed(backup.chunks(ENTRY))):
                hint = f"set -Djute.maxbuffer well above {length} in java.env on all members; restart {KEEP_QUORUM}"
                return CheckOutcome(False, f"a saved znode of {size(length)} is too large", hint=hint, final=True)
        return CheckOutcome(True, "no ACL and no size limit prevents the restore")

    def _build_stopped_precondition(self) -> Precondition:
        # The session of an instance that was killed lasts up to 40 s.
        return Precondition("all instances of Marathon are stopped", self._check_stopped, 45.0)

    def _check_stopped(self) -> CheckOutcome:
        """Check that no Marathon runs as a unit, container or process, and that none is in the leader election."""
        units = self.hosts.having("marathon").ask(Unit("marathon"))
        for name, unit in units.items():
            if isinstance(unit, Unknown):
                hint = "check `systemctl status marathon` there, then restore again"
                if unit.unreachable:
                    hint = "bring the host back; if it is lost for good, remove its role marathon in the parameters"
                text = f"the state on {name} is unknown: {unit.cause}"
                return CheckOutcome(False, text, hint=hint, final=True, keeps_hint=bool(unit.unreachable)).blaming(name)
        hint = "run `systemctl stop marathon` on each of its hosts; tasks keep running"
        if running := [name for name, unit in units.items() if isinstance(unit, Found) and not unit.value.is_stopped]:
            return CheckOutcome(False, f"marathon is not stopped on {', '.join(running)}", hint=hint, final=True)
        for name, process in self.hosts.having("marathon").examine(self._describe_stray_instance).items():
            if isinstance(process, Unknown):
                text = f"the state on {name} is unknown: {process.cause}"
                return CheckOutcome(
                    False,
                    text,
                    hint="check that the SSH user can read /proc there and that any Docker answers, then restore again",
                    final=True,
                )
            if process:
                hint = (
                    "stop it by hand on each of its hosts (`docker stop NAME`, or its unit or job); tasks keep "
                    "running. Then restore again, and start it only after the restore has succeeded"
                )
                return CheckOutcome(False, f"{name}: {process}, which the runbook does not stop", hint=hint, final=True)
        with self._open_tree() as tree:
            members = [
                data for name in ELECTIONS for data in read_children(tree.zookeeper, f"{tree.root}/{name}").values()
            ]
        if members:
            names = ", ".join(sorted(member.decode(errors="replace") for member in members))
            hint = "stop these instances; after a stop, wait some seconds until their ZooKeeper sessions expire"
            return CheckOutcome(False, f"still in the election: {names}", hint=hint)
        return CheckOutcome(True, f"stopped on {', '.join(units)}, and no instance is in the election")

    def _describe_stray_instance(self, host: HostFacts) -> str:
        """Describe an instance that runs although its unit is stopped; empty if there is none."""
        container = daemon_containers(self.site, host, ["marathon"]).get("marathon")
        if container and not container.is_stopped:
            return str(container)
        starters = container.starters(host) if container else ()
        units = [Unit(path.rpartition("/")[2]) for path in starters if path.endswith(".service")]
        for unit in host.existing(units):
            if unit.active == "activating":
                return f"{unit.id} is about to start marathon"
        processes = own_processes(host, "marathon")
        return f"marathon runs as process {processes[0].pid}" if processes else ""

    def _list_unblockable_hosts(self) -> list[str]:
        """Return the hosts on which no drop-in keeps Marathon from starting: it has a container, or no systemd."""

        def is_unblockable(host: HostFacts) -> bool:
            return not host.need(Platform()).has_systemd or bool(daemon_containers(self.site, host, ["marathon"]))

        return [
            name for name, answer in self.hosts.having("marathon").examine(is_unblockable).items() if answer is True
        ]

    def _list_hosts_without_unit(self) -> list[str]:
        """Return the hosts on which marathon.service is not enabled: they are new, or start Marathon otherwise."""
        units = self.hosts.having("marathon").ask(Unit("marathon"))
        return [
            name for name, unit in units.items() if not (isinstance(unit, Found) and unit.value.enablement == "enabled")
        ]

    def restore(self, backup: Backup, plan: RestorePlan) -> None:
        """Write the other trees. Then block Marathon's start, replace and compare its znodes if planned, and lift the
        block. Starts nothing. If writing or comparing fails, the block stays.
        """
        for root in _list_trees(plan.feasible):
            self._others.restore(backup, root)
        own = [difference for difference in plan.feasible if not difference.subject.startswith(KIND)]
        if not own:
            return
        unblockable = self._list_unblockable_hosts()
        hosts = self.hosts.only(*(host.name for host in self.site.having("marathon") if host.name not in unblockable))
        if _replaces_state(plan):
            self._block_start(hosts)
            with self._open_tree() as tree:
                tree.overwrite(parsed(backup.chunks(ENTRY)), UNFINISHED)
            if not _is_restored(backup, self._read_current_state()):
                message = "the znodes differ from the backup after they were written; Marathon stays blocked"
                raise StepFailed(message, "stop any other client that writes below marathon.zk_path, and restore again")
        else:
            hosts = hosts.only(*(difference.host for difference in own))
        _allow_start(hosts)

    def _block_start(self, hosts: Hosts) -> None:
        """Block Marathon's start on `hosts`, and require it to be stopped. On failure, unblock if its state
        is whole.
        """
        try:
            hosts.despite_read_only().apply([BlockStartForRestore()], name="block the start of Marathon")
            require([self._build_stopped_precondition()])  # one may have started just before
        except ApplyFailed, CheckFailed:
            if state_is_whole(self.site).holds:
                _allow_start(hosts)
            raise


def _join_summaries(own: dict[str, Any], others: dict[str, Any]) -> dict[str, Any]:
    joined = own | {"text": own["text"] + others["text"], "holds": sorted([*own["holds"], *others["holds"]])}
    return joined | {"lacks": others["lacks"]} if others["lacks"] else joined


def _list_trees(differences: Iterable[Difference]) -> list[str]:
    return [item.subject.removeprefix(KIND) for item in differences if item.subject.startswith(KIND)]


def _open_acls(znodes: Iterable[SavedZnode]) -> Iterator[SavedZnode]:
    """Yield the znodes with open ACLs: those of another program may let this machine only read."""
    return (replace(znode, acl=((Permissions.ALL, "world", "anyone"),)) for znode in znodes)


def _allow_start(hosts: Hosts) -> None:
    hosts.despite_read_only().apply([AllowStartAfterRestore()], name="allow the start of Marathon")


def _is_restored(backup: Backup, current: StateSummary | None) -> bool:
    return current is not None and not current.is_unfinished and current.sha256 == backup.entry(ENTRY).sha256


def _replaces_state(plan: RestorePlan) -> bool:
    return any(difference.subject == ITEM for difference in plan.differences)


def _require_framework(state: ClusterState, saved: str | None, current: str | None) -> None:
    """Raise StepFailed if Marathon cannot return under the saved framework id, or would leave tasks behind."""
    hint = "restore the apps instead, through Marathon's API: runbook restore SITE --directory DIR --only apps"
    if saved in {framework.id for framework in state.completed_frameworks}:
        raise StepFailed(f"Mesos has removed the framework {saved} of the backup, and refuses its id", hint)
    marathon_ids = {framework.id for framework in state.frameworks if framework.name == "marathon"}
    # After a failover the leader has no name for a framework that is stopped, so it may be Marathon.
    unnamed = set(state.unregistered_frameworks)
    unnamed |= {framework.id for framework in state.frameworks if not framework.name}
    others = {current, *marathon_ids, *unnamed} - {saved}
    if tasks := [task for task in state.live_tasks if task.framework_id in others]:
        frameworks = ", ".join(sorted({task.framework_id for task in tasks}))
        raise StepFailed(
            f"the backup has the framework id {saved or 'none'}, but {plural(len(tasks), 'task')} of {frameworks} "
            "would keep running, and the restored Marathon would start duplicates",
            hint,
        )
