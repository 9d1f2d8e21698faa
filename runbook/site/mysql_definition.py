"""`mysql.definition`: MySQL's app, in which a *placeholder* such as `$mysql.mem` stands for that parameter.

Without it, the app is `TEMPLATE`. With it, the 2016 guide's user, database and directory are no defaults: a parameter
that the file omits has the value of the definition, or none.
"""

import copy
import posixpath
import re
from collections.abc import Iterator, Mapping
from typing import Any

from runbook.site import app_fields
from runbook.site.errors import did_you_mean
from runbook.site.schema import MySqlParameters
from runbook.site.source import Location, ParameterFile

Definition = dict[str, Any]

DATA = "/var/lib/mysql"
"""The image's data directory."""
ROOT_PASSWORD = "MYSQL_ROOT_PASSWORD"
PASSWORD = "MYSQL_PASSWORD"
PASSWORDS = {ROOT_PASSWORD: "root_password", PASSWORD: "password"}
"""The parameter of each variable with a password."""
ENTRYPOINT = "docker-entrypoint.sh"
START = f"exec {ENTRYPOINT} mysqld"
"""What the official image runs if an app has neither `cmd` nor `args`."""
PREFIX = "$mysql."
TEMPLATE: Definition = {
    "cpus": "$mysql.cpus",
    "mem": "$mysql.mem",
    "instances": "$mysql.instances",
    "cmd": START,
    "env": {
        "MYSQL_USER": "$mysql.user",
        "MYSQL_DATABASE": "$mysql.database",
        ROOT_PASSWORD: "$mysql.root_password",
        PASSWORD: "$mysql.password",
    },
    "container": {
        "type": "DOCKER",
        "docker": {
            "image": "$mysql.image",
            "network": "BRIDGE",
            "portMappings": [
                {"containerPort": "$mysql.container_port", "hostPort": "$mysql.host_port", "protocol": "tcp"}
            ],
        },
        "volumes": [{"containerPath": DATA, "hostPath": "$mysql.volume", "mode": "RW"}],
    },
    "constraints": [["hostname", "CLUSTER", "$mysql.host"]],
    "upgradeStrategy": {"minimumHealthCapacity": 0, "maximumOverCapacity": 0},
}
LOCATION = ("mysql", "definition")
_ONLY_IN_THE_APP = ("cpus", "mem", "instances", "host_port", "volume")
_WITHOUT_DEFAULT = ("user", "database", "volume")


def value_at(definition: Definition, place: Location) -> Any:
    """Return the value at a place; None if the definition lacks it."""
    value: Any = definition
    for part in place:
        try:
            value = value[part]
        except LookupError, TypeError:
            return None
    return value


def with_values(definition: Definition, values: Mapping[Location, Any]) -> Definition:
    """Return a copy of a definition with other values at these places."""
    changed = copy.deepcopy(definition)
    for place, value in values.items():
        value_at(changed, place[:-1])[place[-1]] = value
    return changed


def placeholders(value: Any, place: Location = ()) -> Iterator[tuple[Location, str]]:
    """Yield the place of each `$mysql.NAME`, and the name."""
    if isinstance(value, str) and value.startswith(PREFIX):
        yield place, value.removeprefix(PREFIX)
    elif isinstance(value, dict):
        for name, inner in value.items():
            yield from placeholders(inner, (*place, name))
    elif isinstance(value, list):
        for position, inner in enumerate(value):
            yield from placeholders(inner, (*place, position))


def filled(definition: Definition, mysql: MySqlParameters, image: str = "", hostname: str = "") -> Definition:
    """Return a definition with the parameters, the tag of the image, and the slave's name in place of placeholders."""
    values = {**dict(mysql), "image": image, "host": hostname}
    values |= {name: {"secret": values[name]} for name in PASSWORDS.values()}
    return with_values(definition, {place: values[name] for place, name in placeholders(definition)})


def is_on_host_network(app: Definition) -> bool:
    """Return whether the server listens on the host itself. That is Marathon's default."""
    mode = value_at(app, ("networks", 0, "mode")) or value_at(app, ("container", "docker", "network"))
    return mode in (None, "host", "HOST")


def server_mapping(app: Definition, port: int) -> Location | None:
    """Return the place of the mapping of the server's `port`, or else of the first; None if no port is mapped."""
    if is_on_host_network(app):
        return None
    for place in (("container", "portMappings"), ("container", "docker", "portMappings")):
        if mappings := value_at(app, place):
            own = (port, f"{PREFIX}container_port")
            positions = [position for position, item in enumerate(mappings) if item.get("containerPort") in own]
            return *place, next(iter(positions), 0)
    return None


def places(app: Definition, port: int) -> dict[str, Location]:
    """Return the location in `app` of each `mysql` parameter that it sets, except image, host and passwords."""
    known: dict[str, Location] = {name: (name,) for name in ("cpus", "mem", "instances")}
    known |= {"user": ("env", "MYSQL_USER"), "database": ("env", "MYSQL_DATABASE")}
    if mapping := server_mapping(app, port):
        known |= {"container_port": (*mapping, "containerPort"), "host_port": (*mapping, "hostPort")}
    for position, volume in enumerate(value_at(app, ("container", "volumes")) or ()):
        if volume.get("containerPath", "").rstrip("/") == DATA and volume.get("hostPath", "").startswith("/"):
            known["volume"] = ("container", "volumes", position, "hostPath")
    values = {name: value_at(app, place) for name, place in known.items()}
    return {name: known[name] for name, value in values.items() if isinstance(value, str | int | float) and value != ""}


def has_empty_root_password(app: Definition) -> bool:
    """Return whether the app tells the image to give root no password."""
    environment = app.get("env") or {}
    has_password = any(value for name, value in environment.items() if "ROOT_PASSWORD" in name)
    return bool(environment.get("MYSQL_ALLOW_EMPTY_PASSWORD")) and not has_password


def completed(mysql: MySqlParameters, file: ParameterFile) -> MySqlParameters:
    """Return `mysql` with its definition checked, and omitted values taken from that. Records problems in `file`."""
    if mysql.definition is None:
        for name in (*_WITHOUT_DEFAULT, *PASSWORDS.values()):
            if getattr(mysql, name) is None:
                file.refuse(("mysql", name), "expected a string, got nothing", "write a value, or remove the key")
        return mysql
    if is_refused(file):
        return mysql
    given = {name for name in mysql.model_fields_set if getattr(mysql, name) is not None}
    mysql = mysql.model_copy(update={name: None for name in _WITHOUT_DEFAULT if name not in given})
    written: Definition = mysql.definition or {}
    used = dict(placeholders(written))
    _check_placeholders(mysql, used, given, file)
    if is_refused(file):
        return mysql
    app: Definition = app_fields.checked(filled(written, mysql), file, LOCATION)
    if is_refused(file):
        return mysql

    values = {name: value_at(app, place) for name, place in places(app, mysql.container_port).items()}
    for option in value_at(app, ("container", "docker", "parameters")) or ():
        bind = re.fullmatch(rf"(/[^:]+):{DATA}/?(:.*)?", str(option.get("value")))
        if bind and option.get("key") in ("volume", "v"):
            values["volume"] = bind[1]
    if "volume" in values:
        values["volume"] = posixpath.normpath(values["volume"])
    if "volume" in given and values.get("volume") != mysql.volume:
        hint = f"make $mysql.volume the hostPath of the volume at {DATA}"
        file.refuse(("mysql", "volume"), "mysql.definition does not mount it as the data directory", hint)
    if "password" not in used.values():
        values["password"] = None
    if has_empty_root_password(app):
        values["root_password"] = None
    values = {name: value for name, value in values.items() if name not in given}
    placeholders_to_restore = {place: PREFIX + name for place, name in used.items() if place[0] in app}
    return mysql.model_copy(update=values | {"definition": with_values(app, placeholders_to_restore)})


def is_refused(file: ParameterFile) -> bool:
    """Return whether any value of the section `mysql` is refused."""
    return any(location[:1] == ("mysql",) for location in file.refused)


def _check_placeholders(
    mysql: MySqlParameters, used: Mapping[Location, str], given: set[str], file: ParameterFile
) -> None:
    """Record problems in `file` for unknown or empty placeholders, unused parameters, and a wrong image or `id`."""
    known = [name for _, name in placeholders(TEMPLATE)]
    for place, name in used.items():
        if name not in known:
            hint = did_you_mean(name, known) or f"known: {', '.join(known)}"
            file.refuse((*LOCATION, *place), "unknown placeholder", hint)
        elif name != "host" and getattr(mysql, name) is None:
            file.refuse((*LOCATION, *place), f"mysql.{name} has no value", f"set mysql.{name}")
    if is_refused(file):
        return
    for name in given.intersection(_ONLY_IN_THE_APP).difference(used.values()):
        hint = f"write {PREFIX}{name} at its place in the definition, or remove it"
        file.refuse(("mysql", name), "no effect, because mysql.definition does not use it", hint)
    if used.get(("container", "docker", "image")) != "image":
        file.refuse(LOCATION, "does not run mysql.image", "write $mysql.image as its container.docker.image")
    elif "id" in (mysql.definition or {}):
        file.refuse((*LOCATION, "id"), "the id of the app is mysql.app", "remove `id`")
