"""The tasks on each slave according to the leader, before and after a restart of the slave."""

from collections.abc import Iterable, Sequence

from runbook.services.mesos.model import ClusterState, TaskRecord

SHORT_LIFE = 3600.0
"""Seconds. A task that fails after a longer life is no sign that its app keeps failing."""
LATENESS = 30.0
"""Seconds by which the end of a task may be reported late, because its slave was away."""


def live_tasks(leader: ClusterState) -> dict[str, tuple[TaskRecord, ...]]:
    """Return the tasks of each slave that the leader lists, by slave id. Those of any other slave are unknown."""
    tasks: dict[str, list[TaskRecord]] = {slave.id: [] for slave in leader.slaves}
    for task in sorted(leader.live_tasks, key=lambda task: task.id):
        tasks.setdefault(task.slave_id, []).append(task)
    return {slave_id: tuple(group) for slave_id, group in tasks.items()}


def latest_runs(tasks: Iterable[TaskRecord]) -> dict[str, TaskRecord]:
    """Return the live entry of each task id, or else the one that ended last.

    Up to Marathon 1.4.6, a task with a persistent volume keeps its id when it is launched again. Mesos lists each run.
    """
    return {task.id: task for task in sorted(tasks, key=lambda task: (task.is_live, task.ended or 0.0))}


def ended_tasks(before: Iterable[TaskRecord], leader: ClusterState, destroyed: Iterable[str] = ()) -> list[TaskRecord]:
    """Return those of the tasks `before` that no longer run, unless they completed their work or failed by themselves.

    `destroyed` holds the executors whose containers the slave has destroyed, which the leader learns only later. The
    executor of a command or a Docker task has the id of the task.
    """
    runs: dict[str, list[TaskRecord]] = {}
    for task in leader.all_tasks:
        runs.setdefault(task.id, []).append(task)
    gone, tasks = set(destroyed), list(before)
    watched = {task.id for task in tasks}
    others = [task for task in leader.all_tasks if task.id not in watched]

    def is_excused(task: TaskRecord) -> bool:
        own = runs.get(task.id, [])
        return _has_survived(task, own) or any(_fails_like_predecessors(run, others) for run in own)

    return [task for task in tasks if task.id in gone or not is_excused(task)]


def _fails_like_predecessors(task: TaskRecord, others: Iterable[TaskRecord]) -> bool:
    """Return whether a task has failed about as soon after its start as a recent task of its app did.

    The leader does not tell why a task has failed, and Mesos also reports one as failed whose executor a restart ended.
    A task that fails its health checks ends as killed.
    """
    life = _measure_life(task)
    if life is None:
        return False
    kind = (task.framework_id, task.name, task.state)
    alike = (other for other in others if (other.framework_id, other.name, other.state) == kind)
    since = (task.started or 0.0) - SHORT_LIFE
    earlier = (_measure_life(other) for other in alike if since <= (other.ended or 0.0) < (task.ended or 0.0))
    return any(life <= 2 * other + LATENESS for other in earlier if other is not None and other <= SHORT_LIFE)


def _measure_life(task: TaskRecord) -> float | None:
    """Return the seconds for which a task ran before it failed or was killed; otherwise None."""
    if task.state not in ("TASK_FAILED", "TASK_KILLED") or task.started is None or task.ended is None:
        return None
    return task.ended - task.started


def _has_survived(before: TaskRecord, runs: Sequence[TaskRecord]) -> bool:
    """Return whether the task `before` still runs, or has finished successfully. `runs`: the entries with its id.

    Entries that ended after the last status of `before` count first: a relaunch may have the same id.
    """
    if before.ended is not None:
        ends = [run for run in runs if not run.is_live and (run.ended or 0.0) > before.ended]
        if ends:
            return all(run.state == "TASK_FINISHED" for run in ends)
    latest = latest_runs(runs).get(before.id)
    return latest is not None and (latest.is_live or latest.state == "TASK_FINISHED")
