"""Why containers do not start or do not keep running: known failures of chapters 5 and 6.

The causes are sought in the relevant log lines of Docker and the slave, the exit states of Mesos containers, and the
disk usage.

Sources: Mesos, 'Docker Containerizer'; the known failures of `services.mesos.diagnose`; signal(7): 137 is 128 + KILL;
Docker, 'Use the Device Mapper storage driver', on loop-lvm.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import TypeVar

from runbook.errors import StepFailed
from runbook.facts import Fact, FactUnknown, Found, HostFacts, Missing, Unknown
from runbook.facts.containers import AllContainers, ContainerDetails, InspectedContainer
from runbook.facts.disks import Disk, DiskSpace
from runbook.facts.docker import DockerInfo
from runbook.facts.logs import JournalLines, LogEnd
from runbook.findings import Finding, Findings, Severity
from runbook.remote.hosts import Hosts
from runbook.secrets import mask
from runbook.services.common.known_failures import FailureKey, find_failures, select
from runbook.services.common.precautions import FREE_DOCKER_SPACE
from runbook.services.docker.known_failures import OF_DAEMON, OF_STARTS
from runbook.services.docker.steps import UNIT
from runbook.services.mesos.diagnose import KNOWN as KNOWN_OF_MESOS
from runbook.services.mesos.flags import SLAVE, directories
from runbook.site import Site
from runbook.steps.containers import TASK_PREFIX
from runbook.wording import plural

T = TypeVar("T")

KNOWN = select(
    KNOWN_OF_MESOS,
    FailureKey.NO_DOCKER_CONTAINERIZER,
    FailureKey.EXECUTOR_TOO_LATE,
    FailureKey.PORT_TAKEN,
    FailureKey.FIREWALL_CHAINS_GONE,
    FailureKey.DISK_NEARLY_FULL,
    FailureKey.DOCKER_VERSION,
    FailureKey.DOCKER_TOO_NEW,
)
"""The known failures of Mesos that keep a container from running."""

FULL = 90
"""Disk usage, in per cent, at which a disk counts as full: Docker and Mesos fail long before it reaches 100."""
MANY = 50
"""Exited Mesos containers are reported if a host has at least this many."""
_INSPECTED = 20
"""The number of the latest exited containers whose end is examined."""
_RECENT = JournalLines(("--since", "15 min ago", "-u", UNIT), 2000)


def explain(site: Site, hosts: Hosts) -> Findings:
    """Return what keeps containers from running on these hosts, according to their logs and disks. Raises nothing."""
    causes: list[Finding] = []
    for host, answer in hosts.examine(lambda host: list(findings(site, host))).items():
        if isinstance(answer, Unknown):
            causes.append(Finding(host, "the host does not answer", str(answer), "check that it runs and accepts SSH"))
        else:
            causes += answer
    return Findings("Docker", tuple(causes))


def findings(site: Site, host: HostFacts) -> Iterator[Finding]:
    """Yield what is wrong on a host, in the order in which to fix it. Raises the errors of the connection."""
    work_dir, log_dir = site.mesos.slave.work_dir, site.mesos.master.log_dir
    unknown = []
    try:
        work_dir, log_dir = directories(site, SLAVE, "work_dir", "log_dir").on(host)
    except StepFailed as error:  # Docker itself can still be diagnosed
        cause = "the slave's directories are unknown"
        unknown.append(Finding(host.name, cause, error.message, "check the slave", Severity.UNKNOWN))
    logs = (_RECENT, LogEnd(f"{log_dir}/{site.mesos.slave_program}.INFO", 1_000_000))
    host.load([DockerInfo(), *logs])

    def known(fact: Fact[T], subject: str) -> T | None:
        try:
            return host.value(fact)
        except FactUnknown as error:
            hint = "repair that on the host, then run the diagnosis again"
            unknown.append(Finding(host.name, f"{subject} is unknown", error.message, hint, Severity.UNKNOWN))
            return None

    yield from _daemon(host)
    lines = [line for fact in logs if (log := known(fact, "a log")) for line in log.lines]
    yield from _logged(host.name, lines)

    report, exited = {}, []
    if isinstance(answer := host[DockerInfo()], Found):
        report = dict(answer.value.values)
        rows = known(AllContainers(), "the list of containers") or ()
        exited = [row.id for row in rows if TASK_PREFIX in row.name and row.status.startswith("Exited")]
    inspections = [InspectedContainer(container_id) for container_id in exited[:_INSPECTED]]
    disks = [Disk(work_dir or "/"), Disk(report.get("Docker Root Dir") or "/var/lib/docker")]
    host.load([*inspections, *disks])
    for inspection in inspections:
        if container := known(inspection, "the end of a container"):
            yield from _out_of_memory(host.name, container)
    spaces = [space for disk in disks if (space := known(disk, f"the free space of {disk.path}"))]
    yield from _storage(host.name, spaces, len(exited), has_loop_file="Data loop file" in report)
    yield from unknown


def _daemon(host: HostFacts) -> Iterator[Finding]:
    match host[DockerInfo()]:
        case Missing():
            yield Finding(host.name, "Docker is not installed", "there is no docker command", "run section 5.1")
        case Unknown(_, error) if error is not None:
            raise error
        case Unknown(cause):
            log = last_starts(host)
            evidence = "\n".join([cause, *log[-8:]])
            hint = "read its log: journalctl -u docker; run section 5.2"
            yield from of_daemon(host.name, log) or [Finding(host.name, "Docker does not answer", evidence, hint)]


def last_starts(host: HostFacts) -> list[str]:
    """Return Docker's log of its last two starts, masked: systemd may just have begun another one.

    If the journal is unknown, the only line is the reason.
    """
    answer = host[JournalLines(("-u", UNIT), 60)]
    if not isinstance(answer, Found):
        return [f"could not read the journal: {answer}"]
    lines = [mask(line)[:600] for line in answer.value.lines]
    starts = [0, 0, *(number for number, line in enumerate(lines) if line.startswith("Starting "))]
    return lines[starts[-2] :]


def _logged(host: str, lines: Sequence[str]) -> Iterator[Finding]:
    failures = (*KNOWN, *OF_STARTS)
    relevant = [mask(line)[:1000] for line in lines if any(known.pattern.search(line) for known in failures)]
    return (logged.finding(host) for logged in find_failures(relevant[-50:], failures))


def of_daemon(host: str, log: Sequence[str]) -> list[Finding]:
    """Return the known causes for which Docker ended, from the lines of `last_starts`."""
    return [logged.finding(host) for logged in find_failures(log, OF_DAEMON)]


def _out_of_memory(host: str, container: ContainerDetails) -> Iterator[Finding]:
    """Yield a container killed by the kernel for lack of memory; exit status 137 alone may also be a requested stop."""
    state, limit = container.inspected["State"], container.inspected["HostConfig"]["Memory"]
    if not state["OOMKilled"]:
        return
    end = f"ended with {state['ExitCode']} at {state['FinishedAt'][:19]}Z"
    if not limit:
        evidence = f"{container.name}, which has no limit, {end}"
        yield Finding(host, "the host ran out of memory", evidence, "look for oom-killer in dmesg")
        return
    yield Finding(
        host,
        "a task exceeded its memory limit, and the kernel killed it",
        f"{container.name} {end}, at a limit of {limit / 2**20:.0f} MB",
        "raise `mem` of the app (6.3: MySQL does not start with 128 MB)",
    )


def _per_cent(used: int, free: int) -> int:
    """Return a usage as df shows it, rounded up."""
    return math.ceil(100 * used / (used + free)) if used else 0


def _storage(host: str, spaces: Sequence[DiskSpace], exited: int, *, has_loop_file: bool) -> Iterator[Finding]:
    usages = {(disk.mount, "full"): _per_cent(disk.used, disk.available) for disk in spaces}
    for disk in spaces:
        usages[disk.mount, "full by its inodes"] = _per_cent(disk.inodes - disk.free_inodes, disk.free_inodes)
    for (mount, full), used in usages.items():
        if used >= FULL:
            holds = f"; {plural(exited, 'exited container')} of Mesos on the host" if exited else ""
            yield Finding(
                host,
                "the disk is nearly full",
                f"{mount} is {used} % {full}{holds}",
                f"{FREE_DOCKER_SPACE}; lower the slave's gc_delay (1weeks) and docker_remove_delay (6hrs)",
            )
    if has_loop_file:
        yield Finding(
            host,
            "Docker keeps images and containers in loop files",
            "devicemapper with a data loop file",
            "use overlay (kernel 3.18 or later, or CentOS 7.2's) or give devicemapper a volume, then load the images "
            "again (section 5.3): the switch discards them",
        )
    if exited >= MANY:
        yield Finding(
            host,
            "exited containers accumulate",
            plural(exited, "exited container"),
            "lower the slave's docker_remove_delay (default: 6hrs)",
        )
