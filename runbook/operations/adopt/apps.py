"""The apps of a Marathon as parameters: without defaults, and with references in place of secrets.

The app of MySQL becomes the section `mysql`. Sources: AppDefinition.json of Marathon 1.1 (defaults, and the range of
service ports that Marathon assigns); the document's mysql.json (6.2).
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from runbook.findings import Finding, Severity
from runbook.secrets import SHORTEST, Place, mask_data, names_of_secrets
from runbook.secrets.recognition import holds_secret
from runbook.secrets.words import is_certain_secret
from runbook.services.common.host_data import Storage, data_volumes, host_data
from runbook.services.marathon.apps import STATE, App, docker_of, hosts_of, image_of, port_mappings_of, tied_to
from runbook.services.marathon.temporary import is_temporary
from runbook.services.mysql.steps import DATA
from runbook.steps.images import familiar

MYSQL = "mysql"
"""The default id of the app that the section `mysql` describes."""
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
    secrets: dict[str, str] = field(default_factory=dict, repr=False)
    """The values that Marathon showed, by the reference that stands for them, such as `env:RUNBOOK_MYSQL_PASSWORD`."""


def adopted(running: Sequence[App], slaves: Mapping[str, str]) -> AdoptedApps:
    """Convert Marathon's app definitions to parameters. `slaves` maps addresses to the names of the slaves.

    The temporary apps of a rollout are left out, and, with a finding, apps whose secrets cannot be references.
    """
    result = AdoptedApps()
    variables: set[str] = set()
    database = mysql_id(running)
    for app in running:
        name = app["id"].strip("/")
        if is_temporary(app):
            continue
        if app["id"] == database:
            result.mysql = _mysql(app, slaves) | ({} if name == MYSQL else {"app": name})
            for variable in ("MYSQL_ROOT_PASSWORD", "MYSQL_PASSWORD"):
                if isinstance(value := (app.get("env") or {}).get(variable), str):
                    result.secrets[f"env:RUNBOOK_{variable}"] = value
            result.images[MYSQL] = familiar(image_of(app))
            result.findings += [*_mistakes_of_mysql(app), *_doubts_about_its_host(app, slaves)]
            continue
        if has_mysql_data(app):
            hint = "a backup dumps only the app in the section `mysql`: save this one with --data, or by other means"
            result.findings.append(Finding("", "6: a MySQL among the apps", name, hint, Severity.WARNING))
        if database is None and name.partition("/")[0] == MYSQL:
            result.mysql = {"app": f"runbook-{MYSQL}"}  # the default id of chapter 6 is taken
        _add(result, name, definition_of(app), variables)
    return result


def omitted_pods(pods: Sequence[App]) -> list[Finding]:
    """Return a warning for each pod: parameters declare only apps."""
    hint = "save its definition from Marathon's /v2/pods: a rollout neither deploys nor verifies it"
    return [Finding("", "a pod is not in the parameters", pod["id"], hint, Severity.WARNING) for pod in pods]


def _add(result: AdoptedApps, name: str, definition: App, variables: set[str]) -> None:
    """Add an app, with a reference in place of each text that has a secret. `variables`: the names used so far."""
    found = dict(_secrets(definition))
    if unfit := [_dotted(place) for place, text in found.items() if not _can_be_referenced(text)]:
        hint = f"give the app secrets of one line and at least {SHORTEST} characters, then add it to the parameters"
        result.findings.append(_readable(name, f"{', '.join(unfit)}; the app is not in the parameters", hint))
        return
    for place in found:
        wanted = reference(name, _dotted(place).removeprefix("env."))
        numbered = itertools.chain([wanted], (f"{wanted}_{number}" for number in itertools.count(2)))
        variable = next(candidate for candidate in numbered if candidate not in variables)
        variables.add(variable)
        parent: Any = definition
        for part in place[:-1]:
            parent = parent[part]
        parent[place[-1]] = {"secret": f"env:{variable}"}
        result.secrets[f"env:{variable}"] = found[place]
        result.findings.append(_readable(name, _dotted(place), f"put its whole value in {variable}"))
    result.apps[name] = definition


def reference(app: str, variable: str) -> str:
    """Return the name of the environment variable that holds a secret of an app."""
    return re.sub(r"[^A-Z0-9]+", "_", f"RUNBOOK_{app}_{variable}".upper().rstrip("]"))


def definition_of(app: App) -> App:
    """Return what defines an app: no state, no defaults, and no ports that Marathon assigned.

    An answer does not show who chose a port. It counts as chosen outside `ASSIGNED`, and also where something depends
    on it: with `requirePorts` it is the port on the host, and with a label of marathon-lb that of the load balancer.
    """
    definition = {
        name: value
        for name, value in app.items()
        if name not in (*STATE, "id", "ports", "portDefinitions")
        and value not in (None, "", [], {}, _DEFAULTS.get(name))
    }
    if definition.get("fetch"):
        definition.pop("uris", None)  # answers have both
    balanced = any(label.startswith("HAPROXY_") for label in app.get("labels") or ())
    assigned = range(0) if app.get("requirePorts") or balanced else ASSIGNED
    kept: App = _without_assigned(definition | _ports(app, assigned), assigned)
    return kept


def _ports(app: App, assigned: range) -> App:
    """Return the field with the ports of an app; none for the default, one TCP port that Marathon assigns.

    An empty list is kept: it means no port (AppNormalization.scala). With port mappings the field only repeats them.
    """
    if port_mappings_of(app):
        return {}
    if (definitions := app.get("portDefinitions")) is None:
        numbers = [0 if port in assigned else port for port in app.get("ports") or ()]
        return {} if app.get("ports") is None or numbers == [0] else {"ports": numbers}
    ports = [{**port, "port": 0} if port.get("port") in assigned else port for port in definitions]
    default = {"port": 0, "protocol": "tcp", "name": "default"}
    if len(ports) == 1 and all(not value or value == default.get(name) for name, value in ports[0].items()):
        return {}
    return {"portDefinitions": ports}


def _without_assigned(value: Any, assigned: range) -> Any:
    """Return a copy of a value without null fields, and without the service ports that Marathon assigned."""
    if isinstance(value, dict):
        return {
            name: _without_assigned(inner, assigned)
            for name, inner in value.items()
            if inner is not None and not (name == "servicePort" and (inner == 0 or inner in assigned))
        }
    return [_without_assigned(item, assigned) for item in value] if isinstance(value, list) else value


# secrets


def _secrets(definition: App) -> Iterator[tuple[Place, str]]:
    """Yield each text of a definition that has a secret, with its place."""
    for name, value in (definition.get("env") or {}).items():
        if isinstance(value, str) and (
            is_certain_secret(name, value) or (len(value) >= SHORTEST and holds_secret(name, value))
        ):
            yield ("env", name), value
    others = {name: value for name, value in definition.items() if name not in ("env", "secrets")}
    yield from _masked_texts(others, mask_data(others), (), names_of_secrets(definition))


def _masked_texts(value: Any, masked: Any, place: Place, names: frozenset[str]) -> Iterator[tuple[Place, str]]:
    """Yield the texts of `value` that differ in its `masked` form. `names`, of Marathon's secrets, are no secrets."""
    if isinstance(value, str):
        if value != masked and len(value) >= SHORTEST and value not in names and place[-1] != "principal":
            yield place, value
    elif isinstance(value, dict):
        for (name, inner), hidden in zip(value.items(), masked.values(), strict=False):
            yield from _masked_texts(inner, hidden, (*place, name), names)
    elif isinstance(value, list):
        for position, inner in enumerate(value):
            yield from _masked_texts(inner, masked[position], (*place, position), names)


def _can_be_referenced(text: str) -> bool:
    """Whether a reference can stand for a text: only a line of some length can be masked."""
    return len(text) >= SHORTEST and text.isprintable()


def _dotted(place: Place) -> str:
    return "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in place).removeprefix(".")


def _readable(app: str, place: str, hint: str) -> Finding:
    cause = "a secret in the definition of an app"
    return Finding("", cause, f"{app}: {place}", f"{hint}; change the secret, because Marathon's API exposes it")


# 6


def mysql_id(running: Sequence[App]) -> str | None:
    """Return the id of the app for the section `mysql`: the default one, or else the only MySQL with a volume."""
    named = [app["id"] for app in running if app["id"].strip("/") == MYSQL and docker_of(app)]
    ids: list[str] = named or [app["id"] for app in running if _is_mysql(app) and not is_temporary(app)]
    return ids[0] if len(ids) == 1 else None


def has_mysql_data(app: App) -> bool:
    """Return whether an app has a volume at the data directory of MySQL."""
    return any(volume.mounted_at.rstrip("/") == DATA for volume in data_volumes(app))


def _is_mysql(app: App) -> bool:
    has_root = any(name.startswith("MYSQL_ROOT_PASSWORD") for name in app.get("env") or ())
    return bool(docker_of(app) and has_root and _volume(app))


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
    if any(isinstance(value, str) and is_certain_secret(name, value) for name, value in environment.items()):
        hint = "change the passwords as docs/how-to/move-mysql.md describes; chapter 6 stores them in files"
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
