"""The report of a host for preflight, and the sh text that prints it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property

from runbook.concurrency import run_concurrently
from runbook.errors import TunnelFailed
from runbook.findings import Finding, Severity
from runbook.remote.hosts import Hosts, Output
from runbook.remote.probes import LISTENERS, OWN_NAMES, skew, timed, values
from runbook.remote.ssh.routes import open_connection, through_ssh
from runbook.remote.ssh.shell import Facts, facts, quote
from runbook.remote.ssh.state_directory import state_path
from runbook.services.common.machines import MachineReport, machine_probe
from runbook.services.versions import review
from runbook.services.zookeeper.process import JAVA
from runbook.services.zookeeper.report import ENVIRONMENT
from runbook.site import ROLES, HostParameters, Site
from runbook.steps import daemons
from runbook.steps.move_me import PUBLISHED
from runbook.steps.saved import presence_probe

CONNECT_TIMEOUT = 2.0
"""Seconds after which a port without any answer, not even a refusal, counts as closed by a firewall."""
TOOLS = (
    *("awk", "base64", "cat", "chmod", "chown", "cp", "cut", "date", "df", "dirname", "env", "find", "flock"),
    *("getconf", "grep", "head", "ls", "mkdir", "mktemp", "mv", "od", "readlink", "rm", "sed", "sha256sum", "sleep"),
    *("sort", "stat", "sync", "tail", "timeout", "tr", "xargs"),
)
"""The programs that the scripts of steps and checks call."""
(DOCKER_ROOT,) = ROLES["docker"].disk
DOCKER_PACKAGES = (*daemons.DOCKER_PACKAGES, "docker-common", "podman-docker")
"""Packages with another Docker, which conflict with docker-engine."""
DOCKER_POLICIES = ("docker-selinux", "container-selinux")
"""SELinux policies of other Docker packages. They conflict with docker-engine-selinux, which docker-engine requires
(docker-engine-selinux.spec of 1.11.1: Conflicts; containers/container-selinux issue 35)."""


@dataclass(frozen=True)
class HostReport:
    """The report of one host.

    `reachable`: for each port that this machine tried, whether it answered, even if it refused the connection.
    `tunnelled`: they were tried through SSH. `no_tunnel`: why that was not possible.
    """

    host: HostParameters
    output: Output
    reachable: Mapping[int, bool]
    tunnelled: bool = False
    no_tunnel: TunnelFailed | None = None

    @cached_property
    def facts(self) -> Facts:
        """The values that occur once, by name."""
        return facts(self.output.stdout)

    @cached_property
    def machine(self) -> MachineReport:
        """The host's identity and addresses."""
        return MachineReport.read(self.output.stdout)

    def values(self, key: str) -> tuple[str, ...]:
        """Return the values that may occur several times."""
        return values(self.output.stdout, key)

    @property
    def skew(self) -> float:
        """The host's minimum clock skew in seconds: positive if ahead, negative if behind, 0 if none is measurable."""
        return skew(self.output)

    def ok(self, summary: str) -> Finding:
        """Return the result of a check that found nothing wrong."""
        return Finding(self.host.name, summary, "", "", Severity.OK)

    def unknown(self) -> Finding:
        """Return the result of a check that could not be evaluated."""
        return Finding(self.host.name, "", "", "", Severity.UNKNOWN)

    def warning(self, cause: str, evidence: str, hint: str) -> Finding:
        """Return something that an operator should know."""
        return Finding(self.host.name, cause, evidence, hint, Severity.WARNING)

    def problem(self, cause: str, evidence: str, hint: str) -> Finding:
        """Return a finding with the severity `problem`: a chapter would fail on this host."""
        return Finding(self.host.name, cause, evidence, hint, Severity.PROBLEM)


def ask(site: Site, host: HostParameters, hosts: Hosts) -> HostReport:
    """Return the report of one host, and try its ports from this machine, by the route that the chapters take."""
    output = hosts.only(host.name).run(question(site, host))[host.name]
    ports = sorted(set(site.listening(host).values())) if output.ok else []
    try:
        answers = run_concurrently(lambda port: _answers(host.address, port), ports)
    except TunnelFailed as error:
        return HostReport(host, output, {}, no_tunnel=error)
    return HostReport(host, output, dict(zip(ports, answers, strict=True)), through_ssh(host.address))


def _answers(address: str, port: int) -> bool:
    """Return whether a port answers, even if it refuses the connection.

    A firewall drops packets, or reports that there is no route. Raises TunnelFailed.
    """
    try:
        open_connection(address, port, CONNECT_TIMEOUT).close()
    except ConnectionRefusedError:
        return True
    except OSError:
        return False
    return True


def required_space(site: Site, host: HostParameters) -> dict[str, float]:
    """Return the GB that should be free on a host, by directory."""
    space = {state_path(): 1.0}
    for role in host.roles:
        for directory, gigabytes in ROLES[role].disk.items():
            path = directory if directory.startswith("/") else site.value(directory)
            space[path] = max(gigabytes, space.get(path, 0))
    return space


# A POSIX shell exits if the file that `.` reads is missing or malformed, so `.` runs in a subshell.
_QUESTION = r"""
echo "uid=$(id -u)"
( . /etc/os-release && echo "os=$PRETTY_NAME" && echo "os_id=$ID" && echo "os_version=$VERSION_ID" ) 2>/dev/null
echo "kernel=$(uname -r)"
echo "cpus=$(getconf _NPROCESSORS_ONLN)"
awk '$1 == "MemTotal:" {{ print "memory=" $2 }}' /proc/meminfo
echo "systemd=$(systemctl is-system-running 2>/dev/null)"
systemctl list-units --failed --no-legend --plain 2>/dev/null | awk '{{ print "failed=" $1 }}'
echo "firewalld=$(systemctl is-active firewalld 2>/dev/null)"
for t in {tools} rpm yum ss netstat java docker; do command -v "$t" >/dev/null 2>&1 && echo "tool=$t"; done
for p in {paths}; do
  d=$p; while [ ! -e "$d" ]; do d=$(dirname "$d"); done
  df -Pk "$d" | awk -v p="$p" 'NR == 2 {{ print "disk=" $4, substr($0, index($0, " /") + 1), p }}'
done
if [ -x {zookeeper}/bin/zkServer.sh ]; then echo zookeeper=yes; fi
"""

# XFS as CentOS 7.2 creates it (ftype=0) does not support overlay. `modprobe -n` loads nothing.
_DOCKER_QUESTION = r"""
for p in {packages}; do rpm -q "$p" >/dev/null 2>&1 && echo "docker_package=$p"; done
{{ grep -qw overlay /proc/filesystems || modprobe -n overlay; }} >/dev/null 2>&1 && echo overlay=yes
d={root}; while [ ! -e "$d" ]; do d=$(dirname "$d"); done
xfs_info "$(df -Pk "$d" | awk 'NR == 2 {{ print $6 }}')" 2>/dev/null | grep -o 'ftype=[01]'
if command -v docker >/dev/null 2>&1; then
  timeout 20 docker images --format '{{{{.Repository}}}}:{{{{.Tag}}}}' 2>/dev/null | sed 's/^/image=/'
fi
"""


def question(site: Site, host: HostParameters) -> str:
    """Return the sh text that prints the report of a host. It changes nothing."""
    text = _QUESTION.format(
        tools=" ".join(TOOLS),
        paths=" ".join(map(quote, required_space(site, host))),
        zookeeper=quote(site.zookeeper.home),
    )
    if "zookeeper" in host.roles:
        text += ENVIRONMENT.format(conf=quote(site.zookeeper.conf_dir))
        text += f"{JAVA}! has_java {quote(site.zookeeper.conf_dir)} || echo zookeeper_java=yes\n"
    if "docker" in host.roles:
        packages = " ".join(map(quote, dict.fromkeys((site.docker.package, *DOCKER_PACKAGES, *DOCKER_POLICIES))))
        text += _DOCKER_QUESTION.format(packages=packages, root=DOCKER_ROOT)
    if software := site.saved_software:
        text += presence_probe(software, software.contents.packages)
    text += machine_probe([host.address])
    text += review.question(site, host)
    if any(ROLES[role].created_in for role in host.roles):
        text += f"if command -v docker >/dev/null 2>&1; then\n{PUBLISHED}fi\n"
    return timed(f"{text}{OWN_NAMES}own_names {quote(host.address)}\n{LISTENERS}")
