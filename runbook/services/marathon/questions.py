"""The questions to Marathon. A reading of the cluster asks each once."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

from runbook.cluster.cluster import Cluster, client_question, question
from runbook.errors import NotFound, SecretsUnknown, ServiceError
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import FileTree
from runbook.secrets.definitions import list_task_secrets, reads_host_variables
from runbook.services.common.zookeeper_session import read_children, session_of
from runbook.services.marathon.client import TIMEOUTS, InstanceView, Marathon
from runbook.services.marathon.definitions import App, app_of, app_of_task
from runbook.services.marathon.instances.checks import (
    Instances,
    MarathonFramework,
    MarathonMember,
    StoredState,
    find_misled_standbys,
    other_settings,
    resolve_announced,
    views_of,
)
from runbook.services.marathon.model import MarathonApp, seconds
from runbook.services.marathon.task_history import KnownTask, merge_tasks
from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.questions import last_statuses, leader_state, slave_hosts, slave_tasks
from runbook.services.mesos.slave.sandbox import TaskOutput, read_output
from runbook.site import Site
from runbook.site.app_chapters import is_demonstration, own_apps
from runbook.site.secret_files import directory_of

_CLOCKS = 2.0
"""Seconds by which the clock of a slave may lag behind that of Marathon."""
LOG_BYTES = 32_768
"""How much of the end of a task's output is read by default."""


@question
def instance_views(cluster: Cluster) -> list[InstanceView]:
    """Ask each instance, record in the reading whether it answered, and return the reports. Raises SecretError."""
    timeouts = replace(TIMEOUTS, read=cluster.patience or TIMEOUTS.read)
    with Marathon.of(cluster.site, timeouts=timeouts) as marathon:
        views = views_of(cluster.site, marathon)
    for view in views:
        cluster.note("marathon", view.name, view.error)
    return views


@question
def marathon_instances(cluster: Cluster, *, ask_zookeeper: bool = True, renamable: tuple[str, ...] = ()) -> Instances:
    """Ask every instance and ZooKeeper. Raises ServiceError if ZooKeeper does not answer.

    Without `ask_zookeeper`, ZooKeeper is asked only if an instance answers: before the first rollout it may not run
    yet, and the attempt would take ten seconds.
    `renamable`: the hosts whose hostname the caller would correct. Only under such a leader is a standby `misled`.
    """
    site, views = cluster.site, {view.name: view for view in instance_views(cluster)}
    answered = any(view.problem is None for view in views.values())
    path, members = _read_election(site) if answered or ask_zookeeper else (Instances.path, ())
    misled = tuple(find_misled_standbys(site, views, members, renamable))
    aliases = {member.address: resolve_announced(site, views, member.address) for member in members}
    members = tuple(replace(member, address=aliases[member.address]) for member in members)
    return Instances(views, members, path, site.marathon.version, misled, aliases)


@question
def election_members(cluster: Cluster) -> tuple[MarathonMember, ...]:
    """Return the members of the election, the leader first. Raises ServiceError if ZooKeeper does not answer."""
    return _read_election(cluster.site)[1]


def _read_election(site: Site) -> tuple[str, tuple[MarathonMember, ...]]:
    """Read and return the election's znode and members, leader first. Without members, name all searched znodes."""
    paths = [f"{site.marathon.zk_path}/{name}" for name in ("leader-curator", "leader")]
    with session_of(site) as zookeeper:
        for path in paths:
            members = (MarathonMember.parse(name, data) for name, data in read_children(zookeeper, path).items())
            if ordered := tuple(sorted(filter(None, members))):
                return path, ordered
    return " or ".join(paths), ()


@question
def join_times(cluster: Cluster) -> dict[str, float | None]:
    """Return when the instance on each host joined the election; None for the working leader. Raises ServiceError."""
    instances = marathon_instances(cluster)
    hosts = {view.address: name for name, view in instances.views.items()}
    times: dict[str, float | None] = {}
    with session_of(cluster.site) as zookeeper:
        for member in instances.members:
            if member.address in hosts and (znode := zookeeper.exists(f"{instances.path}/{member.znode}")):
                times[hosts[member.address]] = znode.created
    if instances.leader:
        times[instances.leader] = None
    return times


@question
def marathon_framework(cluster: Cluster, *, with_flags: bool = True) -> MarathonFramework:
    """Ask the leaders of Marathon and Mesos. Raises ServiceError if one of them does not answer.

    `with_flags`: as for `other_settings`. Before chapter 4, a working Marathon may still lack a declared flag.
    """
    info = leader_info(cluster)
    settings = tuple(other_settings(cluster.site, info, with_flags=with_flags))
    name = str(info.get("name") or "marathon")
    return MarathonFramework(name, info.get("frameworkId"), leader_state(cluster), settings)


@question
def stored_state(cluster: Cluster) -> StoredState:
    """Return the sizes of the znodes in which Marathon keeps its state. Raises ServiceError."""
    with session_of(cluster.site) as zookeeper:
        return StoredState(dict(_read_znode_sizes(zookeeper, f"{cluster.site.marathon.zk_path}/state")))


def _read_znode_sizes(zookeeper: KazooClient, path: str, below: str = "") -> Iterator[tuple[str, int]]:
    """Yield the relative path and size in bytes of each znode below `path`/`below`, except parents without data.

    Up to Marathon 1.3 the znodes are in one directory, later in a tree.
    """
    try:
        names = [f"{below}{name}" for name in zookeeper.get_children(f"{path}/{below}".rstrip("/"))]
    except NoNodeError:
        return
    for name, request in [(name, zookeeper.exists_async(f"{path}/{name}")) for name in names]:
        stat = request.get()
        if stat is None:
            continue  # deleted meanwhile
        if stat.dataLength or not stat.numChildren:  # otherwise it is only a directory
            yield name, stat.dataLength
        if stat.numChildren:
            yield from _read_znode_sizes(zookeeper, path, f"{name}/")


def declared_instances(site: Site) -> dict[str, int]:
    """Return the least number of instances of the own apps and of MySQL, by key. No demonstration is needed."""
    needed = (key for key in own_apps(site) if not is_demonstration(key, site.apps[key]))
    declared = {key: app_of(site, key).get("instances") or 0 for key in needed}
    if site.mysql.image in site.images:
        declared[site.mysql.app] = site.mysql.instances
    return declared


@question
def known_tasks(cluster: Cluster, *slaves: str) -> tuple[list[KnownTask], dict[str, ServiceError]]:
    """Ask the leader, Marathon and these `slaves` for their tasks. Return them, and the error of each that is silent.

    Live tasks come first, then the one that ended last.
    """
    silent: dict[str, ServiceError] = {}

    def ask[T](who: str, question: Callable[[Cluster], T]) -> T | None:
        try:
            return question(cluster)
        except ServiceError as error:
            silent[who] = error
            return None

    leader = ask("the leading master", leader_state) or ClusterState("", [], [])
    statuses = ask("the leading master's operator API", last_statuses) if leader.pid else None
    apps = ask("Marathon", listed_apps) if cluster.site.having("marathon") else None
    hosts = dict(slave_hosts(cluster))
    hosts |= {slave.id: hosts.get(slave.address, slave.hostname) for slave in leader.slaves}
    records, listed = list(leader.all_tasks), {task.id for task in leader.all_tasks}
    for host, answer in slave_tasks(cluster, *slaves, live=not leader.pid).items():
        if isinstance(answer, ServiceError):
            silent[host] = answer
            continue
        for task in answer:
            hosts[task.slave_id] = host
            if task.id not in listed:
                records.append(task)
    return merge_tasks(records, apps or (), hosts, statuses), silent


@question
def kept_definitions(cluster: Cluster, app: str) -> list[App]:
    """Return every version of an app that Marathon has kept. Raises ServiceError."""
    with answering_client(cluster) as marathon:
        return marathon.definitions(app)


def read_task_log(
    cluster: Cluster,
    task: KnownTask,
    stream: str,
    most: int = LOG_BYTES,
    facts: HostFacts | None = None,
    *,
    unknown_ok: bool = False,
) -> tuple[list[str], int]:
    """Return the masked lines in the last `most` bytes of a task's `stdout` or `stderr`, and the size of that file.

    The task's host is read afresh, unless several calls share its `facts`. Raises NotFound, StepFailed,
    HostUnreachable, and ServiceError if Marathon does not tell which secrets to mask. Unless `unknown_ok`, raises
    SecretsUnknown if they can no longer be known.
    """
    site = cluster.site
    if task.host not in site.names.values():
        hint = "its slave is not in the parameter file, or no longer answers"
        raise NotFound(f"the host of {task.id} is unknown: {task.host}", hint)
    definitions = kept_definitions(cluster, task.app) if app_of_task(task.id) and site.having("marathon") else []
    if not unknown_ok and (reason := _explain_unknown_secrets(task, definitions)):
        message = f"the log of {task.id} is not shown, because it cannot be masked: {reason}"
        raise SecretsUnknown(message, f"read it in `runbook board`, or in its sandbox on {task.host}")
    # Nothing tells which version an ended task ran.
    secrets = {secret for definition in definitions for secret in list_task_secrets(definition)}

    def read(host: HostFacts) -> tuple[TaskOutput | None, list[str]]:
        files = host.value(FileTree(directory_of(task.app))) if app_of_task(task.id) else None
        in_files = [file.text.strip() for file in files or () if file.kind == "file"]  # Marathon does not know these
        return read_output(site, host, task.id, stream, most, task.executor), in_files

    output, in_files = cluster.hosts.only(task.host).examine_checked(lambda fresh: read(facts or fresh))[task.host]
    if output is None:
        hint = "a task that was never launched has none, and a slave removes old sandboxes"
        raise NotFound(f"{task.host} has no {stream} of {task.id}", hint)
    return output.mask([*secrets, *in_files]), output.size


def _explain_unknown_secrets(task: KnownTask, definitions: Sequence[App]) -> str:
    """Return why these versions of its app may lack a secret of a task; empty if they do not."""
    if not definitions:
        return "Marathon has no definition of its app"
    times = (seconds(time) for app in definitions for time in (app.get("version"), MarathonApp.of(app).changed_at))
    if (began := task.started or task.ended) and began + _CLOCKS < min(filter(None, times), default=0.0):
        return "it is older than every version that Marathon has of its app"
    if any(map(reads_host_variables, definitions)):
        return "Docker has read its variables from a file"
    return ""


def answering_client(cluster: Cluster) -> Marathon:
    """Return a client. If the reading `skips_silent`, it is for the instances that have answered."""
    if not cluster.skips_silent:
        return _client(cluster)
    hosts = [cluster.site.host(view.name) for view in instance_views(cluster) if not view.problem]
    if not hosts:
        raise ServiceError("Marathon does not answer", "run `runbook status SITE`")
    return Marathon.of(cluster.site, hosts)


@question
def _client(cluster: Cluster) -> Marathon:
    """One client for a reading: it remembers the instance that answers, so a dead one delays only one question."""
    return Marathon.of(cluster.site)


leader_info = client_question(answering_client, Marathon.info)
defined_apps = client_question(answering_client, Marathon.apps)
listed_apps = client_question(answering_client, Marathon.apps_with_tasks)
deployed_app = client_question(answering_client, Marathon.app)
app_if_deployed = client_question(answering_client, Marathon.find)
app_versions = client_question(answering_client, Marathon.versions)
definition_at = client_question(answering_client, Marathon.definition_at)
defined_pods = client_question(answering_client, Marathon.pods)
group_dependencies = client_question(answering_client, Marathon.group_dependencies)
listed_tasks = client_question(answering_client, Marathon.tasks)
running_deployments = client_question(answering_client, Marathon.deployments)
launch_queue = client_question(answering_client, Marathon.queue)
