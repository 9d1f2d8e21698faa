"""Find who still uses a directory that a restore is about to replace."""

from collections.abc import Callable, Collection, Iterator
from pathlib import PurePosixPath

from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import ContainerDetails, running_containers
from runbook.hosts.facts.disks import locate_on_server
from runbook.hosts.facts.files import RealPath
from runbook.operations.backup.data.directory import AppDirectory, DirectoryState
from runbook.places.containers import name_owner
from runbook.places.host_paths import HostPaths
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.questions import app_if_deployed, defined_pods
from runbook.services.mysql.host import overlap


def check_unused(
    hosts: Hosts,
    directory: AppDirectory,
    state: DirectoryState,
    owners: Collection[str],
    read_paths: Callable[[str], HostPaths],
    *,
    is_shared: bool,
) -> CheckOutcome:
    """Check that no app among its `owners` may run, and that no container has the directory.

    If it `is_shared`, the containers of all hosts count.
    Raises ServiceError, FactUnknown, and the errors of a connection.
    """
    names = sorted(name for name in owners if name.startswith("/"))
    if active := _list_active(hosts, names):
        text = f"{', '.join(active)} has a task, or may start one"
        return CheckOutcome(False, text, hint="scale it to 0, and wait until its tasks have ended", final=True)
    others = [host.name for host in hosts.having("docker") if host.name != directory.host and is_shared]
    for name in (directory.host, *others):
        host = hosts.reading(name)
        for container, mount, is_writable in _list_mounts(host):
            if name == directory.host:
                mounted, place = mount, directory.path
            else:
                mounted = locate_on_server(host, mount) or f"{hosts.site.host(name).address}:{mount}"
                place = state.location
            # A reader of a directory above sees the new files. An agent that watches the host may have `/`.
            is_affected = overlap(mounted, place) if is_writable else PurePosixPath(mounted).is_relative_to(place)
            if is_affected and read_paths(name).is_app_data(mount):
                text = f"a running container mounts {mount} on {name}"
                return CheckOutcome(False, text, hint=_advise_stopping(container, name), final=True)
    tasks = f"no task of {', '.join(names)}, and " if names else ""
    return CheckOutcome(True, f"{tasks}no container with the directory")


def _list_active(hosts: Hosts, names: Collection[str]) -> list[str]:
    """Return those of these apps and pods that have a task, or may start one."""
    with Cluster(hosts.site) as cluster:
        apps = [app for name in names if (app := app_if_deployed(cluster, name))]
        pods = [pod for pod in defined_pods(cluster) if pod["id"] in names] if len(apps) < len(names) else []
    active = [app.id for app in map(MarathonApp.of, apps) if app.instances or app.may_run]
    return active + [pod["id"] for pod in pods if (pod.get("scaling") or {}).get("instances", 1)]


def _list_mounts(host: HostFacts) -> Iterator[tuple[ContainerDetails, str, bool]]:
    """Yield each running container with the real path of each of its mounts, and whether it may write there."""
    containers = host.existing((running_containers(host) or {}).values())
    host.load(RealPath(path) for container in containers for path in container.mounts.values())
    for container in containers:
        for path in container.mounts.values():
            yield container, host.need(RealPath(path)), path in container.writable_paths


def _advise_stopping(container: ContainerDetails, host: str) -> str:
    if (owner := name_owner(container)).startswith("/"):
        return f"scale {owner} to 0, and wait until its tasks have ended"
    return f"stop it: run `docker stop {container.name}` on {host}, and start it again after the restore"
