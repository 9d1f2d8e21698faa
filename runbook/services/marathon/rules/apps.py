"""Apps that lack healthy instances, and why. The subject of each finding is the id of the app."""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace

from runbook._util.wording import duration, first, plural
from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, cluster_rule
from runbook.cluster.cluster import question
from runbook.errors import RunbookError
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.listeners import listeners
from runbook.services.common.deployments import instance_url
from runbook.services.common.rules.docker_restart import with_restart
from runbook.services.marathon import task_failures
from runbook.services.marathon.apps import diagnose, waiting
from runbook.services.marathon.apps.completeness import app_state, is_rolled_out, task_counts
from runbook.services.marathon.apps.failure_logs import read_failure_logs
from runbook.services.marathon.apps.questions import capacity
from runbook.services.marathon.apps.rollback import rollback_command
from runbook.services.marathon.model import MarathonApp, seconds
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.questions import (
    answering_client,
    declared_instances,
    instance_views,
    launch_queue,
    listed_apps,
    running_deployments,
)
from runbook.services.mesos.questions import slave_hosts
from runbook.site.app_chapters import own_apps
from runbook.views.findings import ApplyCommand, Finding, Severity

RECENT = 300.0
"""Seconds for which a failure explains an app whose next launch is not delayed."""
SANDBOXES = 5
"""The most apps whose sandbox is read."""

INCOMPLETE = KnownCause(
    "app.incomplete",
    "the app lacks healthy instances",
    hint="if it is being deployed, wait; otherwise read its tasks and their output in `runbook board`",
    command=task_failures.BOARD,
    source="the counts of Marathon's API",
    kind=Kind.SYMPTOM,
)
MISSING = KnownCause(
    "app.missing",
    "an app of the parameters does not exist",
    hint="deploy it again; if it was removed on purpose, remove it from the parameters",
    command=ApplyCommand("{chapter}"),
    source="the parameters",
)
SCALED_DOWN = KnownCause(
    "app.scaled-down",
    "the app was scaled below its parameters",
    hint="scale it up again; if this was done on purpose, lower its instances in the parameters",
    command=ApplyCommand("{chapter}"),
    source="the parameters",
)
ENDLESS = KnownCause(
    "app.deployment-endless",
    "a deployment does not end",
    hint="repair what keeps its apps from becoming healthy, or roll the deployment back in `runbook board`",
    command=task_failures.BOARD,
    source="nicgrayson/terraform-provider-marathon#34",
    kind=Kind.SYMPTOM,
    severity=Severity.WARNING,
)
_ROLLBACKS = 5
"""Each takes several requests."""
_ROLLBACK = "Until then, return to the previous version"


@cluster_rule(Area.APPS, "declared apps", MISSING, SCALED_DOWN)
def declared(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find the apps of the parameters that Marathon lacks, or has with fewer instances."""
    site = cluster.site
    if not site.having("marathon"):
        return
    apps = {app.id: app for app in map(MarathonApp.of, listed_apps(cluster))}
    for key, count in declared_instances(site).items():
        name, chapter = app_id(key), own_apps(site).get(key, "6")
        if name not in apps:
            yield MISSING.finding(name, f"Marathon has no app {name}", chapter=chapter)
        elif apps[name].instances < count:
            evidence = f"Marathon is set to {plural(apps[name].instances, 'instance')}, the parameters ask for {count}"
            yield SCALED_DOWN.finding(name, evidence, chapter=chapter)


@cluster_rule(Area.APPS, "instances", INCOMPLETE, task_failures.LOST, *diagnose.OF_TASKS)
def tasks(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find the apps that are not rolled out, and what their tasks show."""
    for app in _list_incomplete_apps(cluster):
        findings = list(diagnose.explain_tasks(app))
        if _is_failing(cluster, app):  # its tasks end before their first health check
            repeated = {diagnose.HEALTH_UNKNOWN.id}
            if diagnose.explain_last_failure(app, 0).id == "app.health-check-kills":  # `failing` reports that check
                repeated.add(diagnose.UNHEALTHY.id)
            findings = [finding for finding in findings if finding.id not in repeated]
        if app.deployments:
            for deployment in running_deployments(cluster):
                findings += diagnose.explain_actions(app, deployment, _find_answering_url(cluster))
        yield from _merge_by_cause(_attribute_to_app(cluster, app, finding) for finding in findings)
        severity = Severity.PROBLEM if app_state(app) == "down" else Severity.WARNING
        involves = [*(_resolve_host_name(cluster, host) for host in app.hosts), *_list_absent_slaves(cluster)]
        finding = INCOMPLETE.finding(app.id, task_counts(app), involves=involves, severity=severity)
        working = app.healthy if app.health_checks else app.running
        yield replace(finding, measure=max(0, app.instances - working))


@cluster_rule(Area.APPS, "failing tasks", *task_failures.FAILURES)
def failing(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find why the last task of an app has failed, if that is why the app lacks instances now."""
    apps = [app for app in _list_incomplete_apps(cluster) if _is_failing(cluster, app)]
    for position, app in enumerate(apps):
        _, delay = diagnose.queued(app, launch_queue(cluster))
        yield _attribute_to_app(cluster, app, last_failure(cluster, app, delay, reads_host=position < SANDBOXES))
    if cluster.focus and cluster.site.having("marathon") and all(app.id != cluster.focus for app in apps):
        for app in map(MarathonApp.of, listed_apps(cluster)):
            if app.id == cluster.focus and (failure := app.raw.get("lastTaskFailure")):
                finding = _attribute_to_app(cluster, app, last_failure(cluster, app, 0, reads_host=True))
                evidence = f"last failure, at {failure.get('timestamp')}: {finding.evidence}"
                yield replace(finding, evidence=evidence, severity=Severity.WARNING)


@cluster_rule(Area.APPS, "waiting tasks", *waiting.REASONS)
def placement(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find why no slave takes the next task of an app."""
    for app in _list_incomplete_apps(cluster):
        count, delay = diagnose.queued(app, launch_queue(cluster))
        if not count or delay:
            continue
        places = capacity(cluster).place(app)
        if places.slaves and not places.hosts(True):
            slave = waiting.nearest(places)
            finding = waiting.explain_slave(app.id, slave)
            evidence = (
                f"{_resolve_host_name(cluster, slave.slave.hostname)}: {finding.evidence}; {waiting.summary(places)}"
            )
            finding = replace(finding, subject="", evidence=evidence)
        else:
            (finding,) = waiting.explain_waiting(app.id, places, count)
        yield _attribute_to_app(cluster, app, replace(finding, involves=tuple(_list_absent_slaves(cluster))))


@cluster_rule(Area.APPS, "deployments", ENDLESS)
def endless(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find the deployments that have run for longer than `deployment_minutes`."""
    if not cluster.site.having("marathon"):
        return
    for deployment in running_deployments(cluster):
        age = cluster.time - (seconds(deployment["version"]) or 0.0)  # the version is the time of its start
        if age >= cluster.limits.deployment_minutes * 60:
            apps = [*deployment.get("affectedApps", ()), *deployment.get("affectedPods", ())]
            evidence = f"{first(apps, 3)}: {deployment['id']}, for {duration(age)}"
            finding = ENDLESS.finding(next(iter(apps), deployment["id"]), evidence, involves=apps[1:])
            yield replace(finding, items=(deployment["id"],))


def last_failure(cluster: ExaminedCluster, app: MarathonApp, delay: float, *, reads_host: bool) -> Finding:
    """Return the finding for an app's last failure. `reads_host`: also use its stderr, slave log, ports and Docker."""
    failure = app.raw["lastTaskFailure"]
    name = _resolve_host_name(cluster, failure["host"])
    reads_host = (reads_host or app.id == cluster.focus) and name in cluster.site.names.values()
    host = cluster.host(name) if reads_host else None
    stderr, logs = read_failure_logs(cluster, app, name) if reads_host else ([], [])
    finding = diagnose.explain_last_failure(app, delay, stderr, logs, name)
    if finding.id == task_failures.PORT_TAKEN.id and host is not None:
        return _add_port_holder(host, finding)
    if finding.id == task_failures.KILLED.id and host is not None and app.image:
        return with_restart(cluster, host, finding, failure.get("timestamp", ""))
    return finding


def _add_port_holder(host: HostFacts, finding: Finding) -> Finding:
    """Return `finding` with the process that listens on the port in its evidence; unchanged if none is found."""
    ports = [int(port) for port in re.findall(r":(\d+)(?: failed|: bind)", finding.evidence)]
    with suppress(RunbookError):
        for holder in listeners(host, ports):
            return replace(finding, evidence=f"{holder} listens on port {holder.port}; {finding.evidence}")
    return finding


def _list_incomplete_apps(cluster: ExaminedCluster) -> list[MarathonApp]:
    if not cluster.site.having("marathon"):
        return []
    return [app for app in map(MarathonApp.of, listed_apps(cluster)) if not is_rolled_out(app)]


def _is_failing(cluster: ExaminedCluster, app: MarathonApp) -> bool:
    """Return whether a task of the app's present definition has failed recently, or still delays the next launch."""
    _, delay = diagnose.queued(app, launch_queue(cluster))
    since = seconds(app.changed_at) or 0.0
    if not delay:
        since = max(since, cluster.time - RECENT)
    return diagnose.failure_since(app, since) is not None


def _resolve_host_name(cluster: ExaminedCluster, hostname: str) -> str:
    return slave_hosts(cluster).get(hostname, hostname)


def _find_answering_url(cluster: ExaminedCluster) -> str:
    name = next(view.name for view in instance_views(cluster) if not view.problem)
    return instance_url(cluster.site, cluster.site.host(name))


def _list_absent_slaves(cluster: ExaminedCluster) -> list[str]:
    """Return the hosts whose slave takes no tasks; none if Mesos does not tell."""
    try:
        active = {_resolve_host_name(cluster, slave.hostname) for slave in capacity(cluster).slaves if slave.active}
    except RunbookError:
        return []
    return [host.name for host in cluster.site.having("mesos_slave") if host.name not in active]


def _attribute_to_app(cluster: ExaminedCluster, app: MarathonApp, finding: Finding) -> Finding:
    """Return a copy about the app, with its host in the evidence. A lasting cause gets the command of a revert."""
    if finding.subject:
        host = _resolve_host_name(cluster, finding.subject)
        finding = replace(finding, evidence=f"{host}: {finding.evidence}", involves=(host, *finding.involves))
    finding = replace(finding, subject=app.id)
    is_transient = finding.id in (diagnose.STAGING.id, waiting.NO_OFFER.id, task_failures.LOST.id)
    if not app.deployments or is_transient or finding.command != task_failures.BOARD:
        return finding
    if (command := rollback_commands(cluster).get(app.deployments[0], finding.command)) != finding.command:
        return replace(finding, hint=f"{finding.hint}. {_ROLLBACK}", command=command)
    return finding


@question
def rollback_commands(cluster: ExaminedCluster) -> dict[str, str]:
    """Return the command that rolls back each of the first deployments, by id."""
    with answering_client(cluster) as marathon:
        deployments = running_deployments(cluster)[:_ROLLBACKS]
        return {item["id"]: rollback_command(cluster.site, marathon, item) for item in deployments}


def _merge_by_cause(findings: Iterable[Finding]) -> Iterator[Finding]:
    by_cause: dict[str, list[Finding]] = {}
    for finding in findings:
        by_cause.setdefault(finding.id, []).append(finding)
    for finding, *others in by_cause.values():
        hosts = dict.fromkeys(host for item in (finding, *others) for host in item.involves)
        more = f"; the same for {plural(len(others), 'further task')}" if others else ""
        yield replace(finding, evidence=f"{finding.evidence}{more}", involves=tuple(hosts))
