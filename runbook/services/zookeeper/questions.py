"""The questions to ZooKeeper. A reading of the cluster asks each once."""

import re
from collections import Counter
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace

from kazoo.client import KazooClient
from kazoo.protocol.states import ZnodeStat

from runbook._util.concurrency import poll, run_concurrently
from runbook.cluster.cluster import Cluster, question
from runbook.errors import NotReady, ServiceError, UnexpectedAnswer
from runbook.hosts.presence import Presence, presence_of
from runbook.hosts.ssh import routes
from runbook.services.common.zookeeper_session import session
from runbook.services.zookeeper.client import four_letter_word, parse_mntr, parse_srvr
from runbook.services.zookeeper.ensemble import ComparedData, Ensemble, EnsembleMember
from runbook.site import HostParameters

_SETTLING = 1.0
"""Seconds for which members may differ because a write is on its way."""


@question
def zookeeper_ensemble(cluster: Cluster) -> Ensemble:
    """Query all members at once, and return their answers. Raises nothing."""
    routes.use(cluster.site)
    port = cluster.site.zookeeper.client_port
    ensemble = Ensemble(tuple(run_concurrently(lambda host: ask_member(host, port), cluster.site.having("zookeeper"))))
    unknown = ensemble.unknown
    for member in ensemble.members:
        cluster.note("zookeeper", member.host, member.error, is_hidden=member in unknown and not member.silent)
    return ensemble


def ask_member(host: HostParameters, port: int) -> EnsembleMember:
    """Query the member on a host. Errors are not raised: they become the `problem`."""
    member = EnsembleMember(host.name, votes=not host.observer, myid=host.myid or 0)
    try:
        member = replace(member, stats=parse_srvr(four_letter_word(host.address, port, "srvr")))
        if member.mode != "leader":
            return member
        monitored = parse_mntr(four_letter_word(host.address, port, "mntr"))
    except ServiceError as error:
        if member.stats is not None and isinstance(error, UnexpectedAnswer):
            return replace(member, refuses_mntr=True)
        runs = member.stats is not None or isinstance(error, NotReady | UnexpectedAnswer)
        silent = not runs and presence_of(error) is not Presence.ABSENT
        return replace(member, runs=runs, silent=silent, problem=error.message, error=error)
    # If it lost its leadership between the two answers, it has no followers.
    followers, synced = int(monitored.get("followers", 0)), int(monitored.get("synced_followers", 0))
    return replace(member, followers=followers, synced=synced)


@question
def monitored_members(cluster: Cluster) -> list[EnsembleMember]:
    """Return the members, those that serve with their `counts`. Raises ServiceError."""

    def monitor(member: EnsembleMember) -> EnsembleMember:
        if member.stats is None:
            return member
        address, port = cluster.site.host(member.host).address, cluster.site.zookeeper.client_port
        with suppress(UnexpectedAnswer):  # `mntr` may be missing in 4lw.commands.whitelist
            return replace(member, counts=parse_mntr(four_letter_word(address, port, "mntr")))
        return member

    return run_concurrently(monitor, zookeeper_ensemble(cluster).members)


@question
def compared_data(cluster: Cluster) -> ComparedData:
    """Read all members; while they differ, as during a write, retry for up to 1 s. Raises ServiceError.

    Only sessions are opened; no znode is written.
    """
    site = cluster.site
    hosts, port = site.having("zookeeper"), site.zookeeper.client_port
    paths = ("/", "/zookeeper", site.mesos.zk_path, site.marathon.zk_path)

    def read(client: KazooClient) -> dict[str, ZnodeStat | None]:
        client.sync("/")
        return {path: client.exists(path) for path in paths}

    routes.use(site)
    with ExitStack() as sessions:
        clients = run_concurrently(lambda host: sessions.enter_context(session(f"{host.address}:{port}")), hosts)

        def look() -> ComparedData:
            stats = dict(zip((host.name for host in hosts), run_concurrently(read, clients), strict=True))
            return ComparedData(zookeeper_ensemble(Cluster(site)), stats)

        compared = look()
        if compared.is_settled:  # the usual case, which need not wait for the imports of `poll`
            return compared
        return poll(look, until=lambda compared: compared.is_settled, seconds=_SETTLING, interval=0.2)


@question
def divergence(cluster: Cluster) -> str:
    """Return how the data of the members differ, by the check of chapter 1; empty if they do not. Raises ServiceError.

    Only an ensemble whose members all serve is compared.
    """
    asked = zookeeper_ensemble(cluster)
    if len(asked.members) == 1 or not asked.is_joined:
        return ""
    compared = compared_data(cluster)
    if compared.different and compared.ensemble.is_joined:  # a member may have left meanwhile
        return compared.evidence
    return ""


@dataclass(frozen=True)
class MemberLoad:
    """The ephemeral znodes of a member, and its connections by the address of the client.

    They are None and empty if `mntr` and `stat` are not allowed (4lw.commands.whitelist, from 3.5.3 on).
    """

    ephemerals: int | None
    clients: Mapping[str, int]


@question
def member_loads(cluster: Cluster) -> dict[str, MemberLoad]:
    """Return the load of each member that serves, by host name. Raises ServiceError."""

    def ask(member: EnsembleMember) -> MemberLoad:
        if not member.counts:
            return MemberLoad(None, {})
        stat = ""
        with suppress(UnexpectedAnswer):
            stat = four_letter_word(cluster.site.host(member.host).address, cluster.site.zookeeper.client_port, "stat")
        return MemberLoad(member.count("ephemerals_count"), connections(stat))

    serving = [member for member in monitored_members(cluster) if member.stats]
    return {member.host: load for member, load in zip(serving, run_concurrently(ask, serving), strict=True)}


def connections(stat: str) -> Counter[str]:
    """Return the number of connections by client in the answer to `stat`, without the connection that asked."""
    return Counter(re.findall(r"^ /(\S+):\d+\[[1-9]\d*\]\(", stat, re.MULTILINE))
