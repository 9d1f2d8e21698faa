"""Adapters for `runbook.services.marathon` of the first release."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import quote

import pandas as pd

from runbook._released.tables import table, widened
from runbook.errors import ServiceError
from runbook.secrets import Secret
from runbook.services.common.daemon.protection import Protection
from runbook.services.common.http.client import Timeouts
from runbook.services.common.typed_table import TIME
from runbook.services.marathon import definitions as apps
from runbook.services.marathon import tables
from runbook.services.marathon.apps import deployments
from runbook.services.marathon.apps.deployments import Progress
from runbook.services.marathon.client import TIMEOUTS, AppChange, InstanceView, Marathon
from runbook.services.marathon.definitions import App, AppDifference, app_id
from runbook.services.marathon.model import MarathonTask, seconds
from runbook.site import Site


def basic(auth: tuple[str, str] | None) -> Protection:
    """Return the protection of a service that needs this user and password."""
    return Protection(credentials=auth and (auth[0], Secret(auth[1])))


class ReleasedAppDifference(AppDifference):
    def __init__(self, field: str, present: Any, wanted: Any) -> None:
        super().__init__(field, present, wanted)

    present = property(lambda self: self.current)
    wanted = property(lambda self: self.desired)


def _convert_differences(found: Iterable[AppDifference]) -> list[AppDifference]:
    return [ReleasedAppDifference(item.field, item.current, item.desired) for item in found]


def differences(wanted: App, present: App) -> list[AppDifference]:
    return _convert_differences(apps.differences(wanted, present))


@dataclass(frozen=True)
class ReleasedChange(AppChange):
    differences: tuple[AppDifference, ...] = ()

    @classmethod
    def of(cls, change: AppChange, found: Iterable[AppDifference] = ()) -> ReleasedChange:
        return cls(change.app_id, change.outcome, change.deployment, change.version, tuple(found))


@dataclass(frozen=True)
class ReleasedEvent:
    kind: str
    content: Mapping[str, Any]


class ReleasedMarathon(Marathon):
    def __init__(
        self,
        instances: Mapping[str, str],
        *,
        timeouts: Timeouts | None = None,
        auth: tuple[str, str] | None = None,
        **options: Any,
    ) -> None:
        super().__init__(instances, timeouts=timeouts or TIMEOUTS, **{"protection": basic(auth), **options})

    @classmethod
    def of(cls, site: Site, *, timeouts: Timeouts | None = None) -> Marathon:  # type: ignore[override]
        return super().of(site, timeouts=timeouts or TIMEOUTS)

    def versions(self, name: str) -> list[str]:
        return self._parse_list(self._send("GET", f"/v2/apps{_quote_app_id(name)}/versions"), "versions")

    def compare(self, wanted: App, *, keep_instances: bool = False) -> tuple[App | None, list[AppDifference]]:
        current, found = super().compare(wanted, keep_instances=keep_instances)
        return current, _convert_differences(found)

    def put(self, wanted: App, *, force: bool = False, keep_instances: bool = False) -> ReleasedChange:
        _, found = self.compare(wanted, keep_instances=keep_instances)
        return ReleasedChange.of(super().put(wanted, force=force, keep_instances=keep_instances), found)

    def scale(self, name: str, instances: int, *, force: bool = False) -> ReleasedChange:
        before = self.app(name)["instances"]
        found = [ReleasedAppDifference("instances", before, instances)] if before != instances else []
        return ReleasedChange.of(super().scale(name, instances, force=force), found)

    def restart(self, name: str, *, force: bool = False) -> ReleasedChange:
        return ReleasedChange.of(
            self._parse_change(name, self._send("POST", f"/v2/apps{_quote_app_id(name)}/restart", force=force))
        )

    def delete(self, name: str, *, force: bool = False) -> ReleasedChange:
        return ReleasedChange.of(super().delete(name, force=force))

    def kill(self, tasks: Iterable[str], *, scale: bool) -> None:
        self._send("POST", "/v2/tasks/delete", {"ids": list(tasks)}, scale=scale)

    def reset_delay(self, name: str) -> None:
        self._send("DELETE", f"/v2/queue{_quote_app_id(name)}/delay")

    @contextmanager
    def events(self, *kinds: str) -> Iterator[Iterator[ReleasedEvent]]:  # type: ignore[override]
        """Yield the events from now on, of these kinds or of all, beginning with `event_stream_attached`."""
        with ExitStack() as stack:
            contents = super().events()
            stack.callback(getattr(contents, "close"))  # noqa: B009 (a generator, declared as an iterator)
            next(contents)  # connects
            events = (ReleasedEvent(content.get("eventType", ""), content) for content in contents if content)
            yield (event for event in events if not kinds or event.kind in (*kinds, "event_stream_attached"))


def _quote_app_id(name: str) -> str:
    return quote(app_id(name))


@dataclass(frozen=True)
class ReleasedProgress:
    """`Progress` with the app, the deployment, its last `failure`, and the `seconds` since it was first looked at."""

    app_id: str
    deployment: str
    step: int = 0
    steps: int = 0
    action: str = ""
    instances: int | None = None
    running: int = 0
    healthy: int | None = None
    staging: int = 0
    old: int = 0
    waiting: int = 0
    delay: float = 0.0
    failure: str | None = None
    done: bool = False
    seconds: float = 0.0

    def __str__(self) -> str:
        return str(Progress(**{name: getattr(self, name) for name in _SHARED}))


_SHARED = [name for name in ReleasedProgress.__dataclass_fields__ if name in Progress.__dataclass_fields__]


def follow(
    marathon: Marathon,
    change: AppChange,
    *,
    deadline: float = 300.0,
    interval: float = deployments.INTERVAL,
    slaves: Callable[[], pd.DataFrame] | None = None,
) -> Iterator[ReleasedProgress]:
    """Yield the progress of a deployment whenever it changes, until it has ended. Raises DeploymentFailed."""
    began, last = time.monotonic(), None

    def convert_progress(progress: Progress) -> ReleasedProgress:
        """Return the progress in its released class, with the app's last failure read from Marathon."""
        failure = None
        with suppress(ServiceError):  # the failure is an addition to the progress
            task = (marathon.find(change.app_id) or {}).get("lastTaskFailure")
            failure = task["message"] if task and task["timestamp"] >= (change.version or "") else None
        values = {name: getattr(progress, name) for name in _SHARED}
        passed = time.monotonic() - began
        return ReleasedProgress(change.app_id, change.deployment or "", **values, failure=failure, seconds=passed)

    while time.monotonic() - began < deadline:
        with suppress(ServiceError):  # tolerated until the deadline, as during an election
            progress = deployments._fetch_progress(marathon, change)
            if progress.done or progress.problem:
                break
            if last != (last := replace(progress, delay=0.0)):
                yield convert_progress(progress)
        time.sleep(interval)
    remaining = max(0.0, deadline - (time.monotonic() - began))
    yield convert_progress(deployments.follow(marathon, change, deadline=remaining, interval=interval, slaves=slaves))


def apps_table(apps: Iterable[Mapping[str, Any]]) -> pd.DataFrame:
    """Return today's table of apps with the first release's further columns."""
    apps = list(apps)
    rows = (
        {
            "staged": app.get("tasksStaged"),
            "unhealthy": app.get("tasksUnhealthy") if app.get("healthChecks") else None,
            "version": seconds(app.get("version")),
            "failed": seconds((app.get("lastTaskFailure") or {}).get("timestamp")),
        }
        for app in apps
    )
    types = {"staged": "Int64", "unhealthy": "Int64", "version": TIME, "failed": TIME}
    return widened(tables.apps_table(apps), rows, " ".join(types), **types)


def tasks_table(tasks: Iterable[Mapping[str, Any]]) -> pd.DataFrame:
    """Return today's table of tasks with the first release's further columns."""
    tasks = list(tasks)
    rows = (
        {
            "staged": seconds(task.staged_at),
            "version": seconds(task.version),
            "slave_id": task.slave_id,
            "problem": "; ".join(task.health_failures) or None,
        }
        for task in map(MarathonTask.of, tasks)
    )
    return widened(tables.tasks_table(tasks), rows, "staged version slave_id problem", staged=TIME, version=TIME)


def deployments_table(deployments: Iterable[Mapping[str, Any]]) -> pd.DataFrame:
    """Return a row for each deployment: its apps, its current step and action, and its start."""
    rows = (
        {
            "deployment": item["id"],
            "apps": ", ".join(item["affectedApps"]),
            "step": item["currentStep"],
            "steps": item["totalSteps"],
            "action": ", ".join(action["action"] for action in item["currentActions"]),
            "started": seconds(item["version"]),
        }
        for item in deployments
    )
    return table(rows, "deployment apps step steps action started", step="Int64", steps="Int64", started=TIME)


def instances_table(views: Iterable[InstanceView]) -> pd.DataFrame:
    """Return a row for each Marathon instance: whether it answers and leads, and the leader that it names."""
    rows = (
        vars(view)
        | {"instance": view.name, "answers": view.problem is None, "names": view.leader}
        | {"leads": view.leader == view.address if view.leader else None}
        for view in views
    )
    columns = "instance address answers version leads names framework_id problem"
    return table(rows, columns, answers="boolean", leads="boolean")


def queue_table(queue: Iterable[Mapping[str, Any]]) -> pd.DataFrame:
    rows = (
        item["app"] | {"app": item["app"]["id"], "waiting": item["count"], "delay": item["delay"]["timeLeftSeconds"]}
        for item in queue
    )
    return table(rows, "app waiting delay cpus mem", waiting="Int64", delay="float64", cpus="float64", mem="float64")
