"""Survey a cluster: every place that Docker shows, that a definition names, or that a slave keeps for a task.

Sources: volume/local/local.go of Docker; `getPersistentVolumePath` of Mesos; `LocalVolumeId` of Marathon.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from runbook._util.concurrency import run_concurrently
from runbook.engine.hosts import Hosts
from runbook.errors import RunbookError
from runbook.hosts.facts import Found, HostFacts
from runbook.hosts.facts.contained import may_have_containers
from runbook.hosts.facts.containers import AllContainers, DockerVolumes, InspectedContainer
from runbook.hosts.facts.files import FileText, HasFiles, matching_files, text_of
from runbook.places.containers import name_owner, survey_containers
from runbook.places.host_paths import HostPaths
from runbook.places.place import CONTAINER, VOLUME, NoData, Place
from runbook.places.volumes import ANONYMOUS_NAME, VOLUME_NAME, DataVolume, Storage
from runbook.site import HostParameters

CONTAINERS = DataVolume(Storage.UNKNOWN, "containers")
"""Stands for the places of a host whose Docker does not answer."""
MOUNTS = DataVolume(Storage.UNKNOWN, "mounts")
"""Stands for the places of one owner's containers on such a host."""

_OF_PROOFS = (f"{CONTAINER}runbook-scratch-", f"{CONTAINER}runbook-proof-")
_OF_MARATHON = re.compile(r"/volumes/roles/[^/]+/[^/#]+#[^/#]+#[0-9a-f-]{36}$")


@dataclass(frozen=True)
class DataOwner:
    """What Marathon or Mesos reports of an app, a pod or a task.

    hosts: the names of those on which its `volumes` may be. runs: it has a task, or may have one.
    docker_hosts: those on which it has containers; for a slave that is not in the parameters, its hostname.
    """

    name: str
    volumes: Sequence[DataVolume]
    hosts: Sequence[str]
    docker_hosts: Sequence[str] = ()
    runs: bool = False


@dataclass(frozen=True)
class PlaceSurvey:
    """The `places` of a cluster, and by name the `readings` of the hosts in which they were found."""

    places: Sequence[Place]
    readings: Mapping[str, HostFacts]

    @classmethod
    def take(
        cls,
        hosts: Hosts,
        owners: Sequence[DataOwner],
        frameworks: Mapping[str, str],
        is_wanted: Callable[[str], bool] = lambda owner: True,
    ) -> PlaceSurvey:
        """Read all hosts at once. What cannot be read becomes a place with a `problem`; nothing is raised.

        `frameworks`: their names by id. `is_wanted`: whether the places of the owner with this name are surveyed.
        """
        readings = {host.name: hosts.reading(host.name) for host in hosts}
        owners = [owner for owner in owners if is_wanted(owner.name)]

        def survey_host(host: HostParameters) -> list[Place]:
            return _HostSurvey(hosts, host, readings[host.name], owners).list_places(frameworks, is_wanted)

        places = [place for found in run_concurrently(survey_host, list(hosts)) for place in found]
        places += [place for owner in owners for place in _list_unlocated(owner, places, readings)]
        return cls([place.with_disposable(hosts.site.marathon.disposable_volumes) for place in places], readings)


def is_persistent_volume(path: str) -> bool:
    """Return whether a path is that of a persistent volume of Marathon."""
    return bool(_OF_MARATHON.search(path)) and "/../" not in path


def flatten_name(name: str) -> str:
    """Return an id or a path as one word, as Marathon has it in the names of persistent volumes."""
    return re.sub(r"[^A-Za-z0-9.-]", "_", name.strip("/"))


@dataclass(frozen=True)
class _HostSurvey:
    """The survey of one host. Docker, the slave and the host itself each fail alone."""

    hosts: Hosts
    host: HostParameters
    facts: HostFacts
    owners: Sequence[DataOwner]

    def list_places(self, frameworks: Mapping[str, str], is_wanted: Callable[[str], bool]) -> list[Place]:
        """Return the places of the wanted owners, and one without an owner for what could not be listed."""
        paths, problem = HostPaths(self.hosts.site), ""
        try:
            paths = HostPaths.read(self.hosts.site, self.facts, self.hosts.session(self.host.name).login.user)
        except RunbookError as error:
            problem = error.message
        if problem:
            places = [replace(place, problem=problem) for place in (*self._list_declared(paths), *self._list_unseen())]
        else:
            places = self._list_of_docker(paths, frameworks, is_wanted)
            places += self._drop_unmounted(list(self._list_declared(paths)), places)
            places += self._list_persistent()
        return [paths.judge(place) for place in places if not place.owner or is_wanted(place.owner)]

    def _list_unseen(self) -> Iterator[Place]:
        """Yield what stands for the containers, which cannot be listed."""
        yield Place("", self.host.name, CONTAINERS)
        for owner in self.owners:
            if self.host.name in owner.docker_hosts:
                yield Place(owner.name, self.host.name, MOUNTS)

    def _list_of_docker(
        self, paths: HostPaths, frameworks: Mapping[str, str], is_wanted: Callable[[str], bool]
    ) -> list[Place]:
        """Return the places of all containers, running or not, and the volumes that none of them mounts."""
        facts = self.facts
        try:
            facts.load([AllContainers(), DockerVolumes()])
            if "docker" not in self.host.roles and not may_have_containers(facts):
                return []
            containers = facts.existing(InspectedContainer(row.id) for row in facts.value(AllContainers()) or ())
            wanted = [container for container in containers if is_wanted(name_owner(container, frameworks))]
            places = survey_containers(facts, wanted, frameworks, self.hosts.site.backups.exclude)
            used = {mount.get("Name") for container in containers for mount in container.inspected.get("Mounts") or ()}
            used |= {volume.name for owner in self.owners for volume in owner.volumes}
            unused = {name: driver for name, driver in (facts.value(DockerVolumes()) or {}).items() if name not in used}
        except RunbookError as error:
            return [replace(place, problem=error.message) for place in self._list_unseen()]
        places = [replace(item, rule=NoData.SCRATCH) if item.owner.startswith(_OF_PROOFS) else item for item in places]
        return places + self._drop_empty([self._build_unused(paths, *item) for item in sorted(unused.items())])

    def _build_unused(self, paths: HostPaths, name: str, driver: str) -> Place:
        """Return a volume that nothing mounts. One with a name is data: a job may mount it for each run."""
        place = Place(VOLUME + name, self.host.name, DataVolume(Storage.NAMED, name, driver), docker_name=name)
        if driver:
            return replace(place, rule=NoData.LEFT_BEHIND)
        rule = NoData.LEFT_BEHIND if ANONYMOUS_NAME.fullmatch(name) else None
        return replace(place, path=paths.locate_volume(name), rule=rule)

    def _drop_empty(self, places: Sequence[Place]) -> list[Place]:
        """Return the places without those that are known to have no files."""
        self.facts.load(HasFiles(place.path) for place in places if place.path)
        return [place for place in places if not place.path or self.facts[HasFiles(place.path)] != Found(False)]

    def _list_declared(self, paths: HostPaths) -> Iterator[Place]:
        """Yield the paths and local volumes that definitions name, whether or not this host has them."""
        for owner in (owner for owner in self.owners if self.host.name in owner.hosts):
            for volume in owner.volumes:
                if volume.storage is Storage.PATH:
                    yield Place(owner.name, self.host.name, volume, volume.name)
                elif _is_local_volume(volume) and "docker" in self.host.roles:
                    yield Place(owner.name, self.host.name, volume, paths.locate_volume(volume.name), volume.name)

    def _drop_unmounted(self, declared: Sequence[Place], of_docker: Sequence[Place]) -> list[Place]:
        """Return the declared places, without the volumes whose files Docker mounts only for a running container.

        Those have options, as for NFS. If no task runs, such a volume gets a `problem`.
        """
        options = {
            place.path: place.path.removesuffix("_data") + "opts.json" for place in declared if place.docker_name
        }
        self.facts.load(map(FileText, options.values()))
        mounted = {place.path for place in of_docker if place.container and place.container.is_running}
        running = {owner.name for owner in self.owners if owner.runs}
        places = []
        for place in declared:
            try:
                text = text_of(self.facts, options[place.path]) if place.docker_name else None
            except RunbookError as error:
                places.append(replace(place, problem=error.message))
                continue
            if place.path in mounted or not re.search(r'"MountDevice":"[^"]', text or ""):
                places.append(place)
            elif place.owner not in running:
                places.append(replace(place, problem="it is not mounted; start the app"))
        return places

    def _list_persistent(self) -> list[Place]:
        """Return the persistent volumes in the slave's work directory, whichever framework has made them."""
        is_named = any(self.host.name in owner.hosts for owner in self.owners)
        if "mesos_slave" not in self.host.roles and not is_named:
            return []
        work_dir = self.hosts.site.on(self.host).mesos.slave.work_dir
        try:
            directories = matching_files(self.facts, f"{work_dir}/volumes/roles/*/*")
        except RunbookError as error:
            return [Place("", self.host.name, DataVolume(Storage.UNKNOWN, "persistent volumes"), problem=error.message)]
        apps = {flatten_name(owner.name): owner.name for owner in self.owners}
        build = partial(Place, host=self.host.name)
        owned, others = [], []
        for directory in directories:
            app, _, rest = directory.name.partition("#")
            inside = rest.partition("#")[0] or directory.name
            volume = DataVolume(Storage.PERSISTENT, inside, mounted_at=inside)
            if app in apps:
                owned.append(build(apps[app], volume=volume, path=directory.path))
            else:
                rule = NoData.LEFT_BEHIND if is_persistent_volume(directory.path) else None
                others.append(build(VOLUME + directory.name, volume=volume, path=directory.path, rule=rule))
        return owned + self._drop_empty(others)


def _is_local_volume(volume: DataVolume) -> bool:
    return volume.storage is Storage.NAMED and not volume.driver and bool(VOLUME_NAME.fullmatch(volume.name))


def _list_unlocated(owner: DataOwner, places: Sequence[Place], readings: Mapping[str, HostFacts]) -> Iterator[Place]:
    """Yield, each with its problem, what an owner has and no host has shown."""
    for slave in owner.docker_hosts:
        if slave not in readings:
            problem = "it runs on this slave, which matches no host of the parameters; add the slave to `hosts`"
            yield Place(owner.name, slave, MOUNTS, problem=problem)
    found = {place.volume.name for place in places if place.owner == owner.name and place.is_data}
    for volume in owner.volumes:
        if volume.name in found or _is_local_volume(volume):
            continue
        if volume.storage in (Storage.NAMED, Storage.EXTERNAL):
            yield Place(owner.name, "", volume, problem="no Docker container mounts it; start the app")
        elif volume.storage is Storage.PERSISTENT and owner.runs:
            yield Place(owner.name, "", volume, problem="it is in no slave's work directory")
        elif volume.storage is Storage.UNKNOWN:
            yield Place(owner.name, "", volume, problem="the runbook cannot read this kind of volume")
