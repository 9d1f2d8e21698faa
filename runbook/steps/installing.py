"""Decide whether a step may install a package: only with RPM, and never beside a daemon from elsewhere."""

import re
from collections.abc import Iterable

from runbook.engine.change import Change
from runbook.hosts.facts import Fact, Found, HostFacts, Unknown
from runbook.hosts.facts.contained import ContainedProcess, contained_processes
from runbook.hosts.facts.daemons import daemon_processes
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.files import FileText, PathStatus
from runbook.hosts.facts.packages import InstalledPackage
from runbook.hosts.facts.processes import ProcessDetails
from runbook.hosts.facts.system import DaemonSupport, Platform, SupportLevel, support_for
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.site.roles import ROLE_OF_UNIT, ROLES

MESOS, MARATHON, DOCKER = ("mesos-master", "mesos-slave"), ("marathon",), ("docker",)
"""The units of each package."""

_NUMBERS = r"\d+\.\d+\.\d+"


def installed_as(host: HostFacts, name: str, desired: str | None) -> str:
    """Return the version of a package for a comparison with `desired`; empty if there is none. Raises FactUnknown.

    With dpkg, the release names the distribution and its build, as in `0.28.0-2.0.16.ubuntu1404`. The runbook cannot
    replace one by another, so a package with the desired version of the program counts as the desired one.
    """
    package = from_packages(host, InstalledPackage(name))
    if package is None:
        return ""
    if desired in (None, package.version) or _extract_version_number(package.version) != _extract_version_number(
        desired or ""
    ):
        return package.version
    return str(desired) if package_manager(host) == "dpkg" else package.version


def from_packages[Value](host: HostFacts, fact: Fact[Value]) -> Value | None:
    """Return the value of a fact about packages; None also on a host without rpm and dpkg. Raises FactUnknown."""
    return host.value(fact) if _may_have_package_manager(host, fact) else None


def has_packages(host: HostFacts, name: str) -> bool:
    """Return False only if the host is known to have neither rpm nor dpkg. Asks for the package `name` first."""
    return _may_have_package_manager(host, InstalledPackage(name))


def _may_have_package_manager[Value](host: HostFacts, fact: Fact[Value]) -> bool:
    """Return False only if `fact` is unknown, and the host is known to have neither rpm nor dpkg."""
    if not isinstance(host[fact], Unknown):
        return True
    platform = host[Platform()]
    return not isinstance(platform, Found) or bool(platform.value.package_manager)


def package_manager(host: HostFacts) -> str:
    """Return rpm, dpkg, or nothing. Raises FactUnknown."""
    return host.need(Platform()).package_manager


def _extract_version_number(version: str) -> str:
    match = re.search(_NUMBERS, version)
    return match[0] if match else version


def require_rpm(host: HostFacts, action: str) -> None:
    """Raise StepFailed unless rpm manages the host. `action`: such as `install nc`."""
    platform = host.need(Platform())
    if platform.package_manager != "rpm":
        support_for(platform).require(SupportLevel.INSTALL, action)


def unpackaged(host: HostFacts, units: Iterable[str]) -> tuple[DaemonSupport, str] | None:
    """Return the support level and version of a daemon of `units` that exists without its package.

    The version is empty if it is unknown. Return None if there is no such daemon, or only one whose package was removed
    under it. Raises FactUnknown.
    """
    for unit in units:
        for process in daemon_processes(host, *ROLES[ROLE_OF_UNIT[unit]].process_patterns):
            if not _was_removed(host, unit):
                return support_for(host.need(Platform()), is_packaged=False), _detect_daemon_version(
                    host, unit, process
                )
        if unit not in DOCKER and (contained := in_container(host, unit)):
            support = support_for(host.need(Platform()), container=contained.container.name)
            return support, _detect_daemon_version(host, unit, contained.process)
        if package_manager(host) != "rpm" and host.value(Unit(unit)) is not None:  # it is stopped
            return support_for(host.need(Platform())), ""
    return None


def in_container(host: HostFacts, unit: str) -> ContainedProcess | None:
    """Return the daemon of a unit if it runs in a container instead. Raises FactUnknown."""
    return next(iter(contained_processes(host, *ROLES[ROLE_OF_UNIT[unit]].process_patterns)), None)


def _was_removed(host: HostFacts, name: str) -> bool:
    """Return whether systemd still knows the unit `name` although its file is gone, as after a package's removal."""
    unit = host.value(Unit(name))
    if unit is None:
        return False
    return unit.load == NO_UNIT.load or (bool(unit.fragment) and host.value(PathStatus(unit.fragment)) is None)


def _detect_daemon_version(host: HostFacts, unit: str, process: ProcessDetails) -> str:
    """Return a running daemon's version from `docker info`, Marathon's arguments or libmesos; empty if unknown."""
    if unit in DOCKER:
        report = host[DockerInfo()]
        return (
            _extract_version_number(report.value.values.get("Server Version", "")) if isinstance(report, Found) else ""
        )
    if unit in MARATHON:
        pattern, text = rf"marathon-(?:assembly-)?({_NUMBERS})", " ".join(process.arguments)
    else:
        maps = host.value(FileText(f"/proc/{process.pid}/maps"))
        pattern, text = rf"/libmesos-({_NUMBERS})", (maps.content or b"").decode(errors="replace") if maps else ""
    match = re.search(pattern, text)
    return match[1] if match else ""


def instead_of_installing(host: HostFacts, name: str, desired: str | None, units: Iterable[str] = ()) -> Change | None:
    """Return None if the runbook may install or replace a package, or else a report-only change.

    If the daemon of one of its `units` came from elsewhere, return a change that only reports that. Raises StepFailed
    if that daemon has another version, or if rpm does not manage the host.
    """
    installed = installed_as(host, name, desired)
    if not installed and (daemon := unpackaged(host, units)):
        support, version = daemon
        if version and desired and version != _extract_version_number(desired):
            support.require(SupportLevel.INSTALL, f"replace {name} {version} by {desired}")
        summary = f"not evaluated: {name} is there without this package, and stays as it is: {support.cause}"
        return Change(summary, kept=True, is_evaluated=False)
    require_rpm(host, f"replace {name} {installed} by {desired}" if installed else f"install {name}")
    return None
