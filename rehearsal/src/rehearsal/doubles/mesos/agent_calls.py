"""DEACTIVATE_AGENT, DRAIN_AGENT and REACTIVATE_AGENT at `/api/v1`.

Source: `src/master/http.cpp` of Mesos 1.11.0. Its other calls, `mark_gone` and `max_grace_period` are not implemented.
"""

from collections.abc import Callable

from ..common.http import Json, Request, Response
from .http import not_allowed, text
from .maintenance import Maintenance, machine_of
from .state import Cluster, RegisteredSlave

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

    def enforce(self, slave: RegisteredSlave) -> None:
        """Withdraw the offers of a deactivated slave, and end the tasks of a drained one. Hold the cluster's lock."""
        cluster = self._cluster
        if slave.id in cluster.deactivated:
            for offer in [offer for offer in cluster.offers.values() if offer.slave is slave]:
                cluster.rescind(offer)
        if cluster.deactivated.get(slave.id):
            for framework_id, task_id in slave.tasks:
                slave.stream.send({"type": "KILL", "framework_id": framework_id, "task_id": task_id})
