"""Why an app does not run as it should, from Marathon's answers. The rules for apps use the same functions.

- `explain`: why an app has too few healthy instances, from its last failure, its tasks, the queue and the slaves.
- `explain_lock`: what the deployments that lock an app are doing, and why they do not end.

The subject of these findings is the hostname of a slave, or empty.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from runbook._util.wording import duration, plural
from runbook.cluster.causes import Kind, KnownCause
from runbook.errors import AppLocked, ServiceError
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.apps.rollback import rollback_command
from runbook.services.marathon.apps.waiting import explain_waiting
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.model import AnyApp, MarathonApp, MarathonTask, seconds
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.task_failures import BOARD, LOST, define_app_cause, explain_failure
from runbook.services.mesos.host_names import host_names
from runbook.site import Site
from runbook.views.findings import Finding, Findings

LONG_DELAY = 60
"""Seconds from which a hint tells how to end a launch delay."""


UNHEALTHY = define_app_cause(
    "unhealthy",
    "a task is unhealthy",
    "compare the health check of {app} with the task's output; if it starts slowly, raise gracePeriodSeconds",
    "'Health Checks' of Marathon's documentation",
)
HEALTH_UNKNOWN = define_app_cause(
    "health-unknown",
    "the health of a task is unknown",
    "Marathon ignores failures during gracePeriodSeconds: check the path and port of the health check of {app}, that "
    "Marathon's hosts reach that port, and that the task listens on all addresses",
    "'Health Checks' of Marathon's documentation",
)
NOT_READY = define_app_cause(
    "not-ready",
    "a task is not ready",
    "request the path of the readiness check of {app} at the task's port, and read the task's output",
    "recorded from Marathon 1.1.1",
)
STAGING = define_app_cause(
    "staging",
    "a task is still starting",
    "check whether {host} is still pulling its image; load it in advance (chapter 5)",
    "d2iq-archive/marathon#698",
    Kind.SYMPTOM,
)
QUEUED = define_app_cause(
    "queued",
    "tasks wait to be launched",
    "check which slave has room for one",
    "'/v2/queue' of Marathon's API",
    Kind.SYMPTOM,
)
OUTDATED = define_app_cause(
    "outdated",
    "tasks run an earlier definition",
    "{action}",
    "recorded from Marathon 1.1.1, after a deployment was cancelled",
)
STUCK = KnownCause(
    "app.deployment-lost-count",
    "a deployment does not end, although all tasks are new and healthy",
    hint="if this persists, cancel the deployment without a rollback",
    command="curl -X DELETE {url}",
    source="recorded from Marathon 1.1.1",
    kind=Kind.EFFECT,
)
OF_TASKS = (UNHEALTHY, HEALTH_UNKNOWN, NOT_READY, STAGING, QUEUED, OUTDATED, STUCK)


def explain_app(
    marathon: Marathon, name: str, slaves: Callable[[], ClusterCapacity] | None = None, *, since: str | None = None
) -> Findings:
    """Ask Marathon and Mesos about an app, and explain why it does not run as it should.

    `slaves` returns Mesos' slaves, like `slaves_of`; for `since` see `explain`. A service that does not answer is
    reported as a finding.
    """
    try:
        app, queue = marathon.find(name), marathon.queue()
        deployments = marathon.deployments() if app and app.get("deployments") else []
    except ServiceError as error:
        return Findings(app_id(name), (Finding("", "Marathon does not answer", error.message, error.hint or ""),))
    if app is None:
        return Findings(app_id(name), ())
    deployment_findings = [*explain_actions(MarathonApp.of(app), item, marathon.url) for item in deployments]
    try:
        findings = [*explain(app, queue, slaves() if slaves else None, since=since), *deployment_findings]
    except ServiceError as error:
        unknown = Finding("", "Mesos does not answer", error.message, error.hint or "")
        findings = [*explain(app, queue, since=since), *deployment_findings, unknown]
    return _drop_board_commands(app_id(name), findings)


def _drop_board_commands(app: str, findings: Iterable[Finding]) -> Findings:
    """Return the findings about `app` without the command `runbook board SITE`, whose parameter file is
    unknown here.
    """
    return Findings(app, tuple(replace(item, command="") if item.command == BOARD else item for item in findings))


def explain_actions(app: MarathonApp, deployment: Mapping[str, Any], url: str) -> Iterator[Finding]:
    """Yield findings for a deployment that waits for a readiness check, or hangs after replacing all tasks."""
    hosts = {task.id: task.host for task in app.instance_tasks}
    for action in (action for action in deployment["currentActions"] if action.get("app") == app.id):
        unready = [result for result in action.get("readinessCheckResults") or () if not result["ready"]]
        for result in unready:
            evidence = f"{result['taskId']}: {result['name']} fails"
            yield NOT_READY.finding(hosts.get(result["taskId"], ""), evidence, app=app.id)
        if action["action"] == "RestartApplication" and not unready and _are_tasks_replaced(app, deployment["version"]):
            evidence = f"{deployment['id']}: Marathon 1.1.1 can miscount the new tasks after a change of its leader"
            yield STUCK.finding("", evidence, url=f"{url}/v2/deployments/{deployment['id']}?force=true")


def _are_tasks_replaced(app: MarathonApp, since: str) -> bool:
    """Return whether all instances are of version `since` or later, and healthy (without health checks: running)."""
    good = "healthy" if app.health_checks else "running"
    new = [task for task in app.instance_tasks if task.state == good and not task.is_before(since)]
    return len(new) == len(app.instance_tasks) == app.instances


def explain(
    app: AnyApp, queue: Iterable[Mapping[str, Any]], slaves: ClusterCapacity | None = None, *, since: str | None = None
) -> Findings:
    """Return the findings on why an app does not run as it should, from the given answers alone.

    `app` is the answer of `Marathon.app`, `queue` that of `Marathon.queue`, and `slaves` that of `slaves_of`. Without
    `slaves`, free resources are not examined. Failures before `since`, a time in ISO 8601 such as the version of an
    app, are ignored.
    """
    app = MarathonApp.of(app)
    count, delay = queued(app, queue)
    findings: list[Finding] = []
    if failure_since(app, seconds(since) or 0.0):
        findings.append(explain_last_failure(app, delay))
    if count and slaves is not None and not delay:
        findings += explain_waiting(app.id, slaves.place(app), count)
    elif count and not findings:
        findings.append(_add_delay_hint(explain_queued(count, delay), app, delay))
    return _drop_board_commands(app.id, [*findings, *explain_tasks(app)])


def queued(app: MarathonApp, queue: Iterable[Mapping[str, Any]]) -> tuple[int, float]:
    """Return how many tasks of an app wait to be launched, and the seconds until the next attempt."""
    for item in queue:
        if item["app"]["id"] == app.id:
            return item["count"], item["delay"]["timeLeftSeconds"]
    return 0, 0


def explain_queued(count: int, delay: float) -> Finding:
    """Return the finding for tasks that wait for an unknown reason."""
    return QUEUED.finding("", f"{plural(count, 'task')} to be launched, next attempt in {delay} s")


def failure_since(app: MarathonApp, time: float) -> Mapping[str, Any] | None:
    """Return the last failure of an app's tasks, unless it was before `time`, in seconds since 1970."""
    failure: Mapping[str, Any] | None = app.raw.get("lastTaskFailure")
    if failure and (seconds(failure["timestamp"]) or 0.0) >= time:
        return failure
    return None


def explain_last_failure(
    app: MarathonApp, delay: float, stderr: Sequence[str] = (), logs: Sequence[str] = (), host: str = ""
) -> Finding:
    """Return the finding for an app's last task failure, which must exist. `host`: its host's name, if known."""
    failure = app.raw["lastTaskFailure"]
    note = f"; next attempt in {delay} s" if delay else ""
    values = {"app": app.id, "image": app.image or "IMAGE", "mem": f"{app.resources.mem:g}"}
    finding = explain_failure(failure, stderr, logs, note, host=host or failure["host"], **values)
    return _add_delay_hint(finding, app, delay)


def _add_delay_hint(finding: Finding, app: MarathonApp, delay: float) -> Finding:
    """Return the finding; after a long launch delay, which outlasts its cause, with a hint on how to end it."""
    if delay < LONG_DELAY:
        return finding
    way = f"restart the app, or send Marathon DELETE /v2/queue{app.id}/delay"
    return replace(finding, hint=f"{finding.hint}. Then end the launch delay of {duration(delay)}: {way}")


def explain_tasks(app: MarathonApp) -> Iterator[Finding]:
    """Yield a finding for each unhealthy, unchecked, staging or lost task, and one for outdated tasks."""
    yield from (finding for task in app.tasks if (finding := _explain_task(app, task)))
    if not app.deployments and app.outdated:
        evidence = f"{plural(len(app.outdated), 'task')}, and no deployment replaces them"
        action = "restart the app" if app.instances else "wait: Marathon ends them within 5 minutes"
        yield OUTDATED.finding("", evidence, action=action)


def _explain_task(app: MarathonApp, task: MarathonTask) -> Finding | None:
    """Return the finding for a task that is unhealthy, unchecked, staging or lost; otherwise None."""
    match task.state:
        case "unhealthy":
            return UNHEALTHY.finding(
                task.host, f"{'; '.join(task.health_failures)} ({_describe_health_checks(app, task)})", app=app.id
            )
        case "running" if app.health_checks:
            evidence = f"no result of a health check yet ({_describe_health_checks(app, task)})"
            return HEALTH_UNKNOWN.finding(task.host, evidence, app=app.id)
        case "staging":
            return STAGING.finding(task.host, f"{task.id}, since {task.staged_at}" if task.staged_at else task.id)
        case "lost" | "unreachable" as state:
            return LOST.finding(task.host, f"{task.id} is {state}")
    return None


def _describe_health_checks(app: MarathonApp, task: MarathonTask) -> str:
    """Describe the health checks of a task, such as `HTTP /health of web.1`."""
    checks = (f"{check.get('protocol', 'HTTP')} {check.get('path', '')}" for check in app.raw.get("healthChecks") or ())
    return f"{', '.join(map(str.strip, checks))} of {task.id}"


def explain_lock(site: Site, marathon: Marathon, locked: AppLocked, slaves: Callable[[], ClusterCapacity]) -> AppLocked:
    """Return the error `locked`, extended by what the locking deployments are doing and why they do not end.

    If this cannot be determined, return the error unchanged. `slaves` returns Mesos' slaves, like `slaves_of`.
    """
    lines: list[str] = []
    hint = locked.hint
    with suppress(ServiceError):
        for deployment in marathon.deployments():
            if deployment["id"] in locked.deployments:
                lines.append(_describe_deployment(deployment))
                hint = f"wait until it ends, or undo it: {rollback_command(site, marathon, deployment)}"
                for name in deployment["affectedApps"]:
                    lines += summarize(site, explain_app(marathon, name, slaves, since=deployment["version"]))
    message = "\n".join(dict.fromkeys([locked.message, *lines]))
    return AppLocked(message, hint, answer=locked.answer, deployments=locked.deployments) if lines else locked


def summarize(site: Site, findings: Iterable[Finding]) -> list[str]:
    """Return a line for each finding, with the name of its host and without its hint."""
    names = host_names(site)
    return [replace(item, subject=names.get(item.subject, item.subject)).summary for item in findings]


def _describe_deployment(deployment: Mapping[str, Any]) -> str:
    """Describe a running deployment by its start and its current step."""
    actions = ", ".join(
        f"{action['action']} of {action.get('app') or action.get('pod') or '?'}"
        for action in deployment["currentActions"]
    )
    step = f"step {deployment['currentStep']}/{deployment['totalSteps']}"
    return f"a deployment is running since {deployment['version']}, {step}: {actions or 'no action at the moment'}"
