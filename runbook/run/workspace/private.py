"""The directory with a site's secrets and its backup key: `mine.secrets` beside `mine.yml`."""

import os
import shlex
import stat
from collections.abc import Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from runbook.errors import RunbookError


def directory_of(site_file: Path) -> Path:
    """Return the private directory of a parameter file. Neither need exist."""
    return site_file.with_name(f"{site_file.stem}.secrets")


def require_private(directory: Path) -> None:
    """Raise RunbookError if the path exists, and is not a directory that only this user can enter."""
    if not os.path.lexists(directory):
        return
    status = directory.lstat()
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid():
        raise RunbookError(f"{directory}: not a directory that you own", "move it away, or choose another --to")
    if status.st_mode & 0o077:
        raise RunbookError(f"{directory}: other users have access", f"chmod 700 {shlex.quote(str(directory))}")


def create_files(public: Mapping[Path, str], private: Mapping[Path, str]) -> None:
    """Create all files or none, the `private` ones with mode 600. Raises RunbookError, also if one exists.

    Their directory gets mode 700 and a `.gitignore` of its own, which holds in any repository.
    """
    with ExitStack() as undo:
        try:
            for path in {file.parent for file in private}:
                require_private(path)
                if not path.exists():
                    path.mkdir(mode=0o700)
                    undo.callback(path.rmdir)
                if not (path / ".gitignore").exists():
                    _create_file(path / ".gitignore", "*\n", 0o600, undo)
            for path, text in private.items():
                _create_file(path, text, 0o600, undo)
            for path, text in public.items():
                _create_file(path, text, 0o666, undo)
        except OSError as error:
            raise RunbookError(f"{path}: cannot be written: {error.strerror}", "choose another --to") from error
        undo.pop_all()


def _create_file(path: Path, text: str, mode: int, undo: ExitStack) -> None:
    """Create and sync a new file, and add its removal to `undo`. Raises OSError, also if it exists."""
    with open(path, "x", encoding="utf-8", opener=partial(os.open, mode=mode)) as file:
        undo.callback(path.unlink)
        file.write(text)
        file.flush()
        os.fsync(file.fileno())  # a backup must not outlive its key
