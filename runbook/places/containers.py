"""The places of Docker's containers: each mount, and each container's own layer.

Docker gives each container a new layer, and a new volume for each `VOLUME` of its image. No definition shows these.
Sources: the Dockerfile reference; `docker diff`; `Docker::run` in Mesos' docker.cpp.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

from runbook.hosts.facts import FactUnknown, Found, HostFacts, Unknown
from runbook.hosts.facts.container_files import LayerChanges
from runbook.hosts.facts.containers import ContainerDetails, InspectedContainer, running_containers
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import HasFiles, LinkStatus, PathStatus
from runbook.hosts.facts.processes import TASK_ID
from runbook.places.files import find_database_directory, is_disposable
from runbook.places.place import CONTAINER, FRAMEWORK, NoData, Place
from runbook.places.system import find_above
from runbook.places.volumes import DataVolume, Storage, list_mounted

TASK_PREFIX = "mesos-"
"""The name prefix of the containers in which a slave runs tasks, as `docker ps` shows (the 2016 guide, 5.3)."""
APP_ID = "MARATHON_APP_ID"
LAYER = DataVolume(Storage.LAYER, "", mounted_at="/")

_RUN = re.compile(r"/slaves/[^/]+/frameworks/(?P<framework>[^/]+)/executors/(?P<executor>[^/]+)/runs/[^/]+$")
_RULES = {Storage.SANDBOX: NoData.SANDBOX, Storage.MEMORY: NoData.MEMORY, Storage.HOST: NoData.HOST}


def find_task(container: ContainerDetails) -> str:
    """Return the id of a container's task, or else of its executor; empty if Mesos did not start it."""
    variables, run = container.environment, _match_sandbox(container)
    if run:
        return variables.get(TASK_ID) or run["executor"]
    # An image that was committed from a task has its variables. A daemon's container may be called `mesos-slave`.
    if container.name.startswith(TASK_PREFIX) and variables.keys() & {APP_ID, TASK_ID, "MESOS_CONTAINER_NAME"}:
        return variables.get(TASK_ID) or container.name
    return ""


def name_owner(container: ContainerDetails, frameworks: Mapping[str, str] = frozendict()) -> str:
    """Return the app, the framework or the name of a container. `frameworks`: their names by id."""
    if not find_task(container):
        return CONTAINER + container.name
    if app := container.environment.get(APP_ID):
        return app
    run = _match_sandbox(container)
    return FRAMEWORK + frameworks.get(run["framework"], run["framework"]) if run else CONTAINER + container.name


def _match_sandbox(container: ContainerDetails) -> re.Match[str] | None:
    sources = (mount.get("Source") or "" for mount in container.inspected.get("Mounts") or ())
    return next(filter(None, map(_RUN.search, sources)), None)


def survey_containers(
    host: HostFacts,
    containers: Iterable[ContainerDetails],
    frameworks: Mapping[str, str] = frozendict(),
    unread: Collection[str] = (),
) -> list[Place]:
    """Return all places of these containers. It takes three SSH executions at most, however many they are.

    It reads their layers, which is slow on devicemapper. What cannot be read becomes the `problem` of its place.
    `unread`: patterns for `OWNER:layer`, of the layers that are not read.
    """
    containers = list(containers)
    host.load(InspectedContainer(name) for container in containers for name in _list_lenders(container))
    places = [place for container in containers for place in _list_places(host, container, frameworks)]
    places = [replace(place, problem="it was not read") if _is_among(place, unread) else place for place in places]
    host.load(fact for place in places if (fact := _choose_fact(place)))
    changed = [_list_changed_files(host, place) for place in places]
    roots = {
        place.container.layer_root for place, paths in zip(places, changed, strict=True) if place.container and paths
    }
    # The roots come last: one that still exists shows that its files were looked up in the right place.
    host.load([*(fact for files in changed for fact in files.values() if fact), *map(PathStatus, roots - {""})])
    return [_judge_content(host, place, files) for place, files in zip(places, changed, strict=True)]


def _is_among(place: Place, patterns: Collection[str]) -> bool:
    return place.volume == LAYER and any(fnmatchcase(f"{place.owner}:layer", pattern) for pattern in patterns)


def survey_running(host: HostFacts, names: Collection[str]) -> list[Place]:
    """Return the places of the running containers that have one of these names, tasks or runs. Raises FactUnknown."""

    def is_named(container: ContainerDetails) -> bool:
        run = container.name.removeprefix(TASK_PREFIX).rpartition(".")[2]
        task = find_task(container)
        return container.name in names or (bool(task) and (task in names or run in names))

    return survey_containers(host, filter(is_named, host.existing((running_containers(host) or {}).values())))


def _list_lenders(container: ContainerDetails) -> list[str]:
    """Return the containers whose volumes this one mounts by `--volumes-from`."""
    return [text.partition(":")[0] for text in (container.inspected.get("HostConfig") or {}).get("VolumesFrom") or ()]


def _list_places(host: HostFacts, container: ContainerDetails, frameworks: Mapping[str, str]) -> Iterator[Place]:
    """Yield the layer and the mounts of a container, with the rules that need no look at their files."""
    layer = Place(name_owner(container, frameworks), host.name, LAYER, container=container, task=find_task(container))
    yield replace(layer, rule=NoData.ENDED) if layer.has_ended else layer
    lenders = (host[InspectedContainer(name)] for name in _list_lenders(container))
    borrowed = {path for lender in lenders if isinstance(lender, Found) for path in lender.value.mounts.values()}
    for volume, path, name in list_mounted(container.inspected):
        if volume.storage is Storage.ANONYMOUS and path in borrowed:  # it outlasts this container
            volume = replace(volume, storage=Storage.NAMED, name=name)
        place = replace(layer, volume=volume, path=path, docker_name=name, rule=_RULES.get(volume.storage))
        # Marathon still defines what its apps need. Of a job of another framework, only its last container tells.
        is_unused = volume.ends_with_container or not place.owner.startswith(FRAMEWORK)
        if place.is_data and place.has_ended and is_unused:
            place = replace(place, rule=NoData.LEFT_BEHIND)
        elif volume.storage is Storage.UNKNOWN:
            place = replace(place, problem="the runbook cannot read this kind of volume")
        elif place.is_data and not path:
            place = replace(place, problem="Docker shows no directory of it")
        yield place


def _choose_fact(place: Place) -> AnyFact | None:
    """Return the fact on which it depends whether a place has data; None if that needs no look at it."""
    if place.volume.storage is Storage.LAYER:
        return LayerChanges(place.container.id) if place.container and place.is_data and not place.problem else None
    may_be_empty = place.volume.storage is Storage.ANONYMOUS or place.rule is NoData.LEFT_BEHIND
    # The directory of another driver's volume is empty while no running container mounts it.
    return HasFiles(place.path) if may_be_empty and place.path and not place.volume.driver else None


def _list_changed_files(host: HostFacts, place: Place) -> dict[str, LinkStatus | None]:
    """Return the paths of a layer that may be data, each with the fact about it, if the host can see it."""
    fact, container = _choose_fact(place), place.container
    if not (container and isinstance(fact, LayerChanges) and isinstance(answer := host[fact], Found)):
        return {}
    mounted = [volume.mounted_at for volume, _, _ in list_mounted(container.inspected) if volume.mounted_at]
    leaves = [path for path in _list_leaves(answer.value) if not find_above(path, mounted)]
    # A database needs all that is in its directory, whatever that is called.
    databases = tuple({f"{directory}/" for directory in map(find_database_directory, leaves) if directory})
    paths = [path for path in leaves if path.startswith(databases) or not is_disposable(path)]
    return {path: LinkStatus(container.layer_root + path) if container.layer_root else None for path in paths}


def _list_leaves(changes: Mapping[str, str]) -> Sequence[str]:
    """Return the added and changed paths, without the directories that are listed for a change below them."""
    parents = {str(PurePosixPath(path).parent) for path in changes}
    return [path for path, change in changes.items() if change != "D" and path not in parents]


def _judge_content(host: HostFacts, place: Place, changed: Mapping[str, LinkStatus | None]) -> Place:
    """Return a place with its files, or with the rule or the problem that a look at it gives."""
    fact = _choose_fact(place)
    if fact is None:
        return place
    if isinstance(answer := host[fact], Unknown):
        return replace(place, problem=f"could not be read: {answer}")
    if isinstance(fact, HasFiles):
        return place if host.value(fact) else replace(place, rule=NoData.EMPTY)
    if any("\N{REPLACEMENT CHARACTER}" in path for path in changed):
        return replace(place, problem="Docker cannot name its files, because their names are not UTF-8")
    try:
        files = dict(_measure_files(host, place, changed))
    except FactUnknown as error:
        return replace(place, problem=f"could not be read: {error.cause}")
    measured = place.with_files(files)
    return measured if measured.files else replace(place, rule=NoData.LOGS)


def _measure_files(
    host: HostFacts, layer: Place, changed: Mapping[str, LinkStatus | None]
) -> Iterator[tuple[str, int | None]]:
    """Yield each path that exists with the bytes of its content; with None if the host cannot see the layer."""
    root = layer.container.layer_root if layer.container and changed else ""
    is_visible = bool(root) and host.value(PathStatus(root)) is not None  # the container may have ended meanwhile
    for path, fact in changed.items():
        if fact is None or not is_visible:
            yield path, None
        elif file := host.value(fact):
            yield path, file.size if file.kind == "file" else 0
