"""Find the data that tasks keep in volumes which no definition shows, because their image declares them.

Docker gives each container a new, empty volume for a `VOLUME` of its image, and Mesos removes it with the container.
So whatever ends such a task loses that data. Sources: the Dockerfile reference; `Docker::rm` in Mesos' docker.cpp.
"""

from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase

from runbook.engine.hosts import Hosts
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.containers import running_containers
from runbook.hosts.facts.files import DirectoryEntries
from runbook.hosts.facts.processes import TASK_ID
from runbook.services.common.host_data import ANONYMOUS_NAME, DataVolume, Storage
from runbook.services.marathon.model import MarathonApp, MarathonTask
from runbook.services.marathon.normal_form import docker_of
from runbook.services.mesos.host_names import host_names
from runbook.site import Site

UNREAD = DataVolume(Storage.PATH, "any VOLUME of its image (could not be read)")


def find_image_volumes(
    site: Site, apps: Mapping[str, MarathonApp], tasks: Iterable[MarathonTask]
) -> dict[str, frozenset[DataVolume]]:
    """Read the hosts of the running Docker tasks, and return by task id the anonymous volumes that have files.

    A task on a host that cannot be read gets `UNREAD`. Tasks without such data are left out. `apps`: by id.
    """
    running = [task for task in tasks if task.may_run and docker_of(apps[task.app].raw)]
    if not running:
        return {}
    names = host_names(site)
    places = {task.id: names.get(task.host, task.host) for task in running}
    answers = _read_hosts(site, places.values())
    found = {}
    for task in running:
        answer = answers.get(places[task.id])
        volumes = [UNREAD] if answer is None or isinstance(answer, Unknown) else answer.get(task.id, [])
        if kept := frozenset(volume for volume in volumes if not _is_disposable(site, task.app, volume)):
            found[task.id] = kept
    return found


def _is_disposable(site: Site, app: str, volume: DataVolume) -> bool:
    return any(fnmatchcase(f"{app}:{volume.mounted_at}", pattern) for pattern in site.marathon.disposable_volumes)


def _read_hosts(site: Site, names: Iterable[str]) -> Mapping[str, dict[str, list[DataVolume]] | Unknown]:
    with Hosts.of(site) as hosts:
        return hosts.only(*names).examine(_read_anonymous_volumes)


def _read_anonymous_volumes(host: HostFacts) -> dict[str, list[DataVolume]]:
    """Return the anonymous volumes with files of a host's containers, by task id. Raises FactUnknown."""
    mounts = [
        (container.environment[TASK_ID], mount)
        for container in host.existing((running_containers(host) or {}).values())
        if TASK_ID in container.environment
        for mount in container.inspected.get("Mounts") or ()
        if mount.get("RW", True) and ANONYMOUS_NAME.fullmatch(mount.get("Name") or "")
    ]
    host.load(DirectoryEntries(mount["Source"]) for _, mount in mounts)
    volumes: dict[str, list[DataVolume]] = {}
    for task, mount in mounts:
        if _has_files(host, mount["Source"]):
            inside = mount["Destination"]
            volumes.setdefault(task, []).append(DataVolume(Storage.ANONYMOUS, inside, mounted_at=inside))
    return volumes


def _has_files(host: HostFacts, directory: str) -> bool:
    """Return whether a directory has anything but empty directories. Raises FactUnknown."""
    entries = host.value(DirectoryEntries(directory)) or ()
    if any(entry.kind != "directory" for entry in entries):
        return True
    listings = [DirectoryEntries(entry.path) for entry in entries]
    host.load(listings)
    return any(host.value(listing) for listing in listings)
