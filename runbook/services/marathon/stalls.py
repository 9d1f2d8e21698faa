"""Standbys of Marathon 1.1 that can no longer become the leader.

A standby whose ZooKeeper session has expired joins the election again, but ignores its results from then on. It
answers as before. When its turn comes, Marathon has no leader until that instance is restarted. Nothing but its log
shows this in advance: it was defeated, and joined again without offering leadership.

Sources: the logs of 1.1.1 (tests/payloads/marathon-1.1.1); `offerLeadership` in its CandidateImpl.java.
"""

from __future__ import annotations

from runbook.remote.checks import CheckOutcome
from runbook.remote.hosts import Hosts
from runbook.remote.probes import unit_properties, values
from runbook.remote.ssh.shell import quote

_OFFERED = "therefore offering leadership"
_DEFEATED = "Defeated (Leader Interface)"
_JOINED = "Set group member ID"
_ELECTED = "Elected (Leader Interface)"
EVENTS = (_OFFERED, _DEFEATED, _JOINED, _ELECTED)

PROBE = f"""\
{unit_properties("marathon", started="ExecMainStartTimestamp")}
started=$(echo "$started" | cut -s -d ' ' -f 2,3)
if [ -n "$started" ] && systemctl is-active -q marathon; then
  journalctl -q -o cat --no-pager --since "$started" SYSLOG_IDENTIFIER=marathon |
    grep -aoF {" ".join(f"-e {quote(event)}" for event in EVENTS)} | tail -n 2 | sed 's/^/election=/'
fi
"""
"""The sh text that prints the last events of the election since the start of the process."""


def is_stalled(output: str) -> bool:
    """Return whether the output of `PROBE` shows a stalled instance."""
    return list(values(output, "election")) == [_DEFEATED, _JOINED]


def journals(hosts: Hosts) -> dict[str, bool | None]:
    """Return for each host whether its journal shows a stalled instance; None if the host does not answer."""
    return {host: is_stalled(output.stdout) if output.ok else None for host, output in hosts.run(PROBE).items()}


def stalled_hosts(hosts: Hosts) -> list[str]:
    """Return those of these hosts whose journal shows a stalled instance. One that does not answer is left out."""
    return [host for host, stalled in journals(hosts).items() if stalled]


def none_stalled(hosts: Hosts) -> CheckOutcome:
    """Check that the journal of none of these hosts shows a stalled instance. All of them must answer."""
    states = journals(hosts)
    if stalled := [host for host, state in states.items() if state]:
        text = f"Marathon on {', '.join(stalled)} has stalled, and cannot become the leader"
        return CheckOutcome(False, text, hint="restart it with chapter 4", final=True)
    if silent := [host for host, state in states.items() if state is None]:
        text = f"could not read Marathon's journal on {', '.join(silent)}"
        return CheckOutcome(False, text, hint="check the SSH connection", evaluated=False)
    return CheckOutcome(True, "no journal shows a stalled instance of Marathon")
