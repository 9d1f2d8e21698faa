"""Known failures in the logs of all hosts, in the order of time.

The clock of each host is corrected by its offset, as far as it was measured, so that the order is right across hosts.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone

from runbook.operations.collect.gathering import SourceOutput
from runbook.services.common.known_failures import KnownFailure
from runbook.services.docker.diagnose import KNOWN as OF_DOCKER
from runbook.services.marathon.diagnose import KNOWN as OF_MARATHON
from runbook.services.mesos.diagnose import KNOWN as OF_MESOS
from runbook.services.mysql.diagnose import KNOWN as OF_MYSQL
from runbook.services.zookeeper.known_failures import NOT_SERVING, NOT_STARTING
from runbook.site import Site


def _system(name: str, pattern: str, cause: str, hint: str, source: str) -> KnownFailure:
    return KnownFailure(name, re.compile(pattern), cause, hint, source)


OF_KERNEL: tuple[KnownFailure, ...] = (
    _system(
        "out of memory",
        r"[Oo]ut of memory: Kill(?:ed)? process|Killed process \d+",
        "the kernel killed a process for lack of memory",
        "raise `mem` of the app if it was a task; otherwise add memory to the host or move roles: see processes.txt",
        "Linux, mm/oom_kill.c",
    ),
    _system(
        "blocked",
        r"blocked for more than \d+ seconds",
        "a process waited minutes for a disk",
        "check the disk, its controller or the storage network; ZooKeeper and masters lose their sessions meanwhile",
        "Linux, kernel/hung_task.c",
    ),
    _system(
        "disk errors",
        r"\bI/O error\b|EXT4-fs error|XFS \(\S+\): .*(?:[Cc]orruption|metadata I/O error)",
        "a disk or a filesystem reports errors",
        "move the roles of the host elsewhere, then replace the disk",
        "Linux, block/blk-core.c, fs/ext4/super.c, fs/xfs/xfs_error.c",
    ),
    _system(
        "connections dropped",
        r"nf_conntrack: (?:nf_conntrack: )?table full, dropping packet",
        "the firewall drops packets because its table of connections is full",
        "raise net.netfilter.nf_conntrack_max",
        "Linux, net/netfilter/nf_conntrack_core.c",
    ),
    _system(
        "crash", r"segfault at ", "a process crashed", "read its own log at that time", "Linux, arch/x86/mm/fault.c"
    ),
)
OF_SYSTEMD: tuple[KnownFailure, ...] = (
    _system(
        "unit failed",
        r"entered failed state|Failed with result",
        "systemd marked a unit as failed",
        "read the unit's preceding lines in journal.txt",
        "systemd, src/core/unit.c",
    ),
    _system(
        "clock set",
        r"Time has been changed",
        "the clock of the host was set",
        "start chronyd or ntpd, which correct it in small steps: a jump can expire sessions",
        "systemd, src/core/manager.c",
    ),
)
FAILURES: Mapping[str, tuple[KnownFailure, ...]] = {
    "mesos": OF_MESOS,
    "marathon": OF_MARATHON,
    "docker": OF_DOCKER,
    "mysql": OF_MYSQL,
    "zookeeper": (*NOT_SERVING, *NOT_STARTING),
    "kernel": OF_KERNEL,
    "systemd": OF_SYSTEMD,
}
"""The known failures of each program, by the beginning of its name in the logs."""
FRAMES = 100
"""Maximum number of lines without a timestamp, such as a stack trace, that take the time of the line before them."""
LOGS = (
    "kernel.txt",
    "journal.txt",
    "messages.txt",
    "upstart.txt",
    "programs.txt",
    "mesos-logs.txt",
    "zookeeper-logs.txt",
    "containers.txt",
    "daemon-logs.txt",
)
"""The files that are searched."""


@dataclass
class Incident:
    """A known failure on a host: how often it was logged in `file`, and the last line that reveals it."""

    host: str
    program: str
    failure: KnownFailure
    file: str
    hint: str
    times: list[datetime] = field(default_factory=list)
    line: str = ""

    @property
    def first(self) -> datetime:
        return min(self.times)

    @property
    def last(self) -> datetime:
        return max(self.times)


@dataclass(frozen=True)
class HostClock:
    """How to read the times in a host's logs: its time zone, by how much its clock is ahead, and the latest time."""

    zone: timezone
    ahead: timedelta
    until: datetime

    @classmethod
    def of(cls, zone: str, ahead: float, until: float) -> HostClock:
        """`zone` is as `date +%z` prints it, `ahead` in seconds, `until` in seconds since 1970."""
        offset = datetime.strptime(zone, "%z").utcoffset() or timedelta()
        return cls(timezone(offset), timedelta(seconds=ahead), datetime.fromtimestamp(until, UTC))

    def read(self, line: str) -> datetime | None:
        """Return the time at the beginning of a line in UTC; None if it has none."""
        if match := _ISO.match(line):
            try:
                moment = datetime.fromisoformat(match[0].replace(",", "."))
            except ValueError:  # such as 0000-00-00
                return None
            return (moment if moment.tzinfo else moment.replace(tzinfo=self.zone)).astimezone(UTC) - self.ahead
        if match := _GLOG.match(line):
            month, day, time = int(match[1]), int(match[2]), match[3]
        elif (match := _SYSLOG.match(line)) and match[1] in _MONTHS:
            month, day, time = _MONTHS.index(match[1]) // 3 + 1, int(match[2]), match[3]
        else:
            return None
        hour, minute, second = map(int, time.split(":"))
        for year in (self.until.year, self.until.year - 1):  # these formats have no year
            try:
                moment = datetime(year, month, day, hour, minute, min(second, 59), tzinfo=self.zone)
            except ValueError:  # 29 February
                continue
            if moment <= self.until + timedelta(days=1):
                return moment.astimezone(UTC) - self.ahead
        return None


_ISO = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:[.,]\d{1,6})?(?:\d*Z|[+-]\d\d:?\d\d)?")
_GLOG = re.compile(r"[IWEF](\d\d)(\d\d) (\d\d:\d\d:\d\d)")
_SYSLOG = re.compile(r"(?:\[\w{3} )?([JFMASOND][a-z]{2}) ([ \d]\d) (\d\d:\d\d:\d\d)")  # also that of `dmesg -T`
_MONTHS = "JanFebMarAprMayJunJulAugSepOctNovDec"
_TAG = re.compile(r"^(?:\S+T\S+|\w{3} [ \d]\d [\d:]{8}) \S+ ([\w./-]+?)(?:\[\d+\])?: ")
"""The name of the program in a line of syslog or the journal."""
_NO_COMPLAINT = (" - INFO ", " - DEBUG ", "http.cpp", "HTTP GET for")
"""A line that contains one of these strings is ignored, even if it matches a known failure."""


def incidents(site: Site, host: str, sources: Iterable[SourceOutput], clock: HostClock) -> list[Incident]:
    """Return the known failures in the logs of one host. The same failure in several of its logs is returned once."""
    by_cause: dict[tuple[str, str], dict[str, Incident]] = {}
    paths = {
        "conf": site.zookeeper.conf_dir,
        "data": site.zookeeper.data_dir,
        "txns": site.zookeeper.data_dir,
        "logs": site.zookeeper.log_dir,
    }
    for source in sources:
        if source.name not in LOGS:
            continue
        lines = list(_lines(source))
        for position, (program, line) in enumerate(lines):
            kind = next((kind for kind in FAILURES if program.startswith(kind)), "")
            if not kind or any(part in line for part in _NO_COMPLAINT):
                continue
            failure = next((failure for failure in FAILURES[kind] if failure.pattern.search(line)), None)
            if failure is None or (moment := _moment(clock, lines[max(0, position - FRAMES) : position + 1])) is None:
                continue
            hint = failure.hint.format(**paths) if kind == "zookeeper" else failure.hint
            files = by_cause.setdefault((kind, failure.cause), {})
            incident = files.setdefault(source.name, Incident(host, program, failure, source.name, hint))
            incident.times.append(moment)
            incident.line = line.strip()[:500]
    fullest = (max(files.values(), key=lambda incident: len(incident.times)) for files in by_cause.values())
    return [incident for incident in fullest if len(incident.times) >= incident.failure.at_least]


def _moment(clock: HostClock, lines: Sequence[tuple[str, str]]) -> datetime | None:
    """Return the time of the last of these lines, or of the nearest one before it that has a time."""
    return next((moment for _, line in reversed(lines) if (moment := clock.read(line))), None)


def _lines(source: SourceOutput) -> Iterator[tuple[str, str]]:
    """Yield each line of a log with the name of its program."""
    program = "kernel" if source.name == "kernel.txt" else ""
    for line in source.text.split("\n"):
        if line.startswith("==> ") and line.endswith(" <=="):
            program = line[4:-4].rpartition("/")[2].partition(".")[0]
            if source.name == "zookeeper-logs.txt":
                program = "zookeeper"
        elif source.name == "containers.txt":
            yield ("mysql" if "mysqld" in line or "MariaDB" in line else program), line
        else:
            tag = _TAG.match(line) if source.name in ("journal.txt", "messages.txt", "programs.txt") else None
            yield (tag[1].rpartition("/")[2] if tag else program), line
