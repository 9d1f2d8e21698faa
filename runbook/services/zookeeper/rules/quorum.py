"""The ensemble as a whole: its quorum, its leader, the members that do not serve, and the connections between them."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from runbook._util.wording import plural
from runbook.cluster.causes import Area, Basis, ExaminedCluster, Kind, KnownCause, cluster_rule, host_rule
from runbook.cluster.causes.rule import CannotTell
from runbook.hosts.facts import HostFacts
from runbook.services.common.rules import network
from runbook.services.zookeeper.ensemble import DIVERGED_HINT, Ensemble, EnsembleMember
from runbook.services.zookeeper.questions import divergence, zookeeper_ensemble
from runbook.services.zookeeper.rules.daemon import ZooKeeperOnHost
from runbook.views.findings import ApplyCommand, Finding

_SOURCE = "ZooKeeper's Administrator's Guide of 3.4.6, Clustered Setup"
_VERIFY = "runbook verify SITE --chapters 1"

NO_QUORUM = KnownCause(
    "zookeeper.no-quorum",
    "ZooKeeper has no quorum",
    hint="start the members that are down, but do not restart a running one. If a majority runs, "
    "they may be electing a leader: "
    "look again in 20 s",
    command=_VERIFY,
    source=_SOURCE,
    kind=Kind.SYMPTOM,
)
SEVERAL_LEADERS = KnownCause(
    "zookeeper.several-leaders",
    "several members lead, so their data diverge",
    hint="compare the lines server.N in every zoo.cfg; back up each member's data before you restart any",
    command=_VERIFY,
    source="the modes that the members report",
    kind=Kind.EFFECT,
    basis=Basis.ANSWER,
)
STANDALONE = KnownCause(
    "zookeeper.standalone",
    "the member runs standalone, so its clients do not see the ensemble's data",
    hint="it was started without the lines server.N in zoo.cfg: apply chapter 1, which restarts it as a member",
    command=ApplyCommand(1, "{host}"),
    source="ZooKeeper 3.4.6, QuorumPeerMain.java",
    kind=Kind.EFFECT,
)
NOT_SERVING = KnownCause(
    "zookeeper.not-serving",
    "ZooKeeper does not serve",
    hint="if it has just started, look again in 20 s; otherwise read its log from 'Reading configuration' on",
    on_host="tail -n 50 {logs}/*zookeeper*",
    source="ZooKeeper 3.4.6, NIOServerCnxn.java",
    kind=Kind.SYMPTOM,
)
OUT_OF_SYNC = KnownCause(
    "zookeeper.out-of-sync",
    "the members are not in sync",
    hint="look again in 20 s; if it persists, check the members' load and disks, and that no former member runs",
    command=_VERIFY,
    source="ZooKeeper's Administrator's Guide of 3.4.6, zk_synced_followers; the znodes that the members show",
    kind=Kind.EFFECT,
    basis=Basis.ANSWER,
)


@cluster_rule(Area.ZOOKEEPER, "quorum", NO_QUORUM, SEVERAL_LEADERS, STANDALONE, NOT_SERVING, OUT_OF_SYNC)
def quorum(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find a lost quorum, several leaders, and members that are standalone, not serving or out of sync."""
    reported = zookeeper_ensemble(cluster)
    standalone = [member for member in reported.members if member.mode == "standalone" and len(reported.members) > 1]
    silent = [member for member in reported.members if member.stats is None]
    has_quorum = bool(reported.leaders) or any(member.mode in ("follower", "observer") for member in reported.members)
    for member in standalone:
        yield STANDALONE.finding(member.host, "it reports the mode standalone")
    if not has_quorum:
        yield _build_no_quorum_finding(reported, standalone)
        return
    for member in silent:
        yield NOT_SERVING.finding(member.host, member.problem, logs=cluster.site.on(member.host).zookeeper.log_dir)
    yield from _find_leader_problems(reported, all_serve=not silent and not standalone)


def _build_no_quorum_finding(asked: Ensemble, lone: Sequence[EnsembleMember]) -> Finding:
    """Return the finding of a lost quorum, with the voters that answer. `lone`: standalone ones, which do not count."""
    running = [voter.host for voter in asked.voters if voter.runs and voter not in lone]
    needed = f"a quorum needs {asked.majority} of {plural(len(asked.voters), 'voter')}"
    evidence = f"answering: {', '.join(running) or 'none'}; {needed}"
    return NO_QUORUM.finding("", evidence, involves=[member.host for member in asked.members])


def _find_leader_problems(asked: Ensemble, *, all_serve: bool) -> Iterator[Finding]:
    """Yield a finding if several members lead, or if all serve but the one leader has followers out of sync."""
    if len(asked.leaders) > 1:
        names = [member.host for member in asked.leaders]
        yield SEVERAL_LEADERS.finding("", f"{' and '.join(names)} lead", involves=names)
    elif asked.leaders and all_serve and not (led := asked.led()).holds:
        yield OUT_OF_SYNC.finding(asked.leaders[0].host, led.text, involves=[member.host for member in asked.members])


@cluster_rule(Area.ZOOKEEPER, "same data", OUT_OF_SYNC)
def same_data(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Find members that serve under one leader, but with different data, as after one of them ran alone."""
    if not zookeeper_ensemble(cluster).is_joined:
        raise CannotTell
    if evidence := divergence(cluster):
        yield replace(OUT_OF_SYNC.finding("", evidence), hint=DIVERGED_HINT)


@host_rule(Area.ZOOKEEPER, "ports between members", *network.CAUSES)
def between_members(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find why other members cannot connect to the quorum port or the election port."""
    member = ZooKeeperOnHost(cluster, host)
    is_in_doubt = any(other.mode == "not serving" for other in zookeeper_ensemble(cluster).members)
    yield from network.obstacles(member, member.ports[1:], ["zookeeper"], only_filtered=not is_in_doubt)
