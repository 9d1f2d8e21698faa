"""How the board reads each system. Each function is run by the thread of one source (`sources`)."""

import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Any

from runbook._util.wording import duration
from runbook.cluster.causes import ExaminedCluster
from runbook.errors import ServiceError
from runbook.hosts.facts import Unknown
from runbook.pages.board.sources import Publish
from runbook.pages.board.state import (
    Containers,
    MarathonEvent,
    MarathonState,
    MastersState,
    MesosState,
    RegistryState,
    RepositoryRecord,
    WaitingApp,
)
from runbook.pages.workers import Throttle
from runbook.secrets import mask
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.apps.staying_up import judge_apps, list_deaths
from runbook.services.marathon.apps.waiting import summary
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.model import MarathonTask
from runbook.services.mesos.client import Masters
from runbook.services.mesos.host_names import names_of_slaves
from runbook.services.mesos.questions import election
from runbook.site import Site
lazy from runbook.engine.hosts import Hosts
lazy from runbook.services.docker.client import container_records, containers_on, problems
lazy from runbook.services.marathon.instances.checks import views_of
lazy from runbook.services.registry.client import Registry

EVENTS = 500
"""Number of events that are kept."""
REPOSITORIES = 1000
"""Maximum number of repositories whose images are read: each costs several requests."""
EXPLAINED = 20
"""Maximum number of waiting apps for which a reason is determined: each app is compared with all slaves."""


def mesos_masters(site: Site, masters: Masters) -> MastersState:
    """Ask each master, and ZooKeeper for the replicas of the registry's log."""
    views, listed = masters.views(), None
    with suppress(ServiceError):
        listed = election(ExaminedCluster(site))
    return MastersState(views, None if listed is None else len(listed.replicas), site.quorum, listed)


def mesos_state(masters: Masters, site: Site | None = None) -> MesosState:
    """Read the state of the cluster from the leading master. With `site`, also find the host of each slave."""
    leader = masters.leader()
    cluster = leader.cluster()
    known = names_of_slaves(site, cluster) if site else {}
    return MesosState(cluster, leader.draining(), known)


# Marathon


def marathon_state(
    marathon: Marathon, mesos: Callable[[], MesosState | None], site: Site | None = None
) -> MarathonState:
    """Read apps, deployments and queue. `mesos` returns the last state of Mesos, which shows why apps wait or die.

    With `site`, the leader is recognised under any name.
    """
    apps, queue = marathon.apps_with_tasks(), marathon.queue()
    waiting = list(_explain_queue(marathon, queue, mesos())) if queue else []
    views = views_of(site, marathon) if site else marathon.views()
    return MarathonState(views, apps, marathon.deployments(), waiting, list_dying(apps, mesos()))


def list_dying(apps: Sequence[Mapping[str, Any]], mesos: MesosState | None) -> frozenset[str]:
    """Return the ids of the apps whose tasks keep dying. Without the state of Mesos, none is known."""
    if mesos is None:
        return frozenset()
    now = time.time()
    return frozenset(item.app.id for item in judge_apps(apps, list_deaths(apps, lambda: mesos.cluster, now), now))


def _explain_queue(
    marathon: Marathon, queue: Sequence[Mapping[str, Any]], mesos: MesosState | None
) -> Iterator[WaitingApp]:
    """Yield each app of the launch queue with why it waits. For the first `EXPLAINED`, this may query Marathon."""
    slaves = ClusterCapacity(mesos.cluster.slaves).seen_by(marathon) if mesos else None
    for position, item in enumerate(queue):
        name, count, delay = item["app"]["id"], item["count"], item["delay"]["timeLeftSeconds"]
        reason = f"failed before: next attempt in {duration(delay)}" if delay else ""
        if not reason and slaves is not None and position < EXPLAINED:
            reason = reason_to_wait(item["app"], marathon.tasks(name), slaves)
        yield WaitingApp(name, count, reason)


def reason_to_wait(app: Mapping[str, Any], tasks: Sequence[Mapping[str, Any]], slaves: ClusterCapacity) -> str:
    """Return why the next task of an app waits: which slaves have room, or what most of them lack."""
    return summary(slaves.place(app, map(MarathonTask.of, tasks)))


def marathon_events(
    marathon: Marathon, publish: Publish[Sequence[MarathonEvent]], events: deque[MarathonEvent]
) -> None:
    """Add each event of Marathon's bus to the front of `events`, and publish them all, until the connection ends."""
    for content in marathon.events():
        if content is not None:
            events.appendleft(event_of(content))
        publish(tuple(events))


_SUBJECTS = ("appId", "app_id", "runSpecId", "id")
"""The fields that may name the app. Events about instances, from 1.4 on, have `runSpecId` (`Events.scala`)."""


def event_of(content: Mapping[str, Any]) -> MarathonEvent:
    """Parse an event of Marathon's event bus. Its timestamp is in ISO 8601 (Marathon's documentation, 'Event Bus')."""
    plan = content.get("plan") or {}
    target = content.get("appDefinition") or {}
    app = next((str(content[name]) for name in _SUBJECTS if str(content.get(name, "")).startswith("/")), "")
    details = [
        str(content[name]).removeprefix("TASK_").lower()
        for name in ("taskStatus", "condition", "reason", "alive", "healthy", "groupId", "remoteAddress")
        if content.get(name) not in (None, "")
    ]
    details += [mask(str(content[name])) for name in ("host", "taskId", "instanceId", "message") if content.get(name)]
    details.append(str(plan.get("id") or ("" if app else content.get("id", ""))))
    moment = content.get("timestamp")
    return MarathonEvent(
        datetime.fromisoformat(moment).timestamp() if moment else 0.0,
        str(content.get("eventType", "")).removesuffix("_event").replace("_", " "),
        app or str(target.get("id", "")),
        " · ".join(filter(None, details)),
    )


# Docker and the registry


def docker_containers(hosts: Hosts) -> Containers:
    """Ask each host over SSH, and return the running containers and the errors of the hosts that failed."""
    answers = hosts.examine(containers_on)
    unreachable = (host for host, answer in answers.items() if isinstance(answer, Unknown) and answer.unreachable)
    return Containers(container_records(answers), problems(answers), frozenset(unreachable))


def registry_repositories(registry: Registry, publish: Publish[RegistryState], *, gradually: bool = True) -> None:
    """Publish all repositories, with the details of the first `REPOSITORIES`.

    `gradually`: also publish the names first, and then the details as they are read.
    """
    records = {name: RepositoryRecord(name) for name in registry.repositories()}
    if gradually:
        publish(tuple(records.values()))
    progress = Throttle(1.0)
    for name in list(records)[:REPOSITORIES]:
        with suppress(ServiceError):  # deleted meanwhile, or damaged: its details stay unknown
            records[name] = _read_repository(registry, name)
        if gradually and progress():
            publish(tuple(records.values()))
    publish(tuple(records.values()))


def _read_repository(registry: Registry, name: str) -> RepositoryRecord:
    """Read a repository's images, and return its tag count, its size in bytes, and its newest image's time."""
    tags = registry.tags(name, missing_ok=True)
    digests = {digest for digest in registry.map(lambda tag: registry.find_digest(name, tag), tags) if digest}
    manifests = registry.map(lambda digest: registry.cached_manifest(name, digest), digests)
    configs = registry.map(lambda manifest: registry.image_config(name, manifest), manifests)
    blobs = {blob.digest: blob.size or 0 for manifest in manifests for blob in manifest.blobs}
    created = [config.created.timestamp() for config in configs if config.created]
    return RepositoryRecord(name, len(tags), sum(blobs.values()), max(created, default=None))
