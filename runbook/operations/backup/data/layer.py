"""Read the files that a container has written into its own layer, as an archive with their paths in the container."""

import tarfile
from collections.abc import Collection, Generator, Iterable, Iterator
from contextlib import closing, suppress
from pathlib import PurePosixPath

from runbook._util.shell_text import Sh, sh
from runbook.engine.hosts import UPLOAD_DEADLINE, Hosts
from runbook.errors import BackupError, StepFailed
from runbook.hosts.facts.containers import AllContainers, ContainerDetails, InspectedContainer
from runbook.hosts.ssh.streams import read_stream
from runbook.operations.backup.archives import members
from runbook.operations.backup.data.directory import AppDirectory, build_archive_script, read_archive
from runbook.operations.backup.data.summary import TreeSummary
from runbook.places.containers import find_task, name_owner
from runbook.store import Backup

_HINT = "start the container, or copy its files with `docker cp`; then back up again"


def read_layer(
    hosts: Hosts, host: str, container: ContainerDetails, files: Iterable[str], warnings: list[str]
) -> Generator[bytes]:
    """Yield an archive of these `files` and their directories. Add tar's `warnings`. Raises like `read_stream`.

    A file that has vanished is left out. If the host cannot see the layer, all of the container's files are
    transferred, and sorted out here.
    """
    paths = {path.relative_to("/") for file in map(PurePosixPath, files) for path in (file, *file.parents)}
    label = f"read the files of {container.name}"
    if not container.layer_root:
        stream = read_stream(hosts.session(host), export_script(container.id), label, silence=UPLOAD_DEADLINE)
        with closing(stream):
            yield from _select_members(stream, paths, label)
        return
    yield from read_archive(hosts.session(host), layer_script(container.layer_root, paths), label, warnings)
    unread = (text for text in warnings if "Warning: " in text and "No such file or directory" not in text)
    if text := next(unread, None):
        raise StepFailed(f"{host}: {label}: {text}", "check the disk of that host, and back up again")


def compare_layer(hosts: Hosts, backup: Backup, name: AppDirectory, owner: str) -> bool:
    """Return whether a container of `owner` has the files of a saved layer. Raises FactUnknown, HostUnreachable."""
    files = [f"/{path}" for path, member, _ in members(backup.chunks(name.entry), name.entry) if not member.isdir()]
    saved, host = TreeSummary.read(backup.chunks(name.entry), name.entry), hosts.reading(name.host)
    for container in host.existing(InspectedContainer(row.id) for row in host.value(AllContainers()) or ()):
        if name_owner(container) != owner or (find_task(container) and not container.is_running):
            continue
        with suppress(BackupError, StepFailed):  # what cannot be read differs
            if TreeSummary.read(read_layer(hosts, name.host, container, files, []), str(name)) == saved:
                return True
    return False


def layer_script(root: str, paths: Iterable[PurePosixPath]) -> Sh:
    """Return the sh text that prints the archive of relative paths below `root`, and then the warnings."""
    names = [f"./{path}" if path.name else "." for path in sorted(paths)]
    operands = Sh("--ignore-failed-read --no-recursion --null -T -")
    archive = build_archive_script(operands, source=sh(t"printf '%s\\0' {names}"))
    return sh(t"cd {root} || exit 1\n{archive}")


def export_script(container: str) -> Sh:
    return sh(t"docker export {container}\n")


def _select_members(chunks: Iterable[bytes], paths: Collection[PurePosixPath], name: str) -> Iterator[bytes]:
    """Yield an archive with those members of another that are among `paths`."""
    top = tarfile.TarInfo(".")
    top.type, top.mode = tarfile.DIRTYPE, 0o755
    yield top.tobuf(tarfile.PAX_FORMAT)
    for path, member, content in members(chunks, name):
        if path not in paths or not path.name:
            continue
        if member.islnk() and PurePosixPath(member.linkname) not in paths:
            raise StepFailed(f"{name}: /{path} is a hard link to a file that is not saved", _HINT)
        yield member.tobuf(tarfile.PAX_FORMAT)
        if content:
            yield from content
            yield bytes(-member.size % tarfile.BLOCKSIZE)
    yield bytes(2 * tarfile.BLOCKSIZE)
