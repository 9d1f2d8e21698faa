"""Convert Marathon's apps to parameters: without defaults, and with references in place of secrets.

The app of MySQL becomes the section `mysql`. Sources: AppDefinition.json of Marathon 1.1 (defaults, and the range of
service ports that Marathon assigns).
"""

import itertools
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from runbook.operations.adopt.mysql import INITIAL, MYSQL, AdoptedMySql, has_mysql_data, mysql_id, risks
from runbook.secrets import SHORTEST, Place, mask_data, names_of_secrets
from runbook.secrets.recognition import holds_secret
from runbook.secrets.words import is_certain_secret
from runbook.services.marathon.apps.temporary import is_temporary
from runbook.services.marathon.definitions import STATE, App
from runbook.services.marathon.normal_form import image_of, port_mappings_of
from runbook.site.mysql_definition import placeholders
from runbook.views.findings import Finding, Severity

ASSIGNED = range(10_000, 20_001)
"""The service ports that Marathon assigns (local_port_min, local_port_max)."""
MYSQL_LEFT_OUT = "6: MySQL is not in the parameters, and is not backed up"
_DISTINCTIVE = 7
"""The length from which on a secret is recognised by its value alone. `secret` and `mysql` are shorter."""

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
    improvements: dict[str, bool] = field(default_factory=dict)
    """Whether MySQL has each of its `improvements`."""
    secrets: dict[str, str] = field(default_factory=dict, repr=False)
    """The values that Marathon showed, by the reference that stands for them, such as `env:RUNBOOK_MYSQL_PASSWORD`."""


def adopted(running: Sequence[App], slaves: Mapping[str, str]) -> AdoptedApps:
    """Convert Marathon's app definitions to parameters. `slaves` maps addresses to the names of the slaves.

    The temporary apps of a rollout are left out, and, with a finding, apps whose secrets cannot be references.
    """
    result = AdoptedApps(improvements={"mysql_password_files": False, "mysql_health_check": False})
    variables = {"RUNBOOK_MYSQL_PASSWORD", "RUNBOOK_MYSQL_ROOT_PASSWORD"}
    variables |= {initial.removeprefix("env:") for initial in INITIAL.values()}
    database = mysql_id(running)
    known = {text for app in running for place, text in _find_secrets(definition_of(app)) if place[0] == "env"}
    for app in running:
        name = app["id"].strip("/")
        if is_temporary(app):
            continue
        if app["id"] == database:
            _add_mysql(result, app, slaves, variables, known)
            continue
        if has_mysql_data(app):
            hint = "a backup dumps only the app under `mysql`, and merely copies this one's files: dump it yourself"
            result.findings.append(Finding("", "6: a MySQL among the apps", name, hint, Severity.WARNING))
        if database is None and name.partition("/")[0] == MYSQL:
            result.mysql = {"app": f"runbook-{MYSQL}"}  # the default id of chapter 6 is taken
        definition = definition_of(app)
        if _replace_secrets_with_references(result, name, definition, variables, known):
            result.apps[name] = definition
    return result


def omitted_pods(pods: Sequence[App]) -> list[Finding]:
    """Return a warning for each pod: parameters declare only apps."""
    hint = "save its definition from Marathon's /v2/pods: a rollout neither deploys nor verifies it"
    return [Finding("", "a pod is not in the parameters", pod["id"], hint, Severity.WARNING) for pod in pods]


def _add_mysql(result: AdoptedApps, app: App, slaves: Mapping[str, str], variables: set[str], known: set[str]) -> None:
    """Add MySQL's section, image, secrets and findings to `result`, and new variable names to `variables`.

    If a secret in its definition cannot become a reference, add only findings.
    """
    mysql, name = AdoptedMySql.of(app, definition_of(app), slaves), app["id"].strip("/")
    evidence = f"{name} has a secret that cannot be masked"
    hint = f"give it secrets of one line and at least {SHORTEST} characters, then run `adopt` again"
    if not _replace_secrets_with_references(result, name, mysql.section.get("definition", {}), variables, known):
        result.findings.append(Finding("", MYSQL_LEFT_OUT, evidence, hint))
        return
    if not all(map(_can_be_referenced, mysql.secrets.values())):  # the section stays: no backup may omit MySQL silently
        result.findings.append(Finding("", "6: commands that need this password of MySQL will fail", evidence, hint))
    result.mysql, result.improvements = mysql.section, mysql.improvements
    result.secrets |= mysql.secrets
    result.images[MYSQL] = image_of(app)
    result.findings += risks(app, slaves)


def _replace_secrets_with_references(
    result: AdoptedApps, name: str, definition: App, variables: set[str], known: set[str]
) -> bool:
    """Replace each text in `definition` that holds a secret with a reference. Return False if one cannot be masked.

    Adds the secrets and findings to `result`, and the new variable names to `variables`. After False, only a finding
    was added. `known`: the secrets in the environment of all apps.
    """
    placeholder_places = dict(placeholders(definition))
    texts = (*_find_secrets(definition), *_find_repeated_secrets(definition, known))
    secret_by_place = {place: text for place, text in texts if place not in placeholder_places}
    if unmaskable := [_format_place(place) for place, text in secret_by_place.items() if not _can_be_referenced(text)]:
        hint = f"give the app secrets of one line and at least {SHORTEST} characters, then add it to the parameters"
        result.findings.append(
            _build_exposed_secret_warning(name, f"{', '.join(unmaskable)}; the app is not in the parameters", hint)
        )
        return False
    for place in secret_by_place:
        wanted = reference(name, _format_place(place).removeprefix("env."))
        numbered = itertools.chain([wanted], (f"{wanted}_{number}" for number in itertools.count(2)))
        variable = next(candidate for candidate in numbered if candidate not in variables)
        variables.add(variable)
        parent: Any = definition
        for part in place[:-1]:
            parent = parent[part]
        parent[place[-1]] = {"secret": f"env:{variable}"}
        result.secrets[f"env:{variable}"] = secret_by_place[place]
        result.findings.append(
            _build_exposed_secret_warning(
                name, _format_place(place), f"without --copy-secrets, put its whole value in {variable}"
            )
        )
    return True


def reference(app: str, variable: str) -> str:
    """Return the name of the environment variable that holds a secret of an app."""
    return re.sub(r"[^A-Z0-9]+", "_", f"RUNBOOK_{app}_{variable}".upper().rstrip("]"))


def definition_of(app: App) -> App:
    """Return an app's definition without its state, its defaults, and the ports that Marathon assigned.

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
    kept: App = _strip_assigned_ports(definition | _select_port_field(app, assigned), assigned)
    return kept


def _select_port_field(app: App, assigned: range) -> App:
    """Return {"ports": …} or {"portDefinitions": …} of an app, with 0 for each port in `assigned`; {} for the default,
    one assigned TCP port.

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


def _strip_assigned_ports(value: Any, assigned: range) -> Any:
    """Return a copy of a value without null fields, and without the service ports that Marathon assigned."""
    if isinstance(value, dict):
        return {
            name: _strip_assigned_ports(inner, assigned)
            for name, inner in value.items()
            if inner is not None and not (name == "servicePort" and (inner == 0 or inner in assigned))
        }
    return [_strip_assigned_ports(item, assigned) for item in value] if isinstance(value, list) else value


# secrets


def _find_secrets(definition: App) -> Iterator[tuple[Place, str]]:
    """Yield the place and the text of each string in a definition that holds a secret."""
    for name, value in (definition.get("env") or {}).items():
        if isinstance(value, str) and (
            is_certain_secret(name, value) or (len(value) >= SHORTEST and holds_secret(name, value))
        ):
            yield ("env", name), value
    others = {name: value for name, value in definition.items() if name not in ("env", "secrets")}
    yield from _find_masked_strings(others, mask_data(others), (), names_of_secrets(definition))


def _find_repeated_secrets(definition: App, known: set[str]) -> Iterator[tuple[Place, str]]:
    """Yield the place and text of each command, variable or label with a `known` secret too long to be a mere word."""
    distinctive = [secret for secret in known if len(secret) >= _DISTINCTIVE]
    for name in ("cmd", "args", "env", "labels", "healthChecks"):
        for place, text in _walk_strings(definition.get(name), (name,)):
            if place[-1] != "secret" and any(secret in text for secret in distinctive):
                yield place, text


def _walk_strings(value: Any, place: Place) -> Iterator[tuple[Place, str]]:
    if isinstance(value, str):
        yield place, value
    elif isinstance(value, dict):
        for name, inner in value.items():
            yield from _walk_strings(inner, (*place, name))
    elif isinstance(value, list):
        for position, inner in enumerate(value):
            yield from _walk_strings(inner, (*place, position))


def _find_masked_strings(value: Any, masked: Any, place: Place, names: frozenset[str]) -> Iterator[tuple[Place, str]]:
    """Yield the place and text of each string of `value` that differs in `masked`, except Marathon's secret `names`."""
    if isinstance(value, str):
        if value != masked and len(value) >= SHORTEST and value not in names and place[-1] != "principal":
            yield place, value
    elif isinstance(value, dict):
        for (name, inner), hidden in zip(value.items(), masked.values(), strict=False):
            yield from _find_masked_strings(inner, hidden, (*place, name), names)
    elif isinstance(value, list):
        for position, inner in enumerate(value):
            yield from _find_masked_strings(inner, masked[position], (*place, position), names)


def _can_be_referenced(text: str) -> bool:
    """Return whether a reference can replace a text: only a printable line of some length can be masked."""
    return len(text) >= SHORTEST and text.isprintable()


def _format_place(place: Place) -> str:
    return "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in place).removeprefix(".")


def _build_exposed_secret_warning(app: str, place: str, hint: str) -> Finding:
    cause = "a secret in the definition of an app"
    hint += "; change the secret, because Marathon's API exposes it"
    return Finding("", cause, f"{app}: {place}", hint, Severity.WARNING)
