"""The running and the ended tasks, merged from what the leader, the slaves and Marathon remember.

The leader has the states and times of the last 1000 ended tasks of a framework, since its election. No `/state` has
the reason or the message of a status (`src/common/http.cpp`). So on Mesos 0.28 only each app's `lastTaskFailure` has a
message.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import cache, lru_cache, partial
from typing import Any

import msgspec

from runbook.secrets.definitions import list_task_secrets
from runbook.secrets.logs import mask_log
from runbook.services.marathon.definitions import app_of_task
from runbook.services.marathon.model import MarathonTask, seconds
from runbook.services.marathon.task_failures import name_cause
from runbook.services.mesos.model import FAILED, TERMINAL, TaskRecord


class KnownTask(msgspec.Struct, gc=False):
    """One run of a task. Times are seconds since 1970; None is unknown. `message` is masked.

    `app`: the name of the task, if it is not Marathon's. `host`: the id of its slave, if that is forgotten.
    `failed`: it has failed, was lost, or is known to have been killed for its health.
    `docker_mb`: the memory at which Docker kills it; None without Docker.
    """

    id: str
    app: str
    host: str
    state: str
    failed: bool
    started: float | None = None
    ended: float | None = None
    healthy: bool | None = None
    executor: str = ""
    reason: str | None = None
    message: str | None = None
    docker_mb: float | None = None

    @property
    def is_live(self) -> bool:
        """Whether it has not ended."""
        return f"TASK_{self.state.upper()}" not in TERMINAL


def merge_tasks(
    records: Iterable[TaskRecord],
    apps: Iterable[Mapping[str, Any]],
    hosts: Mapping[str, str],
    statuses: Mapping[str, Mapping[str, Any]] | None = None,
) -> list[KnownTask]:
    """Return Mesos' `records` with what Marathon's `apps` add: health, and the last failures, which outlast them.

    `hosts`: the names of hosts by the ids, addresses and hostnames of their slaves. `statuses`: `last_statuses`.
    """
    tasks = sorted((_convert_record(record, hosts) for record in records), key=_get_end)
    ended = {task.id: task for task in tasks if not task.is_live}  # a resident task keeps its id
    live = {task.id: task for task in tasks if task.is_live}
    secrets: dict[str, Callable[[], set[str]]] = {}  # most apps have no message to mask
    for app in apps:
        secrets[app["id"]] = cache(partial(list_task_secrets, app))
        for listed in app.get("tasks") or ():
            name = listed["id"]
            if name not in live and name not in ended and listed.get("version"):  # a reservation has no version
                live[name] = _convert_listed(MarathonTask.of(listed), app, hosts)
                tasks.append(live[name])
            if name in live and live[name].started is None:
                live[name].started = seconds(listed.get("startedAt"))
            if name in live and (results := list(filter(None, listed.get("healthCheckResults") or ()))):
                live[name].healthy = all(result.get("alive") for result in results)
                if not live[name].healthy:
                    causes = "; ".join(MarathonTask.of(listed).health_failures)
                    live[name].message = mask_log(causes, secrets[app["id"]]())
        if not (failure := app.get("lastTaskFailure")):
            continue
        name, host = failure["taskId"], hosts.get(failure["host"], failure["host"])
        if name not in ended:  # it is forgotten, or has not ended yet
            ended[name] = KnownTask(name, app["id"], host, _name_state(failure["state"]), True)
            tasks += [] if name in live else [ended[name]]
        ended[name].failed = True
        # A slave of Mesos 0.28 has no status, and so no time, of a task that it could not launch.
        ended[name].ended = ended[name].ended or seconds(failure.get("timestamp"))
        if ended[name].host == failure.get("slaveId"):
            ended[name].host = host
        _add_status(ended[name], failure, secrets[app["id"]]())
    for name, status in (statuses or {}).items():
        if name in ended and name not in live:
            _add_status(ended[name], status, secrets.get(ended[name].app, set)())
    return sorted(tasks, key=_get_end, reverse=True)


def _get_end(task: KnownTask) -> float:
    return float("inf") if task.is_live else task.ended or 0.0


@lru_cache
def _name_state(state: str) -> str:
    return state.removeprefix("TASK_").lower()


def _convert_record(record: TaskRecord, hosts: Mapping[str, str]) -> KnownTask:
    was_unhealthy = record.state == "TASK_KILLED" and record.healthy is False
    return KnownTask(
        record.id,
        app_of_task(record.id) or record.name,
        hosts.get(record.slave_id) or _find_former_slave(record, hosts),
        _name_state(record.state),
        record.state in FAILED or was_unhealthy,
        None if record.has_later_start else record.started,
        None if record.is_live else record.ended,
        record.healthy,
        record.executor_id,
        "health-check-kills" if was_unhealthy else None,
        docker_mb=record.resources.mem if record.is_live and record.in_docker else None,
    )


def _find_former_slave(record: TaskRecord, hosts: Mapping[str, str]) -> str:
    """Return the host of a task whose slave has left or has a new id, by the address in its statuses."""
    return next((hosts[address] for address in record.addresses if address in hosts), record.slave_id)


def _convert_listed(task: MarathonTask, app: Mapping[str, Any], hosts: Mapping[str, str]) -> KnownTask:
    state = "running" if task.runs else task.state
    host = hosts.get(task.host, task.host)
    return KnownTask(task.id, app["id"], host, state, f"TASK_{state.upper()}" in FAILED, seconds(task.started_at))


def _add_status(task: KnownTask, status: Mapping[str, Any], secrets: Iterable[str]) -> None:
    """Set an ended task's message and reason from its last status, unless it has them."""
    message = status.get("message") or ""
    task.message = task.message or mask_log(message, secrets).strip() or None
    of_mesos = status.get("reason", "").removeprefix("REASON_").lower().replace("_", "-")
    shown = name_cause(status["state"], message) if task.failed else ""
    task.reason = task.reason or shown or of_mesos or None
