"""Ask Marathon and Mesos what keeps data on the hosts: apps, pods, and the tasks of any framework."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from runbook.cluster.cluster import Cluster
from runbook.engine.gates.tasks import app_of
from runbook.errors import ServiceError
from runbook.places.place import FRAMEWORK
from runbook.places.survey import DataOwner
from runbook.places.volumes import list_volumes
from runbook.services.marathon.definitions import App, tied_to
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.questions import defined_pods, listed_apps
from runbook.services.mesos.host_names import host_name, host_names
from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.questions import leader_state
from runbook.site import Site


@dataclass(frozen=True)
class ReportedOwners:
    """The `owners` of data, and the names of the `frameworks` by id. `problem`: why Mesos has listed no tasks."""

    owners: Sequence[DataOwner]
    frameworks: Mapping[str, str]
    problem: str = ""

    @classmethod
    def ask(cls, site: Site) -> ReportedOwners:
        """Ask Marathon, and then the leading master. Raises ServiceError if the site's Marathon does not answer."""
        names = host_names(site)
        apps = [_describe_app(site, names, app) for app in _list_apps(site)]
        if not site.having("mesos_master"):
            return cls(apps, {})
        try:
            with Cluster(site) as cluster:
                state = leader_state(cluster)
        except ServiceError as error:
            return cls(apps, {}, error.message)
        frameworks = {framework.id: framework.name for framework in state.frameworks if framework.name}
        return cls([*apps, *_describe_tasks(state, names, {app.name for app in apps})], frameworks)


def _list_apps(site: Site) -> list[App]:
    """Return Marathon's apps and pods; none on a site without Marathon, whose containers still have data."""
    try:
        with Cluster(site) as cluster:
            return [*listed_apps(cluster), *defined_pods(cluster)]
    except ServiceError:
        if site.having("marathon"):
            raise
        return []


def _describe_app(site: Site, names: Mapping[str, str], app: App) -> DataOwner:
    """Return an app or a pod. Its data may be on every slave that may have run it."""
    slaves = [host.name for host in site.having("mesos_slave")]
    if "containers" in app:
        return DataOwner(app["id"], list_volumes(app), slaves, runs=True)
    tasks = [task for task in MarathonApp.of(app).tasks if task.may_run]
    container, tied = app.get("container"), names.get(tied_to(app))
    has_docker = container and container.get("type") != "MESOS"
    docker_hosts = sorted({names.get(task.host, task.host) for task in tasks if task.host and has_docker})
    return DataOwner(app["id"], list_volumes(app), [tied] if tied else slaves, docker_hosts, bool(tasks))


def _describe_tasks(state: ClusterState, names: Mapping[str, str], apps: set[str]) -> Iterator[DataOwner]:
    """Yield each live task that has volumes or a container. One of an app may run an earlier definition."""
    hosts = {slave.id: host_name(slave, names) for slave in state.slaves}
    for task in state.live_tasks:
        volumes, host = list_volumes(task.definition), hosts.get(task.slave_id)
        if host and (volumes or task.in_docker):
            owner = app_of(task.id) if app_of(task.id) in apps else FRAMEWORK + (task.framework or task.framework_id)
            yield DataOwner(owner, volumes, [host], [host] if task.in_docker else [], runs=True)
