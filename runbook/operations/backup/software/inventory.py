"""List the software of a host that its replacement would need.

Sources: rpm(8) of 4.11; `docker inspect` of 1.11.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace

from runbook._util.concurrency import run_concurrently
from runbook.engine.hosts import Hosts
from runbook.errors import RunbookError, StepFailed
from runbook.hosts.facts import FactUnknown, HostFacts
from runbook.hosts.facts.containers import running_containers
from runbook.hosts.facts.daemons import own_processes
from runbook.hosts.facts.files import PathStatus, RealPath
from runbook.hosts.facts.images import InspectedImage
from runbook.hosts.facts.packages import PackageBuild, Providers, installed_version
from runbook.hosts.facts.system import ProgramPath
from runbook.operations.backup.exclusions import is_excluded
from runbook.operations.backup.software.installed import InstalledFiles
from runbook.operations.backup.software.rebuilding import REBUILT
from runbook.services.versions.docker_package import installed_docker
from runbook.services.versions.inventory import zookeeper_jar_version
from runbook.site import HostParameters, Site
from runbook.site.roles import ROLES
from runbook.steps.images import familiar
from runbook.steps.installing import DOCKER, MARATHON, MESOS, in_container, package_manager, unpackaged

JAVA = "java"
"""The key of Java among the names of packages."""
_IN_JAVA = tuple(role for role, facts in ROLES.items() if "java" in facts.tools)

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
    has_java: whether a Java runs or is in PATH, from a package or not.
    installed: what has no RPM package. unsavable: by item, why the files of something on the host are not known.
    """

    needs: Mapping[str, tuple[PackageInUse, ...]]
    zookeeper: str = ""
    images: frozenset[UsedImage] = frozenset()
    lacks: tuple[str, ...] = ()
    failure: str = ""
    has_java: bool = False
    unsavable: Mapping[str, str] = field(default_factory=dict)
    installed: frozenset[InstalledFiles] = frozenset()

    @classmethod
    def read(cls, site: Site, host: HostParameters, facts: HostFacts) -> HostSoftware:
        """Read a host. Raises StepFailed if rpm or the file system fails; for Docker see `failure`."""
        site = site.on(host)
        has_rpm = package_manager(facts) == "rpm"
        software = _read_rpm_software(site, host, facts) if has_rpm else _read_non_rpm_software(site, host, facts)
        if "zookeeper" in host.roles and not in_container(facts, "zookeeper"):
            software = _add_zookeeper(software, facts, site.zookeeper.home)
        try:
            if "docker" in host.roles or _has_contained_daemon(host, facts):
                tags = [image.tag for image in site.images.values()]
                software = replace(software, images=_list_used_images(facts, tags))
        except FactUnknown as error:
            if site.docker.package in software.needs or facts.value(ProgramPath("docker")) is not None:
                software = replace(software, failure=f"Docker does not answer: {error.cause}")
        return software._drop_excluded(site)

    def _drop_excluded(self, site: Site) -> HostSoftware:
        def is_wanted(item: str) -> bool:
            return not is_excluded(site, name_exclusion(item))

        return replace(
            self,
            needs={name: builds for name, builds in self.needs.items() if is_wanted("Java" if name == JAVA else name)},
            zookeeper=self.zookeeper if is_wanted("ZooKeeper") else "",
            images=frozenset(image for image in self.images if is_wanted(image.item)),
            unsavable={item: reason for item, reason in self.unsavable.items() if is_wanted(item)},
            installed=frozenset(files for files in self.installed if is_wanted(files.item)),
        )

    @property
    def packages(self) -> frozenset[PackageInUse]:
        return frozenset().union(*self.needs.values())


def name_exclusion(item: str) -> str:
    """Return the entry of `backups.exclude` for an item of the part."""
    return f"software:{item.removeprefix('package ').removeprefix('image ')}"


def _has_contained_daemon(host: HostParameters, facts: HostFacts) -> bool:
    """Return whether a daemon of the host's roles runs in a container, whose image is then its software."""
    units = {"zookeeper", *MESOS, *MARATHON}.intersection(role.replace("_", "-") for role in host.roles)
    return any(in_container(facts, unit) for unit in sorted(units))


def _read_rpm_software(site: Site, host: HostParameters, facts: HostFacts) -> HostSoftware:
    """Return the RPM packages that a host's roles and Java need beyond a minimal system. Raises StepFailed."""
    minimal = _add_dependencies(facts, _find_providers(facts, MINIMAL))
    if not minimal:
        raise StepFailed("rpm lists no package")
    names = packages_of(site, host)
    installed = _find_providers(facts, names)
    roots = {name: [build for build in installed if build.name == name] for name in names}
    javas = {path: _find_java_packages(facts, path) for path in _locate_javas(host, facts)}
    chosen = (next((owner for owner in owners if owner not in minimal), None) for owners in javas.values())
    roots[JAVA] = list(dict.fromkeys(filter(None, chosen)))
    needs = {
        key: tuple(map(PackageInUse.of, _add_dependencies(facts, builds, minimal)))
        for key, builds in roots.items()
        if builds
    }
    software = HostSoftware(needs, has_java=any(javas))
    for path, owners in javas.items():
        if not owners:
            software = _add_java(software, path)
    return _add_unpackaged(software, site, facts, [name for name in names if name not in needs])


def _read_non_rpm_software(site: Site, host: HostParameters, facts: HostFacts) -> HostSoftware:
    """Return the software of a host without RPM: the installed files of dpkg's packages, and of Java."""
    installed, others = set(), []
    for name in packages_of(site, host):
        package = None
        if package_manager(facts) == "dpkg":
            docker = installed_docker(facts, name) if name == site.docker.package else None
            package = docker or (name, installed_version(facts, name))
        if package and package[1]:
            installed.add(InstalledFiles.of_package(*package))
        else:
            others.append(name)
    software = HostSoftware({}, installed=frozenset(installed))
    for path in _locate_javas(host, facts):
        software = _add_java(software, path)
    return _add_unpackaged(software, site, facts, others)


def _add_java(software: HostSoftware, path: str) -> HostSoftware:
    """Return a copy of `software` with the files of the Java at a real path, or with why it cannot be saved."""
    if not path:
        return replace(software, unsavable={**software.unsavable, "Java": "no daemon runs one, and none is in PATH"})
    home = path.removesuffix("/bin/java").removesuffix("/jre")
    if home in ("", "/usr", "/usr/local", path):
        unsavable = {**software.unsavable, "Java": f"{path} has neither an RPM package nor a directory of its own"}
        return replace(software, has_java=True, unsavable=unsavable)
    return replace(software, has_java=True, installed=software.installed | {InstalledFiles.of_java(home)})


def _add_unpackaged(software: HostSoftware, site: Site, facts: HostFacts, names: Iterable[str]) -> HostSoftware:
    """Return a copy of `software` that accounts for these packages, which the host's roles need and it lacks."""
    lacks, unsavable = list(software.lacks), dict(software.unsavable)
    units_of = {site.mesos.package: MESOS, site.marathon.package: MARATHON, site.docker.package: DOCKER}
    for name in names:
        units = units_of[name]
        if any(in_container(facts, unit) for unit in units if unit not in DOCKER):
            continue
        if unpackaged(facts, units):
            unsavable[f"package {name}"] = "it was installed without a package, so its files are not known"
        else:
            lacks.append(f"package {name}, which is not installed")
    return replace(software, lacks=tuple(lacks), unsavable=unsavable)


def _needs_java(host: HostParameters, facts: HostFacts) -> bool:
    """Return whether ZooKeeper or Marathon runs on the host itself. In a container, its image has the Java."""
    return any(role in host.roles and not in_container(facts, ROLES[role].unit) for role in _IN_JAVA)


def _add_zookeeper(software: HostSoftware, facts: HostFacts, home: str) -> HostSoftware:
    """Return a copy of `software` with the version of the ZooKeeper in `home`, and any jars elsewhere."""
    version = _read_zookeeper_version(facts, home)
    if version not in ("", "unknown"):
        return replace(software, zookeeper=version)
    if not version and package_manager(facts) == "rpm" and not own_processes(facts, "zookeeper"):
        reason = f"it does not run, and zookeeper.home ({home}) has no bin/zkServer.sh"
        return replace(software, unsavable={**software.unsavable, "ZooKeeper": reason})
    return replace(software, zookeeper=version, installed=software.installed | {InstalledFiles.of_zookeeper()})


def packages_of(site: Site, host: HostParameters) -> list[str]:
    site = site.on(host)
    return sorted({site.value(parameter) for role in host.roles if (parameter := ROLES[role].package)})


def _find_providers(host: HostFacts, capabilities: Iterable[str]) -> list[PackageBuild]:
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


def _locate_javas(host: HostParameters, facts: HostFacts) -> list[str]:
    """Return the real path of each Java that ZooKeeper or Marathon runs, or else what `_locate_java_in_path` returns.

    The list is empty if the host needs none. A program that was replaced since its start does not count.
    """
    if not _needs_java(host, facts):
        return []
    daemons = (process for role in _IN_JAVA for process in own_processes(facts, role))
    running = {process.program for process in daemons if process.program.endswith("/java")}
    return sorted(running) or [_locate_java_in_path(facts)]


def _locate_java_in_path(host: HostFacts) -> str:
    """Return the real path of the `java` in PATH; empty if there is none."""
    link = host.value(ProgramPath("java"))
    return host.need(RealPath(link)) if link else ""


def _find_java_packages(host: HostFacts, path: str) -> list[PackageBuild]:
    """Return the packages that may have brought the Java at a real path, which is empty if none was found."""
    owners = _find_providers(host, [path or "/usr/bin/java"])
    if owners or path != _locate_java_in_path(host):
        return owners
    return _find_providers(host, ["java-headless", "jre-headless", "jre"])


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
