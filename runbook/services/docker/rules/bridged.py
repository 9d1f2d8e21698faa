"""Send a request from a container on Docker's bridge, and tell why it fails. The rules of several services use this.

A container has another way to a published port than its host has. Sources: dockerd's reference, `--icc` and
`--userland-proxy`; provoked on the lab.
"""

from collections.abc import Iterator

from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, host_rule
from runbook.hosts.facts import Found, HostFacts
from runbook.hosts.facts.containers import ContainerDetails, running_containers
from runbook.hosts.facts.processes import Process
from runbook.hosts.facts.replies import HttpReply
from runbook.services.common.links import address_of
from runbook.services.common.machines import is_relative
from runbook.services.common.precautions import RESTART_HARM
from runbook.services.docker.rules.network import read_network_options
from runbook.site import HostParameters, Site
from runbook.views.findings import Finding

ISOLATED = KnownCause(
    "docker.containers-isolated",
    "Docker's setting icc keeps containers from the services of their own host",
    hint=f"turn on icc or userland-proxy in docker.settings, and apply chapter 5. It restarts Docker. {RESTART_HARM}",
    on_host="iptables -S FORWARD",
    source="dockerd's reference, --icc; provoked on the lab",
)
CUT_OFF = KnownCause(
    "docker.containers-cut-off",
    "containers do not reach a service that their host reaches",
    hint="allow the containers of {host} to reach {address}: their packets pass the chain FORWARD, or INPUT for a port "
    "of their own host",
    on_host="iptables -S",
    source="iptables(8); provoked on the lab",
    kind=Kind.EFFECT,
)


def choose_container(host: HostFacts, port: int) -> ContainerDetails | None:
    """Return the oldest container on the default bridge, except one that publishes `port`. Raises FactUnknown."""
    containers = host.existing((running_containers(host) or {}).values())
    bridged = (item for item in reversed(containers) if item.bridge_address and item.pid)
    return next((item for item in bridged if port not in item.published_ports), None)


def resolve_for_container(host: HostFacts, server: HostParameters) -> str:
    """Return a server's address in numbers, since a container may not reach the host's resolver; empty if it has none.

    A loopback address is none: in a container, it means the container itself.
    """
    address = address_of(host, server)
    return "" if is_relative(address) else address


def has_ended(host: HostFacts, container: ContainerDetails) -> bool:
    """Return whether a container has ended since it was listed. Call it after a failed request."""
    return host.value(Process(container.pid)) is None


def explain_cut(host: HostFacts, server: HostParameters, address: str, evidence: str) -> Finding:
    """Return why a container of a host gets no answer from the `address` of a service, although the host does."""
    options = read_network_options(host) or {}
    off = [name for name in ("icc", "userland-proxy") if options.get(f"--{name}", "").lower() == "false"]
    if host.name == server.name and len(off) == 2:
        return ISOLATED.finding(host.name, f"icc and userland-proxy are off; {evidence}")
    return CUT_OFF.finding(host.name, evidence, involves=[server.name], address=address)


def plan_registry_request(site: Site, host: HostFacts) -> tuple[ContainerDetails, HttpReply] | None:
    """Return a container of a host, and its request to the registry; None without either. Raises FactUnknown."""
    for registry in site.having("registry"):
        container = choose_container(host, site.registry.port)
        if container and (address := resolve_for_container(host, registry)):
            return container, HttpReply(address, site.registry.port, "/v2/", container.pid)
    return None


@host_rule(Area.APPS, "way from containers to the registry", ISOLATED, CUT_OFF)
def to_registry(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find a host that gets an answer from the registry, while its containers get none."""
    site = cluster.site
    planned = plan_registry_request(site, host)
    if planned is None:
        return
    (container, request), registry = planned, site.having("registry")[0]
    if not host.need(HttpReply(registry.address, site.registry.port, "/v2/")).answered:
        return
    answer = host[request]
    if (isinstance(answer, Found) and answer.value.answered) or has_ended(host, container):
        return
    evidence = f"the registry answers {host.name}, but not its container {container.name}: {host.need(request)}"
    yield explain_cut(host, registry, f"{request.address}:{request.port}", evidence)
