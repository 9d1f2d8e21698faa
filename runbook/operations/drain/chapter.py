"""Drain slaves and return them to service: the sections of the notebooks `drain_slaves` and `return_slaves`."""

import shlex
from collections.abc import Sequence
from copy import deepcopy

from runbook._util.wording import duration, first, plural
from runbook.cluster.causes import Area
from runbook.cluster.cluster import Cluster
from runbook.engine.checks import wait_for
from runbook.engine.gates.limit import part_of_a_change
from runbook.engine.modes import Mode, Status
from runbook.engine.results import StepResult
from runbook.errors import StepFailed
from runbook.events import Note, emit_note
from runbook.operations.drain.boot import list_boot_claims
from runbook.operations.drain.command import LABEL, command_lock, refuse_running_commands, run_command
from runbook.operations.drain.maintenance import MaintenanceOperation
from runbook.operations.drain.placement import DrainForecast, Effect, moves_table
from runbook.operations.drain.plan import DrainPlan
from runbook.operations.drain.slaves import BY_HAND, SlaveOperation
from runbook.operations.drain.turn import MAINTAINED, Maintained, Turn
from runbook.records.conclusion import Conclusion
from runbook.run.chapter import section
from runbook.secrets import mask
from runbook.services.common.daemon.containers import refuse_containers
from runbook.services.common.sections import require_systemd
from runbook.services.mesos.questions import slave_registrations
from runbook.site import HostParameters
from runbook.site.arguments import LocalCommand, OperationArguments, Positive, SlaveNames
from runbook.views.tables import Table


class DrainSlaves(MaintenanceOperation):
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
    _warned: frozenset[str] = frozenset()  # the hosts whose boot was examined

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
        hosts = self.arguments.hosts
        if self.arguments.command:
            self._require_maintainable(hosts, "drain")
            plans = self._maintain_in_turn(hosts, [host for host in hosts if not self._has_succeeded(host)])
            if self.mode is Mode.APPLY:
                with part_of_a_change():
                    Maintained.forget(self.on(hosts))
        else:
            require_systemd(self.on(hosts), "drain")
            refuse_containers(self.on(hosts), "mesos_slave", action="drain the host of", hint=BY_HAND)
            plans = [self._drain_slave(self.site, host) for host in hosts]
        if self.mode is not Mode.VERIFY:
            self._build_conclusion(plans).record()
        return self.changes()

    def _has_succeeded(self, host: HostParameters) -> bool:
        """Return whether an unfinished run has run this command for a host; if so, record that it is skipped.

        The record of a resumed run knows that even of a host that has not answered since its command.
        """
        if self.stored(host.name):
            return True
        self._await_host(host)
        if (age := Maintained(self._masked_command).find_age(self.on([host]))) is None:
            return False
        text = f"{host.name} is not maintained again: the command succeeded {duration(age)} ago, in an unfinished run"
        emit_note(Note.warning(f"{text}; to repeat it, remove {MAINTAINED} there"))
        return True

    @property
    def _masked_command(self) -> str:
        return mask(shlex.join(self.arguments.command))

    def _review(self, hosts: Sequence[HostParameters]) -> None:
        """Warn once of what a reboot would break. That is no refusal: the command may not reboot, or may repair it."""
        for host in hosts:
            if self.mode is not Mode.VERIFY and host.name not in self._warned:
                self._warned |= {host.name}
                for claim in list_boot_claims(self.on([host]), host):
                    if not (outcome := wait_for(claim.claim, claim.probe, 0.0)).holds:
                        emit_note(Note.warning(f"if the command reboots {host.name}: {outcome.text}"))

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

    def _maintain(self, host: HostParameters) -> None:
        """Run the operator's command for a drained host, and store its success. Outside apply mode, only record it.

        Raises LockHeld or CheckFailed if it must not run, and StepFailed if it fails.
        """
        words = [*self.arguments.command, host.name, host.address]
        if self.mode is not Mode.APPLY:
            StepResult(host.name, LABEL, Status.WOULD_CHANGE, f"{mask(shlex.join(words))}, then return it").record()
            return
        # A host whose command still runs looks well, but may reboot at any moment.
        refuse_running_commands(self.site, self.site.hosts)
        with command_lock(self.site, host) as lock:
            result = run_command(host.name, words, self._list_preconditions(host), lock)
        if result.status is Status.FAILED:
            raise StepFailed(f"{result.summary}\n{result.diff}".rstrip(), "fix the error of the command")
        self.store(host.name, lambda: "maintained")

    def _end_turn(self, host: HostParameters) -> None:
        """Note the success of the command on its host, for a run from any frontend or machine; then end the turn."""
        if self.stored(host.name):
            self._await_host(host)
            with part_of_a_change():
                Maintained(self._masked_command).write(self.on([host]))
        super()._end_turn(host)


class ReturnSlaves(SlaveOperation):
    """Put drained slaves back into service. The inverse is `DrainSlaves`."""

    number = "return_slaves"
    areas = (Area.HOST, Area.SLAVES)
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
        refuse_containers(self.on(self.arguments.hosts), "mesos_slave", action="start", hint=BY_HAND)
        for host in self.arguments.hosts:
            self._return_slave(host)
            Turn.abandon(self.on([host]))
        if self.mode is Mode.APPLY:
            Conclusion(f"✓ In service: {first([host.name for host in self.arguments.hosts], 10)}.").record()
        return self.changes()

    @section("2", "State of the slaves")
    def slaves(self) -> Table:
        """Return all slaves with their resources and tasks."""
        return slave_registrations(Cluster(self.site)).table()
