"""Find the cause in the log of a member that does not serve, if the state of its host shows none."""

import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress

from runbook.cluster.causes import Area, ExaminedCluster, KnownCause, host_rule, logged
from runbook.cluster.causes.gaps import current_contacts
from runbook.errors import RunbookError
from runbook.hosts.facts import HostFacts
from runbook.services.common.rules import limits, ports
from runbook.services.common.rules.log import FAILED, KEEPS_ENDING, ending, log_command
from runbook.services.zookeeper.rules import configuration, data, process
from runbook.services.zookeeper.rules.daemon import ZooKeeperOnHost
from runbook.services.zookeeper.rules.log_causes import (
    NOT_SERVING,
    NOT_STARTING,
    RECORD_TOO_LONG,
    SNAPSHOTS_AMONG_TXNS,
    TXNS_AMONG_SNAPSHOTS,
)
from runbook.views.findings import Finding, Severity

_FROM_THE_LEADER = ("zookeeper.log-not-truncated", "zookeeper.files-disagree")
"""The causes that a copy of the leader's data repairs."""


def _is_explained(member: ZooKeeperOnHost) -> bool:
    """Return whether a rule about the host's state finds a problem, which the log would only repeat."""
    rules = [process.pid_file_of, configuration.zoo_cfg, configuration.myid, data.directory, data.data_files]
    for rule in (*rules, ports.ports(ZooKeeperOnHost), limits.limits(ZooKeeperOnHost)):
        with suppress(RunbookError):  # that rule reports it
            findings = rule.function(member.cluster, member.host)
            if any(isinstance(item, Finding) and item.severity is Severity.PROBLEM for item in findings):
                return True
    return False


@host_rule(Area.ZOOKEEPER, "log", *dict.fromkeys((*NOT_STARTING, *NOT_SERVING)), FAILED, KEEPS_ENDING)
def log(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find the most specific cause in the log, or else show with which error the member has ended."""
    member = ZooKeeperOnHost(cluster, host)
    if member.serves or (member.process is None and not member.has_ended):
        return
    if member.process is not None and current_contacts().is_barred(Area.ZOOKEEPER, host.name):
        return  # it may serve, and then its complaints are of the past
    complaints = member.complaints
    if _is_explained(member):
        return
    causes = NOT_STARTING if member.process is None else NOT_SERVING
    lines_by_cause = dict(logged(complaints, causes))
    if cause := next((cause for cause in causes if cause in lines_by_cause), None):
        yield _build_log_finding(member, cause, f"log: {lines_by_cause[cause]}")
    elif member.process is None:
        yield from _explain_exit(member, complaints)


def _explain_exit(member: ZooKeeperOnHost, complaints: Sequence[str]) -> Iterator[Finding]:
    """Yield misplaced data files if there are any; otherwise the member's last error, unless it was just killed."""
    if misplaced := list(_find_misplaced_files(member)):
        yield from misplaced
    elif member.is_restarting or not member.was_killed:
        yield ending(member, complaints, member_log_command(member))


def _build_log_finding(member: ZooKeeperOnHost, cause: KnownCause, evidence: str) -> Finding:
    """Return the finding for a logged cause, with the repair if a copy of the leader's data would fix it."""
    finding = member.finding(cause, evidence)
    if cause.id in _FROM_THE_LEADER:
        return data.moved_aside(member, finding, member.report.stores)
    if cause is RECORD_TOO_LONG and not member.container:
        return data.add_repair_of_damage(member, finding)
    return finding


def _find_misplaced_files(member: ZooKeeperOnHost) -> Iterator[Finding]:
    """Find transaction logs in dataDir and snapshots in dataLogDir. ZooKeeper logs that only from 3.4.13 on."""
    report = member.report
    if member.container or len(report.stores) == 1:
        return
    for cause, store, prefix, files in (
        (TXNS_AMONG_SNAPSHOTS, report.stores[0], "log.", report.files),
        (SNAPSHOTS_AMONG_TXNS, report.stores[1], "snapshot.", report.txn_files),
    ):
        if names := [file.name for file in files if file.name.startswith(prefix)]:
            yield member.finding(cause, f"{', '.join(names[:3])} in {store}")


def member_log_command(member: ZooKeeperOnHost) -> str:
    if member.container or not member.report.complaints:
        return log_command(member)
    return f"tail -n 50 {shlex.quote(member.site.zookeeper.log_dir)}/*zookeeper*"
