"""Check whether Mesos has removed the slave of a drill's victim.

Absence from the leader's state does not show it: a new leader lists no slave until that slave registers again, and
gives it `slave_reregister_timeout` to do so. Source: tests/payloads/mesos-0.28.0/operations/leader-host-lost.log.
"""

from dataclasses import dataclass

from runbook._util.wording import duration
from runbook.engine.checks import CheckOutcome
from runbook.services.mesos.client import MesosMaster
from runbook.services.mesos.slave.maintenance import MachineState
from runbook.site import HostParameters

COUNTERS = ("master/slave_removals", "master/recovery_slave_removals")
"""The metrics of removed slaves. In Mesos 0.28.0, a slave that misses a failover counts only in the second."""


@dataclass(frozen=True)
class Removals:
    """How many slaves the master process with the id `master` has removed."""

    master: str = ""
    count: float = 0.0

    @classmethod
    def ask(cls, leader: MesosMaster) -> Removals:
        """Ask the leader. Raises ServiceError."""
        metrics = leader.metrics()
        return cls(leader.cluster().id, sum(metrics.get(name, 0.0) for name in COUNTERS))


def removal(leader: MesosMaster, host: HostParameters, before: Removals, patience: float) -> CheckOutcome:
    """Check that a slave was removed since `before`. Raises ServiceError.

    The claim is not evaluated if a new leader still waits for the slave, which it does for `patience` seconds.
    """
    if MachineState.ask(leader, host).slave is not None:
        return CheckOutcome(False, f"the slave of {host.name} is still registered")
    now = Removals.ask(leader)
    is_new = now.master != before.master
    earlier_count = 0 if is_new else before.count  # each leader counts only its own removals
    if now.count > earlier_count:
        return CheckOutcome(True, f"the leader has removed the slave of {host.name}")
    if is_new:
        return CheckOutcome.not_evaluated(
            f"the removal of the slave of {host.name} was not rehearsed: a new leader waits {duration(patience)} for "
            "it (slave_reregister_timeout), and after a real loss its tasks are missing for so long",
            routine=True,
        )
    return CheckOutcome(False, f"the leader does not list the slave of {host.name}, but has not removed it yet")
