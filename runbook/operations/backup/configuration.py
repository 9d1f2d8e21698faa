"""The part `configuration`: the settings of the cluster's programs on each host, with owners and modes.

A host's files are one tar archive. As single entries, each password file would have its SHA-256 in the manifest, which
is not encrypted.
"""

import itertools
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath
from typing import Any

import pandas as pd

from runbook._util.concurrency import run_concurrently
from runbook._util.shell_text import Sh, sh
from runbook._util.wording import first, plural
from runbook.engine.change import Change
from runbook.engine.diff import before_after, compare_values, unified_diff
from runbook.engine.gates.request import GateRequest
from runbook.engine.results import BAD, ApplyResult
from runbook.errors import ApplyFailed, BackupError, HostUnreachable, RunbookError, StoreFull
from runbook.events import Note
from runbook.hosts.facts.fact import FactUnknown
from runbook.hosts.ssh.streams import read_stream
from runbook.operations.backup.archives import ARCHIVE_ERRORS, counted, list_script, members
from runbook.operations.backup.identity import HostIdentity
from runbook.operations.backup.links import (
    DEEPEST,
    LinkTargets,
    find_named_files,
    find_real_path,
    follow_links,
    is_below,
    list_data_directories,
)
from runbook.operations.backup.newer_settings import find_newer_setting
from runbook.operations.backup.part import Difference, RestorablePart, RestorePlan
from runbook.operations.backup.start_files import start_files
from runbook.secrets.words import names_secret_file
from runbook.services.common.daemon.steps import AllowUnitStart
from runbook.services.docker import steps as docker
from runbook.services.marathon.instances import packagings
from runbook.services.marathon.instances import steps as marathon
from runbook.services.marathon.instances.restore_guard import DROP_IN
from runbook.services.registry.replacement import FILES as REGISTRY_FILES
from runbook.services.syslog.steps import rotation_path
from runbook.site import HostParameters, Site
from runbook.site.roles import ROLE_OF_UNIT
from runbook.site.secret_files import DIRECTORY as PASSWORDS
from runbook.steps import Directory, File
from runbook.store import Backup, BackupWriter

RESTORE_CONFIGURATION = "restore-configuration"
"""The gate before files of a backup are written to hosts."""

_LARGEST = 4 << 20
"""Bytes up to which a file is compared and restored. Larger ones are not settings."""
_LINK = "link to "
_MESOS = ("mesos", "mesos-master", "mesos-slave", "mesos-agent")
_START_BLOCKS = (DROP_IN, *(AllowUnitStart(unit).path for unit in _MESOS[1:]))
"""Drop-ins that belong to a run in progress. Restored later, they would keep a daemon from starting."""


def known_paths(site: Site) -> tuple[str, ...]:
    """Return the files and directories that are always saved. A restore writes only there, or behind their links."""
    return (
        *(f"{directory}/{name}" for directory in ("/etc", "/etc/default") for name in (*_MESOS, "marathon")),
        *(f"/etc/systemd/system/{unit}.service{suffix}" for unit in ROLE_OF_UNIT for suffix in ("", ".d")),
        *(site.zookeeper.conf_dir, _build_myid_path(site), marathon.ENVIRONMENT, packagings.OPTIONS),
        *("/etc/docker", "/etc/default/docker", *(path for path in docker.PATHS if "sysconfig" in path)),
        *(REGISTRY_FILES, PASSWORDS, site.syslog.config, rotation_path(site)),
    )


def archive_script(site: Site, more: Iterable[str] = ()) -> Sh:
    """Return the sh text that prints the archive of the known paths, and of `more`.

    It follows the links in `more`, and conf_dir, which Hadoop's distribution makes one.
    It begins with the list of its files, for `archives.counted`.
    """
    known, more = known_paths(site), tuple(more)
    paths = [f"{path}/." if path == site.zookeeper.conf_dir else path for path in known]
    paths += (
        path for path in more if not is_below(PurePosixPath(path), {*known, *more} - {path}) and path not in known
    )
    relative, blocks = [path.lstrip("/") for path in paths], [path.lstrip("/") for path in _START_BLOCKS]
    excluded = [sh(t"--exclude={path}") for path in blocks]
    listing = list_script(Sh('"$@"'), blocks)
    return sh(t"""\
cd / || exit 1
set --
for p in {relative}; do if [ -e "$p" ] || [ -L "$p" ]; then set -- "$@" "$p"; fi; done
for p in {more}; do
  [ -L "$p" ] && [ -e "$p" ] || continue
  target=$(readlink -e "$p") && [ -n "$target" ] || {{ echo "readlink gave no target of $p" >&2; exit 1; }}
  set -- "$@" "${{target#/}}"
done
{listing}tar -cf - --hard-dereference {excluded} -T /dev/null "$@"
""")


@dataclass(frozen=True)
class ArchivedFile:
    """`kind`: `file`, `directory`, or a description of what is not restored, such as `link to …`."""

    kind: str
    attributes: Mapping[str, str]
    content: bytes = field(default=b"", repr=False)


Files = Mapping[PurePosixPath, ArchivedFile]


@dataclass(frozen=True)
class _HostArchive:
    """The configuration of a host as it is now: the `chunks` of its archive, their `files`, and where links lead."""

    chunks: Sequence[bytes] = field(repr=False)
    files: Files
    links: LinkTargets


@dataclass(frozen=True)
class ConfigurationPlan(RestorePlan):
    """`steps`: those of each host, by its name."""

    steps: Mapping[str, Sequence[File | Directory]] = field(default_factory=dict)


class ConfigurationPart(RestorablePart):
    """A restore writes files and directories. It removes nothing, creates no link, and restarts nothing.

    The target of a link is saved too. It is restored behind the same link, or in its place if the host has lost it.
    """

    name = "configuration"

    def preview(self) -> str:
        hosts = self._select_hosts()
        counts: list[int] = []
        lacks = _read_hosts_concurrently(lambda host: counts.append(len(self._read_current(host).files)), hosts)
        return f"{plural(sum(counts), 'path')} on {_describe_hosts(len(counts), lacks)}"

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        previous = writer.previous(self.name)
        return self._save_hosts(writer, self._select_hosts(), {*previous.holds, *previous.lacks} if previous else ())

    def save_overwritten(self, writer: BackupWriter, plan: RestorePlan) -> dict[str, Any]:
        assert isinstance(plan, ConfigurationPlan)
        return self._save_hosts(writer, list(self.hosts.only(*plan.steps)))

    def _save_hosts(
        self, writer: BackupWriter, hosts: Sequence[HostParameters], expected: Collection[str] = ()
    ) -> dict[str, Any]:
        """Add the configuration archive of each host to `writer`, and return the part's summary.

        A link's target counts as lacking if it is gone, and is among the `expected` items.
        """
        targets: list[str] = []
        unknown: list[str] = []
        containers: dict[str, str] = {}
        unread: dict[str, str] = {}
        unsaved: dict[str, list[str]] = {}

        def save_host(host: HostParameters) -> None:
            """Add one host's entries to `writer`, and collect what was saved and missed for the summary."""
            files = start_files(self.hosts, host)
            archive = self._read_archive(host, files.paths)
            writer.add(
                _name_archive_entry(host),
                archive.chunks,
                links=archive.links.saved,
                private=sorted(archive.links.private),
            )
            for link, target in archive.links.targets.items():
                item = f"target {host.name}:{target}"
                if link in archive.links.saved:
                    targets.append(item)
                elif item in expected:
                    unread[item] = f"it is gone; restore it from an earlier backup, or remove the link {link}"
            for text in self._find_unsaved(host, archive):
                unsaved.setdefault(text, []).append(host.name)
            if files.containers:
                writer.add_json(_name_containers_entry(host), files.containers)
            if files.containers or files.lack:
                containers[f"containers of {host.name}"] = files.lack
            unknown.extend(f"{daemon} on {host.name}" for daemon in files.unknown)
            if files.problem:
                unread[f"start files of {host.name}"] = files.problem

        lacks = _read_hosts_concurrently(save_host, hosts)
        writer.uncovered += [f"on {first(sorted(on), 5)}: {text}" for text, on in sorted(unsaved.items())]
        names = [host.name for host in hosts if _name_host_item(host.name) not in lacks]
        lacks |= {item: lack for item, lack in sorted(containers.items()) if lack}
        text = _describe_hosts(len(names), lacks)
        if unknown:
            text += f"; could not determine the start files of {first(sorted(unknown), 5)}"
        lacks |= unread
        holds = {*map(_name_host_item, names), *containers, *targets} - lacks.keys()
        summary = {"text": text, "hosts": names, "holds": sorted(holds)}
        return {**summary, "lacks": lacks} if lacks else summary

    def _find_unsaved(self, host: HostParameters, archive: _HostArchive) -> Iterator[str]:
        """Describe the files that the saved ones link to or name, but the archive lacks. Raises HostUnreachable."""
        yield from (f"the target of the link {link}: {reason}" for link, reason in archive.links.unsaved.items())
        seen, _ = follow_links(archive.files, archive.links.saved, known_paths(self.site.on(host)))
        texts = (file.content for file in archive.files.values())
        try:
            for path in find_named_files(self.hosts.reading(host.name), texts, {*archive.files, *seen}):
                yield f"{path}, which the configuration names"
        except FactUnknown as error:
            yield f"possibly other files that the configuration names: {error.message}"

    def needs(self, backup: Backup) -> list[str]:
        return [_name_archive_entry(host) for host in self._select_saved_hosts(backup)]

    def plan(self, backup: Backup) -> ConfigurationPlan:
        """Compare the selected hosts' files with the backup. Return rows, steps, notes and the gate; change nothing."""
        hosts = self._select_saved_hosts(backup)
        plans = run_concurrently(lambda host: self._plan_host(backup, host), hosts)
        differences = tuple(difference for plan in plans for difference in plan.differences)
        hosts_by_note: dict[str, list[str]] = {}  # after a move, all hosts have the same dozen
        for host, plan in zip(hosts, plans, strict=True):
            for note in plan.notes:
                hosts_by_note.setdefault(note, []).append(host.name)
        notes: list[str] = [
            Note(f"{', '.join(names)}: {note}", Note.of(note).level) for note, names in hosts_by_note.items()
        ]
        notes += [
            Note.warning(f"{_describe_unsaved_host(backup, host)}; it is left as it is")
            for host in self._select_hosts()
            if host not in hosts
        ]
        question = "write the saved configuration; each daemon reads it at its next start"
        rows = [(item.host, item.subject, item.summary) for item in differences if not item.obstacle]
        request = GateRequest(RESTORE_CONFIGURATION, question, pd.DataFrame(rows, columns=["host", "path", "change"]))
        steps = {name: own for plan in plans for name, own in plan.steps.items() if own}
        return ConfigurationPlan(differences, (request,) if rows else (), tuple(notes), steps)

    def restore(self, backup: Backup, plan: RestorePlan) -> Mapping[str, str]:
        """Write the planned files and directories to the hosts. Return the cause for each host that failed."""
        assert isinstance(plan, ConfigurationPlan)
        try:
            self.hosts.managed().only(*plan.steps).apply(lambda host: plan.steps[host.name], name="configuration")
        except ApplyFailed as error:
            if not isinstance(error.result, ApplyResult):
                raise
            # The first result of a host has the cause.
            return {_name_host_item(result.host): result.summary for result in reversed(error.result.having(*BAD))}
        return {}

    def _plan_host(self, backup: Backup, host: HostParameters) -> ConfigurationPlan:
        """Compare a host's configuration with the backup. Return the differences, notes, and steps that restore it."""
        archived = _parse_archive(backup.chunks(_name_archive_entry(host)), _name_archive_entry(host))
        try:
            now = self._read_current(host)
        except ARCHIVE_ERRORS as error:
            return ConfigurationPlan((_build_unreadable_row(host, error),))
        known = known_paths(self.site.on(host))
        facts = backup.manifest.entries[_name_archive_entry(host)].facts
        links = facts.get("links", {})
        saved, saved_places = follow_links(archived, links, known)
        # Only a link that leads where it led is written through. Any other one may lead anywhere.
        unchanged = {link: target for link, target in now.links.targets.items() if links.get(link) == target}
        current, places = follow_links(now.files, unchanged, known)
        myid = saved.get(PurePosixPath(_build_myid_path(self.site.on(host))))
        identity = HostIdentity.of(backup, self.site, host, myid.content if myid else None)
        differences, notes = [], []
        steps: dict[str, File | Directory] = {}
        for path, wanted in sorted(saved.items()):
            present = current.get(path)
            if wanted == present or str(path) in _START_BLOCKS:
                continue
            place, saved_place = find_real_path(path, places), find_real_path(path, saved_places)
            is_private = is_below(saved_place, facts.get("private", ()))
            is_elsewhere = place != saved_place or is_below(place, now.links.missing_directories)
            if not is_below(path, known):
                objection: str | None = "not a path of this site's configuration"
            elif wanted.kind not in ("file", "directory"):
                objection = f"it was a {wanted.kind}"
            else:
                objection = identity.objection(path, wanted.content)
                if objection and path.name == "zoo.cfg" and present:
                    wanted = replace(wanted, content=identity.merged_zoo_cfg(wanted.content, present.content))
                    objection = None
                    notes.append(f"{path} keeps its members and addresses")
            if objection:
                notes.append(f"{path} is left alone: {objection}")
            elif obstacle := _find_obstacle(path, wanted, current):
                differences.append(Difference(host.name, str(path), "differs", obstacle=obstacle))
            elif is_private and is_elsewhere and present is None:  # its own mode may not protect it
                obstacle = f"it was a link to {saved_place}, in a private directory; create both, and restore again"
                differences.append(Difference(host.name, str(path), "differs", obstacle=obstacle))
            elif wanted == present:  # zoo.cfg differed only in what it keeps
                continue
            elif present and (setting := find_newer_setting(path, wanted.content, present.content)):
                text = f"{path} is left alone: {setting} in it has changed; to get the saved one, move the file away"
                notes.append(Note.warning(text))
            elif host.read_only:
                text = f"{path} differs, and is left alone: the host is read-only (`runbook backup extract` has it)"
                notes.append(Note.warning(text))
            else:
                is_secret = is_private or any(_is_secret(name, wanted, present) for name in (path, saved_place))
                if (parent := str(place.parent)) in now.links.missing_directories:
                    owner, group = wanted.attributes["owner"], wanted.attributes["group"]
                    steps.setdefault(parent, Directory(parent, owner=owner, group=group))
                steps[str(place)] = _build_step(place, wanted, is_secret)
                differences.append(_build_difference(host, path, place, wanted, present, is_secret))
        for link in sorted(now.links.targets.keys() & now.links.unsaved.keys() - links.keys()):
            notes.append(Note.warning(f"the target of {link} is missing, in this backup too; try an earlier one"))
        if _name_containers_entry(host) in backup.manifest.entries:
            notes.append("containers of daemons are left alone; `runbook backup extract` writes their definitions")
        if kept := _list_added_files(saved, current, known):
            notes.append(f"files that are not in the backup are kept: {first(kept, 20)}")
        return ConfigurationPlan(tuple(differences), (), tuple(notes), {host.name: list(steps.values())})

    def _select_hosts(self) -> list[HostParameters]:
        if unknown := set(self.selection.hosts) - {host.name for host in self.site.hosts}:
            raise BackupError(
                f"the site has no host {min(unknown)}", "give --hosts names from `hosts` in the parameters"
            )
        return [host for host in self.hosts if not self.selection.hosts or host.name in self.selection.hosts]

    def _select_saved_hosts(self, backup: Backup) -> list[HostParameters]:
        """Return the selected hosts that the backup has. Raises BackupError if it lacks one that was named."""
        lacking = [host for host in self._select_hosts() if _name_archive_entry(host) not in backup.manifest.entries]
        if lacking and self.selection.hosts:
            raise BackupError(_describe_unsaved_host(backup, lacking[0]), "use another backup")
        return [host for host in self._select_hosts() if host not in lacking]

    def _stream_archive(self, host: HostParameters, more: Iterable[str]) -> Iterator[bytes]:
        session, script = self.hosts.session(host.name), archive_script(self.site.on(host), more)
        name = f"the configuration of {host.name}"
        return counted(lambda: read_stream(session, script, "read the configuration"), name)

    def _read_current(self, host: HostParameters) -> _HostArchive:
        return self._read_archive(host, start_files(self.hosts, host).paths)

    def _read_archive(self, host: HostParameters, more: Sequence[str]) -> _HostArchive:
        """Read a host's archive, and again for each level of link targets that it lacks. Raises `ARCHIVE_ERRORS`."""
        links, roots = LinkTargets(list_data_directories(self.site)), known_paths(self.site.on(host))
        for depth in itertools.count():
            chunks = list(self._stream_archive(host, sorted({*more, *links.saved.values()})))
            files = _parse_archive(chunks, f"the configuration of {host.name}")
            link_paths = [path for path, file in files.items() if file.kind.startswith(_LINK)]
            link_paths = [path for path in link_paths if is_below(path, (*roots, *links.saved.values()))]
            if depth == DEEPEST or not links.add(self.hosts.reading(host.name), link_paths, roots):
                break
        links.leave(link_paths)
        return _HostArchive(chunks, files, links)


def _name_archive_entry(host: HostParameters) -> str:
    return f"configuration/{host.name}.tar"


def _name_containers_entry(host: HostParameters) -> str:
    return f"configuration/{host.name}.containers.json"


def _name_host_item(host: str) -> str:
    return f"host {host}"


def _read_hosts_concurrently(read: Callable[[HostParameters], None], hosts: Sequence[HostParameters]) -> dict[str, str]:
    """Call `read` for all hosts at once. Return the error message of each host that failed, by its item name."""

    def attempt(host: HostParameters) -> tuple[str, str] | None:
        try:
            read(host)
        except StoreFull:
            raise
        except ARCHIVE_ERRORS as error:
            return _name_host_item(host.name), error.message
        return None

    return dict(filter(None, run_concurrently(attempt, hosts)))


def _describe_hosts(count: int, lacks: Mapping[str, str]) -> str:
    return plural(count, "host") + (f"; without {first(list(lacks), 5)}" if lacks else "")


def _describe_unsaved_host(backup: Backup, host: HostParameters) -> str:
    reason = backup.manifest.parts.get(ConfigurationPart.name, {}).get("lacks", {}).get(_name_host_item(host.name))
    return f"backup {backup.id} has no configuration of {host.name}" + (f" ({reason})" if reason else "")


def _build_myid_path(site: Site) -> str:
    return f"{site.zookeeper.data_dir}/myid"


def _parse_archive(chunks: Iterable[bytes], name: str) -> Files:
    """Return the members of a tar archive by absolute path. Only regular files up to `_LARGEST` keep their content."""
    files = {}
    for path, member, content in members(chunks, name):
        if member.islnk():  # this part saves each name as a file
            raise BackupError(f"{name}: {member.name!r} could be unpacked outside its directory", "use another backup")
        owner, group = member.uname or str(member.uid), member.gname or str(member.gid)
        mode = member.mode & (0o7777 if member.isdir() else 0o777)
        attributes = {"mode": f"{mode:04o}", "owner": owner, "group": group}
        if content and member.size <= _LARGEST:
            file = ArchivedFile("file", attributes, b"".join(content))
        elif member.isdir():
            file = ArchivedFile("directory", attributes)
        elif member.issym():
            file = ArchivedFile(f"{_LINK}{member.linkname}", {})
        else:
            file = ArchivedFile(f"file of {member.size} bytes" if content else "special file", {})
        files["/" / path] = file
    return files


def _find_obstacle(path: PurePosixPath, wanted: ArchivedFile, current: Files) -> str | None:
    """Describe the obstacle if `path` or a parent is now another kind of file, such as a link; else return None."""
    for place, kind in ((path, wanted.kind), *((parent, "directory") for parent in path.parents)):
        if place in current and current[place].kind != kind:
            return f"{place} is a {current[place].kind}, and was a {kind}; move it away, and restore again"
    return None


def _is_secret(path: PurePosixPath, *files: ArchivedFile | None) -> bool:
    """Return whether a file's content must be hidden. A flag file has the bare value, which no pattern would mask."""
    is_private = any(file and not int(file.attributes["mode"], 8) & 0o004 for file in files)
    return is_private or path.is_relative_to(PASSWORDS) or names_secret_file(path.name)


class _RestoredFile(File):
    """A file that no later rollback takes back: it has replaced damage, with which its daemon may not start."""

    def rewrites(self, change: Change) -> Sequence[str]:
        return ()


def _build_step(place: PurePosixPath, wanted: ArchivedFile, is_secret: bool) -> File | Directory:
    mode, owner, group = (wanted.attributes[name] for name in ("mode", "owner", "group"))
    if wanted.kind == "directory":
        return Directory(str(place), mode, owner, group)
    return _RestoredFile(str(place), wanted.content, mode, owner, group, secret=is_secret)


def _build_difference(
    host: HostParameters,
    path: PurePosixPath,
    place: PurePosixPath,
    wanted: ArchivedFile,
    present: ArchivedFile | None,
    is_secret: bool,
) -> Difference:
    """Return the plan's row for a file or directory that differs, with its diff. Secret content is hidden."""
    attributes = compare_values(present.attributes if present else {}, wanted.attributes)
    content = ""
    if wanted.kind == "file" and (present is None or present.content != wanted.content):
        before = present.content if present else None
        content = "(secret content)\n" if is_secret else unified_diff(str(path), before, wanted.content)
    if present is None:
        summary = "create"
    elif content:
        summary = "replace content"
    else:
        summary = f"set {', '.join(attributes)}"
    if place != path:
        summary += f" at {place}"
    diff = content + before_after(attributes)
    # The step that writes the file records the change. With `waits`, this row only confirms it, and is not counted.
    return Difference(host.name, str(path), summary, diff, overwrites=present is not None, waits=True)


def _build_unreadable_row(host: HostParameters, error: RunbookError) -> Difference:
    is_dead = isinstance(error, HostUnreachable)
    action = "bring the host back or replace it" if is_dead else "fix this error on the host, or move the file away"
    reason = f"{error.message}; {action}, then restore with --hosts {host.name}"
    return Difference(host.name, _name_host_item(host.name), "cannot be read", obstacle=reason)


def _list_added_files(
    saved: Mapping[PurePosixPath, ArchivedFile], current: Mapping[PurePosixPath, ArchivedFile], known: Sequence[str]
) -> list[str]:
    """Return the files below the `known` paths that the backup does not have."""
    added = (path for path in sorted(current.keys() - saved) if is_below(path, known))
    return [str(path) for path in added if current[path].kind != "directory"]
