"""Which package provides Docker's daemon on a host, whatever its name, and which storage the daemon uses.

Sources: rpm(8); docker-ce.spec, which obsoletes docker-engine.
"""

from runbook.hosts.facts import Found, HostFacts
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.packages import InstalledPackage, OwningPackage
from runbook.site.roles import ROLES
from runbook.steps.installing import has_packages, package_manager

_FILES = ("/usr/bin/dockerd", "/usr/sbin/dockerd", "/usr/lib/systemd/system/docker.service")


def docker_packages(preferred: str = "") -> list[InstalledPackage]:
    """Return the facts of all packages that may provide Docker, with `preferred` first."""
    return [InstalledPackage(name) for name in dict.fromkeys((preferred, *ROLES["docker"].usual_packages)) if name]


def installed_docker(host: HostFacts, preferred: str = "") -> tuple[str, str] | None:
    """Return the name and the `version-release` of Docker's package; None if there is none. Raises FactUnknown."""
    host.load(docker_packages(preferred))
    if not has_packages(host, docker_packages(preferred)[0].name):
        return None
    packages = host.existing(docker_packages(preferred))
    if any(package.name == "docker" for package in packages) and package_manager(host) == "dpkg":
        packages = [package for package in packages if package.name != "docker"]  # there, a tray for desktops
    if not packages:
        owners = host.existing(OwningPackage(file.path) for file in host.existing(map(PathStatus, _FILES)))
        packages = host.existing(map(InstalledPackage, owners))
    if not packages:
        return None
    return packages[0].name, packages[0].version


def storage_driver(host: HostFacts) -> tuple[str, str]:
    """Return Docker's storage driver and its value of `Supports d_type`; both are empty if they are unknown."""
    report = host[DockerInfo()]
    if not isinstance(report, Found):
        return "", ""
    return report.value.values.get("Storage Driver", ""), report.value.values.get("Supports d_type", "")
