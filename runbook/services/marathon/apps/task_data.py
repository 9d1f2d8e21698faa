"""Find the data of tasks that their successors would lack, although no definition shows that.

A new container gets an empty layer, and an empty volume for each `VOLUME` of its image. Mesos removes the former ones
with their container. A directory that a task only reads may be missing on the successor's host.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from runbook.engine.hosts import Hosts
from runbook.hosts.facts import Found, Unknown
from runbook.hosts.facts.files import HasFiles
from runbook.places.containers import LAYER, survey_running
from runbook.places.host_paths import HostPaths
from runbook.places.place import Place
from runbook.places.volumes import DataVolume, Storage, list_volumes
from runbook.services.marathon.apps.next_start import list_allowed_hosts
from runbook.services.marathon.model import MarathonApp, MarathonTask
from runbook.services.marathon.normal_form import docker_of
from runbook.services.mesos.host_names import host_names
from runbook.site import Site

UNREAD = replace(LAYER, name="and volumes, which could not be read")

TaskData = dict[str, frozenset[DataVolume]]
"""By the id of a task, what its successor would lack. Tasks without such data are left out."""


def find_task_data(
    site: Site, apps: Mapping[str, MarathonApp], tasks: Iterable[MarathonTask], successors: Mapping[str, MarathonApp]
) -> TaskData:
    """Survey the containers of those tasks that run in Docker. A task on a host that cannot be read gets `UNREAD`.

    `apps`: the present definitions by id. `successors`: those with which the tasks are replaced, if they are.
    """
    running = [task for task in tasks if task.may_run and docker_of((task.definition or apps[task.app]).raw)]
    if not running:
        return {}
    names, by_host = host_names(site), defaultdict(list)
    for task in running:
        by_host[names.get(task.host, task.host)].append(task.id)
    return find_data_on_hosts(site, by_host, successors)


def find_data_on_hosts(
    site: Site, tasks: Mapping[str, Collection[str]], successors: Mapping[str, MarathonApp]
) -> TaskData:
    """Like `find_task_data`, for the ids of any framework's Docker tasks, by the name of their host."""
    answers = _survey_hosts(site, tasks)
    found: TaskData = {}
    for host, ids in tasks.items():
        places = answers.get(host)
        if places is None or isinstance(places, Unknown):
            found |= dict.fromkeys(ids, frozenset({UNREAD}))
            continue
        for place in select_lacking(site, places, successors):
            found[place.task] = found.get(place.task, frozenset()) | {place.described}
    return found


def _survey_hosts(site: Site, tasks: Mapping[str, Collection[str]]) -> Mapping[str, Sequence[Place] | Unknown]:
    with Hosts.of(site) as hosts:
        return hosts.only(*tasks).examine(lambda host: survey_running(host, tasks[host.name]))


def select_lacking(site: Site, places: Iterable[Place], successors: Mapping[str, MarathonApp]) -> Iterator[Place]:
    """Yield those places of ending containers that no successor gets, or that it may not find on its host."""
    paths = HostPaths(site)
    for place in (paths.judge(place).with_disposable(site.marathon.disposable_volumes) for place in places):
        if place.is_data and (place.volume.ends_with_container or _is_missing_elsewhere(site, place, successors)):
            yield place


def _is_missing_elsewhere(site: Site, place: Place, successors: Mapping[str, MarathonApp]) -> bool:
    """Return whether the successor reads this path too, and may start on a host that has no files there."""
    volume, app = place.volume, successors.get(place.owner)
    if volume.is_writable or volume.storage is not Storage.PATH or app is None:
        return False
    if all(other.name != volume.name for other in list_volumes(app.raw)):
        return False
    if host_names(site).get(app.tied_to) == place.host:
        return False
    others = list_allowed_hosts(site, app) - {place.host}
    with Hosts.of(site) as hosts:
        answers = hosts.only(place.host, *others).examine(lambda host: host[HasFiles(place.path)])
    has_files = {name for name, answer in answers.items() if answer == Found(True)}
    return answers[place.host] != Found(False) and not others <= has_files
