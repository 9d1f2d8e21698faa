"""Whether the Docker of each host trusts the site's registry, and reaches it.

These rules belong to Docker's area: they run on each of its hosts. They find nothing while the registry is silent,
as it is before chapter 7.
"""

from collections.abc import Iterator
from dataclasses import replace

from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, host_rule
from runbook.cluster.cluster import question
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.docker import SETTINGS, UNIT, DockerInfo, daemon_json, docker_daemon
from runbook.hosts.facts.files import FileDigest, FileText
from runbook.hosts.facts.firewall import Packet
from runbook.hosts.facts.replies import HttpReply
from runbook.hosts.facts.units import Unit
from runbook.services.common.links import address_of
from runbook.services.common.rules.network import BLOCKED
from runbook.services.common.versions import version_numbers
from runbook.services.docker.rules.daemon import syntax_error
from runbook.services.docker.rules.published import blocked
from runbook.services.registry import proxy
from runbook.services.registry.certificate import Certificate
from runbook.services.registry.rules.server import APPLY, failure
from runbook.services.registry.trust import CERTIFICATES, FLAG, KEY, Trust, insecure_flags, judge, trusts
from runbook.site import Site
from runbook.site.as_found import TRUST, found_on
from runbook.views.findings import Finding, Severity

UNTRUSTED = KnownCause(
    "docker.registry-untrusted",
    "Docker does not trust the registry, so pulls fail",
    hint="chapter 7 installs the CA, or lists {address} as insecure. If that needs a restart of Docker, which ends "
    "the containers of {host}, it asks first",
    command=APPLY,
    source="distribution/distribution#1874; the 2016 guide, 7.5.1",
)
UNVERIFIED = KnownCause(
    "docker.registry-unverified",
    "Docker does not verify the registry's certificate",
    hint="chapter 7 removes {address} from Docker's insecure registries. If that needs a restart of Docker, it asks "
    "first",
    command=APPLY,
    source="Docker 1.11.2, 'Insecure registries'",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
SET_TWICE = KnownCause(
    "docker.registries-set-twice",
    "Docker will not start again: its insecure registries are set in two places",
    hint="chapter 7 moves the entries from /etc/docker/daemon.json to Docker's command line",
    command=APPLY,
    source="dockerd's reference, 'Daemon configuration file'",
    kind=Kind.RISK,
)
PROXIED = KnownCause(
    "docker.registry-proxied",
    "Docker reaches the registry through a proxy",
    hint=proxy.HINT,
    on_host="systemctl cat docker",
    source="docker/cli#2270",
    kind=Kind.EFFECT,
    severity=Severity.WARNING,
)
UNREACHABLE = KnownCause(
    "docker.registry-unreachable",
    "the host does not reach the registry, so pulls fail",
    hint="check the route to the registry, that its name resolves, and the packet filters on {host} and on "
    "{registry}: {address} must be open to every Docker host",
    on_host="iptables -S; ip route",
    source="d2iq-archive/marathon#1083",
    kind=Kind.EFFECT,
)


@question
def authority(cluster: ExaminedCluster) -> bytes:
    """Return the CA of the site's registry; empty without TLS. Raises ParameterError if Docker would refuse it."""
    certificate = Certificate.of(cluster.site)
    return certificate.ca if certificate else b""


@host_rule(Area.DOCKER, "trust in the registry", UNTRUSTED, UNVERIFIED)
def trust(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find a running Docker that does not trust the registry as the parameters require."""
    site, address = cluster.site, cluster.site.registry_address
    if address is None:
        return
    ca = FileDigest(f"{CERTIFICATES}/{address}/ca.crt")
    host.load([DockerInfo(), FileText(SETTINGS), ca])
    report = host.value(DockerInfo())
    if report is None or (daemon := docker_daemon(host)) is None:
        return
    if report.insecure_registries is None and syntax_error(host):  # before 1.12 only that file tells
        return
    host_trust = Trust(
        installed=True,
        pid=daemon.pid,
        reported=report.insecure_registries,
        arguments=insecure_flags(daemon.arguments),
        listed=tuple(map(str, daemon_json(host).get(KEY) or ())),
        ca=host.value(ca) or "",
    )
    is_trusted, reason = judge(site, host_trust, authority(cluster))
    if is_trusted or failure(cluster):
        return
    if trusts(host_trust.effective, address):
        yield UNVERIFIED.finding(host.name, f"{address} is among its insecure registries", address=address)
    elif site.registry.security == "tls":
        yield _build_untrusted_finding(site, host.name, f"{ca.path}: {reason}")
    else:
        evidence = (
            f"{address} is not among the insecure registries of Docker: {', '.join(host_trust.effective) or 'none'}"
        )
        if trusts(host_trust.listed or (), address):
            evidence += f"; it is in {SETTINGS}, which Docker has not read since"
        yield _build_untrusted_finding(site, host.name, evidence)


def _build_untrusted_finding(site: Site, host: str, evidence: str) -> Finding:
    finding = UNTRUSTED.finding(host, evidence, address=site.registry_address)
    if TRUST in found_on(site, host):  # chapter 7 would leave this host as it is
        return replace(finding, hint=f"first remove '{TRUST}' from as_found; {finding.hint}")
    return finding


@host_rule(Area.DOCKER, "insecure registries", SET_TWICE, foresees=True)
def set_twice(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find insecure registries that are both in Docker's unit and in daemon.json."""
    host.load([FileText(SETTINGS), Unit(UNIT)])
    if cluster.site.registry_address is None or KEY not in daemon_json(host) or host.value(Unit(UNIT)) is None:
        return
    own = Trust.for_registry(host, cluster.site.registry_address)
    if own.flags and own.listed is not None:
        yield SET_TWICE.finding(host.name, f"{FLAG} in {', '.join(own.sources)}, and {KEY} in {SETTINGS}")


@host_rule(Area.DOCKER, "way to the registry", PROXIED, BLOCKED, UNREACHABLE)
def way(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Yield a finding if Docker sends its requests for the registry to a proxy, or the host gets no answer from it."""
    site, address = cluster.site, cluster.site.registry_address
    if address is None or failure(cluster) or (report := host.value(DockerInfo())) is None:
        return
    exceptions, knows_networks = report.values.get("No Proxy", ""), version_numbers(report.version) >= proxy.NETWORKS
    if report.has_proxy and not proxy.bypasses(exceptions, address, networks=knows_networks):
        yield PROXIED.finding(host.name, f"NO_PROXY of Docker ({exceptions or 'empty'}) does not cover {address}")
        return
    registry = site.having("registry")[0]
    reply = host.need(HttpReply(registry.address, site.registry.port, "/v2/"))
    if reply.answered:
        return
    ports = site.registry.port, site.registry.container_port
    server = cluster.host(registry.name)
    packet = Packet(address_of(server, site.host(host.name)), address_of(host, registry), site.registry.port)
    if rules := blocked(host, ports[0], ports[0], packet) or blocked(server, *ports, packet):
        yield rules
    else:
        evidence = f"{address} answers this machine, but not {host.name}: {reply}"
        yield UNREACHABLE.finding(
            host.name, evidence, involves=[registry.name], address=address, registry=registry.name
        )
