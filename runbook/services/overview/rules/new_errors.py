"""The errors that running servers have logged, and that the previous check has not seen.

A server can pass every check while it fails some requests, as MySQL does for a corrupt table. Only the level of a line
decides, so that no message needs a rule. Lines that differ only in their numbers count as one error.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from runbook._util.hashing import sha256
from runbook._util.wording import plural
from runbook.causes import Area, ClusterReading, Kind, KnownCause, host_rule
from runbook.causes.areas import ROLE
from runbook.causes.rule import CannotTell, Rule
from runbook.errors import RunbookError
from runbook.facts import FactUnknown, HostFacts
from runbook.facts.logs import JournalMatches
from runbook.facts.system import Platform
from runbook.findings import Finding, Severity
from runbook.secrets import mask
from runbook.services.common.logs import output_of
from runbook.services.common.rules.daemon import DockerDaemon, HostDaemon
from runbook.services.common.rules.log import LINES, container_lines, log_command, recent_lines
from runbook.services.marathon.rules.daemon import MarathonDaemon
from runbook.services.mesos.rules.daemons import MasterDaemon, SlaveDaemon
from runbook.services.mysql.rules.server import containers
from runbook.services.mysql.steps import data_host
from runbook.services.zookeeper.rules.daemon import ZooKeeperDaemon
from runbook.services.zookeeper.rules.log import member_log_command

QUOTED = 3
"""The most lines that a finding quotes."""
STORED = "errors"
"""The key of a host's fingerprints among the values that a check stores."""

_LEVEL = r"(^| )[EF][0-9]{4} [0-9]{2}:| - (ERROR|FATAL) |\] ERROR |\[ERROR\]|level=(error|fatal)"
"""How glog, ZooKeeper, Marathon, MySQL and Docker mark an error. It is also an expression for `grep -E`."""
_OF_CLIENTS = re.compile(r"Handler for [A-Z]+ \S+ returned error|Failed to shutdown socket with fd")
"""A refused request to Docker, and a client of Mesos that has hung up. Healthy servers log both all day."""
_NUMBER = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|\b(?:0x)?[0-9a-f]{8,}\b|\s*\d+")

NEW_ERRORS = KnownCause(
    "daemon.new-errors",
    "a running server has logged new errors",
    hint="read the log of {program} around these lines, and repair what still fails; tomorrow's check reports only "
    "other errors",
    source="the levels in the logs of Docker, ZooKeeper, Mesos, Marathon and MySQL",
    kind=Kind.RISK,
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
        errors = [line for line in self.lines if re.search(_LEVEL, line) and not _OF_CLIENTS.search(line)]
        masked = [mask(line.strip()) for line in errors]
        return {sha256(_NUMBER.sub("", line).encode())[:12]: line for line in masked}


def _read_daemon(kind: type[HostDaemon], cluster: ClusterReading, host: HostFacts) -> ServerLog | None:
    daemon = kind(cluster, host)
    if daemon.process is None:  # other rules tell why
        return None
    if isinstance(daemon, ZooKeeperDaemon):
        return ServerLog(daemon.program, daemon.complaints, member_log_command(daemon))
    if daemon.container or not host.need(Platform()).has_systemd:
        return ServerLog(daemon.program, recent_lines(daemon), log_command(daemon))
    # The last lines of a busy master cover only minutes, so the host searches the whole day.
    selection = ("-b", "--since", "26 hours ago", *output_of(daemon.unit_name, daemon.program))
    journal = host.need(JournalMatches(selection, LINES, "short-monotonic", pattern=f"^.*({_LEVEL}).*"))
    started = int(daemon.unit_property("ExecMainStartTimestampMonotonic") or 0) / 1e6
    return ServerLog(daemon.program, journal.messages_since(started), log_command(daemon))


def _read_mysql(cluster: ClusterReading, host: HostFacts) -> ServerLog | None:
    site = cluster.site
    if site.mysql.image not in site.images or host.name != data_host(site).name:
        return None
    for container in containers(cluster):
        if container.running and container.details:
            lines = container_lines(host, container.details)
            return ServerLog("MySQL", lines, f"docker logs --tail 100 {container.short}")
    return None


_READERS: Mapping[Area, Callable[[ClusterReading, HostFacts], ServerLog | None]] = {
    **{
        kind.area: partial(_read_daemon, kind)
        for kind in (DockerDaemon, ZooKeeperDaemon, MasterDaemon, SlaveDaemon, MarathonDaemon)
    },
    Area.MYSQL: _read_mysql,
}


def _make_rule(area: Area) -> Rule:
    @host_rule(area, "new errors", NEW_ERRORS, foresees=True)
    def find_new_errors(cluster: ClusterReading, host: HostFacts) -> Iterator[Finding]:
        try:
            log = _READERS[area](cluster, host)
        except FactUnknown as error:  # many a log driver cannot be read, and other rules report a host that cannot
            raise CannotTell(error.message) from error
        if log is None:
            return
        known = _get_known(cluster, host.name, area)
        new = [line for fingerprint, line in log.index_errors().items() if fingerprint not in known]
        if new:
            yield _quote_errors(host.name, log, new)

    return find_new_errors


RULES = tuple(map(_make_rule, _READERS))


def _quote_errors(host: str, log: ServerLog, errors: Sequence[str]) -> Finding:
    lines = [f"{log.program}: {line[:400]}" for line in errors[-QUOTED:]]
    if earlier := errors[:-QUOTED]:
        lines.append(f"and {plural(len(earlier), 'earlier error')}")
    finding = NEW_ERRORS.finding(host, "\n".join(lines), program=log.program)
    return replace(finding, command=log.command, command_host=host)


def _get_known(cluster: ClusterReading, host: str, area: Area) -> list[str]:
    return list(cluster.baseline.hosts.get(host, {}).get(STORED, {}).get(area, ()))


def collect_fingerprints(cluster: ClusterReading, host: HostFacts) -> dict[str, list[str]]:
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
            fingerprints[area.value] = _get_known(cluster, host.name, area)
        else:
            fingerprints[area.value] = list(log.index_errors())
    return fingerprints
