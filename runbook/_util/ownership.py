"""Who may use the files that a command leaves on this machine: only the owner of their directory.

A directory with the setgid bit is shared on purpose. Its group keeps the access that it has to that directory.
"""

import os
import stat
from contextlib import suppress
from pathlib import Path


def make_private_directory(path: Path, *, exist_ok: bool = False) -> None:
    """Create a directory and its missing parents for the owner of the one that contains them. Raises OSError.

    A directory that exists keeps its mode.
    """
    if not os.path.lexists(path.parent):
        make_private_directory(path.parent, exist_ok=True)
    try:
        path.mkdir(0o700)
    except FileExistsError:
        if exist_ok and path.is_dir():
            return
        raise
    if shared := _read_shared_bits(path.parent):
        path.chmod(0o700 | shared)
    give_to_owner(path)


def choose_file_mode(directory: Path) -> int:
    """Return the mode of a new file in a directory: 600, and the group's access if the directory is shared."""
    return 0o600 | _read_shared_bits(directory) & 0o060


def give_to_owner(path: Path) -> None:
    """As root, give what root owns at and below `path` to the owner and group of the directory that contains `path`.

    So a command under sudo leaves nothing that this owner cannot use. Links lead nowhere else: a symbolic link is not
    followed, and a file with several names is left alone. So is whatever the file system refuses, as NFS may.
    """
    if os.geteuid() != 0:
        return
    path = Path(os.path.abspath(path))
    with suppress(FileNotFoundError):
        owner = path.parent.stat()
        if owner.st_uid == 0:
            return
        _change_owner(str(path), None, owner)
        if path.is_dir():
            for _, directories, files, handle in os.fwalk(path):
                for name in (*directories, *files):
                    _change_owner(name, handle, owner)


def _change_owner(name: str, directory: int | None, owner: os.stat_result) -> None:
    with suppress(FileNotFoundError, PermissionError):
        status = os.stat(name, dir_fd=directory, follow_symlinks=False)
        if status.st_uid == 0 and (stat.S_ISDIR(status.st_mode) or status.st_nlink == 1):
            os.chown(name, owner.st_uid, owner.st_gid, dir_fd=directory, follow_symlinks=False)


def _read_shared_bits(directory: Path) -> int:
    """Return the setgid bit and the group's permissions of a shared directory, and 0 for any other."""
    mode = directory.stat().st_mode
    if not mode & stat.S_ISGID:
        return 0
    return mode & (stat.S_ISGID | stat.S_IRWXG)
