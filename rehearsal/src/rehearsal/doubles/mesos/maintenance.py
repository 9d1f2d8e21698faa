"""The maintenance schedule, and the machines that are down. Both are stored in the registry.

Sources: tests/payloads/mesos-0.28.0/nine-chapters/maintenance.json and answers.json;
operations/machine-unknown-to-the-master.txt.
"""

import json
from collections.abc import Callable

from ..common.http import Json, Request, Response
from .http import not_allowed, ok, text
from .registrar import Registrar


def machine_of(slave_info: Json) -> Json:
    """Return the id of a slave's machine. An id with only one of the two fields matches no slave."""
    return {"hostname": slave_info["hostname"], "ip": slave_info["ip"]}


class Maintenance:
    """The endpoints for maintenance.

    `store` writes fields of the registry, `shut_down` removes a machine's slaves, and `with_slaves` returns the
    machines on which a slave is registered.
    """

    def __init__(
        self,
        registrar: Registrar,
        store: Callable[[Json], None],
        shut_down: Callable[[Json], None],
        with_slaves: Callable[[], list[Json]] = list,
    ) -> None:
        self._registrar = registrar
        self._store = store
        self._shut_down = shut_down
        self._with_slaves = with_slaves

    @property
    def down(self) -> list[Json]:
        return list(self._registrar.registry.get("down", ()))

    def is_scheduled(self, machine: Json) -> bool:
        return any(machine in window["machine_ids"] for window in self._windows)

    @property
    def _windows(self) -> list[Json]:
        return list(self._registrar.registry.get("windows", ()))

    @property
    def _draining(self) -> list[Json]:
        return [machine for machine in _machines(self._windows) if machine not in self.down]

    def schedule(self, request: Request) -> Response:
        if request.method == "GET":
            return ok({"windows": self._windows} if self._windows else {})
        windows = request.json().get("windows", [])
        if dropped := [machine for machine in self.down if machine not in _machines(windows)]:
            return _refusal(dropped[0], "is deactivated and cannot be removed from the schedule")
        self._store({"windows": windows})
        return text(200)

    def status(self, request: Request) -> Response:
        lists = {"draining_machines": [{"id": machine} for machine in self._draining], "down_machines": self.down}
        return ok({name: machines for name, machines in lists.items() if machines})

    def bring_down(self, request: Request) -> Response:
        if request.method != "POST":
            return not_allowed(request, "POST")
        machines = json.loads(request.body)
        if others := [machine for machine in machines if machine not in self._draining]:
            return self._wrong_mode(others[0], "is not in DRAINING mode and cannot be brought down")
        self._store({"down": self.down + machines})
        for machine in machines:
            self._shut_down(machine)
        return text(200)

    def bring_up(self, request: Request) -> Response:
        if request.method != "POST":
            return not_allowed(request, "POST")
        machines = json.loads(request.body)
        if others := [machine for machine in machines if machine not in self.down]:
            return self._wrong_mode(others[0], "is not in DOWN mode and cannot be brought up")
        windows = [
            window | {"machine_ids": left}
            for window in self._windows
            if (left := [machine for machine in window["machine_ids"] if machine not in machines])
        ]
        self._store({"windows": windows, "down": [machine for machine in self.down if machine not in machines]})
        return text(200)

    def _wrong_mode(self, machine: Json, reason: str) -> Response:
        """Return the refusal of a change of mode. Only a machine with a slave or a window has a mode."""
        known = machine in _machines(self._windows) or machine in self._with_slaves()
        return _refusal(machine, reason if known else "is not part of a maintenance schedule")


def _machines(windows: list[Json]) -> list[Json]:
    return [machine for window in windows for machine in window["machine_ids"]]


def _refusal(machine: Json, reason: str) -> Response:
    return text(400, f"Machine '{ok(machine).body.decode()}' {reason}")
