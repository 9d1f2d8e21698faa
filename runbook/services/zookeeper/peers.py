"""Whether a restarted member gets its connections to the others.

Of two members, the one with the higher id connects to the other's election port (QuorumCnxManager.java). All connect
to the quorum port of the leader, which any voter may become during a rolling restart.
"""

from itertools import permutations

from runbook.cluster.cluster import Afresh, Cluster
from runbook.engine.checks import CheckOutcome
from runbook.hosts.facts import Missing
from runbook.hosts.facts.reaching import ConnectionFault
from runbook.services.common.links import Link, Route, try_routes
from runbook.services.zookeeper.config import ServerLine
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.services.zookeeper.running import RunningMember
from runbook.site import Site


def can_rejoin(site: Site, host: str, afresh: Afresh = Cluster) -> CheckOutcome:
    """Connect between the serving members, and check that their peer ports are open. Pass if `host` does not serve."""
    ensemble = zookeeper_ensemble(Cluster(site))
    serving = [member for member in ensemble.members if member.mode in ("leader", "follower", "observer")]
    if all(member.host != host for member in serving):
        return CheckOutcome(True, f"{host} has no connection to lose")
    routes: list[Route] = []
    for caller, called in permutations(serving, 2):
        if caller.votes or called.votes:
            routes.append((caller.host, called.host, site.zookeeper.election_port))
        if called.votes:
            routes.append((caller.host, called.host, site.zookeeper.quorum_port))
    with afresh(site) as cluster:
        tried = try_routes(cluster.hosts, routes)
        if not (outcome := tried.judge()).holds:
            return outcome
        elections = [link for link in tried.links if link.packet.destination_port == site.zookeeper.election_port]
        deaf = {link.called.name: link for link in elections if link.is_refused and not _elects_elsewhere(site, link)}
    # The listener of 3.4.6 ends after three errors, and only a restart brings it back.
    if deaf.keys() - {host}:
        text = f"a new process may not rejoin: {'; '.join(f'{link} ({link.error})' for link in deaf.values())}"
        hint = f"open that port, or first restart ZooKeeper on {', '.join(deaf)}"
        if len(deaf) > 1:
            hint += ", by hand and in a row: the quorum may be lost until the last is back"
        return CheckOutcome(False, text, hint=hint)
    return outcome


def _elects_elsewhere(site: Site, link: Link) -> bool:
    """Return whether the caller reaches the election port that its zoo.cfg names, as on a second network."""
    servers = RunningMember.read(site, link.caller).in_force.servers
    line = ServerLine.parse(servers.get(f"server.{site.host(link.called.name).myid}", ""))
    attempts = [ConnectionFault(address, port) for address, _, port in (line.addresses if line else ()) if port]
    return any(isinstance(link.caller[attempt], Missing) for attempt in attempts)
