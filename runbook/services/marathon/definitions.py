"""App definitions: read them, compare the desired one with the current one, and build the request that changes an app.

Marathon returns more than the definition that it was sent: defaults, ports that it chose, counts and versions. Since
1.5 it also moves some fields to other places. `differences` therefore normalizes both definitions before it compares
them:

- Every field of the desired definition is compared.
- A field that is only in the current definition is compared in two cases: if it stays in force when an update omits it
  (`env`, `labels`, constraints, health checks, the container, …), or if it is a resource (resources have the same
  defaults in all versions). The same holds for the fields within them, such as the name of a port.
- All other fields that the desired definition omits are left to Marathon. If it omits `instances`, others may scale the
  app.
- If the definitions agree, tasks that still run an earlier one are a difference (`TASKS`). A forced cancel of a
  deployment leaves such tasks.

Marathon silently ignores unknown fields: those at the wrong level (`container.forcePullImage` in its own
examples/Docker.json) and those of a later version (`gpus`, `secrets`). `dropped_fields` returns them. Its table,
`fields.json`, is made from the recorded schemas of AppDefinition and App (test_definitions.py).

Sources: Marathon's REST API documentation of 1.0 and of 1.5 (AppDefinition.json, app.raml), its 'Migrating Apps to the
1.5 Networking API', and `AppDefinition.scala` and `AppNormalization.scala` for the defaults.
"""

import json
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from pathlib import Path
from typing import Any

from runbook import secrets
from runbook.errors import AppInvalid
from runbook.secrets import MASK, Secret, SecretReference
from runbook.secrets.recognition import may_have_been_secret
from runbook.services.common.versions import version_numbers
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.normal_form import (
    app_id,
    dependencies_of,
    docker_of,
    normal_form,
    port_mappings_of,
    volumes_of,
)
from runbook.site import Site, app_fields, read_app
from runbook.site.apps import masked_app
from runbook.site.secret_files import with_secret_files

App = dict[str, Any]
"""An app's definition in the form of Marathon's API.

A text, such as a value of `env`, may be a reference to a secret, `{secret: "env:X"}`.
If the app's `secrets` defines `name`, `{secret: "name"}` refers to Marathon's own secret store and is sent unchanged.
"""

STATE = app_fields.STATE
"""Fields that Marathon sets: they describe the state of an app and are not part of its definition."""
TASKS = "tasks"
"""The `field` of the difference that only a restart removes."""


# definitions from the parameters and from files


def app_of(site: Site, name: str) -> App:
    """Return the definition of the app `name` in the parameters, with its absolute id; secrets remain references.

    Its `secretFiles` become what Marathon gets of them. Raises AppInvalid if the parameters declare no such app.
    """
    name = name.strip("/")
    if name not in site.apps:
        raise AppInvalid(
            f"{site.file} declares no app {name}",
            f"add {name} under `apps`, or name a declared app; its apps: {', '.join(site.apps) or 'none'}",
        )
    return with_secret_files({"id": app_id(name), **site.apps[name]})


def app_from_file(path: str | Path) -> App:
    """Return the app definition in a JSON file, such as the 2016 guide's marathon-test.json (5.3).

    It is validated like an app of the parameters. A relative `file:` is resolved from the directory of the JSON file.
    Raises ParameterError if the file cannot be read, or is not the valid definition of one app.
    """
    return with_secret_files(read_app(path))


_TASK = re.compile(r"(?P<app>.+?)\.(?:instance-|marathon-)?[0-9a-f]{8}-[0-9a-f-]{27}(?:\._.+|\.\d+)?")


def app_of_task(task_id: str) -> str | None:
    """Return the id of the app to which a task belongs; None for a task of another framework.

    `/shop/web` has the tasks `shop_web.UUID`, and in later versions of Marathon `shop_web.instance-UUID._app.1`.
    From 1.4.7 to 1.5, a task with a persistent volume is `shop_web.UUID.ATTEMPT`.
    """
    match = _TASK.fullmatch(task_id)
    return app_id(match["app"].replace("_", "/")) if match else None


# views of `MarathonApp` for a dictionary


def tied_to(app: App) -> str:
    """Return the hostname of the slave that an app is tied to; empty if several slaves may run it."""
    return MarathonApp.of(app).tied_to


def hosts_of(app: App) -> list[str]:
    """Return the slaves on which the tasks of an app run; without a task, the slave that it is tied to, if any."""
    return MarathonApp.of(app).hosts


# differences


@dataclass(frozen=True)
class AppDifference:
    """A field of an app whose current value is not the desired one. `field` is its path: `container.docker.image`.

    None means no value. Secrets are `Secret` objects on both sides, so that they are never shown.
    """

    field: str
    current: Any
    desired: Any

    def __str__(self) -> str:
        current, desired = self._sides
        return f"{self.field}: {_format_value(current)} -> {_format_value(desired)}"

    @property
    def top_field(self) -> str:
        """The field of the app that contains `field`: `fetch` for `fetch[0].uri`."""
        return re.split(r"[.\[]", self.field)[0]

    @property
    def diff(self) -> str:
        """The difference as diff lines: `-` for the current and `+` for the desired value, if there is one."""
        sides = zip("-+", self._sides, strict=True)
        return "".join(f"{sign}{self.field}: {_format_value(value)}\n" for sign, value in sides if value is not None)

    @property
    def _sides(self) -> tuple[Any, Any]:
        """The current and the desired value for display. Marathon does not say which variables have secrets."""
        current, desired = _mask_value(self.field, self.current), _mask_value(self.field, self.desired)
        if self.top_field == "env" and isinstance(self.current, str):
            name = self.field.removeprefix("env.")
            if not isinstance(self.desired, str) or may_have_been_secret(name, self.current, self.desired):
                current = Secret(self.current)
        return current, desired


def _mask_value(field: str, value: Any) -> Any:
    """Return the value of a field with secrets masked, as in the record of a whole app.

    A key with dots is judged as a whole.
    """
    if isinstance(value, Secret):
        return value
    top, _, name = field.partition(".")
    if top not in ("env", "secrets"):
        top, name = "fields", field.split("labels.", 1)[-1]
    app: App = masked_app({top: {name: value}})
    (masked,) = app[top].values()
    return masked


_OMITTED: Mapping[str, Any] = {
    "cpus": 1.0,
    "mem": 128.0,
    "disk": 0.0,
    "gpus": 0,
    **dict.fromkeys(("cmd", "args", "user", "container", "acceptedResourceRoles", "ipAddress")),
    **{name: {} for name in ("env", "labels", "secrets", "resourceLimits")},
    **{name: [] for name in ("constraints", "healthChecks", "dependencies", "fetch", "storeUrls", "readinessChecks")},
}
"""The default of each field when omitted. This value is sent to reset the field; None means it cannot be reset."""
_REPLACED = ("container", "healthChecks", "readinessChecks", "fetch", "portDefinitions", "ipAddress", "resourceLimits")
"""Fields that an update replaces as a whole, so that it removes whatever the definition omits in them."""
_LATER_DEFAULTS: Mapping[str, Any] = {
    "delaySeconds": 15,
    "ipProtocol": "IPv4",
    "type": "root",  # of a persistent volume
    **dict.fromkeys(("shared", "unconfined", "forcePullImage"), False),
}
"""Defaults within those fields that only some versions return."""
_COMPARED_AS_ONE = re.compile(r"env\..+|container\.docker\.parameters\[\d+\]")
"""Objects that can be masked only as a whole: a reference to a secret, and a value with its key."""


def differences(desired: App, current: App) -> list[AppDifference]:
    """Return the differences between the desired definition and the app as Marathon 1.1 to 1.11 returns it.

    Raises SecretError if a reference in the desired definition cannot be resolved.
    """
    new = _normalize_app(_resolve_secrets(desired, secrets.names_of_secrets(desired)), current)
    old = _normalize_app(current, current)
    if new["networks"] == ["host"] and "container" in old and not port_mappings_of(new):
        old["container"]["portMappings"] = []  # they go with the network
    names = sorted(new.keys() | (old.keys() & _OMITTED.keys()))
    before, after = {**_OMITTED, **old}, {**_OMITTED, **new}
    differing = [*_compare_values(name, before.get(name), after.get(name)) for name in names]
    keeps_tasks = all(difference.field == "instances" for difference in differing)
    listed = MarathonApp.of(current)
    has_instances = listed.instances and new.get("instances") != 0
    is_being_replaced = listed.deployments and not differing  # a change would cancel that deployment
    if keeps_tasks and has_instances and listed.outdated and not is_being_replaced:
        differing.append(AppDifference(TASKS, f"{len(listed.outdated)} outdated", "up to date"))
    return differing


def _normalize_app(app: App, stored: App) -> App:
    return normal_form(app, stored) | {"id": app_id(app["id"]), "dependencies": dependencies_of(app)}


def _compare_values(field: str, current: Any, desired: Any) -> Iterator[AppDifference]:
    """Yield the differences between two values of a field, recursively. Possible secrets become `Secret`."""
    match current, desired:
        case dict(), dict():
            yield from _compare_objects(field, current, desired)
        case list(), list() if len(current) == len(desired) and all(isinstance(item, dict) for item in desired):
            for number, (old, new) in enumerate(_pair_items(field, current, desired)):
                yield from _compare_values(f"{field}[{number}]", old, new)
        case str(), Secret():
            if Secret(current) != desired:
                yield AppDifference(field, Secret(current), desired)
        case list(), list() if _has_secret(desired):  # such as `args`: any current item may be an older secret
            if len(current) != len(desired) or any(
                any(_compare_values(field, *pair)) for pair in zip(current, desired, strict=True)
            ):
                yield AppDifference(field, Secret(json.dumps(current)), desired)
        case None, dict() if not desired and field.endswith(".labels"):
            return
        case _ if current != desired:
            yield AppDifference(field, current, desired)


def _compare_objects(field: str, current: App, desired: App) -> Iterator[AppDifference]:
    """Yield the differences between the keys of two objects, without Marathon's own choices and defaults."""
    if _COMPARED_AS_ONE.fullmatch(field):
        if any(any(_compare_values(name, current.get(name), desired.get(name))) for name in current | desired):
            yield AppDifference(field, Secret(json.dumps(current)) if _has_secret(desired) else current, desired)
        return
    has_free_keys = field in ("env", "labels", "secrets") or field.endswith((".labels", ".options"))
    is_replaced = has_free_keys or field.startswith(_REPLACED)
    compared = desired | current if is_replaced else desired
    for name in sorted(compared):
        old, new = current.get(name), desired.get(name)
        if not has_free_keys and _is_satisfied(field, name, old, new):
            continue
        if field == "env" and isinstance(old, str) and not isinstance(new, str | Secret):
            old = Secret(old)  # the current value may be a secret
        yield from _compare_values(f"{field}.{name}", old, new)


def _is_satisfied(field: str, name: str, current: Any, desired: Any) -> bool:
    """Whether a value in the object `field` is Marathon's own choice or default, and the definition allows that."""
    if name == "servicePort" or (name == "port" and field.startswith("portDefinitions")):
        return not desired  # 0 means any port
    if name == "extract":
        return desired is None
    unset: tuple[Any, ...] = (None, [], {}, _LATER_DEFAULTS.get(name))
    if name == "name":  # Marathon calls a port that it adds `default`; a name gives a task the variable PORT_NAME
        return desired is None and current == "default"
    return current in unset and desired in unset


def _pair_items(field: str, current: list[App], desired: list[App]) -> Iterator[tuple[App, App]]:
    """Yield pairs of a current and a desired item to compare.

    Health checks and volumes are matched by content, because their order has no meaning; other items by position.
    """
    if field not in ("healthChecks", "container.volumes"):
        yield from zip(current, desired, strict=True)
        return
    left = list(current)
    for new in desired:
        old = next((item for item in left if not list(_compare_values(field, item, new))), left[0])
        left.remove(old)
        yield old, new


def field_values(app: App) -> dict[str, str]:
    """Return each value of a definition as text, by field path; secrets are shown as references or masked."""
    return {
        path: _format_value(leaf)
        for name, value in app.items()
        if name not in STATE and name != "id"
        for path, leaf in _flatten_fields(name, value)
    }


def list_set_fields(app: App) -> list[tuple[str, str]]:
    """Return the `field_values` that are not empty, by their paths."""
    return sorted(item for item in field_values(app).items() if item[1] not in ("nothing", "null", "[]", "{}", '""'))


def _flatten_fields(path: str, value: Any) -> Iterator[tuple[str, Any]]:
    """Yield each value in nested objects with its dotted path. Lists, `{}` and secret references stay whole."""
    if isinstance(value, dict) and value and not secrets.is_reference(value):
        for name, inner in value.items():
            yield from _flatten_fields(f"{path}.{name}", inner)
    else:
        yield path, value


def _format_value(value: Any) -> str:
    """Return a value as JSON; `nothing` for None, and a mask for a secret."""
    if value is None:
        return "nothing"
    return MASK if isinstance(value, Secret) else json.dumps(value, ensure_ascii=False, default=str)


# requests

_ARCHIVES = (".tgz", ".tar.gz", ".tbz2", ".tar.bz2", ".txz", ".tar.xz", ".zip")
"""The endings of the `uris` that Marathon extracts (`isExtract` in FetchUri.scala)."""


def update_of(desired: App, found: Iterable[AppDifference]) -> App:
    """Return the body of the PUT that removes the differences `found`: the desired definition and the fields to reset.

    The body contains secrets in plain text: use it for the request only. Raises AppInvalid if a PUT cannot reset a
    field.
    """
    found = list(found)
    fields = {difference.top_field for difference in found} - {TASKS}
    if fields == {"instances"}:  # a whole definition may restart tasks, if it differs in what is not compared
        return {"id": app_id(desired["id"]), "instances": desired["instances"]}
    reset = _select_fields_to_reset(desired, fields, found)
    _refuse_removals(desired, reset)
    body = body_of({**reset, **desired})
    if uris := body.pop("uris", None):  # a PUT would extract every file, and a POST only the archives
        if "fetch" in fields:
            body["fetch"] = [{"uri": uri, "extract": uri.endswith(_ARCHIVES)} for uri in uris]
    elif uris is not None:
        body["fetch"] = []
    return body


def _select_fields_to_reset(desired: App, fields: set[str], differences: Iterable[AppDifference]) -> App:
    """Return the value that resets each of the differing `fields` that `desired` omits; None if none does."""
    given = {"fetch" if name == "uris" else name for name, value in desired.items() if value is not None}
    reset = {name: _OMITTED[name] for name in fields - given if name in _OMITTED}
    drops_container = any(difference.field == "container" and difference.desired is None for difference in differences)
    if not drops_container:
        reset.pop("container", None)  # from 1.5 on, Marathon derives one from the network fields
    omits_networks = "networks" in fields and given.isdisjoint({"networks", "ipAddress"})
    if omits_networks and not docker_of(desired).get("network"):
        reset["networks"] = [{"mode": "host"}]  # from 1.5 on, an update keeps the networks; earlier ones ignore this
    return reset


def _refuse_removals(desired: App, reset: App) -> None:
    """Raise AppInvalid if a field in `reset` is None: Marathon keeps omitted fields, so no update removes it."""
    if stuck := sorted(name for name, value in reset.items() if value is None):
        # `cmd.orElse(app.cmd)`, `args.orElse(app.args)`, …: AppUpdate.scala, AppConversion.scala
        raise AppInvalid(
            f"{app_id(desired['id'])}: an update cannot remove {', '.join(stuck)}: Marathon keeps fields that are "
            "omitted",
            "keep these fields in the definition; or delete the app, then create it: that ends its tasks and destroys "
            "its persistent volumes",
        )


def body_of(app: App) -> App:
    """Return the request body for a definition. It contains secrets in plain text: use it for the request only.

    Raises SecretError if a reference cannot be resolved.
    """
    body: App = secrets.reveal(as_request(app))
    return body


def as_request(app: App) -> App:
    """Return a definition, or an app as Marathon lists it, in the form that Marathon accepts."""
    body = {name: value for name, value in app.items() if name not in STATE and value is not None}
    for newer, older in (("fetch", "uris"), ("portDefinitions", "ports")):
        if newer in body and older in body:  # answers have both, but up to 1.4 a request with both is refused
            body.pop(older if body[newer] or not body[older] else newer)
    if body.get("dependencies"):
        body["dependencies"] = dependencies_of(app)
    return {**body, "id": app_id(body["id"])}


# references to secrets


def _resolve_secrets(value: Any, names: Collection[str]) -> Any:
    """Return a definition with a `Secret` for each reference. `names` are those of Marathon's own secrets."""
    if secrets.is_reference(value, names) or isinstance(value, SecretReference):
        return Secret(secrets.reveal(value))
    if isinstance(value, dict):
        return {name: _resolve_secrets(item, names) for name, item in value.items()}
    return [_resolve_secrets(item, names) for item in value] if isinstance(value, list) else value


def _has_secret(value: Any) -> bool:
    if isinstance(value, dict):
        return any(map(_has_secret, value.values()))
    if isinstance(value, list):
        return any(map(_has_secret, value))
    return isinstance(value, Secret)


# fields that a version of Marathon does not have

RECORDED = ("1.1.1", "1.4.13", "1.6.590", "1.11")
"""The versions of Marathon whose fields are known, oldest first."""
ANYTHING = "*"
"""The last part of a field's path if the field accepts any key: `env.*`."""
_SINCE = {
    "check": (1, 8),
    "container.linuxInfo": (1, 8),
    "container.linuxInfo.ipcInfo": (1, 9),
    "role": (1, 9),
    "resourceLimits": (1, 10),
}
"""Fields that came between two recorded versions. Source: the RAML types at the last tag of each minor version."""


@cache
def fields_of(version: str) -> frozenset[str]:
    """Return the paths of all fields of a recorded version: `container.docker.image`, `healthChecks.path`, `env.*`."""
    table: dict[str, list[str]] = json.loads((files(__package__) / "fields.json").read_text(encoding="utf-8"))
    return frozenset(path for path, versions in table.items() if version in versions)


def dropped_fields(app: App, version: str) -> tuple[str, ...]:
    """Return the fields that a version of Marathon ignores: `container.forcePullImage`, `healthChecks[0].x`.

    For a version between two recorded ones, these are the fields that neither of the two has, or that came later.
    """
    known = frozenset[str]().union(*map(fields_of, _find_nearest_versions(version)))
    if minor_version(version) >= (1, 5) and (app.get("ipAddress") or {}).get("groups"):
        known -= {"ipAddress.groups"}  # still in the schema, but lost in the translation to `networks`
    known -= {name for name, since in _SINCE.items() if minor_version(version) < since}
    if minor_version(version) >= (1, 6) and not any("persistent" in volume for volume in volumes_of(app)):
        known -= {"residency"}  # derived from the volumes (AppConversion.scala)
    return tuple(name for name, path in _walk_fields(app) if not _is_known(path, known))


def depends_on_version(app: App) -> bool:
    """Whether some recorded version ignores a field of the definition."""
    return any(dropped_fields(app, version) for version in RECORDED)


def without_fields(app: App, names: Iterable[str]) -> App:
    """Return a copy of a definition without the fields `names`, written as `dropped_fields` returns them."""
    removed = frozenset(names)

    def copy(value: Any, name: str) -> Any:
        if isinstance(value, dict):
            inner = {key: f"{name}.{key}" if name else str(key) for key in value}
            return {key: copy(item, inner[key]) for key, item in value.items() if inner[key] not in removed}
        if isinstance(value, list):
            return [copy(item, f"{name}[{number}]") for number, item in enumerate(value)]
        return value

    kept: App = copy(app, "")
    return kept


def minor_version(version: str) -> tuple[int, ...]:
    """Return the major and minor number of a version of Marathon or its package; (1, 1) if the text has none."""
    return version_numbers(version)[:2] or (1, 1)


def _find_nearest_versions(version: str) -> tuple[str, ...]:
    """Return the recorded versions with the same major and minor number, or else the ones just before and after."""
    minor = minor_version(version)
    same = tuple(recorded for recorded in RECORDED if minor_version(recorded) == minor)
    before = tuple(recorded for recorded in RECORDED if minor_version(recorded) < minor)[-1:]
    after = tuple(recorded for recorded in RECORDED if minor_version(recorded) > minor)[:1]
    return same or before + after


def _is_known(path: tuple[str, ...], known: frozenset[str]) -> bool:
    return ".".join(path) in known or any(".".join((*path[:n], ANYTHING)) in known for n in range(1, len(path)))


def _walk_fields(value: Any, name: str = "", path: tuple[str, ...] = ()) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield each field with its name (`healthChecks[0].path`) and its path (`healthChecks`, `path`)."""
    if isinstance(value, dict):
        for key, inner in value.items():
            if inner is None or (not path and key in STATE):
                continue
            own = f"{name}.{key}" if name else str(key)
            yield own, (*path, str(key))
            yield from _walk_fields(inner, own, (*path, str(key)))
    elif isinstance(value, list):
        for number, item in enumerate(value):
            yield from _walk_fields(item, f"{name}[{number}]", path)
