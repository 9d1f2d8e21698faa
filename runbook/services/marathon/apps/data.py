"""What a change of an app does to the data that it keeps outside its sandbox, and the gate that follows from it.

Marathon knows nothing about a directory of a host. It starts a task on any slave that the constraints allow, and by
default it starts the new tasks of an upgrade before it ends the old ones.

Sources: Marathon's documentation, 'Constraints' and 'Application Deployments' (`upgradeStrategy`).
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

lazy import pandas as pd

from runbook._util.hashing import sha256
from runbook._util.wording import plural
from runbook.engine.change import Change
from runbook.engine.checks import Precondition
from runbook.places.volumes import DataVolume, Storage
from runbook.services.marathon.apps.next_start import require_image_at_start, require_images
from runbook.services.marathon.apps.task_data import find_task_data
from runbook.services.marathon.definitions import App, differences
from runbook.services.marathon.model import MarathonApp, MarathonTask
from runbook.services.marathon.normal_form import app_id
from runbook.site import Site

RESTART_STATEFUL = "restart-stateful-app"
"""The gate before tasks of an app with data are restarted or ended, if the data stays in use where it is."""
MOVE_DATA = "move-app-data"
"""The gate before a task may start without the data of its app, or is added on the data of another task."""


@dataclass(frozen=True, order=True)
class SharedVolume:
    """Another app or pod, `writer`, can write to `place`, which overlaps the volume `own`."""

    writer: str
    place: str
    own: DataVolume


@dataclass(frozen=True)
class AppTransition:
    """A change of an app. `current` includes its tasks; `desired` is None if the app is deleted.

    `restarts`: tasks are replaced; otherwise only their number changes. `only`: the ids of the tasks that end, if the
    caller chooses them. Marathon then starts each replacement after the end of its predecessor. `relocates`: the
    caller knows that the data is left behind, although the definitions do not show it. `shared`: the other writers
    of its data, which `shared_data.DataWriters` finds. `found`: the data that only the tasks' hosts show, and that
    no successor gets.
    """

    current: App
    desired: App | None
    restarts: bool = True
    only: frozenset[str] | None = None
    relocates: bool = False
    shared: tuple[SharedVolume, ...] = ()
    found: frozenset[DataVolume] = frozenset()

    @classmethod
    def creating(cls, app: App) -> AppTransition:
        """Return the transition that creates an app. It needs a gate only if tasks of the app may share data."""
        return cls({"id": app_id(app["id"]), "instances": 0}, app)

    @classmethod
    def scaling(cls, current: App, instances: int) -> AppTransition:
        """Return the transition to another number of instances."""
        return cls(current, {**current, "instances": instances}, restarts=False)

    @classmethod
    def killing(cls, current: App, *tasks: str) -> AppTransition:
        """Return the transition in which these tasks end, and Marathon replaces them."""
        return cls(current, current, only=frozenset(tasks))

    @classmethod
    def between(cls, current: App, desired: App) -> AppTransition:
        """Return the transition by an update. Omitted fields stay in force, except constraints, which are reset."""
        given = {name: value for name, value in desired.items() if value is not None}
        restarts = any(difference.field != "instances" for difference in differences(desired, current))
        return cls(current, {**current, "constraints": [], **given}, restarts)

    @classmethod
    def restoring(cls, current: App, previous: App) -> AppTransition:
        """Return the transition by a rollback, which restores a whole definition: what it lacks is dropped."""
        dropped = any(current.get(name) and not previous.get(name) for name in ("container", "constraints"))
        return cls(current, previous, dropped or cls.between(current, previous).restarts)

    def surveyed(self, site: Site) -> AppTransition:
        """Return a copy that has `found`. If Docker tasks end, their containers are surveyed."""
        if not self.ending:
            return self
        successors = {self._old.id: self._new} if self.starts else {}
        by_task = find_task_data(site, {task.app: self._old for task in self._tasks}, self._tasks, successors)
        return replace(self, found=frozenset().union(*by_task.values()))

    @property
    def gate(self) -> str | None:
        """`MOVE_DATA` if data may be left or get another writer; `RESTART_STATEFUL` if tasks with data end;
        else None.
        """
        if self.leaves_data or (self.shares_data and self._added_instances > 0):
            return MOVE_DATA
        if any(self.adds_writer(item.own) for item in self.shared):
            return MOVE_DATA
        concerned = self.ending or self.desired is None
        has_data = self._volumes_before or self._new.volumes or self._old.volumes or self._has_unknown_data
        return RESTART_STATEFUL if concerned and has_data else None

    @property
    def starts(self) -> bool:
        """Whether the change starts tasks."""
        return self._new.instances > 0 and (self.restarts or self._added_instances > 0)

    @property
    def successor(self) -> MarathonApp | None:
        """The definition of the tasks that replace running ones; None if no running task is replaced."""
        is_replaced = self.restarts and self.starts and any(task.runs for task in self._tasks)
        return self._new if is_replaced else None

    @property
    def keeps_image(self) -> bool:
        return self._new.image == self._old.image

    def require_new_image(self, site: Site) -> Iterator[Precondition]:
        """Yield the precondition that running tasks are replaced by another image only if the hosts get it."""
        if self.successor and not self.keeps_image:
            yield from require_image_at_start(site, self.successor)

    @property
    def ending(self) -> int:
        """The number of tasks that end, whether they are replaced or not.

        An ended task that Marathon still lists counts too: its successor may start before the change is sent.
        """
        return len(self._tasks) if self.restarts else max(len(self._tasks) - self._new.instances, 0)

    @property
    def cost(self) -> str:
        """What happens to the tasks, such as `restarts 2 tasks, ends 1 task`."""
        restarting = min(self._live_task_count, self._new.instances) if self.restarts else 0
        counts = {
            "restarts": restarting,
            "ends": self._live_task_count - self._new.instances,
            "starts": self._new.instances - self._live_task_count,
        }
        parts = [f"{verb} {plural(count, 'task')}" for verb, count in counts.items() if count > 0]
        return ", ".join(parts) or "affects no task"

    @property
    def leaves_data(self) -> bool:
        """Whether a task may run without the current data, now or when the app is next scaled up."""
        if self.desired is None:
            return False
        loses_volume = bool(self._volumes_before.difference(self._new.volumes))
        if self.relocates or loses_volume:
            return True
        if self.ending and self._has_unknown_data:
            return True
        has_anonymous_volume = any(volume.storage is Storage.ANONYMOUS for volume in self._volumes_before)
        if has_anonymous_volume and self.starts and self.ending:  # a new container gets an empty one
            return True
        return self.may_leave_host

    @property
    def may_leave_host(self) -> bool:
        """Whether a task may start on another host than the one with its data."""
        target = self._new.tied_to
        if target and self._hosts == {target}:
            return False
        is_retied = target != self._old.tied_to
        if any(volume.is_per_host for volume in self._volumes_before):
            return self.starts or is_retied
        has_persistent_volume = any(volume.storage is Storage.PERSISTENT for volume in self._volumes_before)
        return has_persistent_volume and is_retied and bool(target)

    @property
    def shares_data(self) -> bool:
        """Whether the change may start a task on a volume that another task of the app uses at that time."""
        if self.desired is None or not self.starts:
            return False
        is_one_per_host = any(
            (rule.attribute, rule.operator) == ("hostname", "UNIQUE") for rule in self._new.constraints
        )
        shared_volumes = [volume for volume in self._new.volumes if not volume.is_per_task]
        if self._new.instances > 1 and any(not (is_one_per_host and volume.is_per_host) for volume in shared_volumes):
            return True
        in_use = {(volume.storage, volume.name) for volume in self._volumes_before}
        return self._mixes_versions and any((volume.storage, volume.name) in in_use for volume in shared_volumes)

    @property
    def _mixes_versions(self) -> bool:
        """Whether a new task may start while one of an older version runs.

        `UNIQUE` does not keep these apart (Marathon 1.1.1, `ResourceMatcher.scala`).
        """
        if not self.restarts or self.only is not None:
            outdated = {task.id for task in self._old.tasks if task.definition or task.is_unknown}
            return bool(outdated.difference(self.only or ()))
        return bool(self.ending) and (any(self._new.upgrade) or len(self._tasks) > 1)

    def adds_writer(self, volume: DataVolume) -> bool:
        """Return whether more tasks than now write to a volume of the desired app, or may do so on other hosts."""
        if self.only is not None:
            return False
        if self._new.instances > self._live_task_count or volume not in self._volumes_before:
            return True
        return any(set(app.constraints) != set(self._new.constraints) for app in self._in_force)

    def describe(self, names: Mapping[str, str]) -> str:
        """Return the data, its hosts, and what happens to it. `names` maps the addresses of hosts to their names."""
        hosts = ", ".join(sorted(names.get(host, host) for host in self._hosts)) or "a host that is not known"
        data = self._data
        parts = [
            f"keeps data in {data} on {hosts}" if data else f"will keep data in {self._describe_destination(names)}"
        ]
        if self._has_unknown_data:
            parts.append("it has tasks of a definition that Marathon no longer has, which may keep data elsewhere")
        if self.ending:
            count = plural(len(self._tasks), "task")
            parts.append(f"ending: {count if self.ending == len(self._tasks) else f'{self.ending} of its {count}'}")
            if lost := sorted(str(volume) for volume in self._volumes_before if volume.ends_with_container):
                parts.append(f"the data in {', '.join(lost)} is lost")
        if self.leaves_data:
            parts.append(f"afterwards it uses {self._describe_destination(names)}, and the data is not copied")
        if self.shares_data:
            parts.append("two of its tasks may write to the same data at once")
        return f"{self.current['id']} {'; '.join([*parts, *self._other_writers])}"

    def rows(self, names: Mapping[str, str]) -> Iterator[tuple[str, str, str, str]]:
        """Yield task, host, data, and the place of the data afterwards for each task; one row if there is no task."""
        places = [(task.id, task.host) for task in self._tasks] or [("", self._old.tied_to)]
        for task, host in sorted(places):
            afterwards = "; ".join([self._describe_destination(names), *self._other_writers])
            yield task, names.get(host, host), self._data, afterwards

    @property
    def _other_writers(self) -> list[str]:
        """A phrase for each other writer. It omits whether that runs, so that a reviewed plan stays valid."""
        return list(dict.fromkeys(f"{item.writer} can also write to {item.place}" for item in self.shared))

    def _describe_destination(self, names: Mapping[str, str]) -> str:
        """Return the volumes that the app uses after the change, and their host, in words."""
        if self.desired is None or not self._new.volumes:
            return "no volume"
        target = self._new.tied_to
        data = ", ".join(self._new.data)
        if target or any(volume.is_per_host for volume in self._new.volumes):
            return f"{data} on {names.get(target, target) or 'any slave'}"
        return data

    @property
    def _volumes_before(self) -> frozenset[DataVolume]:
        return self.found.union(volume for app in self._in_force for volume in app.volumes)

    @property
    def _data(self) -> str:
        in_use = dict.fromkeys(place for app in self._in_force for place in app.data)
        return ", ".join(dict.fromkeys([*(in_use or self._old.data), *sorted(map(str, self.found))]))

    @property
    def _in_force(self) -> list[MarathonApp]:
        """The definitions that the tasks run. After a cancelled deployment, that is not the current one."""
        return [task.definition or self._old for task in self._tasks] or [self._old]

    @property
    def _has_unknown_data(self) -> bool:
        return any(task.is_unknown for task in self._tasks)

    @property
    def _tasks(self) -> list[MarathonTask]:
        """The tasks that the change may end. A lost task counts: it may still run, and its host has the data."""
        return [task for task in self._old.tasks if self.only is None or task.id in self.only]

    @property
    def _live_task_count(self) -> int:
        return sum(task.may_run for task in self._tasks)

    @cached_property
    def _old(self) -> MarathonApp:
        return MarathonApp.of(self.current)

    @cached_property
    def _new(self) -> MarathonApp:
        """The desired app; for a deletion, one without instances and volumes."""
        return MarathonApp.of(self.desired or {"instances": 0})

    @property
    def _hosts(self) -> set[str]:
        """The hosts that have the data; empty if the app has no task and is not tied to a host."""
        return set(replace(self._old, tasks=tuple(self._tasks)).hosts)

    @property
    def _added_instances(self) -> int:
        return self._new.instances - self._old.instances


def guarded(change: Change, site: Site, *transitions: AppTransition) -> Change:
    """Return `change` with a gate that names the data, hosts, and tasks; unchanged if it does not concern any data.

    A change that has a gate keeps it. Only `move-app-data` replaces it, so that a standing approval of restarts never
    covers a move; the replaced gate still counts for the number of approvers.

    Raises StepFailed if tasks would be restarted with an image that has left the registry.
    """
    require_images(site, (item.successor for item in transitions if item.successor and item.keeps_image))
    concerned = [transition for transition in transitions if transition.gate]
    if not concerned:
        return change
    moves = any(transition.gate == MOVE_DATA for transition in concerned)
    change = change.escalated(MOVE_DATA) if moves else change.covering(RESTART_STATEFUL)
    descriptions = (transition.describe(site.names) for transition in concerned)
    rows = [row for transition in concerned for row in transition.rows(site.names)]
    return replace(
        change,
        consequence=". ".join([change.consequence or change.summary, *descriptions]),
        evidence=pd.DataFrame(rows, columns=["task", "host", "data", "afterwards"]),
        payload=replace(change.payload, observed=fingerprint(concerned)),
    )


def fingerprint(transitions: Sequence[AppTransition]) -> str:
    """Return the hash of the tasks and data that the transitions concern. `guarded` puts it into the change."""
    return sha256(json.dumps([list(transition.rows({})) for transition in transitions]).encode())
