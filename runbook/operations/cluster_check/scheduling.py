"""Mesos and Marathon: capacity without the largest slave, failing tasks, deployments that do not end, versions."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from runbook.errors import RunbookError, ServiceError
from runbook.findings import Finding, Severity
from runbook.operations.cluster_check.stranded import stranded_tasks
from runbook.operations.cluster_check.thresholds import Thresholds, share_of
from runbook.services.common.versions import version_numbers
from runbook.services.marathon.client import InstanceView, Marathon
from runbook.services.marathon.tables import Task
from runbook.services.mesos.checks import Registrations, masters_of
from runbook.services.mesos.client import State
from runbook.services.mesos.election import MasterView
from runbook.services.mesos.host_names import host_names
from runbook.services.mesos.resources import readable
from runbook.site import Site
from runbook.site.ports import PortRanges
from runbook.views.headroom import Gauge
from runbook.wording import duration, first, plural

FAILED = frozenset({"TASK_FAILED", "TASK_LOST", "TASK_ERROR", "TASK_GONE", "TASK_DROPPED", "TASK_UNREACHABLE"})
UNITS = {"cpus": "CPUs", "mem": "MB of memory", "disk": "MB of disk"}


@dataclass(frozen=True)
class SchedulerNumbers:
    """What masters and Marathon answered. `names` maps the addresses of the site's hosts to their names."""

    masters: Mapping[str, MasterView | RunbookError]
    slaves: Registrations | None
    marathons: Sequence[InstanceView] = ()
    deployments: Sequence[Mapping[str, Any]] | RunbookError = ()
    tasks: Sequence[Task] = ()
    names: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def ask(cls, site: Site) -> SchedulerNumbers:
        """Ask masters and Marathon. Errors are not raised."""
        if not site.having("mesos_master"):
            return cls({}, None)
        with masters_of(site) as masters:
            views = masters.views()
        slaves = Registrations.ask(site)
        if not site.having("marathon"):
            return cls(views, slaves)
        with Marathon.of(site) as marathon:
            try:
                names = host_names(site, slaves.state or {})
                return cls(views, slaves, marathon.views(), marathon.deployments(), marathon.tasks(), names)
            except ServiceError as error:
                return cls(views, slaves, marathon.views(), error)


def judge(numbers: SchedulerNumbers, limits: Thresholds, time: float) -> Iterator[Finding | Gauge]:
    """Yield the findings about Mesos and Marathon, and their measured values."""
    for name, view in numbers.masters.items():
        if isinstance(view, RunbookError):
            yield Finding(name, "the master does not answer", view.message, view.hint or "read its log (section 2.2.7)")
    if numbers.slaves is not None:
        yield from _slaves(numbers.slaves, limits, time)
        if numbers.slaves.cluster is not None:
            yield from stranded_tasks(numbers.slaves.cluster, numbers.tasks, numbers.names, time)
    for instance in numbers.marathons:
        if instance.problem is not None:
            yield Finding(
                instance.name, "Marathon does not answer", instance.problem, "check that it runs (section 4.2)"
            )
    if isinstance(numbers.deployments, RunbookError):
        if any(instance.problem is None for instance in numbers.marathons):
            error = numbers.deployments
            yield Finding(
                "", "Marathon does not list its deployments or tasks", error.message, error.hint or "read its log"
            )
    else:
        yield from _deployments(numbers.deployments, limits, time)


def _slaves(slaves: Registrations, limits: Thresholds, time: float) -> Iterator[Finding | Gauge]:
    if slaves.state is None:
        assert slaves.problem is not None
        yield Finding(
            "", "no master leads", slaves.problem.message, slaves.problem.hint or "run the checks of chapter 2"
        )
        return
    for host in slaves.addresses:
        entry = slaves.entries.get(host)
        if entry is None or not entry["active"]:
            evidence = "it does not answer the leader" if entry else "it is not registered with the leader"
            yield Finding(host, "the slave is missing", evidence, "run section 3.2, which finds the cause in its log")
    yield from capacity(slaves.state, limits)
    yield from failures(slaves.state, limits, time)


# capacity


def capacity(state: State, limits: Thresholds) -> Iterator[Finding | Gauge]:
    """Yield whether all tasks fit if the largest slave is lost, for each role and resource, and for each port range.

    A framework can use the resources reserved for its role, plus the unreserved resources that no other role needs.
    The sums are compared: a large task may still find no single slave with enough room.
    """
    slaves = {slave["id"]: slave for slave in state["slaves"] if slave["active"]}
    if not slaves:
        return
    names = {slave["id"]: slave.get("hostname", slave["id"]) for slave in slaves.values()}
    demand = _demand(state)
    for resource, unit in UNITS.items():
        supply = {key: _supply(slave, resource) for key, slave in slaves.items()}
        used = {role: amounts[resource] for role, amounts in demand.items()}
        for role in sorted({"*", *used, *(role for own in supply.values() for role in own)}):
            rests = {
                lost: _available(role, used, [own for key, own in supply.items() if key != lost]) for lost in supply
            }
            worst = min(rests, key=lambda lost: rests[lost])
            what = unit if role == "*" else f"{unit} for role {role}"
            yield from _fits(what, used.get(role, 0.0), rests[worst], names[worst], limits)
    yield from _ports(slaves, names, limits)


def _demand(state: State) -> dict[str, Counter[str]]:
    """Return the resources that the frameworks of each role use."""
    demand: dict[str, Counter[str]] = defaultdict(Counter)
    for framework in state["frameworks"]:
        for resource in UNITS:
            amount = framework.get("used_resources", {}).get(resource, 0.0)
            demand[framework.get("role", "*")][resource] += amount
    return demand


def _supply(slave: Mapping[str, Any], resource: str) -> dict[str, float]:
    """Return how much of a resource a slave reserves for each role; `*` is the unreserved amount."""
    reserved = {role: own.get(resource, 0.0) for role, own in slave.get("reserved_resources", {}).items()}
    return {"*": slave["resources"].get(resource, 0.0) - sum(reserved.values()), **reserved}


def _available(role: str, used: Mapping[str, float], supply: Sequence[Mapping[str, float]]) -> float:
    """Return how much of a resource the frameworks of a role can use on slaves with this `supply`."""

    def reserved(role: str) -> float:
        return sum(own.get(role, 0.0) for own in supply)

    others = sum(max(0.0, amount - reserved(other)) for other, amount in used.items() if other not in (role, "*"))
    return reserved("*") - others + (reserved(role) if role != "*" else 0.0)


def _ports(
    slaves: Mapping[str, Mapping[str, Any]], names: Mapping[str, str], limits: Thresholds
) -> Iterator[Finding | Gauge]:
    offered = {key: PortRanges.of_mesos(slave["resources"].get("ports")) for key, slave in slaves.items()}
    taken = {key: PortRanges.of_mesos(slave["used_resources"].get("ports")) for key, slave in slaves.items()}
    for begin, end in sorted({span for ranges in offered.values() for span in ranges.spans}):
        counts = {key: end - begin + 1 for key, ranges in offered.items() if (begin, end) in ranges.spans}
        used = sum(begin <= port <= end for key in counts for port in taken[key])
        lost = max(counts, key=lambda key: counts[key])
        yield from _fits(f"ports {begin}-{end}", used, sum(counts.values()) - counts[lost], names[lost], limits)


def _fits(what: str, used: float, rest: float, lost: str, limits: Thresholds) -> Iterator[Finding | Gauge]:
    if not used:
        return
    percent = used / rest * 100 if rest > 0 else float("inf")
    severity = Severity.WARNING if percent > limits.capacity_percent else Severity.OK
    in_use, left = readable(used), readable(max(rest, 0.0))
    evidence = f"{in_use} {what} in use, {left} without {lost}"
    if severity is Severity.WARNING:
        hint = "add a slave or resources, or scale apps down; until then the loss of that slave leaves tasks waiting"
        yield Finding("", "the tasks do not fit if the largest slave is lost", evidence, hint, severity)
    yield Gauge("one slave lost", what, f"{in_use} of {left}", share_of(percent, limits.capacity_percent), severity)


# tasks and deployments


def failures(state: State, limits: Thresholds, time: float) -> Iterator[Finding]:
    """Yield the apps whose tasks fail repeatedly. A master remembers the last 1000 ended tasks of a framework."""
    counts: Counter[str] = Counter()
    last: dict[str, str] = {}
    for framework in state["frameworks"]:
        for task in framework.get("completed_tasks", ()):
            ended = max((status["timestamp"] for status in task.get("statuses", ())), default=0.0)
            if task["state"] in FAILED and time - ended <= limits.task_hours * 3600:
                counts[task["name"]] += 1
                last[task["name"]] = task["state"]
    for name, count in counts.most_common():
        if count >= limits.task_failures:
            evidence = (
                f"{name}: {plural(count, 'failed task')} within {limits.task_hours:g} h, most recently {last[name]}"
            )
            hint = "read the output of its last task (runbook board SITE, Apps), then correct the app or suspend it"
            yield Finding("", "an app fails again and again", evidence, hint, Severity.WARNING)


def _deployments(deployments: Sequence[Mapping[str, Any]], limits: Thresholds, time: float) -> Iterator[Finding]:
    for deployment in deployments:
        age = time - datetime.fromisoformat(deployment["version"]).timestamp()  # the version is the time of its start
        if age >= limits.deployment_minutes * 60:
            apps = first([str(app) for app in deployment.get("affectedApps", ())], 3)
            evidence = f"{apps}: {deployment['id']}, for {duration(age)}"
            hint = (
                "section 4.3 explains why instances are missing; roll the deployment back on the board if it is stuck"
            )
            yield Finding("", "a deployment does not end", evidence, hint, Severity.WARNING)


# versions


def versions(
    members: Mapping[str, str],
    numbers: SchedulerNumbers,
    docker: Mapping[str, str],
    marathons: Mapping[str, str] | None = None,
) -> Iterator[Finding]:
    """Yield findings about versions that must not run together. Each mapping has a service's versions by host.

    `marathons` are installed packages: over HTTP, every instance reports the leader's version.

    Sources: 'Upgrading Mesos' (masters before slaves) and its notes on 1.2.1 (masters from 1.1 on do not support slaves
    of 0.x); Marathon's 'Upgrading to a Newer Version' (all old instances but one are stopped before a new one starts,
    because the new leader migrates the stored state).
    """
    masters = {name: view.version for name, view in numbers.masters.items() if isinstance(view, MasterView)}
    yield from _same(
        "ZooKeeper", members, Severity.WARNING, "complete the upgrade: one member at a time, the leader last"
    )
    yield from _same("the masters", masters, Severity.WARNING, "complete the upgrade: run chapter 2")
    hint = "run chapter 4 at once: after an election a newer leader migrates the state, and older instances fail"
    yield from _same("Marathon", marathons or {}, Severity.PROBLEM, hint)
    yield from _same("Docker", docker, Severity.WARNING, "set docker.version, and run chapter 5")
    if numbers.slaves is not None and masters:
        oldest, newest = min(masters.values(), key=version_numbers), max(masters.values(), key=version_numbers)
        for host, entry in numbers.slaves.entries.items():
            version = str(entry.get("version", oldest))
            if version_numbers(version) > version_numbers(oldest):
                evidence = f"the slave has {version}, but a master has {oldest}"
                yield Finding(
                    host, "a slave is newer than a master", evidence, "upgrade the masters first: run chapter 2"
                )
            elif version_numbers(version) < (1,) and version_numbers(newest) >= (1, 1):
                evidence = f"the slave has {version}, but a master has {newest}, which needs slaves of 1.0 or later"
                yield Finding(host, "a slave is too old for a master", evidence, "upgrade the slave: run chapter 3")


def _same(what: str, by_host: Mapping[str, str], severity: Severity, hint: str) -> Iterator[Finding]:
    hosts: dict[str, list[str]] = {}
    for host, version in by_host.items():
        hosts.setdefault(version, []).append(host)
    if len(hosts) > 1:
        evidence = "; ".join(f"{version} on {first(names, 5)}" for version, names in hosts.items())
        yield Finding("", f"the versions of {what} differ", evidence, hint, severity)
