"""The requests that `status` and the rules send to Marathon. Each is sent once per reading of the cluster."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from runbook.cluster.cluster import Cluster, question
from runbook.errors import ServiceError
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.apps.rollback import rollback_command
from runbook.services.marathon.client import TIMEOUTS, InstanceView, Marathon
from runbook.services.marathon.definitions import App, app_of
from runbook.services.marathon.instances.checks import join_times, views_of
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
def joined(cluster: Cluster) -> dict[str, float | None]:
    """Return when each standby joined the election (`join_times`). Raises ServiceError."""
    return join_times(cluster.site)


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
def deployments(cluster: Cluster) -> Sequence[Mapping[str, Any]]:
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
        return {item["id"]: rollback_command(marathon, item) for item in deployments(cluster)[:_ROLLBACKS]}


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
    """Return a client for the instances that have answered, so that a silent one is not awaited again."""
    hosts = [cluster.site.host(view.name) for view in instance_views(cluster) if not view.problem]
    if not hosts:
        raise ServiceError("Marathon does not answer", "run `runbook status SITE`")
    return Marathon.of(cluster.site, hosts)
