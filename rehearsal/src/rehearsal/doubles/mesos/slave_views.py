"""The frameworks that a slave shows in `/state`."""

from collections.abc import Iterable

from ..common.http import Json
from ..common.releases import LATER
from .executors import LAUNCH_FAILED, Executor


def frameworks(running: Iterable[Executor], completed: Iterable[Executor]) -> Json:
    """Return two lists of `/state`: `frameworks`, which have a running executor, and `completed_frameworks`."""
    by_framework: dict[str, tuple[list[Executor], list[Executor]]] = {}
    for place, executors in enumerate((running, completed)):
        for executor in executors:
            by_framework.setdefault(executor.task.framework_id, ([], []))[place].append(executor)
    shown: Json = {"frameworks": [], "completed_frameworks": []}
    for framework_id, (live, over) in by_framework.items():
        info = (live or over)[0].framework
        shown["frameworks" if live else "completed_frameworks"].append(
            {
                "id": framework_id,
                "name": info["name"],
                "user": info["user"],
                "role": info.get("role", "*"),
                "hostname": info.get("hostname", ""),
                "checkpoint": info.get("checkpoint", False),
                "failover_timeout": float(info.get("failover_timeout", 0)),
                "executors": [_show_executor(executor) for executor in live],
                "completed_executors": [_show_executor(executor) for executor in over],
            }
        )
    return shown


def _show_executor(executor: Executor) -> Json:
    task = executor.task
    over = task.terminal and not executor.waiting
    shown = task.to_state()
    if not LATER and any(status.get("reason") == LAUNCH_FAILED for status in task.statuses):
        shown["statuses"] = []  # 0.28 keeps none for a task that never reached its executor
    return {
        "id": task.id,
        "name": executor.name,
        "source": task.id,
        "container": executor.run.container,
        "directory": str(executor.run.sandbox),
        "resources": executor.resources.to_state(),
        "tasks": [] if over else [shown],
        "queued_tasks": [],
        "completed_tasks": [shown] if over else [],
    }
