"""The rows of `status`: each part of a cluster, judged by the answers of its service."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from runbook._util.wording import first, plural
from runbook.cluster.causes import ExaminedCluster
from runbook.errors import RunbookError, SecretError, ServiceError
from runbook.overview.daemon_states import UNKNOWN, failure_state, instance_state, master_state, slave_state
from runbook.secrets import mask
from runbook.services.marathon.apps.completeness import app_state
from runbook.services.marathon.apps.staying_up import find_dying_apps
from runbook.services.marathon.client import InstanceView
from runbook.services.marathon.instances.framework import FrameworkStanding
from runbook.services.marathon.model import MarathonApp
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.questions import declared_instances, instance_views, listed_apps
from runbook.services.mesos.election import MasterView, judge_masters
from runbook.services.mesos.host_names import host_names, slave_endpoints, slaves_by_host
from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.questions import election, leader_state, master_views
from runbook.services.registry.questions import is_read_only
from runbook.services.zookeeper.ensemble import Ensemble
from runbook.services.zookeeper.questions import divergence, zookeeper_ensemble
from runbook.site import Site
from runbook.views.findings import Severity

NAMED = 5
"""How many hosts or apps a summary names."""
DYING = "keeps dying"
WELL = ("leader", "follower", "observer", "standalone", "standby", "active", "running", "suspended")


@dataclass(frozen=True)
class PartStatus:
    """One part of the cluster. `warning`: it works with less than it should have. `problem`: it does not work.

    `unknown`: whether it works depends on members that could not be asked; `summary` has the cause.
    `members`: the state of each host or app, by name. What a service wrote is masked in `summary`.
    `is_seen`: False if this machine lacks an access, such as a password. That is no sign of a trouble.
    """

    part: str
    state: Severity
    summary: str
    members: Mapping[str, str]
    is_seen: bool = True

    @property
    def is_unwell(self) -> bool:
        """Whether the part was seen to have a trouble."""
        return self.is_seen and self.state is not Severity.OK

    @property
    def ill(self) -> dict[str, str]:
        """The members that are not in a state of normal operation."""
        return {name: state for name, state in self.members.items() if state not in WELL}


def ask_zookeeper(cluster: ExaminedCluster) -> Iterator[PartStatus]:
    yield _add_data_divergence(zookeeper_status(zookeeper_ensemble(cluster)), cluster)


def _add_data_divergence(status: PartStatus, cluster: ExaminedCluster) -> PartStatus:
    """If ZooKeeper's row is ok, compare the members' data, and return it as a warning if they differ."""
    if status.state is not Severity.OK:
        return status
    try:
        has_diverged = bool(divergence(cluster))
    except ServiceError:
        return replace(status, summary=f"{status.summary}; their data could not be compared")
    if has_diverged:
        return replace(status, state=Severity.WARNING, summary=f"{status.summary}; their data differ")
    return status


def ask_mesos(cluster: ExaminedCluster) -> Iterator[PartStatus]:
    """Ask the masters, and yield their row and, if the site has slaves, the row of these."""
    yield _add_election_problems(masters_status(master_views(cluster), cluster.site.quorum), cluster)
    if not cluster.site.having("mesos_slave"):
        return
    try:
        yield slaves_status(cluster.site, leader_state(cluster))
    except ServiceError as error:
        yield _build_unknown_row("slaves", error.message)


def _add_election_problems(status: PartStatus, cluster: ExaminedCluster) -> PartStatus:
    """Return a healthy row of the masters as a warning if their election has problems, such as another quorum."""
    if status.state is not Severity.OK:
        return status
    try:
        findings = judge_masters(master_views(cluster), election(cluster), quorum=cluster.site.quorum)
    except SecretError, ServiceError:  # `status` does not require ZooKeeper's credentials
        return replace(status, summary=f"{status.summary}; their election in ZooKeeper could not be checked")
    causes = [finding.cause for finding in findings if finding.severity is Severity.PROBLEM]
    return replace(status, state=Severity.WARNING, summary="; ".join([status.summary, *causes])) if causes else status


def list_task_hosts(cluster: ExaminedCluster) -> set[str]:
    """Return the names of the hosts on which Marathon lists a task; none if it does not answer."""
    if not cluster.site.having("marathon"):
        return set()
    try:
        apps = listed_apps(cluster)
    except ServiceError:
        return set()
    names = host_names(cluster.site)
    return {names.get(task.host, task.host) for app in map(MarathonApp.of, apps) for task in app.tasks}


def ask_marathon(cluster: ExaminedCluster) -> Iterator[PartStatus]:
    """Ask Marathon, and yield its row and that of the apps, which is unknown if they cannot be listed."""
    yield _add_framework_problem(marathon_status(instance_views(cluster)), cluster)
    try:
        yield _add_dying_apps(apps_status(listed_apps(cluster), declared_instances(cluster.site)), cluster)
    except ServiceError as error:
        yield _build_unknown_row("apps", error.message)


def _add_dying_apps(status: PartStatus, cluster: ExaminedCluster) -> PartStatus:
    """Return the row of the apps as at least a warning if one keeps dying. Marathon's counts hide that."""
    try:
        dying = find_dying_apps(cluster, listed_apps(cluster))
    except RunbookError:
        state = Severity.UNKNOWN if status.state is Severity.OK else status.state
        return replace(status, state=state, summary=f"{status.summary}; their ended tasks could not be counted")
    if not (names := [item.app.id for item in dying if item.app.id not in status.ill]):
        return status
    summary = f"{status.summary}; {first([f'{name}: {DYING}' for name in names], NAMED)}"
    state = Severity.WARNING if status.state is Severity.OK else status.state
    return replace(status, state=state, summary=summary, members={**status.members, **dict.fromkeys(names, DYING)})


def _add_framework_problem(status: PartStatus, cluster: ExaminedCluster) -> PartStatus:
    """Return Marathon's row as a problem if its framework is not active in Mesos. Its own answers hide that."""
    answering = [view for view in instance_views(cluster) if not view.problem]
    if not answering or not cluster.site.having("mesos_master"):
        return status
    try:
        problem = framework_problem(answering[0].framework_id, leader_state(cluster))
    except ServiceError:
        state = Severity.UNKNOWN if status.state is Severity.OK else status.state
        return replace(status, state=state, summary=f"{status.summary}; its framework in Mesos could not be checked")
    return replace(status, state=Severity.PROBLEM, summary=f"{status.summary}; {problem}") if problem else status


def framework_problem(framework_id: str | None, leader: ClusterState) -> str:
    """Return what is wrong with Marathon's framework in the state of the leading master; empty if it is active."""
    match FrameworkStanding.of(framework_id, leader):
        case FrameworkStanding.ACTIVE:
            return ""
        case FrameworkStanding.REMOVED:
            return "Mesos has removed its framework"
    return "its framework is not active in Mesos"


def ask_registry(cluster: ExaminedCluster) -> Iterator[PartStatus]:
    """Ask the registry, and yield its row: ok, read-only, not serving or unknown."""
    site = cluster.site
    host = site.having("registry")[0].name
    try:
        refuses_writes = is_read_only(cluster)
    except ServiceError as error:
        state = failure_state(error)
        severity = Severity.UNKNOWN if state == UNKNOWN else Severity.PROBLEM
        yield PartStatus("registry", severity, mask(error.message), {host: state})
        return
    if refuses_writes:
        summary = f"answers at {site.registry_address}, but is read-only"
        yield PartStatus("registry", Severity.WARNING, summary, {host: "read-only"})
    else:
        yield PartStatus("registry", Severity.OK, f"answers at {site.registry_address}", {host: "running"})


def zookeeper_status(ensemble: Ensemble) -> PartStatus:
    """Judge the ensemble by what its members report."""
    modes = {member.host: member.mode for member in ensemble.members}
    healthy = ("leader", "follower", "observer") if len(modes) > 1 else ("standalone",)
    serving = sum(voter.mode in healthy for voter in ensemble.voters)
    count = f"{serving} of {plural(len(ensemble.voters), 'voter')}, quorum {ensemble.majority}"
    causes = {member.host: member.problem for member in ensemble.members if member.silent}
    if not ensemble.leaders:  # a member that serves has a leader, whose port a firewall may hide
        causes = {member.host: member.problem for member in ensemble.unknown}
    modes |= dict.fromkeys(causes, UNKNOWN)
    status = _build_leader_row("ZooKeeper", [member.host for member in ensemble.leaders], count, modes, healthy)
    is_led, evidence, _ = ensemble.leadership()
    if status.state is Severity.OK and not is_led:
        return replace(status, state=Severity.WARNING, summary=evidence)
    possible = serving + sum(voter.host in causes for voter in ensemble.voters)
    return _add_unknown_members(status, causes, may_work=not ensemble.leaders and possible >= ensemble.majority)


def masters_status(views: Mapping[str, MasterView | RunbookError], quorum: int) -> PartStatus:
    """Judge the masters by their own reports."""
    states = {name: master_state(view) for name, view in views.items()}
    answering = sum(isinstance(view, MasterView) for view in views.values())
    leaders = [name for name, state in states.items() if state == "leader"]
    count = f"{answering} of {plural(len(views), 'master')}, quorum {quorum}"
    status = _build_leader_row("masters", leaders, count, states, ("leader", "standby"), works=answering >= quorum)
    errors = {name: view.message for name, view in views.items() if isinstance(view, RunbookError)}
    causes = {name: message for name, message in errors.items() if states[name] == UNKNOWN}
    possible = sum(state in ("leader", "standby", UNKNOWN) for state in states.values())
    may_lead = len(leaders) <= 1 and "recovering" not in states.values()
    return _add_unknown_members(status, causes, may_work=may_lead and possible >= quorum)


def marathon_status(views: Sequence[InstanceView]) -> PartStatus:
    """Judge the instances of Marathon. An instance that answers has reached a leader."""
    states = {view.name: instance_state(view) for view in views}
    names = {view.address: view.name for view in views}
    leaders = sorted({names.get(view.leader, view.leader) for view in views if view.leader})
    count = f"{sum(not view.problem for view in views)} of {plural(len(views), 'instance')}"
    status = _build_leader_row("Marathon", leaders, count, states, ("leader", "standby"))
    causes = {view.name: view.problem for view in views if view.problem and view.silent}
    return _add_unknown_members(status, causes, may_work=not leaders)


def slaves_status(site: Site, leader: ClusterState) -> PartStatus:
    """Judge the slaves of a site by the state of the leading master."""
    slaves = slaves_by_host(leader, slave_endpoints(site), host_names(site, leader))
    states = {name: slave_state(slave) if slave else "not registered" for name, slave in slaves.items()}
    active = sum(state == "active" for state in states.values())
    return _build_row("slaves", f"{active} of {len(states)} active", states, ("active",), works=active > 0)


def apps_status(apps: Sequence[Mapping[str, Any]], declared: Iterable[str] = ()) -> PartStatus:
    """Judge the apps, as Marathon lists them with their counts and tasks.

    One of the keys `declared` that Marathon does not list is missing. If `declared` maps them to numbers of instances,
    an app that was scaled below its number lacks tasks, and one that was suspended is down.
    """
    least = {app_id(key): count for key, count in declared.items()} if isinstance(declared, Mapping) else {}
    listed = [replace(app, instances=max(app.instances, least.get(app.id, 0))) for app in map(MarathonApp.of, apps)]

    def state(app: MarathonApp) -> str:
        word = app_state(app)
        return f"{app.running} of {app.instances} tasks" if word == "waiting" else word

    states = {app_id(key): "missing" for key in declared} | {app.id: state(app) for app in listed}
    running, wanted = sum(app.running for app in listed), sum(app.instances for app in listed)
    summary = f"{plural(len(apps), 'app')}, {running} of {plural(wanted, 'task')}"
    works = {"down", "missing"}.isdisjoint(states.values())
    return _build_row("apps", summary, states, ("running", "suspended"), works=works)


def _build_leader_row(
    part: str, leaders: Sequence[str], count: str, states: Mapping[str, str], healthy: Sequence[str], works: bool = True
) -> PartStatus:
    """Return the row of a part that elects a leader. It is a problem unless exactly one member leads."""
    if not leaders:
        leading = "no leader"
    elif len(leaders) == 1:
        leading = f"{leaders[0]} leads"
    else:
        leading = f"{' and '.join(leaders)} lead"
    return _build_row(part, f"{leading}; {count}", states, healthy, works=works and len(leaders) == 1)


def _build_row(
    part: str, summary: str, states: Mapping[str, str], healthy: Sequence[str], *, works: bool
) -> PartStatus:
    """Return a part's row: a problem unless it `works`, a warning if a member is not `healthy`, otherwise ok."""
    others = [f"{name}: {state}" for name, state in states.items() if state not in healthy]
    if others:
        summary += f"; {first(others, NAMED)}"
    if not works:
        state = Severity.PROBLEM
    elif others:
        state = Severity.WARNING
    else:
        state = Severity.OK
    return PartStatus(part, state, summary, states)


def _add_unknown_members(status: PartStatus, causes: Mapping[str, str], *, may_work: bool) -> PartStatus:
    """Return the row with the reasons why members could not be asked.

    `may_work`: the part works if these members do, so a problem becomes `unknown`.
    """
    if not causes:
        return status
    reasons = mask(first(list(dict.fromkeys(causes.values())), NAMED))
    if status.state is Severity.PROBLEM and may_work:
        return replace(status, state=Severity.UNKNOWN, summary=f"could not ask {first(list(causes), NAMED)}: {reasons}")
    return replace(status, summary=f"{status.summary}; {reasons}")


def _build_unknown_row(part: str, reason: str) -> PartStatus:
    return PartStatus(part, Severity.UNKNOWN, mask(reason), {})
