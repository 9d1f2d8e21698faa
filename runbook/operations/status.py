"""The state of a cluster at a glance: one look at each service, without SSH commands, a kernel or a record."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from runbook.concurrency import run_concurrently
from runbook.errors import RunbookError, ServiceError
from runbook.findings import Severity
from runbook.secrets import mask
from runbook.services.marathon.client import InstanceView, Marathon
from runbook.services.mesos.checks import masters_of
from runbook.services.mesos.client import State
from runbook.services.mesos.election import MasterView, address_of
from runbook.services.registry.client import Registry
from runbook.services.zookeeper.checks import Ensemble
from runbook.site import Role, Site
from runbook.site.app_chapters import own_apps
from runbook.wording import first, plural

NAMED = 5
"""How many hosts or apps a summary names."""
WELL = ("leader", "follower", "observer", "standalone", "standby", "active", "running", "suspended")


@dataclass(frozen=True)
class PartStatus:
    """One part of the cluster. `warning`: it works with less than it should have. `problem`: it does not work.

    `members`: the state of each host or app, by name. What a service wrote is masked in `summary`.
    """

    part: str
    state: Severity
    summary: str
    members: Mapping[str, str]

    @property
    def ill(self) -> dict[str, str]:
        """The members that are not in a state of normal operation."""
        return {name: state for name, state in self.members.items() if state not in WELL}


@dataclass(frozen=True)
class ClusterStatus:
    """The parts of a cluster that its parameters describe."""

    site: str
    parts: tuple[PartStatus, ...]

    @classmethod
    def ask(cls, site: Site) -> ClusterStatus:
        """Ask all services at once. One that does not answer is reported; raises SecretError."""
        asks: Mapping[Role, Callable[[Site], Iterator[PartStatus]]] = {
            "zookeeper": _ask_zookeeper,
            "mesos_master": _ask_mesos,
            "marathon": _ask_marathon,
            "registry": _ask_registry,
        }
        answers = run_concurrently(lambda role: list(asks[role](site)), [role for role in asks if site.having(role)])
        return cls(site.name, tuple(part for parts in answers for part in parts))

    @property
    def state(self) -> Severity:
        """The worst state of any part; unknown if the site has none that could be asked."""
        states = {part.state for part in self.parts} or {Severity.UNKNOWN}
        worst = (state for state in (Severity.PROBLEM, Severity.UNKNOWN, Severity.WARNING) if state in states)
        return next(worst, Severity.OK)

    @property
    def exit_status(self) -> int:
        """0 if all is well, 3 if the cluster works with less than it should have, otherwise 1."""
        return {Severity.OK: 0, Severity.WARNING: 3}.get(self.state, 1)


def _ask_zookeeper(site: Site) -> Iterator[PartStatus]:
    yield zookeeper_status(Ensemble.ask(site))


def _ask_mesos(site: Site) -> Iterator[PartStatus]:
    with masters_of(site) as masters:
        views = masters.views()
        yield masters_status(views, site.quorum)
        if not site.having("mesos_slave"):
            return
        leaders = [master for master in masters.masters if _leads(views[master.name])]
        try:
            yield slaves_status(site, leaders[0].state()) if leaders else _unknown("slaves", "no master leads")
        except ServiceError as error:
            yield _unknown("slaves", error.message)


def _ask_marathon(site: Site) -> Iterator[PartStatus]:
    with Marathon.of(site) as marathon:
        views = marathon.views()
    instances = _with_framework(marathon_status(views), site, views)
    yield instances
    serving = [host for host in site.having("marathon") if instances.members[host.name] != "no answer"]
    if not serving:
        yield _unknown("apps", "Marathon does not answer")
        return
    with Marathon.of(site, serving) as marathon:
        try:
            yield apps_status(marathon.apps(), own_apps(site))
        except ServiceError as error:
            yield _unknown("apps", error.message)


def _with_framework(status: PartStatus, site: Site, views: Sequence[InstanceView]) -> PartStatus:
    """Add what Mesos reports of the framework. A Marathon that has lost it answers and lists its tasks all the same."""
    answering = [view for view in views if not view.problem]
    if not answering or not site.having("mesos_master"):
        return status
    try:
        with masters_of(site) as masters:
            problem = framework_problem(answering[0].framework_id, masters.state())
    except ServiceError:
        state = Severity.UNKNOWN if status.state is Severity.OK else status.state
        return replace(status, state=state, summary=f"{status.summary}; its framework in Mesos could not be checked")
    return replace(status, state=Severity.PROBLEM, summary=f"{status.summary}; {problem}") if problem else status


def framework_problem(framework_id: str | None, leader: State) -> str:
    """Return what is wrong with Marathon's framework in the state of the leading master; empty if it is active."""
    if any(item["id"] == framework_id and item["active"] for item in leader["frameworks"]):
        return ""
    removed = any(item["id"] == framework_id for item in leader.get("completed_frameworks", ()))
    return "Mesos has removed its framework" if removed else "its framework is not active in Mesos"


def _ask_registry(site: Site) -> Iterator[PartStatus]:
    host = site.having("registry")[0].name
    try:
        with Registry.of(site) as registry:
            registry.ping()
    except ServiceError as error:
        yield PartStatus("registry", Severity.PROBLEM, mask(error.message), {host: "no answer"})
    else:
        yield PartStatus("registry", Severity.OK, f"answers at {site.registry_address}", {host: "running"})


def zookeeper_status(ensemble: Ensemble) -> PartStatus:
    """Judge the ensemble by what its members report."""
    serving = sum(voter.mode in ("leader", "follower", "standalone") for voter in ensemble.voters)
    modes = {member.host: member.mode for member in ensemble.members}
    healthy = ("leader", "follower", "observer") if len(modes) > 1 else ("standalone",)
    count = f"{serving} of {plural(len(ensemble.voters), 'voter')}, quorum {ensemble.majority}"
    return _elected("ZooKeeper", [member.host for member in ensemble.leaders], count, modes, healthy)


def masters_status(views: Mapping[str, MasterView | RunbookError], quorum: int) -> PartStatus:
    """Judge the masters by their own reports."""

    def state(view: MasterView | RunbookError) -> str:
        if not isinstance(view, MasterView):
            return "no answer"
        if view.elected:
            return "leader" if view.recovered else "recovering"
        return "standby" if view.leader else "knows no leader"

    states = {name: state(view) for name, view in views.items()}
    answering = sum(isinstance(view, MasterView) for view in views.values())
    leaders = [name for name, view in views.items() if _leads(view)]
    count = f"{answering} of {plural(len(views), 'master')}, quorum {quorum}"
    return _elected("masters", leaders, count, states, ("leader", "standby"), works=answering >= quorum)


def marathon_status(views: Sequence[InstanceView]) -> PartStatus:
    """Judge the instances of Marathon. An instance that answers has reached a leader."""
    states = {
        view.name: "no answer" if view.problem else "leader" if view.leader == view.address else "standby"
        for view in views
    }
    names = {view.address: view.name for view in views}
    leaders = sorted({names.get(view.leader, view.leader) for view in views if view.leader})
    count = f"{sum(not view.problem for view in views)} of {plural(len(views), 'instance')}"
    return _elected("Marathon", leaders, count, states, ("leader", "standby"))


def slaves_status(site: Site, leader: State) -> PartStatus:
    """Judge the slaves of a site by the state of the leading master."""
    states, names = {host.name: "not registered" for host in site.having("mesos_slave")}, site.names
    # A host is listed twice until its earlier registration times out: the active one counts.
    for slave in sorted(leader["slaves"], key=lambda slave: slave.get("active", True)):
        name = names.get(slave["hostname"]) or names.get(address_of(slave["pid"]).rpartition(":")[0])
        state = "deactivated" if slave.get("deactivated") else "active" if slave.get("active", True) else "inactive"
        states[name or slave["hostname"]] = state
    active = sum(state == "active" for state in states.values())
    return _judged("slaves", f"{active} of {len(states)} active", states, ("active",), works=active > 0)


def apps_status(apps: Sequence[Mapping[str, Any]], declared: Iterable[str] = ()) -> PartStatus:
    """Judge the apps, as Marathon lists them with their counts.

    An app without any task is down. One of the keys `declared` that Marathon does not list is missing.
    """

    def state(app: Mapping[str, Any]) -> str:
        running, wanted = app["tasksRunning"], app["instances"]
        if wanted and not running and not app.get("deployments"):
            return "down"
        if app.get("tasksUnhealthy"):
            return "unhealthy"
        if app.get("deployments"):
            return "deploying"
        return f"{running} of {wanted} tasks" if running < wanted else "running" if wanted else "suspended"

    states = {f"/{key}": "missing" for key in declared} | {app["id"]: state(app) for app in apps}
    running, wanted = (sum(app[name] for app in apps) for name in ("tasksRunning", "instances"))
    summary = f"{plural(len(apps), 'app')}, {running} of {plural(wanted, 'task')}"
    works = {"down", "missing"}.isdisjoint(states.values())
    return _judged("apps", summary, states, ("running", "suspended"), works=works)


def _leads(view: MasterView | RunbookError) -> bool:
    return isinstance(view, MasterView) and view.elected is not None and view.recovered


def _elected(
    part: str, leaders: Sequence[str], count: str, states: Mapping[str, str], healthy: Sequence[str], works: bool = True
) -> PartStatus:
    leading = (
        f"{leaders[0]} leads" if len(leaders) == 1 else f"{' and '.join(leaders)} lead" if leaders else "no leader"
    )
    return _judged(part, f"{leading}; {count}", states, healthy, works=works and len(leaders) == 1)


def _judged(part: str, summary: str, states: Mapping[str, str], healthy: Sequence[str], *, works: bool) -> PartStatus:
    others = [f"{name}: {state}" for name, state in states.items() if state not in healthy]
    state = Severity.PROBLEM if not works else Severity.WARNING if others else Severity.OK
    return PartStatus(part, state, f"{summary}; {first(others, NAMED)}" if others else summary, states)


def _unknown(part: str, reason: str) -> PartStatus:
    return PartStatus(part, Severity.UNKNOWN, mask(reason), {})
