"""The load of the ensemble: the number and sizes of znodes, and the connections of each client.

Sources: ZooKeeper's Administrator's Guide of 3.4.6 (`mntr`, `stat`, maxClientCnxns, jute.maxbuffer), and
d2iq-archive/marathon#3848 for the size of `group:root`.
"""

from collections.abc import Iterator

from runbook._util.wording import plural, size
from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, cluster_rule, host_rule
from runbook.cluster.causes.thresholds import share_of
from runbook.hosts.facts import HostFacts
from runbook.services.marathon.questions import stored_state
from runbook.services.zookeeper.questions import member_loads, zookeeper_ensemble
from runbook.services.zookeeper.rules.daemon import ZooKeeperOnHost
from runbook.services.zookeeper.rules.log_causes import TOO_MANY_CONNECTIONS
from runbook.views.findings import Finding, Severity
from runbook.views.headroom import Gauge

_DEFAULT_CONNECTIONS = "60"


def _define_risk(name: str, cause: str, hint: str) -> KnownCause:
    source = "ZooKeeper's Administrator's Guide of 3.4.6"
    return KnownCause(f"zookeeper.{name}", cause, hint=hint, source=source, kind=Kind.RISK, severity=Severity.WARNING)


MANY_CONNECTIONS = _define_risk(
    "many-connections",
    "a client has many connections to ZooKeeper",
    "on {client}, find the process that opens them (ss -tnp dport = :{port}), or raise maxClientCnxns",
)
MANY_ZNODES = _define_risk(
    "many-znodes",
    "ZooKeeper has many znodes",
    "members load all znodes at startup: back up, then delete those of clients that are gone. Delete none below "
    "mesos.zk_path or marathon.zk_path: they hold the election and all apps",
)
MANY_EPHEMERALS = _define_risk(
    "many-ephemeral-znodes",
    "ZooKeeper has many ephemeral znodes",
    "look for a client that never closes its sessions: the word `dump` lists the znodes of each session",
)
LARGE_ZNODE = _define_risk(
    "large-znode",
    "a znode of Marathon is near ZooKeeper's limit",
    "use fewer or smaller apps; set Marathon's flag zk_max_versions to 3; cancel stuck deployments",
)


def _find_busiest_client(cluster: ExaminedCluster, name: str) -> tuple[str, int]:
    """Return the client with the most connections to a member, and their number; 0 if that is not known."""
    load = member_loads(cluster).get(name)
    return max(load.clients.items() if load else (), key=lambda item: item[1], default=("", 0))


@host_rule(Area.ZOOKEEPER, "connection limit", TOO_MANY_CONNECTIONS)
def connection_limit(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find a client that has reached maxClientCnxns: every further daemon on its host is refused."""
    client, count = _find_busiest_client(cluster, host.name)
    member = ZooKeeperOnHost(cluster, host)
    if member.container:
        limit = member.container.read_setting(host, "maxClientCnxns")
    else:
        limit = member.report.member.config.values.get("maxClientCnxns")
    limit = limit or _DEFAULT_CONNECTIONS
    if limit.isdigit() and 0 < int(limit) <= count:
        yield member.finding(
            TOO_MANY_CONNECTIONS, f"{plural(count, 'connection')} from {client}; maxClientCnxns={limit}"
        )


@cluster_rule(Area.ZOOKEEPER, "connections", MANY_CONNECTIONS, foresees=True)
def connections(cluster: ExaminedCluster) -> Iterator[Finding | Gauge]:
    """Measure the connections of each member's busiest client."""
    limit = cluster.limits.connections_per_client
    for name in member_loads(cluster):
        client, count = _find_busiest_client(cluster, name)
        if not count:
            continue
        evidence, severity = f"{plural(count, 'connection')} from {client}", Severity.OK
        if count >= limit:
            severity = Severity.WARNING
            yield MANY_CONNECTIONS.finding(name, evidence, client=client, port=cluster.site.zookeeper.client_port)
        yield Gauge(name, "connections per client", evidence, share_of(count, limit), severity)


@cluster_rule(Area.ZOOKEEPER, "znodes", MANY_ZNODES, MANY_EPHEMERALS, foresees=True)
def znodes(cluster: ExaminedCluster) -> Iterator[Finding | Gauge]:
    """Count all znodes, and the ephemeral ones."""
    counts = [member.stats.znodes for member in zookeeper_ensemble(cluster).members if member.stats]
    ephemerals = [load.ephemerals for load in member_loads(cluster).values() if load.ephemerals is not None]
    for cause, what, numbers, limit in (
        (MANY_ZNODES, "znodes", counts, cluster.limits.znodes),
        (MANY_EPHEMERALS, "ephemeral znodes", ephemerals, cluster.limits.ephemeral_znodes),
    ):
        if not numbers:
            continue
        count, severity = max(numbers), Severity.OK
        if count >= limit:
            severity = Severity.WARNING
            yield cause.finding("", f"{count:,}")
        yield Gauge("ZooKeeper", what, f"{count:,}", share_of(count, limit), severity)


@cluster_rule(Area.ZOOKEEPER, "sizes of znodes", LARGE_ZNODE, foresees=True)
def sizes(cluster: ExaminedCluster) -> Iterator[Finding | Gauge]:
    """Measure Marathon's largest znodes."""
    if not cluster.site.having("marathon") or not any(member.stats for member in zookeeper_ensemble(cluster).members):
        return
    limits = cluster.limits
    largest_first = sorted(stored_state(cluster).sizes.items(), key=lambda item: -item[1])
    for position, (name, count) in enumerate(largest_first):
        severity = Severity.OK
        if count >= limits.znode_warning_kb * 1024:
            severity = Severity.PROBLEM if count >= limits.znode_problem_kb * 1024 else Severity.WARNING
            yield LARGE_ZNODE.finding("", f"{name}: {count / 1024:.0f} kB of 1024 kB", severity=severity)
        elif position:
            break  # a gauge for every app would hide the others
        share = share_of(count / 1024, limits.znode_warning_kb)
        yield Gauge("Marathon", f"znode {name}", size(count), share, severity)
