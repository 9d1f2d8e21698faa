"""All apps of a site, from `apps:` and `app_files:`: their definitions, where each is written, and their order."""

import graphlib
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from runbook import secrets
from runbook.errors import ParameterError, Problem
from runbook.secrets.words import is_secret_value
from runbook.site.app_files import Declaration, Declarations, paths_of, resolved
from runbook.site.limits import MOST_APPS
from runbook.site.schema import AppDefinition, SiteParameters
from runbook.site.source import ParameterFile, unreadable
from runbook.site.values import is_app_id, shortened


@dataclass(frozen=True)
class DeclaredApps:
    """Apps by key, the id without its leading slash. It is complete only if there are no `problems`.

    `needs` has the keys of the apps that must run before each app: its own dependencies and those of its groups, with
    each group replaced by its apps. `undeclared` has the ids of its dependencies that are no app or group here.
    """

    declarations: Mapping[str, Declaration] = field(default_factory=dict)
    definitions: dict[str, AppDefinition] = field(default_factory=dict)
    needs: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    undeclared: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    order: tuple[str, ...] = ()
    paths: tuple[Path, ...] = ()
    problems: tuple[Problem, ...] = ()


def apps_of(site: SiteParameters, file: ParameterFile) -> DeclaredApps:
    """Read the `app_files`, and return all apps of a site. Problems of the parameter file are recorded in `file`."""
    found = Declarations(files=[file])
    defaults = {} if file.gives("app_files") else site.apps
    found.add_section(file, file.data.get("apps") if file.gives("apps") else defaults)
    paths = paths_of(site.app_files, file)
    unread: list[Problem] = []
    for path in paths:
        try:
            found.add_file(path)
        except ParameterError as error:
            unread += error.problems
    if len(found.apps) > MOST_APPS:
        file.refuse(("apps",), f"{len(found.apps):,} apps, and the limit is {MOST_APPS:,}", "declare fewer apps")
        found.apps.clear()
    mysql = None if file.is_refused(("mysql", "app")) else site.mysql.app.strip("/")
    return _resolve_dependencies(found, mysql, tuple(paths), unread)


def read_apps(path: str | Path) -> dict[str, AppDefinition]:
    """Return the apps of one file by key, in the order of their dependencies, validated like those of a site.

    Raises ParameterError with every problem of the file, each with line, field and hint.
    """
    found = Declarations()
    found.add_file(Path(path))
    apps = _resolve_dependencies(found, None, (Path(path),), ())
    if apps.problems:
        raise ParameterError(apps.problems)
    return {key: apps.definitions[key] for key in apps.order}


def read_app(path: str | Path) -> AppDefinition:
    """Return the one app of a file, with its absolute `id`. Raises ParameterError, also if it has none or several."""
    apps = read_apps(path)
    if len(apps) != 1:
        hint = "name the file under `app_files` in the parameters" if apps else 'write {"id": "name", …}'
        raise unreadable(Path(path), 1, f"is not the definition of one app, but a group or list of {len(apps)}", hint)
    ((key, definition),) = apps.items()
    return {"id": f"/{key}", **definition}


def _resolve_dependencies(
    found: Declarations, mysql: str | None, paths: tuple[Path, ...], unread: Sequence[Problem]
) -> DeclaredApps:
    """Return the apps with their dependencies resolved and ordered. Record conflicts and cycles in their files.

    `mysql` is the key of the app that the section `mysql` describes. `unread` has the problems of unreadable files.
    """
    apps = _index_unique_apps(found.apps, mysql)
    members: dict[str, list[str]] = defaultdict(list)  # the apps for which each id of an app or group stands
    for key in apps:
        for name in (key, *_list_enclosing_groups(key)):
            members[name].append(key)
    for key, app in apps.items():
        if inner := next((member for member in members[key] if member != key), None):
            message = f"/{key} cannot be both an app and the group of /{inner} ({apps[inner].origin})"
            app.file.refuse(app.location, message, "choose another id for one of them")
    for name in (mysql, *_list_enclosing_groups(mysql)) if mysql else ():
        members[name].append(str(mysql))
    known = {*members, *(group.key for group in found.groups)}

    of_groups: dict[str, list[str]] = defaultdict(list)
    for group in found.groups:
        of_groups[group.key] += _resolve_dependency_keys(group, known, is_group=True)
    definitions: dict[str, Any] = {}
    needs, undeclared = {}, {}
    for key, app in apps.items():
        own = _resolve_dependency_keys(app, known, is_group=False)
        definitions[key] = {**app.definition, **({"dependencies": [f"/{name}" for name in own]} if own else {})}
        all_dependencies = dict.fromkeys(
            [*own, *(name for group in _list_enclosing_groups(key) for name in of_groups.get(group, ()))]
        )
        needs[key] = tuple(dict.fromkeys(member for name in all_dependencies for member in members.get(name, ())))
        undeclared[key] = tuple(f"/{name}" for name in all_dependencies if name not in known)
    order = _sort_by_dependencies(needs, apps)
    problems = (*unread, *(problem for file in found.files for problem in file.problems))
    return DeclaredApps(apps, definitions, needs, undeclared, order, paths, problems)


def _index_unique_apps(declarations: Sequence[Declaration], mysql: str | None) -> dict[str, Declaration]:
    """Return the apps by key. Leave out an app whose id is taken, and record a problem in its file."""
    apps: dict[str, Declaration] = {}
    for app in declarations:
        if app.key == mysql:
            holder = "the section `mysql`"
        elif (first := apps.setdefault(app.key, app)) is app:
            continue
        else:
            in_section = first.file is app.file and len(first.location) == 2 and isinstance(first.location[1], str)
            holder = f"`apps.{first.location[1]}`" if in_section else first.origin
        app.file.refuse(
            app.location, f"{holder} already defines the app {app.key}", "choose another id for one of them"
        )
    return apps


def _list_enclosing_groups(key: str) -> Iterator[str]:
    """Yield the keys of the groups that contain an app, from the nearest to the root, whose key is empty."""
    while key:
        key = key.rpartition("/")[0]
        yield key


def _resolve_dependency_keys(declared: Declaration, known: set[str], *, is_group: bool) -> list[str]:
    """Return the keys of the dependencies of an app or group. Record a problem in its file for an invalid id.

    Marathon resolves a relative id from the group if the app is sent inside one (`toApp` in GroupUpdate.scala), and
    otherwise from the id of the app itself (`withCanonizedIds` in AppDefinition.scala), so `../db` has two readings.
    Marathon's own comes first; another one counts only if it alone names something of the site.
    """
    group = declared.key.rpartition("/")[0]
    keys: list[str] = []
    names: Any = declared.definition.get("dependencies") or ()
    for position, name in enumerate(names):
        if name is None:  # refused
            continue
        from_itself = is_group or (not declared.nested and name.startswith(".."))
        bases = (declared.key, group, "") if from_itself else (group, declared.key, "")
        readings = [key for base in bases if (key := resolved(name, base)) and is_app_id(key)]
        if name and readings:
            keys.append(next((key for key in readings if key in known), readings[0]))
        else:
            message = f"{shortened(name)!r} is not the id of an app or group"
            hint = "write an absolute id, for instance /shop/db"
            declared.file.refuse_value((*declared.location, "dependencies", position), name, message, hint)
    return list(dict.fromkeys(keys))


def _sort_by_dependencies(needs: Mapping[str, Sequence[str]], apps: Mapping[str, Declaration]) -> tuple[str, ...]:
    """Return the keys with each app after those that it needs. For a cycle, record a problem and return none."""
    sorter = graphlib.TopologicalSorter[str](dict.fromkeys(needs, ()))
    for key, needed in needs.items():
        sorter.add(key, *needed)
    try:
        return tuple(key for key in sorter.static_order() if key in apps)
    except graphlib.CycleError as error:
        cycle: list[str] = error.args[1][::-1]
        chain = shortened(" -> ".join(f"/{key}" for key in cycle), 300)
        hint = "remove one of these dependencies; those of a group apply to each of its apps"
        first = apps[cycle[0]]
        first.file.refuse((*first.location, "dependencies"), f"the dependencies form a cycle: {chain}", hint)
        return ()


def masked_app(app: AppDefinition) -> AppDefinition:
    """Return an app for a record: with its references, and without what looks like a secret in any other text."""
    shown: dict[str, Any] = {}
    for name, value in app.items():
        if name == "env" and isinstance(value, dict):
            shown[name] = {variable: _mask_variable(variable, text) for variable, text in value.items()}
        else:
            shown[name] = value if name == "secrets" else _restore_references(value, secrets.mask_data(value))
    return shown


def _mask_variable(name: str, value: Any) -> Any:
    """Return the value of an app's variable with its secrets masked. A reference is returned unchanged."""
    if not isinstance(value, str):
        return value
    if is_secret_value(name, value):
        return secrets.MASK
    masked_line = secrets.mask(f"{name}={value}")
    return masked_line.removeprefix(f"{name}=") if masked_line.startswith(f"{name}=") else secrets.MASK


def _restore_references(original: Any, hidden: Any) -> Any:
    """Return `hidden`, the masked form of `original`, with the references of the original."""
    if secrets.is_reference(original):
        return original
    if isinstance(original, dict) and isinstance(hidden, dict) and original.keys() == hidden.keys():
        return {name: _restore_references(value, hidden[name]) for name, value in original.items()}
    if isinstance(original, list) and isinstance(hidden, list):
        return [_restore_references(*pair) for pair in zip(original, hidden, strict=True)]
    return hidden
