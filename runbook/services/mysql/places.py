"""Where the hosts of a site have the data of a MySQL server. Marathon forgets that when the app is deleted.

A directory counts as initialised if it contains `mysql`, the test of docker-entrypoint.sh in docker-library/mysql.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial

from runbook.engine.hosts import Hosts
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.files import PathStatus
from runbook.places.volumes import Storage, data_volumes
from runbook.services.marathon.definitions import App, tied_to
from runbook.services.marathon.normal_form import app_id
from runbook.services.mesos.host_names import host_names
from runbook.services.mysql.host import DataHost


@dataclass(frozen=True, order=True)
class DataPlace:
    """A directory on the host with this name."""

    host: str
    directory: str

    def __str__(self) -> str:
        return f"{self.host}:{self.directory}"


@dataclass(frozen=True)
class DataPlaces:
    """The `initialised` directories that no other app owns, and the names of the hosts that gave no answer."""

    initialised: tuple[DataPlace, ...] = ()
    silent: tuple[str, ...] = ()

    @classmethod
    def ask(cls, hosts: Hosts, host: DataHost, apps: Iterable[App]) -> DataPlaces:
        """Search all hosts in `mysql.volume`, and in the directories of the app and of its containers on `host`.

        `apps`: all apps of Marathon. Raises nothing.
        """
        site, apps = hosts.site, list(apps)
        own = app_id(site.mysql.app)
        directories = {site.mysql.volume, *(path for app in apps if app["id"] == own for path in directories_of(app))}
        directories |= {path for container in host.of_app(site) for path in container.volumes}
        answers = hosts.examine(partial(_find_initialised, directories=sorted(filter(None, directories))))
        places = {place for answer in answers.values() if not isinstance(answer, Unknown) for place in answer}
        names = host_names(site)
        places -= {place for app in apps if app["id"] != own for place in _list_app_places(app, names)}
        return cls(
            tuple(sorted(places)), tuple(name for name, answer in answers.items() if isinstance(answer, Unknown))
        )

    def other_than(self, place: DataPlace) -> list[DataPlace]:
        return [other for other in self.initialised if other != place]


def _find_initialised(host: HostFacts, directories: Iterable[str]) -> list[DataPlace]:
    marks = host.existing(PathStatus(f"{directory}/mysql") for directory in directories)
    return [DataPlace(host.name, mark.path.removesuffix("/mysql")) for mark in marks if mark.kind == "directory"]


def directories_of(app: App) -> list[str]:
    """Return the directories of the host that an app may write to."""
    return [volume.name for volume in data_volumes(app) if volume.storage is Storage.PATH]


def _list_app_places(app: App, names: Mapping[str, str]) -> Iterator[DataPlace]:
    if tied_to(app) and (host := names.get(tied_to(app))):
        yield from (DataPlace(host, directory) for directory in directories_of(app))
