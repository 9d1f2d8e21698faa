"""Save a file on its host before a change (`keeping`), and restore it in a rollback (`FormerFile`).

Each run has a *record*, and a backup directory of that name on the host, with each file as it was before the whole run.
A rollback needs the file as the daemon last read it, which differs if the run restarts a daemon twice. So each change
of a file gets a directory of its own in that backup (`KeptFile`), with these files:

- `copy`: the former file, with its mode, owner and time.
- `before`, `after`: the *signature* of the path before and after the change. It is a fingerprint, and nothing is
signed: `absent`, `other`, or the hash, mode and owner of a regular file. These two files carry the modification time
that the file's directory had then.

The signatures stay on the host, because the hash of a short file can reveal a password in it.

*Drift* is content of a file that its running daemon has never loaded. After a failed restart, a rollback does not
restore drift whose activation would need approval.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, field

from runbook._util.shell_text import Sh, sh
from runbook.engine.change import Change, ChangeUndo
from runbook.engine.diff import lines_of, unified_diff
from runbook.engine.step import FactStep
from runbook.engine.undone import ROLLBACK
from runbook.hosts.executions.execution import MAIN, marked
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.files import FileDigest, FileText, PathStatus, text_of
from runbook.hosts.facts.host import HostFacts
from runbook.hosts.ssh.state_directory import FSYNC, state_path

LARGEST_COPY = 16 * 1024 * 1024
"""Bytes up to which a file counts as a setting. A user's step may also touch data, which must not fill the disk."""
NO_FILE = "absent"
_OTHER = "other"

_SIGNATURE = sh(t"""\
signature() {{
  if ! [ -e "$1" ] && ! [ -L "$1" ]; then echo {NO_FILE}
  elif [ -L "$1" ] || ! [ -f "$1" ] || [ "$(stat -c %s "$1")" -gt {LARGEST_COPY} ]; then echo {_OTHER}
  else _sum=$(sha256sum < "$1") && stat -c "${{_sum%% *}} %a %u:%g" "$1"
  fi
}}
""")

_KEEP = sh(t"""\
note_file() {{
  _now=$(signature "$1") && echo "$_now" > "$2" || return 1
  touch -r "${{1%/*}}/" "$2" 2>/dev/null || :
}}
keep_file() {{
  mkdir -p -m 700 "${{RUNBOOK_BACKUP%/*}}" "$RUNBOOK_BACKUP" "$2" && note_file "$1" "$2/before" || return 1
  case $_now in ({NO_FILE}|{_OTHER}) return 0;; esac
  cp -p "$1" "$2/copy" && {FSYNC} of="$2/copy"
}}
""")


@dataclass(frozen=True)
class KeptFile:
    """A file that one change may alter, and the `directory` on the host that keeps its former state.

    drift: what the former file has that its running daemon had not loaded; None if no such daemon was known.
    is_costly: whether one of these settings can cost tasks, data or a quorum.
    is_secret: whether its content is never shown.
    """

    path: str
    directory: str
    drift: tuple[str, ...] | None = None
    is_costly: bool = False
    is_secret: bool = False

    @classmethod
    def of(cls, path: str, record: str, key: str) -> KeptFile:
        """Return a `KeptFile` for `path` whose directory is `key` in the backup of `record`. Nothing is created.

        `key` must be unique on its host.
        """
        return cls(path, state_path("backup", record, ".rollback", key))

    @property
    def is_well_formed(self) -> bool:
        """Whether the paths are safe to use: `directory` lies below the backups, and `path` is absolute."""
        is_in_backups = self.directory.startswith(state_path("backup", "")) and ".." not in self.directory.split("/")
        return is_in_backups and self.path.startswith("/") and "\0" not in self.path + self.directory

    def came_after(self, moment: float, host: HostFacts) -> bool:
        """Return whether the change was made after a moment by the host's clock. Raises FactUnknown."""
        return read_trace(host, self).time > moment


@dataclass(frozen=True)
class WriteTrace:
    """What a host has saved about one change of a file: the signatures `before` and `after`, and its `time`.

    The time is by the host's clock. A signature is empty if the change did not get that far, or keeps no copies.
    """

    before: str
    after: str
    time: float


def read_trace(host: HostFacts, file: KeptFile) -> WriteTrace:
    """Read from the host the saved signatures of a change, and when it ended. Raises FactUnknown.

    If no `after` was saved, the time is that of the file itself; 0 if that is missing too.
    """
    dated = host.value(PathStatus(f"{file.directory}/after")) or host.value(PathStatus(file.path))
    before = _read_saved_signature(host, file, "before")
    after = _read_saved_signature(host, file, "after")
    return WriteTrace(before, after, dated.modified if dated else 0.0)


def keeping(files: Sequence[KeptFile], script: str) -> str:
    """Return `script`, wrapped so that it can be rolled back. Nothing is run here.

    The result first saves a copy and the signature of each of the `files`. It then runs `script`, saves the new
    signatures even if that fails, and exits with its status. Only regular files up to 16 MiB are copied.
    """
    if not files:
        return script
    keep = Sh("").join(sh(t"keep_file {file.path} {file.directory} || exit 1\n") for file in files)
    note = Sh("").join(sh(t"note_file {file.path} {file.directory}/after\n") for file in files)
    return sh(t"{_SIGNATURE}{_KEEP}{keep}( :\n{marked(script)}\n)\n_status=$?\n{note}exit $_status\n")


def signature(host: HostFacts, path: str) -> str:
    """Return the current signature of a path. Raises FactUnknown."""
    file = host.value(PathStatus(path))
    if file is None:
        return NO_FILE
    if file.is_link or file.kind != "file" or file.size > LARGEST_COPY:
        return _OTHER
    return f"{host.need(FileDigest(path))} {file.mode:o} {file.uid}:{file.gid}"


@dataclass(frozen=True)
class FormerFile(FactStep):
    """The step that rolls back one change of a file: it restores the saved copy, or removes a file that was created.

    A file that someone has edited since is left alone, and reported as kept.

    kept: the file, and where its former state is saved.
    in_force_at: a former file that is newer than this moment is not restored, because its daemon never ran with it.
    is_drift: the former file is not restored for that reason, whatever its time.
    earlier: the older changes of the path, which are rolled back after this one.
    later: the newer ones, oldest first, which are rolled back before it. A plan shows this step from where they end.
    confirmed: the last change of the path with which a daemon came back healthy. That content is never drift.
    of_record: the record that made the change, if it is not the running one. Only then does the step show a diff.
    """

    kept: KeptFile
    in_force_at: float = math.inf
    is_drift: bool = field(default=False, kw_only=True)
    earlier: tuple[KeptFile, ...] = field(default=(), kw_only=True)
    later: tuple[KeptFile, ...] = field(default=(), kw_only=True)
    confirmed: KeptFile | None = field(default=None, kw_only=True)
    of_record: str = field(default="", kw_only=True)

    @property
    def label(self) -> str:
        return f"{ROLLBACK}{self.kept.path}"

    @property
    def touches(self) -> frozenset[str]:
        """The paths that a change of this step alters: only the file that it restores."""
        return frozenset({self.kept.path})

    @property
    def reads(self) -> frozenset[str]:
        """The paths that determine the plan: only the file that this step restores."""
        return self.touches

    @property
    def needed_facts(self) -> Sequence[AnyFact]:
        """The facts that the engine fetches from the host before it plans this step."""
        notes = FileText(self._locate_saved_file("before")), FileText(self._locate_saved_file("after"))
        return (
            *notes,
            PathStatus(self._locate_saved_file("copy")),
            PathStatus(self.kept.path),
            FileDigest(self.kept.path),
        )

    def _locate_saved_file(self, name: str) -> str:
        """Return the path on the host of the saved file `before`, `after` or `copy`."""
        return f"{self.kept.directory}/{name}"

    def plan_on(self, host: HostFacts, pending: frozenset[str]) -> Change | None:
        """Return the change that restores the file; None if there is nothing to roll back.

        If the file must stay as it is, the change is marked `kept` and states why. `pending` has the paths that earlier
        steps of the plan will change.
        """
        before = _read_saved_signature(host, self.kept, "before")
        after = _read_saved_signature(host, self.kept, "after")
        if not before or before == after:  # the change did not begin, or left this file alone
            return None
        current = signature(host, self.kept.path)
        copy = host.value(PathStatus(self._locate_saved_file("copy")))
        source = self.kept.path
        if source in pending:  # the rollbacks of the later changes come first, so plan from the file that they leave
            undone = next((file for file in self.later if _read_saved_signature(host, file, "before")), None)
            if undone:
                current = _read_saved_signature(host, undone, "before")
                source = f"{undone.directory}/copy"
        if current == before:
            return None
        if _OTHER in (before, after):
            return Change("it is no plain file of settings, so it stays", kept=True, is_evaluated=False)
        if current != after:
            if any(current == _read_saved_signature(host, file, "before") for file in self.earlier):
                return None  # an earlier attempt has rolled the file back even further
            cause = "it was edited since this run wrote it" if after else "it is unknown who wrote it"
            former = f"the former file is {copy.path}" if copy else "it did not exist before"
            return Change(f"{cause}; {former}", kept=True)
        is_drift = self.is_drift or (copy is not None and copy.modified > self.in_force_at)
        confirmed = _read_saved_signature(host, self.confirmed, "after") if self.confirmed else ""
        if (is_drift or self.kept.drift) and current == confirmed:
            return None  # the change only repaired drift
        if is_drift and before != confirmed:
            return Change("the daemon never ran with the former file, so it stays", kept=True, is_evaluated=False)
        if self.of_record:
            is_secret = self.kept.is_secret or _is_private(after)  # a state file of format 1 marks no secret
            diff = "" if is_secret else self._read_diff(host, source)
            return Change(f"undo the write of record {self.of_record}", diff, undo=ChangeUndo(of_other_record=True))
        if before == NO_FILE:
            return Change("remove the file, which did not exist before")
        return Change("put the former file back")

    def _read_diff(self, host: HostFacts, source: str) -> str:
        """Return the diff from the file `source` to the saved copy; empty if either is too large to read.

        It has no context lines: only the file's own step knows which of them contain secrets.
        """
        files = [host.value(FileText(path)) for path in (source, self._locate_saved_file("copy"))]
        if any(file is not None and file.content is None for file in files):  # too large for a fact
            return ""
        current, former = (file.content if file else None for file in files)
        lines = lines_of(unified_diff(self.kept.path, current, former))
        return "".join(line for line in lines if not line.startswith(" "))

    def script(self, change: Change) -> str:
        """Return sh text that restores or removes the file. It fails if the file was edited after the change."""
        # The file is staged as in steps/files.py. It gets its former time, and so does its directory unless something
        # else has changed that since: a daemon that was never restarted must not seem older than its files.
        return sh(t"""\
{_SIGNATURE}set -e
p={self.kept.path}; k={self.kept.directory}; d=${{p%/*}}/
is_ours() {{
  [ "$(signature "$p")" = "$(cat "$k/after")" ] || {{ echo "$p was edited just now, so it stays" >&2; exit 1; }}
}}
dated=$(stat -c %y "$d")
if [ "$(cat "$k/before")" = {NO_FILE} ]; then
  is_ours
  {MAIN}  rm -f {self.kept.path}
else
  base=$k; mount=$(stat -c %m "$d")
  [ "$(stat -c %m "$base")" = "$mount" ] || base=${{mount%/}}
  stage=$(mktemp -d "$base/.runbook.XXXXXX")
  trap 'rm -rf "$stage"' EXIT
  trap 'exit 1' HUP INT TERM
  cp -p "$k/copy" "$stage/old"
  [ "$(signature "$stage/old")" = "$(cat "$k/before")" ] || {{ echo "$k/copy is damaged" >&2; exit 1; }}
  if selinuxenabled 2>/dev/null; then
    {{ chcon --reference="$p" "$stage/old" || chcon "$(matchpathcon -n "$p")" "$stage/old"; }} 2>/dev/null || :
  fi
  {FSYNC} of="$stage/old"
  is_ours
  {MAIN}  mv -fT "$stage/old" {self.kept.path}
fi
[ "$dated" != "$(stat -c %y "$k/after")" ] || touch -r "$k/before" "$d"
""")


def _is_private(file_signature: str) -> bool:
    """Return whether a signature is that of a regular file that is not readable by everyone."""
    if file_signature == NO_FILE:
        return False
    mode = int(file_signature.split()[1], 8)
    return not mode & 0o004


def _read_saved_signature(host: HostFacts, file: KeptFile, moment: str) -> str:
    """Return the signature that the host saved `before` or `after` a change; empty if it saved none."""
    return (text_of(host, f"{file.directory}/{moment}") or "").strip()
