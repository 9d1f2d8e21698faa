"""List the software of a host that its replacement would need.

Sources: rpm(8) of 4.11; `docker inspect` of 1.11.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace

from runbook._util.concurrency import run_concurrently
from runbook.errors import RunbookError, StepFailed
from runbook.facts import FactUnknown, HostFacts
from runbook.facts.containers import running_containers
from runbook.facts.files import PathStatus, RealPath
from runbook.facts.images import InspectedImage
from runbook.facts.packages import PackageBuild, Providers
from runbook.facts.system import ProgramPath
from runbook.operations.backup.software.rebuilding import REBUILT
from runbook.remote.hosts import Hosts
from runbook.services.versions.docker_package import installed_docker
from runbook.services.versions.inventory import zookeeper_jar_version
from runbook.site import HostParameters, Site
from runbook.site.roles import ROLES
from runbook.steps.images import familiar
from runbook.steps.installing import DOCKER, MARATHON, MESOS, in_container, installed_as, package_manager, unpackaged

ONLY_RPM = "only RPM packages are saved"
JAVA = "java"
"""The key of Java among the names of packages."""

MINIMAL = (
    *("/bin/sh", "basesystem", "system-release", "coreutils", "findutils", "util-linux", "systemd", "initscripts"),
    *("rpm", "yum", "curl", "openssh-server", "sudo", "rsyslog", "iproute", "iptables", "procps-ng", "shadow-utils"),
    *("kernel", "selinux-policy-targeted", "policycoreutils"),
)
"""What a minimal CentOS 7 has. These and their dependencies are not saved: /etc/shadow belongs to one of them."""


@dataclass(frozen=True, order=True)
class PackageInUse:
    """A package on a host. `build` is the digest of its header. `rebuilt`: it was installed from a rebuilt file."""

    name: str
    version: str
    arch: str
    build: str
    rebuilt: bool = False

    @classmethod
    def of(cls, build: PackageBuild) -> PackageInUse:
        """Return the fields of an installed build that a backup stores."""
        return cls(build.name, build.version, build.arch, build.digest, build.build_host == REBUILT)

    def __str__(self) -> str:
        return f"{self.name}-{self.version}.{self.arch}"

    @property
    def item(self) -> str:
        """Its name in the summary, which an upgrade does not change."""
        return f"package {self.name}"

    @property
    def file(self) -> str:
        """Its path in the part."""
        return f"packages/{self}.rpm"


@dataclass(frozen=True, order=True)
class UsedImage:
    """An image that a container runs or the parameters name. `tag` is empty if no tag refers to it any more."""

    id: str
    tag: str

    @classmethod
    def of(cls, identity: str, name: str) -> UsedImage:
        """Return the image with this id, which was started by `name`."""
        if not name or "@" in name or identity.removeprefix("sha256:").startswith(name.removeprefix("sha256:")):
            return cls(identity, "")
        return cls(identity, familiar(name if ":" in name.rpartition("/")[2] else f"{name}:latest"))

    def __str__(self) -> str:
        return f"{self.tag or 'without a tag'} ({self.id.removeprefix('sha256:')[:12]})"

    @property
    def item(self) -> str:
        """Its name in the summary."""
        return f"image {self.tag or self}"

    @property
    def file(self) -> str:
        """Its path in the part."""
        name = re.sub(r"[^\w.-]", "_", self.tag[-150:] or "untagged")
        return f"images/{name}-{self.id.removeprefix('sha256:')[:12]}.tar"


@dataclass(frozen=True)
class HostSoftware:
    """The packages, ZooKeeper and images of one host.

    needs: for the package of each role, and for `JAVA`: that package, followed by its dependencies.
    zookeeper: its version; `unknown` without a jar; empty if the host has none.
    lacks: what a new host needs and no backup can have. failure: why the rest is incomplete.
    has_java: whether a Java is in PATH, from a package or not.
    unsavable: what the host has and the runbook never saves, such as packages of dpkg: the text, by its item.
    """

    needs: Mapping[str, tuple[PackageInUse, ...]]
    zookeeper: str = ""
    images: frozenset[UsedImage] = frozenset()
    lacks: tuple[str, ...] = ()
    failure: str = ""
    has_java: bool = False
    unsavable: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def read(cls, site: Site, host: HostParameters, facts: HostFacts) -> HostSoftware:
        """Read a host. Raises StepFailed if rpm or the file system fails; for Docker see `failure`."""
        site = site.on(host)
        has_rpm = package_manager(facts) == "rpm"
        software = _read_rpm_software(site, host, facts) if has_rpm else _read_non_rpm_software(site, host, facts)
        if "zookeeper" in host.roles and not in_container(facts, "zookeeper"):
            software = _add_zookeeper(software, facts, site.zookeeper.home, has_rpm)
        try:
            if "docker" in host.roles:
                return replace(software, images=_list_used_images(facts, [image.tag for image in site.images.values()]))
        except FactUnknown as error:
            if site.docker.package in software.needs or facts.value(ProgramPath("docker")) is not None:
                return replace(software, failure=f"Docker does not answer: {error.cause}")
        return software

    @property
    def packages(self) -> frozenset[PackageInUse]:
        """All packages of `needs`."""
        return frozenset().union(*self.needs.values())


def _read_rpm_software(site: Site, host: HostParameters, facts: HostFacts) -> HostSoftware:
    """Return the RPM packages that a host's roles and Java need beyond a minimal system. Raises StepFailed."""
    minimal = _add_dependencies(facts, _find_providers(facts, MINIMAL))
    if not minimal:
        raise StepFailed("rpm lists no package")
    names = packages_of(site, host)
    installed = _find_providers(facts, names)
    roots = {name: [build for build in installed if build.name == name] for name in names}
    lacks, unsavable, java = [], {}, ""
    if _needs_java(host, facts):
        java, owners = _find_java(facts)
        roots[JAVA] = [owner for owner in owners if owner not in minimal][:1]
        if not owners:
            lacks.append(f"Java, which belongs to no package ({java or 'it is not in PATH'})")
    needs = {
        key: tuple(map(PackageInUse.of, _add_dependencies(facts, builds, minimal)))
        for key, builds in roots.items()
        if builds
    }
    for name in (name for name in names if name not in needs):
        if daemon := unpackaged(facts, _map_packages_to_units(site)[name]):
            support, _ = daemon
            unsavable[f"package {name}"] = f"package {name}: {support.cause}"
        else:
            lacks.append(f"package {name}, which is not installed")
    return HostSoftware(needs, lacks=tuple(lacks), has_java=bool(java), unsavable=unsavable)


def _read_non_rpm_software(site: Site, host: HostParameters, facts: HostFacts) -> HostSoftware:
    """Return the software of a host without RPM: every package is `unsavable`, named with its version if known."""
    unsavable = {}
    for name in packages_of(site, host):
        try:
            docker = installed_docker(facts, name) if name == site.docker.package else None
            package = " ".join(docker or (name, installed_as(facts, name, None))).strip()
            daemons = (in_container(facts, unit) for unit in _map_packages_to_units(site)[name] if unit not in DOCKER)
            if package == name and (daemon := next(filter(None, daemons), None)):
                unsavable[f"package {name}"] = f"package {name}: it runs in the container {daemon.container.name}"
                continue
        except FactUnknown:
            package = name
        unsavable[f"package {name}"] = f"package {package}: {ONLY_RPM}"
    if _needs_java(host, facts):
        unsavable["Java"] = f"Java: {ONLY_RPM}"
    return HostSoftware({}, unsavable=unsavable)


def _map_packages_to_units(site: Site) -> dict[str, tuple[str, ...]]:
    return {site.mesos.package: MESOS, site.marathon.package: MARATHON, site.docker.package: DOCKER}


def _needs_java(host: HostParameters, facts: HostFacts) -> bool:
    """Return whether ZooKeeper or Marathon runs on the host itself. In a container, its image has the Java."""
    if "zookeeper" in host.roles and not in_container(facts, "zookeeper"):
        return True
    return "marathon" in host.roles and not in_container(facts, "marathon")


def _add_zookeeper(software: HostSoftware, facts: HostFacts, home: str, has_rpm: bool) -> HostSoftware:
    """Return a copy of `software` with the version of the ZooKeeper in `home`, or with why it cannot be saved."""
    version = _read_zookeeper_version(facts, home)
    if version not in ("", "unknown"):
        return replace(software, zookeeper=version)
    if not has_rpm:  # Debian's package keeps the jars in /usr/share/java
        text = f"ZooKeeper: its jar is not in its directory {home}, and {ONLY_RPM}"
        return replace(software, unsavable={**software.unsavable, "ZooKeeper": text})
    text = f"ZooKeeper's {'jar' if version else 'zkServer.sh'}, which is not in its directory {home}"
    return replace(software, zookeeper=version, lacks=(*software.lacks, text))


def packages_of(site: Site, host: HostParameters) -> list[str]:
    """Return the names of the packages that the roles of a host install."""
    site = site.on(host)
    return sorted({site.value(parameter) for role in host.roles if (parameter := ROLES[role].package)})


def _find_providers(host: HostFacts, capabilities: Iterable[str]) -> list[PackageBuild]:
    """Return the installed packages that provide any of the capabilities, sorted."""
    # rpm itself provides `rpmlib(…)`, and cannot be asked for a condition in brackets.
    names = sorted({name for name in capabilities if not name.startswith(("rpmlib(", "("))})
    if not names:
        return []
    return sorted(host.need(Providers(tuple(names))), key=lambda build: str(PackageInUse.of(build)))


def _add_dependencies(
    host: HostFacts, packages: list[PackageBuild], skipped: Collection[PackageBuild] = ()
) -> list[PackageBuild]:
    """Return the packages, followed by all that they require. The search does not pass through `skipped`."""
    known: list[PackageBuild] = []
    while packages:
        known += packages
        providers = _find_providers(host, (name for package in packages for name in package.requires))
        packages = [package for package in providers if package not in known and package not in skipped]
    return known


def _find_java(host: HostFacts) -> tuple[str, list[PackageBuild]]:
    """Return the real path of the `java` in PATH, or nothing; and the packages that may have brought a Java."""
    link = host.value(ProgramPath("java"))
    path = host.need(RealPath(link)) if link else ""
    owners = _find_providers(host, [path or "/usr/bin/java"])
    return path, owners or _find_providers(host, ["java-headless", "jre-headless", "jre"])


def _read_zookeeper_version(host: HostFacts, home: str) -> str:
    """Return the version of the jar in `home`; `unknown` if there is only zkServer.sh; empty if there is neither."""
    if version := zookeeper_jar_version(host, home):
        return version
    return "unknown" if host.value(PathStatus(f"{home}/bin/zkServer.sh")) else ""


def _list_used_images(host: HostFacts, tags: Collection[str]) -> frozenset[UsedImage]:
    """Return the images of the running containers, and those with these tags. Raises FactUnknown."""
    containers = running_containers(host)
    if containers is None:
        raise FactUnknown("Docker", "it is not installed")
    started = {(item.image_id, item.inspected["Config"]["Image"]) for item in host.existing(containers.values())}
    names = {*tags, *(name for _, name in started)}
    host.load(map(InspectedImage, names))
    ids = {name: image.id for name in names if (image := host.value(InspectedImage(name)))}
    images = {UsedImage.of(ids[tag], tag) for tag in tags if tag in ids}
    # A name may have moved to another image since its container was started.
    images.update(UsedImage.of(identity, name if ids.get(name) == identity else "") for identity, name in started)
    return frozenset(images)


def ask(hosts: Hosts) -> dict[str, HostSoftware]:
    """Ask all hosts at once, and return their software by name. Errors are not raised: see `failure`."""

    def ask_one(host: HostParameters) -> HostSoftware:
        try:
            return HostSoftware.read(hosts.site, host, hosts.reading(host.name))
        except FactUnknown as error:
            return HostSoftware({}, failure=error.cause)
        except RunbookError as error:
            return HostSoftware({}, failure=error.message)

    return dict(zip((host.name for host in hosts), run_concurrently(ask_one, hosts), strict=True))
