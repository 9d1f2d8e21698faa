"""Compare the unhealthy parts of a cluster with the parameters, and find their last errors.

That covers troubles for which there is no rule. A difference is only a guess at the cause.

With a root cause, only the affected hosts and apps are compared. Without one, the part's other hosts follow. Without
any cause, so do the services that the part needs.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from runbook._util.concurrency import run_concurrently
from runbook.cluster.causes import Area, ExaminedCluster, Kind
from runbook.cluster.causes.areas import AREA, NEEDS_IN_PLACE, ROLE
from runbook.cluster.causes.catalogue import causes_of
from runbook.cluster.causes.diagnosis import Diagnosis
from runbook.cluster.daemon import DAEMON_ROLES, daemon_of
from runbook.engine.diff import masked_diff
from runbook.engine.hosts import Hosts
from runbook.engine.modes import DIFFERING, Status
from runbook.errors import RunbookError
from runbook.overview.comparison import compared_sections
from runbook.overview.parts import PartStatus
from runbook.secrets import mask
from runbook.services.common.rules.daemon import DockerOnHost, HostDaemon
from runbook.services.common.rules.log import errors_among, recent_lines
from runbook.services.marathon.definitions import app_of
from runbook.services.marathon.normal_form import app_id
from runbook.services.marathon.questions import answering_client, declared_instances
from runbook.services.marathon.rules.daemon import MarathonOnHost
from runbook.services.mesos.rules.daemons import MasterOnHost, SlaveOnHost
from runbook.services.mysql.steps import data_host, mysql_app, slave_hostname
from runbook.services.zookeeper.rules.daemon import ZooKeeperOnHost
from runbook.site import Site
from runbook.views.findings import NO_ACCESS_ID, Severity

COMPARED = 5
"""The most hosts of one area that are compared, and the most apps."""

_ROUTINE = re.compile(r"^I\d{4} |\bINFO\b|level=(?:info|warn)|: warning: ")
_DAEMONS: Mapping[Area, type[HostDaemon]] = {
    kind.area: kind for kind in (DockerOnHost, ZooKeeperOnHost, MasterOnHost, SlaveOnHost, MarathonOnHost)
}


@dataclass(frozen=True)
class StepDifference:
    """What a step would change: its label, the `summary` of the change, and its `diff`. Secrets are masked.

    `is_foreign`: no rollout removes it. Its diff may lead to what was found, not to the parameters.
    """

    step: str
    summary: str
    diff: str
    is_foreign: bool = False


@dataclass
class Comparison:
    """One `part` on the host or app `subject`. If `not_compared` has reasons, there may be further `differences`."""

    part: Area
    subject: str
    differences: list[StepDifference] = field(default_factory=list)
    not_compared: list[str] = field(default_factory=list)
    last_error: str = ""


def compare_unwell(cluster: ExaminedCluster, parts: Sequence[PartStatus], diagnosis: Diagnosis) -> list[Comparison]:
    """Return how the suspect hosts and apps of unhealthy parts differ from the parameters. Changes nothing.

    Errors are not raised, but listed in `not_compared`.
    """
    if {finding.id for finding in diagnosis.roots} == {NO_ACCESS_ID}:
        parts = [part for part in parts if part.state is not Severity.UNKNOWN]  # nothing shows that these are unwell
    unwell = [part for part in parts if part.is_unwell and part.members]  # without members, it could not be asked
    suspects = (suspect for part in unwell for suspect in _select_suspects(cluster, part, diagnosis))
    comparisons = run_concurrently(partial(_compare_suspect, cluster), dict.fromkeys(suspects))
    ill = {(part.part, name) for part in unwell for name in part.ill}
    for comparison in comparisons:
        if diagnosis.has_cause and not comparison.differences and (comparison.part, comparison.subject) not in ill:
            comparison.last_error = ""  # a program that works logs errors too
    return comparisons


def _select_suspects(cluster: ExaminedCluster, part: PartStatus, diagnosis: Diagnosis) -> Iterator[tuple[Area, str]]:
    """Yield the area and name of each app or host to compare for an unhealthy part.

    Those that are unhealthy or have a finding come first. Without a known root cause, other hosts follow.
    """
    site, area = cluster.site, Area(part.part)
    implicated = [*part.ill, *(name for finding in diagnosis.roots for name in (finding.subject, *finding.involves))]
    declared = set(map(app_id, declared_instances(site)))
    for app in [name for name in part.members if name in implicated and name in declared][:COMPARED]:
        yield Area.APPS, app
    root_causes = {cause.id for cause in causes_of() if cause.kind is Kind.ROOT}
    has_root_cause = any(finding.id in root_causes for finding in diagnosis.roots)
    areas: list[Area] = [Area.DOCKER if area is Area.HOST else area]
    if not diagnosis.has_cause:
        areas += NEEDS_IN_PLACE[area]
    elif area is Area.APPS and not has_root_cause:
        areas.append(Area.SLAVES)  # their attributes and resources decide whether a task fits
    for other in areas:
        names = [name for name in _list_area_hosts(cluster, other) if name not in diagnosis.without_login]
        if has_root_cause:
            names = [name for name in names if name in implicated]
        names.sort(key=lambda name: name not in implicated)
        yield from ((other, name) for name in names[:COMPARED])
    for other in _find_followed_areas(diagnosis):
        names = [name for name in _list_area_hosts(cluster, other) if name not in diagnosis.without_login]
        yield from ((other, name) for name in names[:COMPARED])


def _find_followed_areas(diagnosis: Diagnosis) -> list[Area]:
    """Return the areas that a root finding's cause `follows` from: the registry, for an image that is missing."""
    roots = {finding.id for finding in diagnosis.roots}
    return [cause.follows for cause in causes_of() if cause.follows and cause.id in roots]


def _list_area_hosts(cluster: ExaminedCluster, area: Area) -> list[str]:
    """Return the hosts on which an area has steps."""
    site, role = cluster.site, ROLE[area]
    if role is None or area is Area.APPS or not site.having(role):
        return []
    if area is Area.MYSQL:
        return [data_host(site).name] if site.mysql.image in site.images else []
    return [host.name for host in site.having(role)]


def _compare_suspect(cluster: ExaminedCluster, suspect: tuple[Area, str]) -> Comparison:
    """Return the comparison of one host or app. Errors are not raised, but listed in `not_compared`."""
    comparison = Comparison(*suspect)
    try:
        if comparison.part is Area.APPS:
            _compare_app(cluster, comparison)
        else:
            _compare_host(cluster, comparison)
            comparison.last_error = _find_last_error(cluster, comparison.part, comparison.subject)
    except RunbookError as error:
        comparison.not_compared.append(mask(error.message))
    except Exception as error:  # noqa: BLE001 - as for rules: an odd answer must not hide the causes that were found
        comparison.not_compared.append(f"the comparison failed with {type(error).__name__}")
    return comparison


def _compare_host(cluster: ExaminedCluster, comparison: Comparison) -> None:
    """Verify the area's steps on a host, and add what differs or was not compared to `comparison`."""
    hosts = cluster.hosts.verifying(cluster.host).only(comparison.subject).despite_read_only().for_daemons()
    site = _build_applied_site(hosts, comparison.part)
    sections = [
        item for item in compared_sections(site, replace(hosts, site=site), {}) if comparison.part in item.areas
    ]
    if not sections:
        comparison.not_compared.append("the parameters do not declare its image")
    if comparison.part is Area.MYSQL:
        comparison.not_compared.append("its image and password files; `verify` compares them")
    if comparison.part in (Area.DOCKER, Area.REGISTRY) and cluster.site.registry.security == "tls":
        comparison.not_compared.append("the registry's certificates and users; `verify` compares them")
    for section in sections:
        for result in section.compare():
            summary = result.summary.partition("\n")[0]
            if result.status in DIFFERING:
                difference = StepDifference(result.step, summary, result.diff, result.status is Status.KEPT)
                if all(other.step != result.step for other in comparison.differences):  # sections share some steps
                    comparison.differences.append(difference)
            elif result.status is not Status.OK:
                comparison.not_compared.append(f"{result.step}: {summary}")


def _build_applied_site(hosts: Hosts, area: Area) -> Site:
    """Return the site with the former values of deleted settings, which an apply would restore. Reads the hosts, and
    emits notes.
    """
    role = ROLE[area]
    if role not in DAEMON_ROLES or AREA[role] is not area:
        return hosts.site
    try:
        return daemon_of(role, hosts).site_with_reverted()
    except RunbookError:  # the chapter refuses this host, and its steps tell why
        return hosts.site


def _find_last_error(cluster: ExaminedCluster, area: Area, host: str) -> str:
    """Return the last error that a daemon has logged since its start; empty if there is none."""
    if area not in _DAEMONS:
        return ""
    daemon = _DAEMONS[area](cluster, cluster.host(host))
    lines = daemon.complaints if isinstance(daemon, ZooKeeperOnHost) else recent_lines(daemon)
    errors = [line for line in errors_among(lines) if not _ROUTINE.search(line)]
    return mask(errors[-1].strip()) if errors else ""


def _compare_app(cluster: ExaminedCluster, comparison: Comparison) -> None:
    """Compare an app in Marathon with the parameters. Add its differences and last failure to `comparison`."""
    site, name = cluster.site, comparison.subject
    if name == app_id(site.mysql.app) and site.mysql.image in site.images:
        desired = mysql_app(site, slave_hostname(site))
    else:
        desired = app_of(site, name)
    with answering_client(cluster) as marathon:
        current, differences = marathon.compare(desired)
    if current is None:
        comparison.differences.append(StepDifference(f"app {name}", "create", ""))
        return
    if differences:
        diff = masked_diff("".join(difference.diff for difference in differences))
        comparison.differences.append(StepDifference(f"app {name}", "update", diff))
    if failure := current.get("lastTaskFailure"):
        comparison.last_error = mask(f"{failure.get('timestamp', '')} {failure.get('message', '')}".strip())
