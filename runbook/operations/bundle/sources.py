"""The files that go into a bundle.

Sources: createrepo_c(8); pip's `download` and `wheel`.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import runbook
from runbook.errors import BackupError
from runbook.operations.backup.software.harvest import entry_name
from runbook.operations.bundle.archive import Member
from runbook.secrets import mask
from runbook.site.software import CONTENTS
from runbook.store import Backup

PACKAGES = entry_name("packages")
_PACKAGE = Path(runbook.__file__).parent


def of_backup(backup: Backup) -> list[Member]:
    """Return the software and the parameters of a backup. Its data and the hosts' configuration stay behind.

    Raises BackupError if it has no software, if one of these files is damaged, or if the key is wrong.
    """
    if entry_name(CONTENTS) not in backup.manifest.entries:
        raise BackupError(f"backup {backup.id} has no software", "make a backup with the part `software`")
    names = [*backup.names(entry_name("")), *backup.names("parameters/")]
    backup.require(names)
    entries = {name: backup.entry(name) for name in names}
    return [Member(name, entry.sha256, entry.size, partial(backup.chunks, name)) for name, entry in entries.items()]


def repository(members: list[Member], scratch: Path) -> list[Member]:
    """Return the metadata that makes a yum repository of the packages. Raises BackupError and OSError."""
    if shutil.which("createrepo_c") is None:
        raise BackupError("createrepo_c is not installed", "install it (Debian: createrepo-c), or use --no-repository")
    directory = scratch / "packages"
    directory.mkdir()
    for member in members:
        if member.name.startswith(f"{PACKAGES}/"):
            with (directory / Path(member.name).name).open("wb") as file:
                file.writelines(member.chunks())
    # yum 3 cannot read zstd, the default from createrepo_c 1.0 on.
    options = "--quiet", "--no-database", "--simple-md-filenames", "--general-compress-type=gz"
    if warnings := _call("createrepo_c", *options, str(directory), hint="use another backup"):
        raise BackupError(f"createrepo_c: {warnings}", "use another backup")  # it leaves out what it cannot read
    return list(below(f"{PACKAGES}/repodata", directory / "repodata"))


def locked_wheels(scratch: Path) -> Path:
    """Return a directory with the runbook's wheel and all of requirements.lock, for this Python and system.

    Raises BackupError unless the runbook runs from a checkout and pip can reach its index.
    """
    checkout, directory, hint = _PACKAGE.parent, scratch / "wheels", "use --wheels DIR, or --no-wheels"
    if not (lock := checkout / "requirements.lock").is_file():
        raise BackupError("the runbook does not run from a checkout, which has requirements.lock", hint)
    pip = sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"
    _call(*pip, "download", "--require-hashes", "--no-deps", "-r", str(lock), "-d", str(directory), hint=hint)
    # setuptools writes into the directory that it builds, and reuses what it finds there.
    source = scratch / "source"
    shutil.copytree(_PACKAGE, source / "runbook", ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("pyproject.toml", "README.md"):
        shutil.copy(checkout / name, source)
    _call(*pip, "wheel", "--no-deps", "--no-build-isolation", "-w", str(directory), str(source), hint=hint)
    shutil.copy(lock, directory)
    return directory


def notebooks() -> list[Member]:
    """Return the notebooks of this runbook. Raises OSError."""
    return list(below("notebooks", _PACKAGE / "workspace" / "files" / "notebooks"))


def below(name: str, directory: Path) -> Iterator[Member]:
    """Yield the files below a directory, except hidden ones, with names below `name`. Raises OSError."""
    for path in sorted(directory.iterdir()):
        if not path.name.startswith(".") and path.name != "__pycache__":
            inner = f"{name}/{path.name}"
            yield from below(inner, path) if path.is_dir() else [Member.of_file(inner, path)]


def _call(*command: str, hint: str) -> str:
    """Run a program, and return its standard error. Raises BackupError if it fails."""
    done = subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL, check=False)
    message = mask(done.stderr.strip())[-1000:]
    if done.returncode:
        raise BackupError(f"{' '.join(command[:3])} failed with exit status {done.returncode}: {message}", hint)
    return message
