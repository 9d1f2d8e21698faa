"""Restore data directories beside the live ones: to a new path on their hosts, while the apps run."""

from collections.abc import Iterable, Mapping, Sequence
from functools import partial

from runbook.engine.checks import Precondition
from runbook.engine.hosts import Hosts
from runbook.errors import BackupError
from runbook.hosts.facts.files import LinkStatus
from runbook.operations.backup.data.directory import AppDirectory, DirectoryState
from runbook.operations.backup.data.part import ATTRIBUTES_DIFFER, DataPart, DataPlan, DataTarget
from runbook.operations.backup.data.single_file import AppFile
from runbook.operations.backup.data.volumes import DataOrigin
from runbook.operations.backup.part import Difference, RestorePlan
from runbook.operations.backup.selection import BackupSelection
from runbook.services.mysql.host import overlap
from runbook.store import Backup

_HINT = "give --into a new path outside the data of all apps"


class DataBeside(DataPart):
    """Unpacks a host's directory as `into`. If a host has several, each gets its whole path below `into`."""

    def __init__(self, hosts: Hosts, selection: BackupSelection, into: str) -> None:
        super().__init__(hosts, selection)
        self._into = into

    def plan(self, backup: Backup) -> DataPlan:
        """Plan to unpack each selected directory at its new path. Raises BackupError if the path is in use."""
        copies = self._locate_copies(backup)
        for host in sorted({source.host for source in copies}):
            self._require_unused(backup, host)
        differences = tuple(
            _build_difference(target, f"unpack {source.path}: {self._summarize_saved(backup, target)}")
            for source, target in copies.items()
        )
        return DataPlan(differences, notes=tuple(self._list_gaps(backup)), replaced=list(copies.values()))

    def compare(self, backup: Backup) -> Sequence[Difference]:
        """Return a row for each new directory that is missing on its host, or differs from the backup."""
        differences = []
        for target in self._locate_copies(backup).values():
            if target.state.kind == "absent":
                differences.append(_build_difference(target, "missing"))
            elif self._compare_directory(backup, target):
                differences.append(_build_difference(target, "differs from the backup"))
        return differences

    def preconditions(self, backup: Backup, plan: RestorePlan) -> Sequence[Precondition]:
        assert isinstance(plan, DataPlan)
        return [
            Precondition(f"there is room for {target.directory}", partial(self._check_room, backup, plan, target))
            for target in plan.replaced
        ]

    def restore(self, backup: Backup, plan: RestorePlan) -> Mapping[str, str]:
        """Unpack each directory on its host, and rename it to its new path. Return those that lack their attributes."""
        assert isinstance(plan, DataPlan)
        reasons = {}
        for target in plan.replaced:
            if not self._has_attributes(backup, target, self._unpack_archive(backup, target)):
                reasons[target.directory.item] = ATTRIBUTES_DIFFER
            self._run_script(target, target.directory.place_script(), "create")
        return reasons

    def _locate_copies(self, backup: Backup) -> dict[AppDirectory, DataTarget]:
        """Return the target at or below `into` for each selected directory that is not within another."""
        origins = {name: DataOrigin.of(backup, name.entry) for name in self._select_saved(backup)}
        on_host = {name: AppDirectory(name.host, origin.source or origin.path) for name, origin in origins.items()}
        sources = [name for name, place in on_host.items() if not _is_within_another(place, on_host.values())]
        sources = self._drop_shared(sources)
        copies = {}
        for source in sources:
            self._require_finished(backup, source)
            place = AppDirectory(source.host, self._into)
            if any(other.host == source.host and other != source for other in sources):
                # The copy of an anonymous volume already has the mount point of one that was mounted within it.
                path = on_host[source].path if _is_within_another(source, sources) else source.path
                place = AppDirectory(source.host, self._into + path)
            state = place.examine(self.hosts)
            kind = AppFile if origins[source].is_file else AppDirectory
            copies[source] = DataTarget(kind(source.host, state.resolved), source.entry, state, {}, set())
        return copies

    def _drop_shared(self, sources: Sequence[AppDirectory]) -> list[AppDirectory]:
        """Return the saved directories, with only the first copy of one that several hosts share."""
        states: dict[AppDirectory, DirectoryState] = {}
        for source in sources:
            state = source.examine(self.hosts)
            if not any(other.holds(state) for other in states.values()):
                states[source] = state
        return list(states)

    def _require_unused(self, backup: Backup, host: str) -> None:
        """Raise BackupError if `into` exists on `host`, is reserved, or overlaps the data of an app or a container."""
        place = AppDirectory(host, self._into)
        if self.hosts.reading(host).value(LinkStatus(place.path)) is not None:
            raise BackupError(f"{place} exists, and --into overwrites nothing", _HINT)
        resolved, places = place.examine(self.hosts).resolved, self._read_places(host)
        if objection := places.objection_to(resolved):
            raise BackupError(f"{place} cannot be used: {objection}", _HINT)
        recorded = (backup.entry(name).facts for name in backup.names(f"data/{host}/"))
        live = [AppDirectory(host, facts["path"]).examine(self.hosts).resolved for facts in recorded]
        for path in (*live, *place.mounts(self.hosts)):
            if overlap(path, resolved) and places.is_app_data(path):
                raise BackupError(f"{place} overlaps {path}, to which an app or a container writes", _HINT)


def _is_within_another(directory: AppDirectory, others: Iterable[AppDirectory]) -> bool:
    return any(other != directory and other.contains(directory) for other in others)


def _build_difference(target: DataTarget, summary: str) -> Difference:
    return Difference(target.directory.host, target.directory.item, summary, overwrites=False)
