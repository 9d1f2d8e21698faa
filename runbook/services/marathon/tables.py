"""Apps and tasks of Marathon as DataFrames, whose columns and types are the same even if there are no rows.

As in `mesos.tables`, text is `string`, amounts are `float64` (CPUs, MB), counts `Int64` and times
`datetime64[ns, UTC]`; unknown values are `<NA>` or `NaT`. Environments are left out: they may contain secrets.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any

lazy import pandas as pd

from runbook._util.wording import plural
from runbook.cluster.cluster import Cluster
from runbook.errors import NotFound
from runbook.secrets import mask, mask_data
from runbook.services.common.typed_table import Schema, typed_table
from runbook.services.marathon.model import MarathonApp, MarathonTask, seconds
from runbook.services.marathon.questions import listed_tasks
from runbook.services.mesos.host_names import host_names
from runbook.site import Site
from runbook.views.cells import TIME, flag_cell, to_cells
from runbook.views.tables import Table

Task = Mapping[str, Any]
"""A task in the form of Marathon's API."""

APPS: Schema = {
    "app": "string",
    "instances": "Int64",  # desired
    "running": "Int64",
    "healthy": "Int64",  # <NA>: the app has no health checks
    "cpus": "float64",
    "mem": "float64",
    "image": "string",
    "cmd": "string",
    "deployment": "string",
    "last_failure": "string",
}

TASKS: Schema = {
    "app": "string",
    "task": "string",
    "host": "string",
    "ports": "string",
    "state": "string",  # `MarathonTask.state`
    "started": TIME,
}


def apps_table(apps: Iterable[Mapping[str, Any]]) -> pd.DataFrame:
    """Return a row for each app of Marathon's API, with its instances, resources and last task failure (`APPS`)."""
    rows = [
        {
            "app": app.id,
            "instances": app.instances,
            "running": app.raw.get("tasksRunning"),
            "healthy": app.raw.get("tasksHealthy") if app.health_checks else None,
            "cpus": app.resources.cpus,
            "mem": app.resources.mem,
            "image": app.image or None,
            "cmd": mask_data(app.raw.get("cmd")),
            "deployment": ", ".join(app.deployments) or None,
            "last_failure": _describe_failure(app.raw.get("lastTaskFailure")),
        }
        for app in map(MarathonApp.of, apps)
    ]
    return typed_table(APPS, {column: [row[column] for row in rows] for column in APPS})


def list_apps(apps: Iterable[Mapping[str, Any]], foreign: Collection[str]) -> Table:
    """Return `apps_table` for people. It marks the `foreign` apps, which are not in the parameters."""
    frame = apps_table(apps)
    is_declared = ~frame["app"].isin(foreign)
    frame["parameters"] = to_cells(is_declared, lambda value: flag_cell(value, "✓", "⚠ not in the parameters"))
    others = f", {len(foreign)} not in the parameters" if foreign else ""
    headings = {"mem": "mem (MB)", "last_failure": "last failure", "parameters": "in the parameters"}
    return Table(frame, f"{plural(len(frame), 'app')}{others}", states=("parameters",), headings=headings)


def tasks_table(tasks: Iterable[Task]) -> pd.DataFrame:
    """Return a row for each task, with its host, ports and state (`TASKS`)."""
    rows = [
        {
            "app": task.app,
            "task": task.id,
            "host": task.host,
            "ports": ", ".join(map(str, task.ports)),
            "state": task.state,
            "started": seconds(task.started_at),
        }
        for task in map(MarathonTask.of, tasks)
    ]
    return typed_table(TASKS, {column: [row[column] for row in rows] for column in TASKS})


def placed_tasks(site: Site, name: str) -> list[Task]:
    """Return the tasks of an app, with the name of its host in each `host`; none if there is no such app.

    Raises ServiceError if Marathon does not answer.
    """
    try:
        return with_host_names(listed_tasks(Cluster(site), name), site)
    except NotFound:
        return []


def with_host_names(tasks: Iterable[Task], site: Site) -> list[Task]:
    """Replace the addresses of hosts in tasks with the names that the parameters give them."""
    names = host_names(site)
    return [{**task, "host": names.get(task["host"], task["host"])} for task in tasks]


def named_tasks(tasks: Iterable[Task], site: Site) -> pd.DataFrame:
    """Return the tasks as a gate shows them: sorted, and without their state and age, which change by themselves."""
    return tasks_table(with_host_names(sorted(tasks, key=lambda task: task["id"]), site))[["task", "host", "ports"]]


def task_place(task: MarathonTask, names: Mapping[str, str]) -> str:
    """Return `host:port` of a task, with all its ports; `names` maps the addresses of hosts to their names."""
    return f"{names.get(task.host, task.host)}:{', '.join(map(str, task.ports))}"


def _describe_failure(failure: Mapping[str, Any] | None) -> str | None:
    if not failure:
        return None
    message = mask(failure.get("message") or "no reason given")
    return f"{failure.get('state', 'TASK_FAILED')} on {failure.get('host', '?')}: {message}"
