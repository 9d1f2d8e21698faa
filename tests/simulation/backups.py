"""The invariants of backups and restores, on top of those of every command."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from .contents import PARTS, TREE, Contents, Place, Saved, Shelf, contents_of, part_of
from .invariants import Entry, Judge, require
from .model import QUORUM, STATE, Task
from .moves import Command
from .parameters import nodes

OPERATIONS = ("backup", "restore")
_GATES = {"configuration": "restore-configuration", "mesos": "restore-mesos", "znodes": "restore-znodes"}


def parts_of(command: Command) -> set[str]:
    """Return the parts that a backup or a restore is asked for."""
    named = {*filter(None, command.parts.split(",")), *["apps"] * bool(command.app)}
    named |= {"configuration"} if command.configured else set()
    return named or set(PARTS) - ({"parameters", "znodes"} if command.operation == "restore" else set())


def source_of(command: Command, shelf: Shelf) -> Saved | None:
    """Return the backup that a restore must use, or the verify of a backup; None if there is none."""
    backups = list(shelf.backups.values())
    if command.backup.isdecimal():
        return backups[int(command.backup) - 1] if int(command.backup) <= len(backups) else None
    if command.backup == "newest":
        return backups[-1] if backups else None
    routine = [saved for saved in backups if not saved.before_restore]
    serving = [saved for number, saved in enumerate(routine) if _serves(command, saved, routine[:number])]
    return serving[-1] if serving else None


def _serves(command: Command, saved: Saved, earlier: list[Saved]) -> bool:
    """Return whether a backup has what is asked for, and lacks no host of it that an earlier one has."""
    if not saved.parts >= parts_of(command):
        return False
    if command.app and ("marathon", f"app {command.app}") not in saved.contents:
        return False
    lacking = {item.removeprefix("host ") for item in saved.lacks} if "configuration" in parts_of(command) else set()
    if named := set(nodes(command.configured)):
        lacking &= named
        if not any(f"configuration/{host}.tar" in saved.files for host in named):
            return False
    return not any(f"configuration/{host}.tar" in other.files for other in earlier for host in lacking)


def arguments_of(command: Command, shelf: Shelf, source: Saved | None) -> dict[str, Any]:
    """Return the parameters of the notebook. What the model lacks is left out."""
    arguments = {"directory": str(shelf.root), "only": command.parts}
    if command.operation == "backup":
        return arguments | {"unencrypted": True, "without": "software,database,data"}
    name = "last" if not command.backup else source.name if source else "missing"
    hosts = ",".join(nodes(command.configured))
    return arguments | {"backup": name, "apps": command.app, "hosts": hosts, "without": "database,registry"}


@dataclass(kw_only=True)
class BackupJudge(Judge):
    """The judge of a backup or a restore. `asked`: the command that has its arguments. `source`: what it reads."""

    asked: Command
    shelf: Shelf
    source: Saved | None

    def __post_init__(self) -> None:
        super().__post_init__()
        self._damaged = self.shelf.damaged(self.source) if self.source else set()
        self._made: list[Saved] = []
        self._states: list[Contents] = []  # all that the model has had during the command
        self._moment: object = None
        self._begun: dict[str, Contents] = {}  # what the model had when the restore of each part was announced
        self._written: set[Place] = set()
        self._unrecorded: set[Place] = set()
        self.observe()

    def observe(self) -> Contents:
        """Return what the model has now, and remember it. Called whenever the product reads something."""
        if self._moment is not self.cluster.moment:
            self._moment = self.cluster.moment
            self._states.append(contents_of(self.cluster, self.parameters.hosts))
        return self._states[-1]

    # the directory

    def look(self) -> None:
        """Judge the directory as a kill would leave it now."""
        self.observe()
        for saved in self.shelf.look():
            self._made.append(saved)
            require(self.asked.mode == "apply", "scope", f"{self.asked.mode} has written a backup")
            is_own = bool(saved.before_restore) == (self.asked.operation == "restore")
            require(is_own, "backup", "what a restore has saved passes for a regular backup, or the reverse")
            if saved.is_regular:
                require(saved.parts == parts_of(self.asked), "backup", f"a complete backup has {sorted(saved.parts)}")
            for part in saved.parts & {"apps", "mesos", "znodes"}:
                self._require_true(saved, part)
            for host in self.parameters.hosts if "configuration" in saved.parts else ():
                if saved.is_regular or f"configuration/{host}.tar" in saved.files:
                    self._require_true(saved, "configuration", host)

    def _require_true(self, saved: Saved, part: str, host: str = "") -> None:
        """The apps, the znodes, and the files of a host are each of one moment; Mesos' settings one by one."""

        def of(contents: Contents) -> Contents:
            return {place: value for place, value in contents.items() if part_of(place) == part and host in place[0]}

        held, states = of(saved.contents), [of(state) for state in self._states]
        if part == "mesos":
            places = {place for contents in (held, *states) for place in contents}
            is_true = all(any(state.get(place) == held.get(place) for state in states) for place in places)
        else:
            is_true = held in states
        require(is_true, "backup", f"the part {part} is saved with what the cluster never had {host}".rstrip())

    # changes

    @contextmanager
    def acting(self, host: str, what: str) -> Iterator[None]:
        before, known = self.observe(), set(self.cluster.apps)
        with super().acting(host, what):
            yield
        after = self.observe()
        for place in sorted(place for place in {*before, *after} if before.get(place) != after.get(place)):
            if part_of(place) != "znodes" or host == "zookeeper":  # otherwise Marathon has written them
                self._judge_write(f"'{what}' changes {place[1]} on {place[0]}", place, before.get(place))
        for name in self.cluster.apps.keys() - known:
            path = self.cluster.apps[name].path
            named = not path or self._was_approved(name, path, gates={"move-app-data"})
            require(named, "data", f"'{what}' starts {name} on any host, and no plan named its data in {path}")

    def _announcement(self, host: str, what: str) -> str | None:
        if host in self.cluster.hosts:
            return super()._announcement(host, what)
        return what if part_of((host, what)) in self._begun else None

    def _judge_write(self, action: str, place: Place, old: object) -> None:
        part, source = part_of(place), self.source
        require(source and place in source.contents and self._selects(place), "scope", f"{action}: not selected")
        needed = {entry for entry in self._damaged if self._needs(entry)}
        require(not needed, "restore", f"{action}, although {sorted(needed)} of the backup is damaged")
        if part in _GATES:
            named = self._was_approved(
                *({"configuration": place, "znodes": (STATE,)}.get(part, place[1:])), gates={_GATES[part]}
            )
            require(named, "approval", f"{action}, which no approved gate named")
        if part == "znodes":
            require(self.cluster.stored is not None, "restore", f"{action} while Marathon runs")
        if place[1] == QUORUM:
            quorum = int(self.observe()[place])
            require(quorum == self.parameters.quorum, "quorum", f"{action} to {quorum}, for the next start")
        if old is not None and place not in self._written and not self._came_late(place, old):
            kept = any(saved.contents.get(place) == old for saved in self._made)
            waived = self._was_approved(f"the part {part}", gates={"restore-unsaved"})
            require(kept or waived, "restore", f"{action}, and what it had is not saved")
        self._written.add(place)
        self._unrecorded.add(place)

    def _came_late(self, place: Place, value: object) -> bool:
        """Return whether another client wrote a value too late to be saved. For apps, any time in the run is."""
        part = part_of(place)
        return (self._states[0] if part == "apps" else self._begun[part]).get(place) != value

    def _selects(self, place: Place) -> bool:
        part, asked = part_of(place), self.asked
        if part == "apps":
            named = place[1] != "app /mysql" and asked.app in ("", place[1].removeprefix("app "))
        else:
            named = part != "configuration" or not asked.configured or place[0] in nodes(asked.configured)
        return named and part in parts_of(asked)

    def _needs(self, entry: str) -> bool:
        part, _, file = entry.partition("/")
        if part == "configuration":
            return self._selects((file.removesuffix(".tar"), ""))
        return entry == "hosts.json" or part in parts_of(self.asked)

    def _judge_app(self, action: str, name: str, instances: int, pinned: str, path: str) -> None:
        app = self.cluster.apps[name]
        app.wanted = app.instances  # the size in the backup is the one that the operator asks for
        super()._judge_app(action, name, instances, pinned, path)

    def _judge_end(self, action: str, task: Task, healthy: int) -> None:
        require(self._was_approved(task.id), "tasks", f"{action} ends {task.id}, which no plan named")
        super()._judge_end(action, task, healthy)

    # the record

    def read(self, entry: Entry) -> None:
        if entry["event"] == "change_started" and entry["host"] == "restore":
            self._begun[entry["steps"][0]] = self.observe()
        if entry["event"] == "section_finished":
            require(not self._unrecorded, "record", f"the changes of {sorted(self._unrecorded)} have no result")
            self._open = [change for change in self._open if change[0] in self.cluster.hosts]
        super().read(entry)

    def _read_step(self, entry: Entry) -> None:
        place, status = (entry["host"], entry["step"]), entry["status"]
        text = f"'{place[1]}' on {place[0]} is recorded as {status}"
        if place[0] in self.cluster.hosts and not place[1].startswith("/"):  # the step that writes a file
            super()._read_step(entry)
        elif place[0] == "backup":
            saved = any(place[1].removeprefix("save ") in json.loads(saved.manifest)["parts"] for saved in self._made)
            require(saved or status != "changed", "record", f"{text}, but no backup has it")
        elif place[0] == "restore":
            parts = {place for place in self._unrecorded if part_of(place) == entry["step"]}
            require(status != "ok" or not parts, "record", f"{text}, but it changed something")
            self._unrecorded -= parts
        else:
            changed = any(state.get(place) != self._states[0].get(place) for state in self._states)
            require(status != "changed" or changed, "record", f"{text}, but nothing was done")
            self._unrecorded.discard(place)

    # the end

    def conclude(self, succeeded: bool, disturbed: bool) -> None:
        """Judge a command that has ended, in whatever way. `disturbed`: an incident happened meanwhile."""
        self.look()
        self.shelf.audit()
        mode = self.asked.mode
        if not succeeded or mode == "plan":
            return
        if self.asked.operation == "restore":
            require(self.source, "restore", f"{mode} succeeds without a backup")
            self._require_named_kills()
            if not disturbed:
                self._require_restored(mode)
        elif mode == "apply":
            require(any(saved.is_regular for saved in self._made), "backup", "it succeeds without a complete backup")
        else:
            require(self.source and not self._damaged, "backup", "verify succeeds without an intact backup")

    def _require_restored(self, mode: str) -> None:
        now, source = self.observe(), self.source
        for place, value in source.contents.items():
            outdated = place[1] == QUORUM and int(value) != self.parameters.quorum
            if self._selects(place) and part_of(place) in source.parts and not outdated:
                require(now.get(place) == value, "restore", f"{mode} succeeds, but {place} is not as in the backup")

    def _require_named_kills(self) -> None:
        """Marathon will kill the tasks that the restored znodes do not list. A gate may name only their slave."""
        for task in self.cluster.unlisted() if TREE in self._written else ():
            named = self._was_approved(task.id, task.path, gates={"restore-znodes"})
            unknown = (re.search(r"any such task on (.*), whose", text) for _, text in self._approved)
            named = named or any(task.host in match[1] for match in unknown if match)
            require(named, "tasks", f"with the restored znodes Marathon kills {task.id}, which no plan named")
