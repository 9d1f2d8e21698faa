"""A master and a slave as daemons, with the guards of their starts."""

from runbook.cluster.causes import Area
from runbook.cluster.cluster import reading_over
from runbook.errors import ServiceError, StepFailed
from runbook.services.common.rules.daemon import HostDaemon
from runbook.services.common.rules.shared import guards_of, rules_of
from runbook.services.mesos.ensemble import has_replica
from runbook.services.mesos.flags import MASTER, directories
from runbook.services.mesos.master.steps import master_service
from runbook.services.mesos.questions import is_down
from runbook.services.mesos.slave.steps import slave_service
from runbook.steps.services import Guard


class MasterOnHost(HostDaemon):
    """A Mesos master."""

    role, area, chapter = "mesos_master", Area.MASTERS, "2"
    callers = ("mesos_master", "marathon", "mesos_slave")
    port_flag = "port"
    start_by_hand = "Check that it has its replicated_log, and the same quorum as the other masters"

    def guard(self) -> Guard | None:
        # `leaderless` counts only while no master leads, and then a chapter that began now would set it too.
        host = self.site.host(self.host.name)
        return master_service(self.cluster.site, afresh=self.cluster.afresh, leaderless=True, host=host).guard

    def require_former_state(self) -> None:
        """Raise StepFailed if the master's work_dir has no log replica, so that a start would not restore it."""
        (work_dir,) = directories(self.site, MASTER, "work_dir").on(self.host)
        if not has_replica(self.host, work_dir):
            raise StepFailed(
                f"{work_dir} has no replica of the registry's log. Mount its disk, or apply chapter 2 while a quorum "
                "of the other masters runs. If no master has a replica, they start with an empty registry"
            )


class SlaveOnHost(HostDaemon):
    """A Mesos slave."""

    role, area, chapter = "mesos_slave", Area.SLAVES, "3"
    callers = ("mesos_master",)
    port_flag = "port"
    start_by_hand = "Check that it was not drained, and that tasks which have outlived it may end"

    @property
    def is_drained(self) -> bool:
        try:
            return is_down(self.cluster, self.host.name)
        except ServiceError:
            return False

    def guard(self) -> Guard | None:
        hosts = self.cluster.hosts.verifying(self.cluster.host)  # the forecast asks Docker, which may be known to hang
        return slave_service(self.site, self.site.host(self.host.name), afresh=reading_over(hosts)).guard

    def require_former_state(self) -> None:
        if is_down(self.cluster, self.host.name):
            raise StepFailed("the slave was drained: start it with the operation return_slaves")


RULES = (*rules_of(MasterOnHost), *rules_of(SlaveOnHost))
GUARDS = guards_of(MasterOnHost, SlaveOnHost)
