"""The tasks on each slave according to the leader, with the data that they keep outside their sandboxes."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from runbook.services.common.host_data import host_data
from runbook.services.mesos.client import State
from runbook.services.mesos.tables import TERMINAL, listed_tasks


@dataclass(frozen=True, order=True)
class SlaveTask:
    """A task that has not ended. `data` describes what it writes outside its sandbox.

    `checkpointed`: its framework has checkpointing enabled. Otherwise the task ends when its slave stops ('Slave
    Recovery' in the documentation of Mesos). `in_docker`: it runs in a Docker container.
    """

    id: str
    state: str
    framework: str
    data: tuple[str, ...] = ()
    checkpointed: bool = True
    in_docker: bool = field(default=False, compare=False)

    def __str__(self) -> str:
        return f"{self.id} ({self.state}, {self.framework}){with_data(self.data)}"


def with_data(data: Iterable[str]) -> str:
    """Return the words that name the data of a task after its name; none for a stateless task."""
    return f" with data in {names}" if (names := ", ".join(data)) else ""


def live_tasks(leader: State) -> dict[str, tuple[SlaveTask, ...]]:
    """Return the tasks of each slave that the leader lists, by slave id. Those of any other slave are unknown."""
    tasks: dict[str, list[SlaveTask]] = {slave["id"]: [] for slave in leader["slaves"]}
    volatile = {framework["id"] for framework in leader["frameworks"] if framework.get("checkpoint") is False}
    for framework, task in listed_tasks(leader):
        if task["state"] not in TERMINAL:
            name, checkpointed = framework or task["framework_id"], task.get("framework_id") not in volatile
            in_docker = (task.get("container") or {}).get("type") == "DOCKER"
            live = SlaveTask(task["id"], task["state"], name, host_data(task), checkpointed, in_docker)
            tasks.setdefault(task["slave_id"], []).append(live)
    return {slave_id: tuple(sorted(group)) for slave_id, group in tasks.items()}


def ended_tasks(before: Iterable[SlaveTask], leader: State, destroyed: Iterable[str] = ()) -> list[SlaveTask]:
    """Return those of the tasks `before` that no longer run, unless they completed their work.

    `destroyed` holds the executors whose containers the slave has destroyed, which the leader learns only later. The
    executor of a command or a Docker task has the id of the task.
    """
    well = {
        task["id"]
        for _, task in listed_tasks(leader)
        if task["state"] not in TERMINAL or task["state"] == "TASK_FINISHED"
    }.difference(destroyed)
    return [task for task in before if task.id not in well]
