"""Versions that are unfit, and versions that must not run together.

Sources: 'Upgrading Mesos' (masters before slaves) and its notes on 1.2.1 (masters from 1.1 on do not support slaves of
0.x); Marathon's 'Upgrading to a Newer Version' (all old instances but one are stopped before a new one starts, because
the new leader migrates the stored state).
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress

from runbook._util.wording import first
from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, cluster_rule, host_rule
from runbook.errors import RunbookError
from runbook.hosts.facts import HostFacts
from runbook.services.common.versions import version_numbers, without_distribution
from runbook.services.mesos.election import MasterView
from runbook.services.mesos.questions import leader_state, master_views, slave_hosts
from runbook.services.versions.inventory import PACKAGED, UNREADABLE, HostVersions
from runbook.services.versions.order import unreadable
from runbook.services.versions.review import unfit
from runbook.services.zookeeper.questions import zookeeper_ensemble
from runbook.site import Role
from runbook.views.findings import Finding, Severity


def _define_risk(
    name: str, cause: str, hint: str, chapters: str = "", severity: Severity = Severity.PROBLEM
) -> KnownCause:
    command = f"runbook plan SITE --chapters {chapters}" if chapters else ""
    source = "docs/reference/versions.md"
    return KnownCause(
        f"version.{name}", cause, hint=hint, command=command, source=source, kind=Kind.RISK, severity=severity
    )


UNKNOWN = _define_risk("unknown", "the version of a package is unknown", "{hint}")
UNFIT = _define_risk("unfit", "an installed version is unfit", "{hint}")
UNFINISHED = _define_risk(
    "restart-pending",
    "an upgrade is unfinished",
    "apply chapters 2 to 4, which finish the upgrade",
    "2-4",
    Severity.WARNING,
)
ZOOKEEPERS = _define_risk(
    "zookeeper-differs",
    "the versions of ZooKeeper differ",
    "complete the upgrade: one member at a time, the leader last",
    severity=Severity.WARNING,
)
MASTERS = _define_risk(
    "masters-differ", "the versions of the masters differ", "complete the upgrade", "2", Severity.WARNING
)
MARATHONS = _define_risk(
    "marathon-differs",
    "the versions of Marathon differ",
    "apply chapter 4 at once: after an election a newer leader migrates the state, and older instances fail",
    "4",
)
DOCKERS = _define_risk(
    "docker-differs",
    "the versions of Docker differ",
    "set docker.version, and apply chapter 5, which restarts the containers of each host that it changes",
    "5",
    Severity.WARNING,
)
SLAVE_NEWER = _define_risk("slave-too-new", "a slave is newer than a master", "upgrade the masters first", "2")
SLAVE_OLDER = _define_risk("slave-too-old", "a slave is too old for a master", "upgrade the slave", "3")


@host_rule(Area.HOST, "versions", UNKNOWN, UNFIT, UNFINISHED, foresees=True)
def packages(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find the unfit packages of a host, and the daemons that await their restart."""
    site, parameters = cluster.site.on(host.name), cluster.site.host(host.name)
    versions = HostVersions.read(site, host)
    for component in dict.fromkeys(PACKAGED[role] for role in parameters.roles if role in PACKAGED):
        version = versions.installed.get(component)
        if version == UNREADABLE:
            failure = unreadable(component)
            yield UNKNOWN.finding(host.name, failure.cause, hint=failure.hint)
        elif version and (refusal := unfit(site, parameters, component, version)):
            yield UNFIT.finding(host.name, refusal.cause, hint=refusal.hint)
    if roles := [role for role in parameters.roles if role in versions.outdated]:
        yield UNFINISHED.finding(host.name, f"{', '.join(roles)} started before its package or library was replaced")


@cluster_rule(Area.ZOOKEEPER, "versions", ZOOKEEPERS, foresees=True)
def of_zookeeper(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Compare the versions that the members report."""
    members = zookeeper_ensemble(cluster).members
    yield from _report_mixed_versions(
        ZOOKEEPERS, {member.host: member.stats.version for member in members if member.stats}
    )


@cluster_rule(Area.SLAVES, "versions", MASTERS, SLAVE_NEWER, SLAVE_OLDER, foresees=True)
def of_mesos(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Compare the versions of the masters with each other, and with those of the registered slaves."""
    masters = {name: view.version for name, view in master_views(cluster).items() if isinstance(view, MasterView)}
    slaves = leader_state(cluster).slaves
    yield from _report_mixed_versions(MASTERS, masters)
    oldest, newest = min(masters.values(), key=version_numbers), max(masters.values(), key=version_numbers)
    for slave in (slave for slave in slaves if slave.is_connected):
        host, version = slave_hosts(cluster).get(slave.hostname, slave.hostname), slave.version or oldest
        if version_numbers(version) > version_numbers(oldest):
            yield SLAVE_NEWER.finding(host, f"the slave has {version}, but a master has {oldest}")
        elif version_numbers(version) < (1,) and version_numbers(newest) >= (1, 1):
            evidence = f"the slave has {version}, but a master has {newest}, which needs slaves of 1.0 or later"
            yield SLAVE_OLDER.finding(host, evidence)


@cluster_rule(Area.MARATHON, "versions", MARATHONS, foresees=True)
def of_marathon(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Compare the packages: over HTTP, every instance reports the leader's version."""
    yield from _report_mixed_versions(MARATHONS, _read_installed_versions(cluster, "marathon"))


@cluster_rule(Area.DOCKER, "versions", DOCKERS, foresees=True)
def of_docker(cluster: ExaminedCluster) -> Iterator[Finding]:
    """Compare the packages of Docker, except on hosts to which the parameters give their own version."""
    own = {host.name for host in cluster.site.hosts if host.overrides.get("docker.version")}
    installed = _read_installed_versions(cluster, "docker")
    yield from _report_mixed_versions(
        DOCKERS, {host: version for host, version in installed.items() if host not in own}
    )


def _read_installed_versions(cluster: ExaminedCluster, role: Role) -> dict[str, str]:
    """Return the package version of a role by host name, without the hosts on which it is missing or unreadable."""
    versions = {}
    for host in cluster.site.having(role):
        with suppress(RunbookError):  # the rule `packages` reports such a host
            versions[host.name] = HostVersions.read(cluster.site, cluster.host(host.name)).installed.get(PACKAGED[role])
    return {name: version for name, version in versions.items() if version and version != UNREADABLE}


def _report_mixed_versions(cause: KnownCause, by_host: Mapping[str, str]) -> Iterator[Finding]:
    """Yield one finding with the hosts of each version, if these differ in more than a distribution's suffix."""
    hosts: dict[str, list[str]] = {}
    for host, version in by_host.items():
        hosts.setdefault(version, []).append(host)
    if len(set(map(without_distribution, hosts))) > 1:
        yield cause.finding("", "; ".join(f"{version} on {first(names, 5)}" for version, names in hosts.items()))
