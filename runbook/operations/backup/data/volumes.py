"""Docker's and Mesos' volumes: where a host has them, and how an app gets a restored one.

Each task gets a new anonymous volume, as for an image's `VOLUME`. So its files return in a named volume, which is
added to the app. Sources: volume/local/local.go of Docker; `getPersistentVolumePath` of Mesos; `LocalVolumeId` of
Marathon.
"""

import re
from collections.abc import Iterable
from copy import deepcopy
from dataclasses import dataclass

import msgspec

from runbook._util.decoding import from_builtins
from runbook.errors import BackupError
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.files import matching_files
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.ssh.shell import quote
from runbook.operations.backup.data.directory import AppDirectory
from runbook.services.common.host_data import Storage, data_volumes
from runbook.services.marathon.definitions import App
from runbook.services.marathon.normal_form import docker_of
from runbook.services.mesos.host_names import host_names
from runbook.site import Site
from runbook.store import Backup

VOLUME_NAME = re.compile(r"[A-Za-z0-9][\w.-]*", re.ASCII)
_PERSISTENT = re.compile(r"/volumes/roles/[^/]+/[^/#]+#[^/#]+#[0-9a-f-]{36}$")


class DataOrigin(msgspec.Struct, frozen=True, omit_defaults=True):
    """Where an archive is from: facts of its entry.

    path: on the host. That of an anonymous volume changes with each task, so it has `/@APP/INSIDE` instead.
    source: the path on the host, if it is not `path`. volume, driver: those of Docker; the driver `local` is left out.
    inside: the path of an anonymous volume in its container. is_file: it is a single file.
    """

    host: str
    path: str
    source: str = ""
    volume: str = ""
    driver: str = ""
    inside: str = ""
    is_file: bool = False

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


def create_volume_script(name: str) -> str:
    """Return the sh text that creates a local volume of Docker, unless it exists."""
    return f"cat >/dev/null\ndocker volume create --name {quote(name)}\n"


def find_persistent_volumes(host: HostFacts, work_dir: str, app: str) -> list[str]:
    """Return the directories of an app's persistent volumes on a slave. Raises FactUnknown."""
    found = matching_files(host, f"{work_dir}/volumes/roles/*/{_flatten(app)}#*")
    return [file.path for file in found if is_persistent_volume(file.path)]


def is_persistent_volume(path: str) -> bool:
    return bool(_PERSISTENT.search(path)) and "/../" not in path


def name_anonymous(app: str, inside: str) -> str:
    """Return the `path` of an anonymous volume's origin."""
    return f"/@{_flatten(app)}{inside}"


def _flatten(path: str) -> str:
    return re.sub(r"[^A-Za-z0-9.-]", "_", path.strip("/"))


@dataclass(frozen=True)
class StandIn:
    """The named volume on a host that takes the files of an app's anonymous volume at `inside`."""

    app: str
    host: str
    inside: str

    @property
    def volume(self) -> str:
        """Its name."""
        return f"runbook_{_flatten(self.app)}__{_flatten(self.inside)}"


def list_stand_ins(backup: Backup) -> dict[str, StandIn]:
    """Return, by entry, the stand-in of each anonymous volume that had files."""
    empty = backup.manifest.health("data").empty
    origins = {entry: DataOrigin.of(backup, entry) for entry in backup.names("data/")}
    return {
        entry: StandIn(backup.entry(entry).facts["apps"][0], origin.host, origin.inside)
        for entry, origin in origins.items()
        if origin.inside and origin.name.item not in empty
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
