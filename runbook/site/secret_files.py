"""`secretFiles` of an app: secrets that reach its tasks as files, and never reach Marathon.

    secretFiles: {DB_PASSWORD: {secret: "env:SHOP_DB_PASSWORD"}}

Marathon gets only the variable `DB_PASSWORD_FILE` with the file's path and, for an image, a read-only volume. So any
version of an app shows which files it needs. `runbook.services.marathon.apps.steps` writes them.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from runbook.secrets import is_reference, names_of_secrets
from runbook.site.source import Location

FIELD = "secretFiles"
DIRECTORY = "/etc/runbook"
"""The directory on a host that holds the secrets of apps. Only root may enter it."""
MOUNT = "/run/runbook"
"""The mount point of an app's secrets in its container."""


def directory_of(name: str) -> str:
    """Return the directory on a host with the secrets of an app. No id has a `_`, so no two apps share one."""
    return f"{DIRECTORY}/app_{name.strip('/').replace('/', '_')}"


def _has_image(app: Mapping[str, Any]) -> bool:
    return bool((app.get("container") or {}).get("docker"))


def _build_volume(app: Mapping[str, Any]) -> dict[str, str]:
    return {"containerPath": MOUNT, "hostPath": directory_of(app["id"]), "mode": "RO"}


def with_secret_files(app: Mapping[str, Any]) -> dict[str, Any]:
    """Return a definition as Marathon gets it: with variables and a volume in place of `secretFiles`."""
    sent = {name: value for name, value in app.items() if name != FIELD}
    if not app.get(FIELD):
        return sent
    directory = directory_of(app["id"])
    if _has_image(app):
        container, directory = app["container"], MOUNT
        sent["container"] = {**container, "volumes": [*container.get("volumes", ()), _build_volume(app)]}
    sent["env"] = {**app.get("env", {}), **{f"{name}_FILE": f"{directory}/{name}" for name in app[FIELD]}}
    return sent


def list_secret_files(app: Mapping[str, Any]) -> list[str]:
    """Return the names of the files that a definition in Marathon's form expects in its directory, sorted."""
    directory = directory_of(app["id"])
    if _has_image(app):
        if all(volume.get("hostPath") != directory for volume in app["container"].get("volumes") or ()):
            return []
        directory = MOUNT
    environment = app.get("env") or {}
    names = (variable.removesuffix("_FILE") for variable in environment if variable.endswith("_FILE"))
    return sorted(name for name in names if environment[f"{name}_FILE"] == f"{directory}/{name}")


def without_secret_files(app: Mapping[str, Any]) -> dict[str, Any]:
    """Return a definition in Marathon's form without what `with_secret_files` adds."""
    variables, own = {f"{name}_FILE" for name in list_secret_files(app)}, dict(app)
    if variables:
        own["env"] = {name: value for name, value in app["env"].items() if name not in variables}
    if variables and _has_image(app):
        volumes = [volume for volume in app["container"]["volumes"] if volume != _build_volume(app)]
        own["container"] = {**app["container"], "volumes": volumes}
    return own


def find_violations(app: Mapping[str, Any], location: Location) -> Iterator[tuple[Location, str, str]]:
    """Yield place, message and hint for each problem of `secretFiles` in an app whose other fields are converted."""
    files, place = app.get(FIELD), (*location, FIELD)
    if not files:
        return
    volumes = (app.get("container") or {}).get("volumes") or ()
    if location[:1] == ("mysql",):
        yield place, "MySQL's app has no such field", "use improvements.mysql_password_files"
    elif not _has_image(app) and app.get("user") not in (None, "root"):
        yield place, f"only root can read the files, but the app runs as {app['user']}", "run it in a Docker image"
    elif any(volume and volume.get("containerPath") == MOUNT for volume in volumes):
        yield place, f"the files are mounted at {MOUNT}, where the app has a volume", "remove that volume"
    for name, value in files.items():
        if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]{0,199}", name):
            yield (*place, name), "is not the name of a variable", "use letters, digits and _, as in DB_PASSWORD"
        elif not is_reference(value, names_of_secrets(app)) or not isinstance(value["secret"], str):
            hint = 'write {secret: "env:NAME"} (or file:PATH, keyring:SERVICE/USER); change a secret that stood here'
            yield (*place, name), "must be a reference to a secret, not the secret itself", hint
        elif taken := sorted({name, f"{name}_FILE"}.intersection(app.get("env") or ())):
            yield (*place, name), f"`env` also has {taken[0]}", "remove it there"
