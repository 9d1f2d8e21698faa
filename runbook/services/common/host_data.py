"""Find the data that a task keeps outside its sandbox, for all code that ends, moves, restarts or adds a task.

    >>> host_data({"container": {"volumes": [{"containerPath": "/db", "hostPath": "/opt/db", "mode": "RW"}]}})
    ('/opt/db',)

Sources: `Volume`, `ContainerInfo` and `Resource.DiskInfo` in mesos.proto, and Docker::run in src/docker/docker.cpp, of
Mesos; Marathon's pages on persistent volumes, external volumes, and pods; the reference of `docker run`.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

Json = Mapping[str, Any]

SANDBOX = "/mnt/mesos/sandbox"
"""The mount point of a task's sandbox: the default of mesos-slave's `sandbox_directory`."""
ANONYMOUS_NAME = re.compile(r"[0-9a-f]{64}")
"""The names that Docker gives to volumes that have none."""
_SANDBOX_ON_HOST = re.compile(r"/slaves/[^/]+/frameworks/[^/]+/executors/[^/]+/runs/[^/]+(/|$)")
_HOST_ACCESS = re.compile(
    r"/|/dev(/log)?|/etc/(localtime|timezone)|(/var)?/run|/var/log(/journal)?|/var/lib/docker(/containers)?"
    r"|/(proc|sys|cgroup)(/.*)?|/.*\.sock"
)


class Storage(StrEnum):
    """How a volume is provided. The value precedes its name in a description."""

    PATH = ""
    NAMED = "Docker volume"
    INHERITED = "volumes of container"
    ANONYMOUS = "anonymous volume at"
    PERSISTENT = "persistent volume"
    EXTERNAL = "external volume"


@dataclass(frozen=True, order=True)
class DataVolume:
    """A writable volume outside the sandbox."""

    storage: Storage
    name: str
    driver: str = ""
    mounted_at: str = ""

    def __str__(self) -> str:
        return f"{self.storage} {self.name}".strip() + (f" (driver {self.driver})" if self.driver else "")

    @property
    def is_per_task(self) -> bool:
        """Whether each task gets a volume of its own, so that two tasks never share it."""
        return self.storage in (Storage.PERSISTENT, Storage.ANONYMOUS)

    @property
    def is_per_host(self) -> bool:
        """Whether the same declaration can mean other data on another host. A driver can be a local one."""
        return self.storage in (Storage.PATH, Storage.NAMED, Storage.INHERITED)


def host_data(definition: Json) -> tuple[str, ...]:
    """Describe all writable data outside the sandbox, sorted. The result is empty for a stateless definition.

    `definition` is an app or a pod of Marathon, a task of Mesos, or one container of `docker inspect`.
    """
    return tuple(sorted({str(volume) for volume in data_volumes(definition)}))


def with_data(data: Iterable[str]) -> str:
    """Return the words that name the data of a task after its name; none for a stateless task."""
    return f" with data in {names}" if (names := ", ".join(data)) else ""


def data_volumes(definition: Json) -> tuple[DataVolume, ...]:
    """Return the volumes that `host_data` describes."""
    readers = (_find_container_volumes, _find_persistent_volumes, _find_pod_volumes, _find_inspected_volumes)
    return tuple(sorted({volume for read in readers for volume in read(definition)}))


def read_paths(app: Json) -> tuple[str, ...]:
    """Return the paths of its host that an app of Marathon only reads, sorted: volumes, and files that it fetches."""
    container = app.get("container") or {}
    volumes = [volume for volume in container.get("volumes") or () if not _is_writable(volume)]
    paths = [volume.name for declared in volumes for volume in _parse_declared_volume(declared, "")]
    for pair in (container.get("docker") or {}).get("parameters") or ():
        source, _, rest = str(pair.get("value")).partition(":")
        key = str(pair.get("key")).lstrip("-")
        if key == "env-file" or (key in ("volume", "v") and "ro" in re.split("[:,]", rest)):
            paths.append(source)
    uris = [*(app.get("uris") or ()), *(item.get("uri") for item in app.get("fetch") or ())]
    paths += [str(uri).removeprefix("file://") for uri in uris]
    return tuple(sorted({path for path in paths if path.startswith("/") and not is_host_access(path)}))


def is_host_access(path: str) -> bool:
    """Return whether a path is one that agents for monitoring and logs mount to watch the host, not to keep data."""
    return bool(_HOST_ACCESS.fullmatch(path))


def _is_writable(volume: Json) -> bool:
    return str(volume.get("mode")).upper() != "RO" and not volume.get("readOnly")


def _classify_host_path(path: str, mounted_at: str) -> Iterator[DataVolume]:
    """Yield the volume for a host path, unless it is in the sandbox, where a relative path starts."""
    path = posixpath.normpath(re.sub(r"^/+", "/", path))
    if path.split("/")[0] in ("", "..") and not _SANDBOX_ON_HOST.search(path):
        yield DataVolume(Storage.PATH, path, mounted_at=mounted_at)


def _classify_source(source: str, mounted_at: str, driver: str) -> Iterator[DataVolume]:
    """Yield the volume that Docker mounts for `source`: a path, a named volume, or an anonymous one."""
    if not source:
        yield DataVolume(Storage.ANONYMOUS, mounted_at, mounted_at=mounted_at)
    elif source.startswith(("/", "../")):
        yield from _classify_host_path(source, mounted_at)
    else:
        yield DataVolume(Storage.NAMED, source, "" if driver == "local" else driver, mounted_at)


# apps of Marathon, tasks of Mesos


def _find_container_volumes(definition: Json) -> Iterator[DataVolume]:
    """Yield the writable volumes of an app or task, from its `volumes` and its Docker parameters."""
    executor = definition.get("executor")  # an object in a task of Mesos, a path in an app of Marathon
    of_executor = executor.get("container") if isinstance(executor, Mapping) else None
    container = definition.get("container") or of_executor or {}
    docker = container.get("docker") or {}
    parameters = [(str(pair.get("key")).lstrip("-"), str(pair.get("value"))) for pair in docker.get("parameters") or ()]
    driver = dict(parameters).get("volume-driver") or docker.get("volume_driver") or docker.get("volumeDriver") or ""
    for volume in filter(_is_writable, container.get("volumes") or ()):
        yield from _parse_declared_volume(volume, driver)
    for key, value in parameters:
        if key in ("volume", "v"):
            yield from _parse_volume_option(value, driver)
        elif key == "mount":
            yield from _parse_mount_option(value)
        elif key == "volumes-from":
            yield from _parse_volumes_from(value)


def _parse_declared_volume(volume: Json, driver: str) -> Iterator[DataVolume]:
    """Yield the data volume, if any, for one entry of `container.volumes` of Marathon or Mesos."""
    inside = str(volume.get("containerPath") or volume.get("container_path") or "")
    source = volume.get("source") or {}
    outside = volume.get("hostPath") or volume.get("host_path") or (source.get("host_path") or {}).get("path")
    if volume.get("persistent") is not None:
        yield DataVolume(Storage.PERSISTENT, inside, mounted_at=inside)
    elif (external := volume.get("external") or source.get("docker_volume")) is not None:
        yield DataVolume(Storage.EXTERNAL, str(external.get("name") or inside), mounted_at=inside)
    elif outside:  # with a driver, Mesos passes a relative path on as the name of a volume
        yield from _classify_source(outside, inside, driver) if driver else _classify_host_path(outside, inside)
    elif inside.startswith("/") and not (source or volume.get("secret") or volume.get("image")):
        yield from _classify_source("", inside, driver)


def _parse_volume_option(text: str, driver: str) -> Iterator[DataVolume]:
    """Yield the writable volume, if any, in the value of `--volume`: [SOURCE:]TARGET[:OPTIONS]."""
    parts = text.split(":")
    options = parts.pop() if len(parts) > 1 and not parts[-1].startswith("/") else ""
    if "ro" not in options.lower().split(","):
        yield from _classify_source(":".join(parts[:-1]), parts[-1], driver)


def _parse_mount_option(text: str) -> Iterator[DataVolume]:
    """Yield the writable volume, if any, in the value of `--mount`: KEY[=VALUE],…"""
    fields = {key.strip().lower(): value for key, _, value in (field.partition("=") for field in text.split(","))}
    read_only = fields.get("readonly", fields.get("ro", "false")).lower() in ("", "1", "t", "true")
    if not read_only and fields.get("type") != "tmpfs":
        inside = fields.get("target") or fields.get("destination") or fields.get("dst") or ""
        yield from _classify_source(
            fields.get("source") or fields.get("src") or "", inside, fields.get("volume-driver", "")
        )


def _parse_volumes_from(text: str) -> Iterator[DataVolume]:
    """Yield the writable volume, if any, in the value of `--volumes-from`: CONTAINER[:MODE]."""
    name, _, mode = text.partition(":")
    if mode.lower() != "ro":
        yield DataVolume(Storage.INHERITED, name)


def _find_persistent_volumes(task: Json) -> Iterator[DataVolume]:
    """Yield the persistent volumes of a TaskInfo. In the state of a master, `resources` has only the sums."""
    resources = task.get("resources")
    for resource in resources if isinstance(resources, list) else ():
        disk = resource.get("disk") or {}
        if "persistence" in disk and _is_writable(volume := disk.get("volume") or {}):
            inside = str(volume.get("container_path") or disk["persistence"].get("id"))
            yield DataVolume(Storage.PERSISTENT, inside, mounted_at=inside)


# pods of Marathon


def _find_pod_volumes(definition: Json) -> Iterator[DataVolume]:
    """Yield the writable persistent and host volumes of a pod, given its definition or its status."""
    pod = definition.get("spec") or definition  # the status of a pod contains its definition
    mounts = [mount for container in pod.get("containers") or () for mount in container.get("volumeMounts") or ()]
    for volume in pod.get("volumes") or ():
        uses = [mount for mount in mounts if mount.get("name") == volume.get("name")]
        for mount in filter(_is_writable, uses or [{}]):
            inside = str(mount.get("mountPath") or "")
            if volume.get("persistent") is not None:
                yield DataVolume(Storage.PERSISTENT, str(volume.get("name")), mounted_at=inside)
            elif volume.get("host"):
                yield from _classify_host_path(volume["host"], inside)


# docker inspect


def _find_inspected_volumes(container: Json) -> Iterator[DataVolume]:
    """Yield the volumes of a container, except its sandbox."""
    variables = dict(entry.partition("=")[::2] for entry in (container.get("Config") or {}).get("Env") or ())
    sandbox = variables.get("MESOS_SANDBOX", SANDBOX)
    return (volume for volume in _list_mounted_volumes(container) if volume.mounted_at != sandbox)


def _list_mounted_volumes(container: Json) -> Iterator[DataVolume]:
    """Yield the volumes of a container: those of `Mounts`, which is complete, or else the requested ones."""
    for mount in container.get("Mounts") or ():
        if mount.get("RW", True) and mount.get("Type") != "tmpfs":
            source = mount.get("Name") or mount.get("Source") or ""
            yield from _classify_source(source, mount.get("Destination") or "", mount.get("Driver") or "")
    if container.get("Mounts"):
        return
    host = container.get("HostConfig") or {}
    for bind in host.get("Binds") or ():
        yield from _parse_volume_option(bind, host.get("VolumeDriver") or "")
    for mount in host.get("Mounts") or ():
        if not mount.get("ReadOnly") and mount.get("Type") != "tmpfs":
            yield from _classify_source(mount.get("Source") or "", mount.get("Target") or "", "")
    for other in host.get("VolumesFrom") or ():
        yield from _parse_volumes_from(other)
