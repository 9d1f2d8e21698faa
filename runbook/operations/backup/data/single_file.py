"""A single file that an app mounts, such as a database of SQLite. Its archive has the one member `file`."""

import posixpath
from dataclasses import dataclass
from datetime import datetime

from runbook._util.shell_text import Sh, sh
from runbook.operations.backup.data.directory import AppDirectory, build_archive_script


@dataclass(frozen=True, order=True)
class AppFile(AppDirectory):
    """A file, which is unpacked in the directory `PATH.runbook-restoring`, and moved from there."""

    @property
    def staged(self) -> AppFile:
        """The file that a restore unpacks."""
        return AppFile(self.host, f"{self._as_directory.staged.path}/file")

    @property
    def _as_directory(self) -> AppDirectory:
        return AppDirectory(self.host, self.path)

    def archive_script(self, *, listed: bool = False) -> str:
        directory, name = posixpath.split(self.path)
        member = f"./{name}"
        return build_archive_script(sh(t"-h --transform='s,.*,file,' -C {directory} {member}"))

    def unpack_script(self) -> str:
        return self._as_directory.unpack_script()

    def swap_script(self, now: datetime) -> str:
        return super().swap_script(now) + self._build_tidy_script()

    def place_script(self) -> str:
        return super().place_script() + self._build_tidy_script()

    def _build_tidy_script(self) -> Sh:
        return sh(t"rmdir {self._as_directory.staged.path}\n")
