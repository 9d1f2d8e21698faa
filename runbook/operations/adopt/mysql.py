"""Convert MySQL's app to the section `mysql`: parameters, the runbook's own additions, and the remaining definition.

Sources: the 2016 guide's mysql.json (6.2); the variables of docker-library/mysql.
"""

import copy
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from pydantic import ValidationError

from runbook.places.volumes import data_volumes, host_data
from runbook.services.marathon.apps.temporary import is_temporary
from runbook.services.marathon.definitions import App, differences, hosts_of, tied_to
from runbook.services.marathon.normal_form import docker_of, image_of, volumes_of
from runbook.services.mysql.restart import ONE_AT_A_TIME, TIE, data_volume, overlaps
from runbook.site import mysql_additions as additions
from runbook.site.mysql_definition import (
    DATA,
    PASSWORD,
    PASSWORDS,
    PREFIX,
    ROOT_PASSWORD,
    TEMPLATE,
    filled,
    has_empty_root_password,
    placeholders,
    places,
    value_at,
    with_values,
)
from runbook.site.schema import MYSQL_DOES_NOT_START, MYSQL_SYSTEM_DATABASES, MySqlParameters
from runbook.site.secret_files import MOUNT
from runbook.site.source import Location
from runbook.steps.images import repository
from runbook.views.findings import Finding, Severity

MYSQL = "mysql"
"""The default id of the app that the section `mysql` describes."""
INITIAL = {ROOT_PASSWORD: "env:RUNBOOK_MYSQL_INITIAL_ROOT_PASSWORD", PASSWORD: "env:RUNBOOK_MYSQL_INITIAL_PASSWORD"}
"""The references of the passwords in an inherited app. The image reads them only at its first start, so the logins
have their own: the password that works today must not be sent to Marathon, whose API shows it."""
_DEFAULTS = MySqlParameters()


def mysql_id(running: Sequence[App]) -> str | None:
    """Return the id of the app for the section `mysql`: the default one, or the only MySQL (with a volume)."""
    apps = [app for app in running if docker_of(app) and not is_temporary(app)]
    named = [app["id"] for app in apps if app["id"].strip("/") == MYSQL]
    with_root = [app for app in apps if any(map(_is_root_password_variable, app.get("env") or ()))]
    with_volume = [app["id"] for app in with_root if data_volume(app)]
    ids: list[str] = named or with_volume or [app["id"] for app in with_root if _has_server_image(app)]
    return ids[0] if len(ids) == 1 else None


def has_mysql_data(app: App) -> bool:
    return any(volume.mounted_at.rstrip("/") == DATA for volume in data_volumes(app))


def _is_root_password_variable(variable: str) -> bool:
    return variable.startswith((ROOT_PASSWORD, "MYSQL_ALLOW_EMPTY_PASSWORD"))


def _has_server_image(app: App) -> bool:
    return repository(image_of(app)).rpartition("/")[2] in ("mysql", "mysql-server", "mariadb", "percona")


@dataclass
class AdoptedMySql:
    """The section, the switches under `improvements`, and the passwords that the app showed, by their references.

    The section's `definition` still has any further secrets of the app.
    """

    section: dict[str, Any] = field(repr=False)
    improvements: dict[str, bool]
    secrets: dict[str, str] = field(repr=False)

    @classmethod
    def of(cls, app: App, definition: App, slaves: Mapping[str, str]) -> AdoptedMySql:
        """Build the section from `app` and a copy of its `definition`. `slaves` maps addresses to the slaves' names."""
        definition = copy.deepcopy(definition)
        section: dict[str, Any] = {"app": app["id"].strip("/"), "container_port": _find_server_port(app)}
        for name, place in places(definition, section["container_port"]).items():
            if _is_accepted(name, value := value_at(definition, place)):
                section[name] = value
                definition = with_values(definition, {place: PREFIX + name})
        definition["container"]["docker"]["image"] = f"{PREFIX}image"
        section["host"] = _find_data_host(app, slaves)
        for rule in definition.get("constraints", ()):
            if section["host"] and rule[2:] == hosts_of(app) == [tied_to({"constraints": [rule]})]:
                rule[2] = f"{PREFIX}host"
        secrets = _extract_passwords(definition, section)
        exposed_passwords = {
            name: section[parameter] for name, parameter in PASSWORDS.items() if section.get(parameter) in secrets
        }
        improvements = {
            "mysql_password_files": _remove_password_files(definition, section["app"]),
            "mysql_health_check": _remove_health_check(definition, section["container_port"]),
        }
        if days := _find_binary_log_days(definition):
            section["binary_log_days"] = days
            definition["cmd"] = TEMPLATE["cmd"]
        if not _is_template(definition):
            section["definition"] = definition
            for variable, login in exposed_passwords.items():
                definition["env"][variable] = {"secret": INITIAL[variable]}
                secrets[INITIAL[variable]] = secrets[login]
        return cls(section, improvements, secrets)


def _is_accepted(name: str, value: Any) -> bool:
    """Return whether `mysql.NAME` may have a value: valid, no reserved name, enough memory, one instance."""
    try:
        mysql = MySqlParameters.model_validate({name: value})
    except ValidationError:
        return False
    is_reserved = mysql.user == "root" or str(mysql.database).lower() in MYSQL_SYSTEM_DATABASES
    return mysql.mem > MYSQL_DOES_NOT_START and mysql.instances == 1 and not is_reserved


def _find_port_setting(app: App) -> str:
    """Return the text of MySQL's last port option, else of MYSQL_TCP_PORT, else "". It may be a variable: `$PORT0`."""
    command = " ".join([app.get("cmd") or "", *(app.get("args") or ())])
    if options := re.findall(r"(?:--port[= ]|\s-P ?)[\"']?([${\w]+)", command):
        return str(options[-1])
    return str((app.get("env") or {}).get("MYSQL_TCP_PORT", ""))


def _find_server_port(app: App) -> int:
    """Return the server's port in its container: as set, or its task's first port for `$PORT…`, or else the default."""
    setting = _find_port_setting(app)
    if setting.isdecimal():
        return int(setting)
    if "PORT" in setting and (assigned := value_at(app, ("tasks", 0, "ports", 0))):
        return int(assigned)
    return _DEFAULTS.container_port


def _find_data_host(app: App, slaves: Mapping[str, str]) -> str | None:
    """Return the name of the one slave that has the data; None if it is not known. A slave may announce its name."""
    by_name = {name: name for name in slaves.values()}
    names = {slaves.get(host) or by_name.get(host.partition(".")[0]) for host in hosts_of(app)}
    return names.pop() if len(names) == 1 else None


# These change the definition that they are given.


def _extract_passwords(definition: App, section: dict[str, Any]) -> dict[str, str]:
    """Put password references into `section` and placeholders into `definition`. Return the passwords by reference."""
    environment, secrets = definition.get("env", {}), {}
    is_needed = {
        ROOT_PASSWORD: not has_empty_root_password(definition),
        PASSWORD: bool(environment.get(PASSWORD) or environment.get(f"{PASSWORD}_FILE")),
    }
    for variable, name in PASSWORDS.items():
        if not is_needed[variable]:
            continue
        section[name] = str(getattr(_DEFAULTS, name))
        if (value := environment.get(variable)) and isinstance(value, str):
            secrets[section[name]] = value
            environment[variable] = PREFIX + name
    return secrets


def _remove_password_files(definition: App, name: str) -> bool:
    """Replace the runbook's password files in `definition` with plain variables. Return whether it had them."""
    environment, volume = definition.get("env", {}), additions.secrets_volume(name)
    variables = [item for item in PASSWORDS if environment.get(f"{item}_FILE") == f"{MOUNT}/{item}"]
    if volume not in volumes_of(definition) or not variables or PASSWORDS.keys() & environment.keys():
        return False
    if additions.against_password_files(definition, variables):
        return False
    command, arguments = additions.reading_command(variables), additions.reading_arguments(variables)
    if definition.get("cmd", "").startswith(command):
        definition["cmd"] = definition["cmd"].removeprefix(command)
    elif definition.get("args", [])[: len(arguments)] == arguments:
        del definition["args"][: len(arguments)]
    else:
        return False
    volumes_of(definition).remove(volume)
    for variable in variables:
        del environment[f"{variable}_FILE"]
        environment[variable] = PREFIX + PASSWORDS[variable]
    return True


def _remove_health_check(definition: App, port: int) -> bool:
    """Remove the runbook's own health check from `definition`. Return whether it had that check."""
    ours = {"id": MYSQL, "healthChecks": [additions.health_check(definition, port)]}
    for check in definition.get("healthChecks", ()):
        if not differences(ours, {"id": MYSQL, "healthChecks": [check]}):
            definition["healthChecks"].remove(check)
            return True
    return False


def _find_binary_log_days(definition: App) -> int | None:
    """Return `mysql.binary_log_days` if the command is that of the template with this parameter."""
    commands = {TEMPLATE["cmd"] + additions.binary_log_options(days): days for days in range(1, 100)}
    return commands.get(definition.get("cmd"))


def _is_template(definition: App) -> bool:
    """Return whether a definition adds nothing to the runbook's template of the app."""
    if sorted(name for _, name in placeholders(definition)) != sorted(name for _, name in placeholders(TEMPLATE)):
        return False
    passwords: dict[Location, str] = {("env", variable): "" for variable in PASSWORDS}
    ours, adopted = (
        filled(with_values(app, passwords), _DEFAULTS, "image", "host") | {"id": MYSQL}
        for app in (TEMPLATE, definition)
    )
    set_by_marathon = {"networks", "healthChecks", "unreachableStrategy", "role", "maxLaunchDelaySeconds"}
    return adopted.keys() <= ours.keys() | set_by_marathon and not differences(ours, adopted)


def risks(app: App, slaves: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding for each risk to MySQL's data, and for each value that the parameters can only guess."""
    environment = app.get("env") or {}
    hosts = ", ".join(hosts_of(app)) or "an unknown host: no task runs"
    place = f"{', '.join(host_data(app)) or 'its container'} on {hosts}"
    if "MYSQL_DB" in environment and "MYSQL_DATABASE" not in environment:
        hint = "if an app needs that database, run CREATE DATABASE and GRANT as root"
        yield _build_warning("MYSQL_DB instead of MYSQL_DATABASE", "the image ignores MYSQL_DB", hint)
    if "PORT" in _find_port_setting(app) and not app.get("requirePorts"):
        hint = "correct mysql.container_port after each restart, or give the server a fixed port"
        yield _build_warning("MySQL's port changes with its task", f"it is now {_find_server_port(app)}", hint)
    volume = data_volume(app)
    if volume is None:
        hint = "make a backup now; the runbook refuses to restart it"
        yield _build_warning("MySQL without a volume", f"{DATA} is lost with its container", hint)
    elif volume.is_per_host and not tied_to(app):
        hint = f"{TIE}; until then, Marathon may restart it on other data"
        yield _build_warning("MySQL is not tied to the host of its data", place, hint)
    if volume and not volume.is_per_task and overlaps(app):
        yield _build_warning("a change of MySQL's app starts a second server on its data", place, ONE_AT_A_TIME)
    if _find_data_host(app, slaves) is None:
        hint = "set mysql.host to the host with the current data before you run chapter 6"
        severity = Severity.PROBLEM if app["instances"] else Severity.WARNING
        yield Finding("", "6.2: the host of MySQL's data is not known", place, hint, severity)


def _build_warning(cause: str, evidence: str, hint: str) -> Finding:
    return Finding("", f"6.2: {cause}", evidence, hint, Severity.WARNING)
