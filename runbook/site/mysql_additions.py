"""What the runbook adds to the definition of MySQL's app: the binary log, password files, and a health check.

`runbook.services.mysql.steps` has the reasons. Mesos runs `cmd` with /bin/sh in place of the image's entrypoint, and
passes `args` to the entrypoint (src/docker/docker.cpp of Mesos 0.28.0).
"""

import copy
import json
import re
from collections.abc import Iterable, Iterator, Sequence

from runbook._util.shell_text import Sh, sh
from runbook.site.mysql_definition import (
    ENTRYPOINT,
    PASSWORDS,
    START,
    TEMPLATE,
    Definition,
    is_on_host_network,
    server_mapping,
    value_at,
)
from runbook.site.schema import ImprovementParameters, MySqlParameters
from runbook.site.secret_files import DIRECTORY, MOUNT

_ENDS_WITH_SERVER = re.compile(r"\b(mysqld|mysqld_safe|mariadbd)( +-[^\s;&|<>#'\"`()]+)*\Z")


def with_additions(mysql: MySqlParameters, improvements: ImprovementParameters) -> Definition:
    """Return a copy of MySQL's definition with the enabled additions. It still has its placeholders."""
    app = copy.deepcopy(base(mysql))
    if options := binary_log_options(mysql.binary_log_days):
        if app.get("args"):
            app["args"] += options.split()
        else:
            app["cmd"] = (app.get("cmd") or START) + options
    if improvements.mysql_password_files:
        variables = password_variables(mysql)
        for name in variables:
            del app["env"][name]
            app["env"][f"{name}_FILE"] = f"{MOUNT}/{name}"
        if app.get("args"):
            app["args"] = [*reading_arguments(variables), *app["args"]]
        else:
            app["cmd"] = reading_command(variables) + (app.get("cmd") or START)
        app["container"].setdefault("volumes", []).append(secrets_volume(mysql.app))
    if improvements.mysql_health_check:
        app.setdefault("healthChecks", []).append(health_check(app, mysql.container_port))
    return app


def obstacles(mysql: MySqlParameters, improvements: ImprovementParameters) -> Iterator[tuple[str, str, str]]:
    """Yield field, message and hint for each addition that is switched on and does not fit the definition."""
    app = base(mysql)
    command = app.get("cmd") or START
    if mysql.binary_log_days:
        if app.get("args"):
            takes_options = re.match(r"-|(\S*/)?(mysqld|mysqld_safe|mariadbd)\Z", str(app["args"][0]))
        else:
            takes_options = _ENDS_WITH_SERVER.search(str(command))
        if not takes_options or re.search(r"log[-_]bin\b(?!-)|server[-_]id", str([command, app.get("args")])):
            message = "the command in mysql.definition does not end with mysqld, or sets log-bin or server-id itself"
            yield "mysql.binary_log_days", message, "remove it, and write the options of the log into that command"
    if improvements.mysql_password_files and (cause := against_password_files(app, password_variables(mysql))):
        yield "improvements.mysql_password_files", f"mysql.definition {cause}", "change that, or set this to false"
    if improvements.mysql_health_check and not is_published(mysql):
        hint = "add a port mapping to it, or set this to false"
        yield "improvements.mysql_health_check", "mysql.definition publishes no port that Marathon could check", hint


def against_password_files(app: Definition, variables: list[str]) -> str:
    """Return why a definition cannot read these variables from files; empty if it can."""
    options = {item.get("key") for item in value_at(app, ("container", "docker", "parameters")) or ()}
    if not variables:
        return f"has no password in {' or '.join(PASSWORDS)}"
    if isinstance(app.get("cmd"), dict):
        return "has a secret in its cmd"
    if options & {"user", "entrypoint"} or app.get("user", "root") != "root":
        return "sets a user or an entrypoint, but the files are read by a shell that runs as root"
    if any(name in json.dumps(app.get("healthChecks")) for name in variables):
        return "has a health check that reads a password from the environment"
    return ""


def base(mysql: MySqlParameters) -> Definition:
    """Return the definition without additions."""
    return mysql.definition or TEMPLATE


def is_published(mysql: MySqlParameters) -> bool:
    """Return whether the server has a port on its host."""
    return is_on_host_network(base(mysql)) or server_mapping(base(mysql), mysql.container_port) is not None


def pick_server_port(mysql: MySqlParameters, ports: Sequence[int]) -> int | None:
    """Return the server's port on its host, among those of its task; None if the task lacks the port that it needs."""
    mapping = server_mapping(base(mysql), mysql.container_port)
    if not mapping:
        return mysql.container_port
    if not ports:
        return None
    return ports[min(int(mapping[-1]), len(ports) - 1)]  # the task may run a definition with fewer ports


def password_variables(mysql: MySqlParameters) -> list[str]:
    """Return the variables of the definition that password files replace."""
    environment = base(mysql).get("env") or {}
    return [name for name, parameter in PASSWORDS.items() if environment.get(name) and getattr(mysql, parameter)]


def reading_command(variables: Iterable[str]) -> Sh:
    """Return the beginning of a `cmd` that reads these variables from their files."""
    return sh(
        t"for name in {list(variables)}; do "
        t'if [ -r {MOUNT}/$name ]; then export "$name=$(cat {MOUNT}/$name)"; fi; unset ${{name}}_FILE; '
        t"done; "
    )


def reading_arguments(variables: Iterable[str]) -> list[str]:
    """Return the beginning of `args` that reads these variables from their files, then runs the entrypoint.

    An update cannot replace `args` with a `cmd`.
    """
    script = sh(t'{reading_command(variables)}exec {ENTRYPOINT} "$@"')
    return ["sh", "-c", str(script), "sh"]


def secrets_volume(app: str) -> dict[str, str]:
    """Return the volume with the password files of the app with this id."""
    return {"containerPath": MOUNT, "hostPath": f"{DIRECTORY}/{app.strip('/').replace('/', '.')}", "mode": "RO"}


def health_check(app: Definition, port: int) -> Definition:
    """Return the health check for a server that listens on `port` in its container."""
    target: Definition = {"port": port}
    if mapping := server_mapping(app, port):
        target = {"portIndex": mapping[-1]}
    schedule = {"gracePeriodSeconds": 300, "intervalSeconds": 10, "timeoutSeconds": 5}
    return {"protocol": "TCP", **target, **schedule, "maxConsecutiveFailures": 0}


def binary_log_options(days: int | None) -> str:
    """Return the options of mysqld. 5.7 and 8.4 each have only one for the expiry; `loose` lets the other pass."""
    if days is None:
        return ""
    expiry = f"--loose-expire-logs-days={days} --loose-binlog-expire-logs-seconds={days * 86400}"
    return f" --log-bin=binlog --server-id=1 --binlog-format=ROW {expiry}"
