"""The tasks on each slave according to the leader, before and after a restart of the slave."""

from __future__ import annotations

from collections.abc import Iterable

from runbook.services.mesos.model import ClusterState, TaskRecord


def live_tasks(leader: ClusterState) -> dict[str, tuple[TaskRecord, ...]]:
    """Return the tasks of each slave that the leader lists, by slave id. Those of any other slave are unknown."""
    tasks: dict[str, list[TaskRecord]] = {slave.id: [] for slave in leader.slaves}
    for task in sorted(leader.live_tasks, key=lambda task: task.id):
        tasks.setdefault(task.slave_id, []).append(task)
    return {slave_id: tuple(group) for slave_id, group in tasks.items()}


def ended_tasks(before: Iterable[TaskRecord], leader: ClusterState, destroyed: Iterable[str] = ()) -> list[TaskRecord]:
    """Return those of the tasks `before` that no longer run, unless they completed their work.

    `destroyed` holds the executors whose containers the slave has destroyed, which the leader learns only later. The
    executor of a command or a Docker task has the id of the task.
    """
    well = {task.id for task in leader.all_tasks if task.is_live or task.state == "TASK_FINISHED"}.difference(destroyed)
    return [task for task in before if task.id not in well]
