"""Take a slave out of service in Mesos, and return it.

| mode | up to Mesos 1.8 | from Mesos 1.9 on |
| --- | --- | --- |
| draining | a window in the maintenance schedule; offers continue | DEACTIVATE_AGENT; no offers |
| down | `/machine/down`: the slave ends its tasks, exits, and is refused | DRAIN_AGENT: it ends its tasks |
| up | `/machine/up`, or removal from the schedule | REACTIVATE_AGENT |

The two mechanisms exclude each other: DRAIN_AGENT refuses a slave whose machine is in the schedule.

Sources: recorded from Mesos 0.28.0 (maintenance.json); 'Operator HTTP API' of Mesos' documentation;
`src/master/http.cpp` and `readonly_handler.cpp`.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from runbook.errors import EndpointUnreachable, StepFailed
from runbook.remote.checks import CheckOutcome
from runbook.remote.diff import before_after
from runbook.remote.step import Change
from runbook.services.common.addresses import ip_of
from runbook.services.mesos.checks import Registrations
from runbook.services.mesos.client import Masters, MesosMaster, MesosSlave, slave_url
from runbook.site import HostParameters, Site
from runbook.steps.api import ApiStep
from runbook.wording import first, plural

MachineMode = Literal["up", "draining", "down"]
Json = Mapping[str, Any]

SCHEDULE = "/master/maintenance/schedule"


@dataclass(frozen=True)
class MachineState:
    """The maintenance state of one host, as the leader reports it.

    `slave`: its entry in the leader's state; None if it is not registered. `windows`: the whole schedule. `scheduled`:
    its id in the schedule, or None. `down`: the ids of all machines that are down.
    """

    slave: Json | None
    windows: Sequence[Json]
    scheduled: Json | None
    down: Sequence[Json]

    @classmethod
    def ask(cls, leader: MesosMaster, host: HostParameters) -> MachineState:
        """Ask the leader. Raises ServiceError."""
        ip = ip_of(host)
        slave = Registrations.of({host.name: f"{ip}:"}, leader.state()).entries.get(host.name)
        windows = leader.endpoint.get(SCHEDULE).json().get("windows", [])
        down = leader.endpoint.get("/master/maintenance/status").json().get("down_machines", [])
        # Mesos accepts any id, but it has an effect only if both hostname and IP are those that the slave announces.
        ids = [
            machine
            for window in windows
            for machine in window["machine_ids"]
            if machine.get("ip") == ip and "hostname" in machine
            if slave is None or machine["hostname"].lower() == slave["hostname"].lower()
        ]
        return cls(slave, windows, max(ids, key=lambda machine: machine in down, default=None), down)

    @property
    def mode(self) -> MachineMode:
        if self.scheduled is not None:
            return "down" if self.scheduled in self.down else "draining"
        if self.slave is None or not self.slave.get("deactivated"):
            return "up"
        return "down" if "drain_info" in self.slave else "draining"

    @property
    def has_agent_calls(self) -> bool:
        """Whether both the leader and the slave support DRAIN_AGENT, and the host is in no maintenance window."""
        slave = self.slave or {}
        return self.scheduled is None and "deactivated" in slave and "AGENT_DRAINING" in slave.get("capabilities", ())


@dataclass(frozen=True)
class MaintenanceMode(ApiStep[Masters, MachineState]):
    """The maintenance mode of a host's slave. The maintenance windows of other hosts are kept.

    A slave must be `draining` before it is set `down`; a slave that is `down` also counts as `draining`.
    `ending`: the ids of the tasks that the change ends, shown in its summary and diff.
    """

    service = "mesos"

    host: HostParameters
    desired: MachineMode
    ending: Sequence[str] = ()

    @property
    def label(self) -> str:
        return f"slave {self.host.name} {self.desired}"

    def read(self, client: Masters) -> MachineState:
        return MachineState.ask(client.leader(), self.host)

    def plan(self, state: MachineState) -> Change | None:
        if state.mode == self.desired or (state.mode, self.desired) == ("down", "draining"):
            return None
        path, body = self._request(state)
        summary = body["type"] if state.has_agent_calls else f"POST {path}"
        summary += f", which ends {first(self.ending, 3)}" if self.ending else ""
        ended = "".join(f"-task {task}\n" for task in self.ending)
        return Change(summary, before_after({"mode": (state.mode, self.desired)}) + ended)

    def apply(self, client: Masters, change: Change) -> None:
        path, body = self._request(self.read(client))
        client.leader().endpoint.request("POST", path, body=body)

    def _request(self, state: MachineState) -> tuple[str, Any]:
        """Return the path and body of the request that sets the mode. Raises StepFailed if there is no such slave."""
        if state.slave is not None and state.has_agent_calls:
            call = {"draining": "DEACTIVATE_AGENT", "down": "DRAIN_AGENT", "up": "REACTIVATE_AGENT"}[self.desired]
            return "/api/v1", {"type": call, call.lower(): {"agent_id": {"value": state.slave["id"]}}}
        if "down" in (state.mode, self.desired):
            return f"/master/machine/{self.desired}", [state.scheduled]
        if self.desired == "up":
            windows = [
                {**window, "machine_ids": others}
                for window in state.windows
                if (others := [machine for machine in window["machine_ids"] if machine != state.scheduled])
            ]
            return SCHEDULE, {"windows": windows}
        if state.slave is None:
            raise StepFailed(
                f"the slave of {self.host.name} is not registered, so the hostname that it announces is unknown",
                "start the slave (chapter 3), or skip this host: it receives no tasks while it is not registered",
            )
        machine = {"hostname": state.slave["hostname"], "ip": ip_of(self.host)}
        # Without a duration the window lasts until the slave is returned.
        window = {"machine_ids": [machine], "unavailability": {"start": {"nanoseconds": time.time_ns()}}}
        return SCHEDULE, {"windows": [*state.windows, window]}


def is_idle(site: Site, masters: Masters, host: HostParameters) -> CheckOutcome:
    """Check that a slave that was brought down has ended its tasks. Raises ServiceError."""
    hint = f"read mesos-slave.INFO on {host.name}"
    if (entry := MachineState.ask(masters.leader(), host).slave) is not None:
        state = entry.get("drain_info", {}).get("state", "still registered")
        return CheckOutcome(state == "DRAINED", f"{entry['id']} is {state}", hint=hint)
    # The leader removes the slave at once; the slave exits when its executors have ended.
    with MesosSlave(slave_url(site, host), name=host.name) as slave:
        try:
            executors = sum(len(framework["executors"]) for framework in slave.state()["frameworks"])
        except EndpointUnreachable:
            return CheckOutcome(True, "the leader has removed the slave, and its port is closed")
    return CheckOutcome(not executors, f"the slave runs {plural(executors, 'executor')}", hint=hint)
