"""The part `data`: the directories, files, volumes and layers in which apps and containers keep data.

`fates` decides on each place that the survey finds, and `saving` copies them. Files are copied one after another, so
the copy of a running app may match no moment. Owners are kept as numbers, as containers see them. Holes, hard links,
ACLs and extended attributes are kept.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import pandas as pd

from runbook._util.wording import first, size
from runbook.cluster.cluster import Cluster
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, Precondition, require
from runbook.engine.diff import ABSENT, before_after
from runbook.engine.gates.request import GateRequest
from runbook.engine.hosts import Hosts
from runbook.errors import BackupError, HostUnreachable, StepFailed
from runbook.events import Note
from runbook.hosts.facts.disks import DiskUsage
from runbook.hosts.facts.files import LinkEntries
from runbook.hosts.ssh.streams import write_stream
from runbook.operations.backup.data.directory import INNER_MOUNT_HINT, WORK, AppDirectory, DirectoryState
from runbook.operations.backup.data.fates import DataFates
from runbook.operations.backup.data.layer import compare_layer
from runbook.operations.backup.data.mount_point import MountedDirectory
from runbook.operations.backup.data.proof import prove_sqlite
from runbook.operations.backup.data.saving import DataSaver
from runbook.operations.backup.data.single_file import AppFile
from runbook.operations.backup.data.summary import TreeSummary
from runbook.operations.backup.data.users import check_unused
from runbook.operations.backup.data.volumes import (
    DataOrigin,
    StandIn,
    create_volume_script,
    list_stand_ins,
    locate_volume,
    with_stand_ins,
)
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.operations.backup.selection import BackupSelection
from runbook.places.files import name_databases
from runbook.places.host_paths import HostPaths, mysql_app
from runbook.places.place import FRAMEWORK
from runbook.places.survey import is_persistent_volume
from runbook.services.marathon.apps.deployments import DeployedApp
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.definitions import STATE, App, without_fields
from runbook.services.marathon.questions import app_if_deployed
from runbook.steps.container_host import named_container
from runbook.steps.labels import ContainerDirectory
from runbook.store import Backup, BackupManifest, BackupWriter
from runbook.store.directory import StoreDirectory
from runbook.store.proofs import list_provable

RESTORE_DATA = "restore-data"
"""The gate before the data directory of an app is moved aside, and replaced by that of a backup."""

_FINISH = "finish the interrupted restore"
ATTRIBUTES_DIFFER = (
    "its files are restored, but not all ACLs and extended attributes: check that its disk supports them"
)


@dataclass
class DataTarget:
    """A directory, with the links in its path resolved, and the entry that belongs there.

    `covers`: the state of each saved directory that is this one or lies within it. `apps` write to any of them.
    `volume`: the one of Docker that must exist first. `obstacle`: why it is not restored, and what to do.
    `elsewhere`: the saved directories of other hosts that are this one, or lie within it.
    """

    directory: AppDirectory
    entry: str
    state: DirectoryState
    covers: dict[AppDirectory, DirectoryState]
    apps: set[str]
    volume: str = ""
    obstacle: str = ""
    elsewhere: list[AppDirectory] = field(default_factory=list)

    @property
    def is_continued(self) -> bool:
        """Whether an interrupted restore has unpacked this entry in a mount point, and has begun to switch to it."""
        return isinstance(self.directory, MountedDirectory) and self.state.switching == self.directory.digest


@dataclass(frozen=True)
class DataPlan(RestorePlan):
    """`replaced`: the targets that differ. `switched`: those that an interrupted restore has already put in place.

    `stand_ins`: the volumes that get the files of anonymous ones.
    """

    replaced: Sequence[DataTarget] = ()
    switched: Sequence[DataTarget] = ()
    stand_ins: Sequence[StandIn] = ()


class DataPart(RestorablePart):
    """A restore moves each directory that differs aside, so it overwrites nothing. The app must be stopped.

    A directory does not fail alone in a restore: the apps would be started without their data.
    """

    name = "data"
    is_in_use = True

    def __init__(self, hosts: Hosts, selection: BackupSelection) -> None:
        super().__init__(hosts, selection)
        self._summaries: dict[str, TreeSummary] = {}  # by the digest of the entry: a restore plans several times
        self._places: dict[str, HostPaths] = {}
        self.saver: DataSaver | None = None
        """That of the last preview or backup, with the fate of each place."""

    def applies(self) -> bool:
        return bool(self.selection.data)

    def is_present(self) -> bool:
        return bool(self.site.having("marathon") or self.site.having("docker"))

    def preview(self) -> str:
        return self.preview_for(StoreDirectory(self.site.backups.store or Path()))

    def preview_for(self, store: StoreDirectory) -> str:
        return self._measure_data(store).preview()

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        return self._measure_data(writer.store).save(writer)

    def _measure_data(self, store: StoreDirectory) -> DataSaver:
        """Find and measure all data; with `--only`, or if `data` is excluded, of the named ones."""
        named = self.selection.data
        only_named = bool(named) and (bool(self.selection.parts) or not self.is_due())
        fates = DataFates(self.hosts, named, only_named=only_named, parts=self.companions)
        self.saver = DataSaver(self.hosts, fates, store)
        return self.saver

    @classmethod
    def can_prove(cls, manifest: BackupManifest) -> bool:
        return cls.name in list_provable(manifest)

    def prove(self, backup: Backup) -> CheckOutcome:
        return prove_sqlite(backup)

    def needs(self, backup: Backup) -> list[str]:
        return sorted(directory.entry for directory in self._select_saved(backup))

    def plan(self, backup: Backup) -> DataPlan:
        """Compare the selected directories with the backup. Plan to replace those that differ, behind a gate, and to
        unmark those that an interrupted restore has already switched. Changes nothing.
        """
        replaced, switched, rows = [], [], []
        differences, notes = self._compare_layers(backup)
        notes += self._list_gaps(backup)
        targets = self._resolve_targets(backup)
        for target in targets:
            directory = target.directory
            difference = self._compare_directory(backup, target)
            if difference and target.obstacle:
                differences.append(replace(difference, obstacle=target.obstacle))
            elif difference:
                differences.append(difference)
                replaced.append(target)
                rows.append((directory.host, directory.path, ", ".join(sorted(target.apps)), difference.summary))
            elif target.state.marked or target.state.has_work:
                differences.append(Difference(directory.host, directory.item, _FINISH, overwrites=False))
                switched.append(target)
            elif target.state.staged:
                notes.append(f"{directory.staged} is left from an interrupted restore, and can be removed")
        stand_ins = self._select_stand_ins(backup, targets)
        for app in self._list_apps_to_attach(stand_ins):
            differences.append(Difference("marathon", f"volumes of {app}", "mount the restored ones", overwrites=False))
        notes += [
            Note.warning(
                f"{item.app} gets the Docker parameter volume={item.volume}:{item.inside}, and a constraint for "
                f"{item.host}, because each task starts with an empty anonymous volume. Add both to your definition"
            )
            for item in stand_ins
            if any((target.directory.host, target.volume) == (item.host, item.volume) for target in replaced)
        ]
        notes += [
            f"{target.directory} is shared with {', '.join(map(str, target.elsewhere))}, and is restored once"
            for target in replaced
            if target.elsewhere
        ]
        if any(target.state.kind != "absent" and not target.state.is_mount_point for target in replaced):
            notes.append(
                Note.warning(
                    "no backup undoes a restore of data: stop the app and move DIRECTORY.before-restore-TIME back"
                )
            )
        question = "put the saved data in place; what is there becomes DIRECTORY.before-restore-TIME"
        if mounted := [target.directory for target in replaced if target.state.is_mount_point]:
            question += f", or in a mount point DIRECTORY/{WORK}.before-restore-TIME.tar"
        notes += [
            Note.warning(
                f"{directory} is a mount point: its files are packed into {WORK}.before-restore-TIME.tar within it, "
                "which no backup saves. To undo the restore, stop the app, move the restored files out, and unpack that"
            )
            for directory in mounted
        ]
        table = pd.DataFrame(rows, columns=["host", "directory", "app", "change"])
        requests = (GateRequest(RESTORE_DATA, question, table),) if rows else ()
        return DataPlan(tuple(differences), requests, tuple(notes), replaced, switched, stand_ins)

    def preconditions(self, backup: Backup, plan: RestorePlan) -> Sequence[Precondition]:
        """Return two claims for each directory to replace: nothing writes to it, and it can be replaced."""
        assert isinstance(plan, DataPlan)
        claims = []
        for target in plan.replaced:
            replaceable = partial(self._check_replaceable, backup, plan, target)
            claims += [
                self._build_unused_precondition(backup, target),
                Precondition(f"{target.directory} can be replaced", replaceable),
            ]
        return claims

    def half_restored(self, backup: Backup) -> Sequence[str]:
        """Return the directories with a switch marker. Raises HostUnreachable only if the reachable hosts have none."""
        marked = []
        errors: dict[str, HostUnreachable] = {}
        for directory in self._select_saved(backup):
            try:
                if directory.host not in errors and self._locate(backup, directory)[0].examine(self.hosts).marked:
                    marked.append(directory.item)
            except HostUnreachable as error:
                errors[directory.host] = error
        if errors and not marked:
            raise errors[min(errors)]
        return marked

    def restore(self, backup: Backup, plan: RestorePlan) -> Mapping[str, str]:
        """Unpack all directories on their hosts; then mark them, move the present ones aside, and swap the new ones in.
        Return those whose ACLs or attributes could not be restored. Other failures raise.
        """
        assert isinstance(plan, DataPlan)
        reasons = {}
        for target in plan.replaced:
            if target.is_continued:
                continue
            if target.volume:
                self._run_script(target, create_volume_script(target.volume), "create")
            if not self._has_attributes(backup, target, self._unpack_archive(backup, target)):
                reasons[target.directory.item] = ATTRIBUTES_DIFFER
        # Unpacking may have taken hours.
        require(self._build_unused_precondition(backup, target) for target in plan.replaced)
        for target in plan.replaced:
            self._require_in_place(target)
        for target in plan.replaced:
            self._run_script(target, target.directory.mark_script(), "mark")
            if self._needs_label(target):
                self._run_script(target, target.directory.label_script(), "label")
        now = datetime.now(UTC)
        for target in plan.replaced:
            self._run_script(target, target.directory.swap_script(now), "replace")
        for target in plan.replaced:  # a restored directory may have brought a link
            self._require_in_place(target)
            if target.is_continued and not self._has_attributes(backup, target, self._require_as_saved(backup, target)):
                reasons[target.directory.item] = ATTRIBUTES_DIFFER
        for target in (*plan.replaced, *plan.switched):
            self._run_script(target, target.directory.unmark_script(), "finish")
        self._attach_stand_ins(plan.stand_ins)
        return reasons

    def _needs_label(self, target: DataTarget) -> bool:
        """Return whether SELinux would deny containers the restored files, because no former ones lend their label."""
        host, directory = self.hosts.reading(target.directory.host), target.directory
        if ContainerDirectory(directory.path).plan_on(host, frozenset()) is None:
            return False
        names = {entry.name for entry in host.value(LinkEntries(directory.path)) or ()}
        return target.state.kind != "file" and names <= {WORK, "lost+found"}

    def _compare_layers(self, backup: Backup) -> tuple[list[Difference], list[str]]:
        """Return rows and notes for the saved layers whose files no container has. No restore writes into one.

        A layer may have only what its container writes at each start. So it fails the restore only if it has a
        database, or its owner is selected by name.
        """
        differences: list[Difference] = []
        notes: list[str] = []
        for name, owners in self._select_saved(backup).items():
            origin = DataOrigin.of(backup, name.entry)
            if not origin.is_layer or compare_layer(self.hosts, backup, name, min(owners)):
                continue
            obstacle = _advise_copying("its files belong in a container, where no restore writes", owners)
            if origin.has_database or self.selection.data:
                summary = "the container's own files differ"
                differences.append(Difference(name.host, name.item, summary, overwrites=False, obstacle=obstacle))
            else:
                notes.append(Note.warning(f"{name.item} is not restored: {obstacle}"))
        return differences, notes

    def _select_stand_ins(self, backup: Backup, targets: Sequence[DataTarget]) -> list[StandIn]:
        volumes = {(target.directory.host, target.volume) for target in targets if not target.obstacle}
        return [item for item in list_stand_ins(backup).values() if (item.host, item.volume) in volumes]

    def _list_apps_to_attach(self, stand_ins: Sequence[StandIn]) -> dict[str, App]:
        """Return the new definition of each suspended app in Marathon that lacks its stand-ins."""
        if not stand_ins:
            return {}
        with Cluster(self.site) as cluster:
            apps = [app for name in sorted({item.app for item in stand_ins}) if (app := app_if_deployed(cluster, name))]
        suspended = [without_fields(app, STATE) for app in apps if not app["instances"]]
        return {app["id"]: new for app in suspended if (new := with_stand_ins(self.site, app, stand_ins)) != app}

    def _attach_stand_ins(self, stand_ins: Sequence[StandIn]) -> None:
        """Add the stand-ins to their suspended apps in Marathon. No task starts or ends."""
        for definition in self._list_apps_to_attach(stand_ins).values():
            step = DeployedApp(self.site, definition)
            with Marathon.of(self.site) as marathon:
                step.prepare(marathon)
                step.verify(marathon, None, step.apply(marathon, Change("mount the restored volumes")))

    def _unpack_archive(self, backup: Backup, target: DataTarget) -> TreeSummary:
        """Unpack an archive into `staged` on the host, and return its summary. Raises StepFailed if it differs."""
        directory = target.directory
        session, total = self.hosts.session(directory.host), backup.entry(target.entry).size
        chunks = backup.chunks(target.entry)
        write_stream(session, directory.unpack_script(), chunks, f"unpack {directory.path}", total=total)
        unpacked = directory.staged.summary(self.hosts)
        if unpacked != self._summarize_saved(backup, target):
            message = f"{directory.staged} differs from the backup after unpacking; this run has replaced no directory"
            raise StepFailed(message, "check that root can set owners and modes on that disk, and look for I/O errors")
        return unpacked

    def _run_script(self, target: DataTarget, script: str, verb: str) -> None:
        write_stream(self.hosts.session(target.directory.host), script, [], f"{verb} {target.directory.path}")

    def _require_in_place(self, target: DataTarget) -> None:
        """Raise BackupError if a path now leads out of the directory that the gate named."""
        for directory in target.covers:
            resolved = AppDirectory(directory.host, directory.examine(self.hosts).resolved)
            if not target.directory.contains(resolved):
                message = f"{directory} is not restored: a link now leads from there to {resolved.path}"
                raise BackupError(
                    message, "read the next plan with care: it replaces the directory to which the link leads"
                )

    def _require_as_saved(self, backup: Backup, target: DataTarget) -> TreeSummary:
        """Return a directory's summary after a resumed switch. Raises StepFailed if it differs from the backup."""
        current = target.directory.summary(self.hosts)
        if current != self._summarize_saved(backup, target):
            message = f"{target.directory} differs from the backup: it was changed after a restore was interrupted"
            raise StepFailed(message, "the next restore moves the changed files aside, and keeps them")
        return current

    def _select_saved(self, backup: Backup) -> dict[AppDirectory, set[str]]:
        """Return the apps of each selected directory. Raises BackupError for an unknown app or host."""
        origins = {DataOrigin.of(backup, name): backup.entry(name).facts["apps"] for name in backup.names("data/")}
        saved = {origin.name: set(apps) for origin, apps in origins.items()}
        named = set(self.selection.data)
        if unknown := named.difference(*saved.values()):
            raise BackupError(f"backup {backup.id} has no data of {min(unknown)}", "use another backup")
        chosen = {directory: apps for directory, apps in saved.items() if not named or apps & named}
        empty = backup.manifest.health(self.name).empty
        for origin in origins:
            if origin.inside and origin.name.item in empty:
                chosen.pop(origin.name, None)
        for directory, apps in chosen.items():
            backup.entry(directory.entry)  # its facts must match its name, which has no `..`
            if directory.host not in self.site.names.values():
                message = f"the data of {min(apps)} is from {directory.host}, and the site has no such host"
                hint = (
                    f"give the host that replaces it the name {directory.host}; {_build_hint(chosen, directory.host)}"
                )
                raise BackupError(message, hint)
        return chosen

    def _resolve_targets(self, backup: Backup) -> list[DataTarget]:
        """Return a target for each selected directory, with nested ones merged. Raises BackupError, HostUnreachable."""
        saved = self._select_saved(backup)
        self._places.clear()
        states, located = {}, {}
        for directory in saved:
            self._require_finished(backup, directory)
            if DataOrigin.of(backup, directory.entry).is_layer:
                continue
            try:
                located[directory] = self._locate(backup, directory)
                states[directory] = located[directory][0].examine(self.hosts)
            except HostUnreachable as error:
                hint = (
                    f"bring {directory.host} back, or give its name to a new host; {_build_hint(saved, directory.host)}"
                )
                raise HostUnreachable(f"{directory} cannot be restored: {error.message}", hint) from error
        targets: list[DataTarget] = []
        for directory, state in sorted(states.items(), key=lambda item: item[1].resolved):  # parents first
            place, volume, obstacle = located[directory]
            resolved = replace(place, path=state.resolved)
            if is_persistent_volume(place.path) and state.kind == "absent":
                obstacle = "Mesos has removed this persistent volume, and a new one has another path"
            elif _is_of_other_framework(place, saved[directory]):
                obstacle = "its framework may start a task on it at any time"
            if obstacle := obstacle or self._find_objection(backup, directory, place, resolved):
                obstacle = _advise_copying(obstacle, saved[directory])
            if outer := next(
                (item for item in targets if item.directory.contains(resolved) and not item.obstacle), None
            ):
                outer.covers[place] = state
                outer.apps |= saved[directory]
                continue
            if outer := next((item for item in targets if item.state.holds(state) and not item.obstacle), None):
                outer.elsewhere.append(resolved)
                outer.apps |= saved[directory]
                continue
            if state.is_mount_point and not isinstance(place, AppFile):
                resolved = MountedDirectory(resolved.host, resolved.path, backup.entry(directory.entry).sha256)
            covers = {place: state}
            targets.append(DataTarget(resolved, directory.entry, state, covers, saved[directory], volume, obstacle))
        mysql = mysql_app(self.site)
        for target in targets:
            if mysql in target.apps and not (target.obstacle or self.selection.data):
                advice = f"scale {', '.join(sorted(target.apps))} to 0, and restore it with --data {mysql}"
                target.obstacle = f"MySQL mounts it, and must run for the part database; afterwards {advice}"
        return targets

    def _locate(self, backup: Backup, name: AppDirectory) -> tuple[AppDirectory, str, str]:
        """Return where an entry belongs today, the volume of Docker to create for it, and any obstacle."""
        origin, host = DataOrigin.of(backup, name.entry), self.hosts.reading(name.host)
        if origin.is_file:
            return AppFile(name.host, name.path), "", ""
        source = AppDirectory(name.host, origin.source or origin.path)
        if not origin.volume:
            return source, "", ""
        if origin.driver:
            return source, "", f"only its driver, {origin.driver}, can mount this volume"
        if not origin.inside:
            return AppDirectory(name.host, locate_volume(host, origin.volume)), origin.volume, ""
        if origin.container:
            container = named_container(host, origin.container)
            if path := container.mounts.get(origin.inside) if container else None:
                return AppDirectory(name.host, path), "", ""
            return source, "", f"{name.host} has no container {origin.container} with a volume at {origin.inside}"
        stand_ins = list_stand_ins(backup)
        own = [item for item in stand_ins.values() if item.app == stand_ins[name.entry].app]
        if len(set(own)) < len(own):
            return source, "", "several tasks on one host had anonymous volumes, which no definition can give back"
        if source.path in source.mounts(self.hosts):
            return source, "", ""  # its task still runs, so it can only be compared
        volume = stand_ins[name.entry].volume
        return AppDirectory(name.host, locate_volume(host, volume)), volume, ""

    def _find_objection(self, backup: Backup, name: AppDirectory, place: AppDirectory, resolved: AppDirectory) -> str:
        """Return why a restore must not write to a place, if so. Raises BackupError if a link is the cause."""
        origin = DataOrigin.of(backup, name.entry)
        is_volume = bool(origin.volume) and place.path.endswith("/_data") and resolved.path.endswith("/_data")
        if is_volume or (is_persistent_volume(place.path) and is_persistent_volume(resolved.path)):
            return ""
        places = self._read_places(name.host)
        objection = places.objection_to(resolved.path)
        if objection and not places.objection_to(place.path):
            hint = f"get {name.entry} with `runbook backup extract`, and unpack it by hand"
            raise BackupError(f"{resolved} is not restored: {objection}", hint)
        return objection or ""

    def _read_places(self, host: str) -> HostPaths:
        """Return the host's own places, read once for each plan. Raises FactUnknown, and the errors of a connection."""
        if host not in self._places:
            user = self.hosts.session(host).login.user
            self._places[host] = HostPaths.read(self.site, self.hosts.reading(host), user)
        return self._places[host]

    def _require_finished(self, backup: Backup, directory: AppDirectory) -> None:
        if backup.entry(directory.entry).facts.get("unfinished"):
            message = f"backup {backup.id} saved {directory} while it was half restored"
            raise BackupError(message, "name an earlier backup with --backup")

    def _list_gaps(self, backup: Backup) -> list[str]:
        """Return notes on what the backup missed of the selected data."""
        summary, saved = backup.manifest.parts.get(self.name, {}), self._select_saved(backup)
        warnings = summary.get("warnings", {})
        items = [directory.item for directory in saved if directory.item in warnings]
        notes: list[str] = [Note.warning(f"{item} changed while it was saved: {warnings[item]}") for item in items]
        changed = summary.get("changed", {})
        notes += [
            Note.warning(
                f"{item}: the database in {first(name_databases(changed[item]), 3)} changed while it was saved, and "
                "may be corrupt: before its owner starts, check it, or replace it by its dump. With a dump of SQLite, "
                "also delete the files that end in -wal, -shm or -journal, which would corrupt it"
            )
            for item in (directory.item for directory in saved if directory.item in changed)
        ]
        if summary.get("lacks"):
            lacking = {app for apps in saved.values() for app in apps} - set(summary["apps"])
            notes += [Note.warning(f"the backup has only some of the directories of {app}") for app in sorted(lacking)]
        return notes

    def _compare_directory(self, backup: Backup, target: DataTarget) -> Difference | None:
        """Compare a directory on its host with the backup. Return the plan's row, or None if they are equal."""
        directory, saved = target.directory, self._summarize_saved(backup, target)

        def difference(current: str, summary: str = "move aside and restore") -> Difference:
            diff = before_after({directory.path: (current, str(saved))})
            return Difference(directory.host, directory.item, summary, diff, overwrites=False)

        if target.state.kind == "absent":
            return difference(ABSENT, "create")
        kind = "file" if isinstance(directory, AppFile) else "directory"
        if target.state.kind != kind:
            return difference(f"no {kind}")
        if target.is_continued:
            return difference("half restored", _FINISH)
        if target.state.switching is not None:
            return difference("half restored")
        try:
            current = directory.summary(self.hosts)
        except (BackupError, StepFailed) as error:  # it is kept, so no copy is needed
            return difference(error.message, "cannot be read: move aside and restore")
        if current != saved:
            return difference(f"{current} (now)")
        if backup.entry(target.entry).facts.get("links") and current.links != saved.links:
            return difference("other hard links")
        return None if self._has_attributes(backup, target, current) else difference("other ACLs or attributes")

    def _summarize_saved(self, backup: Backup, target: DataTarget) -> TreeSummary:
        """Return the summary of the files in the target's saved archive, which is read once and cached."""
        digest = backup.entry(target.entry).sha256
        if digest not in self._summaries:
            self._summaries[digest] = TreeSummary.read(backup.chunks(target.entry), target.entry)
        return self._summaries[digest]

    def _has_attributes(self, backup: Backup, target: DataTarget, current: TreeSummary) -> bool:
        """Return whether the ACLs and extended attributes are as saved. Format 1 has not saved them."""
        are_saved = backup.entry(target.entry).facts.get("attributes")
        return not are_saved or current.attributes == self._summarize_saved(backup, target).attributes

    def _build_unused_precondition(self, backup: Backup, target: DataTarget) -> Precondition:
        """Return the precondition that no app or container can write to the directory, or would keep the former one."""
        directory, state = target.directory, target.state
        is_shared = bool(state.is_remote or target.elsewhere or backup.entry(target.entry).facts.get("shared"))
        check = partial(check_unused, self.hosts, directory, state, target.apps, self._read_places, is_shared=is_shared)
        return Precondition(f"nothing writes to {directory}", check)

    def _check_replaceable(self, backup: Backup, plan: DataPlan, target: DataTarget) -> CheckOutcome:
        """Check that no file system is mounted within the directory, and that its disk has room."""
        if mounts := target.directory.examine(self.hosts).inner_mounts:
            text = f"{mounts[0]} is mounted within it, and cannot be moved aside"
            return CheckOutcome(False, text, hint=INNER_MOUNT_HINT, final=True)
        if target.is_continued:
            return CheckOutcome(True, "the data is already unpacked")
        return self._check_room(backup, plan, target)

    def _check_room(self, backup: Backup, plan: DataPlan, target: DataTarget) -> CheckOutcome:
        """Check that the target's disk has room for all that the plan unpacks there, and packs in a mount point."""
        host = target.directory.host
        needed, free = 0, target.directory.examine(self.hosts).disk.available
        for other in plan.replaced:
            if (other.directory.host, other.state.disk.mount) != (host, target.state.disk.mount) or other.is_continued:
                continue
            needed += backup.entry(other.entry).size
            if isinstance(other.directory, MountedDirectory):
                needed += other.directory.measure_former(self.hosts)
            if other.state.staged:  # what an interrupted restore has unpacked is removed
                free += self.hosts.reading(host).value(DiskUsage(other.directory.staged.path)) or 0
        return CheckOutcome(needed < free, f"{size(needed)} needed, {size(free)} free", hint="make room", final=True)


def _is_of_other_framework(place: AppDirectory, owners: set[str]) -> bool:
    is_persistent = "/volumes/roles/" in place.path and not is_persistent_volume(place.path)
    return is_persistent or any(owner.startswith(FRAMEWORK) for owner in owners)


def _advise_copying(obstacle: str, owners: set[str]) -> str:
    return f"{obstacle}; restore it with --data {min(owners)} --into PATH, and copy the files"


def _build_hint(saved: Mapping[AppDirectory, set[str]], host: str) -> str:
    """Return a hint on how to restore everything except the data on `host`."""
    affected = {app for directory, apps in saved.items() if directory.host == host for app in apps}
    others = sorted({app for apps in saved.values() for app in apps} - affected)
    data = f"--data {','.join(others)}, then " if others else ""
    return (
        f"or restore the rest: {data}--without data, which lets {', '.join(sorted(affected))} start without this data"
    )
