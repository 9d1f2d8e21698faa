"""Save the places that are to be copied. If a directory or a host fails, the others are still saved."""

import shutil
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path, PurePosixPath
from typing import Any

import msgspec

from runbook._util.decoding import from_builtins
from runbook._util.wording import first, size
from runbook.engine.hosts import Hosts
from runbook.errors import BackupError, StoreFull
from runbook.events import Note, emit_note
from runbook.hosts.facts import Found
from runbook.hosts.facts.containers import InspectedContainer
from runbook.hosts.facts.disks import DiskUsage
from runbook.hosts.facts.files import PathStatus
from runbook.operations.backup.archives import ARCHIVE_ERRORS
from runbook.operations.backup.data import settling
from runbook.operations.backup.data.copying import PlaceCopy
from runbook.operations.backup.data.directory import INNER_MOUNT_HINT, AppDirectory
from runbook.operations.backup.data.fate_table import describe_left_behind
from runbook.operations.backup.data.fates import BackupFate, DataFates
from runbook.operations.backup.data.volumes import DataOrigin
from runbook.operations.backup.exclusions import advise_excluding, describe_excluded
from runbook.places.files import name_databases
from runbook.places.place import Place
from runbook.places.system import find_above
from runbook.store import BackupWriter, Entry, PartHealth
from runbook.store.directory import StoreDirectory

_NAMED = 20
"""How many warnings of tar are kept for a directory."""
_CLOCKS = 60.0
"""Seconds by which the clock of a file server may lag behind that of a host."""


class DataSaver:
    """Measures and saves what `fates` has to copy. It compares with the site's backups in `store`, which may be new.

    `usage`: the bytes that each copy takes on its host.
    """

    def __init__(self, hosts: Hosts, fates: DataFates, store: StoreDirectory) -> None:
        self._hosts, self.fates, self._root = hosts, fates, store.root
        self._earlier: Mapping[str, Entry] = store.newest_entries(hosts.site.name, "data/")
        self._copies: dict[AppDirectory, PlaceCopy] = {}
        self._places = fates.group_places()
        for host, reading in fates.survey.readings.items():
            origins = (origin for origin in fates.origins.values() if origin.host == host)
            reading.load(_ask_usage(origin) for origin in origins if not (origin.is_layer or origin.is_file))
        self.usage = {name: self._measure(name) for name in sorted(fates.origins)}
        for parameter, owners in (("before_copy", hosts.site.backups.before_copy), ("pause", hosts.site.backups.pause)):
            if absent := fates.list_absent(owners):
                emit_note(
                    Note.warning(f"backups.{parameter} names {first(absent, 5)}, which the cluster does not have")
                )

    def preview(self) -> str:
        """Describe the data, and the room that it needs. Raises BackupError if the backup would be partial."""
        needed, free = sum(map(self._estimate_growth, self.usage)), _measure_free_space(self._root)
        room = f"needs about {size(needed)} in the store, which has {size(free)} free"
        if lacks := self.fates.lacks:
            reasons = first([f"{item}: {reason}" for item, reason in sorted(lacks.items())], 5)
            raise BackupError(f"{reasons}; it would save {self._describe()}", "fix these causes")
        if needed > free:
            raise BackupError(f"{self._describe()}; {room}", f"make room there, {advise_excluding('apps')}")
        return f"{self._describe()}; {room}" if self.usage else self._describe()

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        """Add the archives to `writer`, and return the part's summary. Its `apps` are the owners whose data is whole.

        It runs the commands of `backups.before_copy`, and pauses the containers that `backups.pause` names.
        """
        dumped, failures = self._run_commands()
        for owners, names in self._group_by_pause():
            self._save_paused(writer, owners, names)
        for name, copy in self._copies.items():
            owners = self._list_owners(name)
            if reason := next((failures[owner] for owner in owners if owner in failures), ""):
                self.fates.change_fate(name, BackupFate.NOT_SAVED, reason)
            elif copy.changed:
                self._judge_changed(name, owners, dumped)
        return self._summarize(writer)

    def _run_commands(self) -> tuple[dict[str, float], dict[str, str]]:
        """Run the command of each running owner with data. Return by owner when it began, and why one has failed."""
        owners = {owner for name in self.usage for owner in self._list_owners(name)}
        dumped, failures = {}, {}
        for owner in sorted(owners & self.fates.running & self._hosts.site.backups.before_copy.keys()):
            try:
                dumped[owner] = settling.run_command(self._hosts, owner, self.fates.survey.places)
            except ARCHIVE_ERRORS as error:
                failures[owner] = error.message
        return dumped, failures

    def _group_by_pause(self) -> list[tuple[Sequence[str], Sequence[AppDirectory]]]:
        """Return the copies of each host in groups, each with the owners that are paused while it is made."""
        groups = defaultdict(list)
        for name in self.usage:
            active = {place.owner for place in self._places[name] if settling.is_active(place)}
            groups[name.host, tuple(sorted(active & self._hosts.site.backups.pause.keys()))].append(name)
        return [(owners, names) for (_, owners), names in groups.items()]

    def _save_paused(self, writer: BackupWriter, owners: Sequence[str], names: Sequence[AppDirectory]) -> None:
        """Save these copies while the `owners` are paused. If pausing or resuming fails, none counts as saved."""
        places = [place for name in names for place in self._places[name]]
        try:
            with ExitStack() as stack:
                for owner in owners:
                    stack.enter_context(settling.paused(self._hosts, owner, places))
                for name in names:
                    self._save_alone(writer, name)
        except ARCHIVE_ERRORS as error:
            for name in names:
                self.fates.change_fate(name, BackupFate.NOT_SAVED, error.message)

    def _save_alone(self, writer: BackupWriter, name: AppDirectory) -> None:
        """Add a copy to `writer`, or change the fate of its places."""
        try:
            self._require_room(name)
            self._copies[name] = self._save_copy(writer, name)
        except StoreFull as error:
            self.fates.change_fate(name, BackupFate.NOT_SAVED, f"{error.message}; {self._advise_making_room(name)}")
        except ARCHIVE_ERRORS as error:
            if self._is_gone(name):
                writer.entries.pop(name.entry, None)
                self.fates.change_fate(name, BackupFate.VANISHED, "it was removed during the backup")
            else:
                self.fates.change_fate(name, BackupFate.NOT_SAVED, error.message)

    def _save_copy(self, writer: BackupWriter, name: AppDirectory) -> PlaceCopy:
        origin = self.fates.origins[name]
        place = self.fates.survey_again(self._places[name][0]) if origin.is_layer else self._places[name][0]
        copy = PlaceCopy(self._hosts, origin, place, set(self._locate_dumps(name)))
        writer.add_archive(
            name.entry,
            copy.read(),
            self._earlier.get(name.entry),
            **msgspec.to_builtins(origin),
            apps=self._list_owners(name),
            attributes=True,
            links=True,
            shared=any(place.host != name.host for place in self._places[name]),
            unfinished=name in self.fates.marked,
            usage=self.usage[name],
        )
        copy.find_changes()
        return copy

    def _locate_dumps(self, name: AppDirectory) -> Iterator[str]:
        """Yield the paths in a copy's archive at which the commands of its owners write their dumps."""
        for place in self._places[name]:
            entry, inside = self._hosts.site.backups.before_copy.get(place.owner), place.volume.mounted_at
            if entry and inside and PurePosixPath(entry.dump).is_relative_to(inside):
                yield self._locate(name, place, entry.dump)

    def _locate_databases(self, name: AppDirectory, owner: str) -> Iterator[str]:
        """Yield the paths in a copy's archive for which the dump of an owner stands."""
        database = self._hosts.site.backups.before_copy[owner].database
        for place in self._places[name]:
            if place.owner == owner and (inside := place.volume.mounted_at):
                if find_above(database, [inside]):
                    yield self._locate(name, place, database)
                elif find_above(inside, [database]):
                    yield self._locate(name, place, inside)

    def _locate(self, name: AppDirectory, place: Place, path: str) -> str:
        """Return the path in a copy's archive of a container's `path`, which lies in `place`."""
        if self.fates.origins[name].is_file:
            return place.path
        return str(PurePosixPath(path).relative_to(place.volume.mounted_at))

    def _has_dump(self, name: AppDirectory, owner: str, since: float) -> bool:
        """Return whether an owner's container that has this copy has written its dump since then, in any copy."""
        dump = self._hosts.site.backups.before_copy[owner].dump
        containers = {place.container.id for place in self._places[name] if place.container and place.owner == owner}
        return any(
            copy.dumped.get(self._locate(other, place, dump), 0.0) >= since - _CLOCKS
            for other, copy in self._copies.items()
            for place in self._places[other]
            if place.container and place.container.id in containers
            if place.volume.mounted_at and find_above(dump, [place.volume.mounted_at])
        )

    def _is_gone(self, name: AppDirectory) -> bool:
        """Return whether a place is known to have ended with its task, or to be removed."""
        place, host = self._places[name][0], self._hosts.reading(name.host)
        try:
            if place.container and place.volume.ends_with_container:
                container = host.value(InspectedContainer(place.container.id))
                return container is None or (bool(place.task) and not container.is_running)
            state = AppDirectory(name.host, place.path).examine(self._hosts, host)
        except ARCHIVE_ERRORS:
            return False
        return state.kind == "absent" and not state.marked

    def _judge_changed(self, name: AppDirectory, owners: Sequence[str], dumped: Mapping[str, float]) -> None:
        """Let a copy count as not saved, unless an owner's command has left a dump of each changed database."""
        backups, changed = self._hosts.site.backups, name_databases(self._copies[name].changed)
        commanded = [owner for owner in owners if owner in dumped]
        with_dump = [owner for owner in commanded if self._has_dump(name, owner, dumped[owner])]
        replaced = [path for owner in with_dump for path in self._locate_databases(name, owner)]
        others = [path for path in changed if not find_above(path, replaced)]
        fault = f"the database in {first(others or changed, 3)} changed while it was copied"
        if not others:
            emit_note(Note.detail(f"{name}: {fault}; the dump of {first(with_dump, 3)} stands for it"))
            return
        owner = next((owner for owner in commanded if owner not in with_dump), (*with_dump, *owners)[0])
        if owner in with_dump:
            stands_for = f"the dump of {owner} stands only for {backups.before_copy[owner].database}"
            advice = f"{stands_for}: dump all its databases and name their directory, or use backups.pause"
        elif owner in commanded:
            advice = f"the command of {owner} has not written {backups.before_copy[owner].dump} in a saved directory"
        elif owner in backups.pause:
            advice = f"raise the {backups.pause[owner]} s of {owner} in backups.pause, or stop what else writes to it"
        else:
            advice = f"give {owner} a command that dumps it in backups.before_copy, or a time in backups.pause"
        self.fates.change_fate(name, BackupFate.NOT_SAVED, f"{fault}, so its copy may be corrupt; {advice}")

    def _summarize(self, writer: BackupWriter) -> dict[str, Any]:
        fates, previous = self.fates, writer.previous("data") or PartHealth()
        earlier = [(from_builtins(entry.facts, DataOrigin), entry.facts["apps"]) for entry in self._earlier.values()]
        retired = {origin.name.item for origin, owners in earlier if fates.is_retired(origin, owners)}
        expected = previous.filled.union(previous.lacks) - retired
        # Listed as empty, what is gone counts as a loss. Listed as lacking, it sends `last` to a backup that has it.
        vanished = [
            at.name.item for at, owners in earlier if at.name.item in expected and fates.has_vanished(at, owners)
        ]
        unseen = [at.name.item for at, owners in earlier if at.name.item in expected and fates.is_unseen(at, owners)]
        lacks = dict.fromkeys(unseen, "the containers of its host could not be listed") | fates.lacks
        whole = {name: copy for name, copy in self._copies.items() if name.item not in lacks}
        empty = [name.item for name, copy in whole.items() if not copy.amounts["files"] + copy.amounts["logs"]]
        writer.uncovered += describe_left_behind(fates, sorted(previous.filled & retired))
        summary = {
            "text": self._describe(),
            "holds": sorted([*(name.item for name in whole), *vanished]),
            "apps": sorted({owner for name in whole for owner in self._list_owners(name)} - fates.incomplete),
        }
        optional = {
            "sizes": {name.item: copy.amounts for name, copy in whole.items()},
            "empty": sorted([*empty, *vanished]),
            "lacks": lacks,
            "unfinished": bool(fates.marked),
            "warnings": {
                name.item: first(copy.warnings, _NAMED) for name, copy in self._copies.items() if copy.warnings
            },
            "changed": {name.item: copy.changed for name, copy in self._copies.items() if copy.changed},
            "sqlite": sum(copy.sqlite for copy in self._copies.values()),
            "excluded": sorted(fates.excluded),
            "retired": sorted(retired),
        }
        return summary | {key: value for key, value in optional.items() if value}

    def _describe(self) -> str:
        fates, lacks = self.fates, self.fates.lacks
        saved = {item.copy for item in fates.fates if item.fate is BackupFate.SAVED}
        usage = {name: amount for name, amount in self.usage.items() if name in saved}
        largest = [f"{name} ({size(usage[name])})" for name in sorted(usage, key=usage.__getitem__, reverse=True)]
        text = f"{size(sum(usage.values()))} in {first(largest, 5)}" if usage else "no directory"
        if lacks:
            text += f"; without {first(sorted(lacks), 5)}"
        if fates.marked:
            text += f"; half restored: {first(sorted(map(str, fates.marked)), 5)}"
        if running := sorted(fates.running.intersection(owner for name in usage for owner in self._list_owners(name))):
            text += f"; copied while in use by {first(running, 5)}"
        if warnings := [f"{name}: {line}" for name, copy in self._copies.items() for line in copy.warnings]:
            text += f"; tar warned of {first(warnings, 3)}"
        if fates.inner_mounts:
            mounts = first(sorted(fates.inner_mounts), 5)
            text += f"; a restore refuses a mount within a data directory ({mounts}): {INNER_MOUNT_HINT}"
        return text + describe_excluded(fates.excluded)

    def _list_owners(self, name: AppDirectory) -> list[str]:
        return sorted({place.owner for place in self._places[name]})

    def _measure(self, name: AppDirectory) -> int:
        """Return the bytes that a place takes on its host; if that is unknown, as when du times out, its last size."""
        origin, host = self.fates.origins[name], self.fates.survey.readings[name.host]
        if origin.is_layer:
            return _measure_layer(self._places[name][0]) or self._recall_usage(name)
        if origin.is_file:
            file = host[PathStatus(origin.path)]
            return file.value.size if isinstance(file, Found) else self._recall_usage(name)
        usage = host[_ask_usage(origin)]
        return usage.value if isinstance(usage, Found) else self._recall_usage(name)

    def _recall_usage(self, name: AppDirectory) -> int:
        earlier = self._earlier.get(name.entry)
        return int(earlier.facts.get("usage", 0)) if earlier else 0

    def _estimate_growth(self, name: AppDirectory) -> int:
        """Return by how much a place has grown since the store got its pieces. Rewritten files are not known yet."""
        return max(0, self.usage[name] - self._recall_usage(name))

    def _require_room(self, name: AppDirectory) -> None:
        """Raise BackupError if a place has grown by more than the store's disk has free. That saves its transfer."""
        needed, free = self._estimate_growth(name), _measure_free_space(self._root)
        if needed > free:
            advice = self._advise_making_room(name)
            raise BackupError(f"it needs about {size(needed)}, and {self._root} has {size(free)} free; {advice}")

    def _advise_making_room(self, name: AppDirectory) -> str:
        return f"make room there, {advise_excluding(self._list_owners(name)[0])}"


def _ask_usage(origin: DataOrigin) -> DiskUsage:
    return DiskUsage(f"{origin.source or origin.path}/")  # with the slash, du follows a link


def _measure_layer(place: Place) -> int:
    return sum(filter(None, place.files.values()))


def _measure_free_space(root: Path) -> int:
    return shutil.disk_usage(next(path for path in (root, *root.absolute().parents) if path.exists())).free
