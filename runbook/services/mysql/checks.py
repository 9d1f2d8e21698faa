"""Checks of the deployed MySQL (2016 guide, 6.4): where it runs, its clients, and data that outlives a container.

The container must have the options with which Mesos starts it. A slave runs `docker run` with the app's image, memory,
ports, volumes and parameters, and with the task's sandbox (src/docker/docker.cpp of Mesos 0.28.0, Docker::run). Other
options are drift: they come from a `docker update`, or from a container started by hand under the task's name. The
environment of the container never leaves the host.

Durability is proved by a row that is written before a container is killed, and read from the next one. The row is in
the database `runbook_drill`, which exists only meanwhile.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

import pandas as pd

from runbook.cluster.cluster import Cluster
from runbook.engine.checks import NOT_ANSWERING, CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.errors import LoginRefused, NotFound, NotReady, RunbookError
from runbook.hosts.ssh.silence import list_silent_hosts
from runbook.places.volumes import SANDBOX
from runbook.services.marathon.apps.completeness import is_rolled_out, task_counts
from runbook.services.marathon.definitions import App
from runbook.services.marathon.model import MarathonTask, seconds
from runbook.services.marathon.normal_form import BRIDGE, app_id, docker_of, normal_form, volumes_of
from runbook.services.marathon.questions import deployed_app
from runbook.services.marathon.tables import Task, placed_tasks
from runbook.services.mysql.client import MySqlCatalog, MySqlServer, MySqlSession
from runbook.services.mysql.host import DataHost
from runbook.services.mysql.items import COMPARE_FIRST, UNFINISHED
from runbook.services.mysql.steps import data_host
from runbook.site import Site
from runbook.site.mysql_additions import base, pick_server_port
from runbook.site.mysql_definition import server_mapping
from runbook.steps.container_drift import DockerDefaults, unrequested
from runbook.steps.container_host import read_default_ulimits
from runbook.views.cells import NO_COUNT, TIME, Cell, time_cell

SYSTEM = "mysql"
"""The server's own database, whose tables the 2016 guide shows."""


# where it runs


@dataclass(frozen=True)
class Placement:
    """Where Marathon runs the server: task, host and port, and the state of the task (`running`, `healthy`, …).

    `address` is that of the host; `container` is the short id, empty until it is looked up.
    """

    task: str
    host: str
    address: str
    port: int
    state: str
    container: str = ""

    @classmethod
    def find(cls, site: Site) -> Placement:
        """Ask Marathon where the server runs. Raises NotReady if no task runs, and the errors of Marathon's client."""
        return cls.of(site, placed_tasks(site, site.mysql.app))

    @classmethod
    def of(cls, site: Site, tasks: Sequence[Task]) -> Placement:
        """Return the place of the newest running task in `tasks` (`placed_tasks`). Raises NotReady if none runs."""
        name = app_id(site.mysql.app)
        listed = list(map(MarathonTask.of, tasks))
        running = [task for task in listed if task.runs and pick_server_port(site.mysql, task.ports) is not None]
        if not running:
            others = ", ".join(f"{task.id} is {task.state}" for task in listed)
            error = NotReady(
                f"no task of {name} runs{others and f': {others}'}", "deploy it (section 6.2), or run the diagnosis"
            )
            if site.having("mesos_slave") and data_host(site).name in list_silent_hosts():  # it can run nowhere else
                error.blaming(data_host(site).name)
            raise error
        task = max(running, key=lambda task: seconds(task.started_at) or 0.0)
        address = next((host.address for host in site.hosts if host.name == task.host), task.host)
        port = pick_server_port(site.mysql, task.ports)
        assert port is not None
        return cls(task.id, task.host, address, port, task.state)

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"

    def server(self, site: Site) -> MySqlServer:
        """Return the server at this place."""
        return MySqlServer(self.address, self.port, app_id(site.mysql.app))


def runs(hosts: Hosts) -> CheckOutcome:
    """Check that a healthy task runs on the host with the data, in a container that matches the app's definition."""
    place, host = Placement.find(hosts.site), DataHost.ask(hosts)
    app = deployed_app(Cluster(hosts.site), hosts.site.mysql.app)
    outcome = placed(hosts.site, place, host, has_health_check=bool(app.get("healthChecks")))
    if not outcome.holds:
        return outcome
    if not is_rolled_out(app):
        text = f"{app['id']} is not rolled out: {task_counts(app)}"
        return CheckOutcome(False, text, outcome.table, "deploy it (section 6.2), or run the diagnosis")
    container = host.of_task(place.task)
    assert container.details is not None
    inspected = container.details.inspected
    drift = sorted(unrequested_options(inspected, app, read_default_ulimits(hosts.reading(place.host), inspected)))
    if not drift:
        return outcome
    options = "; ".join(f"{option} is {actual}, expected {expected}" for option, (actual, expected) in drift)
    text = f"container {container.short} on {place.host} differs from the app in Marathon: {options}"
    hint = "restart the app in `runbook board`: MySQL is down until its next container runs; the data stays in place"
    return CheckOutcome(False, text, outcome.table, hint)


def placed(site: Site, place: Placement, host: DataHost, *, has_health_check: bool = True) -> CheckOutcome:
    """Check that the task runs on the host with the data, in a container that publishes the port Marathon reports."""
    name = data_host(site).name
    if place.host != name:
        text = f"the task runs on {place.host}, but its data is on {name}"
        return CheckOutcome(False, text, hint="deploy it with its constraint (section 6.2)")
    if host.problem is not None:
        return CheckOutcome.of_error(host.problem).blaming(name)
    container = host.of_task(place.task)
    ports = ", ".join(f"{port}->{site.mysql.container_port}" for port in container.ports)
    row = {
        "task": place.task,
        "state": place.state,
        "host": place.host,
        "port by Marathon": place.port,
        "container": container.short,
        "image": container.image,
        "status": container.status,
        "ports by docker ps": ports,
    }
    table = pd.DataFrame([row])
    problems = []
    if not container.running:
        problems.append(f"container {container.short} {container.status}")
    elif server_mapping(base(site.mysql), site.mysql.container_port) and place.port not in container.ports:
        problems.append(f"Marathon names port {place.port}, but the container publishes {ports or 'none'}")
    if place.state == "unhealthy":
        problems.append("its health check fails")
    if problems:
        return CheckOutcome(False, "; ".join(problems), table, "see the diagnosis in 6.4")
    if has_health_check and place.state != "healthy":
        text = f"the task is {place.state}, but not known to be healthy"
        return CheckOutcome(False, text, table, "wait for its health check")
    return CheckOutcome(True, f"container {container.short} on {place}, {container.status}", table)


COMPARED = frozenset(
    {
        *("privileged", "cap-add", "cap-drop", "device", "security-opt", "security-opt systempaths", "read-only"),
        *("pid", "ipc", "uts", "userns", "network", "link", "volumes-from", "publish-all", "rm", "dns", "add-host"),
        *("ulimit", "sysctl", "oom-kill-disable", "oom-score-adj", "pids-limit", "cpuset-cpus"),
    }
)
"""Options of `docker run` that no version of Mesos sets by itself."""


def unrequested_options(
    inspected: Mapping[str, Any], app: App, default_ulimits: frozenset[str] = frozenset()
) -> Iterator[tuple[str, tuple[str, str]]]:
    """Yield each option of `docker run` in which a container differs from its app, with (actual, expected) value."""
    host = inspected["HostConfig"]
    docker = docker_of(app)
    requested = {str(parameter["key"]) for parameter in docker.get("parameters") or ()}
    requested |= {"privileged", "security-opt"} if docker.get("privileged") else set()
    if "net" in requested or normal_form(app, app)["networks"] != [BRIDGE]:
        requested.add("network")
    options = {"Id": "", "HostConfig": host, "NetworkSettings": inspected["NetworkSettings"]}
    for option, pair in unrequested(options, defaults=DockerDefaults(ulimits=default_ulimits)).items():
        if (option in COMPARED or option.startswith("network ")) and option.partition(" ")[0] not in requested:
            yield option, pair
    if host.get("Memory") and "memory" not in requested and host["Memory"] != int(app["mem"] * 2**20):
        yield "memory", (f"{host['Memory'] / 2**20:g} MiB", f"{app['mem']:g} MiB")
    policy = (host.get("RestartPolicy") or {}).get("Name") or "no"
    if policy != "no" and "restart" not in requested:
        yield "restart", (policy, "no")
    if requested.isdisjoint({"volume", "v"}):
        yield from _find_unrequested_volumes(host.get("Binds") or (), app)


def _find_unrequested_volumes(binds: Sequence[str], app: App) -> Iterator[tuple[str, tuple[str, str]]]:
    """Yield each mount in `binds` that neither the app nor Mesos asks for, with its (actual, expected) value."""
    volumes = {str(volume.get("hostPath")) for volume in volumes_of(app)}
    # Mesos chooses the source of a relative, persistent or external volume.
    chosen = {item.get("containerPath") for item in volumes_of(app) if not item.get("hostPath", "").startswith("/")}
    for bind in binds:
        outside, inside = bind.split(":")[:2]
        if outside not in volumes and inside not in (SANDBOX, *chosen):
            yield f"volume {outside}", (inside, "-")


# whether clients agree


@dataclass(frozen=True)
class ClientAnswer:
    """The catalog that one client read, or the error that it got. `way`: how the client connects."""

    name: str
    way: str
    user: str
    answer: MySqlCatalog | RunbookError

    def row(self, database: str) -> dict[str, object]:
        """Return the answer as a row: the server, its databases, and the tables of two of them."""
        row: dict[str, object] = {"client": self.way, "user": self.user}
        if isinstance(self.answer, RunbookError):
            return {**row, "server": f"✗ {self.answer.message}", f"tables in {SYSTEM}": NO_COUNT}
        system, own = (self.answer.tables.get(name) for name in (SYSTEM, database))
        return {
            **row,
            "server": self.answer.version,
            "databases": ", ".join(self.answer.databases),
            f"tables in {SYSTEM}": NO_COUNT if system is None else len(system),
            database: "✗ missing" if own is None else f"✓ {', '.join(own) or 'no tables'}",
        }


def agreement(site: Site, clients: Sequence[ClientAnswer]) -> CheckOutcome:
    """Check that all clients can log in and see the parameters' database, and that clients of one user agree."""
    database = site.mysql.database or ""
    columns = ["client", "user", "server", "databases", f"tables in {SYSTEM}", database]
    table = pd.DataFrame([client.row(database) for client in clients], columns=columns, dtype=object).fillna("")
    table = table[list(filter(None, columns))]
    errors = {client.name: client.answer for client in clients if isinstance(client.answer, RunbookError)}
    if errors:
        return _report_failed_clients(errors, len(clients), table)
    catalogs = [(client, client.answer) for client in clients if isinstance(client.answer, MySqlCatalog)]
    if any(UNFINISHED in catalog.databases for _, catalog in catalogs):
        text = f"MySQL is half restored: a restore has not finished the items in {UNFINISHED}.items"
        return CheckOutcome(False, text, table, COMPARE_FIRST, final=True)
    if missing := [client.name for client, catalog in catalogs if database and database not in catalog.databases]:
        return CheckOutcome(
            False,
            f"{database} is not visible to {', '.join(missing)}",
            table,
            "the image creates it only in an empty data directory, from MYSQL_DATABASE (MYSQL_DB has no "
            f"effect): run CREATE DATABASE {database} as root, and GRANT ALL on it",
            final=True,
        )
    first_by_user = {client.user: catalog for client, catalog in reversed(catalogs)}
    if differing := {client.user for client, catalog in catalogs if catalog != first_by_user[client.user]}:
        text = f"clients of {', '.join(sorted(differing))} see different data: they may have reached two servers"
        return CheckOutcome(False, text, table, "compare the ports shown by Marathon and docker ps (section 6.4)")
    return CheckOutcome(
        True,
        f"{len(clients)} clients log in and see {database or 'their databases'} on {catalogs[0][1].version}",
        table,
    )


def _report_failed_clients(errors: Mapping[str, RunbookError], asked: int, table: pd.DataFrame) -> CheckOutcome:
    """Return the outcome for the errors of some clients. It is not evaluated if none of the `asked` got an answer."""
    text = "; ".join(f"{name}: {error.message}" for name, error in errors.items())
    hint = next((error.hint for error in errors.values() if error.hint), None)
    silent = [error for error in errors.values() if isinstance(error, NOT_ANSWERING)]
    refused = any(isinstance(error, LoginRefused) for error in errors.values())
    outcome = CheckOutcome(False, text, table, hint, final=refused, evaluated=len(silent) < asked)
    if all(error.blamed for error in errors.values()):
        return outcome.blaming(*(host for error in errors.values() for host in error.blamed))
    return outcome


# whether the data outlives its container

DRILL = "runbook_drill"
_TABLE = f"`{DRILL}`.`proof`"
_CREATE = f"""\
CREATE TABLE IF NOT EXISTS {_TABLE} (
  `record` VARCHAR(190) NOT NULL PRIMARY KEY,
  `written` DATETIME NOT NULL,
  `task` VARCHAR(255) NOT NULL
) ENGINE=InnoDB"""  # another engine may lose a committed row with its process


@dataclass(frozen=True)
class ProofRow:
    """A row: the record of the rollout that wrote it, the time (UTC, server's clock), and the task that ran."""

    record: str
    written: datetime
    task: str


def write_row(session: MySqlSession, record: str, task: str) -> ProofRow:
    """Write the row of a record, or replace it, and return it as read from the server."""
    session.rows(f"CREATE DATABASE IF NOT EXISTS `{DRILL}`")
    session.rows(_CREATE)
    session.rows(f"REPLACE INTO {_TABLE} (`record`, `written`, `task`) VALUES (%s, UTC_TIMESTAMP(), %s)", record, task)
    return next(row for row in read_rows(session) if row.record == record)


def read_rows(session: MySqlSession) -> list[ProofRow]:
    """Return all rows, the oldest first; none if the table does not exist."""
    try:
        rows = session.rows(f"SELECT `record`, `written`, `task` FROM {_TABLE} ORDER BY `written`, `record`")
    except NotFound:
        return []
    return [ProofRow(*row) for row in rows]


def drop_rows(session: MySqlSession) -> None:
    session.rows(f"DROP DATABASE IF EXISTS `{DRILL}`")


def outlived(
    event: str, written: ProofRow, before: Placement, after: Placement, rows: Iterable[ProofRow]
) -> CheckOutcome:
    """Check that a row which was written before a kill is unchanged after it. `event` describes the kill."""
    present = next((row for row in rows if row.record == written.record), None)
    places = (("before", before, written), ("after", after, present))
    table = pd.DataFrame(
        [
            (
                moment,
                place.task,
                str(place),
                place.container,
                time_cell(row.written) if row else Cell("✗ missing", None, TIME),
            )
            for moment, place, row in places
        ],
        columns=["", "task", "at", "container", "row of this rollout, written (UTC)"],
        dtype=object,
    )
    text = f"{event} {after.task} serves at {after}, and the row is"
    if present == written:
        return CheckOutcome(True, f"{text} present", table)
    hint = "check that the container mounts mysql.volume as its data directory"
    return CheckOutcome(False, f"{text} missing or changed", table, hint, final=True)
