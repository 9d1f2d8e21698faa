"""Standbys of Marathon 1.1 that can no longer become the leader.

A standby whose ZooKeeper session has expired joins the election again, but ignores its results from then on. It
answers as before. When its turn comes, Marathon has no leader until that instance is restarted. Nothing but its log
shows this in advance: it was defeated, and joined again without offering leadership. These are INFO lines. If the log
lacks them, an instance is known to be sound only if it leads, or still has the znode of its start.

Sources: the logs of 1.1.1 (tests/payloads/marathon-1.1.1); `offerLeadership` in its CandidateImpl.java.
"""

import re
from collections.abc import Callable, Mapping
from functools import partial

from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.hosts.facts import FactUnknown, HostFacts, Unknown
from runbook.hosts.facts.daemons import ProcessSearch
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.logs import SYSTEM_LOGS, JournalMatches, MatchingLines
from runbook.hosts.facts.system import Platform
from runbook.hosts.facts.units import NO_UNIT, Unit
from runbook.services.common.versions import version_numbers
from runbook.site.roles import ROLES
from runbook.steps.services import started_at

_OFFERED = "therefore offering leadership"
_DEFEATED = "Defeated (Leader Interface)"
_JOINED = "Set group member ID"
_ELECTED = "Elected (Leader Interface)"
EVENTS = (_OFFERED, _DEFEATED, _JOINED, _ELECTED)
_ANY_EVENT = re.sub("[()]", r"[\g<0>]", "|".join(EVENTS))
_LOGS = ("/var/log/mesos/marathon.log", *SYSTEM_LOGS, "/var/log/upstart/marathon.log")
_JOINING = 60.0
"""Seconds after its start within which an instance joins the election for the first time."""

JoinTimes = Callable[[], Mapping[str, float | None]]
"""A function that returns when the instance on each host joined the election; None for the working leader."""


class ElectionNotLogged(FactUnknown):
    """Marathon's log has no line of the election."""


def is_stalled(host: HostFacts) -> bool:
    """Return whether Marathon's log ends with a defeat and a new join without an offer to lead; False if it is down.

    Raises ElectionNotLogged if there are none, and FactUnknown.
    """
    unit = host.value(Unit("marathon")) or NO_UNIT
    started = " ".join(unit.properties.get("ExecMainStartTimestamp", "").split()[1:3])  # without weekday and zone
    if unit is NO_UNIT and not host.need(Platform()).has_systemd:
        events = _read_logged_events(host)
    elif started and unit.active in ("active", "reloading"):
        journal = JournalMatches(("--since", started, "SYSLOG_IDENTIFIER=marathon"), 2, pattern=_ANY_EVENT)
        events = list(host.need(journal).lines)
    else:
        return False
    if not events:
        cause = "no line shows the election: logging_level drops them, or the log was rotated; restart this instance"
        raise ElectionNotLogged("Marathon's log", cause)
    return events[-2:] == [_DEFEATED, _JOINED]


def logs_stall(host: HostFacts) -> bool:
    """Return whether the log shows a stall, which is a reason to restart. Raises FactUnknown if it cannot be read."""
    try:
        return is_stalled(host)
    except ElectionNotLogged:
        return False


def has_stalled(host: HostFacts, joined: JoinTimes) -> bool:
    """Return whether the log shows a stall. If it shows no election at all, return False or raise, as follows.

    False: the instance is down, leads, or joined the election at its start. Otherwise ElectionNotLogged is raised. Also
    raises FactUnknown and ServiceError.
    """
    try:
        return is_stalled(host)
    except ElectionNotLogged:
        process = ProcessSearch(host, "marathon", *ROLES["marathon"].process_patterns).process()
        if process is None:
            return False
        since = joined().get(host.name, float("inf"))
        if since is None or abs(since - started_at(host, process)) < _JOINING:
            return False
        raise


def _read_logged_events(host: HostFacts) -> list[str]:
    """Return the events in the newest log that has any, on a host without a journal. Each start adds one."""
    files = sorted(host.existing(map(PathStatus, _LOGS)), key=lambda file: file.modified, reverse=True)
    if not files:
        raise FactUnknown("syslog", f"the host has neither a journal nor any of these logs: {', '.join(_LOGS)}")
    for log in host.existing(MatchingLines(file.path, (_ANY_EVENT,)) for file in files):
        if log.lines:
            return re.findall(_ANY_EVENT, "\n".join(log.lines))
    return []


def stalled_hosts(hosts: Hosts) -> list[str]:
    """Return those of these hosts whose journal shows a stalled instance. One that does not answer is left out."""
    return [host for host, stalled in hosts.examine(is_stalled).items() if stalled is True]


def none_stalled(hosts: Hosts, joined: JoinTimes | None = None) -> CheckOutcome:
    """Check that no instance on these hosts has stalled. All must answer; without `joined`, their logs must show it."""
    oldest = min(map(version_numbers, hosts.site.values_in_use("marathon.version")))
    if oldest >= (1, 2):  # an upgrade may still meet instances of 1.1
        states = hosts.examine(logs_stall)
    else:
        states = hosts.examine(partial(has_stalled, joined=joined) if joined else is_stalled)
    if stalled := [host for host, state in states.items() if state is True]:
        text = f"Marathon on {', '.join(stalled)} has stalled, and cannot become the leader"
        return CheckOutcome(False, text, hint="restart it with chapter 4", final=True)
    if unread := {host: state for host, state in states.items() if isinstance(state, Unknown)}:
        text = f"could not read Marathon's journal on {', '.join(unread)}: {next(iter(unread.values()))}"
        hint = "check the SSH connection and journalctl there; a drill needs Marathon's logging_level info"
        return CheckOutcome(False, text, hint=hint, evaluated=False)
    return CheckOutcome(True, "no journal shows a stalled instance of Marathon")
