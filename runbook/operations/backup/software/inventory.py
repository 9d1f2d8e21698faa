"""The software of a host that a new host would need.

Sources: rpm(8) of 4.11; `docker inspect` of 1.11.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from runbook.concurrency import run_concurrently
from runbook.operations.backup.software.rebuilding import REBUILT
from runbook.remote.hosts import Hosts
from runbook.remote.probes import values
from runbook.remote.ssh.shell import facts, quote
from runbook.site import HostParameters, Site
from runbook.site.roles import ROLES
from runbook.steps.images import ASK_DOCKER, familiar

JAVA = "java"
"""The key of Java among the names of packages."""

MINIMAL = (
    *("/bin/sh", "basesystem", "system-release", "coreutils", "findutils", "util-linux", "systemd", "initscripts"),
    *("rpm", "yum", "curl", "openssh-server", "sudo", "rsyslog", "iproute", "iptables", "procps-ng", "shadow-utils"),
    *("kernel", "selinux-policy-targeted", "policycoreutils"),
)
"""What a minimal CentOS 7 has. These and their dependencies are not saved: /etc/shadow belongs to one of them."""

# rpm resolves; `closure` repeats its question until no further package appears, and passes over those in `minimal`.
_PACKAGES = r"""
set -f; export LC_ALL=C
full='%{NAME}-%{VERSION}-%{RELEASE}.%{ARCH}\n'
rpm -q rpm >/dev/null 2>&1 || [ -n "$(rpm -qa | head -n 1)" ] || { echo 'rpm lists no package' >&2; exit 1; }
providers() { rpm -q --qf "$full" --whatprovides "$@" 2>/dev/null | sort -u; }
closure() {
  all=' '
  while [ $# -gt 0 ]; do
    all="$all$* "; new=
    required=$(rpm -q --qf '[%{REQUIRENAME}\n]' "$@" | grep -v -e '^rpmlib(' -e '^(' | sort -u)
    answer=$(printf '%s\n' "$required" | xargs -r -d '\n' rpm -q --qf "$full" --whatprovides 2>/dev/null | sort -u)
    for package in $(printf '%s\n' "$answer" | grep -v ' '); do
      case "$all$minimal" in (*" $package "*) ;; (*) new="$new $package";; esac
    done
    # shellcheck disable=SC2086
    set -- $new
  done
}
report() {
  key=$1; shift; [ $# -gt 0 ] || return 0
  closure "$@"; echo "needs=$key$all"
  # shellcheck disable=SC2086
  rpm -q --qf 'package=%{NAME} %{VERSION}-%{RELEASE} %{ARCH} %{SHA1HEADER} %{BUILDHOST}\n' $all
}
# shellcheck disable=SC2046
of_package() { report "$1" $(rpm -q --qf "$full" "$1" | grep -v ' '); }
minimal=
# shellcheck disable=SC2046,SC2086
closure $(providers $basics | grep -v ' '); minimal=$all
"""

_JAVA = r"""
java=$(command -v java) && java=$(readlink -f "$java")
echo "java=$java"
owners=$(rpm -qf --qf "$full" "${java:-/usr/bin/java}" 2>/dev/null | grep -v ' ')
[ -n "$owners" ] || owners=$(providers java-headless jre-headless jre | grep -v ' ')
[ -n "$owners" ] || echo "lacks=Java, which belongs to no package (${java:-it is not in PATH})"
for owner in $owners; do
  case $minimal in (*" $owner "*) continue;; esac
  report java "$owner"; break
done
"""

_ZOOKEEPER = r"""
set +f
[ ! -f "$home/bin/zkServer.sh" ] || echo zookeeper=unknown
for jar in "$home"/zookeeper-[0-9]*.jar "$home"/lib/zookeeper-[0-9]*.jar; do
  [ ! -e "$jar" ] || { jar=${jar##*/zookeeper-}; echo "zookeeper=${jar%.jar}"; }
done
"""

# A container may end between two commands. A name may have moved to another image since its container was started.
_IMAGES = r"""
running=$(timeout 30 docker ps -q) || exit 1
image_of() { timeout 30 docker inspect --type image -f '{{.Id}}' "$1" 2>/dev/null; }
for container in $running; do
  timeout 30 docker inspect --type container -f '{{.Image}} {{.Config.Image}}' "$container" 2>/dev/null
done | sort -u | while read -r id name; do
  [ -z "$id" ] || if [ "$(image_of "$name")" = "$id" ]; then echo "image=$id $name"; else echo "image=$id"; fi
done
for name in "$@"; do if id=$(image_of "$name"); then echo "image=$id $name"; fi; done
"""


@dataclass(frozen=True, order=True)
class InstalledPackage:
    """A package on a host. `build` is the digest of its header. `rebuilt`: it was installed from a rebuilt file."""

    name: str
    version: str
    arch: str
    build: str
    rebuilt: bool = False

    @classmethod
    def of(cls, line: str) -> InstalledPackage:
        """Parse the fields, of which the last is the build host."""
        name, version, arch, build, *built_on = line.split()
        return cls(name, version, arch, build, built_on == [REBUILT])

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
    def of(cls, line: str) -> UsedImage:
        """Parse the id, and the name by which the image was started."""
        identity, _, name = line.partition(" ")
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
    """What a host has.

    needs: for the package of each role, and for `JAVA`: that package, followed by its dependencies.
    zookeeper: its version; `unknown` without a jar; empty if the host has none.
    lacks: what a new host needs and no backup can have. failure: why the rest is incomplete.
    has_java: whether a Java is in PATH, from a package or not.
    """

    needs: Mapping[str, tuple[InstalledPackage, ...]]
    zookeeper: str = ""
    images: frozenset[UsedImage] = frozenset()
    lacks: tuple[str, ...] = ()
    failure: str = ""
    has_java: bool = False

    @classmethod
    def read(cls, site: Site, host: HostParameters, output: str) -> HostSoftware:
        """Parse the output of `question`."""
        packages = {str(package): package for package in map(InstalledPackage.of, values(output, "package"))}
        needs = {
            key: tuple(map(packages.__getitem__, names)) for key, *names in map(str.split, values(output, "needs"))
        }
        zookeeper = ("", *values(output, "zookeeper"))[-1]
        lacks = [*values(output, "lacks")]
        lacks += [f"package {name}, which is not installed" for name in packages_of(site, host) if name not in needs]
        if "zookeeper" in host.roles and zookeeper in ("", "unknown"):
            file = "jar" if zookeeper else "zkServer.sh"
            lacks.append(f"ZooKeeper's {file}, which is not in its directory {site.zookeeper.home}")
        silent = facts(output).get("silent") if site.docker.package in needs else None
        images = frozenset(map(UsedImage.of, values(output, "image")))
        failure = f"Docker does not answer: {silent}" if silent else ""
        return cls(needs, zookeeper, images, tuple(lacks), failure, any(values(output, "java")))

    @property
    def packages(self) -> frozenset[InstalledPackage]:
        """All packages of `needs`."""
        return frozenset().union(*self.needs.values())


def packages_of(site: Site, host: HostParameters) -> list[str]:
    """Return the names of the packages that the roles of a host install."""
    return sorted({site.value(field) for role in host.roles if (field := ROLES[role].package)})


def question(site: Site, host: HostParameters) -> str:
    """Return the sh text whose output `HostSoftware.read` reads. It changes nothing."""

    def pieces() -> Iterator[str]:
        yield f"basics={quote(' '.join(MINIMAL))}{_PACKAGES}"
        yield from (f"of_package {quote(name)}\n" for name in packages_of(site, host))
        if any("java" in ROLES[role].tools for role in host.roles):
            yield _JAVA
        if "zookeeper" in host.roles:
            yield f"home={quote(site.zookeeper.home)}{_ZOOKEEPER}"
        if "docker" in host.roles:
            yield f"{ASK_DOCKER}set -- {' '.join(quote(image.tag) for image in site.images.values())}{_IMAGES}"

    return "".join(pieces())


def ask(hosts: Hosts) -> dict[str, HostSoftware]:
    """Ask all hosts at once, and return their software by name. Errors are not raised: see `failure`."""

    def ask_one(host: HostParameters) -> HostSoftware:
        output = hosts.only(host.name).run(question(hosts.site, host), deadline=300)[host.name]
        if not output.ok:
            return HostSoftware({}, failure=output.failure())
        return HostSoftware.read(hosts.site, host, output.stdout)

    return dict(zip((host.name for host in hosts), run_concurrently(ask_one, hosts), strict=True))
