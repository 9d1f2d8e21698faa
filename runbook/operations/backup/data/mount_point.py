"""Restore a data directory that is a mount point: it cannot be renamed, so its entries are exchanged.

All work is done on its own file system, in `PATH/.runbook-restore`, so that each move is one rename(2):

1. The archive is unpacked into `restoring`, and read back.
2. The file `switching` gets the archive's digest. While it exists, the directory is half restored.
3. The entries move into `moving-aside`, which then becomes `before-restore-TIME`.
4. The entries of `restoring` move into place, the directory gets its saved attributes, and `switching` is removed.
5. The former entries are packed into `PATH/.runbook-restore.before-restore-TIME.tar`, and the work directory goes:
   MariaDB and Kafka take each directory there for their own.

A rerun with the same archive continues at 3 or 4, and needs no further space. With another archive it begins at 1.
An empty `lost+found` stays in place: mklost+found(8) has reserved blocks for it.
"""

from dataclasses import dataclass
from datetime import datetime

from runbook._util.shell_text import Sh, sh
from runbook.engine.hosts import Hosts
from runbook.hosts.facts.disks import DiskUsage
from runbook.hosts.facts.files import LinkEntries
from runbook.operations.backup.data.directory import WORK, WORK_STAGED, WORK_SWITCH, XATTRS, AppDirectory
from runbook.steps.labels import TYPE

_INVALIDATE = """\
if [ -e "$switch" ]; then true > "$switch" && sync || exit 1; fi
"""
_PACK = sh(t"""\
set -e
rm -rf "$s" "$switch.new" "$w/attributes.tar" "$w/former.tar" "$w/packing" "$w/packed"
for former in "$w"/before-restore-*; do
  [ -d "$former" ] && [ ! -L "$former" ] || continue
  packed=$w.${{former##*/}}
  while [ -e "$packed.tar" ]; do packed=$packed+; done
  (umask 077; tar -cf "$w/packing" --numeric-owner --format=posix --sparse {XATTRS} \\
    --checkpoint=1000 --checkpoint-action=dot -C "$former" .) || {{
    rm -f "$w/packing"
    echo "the files are restored, but the former ones cannot be packed: move $w to another disk" >&2; exit 1
  }}
  sync
  mv -T "$w/packing" "$packed.tar"
  mv -T "$former" "$w/packed"
  sync
  rm -rf "$w/packed"
done
rmdir "$w"
""")


def _build_prepare_script(directory: str) -> Sh:
    # The app can write to the directory, so root follows no link there.
    return sh(t"""\
d={directory}; w=$d/{WORK}; s=$d/{WORK_STAGED}; switch=$d/{WORK_SWITCH}; out=$w/moving-aside
for path in "$w" "$s" "$switch" "$switch.new" "$out" "$w/attributes.tar" "$w/former.tar"; do
  [ ! -L "$path" ] || {{ echo "$path is a symbolic link: remove it" >&2; exit 1; }}
done
[ -d "$w" ] || mkdir -m 700 "$w" || exit 1
""")


def _build_swap_script(aside: str, digest: str) -> Sh:
    # `find` passes the names in batches. Its dots show that it makes progress.
    return sh(t"""\
set -e
cat >/dev/null
aside={aside}; digest={digest}
[ -d "$s" ] || {{ echo "$s is gone" >&2; exit 1; }}
entries() {{
  from=$1; shift
  find "$from" -mindepth 1 -maxdepth 1 ! -name {WORK + "*"} ! '(' -name lost+found -type d -empty ')' "$@"
}}
move() {{ entries "$1" -printf . -exec mv -n -t "$2" -- {{}} +; }}
pack_attributes() {{ tar -cf - --numeric-owner --format=posix {XATTRS} --no-recursion -C "$1" . > "$2"; }}
set_attributes() {{
  setfacl -b "$1" 2>/dev/null || true
  tar -xpf - --numeric-owner {XATTRS} -C "$1" < "$2"
}}
if [ "$(cat "$switch" 2>/dev/null)" != "$digest" ]; then
  pack_attributes "$s" "$w/attributes.tar"
  pack_attributes "$d" "$w/former.tar"
  mkdir -p "$out"
  echo "$digest" > "$switch.new"
  sync
  mv -T "$switch.new" "$switch"
  sync
fi
if [ -d "$out" ]; then
  while [ -e "$aside" ] || [ -e "$aside.newer" ]; do aside=$aside+; done
  move "$d" "$out"
  left=$(entries "$d" -print -quit)
  if [ -n "$left" ]; then  # written since an interrupted restore moved its namesake
    mkdir "$aside.newer"
    move "$d" "$aside.newer"
    left=$(entries "$d" -print -quit)
  fi
  [ -z "$left" ] || {{ echo "$left could not be moved aside" >&2; exit 1; }}
  set_attributes "$out" "$w/former.tar"
  sync
  mv -T "$out" "$aside"
  sync
fi
if [ -e "$s/lost+found" ] && [ ! -e "$d/lost+found" ]; then mv -nT "$s/lost+found" "$d/lost+found"; fi
if [ -n "$(entries "$s" -name lost+found)" ]; then rmdir "$d/lost+found" 2>/dev/null || true; fi
move "$s" "$d"
set_attributes "$d" "$w/attributes.tar"
sync
rm "$switch"
sync
""")


@dataclass(frozen=True)
class MountedDirectory(AppDirectory):
    """A mount point, and the `digest` of the archive that is restored there."""

    digest: str

    @property
    def staged(self) -> AppDirectory:
        """The directory within it, into which a restore unpacks."""
        return AppDirectory(self.host, f"{self.path}/{WORK_STAGED}")

    def name_former(self, now: datetime) -> str:
        return f"{self.path}/{WORK}/before-restore-{now:%Y%m%dT%H%M%SZ}"

    def measure_former(self, hosts: Hosts) -> int:
        """Return the bytes of the files that a restore would pack. Raises FactUnknown."""
        host = hosts.reading(self.host)
        total, staged = (host.value(DiskUsage(path)) or 0 for path in (self.path, self.staged.path))
        entries = host.value(LinkEntries(self.path)) or ()
        packed = sum(file.size for file in entries if file.path.startswith(f"{self.path}/{WORK}."))
        return max(0, total - staged - packed)

    def label_script(self) -> str:
        return super().label_script() + sh(t"chcon -t {TYPE} {self.path}\n")

    def unpack_script(self) -> str:
        """Return the sh text that unpacks its input into `staged`. An earlier switch can then not be continued."""
        return _build_prepare_script(self.path) + _INVALIDATE + super().unpack_script()

    def swap_script(self, now: datetime) -> str:
        """Return the sh text that moves the entries aside and those of `staged` in, or resumes such a switch."""
        swap = _build_swap_script(self.name_former(now), self.digest)
        return _build_prepare_script(self.path) + swap + _PACK

    def unmark_script(self) -> str:
        """Return the sh text that packs what an interrupted restore has left, and removes the switch marker."""
        return _build_prepare_script(self.path) + _PACK + super().unmark_script()
