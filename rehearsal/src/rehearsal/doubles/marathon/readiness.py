"""Readiness checks, which the leader makes on the new tasks of a deployment (ReadinessBehavior.scala)."""

import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException

from ..common.http import Json
from .apps import port_mappings
from .health import TICK, WORKERS, http_status
from .scheduler import Scheduler
from .tasks import Task


class ReadinessChecker(threading.Thread):
    """A thread that checks each new task until it is ready, or until its deployment or the scheduler ends."""

    def __init__(self, scheduler: Scheduler) -> None:
        super().__init__(name="readiness", daemon=True)
        self._scheduler = scheduler

    def run(self) -> None:
        with ThreadPoolExecutor(WORKERS) as pool:
            while not self._scheduler.stopped:
                with self._scheduler.lock:
                    for task, app, check in list(self._due()):
                        task.readiness_due = time.monotonic() + check["intervalSeconds"]
                        pool.submit(self._check, task, app, check).add_done_callback(lambda done: done.result())
                    self._scheduler.lock.wait(TICK)

    def _due(self) -> Iterator[tuple[Task, Json, Json]]:
        for task in self._scheduler.tasks.values():
            app = self._scheduler.apps.get(task.app_id)
            if app is None or task.version < app["version"] or not self._scheduler.deployments_of(task.app_id):
                continue
            if task.started_at and not task.passed_readiness and time.monotonic() >= task.readiness_due:
                yield from ((task, app, check) for check in app["readinessChecks"])

    def _check(self, task: Task, app: Json, check: Json) -> None:
        names = [port.get("name") for port in port_mappings(app) or app["portDefinitions"]]
        port = task.ports[names.index(check["portName"])]
        try:
            status, _ = http_status(task.host, port, check["path"], check["timeoutSeconds"])
        except (OSError, HTTPException):
            status = None
        with self._scheduler.lock:
            ready = status in check["httpStatusCodesForReady"]
            task.readiness = {"name": check["name"], "taskId": task.id, "ready": ready}
            self._scheduler.lock.notify_all()
