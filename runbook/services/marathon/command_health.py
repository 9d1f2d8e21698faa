"""The results of COMMAND health checks that a new leader of Marathon lacks.

The executor runs such a check, and reports a success only once. A leader that is elected later lists the task without
a result, also after a reconciliation. The leading master of Mesos still has that result in the task's last status.

Source: recorded from Marathon 1.1.1 and Mesos 1.0.4 (tests/payloads/upgrade-to-1.0.4).
"""

from collections.abc import Mapping

from runbook.cluster.cluster import Cluster
from runbook.errors import SecretError, ServiceError
from runbook.services.marathon.definitions import App
from runbook.services.marathon.model import MarathonApp
from runbook.services.mesos.questions import leader_state
from runbook.site import Site


def lacks_results(app: App) -> bool:
    """Return whether an app without a deployment has only COMMAND checks, and a running task without a result."""
    listed = MarathonApp.of({**app, "tasks": ()})  # the counts suffice, and an app may have thousands of tasks
    protocols = {check.protocol for check in listed.health_checks}
    return protocols == {"COMMAND"} and not listed.deployments and listed.healthy + listed.unhealthy < listed.running


def health_in_mesos(site: Site) -> dict[str, bool]:
    """Return whether each running task is healthy, by id. Without a leading master, none is known.

    Tasks on a disconnected slave are omitted: the master keeps their last status, which may be stale.
    """
    try:
        state = leader_state(Cluster(site))
    except SecretError, ServiceError:
        return {}
    disconnected = {slave.id for slave in state.slaves if not slave.is_connected}
    running = (task for task in state.all_tasks if task.state == "TASK_RUNNING" and task.slave_id not in disconnected)
    return {task.id: task.healthy for task in running if task.healthy is not None}


def with_results(app: App, health: Mapping[str, bool]) -> App:
    """Return a copy of an app in which tasks without a health result get that of `health`, and are counted."""
    completed = {**app, "tasks": []}
    for task in app["tasks"]:
        if any(task.get("healthCheckResults") or ()) or task["id"] not in health:
            completed["tasks"].append(task)
            continue
        alive = health[task["id"]]
        result = {"alive": alive, "lastFailureCause": None if alive else "its command failed"}
        completed["tasks"].append({**task, "healthCheckResults": [result]})
        count = "tasksHealthy" if alive else "tasksUnhealthy"
        completed[count] = completed.get(count, 0) + 1
    return completed
