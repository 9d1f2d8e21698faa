"""Find out why Marathon or one of its apps does not work. Each finding has a cause, evidence and a hint.

- `KNOWN`: known failures in the log of Marathon.
- `explain`: why an app has too few healthy instances, from its last failure, its tasks, the queue and the slaves.
- `explain_lock`: what the deployments that lock an app are doing, and why they do not end.

Sources: Marathon's bin/marathon-framework, and 'Framework ID' of its documentation; ZooKeeper's Administrator's Guide
(jute.maxbuffer); scallop.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from runbook.errors import AppLocked, ServiceError
from runbook.findings import Finding, Findings
from runbook.secrets import mask
from runbook.services.common.known_failures import FailureKey, KnownFailure, find_failures, select
from runbook.services.marathon.apps import app_id
from runbook.services.marathon.capacity import AppPlacement, Shortage
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.fit import Slaves, as_capacity
from runbook.services.marathon.fit import slaves_of as slaves_of
from runbook.services.marathon.model import AnyApp, MarathonApp, MarathonTask
from runbook.services.marathon.rollback import rollback_hint
from runbook.services.marathon.tables import seconds
from runbook.services.mesos.diagnose import KNOWN as KNOWN_OF_MESOS
from runbook.wording import plural

# known failures in logs

REGISTRATION: tuple[KnownFailure, ...] = select(
    KNOWN_OF_MESOS, FailureKey.FRAMEWORK_UNREACHABLE, FailureKey.BOUND_TO_LOOPBACK, FailureKey.OWN_PORT_TAKEN
)
"""Known failures that keep a framework from registering. They appear in its own log or in the leading master's."""

NEW_FRAMEWORK_ID = (
    "end the old tasks that still run, which interrupts their apps, or they will run twice on the same data; then "
    "restart the leading instance, which registers with a new id; if it keeps the old id, as later versions do, "
    "follow 'Framework ID' of Marathon's documentation"
)
"""The hint if Mesos has removed the framework."""

KNOWN: tuple[KnownFailure, ...] = (
    KnownFailure(
        "unknown flag",
        re.compile(r"Unknown option '"),
        cause="a file in /etc/marathon/conf or a variable MARATHON_* names a flag that Marathon does not have",
        hint="move that file elsewhere (mv it to /root/), or remove the variable from /etc/default/marathon",
        source="scallop; bin/marathon-framework",
    ),
    KnownFailure(
        "invalid value of a flag",
        re.compile(r"Bad arguments for option '"),
        cause="a flag is given twice (by a file and by a variable MARATHON_*), or its value has the wrong type",
        hint="correct the variable in /etc/default/marathon, or up to 1.4 the file in /etc/marathon/conf",
        source="scallop; bin/marathon-framework",
    ),
    KnownFailure(
        "no master configured",
        re.compile(r"Required option 'master' not found"),
        cause="no file or variable that this package of Marathon reads has the address of the masters",
        hint="check that marathon.version is the installed one, and run section 4.2, which sets the flag",
        source="scallop; bin/marathon-framework",
    ),
    KnownFailure(
        "no Java",
        re.compile(r"java: (?:command )?not found|UnsupportedClassVersionError"),
        cause="Java is missing on the host, or older than version 8, which Marathon needs",
        hint="install Java 8 (yum install java-1.8.0-openjdk-headless)",
        source="bin/marathon-framework; Marathon's 'Setup'",
    ),
    KnownFailure(
        "Marathon does not find the native library of Mesos",
        re.compile(r"UnsatisfiedLinkError|[Ff]ailed to load native Mesos library|Failed to load libmesos"),
        cause="libmesos.so, which Marathon uses to talk to Mesos, is missing on the host",
        hint="install the package mesos there (chapter 2); its services may stay disabled",
        source="Mesos' Java binding, MesosNativeLibrary.java",
    ),
    KnownFailure(
        "znode too large",
        re.compile(
            r"Len error|Packet len\d* is out of range|jute\.maxbuffer|(?:ConnectionLoss|store).{0,200}group:root"
        ),
        cause="a znode of Marathon (group:root, or a deployment) exceeds ZooKeeper's limit of about 1 MB",
        hint="keep it below 400 KB: fewer apps and labels, shorter commands, --zk_max_versions of 3, zk_compression",
        source="ZooKeeper's Administrator's Guide, jute.maxbuffer",
    ),
    KnownFailure(
        "ZooKeeper unreachable",
        re.compile(
            r"[Uu]nable to connect to Zoo[Kk]eeper|KeeperErrorCode = ConnectionLoss(?!.*group:root)"
            r"|Session 0x0 for server null, unexpected error"
        ),
        cause="ZooKeeper does not answer at an address in Marathon's flag zk; without any, 1.1 opens no HTTP port",
        hint="run the check of chapter 1",
        source="the log of Marathon 1.1.1; Marathon's Main.scala",
    ),
    KnownFailure(
        "invalid address of ZooKeeper",
        re.compile(r"expected host:port for zk servers|Validation failure for 'zk' option|is not of the form zk://"),
        cause="Marathon's flag zk has an address without a port, or no path",
        hint="run section 4.2, which writes zk://HOST:PORT,HOST:PORT/PATH",
        source="the log of Marathon 1.1.1",
    ),
    KnownFailure(
        "framework failed over",
        re.compile(r"Error: Framework failed over"),
        cause="another instance registered as the leader while this one was paused or cut off, so this one exited",
        hint="wait: systemd restarts it; keep the znode framework:id, although the log suggests deleting it",
        source="the log of Marathon 1.1.1",
    ),
    KnownFailure(
        "framework removed",
        re.compile(r"Framework has been removed"),
        cause="Mesos removed the framework: by a teardown, or after Marathon was away longer than its failover_timeout",
        hint=NEW_FRAMEWORK_ID,
        source="Marathon's 'Framework ID'; MarathonScheduler.scala",
    ),
    KnownFailure(
        "framework id missing",
        re.compile(r"Refusing to create a new Framework ID"),
        cause="Marathon has instances in its state, but the znode with its framework id is gone",
        hint="store the id that Mesos lists for Marathon with its storage tool ('Framework ID' of its documentation)",
        source="Marathon 1.8.222, 'Framework ID' of its documentation",
    ),
    KnownFailure(
        "state of a later version",
        re.compile(r"Migration from .* is not supported as it is newer"),
        cause="a later version of Marathon has written the state in ZooKeeper",
        hint="install that version again; an earlier one needs a backup of the state from before the upgrade",
        source="Marathon 1.8.222, Migration.scala",
    ),
    KnownFailure(
        "state too old",
        re.compile(r"Migration from versions < .* not supported"),
        cause="the state in ZooKeeper is too old for this version of Marathon",
        hint="install the previous version again, and upgrade through the version that the line names",
        source="Marathon 1.1.1 and 1.8.222, Migration.scala",
    ),
    KnownFailure(
        "migration unfinished",
        re.compile(r"Migration is already in progress"),
        cause="a migration of the state is running, or was interrupted and has left it half changed",
        hint="if no instance migrates, restore the backup of the state; removing the znode alone keeps the damage",
        source="Marathon 1.8.222, ZkPersistenceStore.scala",
    ),
    KnownFailure(
        "libmesos too old",
        re.compile(r"libmesos version .* is incompatible with minimum required"),
        cause="the package mesos on this host is older than this version of Marathon requires",
        hint="upgrade Mesos first, or set marathon.version to an earlier one",
        source="Marathon 1.8.222, Main.scala",
    ),
    KnownFailure(
        "leadership lost",
        re.compile(r"Lost leadership; crashing"),
        cause="the leader abdicated, or its ZooKeeper session ended, and it exited",
        hint="wait: systemd restarts it within 60 s; if it recurs, check ZooKeeper and the load of the host",
        source="Marathon 1.8.222: its election service, and marathon.systemd.service",
    ),
    KnownFailure(
        "out of memory",
        re.compile(r"java\.lang\.OutOfMemoryError"),
        cause="Marathon has used up its heap, or the threads of its user",
        hint="raise -Xmx in JAVA_OPTS of /etc/default/marathon, and add JAVA_OPTS to marathon.allowed_flags",
        source="the JVM",
    ),
    KnownFailure(
        "ZooKeeper denies access",
        re.compile(r"KeeperErrorCode = (?:NoAuth|AuthFailed)"),
        cause="the ACL of Marathon's znodes does not admit it; 1.1.1 ignores the credentials in its flag zk",
        hint=(
            "for 1.1.1 open the ACL of its znodes, and for later versions use the credentials with which they were "
            "created; do not remove the znodes: they hold all apps"
        ),
        source="the log of Marathon 1.1.1; ZooKeeper, KeeperException.java",
    ),
    *REGISTRATION,
)
"""The known failures in Marathon's log, which includes the messages of systemd and of the start script."""


# an app that does not run as it should

STUCK = "a deployment does not end, although all tasks are new and well"


def explain_app(
    marathon: Marathon, name: str, slaves: Callable[[], Slaves] | None = None, *, since: str | None = None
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
    of_deployments = [
        finding
        for deployment in deployments
        for finding in _explain_actions(MarathonApp.of(app), deployment, marathon.url)
    ]
    try:
        findings = [*explain(app, queue, slaves() if slaves else None, since=since), *of_deployments]
    except ServiceError as error:
        unknown = Finding("", "Mesos does not answer", error.message, error.hint or "")
        findings = [*explain(app, queue, since=since), *of_deployments, unknown]
    return Findings(app_id(name), tuple(findings))


def _explain_actions(app: MarathonApp, deployment: Mapping[str, Any], url: str) -> Iterator[Finding]:
    """Explain why the current actions of a deployment on an app do not end, if its tasks do not show the cause."""
    hosts = {task.id: task.host for task in app.instance_tasks}
    for action in (action for action in deployment["currentActions"] if action.get("app") == app.id):
        unready = [result for result in action.get("readinessCheckResults") or () if not result["ready"]]
        for result in unready:
            host = hosts.get(result["taskId"], "")
            hint = "request the path of the check at the task's port, and read the task's output"
            yield Finding(host, "a task is not ready", f"{result['taskId']}: {result['name']} fails", hint)
        if action["action"] == "RestartApplication" and not unready and _are_replaced(app, deployment["version"]):
            hint = (
                "if this lasts, end it without a rollback: "
                f"curl -X DELETE '{url}/v2/deployments/{deployment['id']}?force=true'"
            )
            yield Finding("", STUCK, f"{deployment['id']}: 1.1.1 can lose count when its leader changes", hint)


def _are_replaced(app: MarathonApp, since: str) -> bool:
    good = "healthy" if app.health_checks else "running"
    new = [task for task in app.instance_tasks if task.state == good and not task.is_before(since)]
    return len(new) == len(app.instance_tasks) == app.instances


def explain(
    app: AnyApp, queue: Iterable[Mapping[str, Any]], slaves: Slaves | None = None, *, since: str | None = None
) -> Findings:
    """Explain why an app does not run as it should.

    `app` is the answer of `Marathon.app`, `queue` that of `Marathon.queue`, and `slaves` that of `slaves_of`. Without
    `slaves`, free resources are not examined. Failures before `since`, a time in ISO 8601 such as the version of an
    app, are ignored.
    """
    app = MarathonApp.of(app)
    item = next((item for item in queue if item["app"]["id"] == app.id), None)
    delay = item["delay"]["timeLeftSeconds"] if item else 0
    findings: list[Finding] = []
    failure = app.raw.get("lastTaskFailure")
    if failure and (seconds(failure["timestamp"]) or 0.0) >= (seconds(since) or 0.0):
        findings.append(_explain_failure(failure, delay))
    if item and slaves is not None and not delay:
        findings += _explain_waiting(as_capacity(slaves).place(app), item["count"])
    elif item and not findings:
        evidence = f"{plural(item['count'], 'task')} to be launched, next attempt in {delay} s"
        findings.append(Finding("", "tasks wait to be launched", evidence, "check which slave has room for one"))
    findings += (finding for task in app.tasks if (finding := _explain_task(app, task)))
    if not app.deployments and app.outdated:
        evidence = f"{plural(len(app.outdated), 'task')}, and no deployment replaces them"
        hint = "restart the app" if app.instances else "wait: Marathon ends them within 5 minutes"
        findings.append(Finding("", "tasks run an earlier definition", evidence, hint))
    return Findings(app.id, tuple(findings))


def _explain_failure(failure: Mapping[str, Any], delay: float) -> Finding:
    message = mask(failure.get("message") or "(no message)")
    evidence = f"{failure['state']}: {message} ({failure['taskId']})"
    if delay:
        evidence += f"; next attempt in {delay} s"
    if known := find_failures([message], KNOWN_OF_MESOS):
        return Finding(failure["host"], known[0].failure.cause, evidence, known[0].failure.hint)
    hint = "read stderr in the task's sandbox (Mesos web UI), and correct the command or the image"
    if "Failed to launch container: discarded" in message:
        hint = "pulling its image took longer than executor_registration_timeout: load it in advance (chapter 5)"
    elif message in ("Abnormal executor termination", "Executor terminated"):
        hint = "Mesos 0.28 gives the cause only in the slave's log; a Docker task needs the containerizer docker there"
    elif "status 137" in message or "signal Killed" in message:
        hint = "it was killed, often for lack of memory: look for oom-killer in dmesg on that host, and raise mem"
    return Finding(failure["host"], "tasks fail", evidence, hint)


def _explain_task(app: MarathonApp, task: MarathonTask) -> Finding | None:
    match task.state:
        case "unhealthy":
            hint = "read the task's output; if it starts slowly, raise gracePeriodSeconds"
            return Finding(task.host, "a task is not healthy", f"{task.id}: {'; '.join(task.health_failures)}", hint)
        case "running" if app.health_checks:
            evidence = f"{task.id}: no result of a health check yet"
            hint = "check that Marathon's hosts reach the task's port, and that it listens on all addresses"
            return Finding(task.host, "the health of a task is unknown", evidence, hint)
        case "staging":
            evidence = f"{task.id}, since {task.staged_at}" if task.staged_at else task.id
            hint = "check whether its image is still being pulled; load it in advance (chapter 5)"
            return Finding(task.host, "a task is still starting", evidence, hint)
        case "lost" | "unreachable" as state:
            hint = "start its host, or wait until Marathon replaces the task"
            return Finding(task.host, f"a task is {state}", task.id, hint)
    return None


def _explain_waiting(placement: AppPlacement, count: int) -> Iterator[Finding]:
    """Explain why tasks still wait although their launch delay is over."""
    waiting = f"{plural(count, 'task')} to be launched"
    if not placement.slaves:
        yield Finding("", "no slave is registered", waiting, "start the slaves (chapter 3)")
    elif fitting := placement.hosts(True):
        evidence = f"{waiting}; there is room on {', '.join(fitting)}"
        hint = "wait: Mesos may offer it to another framework first, and Marathon declines offers for 2 min at a time"
        yield Finding("", "Marathon waits for an offer", evidence, hint)
    else:
        for fit in placement.slaves:
            if fit.lacks:
                hint = _MAKE_ROOM[min(lack.kind for lack in fit.lacks)]
                yield Finding(fit.slave.hostname, "an instance does not fit", fit.reason, hint)
            else:
                hint = "check the slave's GPUs, fault domain and reservations, and Marathon's log"
                yield Finding(fit.slave.hostname, "unknown whether an instance fits", fit.reason, hint)


_MAKE_ROOM = {
    Shortage.INACTIVE: "start the slave, or find out why it is disconnected from the master (chapter 3)",
    Shortage.FOREIGN_PORT: "set hostPort to 0: Mesos then assigns a port of its ranges",
    Shortage.USED_PORT: "set hostPort to 0: a fixed port allows one instance per host",
    Shortage.ROLES: "add a slave for the app's roles, or change its acceptedResourceRoles or Marathon's mesos_role",
    Shortage.MISREAD: "give the attribute a text as its value, such as r1 (this resets the slave), or upgrade Marathon",
    Shortage.CONSTRAINT: "relax the constraint, or reduce the number of instances",
    Shortage.AMOUNT: "reduce cpus or mem of the app, end other tasks there, or add a slave",
}


# an app that is locked


def explain_lock(marathon: Marathon, locked: AppLocked, slaves: Callable[[], Slaves]) -> AppLocked:
    """Return the error `locked`, extended by what the locking deployments are doing and why they do not end.

    If this cannot be determined, return the error unchanged. `slaves` returns Mesos' slaves, like `slaves_of`.
    """
    findings: list[Finding] = []
    with suppress(ServiceError):
        for deployment in marathon.deployments():
            if deployment["id"] in locked.deployments:
                findings.append(_explain_deployment(deployment, marathon))
                for name in deployment["affectedApps"]:
                    findings += explain_app(marathon, name, slaves, since=deployment["version"])
    if not findings:
        return locked
    message = f"{locked.message}\n{Findings('the lock', tuple(dict.fromkeys(findings)))}"
    return AppLocked(message, locked.hint, answer=locked.answer, deployments=locked.deployments)


def _explain_deployment(deployment: Mapping[str, Any], marathon: Marathon) -> Finding:
    actions = ", ".join(
        f"{action['action']} of {action.get('app') or action.get('pod') or '?'}"
        for action in deployment["currentActions"]
    )
    step = f"step {deployment['currentStep']}/{deployment['totalSteps']}"
    evidence = f"{deployment['id']} since {deployment['version']}, {step}: {actions or 'no action at the moment'}"
    hint = f"wait until it ends, or {rollback_hint(marathon, deployment)}"
    return Finding("", "a deployment is running", evidence, hint)
