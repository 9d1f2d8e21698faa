"""Whether a host answers at all."""

from collections.abc import Iterator

from runbook.cluster.causes import Area, Basis, ExaminedCluster, KnownCause, host_rule
from runbook.cluster.causes.gaps import Obstacle, obstacle_of
from runbook.hosts.facts import HostFacts, Unknown
from runbook.hosts.facts.system import Uname
from runbook.views.findings import DEAD_HOST_ID, Finding

UNREACHABLE = KnownCause(
    DEAD_HOST_ID,
    "the host does not answer over SSH",
    hint="look at its console: it is off, frozen, or cut off from the network. If it is lost for good, replace it with "
    "the operation change_members",
    command="ping -c 3 {address}",
    source="provoked on the lab with a frozen node: benchmarks/status.py",
    basis=Basis.SILENCE,
)


@host_rule(Area.HOST, "SSH", UNREACHABLE)
def answers(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find a host that does not answer over SSH. A refused login is no finding: the host stays unexamined."""
    answer = host[Uname()]
    if isinstance(answer, Unknown) and answer.error is not None and obstacle_of(answer.error) is Obstacle.SILENCE:
        yield UNREACHABLE.finding(host.name, str(answer), address=cluster.site.host(host.name).address)
    else:
        host.need(Uname())
