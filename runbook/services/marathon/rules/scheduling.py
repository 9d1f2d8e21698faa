"""Rules for scheduling: too little spare capacity, tasks that fail repeatedly, and tasks on absent slaves."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from datetime import datetime

from runbook._util.wording import first, number, plural
from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, cluster_rule
from runbook.cluster.causes.thresholds import Thresholds, share_of
from runbook.hosts.facts import HostFacts
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.apps.completeness import app_state
from runbook.services.marathon.apps.drill_kills import was_ended_by_restart, was_killed_by_drill
from runbook.services.marathon.apps.staying_up import describe_death, find_dying_apps, find_host
from runbook.services.marathon.apps.stranded import STRANDED, stranded_tasks
from runbook.services.marathon.apps.watch import ON_PURPOSE_HINT
from runbook.services.marathon.definitions import app_of_task
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.questions import instance_views, listed_apps
from runbook.services.marathon.rules.apps import SANDBOXES, last_failure
from runbook.services.marathon.task_failures import BOARD, SCHEDULING
from runbook.services.mesos.model import FAILED, MesosAmounts, SlaveRecord, TaskRecord
from runbook.services.mesos.questions import leader_state, slave_hosts
from runbook.views.findings import Finding, Severity
from runbook.views.headroom import Gauge

UNITS = {"cpus": "CPUs", "mem": "MB of memory", "disk": "MB of disk"}
PLACEMENTS = 20_000
"""Limits the slaves whose loss is played through. Each costs about one comparison for every task of the cluster."""

TOO_FULL = KnownCause(
    "slave.no-spare-capacity",
    "the tasks do not fit if the largest slave is lost",
    hint="add a slave or resources, or scale apps down; until then the loss of that slave leaves tasks waiting",
    source="the resources in the state of the leading master",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
CROWDED_OUT = KnownCause(
    "slave.irreplaceable",
    "tasks would wait if this slave is lost",
    hint="add a slave or resources, or make the tasks smaller",
    source="Marathon, ResourceMatcher.scala",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
REPEATED = KnownCause(
    "app.fails-repeatedly",
    "an app fails again and again",
    hint="read the output of its last task in `runbook board`, then correct the app or suspend it",
    command=BOARD,
    source="d2iq-archive/marathon#2790",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
KEEPS_DYING = replace(
    REPEATED,
    id="app.keeps-dying",
    cause="an app runs, but its tasks keep dying",
    kind=Kind.EFFECT,
    severity=Severity.PROBLEM,
    despite=SCHEDULING,
)


@cluster_rule(Area.SLAVES, "spare capacity", TOO_FULL, foresees=True)
def spare_capacity(cluster: ExaminedCluster) -> Iterator[Finding | Gauge]:
    """Yield a gauge for each role, resource and port range in use, and a warning if it overflows without one slave."""
    state, limits = leader_state(cluster), cluster.limits
    capacity = ClusterCapacity(slave for slave in state.slaves if slave.active)
    if not capacity.slaves:
        return
    demand: dict[str, MesosAmounts] = defaultdict(MesosAmounts)
    for framework in state.frameworks:
        demand[framework.role] += framework.used_resources
    for resource, unit in UNITS.items():
        used = {role: amounts.amount(resource) for role, amounts in demand.items()}
        for role in sorted(used):
            rest, lost = capacity.after_worst_loss(resource, role, used)
            what = unit if role == "*" else f"{unit} for role {role}"
            yield from _judge_spare_amount(what, used[role], rest, lost.hostname, limits)
    yield from _judge_port_ranges(capacity.slaves, limits)


def _judge_port_ranges(slaves: Collection[SlaveRecord], limits: Thresholds) -> Iterator[Finding | Gauge]:
    """Yield whether the used ports of each range would fit after the loss of one slave."""
    for begin, end in sorted({span for slave in slaves for span in slave.resources.ports.spans}):
        lost, *rest = (slave for slave in slaves if (begin, end) in slave.resources.ports.spans)
        used = sum(begin <= port <= end for slave in (lost, *rest) for port in slave.used_resources.ports)
        yield from _judge_spare_amount(
            f"ports {begin}-{end}", used, len(rest) * (end - begin + 1), lost.hostname, limits
        )


def _judge_spare_amount(
    resource: str, used: float, remaining: float, lost: str, limits: Thresholds
) -> Iterator[Finding | Gauge]:
    """Yield a gauge of the `used` amount, and a warning if too little is left without the slave `lost`."""
    if not used:
        return
    percent = used / remaining * 100 if remaining > 0 else float("inf")
    severity = Severity.WARNING if percent > limits.capacity_percent else Severity.OK
    in_use, left = number(used), number(max(remaining, 0.0))
    evidence = f"{in_use} {resource} in use, {left} without {lost}"
    if severity is Severity.WARNING:
        yield TOO_FULL.finding("", evidence)
    yield Gauge("one slave lost", resource, f"{in_use} of {left}", share_of(percent, limits.capacity_percent), severity)


@cluster_rule(Area.APPS, "room for each task", CROWDED_OUT, foresees=True)
def crowded_out(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find slaves whose loss leaves tasks without resources. A large cluster is sampled, the largest tasks first."""
    if cluster.limits.capacity_percent > 100:  # a higher limit accepts that tasks wait
        return
    capacity = ClusterCapacity(slave for slave in leader_state(cluster).slaves if slave.active)
    apps, names = _list_apps(cluster), slave_hosts(cluster)
    by_size = sorted(apps, key=lambda app: app.resources.mem)
    largest = {task.slave_id: app.resources.mem for app in by_size for task in app.instance_tasks}
    slaves = sorted(capacity.slaves, key=lambda slave: largest.get(slave.id, 0.0), reverse=True)
    for slave in slaves[: 1 + PLACEMENTS // (1 + sum(len(app.tasks) for app in apps))]:
        if waiting := list(capacity.crowded_out(slave, apps)):
            evidence = f"no other slave has room for a task of {first(waiting, 3)}"
            finding = CROWDED_OUT.finding(names.get(slave.hostname, slave.hostname), evidence)
            yield replace(finding, items=tuple(waiting))


@cluster_rule(Area.APPS, "repeated failures", REPEATED, foresees=True)
def repeated_failures(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find the apps whose tasks fail repeatedly, other than in drills or by the runbook's restart of Docker.

    Failures before the last change of an app do not count. A master remembers the last 1000 ended tasks of a framework.
    """
    limits = cluster.limits
    failed: dict[str, list[TaskRecord]] = defaultdict(list)
    owners = {}
    for framework in leader_state(cluster).frameworks:
        for task in framework.completed_tasks:
            is_recent = cluster.time - (task.ended or 0.0) <= limits.task_hours * 3600
            if is_recent and task.state in (*FAILED, "TASK_UNREACHABLE"):
                failed[task.name].append(task)
                owners[task.name] = framework.id
    frequent = [tasks for tasks in failed.values() if len(tasks) >= limits.task_failures]
    ended_by_runbook = _find_ended_by_runbook(cluster, [task for tasks in frequent for task in tasks])
    remaining = ([task for task in tasks if task not in ended_by_runbook] for tasks in frequent)
    apps = {app.id: app for app in _list_apps(cluster)} if frequent else {}
    current = ([task for task in tasks if not _was_corrected(task, apps)] for tasks in remaining)
    repeated = [tasks for tasks in current if tasks and len(tasks) >= limits.task_failures]
    for position, tasks in enumerate(sorted(repeated, key=len, reverse=True)):
        last = tasks[-1]
        evidence = f"{plural(len(tasks), 'failed task')} within {limits.task_hours:g} h, most recently"
        app = apps.get(app_of_task(last.id) or "")
        if app is None and _is_marathon(cluster, owners[last.name]):  # the app was removed, and fails no more
            continue
        if app is None or not app.raw.get("lastTaskFailure") or failed[last.name][-1] in ended_by_runbook:
            finding = REPEATED.finding(app.id if app else last.name, f"{evidence} {last.state}")
            yield replace(finding, measure=len(tasks))
            continue
        failure = last_failure(cluster, app, 0, reads_host=position < SANDBOXES)
        yield replace(REPEATED.finding(app.id, f"{evidence} {failure.evidence}"), hint=failure.hint, measure=len(tasks))


@cluster_rule(Area.APPS, "dying tasks", KEEPS_DYING)
def dying(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find the apps whose tasks Marathon keeps replacing, unless the rule `failing` explains that they lack one."""
    for position, item in enumerate(find_dying_apps(cluster, _list_apps(cluster))):
        app, last = item.app, item.deaths[0]
        if last.state == "TASK_FINISHED":
            finding = KEEPS_DYING.finding(app.id, f"{item}, the last one with status 0")
            yield replace(finding, hint=ON_PURPOSE_HINT)
        elif not app.raw.get("lastTaskFailure"):
            yield KEEPS_DYING.finding(app.id, f"{item}; the last one {describe_death(last)}")
        elif app_state(app) == "running":
            failure = last_failure(cluster, app, 0, reads_host=position < SANDBOXES)
            finding = KEEPS_DYING.finding(app.id, f"{item}: {failure.evidence}", involves=failure.involves)
            yield replace(finding, hint=failure.hint)


def _was_corrected(task: TaskRecord, apps: Mapping[str, MarathonApp]) -> bool:
    """Return whether the definition of a failed task's app has changed since the task ended."""
    app = apps.get(app_of_task(task.id) or "")
    if app is None or app.changed_at is None:
        return False
    return (task.ended or 0.0) < datetime.fromisoformat(app.changed_at).timestamp()


def _find_ended_by_runbook(cluster: ExaminedCluster, tasks: Collection[TaskRecord]) -> list[TaskRecord]:
    """Return those of the ended `tasks` that the runbook killed, according to the state files on their hosts."""
    placed = ((task, find_host(cluster, task)) for task in tasks)
    return [task for task, host in placed if host and _was_ended_by_runbook(cluster.host(host), task)]


def _was_ended_by_runbook(host: HostFacts, task: TaskRecord) -> bool:
    return was_killed_by_drill(host, task) or was_ended_by_restart(host, task)


@cluster_rule(Area.APPS, "tasks on absent slaves", STRANDED)
def stranded(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find the tasks that Marathon counts on a slave with which the leader has no contact."""
    if cluster.site.having("marathon"):
        tasks = [task for app in listed_apps(cluster) for task in app["tasks"]]
        yield from stranded_tasks(leader_state(cluster), tasks, slave_hosts(cluster), cluster.time)


def _is_marathon(cluster: ExaminedCluster, framework_id: str) -> bool:
    views = instance_views(cluster) if cluster.site.having("marathon") else ()
    return any(view.framework_id == framework_id for view in views)


def _list_apps(cluster: ExaminedCluster) -> list[MarathonApp]:
    if not cluster.site.having("marathon"):
        return []
    return sorted(map(MarathonApp.of, listed_apps(cluster)), key=lambda app: app.id)
