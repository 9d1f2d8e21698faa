"""The places that another part of a backup saves, and the state of the cluster's own daemons in containers."""

from collections.abc import Collection
from dataclasses import dataclass, replace
from functools import cached_property

from runbook.engine.hosts import Hosts
from runbook.errors import RunbookError
from runbook.operations.backup.configuration import known_paths
from runbook.places.host_paths import mysql_app
from runbook.places.place import CONTAINER, NoData, Place
from runbook.places.survey import PlaceSurvey
from runbook.places.system import find_above
from runbook.places.volumes import Storage
from runbook.services.common.daemon.containers import daemon_containers
from runbook.services.registry.location import RegistrySettings
from runbook.site.mysql_definition import DATA


@dataclass(frozen=True)
class OtherParts:
    """Finds the services' places among those of a survey. `parts`: those of the backup; None for all."""

    hosts: Hosts
    survey: PlaceSurvey
    parts: Collection[str] | None

    def is_saved(self, part: str) -> bool:
        return self.parts is None or part in self.parts

    def find_part(self, place: Place) -> str:
        """Return the name of the part that saves a place; empty if there is none."""
        site, volume = self.hosts.site, place.volume
        if self._is_abandoned(place):
            return ""
        part, inside = self._locate_service_data(place)
        if part and (volume.mounted_at.rstrip("/") == inside or (place.files and not self._strip(place).files)):
            return part
        if volume.storage not in (Storage.PATH, Storage.HOST):
            return ""
        if mysql_app(site) and volume.name == site.mysql.volume and place.rule is NoData.CLUSTER:
            return "database"
        is_setting = not volume.is_writable or volume.storage is Storage.HOST
        return "configuration" if is_setting and find_above(volume.name, self._configuration) else ""

    def reduce(self, place: Place) -> Place:
        """Return a place with a rule if it is the state of a daemon; a layer, without the files of another part."""
        if place.rule is NoData.CLUSTER and place.owner == mysql_app(self.hosts.site) and self._is_abandoned(place):
            return replace(place, rule=NoData.LEFT_BEHIND)
        if not place.is_data:
            return place
        if self._is_daemon_state(place):
            return replace(place, rule=NoData.CLUSTER)
        rest = self._strip(place)
        return rest if rest.files else place

    def _is_abandoned(self, place: Place) -> bool:
        """Return whether only an ended task has a place, as on the host from which MySQL has moved."""
        if not place.has_ended or place.volume.storage is Storage.HOST:
            return False
        return (place.host, place.path) not in self._in_use

    @cached_property
    def _in_use(self) -> set[tuple[str, str]]:
        return {(place.host, place.path) for place in self.survey.places if place.path and not place.has_ended}

    def _strip(self, place: Place) -> Place:
        part, inside = self._locate_service_data(place) if place.files else ("", "")
        return place.without_files((f"{place.owner}:{inside}",)) if part else place

    def _locate_service_data(self, place: Place) -> tuple[str, str]:
        """Return the part that saves the data of a place's owner, and the path of that in the container; or nothing."""
        site = self.hosts.site
        if place.owner == mysql_app(site):
            return "database", DATA
        is_candidate = place.owner.startswith(CONTAINER) and place.host in {
            host.name for host in site.having("registry")
        }
        if is_candidate and place.owner == CONTAINER + (self._registry.container or site.registry.container):
            mount = self._registry.mount_of(self._registry.root)
            return "registry", mount.destination if mount else self._registry.root
        return "", ""

    def _is_daemon_state(self, place: Place) -> bool:
        """Return whether a daemon's container writes there. A rollout and the part `znodes` bring that state back."""
        if not (place.owner.startswith(CONTAINER) and place.volume.is_writable):
            return False
        site = self.hosts.site
        if place.owner == CONTAINER + site.registry_web.container and "registry_web" in site.host(place.host).roles:
            return place.volume.ends_with_container
        return (place.host, place.owner) in self._daemons

    @cached_property
    def _daemons(self) -> set[tuple[str, str]]:
        """The host and the owner's name of each daemon's container, on the hosts on which containers have data."""
        site, daemons = self.hosts.site, set()
        for host in {place.host for place in self.survey.places if place.is_data and place.owner.startswith(CONTAINER)}:
            try:
                found = daemon_containers(site, self.survey.readings[host], site.host(host).roles)
            except RunbookError:  # its containers are then saved like any other
                continue
            daemons |= {(host, CONTAINER + container.name) for container in found.values()}
        return daemons

    @cached_property
    def _registry(self) -> RegistrySettings:
        return RegistrySettings.ask(self.hosts)

    @cached_property
    def _configuration(self) -> tuple[str, ...]:
        return known_paths(self.hosts.site)
