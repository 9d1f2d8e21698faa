"""Give each place of the survey exactly one fate in a backup."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

from runbook.engine.hosts import Hosts
from runbook.errors import HostTimeout, StepFailed
from runbook.hosts.facts import FactUnknown
from runbook.hosts.facts.containers import InspectedContainer
from runbook.operations.backup.archives import ARCHIVE_ERRORS
from runbook.operations.backup.data.directory import AppDirectory, DirectoryState, prefetch_states
from runbook.operations.backup.data.other_parts import OtherParts
from runbook.operations.backup.data.owners import ReportedOwners
from runbook.operations.backup.data.volumes import DataOrigin
from runbook.operations.backup.exclusions import advise_excluding, is_excluded
from runbook.places.containers import survey_containers
from runbook.places.place import FRAMEWORK, NoData, Place
from runbook.places.survey import CONTAINERS, MOUNTS, PlaceSurvey, is_persistent_volume
from runbook.places.system import find_above
from runbook.places.volumes import DataVolume, Storage

_EVERYTHING = DataVolume(Storage.PATH, "all that it has")
_WITHOUT_FILES = (NoData.EMPTY, NoData.LOGS, NoData.ENDED, NoData.LEFT_BEHIND)
_TASKS = DataVolume(Storage.UNKNOWN, "tasks of Mesos")


class BackupFate(StrEnum):
    """What a backup does with a place. `NOT_SAVED` makes it partial."""

    NOT_SAVED = "not saved"
    SAVED = "saved"
    EXCLUDED = "excluded"
    VANISHED = "vanished"
    DISPOSABLE = "disposable"


@dataclass(frozen=True)
class PlaceFate:
    """The fate of a place, and the reason for it. `copy`: the name under which the part `data` saves its files."""

    place: Place
    fate: BackupFate
    reason: str = ""
    copy: AppDirectory | None = None

    @property
    def item(self) -> str:
        """Its name in the summary of the part."""
        place = self.place
        if self.copy or place.path or place.volume.ends_with_container:
            return (self.copy or DataOrigin.for_place(place).name).item
        name = f"{place.host}:{place.volume.name}" if place.host else place.volume
        return f"data {name} of {place.owner}" if place.owner else f"data {name}"


class DataFates:
    """Surveys a cluster, and decides on each place. One fails alone. Raises ServiceError if Marathon does not answer.

    `named` owners must have data, and `backups.exclude` does not apply to them as a whole. With `only_named`, the
    others are left out. `parts`: those of the backup; None for all.

    fates: one for each place. origins: what is to be copied, by its name. marked: what a restore has begun to switch.
    excluded: the names that `backups.exclude` has matched. unknown: the reason for each named owner without data.
    """

    def __init__(
        self, hosts: Hosts, named: Sequence[str] = (), *, only_named: bool = False, parts: Collection[str] | None = None
    ) -> None:
        self._hosts, self._site, self._named, self._only_named = hosts, hosts.site, named, only_named
        self.origins: dict[AppDirectory, DataOrigin] = {}
        self.marked: set[AppDirectory] = set()
        self.inner_mounts: set[str] = set()
        self.excluded: set[str] = set()
        self._states: dict[AppDirectory, DirectoryState] = {}
        self._copies: dict[tuple[str, str], AppDirectory] = {}  # by host and path
        reported = ReportedOwners.ask(self._site)
        self.running = {owner.name for owner in reported.owners if owner.runs}
        self.survey = PlaceSurvey.take(hosts, reported.owners, reported.frameworks, self._is_wanted)
        places = [*self.survey.places, *(Place(owner, "", _EVERYTHING) for owner in sorted(self.excluded))]
        if reported.problem:
            places.append(Place("", "", _TASKS, problem=reported.problem))
        # An ended task proves no owner: its app may be deleted.
        lasting = (place.owner for place in places if place.is_data or not place.has_ended)
        self._existing = {*lasting, *(owner.name for owner in reported.owners)}
        self.unread = {place.host for place in places if place.volume == CONTAINERS}
        self.running |= {place.owner for place in places if place.container and place.container.is_running}
        self._other_parts = OtherParts(hosts, self.survey, parts)
        self.fates = self._decide([place for place in places if place.owner or not only_named])
        self.unknown = dict(self._list_unknown())

    def group_places(self) -> dict[AppDirectory, list[Place]]:
        """Return the places with data that each copy has, by its name. The first is the one that is read."""
        groups = defaultdict(list)
        for item in self.fates:
            if item.copy and item.place.is_data:
                groups[item.copy].append(item.place)
        return groups

    def survey_again(self, layer: Place) -> Place:
        """Return a layer with the files that it has now. Raises StepFailed, and the errors of a connection."""
        host = self._hosts.reading(layer.host)
        containers = host.existing([InspectedContainer(layer.container.id)] if layer.container else [])
        now = next(iter(survey_containers(host, containers)), None)
        if now is None or now.rule is NoData.ENDED or now.problem:
            reason = now.problem if now and now.problem else "its container has ended"
            raise StepFailed(f"{layer.host}: the files of {layer.owner}: {reason}", "back up again")
        now = replace(now, owner=layer.owner).with_disposable(self._site.marathon.disposable_volumes)
        return self._other_parts.reduce(now).without_files(self._site.backups.exclude)

    def change_fate(self, name: AppDirectory, fate: BackupFate, reason: str = "") -> None:
        """Give another fate to all places of a copy, after an attempt to make it."""
        self.fates = [replace(item, fate=fate, reason=reason) if item.copy == name else item for item in self.fates]

    @property
    def lacks(self) -> dict[str, str]:
        """The reason for each item that may be data, and is not saved."""
        return {item.item: item.reason for item in self._list_lacking()} | self.unknown

    @property
    def incomplete(self) -> set[str]:
        """The owners of which something is not saved, or is half restored."""
        half_restored = (item for item in self.fates if item.copy in self.marked)
        return {item.place.owner for item in (*self._list_lacking(), *half_restored)}

    def _list_lacking(self) -> list[PlaceFate]:
        return [item for item in self.fates if item.fate is BackupFate.NOT_SAVED and item.place.is_data]

    def list_absent(self, owners: Iterable[str]) -> list[str]:
        """Return those of these owners that were looked for, and not found."""
        looked_for = (owner for owner in owners if owner in self._named or not self._only_named)
        return sorted(owner for owner in looked_for if owner not in self._existing and not self.unread)

    def has_vanished(self, origin: DataOrigin, owners: Sequence[str]) -> bool:
        """Return whether a place of an earlier backup is gone although its owner still needs it."""
        if not origin.inside:
            return any(item.fate is BackupFate.VANISHED and item.item == origin.name.item for item in self.fates)
        owner = owners[0]
        if owner not in self._existing or not self._is_wanted(owner) or owner in self.incomplete:
            return False
        own = (item.place for item in self.fates if item.place.owner == owner)
        is_empty = all(place.rule in _WITHOUT_FILES for place in own if place.volume.mounted_at == origin.inside)
        return is_empty and not is_excluded(self._site, f"{owner}:{origin.inside}")

    def is_retired(self, origin: DataOrigin, owners: Sequence[str]) -> bool:
        """Return whether a place of an earlier backup is no longer saved for a reason: each of its owners is gone, or
        leaves it out by name. Or another host's copy of a shared directory stands for it. Or it comes and goes in
        ordinary work: a layer without a database, and the volume of a job.
        """
        if origin.name in self.origins:
            return False
        if (origin.host, origin.path) in self._copies:
            return True
        is_passing = (origin.is_layer and not origin.has_database) or (
            origin.inside and owners[0].startswith(FRAMEWORK)
        )
        if is_passing and origin.host not in self.unread:
            return True
        names = {origin.path, origin.volume, origin.inside}
        if is_persistent_volume(origin.path):
            names.add(origin.path.split("#")[-2])

        def leaves_out(owner: str) -> bool:
            if owner not in self._existing:
                return owner.startswith("/") or (self._is_wanted(owner) and origin.host not in self.unread)
            named = (item.place for item in self.fates if item.place.owner == owner and _is_left_out_by_name(item))
            return is_excluded(self._site, owner) or any(
                names & {*at.names, at.volume.mounted_at} - {""} for at in named
            )

        return all(map(leaves_out, owners))

    def is_unseen(self, origin: DataOrigin, owners: Sequence[str]) -> bool:
        """Return whether a place of an earlier backup may still be there, on a host whose containers are unknown."""
        return origin.host in self.unread and origin.name not in self.origins and any(map(self._is_wanted, owners))

    def _is_wanted(self, owner: str) -> bool:
        """Return whether an owner's places are surveyed. If it is excluded as a whole, add it to `excluded`."""
        if owner in self._named or self._only_named:
            return owner in self._named
        if is_excluded(self._site, owner):
            self.excluded.add(owner)
        return owner not in self.excluded

    def _list_unknown(self) -> Iterator[tuple[str, str]]:
        """Yield the item and the reason for each named owner of which nothing is saved, or lacking."""
        known = {
            item.place.owner for item in self.fates if item.fate is BackupFate.NOT_SAVED or item.copy in self.origins
        }
        for name in (name for name in self._named if name not in known):
            if name in self._existing:
                yield f"app {name}", f"{name} has no data directory that can be saved"
            else:
                yield f"app {name}", "Marathon has no such app" if name.startswith("/") else "no host has shown it"

    def _decide(self, places: Sequence[Place]) -> list[PlaceFate]:
        """Return the fate of each place. Those that need a look at their host take a fixed number of executions."""
        decided = [self._decide_by_name(self._other_parts.reduce(place)) for place in places]
        to_copy = [item.place for item in decided if item.fate is BackupFate.SAVED and not item.reason]
        paths = defaultdict(list)
        for place in (place for place in to_copy if place.path):
            paths[place.host].append(place.path)
        for host, on_host in paths.items():
            prefetch_states(self.survey.readings[host], on_host)
        others = [item for item in decided if item.fate is not BackupFate.SAVED or item.reason]
        copied = [self._decide_by_state(place) for place in sorted(to_copy, key=_rank_place)]
        return [*copied, *map(self._join_copy, others)]

    def _decide_by_name(self, place: Place) -> PlaceFate:
        """Return the fate that needs no look at a place's host. `SAVED` without a reason: it is to be copied."""
        if place.volume == _EVERYTHING:
            return PlaceFate(place, BackupFate.EXCLUDED, "named in backups.exclude")
        if part := self._other_parts.find_part(place):
            if self._other_parts.is_saved(part):
                return PlaceFate(place, BackupFate.SAVED, f"by the part {part}")
            return PlaceFate(place, BackupFate.EXCLUDED, f"the part {part} is left out")
        if place.is_data or place.rule is NoData.LEFT_BEHIND:
            rest = place.without_files(self._site.backups.exclude)
            names = [f"{place.owner}:{name}" for name in place.names]
            if (matched := [name for name in names if is_excluded(self._site, name)]) or (
                place.files and not rest.files
            ):
                self.excluded.update(matched or names)
                return PlaceFate(place, BackupFate.EXCLUDED, "named in backups.exclude")
            place = rest
        if place.rule is not None:
            return PlaceFate(place, BackupFate.DISPOSABLE, place.rule)
        if place.problem:
            return PlaceFate(place, BackupFate.NOT_SAVED, self._explain_problem(place))
        return PlaceFate(place, BackupFate.SAVED)

    def _explain_problem(self, place: Place) -> str:
        """Return a place's problem, with the way to exclude it, unless the cause is a host that does not answer."""
        if place.host in self.unread or place.volume == MOUNTS or not place.owner:
            return place.problem
        advice = place.problem if "; " in place.problem else f"{place.problem}; move the data to a directory"
        return f"{advice}, {advise_excluding(f'{place.owner}:{place.names[0]}')}"

    def _decide_by_state(self, place: Place) -> PlaceFate:
        """Return the fate of a place that is to be copied, and add it to `origins` unless another copy has it."""
        if place.path and (name := self._copies.get((place.host, place.path))):
            return _join_to(place, name)
        origin = DataOrigin.for_place(place)
        while origin.inside and origin.name in self.origins:  # a further task on this host
            origin = origin.changed(path=f"{origin.path}+")
        if origin.is_layer:
            self.origins[origin.name] = origin
            return PlaceFate(place, BackupFate.SAVED, copy=origin.name)
        try:
            state = self._examine(AppDirectory(place.host, place.path))
        except ARCHIVE_ERRORS as error:
            return PlaceFate(place, BackupFate.NOT_SAVED, error.message)
        if state.marked:
            self.marked.add(origin.name)
        if state.kind == "absent" and state.marked:
            return PlaceFate(place, BackupFate.NOT_SAVED, "an interrupted restore has not put it in place", origin.name)
        if state.kind == "absent":
            return PlaceFate(place, BackupFate.VANISHED, "it does not exist")
        if state.kind == "other":
            return PlaceFate(place, BackupFate.DISPOSABLE, NoData.SPECIAL)
        return _join_to(place, self._add_origin(origin, place.path, state))

    def _add_origin(self, origin: DataOrigin, path: str, state: DirectoryState) -> AppDirectory:
        """Return the name of the copy that has an existing place: its own, or another host's if they share it."""
        shared = (name for name, other in self._states.items() if state.is_remote or other.is_remote)
        name = next((name for name in shared if state.is_same(self._states[name])), origin.name)
        self._copies[origin.host, path] = name
        if name == origin.name:
            self._states[name] = state
            self.origins[name] = DataOrigin(name.host, name.path, is_file=True) if state.kind == "file" else origin
            self.inner_mounts.update(f"{name.host}:{mount}" for mount in state.inner_mounts)
        return name

    def _examine(self, directory: AppDirectory) -> DirectoryState:
        try:
            return directory.examine(self._hosts, self.survey.readings[directory.host])
        except FactUnknown, HostTimeout:  # another mount may have made the common reading hang
            return directory.examine(self._hosts)

    def _join_copy(self, item: PlaceFate) -> PlaceFate:
        """Return a fate; for what an ended task has left in a directory that is saved anyway, that of being saved."""
        place = item.place
        if item.reason is NoData.LEFT_BEHIND and place.path:
            saved = (path for host, path in self._copies if host == place.host)
            if above := find_above(place.path, saved):
                return _join_to(place, self._copies[place.host, above])
        return item


def _join_to(place: Place, name: AppDirectory) -> PlaceFate:
    return PlaceFate(
        place, BackupFate.SAVED, "" if name.host == place.host else f"shared: once, from {name.host}", name
    )


def _rank_place(place: Place) -> tuple[str, bool, str, str]:
    """Return a key by which the order is the same each night, and a volume's own container precedes a borrower."""
    return place.host, not place.volume.ends_with_container, place.owner, place.container.id if place.container else ""


def _is_left_out_by_name(item: PlaceFate) -> bool:
    return item.fate is BackupFate.EXCLUDED or item.place.rule is NoData.DECLARED
