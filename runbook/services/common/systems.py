"""Hosts whose daemons the runbook cannot stop and start, because they do not run systemd."""

from functools import partial

from runbook.engine.checks import CheckOutcome, check
from runbook.engine.guarding import daemon_support
from runbook.engine.hosts import Hosts
from runbook.errors import StepFailed
from runbook.hosts.facts.system import DaemonSupport, SupportLevel


def _find_unsupported_hosts(hosts: Hosts) -> dict[str, DaemonSupport]:
    """Return the support level of each host whose daemons cannot be changed. Silent hosts are left out."""
    members = {host.name: host for host in hosts}
    answers = hosts.examine(lambda host: daemon_support(hosts.site, members[host.name], host))
    supports = {name: answer for name, answer in answers.items() if isinstance(answer, DaemonSupport)}
    return {name: support for name, support in supports.items() if support.level < SupportLevel.CHANGE}


def require_systemd(hosts: Hosts, action: str) -> None:
    """Raise StepFailed if one of these hosts is read-only or does not run systemd. `action`: such as `drain`."""
    hosts.require_managed(action)
    for name, support in _find_unsupported_hosts(hosts).items():
        raise StepFailed(f"cannot {action} {name}: {support.cause}", support.hint)


def with_systemd(claim: str, hosts: Hosts) -> Hosts:
    """Return `hosts` without the selected ones that lack systemd, and record `claim` as not evaluated for these."""
    unsupported = _find_unsupported_hosts(hosts.selected())
    for name, support in unsupported.items():
        check(f"{claim} on {name}", partial(CheckOutcome.not_evaluated, support.cause), mode=hosts.mode)
    return hosts.only(*(host.name for host in hosts if host.name not in unsupported))
