"""The instances of Marathon, their leader, and their framework in Mesos."""

from collections.abc import Iterator
from contextlib import suppress

from runbook._util.wording import plural
from runbook.cluster.causes import Area, Basis, ExaminedCluster, Kind, KnownCause, cluster_rule, host_rule, logged
from runbook.cluster.causes.gaps import current_contacts
from runbook.cluster.causes.rule import CannotTell
from runbook.errors import RunbookError
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.names import resolved_names
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.spellings import why_peers_miss
from runbook.services.common.rules.log import log_rule, recent_lines
from runbook.services.common.versions import version_numbers
from runbook.services.marathon.client import InstanceView
from runbook.services.marathon.instances.framework import FrameworkStanding
from runbook.services.marathon.instances.log_causes import FRAMEWORK_REMOVED, OF_MARATHON
from runbook.services.marathon.instances.stalls import has_stalled
from runbook.services.marathon.instances.steps import flag_source
from runbook.services.marathon.questions import instance_views, join_times
from runbook.services.marathon.rules.daemon import MarathonOnHost
from runbook.services.mesos.log_causes import ANSWERS_LOST, LOG, STATUS, apply
from runbook.services.mesos.questions import leader_state, leading
from runbook.services.mesos.rules.daemons import MasterOnHost
from runbook.services.mesos.rules.logs import naming_flag_files
from runbook.services.mesos.rules.settings import FOREIGN_IP, OTHER_ZNODE, foreign_ip, other_znode, setting, unless_kept
from runbook.views.findings import ApplyCommand, Finding, Severity

SILENT = KnownCause(
    "marathon.silent",
    "Marathon does not answer",
    hint="read its log: an instance answers only once it has reached ZooKeeper and the leader",
    on_host=LOG,
    source="recorded from Marathon 1.1.1",
    kind=Kind.SYMPTOM,
    severity=Severity.WARNING,
)
NO_LEADER = KnownCause(
    "marathon.no-leader",
    "Marathon has no single leader",
    hint="start an instance; an election needs a quorum of ZooKeeper, and takes about 10 s",
    command=STATUS,
    source="d2iq-archive/marathon#3725",
    kind=Kind.EFFECT,
)
DISCONNECTED = KnownCause(
    "marathon.framework-inactive",
    "Marathon's framework is not active in Mesos, so no task starts",
    hint="check that the leader on {host} and the masters reach each other; the masters connect to its LIBPROCESS_IP",
    on_host=LOG,
    source="d2iq-archive/marathon#3514",
    kind=Kind.EFFECT,
    basis=Basis.ANSWER,
)
WRONG_NAME = KnownCause(
    "marathon.hostname-wrong",
    "Marathon announces a name at which the other instances cannot reach it",
    hint="apply chapter 4: it sets --hostname to the host's address, and restarts Marathon; tasks keep running",
    command=ApplyCommand(4),
    source="d2iq-archive/marathon#1540",
)
STALLED = KnownCause(
    "marathon.stalled",
    "a stalled standby blocks Marathon's election",
    hint="apply chapter 4, which restarts the standby; tasks keep running",
    command=apply(4),
    source="recorded from Marathon 1.1.1",
)
WILL_STALL = KnownCause(
    "marathon.standby-stalled",
    "a standby of Marathon can no longer become the leader",
    hint=STALLED.hint,
    command=STALLED.command,
    source=STALLED.source,
    kind=Kind.RISK,
    severity=Severity.WARNING,
)


def serves(view: InstanceView) -> bool:
    """Return whether an instance answers, and knows an elected leader."""
    return not view.problem and bool(view.leader) and not (view.leader == view.address and view.elected is False)


def leaders(cluster: ExaminedCluster) -> list[str]:
    """Return the hosts that the instances name as their leader; the address of one that is no instance of the site."""
    views = instance_views(cluster)
    names = {view.address: view.name for view in views}
    return sorted({names.get(view.leader, view.leader) for view in views if view.leader and serves(view)})


@cluster_rule(Area.MARATHON, "leader", SILENT, NO_LEADER)
def leader(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find the instances that do not serve, and whether the others have one leader."""
    views, leader_hosts = instance_views(cluster), leaders(cluster)
    for view in views:
        if not serves(view):
            yield SILENT.finding(
                view.name, view.problem or "it knows no leader", involves=leader_hosts, program="marathon"
            )
    if len(leader_hosts) != 1:
        evidence = f"{sum(map(serves, views))} of {plural(len(views), 'instance')} serve"
        if leader_hosts:
            evidence += f"; {' and '.join(leader_hosts)} lead"
        yield NO_LEADER.finding("", evidence, involves=(view.name for view in views))


@cluster_rule(Area.MARATHON, "framework", FRAMEWORK_REMOVED, DISCONNECTED, ANSWERS_LOST)
def framework(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find a serving Marathon whose framework Mesos has removed or lists as inactive, and the master's log on why."""
    view = next(filter(serves, instance_views(cluster)), None)
    if view is None or not cluster.site.having("mesos_master"):
        raise CannotTell
    state = leader_state(cluster)
    entry = state.framework(view.framework_id)
    standing = FrameworkStanding.of(view.framework_id, state)
    if standing is FrameworkStanding.ACTIVE:
        return
    if standing is FrameworkStanding.REMOVED:
        yield FRAMEWORK_REMOVED.finding("", f"the leading master lists {view.framework_id} as completed")
        return
    evidence = f"{entry.id} at {entry.pid or entry.hostname} is not connected" if entry else "Mesos does not list it"
    hosts = [*leaders(cluster), *(host.name for host in cluster.site.having("mesos_master"))]
    yield DISCONNECTED.finding("", evidence, involves=hosts, host=hosts[0], program="marathon")
    with suppress(RunbookError):  # the master's log only adds to that
        master = MasterOnHost(cluster, cluster.host(leading(cluster)[0]))
        for cause, line in logged(recent_lines(master)[-200:], [ANSWERS_LOST]):
            yield cause.finding("", line, involves=hosts, host=master.host.name, program=master.program)


def _is_serving(instance: MarathonOnHost) -> bool:
    return any(view.name == instance.host.name and serves(view) for view in instance_views(instance.cluster))


RULES = (naming_flag_files(log_rule(MarathonOnHost, OF_MARATHON, works=_is_serving), MarathonOnHost, flag_source),)


@host_rule(Area.MARATHON, "flags", OTHER_ZNODE, FOREIGN_IP, WRONG_NAME)
def flags_of_instance(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find another znode in `--master` or `--zk`, a foreign LIBPROCESS_IP, and a hostname that peers cannot reach."""
    site = cluster.site
    flags = Flags.read(flag_source(site), host)
    yield from other_znode(cluster, host, flags, "master", site.mesos_zk, chapter=4)
    yield from other_znode(cluster, host, flags, "zk", site.marathon_zk, chapter=4)
    yield from foreign_ip(cluster, host, flags, "LIBPROCESS_IP", chapter=4)
    name = setting(flags, "hostname")
    peers = [peer for peer in site.having("marathon") if peer.name != host.name]
    if name is None or not peers or name.value == site.host(host.name).address:
        return
    resolved = {}
    for peer in peers:
        with suppress(RunbookError):  # the other peers still tell
            answers = resolved_names(cluster.host(peer.name), [name.value])
            resolved[peer.name] = next(iter(answers.values()), (name.value,))
    if problem := why_peers_miss(resolved):
        yield unless_kept(site, flags, "hostname", WRONG_NAME.finding(host.name, f"{name} {problem}"))


@host_rule(Area.MARATHON, "stalled standbys", STALLED, WILL_STALL)
def stalled(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find an instance of 1.1 that ignores the election since its session with ZooKeeper expired."""
    version = version_numbers(cluster.site.on(host.name).marathon.version)
    if version < (1, 2) and has_stalled(host, lambda: join_times(cluster)):
        may_have_leader = leaders(cluster) or current_contacts().is_barred(Area.MARATHON, host.name)
        cause = WILL_STALL if may_have_leader else STALLED
        yield cause.finding(host.name, "its log shows that it was defeated, and joined without offering leadership")
