"""Tasks and what runs for them on their hosts, compared in both directions."""

from collections.abc import Iterator

from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, host_rule
from runbook.cluster.cluster import question
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.processes import TASK_ID, Process, Processes
from runbook.services.marathon.apps.mounted import list_task_containers
from runbook.services.marathon.model import MarathonApp, MarathonTask, seconds
from runbook.services.marathon.questions import listed_apps
from runbook.services.marathon.task_failures import BOARD
from runbook.services.mesos.questions import leader_state, slave_hosts
from runbook.services.mesos.slave.tasks import latest_runs
from runbook.steps.mounted_files import find_replaced_files
from runbook.views.findings import Finding, Severity

SETTLED = 60.0
"""Seconds after the start or the end of a task during which its container may disagree with it."""

ORPHAN = KnownCause(
    "app.orphan-container",
    "an orphaned container runs without a task",
    hint="it keeps its ports and volumes, and may run old code: once you know that nothing uses it, run "
    "`docker stop -t 300 {container}`. Its data stays",
    on_host="docker logs --tail 50 {container}",
    source="d2iq-archive/marathon#3418",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
NO_CONTAINER = KnownCause(
    "app.container-gone",
    "Marathon counts a task whose container does not run",
    hint="kill the task {task} in `runbook board`, so that Marathon replaces it",
    command=BOARD,
    source="the running containers of the host, compared with Marathon's tasks",
    kind=Kind.EFFECT,
)
PAUSED = KnownCause(
    "app.container-paused",
    "the container of a task is paused",
    hint="resume it, unless it was paused for a snapshot",
    on_host="docker unpause {container}",
    source="docker-pause(1)",
)
FORMER_FILE = KnownCause(
    "app.mounted-file-replaced",
    "a task still reads a file that has been replaced on its host",
    hint="restart the app in `runbook board`; mount the file's directory, so that the task sees later edits",
    command=BOARD,
    source="mount(2): a bind mount holds on to its inode",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
SUSPENDED = KnownCause(
    "app.task-suspended",
    "a process of a task is suspended",
    hint="resume it, unless it is being debugged",
    on_host="kill -CONT {pids}",
    source="proc(5): the state T",
)


@host_rule(Area.APPS, "orphaned containers", ORPHAN, foresees=True)
def orphans(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find Mesos' containers whose task is unknown to the leader or ended over 60 s ago, if the slave is connected."""
    containers = list_task_containers(host)
    if not containers:
        return
    state, names = leader_state(cluster), slave_hosts(cluster)
    slaves = [slave.id for slave in state.slaves if slave.is_connected and names.get(slave.hostname) == host.name]
    if not slaves:  # the leader learns of a slave's tasks when that registers
        return
    known = latest_runs(state.all_tasks)
    for task_id, container in containers:
        task = known.get(task_id)
        if task and (task.is_live or cluster.time - (task.ended or 0.0) < SETTLED):
            continue
        if container.started >= cluster.time:
            continue
        is_of_this_slave = any(f"/slaves/{slave}/" in path for slave in slaves for path in container.mounts.values())
        if task is None and is_of_this_slave and TASK_ID not in container.environment:
            continue  # a framework's own executor, whose id is not that of a task
        fate = f"ended with {task.state}" if task else "is unknown to Mesos"
        yield ORPHAN.finding(host.name, f"{container.name}: its task {task_id} {fate}", container=container.name)


@host_rule(Area.APPS, "containers of tasks", NO_CONTAINER, PAUSED)
def of_tasks(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find the running Docker tasks of a host whose container is gone or paused."""
    tasks = docker_tasks(cluster, host)
    if not tasks:
        return
    containers = dict(list_task_containers(host))
    for task in tasks:
        container = containers.get(task.id)
        if container and container.inspected["State"].get("Paused"):
            evidence = f"{host.name}: {container.name} of {task.id}"
            yield PAUSED.finding(task.app, evidence, host=host.name, container=container.name)
        elif container is None and cluster.time - (seconds(task.started_at) or 0.0) >= SETTLED:
            evidence = f"{host.name}: no running container belongs to {task.id}"
            yield NO_CONTAINER.finding(task.app, evidence, involves=[host.name], task=task.id)


@host_rule(Area.APPS, "mounted files", FORMER_FILE, foresees=True)
def mounted_files(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find the running Docker tasks of a host that mount a single file which has been replaced since their start."""
    tasks = docker_tasks(cluster, host)
    containers = dict(list_task_containers(host)) if tasks else {}
    for task in (task for task in tasks if task.id in containers):
        if paths := find_replaced_files(host, containers[task.id]):
            yield FORMER_FILE.finding(task.app, f"{host.name}: {', '.join(paths)}", involves=[host.name])


@host_rule(Area.APPS, "suspended tasks", SUSPENDED)
def suspended(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find the tasks with a process that a signal has stopped."""
    stopped = [pid for pid, process in host.need(Processes()).processes.items() if process.state == "T"]
    by_task: dict[str, list[int]] = {}
    for process in host.existing(map(Process, stopped)):
        by_task.setdefault((process.variables or {}).get(TASK_ID, ""), []).append(process.pid)
    if not by_task:
        return
    for _, task in _list_host_tasks(cluster, host):
        if pids := by_task.get(task.id):
            evidence = f"{host.name}: process {pids[0]} of {task.id} has the state T"
            yield SUSPENDED.finding(task.app, evidence, host=host.name, pids=pids)


def docker_tasks(cluster: ExaminedCluster, host: HostFacts) -> list[MarathonTask]:
    """Return the running tasks of a host that should have a container. Raises ServiceError."""
    return [task for app, task in _list_host_tasks(cluster, host) if _is_docker(task.definition or app)]


def _list_host_tasks(cluster: ExaminedCluster, host: HostFacts) -> list[tuple[MarathonApp, MarathonTask]]:
    if not cluster.site.having("marathon"):
        return []
    return tasks_by_host(cluster).get(host.name, [])


@question
def tasks_by_host(cluster: ExaminedCluster) -> dict[str, list[tuple[MarathonApp, MarathonTask]]]:
    """Return the running tasks with their apps, by the name of their host."""
    tasks: dict[str, list[tuple[MarathonApp, MarathonTask]]] = {}
    for app in map(MarathonApp.of, listed_apps(cluster)):
        for task in (task for task in app.tasks if task.runs):
            tasks.setdefault(slave_hosts(cluster).get(task.host, task.host), []).append((app, task))
    return tasks


def _is_docker(app: MarathonApp) -> bool:
    """Return whether Docker runs the tasks of an app: Mesos' own containerizer takes images too."""
    return bool(app.image) and (app.raw.get("container") or {}).get("type", "DOCKER") == "DOCKER"
