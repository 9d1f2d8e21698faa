"""Parameters while they are being read: their data, the hosts, and the findings about them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeVar

from pydantic import BaseModel

from runbook.findings import Finding
from runbook.operations.adopt.discovery import Discovery, members, unique_names
from runbook.operations.adopt.survey import UNITS, HostSurvey
from runbook.site import ROLES, Role
from runbook.site.schema import SiteParameters

Value = TypeVar("Value")
Section = dict[str, Any]
Location = tuple[str | int, ...]


@dataclass(frozen=True)
class ClusterHost:
    """A host with its name, address and roles for the parameters. `survey` is None if the host did not answer."""

    name: str
    address: str
    roles: tuple[Role, ...]
    survey: HostSurvey | None


@dataclass
class Draft:
    """The data of a parameter file, with the comments of single values, and the findings about the cluster."""

    hosts: Sequence[ClusterHost]
    data: Section = field(default_factory=dict)
    notes: dict[Location, str] = field(default_factory=dict)
    findings: list[Finding] = field(default_factory=list)

    def having(self, role: Role | None = None) -> dict[str, HostSurvey]:
        """Return the surveys of the hosts that answered, by name; with `role`, only for hosts with that role."""
        return {host.name: host.survey for host in self.hosts if host.survey and (role is None or role in host.roles)}

    def entry(self, host: str) -> Section:
        """Return the data of a host."""
        entry: Section = next(entry for entry in self.data["hosts"] if entry["name"] == host)
        return entry

    def common(self, name: str, values: Mapping[str, Value]) -> Value | None:
        """Return a parameter's most common value, and add a finding for each host with a different value.

        `values` maps host names to values. Returns None if it is empty.
        """
        counts = Counter(values.values())
        if not counts:
            return None
        most = counts.most_common(1)[0][0]
        for host, value in values.items():
            if value != most:
                evidence = f"{name} is {value}, and {most} on most hosts"
                hint = "a rollout would change this host: if that is not intended, give all hosts the same value first"
                self.findings.append(Finding(host, "the parameter applies to all hosts", evidence, hint))
        return most

    def drop_ins(self, unit: str) -> list[str]:
        """Return the file names of a unit's drop-ins that no package installed, on any host."""
        return sorted({name for survey in self.having().values() for name in survey.daemon(unit).drop_ins})

    def foreign(self, unit: str) -> list[str]:
        """Return the names of a daemon's flags and variables that the parameters do not define, on any host."""
        return sorted({name for survey in self.having().values() for name in survey.daemon(unit).foreign})


# hosts


def cluster_hosts(discovery: Discovery) -> list[ClusterHost]:
    """Return the hosts with a role: first the members of ZooKeeper in the order of their URL, then the others.

    A host that did not answer has the roles that others report for it.
    """
    placed: dict[str, HostSurvey | None] = {}
    for address in (*members(discovery.surveys), *discovery.announced):
        survey = discovery.host(address)
        placed[discovery.address(survey) if survey else address] = survey
    placed |= {discovery.address(survey): survey for survey in discovery.surveys}
    names = unique_names(survey.hostname.partition(".")[0] if survey else address for address, survey in placed.items())
    hosts = (
        ClusterHost(name, address, tuple(_roles(discovery, address, survey)), survey)
        for name, (address, survey) in zip(names, placed.items(), strict=True)
    )
    return [host for host in hosts if host.roles]


def _roles(discovery: Discovery, address: str, survey: HostSurvey | None) -> Iterator[Role]:
    if survey is None:
        announced = discovery.announced.get(address, set())
        yield from (role for role in ROLES if role in announced or (role == "docker" and "mesos_slave" in announced))
        return
    listed = discovery.listed_roles(survey)
    # A ZooKeeper that runs alone beside the ensemble is no member: with the role, a rollout would make it one.
    is_member = survey.runs("zookeeper") and len(survey.servers) > 1
    runs: dict[Role, bool] = {
        **{role: survey.runs(role) for role in UNITS},
        "zookeeper": is_member,
        "registry": survey.containers.registry is not None,
        "registry_web": survey.containers.web_ui is not None,
    }
    yield from (role for role in ROLES if runs[role] or role in listed)


def needs_allow_even(members: int) -> bool:
    """Return whether this number of members requires `allow_even`: a single member, or an even number."""
    return members == 1 or (members > 0 and members % 2 == 0)


# defaults


def without_defaults(data: Section) -> Section:
    """Return the parameters without values that are None or equal the defaults, and without empty sections.

    An empty `apps` stays: its default is the two apps of the document, which a rollout would then deploy.
    """
    kept = {}
    for name, value in data.items():
        default = SiteParameters.model_fields[name].get_default(call_default_factory=True)
        if isinstance(default, BaseModel):
            value = _without(value, default.model_dump(mode="json"))
        if value not in (None, {}, [], default) or (name == "apps" and not value):
            kept[name] = value
    return kept


def _without(data: Section, defaults: Mapping[str, Any]) -> Section:
    kept: Section = {}
    for name, value in data.items():
        default = defaults.get(name)
        if isinstance(value, dict) and isinstance(default, dict) and default:
            value = _without(value, default) or None
        if value is not None and value != default:
            kept[name] = value
    return kept
