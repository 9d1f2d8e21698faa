"""Where MySQL runs, why its last container ended, and whether the running one may write to its data.

Marathon replaces each container that ends, so exited ones accumulate; only the newest is explained. Its log stays on
the host until Mesos removes the container (docker_remove_delay, 6 hours). Why a task waits, and a container that is
paused, belong to the rules for all apps.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime

from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, cluster_rule, logged
from runbook.hosts.facts.containers import AllContainers, ContainerLog, InspectedContainer
from runbook.hosts.facts.files import DirectoryEntries, PathStatus
from runbook.hosts.facts.paths import HostFile
from runbook.hosts.facts.processes import Process, Processes
from runbook.hosts.facts.system import Clock
from runbook.secrets import mask
from runbook.services.common.rules.docker_restart import with_restart
from runbook.services.docker.rules.messages import OF_IMAGES
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.questions import listed_apps
from runbook.services.mysql.host import MySqlContainer
from runbook.services.mysql.rules.messages import DATA_IN_USE, KNOWN, LOG, TOO_LITTLE_MEMORY
from runbook.services.mysql.steps import data_host
from runbook.site import Site
from runbook.site.mysql_definition import DATA
from runbook.views.findings import Finding

LINES = 60
"""Number of lines to read from the end of a container's log, to find out why it exited."""
SIGKILL = 137
"""The exit status after SIGKILL, also sent by the kernel to a container that is out of memory."""
SKEW = 60
"""The maximum assumed clock skew between the host and Marathon, in seconds."""
_STARTUP = 180
"""Seconds after which a server has outlived what ended the one before it. InnoDB waits 100 s for a locked file."""
_OF_ONE_ATTEMPT = 3
"""The most lines that a server logs for each attempt to lock a file."""
_ENDED_READ = 30
"""The most ended containers that are inspected, the newest first."""

KILLED = KnownCause(
    "mysql.killed",
    "the server was killed",
    hint="a restart of Docker, docker kill and the end of a task also cause this. Only if dmesg shows oom-killer, "
    "raise mysql.mem",
    on_host="dmesg | tail -n 50",
    source="bash(1): the exit status 137 is 128 + SIGKILL",
    kind=Kind.EFFECT,
)
ENDED = KnownCause(
    "mysql.ended",
    "the server ended for an unknown reason",
    hint="read the log of its container",
    on_host=LOG,
    source="`docker inspect`",
    kind=Kind.EFFECT,
)
DATA_DENIED = KnownCause(
    "mysql.data-denied",
    "the running server may not write to its data",
    hint="make the user that runs the server the owner of {directory} again. Until then the server cannot open "
    "further tables",
    on_host="chown -R {uid} {directory} && chmod -R u+rwX {directory}",
    source="provoked on the lab: tests/lab/troubles",
)
DATA_GONE = KnownCause(
    "mysql.data-gone",
    "the data of the running server is no longer in its directory",
    hint="move or mount the data back to {directory}, or take a backup now. Until then do not restart the server: "
    "it would "
    "initialise an empty database",
    on_host="ls -la {directory} {directory}/..",
    source="docker-entrypoint.sh of docker-library/mysql",
)


def deployed(cluster: ExaminedCluster) -> MarathonApp | None:
    """Return MySQL's app if the site has one and it should run. Raises ServiceError."""
    site = cluster.site
    if site.mysql.image not in site.images or not site.having("marathon"):
        return None
    apps = (MarathonApp.of(app) for app in listed_apps(cluster) if app["id"] == app_id(site.mysql.app))
    return next((app for app in apps if app.instances), None)


def containers(cluster: ExaminedCluster) -> list[MySqlContainer]:
    """Return the app's running and recently ended containers on its host, the newest first. Raises FactUnknown."""
    host = cluster.host(data_host(cluster.site).name)
    rows = host.value(AllContainers()) or ()
    ended = [row for row in rows if not row.status.startswith("Up")]
    chosen = [row for row in rows if row not in ended[_ENDED_READ:]]
    inspected = map(MySqlContainer.of, host.existing(InspectedContainer(row.id) for row in chosen))
    own = [container for container in inspected if container.app == app_id(cluster.site.mysql.app)]
    return sorted(own, key=lambda container: container.started, reverse=True)


def finding(site: Site, cause: KnownCause, evidence: str, **values: object) -> Finding:
    """Return a finding about MySQL's app. It involves the host with the data, whose own findings may explain it."""
    host = data_host(site).name
    values = {"host": host, "directory": site.mysql.volume or DATA, **values}
    return cause.finding(app_id(site.mysql.app), evidence, involves=[host], severity=None, **values)


@cluster_rule(Area.MYSQL, "ended containers", KILLED, ENDED, *KNOWN, *OF_IMAGES)
def ended(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find why the last container ended, unless its successor has run long enough or is healthy.

    Containers from before the last change of the app's configuration are ignored, since an upgrade ends them.
    """
    app = deployed(cluster)
    if app is None or any(_has_lasted(task.state, task.started_at, cluster.time) for task in app.tasks):
        return
    since = datetime.fromisoformat(app.changed_at or app.version).timestamp() - SKEW
    own = [item for item in containers(cluster) if datetime.fromisoformat(item.started).timestamp() > since]
    last = next((container for container in own if not container.running), None)
    if not own or _has_outlasted(cluster, own[0]):
        return
    host = cluster.host(data_host(cluster.site).name)
    log = host.value(ContainerLog((last or own[0]).id, LINES))
    lines = [mask(line)[:400] for line in log.lines] if log else []
    if last is None:  # no server has ended yet, but the first may be waiting for a locked file
        for known, line in logged(lines[-_OF_ONE_ATTEMPT:], [DATA_IN_USE]):
            yield finding(cluster.site, known, f"{line} (container {own[0].short})")
        return
    for cause in of_log(cluster.site, last, lines):
        if cause.id in (KILLED.id, ENDED.id) and last is not own[0]:  # a mere restart has a successor that runs
            continue
        if cause.id == KILLED.id:
            yield with_restart(cluster, host, cause, last.finished)
        else:
            yield cause


def _has_outlasted(cluster: ExaminedCluster, newest: MySqlContainer) -> bool:
    """Return whether a container has run for so long that the end of its predecessor explains nothing."""
    if not newest.running:
        return False
    now = cluster.host(data_host(cluster.site).name).need(Clock()).now
    return now - datetime.fromisoformat(newest.started).timestamp() > _STARTUP


def _has_lasted(state: str, started_at: str | None, now: float) -> bool:
    """Return whether a task is healthy or, without a known health, has run for more than `SKEW` seconds."""
    if state == "running" and started_at:  # the app may have no health check
        return now - datetime.fromisoformat(started_at).timestamp() > SKEW
    return state == "healthy"


def of_log(site: Site, container: MySqlContainer, lines: Sequence[str]) -> Iterator[Finding]:
    """Yield the causes in the log of an exited container; if there are none, its last lines as evidence."""
    name = f"container {container.short}, {container.status}"
    revealed = {cause: f"{line} ({name})" for cause, line in logged(lines, (*KNOWN, *OF_IMAGES))}
    if container.out_of_memory:
        revealed[TOO_LITTLE_MEMORY] = name
    if not revealed and container.exit_code == SIGKILL:
        revealed[KILLED] = name
    if not revealed:
        errors = [line for line in lines if "[ERROR]" in line]  # the first is the cause; notes of the shutdown follow
        revealed[ENDED] = f"{name}: " + ("\n".join(errors[:8] or lines[-1:]) or "it printed nothing")
    for cause, evidence in revealed.items():
        yield finding(site, cause, evidence, container=container.short)


@cluster_rule(Area.MYSQL, "data directory", DATA_DENIED, DATA_GONE)
def data(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find a running server whose directory was moved away, or given to another user. Its open files hide both."""
    site, app = cluster.site, deployed(cluster)
    if app is None or not any(_has_lasted(task.state, task.started_at, cluster.time) for task in app.tasks):
        return
    host = cluster.host(data_host(site).name)
    for container in (item.details for item in containers(cluster) if item.running and item.details):
        directory = container.mounts.get(DATA)
        if directory is None:
            continue
        host.load([PathStatus(directory), DirectoryEntries(directory), Processes()])
        table = host.need(Processes())
        family = (container.pid, *table.children(container.pid))
        servers = host.existing(Process(pid) for pid in table.named("mysqld|mariadbd") if pid in family)
        if not servers:  # the entrypoint still prepares the directory
            continue
        entries = host.value(DirectoryEntries(directory))
        if not entries:
            evidence = f"{directory} is {'missing' if entries is None else 'empty'}"
            yield finding(site, DATA_GONE, evidence, directory=directory)
            continue
        uid = servers[0].uid
        own = [entry for entry in entries if entry.name in ("ibdata1", "mysql", site.mysql.database)]
        if denied := [file for file in (host.need(PathStatus(directory)), *own) if not _may_write(uid, file)]:
            file = denied[0]
            evidence = f"{file.path} has the owner {file.uid} and the mode {file.mode:o}, and the server runs as {uid}"
            yield finding(site, DATA_DENIED, evidence, directory=directory, uid=uid)


def _may_write(uid: int, file: HostFile) -> bool:
    """Return whether `uid` may write to a file. Its groups are not read, so a group-writable file counts."""
    if file.uid == uid:
        return uid == 0 or bool(file.mode & 0o200)
    return uid == 0 or bool(file.mode & 0o022)
