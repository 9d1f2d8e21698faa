"""The slaves of the parameters, compared with those of the leading master."""

from collections.abc import Iterator

from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, cluster_rule
from runbook.cluster.cluster import question
from runbook.services.mesos.host_names import slave_endpoints, slaves_by_host
from runbook.services.mesos.log_causes import LOG, OF_THE_PAST
from runbook.services.mesos.model import SlaveRecord
from runbook.services.mesos.questions import is_down, leader_state, slave_hosts
from runbook.views.findings import Finding, Severity

MISSING = KnownCause(
    "slave.missing",
    "the slave is missing",
    hint="read its log, and check that {host} and the masters reach each other",
    on_host=LOG,
    source="the slaves of the leading master, compared with the parameters",
    kind=Kind.SYMPTOM,
)
IN_MAINTENANCE = KnownCause(
    "slave.in-maintenance",
    "the slave was drained, and has not been returned",
    hint="once the maintenance of {host} is done, return the slave to service",
    command="runbook operate return_slaves SITE -p hosts={host}",
    source="'Maintenance Primitives' of Mesos' documentation",
    severity=Severity.WARNING,
    is_planned=True,
)


@cluster_rule(Area.SLAVES, "registration", MISSING, IN_MAINTENANCE, *OF_THE_PAST)
def registration(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Yield a finding for each slave that takes no tasks: it is in maintenance, unregistered or disconnected."""
    for name, slave in registrations(cluster).items():
        if slave and slave.deactivated:
            yield IN_MAINTENANCE.finding(name, "the leader lists it as deactivated")
        elif slave and slave.active:
            continue
        elif is_down(cluster, name):
            yield IN_MAINTENANCE.finding(name, "its machine is down in the maintenance schedule, so Mesos refuses it")
        else:
            evidence = "it does not answer the leader" if slave else "it is not registered with the leader"
            yield MISSING.finding(name, evidence, program=cluster.site.mesos.slave_program)


@question
def registrations(cluster: ExaminedCluster) -> dict[str, SlaveRecord | None]:
    """Return the slave of each host, or None. Raises ServiceError."""
    return slaves_by_host(leader_state(cluster), slave_endpoints(cluster.site), slave_hosts(cluster))
