"""Find the problems with the pinned, installed and planned versions of a host."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace

from runbook.engine.hosts import Hosts
from runbook.errors import StepFailed
from runbook.hosts.facts import FactUnknown, HostFacts
from runbook.hosts.facts.daemons import own_processes
from runbook.hosts.facts.yum import Offer
from runbook.services.common.versions import version_numbers
from runbook.services.versions.docker_package import storage_driver
from runbook.services.versions.inventory import (
    PACKAGED,
    UNREADABLE,
    HostVersions,
    Inventory,
    package_of,
    zookeeper_jar_version,
)
from runbook.services.versions.order import hop_refusals, lacks_cgroups, pending
from runbook.services.versions.routes import Hop, is_older, lost_storage, route
from runbook.services.versions.table import CGROUP_V2, Component, Refusal, conflict, is_only_read, of_image, unsupported
from runbook.site import HostParameters, Site, zookeeper_archive
from runbook.steps import yum
from runbook.steps.installing import DOCKER, MARATHON, MESOS, instead_of_installing, package_manager
from runbook.views.findings import Finding, Severity

_UNITS = {Component.MESOS: MESOS, Component.MARATHON: MARATHON, Component.DOCKER: DOCKER}


@dataclass(frozen=True)
class VersionSurvey:
    """What `review` needs to know of a host.

    zookeeper: the version of its jar. newest_docker: what a host without Docker gets if the parameters pin none.
    storage: as `storage_driver` returns it, if Docker is to be replaced.
    unpackaged: the components whose daemon is there without the package. refusals: why one cannot be installed.
    has_slave: whether a slave runs on a host with only cgroup v2.
    """

    versions: HostVersions
    zookeeper: str = ""
    newest_docker: Offer | None = None
    storage: tuple[str, str] = ("", "")
    unpackaged: frozenset[Component] = frozenset()
    refusals: Mapping[Component, Refusal] = field(default_factory=dict)
    has_slave: bool = False

    @classmethod
    def read(cls, site: Site, host: HostParameters, facts: HostFacts) -> VersionSurvey:
        """Read a host. It changes nothing but yum's cache. Raises FactUnknown, but not for rpm, yum or Docker."""
        site = site.on(host)
        versions = HostVersions.read(site, facts)
        zookeeper = zookeeper_jar_version(facts, site.zookeeper.home) if "zookeeper" in host.roles else ""
        unpackaged, refusals = set(), {}
        for component in _find_components_to_install(site, host, versions):
            package, pinned = package_of(site, component)
            units = () if component in versions.installed else _UNITS[component]
            try:
                if instead_of_installing(facts, package, pinned, units):
                    unpackaged.add(component)
            except FactUnknown:
                raise
            except StepFailed as error:
                refusals[component] = Refusal(error.message, error.hint or "")
        has_slave = versions.cgroup_v2 and bool(own_processes(facts, "mesos_slave"))
        survey = cls(versions, zookeeper, unpackaged=frozenset(unpackaged), refusals=refusals, has_slave=has_slave)
        if Component.DOCKER not in survey.installs(site, host):
            return survey
        if Component.DOCKER in versions.installed:
            return replace(survey, storage=storage_driver(facts))
        return survey if site.docker.version else replace(survey, newest_docker=_find_newest_docker(site, facts))

    def installs(self, site: Site, host: HostParameters) -> list[Component]:
        """Return the components whose package a rollout would install or replace."""
        left = {*self.unpackaged, *self.refusals}
        return [
            component for component in _find_components_to_install(site, host, self.versions) if component not in left
        ]


def _find_components_to_install(site: Site, host: HostParameters, versions: HostVersions) -> Iterator[Component]:
    """Yield the components of a host whose package is missing, or differs from the pinned version."""
    site = site.on(host)
    for component in _list_packaged_components(host):
        installed, (_, pinned) = versions.installed.get(component), package_of(site, component)
        if installed is None or (installed != UNREADABLE and pinned not in (None, installed)):
            yield component


def _find_newest_docker(site: Site, facts: HostFacts) -> Offer:
    """Ask yum for the newest Docker; if that fails, return an offer without a version and with the cause."""
    try:
        return yum.newest(facts, site.docker.package, site.saved_software)
    except FactUnknown as error:
        return Offer("", error.cause)


def require_installable(hosts: Hosts) -> None:
    """Raise StepFailed if a host without rpm lacks a package of its roles. One that does not answer is left out."""
    members = {host.name: host for host in hosts}

    def refusals(facts: HostFacts) -> list[Refusal]:
        if package_manager(facts) == "rpm":
            return []
        return list(VersionSurvey.read(hosts.site, members[facts.name], facts).refusals.values())

    for name, answer in hosts.examine(refusals).items():
        if isinstance(answer, list) and answer:
            raise StepFailed(f"{name}: {answer[0].cause}", answer[0].hint)


def met_by_docker(site: Site, host: HostParameters) -> dict[Component, str]:
    """Return `{MESOS: version}` if the host's slave starts tasks with Docker; otherwise an empty mapping."""
    site = site.on(host)
    starts_tasks = "mesos_slave" in host.roles and "docker" in site.mesos.slave.containerizers.split(",")
    return {Component.MESOS: site.mesos.version} if starts_tasks else {}


def unknown_newest(package: str, offer: Offer) -> Refusal:
    cause = f"could not determine the newest version of {package}: yum list: {offer.message or 'no output'}"
    return Refusal(cause, "configure a yum repository that has it, or set docker.version")


def review(
    site: Site, host: HostParameters, survey: VersionSurvey, cluster: Mapping[Component, Hop]
) -> Iterator[Finding]:
    """Yield the problems and warnings about the versions of a host.

    `cluster`: the hops that are `pending` on any host.
    """
    site = site.on(host)
    own = Inventory(site, {host.name: survey.versions})
    hops, refusals = pending(own), [*_find_refusals(site, host, survey, own)]
    route_text = f"route: {'; '.join(route(cluster))}" if hops else ""
    for component, refusal in dict.fromkeys(refusals):
        evidence = f"{refusal.cause}; {route_text}" if component in hops.keys() - survey.refusals else refusal.cause
        yield Finding(host.name, component, evidence, refusal.hint, Severity.PROBLEM)
    if hops and not refusals:
        hint = "review the plan, and approve its gates"
        yield Finding(host.name, f"upgrade of {', '.join(hops)}", route_text, hint, Severity.WARNING)
    yield from _warn_of_other_zookeeper(site, host, survey)
    for component, version in _list_image_versions(site, host):
        if component is Component.MARIADB and (untried := unsupported(component, version)):
            yield Finding(host.name, component, f"MariaDB {version} was never tested", untried.hint, Severity.WARNING)
    yield from _warn_of_untested_versions(site, host, survey, refused={component for component, _ in refusals})


def _warn_of_untested_versions(
    site: Site, host: HostParameters, survey: VersionSurvey, refused: set[Component]
) -> Iterator[Finding]:
    """Yield a warning for each version, installed or desired, that never ran under the runbook and is not refused."""
    used = _list_image_versions(site, host)
    if "zookeeper" in host.roles:
        used.append((Component.ZOOKEEPER, _find_zookeeper_version(site, survey) or site.zookeeper.version or ""))
    for component in _list_packaged_components(host):
        used.append((component, survey.versions.installed.get(component, "")))
        used.append((component, _predict_version(site, component, survey)))
    for component, version in dict.fromkeys((component, version.partition("-")[0]) for component, version in used):
        if component not in refused and is_only_read(component, version):
            evidence = f"{component} {version} was never run with the runbook: only its source was read"
            hint = "rehearse with this version first (docs/reference/versions.md)"
            yield Finding(host.name, f"proof of {component}", evidence, hint, Severity.WARNING)


def _list_packaged_components(host: HostParameters) -> list[Component]:
    return list(dict.fromkeys(PACKAGED[role] for role in host.roles if role in PACKAGED))


def _predict_version(site: Site, component: Component, survey: VersionSurvey) -> str:
    """Return the version that a host has after a rollout; empty if it is unknown."""
    _, pinned = package_of(site, component)
    newest = survey.newest_docker.version if survey.newest_docker and component is Component.DOCKER else ""
    return pinned or survey.versions.installed.get(component) or newest


def _find_refusals(
    site: Site, host: HostParameters, survey: VersionSurvey, own: Inventory
) -> Iterator[tuple[Component, Refusal]]:
    versions = own.hosts[host.name]
    for component in _list_packaged_components(host):
        for refusal in _find_package_refusals(site, host, survey, own, component):
            yield component, refusal
    has_working_slave = survey.has_slave and Component.MESOS not in survey.installs(site, host)
    if lacks_cgroups(site, host.roles, versions) and not has_working_slave:
        yield Component.MESOS, CGROUP_V2
    others = [pair for pair in _list_image_versions(site, host) if pair[0] is not Component.MARIADB]
    if "zookeeper" in host.roles:
        others += [
            (Component.ZOOKEEPER, version)
            for version in (site.zookeeper.version, _find_zookeeper_version(site, survey))
            if version
        ]
    for component, version in others:
        if lack_of_support := unsupported(component, version):
            yield component, lack_of_support


def _find_package_refusals(
    site: Site, host: HostParameters, survey: VersionSurvey, own: Inventory, component: Component
) -> list[Refusal]:
    """Return the reasons why a host cannot get the desired package of a component."""
    if component in survey.refusals:
        return [survey.refusals[component]]
    if component in survey.unpackaged:
        return []
    package, _ = package_of(site, component)
    installed = own.hosts[host.name].installed.get(component, "")
    target = _predict_version(site, component, survey)
    if not target:
        return [unknown_newest(package, survey.newest_docker)] if survey.newest_docker else []
    refusals: list[Refusal | None] = [refusal for _, refusal in hop_refusals(own, component, target)]
    if target != UNREADABLE:
        refusals.append(unfit(site, host, component, target))
    if component is Component.DOCKER and installed:
        hop = Hop(component, installed, target)
        # Only the step of the package reads the settings of Docker. It refuses a driver that they must name.
        driver, d_type = survey.storage
        refusals.append(lost_storage(hop, driver, is_set=True, d_type=d_type))
    return [refusal for refusal in refusals if refusal]


def unfit(site: Site, host: HostParameters, component: Component, version: str) -> Refusal | None:
    """Return why a version cannot be used on a host; None if it can."""
    site = site.on(host)
    others = met_by_docker(site, host) if component is Component.DOCKER else {Component.MESOS: site.mesos.version}
    return unsupported(component, version) or conflict(component, version, others)


def _list_image_versions(site: Site, host: HostParameters) -> list[tuple[Component, str]]:
    """Return the versions that the names of the images of a host's registry and MySQL reveal."""
    keys = [site.registry.image] if "registry" in host.roles else []
    keys += [site.mysql.image] if "mesos_slave" in host.roles else []
    return [known for key in keys if key in site.images and (known := of_image(site.images[key].tag))]


def _find_zookeeper_version(site: Site, survey: VersionSurvey) -> str:
    """Return the version of the installed ZooKeeper, or else of the one that chapter 1 will install."""
    archive = site.artifacts.get(site.zookeeper.artifact)
    return survey.zookeeper or (zookeeper_archive.version(archive.file) if archive else "")


def _warn_of_other_zookeeper(site: Site, host: HostParameters, survey: VersionSurvey) -> Iterator[Finding]:
    """Yield a warning if a member's ZooKeeper, installed or to be installed, is not `zookeeper.version`."""
    expected, installed = site.zookeeper.version, _find_zookeeper_version(site, survey)
    if "zookeeper" not in host.roles or not expected or not version_numbers(expected):
        return
    if not installed or is_older(installed, expected) or is_older(expected, installed):
        evidence = f"{site.zookeeper.home} has {installed or 'no zookeeper-VERSION.jar'}, expected {expected}"
        yield Finding(host.name, Component.ZOOKEEPER, evidence, "correct zookeeper.version", Severity.WARNING)
