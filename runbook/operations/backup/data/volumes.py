"""Docker's and Mesos' volumes: where a host has them, and how an app gets a restored one.

Each task gets a new anonymous volume, as for an image's `VOLUME`. So its files return in a named volume, which is
added to the app. Source: volume/local/local.go of Docker.
"""

import re
from collections.abc import Iterable
from copy import deepcopy
from dataclasses import dataclass

import msgspec

from runbook._util.decoding import from_builtins
from runbook._util.shell_text import Sh, sh
from runbook.errors import BackupError
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.host import HostFacts
from runbook.operations.backup.data.directory import AppDirectory
from runbook.places.files import is_database
from runbook.places.place import Place
from runbook.places.survey import flatten_name
from runbook.places.volumes import VOLUME_NAME, Storage, data_volumes
from runbook.services.marathon.definitions import App
from runbook.services.marathon.normal_form import docker_of
from runbook.services.mesos.host_names import host_names
from runbook.site import Site
from runbook.store import Backup

_LAYER = "/@layer"


class DataOrigin(msgspec.Struct, frozen=True, omit_defaults=True):
    """Where an archive is from: facts of its entry.

    path: on the host. That of an anonymous volume changes with each task, so it has `/@APP/INSIDE` instead.
    source: the path on the host, if it is not `path`. volume, driver: those of Docker; the driver `local` is left out.
    inside: the path of an anonymous volume in its container. is_file: it is a single file.
    is_layer: it has a container's own files, under the path `/@APP/@layer`; `inside` is then `/`.
    container: for such a volume or layer of no app, the name of its container.
    has_database: such a layer has a file of one. Any other may have only what its container writes at each start.
    """

    host: str
    path: str
    source: str = ""
    volume: str = ""
    driver: str = ""
    inside: str = ""
    is_file: bool = False
    is_layer: bool = False
    container: str = ""
    has_database: bool = False

    @classmethod
    def for_place(cls, place: Place) -> DataOrigin:
        """Return the origin of a place's copy, unless it is a single file."""
        volume = place.volume
        if not volume.ends_with_container:
            return cls(place.host, place.path, volume=place.docker_name, driver=volume.driver)
        is_layer = volume.storage is Storage.LAYER
        path = f"/@{flatten_name(place.owner)}{_LAYER if is_layer else volume.mounted_at}"
        container = place.container.name if place.container and not place.owner.startswith("/") else ""
        origin = cls(place.host, path, place.path, place.docker_name, volume.driver, volume.mounted_at)
        return origin.changed(is_layer=is_layer, container=container, has_database=any(map(is_database, place.files)))

    def changed(self, **fields: object) -> DataOrigin:
        return msgspec.structs.replace(self, **fields)

    @classmethod
    def of(cls, backup: Backup, entry: str) -> DataOrigin:
        """Return the origin of an entry. Raises BackupError if its facts are malformed."""
        try:
            origin = from_builtins(backup.entry(entry).facts, cls)
        except msgspec.ValidationError as error:
            raise BackupError(f"backup {backup.id} is damaged: {entry}: {error}", "use another backup") from error
        if origin.volume and not VOLUME_NAME.fullmatch(origin.volume):
            raise BackupError(f"backup {backup.id} is damaged: {entry}: invalid volume name", "use another backup")
        return origin

    @property
    def name(self) -> AppDirectory:
        """What its entry and its item are named after."""
        return AppDirectory(self.host, self.path)


def locate_volume(host: HostFacts, name: str) -> str:
    """Return the directory that a local volume of Docker has, or would get. Raises FactUnknown."""
    root = host.need(DockerInfo()).values.get("Docker Root Dir", "/var/lib/docker")
    return f"{root}/volumes/{name}/_data"


def create_volume_script(name: str) -> Sh:
    """Return the sh text that creates a local volume of Docker, unless it exists."""
    return sh(t"cat >/dev/null\ndocker volume create --name {name}\n")


@dataclass(frozen=True)
class StandIn:
    """The named volume on a host that takes the files of an app's anonymous volume at `inside`."""

    app: str
    host: str
    inside: str

    @property
    def volume(self) -> str:
        """Its name."""
        return f"runbook_{flatten_name(self.app)}__{flatten_name(self.inside)}"


def list_stand_ins(backup: Backup) -> dict[str, StandIn]:
    """Return, by entry, the stand-in of each anonymous volume that had files."""
    empty = backup.manifest.health("data").empty
    origins = {entry: DataOrigin.of(backup, entry) for entry in backup.names("data/")}
    return {
        entry: StandIn(backup.entry(entry).facts["apps"][0], origin.host, origin.inside)
        for entry, origin in origins.items()
        if origin.inside and not (origin.is_layer or origin.container) and origin.name.item not in empty
    }


def with_stand_ins(site: Site, definition: App, stand_ins: Iterable[StandIn]) -> App:
    """Return an app that mounts those of the stand-ins that are its own, and runs only on their hosts."""
    own = [stand_in for stand_in in stand_ins if stand_in.app == definition["id"]]
    if not own or not docker_of(definition):
        return definition
    app = deepcopy(definition)
    container, docker = app["container"], docker_of(app)
    taken = {volume.mounted_at for volume in data_volumes(app) if volume.storage is not Storage.ANONYMOUS}
    volumes = {stand_in.inside: stand_in.volume for stand_in in own if stand_in.inside not in taken}
    if not volumes:
        return definition
    # Docker refuses two mounts at one path, so a declared anonymous volume goes.
    container["volumes"] = [item for item in container.get("volumes") or () if item.get("containerPath") not in volumes]
    docker["parameters"] = [
        *(pair for pair in docker.get("parameters") or () if not _declares_volume(pair, volumes)),
        *({"key": "volume", "value": f"{volume}:{inside}"} for inside, volume in sorted(volumes.items())),
    ]
    hosts = {stand_in.host for stand_in in own}
    pattern = "|".join(sorted(re.escape(slave) for slave, host in host_names(site).items() if host in hosts))
    constraints = list(app.get("constraints") or ())
    if not any(words[:2] == ["hostname", "CLUSTER"] for words in constraints):
        constraints.append(["hostname", "LIKE", pattern])
    if len(hosts) > 1 and ["hostname", "UNIQUE"] not in constraints:
        constraints.append(["hostname", "UNIQUE"])
    return app | {"constraints": constraints}


def _declares_volume(parameter: App, paths: Iterable[str]) -> bool:
    return parameter.get("key") in ("volume", "v") and str(parameter.get("value")).split(":")[0] in paths
