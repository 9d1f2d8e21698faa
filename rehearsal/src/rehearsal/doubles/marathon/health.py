"""Health checks by TCP and HTTP, made by the leader (Marathon's documentation, 'Health Checks')."""

import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, HTTPException, responses

from ..common.http import Json
from .apps import timestamp
from .scheduler import Scheduler
from .tasks import Health, Task

TICK = 0.25  # seconds between two checks of what is due
WORKERS = 8


class HealthChecker(threading.Thread):
    """A thread that checks the running tasks of a scheduler until it stops, and kills those that fail too often."""

    def __init__(self, scheduler: Scheduler) -> None:
        super().__init__(name="health", daemon=True)
        self._scheduler = scheduler

    def run(self) -> None:
        with ThreadPoolExecutor(WORKERS) as pool:
            while not self._scheduler.stopped:
                with self._scheduler.lock:
                    for task, check, health in list(self._due()):
                        health.next_due = time.monotonic() + max(check["intervalSeconds"], 0.5)
                        pool.submit(self._check, task, check, health).add_done_callback(lambda done: done.result())
                    self._scheduler.lock.wait(TICK)

    def _due(self) -> Iterator[tuple[Task, Json, Health]]:
        present = time.monotonic()
        for task in self._scheduler.tasks.values():
            app = self._scheduler.apps.get(task.app_id)
            if app is None or task.started_at is None or not task.live or not task.current(app):
                continue
            if len(task.health) != len(app["healthChecks"]):
                task.health = [
                    Health(since=present, next_due=present + check["intervalSeconds"]) for check in app["healthChecks"]
                ]
            for check, health in zip(app["healthChecks"], task.health, strict=True):
                if present >= health.next_due:
                    yield task, check, health

    def _check(self, task: Task, check: Json, health: Health) -> None:
        port = check.get("port")
        cause = find_failure(check, task.host, task.ports[check["portIndex"]] if port is None else port)
        with self._scheduler.guarded():
            if task.id in self._scheduler.tasks and task.live:
                self._record(task, check, health, cause)

    def _record(self, task: Task, check: Json, health: Health, cause: str | None) -> None:
        """Record the result of a check. `cause` is None if it succeeded."""
        events, ids = self._scheduler.events, {"appId": task.app_id, "taskId": task.id}
        before = health.alive
        health.answered = True
        if cause is None:
            health.alive, health.consecutive_failures = True, 0
            health.last_success = timestamp()
            health.first_success = health.first_success or health.last_success
        elif health.first_success is None and time.monotonic() - health.since < check["gracePeriodSeconds"]:
            return
        else:
            health.alive = False
            health.consecutive_failures += 1
            health.last_failure, health.last_failure_cause = timestamp(), cause
            events.publish("failed_health_check_event", **ids, healthCheck=check)
        if health.alive != before:
            events.publish("health_status_changed_event", **ids, version=task.version, alive=health.alive)
            self._scheduler.lock.notify_all()
        # As in HealthCheckActor, the limit applies to the number of failures before this one.
        if cause and 0 < check["maxConsecutiveFailures"] < health.consecutive_failures:
            details = {"reason": cause, "host": task.host, "slaveId": task.slave_id}
            events.publish("unhealthy_task_kill_event", **ids, version=task.version, **details)
            reason = f"Task was killed since health check failed. Reason: {cause}"
            self._scheduler.add_failure(task, "TASK_KILLED", reason, delay=False)
            self._scheduler.kill(task)


def find_failure(check: Json, host: str, port: int) -> str | None:
    """Make a health check. Return why it failed, or None if it succeeded."""
    timeout = float(check["timeoutSeconds"]) or None
    try:
        if check["protocol"] == "TCP":
            socket.create_connection((host, port), timeout=timeout).close()
            return None
        status, reason = http_status(host, port, check.get("path", "/"), timeout)
    except ConnectionRefusedError:
        if check["protocol"] == "TCP":
            return "ConnectException: Connection refused"
        return f"ConnectionAttemptFailedException: Connection attempt to {host}:{port} failed"
    except (OSError, HTTPException) as error:
        return f"{type(error).__name__}: {error}"
    return None if 200 <= status < 400 else f"{status} {responses.get(status, reason)}"  # not the server's own words


def http_status(host: str, port: int, path: str, timeout: float | None) -> tuple[int, str]:
    """Return the status and reason of the answer to a GET. Raises OSError or HTTPException."""
    with closing(HTTPConnection(host, port, timeout=timeout)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.reason
