"""Copy one place into a backup, and find the files of databases that have changed meanwhile."""

import math
import posixpath
import tarfile
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field

from runbook.engine.hosts import Hosts
from runbook.hosts.facts.files import PathStatus
from runbook.operations.backup.archives import checked, counted
from runbook.operations.backup.data.directory import AppDirectory
from runbook.operations.backup.data.layer import read_layer
from runbook.operations.backup.data.single_file import AppFile
from runbook.operations.backup.data.volumes import DataOrigin
from runbook.places.files import SQLITE, is_database, is_log
from runbook.places.place import Place
from runbook.places.system import find_above


@dataclass
class PlaceCopy:
    """The copy of the `place` that `origin` names, and what was seen while it was read.

    amounts: its counts of `files`, their `bytes`, and `logs`. warnings: those of tar. sqlite: its number of such files.
    changed: the paths in the archive of the files of databases that changed. `find_changes` sets it.
    dumps: paths in the archive at or below which a dump is expected.
    dumped: for each of these, when a file with content was last written there.
    """

    hosts: Hosts
    origin: DataOrigin
    place: Place
    dumps: Collection[str] = ()
    dumped: dict[str, float] = field(default_factory=dict)
    amounts: dict[str, int] = field(default_factory=lambda: {"files": 0, "bytes": 0, "logs": 0})
    warnings: list[str] = field(default_factory=list)
    sqlite: int = 0
    changed: list[str] = field(default_factory=list)
    _root: str = ""
    _databases: dict[str, float] = field(default_factory=dict)  # the time of each one's last change

    def read(self) -> Iterator[bytes]:
        """Return the chunks of the archive. Raises the `ARCHIVE_ERRORS`, also while they are read."""
        origin, hosts, name = self.origin, self.hosts, str(self.origin.name)
        self._root = origin.source or origin.path
        if origin.is_file:
            return checked(AppFile(origin.host, origin.path).archive(hosts, self.warnings), name, self._count)
        if not (origin.is_layer and self.place.container):
            source = AppDirectory(origin.host, self._root)
            return counted(lambda: source.archive(hosts, self.warnings, listed=True), name, self._count)
        container, files = self.place.container, self.place.files
        self._root = container.layer_root
        self._databases = {path[1:]: math.nan for path in files if is_database(path)}  # changed, unless it arrives
        return checked(read_layer(hosts, origin.host, container, files, self.warnings), name, self._count)

    def _count(self, member: tarfile.TarInfo, head: bytes) -> None:
        path = self.origin.path if self.origin.is_file else posixpath.normpath(member.name)
        if not member.isreg():
            self._databases.pop(path, None)
        if member.isdir():
            return
        if is_log(path) and not head.startswith(SQLITE):
            self.amounts["logs"] += 1
        else:
            self.amounts["files"] += 1
            self.amounts["bytes"] += member.size
        self.sqlite += head.startswith(SQLITE)
        if member.isreg() and is_database(path, head):
            self._databases[path] = member.mtime
        for dump in self.dumps:
            if member.size and find_above(path, [dump]):
                self.dumped[dump] = max(self.dumped.get(dump, 0.0), member.mtime)

    def find_changes(self) -> None:
        """Set `changed`, once the archive is read. Raises FactUnknown, and the errors of a connection.

        A database may have several files, so each must be unchanged from its own reading until the end of the copy.
        tar compares a file only before and after its own reading.
        """
        if not self._root:  # the layer of a stopped container
            return
        facts = {path: PathStatus(posixpath.join(self._root, path)) for path in self._databases if path.isprintable()}
        host = self.hosts.reading(self.origin.host)
        host.load(facts.values())

        def has_changed(path: str) -> bool:
            if path not in facts:  # its name is no text, so only tar can tell
                return bool(self.warnings)
            file = host.value(facts[path])
            return file is None or not math.isclose(file.modified, self._databases[path], rel_tol=0, abs_tol=1e-5)

        self.changed = sorted(filter(has_changed, self._databases))
