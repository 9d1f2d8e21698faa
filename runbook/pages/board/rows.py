"""The tables of the board: their columns, and their rows made from the snapshots.

Values stay numbers, so that they can be sorted; `Column.show` formats them for the visible rows only.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from math import inf
from typing import Any

from runbook._util.wording import megabytes, number, size
from runbook.overview.parts import DYING
from runbook.pages.board.labels import Labels
from runbook.pages.board.state import Containers, MarathonEvent, MarathonState, MesosState, RegistryState
from runbook.pages.board.table import Column, Row, Share
from runbook.secrets import mask
from runbook.services.marathon.apps import completeness
from runbook.services.marathon.definitions import app_of_task
from runbook.services.marathon.model import AnyApp, MarathonApp, MarathonTask, seconds
from runbook.services.marathon.tables import task_place
from runbook.services.marathon.task_history import KnownTask
from runbook.services.mesos.host_names import host_name, slaves_by_host
from runbook.services.mesos.model import SlaveRecord
from runbook.site.ports import PortRanges


def moment(seconds: float) -> str:
    """Return a time, in seconds since 1970, as `2016-05-31 14:12:05` in UTC."""
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%d %H:%M:%S}"


def _format_count(number: float) -> str:
    return f"{number:,}"


# slaves


def slave_columns(labels: Labels) -> Sequence[Column]:
    return (
        Column(labels("host"), 14),
        Column(labels("state"), 13, "state"),
        Column(labels("cpus"), 13, "share"),
        Column(labels("mem"), 19, "share"),
        Column(labels("disk"), 19, "share"),
        Column(labels("ports_used"), 14, "share"),
        Column(labels("count"), 7, "number", _format_count),
        Column(labels("registered"), 18, "text", moment),
    )


def slave_rows(
    mesos: MesosState, names: Mapping[str, str], endpoints: Mapping[str, str] = frozendict()
) -> Sequence[Row]:
    """Return a row for each slave, and for each host in `endpoints` whose slave the master does not list.

    `names` maps addresses to the names of hosts.
    """
    tasks = Counter(task.slave_id for task in mesos.cluster.tasks)
    listed = [_build_slave_row(mesos, slave, names, tasks[slave.id]) for slave in mesos.cluster.slaves]
    missing = (host for host, slave in slaves_by_host(mesos.cluster, endpoints, names).items() if slave is None)
    return [*listed, *((host, host, "not registered", *[None] * 6) for host in missing)]


def _build_slave_row(mesos: MesosState, slave: SlaveRecord, names: Mapping[str, str], tasks: int) -> Row:
    """Return a slave's row: its state, its used resources, its number of tasks, and when it registered."""
    total, used = slave.resources, slave.used_resources
    return (
        slave.id,
        host_name(slave, names),
        mesos.state_of(slave),
        _build_share(used.cpus, total.cpus, number),
        _build_megabytes_share(used.mem, total.mem),
        _build_megabytes_share(used.disk, total.disk),
        _build_share(len(used.ports), len(total.ports), _format_count),
        tasks,
        slave.reregistered_time or slave.registered_time,
    )


def _build_share(used: float, total: float, show: Callable[[float], str]) -> Share:
    return Share(used / total if total else 0.0, f"{show(used)} / {show(total)}")


def _build_megabytes_share(used: float, total: float) -> Share:
    """Return a share of memory or disk with both amounts in one unit: GB if that is exact for both, else MB."""
    if all(megabytes(amount).endswith("GB") for amount in (used, total)):
        return _build_share(used, total, megabytes)
    return _build_share(used, total, lambda amount: f"{number(amount)} MB")


# tasks


def task_columns(labels: Labels) -> Sequence[Column]:
    return (
        Column(labels("app"), 18),
        Column(labels("task"), 26, "mono"),
        Column(labels("host"), 12),
        Column(labels("ports"), 10),
        Column(labels("state"), 11, "state"),
        Column(labels("started"), 18, "text", moment),
        Column(labels("last_failure"), 18, "text", moment),
    )


def task_rows(mesos: MesosState, names: Mapping[str, str]) -> Sequence[Row]:
    """Return a row for each task of any framework, with the time of the last failure of a task with that name."""
    hosts = {slave.id: host_name(slave, names) for slave in mesos.cluster.slaves}
    failures: dict[str, float | None] = {}
    for failure in mesos.cluster.failures:  # the last one first
        failures.setdefault(failure.name, failure.ended)
    return [
        (
            task.id,
            task.name,
            task.id,
            hosts.get(task.slave_id, task.slave_id),
            _format_ports(task.resources.ports),
            task.state.removeprefix("TASK_").lower(),
            task.started,
            failures.get(task.name),
        )
        for task in mesos.cluster.tasks
    ]


def _format_ports(ports: PortRanges) -> str:
    """Return `8401, 8410-8412` for `[8401-8401,8410-8412]`."""
    return ", ".join(str(begin) if begin == end else f"{begin}-{end}" for begin, end in ports.spans)


# apps


def app_columns(labels: Labels) -> Sequence[Column]:
    return (
        Column(labels("app"), 22, "link"),
        Column(labels("state"), 12, "state"),
        Column(labels("instances"), 10, "number", _format_count),
        Column(labels("running"), 10, "number", _format_count),
        Column(labels("healthy"), 10, "number", _format_count),
        Column(labels("each"), 18),
        Column(labels("last_failure"), 28),
    )


def app_rows(marathon: MarathonState) -> Sequence[Row]:
    """Return a row for each app. `healthy` is empty for apps without health checks."""
    waiting = {item.app for item in marathon.queue}
    return [
        (
            app.id,
            app.id,
            app_state(app, app.id in waiting, dying=app.id in marathon.dying),
            app.instances,
            app.running,
            app.healthy if app.health_checks else None,
            f"{app.resources.cpus:g} CPU, {megabytes(app.resources.mem)}",
            _describe_failure(app.raw.get("lastTaskFailure")),
        )
        for app in map(MarathonApp.of, marathon.apps)
    ]


def app_state(app: AnyApp, waiting: bool = False, *, dying: bool = False) -> str:
    """Return an app's state as `runbook status` names it; `waiting` instead of `running` if it is in the queue."""
    if dying:
        return DYING
    state = completeness.app_state(app)
    return "waiting" if waiting and state == "running" else state


def _describe_failure(failure: Mapping[str, Any] | None) -> str:
    """Return the time, state and masked message of Marathon's `lastTaskFailure`; empty if there is none."""
    if not failure:
        return ""
    when = _shorten_iso_time(failure.get("timestamp"))
    state = str(failure.get("state", "")).removeprefix("TASK_").lower()
    return f"{when} {state}: {mask(failure.get('message') or '–')}"


def instance_columns(labels: Labels) -> Sequence[Column]:
    return (
        Column(labels("task"), 21, "mono"),
        Column(labels("host"), 13),
        Column(labels("state"), 11, "state"),
        Column(labels("started"), 19, "text", moment),
        Column(labels("ended"), 19, "text", moment),
        Column(labels("message"), 17),
    )


def instance_rows(
    tasks: Sequence[Mapping[str, Any]], known: Mapping[str, KnownTask], names: Mapping[str, str]
) -> Sequence[Row]:
    """Return a row for each of the `tasks` that Marathon lists for an app, with its health, then for the ended ones."""
    listed = {task.id: task for task in map(MarathonTask.of, tasks)}
    ended = sorted((task for task in known.values() if task.id not in listed), key=lambda task: -(task.ended or inf))
    messages = {task.id: task.message or "" for task in known.values()}
    live = [
        (name, name, task_place(task, names), task.state, seconds(task.started_at), None, messages.get(name, ""))
        for name, task in listed.items()
    ]
    return [
        *live,
        *((task.id, task.id, task.host, task.state, task.started, task.ended, messages[task.id]) for task in ended),
    ]


def _shorten_iso_time(time: str | None) -> str:
    return (time or "")[:19].replace("T", " ")


def deployment_columns(labels: Labels) -> Sequence[Column]:
    return (
        Column(labels("app"), 26),
        Column(labels("step"), 8),
        Column(labels("action"), 26),
        Column(labels("since"), 18),
        Column(labels("deployment"), 32, "mono"),
    )


def deployment_rows(marathon: MarathonState) -> Sequence[Row]:
    """Return a row for each running deployment with its current step."""
    return [
        (
            item["id"],
            ", ".join(item.get("affectedApps", ())),
            f"{item.get('currentStep', 0)} / {item.get('totalSteps', 0)}",
            ", ".join(dict.fromkeys(action.get("action", "") for action in item.get("currentActions", ()))),
            _shorten_iso_time(item.get("version")),
            item["id"],
        )
        for item in marathon.deployments
    ]


# containers, registry, events


def container_columns(labels: Labels) -> Sequence[Column]:
    return (
        Column(labels("host"), 12),
        Column(labels("app"), 14),
        Column(labels("container"), 26, "mono"),
        Column(labels("image"), 20),
        Column(labels("status"), 14),
        Column(labels("ports"), 22),
    )


def container_rows(containers: Containers) -> Sequence[Row]:
    """Return a row for each running container, with the app of its task."""
    return [
        (
            f"{item.host} {item.name}",
            item.host,
            app_of_task(item.task or ""),
            item.name,
            item.image,
            item.status,
            item.ports,
        )
        for item in containers.running
    ]


def repository_columns(labels: Labels) -> Sequence[Column]:
    return (
        Column(labels("repository"), 40),
        Column(labels("tags"), 10, "number", _format_count),
        Column(labels("size"), 14, "number", size),
        Column(labels("newest"), 24, "text", moment),
    )


def repository_rows(registry: RegistryState) -> Sequence[Row]:
    return [(item.name, item.name, item.tags, item.size, item.newest) for item in registry]


def event_columns(labels: Labels) -> Sequence[Column]:
    return (
        Column(labels("time"), 17, "text", moment),
        Column(labels("event"), 20),
        Column(labels("app"), 18),
        Column(labels("details"), 45),
    )


def event_rows(events: Sequence[MarathonEvent]) -> Sequence[Row]:
    return [(str(place), item.time, item.kind, item.app, item.text) for place, item in enumerate(events)]


def fit_columns(labels: Labels) -> Sequence[Column]:
    words = {"ok": labels("yes"), "skipped": labels("no")}
    return (
        Column(labels("host"), 20),
        Column(labels("fits"), 16, "state", lambda state: words.get(state, state)),
        Column(labels("lacks"), 64),
    )
