"""Find the apps and groups in `apps:` and in the files of `app_files:`.

A file holds an app, a group, a list of them, or a saved answer of /v2/apps, /v2/apps/ID or /v2/groups. It is JSON, or
YAML if it is named *.yml or *.yaml. Sources: Marathon's "Application Groups" and REST API, and PathId.scala.
"""

import glob
import itertools
import os
import posixpath
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from runbook.site import app_fields, json_source, yaml_source
from runbook.site.errors import did_you_mean, type_mismatch
from runbook.site.limits import LARGEST_JSON_FILE, MOST_APPS
from runbook.site.schema import AppDefinition
from runbook.site.source import Location, ParameterFile, read_text
from runbook.site.values import APP_ID_HINT, is_app_id, shortened

_YAML = (".yml", ".yaml")
_GROUP_FIELDS = ("id", "apps", "groups", "pods", "dependencies", "version", "versionInfo", "enforceRole")
_EXAMPLE = 'write {"id": "name", …}; a file may hold an app, a group, a list of them, or a saved answer of Marathon'


@dataclass(frozen=True)
class Declaration:
    """An app or a group, and where it is written. `key` is its id without the leading slash.

    A group's `definition` has only its `dependencies`. `nested`: whether it stands inside a group.
    """

    key: str
    definition: AppDefinition
    file: ParameterFile
    location: Location
    nested: bool

    @property
    def origin(self) -> str:
        """`FILE:LINE`."""
        return self.file.problem(self.location, "", "").place


@dataclass
class Declarations:
    """The apps and groups found so far, and the files that were read, which hold the problems."""

    apps: list[Declaration] = field(default_factory=list)
    groups: list[Declaration] = field(default_factory=list)
    files: list[ParameterFile] = field(default_factory=list)

    def add_section(self, file: ParameterFile, apps: Any) -> None:
        """Add the apps of a parameter file's section `apps`, whose keys are their ids. Record problems in `file`."""
        for name, app in apps.items() if isinstance(apps, dict) else ():
            place = ("apps", name)
            if file.is_refused(place) or not isinstance(app, dict):
                continue
            if str(app.get("id", name)).strip("/") != name.strip("/"):
                file.refuse((*place, "id"), f"the id differs from the app's key {name}", "remove `id`")
            self._add_declaration(name.strip("/"), app, file, place, nested=False)

    def add_file(self, path: Path) -> None:
        """Add what a file declares. Raises ParameterError if it cannot be read or parsed."""
        if path.suffix.lower() in _YAML:
            file, data = yaml_source.parse_apps(read_text(path), path)
        else:
            file, data = json_source.parse_apps(read_text(path, LARGEST_JSON_FILE, errors="strict"), path)
        self.files.append(file)
        file.lines.setdefault((), 1)
        if isinstance(data, list):
            self._add_all(data, file, (), None)
        elif isinstance(data, dict) and data.keys() == {"app"}:
            self._add_item(data["app"], file, ("app",), None)
        elif isinstance(data, dict) and data.keys() == {"apps"}:
            self._add_all(data["apps"], file, ("apps",), None)
        else:
            self._add_item(data, file, (), None)

    def _add_all(self, items: Any, file: ParameterFile, place: Location, group: str | None) -> None:
        """Add each app or group of the list `items`. Record a problem in `file` if it is neither a list nor None."""
        if isinstance(items, list):
            for position, item in enumerate(items):
                self._add_item(item, file, (*place, position), group)
        elif items is not None:
            file.refuse(place, type_mismatch("a list", items), 'write [{"id": "name", …}, …]')

    def _add_item(self, item: Any, file: ParameterFile, place: Location, group: str | None) -> None:
        """Add an app or a group whose id is relative to `group`. Record a problem in `file` if it is neither."""
        if file.is_refused(place) or file.is_refused((*place, "id")):
            return
        if not isinstance(item, dict):
            file.refuse_value(place, item, type_mismatch("an app or a group", item), _EXAMPLE)
        elif (key := _resolve_item_key(item, file, place, group or "")) is not None:
            self._add_declaration(key, item, file, place, nested=group is not None)

    def _add_declaration(
        self, key: str, item: dict[str, Any], file: ParameterFile, place: Location, nested: bool
    ) -> None:
        """Append an app to `apps`, or a group to `groups` and add its members. Record problems in `file`."""
        if is_pod_definition(item) or place[-2:-1] == ("pods",):
            hint = "deploy the pod with Marathon's /v2/pods and remove it here, or write each container as an app"
            file.refuse(place, f"/{key} is a pod, and only apps are deployed", hint)
        elif _is_group(item, place):
            for name in item.keys() - set(_GROUP_FIELDS):
                hint = did_you_mean(name, _GROUP_FIELDS) or "move it into an app: apps inherit nothing from a group"
                file.refuse((*place, name), f"/{key} is a group, which has no such field", hint)
            own = app_fields.checked({"dependencies": item.get("dependencies")}, file, place)
            self.groups.append(Declaration(key, own, file, place, nested))
            for name in ("apps", "groups", "pods"):
                self._add_all(item.get(name), file, (*place, name), key)
        else:
            self.apps.append(Declaration(key, app_fields.checked(item, file, place), file, place, nested))


def _is_group(item: dict[str, Any], place: Location) -> bool:
    in_groups = place[-2:-1] == ("groups",)
    return in_groups or not item.keys().isdisjoint(("apps", "groups", "pods"))


def is_pod_definition(item: dict[str, Any]) -> bool:
    """Whether this is the definition of a pod, or its status, which has the definition under `spec`."""
    return "containers" in item or (isinstance(item.get("spec"), dict) and "containers" in item["spec"])


def _resolve_item_key(item: dict[str, Any], file: ParameterFile, place: Location, group: str) -> str | None:
    """Return the absolute id of an app or group without its leading slash; or record a problem and return None."""
    name, is_group = item.get("id", "/" if not place and _is_group(item, place) else None), _is_group(item, place)
    if not isinstance(name, str):
        message = (
            "required field missing: every app and group needs an id"
            if name is None
            else type_mismatch("a string", name)
        )
        file.refuse((*place, "id"), message, _EXAMPLE)
        return None
    key = resolved(name, group)
    if "${" in name or "{{" in name:
        message, hint = f"{shortened(name)!r} has a placeholder", "fill in the template, and use the resulting file"
    elif key is None or not ((is_group and not key) or (name and is_app_id(key))):
        message, hint = f"{shortened(name)!r} is not the id of a Marathon app", APP_ID_HINT
    elif group and not key.startswith(f"{group}/"):
        message, hint = f"/{key} is not inside its group /{group}", "write an id relative to the group"
    else:
        return key
    file.refuse_value((*place, "id"), name, message, hint)
    return None


def resolved(name: str, base: str) -> str | None:
    """Return the key for an absolute id, or for one relative to the key `base`; None if it leads above the root."""
    key = posixpath.normpath(posixpath.join("." if name.startswith("/") else base, name.lstrip("/")))
    return None if key.split("/")[0] == ".." else "" if key == "." else key


def paths_of(entries: Sequence[Path], file: ParameterFile) -> list[Path]:
    """Return the files that the entries of `app_files` name, each once.

    Record a problem in `file` for an entry that names none.
    """
    paths: dict[str, Path] = {}
    itself = os.path.realpath(file.path)
    for position, entry in enumerate(entries):
        matches = sorted(itertools.islice(_expand_entry(entry, file), MOST_APPS + 1))
        files = {real: path for path in matches if (real := os.path.realpath(path)) != itself}
        if not files:
            message = (
                f"{entry} has no *.json, *.yml or *.yaml file" if os.path.isdir(entry) else f"no file matches {entry}"
            )
            file.refuse(("app_files", position), message, "correct the path, which is relative to this file")
        for real, path in files.items():
            paths.setdefault(real, path)
        if len(paths) > MOST_APPS:
            file.refuse(("app_files", position), f"more than {MOST_APPS:,} files", "name only the files with apps")
            return []
    return list(paths.values())


def _expand_entry(entry: Path, file: ParameterFile) -> Iterator[Path]:
    """Yield the files of an entry: itself, or those that it matches; for a directory, the app files below it."""
    names = [str(entry)]
    if not os.path.lexists(entry):
        common = Path(os.path.commonpath([entry, os.path.abspath(file.directory)]))  # may itself contain * or [
        names = [
            str(common / name) for name in glob.glob(str(entry.relative_to(common)), root_dir=common, recursive=True)
        ]
    for name in names:
        if not os.path.isdir(name):
            yield Path(name)
            continue
        for directory, inner, files in os.walk(name, onerror=lambda error: _refuse_unreadable_directory(error, file)):
            inner[:] = [below for below in inner if not below.startswith(".")]
            visible = (Path(directory, below) for below in files if not below.startswith("."))
            yield from (path for path in visible if path.suffix.lower() in (".json", *_YAML))


def _refuse_unreadable_directory(error: OSError, file: ParameterFile) -> None:
    file.refuse(("app_files",), f"{error.filename} cannot be read: {error.strerror}", "make the directory readable")
