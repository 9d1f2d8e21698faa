"""The loop of a maintenance. For one host after the other: drain, maintain, prove, return.

A *turn* is one pass. It begins with a note on the host (`turn.py`), and ends when that is removed. A later run first
ends the turns of its own hosts, and refuses beside any other. It cannot read the note of a host that is unreachable.
"""

from collections.abc import Mapping, Sequence
from functools import partial

from msgspec.structs import replace

from runbook._util.wording import first
from runbook.engine.changing import record_standing
from runbook.engine.checks import CheckOutcome, Precondition, require
from runbook.engine.gates.limit import part_of_a_change
from runbook.engine.modes import Mode, Status
from runbook.engine.results import StepResult
from runbook.errors import StepFailed
from runbook.hosts.facts.files import text_of
from runbook.operations.drain.command import refuse_running_commands
from runbook.operations.drain.plan import DrainPlan
from runbook.operations.drain.quorums import can_do_without, takes_part
from runbook.operations.drain.settings import survive_restart
from runbook.operations.drain.slaves import BY_HAND, SlaveOperation
from runbook.operations.drain.turn import TURN, Turn
from runbook.services.common.daemon.containers import refuse_containers
from runbook.services.common.sections import require_systemd
from runbook.services.mesos.client import masters_of
from runbook.services.mesos.slave.maintenance import is_idle
from runbook.site import HostParameters
from runbook.site.roles import CLUSTER_ROLES


class MaintenanceOperation(SlaveOperation):
    """An operation that may reboot hosts. A subclass decides which hosts are due, and defines `_maintain`."""

    def _maintain(self, host: HostParameters) -> None:
        """Do the work on a drained host, if `_list_preconditions` hold. Outside apply mode, only record it."""
        raise NotImplementedError

    def _review(self, hosts: Sequence[HostParameters]) -> None:
        """Show what `_maintain` will do, and ask at its gates. It is called for all due hosts, then at each turn."""

    def _require_maintainable(self, hosts: Sequence[HostParameters], action: str) -> None:
        """Raise StepFailed for a host whose daemons the runbook cannot manage. `action`: such as `drain`."""
        self.on(hosts).require_managed(action)
        for host in hosts:
            self._await_host(host)
        require_systemd(self.on(hosts), action)
        refuse_containers(self.on(hosts), *CLUSTER_ROLES, action=f"{action} the host of", hint=BY_HAND)

    def _await_host(self, host: HostParameters) -> None:
        """In apply mode, wait for a host that does not answer: this run or a killed one may have rebooted it."""
        if self.mode is Mode.APPLY and not self.on([host]).run(":")[host.name].ok:
            self.wait_until(f"{host.name} answers", partial(self._check_ssh, host), self._deadline)

    def _maintain_in_turn(self, hosts: Sequence[HostParameters], due: Sequence[HostParameters]) -> list[DrainPlan]:
        """End the unfinished turns of `hosts`, and give each of those that are `due` its turn. Return the drains.

        Raises GateRefused, ApplyFailed, CheckFailed, StepFailed and ServiceError; later hosts are then not changed.
        """
        unfinished = {host: turn for host in hosts if (turn := Turn.read(self.on([host])))}
        self._refuse_other_maintenance(hosts, unfinished)
        for host, turn in unfinished.items():
            if host not in due or turn.is_returned:
                self._resume_turn(host)
        due = sorted(due, key=lambda host: host not in unfinished)
        for host in due:  # all of them before the first change
            self._require_safe_reboot(host)
        self._review(due)
        plans = []
        for host in due:
            self._planned = ()  # the earlier hosts are back
            if self.mode is Mode.APPLY and host is not due[0]:
                self._require_safe_reboot(host)
                self._review([host])
            if "mesos_slave" in host.roles:
                plans.append(self._drain_slave(self.site, host, partial(self._begin_turn, host)))
            else:
                self._begin_turn(host)
            self._maintain(host)
            if self.mode is Mode.APPLY:
                self._end_turn(host)
        return plans

    def _refuse_other_maintenance(self, hosts: Sequence[HostParameters], turns: Mapping[HostParameters, Turn]) -> None:
        """Raise StepFailed for an unfinished turn that this run would not end, and LockHeld if its command still runs.

        Such a host may look well, and reboot at any moment.
        """
        if self.mode is Mode.APPLY:
            refuse_running_commands(self.site, self.site.hosts)
        others = self.on(host for host in self.site.hosts if host not in hosts).managed()
        notes = others.examine(lambda host: text_of(host, TURN))
        names = [name for name, note in notes.items() if isinstance(note, str)]
        names += (host.name for host, turn in turns.items() if turn.operation != self.number)
        if names:
            hint = f"repeat the command that began it; to give it up, run return_slaves, or remove {TURN} on that host"
            raise StepFailed(f"the maintenance of {first(names, 5)} has begun in another run, and has not ended", hint)

    def _require_safe_reboot(self, host: HostParameters) -> None:
        """Require that the cluster can do without a host, and that its daemons lose no setting if it reboots."""
        self._require_in_plan_and_apply(self._build_dispensable_precondition(host))
        self._require_in_plan_and_apply(survive_restart(self.on([host]), host, host.roles))

    def _build_dispensable_precondition(self, host: HostParameters) -> Precondition:
        probe = partial(can_do_without, self.hosts(), host)
        return Precondition(f"the cluster can do without {host.name}", probe, self._deadline)

    def _list_preconditions(self, host: HostParameters) -> list[Precondition]:
        """Return the claims that must hold just before a drained host is maintained."""

        def is_drained() -> CheckOutcome:
            with masters_of(self.site) as masters:
                return is_idle(masters, host, self.on([host]))

        drained = [Precondition(f"{host.name} is still drained", is_drained)] if "mesos_slave" in host.roles else []
        return [*drained, self._build_dispensable_precondition(host)]

    def _begin_turn(self, host: HostParameters) -> None:
        """In apply mode, note on the host how it is now, unless an earlier run has done that before its own drain."""
        if self.mode is not Mode.APPLY:
            return
        if Turn.read(self.on([host])) is None:
            with part_of_a_change():
                Turn.observe(self.hosts(), host, self.number).write(self.on([host]))
        self._set_out_of_service(host)

    def _resume_turn(self, host: HostParameters) -> None:
        """End the turn of a host that an earlier run has maintained. Outside apply mode, only record that."""
        if self.mode is not Mode.APPLY:
            summary = "an earlier run has not ended its turn: prove that it is back, and return it"
            StepResult(host.name, "maintenance", Status.WOULD_CHANGE, summary).record()
            return
        self._set_out_of_service(host)
        self._end_turn(host)

    def _end_turn(self, host: HostParameters) -> None:
        """Prove that a host is back, return its slave, wait for the apps, and remove the note.

        The mounts come before the return: a database must not start on the empty directory beneath its disk.
        """
        hosts = self.on([host])
        self._await_host(host)
        turn = Turn.read(hosts)
        if turn is not None:
            self.wait_until(f"{host.name} is as before", partial(turn.check_host, hosts, host), self._deadline)
        self.wait_until(f"{host.name} is back", partial(takes_part, self.hosts(), host), self._deadline)
        with part_of_a_change():  # a plan lists the return together with the maintenance
            if "mesos_slave" in host.roles and not (turn and turn.is_returned):  # a later drain is someone else's
                self._return_slave(host)
            if turn is not None:
                replace(turn, is_returned=True).write(hosts)
                self._set_out_of_service(host, is_returned=True)
                require(turn.list_cluster_claims(self.site, self._deadline))
                Turn.abandon(hosts)
        record_standing()

    def _set_out_of_service(self, host: HostParameters, *, is_returned: bool = False) -> None:
        """Record the state in which a failure or a kill would leave the host, and the ways on."""
        state, way_out = "is not proved to be back", f"remove the file {TURN} there"
        if "mesos_slave" in host.roles:
            state = "is in service, but the cluster has not recovered" if is_returned else "stays drained"
            way_out = f"run `runbook operate return_slaves SITE -p hosts={host.name} --mode apply`"
        lines = f"{host.name} {state}", f"to give up its maintenance, {way_out}"
        record_standing(*lines, hint="to finish its maintenance, repeat the operation")
