"""A data directory on its host: its state, and the scripts that pack, unpack and switch it.

A restore unpacks into `PATH.runbook-restoring`. From before its first switch until after its last, each of its
directories has the file `PATH.runbook-switching` beside it. A mount point cannot be renamed: see `mount_point.py`.

Sources: tar(1) and sparse.c of GNU; tar.spec of Red Hat, which adds `--xattrs` to tar 1.26.
"""

from collections.abc import Collection, Generator
from contextlib import closing
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import PurePosixPath

from runbook._util.shell_text import Sh, sh
from runbook.engine.hosts import Hosts
from runbook.hosts.facts import Found, HostFacts
from runbook.hosts.facts.containers import running_containers
from runbook.hosts.facts.disks import MOUNTS, Disk, DiskSpace, locate_on_server, read_mounts
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileText, PathStatus, RealPath, text_of
from runbook.hosts.ssh.session import SshSession
from runbook.hosts.ssh.streams import read_stream
from runbook.operations.backup.archives import list_script
from runbook.operations.backup.data.summary import ATTRIBUTES, TreeSummary
from runbook.steps.labels import TYPE

INNER_MOUNT_HINT = "unmount it for the restore, or restore to another path with --into and copy the files back"
"""How to get the data of a directory back that has a further file system mounted within it."""

WORK = ".runbook-restore"
"""The directory in which a restore works within a mount point. No backup has a name that begins so."""
WORK_STAGED, WORK_SWITCH = f"{WORK}/restoring", f"{WORK}/switching"

_STAGED, _MARK = ".runbook-restoring", ".runbook-switching"
_TRAILER = 1 << 14
"""Bytes after an archive that have the warnings of tar, filled up with zeros."""
XATTRS = Sh(" ").join(["--xattrs", *(sh(t"--xattrs-include={pattern}") for pattern in ATTRIBUTES)])


@dataclass(frozen=True)
class DirectoryState:
    """A data directory on its host.

    resolved: its real path. kind: `directory`, `file`, `other` or `absent`. marked: a restore has begun to switch it.
    staged: a restore has unpacked for it. inner_mounts: the mount points below it.
    switching: None, unless a restore has exchanged only some entries of a mount point. Then the digest of the archive
    that was unpacked for that, or empty if the switch cannot be continued. has_work: a mount point has `WORK`.
    location: `SERVER:PATH` if it `is_remote`, as on NFS; otherwise that of its own host.
    """

    resolved: str
    kind: str
    marked: bool
    staged: bool
    disk: DiskSpace
    inner_mounts: tuple[str, ...] = ()
    switching: str | None = None
    has_work: bool = False
    location: str = ""
    is_remote: bool = False
    inode: int = 0

    def is_same(self, other: DirectoryState) -> bool:
        """Return whether two hosts see one directory. One of them may be the server, whose exports have other paths."""
        if self.location != other.location or not (self.is_remote or other.is_remote):
            return False
        return (self.is_remote and other.is_remote) or self.inode == other.inode

    def holds(self, other: DirectoryState) -> bool:
        """Return whether a directory that another host sees is this one, or lies within it."""
        are_remote = self.is_remote and other.is_remote
        return self.is_same(other) or (are_remote and PurePosixPath(other.location).is_relative_to(self.location))

    @property
    def is_mount_point(self) -> bool:
        return self.disk.mount == self.resolved


@dataclass(frozen=True, order=True)
class AppDirectory:
    """A directory on the host with this name, to which apps write. Methods with `hosts` raise like `read_stream`."""

    host: str
    path: str

    @property
    def entry(self) -> str:
        """Its name in a backup."""
        return f"data/{self.host}{self.path}.tar"

    @property
    def item(self) -> str:
        """Its name in a summary and in results."""
        return f"data {self}"

    @property
    def staged(self) -> AppDirectory:
        """The directory beside it, into which a restore unpacks."""
        return replace(self, path=self.path + _STAGED)

    def __str__(self) -> str:
        return f"{self.host}:{self.path}"

    def contains(self, other: AppDirectory) -> bool:
        return self.host == other.host and PurePosixPath(other.path).is_relative_to(self.path)

    def archive_script(self, *, listed: bool = False) -> str:
        """Return the sh text that prints the list of its files if `listed`, its archive, and then the warnings."""
        archive = build_archive_script(sh(t"--exclude={WORK + '*'} -C {self.path} ."))
        if not listed:
            return archive
        listing = list_script(Sh("."), [f"*/{WORK}*"])
        return sh(t"cd {self.path} || exit 1\n{listing}{archive}")

    def unpack_script(self) -> str:
        """Return the sh text that unpacks its input into `staged`."""
        # Without setfacl, all files would inherit the default ACL of the parent directory.
        return sh(t"""\
s={self.staged.path}
rm -rf "$s" && mkdir -p "$s" || exit 1
setfacl -b "$s" 2>/dev/null
LC_ALL=C tar -xpf - --numeric-owner {XATTRS} -C "$s" && cat >/dev/null && input_complete || {{ rm -rf "$s"; exit 1; }}
""")

    def name_former(self, now: datetime) -> str:
        """Return the path at which a restore at this time keeps the former content."""
        return f"{self.path}.before-restore-{now:%Y%m%dT%H%M%SZ}"

    def mark_script(self) -> str:
        """Return the sh text that gives `staged` the directory's SELinux label, and creates the switch marker."""
        return sh(t"""\
set -e
cat >/dev/null
d={self.path}; s={self.staged.path}
if [ -e "$d" ] && selinuxenabled 2>/dev/null; then chcon -R -h --reference="$d" "$s"; fi
echo 'A restore of this directory has not finished. Run it again before you start the app.' > "$d{_MARK}"
sync
""")

    def swap_script(self, now: datetime) -> str:
        """Return the sh text that moves the directory aside, and `staged` into its place."""
        return sh(t"""\
set -e
cat >/dev/null
d={self.path}; s={self.staged.path}; aside={self.name_former(now)}
[ -e "$s" ] || {{ echo "$s is gone" >&2; exit 1; }}
while [ -e "$aside" ]; do aside=$aside+; done
if [ -e "$d" ]; then mv -nT "$d" "$aside"; fi
[ ! -e "$d" ] || {{ echo "$d could not be moved aside" >&2; exit 1; }}
mv -T "$s" "$d"
sync
""")

    def place_script(self) -> str:
        """Return the sh text that renames `staged` to this path, and fails if the path exists."""
        return sh(t"""\
set -e
cat >/dev/null
d={self.path}; s={self.staged.path}
mv -nT "$s" "$d" || [ -e "$d" ]
if [ -e "$s" ]; then rm -rf "$s"; echo "$d was created meanwhile, and is left as it is" >&2; exit 1; fi
sync
""")

    def unmark_script(self) -> str:
        """Return the sh text that removes the switch marker, once all directories are switched."""
        return sh(t"cat >/dev/null\nrm -f {self.path + _MARK}\n")

    def label_script(self) -> str:
        """Return the sh text that gives `staged` the SELinux type that containers may use."""
        return sh(t"cat >/dev/null\nchcon -R -h -t {TYPE} {self.staged.path}\n")

    def examine(self, hosts: Hosts, reading: HostFacts | None = None) -> DirectoryState:
        """Return the directory's state, with any traces of a restore; by default, from a new reading of its host.

        Raises FactUnknown.
        """
        host = reading or hosts.reading(self.host)
        resolved = host.need(RealPath(self.path))
        host.load(_list_state_facts(resolved))
        present, marker, staged = (host.value(PathStatus(resolved + suffix)) for suffix in ("", _MARK, _STAGED))
        kind = "absent"
        if present is not None:
            kind = present.kind if present.kind in ("directory", "file") else "other"
        inner = tuple(sorted(mount for mount in read_mounts(host) if mount.startswith(f"{resolved}/")))
        state = DirectoryState(resolved, kind, marker is not None, staged is not None, host.need(Disk(resolved)), inner)
        remote = locate_on_server(host, resolved)
        location = remote or f"{hosts.site.host(self.host).address}:{resolved}"
        state = replace(state, location=location, is_remote=bool(remote), inode=present.identity[1] if present else 0)
        if kind != "directory" or not state.is_mount_point:
            return state
        is_staged = host.value(PathStatus(f"{resolved}/{WORK_STAGED}")) is not None
        digest = text_of(host, f"{resolved}/{WORK_SWITCH}")
        if digest is None:
            return replace(state, staged=is_staged, has_work=host.value(PathStatus(f"{resolved}/{WORK}")) is not None)
        return replace(state, marked=True, staged=is_staged, switching=digest.strip() if is_staged else "")

    def mounts(self, hosts: Hosts) -> list[str]:
        """Return the real paths to which the running containers of its host may write. Raises FactUnknown."""
        host = hosts.reading(self.host)
        containers = host.existing((running_containers(host) or {}).values())
        return host.existing(RealPath(path) for container in containers for path in container.writable_paths)

    def archive(self, hosts: Hosts, warnings: list[str], *, listed: bool = False) -> Generator[bytes]:
        """Yield the directory as a tar archive. Then add to `warnings` the files that tar padded, missed or saw change.

        `listed`: begin with the list of its files, for `archives.counted`.
        """
        return read_archive(hosts.session(self.host), self.archive_script(listed=listed), f"read {self.path}", warnings)

    def summary(self, hosts: Hosts) -> TreeSummary:
        """Read the whole directory from its host, and return the summary of its files."""
        return TreeSummary.read(self.archive(hosts, []), str(self))


def prefetch_states(host: HostFacts, paths: Collection[str]) -> None:
    """Fetch into a reading what `AppDirectory.examine` needs for all these paths, in two executions."""
    host.load(map(RealPath, paths))
    answers = (host[RealPath(path)] for path in paths)
    host.load(fact for answer in answers if isinstance(answer, Found) for fact in _list_state_facts(answer.value))


def _list_state_facts(resolved: str) -> list[AnyFact]:
    beside = [PathStatus(resolved + suffix) for suffix in ("", _MARK, _STAGED, f"/{WORK}", f"/{WORK_STAGED}")]
    return [*beside, FileText(f"{resolved}/{WORK_SWITCH}"), Disk(resolved), FileText(MOUNTS)]


def build_archive_script(operands: Sh, source: Sh | None = None) -> Sh:
    """Return the sh text that prints the archive of what these words select for tar, and then the warnings.

    `source`: a command whose output is the input of tar.
    """
    feed = sh(t"{source} | ") if source else Sh("")
    # By default, headers have the time of access and tar's process id, as do the sparse formats after 0.0: an unchanged
    # directory would be stored again. tar 1.26 reads holes to find them, and prints nothing meanwhile, hence the beats.
    # Status 1 means that files changed, shrank or vanished while they were read. The mildest warnings come last.
    return sh(t"""\
pack() {{
  {feed}LC_ALL=C tar -cf - --numeric-owner --format=posix --sparse --sparse-version=0.0 {XATTRS} \\
    --pax-option=exthdr.name=%d/PaxHeaders/%f,delete=atime,delete=ctime \\
    {operands} 2>&1 >&3 &
  packer=$!
  (
    exec >/dev/null 3>&-
    had=
    while sleep 1 2>/dev/null && has=$(grep rchar "/proc/$packer/io" 2>/dev/null); do
      [ "$has" = "$had" ] || beat
      had=$has
    done
  ) &
  watcher=$!
  wait "$packer"; packed=$?
  kill "$watcher" 2>/dev/null
  [ "$packed" -le 1 ]
}}
{{ warnings=$(pack); }} 3>&1 || {{ printf '%s\\n' "$warnings" >&2; exit 2; }}
{{
  printf '%s\\n' "$warnings" | grep 'File shrank'
  printf '%s\\n' "$warnings" | grep -v -e 'File shrank' -e 'file changed as we read it$' -e 'socket ignored$'
  printf '%s\\n' "$warnings" | grep 'file changed as we read it$'
  head -c {_TRAILER} /dev/zero
}} 2>/dev/null | head -c {_TRAILER}
""")


def read_archive(session: SshSession, script: str, label: str, warnings: list[str]) -> Generator[bytes]:
    """Yield the output of a script that ends with `build_archive_script`. Then add tar's warnings to `warnings`."""
    held = b""
    with closing(read_stream(session, script, label)) as stream:
        for chunk in stream:
            held += chunk
            yield held[:-_TRAILER]
            held = held[-_TRAILER:]
    lines = held.rstrip(b"\0").decode(errors="replace").splitlines()
    warnings += [line.removeprefix("tar: ") for line in lines if line]
