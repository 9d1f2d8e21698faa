"""The questions to Marathon. A reading of the cluster asks each once."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

from runbook.cluster.cluster import Cluster, question
from runbook.errors import ServiceError
from runbook.services.common.zookeeper_session import read_children, session_of
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.apps.rollback import rollback_command
from runbook.services.marathon.client import TIMEOUTS, InstanceView, Marathon
from runbook.services.marathon.definitions import App, app_of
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
from runbook.services.mesos.questions import leader_state
from runbook.site import Site
from runbook.site.app_chapters import is_demonstration, own_apps

_ROLLBACKS = 5
"""Each takes several requests."""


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


@question
def leader_info(cluster: Cluster) -> Mapping[str, Any]:
    """Return the leader's `/v2/info`. Raises ServiceError."""
    with answering_client(cluster) as marathon:
        return marathon.info()


@question
def defined_apps(cluster: Cluster) -> list[App]:
    """Return all apps, without their tasks. Raises ServiceError."""
    with answering_client(cluster) as marathon:
        return marathon.apps()


@question
def deployed_app(cluster: Cluster, name: str) -> App:
    """Return an app with its tasks. Raises NotFound, and other ServiceErrors."""
    with answering_client(cluster) as marathon:
        return marathon.app(name)


@question
def app_if_deployed(cluster: Cluster, name: str) -> App | None:
    """Return an app with its tasks; None if Marathon has none of that name. Raises ServiceError."""
    with answering_client(cluster) as marathon:
        return marathon.find(name)


@question
def listed_apps(cluster: Cluster) -> list[App]:
    """Return all apps with their counts, tasks and last failures. Raises ServiceError."""
    with answering_client(cluster) as marathon:
        return marathon.apps_with_tasks()


@question
def definition_at(cluster: Cluster, name: str, version: str) -> App | None:
    """Return an app's definition of that version, if Marathon still has it. Raises ServiceError."""
    with answering_client(cluster) as marathon:
        return marathon.definition_at(name, version)


@question
def running_deployments(cluster: Cluster) -> Sequence[Mapping[str, Any]]:
    """Return the deployments that are running. Raises ServiceError."""
    with answering_client(cluster) as marathon:
        return marathon.deployments()


@question
def launch_queue(cluster: Cluster) -> Sequence[Mapping[str, Any]]:
    """Return the apps whose tasks wait to be launched. Raises ServiceError."""
    with answering_client(cluster) as marathon:
        return marathon.queue()


@question
def rollback_commands(cluster: Cluster) -> dict[str, str]:
    """Return the command that rolls back each of the first deployments, by id; empty if it might harm data."""
    with answering_client(cluster) as marathon:
        return {item["id"]: rollback_command(marathon, item) for item in running_deployments(cluster)[:_ROLLBACKS]}


@question
def capacity(cluster: Cluster) -> ClusterCapacity:
    """Return the slaves as Marathon sees them. Raises ServiceError."""
    slaves = ClusterCapacity(leader_state(cluster).slaves)
    with answering_client(cluster) as marathon:
        return slaves.seen_by(marathon)


def declared_instances(site: Site) -> dict[str, int]:
    """Return the least number of instances of the own apps and of MySQL, by key. No demonstration is needed."""
    needed = (key for key in own_apps(site) if not is_demonstration(key, site.apps[key]))
    declared = {key: app_of(site, key).get("instances") or 0 for key in needed}
    if site.mysql.image in site.images:
        declared[site.mysql.app] = site.mysql.instances
    return declared


def answering_client(cluster: Cluster) -> Marathon:
    """Return a client. If the reading `skips_silent`, it is for the instances that have answered."""
    if not cluster.skips_silent:
        return Marathon.of(cluster.site)
    hosts = [cluster.site.host(view.name) for view in instance_views(cluster) if not view.problem]
    if not hosts:
        raise ServiceError("Marathon does not answer", "run `runbook status SITE`")
    return Marathon.of(cluster.site, hosts)
