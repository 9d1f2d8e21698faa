"""Drain slaves and return them to service: the sections of the notebooks `drain_slaves` and `return_slaves`."""

import shlex
from collections.abc import Collection, Mapping, Sequence
from copy import deepcopy
from functools import partial
from itertools import takewhile

from runbook._util.wording import first, plural
from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckOutcome, Precondition, unmet
from runbook.engine.gates.limit import part_of_a_change
from runbook.engine.gates.request import GateRequest
from runbook.engine.modes import Mode, Status
from runbook.engine.results import StepResult
from runbook.errors import CheckFailed, StepFailed
from runbook.events import Note, emit_note
from runbook.operations.drain.command import LABEL, command_lock, refuse_running_commands, run_command
from runbook.operations.drain.placement import DrainForecast, Effect, moves_table
from runbook.operations.drain.plan import DrainPlan, scaling_back
from runbook.operations.drain.quorums import can_do_without, takes_part
from runbook.operations.drain.settings import survive_restart
from runbook.operations.drain.steps import MovedTasks, ScaledBack, started_slave
from runbook.operations.drain.surplus import OriginalSizes, Scaling, Surplus
from runbook.operations.operation import Operation
from runbook.records.conclusion import Conclusion
from runbook.run.chapter import section
from runbook.secrets import mask
from runbook.services.common.daemon.addresses import ip_of
from runbook.services.common.daemon.containers import refuse_containers
from runbook.services.common.sections import require_systemd
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.apps.deployments import DEADLINE
from runbook.services.marathon.apps.next_start import require_images
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.model import MarathonApp, MarathonTask
from runbook.services.mesos.client import Masters, masters_of
from runbook.services.mesos.questions import slave_registrations
from runbook.services.mesos.slave.forecast import forecasts
from runbook.services.mesos.slave.maintenance import MachineState, MaintenanceMode, is_idle
from runbook.site import HostParameters, Site
from runbook.site.arguments import LocalCommand, OperationArguments, Positive, SlaveNames
from runbook.site.roles import CLUSTER_ROLES
from runbook.views.tables import Table

REGISTRATION = 60.0
"""Seconds to wait for a slave that is not active. After a failover of the masters it registers again within seconds."""
_BY_HAND = "use Mesos' endpoints for maintenance, and stop and start the container by hand"


class SlaveOperation(Operation):
    """An operation that drains or returns slaves."""

    _deadline = DEADLINE  # seconds for each deployment
    _planned: tuple[str, ...] = ()  # outside apply mode: the hosts that an apply would have drained by now

    def _drain_slave(self, site: Site, host: HostParameters) -> DrainPlan:
        """Get approval, move the tasks off a slave of `site`, and set its maintenance mode to down. Return the plan.
        Outside apply mode, add the host to `_planned` instead of changing it.
        """
        hosts = self.on([host])
        with masters_of(site) as masters, part_of_a_change():  # the gates show the whole drain
            plan = self.agree(lambda: self._plan_drain(site, masters, host), DrainPlan.requests)
            self.run_step(MaintenanceMode(host, "draining"), masters)
            if not plan.is_down:
                self._move_tasks(site, host, plan)
            self.run_step(MaintenanceMode(host, "down", [move.task for move in plan.interrupted], hosts=hosts), masters)
            self.wait_until(f"{host.name} runs no task", lambda: is_idle(masters, host, hosts), self._deadline)
        if self.mode is not Mode.APPLY:
            self._planned = (*self._list_planned_before(host), host.name)
        return plan

    def _plan_drain(self, site: Site, masters: Masters, host: HostParameters) -> DrainPlan:
        """Return the plan for draining a slave now. Raises CheckFailed or StepFailed if that is not safe."""
        machine = MachineState.ask(masters.leader(), host)
        if machine.mode == "down":
            return DrainPlan(host.name, is_down=True)
        self._require_in_plan_and_apply(survive_restart(self.on([host]), host, ["mesos_slave"]))
        if not machine.is_active or len(machine.connected) > 1:
            probe = partial(self._check_drainable, masters, host)
            self._require_in_plan_and_apply(Precondition(f"{host.name} can be drained", probe, REGISTRATION))
        forecast = DrainForecast.ask(site)
        surpluses = _find_surpluses(self._read_original_sizes(host), forecast, host)
        for earlier in self._list_planned_before(host):
            forecast.drain(earlier)
        moves = forecast.drain(host.name, {app: surplus.before for app, surplus in surpluses.items()})
        plan = DrainPlan(host.name, forecast.slave_id(host.name), moves, forecast.apps, surpluses)
        if self.mode is not Mode.VERIFY:
            require_images(site, forecast.apps_of(moves), without=[host.name, *self._list_planned_before(host)])
        if plan.moving:
            self._refuse_other_surplus(site, masters, host, {move.app for move in plan.moving}, forecast)
        return plan

    def _refuse_other_surplus(
        self, site: Site, masters: Masters, host: HostParameters, apps: set[str], forecast: DrainForecast
    ) -> None:
        """Raise CheckFailed if another drain has left one of `apps` scaled up: this drain would keep that size."""
        draining, entries = masters.leader().draining(), slave_registrations(Cluster(site)).slaves
        for other in site.having("mesos_slave"):
            if other.name in entries and other.name not in (host.name, *self._list_planned_before(host)):
                is_draining = ip_of(other) in draining or entries[other.name].deactivated
                if is_draining and (
                    raised := apps & _find_surpluses(self._read_original_sizes(other), forecast, other).keys()
                ):
                    message = f"the unfinished drain of {other.name} has left {', '.join(sorted(raised))} scaled up"
                    raise CheckFailed(
                        message, f"first drain {other.name} again, or undo its drain with the operation return_slaves"
                    )

    def _list_planned_before(self, host: HostParameters) -> tuple[str, ...]:
        """Return the hosts that an apply would have drained before `host`; none in apply mode."""
        return tuple(takewhile(lambda name: name != host.name, self._planned))

    def _check_drainable(self, masters: Masters, host: HostParameters) -> CheckOutcome:
        """Check that the slave is active or the host runs nothing, and that Mesos lists or has scheduled the host."""
        machine = MachineState.ask(masters.leader(), host)
        outcome = machine.accounts_for_tasks(self.on([host]), host.name)
        if outcome.holds and machine.slave is None and machine.scheduled is None:
            hint = "start the slave (chapter 3), or skip this host: it receives no tasks while it is not registered"
            return CheckOutcome(False, "its slave is not registered, so its hostname in Mesos is unknown", hint=hint)
        return outcome

    def _require_in_plan_and_apply(self, precondition: Precondition) -> None:
        """Record a precondition as a check, and raise CheckFailed unless it holds. Do nothing in verify mode."""
        if self.mode is not Mode.VERIFY:
            result = self.check(precondition.claim, precondition.probe, precondition.patience)
            if not result.holds:
                raise unmet(result.name, result.outcome)

    def _move_tasks(self, site: Site, host: HostParameters, plan: DrainPlan) -> None:
        """Store the apps' original sizes on the host, move the movable tasks, and scale the apps back."""
        sizes, moving = self._read_original_sizes(host), sorted({move.app for move in plan.moving})
        self._warn_of_changed_apps(sizes, plan.apps, plan.surpluses)
        if apps := sorted({*moving, *plan.surpluses}):
            sizes.begin({app: (plan.size_of(app), Scaling.of(plan.apps[app])) for app in apps})
        for app in moving:
            assert plan.slave_id is not None
            step = MovedTasks(
                self.site,
                app,
                plan.size_of(app),
                host.name,
                plan.slave_id,
                staying=frozenset(move.task for move in plan.interrupted),
                named=frozenset(move.task for move in plan.moving),
                surplus=plan.apps[app].instances - plan.size_of(app),
                remember=partial(sizes.update, app),
                deadline=self._deadline,
            )
            step.run(self.mode, self.hosts().approval)
        self._scale_back(site, host, sizes, approved=plan.surpluses.values())

    def _return_slave(self, host: HostParameters) -> None:
        """End a slave's maintenance, start it, scale its apps back, and wait until it accepts tasks.

        This also undoes an unfinished drain. Raises LockHeld while a maintenance command runs for the host.
        """
        if self.mode is not Mode.VERIFY:
            refuse_running_commands(self.site, [host])
        self.wait_until(f"{host.name} answers", lambda: self._check_ssh(host), self._deadline)
        with masters_of(self.site) as masters:
            # A machine that is down refuses its slave, whereas a deactivated slave may need to run to finish its drain.
            if not MachineState.ask(masters.leader(), host).has_agent_calls:
                self.run_step(MaintenanceMode(host, "up"), masters)
        hosts = self.on([host])
        hosts.apply(lambda _: [started_slave(forecasts(self.site, hosts)[host.name])])
        self._reactivate_slave(host)
        if (sizes := self._read_original_sizes(host)).sizes:
            forecast = DrainForecast.ask(self.site)
            self._warn_of_changed_apps(sizes, forecast.apps, _find_surpluses(sizes, forecast, host))
        self._scale_back(self.site, host, sizes)
        self.wait_until(f"{host.name} accepts tasks", lambda: _check_accepts_tasks(self.site, host), self._deadline)

    def _reactivate_slave(self, host: HostParameters) -> None:
        """Wait until the leader lists a slave, and reactivate it if it is deactivated.

        A slave that was away for more than 75 s is not listed, but the registry keeps its deactivation.
        """

        def is_listed() -> CheckOutcome:
            return slave_registrations(Cluster(self.site)).registered([host.name], or_deactivated=True)

        self.wait_until(f"{host.name} is registered", is_listed)
        if slave_registrations(Cluster(self.site)).is_deactivated(host.name):
            with masters_of(self.site) as masters, part_of_a_change():  # a plan cannot see a slave that is not listed
                self.run_step(MaintenanceMode(host, "up"), masters)

    def _scale_back(
        self, site: Site, host: HostParameters, sizes: OriginalSizes, approved: Collection[Surplus] = ()
    ) -> None:
        """Scale back the apps that a drain left larger, and remove the host's file of sizes. Ask unless `approved`."""

        def requests(surpluses: Mapping[str, Surplus]) -> list[GateRequest]:
            most = {surplus.app: surplus.now for surplus in approved}
            return [scaling_back(host.name, left) for app, left in surpluses.items() if left.now > most.get(app, 0)]

        if sizes.sizes:
            for surplus in self.agree(lambda: _find_surpluses(sizes, DrainForecast.ask(site), host), requests).values():
                step = ScaledBack(
                    self.site, surplus.app, surplus.before, surplus.now, force=True, deadline=self._deadline
                )
                step.run(self.mode, self.hosts().approval)
        sizes.remove()

    @staticmethod
    def _warn_of_changed_apps(
        sizes: OriginalSizes, apps: Mapping[str, MarathonApp], surpluses: Collection[str]
    ) -> None:
        """Warn of each app that an earlier drain left larger, and that stays so because someone has changed it."""
        for name, size in sizes.sizes.items():
            if name in apps and name not in surpluses and (now := apps[name].instances) > size:
                text = f"{name} keeps its {now} instances: it had {size} before an earlier drain, but was changed since"
                emit_note(Note.warning(text))

    def _read_original_sizes(self, host: HostParameters) -> OriginalSizes:
        return OriginalSizes.read(self.on([host]))

    def _check_ssh(self, host: HostParameters) -> CheckOutcome:
        self._read_original_sizes(host)
        return CheckOutcome(True, "it runs commands over SSH")


def _find_surpluses(sizes: OriginalSizes, forecast: DrainForecast, host: HostParameters) -> dict[str, Surplus]:
    """Return the surplus of each app that a drain of the host has left scaled up, by app id."""
    apps = [forecast.apps[name] for name in sorted(sizes.sizes) if name in forecast.apps]
    surpluses = (sizes.surplus(app, forecast.count(app.id, host.name)) for app in apps)
    return {surplus.app: surplus for surplus in surpluses if surplus}


def _check_accepts_tasks(site: Site, host: HostParameters) -> CheckOutcome:
    """Check that a slave is active, and that the tasks which waited for its return have started.

    One with a health check must have its first result: the next host must not be drained while a database recovers.
    """
    registrations = slave_registrations(Cluster(site))
    outcome = registrations.registered([host.name])
    if registrations.cluster is None or not outcome.holds or not site.having("marathon"):
        return outcome
    slave_id = registrations.slaves[host.name].id
    with Marathon.of(site) as marathon:
        queue = marathon.queue()
        tasks = list(map(MarathonTask.of, marathon.tasks()))
        capacity = ClusterCapacity(registrations.cluster.slaves).seen_by(marathon)
        checked = {app.id for app in map(MarathonApp.of, marathon.apps()) if app.health_checks}
    starting = {task.app for task in tasks if task.slave_id == slave_id and _is_starting(task, checked)}
    due = (MarathonApp.of(item["app"]) for item in queue if item["count"] and not item["delay"]["timeLeftSeconds"])
    queued = {app.id for app in due if _has_room(capacity, slave_id, app, tasks)}
    if waiting := sorted(starting | queued):
        hint = "read the logs of Marathon's leader and of the slave"
        return CheckOutcome(False, f"{', '.join(waiting)}: not started yet", hint=hint)
    return CheckOutcome(True, f"{slave_id} is active, and no task is waiting to start on it")


def _is_starting(task: MarathonTask, checked_apps: set[str]) -> bool:
    """Return whether a task is staging, or runs without the first result of its app's health check."""
    lacks_first_result = task.state == "running" and task.app in checked_apps
    return task.state == "staging" or lacks_first_result


def _has_room(capacity: ClusterCapacity, slave_id: str, app: MarathonApp, tasks: Sequence[MarathonTask]) -> bool:
    placement = capacity.place(app, [task for task in tasks if task.app == app.id])
    return any(fit.fits for fit in placement.slaves if fit.slave.id == slave_id)


class DrainSlaves(SlaveOperation):
    """Take slaves out of service, one at a time. The inverse is `ReturnSlaves`."""

    number = "drain_slaves"
    title = "Drain slaves"
    needs = ("mesos_slave",)

    class Arguments(OperationArguments):
        hosts: SlaveNames
        """The slaves to drain, in this order."""
        command: LocalCommand = ()
        """A command on this machine that maintains a drained host, and gets its name and address as arguments. The host
        is then returned before the next one is drained. Without it, all hosts stay drained."""
        minutes: Positive = 5
        """How long each deployment may take."""

    arguments: Arguments

    def configure(self, *values: object, **given: object) -> None:
        super().configure(*values, **given)
        self._deadline = 60 * self.arguments.minutes

    @section("1", "Which tasks move where")
    def forecast(self) -> Table:
        """Return what becomes of each task of the slaves. Changes nothing. Raises ServiceError."""
        placement, moves = DrainForecast.ask(self.site), []
        for host in self.arguments.hosts:  # with a command, each host is back before the next one is drained
            moves += (deepcopy(placement) if self.arguments.command else placement).drain(host.name)
        interrupted = sum(move.effect is not Effect.MOVES for move in moves)
        caption = f"{plural(len(moves), 'task')}, {interrupted} interrupted"
        if unlisted := [host.name for host in self.arguments.hosts if placement.slave_id(host.name) is None]:
            caption += f"; not included, because the leader does not list them: {', '.join(unlisted)}"
            emit_note(
                Note.warning(f"the forecast lacks the tasks of {', '.join(unlisted)}: the leader lists no such slave")
            )
        return Table(moves_table(moves), caption, states=("effect",))

    @section("2", "Drain, one slave at a time")
    def drain(self) -> Table:
        """Drain each slave; with a command, also run it and return the slave. Return the changes.

        Raises GateRefused, ApplyFailed, CheckFailed, StepFailed and ServiceError; later hosts are then not changed.
        """
        require_systemd(self.on(self.arguments.hosts), "drain")
        roles = CLUSTER_ROLES if self.arguments.command else ("mesos_slave",)  # a command may reboot the host
        refuse_containers(self.on(self.arguments.hosts), *roles, action="drain the host of", hint=_BY_HAND)
        plans = []
        # A resumed run does not repeat a command that succeeded.
        pending = [host for host in self.arguments.hosts if not self.stored(host.name)]
        for host in self.arguments.hosts:
            if host in pending:
                if self.arguments.command:
                    self._planned = ()  # the earlier hosts are back
                    checked = pending if host is pending[0] else [host]  # all of them before the first change
                    self._require_safe_reboot(checked)
                plans.append(self._drain_slave(self.site, host))
                if self.arguments.command:
                    self._run_maintenance_command(host)
            if self.arguments.command and self.mode is Mode.APPLY:
                with part_of_a_change():  # a plan lists the return together with the command
                    self._return_slave(host)
                self.wait_until(f"{host.name} is back", partial(takes_part, self.hosts(), host), self._deadline)
        if self.mode is not Mode.VERIFY:
            self._build_conclusion(plans).record()
        return self.changes()

    def _require_safe_reboot(self, hosts: Sequence[HostParameters]) -> None:
        """Require that the cluster can do without each host, and that its daemons return if the command reboots it."""
        for host in hosts:
            self._require_in_plan_and_apply(self._build_dispensable_precondition(host))
            self._require_in_plan_and_apply(survive_restart(self.on([host]), host, host.roles))

    def _build_conclusion(self, plans: Sequence[DrainPlan]) -> Conclusion:
        """Return the conclusion: the moved and interrupted tasks and, if hosts stay drained, how to return them."""
        moving = [move for plan in plans for move in plan.moving]
        interrupted = [move for plan in plans for move in plan.interrupted]
        if self.mode is Mode.PLAN:  # the gates name the apps
            verdict = f"The drain would move {plural(len(moving), 'task')}, and interrupt {len(interrupted)}."
            return Conclusion(verdict, covers_changes=not self.arguments.command)
        lines = [
            f"{what} {plural(len(moves), 'task')} of {first(sorted({move.app for move in moves}), 10)}"
            for what, moves in (("✓ Moved", moving), ("⚠ Interrupted", interrupted))
            if moves
        ]
        names = [host.name for host in self.arguments.hosts]
        if self.arguments.command:
            return Conclusion(f"✓ Maintained, and back in service: {first(names, 10)}.", lines)
        command = ["runbook", "operate", "return_slaves", str(self.site.file), "-p", f"hosts={','.join(names)}"]
        verdict = f"✓ Drained: {first(names, 10)}. After the maintenance, run:"
        return Conclusion(verdict, lines, [f"{shlex.join(command)} --mode apply"], covers_changes=True)

    def _build_dispensable_precondition(self, host: HostParameters) -> Precondition:
        probe = partial(can_do_without, self.hosts(), host)
        return Precondition(f"the cluster can do without {host.name}", probe, self._deadline)

    def _run_maintenance_command(self, host: HostParameters) -> None:
        """Run the operator's command for a drained host, and store its success. Outside apply mode, only record it.

        Raises LockHeld or CheckFailed if it must not run, and StepFailed if it fails.
        """
        words = [*self.arguments.command, host.name, host.address]
        if self.mode is not Mode.APPLY:
            StepResult(host.name, LABEL, Status.WOULD_CHANGE, f"{mask(shlex.join(words))}, then return it").record()
            return
        # A host whose command still runs looks well, but may reboot at any moment.
        refuse_running_commands(self.site, self.site.hosts)
        with command_lock(self.site, host) as lock, masters_of(self.site) as masters:
            idle = partial(is_idle, masters, host, self.on([host]))
            preconditions = [
                Precondition(f"{host.name} is still drained", idle),
                self._build_dispensable_precondition(host),
            ]
            result = run_command(host.name, words, preconditions, lock)
        if result.status is Status.FAILED:
            hint = (
                f"{host.name} stays drained: fix the error and repeat this command, or run the operation return_slaves"
            )
            raise StepFailed(f"{result.summary}\n{result.diff}".rstrip(), hint)
        self.store(host.name, lambda: "maintained")


class ReturnSlaves(SlaveOperation):
    """Put drained slaves back into service. The inverse is `DrainSlaves`."""

    number = "return_slaves"
    title = "Return slaves"
    needs = ("mesos_slave",)

    class Arguments(OperationArguments):
        hosts: SlaveNames
        """The slaves to return, in this order."""
        minutes: Positive = 5
        """How long to wait for each host and its tasks."""

    arguments: Arguments

    def configure(self, *values: object, **given: object) -> None:
        super().configure(*values, **given)
        self._deadline = 60 * self.arguments.minutes

    @section("1", "Return, one slave at a time")
    def bring_up(self) -> Table:
        """End the maintenance of each slave, and wait until it accepts tasks. Return the changes.

        Raises GateRefused, ApplyFailed, CheckFailed and ServiceError.
        """
        require_systemd(self.on(self.arguments.hosts), "return")
        refuse_containers(self.on(self.arguments.hosts), "mesos_slave", action="start", hint=_BY_HAND)
        for host in self.arguments.hosts:
            self._return_slave(host)
        if self.mode is Mode.APPLY:
            Conclusion(f"✓ In service: {first([host.name for host in self.arguments.hosts], 10)}.").record()
        return self.changes()

    @section("2", "State of the slaves")
    def slaves(self) -> Table:
        """Return all slaves with their resources and tasks."""
        return slave_registrations(Cluster(self.site)).table()
