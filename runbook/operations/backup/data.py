"""The part `data`: the directories of the hosts to which chosen apps write.

Files are copied one after another, so the copy of a running app may match no moment. Owners are kept as numbers, as
containers see them. Hard links become copies; ACLs and extended attributes are not saved. Source: tar(1) of GNU.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from pathlib import PurePosixPath
from typing import Any

import pandas as pd

from runbook.errors import BackupError
from runbook.hashing import stream_sha256
from runbook.operations.backup.archives import members
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.remote.checks import CheckOutcome, Precondition, require
from runbook.remote.diff import ABSENT, before_after
from runbook.remote.gate_request import GateRequest
from runbook.remote.probes import INSPECT_EACH, values
from runbook.remote.shell import Facts, facts, quote
from runbook.remote.step import check_path, state_path
from runbook.remote.streams import read_stream, write_stream
from runbook.services.common.host_data import Storage, data_volumes
from runbook.services.marathon.apps import App, tied_to
from runbook.services.marathon.client import Marathon
from runbook.services.mysql.host import overlap
from runbook.services.mysql.places import directories_of
from runbook.site import Site
from runbook.store import Backup, BackupWriter
from runbook.wording import first, plural, size

RESTORE_DATA = "restore-data"
"""The gate before the data directory of an app is moved aside, and replaced by that of a backup."""

_SYSTEM = (
    *("/bin", "/boot", "/dev", "/etc", "/lib", "/lib64", "/proc", "/root/.ssh", "/run", "/sbin", "/sys", "/usr"),
    *("/var/lib/docker", "/var/lib/rpm", "/var/run", "/var/spool/cron"),
)
_SHARED = ("/home", "/tmp", "/var/log", "/var/tmp")
"""Directories that are never the data of one app, although one below them may be."""

_EXAMINE = """\
d=$(readlink -m {directory}) || exit 1
printf 'resolved=%s\\n' "$d"
if [ -d "$d" ]; then echo kind=directory; elif [ -e "$d" ]; then echo kind=other; else echo kind=absent; fi
p=$d; until [ -e "$p" ]; do p=$(dirname "$p"); done
if [ "$(stat -c %m "$p")" = "$d" ]; then echo mounted=yes; else echo mounted=no; fi
df -Pk "$p" | awk 'END {{ print "free=" $4 }}'
"""
MOUNTS = f"""{INSPECT_EACH}\
command -v docker >/dev/null || exit 0
ids=$(timeout 30 docker ps -q) || exit 1
inspect_each '{{{{range .Mounts}}}}{{{{if .RW}}}}{{{{println .Source}}}}{{{{end}}}}{{{{end}}}}' $ids |
  while IFS= read -r m; do [ -z "$m" ] || printf 'mount=%s\\n' "$(readlink -m "$m")"; done
"""
"""The sh text that prints the paths to which running containers may write."""
# Status 1 means that a file changed while it was read.
_ARCHIVE = "tar -cf - --hard-dereference --numeric-owner -C {directory} . || [ $? = 1 ]\n"
_UNPACK = """\
s={staged}
rm -rf "$s" && mkdir -p "$s" || exit 1
tar -xpf - --numeric-owner -C "$s" && cat >/dev/null && input_complete || {{ rm -rf "$s"; exit 1; }}
"""
_SWAP = """\
set -e
cat >/dev/null
d={directory}; s={staged}
if [ -d "$d" ] && selinuxenabled 2>/dev/null; then chcon -R -h --reference="$d" "$s"; fi
sync
if [ -e "$d" ]; then mv -nT "$d" {aside}; fi
[ ! -e "$d" ] || {{ echo "$d could not be moved aside" >&2; exit 1; }}
mv -T "$s" "$d"
"""


@dataclass(frozen=True, order=True)
class AppDirectory:
    """A directory on the host with this name, to which an app writes."""

    host: str
    path: str
    app: str

    @property
    def entry(self) -> str:
        """Its name in a backup."""
        return f"data/{self.host}{self.path}.tar"

    def __str__(self) -> str:
        return f"{self.host}:{self.path}"

    def examine_script(self) -> str:
        """Return the sh text that prints what is there: `resolved`, `kind`, `mounted`, and `free` in KiB."""
        return _EXAMINE.format(directory=quote(self.path))

    def archive_script(self) -> str:
        """Return the sh text that prints its archive."""
        return _ARCHIVE.format(directory=quote(self.path))

    def unpack_script(self) -> str:
        """Return the sh text that unpacks its input into a new directory beside it."""
        return _UNPACK.format(staged=self._staged)

    def swap_script(self, now: datetime) -> str:
        """Return the sh text that moves it aside, and the unpacked directory into its place."""
        aside = quote(f"{self.path}.before-restore-{now:%Y%m%dT%H%M%SZ}")
        return _SWAP.format(directory=quote(self.path), staged=self._staged, aside=aside)

    @property
    def _staged(self) -> str:
        return quote(f"{self.path}.runbook-restoring")


@dataclass(frozen=True)
class TreeSummary:
    """The files of an archive in any order. `fingerprint` covers all but their times, and holds within one process."""

    files: int
    size: int
    fingerprint: int

    @classmethod
    def read(cls, chunks: Iterable[bytes], name: str) -> TreeSummary:
        """Read an archive. Raises BackupError, also if it cannot be unpacked safely."""
        files = total = fingerprint = 0
        for path, member, content in members(chunks, name):
            digest = stream_sha256(content) if content else member.linkname
            fingerprint += hash((path, member.type, member.mode, member.uid, member.gid, digest))
            files, total = files + (not member.isdir()), total + member.size
        return cls(files, total, fingerprint)

    def __str__(self) -> str:
        return f"{plural(self.files, 'file')}, {size(self.size)}"


@dataclass(frozen=True)
class DataPlan(RestorePlan):
    """`directories`: the entry for each, with links in its path resolved."""

    directories: Sequence[tuple[str, AppDirectory]] = ()


class DataPart(RestorablePart):
    """A restore moves each directory that differs aside, so it overwrites nothing. The app must be stopped."""

    name = "data"

    def applies(self) -> bool:
        return bool(self.selection.data)

    def preview(self) -> str:
        apps = self._apps()
        return _described([directory for app in apps for directory in self._directories_of(app, [])], apps)

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        apps = self._apps()
        directories = [directory for app in apps for directory in self._directories_of(app, writer.uncovered)]
        for entry, directory in {directory.entry: directory for directory in directories}.items():
            owners = sorted(other.app for other in directories if other.entry == entry)
            writer.add(entry, self._archive(directory), host=directory.host, path=directory.path, apps=owners)
        return {"text": _described(directories, [*apps, *self._apps()]), "apps": [app["id"] for app in apps]}

    def needs(self, backup: Backup) -> list[str]:
        return sorted({directory.entry for directory in self._saved(backup)})

    def plan(self, backup: Backup) -> DataPlan:
        differences, directories, rows = [], [], []
        for entry, directory in {directory.entry: directory for directory in self._saved(backup)}.items():
            saved, state = TreeSummary.read(backup.chunks(entry), entry), self._examine(directory)
            target = AppDirectory(directory.host, state["resolved"], directory.app)
            if objection := _objection(self.site, target.path) or (state["kind"] == "other" and "it is no directory"):
                raise BackupError(f"{target} is not restored: {objection}", f"unpack {entry} by hand")
            current = TreeSummary.read(self._archive(target), str(target)) if state["kind"] == "directory" else None
            if current != saved:
                summary = "move aside and restore" if current else "create"
                diff = before_after({target.path: (f"{current} (now)" if current else ABSENT, str(saved))})
                differences.append(Difference(target.host, f"data {target.path}", summary, diff, overwrites=False))
                directories.append((entry, target))
                rows.append((target.host, target.path, ", ".join(backup.entry(entry).facts["apps"]), summary))
        question = "put the saved data in place; what is there becomes DIRECTORY.before-restore-TIME"
        request = GateRequest(
            RESTORE_DATA, question, pd.DataFrame(rows, columns=["host", "directory", "app", "change"])
        )
        notes = ("the data of an app is restored only while it is deleted, or scaled to 0",) if rows else ()
        return DataPlan(tuple(differences), (request,) if rows else (), notes, directories)

    def preconditions(self, backup: Backup, plan: RestorePlan) -> Sequence[Precondition]:
        assert isinstance(plan, DataPlan)
        claims = []
        for entry, target in plan.directories:
            room = partial(self._has_room, target, backup.entry(entry).size)
            claims += [self._unused(backup, entry, target), Precondition(f"{target} can be replaced", room)]
        return claims

    def restore(self, backup: Backup, plan: RestorePlan) -> None:
        assert isinstance(plan, DataPlan)
        for entry, target in plan.directories:
            session, total = self.hosts.session(target.host), backup.entry(entry).size
            self._require_in_place(target)  # a directory that was just restored may have brought a link
            write_stream(session, target.unpack_script(), backup.chunks(entry), f"unpack {target.path}", total=total)
            require([self._unused(backup, entry, target)])  # unpacking may have taken hours
            write_stream(session, target.swap_script(datetime.now(UTC)), [], f"replace {target.path}")

    def _require_in_place(self, target: AppDirectory) -> None:
        """Raise BackupError if a path now leads to another directory than the one that the gate named."""
        if (resolved := self._examine(target)["resolved"]) != target.path:
            message = f"{target} is not restored: a link now leads from there to {resolved}"
            raise BackupError(message, "restore again: the plan then names that directory")

    def _apps(self) -> list[App]:
        with Marathon.of(self.site) as marathon:
            return [marathon.app(name) for name in self.selection.data]

    def _directories_of(self, app: App, uncovered: list[str]) -> list[AppDirectory]:
        """Return those that exist on any slave that may run the app. Raises BackupError if there is none."""
        tied = self.site.names.get(tied_to(app))
        hosts = [tied] if tied else [host.name for host in self.site.having("mesos_slave")]
        left = [f"{volume}: only paths are saved" for volume in data_volumes(app) if volume.storage is not Storage.PATH]
        found = []
        for path in directories_of(app):
            if objection := _objection(self.site, path):
                left.append(f"{path}: {objection}")
                continue
            for directory in (AppDirectory(name, path, app["id"]) for name in hosts):
                kind = self._examine(directory)["kind"]
                found += [directory] if kind == "directory" else []
                left += [f"{directory}: it is no directory"] if kind == "other" else []
        if not found:
            message = f"{app['id']} has no data directory that can be saved{''.join(f'; {text}' for text in left)}"
            raise BackupError(message, "name only apps that write to a directory of their host")
        uncovered += [f"data of {app['id']}: {text}" for text in left]
        return found

    def _saved(self, backup: Backup) -> list[AppDirectory]:
        """Return the selected directories. Raises BackupError if the backup lacks an app, or the site a host."""
        recorded = [backup.entry(name).facts for name in backup.names("data/")]
        saved = [AppDirectory(item["host"], item["path"], app) for item in recorded for app in item["apps"]]
        if unknown := set(self.selection.data) - {directory.app for directory in saved}:
            raise BackupError(f"backup {backup.id} has no data of {min(unknown)}", "use another backup")
        chosen = [directory for directory in saved if not self.selection.data or directory.app in self.selection.data]
        for directory in chosen:
            backup.entry(directory.entry)  # its facts must match its name, which has no `..`
            if directory.host not in self.site.names.values():
                message = f"the data of {directory.app} is from {directory.host}, and the site has no such host"
                raise BackupError(message, f"give the host that replaces it the name {directory.host}")
        return chosen

    def _examine(self, directory: AppDirectory) -> Facts:
        return facts(self._output(directory, directory.examine_script()))

    def _output(self, directory: AppDirectory, script: str) -> str:
        chunks = read_stream(self.hosts.session(directory.host), script, f"examine {directory.path}", silence=60)
        return b"".join(chunks).decode(errors="replace")

    def _archive(self, directory: AppDirectory) -> Iterator[bytes]:
        return read_stream(self.hosts.session(directory.host), directory.archive_script(), f"read {directory.path}")

    def _unused(self, backup: Backup, entry: str, target: AppDirectory) -> Precondition:
        def evaluate() -> CheckOutcome:
            names = backup.entry(entry).facts["apps"]
            with Marathon.of(self.site) as marathon:
                apps = [app for name in names if (app := marathon.find(name))]
            if active := [app["id"] for app in apps if app["instances"] or app.get("tasks")]:
                text = f"{', '.join(active)} has a task, or may start one"
                return CheckOutcome(False, text, hint="scale it to 0, and wait until its tasks have ended", final=True)
            mounts = values(self._output(target, MOUNTS), "mount")
            if used := [mount for mount in mounts if overlap(mount, target.path)]:
                return CheckOutcome(False, f"a running container has {used[0]}", hint="stop it", final=True)
            return CheckOutcome(True, f"no task of {', '.join(names)}, and no container with the directory")

        return Precondition(f"nothing writes to {target}", evaluate)

    def _has_room(self, target: AppDirectory, needed: int) -> CheckOutcome:
        state = self._examine(target)
        if state["mounted"] == "yes":
            hint = "unpack its archive by hand (runbook backup extract)"
            return CheckOutcome(False, "it is a mount point, which cannot be moved aside", hint=hint, final=True)
        free = int(state["free"]) * 1024
        return CheckOutcome(needed < free, f"{size(needed)} needed, {size(free)} free", hint="make room", final=True)


def _objection(site: Site, path: str) -> str | None:
    """Return why a directory cannot be the data of an app; None if it can."""
    try:
        check_path(path)
    except ValueError:
        return "it is not a plain path"
    mesos, zookeeper = site.mesos, site.zookeeper
    cluster = (mesos.master.work_dir, mesos.slave.work_dir, zookeeper.data_dir, zookeeper.home, state_path())
    others = [
        other for other in (*_SYSTEM, *cluster, site.mysql.volume, site.registry.data_dir) if overlap(path, other)
    ]
    others += [other for other in _SHARED if PurePosixPath(other).is_relative_to(path)]
    return f"it overlaps {others[0]}, which belongs to the host or the cluster" if others else None


def _described(directories: Sequence[AppDirectory], apps: Iterable[App]) -> str:
    text = first(sorted({str(directory) for directory in directories}), 5)
    running = sorted({app["id"] for app in apps if app.get("tasks")})
    return f"{text}; the copy may be inconsistent, because {', '.join(running)} runs" if running else text
