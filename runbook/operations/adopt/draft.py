"""The draft of a parameter file: its data and comments, the hosts, and the findings about them."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

from pydantic import BaseModel

from runbook.hosts.facts.system import DaemonSupport, SupportLevel, support_for
from runbook.operations.adopt.discovery import Discovery, is_address, members, unique_names
from runbook.operations.adopt.reports import DaemonAnswer
from runbook.operations.adopt.survey import DaemonSurvey, HostSurvey
from runbook.services.common.daemon.launch import DaemonProcess
from runbook.services.common.machines import MachineReport
from runbook.services.common.versions import version_numbers
from runbook.site import ROLES, Role
from runbook.site.overrides import OVERRIDABLE, marathon_packaging
from runbook.site.schema import SiteParameters
from runbook.views.findings import Finding, Severity

Section = dict[str, Any]
Location = tuple[str | int, ...]


@dataclass(frozen=True)
class ClusterHost:
    """A host with its name, address and roles for the parameters. `survey` is None if SSH did not reach it.

    `reports`: the answers of its daemons. `omitted`: the roles that it has and the parameters cannot have, and why.
    """

    name: str
    address: str
    roles: tuple[Role, ...]
    survey: HostSurvey | None
    reports: Mapping[Role, DaemonAnswer] = field(default_factory=dict)
    omitted: Mapping[Role, str] = field(default_factory=dict)

    @cached_property
    def known(self) -> HostSurvey:
        """The survey, merged with the `reports`. Without one, only what these show."""
        survey = self.survey or HostSurvey("", "", MachineReport("", "", (), (), {}))
        for role, report in self.reports.items():
            survey = survey.reporting(role, report)
        return survey

    def daemon(self, role: Role) -> DaemonSurvey:
        """Return what is known of the host's master, slave, Marathon or Docker."""
        return self.known.daemon(ROLES[role].unit)

    def get_docker_problem(self, role: Role) -> str:
        """Return why Docker could not be read, if the role is Docker or one of its containers."""
        needs_docker = role == "docker" or ROLES[role].created_in
        return self.known.containers.problem if needs_docker else ""

    def package_version(self, role: Role) -> str | None:
        """Return the version of the package from which a daemon comes; None if it is not known to come from one."""
        versions = {**self.known.packages, "docker": self.known.docker[1] if self.known.docker else None}
        version, daemon = versions.get(ROLES[role].software), self.daemon(role)
        if version is None or (daemon.process and daemon.process.container):
            return None
        reported = version_numbers(daemon.report.version) if daemon.report else ()
        is_by_package = daemon.flags is not None and daemon.flags.uses_script and daemon.flags.launch.next_start
        return version if is_by_package or reported in ((), version_numbers(version)) else None

    def version(self, role: Role) -> str | None:
        """Return the version of a daemon's package, or else the one that it reports; None if neither is known."""
        return self.package_version(role) or self.reports.get(role, DaemonAnswer()).version or None

    def support(self, role: Role) -> DaemonSupport | None:
        """Return what the runbook can do for a role here; None if the host does not show how its daemon runs."""
        if self.survey is None or self.survey.platform is None:
            return None
        platform, daemon = self.survey.platform, self.known.of(role)
        if daemon.process is None:
            is_hidden = daemon.problem or (daemon.report and not daemon.report.problem)
            return None if is_hidden else support_for(platform, container=self.survey.down.get(role, ""))
        support, obstacle = daemon.judge_process(platform, ROLES[role].unit, self.package_version(role) is not None)
        if obstacle and support.level > SupportLevel.READ:
            return replace(support_for(platform, has_unit=False), cause=obstacle)
        return support

    @property
    def obstacle(self) -> str:
        """Why the runbook cannot change the daemons of this host; empty if it can."""
        if self.survey is None:
            return "SSH did not reach it"
        for role in self.roles:
            support = self.support(role)
            if support is None:
                return f"{ROLES[role].title}: could not determine how it runs"
            if support.level < SupportLevel.CHANGE:
                return f"{ROLES[role].title}: {support.cause}"
        return ""

    def allows(self, role: Role, level: SupportLevel) -> bool:
        """Return whether the runbook is known to have this level of support for a role here."""
        support = self.support(role)
        return support is not None and support.level >= level


@dataclass
class Draft:
    """The data of a parameter file, with the comments of single values, and the findings about the cluster."""

    hosts: Sequence[ClusterHost]
    data: Section = field(default_factory=dict)
    notes: dict[Location, str] = field(default_factory=dict)
    findings: list[Finding] = field(default_factory=list)
    found: Sequence[ClusterHost] = ()
    """The `hosts`, and those that are left out because all their roles are omitted."""
    secrets: dict[str, str] = field(default_factory=dict, repr=False)
    """The secrets that the cluster showed, by the reference that stands for them."""

    def having(self, role: Role | None = None) -> dict[str, HostSurvey]:
        """Return the surveys of the hosts that answered, by name; with `role`, only for hosts with that role."""
        return {host.name: host.survey for host in self.hosts if host.survey and (role is None or role in host.roles)}

    def daemons(self, role: Role) -> dict[str, DaemonSurvey]:
        """Return the daemons of a role whose flags are known, by the name of the host."""
        daemons = {host.name: host.daemon(role) for host in self.hosts if role in host.roles}
        return {host: daemon for host, daemon in daemons.items() if daemon.is_known}

    def version(self, name: str, *roles: Role) -> str | None:
        """Return the value for the version parameter `name`. Add overrides and warnings for hosts that differ.

        A rollout installs that version, so the hosts on which it can do so decide. Elsewhere only the numbers matter. A
        host whose Marathon is packaged differently becomes read-only.
        """
        daemons = [(host, role) for host in self.hosts for role in roles if role in host.roles and host.version(role)]
        versions = {host.name: host.version(role) or "" for host, role in daemons}
        installable = {
            host.name: host.version(role) for host, role in daemons if host.allows(role, SupportLevel.INSTALL)
        }
        packaged = [version for host, role in daemons if (version := host.package_version(role))]
        version = self.common(name, installable) or most_common(packaged) or most_common(list(versions.values()))
        if version and not packaged:
            self.notes[tuple(name.split("."))] = "as the daemons report it: no package of it was found"
        for host, own in versions.items():
            if host not in installable and version_numbers(own) != version_numbers(version or ""):
                self.override(host, name, own)
            if "marathon" in roles and marathon_packaging(own) != marathon_packaging(version or ""):
                self.mark_read_only(host, f"Marathon {own} takes its flags from other places than {version}")
            if version_numbers(own) != version_numbers(version or ""):
                evidence, hint = f"{name} is {version}, and this host has {own}", "its `overrides` keep that version"
                self.findings.append(
                    Finding(host, "the hosts have different versions", evidence, hint, Severity.WARNING)
                )
        return version

    def directory(self, name: str, paths: Mapping[str, tuple[str, DaemonProcess | None]]) -> str | None:
        """Return the most common host path for the parameter `name`. Other hosts override it, or become read-only.

        `paths`: each daemon's own path, and its process. Adds a warning for a path that exists only in a container.
        """
        paths = {host: (path.rstrip("/") or "/", process) for host, (path, process) in paths.items()}
        on_host = {host: process.host_path(path) for host, (path, process) in paths.items() if process}
        if inside := [host for host, path in on_host.items() if path is None]:
            evidence = f"{name}: {paths[inside[0]][0]} is in no mount of the container"
            hint = "the parameter omits this path; mount it on the host if its content must outlive the container"
            cause = "a directory only in a container"
            self.findings.append(Finding(", ".join(inside), cause, evidence, hint, Severity.WARNING))
        if on_host or not paths:
            return self.common(name, {host: path for host, path in on_host.items() if path})
        self.notes[tuple(name.split("."))] = "no process was read: if the daemon is in a container, so is this path"
        return self.common(name, {host: path for host, (path, _) in paths.items()})

    def entry(self, host: str) -> Section:
        """Return a host's entry under `hosts`, which the caller may change."""
        entry: Section = next(entry for entry in self.data["hosts"] if entry["name"] == host)
        return entry

    def common[Value](self, name: str, values: Mapping[str, Value]) -> Value | None:
        """Return a parameter's most common value. A host with another value overrides it, or else becomes read-only.

        `values` maps host names to values, as a parameter file has them. Returns None if it is empty.
        """
        most = most_common(list(values.values()))
        for host, value in values.items():
            if value == most:
                continue
            if name in OVERRIDABLE:
                self.override(host, name, value)
            else:
                evidence = f"{name} is {value}, and {most} on most hosts"
                hint = "the host is `read_only`; to let a rollout give it the common value, remove that key"
                self.findings.append(Finding(host, "the parameter applies to all hosts", evidence, hint))
                self.mark_read_only(host, evidence)
        return most

    def override(self, host: str, name: str, value: object) -> None:
        """Set a host's own value of a parameter, under `overrides` in its entry."""
        self.entry(host).setdefault("overrides", {})[name] = value

    def mark_read_only(self, host: str, cause: str) -> None:
        """Set `read_only` in a host's entry, so that no rollout changes it. The first cause becomes the comment."""
        entry = self.entry(host)
        entry["read_only"] = True
        self.notes.setdefault(("hosts", self.data["hosts"].index(entry), "read_only"), cause)

    def drop_ins(self, unit: str) -> list[str]:
        """Return the file names of a unit's drop-ins that no package installed, except those awaiting a restart."""
        daemons = [survey.daemon(unit) for survey in self.having().values()]
        waiting = {name for daemon in daemons for name in daemon.waiting_drop_ins}
        return sorted({name for daemon in daemons for name in daemon.drop_ins} - waiting)


def most_common[Value](values: Sequence[Value]) -> Value | None:
    """Return the first of the most common values; None if there is none."""
    return Counter(values).most_common(1)[0][0] if values else None


# hosts


def cluster_hosts(discovery: Discovery) -> list[ClusterHost]:
    """Return the hosts with a role: first the members of ZooKeeper in the order of their URL, then the others.

    A host that did not answer has the roles that others report for it.
    """
    survey_by_address: dict[str, HostSurvey | None] = {}
    for address in (*members(discovery.surveys), *discovery.announced):
        survey = discovery.host(address)
        if survey or is_address(address):
            survey_by_address[discovery.address(survey) if survey else address] = survey
    survey_by_address |= {discovery.address(survey): survey for survey in discovery.surveys}
    names = unique_names(
        survey.hostname.partition(".")[0] if survey else address for address, survey in survey_by_address.items()
    )
    hosts = []
    for name, (address, survey) in zip(names, survey_by_address.items(), strict=True):
        key = survey.login if survey else address
        reports = {role: discovery.reports[key, role] for role in ROLES if (key, role) in discovery.reports}
        if roles := tuple(_detect_roles(discovery, address, survey)):
            hosts.append(ClusterHost(name, address, roles, survey, reports))
    return _omit_refused_roles(hosts)


def _omit_refused_roles(hosts: list[ClusterHost]) -> list[ClusterHost]:
    """In `hosts`, move the roles that a parameter file would refuse to `omitted`. Return the same list."""
    for role, facts in ROLES.items():  # each comes after the role that it needs
        positions = [position for position, host in enumerate(hosts) if role in host.roles]
        if facts.needs and not any(facts.needs in host.roles for host in hosts):
            cause = f"it requires a host with the role {facts.needs}, and none was found"
        elif role == "registry":
            positions, cause = positions[1:], "the parameters describe one registry"
        else:
            continue
        for position in positions:
            host = hosts[position]
            rest = tuple(other for other in host.roles if other != role)
            hosts[position] = replace(host, roles=rest, omitted={**host.omitted, role: cause})
    return hosts


def _detect_roles(discovery: Discovery, address: str, survey: HostSurvey | None) -> Iterator[Role]:
    """Return the roles that run on a host or that the cluster lists for it. An unsurveyed slave also gets docker."""
    if survey is None:
        roles = set(discovery.announced.get(address, ()))
        has_docker = "mesos_slave" in roles
    else:
        roles = {*filter(survey.runs, ROLES), *survey.containers.sections}
        # A member that runs alone beside the ensemble: with the role, a rollout would make it join.
        if len(survey.member.servers) <= 1:
            roles.discard("zookeeper")
        roles |= discovery.listed_roles(survey)
        has_docker = bool(survey.containers.sections)
    if has_docker:
        roles.add("docker")
    return filter(roles.__contains__, ROLES)


def needs_allow_even(members: int) -> bool:
    """Return whether this number of members requires `allow_even`: a single member, or an even number."""
    return members == 1 or (members > 0 and members % 2 == 0)


# defaults


def without_defaults(data: Section) -> Section:
    """Return the parameters without values that are None or equal the defaults, and without empty sections.

    An empty `apps` stays: its default is the two apps of the 2016 guide, which a rollout would then deploy.
    """
    kept = {}
    for name, value in data.items():
        default = SiteParameters.model_fields[name].get_default(call_default_factory=True)
        if isinstance(default, BaseModel):
            value = _strip_defaults(value, default.model_dump(mode="json"))
        if value not in (None, {}, [], default) or (name == "apps" and not value):
            kept[name] = value
    return kept


def _strip_defaults(data: Section, defaults: Mapping[str, Any]) -> Section:
    """Return a copy of a section without the values that are None or equal `defaults`, at any depth."""
    kept: Section = {}
    for name, value in data.items():
        default = defaults.get(name)
        if isinstance(value, dict) and isinstance(default, dict) and default:
            value = _strip_defaults(value, default) or None
        if value is not None and value != default:
            kept[name] = value
    return kept
