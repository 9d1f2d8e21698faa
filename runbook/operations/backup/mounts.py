"""List the mounts of running containers. Apps do not declare them all: Docker adds one for an image's `VOLUME`."""

import posixpath
from dataclasses import dataclass

from runbook.hosts.facts.containers import ContainerDetails, running_containers
from runbook.hosts.facts.host import HostFacts
from runbook.services.common.host_data import Storage, data_volumes, is_host_access


@dataclass(frozen=True, order=True)
class LiveMount:
    """A mount at the path `inside` of a container. `source` is its path on the host; `volume` is Docker's name."""

    inside: str
    source: str
    volume: str
    is_writable: bool
    driver: str = ""

    def __str__(self) -> str:
        if self.volume:
            return f"the Docker volume at {self.inside} ({self.source or self.volume})"
        return f"{self.source}, mounted at {self.inside}"


def list_mounts(container: ContainerDetails) -> list[LiveMount]:
    """Return the mounts of a container, except its sandbox, a tmpfs, and paths such as /proc that keep no data."""
    mounts = []
    for mount in container.inspected.get("Mounts") or ():
        as_writable = {"Config": container.inspected.get("Config"), "Mounts": [{**mount, "RW": True}]}
        for volume in data_volumes(as_writable):
            inside, is_writable = posixpath.normpath(volume.mounted_at), bool(mount.get("RW", True))
            if volume.storage is not Storage.PATH:
                mounts.append(LiveMount(inside, mount.get("Source") or "", volume.name, is_writable, volume.driver))
            elif not is_host_access(volume.name):
                mounts.append(LiveMount(inside, volume.name, "", is_writable))
    return sorted(mounts)


def find_containers(host: HostFacts, app: str) -> list[ContainerDetails]:
    """Return the running containers of the app with this id. Raises FactUnknown, and the errors of a connection."""
    containers = host.existing((running_containers(host) or {}).values())
    return [container for container in containers if container.environment.get("MARATHON_APP_ID") == app]
