"""GET_TASKS, DEACTIVATE_AGENT, DRAIN_AGENT and REACTIVATE_AGENT at `/api/v1`.

Source: `src/master/http.cpp` of Mesos 1.11.0. Its other calls, `mark_gone` and `max_grace_period` are not implemented.
GET_TASKS has only the ids, states and statuses of tasks.
"""

from collections.abc import Callable

from ..common.http import Json, Request, Response
from .http import not_allowed, ok, text
from .maintenance import Maintenance, machine_of
from .state import Cluster, RegisteredSlave
from .tasks import Task

CALLS = ("DEACTIVATE_AGENT", "DRAIN_AGENT", "REACTIVATE_AGENT")


class AgentCalls:
    """The calls of a leader. `store` writes fields of the registry."""

    def __init__(self, cluster: Cluster, maintenance: Maintenance, store: Callable[[Json], None]) -> None:
        self._cluster = cluster
        self._maintenance = maintenance
        self._store = store

    def serve(self, request: Request) -> Response:
        if request.method != "POST":
            return not_allowed(request, "POST")
        call = request.json()
        kind = call.get("type")
        if kind == "GET_TASKS":
            return ok({"type": kind, "get_tasks": self._list_tasks()})
        if kind not in CALLS:
            return text(501, f"the double does not implement {kind}")
        slave_id, cluster = call[kind.lower()]["agent_id"]["value"], self._cluster
        with cluster.lock:
            slave, deactivated = cluster.slaves.get(slave_id), dict(cluster.deactivated)
            if slave is None:
                return text(400, "Unknown agent")
            machine = machine_of(slave.info)
            if kind == "DRAIN_AGENT" and self._maintenance.is_scheduled(machine):
                where = f"Machine {machine['hostname']} ({machine['ip']})"
                return text(400, f"Agent {slave_id} is part of a maintenance schedule under {where}")
            if kind != "REACTIVATE_AGENT":
                deactivated[slave_id] = kind == "DRAIN_AGENT" or deactivated.get(slave_id, False)
            elif slave_id not in deactivated:
                return text(400, "Agent is not deactivated")
            elif cluster.drain_state(slave) == "DRAINING":
                return text(400, "Agent is still in the DRAINING state")
            else:
                del deactivated[slave_id]
        self._store({"deactivated": deactivated})
        with cluster.lock:
            cluster.deactivated = deactivated
            self.enforce(slave)
        return text(200)

    def _list_tasks(self) -> Json:
        """Return the tasks with their whole statuses, of which `Master::updateTask` clears only `data`."""

        def show(task: Task) -> Json:
            statuses = [{key: value for key, value in status.items() if key != "data"} for status in task.statuses]
            return {"task_id": {"value": task.id}, "state": task.state, "statuses": statuses}

        cluster = self._cluster
        with cluster.lock:
            frameworks = (*cluster.frameworks.values(), *cluster.completed)
            return {
                "tasks": [show(task) for slave in cluster.slaves.values() for task in slave.tasks.values()],
                "completed_tasks": [show(task) for framework in frameworks for task in framework.completed],
            }

    def enforce(self, slave: RegisteredSlave) -> None:
        """Withdraw the offers of a deactivated slave, and end the tasks of a drained one. Hold the cluster's lock."""
        cluster = self._cluster
        if slave.id in cluster.deactivated:
            for offer in [offer for offer in cluster.offers.values() if offer.slave is slave]:
                cluster.rescind(offer)
        if cluster.deactivated.get(slave.id):
            for framework_id, task_id in slave.tasks:
                slave.stream.send({"type": "KILL", "framework_id": framework_id, "task_id": task_id})
