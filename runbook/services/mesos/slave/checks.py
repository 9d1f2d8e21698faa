"""The check that slaves are registered, with the cause from the log of each that is not."""

from dataclasses import replace

from runbook.cluster.cluster import Cluster
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.services.common import logs
from runbook.services.mesos.flags import SLAVE, directories
from runbook.services.mesos.log_lines import REGISTRATION
from runbook.services.mesos.questions import slave_registrations


def registration(hosts: Hosts, *, or_deactivated: bool = False) -> CheckOutcome:
    """Check that the slaves of these hosts are registered, according to the leader and to their own logs (3.2).

    `or_deactivated`: also accept a slave that an operator has deactivated.
    """
    registrations = slave_registrations(Cluster(hosts.site))
    outcome = registrations.registered([host.name for host in hosts], or_deactivated=or_deactivated)
    if not outcome.holds:
        return outcome
    mesos = hosts.site.mesos
    reached = logs.reached_milestones(
        hosts.managed(), directories(hosts.site, SLAVE, "log_dir"), mesos.slave_program, REGISTRATION
    )
    unconfirmed = [host for host, log in reached.items() if log.is_logged and "is registered" not in log.details]
    if unconfirmed:
        text = f"{outcome.text}; the log of {', '.join(unconfirmed)} does not confirm it"
        return CheckOutcome(False, text, outcome.table, f"read {mesos.slave_program}.INFO there").blaming(*unconfirmed)
    if why_unlogged := logs.not_logged(reached):
        return replace(outcome, text=f"{outcome.text}; {why_unlogged}")
    if len(reached) < len(hosts):
        return outcome
    return CheckOutcome(True, f"{outcome.text}, and their logs confirm it", outcome.table)
