"""The errors that running servers have logged, and that the previous check has not seen.

A server can pass every check while it fails some requests, as MySQL does for a corrupt table. Only the level of a line
decides, so that no message needs a rule. Lines that differ only in their numbers count as one error. The host
selects the lines, so that routine ones cannot crowd out an error.
"""

import math
import re
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import PurePosixPath

from runbook._util.hashing import sha256
from runbook._util.wording import plural
from runbook.cluster.causes import Area, ExaminedCluster, Kind, KnownCause, host_rule
from runbook.cluster.causes.areas import ROLE
from runbook.cluster.causes.rule import CannotTell, Rule
from runbook.errors import RunbookError, SecretError, ServiceError
from runbook.hosts.facts import FactUnknown, Found, HostFacts
from runbook.hosts.facts.containers import ContainerDetails, ContainerMatches
from runbook.hosts.facts.files import LinkStatus
from runbook.hosts.facts.logs import SYSTEM_LOGS, JournalMatches, LogMatches
from runbook.hosts.facts.system import Clock, Platform
from runbook.secrets import mask
from runbook.services.common.logs import output_of
from runbook.services.common.rules.daemon import DockerOnHost, HostDaemon
from runbook.services.common.rules.log import LINES, container_lines, log_command
from runbook.services.marathon.rules.daemon import MarathonOnHost
from runbook.services.mesos.rules.daemons import MasterOnHost, SlaveOnHost
from runbook.services.mysql.rules.clients import server_state
from runbook.services.mysql.rules.server import containers
from runbook.services.mysql.steps import data_host
from runbook.services.registry.checks import MISSING_IMAGE
from runbook.services.zookeeper.member import entries, newest_first
from runbook.services.zookeeper.report import START_LINE, newest_logs, since_last_start
from runbook.services.zookeeper.rules.daemon import ZooKeeperOnHost
from runbook.services.zookeeper.rules.log import member_log_command
from runbook.site.mysql_definition import DATA
from runbook.views.findings import Finding, Severity

QUOTED = 3
"""The most lines that a finding quotes."""
HOURS = 26
"""The hours that are searched, unless the previous check is older."""
STORED = "errors"
"""The key of a host's fingerprints among the values that a check stores."""

_LEVEL = r"(^| )[EF][0-9]{4} [0-9]{2}:| - (ERROR|FATAL) |\] ERROR |\[ERROR\]|level=(error|fatal)"
"""How glog, ZooKeeper, Marathon, MySQL and Docker mark an error. It is also an expression for `grep -E`."""
_ROUTINE = "|".join(
    (
        "Handler for [A-Z]+ [^ ]+ returned error",  # Docker has refused a request
        "exec attach failed",  # a client of `docker exec` has hung up
        "Failed to shutdown socket with fd",  # a client of Mesos has hung up
        "on status update for terminal task",  # Mesos resizes the container of a task that has just ended
        "NIOServerCnxn@[0-9]+. - Unexpected Exception",  # a client of ZooKeeper 3.4.6 has hung up
        "LearnerHandler@[0-9]+. - Unexpected exception",  # a follower, or a test of the leader's port, has hung up
        "containerd: deleting container.*no child processes",  # Docker 1.11, at the end of a container
        # Docker 1.11 tries HTTPS first, also at a registry without it (distribution/pull.go, push.go).
        "Attempting next endpoint for (pull|push) after error",
        MISSING_IMAGE.partition(":")[0],  # the runbook's own test of the way to the registry
    )
)
"""What healthy servers log as errors, as an expression for Python and for `grep -E`."""
_MYSQL_STARTS = "(starting|Starting MariaDB.*) as process"
_NUMBER = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|\b(?:0x)?[0-9a-f]{8,}\b|\s*\d+")

NEW_ERRORS = KnownCause(
    "daemon.new-errors",
    "a running server has logged new errors",
    hint="read the log of {program} around these lines, and repair what still fails; tomorrow's check does not "
    "report these errors again",
    source="the levels in the logs of Docker, ZooKeeper, Mesos and Marathon",
    kind=Kind.RISK,
    severity=Severity.NOTE,
)
MYSQL_ERRORS = replace(
    NEW_ERRORS,
    id="mysql.new-errors",
    cause="MySQL has logged new errors",
    source="the levels in the log of MySQL",
    severity=Severity.WARNING,
)


@dataclass(frozen=True)
class ServerLog:
    """Unmasked lines that a running server has logged since its start, and the command that shows more."""

    program: str
    lines: Sequence[str]
    command: str

    def index_errors(self) -> dict[str, str]:
        """Return the last line of each error, masked, by its fingerprint."""
        errors = [line for line in self.lines if re.search(_LEVEL, line) and not re.search(_ROUTINE, line)]
        masked = [mask(line.strip()) for line in errors]
        return {sha256(_NUMBER.sub("", line).encode())[:12]: line for line in masked}


def _read_daemon(kind: type[HostDaemon], cluster: ExaminedCluster, host: HostFacts) -> ServerLog | None:
    """Return the error lines that the daemon `kind` has logged on a host; None if it does not run."""
    daemon = kind(cluster, host)
    if daemon.process is None:  # other rules tell why
        return None
    if isinstance(daemon, ZooKeeperOnHost):
        return ServerLog(daemon.program, _search_member(daemon), member_log_command(daemon))
    return ServerLog(daemon.program, _search_output(daemon), log_command(daemon))


def _count_hours(cluster: ExaminedCluster) -> int:
    """Return how many hours to search, so that nothing since the previous check is left out."""
    if not cluster.baseline.time:
        return HOURS
    return max(HOURS, math.ceil((cluster.time - cluster.baseline.time) / 3600))


def _search_output(daemon: HostDaemon) -> list[str]:
    """Return a daemon's error lines from its container's log, else from syslog without systemd, else the journal."""
    host = daemon.host
    if daemon.container:
        details = daemon.container.details
        return _search_container(daemon.cluster, host, details) if details else []
    if not host.need(Platform()).has_systemd:
        return _search_syslog(daemon)
    since = f"{_count_hours(daemon.cluster)} hours ago"
    selection = ("-b", "--since", since, *output_of(daemon.unit_name, daemon.program))
    errors = JournalMatches(selection, LINES, "short-monotonic", pattern=f"^.*({_LEVEL}).*", ignored=_ROUTINE)
    started = int(daemon.unit_property("ExecMainStartTimestampMonotonic") or 0) / 1e6
    return host.need(errors).messages_since(started)


def _search_container(cluster: ExaminedCluster, host: HostFacts, container: ContainerDetails) -> list[str]:
    """Return a container's recent error lines; if Docker cannot search its log, its last lines, unfiltered."""
    answer = host[ContainerMatches(container.id, LINES, hours=_count_hours(cluster), pattern=_LEVEL, ignored=_ROUTINE)]
    if isinstance(answer, Found):
        return answer.value.stamped_since(int(container.started))
    return container_lines(host, container)  # Docker may need too long for a log that was never rotated


def _search_syslog(daemon: HostDaemon) -> list[str]:
    """Return the errors of a program in the system's log and in Upstart's, also those of its earlier processes."""
    tag = rf" {daemon.program}(\[[0-9]+\])?:"
    searches = [LogMatches(path, LINES, f"{tag}.*({_LEVEL})", _ROUTINE) for path in SYSTEM_LOGS]
    searches.append(LogMatches(f"/var/log/upstart/{daemon.name}.log", LINES, _LEVEL, _ROUTINE))
    return [re.sub(f"^.*?{tag} ", "", line) for log in daemon.host.existing(searches) for line in log.lines]


def _search_member(member: ZooKeeperOnHost) -> list[str]:
    """Return the errors in the log files of a member, then those of its unit or container."""
    lines: list[str] = []
    if not member.container:
        for path in newest_logs(member.host, member.site.zookeeper.log_dir):
            paths = [*_list_rotated_logs(member, PurePosixPath(path)), path]
            logs = member.host.existing(LogMatches(part, LINES, f"{_LEVEL}|{START_LINE}", _ROUTINE) for part in paths)
            lines += since_last_start([line for log in logs for line in log.lines])
    if member.container or member.unit is not None:
        lines += _search_output(member)
    return lines


def _list_rotated_logs(member: ZooKeeperOnHost, log: PurePosixPath) -> list[str]:
    """Return the files that log4j has split off a log within the searched hours, by size or date; the oldest first."""
    files = entries(member.host, str(log.parent), f"{log.name}.*[0-9]")
    since = member.host.need(Clock()).now - _count_hours(member.cluster) * 3600
    return [file.path for file in reversed(newest_first(files)) if file.modified >= since]


def _read_mysql(cluster: ExaminedCluster, host: HostFacts) -> ServerLog | None:
    """Return the errors in the log of MySQL's running container; None if it does not run on this host."""
    site = cluster.site
    if site.mysql.image not in site.images or host.name != data_host(site).name:
        return None
    for container in containers(cluster):
        if container.running and container.details:
            if path := _find_mysql_log(cluster, host, container.details):
                matches = host.need(LogMatches(path, LINES, f"{_LEVEL}|{_MYSQL_STARTS}")).lines
                start = max((n for n, line in enumerate(matches) if re.search(_MYSQL_STARTS, line)), default=0)
                return ServerLog("MySQL", matches[start:], f"tail -n 100 {shlex.quote(path)}")
            lines = _search_container(cluster, host, container.details)
            return ServerLog("MySQL", lines, f"docker logs --tail 100 {container.short}")
    return None


def _find_mysql_log(cluster: ExaminedCluster, host: HostFacts, container: ContainerDetails) -> str:
    """Return the path on the host of the file that the server's `log_error` names; empty if it names none."""
    try:
        name = server_state(cluster).log_error
    except CannotTell, SecretError, ServiceError:  # the rule for logins reports why
        return ""
    if name in ("", "stderr") or name.startswith(("/dev/", "/proc/")):
        return ""
    path = f"/proc/{container.pid}/root{PurePosixPath(DATA, name)}"
    file = host.value(LinkStatus(path))  # a link may lead to the container's output
    return path if file and file.kind == "file" else ""


_READERS: Mapping[Area, Callable[[ExaminedCluster, HostFacts], ServerLog | None]] = {
    **{
        kind.area: partial(_read_daemon, kind)
        for kind in (DockerOnHost, ZooKeeperOnHost, MasterOnHost, SlaveOnHost, MarathonOnHost)
    },
    Area.MYSQL: _read_mysql,
}


def _make_rule(area: Area) -> Rule:
    """Return the rule that finds the errors of an area's server which the previous check has not seen."""
    cause = MYSQL_ERRORS if area is Area.MYSQL else NEW_ERRORS

    @host_rule(area, "new errors", cause, foresees=True)
    def find_new_errors(cluster: ExaminedCluster, host: HostFacts) -> Iterator[Finding]:
        try:
            log = _READERS[area](cluster, host)
        except FactUnknown as error:  # many a log driver cannot be read, and other rules report a host that cannot
            raise CannotTell(error.message) from error
        if log is None:
            return
        known = _get_known_fingerprints(cluster, host.name, area)
        new = {fingerprint: line for fingerprint, line in log.index_errors().items() if fingerprint not in known}
        if new:
            yield replace(_quote_errors(cause, host.name, log, list(new.values())), items=tuple(new))

    return find_new_errors


RULES = tuple(map(_make_rule, _READERS))


def _quote_errors(cause: KnownCause, host: str, log: ServerLog, errors: Sequence[str]) -> Finding:
    """Return a finding that quotes the last three `errors` of a log, counts the others, and has its log command."""
    lines = [f"{log.program}: {line[:400]}" for line in errors[-QUOTED:]]
    if earlier := errors[:-QUOTED]:
        lines.append(f"and {plural(len(earlier), 'earlier error')}")
    finding = cause.finding(host, "\n".join(lines), program=log.program)
    # A summary shows only the first findings of one cause, so each program gets its own.
    return replace(finding, cause=f"{log.program} has logged new errors", command=log.command, command_host=host)


def _get_known_fingerprints(cluster: ExaminedCluster, host: str, area: Area) -> list[str]:
    return list(cluster.baseline.hosts.get(host, {}).get(STORED, {}).get(area, ()))


def collect_fingerprints(cluster: ExaminedCluster, host: HostFacts) -> dict[str, list[str]]:
    """Return the fingerprints of a host's errors by area, for the next check. They reveal nothing of the lines."""
    fingerprints = {}
    for area, read in _READERS.items():
        if ROLE[area] not in cluster.site.host(host.name).roles:
            continue
        try:
            log = read(cluster, host)
        except RunbookError:
            log = None
        if log is None:
            fingerprints[area.value] = _get_known_fingerprints(cluster, host.name, area)
        else:
            fingerprints[area.value] = list(log.index_errors())
    return fingerprints
