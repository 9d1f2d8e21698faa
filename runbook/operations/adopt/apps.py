"""The apps of a Marathon as parameters: without defaults, and with references in place of secrets.

The app of MySQL becomes the section `mysql`. Sources: AppDefinition.json of Marathon 1.1 (defaults, and the range of
service ports that Marathon assigns); the document's mysql.json (6.2).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from runbook.findings import Finding
from runbook.secrets import is_reference, mask, mask_data
from runbook.services.common.host_data import Storage, data_volumes, host_data
from runbook.services.marathon.apps import STATE, App, docker_of, hosts_of, image_of, port_mappings_of, tied_to
from runbook.services.mysql.steps import DATA
from runbook.site.rules import is_secret
from runbook.steps.images import familiar

MYSQL = "mysql"
"""The id of the app that the section `mysql` describes."""
ASSIGNED = range(10_000, 20_001)
"""The service ports that Marathon assigns (local_port_min, local_port_max)."""

_DEFAULTS: Mapping[str, Any] = {
    "backoffFactor": 1.15,
    "backoffSeconds": 1,
    "disk": 0,
    "gpus": 0,
    "killSelection": "YOUNGEST_FIRST",
    "maxLaunchDelaySeconds": 3600,
    "networks": [{"mode": "host"}],
    "requirePorts": False,
    "upgradeStrategy": {"maximumOverCapacity": 1, "minimumHealthCapacity": 1},
}


@dataclass
class AdoptedApps:
    """The sections `apps` and `mysql`, the tag of MySQL's image by its key, and the findings about the apps."""

    apps: dict[str, App] = field(default_factory=dict)
    mysql: dict[str, Any] = field(default_factory=dict)
    images: dict[str, str] = field(default_factory=dict)
    findings: list[Finding] = field(default_factory=list)


def adopted(running: Sequence[App], slaves: Mapping[str, str]) -> AdoptedApps:
    """Convert Marathon's app definitions to parameters. `slaves` maps addresses to the names of the slaves."""
    result = AdoptedApps()
    for app in running:
        name = app["id"].strip("/")
        if name == MYSQL and docker_of(app):
            result.mysql = _mysql(app, slaves)
            result.images[MYSQL] = familiar(image_of(app))
            result.findings += [*_mistakes_of_mysql(app), *_doubts_about_its_host(app, slaves)]
            continue
        definition = definition_of(app)
        environment = {**definition.get("env", {})}
        for variable, value in environment.items():
            if isinstance(value, str) and (is_secret(variable, value) or _shows_secret(variable, value)):
                environment[variable] = {"secret": f"env:{reference(name, variable)}"}
                result.findings.append(_readable(name, f"env.{variable}", f"put it in {reference(name, variable)}"))
        others = {key: value for key, value in definition.items() if key != "env"}
        arguments = others.get("args")
        if mask_data(arguments) != arguments or any(_shows_secret(key, text) for key, text in _texts("", others)):
            hint = "add the app to the parameters with the secret in a variable of `env`"
            result.findings.append(_readable(name, "a command, label or URL; the app is not in the parameters", hint))
            continue
        result.apps[name] = others | ({"env": environment} if environment else {})
    return result


def reference(app: str, variable: str) -> str:
    """Return the name of the environment variable that holds a secret of an app."""
    return re.sub(r"[^A-Z0-9]+", "_", f"RUNBOOK_{app}_{variable}".upper())


def definition_of(app: App) -> App:
    """Return what defines an app: no state, no defaults, and no ports that Marathon assigned."""
    definition = {name: value for name, value in app.items() if name not in STATE and name != "id"}
    if definition.get("fetch"):
        definition.pop("uris", None)  # answers have both
    ports = definition.get("portDefinitions") or [{"port": port} for port in definition.get("ports") or ()]
    if all(port.get("port") in (0, None, *ASSIGNED) and not port.get("name") for port in ports):
        definition.pop("portDefinitions", None)
    if "portDefinitions" in app or not _chosen(definition.get("ports")):
        definition.pop("ports", None)
    return {
        name: _without_assigned(value)
        for name, value in definition.items()
        if value not in (None, "", [], {}) and value != _DEFAULTS.get(name)
    }


def _chosen(ports: Sequence[int] | None) -> bool:
    return any(port and port not in ASSIGNED for port in ports or ())


def _without_assigned(value: Any) -> Any:
    """Return a value without null fields, and without the service ports that Marathon assigned."""
    if isinstance(value, dict):
        return {
            name: _without_assigned(inner)
            for name, inner in value.items()
            if inner is not None and not (name == "servicePort" and inner in (0, *ASSIGNED))
        }
    return [_without_assigned(item) for item in value] if isinstance(value, list) else value


# secrets


def _texts(name: str, value: Any) -> Iterator[tuple[str, str]]:
    if isinstance(value, str):
        yield name, value
    elif isinstance(value, dict) and not is_reference(value):
        for key, inner in value.items():
            yield from _texts(key, inner)
    elif isinstance(value, list):
        for inner in value:
            yield from _texts(name, inner)


def _shows_secret(name: str, text: str) -> bool:
    line = f"{name}={text}"
    return mask(line) != line


def _readable(app: str, place: str, hint: str) -> Finding:
    cause = "a secret in the definition of an app"
    return Finding("", cause, f"{app}: {place}", f"{hint}; change the secret, because Marathon's API exposes it")


# 6


def _mysql(app: App, slaves: Mapping[str, str]) -> dict[str, Any]:
    environment = app.get("env") or {}
    mapping: App = next(iter(port_mappings_of(app) or ()), {})
    host, default = _host(app, slaves), next(iter(slaves.values()), None)
    return {
        "cpus": app["cpus"],
        "mem": app["mem"],
        "instances": app["instances"],
        "container_port": mapping.get("containerPort"),
        "host_port": mapping.get("hostPort"),
        "user": environment.get("MYSQL_USER"),
        "database": environment.get("MYSQL_DATABASE") or environment.get("MYSQL_DB"),
        "volume": _volume(app),
        "host": None if host == default and not app.get("tasks") else host,
    }


def _volume(app: App) -> str | None:
    paths = (volume for volume in data_volumes(app) if volume.storage is Storage.PATH)
    return next((volume.name for volume in paths if volume.mounted_at.rstrip("/") == DATA), None)


def _host(app: App, slaves: Mapping[str, str]) -> str | None:
    """Return the name of the one slave that has the data; None if it is not known. A slave may announce its name."""
    by_name = {name: name for name in slaves.values()}
    names = {slaves.get(host) or by_name.get(host.partition(".")[0]) for host in hosts_of(app)}
    return names.pop() if len(names) == 1 else None


def _doubts_about_its_host(app: App, slaves: Mapping[str, str]) -> Iterator[Finding]:
    if not host_data(app):
        return
    place = f"{', '.join(host_data(app))} on {', '.join(hosts_of(app)) or 'an unknown host: no task runs'}"
    if not tied_to(app):
        hint = "let chapter 6 tie it to mysql.host; until then, any restart may start it on other data"
        yield Finding("", "6.2: MySQL is not tied to the host of its data", place, hint)
    if _host(app, slaves) is None:
        hint = "set mysql.host to the host with the current data before you run chapter 6"
        yield Finding("", "6.2: the host of MySQL's data is not known", place, hint)


def _mistakes_of_mysql(app: App) -> Iterator[Finding]:
    environment = app.get("env") or {}
    if any(isinstance(value, str) and is_secret(name, value) for name, value in environment.items()):
        hint = "change the passwords; chapter 6 stores them in files owned by root"
        yield Finding("", "6.2: passwords in the definition of MySQL's app", "Marathon's API shows them", hint)
    if "MYSQL_DB" in environment and "MYSQL_DATABASE" not in environment:
        evidence = "the image ignores MYSQL_DB, so the database is missing"
        yield Finding("", "6.2: MYSQL_DB instead of MYSQL_DATABASE", evidence, "let chapter 6 correct the app")
    if _volume(app) is None:
        hint = "save the data (mysqldump) before chapter 6 replaces the app"
        evidence = "its data is lost with its container"
        if volumes := ", ".join(host_data(app)):
            evidence = f"{DATA} is not a directory of the host; the app has {volumes}"
        yield Finding("", "6.2: MySQL without a volume", evidence, hint)
