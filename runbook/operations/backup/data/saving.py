"""Save the data that a survey has found. If a directory or a host fails, the others are still saved."""

import shutil
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from runbook._util.decoding import from_builtins
from runbook._util.wording import first, size
from runbook.engine.hosts import Hosts
from runbook.errors import BackupError, StoreFull
from runbook.hosts.facts import Found
from runbook.hosts.facts.disks import DiskUsage
from runbook.hosts.facts.files import PathStatus
from runbook.operations.backup.archives import ARCHIVE_ERRORS, checked, counted, is_log
from runbook.operations.backup.data.directory import INNER_MOUNT_HINT, AppDirectory
from runbook.operations.backup.data.single_file import AppFile
from runbook.operations.backup.data.survey import DataSurvey
from runbook.operations.backup.data.volumes import DataOrigin
from runbook.operations.backup.exclusions import advise_excluding, describe_excluded
from runbook.store import BackupWriter, Entry, PartHealth
from runbook.store.directory import StoreDirectory

_NAMED = 20
"""How many warnings of tar are kept for a directory."""


class DataSaver:
    """Measures and saves the places of a survey. It compares with the site's backups in `store`, which may be new."""

    def __init__(self, hosts: Hosts, survey: DataSurvey, store: StoreDirectory) -> None:
        self._hosts, self._survey, self._root = hosts, survey, store.root
        self._earlier: Mapping[str, Entry] = store.newest_entries(hosts.site.name, "data/")
        self._lacks = dict(survey.lacks)
        self._usage: dict[AppDirectory, int] = {}
        for name in sorted(survey.origins):
            if name in survey.blank and name.entry not in self._earlier:  # otherwise it may be a loss
                continue
            try:
                self._usage[name] = self._measure(name)
            except ARCHIVE_ERRORS as error:
                self._lacks[name.item] = error.message

    def preview(self) -> str:
        """Describe the data, and the room that it needs. Raises BackupError if the backup would be partial."""
        needed, free = sum(map(self._estimate_growth, self._usage)), _measure_free_space(self._root)
        room = f"needs about {size(needed)} in the store, which has {size(free)} free"
        if self._lacks:
            reasons = first([f"{item}: {reason}" for item, reason in sorted(self._lacks.items())], 5)
            raise BackupError(f"{reasons}; it would save {self._describe()}", "fix these causes")
        if needed > free:
            raise BackupError(f"{self._describe()}; {room}", f"make room there, {advise_excluding('apps')}")
        return f"{self._describe()}; {room}" if self._usage else self._describe()

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        """Add the archives to `writer`, and return the part's summary. Its `apps` are those whose data is whole."""
        survey, sizes, warnings = self._survey, {}, {}
        for name in self._usage:
            try:
                self._require_room(name)
                sizes[name.item], messages = self._save_directory(writer, name)
            except StoreFull as error:
                self._lacks[name.item] = f"{error.message}; {self._advise_making_room(name)}"
                continue
            except ARCHIVE_ERRORS as error:
                self._lacks[name.item] = error.message
                continue
            if messages:
                warnings[name.item] = first(messages, _NAMED)
        vanished = self._list_vanished(writer)
        failed = {name for name in survey.owners if name.item in self._lacks} | survey.marked
        damaged = survey.incomplete.union(*(survey.owners[name] for name in failed))
        summary = {
            "text": self._describe(),
            "holds": sorted([*sizes, *vanished]),
            "apps": sorted({app for name in self._usage for app in survey.owners[name]} - damaged),
        }
        empty = [item for item, amounts in sizes.items() if not amounts["files"] + amounts["logs"]]
        optional = {
            "sizes": sizes,
            "empty": sorted([*empty, *vanished]),
            "lacks": self._lacks,
            "unfinished": bool(survey.marked),
            "warnings": warnings,
            "excluded": sorted(survey.excluded),
            "retired": sorted(
                origin.name.item for origin, apps in self._list_earlier() if survey.is_retired(origin, apps)
            ),
        }
        return summary | {key: value for key, value in optional.items() if value}

    def _list_earlier(self) -> list[tuple[DataOrigin, list[str]]]:
        """Return each place that an earlier backup has, with its apps."""
        return [(from_builtins(entry.facts, DataOrigin), entry.facts["apps"]) for entry in self._earlier.values()]

    def _list_vanished(self, writer: BackupWriter) -> list[str]:
        """Return the items that had files last time and are gone. Listed as empty, they count as a loss."""
        previous = writer.previous("data") or PartHealth()
        expected = previous.filled.union(previous.lacks)
        return [
            origin.name.item
            for origin, apps in self._list_earlier()
            if origin.name.item in expected and self._survey.has_vanished(origin, apps)
        ]

    def _describe(self) -> str:
        survey = self._survey
        usage = {name: amount for name, amount in self._usage.items() if name.item not in self._lacks}
        largest = [f"{name} ({size(usage[name])})" for name in sorted(usage, key=usage.__getitem__, reverse=True)]
        text = f"{size(sum(usage.values()))} in {first(largest, 5)}" if usage else "no directory"
        if self._lacks:
            text += f"; without {first(sorted(self._lacks), 5)}"
        if survey.marked:
            text += f"; half restored: {first(sorted(map(str, survey.marked)), 5)}"
        if running := sorted(survey.running.intersection(app for name in usage for app in survey.owners[name])):
            text += f"; copied while in use by {first(running, 5)}"
        if survey.inner_mounts:
            mounts = first(sorted(survey.inner_mounts), 5)
            text += f"; a restore refuses a mount within a data directory ({mounts}): {INNER_MOUNT_HINT}"
        return text + describe_excluded(survey.excluded)

    def _measure(self, name: AppDirectory) -> int:
        """Return the bytes that a place takes on its host. Raises FactUnknown, and the errors of a connection."""
        origin, host = self._survey.origins[name], self._hosts.reading(name.host)
        if origin.is_file:
            file = host.value(PathStatus(origin.path))
            return file.size if file else 0
        usage = host[DiskUsage(f"{origin.source or origin.path}/")]  # with the slash, du follows a link
        return usage.value if isinstance(usage, Found) else self._recall_usage(name)  # du may time out

    def _recall_usage(self, name: AppDirectory) -> int:
        earlier = self._earlier.get(name.entry)
        return int(earlier.facts.get("usage", 0)) if earlier else 0

    def _estimate_growth(self, name: AppDirectory) -> int:
        """Return by how much a place has grown since the store got its pieces. Rewritten files are not known yet."""
        return max(0, self._usage[name] - self._recall_usage(name))

    def _require_room(self, name: AppDirectory) -> None:
        """Raise BackupError if a place has grown by more than the store's disk has free. That saves its transfer."""
        needed, free = self._estimate_growth(name), _measure_free_space(self._root)
        if needed > free:
            advice = self._advise_making_room(name)
            raise BackupError(f"it needs about {size(needed)}, and {self._root} has {size(free)} free; {advice}")

    def _advise_making_room(self, name: AppDirectory) -> str:
        return f"make room there, {advise_excluding(min(self._survey.owners[name]))}"

    def _save_directory(self, writer: BackupWriter, name: AppDirectory) -> tuple[dict[str, int], list[str]]:
        """Add a place's archive to `writer`. Return its counts of files, bytes and logs, and tar's warnings."""
        origin = self._survey.origins[name]
        amounts = {"files": 0, "bytes": 0, "logs": 0}
        warnings: list[str] = []

        def count(member: tarfile.TarInfo) -> None:
            if member.isdir():
                return
            if is_log(origin.path if origin.is_file else member.name):
                amounts["logs"] += 1
            else:
                amounts["files"] += 1
                amounts["bytes"] += member.size

        if origin.is_file:
            chunks = checked(AppFile(name.host, name.path).archive(self._hosts, warnings), str(name), count)
        else:
            source = AppDirectory(name.host, origin.source or origin.path)
            chunks = counted(lambda: source.archive(self._hosts, warnings, listed=True), str(name), count)
        writer.add_archive(
            name.entry,
            chunks,
            self._earlier.get(name.entry),
            **msgspec.to_builtins(origin),
            apps=sorted(self._survey.owners[name]),
            attributes=True,
            unfinished=name in self._survey.marked,
            usage=self._usage[name],
        )
        return amounts, warnings


def _measure_free_space(root: Path) -> int:
    return shutil.disk_usage(next(path for path in (root, *root.absolute().parents) if path.exists())).free
