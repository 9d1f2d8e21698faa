"""The methods of the notebooks `drain_slaves` and `return_slaves`."""

from __future__ import annotations

import json
import shlex
import shutil
import subprocess
import time
from collections.abc import Mapping, Sequence
from copy import deepcopy
from functools import partial

import pandas as pd

from runbook.chapter import section
from runbook.errors import StepFailed
from runbook.operations.arguments import Validation
from runbook.operations.drain.placement import DrainForecast, Effect, TaskMove, moves_table
from runbook.operations.drain.steps import MovedTasks
from runbook.operations.operation import Operation, completeness
from runbook.remote.checks import CheckOutcome
from runbook.remote.modes import Mode, Status
from runbook.remote.results import StepResult
from runbook.remote.step import state_path
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.deployments import CHANGE, DEADLINE, ScaledApp
from runbook.services.marathon.diagnose import fit_table
from runbook.services.marathon.tables import task_state
from runbook.services.mesos.checks import Registrations, masters_of
from runbook.services.mesos.flags import SLAVE
from runbook.services.mesos.maintenance import MachineState, MaintenanceMode, is_idle
from runbook.services.mesos.tables import slaves_table
from runbook.site import HostParameters, Site
from runbook.steps import Absent, File, Service
from runbook.views.tables import Table
from runbook.wording import plural

DRAIN = "drain-slave"
"""The gate before the tasks of a slave are moved."""
INTERRUPT = "interrupt-tasks"
"""The gate before ending tasks that have no running replacement."""
SIZES = state_path("draining.json")
"""The file on a slave that holds each app's original instance count while the apps are scaled up. After a failure,
the next run (from any machine) uses it to tell surplus instances from desired ones."""


class SlaveOperation(Operation):
    """An operation that drains or returns slaves."""

    _deadline = DEADLINE  # seconds for each deployment

    def _drain(self, site: Site, host: HostParameters) -> None:
        """Move the tasks off a slave of `site`, and bring it down. Both gates are asked before the first change."""
        with masters_of(site) as masters:
            machine = MachineState.ask(masters.leader(), host)
            sizes = {} if machine.mode == "down" else self._sizes(host)
            moves = DrainForecast.ask(site).drain(host.name, sizes)
            interrupted = [move for move in moves if move.effect is not Effect.MOVES]
            if machine.mode != "down":
                evidence = moves_table(moves) if moves else pd.DataFrame({"host": [host.name]})
                self._ask(DRAIN, f"drain {host.name}, which runs {plural(len(moves), 'task')}", evidence)
                if interrupted:
                    question = f"end {plural(len(interrupted), 'task')} on {host.name} without a running replacement"
                    self._ask(INTERRUPT, question, moves_table(interrupted))
            self._api(MaintenanceMode(host, "draining"), masters)
            if machine.slave is not None and machine.mode != "down":
                self._move(host, machine.slave["id"], moves, sizes)
                self._await(
                    f"the tasks have left {host.name}", lambda: _runs_only_approved(site, host, interrupted), 30.0
                )
            self._api(MaintenanceMode(host, "down", [move.task for move in interrupted]), masters)
            self._await(f"{host.name} runs no task", lambda: is_idle(site, masters, host), self._deadline)

    def _move(self, host: HostParameters, slave_id: str, moves: Sequence[TaskMove], sizes: Mapping[str, int]) -> None:
        staying = frozenset(move.task for move in moves if move.effect is not Effect.MOVES)
        apps = sorted({move.app for move in moves if move.effect is Effect.MOVES})
        if apps:
            with Marathon.of(self.site) as marathon:
                sizes = {**{app: marathon.app(app)["instances"] for app in apps}, **sizes}
            self._on([host]).apply([File(SIZES, f"{json.dumps(sizes)}\n")])
        for app in apps:
            MovedTasks(self.site, app, sizes[app], host.name, slave_id, staying, deadline=self._deadline).run(self.mode)
        self._scale_back(host, {app: size for app, size in sizes.items() if app not in apps})

    def _return(self, host: HostParameters) -> None:
        """Undo `_drain`, wherever it stopped."""
        self._await(f"{host.name} answers", lambda: self._answers(host), self._deadline)
        with masters_of(self.site) as masters:
            self._api(MaintenanceMode(host, "up"), masters)
        self._on([host]).apply([Service(SLAVE)])
        self._await(f"{host.name} is registered", lambda: Registrations.ask(self.site).registered([host.name]))
        self._scale_back(host, self._sizes(host))
        self._await(f"{host.name} accepts tasks", lambda: _accepts_tasks(self.site, host), self._deadline)

    def _scale_back(self, host: HostParameters, sizes: Mapping[str, int]) -> None:
        """Remove the surplus that an interrupted drain left in these apps, and then the file `SIZES`."""
        for name, size in sizes.items():
            with Marathon.of(self.site) as marathon:
                app = marathon.find(name)
            if app is not None and app["instances"] > size:
                evidence = pd.DataFrame([{"host": host.name, "app": name, "now": app["instances"], "before": size}])
                self._ask(CHANGE, f"scale {name} back to {size}, and cancel its deployment if one runs", evidence)
                ScaledApp(self.site, name, size, force=True, deadline=self._deadline).run(self.mode)
        self._on([host]).apply([Absent(SIZES)])

    def _sizes(self, host: HostParameters) -> dict[str, int]:
        """Return the content of the file `SIZES`. Raises HostUnreachable and StepFailed."""
        try:
            return dict(json.loads(self._on([host]).read(SIZES)[host.name] or "{}"))
        except (ValueError, TypeError) as error:
            hint = "check the number of instances of each app, then remove the file"
            raise StepFailed(f"{host.name}: {SIZES} is damaged: {error}", hint) from error

    def _answers(self, host: HostParameters) -> CheckOutcome:
        self._sizes(host)
        return CheckOutcome(True, "it runs commands over SSH")


def _runs_only_approved(site: Site, host: HostParameters, approved: Sequence[TaskMove]) -> CheckOutcome:
    """Check that a slave runs only tasks whose interruption was approved."""
    ids = {move.task for move in approved}
    if others := [move for move in DrainForecast.ask(site).drain(host.name) if move.task not in ids]:
        text = f"{plural(len(others), 'task')} started there meanwhile"
        return CheckOutcome(False, text, moves_table(others), "drain it again")
    return CheckOutcome(True, f"{plural(len(ids), 'task')} left that cannot move" if ids else "none is left")


def _accepts_tasks(site: Site, host: HostParameters) -> CheckOutcome:
    """Check that a slave is active, and that the tasks which waited for its return have started."""
    registrations = Registrations.ask(site)
    outcome = registrations.registered([host.name])
    if registrations.state is None or not outcome.holds or not site.having("marathon"):
        return outcome
    slaves, slave_id = slaves_table(registrations.state), registrations.entries[host.name]["id"]
    with Marathon.of(site) as marathon:
        queue, tasks = marathon.queue(), marathon.tasks()
    waiting = [task["appId"] for task in tasks if task.get("slaveId") == slave_id and task_state(task) == "staging"]
    for app in (item["app"] for item in queue if item["count"] and not item["delay"]["timeLeftSeconds"]):
        fits = fit_table(app, slaves, [task for task in tasks if task["appId"] == app["id"]])["fits"]
        waiting += [app["id"]] if fits[slaves["id"] == slave_id].any() else []
    if waiting:
        hint = "read the log of Marathon's leader, and mesos-slave.INFO on the host"
        return CheckOutcome(False, f"{', '.join(sorted(set(waiting)))}: not started yet", hint=hint)
    return CheckOutcome(True, f"{slave_id} is active, and no task is waiting to start on it")


class DrainSlaves(SlaveOperation):
    """Take slaves out of service, one at a time. The inverse is `ReturnSlaves`."""

    number = "drain_slaves"
    title = "Drain slaves"
    needs = ("mesos_slave",)

    def configure(self, hosts: object = "", command: object = "", minutes: object = 5) -> None:
        """Set the slaves to drain, in their order, and the `minutes` that each deployment may take.

        `command` runs on this machine for each drained host, with its name and address as further arguments; the host
        is then returned before the next one is drained. Raises ParameterError.
        """
        with Validation() as validation:
            self._slaves = validation.hosts("hosts", hosts, self.site.having("mesos_slave"), "slave", required=True)
            self._deadline = 60 * validation.number("minutes", minutes)
            try:
                self._command = shlex.split(str(command or ""))
            except ValueError as error:
                validation.refuse("command", str(error).lower(), "quote its words as in a shell")
            else:
                if self._command and shutil.which(self._command[0]) is None:
                    message = f"{self._command[0]} is not an executable file on this machine"
                    validation.refuse("command", message, "name the program by its absolute path")

    @section("1", "Which tasks move where")
    def forecast(self) -> Table:
        """Return what becomes of each task of the slaves. Changes nothing. Raises ServiceError."""
        placement, moves = DrainForecast.ask(self.site), []
        for host in self._slaves:  # with a command, each host is back before the next one is drained
            moves += (deepcopy(placement) if self._command else placement).drain(host.name)
        interrupted = sum(move.effect is not Effect.MOVES for move in moves)
        return Table(moves_table(moves), f"{plural(len(moves), 'task')}, {interrupted} interrupted", states=("effect",))

    @section("2", "Drain, one slave at a time")
    def drain(self) -> Table:
        """Drain each slave; with a command, also run it and return the slave. Return the changes.

        Raises GateRefused, ApplyFailed, CheckFailed, StepFailed and ServiceError; later hosts are then not changed.
        """
        for host in self._slaves:
            if not self._stored(host.name):  # a resumed run does not repeat a command that succeeded
                self._drain(self.site, host)
                if self._command:
                    self._maintain(host)
            if self._command and self.mode is Mode.APPLY:
                self._return(host)
                self._await(f"{host.name} is back", partial(self._quorums_complete, host), self._deadline)
        return self._changes()

    def _quorums_complete(self, host: HostParameters) -> CheckOutcome:
        """Check that the host's other services are complete across the cluster: the command may reboot the host."""
        return completeness(self.site, [role for role in host.roles if role != "mesos_slave"])

    def _maintain(self, host: HostParameters) -> None:
        """Run the operator's command for a host. Raises StepFailed if it fails."""
        words, began = [*self._command, host.name, host.address], time.monotonic()
        if self.mode is not Mode.APPLY:
            StepResult(host.name, "command", Status.WOULD_CHANGE, f"{shlex.join(words)}, then return it").record()
            return
        self._await(f"the cluster can do without {host.name}", partial(self._quorums_complete, host), self._deadline)
        process = subprocess.run(
            words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace"
        )
        status = Status.FAILED if process.returncode else Status.CHANGED
        summary = f"{shlex.join(words)} exited with status {process.returncode}"
        output = "".join(f" {line}\n" for line in process.stdout.splitlines()[-200:])
        result = StepResult(host.name, "command", status, summary, output, time.monotonic() - began).record()
        if process.returncode:
            hint = f"{host.name} stays drained: repair it and run this again, or run the operation return_slaves"
            raise StepFailed(f"{result.summary}\n{result.diff}".rstrip(), hint)
        self._store(host.name, lambda: "maintained")


class ReturnSlaves(SlaveOperation):
    """Put drained slaves back into service. The inverse is `DrainSlaves`."""

    number = "return_slaves"
    title = "Return slaves"
    needs = ("mesos_slave",)

    def configure(self, hosts: object = "", minutes: object = 5) -> None:
        """Set the slaves to return, and the `minutes` to wait for each host and its tasks. Raises ParameterError."""
        with Validation() as validation:
            self._slaves = validation.hosts("hosts", hosts, self.site.having("mesos_slave"), "slave", required=True)
            self._deadline = 60 * validation.number("minutes", minutes)

    @section("1", "Return, one slave at a time")
    def bring_up(self) -> Table:
        """End the maintenance of each slave, and wait until it accepts tasks. Return the changes.

        Raises GateRefused, ApplyFailed, CheckFailed and ServiceError.
        """
        for host in self._slaves:
            self._return(host)
        return self._changes()

    @section("2", "State of the slaves")
    def slaves(self) -> Table:
        """Return all slaves with their resources and tasks."""
        return Registrations.ask(self.site).table()
