"""The files that go into a bundle.

Sources: createrepo_c(8); pip's `download` and `wheel`.
"""

import gzip
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from xml.etree import ElementTree

import runbook
from runbook._util.hashing import file_sha256
from runbook._util.wording import first
from runbook.errors import BackupError, StepFailed
from runbook.operations.backup.software.harvest import PART, entry_name, is_checked
from runbook.operations.backup.software.parsing import parse_image, parsed
from runbook.operations.bundle.archive import Member
from runbook.records import record
from runbook.secrets import mask
from runbook.site.software import CONTENTS
from runbook.store import Backup

PACKAGES = entry_name("packages")
EXTRAS = ("fleet", "query")
"""The extras of the runbook whose wheels a bundle has. The lock has none for `keyring`."""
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


def lacks_of(backup: Backup) -> dict[str, str]:
    """Return the reason for each item that the software of a backup lacks. Raises BackupError.

    Images that were not parsed when they were saved are parsed now: in the closed network it would be too late.
    """
    health = backup.manifest.health(PART)
    lacks = {"some software": health.failure} if health.failure else dict(health.lacks)
    for name in backup.names(entry_name("images/")):
        if not is_checked(backup.entry(name)):
            try:
                for _ in parsed(backup.chunks(name), parse_image, backup.id):
                    continue
            except StepFailed as error:
                lacks[name] = error.message
    return lacks


def repository(members: list[Member], scratch: Path) -> list[Member]:
    """Build yum metadata for the packages in `scratch`, and return its files. Raises BackupError and OSError."""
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
    warnings = _run_program("createrepo_c", *options, str(directory), hint="use another backup")
    # It leaves out what it cannot read, with exit status 0. It also warns without cause where rpm is not installed.
    with gzip.open(directory / "repodata/primary.xml.gz") as primary:
        listed = {location.get("href") for location in ElementTree.parse(primary).iterfind("{*}package/{*}location")}
    if unread := sorted({path.name for path in directory.glob("*.rpm")} - listed):
        raise BackupError(f"createrepo_c cannot read {first(unread, 5)}: {warnings}", "use another backup")
    return list(below(f"{PACKAGES}/repodata", directory / "repodata"))


def locked_wheels(scratch: Path) -> Path:
    """Build a directory in `scratch` with the runbook's wheel and its locked dependencies, and return it.

    The wheels are those for this Python and system.

    Raises BackupError unless the runbook runs from a checkout and pip can reach its index, and for a wheel whose
    SHA-256 is not in the lock.
    """
    checkout, directory, hint = _PACKAGE.parent, scratch / "wheels", "use --wheels DIR, or --no-wheels"
    if not (lock := checkout / "requirements.lock").is_file():
        raise BackupError("cannot collect the wheels: the runbook is not in a checkout with requirements.lock", hint)
    # Without -P, Python would run a pip.py in the current directory.
    pip = sys.executable, "-Pm", "pip", "--quiet", "--disable-pip-version-check"
    _run_program(
        *pip, "wheel", "--no-deps", "--no-build-isolation", "-w", str(directory), str(_copy_source(scratch)), hint=hint
    )
    (own,) = directory.iterdir()
    # pip chooses among the pins. With their hashes it would refuse the runbook's wheel, so they are compared below.
    locked = lock.read_text(encoding="utf-8")
    (pins := scratch / "pins.txt").write_text(re.sub(r"\s*\\\n\s*--hash=\S+", "", locked), encoding="utf-8")
    wanted = f"{own}[{','.join(EXTRAS)}]"
    _run_program(*pip, "download", "--only-binary=:all:", "-c", str(pins), "-d", str(directory), wanted, hint=hint)
    others = sorted(set(directory.iterdir()) - {own})
    if unknown := [path.name for path in others if f"--hash=sha256:{file_sha256(path)}" not in locked]:
        raise BackupError(
            f"the SHA-256 of {first(unknown, 5)} matches no hash in {lock}",
            "check that pip's index serves the original wheels, and that the lock has their hashes",
        )
    shutil.copy(lock, directory)
    return directory


def _copy_source(scratch: Path) -> Path:
    """Copy the package into `scratch`, and return the copy: setuptools writes into its source, and reuses files."""
    source = scratch / "source"
    shutil.copytree(_PACKAGE, source / "runbook", ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("pyproject.toml", "README.md"):
        shutil.copy(_PACKAGE.parent / name, source)
    commit, dirty = record.source()  # as setup.py does in the checkout, so that records name their code
    (source / "runbook/records/commit.json").write_text(json.dumps({"commit": commit, "dirty": dirty}))
    return source


def notebooks() -> list[Member]:
    """Return the notebooks of this runbook. Raises OSError."""
    return list(below("notebooks", _PACKAGE / "run" / "workspace" / "files" / "notebooks"))


def below(name: str, directory: Path) -> Iterator[Member]:
    """Yield the files below a directory, except hidden ones, with names below `name`. Raises OSError."""
    for path in sorted(directory.iterdir()):
        if not path.name.startswith(".") and path.name != "__pycache__":
            inner = f"{name}/{path.name}"
            yield from below(inner, path) if path.is_dir() else [Member.of_file(inner, path)]


def _run_program(*command: str, hint: str) -> str:
    """Run a program, and return its standard error. Raises BackupError if it fails."""
    done = subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL, check=False)
    message = mask(done.stderr.strip())[-1000:]
    if done.returncode:
        raise BackupError(f"{' '.join(command[:3])} failed with exit status {done.returncode}: {message}", hint)
    return message
