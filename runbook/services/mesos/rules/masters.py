"""Rules that judge the masters and their election from their own reports."""

from collections.abc import Iterator
from dataclasses import replace

from runbook._util.wording import plural
from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, cluster_rule
from runbook.cluster.causes.rule import CannotTell
from runbook.errors import RunbookError, SecretError
from runbook.services.mesos import election_causes as causes
from runbook.services.mesos.election import MasterView, judge_masters
from runbook.services.mesos.log_causes import STATUS
from runbook.services.mesos.questions import election, leading, master_views
from runbook.views.findings import Finding, Severity

NO_LEADER = KnownCause(
    "master.no-leader",
    "no master leads with a quorum",
    hint="start the missing masters; an election needs a quorum of ZooKeeper too, and takes about 10 s",
    command=STATUS,
    source="recorded from Mesos 0.28.0: the timelines of a lone master and of a lost quorum",
    kind=Kind.EFFECT,
)
_OWN_RULES = {cause.id for cause in (causes.SILENT, causes.OTHER_QUORUM, causes.UNAWARE)}
"""What other rules report for each host."""


@cluster_rule(Area.MASTERS, "leader", NO_LEADER, causes.SILENT, causes.UNAWARE)
def leader(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Yield a finding for each master that is silent or knows no leader, and one if none leads with a quorum."""
    views = master_views(cluster)
    for name, view in views.items():
        if isinstance(view, RunbookError):
            yield causes.silent(name, view)
        elif not view.leader and leading(cluster):
            yield causes.UNAWARE.finding(name, f"{view.address} names no leader")
    if not _has_working_leader(cluster):
        answering = sum(isinstance(view, MasterView) for view in views.values())
        state = f"{leading(cluster)[0]} is still elected" if leading(cluster) else "none is a working leader"
        evidence = f"{answering} of {plural(len(views), 'master')} answer, quorum {cluster.site.quorum}; {state}"
        yield NO_LEADER.finding("", evidence, involves=views)


@cluster_rule(Area.MASTERS, "election", *causes.ALL)
def znodes(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Yield the differences between the masters and their znodes. One without a host gets the working leader's."""
    views = master_views(cluster)
    try:
        findings = judge_masters(views, election(cluster), quorum=cluster.site.quorum)
    except SecretError as error:  # `status` does not require ZooKeeper's credentials
        raise CannotTell from error
    all_answer = all(isinstance(view, MasterView) for view in views.values())
    for finding in findings:
        if finding.id in _OWN_RULES or (finding.severity is Severity.WARNING and not all_answer):
            continue
        subject = finding.subject
        if not subject and _has_working_leader(cluster):
            subject = leading(cluster)[0]
        yield replace(finding, subject=subject, involves=tuple(views), command=STATUS)


def _has_working_leader(cluster: ExaminedCluster) -> bool:
    answering = sum(isinstance(view, MasterView) for view in master_views(cluster).values())
    return bool(leading(cluster)) and answering >= cluster.site.quorum
