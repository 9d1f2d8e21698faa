"""Tasks that Marathon counts as running, on a slave that the leading master has no contact with.

A newly elected master lists a slave only once it has registered again. Until `slave_reregister_timeout` has passed it
neither reports the tasks of a missing slave as lost nor answers Marathon's questions about them, so they are not
replaced.

Source: recorded from Mesos 0.28.0 ("Dropping reconciliation of task … because there are transitional slaves").
"""

from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime

from runbook._util.wording import first, plural
from runbook.cluster.causes import Kind, KnownCause
from runbook.services.marathon.model import MarathonTask
from runbook.services.marathon.tables import Task
from runbook.services.mesos.flags import duration
from runbook.services.mesos.model import ClusterState
from runbook.views.findings import Finding

STRANDED = KnownCause(
    "app.tasks-stranded",
    "Marathon counts tasks that may be dead",
    hint="if {host} is up, start its slave; otherwise these apps lack instances until the tasks are replaced",
    source="recorded from Mesos 0.28.0: leader-host-lost.log",
    kind=Kind.EFFECT,
)


def stranded_tasks(
    state: ClusterState, tasks: Iterable[Task], names: Mapping[str, str], time: float
) -> Iterator[Finding]:
    """Yield a finding for each slave with tasks of Marathon that is not connected in the leader's `state`.

    `names` maps addresses to host names. `time` is the present, in seconds since 1970.
    """
    connected = {slave.id: slave.is_connected for slave in state.slaves}
    apps: dict[tuple[str, bool], list[str]] = {}
    for task in map(MarathonTask.of, tasks):
        if task.is_instance and task.slave_id and not connected.get(task.slave_id):
            apps.setdefault((names.get(task.host, task.host), task.slave_id in connected), []).append(task.app)
    for (host, is_slave_listed), task_apps in sorted(apps.items()):
        subject = (
            f"Marathon lists {plural(len(task_apps), 'task')} ({first(sorted(set(task_apps)), 3)}) on a slave that"
        )
        if is_slave_listed:
            evidence = f"{subject} does not answer the leader; Mesos gives up on it after its ping timeout"
        else:
            evidence = f"{subject} the leader does not list; {_describe_removal_time(state, time)}"
        yield STRANDED.finding(host, evidence)


def _describe_removal_time(state: ClusterState, time: float) -> str:
    """Return a phrase on when the leader gives up on a slave that has not registered since the election, or has."""
    flags = state.flags
    timeout = flags.get("agent_reregister_timeout") or flags.get("slave_reregister_timeout") or "10mins"
    end = datetime.fromtimestamp(state.elected_time or time, UTC) + duration(timeout)
    if end.timestamp() > time:
        return f"Mesos gives up on it at {end:%H:%M} UTC"
    return "Mesos has given up on it, and Marathon replaces them at its next reconciliation"
