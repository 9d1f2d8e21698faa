"""Flags of a master or a slave that keep it from taking part. Marathon's rules use the same functions."""

from collections.abc import Iterator
from dataclasses import replace

from runbook.cluster.causes import Area, ExaminedCluster, KnownCause, host_rule
from runbook.engine.checks import CheckOutcome
from runbook.errors import StepFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.names import Interfaces, resolved_names
from runbook.services.common.daemon.flag_source import ConfiguredFlag
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.daemon.zk_url import DIGEST, ZkUrl
from runbook.services.common.daemon.znodes import ZnodeFlag
from runbook.services.common.machines import is_bridge
from runbook.services.common.rules.guarded import without_apply
from runbook.services.mesos.flags import MASTER, SLAVE, containerizers_of, flag_source, runs_docker
from runbook.services.mesos.log_causes import apply
from runbook.site import Site
from runbook.site.as_found import flag_entry, found_flags
from runbook.views.findings import ApplyCommand, Finding

_APPLY = apply("{chapter}")

OTHER_ZNODE = KnownCause(
    "mesos.zk-url-wrong",
    "the daemon looks for its cluster at another place in ZooKeeper",
    hint="if the parameters are right, first stop the daemon: only then does chapter {chapter} restore the value. "
    "Its tasks in the other cluster are lost, and a master there may be part of another quorum",
    command=_APPLY,
    source="the daemon's URL of ZooKeeper, compared with the parameters",
)
FOREIGN_IP = KnownCause(
    "mesos.ip-wrong",
    "the daemon is set to an address at which its peers cannot reach it",
    hint="chapter {chapter} sets the host's address from the parameters, and restarts the daemon",
    command=_APPLY,
    source="d2iq-archive/marathon#1198; mantl/mantl#1225",
)
QUORUM = KnownCause(
    "master.quorum-wrong",
    "the master has another quorum than the parameters",
    hint="apply chapter 2, which sets the quorum and restarts the masters in a safe order; "
    "with too small a quorum the log can split",
    command=ApplyCommand(2),
    source="Mesos 0.28.0, docs/configuration.md; yeasy/docker_practice#429",
)
NO_CONTAINERIZER = KnownCause(
    "slave.no-containerizer",
    "the slave lacks the containerizer docker, so Docker tasks fail there",
    hint="apply chapter 3, which sets the containerizers and restarts the slave",
    command=apply(3),
    source="daskos/mentor#41",
)


@host_rule(Area.MASTERS, "flags", OTHER_ZNODE, FOREIGN_IP, QUORUM)
def of_master(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Yield a finding for a master's wrong ZooKeeper URL, unreachable `ip` or wrong quorum, running or configured."""
    site = cluster.site
    flags = Flags.read(flag_source(MASTER, site), host)
    yield from other_znode(cluster, host, flags, "zk", site.mesos_zk, chapter=2)
    yield from foreign_ip(cluster, host, flags, "ip", chapter=2)
    quorum = setting(flags, "quorum")
    if quorum and quorum.value.isdigit() and int(quorum.value) != site.quorum:
        finding = QUORUM.finding(host.name, f"{quorum}, expected {site.quorum}")
        yield unless_kept(site, flags, "quorum", finding)


@host_rule(Area.SLAVES, "flags", OTHER_ZNODE, FOREIGN_IP, NO_CONTAINERIZER)
def of_slave(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Yield a finding for a slave's wrong ZooKeeper URL, unreachable `ip` or missing containerizer `docker`."""
    site = cluster.site
    flags = Flags.read(flag_source(SLAVE, site), host)
    yield from other_znode(cluster, host, flags, "master", site.mesos_zk, chapter=3)
    yield from foreign_ip(cluster, host, flags, "ip", chapter=3)
    needs_docker = "docker" in site.host(host.name).roles and runs_docker(containerizers_of(site, host.name))
    if not needs_docker or not flags.running or runs_docker(flags.value("containerizers")):
        return
    if host.value(PathStatus("/var/run/docker.sock")):  # chapter 3 leaves it out until chapter 5 has run
        flag = setting(flags, "containerizers")
        yield NO_CONTAINERIZER.finding(host.name, str(flag or "--containerizers is not set; the default is mesos"))


def unless_kept(site: Site, flags: Flags, name: str, finding: Finding) -> Finding:
    """Return `finding`; if `as_found` keeps the wrong flag, with a hint to remove that entry first."""
    if not is_kept(site, finding.subject, flags, name):
        return finding
    return replace(finding, hint=f"first remove {flag_entry(flags.source.role, name)} from as_found; {finding.hint}")


def is_kept(site: Site, host: str, flags: Flags, name: str) -> bool:
    """Return whether as_found keeps the present value of a flag, so that no chapter changes it."""
    flag = setting(flags, name)
    kept = found_flags(site, host, flags.source.role)
    if flag is None or name not in kept:
        return False
    return kept[name] in (None, DIGEST.sub("", flag.value))


def setting(flags: Flags, name: str) -> ConfiguredFlag | None:
    """Return a flag or variable of the process, or else of the next start; None if it is not set or not known."""
    flags.launch.require_known()
    running, upcoming = flags.running.get(name), flags.upcoming.get(name)
    flag = upcoming
    if flags.running and not (running and upcoming and running.value == upcoming.value):
        flag = running
    return flag if flag and flag.is_known else None


def other_znode(
    cluster: ExaminedCluster, host: HostFacts, flags: Flags, name: str, expected: str, *, chapter: int
) -> Iterator[Finding]:
    """Yield a finding if the ZooKeeper URL in the flag `name` has another path than `expected`, or no member of it."""
    flag = setting(flags, name)
    url, desired = ZkUrl.parse(flag.value) if flag else None, ZkUrl.parse(expected)
    if url is None or desired is None:
        return
    if url.path == desired.path and _shares_a_member(host, url, desired):
        return
    finding = OTHER_ZNODE.finding(host.name, f"{flags.source.unit}: {flag}, expected {expected}", chapter=chapter)
    finding = unless_kept(cluster.site, flags, name, finding)
    try:
        ZnodeFlag(flags, name, expected).require_same(changes=True)
    except StepFailed as error:
        finding = without_apply(finding, CheckOutcome.of_error(error))
    yield finding


def _shares_a_member(host: HostFacts, url: ZkUrl, desired: ZkUrl) -> bool:
    """Return whether two URLs have a ZooKeeper member in common, with names resolved on `host`."""
    if set(url.members) & set(desired.members):
        return True
    resolved = resolved_names(host, [*url.hosts, *desired.hosts])
    own = own_addresses(host)

    def members(of: ZkUrl) -> Iterator[tuple[str, str]]:
        for name, _, port in (member.rpartition(":") for member in of.members):
            for address in resolved.get(name.lower().removesuffix("."), (name,)):
                yield host.name if address in own or address.startswith("127.") else address, port

    return not set(members(url)).isdisjoint(members(desired))


def own_addresses(host: HostFacts) -> set[str]:
    """Return the IPv4 addresses of a host. Raises FactUnknown."""
    return {address for _, address in host.need(Interfaces())}


def foreign_ip(
    cluster: ExaminedCluster, host: HostFacts, flags: Flags, name: str, *, chapter: int
) -> Iterator[Finding]:
    """Yield a finding if a daemon is to listen at an address that its host lacks, or that only its host reaches."""
    flag, process = setting(flags, name), flags.launch.process
    if flag is None or flag.value in ("0.0.0.0", cluster.site.host(host.name).address):
        return
    if process and process.container:
        return
    if problem := _explain_unreachable(host, flag.value, has_peers=len(cluster.site.hosts) > 1):
        finding = FOREIGN_IP.finding(host.name, f"{flags.source.unit}: {flag} {problem}", chapter=chapter)
        yield unless_kept(cluster.site, flags, name, finding)


def _explain_unreachable(host: HostFacts, address: str, *, has_peers: bool) -> str:
    """Return why peers cannot reach `host` at `address`; empty if they can."""
    if address.startswith("127."):
        return "is the loopback" if has_peers else ""
    interface = next((interface for interface, own in host.need(Interfaces()) if own == address), None)
    if interface is None:
        return f"is not an address of {host.name}"
    if has_peers and is_bridge(interface):
        return f"is the address of {interface}, a bridge for containers"
    return ""
