"""The catalogue of causes: what can be wrong with a cluster, how to recognise it, and the way out.

    STOPPED = KnownCause("docker.stopped", "Docker is stopped", hint=..., on_host="systemctl start docker", source=...)

    @host_rule(Area.DOCKER, "Docker's unit", STOPPED)
    def unit(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
        if host.need(Unit("docker")).active == "inactive":
            yield STOPPED.finding(host.name, "docker.service is inactive")

The rules are in the packages `rules` of the services; `catalogue` lists them. Begin with `diagnosis`, which runs them.
"""

from runbook.cluster.causes.areas import Area as Area
from runbook.cluster.causes.cause import Basis as Basis
from runbook.cluster.causes.cause import Kind as Kind
from runbook.cluster.causes.cause import KnownCause as KnownCause
from runbook.cluster.causes.cause import logged as logged
from runbook.cluster.causes.examined_cluster import ExaminedCluster as ExaminedCluster
from runbook.cluster.causes.rule import cluster_rule as cluster_rule
from runbook.cluster.causes.rule import host_rule as host_rule
