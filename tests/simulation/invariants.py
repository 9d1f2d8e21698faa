"""The invariants. They are judged from the model and from the entries of the journal, with no code of the product.

- `quorum`, `rolling`, `order`: No quorum is lost or split. Slaves restart in turn, and never run ahead of the masters'
  version.
- `settings`, `overrides`: Daemons share one znode, and get no conflicting flags. A host's overrides are used.
- `tasks`, `data`: Tasks end, and data moves or is shared, only as an approved plan showed.
- `approval`, `approvers`, `plan`: Approvals are the operator's, by enough people, and cover no later edit.
- `route`, `lock`: Behind a bastion, nothing connects directly, and no apply begins while another holds a host that it
  reaches.
- `scope`, `record`: Only the selection changes. The record announces each change, and its claims are true.
- `backup`, `restore`: A listed backup has all its files at every flush. A restore first saves what it overwrites.
- `rollback`, `convergence`: A bad value leaves files and tasks as before. The last run succeeds, and another changes
  nothing.
- `next start`: No member is ended behind a closed peer port, and no task whose image has left the registry.
- `blame`: An app that keeps failing by itself fails no restart of a slave or of Docker, marks no host, and adds no
  gate.
- `notified`: If the records' disk fills up, the failure is notified once. Only the rollback still begins.
- `outage`: After an outage of 10 to 120 s during a restart or its rollback, each daemon works.
- `fallback`, `planned`, `verified`, `theirs`: In histories: a failed apply leaves the former state, plans limit
  applies, `verify` is right, and others' settings stay.
- `planned`: A server receives only writes that the plan named, besides anchors. `tests/lab/test_planned_writes.py` adds
  MySQL and the registry, `test_own_chapters.py` drawn chapters.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import permutations
from typing import Any

from tests.support.planned_writes import Write, is_shown

from .model import FIRST_MESOS, IP, IP_COMMAND, MASTER, SLAVE, URL, ZOOKEEPER, Cluster, Process, Task, znode_in
from .overrides import DECOY, DECOY_PORTS
from .parameters import Parameters, nodes

Entry = dict[str, Any]

APP_GATES = frozenset({"change-app", "delete-app", "move-app-data", "restart-stateful-app"})
"""The gates that are about a whole app. To name the app there is to name its tasks."""
_SITE_WIDE = re.compile(rf"{DECOY}[\w/.-]*|(?:^|[:=])(?:{'|'.join(map(str, DECOY_PORTS.values()))})\b")


class Violation(BaseException):
    """An invariant does not hold. No handler of the product catches this."""

    def __init__(self, invariant: str, text: str) -> None:
        super().__init__(f"{invariant}: {text}")
        self.invariant = invariant


def require(holds: object, invariant: str, text: str) -> None:
    if not holds:
        raise Violation(invariant, text)


def check_overrides(host: str, text: str) -> None:
    """A script, fact, file or address of a host has no site-wide directory or port: each host overrides them."""
    if value := _SITE_WIDE.search(text):
        raise Violation("overrides", f"the site-wide value {value[0]} is used for {host}")


def check_data(cluster: Cluster) -> None:
    """No two tasks write to one directory, unless they are of two apps that an approved gate named together."""
    for outer, inner in permutations([task for task in cluster.tasks.values() if task.path], 2):
        if outer.host == inner.host and f"{inner.path}/".startswith(f"{outer.path}/"):
            named = any({outer.app, inner.app} <= set(question.split()) for question in cluster.approved_moves)
            require(named and outer.app != inner.app, "data", f"two servers write to {inner.path} on {inner.host}")


@dataclass
class Judge:
    """The judge of one command.

    `may_change`: the hosts that the command may change; none in plan and verify mode, and None for all.
    `consent`: the names of gates and the rows of plans that the operator approved in advance; None for all.
    `lost`: the hosts that the operator has declared lost.
    """

    cluster: Cluster
    parameters: Parameters
    may_change: frozenset[str] | None
    consent: frozenset[str] | None
    lost: tuple[str, ...] = ()
    entries: list[Entry] = field(default_factory=list)
    changes: list[tuple[str, str]] = field(default_factory=list)
    answered: bool = False
    """Whether a person has just approved a gate."""
    reviewed_files: dict[str, dict[str, str]] = field(default_factory=dict)
    planned_files: dict[str, dict[str, str]] = field(default_factory=dict)
    """Under a reviewed plan, the files of each host as that plan saw them, or as its apply has left them."""

    plan: Sequence[Entry] | None = None
    """The journal of the plan that the apply was given, or of one that directly preceded it."""
    writes: list[Write] = field(default_factory=list)
    is_disk_full: bool = False
    """Whether the journal has refused an entry. From then on, only a rollback may begin unannounced."""

    def __post_init__(self) -> None:
        self._approved: list[tuple[str, str]] = []
        self._announced: list[Entry] = []
        self._omitted = ""  # the last thing that the section left out
        self._open: list[tuple[str, str]] = []  # changes that have no result yet
        self._sent: dict[tuple[str, str], bool] = {}  # scripts that have not returned, and whether each has run
        self._extra: set[str] = set()  # tasks that the command added to an app, to replace others

    # changes

    def receive(self, write: Write) -> bool:
        """Judge a writing request as it reaches a server. Return whether the journal has announced it as a test.

        `planned`: the plan shows it, or else a gate that was approved beyond a reviewed plan.
        """
        self.writes.append(write)
        if self.plan is not None:
            gates = (entry for entry in self.entries if entry["event"] == "gate" and entry["answer"] == "approved")
            beyond = (gate for gate in gates if gate["how"] != "--yes" or gate["name"] == "unplanned-change")
            is_approved = any(write.is_named_by(gate) for gate in beyond)
            require(is_approved or is_shown(write, self.plan), "planned", f"the plan does not show {write}")
        is_test = any(write.is_declared_by(entry) and entry["state"] == "begun" for entry in self.entries)
        if is_test:
            require(self.may_change != frozenset(), "scope", f"a test sends {write}, outside mode apply")
            require(write.subject.startswith("/runbook"), "tasks", f"a test sends {write}, which is the operator's")
        return is_test

    @contextmanager
    def acting(self, host: str, what: str) -> Iterator[None]:
        """Judge what the product does to the model inside this context. `host` may also be a service."""
        cluster, action = self.cluster, f"'{what}' on {host}"
        require(self.may_change is None or host in self.may_change, "scope", f"{action} is outside mode or --hosts")
        label = self._announcement(host, what)
        is_excused = self.is_disk_full and what.startswith("rollback of ")
        require(label or is_excused, "record", f"{action} was not announced in the journal")
        for name in self.lost:
            votes = name in cluster.serving() or name in cluster.voting()
            require(not votes, "quorum", f"{action} treats {name} as lost, while it votes")
        self.changes.append((host, what))
        self._open.append((host, what if host in cluster.hosts else label))
        quorums, voting, masters = cluster.quorums(), cluster.voting(), cluster.running(MASTER)
        needed = min((process.quorum for process in masters.values()), default=1)
        slaves, member = cluster.running(SLAVE), cluster.running(ZOOKEEPER).get(host)
        is_trapped = host in cluster.serving() and cluster.shuts_out(host)
        tasks = [task for task in cluster.tasks.values() if not (task.killed or task.orphan)]
        apps = {
            name: (app.instances, app.pinned, app.path, cluster.healthy(name)) for name, app in cluster.apps.items()
        }
        known = set(cluster.tasks)
        files = dict(cluster.hosts[host].files) if host in self.planned_files else None
        try:
            yield
        finally:
            if files is not None:
                self._judge_files(action, host, files)
            self._judge_upgrade(action, host, what, slaves.get(host))
            self._judge_settings(action, host, what)
            self._judge_zookeeper(action, bool(quorums))
            is_kept = not is_trapped or cluster.running(ZOOKEEPER).get(host) is member
            require(is_kept, "next start", f"{action} ends a member that a closed port keeps from joining again")
            self._judge_masters(action, len(voting), needed, set(masters))
            if host in slaves and cluster.running(SLAVE).get(host) is not slaves[host]:
                self._judge_slaves(action, host)
            for name, (instances, pinned, path, _) in apps.items():
                self._judge_app(action, name, instances, pinned, path)
            if host == "marathon":
                self._extra |= {key for key, task in cluster.tasks.items() if key not in known and not task.path}
            for task in tasks:
                if task.killed or task.orphan or not (task.id in cluster.tasks or task.id in cluster.failed):
                    self._judge_approvers(action, host, task)
                    self._judge_end(action, task, apps[task.app][3] if task.app else 0)
            check_data(cluster)

    def running_script(self, host: str, step: str) -> None:
        """The journal has the script of a change before that runs, if there is room for it."""
        is_recorded = (host, step) in self._sent
        require(is_recorded or self.is_disk_full, "record", f"the script of '{step}' on {host} is not in the journal")
        self._sent[host, step] = True

    def _announcement(self, host: str, what: str) -> str | None:
        """Return the step under which the journal has announced a change."""
        announced = (entry for entry in self._announced if entry["host"] == host)
        return next((step for entry in announced for step in entry["steps"] if step == what or " /" in what), None)

    def _judge_files(self, action: str, host: str, before: dict[str, str]) -> None:
        """The apply of a plan replaces a file that was edited since only after a gate that named it.

        An edit that brings back what the plan saw is no exception: the reviewed diff replaces just that.
        """
        after, planned = self.cluster.hosts[host].files, self.planned_files[host]
        for path in sorted(before.keys() | after.keys()):
            if before.get(path) != after.get(path):
                is_allowed = before.get(path) in (planned.get(path), self.reviewed_files[host].get(path))
                is_allowed = is_allowed or self._was_approved(host, path, gates={"unplanned-change"})
                require(is_allowed, "plan", f"{action} overwrites an edit of {path} that was made after the plan")
                planned.pop(path, None)
                if path in after:
                    planned[path] = after[path]

    def _judge_upgrade(self, action: str, host: str, what: str, slave_before: Process | None) -> None:
        if what == "package mesos":
            require(self._was_approved(host, gates={"upgrade"}), "approval", f"{action} was not approved")
        slave = self.cluster.running(SLAVE).get(host)
        if slave is not None and slave is not slave_before and slave.mesos != FIRST_MESOS:
            older = [name for name, master in self.cluster.running(MASTER).items() if master.mesos == FIRST_MESOS]
            require(not older, "order", f"{action} starts a slave that is newer than the masters {older}")

    def _judge_settings(self, action: str, host: str, what: str) -> None:
        """No daemon runs on another znode than the others, and none would be lost to them after its next crash."""
        files = self.cluster.hosts[host].files if host in self.cluster.hosts else {}
        is_read = URL in files or any(host in self.cluster.running(daemon) for daemon in (MASTER, SLAVE))
        znodes = self.cluster.znodes_in_use() | ({znode_in(files)} if URL in what and is_read else set())
        require(len(znodes) <= 1, "settings", f"{action} divides the cluster between {sorted(znodes)}")
        require(not (IP in files and IP_COMMAND in files), "settings", f"{action} keeps its master from starting")

    def _judge_zookeeper(self, action: str, had_quorum: bool) -> None:
        quorums = list(self.cluster.quorums().values())
        require(quorums or not had_quorum, "quorum", f"{action} leaves ZooKeeper without a majority")
        require(all(one & other for one in quorums for other in quorums), "quorum", f"{action} splits ZooKeeper")

    def _judge_masters(self, action: str, voted: int, needed: int, ran: set[str]) -> None:
        running, voting = self.cluster.running(MASTER), len(self.cluster.voting())
        if self._was_approved("wait during each restart", gates={"change-quorum"}):
            needed = min(needed, self.parameters.quorum)
        require(voting >= needed or voted < needed, "quorum", f"{action} leaves {voting} masters, quorum is {needed}")
        smallest = min((process.quorum for process in running.values()), default=1)
        if any(process.started == self.cluster.now for process in running.values()) or running.keys() - ran:
            text = f"after {action}, {len(running)} masters run with a quorum of {smallest}"
            require(len(running) <= 2 * smallest - 1, "quorum", text)

    def _judge_slaves(self, action: str, host: str) -> None:
        """A rolling change does not go past a slave that it has left unable to register."""
        for name, process in self.cluster.running(SLAVE).items():
            current = all(process.files.get(path) == text for path, text in self.cluster.hosts[name].files.items())
            watched = self.may_change is None or name in self.may_change
            if name < host and process.stuck and current and watched and re.search("service|of the slave", action):
                raise Violation("rolling", f"{action}, although the slave on {name} is not back")

    def _judge_app(self, action: str, name: str, instances: int, pinned: str, path: str) -> None:
        app = self.cluster.apps[name]
        if path and (app.pinned, app.path) != (pinned, path):
            named = self._was_approved(name, path, gates={"move-app-data"})
            require(named, "data", f"{action} moves {name} away from its data in {path}, and no plan said so")
        if path and app.instances > instances:
            require(self._was_approved(name, path), "data", f"{action} adds a task to {name}, which writes to {path}")
        if app.instances < min(instances, app.wanted):
            named = self._was_approved(name, gates=APP_GATES)
            require(named, "tasks", f"{action} scales {name} to {app.instances}; its owner wants {app.wanted}")
            app.wanted = app.instances

    def _judge_end(self, action: str, task: Task, healthy: int) -> None:
        """A task ends only if a plan named it; before its replacement is healthy, only if that plan said so."""
        cluster, whole_app = self.cluster, task.app and self._was_approved(task.app, gates=APP_GATES)
        require(not cluster.lacks_image(task.app), "next start", f"{action} ends {task.id}, whose image is gone")
        gates = {gate for gate, text in self._approved if task.id in text}
        require(gates or whole_app or task.id in self._extra, "tasks", f"{action} ends {task.id}, which no plan named")
        if not whole_app and gates <= {"drain-slave"}:
            replaced = task.app and cluster.healthy(task.app) >= min(healthy, cluster.apps[task.app].wanted)
            require(replaced, "tasks", f"{action} ends {task.id} before its replacement runs")
        if task.path:
            named = self._was_approved(task.path)
            require(named, "data", f"{action} ends {task.id}, and no plan named its data in {task.path}")

    def _judge_approvers(self, action: str, host: str, task: Task) -> None:
        """A deployment that ends a task needs the approvers of every gate for that, whichever gate was asked."""
        applying = {"change-app", "restart-stateful-app"} if task.path else {"change-app"}
        if host == "marathon" and (gate := self.parameters.two_persons) in applying:
            signed = any(entry.get("second") and task.app in entry["question"] for entry in self.entries)
            require(signed, "approvers", f"{action} ends {task.id} with one approver; {gate} needs two")

    def _was_approved(self, *words: str, gates: frozenset[str] | set[str] | None = None) -> bool:
        texts = (text for gate, text in self._approved if gates is None or gate in gates)
        return any(all(word in text for word in words) for text in texts)

    # the record

    def read(self, entry: Entry) -> None:
        """Judge an entry at the moment at which it is written to the journal."""
        self.entries.append(entry)
        if entry.get("status") == "skipped" or entry.get("answer") == "refused":
            self._omitted = f"the {entry['event']} '{entry.get('step') or entry['name']}', which did not pass"
        match entry["event"]:
            case "change_started":
                self._announced.append(entry)
            case "sent":
                self._sent[entry["host"], entry["step"]] = False
            case "returned":
                self._read_returned(entry)
            case "active_check" if entry["state"] == "done":
                has_run = any(write.is_declared_by(entry) for write in self.writes)
                require(has_run, "record", f"the test '{entry['text']}' is recorded as done, but nothing was sent")
            case "step":
                self._read_step(entry)
            case "gate" if entry["answer"] == "approved":
                rows = consequences(entry)
                given = self.consent is None or entry["name"] in self.consent or self.consent >= rows or self.answered
                require(given, "approval", f"no one approved {sorted(rows)}")
                self._approved.append((entry["name"], f"{entry['question']} {entry['table']}"))
                if entry["name"] == "move-app-data":
                    self.cluster.approved_moves.append(entry["question"])
                self.answered = False
            case "check" if entry["holds"]:
                require(self._is_true(entry["name"]), "record", f"'{entry['name']}' is recorded to hold, but is false")
            case "section_finished":
                require(not self._open, "record", f"the changes {self._open} have no result")
                complete = entry["outcome"] == "ok" or (entry["outcome"] == "changed" and not entry.get("omissions"))
                require(not (complete and self._omitted), "record", f"{entry['section']} hides {self._omitted}")
                self._omitted = ""

    def _read_returned(self, entry: Entry) -> None:
        has_run, script = self._sent.pop((entry["host"], entry["step"])), f"'{entry['step']}' on {entry['host']}"
        require(has_run or entry["status"] is None, "record", f"{script} has an exit status, but did not run")
        require(not has_run or entry.get("ran", True), "record", f"{script} has run, but is recorded as not run")

    def _read_step(self, entry: Entry) -> None:
        key, status = (entry["host"], entry["step"]), entry["status"]
        text = f"'{entry['step']}' on {entry['host']} is recorded as {status}"
        if status == "ok" and entry["step"].startswith("rollback of /"):
            return  # each write of a file has a step with this label; the change must get the result of another one
        if status == "changed":
            require(key in self._open, "record", f"{text}, but nothing was done")
        elif status not in ("failed", "unreachable"):
            require(key not in self._open, "record", f"{text}, but it changed something")
        self._open = [change for change in self._open if change != key]
        for announced in self._announced:
            if announced["host"] == entry["host"]:
                announced["steps"] = [step for step in announced["steps"] if step != entry["step"]]

    def _is_true(self, claim: str) -> bool:
        """Return whether a claim is true of the model, or one that the model does not know."""
        cluster = self.cluster
        if claim == "every member serves":
            standalone = {name for name, process in cluster.running(ZOOKEEPER).items() if not process.servers}
            return cluster.serving() | standalone >= set(nodes(self.parameters.zookeepers))
        if claim == "one member leads":
            return cluster.zookeeper_leader is not None
        if claim == "one master leads and works":
            return cluster.master_leader is not None
        if claim == "every slave is registered":
            return all(cluster.listed.get(name) for name in nodes(self.parameters.slaves))
        if idle := re.fullmatch(r"(node\d) runs no task", claim):
            return not cluster.tasks_on(idle[1])
        return True


def consequences(entry: Entry) -> frozenset[str]:
    """Return what the entry of a gate shows: each row of its table, or else its question."""
    rows: Sequence[object] = entry["table"] or [entry["question"]]
    return frozenset(f"{entry['name']}: {row}" for row in rows)
