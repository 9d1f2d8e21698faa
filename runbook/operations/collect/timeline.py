"""Known failures in the logs of all hosts, in the order of time.

The clock of each host is corrected by its offset, as far as it was measured, so that the order is right across hosts.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone

from runbook._util.wording import plural
from runbook.cluster.causes import Area, KnownCause
from runbook.cluster.causes.catalogue import causes_of
from runbook.cluster.causes.cause import in_general
from runbook.operations.collect.gathering import SourceOutput
from runbook.site import Site
from runbook.views.findings import Finding

AREAS: Mapping[str, tuple[Area, ...]] = {
    "mesos": (Area.MASTERS, Area.SLAVES, Area.APPS),
    "marathon": (Area.MARATHON,),
    "docker": (Area.DOCKER, Area.APPS),
    "mysql": (Area.MYSQL,),
    "zookeeper": (Area.ZOOKEEPER,),
    "kernel": (Area.HOST,),
    "systemd": (),
}
"""The areas whose causes the log of a program can reveal, by the beginning of its name in the logs."""
EVENTS: Mapping[str, tuple[KnownCause, ...]] = {
    "kernel": (
        KnownCause(
            "event.process-killed",
            "the kernel killed a process for lack of memory",
            hint="raise `mem` of the app if it was a task; otherwise add memory to the host: see processes.txt",
            source="Linux, mm/oom_kill.c",
            pattern=r"Killed process \d+",
        ),
    ),
    "systemd": (
        KnownCause(
            "event.unit-failed",
            "systemd marked a unit as failed",
            hint="read the unit's preceding lines in journal.txt",
            source="the lines of systemd in the journal",
            pattern=r"entered failed state|Failed with result",
        ),
        KnownCause(
            "event.clock-set",
            "the clock of the host was set",
            hint="start chronyd or ntpd, which correct the clock in small steps: a jump can expire sessions",
            source="the lines of systemd in the journal",
            pattern=r"Time has been changed",
        ),
    ),
}
"""What belongs on a timeline, although it is no state that a rule could find."""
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
    failure: KnownCause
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

    @property
    def finding(self) -> Finding:
        period = f"{self.first:%Y-%m-%d %H:%M:%S} UTC"
        if len(self.times) > 1:
            period = f"{plural(len(self.times), 'line')} from {period} to {self.last:%H:%M:%S}"
        failure = self.failure
        return Finding(self.host, failure.cause, f"{period}: {self.line}", self.hint, failure.severity, id=failure.id)


@dataclass(frozen=True)
class HostClock:
    """How to read the times in a host's logs: its time zone, by how much its clock is ahead, and the latest time."""

    zone: timezone
    ahead: timedelta
    until: datetime

    @classmethod
    def of(cls, zone: str, ahead: float, until: float) -> HostClock:
        """Return a clock. `zone` is as `date +%z` prints it, `ahead` in seconds, `until` in seconds since 1970."""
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
    """Return a host's known failures that are logged often enough. One in several logs counts from the fullest."""
    site = site.on(host)
    by_cause: dict[tuple[str, str], dict[str, Incident]] = {}
    paths = {
        "conf": site.zookeeper.conf_dir,
        "data": site.zookeeper.data_dir,
        "txns": site.zookeeper.data_dir,
        "logs": site.zookeeper.log_dir,
    }
    known = {kind: (*causes_of(areas), *EVENTS.get(kind, ())) for kind, areas in AREAS.items()}
    for source in sources:
        if source.name not in LOGS:
            continue
        lines = list(_split_by_program(source))
        for position, (program, line) in enumerate(lines):
            kind = next((kind for kind in known if program.startswith(kind)), "")
            if not kind or any(part in line for part in _NO_COMPLAINT):
                continue
            failure = next((cause for cause in known[kind] if cause.search(line)), None)
            if (
                failure is None
                or (moment := _find_line_time(clock, lines[max(0, position - FRAMES) : position + 1])) is None
            ):
                continue
            known_paths = paths if kind == "zookeeper" else {}
            hint = in_general(failure.hint, {"host": host, "program": program, **known_paths})
            files = by_cause.setdefault((kind, failure.cause), {})
            incident = files.setdefault(source.name, Incident(host, program, failure, source.name, hint))
            incident.times.append(moment)
            incident.line = line.strip()[:500]
    fullest = (max(files.values(), key=lambda incident: len(incident.times)) for files in by_cause.values())
    return [incident for incident in fullest if len(incident.times) >= incident.failure.at_least]


def _find_line_time(clock: HostClock, lines: Sequence[tuple[str, str]]) -> datetime | None:
    """Return the time of the last of these lines, or of the nearest one before it that has a time."""
    return next((moment for _, line in reversed(lines) if (moment := clock.read(line))), None)


def _split_by_program(source: SourceOutput) -> Iterator[tuple[str, str]]:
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
