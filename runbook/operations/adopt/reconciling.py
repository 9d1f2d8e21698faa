"""Find where the hosts that `adopt` read differ from the cluster's own lists."""

from collections.abc import Iterator, Sequence

from runbook.operations.adopt.discovery import Discovery
from runbook.operations.adopt.draft import ClusterHost
from runbook.operations.adopt.survey import HostSurvey
from runbook.services.mesos.flags import MASTER
from runbook.site import Role
from runbook.site.roles import ROLES
from runbook.views.findings import Finding, Severity

_LISTS: dict[Role, str] = {
    "zookeeper": "the members of ZooKeeper",
    "mesos_master": "the masters in ZooKeeper",
    "mesos_slave": "the slaves of the leading master",
    "marathon": "the instances of Marathon in ZooKeeper",
}
_DIFFERS = "the host differs from the cluster's list"


def mismatches(discovery: Discovery, hosts: Sequence[ClusterHost]) -> Iterator[Finding]:
    """Yield each difference between the `hosts` and the lists of members, masters, slaves and instances."""
    masters = sum("mesos_master" in host.roles for host in hosts)
    for host in hosts:
        for role, cause in host.omitted.items():
            hint = (
                "add the role in `hosts` if you can: without it, a rollout assumes that this service must not run there"
            )
            yield Finding(host.name, "a service is not in the parameters", f"{role}: {cause}", hint)
        if host.survey:
            yield from _compare_roles(discovery, host, host.survey)
            yield from _compare_address(host, host.survey)
            yield from _compare_quorum(host, host.survey, masters)
            yield from _compare_zookeeper_urls(discovery, host, host.survey)
    for role, address in discovery.unplaced:
        evidence = f"{_LISTS[role]} include {address}, which does not identify a host"
        hint = "give that daemon the address of its host, or name the host on the command line of `adopt`"
        yield Finding("", "a host may be missing", evidence, hint)


def _compare_roles(discovery: Discovery, host: ClusterHost, survey: HostSurvey) -> Iterator[Finding]:
    """Yield a finding for each daemon of a host that is listed but does not run, or runs but is not listed."""
    listed = discovery.listed_roles(survey)
    for role, title in _LISTS.items():
        report = host.reports.get(role)
        answers = report is not None and not report.problem
        if role in listed and not (survey.runs(role) or answers or survey.of(role).problem):
            evidence = f"it is among {title}, but no such daemon was found running on it"
            yield Finding(
                host.name, _DIFFERS, evidence, f"start the daemon, or remove the host's role {role} in `hosts`"
            )
        elif role in discovery.asked and role not in listed and survey.runs(role):
            evidence = f"it runs {ROLES[role].unit}, but is not among {title}"
            hint = f"see the daemon's log; give the host the role {role} only if the daemon belongs to this cluster"
            yield Finding(host.name, _DIFFERS, evidence, hint)


def _compare_address(host: ClusterHost, survey: HostSurvey) -> Iterator[Finding]:
    """Yield a finding for each daemon that listens on another interface than that of the host's address."""
    own = survey.machine.interface(host.address)
    for unit, daemon in survey.daemons.items():
        if own and daemon.running and (ip := daemon.flag("ip")) in survey.machine.addresses and ip != own:
            evidence = f"{unit} listens on {ip}, but the host's address is {host.address}"
            hint = f"make SSH to {ip} work (route, known_hosts), and write it as the host's `address` in the parameters"
            yield Finding(host.name, "a daemon uses another interface", evidence, hint)


def _compare_quorum(host: ClusterHost, survey: HostSurvey, masters: int) -> Iterator[Finding]:
    """Yield a finding if the host runs a master whose --quorum is not the majority of `masters`."""
    quorum, majority = survey.daemon(MASTER).flag("quorum"), masters // 2 + 1
    if survey.runs("mesos_master") and quorum not in (None, str(majority)):
        evidence = f"its quorum is {quorum}, and the majority of the masters found is {majority} of {masters}"
        hint = (
            "if a stopped master is missing, add it to `hosts` with the role mesos_master; otherwise correct the "
            "masters' --quorum. No master is restarted until the quorum is that majority"
        )
        yield Finding(host.name, "the quorum does not fit the masters", evidence, hint)


def _compare_zookeeper_urls(discovery: Discovery, host: ClusterHost, survey: HostSurvey) -> Iterator[Finding]:
    """Yield a warning for each host in the daemons' ZooKeeper URLs that is not a member of the ensemble."""
    for name in survey.clients_of:
        if not any(map(discovery.is_member, survey.meanings(name))):
            evidence = f"its URL of ZooKeeper has {name}, which is not among {_LISTS['zookeeper']}"
            hint = "if that host is a former member, and not a proxy for ZooKeeper, remove it from the daemons' URL"
            yield Finding(host.name, _DIFFERS, evidence, hint, Severity.WARNING)
