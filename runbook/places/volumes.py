"""What a definition or a container mounts, and which of that is writable data outside the sandbox.

    >>> host_data({"container": {"volumes": [{"containerPath": "/db", "hostPath": "/opt/db", "mode": "RW"}]}})
    ('/opt/db',)

Sources: `Volume`, `ContainerInfo` and `Resource.DiskInfo` in mesos.proto, and Docker::run in src/docker/docker.cpp, of
Mesos; Marathon's pages on persistent volumes, external volumes, and pods; the reference of `docker run`.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any

from runbook.places.system import is_host_own

Json = Mapping[str, Any]

SANDBOX = "/mnt/mesos/sandbox"
"""The mount point of a task's sandbox: the default of mesos-slave's `sandbox_directory`."""
ANONYMOUS_NAME = re.compile(r"[0-9a-f]{64}")
"""The names that Docker gives to volumes that have none."""
_SANDBOX_ON_HOST = re.compile(r"/slaves/[^/]+/frameworks/[^/]+/executors/[^/]+/runs/[^/]+(/|$)")
_BLOCK_DEVICE = re.compile(r"/dev/((s|v|xv|h)d[a-z]+\d*|(md|rbd|drbd|dm-|nvme)\d\w*|(mapper|disk)/(?!control$).+)")
_FORMS = ("external", "image", "persistent", "secret", "source")
"""The fields by which a declared volume is no path. Marathon may list them as null."""
VOLUME_NAME = re.compile(r"[A-Za-z0-9][\w.-]*", re.ASCII)


class Storage(StrEnum):
    """How a volume is provided. The value precedes its name in a description."""

    PATH = ""
    NAMED = "Docker volume"
    INHERITED = "volumes of container"
    ANONYMOUS = "anonymous volume at"
    PERSISTENT = "persistent volume"
    EXTERNAL = "external volume"
    LAYER = "the container's own files"
    UNKNOWN = "unknown"
    SANDBOX = "sandbox at"
    MEMORY = "tmpfs at"
    HOST = "the host's"


_NO_DATA = (Storage.SANDBOX, Storage.MEMORY, Storage.HOST)


@dataclass(frozen=True, order=True)
class DataVolume:
    """A mount or volume. `name` is its path on the host, its name, or else the path at which it is mounted."""

    storage: Storage
    name: str
    driver: str = ""
    mounted_at: str = ""
    is_writable: bool = True

    def __str__(self) -> str:
        text = f"{self.storage} {self.name}".strip() + (f" (driver {self.driver})" if self.driver else "")
        return text if self.is_writable else f"{text} (read-only)"

    @property
    def ends_with_container(self) -> bool:
        """Whether the next container gets an empty one, on whichever host it starts."""
        return self.storage in (Storage.ANONYMOUS, Storage.LAYER)

    @property
    def is_per_task(self) -> bool:
        """Whether each task gets a volume of its own, so that two tasks never share it."""
        return self.storage is Storage.PERSISTENT or self.ends_with_container

    @property
    def is_per_host(self) -> bool:
        """Whether the same declaration can mean other data on another host. A driver can be a local one."""
        return self.storage in (Storage.PATH, Storage.NAMED, Storage.INHERITED, Storage.UNKNOWN)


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
    return tuple(volume for volume in list_volumes(definition) if volume.is_writable)


def list_volumes(definition: Json) -> tuple[DataVolume, ...]:
    """Return all that may be data, sorted: also what is only read, such as a file that a task fetches from its host."""
    readers = (_find_container_volumes, _find_fetched_files, _find_persistent_volumes, _find_pod_volumes)
    volumes = {volume for read in readers for volume in read(definition)}
    volumes.update(volume for volume, _, _ in list_mounted(definition))
    return tuple(sorted(volume for volume in volumes if volume.storage not in _NO_DATA))


def _mark_access(volumes: Iterable[DataVolume], *, is_writable: bool) -> Iterator[DataVolume]:
    return (replace(volume, is_writable=is_writable) for volume in volumes)


def _is_writable(volume: Json) -> bool:
    return str(volume.get("mode")).upper() != "RO" and not volume.get("readOnly")


def _classify_host_path(path: str, mounted_at: str) -> Iterator[DataVolume]:
    """Yield the volume for a path of the host. A relative one starts in the sandbox."""
    path = posixpath.normpath(re.sub(r"^/+", "/", path))
    if path.split("/")[0] not in ("", "..") or _SANDBOX_ON_HOST.search(path):
        yield DataVolume(Storage.SANDBOX, mounted_at, mounted_at=mounted_at)
    elif _BLOCK_DEVICE.fullmatch(path):
        yield DataVolume(Storage.UNKNOWN, f"content of {path}", mounted_at=mounted_at)
    else:
        yield DataVolume(Storage.HOST if is_host_own(path) else Storage.PATH, path, mounted_at=mounted_at)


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
    """Yield the volumes of an app or task, from its `volumes` and its Docker parameters."""
    executor = definition.get("executor")  # an object in a task of Mesos, a path in an app of Marathon
    of_executor = executor.get("container") if isinstance(executor, Mapping) else None
    container = definition.get("container") or of_executor or {}
    docker = container.get("docker") or {}
    parameters = [(str(pair.get("key")).lstrip("-"), str(pair.get("value"))) for pair in docker.get("parameters") or ()]
    driver = dict(parameters).get("volume-driver") or docker.get("volume_driver") or docker.get("volumeDriver") or ""
    for volume in container.get("volumes") or ():
        yield from _mark_access(_parse_declared_volume(volume, driver), is_writable=_is_writable(volume))
    for key, value in parameters:
        if key in ("volume", "v"):
            yield from _parse_volume_option(value, driver)
        elif key == "mount":
            yield from _parse_mount_option(value)
        elif key == "volumes-from":
            yield from _parse_volumes_from(value)
        elif key == "device":
            yield from _classify_host_path(value.partition(":")[0], "")
        elif key == "env-file":
            yield from _mark_access(_classify_host_path(value, ""), is_writable=False)


def _find_fetched_files(app: Json) -> Iterator[DataVolume]:
    """Yield the files of its host that Mesos copies into the sandbox of each task of an app."""
    for uri in (*(app.get("uris") or ()), *(item.get("uri") for item in app.get("fetch") or ())):
        if (path := str(uri).removeprefix("file://")).startswith("/"):
            yield from _mark_access(_classify_host_path(path, ""), is_writable=False)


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
    elif volume.get("secret") or volume.get("image") or source.keys() & {"secret", "sandbox_path"}:
        yield DataVolume(Storage.SANDBOX, inside, mounted_at=inside)  # Mesos provides it anew for each task
    elif source or volume.keys() - {"containerPath", "container_path", "hostPath", "host_path", "mode", *_FORMS}:
        yield DataVolume(Storage.UNKNOWN, f"volume at {inside}", mounted_at=inside)
    elif inside.startswith("/"):
        yield from _classify_source("", inside, driver)


def _parse_volume_option(text: str, driver: str) -> Iterator[DataVolume]:
    """Yield the volume in the value of `--volume`: [SOURCE:]TARGET[:OPTIONS]."""
    parts = text.split(":")
    options = parts.pop() if len(parts) > 1 and not parts[-1].startswith("/") else ""
    volumes = _classify_source(":".join(parts[:-1]), parts[-1], driver)
    return _mark_access(volumes, is_writable="ro" not in options.lower().split(","))


def _parse_mount_option(text: str) -> Iterator[DataVolume]:
    """Yield the volume, unless it is a tmpfs, in the value of `--mount`: KEY[=VALUE],…"""
    fields = {key.strip().lower(): value for key, _, value in (field.partition("=") for field in text.split(","))}
    read_only = fields.get("readonly", fields.get("ro", "false")).lower() in ("", "1", "t", "true")
    if fields.get("type") != "tmpfs":
        inside = fields.get("target") or fields.get("destination") or fields.get("dst") or ""
        source = fields.get("source") or fields.get("src") or ""
        volumes = _classify_source(source, inside, fields.get("volume-driver", ""))
        yield from _mark_access(volumes, is_writable=not read_only)


def _parse_volumes_from(text: str) -> Iterator[DataVolume]:
    """Yield the volume in the value of `--volumes-from`: CONTAINER[:MODE]."""
    name, _, mode = text.partition(":")
    yield DataVolume(Storage.INHERITED, name, is_writable=mode.lower() != "ro")


def _find_persistent_volumes(task: Json) -> Iterator[DataVolume]:
    """Yield the persistent volumes of a TaskInfo. In the state of a master, `resources` has only the sums."""
    resources = task.get("resources")
    for resource in resources if isinstance(resources, list) else ():
        disk = resource.get("disk") or {}
        if "persistence" in disk:
            volume = disk.get("volume") or {}
            inside = str(volume.get("container_path") or disk["persistence"].get("id"))
            yield DataVolume(Storage.PERSISTENT, inside, mounted_at=inside, is_writable=_is_writable(volume))


# pods of Marathon


def _find_pod_volumes(definition: Json) -> Iterator[DataVolume]:
    """Yield the persistent and host volumes of a pod, given its definition or its status."""
    pod = definition.get("spec") or definition  # the status of a pod contains its definition
    mounts = [mount for container in pod.get("containers") or () for mount in container.get("volumeMounts") or ()]
    for volume in pod.get("volumes") or ():
        uses = [mount for mount in mounts if mount.get("name") == volume.get("name")]
        for mount in uses or [{}]:
            inside, is_writable = str(mount.get("mountPath") or ""), _is_writable(mount)
            if volume.get("persistent") is not None:
                yield DataVolume(Storage.PERSISTENT, str(volume.get("name")), "", inside, is_writable)
            elif volume.get("host"):
                yield from _mark_access(_classify_host_path(volume["host"], inside), is_writable=is_writable)


# docker inspect


def list_mounted(container: Json) -> Iterator[tuple[DataVolume, str, str]]:
    """Yield all that a container of `docker inspect` mounts, each with its path on the host and its name in Docker.

    `Mounts` is complete. Only if that is empty do the requested volumes count, which lack a path unless they are one.
    """
    variables = dict(entry.partition("=")[::2] for entry in (container.get("Config") or {}).get("Env") or ())
    sandbox, host = variables.get("MESOS_SANDBOX", SANDBOX), container.get("HostConfig") or {}
    for mount in container.get("Mounts") or ():
        for volume in _mark_access(_parse_mount(mount, sandbox), is_writable=mount.get("RW", True)):
            path = volume.name if volume.storage is Storage.PATH else mount.get("Source") or ""
            yield volume, path, mount.get("Name") or ""
    requested = [] if container.get("Mounts") else list(_list_requested(host))
    for device in host.get("Devices") or ():
        requested += _classify_host_path(device["PathOnHost"], device["PathInContainer"])
    for volume in requested:
        if volume.mounted_at != sandbox:
            yield volume, volume.name if volume.storage is Storage.PATH else "", ""


def _parse_mount(mount: Json, sandbox: str) -> Iterator[DataVolume]:
    """Yield the volume for one entry of `Mounts`. `sandbox`: the path of that in the container."""
    inside, name = posixpath.normpath(mount.get("Destination") or "/"), mount.get("Name") or ""
    driver = "" if mount.get("Driver") == "local" else mount.get("Driver") or ""
    if inside == sandbox:
        yield DataVolume(Storage.SANDBOX, inside, mounted_at=inside)
    elif mount.get("Type") == "tmpfs":
        yield DataVolume(Storage.MEMORY, inside, mounted_at=inside)
    elif mount.get("Type") not in (None, "bind", "volume"):
        yield DataVolume(Storage.UNKNOWN, f"{mount['Type']} at {inside}", mounted_at=inside)
    elif ANONYMOUS_NAME.fullmatch(name):
        yield DataVolume(Storage.ANONYMOUS, inside, driver, inside)
    else:
        yield from _classify_source(name or mount.get("Source") or "", inside, driver)


def _list_requested(host: Json) -> Iterator[DataVolume]:
    """Yield the volumes that the `HostConfig` of a container asks for."""
    for bind in host.get("Binds") or ():
        yield from _parse_volume_option(bind, host.get("VolumeDriver") or "")
    for mount in host.get("Mounts") or ():
        if mount.get("Type") != "tmpfs":
            volumes = _classify_source(mount.get("Source") or "", mount.get("Target") or "", "")
            yield from _mark_access(volumes, is_writable=not mount.get("ReadOnly"))
    for other in host.get("VolumesFrom") or ():
        yield from _parse_volumes_from(other)
