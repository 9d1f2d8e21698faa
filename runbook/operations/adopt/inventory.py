"""Build the table of a cluster's services: what was found, what could not be asked, and what the runbook can do."""

import textwrap
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

import pandas as pd

from runbook._util.wording import plural
from runbook.hosts.facts.system import DaemonSupport, SupportLevel
from runbook.operations.adopt.discovery import Discovery, is_address
from runbook.operations.adopt.draft import ClusterHost, Draft
from runbook.operations.adopt.mysql import has_mysql_data, mysql_id
from runbook.operations.adopt.workload import MarathonWorkload
from runbook.operations.adopt.writing import WIDTH
from runbook.secrets import mask
from runbook.services.marathon.apps.temporary import is_temporary
from runbook.services.marathon.definitions import App
from runbook.services.marathon.normal_form import docker_of, image_of
from runbook.services.registry.as_app import is_registry
from runbook.site import ROLES, Role, Site
from runbook.site.roles import CLUSTER_ROLES
from runbook.views.tables import Table

UNKNOWN = "unknown"
_SHORT = {SupportLevel.READ: "read", SupportLevel.CHANGE: "read, change", SupportLevel.INSTALL: "read, change, install"}


@dataclass(frozen=True)
class FoundService:
    """A service on a host, or of the whole cluster if `host` is empty.

    `service`: a role, or `system`, `apps`, `mysql` or `frameworks`. `found`: its version, or what else was found;
    `unknown` if that could not be asked. `unasked`: what could not be asked, and why. `support`: None if it is not
    known, or if the row is no daemon.
    """

    host: str
    service: str
    found: str
    started_by: str = ""
    unasked: str = ""
    support: DaemonSupport | None = None

    @property
    def can(self) -> str:
        """What the runbook can do for the service, and why not more."""
        if self.support is None:
            return ""
        return f"{self.support.level} ({self.support.cause})" if self.support.cause else str(self.support.level)


@dataclass(frozen=True)
class ServiceInventory:
    """The services of a cluster, host by host."""

    rows: tuple[FoundService, ...] = ()

    def __iter__(self) -> Iterator[FoundService]:
        return iter(self.rows)

    @property
    def can_verify(self) -> bool:
        """Whether `verify` can compare ZooKeeper, Mesos or Marathon on any host."""
        daemons = (row for row in self.rows if row.service in CLUSTER_ROLES)
        return any(row.support and row.support.level >= SupportLevel.CHANGE for row in daemons)

    def _merge_rows(self) -> list[FoundService]:
        hosts: dict[FoundService, list[str]] = {}
        services = ["system", *ROLES, *(row.service for row in self.rows)]
        for row in sorted(self.rows, key=lambda row: services.index(row.service)):
            hosts.setdefault(replace(row, host=""), []).append(row.host)
        return [replace(row, host=", ".join(filter(None, names))) for row, names in hosts.items()]

    @property
    def table(self) -> Table:
        cells = []
        for row in self._merge_rows():
            level, cause = (_SHORT[row.support.level], row.support.cause) if row.support else ("", "")
            cells.append((row.host, row.service, row.found, row.started_by, level, cause, row.unasked))
        columns = ["host", "service", "found", "started by", "the runbook can", "why not more", "not asked"]
        frame = pd.DataFrame(cells, columns=columns)
        return Table(frame.loc[:, (frame != "").any()], "services")

    @property
    def text(self) -> str:
        """The services as lines for a comment."""
        lines = ["The services when this file was written:"]
        for row in self._merge_rows():
            title = f"{row.service} on {row.host}" if row.host else row.service
            started_by = "" if row.started_by in ("", UNKNOWN) else f", started by {row.started_by}"
            lines += _wrap_comment(f"{title}: {row.found}{started_by}", 2)
            for name, text in (("the runbook can", row.can), ("NOT ASKED", row.unasked)):
                lines += _wrap_comment(f"{name}: {text}", 6) if text else ()
        return "\n".join(lines)


def _wrap_comment(text: str, indent: int) -> list[str]:
    printable = "".join(character if character.isprintable() else " " for character in text)
    blanks = " " * indent
    return textwrap.wrap(printable, WIDTH - 2, initial_indent=blanks, subsequent_indent=f"{blanks}  ")


def inventory(discovery: Discovery, draft: Draft, site: Site, workload: MarathonWorkload) -> ServiceInventory:
    """Return the services of a cluster. `site`: its parameters."""
    rows = [row for host in draft.found for row in _list_host_rows(discovery, host)]
    rows += _list_rows_without_role(discovery, draft)
    rows += _list_cluster_rows(discovery, draft, site, workload)
    return ServiceInventory(tuple(rows))


def _list_host_rows(discovery: Discovery, host: ClusterHost) -> Iterator[FoundService]:
    """Yield a row for a host's system, for each of its roles, and for each daemon that could not be read."""
    survey = host.survey
    if survey is None:
        yield FoundService(
            host.name, "system", UNKNOWN, unasked=_join_causes([f"SSH: {discovery.unreachable[host.address]}"])
        )
    else:
        platform = survey.platform
        manager = platform and (platform.package_manager or "no package manager")
        name = f"{platform.name}, {manager}, {'' if platform.has_systemd else 'no '}systemd" if platform else UNKNOWN
        yield FoundService(host.name, "system", name, unasked=_join_causes(map(": ".join, survey.unread.items())))
    for role, facts in ROLES.items():
        if role in host.roles or role in host.omitted:
            yield _build_container_row(host, role) if facts.created_in else _build_daemon_row(host, role)
        elif not facts.created_in and role not in discovery.asked and (problem := host.known.of(role).problem):
            yield FoundService(host.name, role, UNKNOWN, unasked=_join_causes([f"whether it runs: {problem}"]))


def _build_daemon_row(host: ClusterHost, role: Role) -> FoundService:
    """Return the row of a role's daemon: its version, what started it, and what could not be asked."""
    daemon = host.known.of(role)
    process, report, problem = daemon.process, host.reports.get(role), daemon.problem
    if process is None and host.survey is None:
        problem = "SSH did not reach the host"
    elif process is None and not problem and report and not report.problem:
        problem = "it answers, but no process on the host was recognised as it"
    unasked = [f"its process and files: {problem}"] if problem else []
    if report and report.problem:
        unasked.append(f"its API: {report.problem}")
    if not problem:
        unasked.append(host.get_docker_problem(role))
    unasked += daemon.undetermined[:1]
    started_by = _describe_starter(host, role, problem)
    version = _append_omission(host, role, host.version(role) or UNKNOWN)
    return FoundService(host.name, role, version, started_by, _join_causes(unasked), host.support(role))


def _describe_starter(host: ClusterHost, role: Role, problem: str) -> str:
    """Return the unit or container that started a role's daemon. `problem`: why its process could not be read."""
    process = host.known.of(role).process
    if process is not None:
        if process.container:
            return f"container {process.container}"
        return f"{process.unit}.service" if process.unit else "no unit"
    if problem:
        return UNKNOWN
    if role in host.known.down:
        return f"container {host.known.down[role]}, in which it is down"
    return "nothing: it is stopped"


def _build_container_row(host: ClusterHost, role: Role) -> FoundService:
    section = host.known.containers.sections[role]
    found = _append_omission(host, role, section["image"])
    return FoundService(host.name, role, found, f"container {section['container']}", support=host.support(role))


def _append_omission(host: ClusterHost, role: Role, found: str) -> str:
    return f"{found} (not in the parameters: {host.omitted[role]})" if role in host.omitted else found


def _list_rows_without_role(discovery: Discovery, draft: Draft) -> Iterator[FoundService]:
    """Yield a row for each address or host that was named or listed, but has no role."""
    described = {host.survey.login if host.survey else host.address for host in draft.found}
    for address, reason in discovery.unreachable.items():
        if address not in described:
            yield FoundService(address, "system", UNKNOWN, unasked=_join_causes([f"SSH: {reason}"]))
    for survey in discovery.surveys:
        if survey.login not in described:
            yield FoundService(survey.login, "system", "no service was found", unasked=_join_causes(survey.problems))
    unplaced = [*discovery.unplaced]
    unplaced += (
        (role, address) for address, roles in discovery.announced.items() if not is_address(address) for role in roles
    )
    for role, address in unplaced:
        yield FoundService("", role, UNKNOWN, unasked=f"it is listed as {address}, which does not identify a host")


def _list_cluster_rows(
    discovery: Discovery, draft: Draft, site: Site, workload: MarathonWorkload
) -> Iterator[FoundService]:
    """Yield the rows that belong to no host: lists that failed, registries, apps, MySQL and frameworks."""
    if discovery.problems:
        yield FoundService("", "further hosts", UNKNOWN, unasked=_join_causes(discovery.problems))
    yield from _list_other_registry_rows(draft, workload)
    yield from _list_app_and_mysql_rows(draft, site, workload)
    yield _build_frameworks_row(discovery)


def _list_other_registry_rows(draft: Draft, workload: MarathonWorkload) -> Iterator[FoundService]:
    """Yield a row for each registry that runs as an app, or one row if no registry was found at all."""
    registries = list(filter(is_registry, workload.apps))
    for app in registries:
        yield FoundService("", "registry", f"{image_of(app)} (under `apps`)", f"app {app['id']}")
    if not registries and not any("registry" in host.roles for host in draft.found):
        hidden = [host.name for host in draft.found if host.survey is None or host.survey.containers.problem]
        unasked = f"the containers of {', '.join(hidden)}" if hidden else ""
        found = UNKNOWN if hidden else "no container on these hosts"
        if used := _list_image_registries(workload):
            found += f"; apps pull from {', '.join(used)}"
        yield FoundService("", "registry", found, unasked=unasked)


def _list_app_and_mysql_rows(draft: Draft, site: Site, workload: MarathonWorkload) -> Iterator[FoundService]:
    """Yield one row that counts the apps and pods, and one for MySQL."""
    if workload.problem:
        yield FoundService("", "apps", UNKNOWN, unasked=_join_causes([workload.problem]))
        yield FoundService("", "mysql", UNKNOWN, unasked="it would be one of the apps")
        return
    database = _find_mysql_app(workload)
    apps = [app for app in workload.apps if not is_temporary(app) and app is not database]
    found = f"{plural(len(apps), 'app')} besides MySQL" if database else plural(len(apps), "app")
    if (left_out := len(apps) - len(draft.data.get("apps", ()))) > 0:
        found += f"; {left_out} not in the parameters"
    if workload.pods:
        found += f"; {plural(len(workload.pods), 'pod')}, not in the parameters"
    yield FoundService("", "apps", found)
    if database is not None:
        yield FoundService(site.mysql.host or "", "mysql", image_of(database), f"app {database['id']}")
    elif similar := ", ".join(app["id"] for app in apps if has_mysql_data(app)):
        yield FoundService("", "mysql", f"{similar} (under `apps`: not dumped)")
    else:
        yield FoundService("", "mysql", "none among the apps")


def _build_frameworks_row(discovery: Discovery) -> FoundService:
    """Return the row that names the frameworks besides Marathon; it is `unknown` if no leading master answered."""
    if discovery.frameworks is None:
        return FoundService("", "frameworks", UNKNOWN, unasked="no leading master answered")
    if discovery.frameworks:
        return FoundService("", "frameworks", f"{', '.join(discovery.frameworks)} (not in the parameters)")
    return FoundService("", "frameworks", "none besides Marathon")


def _list_image_registries(workload: MarathonWorkload) -> list[str]:
    """Return the registries in the names of the apps' images. A first part is one if it has a dot or a port."""
    names = (image_of(app).partition("/") for app in workload.apps if docker_of(app))
    return sorted({first for first, slash, _ in names if slash and ("." in first or ":" in first)})


def _find_mysql_app(workload: MarathonWorkload) -> App | None:
    database = mysql_id(workload.apps)
    return next((app for app in workload.apps if app["id"] == database), None)


def _join_causes(causes: Iterable[str]) -> str:
    lines = (cause.partition("\n  hint: ")[0].replace("\n", " ") for cause in causes if cause)
    return mask("; ".join(lines))
