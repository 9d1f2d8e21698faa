"""Whether a running Docker has room for containers, and starts them. Full file systems belong to the host's rules.

Sources: Docker 1.11.2, 'Docker and the Device Mapper storage driver'; `poolHasFreeSpace` in its
daemon/graphdriver/devmapper/deviceset.go.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace

from runbook._util.wording import plural
from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, host_rule, logged
from runbook.cluster.causes.rule import CannotTell
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.containers import AllContainers, InspectedContainer, RunningContainers
from runbook.hosts.facts.docker import UNIT, DockerInfo
from runbook.hosts.facts.logs import JournalLines
from runbook.hosts.facts.system import Clock
from runbook.hosts.facts.units import Unit
from runbook.places.containers import TASK_PREFIX
from runbook.services.docker.rules.messages import OF_STARTS, POOL_FULL
from runbook.views.findings import Finding, Severity

MANY = 50
"""Exited containers of Mesos are reported if a host has at least this many."""
RECENT = 900
"""Seconds for which a failed start of a container counts, unless another container has started since."""
_RESERVED = 0.1
"""The default of dm.min_free_space. Docker reports the value in force only from 1.12 on."""
_PREFIXES = " kMGTP"

LOOP_FILES = KnownCause(
    "docker.loop-files",
    "Docker keeps images and containers in loop files",
    hint="use overlay (kernel 3.18 or later, or CentOS 7.2's), or give devicemapper a volume. The switch discards the "
    "images and containers of {host}: drain it first, and apply chapter 5 afterwards",
    on_host="docker info",
    source="Docker 1.11.2, 'Docker and the Device Mapper storage driver'",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)
EXITED = KnownCause(
    "docker.exited-containers",
    "exited containers accumulate",
    hint="repair the apps whose tasks keep ending, or lower the slave's docker_remove_delay (default: 6hrs)",
    on_host=f"docker ps -a --filter status=exited --filter name={TASK_PREFIX}",
    source="d2iq-archive/marathon#2790; Mesos 0.28.0, docs/configuration.md",
    kind=Kind.RISK,
    severity=Severity.WARNING,
)


@host_rule(Area.DOCKER, "storage", POOL_FULL, LOOP_FILES)
def pool(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find a thin pool that is too full for Docker to create containers, or that is kept in loop files."""
    report = host.value(DockerInfo())
    if report is None:
        return
    if shortages := list(_describe_shortages(report.values)):
        yield POOL_FULL.finding(host.name, "; ".join(shortages))
    if "Data loop file" in report.values:
        yield LOOP_FILES.finding(host.name, "devicemapper with a data loop file")


def _describe_shortages(values: Mapping[str, str]) -> Iterator[str]:
    """Yield a text if the pool is short of data space, and one for metadata. Docker reserves the same share of both.

    `Space Available` is not what Docker compares: it is capped by the free space of a loop file's disk.
    """
    if not _parse_bytes(values.get("Data Space Total", "0 B")):  # another driver, or Docker could not read the pool
        return
    reserved = _RESERVED
    if minimum := values.get("Thin Pool Minimum Free Space"):
        reserved = _parse_bytes(minimum) / _parse_bytes(values["Data Space Total"])
    for kind in ("Data", "Metadata"):
        used, total = values[f"{kind} Space Used"], values[f"{kind} Space Total"]
        if _parse_bytes(total) - _parse_bytes(used) <= reserved * _parse_bytes(total):
            yield f"{used} of the pool's {total} for {kind.lower()} are used, and Docker keeps {reserved:.0%} free"


@host_rule(Area.DOCKER, "exited containers", EXITED)
def exited(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find a host on which many containers of ended tasks are left."""
    host.load([AllContainers(), RunningContainers()])
    running = {row.id for row in host.value(RunningContainers()) or ()}
    count = sum(row.name.startswith(TASK_PREFIX) and row.id not in running for row in host.value(AllContainers()) or ())
    if count >= MANY:
        yield replace(EXITED.finding(host.name, plural(count, "exited container")), measure=count)


@host_rule(Area.DOCKER, "starts of containers", *OF_STARTS)
def starts(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
    """Find known causes of failed container starts in Docker's journal, since the last start and within 15 min."""
    host.load([Unit(UNIT), Clock(), RunningContainers()])
    if host.value(Unit(UNIT)) is None:  # there is no journal
        raise CannotTell
    clock = host.need(Clock())
    since = max(clock.now - RECENT, clock.booted + host.need(Unit(UNIT)).active_since)
    for newest in host.existing(InspectedContainer(row.id) for row in (host.value(RunningContainers()) or ())[:1]):
        since = max(since, newest.started)
    log = host.need(JournalLines(("--since", f"@{since:.0f}", "-u", UNIT), 500))
    for cause, line in logged(log.lines, OF_STARTS):
        yield cause.finding(host.name, line)


def _parse_bytes(size: str) -> float:
    """Return the bytes in a size of `docker info`, such as `10.74 GB`."""
    ((number, prefix),) = re.findall(r"^([\d.]+) ?([kMGTP]?)B$", size)
    return float(float(number) * 1000 ** _PREFIXES.index(prefix or " "))
