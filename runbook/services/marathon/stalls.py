"""Standbys of Marathon 1.1 that can no longer become the leader.

A standby whose ZooKeeper session has expired joins the election again, but ignores its results from then on. It
answers as before. When its turn comes, Marathon has no leader until that instance is restarted. Nothing but its log
shows this in advance: it was defeated, and joined again without offering leadership.

Sources: the logs of 1.1.1 (tests/payloads/marathon-1.1.1); `offerLeadership` in its CandidateImpl.java.
"""

from __future__ import annotations

import re

from runbook.facts import FactUnknown, HostFacts, Unknown
from runbook.facts.files import PathStatus
from runbook.facts.logs import SYSTEM_LOGS, JournalMatches, MatchingLines
from runbook.facts.system import Platform
from runbook.facts.units import NO_UNIT, Unit
from runbook.remote.checks import CheckOutcome
from runbook.remote.hosts import Hosts

_OFFERED = "therefore offering leadership"
_DEFEATED = "Defeated (Leader Interface)"
_JOINED = "Set group member ID"
_ELECTED = "Elected (Leader Interface)"
EVENTS = (_OFFERED, _DEFEATED, _JOINED, _ELECTED)
_ANY_EVENT = re.sub("[()]", r"[\g<0>]", "|".join(EVENTS))
_LOGS = ("/var/log/mesos/marathon.log", *SYSTEM_LOGS, "/var/log/upstart/marathon.log")


def is_stalled(host: HostFacts) -> bool:
    """Return whether the last events of the election since Marathon's start show a stall. Raises FactUnknown."""
    unit = host.value(Unit("marathon")) or NO_UNIT
    if unit is NO_UNIT and not host.need(Platform()).has_systemd:
        return _logged_events(host)[-2:] == [_DEFEATED, _JOINED]
    started = " ".join(unit.properties.get("ExecMainStartTimestamp", "").split()[1:3])  # without weekday and zone
    if not started or unit.active not in ("active", "reloading"):
        return False
    events = JournalMatches(("--since", started, "SYSLOG_IDENTIFIER=marathon"), 2, pattern=_ANY_EVENT)
    return host.need(events).lines == (_DEFEATED, _JOINED)


def _logged_events(host: HostFacts) -> list[str]:
    """Return the events in the newest log that has any, on a host without a journal. Each start adds one."""
    files = sorted(host.existing(map(PathStatus, _LOGS)), key=lambda file: file.modified, reverse=True)
    if not files:
        raise FactUnknown("syslog", f"the host has no journal, and none of {', '.join(_LOGS)}")
    for log in host.existing(MatchingLines(file.path, (_ANY_EVENT,)) for file in files):
        if log.lines:
            return re.findall(_ANY_EVENT, "\n".join(log.lines))
    return []


def stalled_hosts(hosts: Hosts) -> list[str]:
    """Return those of these hosts whose journal shows a stalled instance. One that does not answer is left out."""
    return [host for host, stalled in hosts.examine(is_stalled).items() if stalled is True]


def none_stalled(hosts: Hosts) -> CheckOutcome:
    """Check that the journal of none of these hosts shows a stalled instance. All of them must answer."""
    states = hosts.examine(is_stalled)
    if stalled := [host for host, state in states.items() if state is True]:
        text = f"Marathon on {', '.join(stalled)} has stalled, and cannot become the leader"
        return CheckOutcome(False, text, hint="restart it with chapter 4", final=True)
    if unread := {host: state for host, state in states.items() if isinstance(state, Unknown)}:
        text = f"could not read Marathon's journal on {', '.join(unread)}: {next(iter(unread.values()))}"
        return CheckOutcome(False, text, hint="check the SSH connection and journalctl there", evaluated=False)
    return CheckOutcome(True, "no journal shows a stalled instance of Marathon")
