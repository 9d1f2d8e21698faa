"""The sources of the board for one site, each with connections of its own."""

from collections import deque
from collections.abc import Callable, Collection, Mapping
from contextlib import ExitStack
from functools import cache
from typing import Any, cast

from runbook.cluster.causes.diagnosis import Diagnosis
from runbook.cluster.cluster import Cluster
from runbook.hosts.ssh import routes
from runbook.overview.status import ClusterStatus
from runbook.pages.board import readers
from runbook.pages.board.sources import Source
from runbook.pages.board.state import MarathonEvent, MesosState
from runbook.services.marathon.client import Marathon
from runbook.services.mesos.client import masters_of
from runbook.services.zookeeper.questions import monitored_members
from runbook.site import Role, Site
lazy from runbook.engine.hosts import Hosts
lazy from runbook.services.registry.client import Registry

Changed = Callable[[Source[Any]], None]

Sources = Mapping[str, Source[Any]]
"""The sources by name: `zookeeper`, `masters`, `mesos`, `marathon`, `events`, `containers`, `registry`, `causes`."""


def sources_of(site: Site, changed: Changed, only: Collection[str] = ()) -> Sources:
    """Return unstarted sources for the site's roles, or those in `only`. Also make this process use its SSH routes."""
    routes.use(site)
    sources: dict[str, Source[Any]] = {}

    def add(name: str, read: Callable[[Any], None], interval: float, client: Any = None) -> None:
        close = client.close if client else lambda: None
        sources[name] = Source(name, read, interval, changed, close, close)

    def needs(role: Role, *names: str) -> bool:
        return any(name in only for name in names) if only else bool(site.having(role))

    if needs("zookeeper", "zookeeper"):
        add("zookeeper", lambda publish: publish(monitored_members(Cluster(site))), 5.0)
    if needs("mesos_master", "masters", "mesos"):
        ensemble, masters = masters_of(site), masters_of(site)
        add("masters", lambda publish: publish(readers.mesos_masters(site, ensemble)), 5.0, ensemble)
        add("mesos", lambda publish: publish(readers.mesos_state(masters, site)), 3.0, masters)
    if needs("marathon", "marathon", "events"):
        marathon, stream = Marathon.of(site), Marathon.of(site)

        def mesos() -> MesosState | None:
            source = sources.get("mesos")
            return cast(MesosState, source.reading.data) if source else None

        events: deque[MarathonEvent] = deque(maxlen=readers.EVENTS)
        add("marathon", lambda publish: publish(readers.marathon_state(marathon, mesos, site)), 5.0, marathon)
        add("events", lambda publish: readers.marathon_events(stream, publish, events), 2.0, stream)
    if needs("docker", "containers"):
        sources["containers"] = _create_containers_source(site, changed)
    if needs("registry", "registry"):
        sources["registry"] = _create_registry_source(site, changed)
    add("causes", lambda publish: publish(_diagnose_cluster(site)), 30.0)
    return {name: sources[name] for name in only or sources}


def _create_containers_source(site: Site, changed: Changed) -> Source[Any]:
    """Return a source, not yet started, that lists the containers of the Docker hosts over SSH every 15 seconds."""
    hosts = Hosts.of(site, "docker")
    return Source(
        "containers", lambda publish: publish(readers.docker_containers(hosts)), 15.0, changed, release=hosts.close
    )


def _create_registry_source(site: Site, changed: Changed) -> Source[Any]:
    """Return a source, not yet started, that reads the registry's repositories every two minutes, and probes it."""

    def read(publish: Callable[[Any], None]) -> None:
        with Registry.of(site) as registry:  # its secrets are resolved here: without them, only this source fails
            readers.registry_repositories(registry, publish, gradually=not source.has_read)

    opened = ExitStack()
    connect = cache(lambda: opened.enter_context(Registry.of(site)))
    source: Source[Any] = Source("registry", read, 120.0, changed, release=opened.close, probe=lambda: connect().ping())
    return source


def _diagnose_cluster(site: Site) -> Diagnosis:
    return ClusterStatus.ask(site, explain=True, compare=False).diagnosis or Diagnosis()
