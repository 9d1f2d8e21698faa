"""Find the volumes whose data the operator must move, and provide the scripts that fill and check them.

The scripts run as root in a container of `fetch_image`, which has each volume at `MovedVolume.mounted_at`.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from runbook._util.shell_text import Sh, sh
from runbook.errors import ParameterError
from runbook.export.causes import DATA, DETAIL
from runbook.export.decisions import FILE
from runbook.export.ledger import Cause, Harm
from runbook.export.model import SANDBOX, MountedVolume, has_data
from runbook.export.plan import DataMove, PlannedApp, dns_label, unused

MERGED = Cause("merged-data", "The data of several slaves has only one destination", Harm.DATA_LOSS)

FILL = """\
set -eu
trap 'cat >/dev/null' EXIT
cd "$1"
if ls -A | grep -qvxF -e lost+found -e .incomplete-copy; then
  echo "$1 is not empty; nothing was changed" >&2
  echo "the app would start with these files; if they are from a trial, stop it, empty the volume and repeat" >&2
  exit 1
fi
mkdir -p .incomplete-copy
cd .incomplete-copy
rm -rf files
mkdir files
tar -xzpf - --numeric-owner -C files
if [ -d ../lost+found ] && [ -d files/lost+found ]; then
  rmdir ../lost+found
fi
chown "$(stat -c %u:%g files)" ..
chmod "0$(stat -c %04a files)" ..
find files -mindepth 1 -maxdepth 1 -exec sh -c 'mv "$@" ..' sh {} +
cd ..
rmdir .incomplete-copy/files .incomplete-copy
echo "$1 is filled: $(find . -type f | wc -l) files"
"""
"""Unpacks standard input into the empty directory `$1`. `.incomplete-copy` exists until all files are in place.

It reads its input to the end even if it fails: `kubectl exec` does not return while input remains unread.
"""

_CHECK = Sh("""\
check() {
  if [ -d "$1" ] && ! ls -A "$1" | grep -qvxF lost+found; then
    echo "$2 is empty: move its data, or decide may_be_empty" >&2
    exit 1
  elif [ -e "$1/.incomplete-copy" ]; then
    echo "$2 has an incomplete copy: fill it again" >&2
    exit 1
  fi
}
""")


@dataclass
class MovedVolume:
    """A volume with data. `container` is the index of the container that has the first of its `mounts`."""

    name: str
    container: int
    mounts: list[MountedVolume] = field(default_factory=list)
    inner: list[MountedVolume] = field(default_factory=list)
    """The mounts of directories inside it."""
    may_be_empty: bool = False
    is_of_node: bool = False
    """Every node provides its files. It is checked, and not moved."""

    @property
    def is_needed(self) -> bool:
        """Whether the app needs the very files that it had."""
        return not self.may_be_empty and not self.is_of_node

    @property
    def is_written(self) -> bool:
        return not all(mount.read_only for mount in (*self.mounts, *self.inner))

    @property
    def path(self) -> str:
        """Its path in that container."""
        return self.mounts[0].path

    @property
    def is_on_host(self) -> bool:
        return self.mounts[0].kind == "host"

    @property
    def mounted_at(self) -> str:
        """Its path in the containers that fill and check it."""
        return f"/data/{self.name}"


def data_volumes(app: PlannedApp) -> list[MovedVolume]:
    """Return the volumes of an app that may hold data. Raises ParameterError if `may_be_empty` names another path."""
    volumes: dict[tuple[str, str], MovedVolume] = {}
    names: set[str] = set()
    for index, container in enumerate(app.workload.containers):
        paths = {SANDBOX}  # the writers refuse a second volume at the same path
        for mount in container.mounts:
            if mount.path not in paths and (has_data(mount) or mount.kind in ("persistent", "external")):
                key = mount.kind, mount.source
                if key not in volumes:
                    volumes[key] = MovedVolume(unused(dns_label(mount.source), names), index)
                volumes[key].mounts.append(mount)
                volumes[key].may_be_empty |= mount.path in app.decided.may_be_empty
                volumes[key].is_of_node |= app.decided.volumes.get(mount.path) == "node"
            paths.add(mount.path)
    data_paths = sorted({mount.path for volume in volumes.values() for mount in volume.mounts})
    for path in app.decided.may_be_empty:
        if path not in data_paths:
            place = f"apps.{app.item.id}.may_be_empty"
            hint = f"name one of {', '.join(data_paths)}" if data_paths else "remove it"
            raise ParameterError.of(Path(FILE), place, f"the app has no volume with data at {path}", hint)
    # A directory inside another one moves with it. Mounting it would create it, and the outer one would seem filled.
    outer = [volume for volume in volumes.values() if volume.is_on_host and volume.is_needed]
    for identity, volume in list(volumes.items()):
        around = [other for other in outer if volume.mounts[0].source.startswith(f"{other.mounts[0].source}/")]
        if volume.is_on_host and around:
            outermost = min(around, key=lambda other: len(other.mounts[0].source))
            outermost.inner += volumes.pop(identity).mounts
    return list(volumes.values())


def check_script(volumes: Iterable[MovedVolume]) -> str:
    """Return the script that fails if a volume is an empty directory, or if `FILL` has not completed in it."""
    calls = Sh("").join(sh(t"check {volume.mounted_at} {volume.path}\n") for volume in volumes)
    return str(sh(t"{_CHECK}{calls}"))


def note_move(app: PlannedApp, volume: MovedVolume, destination: str, commands: Sequence[str]) -> None:
    """Append a volume's move and its `commands` to `app.moves`, and add remarks that its data must be copied."""
    kind, path, hosts = volume.mounts[0].kind, volume.mounts[0].source, tuple(app.data_hosts)
    if kind == "persistent":
        pattern = f"{app.item.id[1:].replace('/', '_')}#{path}#*"
        path = f"volumes/roles/*/{pattern} in the work directory of the slave"
    elif kind == "external":
        hosts, path = ("external storage",), f"the volume {path}"
    app.moves.append(DataMove(hosts, path, destination, tuple(commands) if app.is_written else ()))
    reason = f"the data is not moved: {path} on {', '.join(hosts) or 'the hosts that ran the app'}"
    hint = f"stop the app, and copy it to {destination}"
    if volume.may_be_empty:
        reason += "; the app may start empty"
        if volume.is_on_host:
            reason += ", and this volume binds it to no host"
        volume.mounts[0].at.approximated(reason, f"if you want the old files, {hint}", DETAIL)
        return
    hint += f"; or decide `may_be_empty: [{volume.path}]`; for logs or certificates, decide `volumes`"
    volume.mounts[0].at.approximated(f"{reason}; the app does not start without it", hint, DATA)
    if 0 < len(commands) < len(set(hosts)) and volume.is_written:
        reason = f"{len(set(hosts))} slaves each have their own {path}, but only {len(commands)} can be filled"
        volume.mounts[0].at.approximated(reason, "give each its own destination, or merge the data by hand", MERGED)
