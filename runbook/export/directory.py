"""Write the directory of an export, all files or none. Only unedited files of an earlier export are replaced."""

import os
import shutil
import tempfile
from collections.abc import Collection, Mapping
from contextlib import ExitStack
from pathlib import Path

import msgspec

from runbook._util.decoding import from_json
from runbook._util.hashing import sha256
from runbook._util.ownership import choose_file_mode, give_to_owner, make_private_directory
from runbook._util.paths import is_present, read_regular
from runbook._util.wording import first
from runbook.errors import ParameterError, RunbookError
from runbook.export import decisions

LIST = ".export.json"
PATCHES = "patches"
_LARGEST = 1 << 30
_STAGING = ".export-"
_OF_THE_TEAM = (decisions.FILE, PATCHES, "compose.override.yaml", ".git", ".gitignore")
_ANOTHER = "choose a new or empty directory"


class WrittenFiles(msgspec.Struct):
    """The content of `LIST`: the SHA-256 of each file that an export wrote."""

    target: str
    apps: list[str]
    files: dict[str, str]


def write(
    directory: Path, target: str, apps: Collection[str], files: Mapping[str, str], templates: Mapping[str, str]
) -> None:
    """Replace an earlier export by `files`, all or none, and add the `templates` of hand-edited files if missing.

    Raises ParameterError if the directory is occupied, and RunbookError if it cannot be written.
    """
    contents = {name: text.encode() for name, text in files.items()}
    written = WrittenFiles(target, sorted(apps), {name: sha256(contents[name]) for name in sorted(contents)})
    try:
        earlier = _list_replaceable_files(directory, written)
        contents |= {name: text.encode() for name, text in templates.items() if not os.path.lexists(directory / name)}
        contents[LIST] = msgspec.json.format(msgspec.json.encode(written), indent=1) + b"\n"
        _replace_files(directory, earlier, contents)
    except OSError as error:
        message = f"{directory}: cannot be written: {error.strerror}; it is left as it was"
        raise RunbookError(
            message, "free disk space or correct the permissions, or name another directory with --to"
        ) from error


def read(directory: Path, name: str) -> bytes:
    """Return a file of an earlier export. Raises OSError."""
    return read_regular(directory / name, _LARGEST)


def _build_occupied_error(directory: Path, message: str, hint: str = _ANOTHER) -> ParameterError:
    return ParameterError.of(directory, "", message, hint)


def _list_replaceable_files(directory: Path, new: WrittenFiles) -> list[str]:
    """Return the files that the `new` export replaces. Raises ParameterError for foreign or edited files."""
    if not (directory / LIST).exists():
        names = os.listdir(directory) if is_present(directory) else []
        if others := sorted(name for name in names if name not in _OF_THE_TEAM and not name.startswith(_STAGING)):
            raise _build_occupied_error(
                directory, f"the directory is not empty, and has no earlier export: {first(others, 3)}"
            )
        return []
    try:
        old = from_json(read(directory, LIST), WrittenFiles)
    except msgspec.MsgspecError as error:
        raise _build_occupied_error(directory, f"{LIST} is damaged: {error}") from error
    if old.target != new.target or set(old.apps).isdisjoint(new.apps):
        raise _build_occupied_error(
            directory, f"the directory already holds a different export, of {first(old.apps, 3)} for {old.target}"
        )
    inside = [name for name in old.files if not name.startswith("/") and ".." not in name.split("/")]
    present = [name for name in sorted({*inside, *new.files}) if os.path.lexists(directory / name)]
    digests = {name: sha256(read(directory, name)) for name in present}
    if edited := [name for name in present if digests[name] not in (old.files.get(name), new.files.get(name))]:
        patches = f"{PATCHES}/" if new.target == "kubernetes" else "compose.override.yaml"
        hint = f"move your changes into {decisions.FILE} or {patches}, and remove these files; or {_ANOTHER}"
        raise _build_occupied_error(directory, f"edited since the last export: {first(edited, 5)}", hint)
    return [*present, LIST]


def _replace_files(directory: Path, earlier: Collection[str], contents: Mapping[str, bytes]) -> None:
    """Stage `contents`, rename them into place, and delete the files `earlier`. An error undoes it all."""
    with ExitStack() as undo:

        def make_directory(path: Path) -> None:
            if not path.is_dir():
                make_directory(path.parent)
                make_private_directory(path)
                undo.callback(path.rmdir)

        def move(source: Path, destination: Path) -> None:
            make_directory(destination.parent)
            source.rename(destination)
            undo.callback(destination.rename, source)

        make_directory(directory)
        staging = Path(tempfile.mkdtemp(prefix=_STAGING, dir=directory))
        undo.callback(shutil.rmtree, staging)
        for number, content in enumerate(contents.values()):
            (staging / f"new-{number}").write_bytes(content)
            (staging / f"new-{number}").chmod(choose_file_mode(directory))
        give_to_owner(staging)
        for number, name in enumerate(earlier):
            move(directory / name, staging / f"old-{number}")
        for number, name in enumerate(contents):
            move(staging / f"new-{number}", directory / name)
        undo.pop_all()
    shutil.rmtree(staging)
