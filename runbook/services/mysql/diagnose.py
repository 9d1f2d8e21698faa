"""Diagnose why MySQL does not run or refuses clients, from Marathon, container exits and logs, and client errors.

Marathon replaces each container that ends, so exited ones accumulate; only the newest is explained. Its log stays on
the host until Mesos removes the container (docker_remove_delay, 6 hours).

Source: `docker inspect` (OOMKilled).
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from runbook.errors import (
    ConnectionCut,
    LoginRefused,
    NotFound,
    RunbookError,
    ServiceError,
    StatementRefused,
    StepFailed,
)
from runbook.facts import HostFacts
from runbook.facts.containers import AllContainers, ContainerLog, InspectedContainer
from runbook.facts.contents import FilesContaining
from runbook.facts.files import FileText
from runbook.findings import Finding, Findings, Severity
from runbook.remote.hosts import Hosts
from runbook.remote.ssh.state_directory import state_path
from runbook.secrets import mask
from runbook.services.common.known_failures import find_failures
from runbook.services.docker.known_failures import OF_IMAGES
from runbook.services.marathon.apps import app_id
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.diagnose import explain as explain_app
from runbook.services.marathon.diagnose import slaves_of
from runbook.services.mesos.flags import SLAVE, directories
from runbook.services.mesos.host_names import host_names
from runbook.services.mysql.checks import Placement, configured_at
from runbook.services.mysql.client import Account
from runbook.services.mysql.host import DataHost, MySqlContainer
from runbook.services.mysql.known_failures import KNOWN as KNOWN
from runbook.services.mysql.steps import PASSWORD, ROOT_PASSWORD, data_host, secrets_directory
from runbook.site import Site

LINES = 60
"""Number of lines to read from the end of a container's log, to find out why it exited."""
KILLED = 137
"""The exit status after SIGKILL, also sent by the kernel to a container that is out of memory."""
SKEW = timedelta(seconds=60)
"""The maximum assumed clock skew between the host and Marathon."""


def explain(hosts: Hosts) -> Findings:
    """Return why MySQL does not run or refuses clients. Raises SecretError."""
    site = hosts.site
    try:
        place = Placement.find(site)
    except RunbookError as error:
        causes = _unhealthy(hosts) or [of_error(data_host(site).name, error)]
        return Findings(app_id(site.mysql.app), tuple(causes))
    causes = _refusals(site, place)
    if place.state == "running" and not causes:  # as just after the test of 6.4, whose kill is no fault
        evidence = f"{place.task} serves clients, and Marathon has no result of a health check"
        hint = "run this again in a minute; if it stays, check that Marathon's hosts reach the task's port"
        causes = [Finding(place.host, "the health of a task is unknown", evidence, hint, Severity.UNKNOWN)]
    elif place.state != "healthy":  # earlier failures of a healthy task are over
        causes = [*_unhealthy(hosts), *causes]
    return Findings(app_id(site.mysql.app), tuple(causes))


def _refusals(site: Site, place: Placement) -> list[Finding]:
    """Return a finding for each account of the parameters that cannot log in."""
    causes = []
    for account, database in ((Account.root(site), None), (Account.of_app(site), site.mysql.database)):
        try:
            with place.server(site).session(account, database):
                pass
        except RunbookError as error:
            causes.append(of_error(place.host, error))
    return causes


def _unhealthy(hosts: Hosts) -> list[Finding]:
    """Return why no healthy task runs, according to Marathon, Mesos, and the newest container that ended."""
    site = hosts.site
    try:
        with Marathon.of(site) as marathon:
            app, queue = marathon.find(site.mysql.app), marathon.queue()
        if app is None:
            name = app_id(site.mysql.app)
            return [Finding("", "MySQL is not deployed", f"Marathon has no app {name}", "deploy it (section 6.2)")]
        causes = explain_app(app, queue, slaves_of(site))
    except ServiceError as error:
        return [Finding("", "Marathon or Mesos could not be asked", error.message, error.hint or "")]
    names = host_names(site)
    named = [replace(cause, subject=names.get(cause.subject, cause.subject)) for cause in causes]
    return [*named, *ended_containers(hosts)]


def of_error(host: str, error: RunbookError) -> Finding:
    """Return the finding for an error that a client got."""
    match error:
        case LoginRefused():
            cause = "the server refuses the passwords of the parameters"
        case NotFound():
            cause = "a database, table or container is missing"
        case StatementRefused():
            cause = "the server refuses the client"
        case ConnectionCut():
            cause = "the server closes connections: it is starting or stopping"
        case _:
            cause = "the server does not answer"
    return Finding(host, cause, error.message, error.hint or "")


# containers that ended


def ended_containers(hosts: Hosts) -> tuple[Finding, ...]:
    """Return why the app's newest exited container ended.

    Containers from before the last change of the app's configuration are ignored, since an upgrade ends them.
    """
    host, data = data_host(hosts.site), DataHost.ask(hosts)
    if data.problem is not None:
        cause = "the data's host does not answer"
        if isinstance(data.problem, StepFailed):
            cause = "MySQL's containers or data cannot be read"
        return (Finding(host.name, cause, data.problem.message, data.problem.hint or ""),)
    try:
        since = configured_at(hosts.site) - SKEW
    except ServiceError:
        since = datetime.min
    ended = [
        container
        for container in data.of_app(hosts.site)
        if not container.running and datetime.fromisoformat(container.started[:19]) > since
    ]
    if not ended:
        return ()
    try:
        log = hosts.reading(host.name).value(ContainerLog(ended[0].id, LINES))
    except RunbookError as error:
        return (Finding(host.name, "the log of MySQL's container cannot be read", error.message, error.hint or ""),)
    return tuple(of_log(host.name, ended[0], [mask(line)[:400] for line in log.lines] if log else []))


def of_log(host: str, ended: MySqlContainer, lines: Sequence[str]) -> Iterator[Finding]:
    """Return the known failures in the log of an exited container; if there are none, its last lines as evidence."""
    name = f"container {ended.short}, {ended.status}"
    if ended.out_of_memory:
        yield Finding(host, "MySQL has too little memory", name, "set mysql.mem to 1024 (MB) or more (section 6.3)")
    logged_failures = find_failures(lines, (*KNOWN, *OF_IMAGES))
    for known in logged_failures:
        yield Finding(host, known.failure.cause, f"{known.last} ({name})", known.failure.hint)
    if logged_failures or ended.out_of_memory:
        return
    if ended.exit_code == KILLED:
        hint = (
            "docker kill and the end of a task also cause this; else look for oom-killer in dmesg, and raise mysql.mem"
        )
        yield Finding(host, "the server was killed", name, hint)
    else:
        errors = [line for line in lines if "[ERROR]" in line]  # the first is the cause; notes of the shutdown follow
        last = mask("\n".join(errors[:8] or lines[-8:])) or "it printed nothing"
        yield Finding(host, "the server ended for an unknown reason", f"{name}\n{last}", "read its log: docker logs")


# exposed passwords


def _exposing(site: Site, host: HostFacts) -> Iterator[tuple[str, str]]:
    """Yield each file and container that shows a current password, with a hint. Raises StepFailed if that is unknown.

    It searches the slave's task records (`meta` in its work directory), the runbook's backups, and `docker inspect`.
    """
    paths = tuple(f"{secrets_directory(site)}/{name}" for name in (ROOT_PASSWORD, PASSWORD))
    passwords = [file.text.rstrip("\n") for file in host.existing(map(FileText, paths))]
    if len(passwords) < len(paths):  # before section 6.1
        return
    (work_dir,) = directories(site, SLAVE, "work_dir").on(host)
    searches = [FilesContaining(directory, paths) for directory in (f"{work_dir}/meta", state_path("backup"))]
    host.load([*searches, AllContainers()])
    for files in host.existing(searches):
        yield from ((f"file {path}", "remove the file") for path in files)
    for container in host.existing(InspectedContainer(listed.id) for listed in host.value(AllContainers()) or ()):
        text = json.dumps(container.inspected, ensure_ascii=False)
        if any(json.dumps(password, ensure_ascii=False)[1:-1] in text for password in passwords):
            yield f"docker inspect {container.id[:12]}", "remove the container after it has ended (docker rm)"


def exposed_passwords(hosts: Hosts) -> Findings:
    """Return where a current password is readable on the data host, outside its own file. Raises HostUnreachable."""
    name = data_host(hosts.site).name
    try:
        places = list(_exposing(hosts.site, hosts.reading(name)))
    except StepFailed as error:
        cause = "the search for readable passwords failed"
        return Findings("exposed passwords", (Finding(name, cause, error.message, error.hint or "", Severity.UNKNOWN),))
    return Findings(
        "exposed passwords",
        tuple(
            Finding(
                name,
                "a MySQL password is readable by others",
                place,
                "set new passwords: ALTER USER in the server, then the secrets of the parameters, then section 6.1; "
                f"afterwards {hint}",
            )
            for place, hint in places
        ),
    )
