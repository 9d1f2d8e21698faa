"""Check that the quorums of a cluster survive a maintenance command, which may reboot its host."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace

from runbook.operations.completeness import completeness
from runbook.remote.checks import CheckOutcome
from runbook.remote.hosts import Hosts
from runbook.services.marathon.daemon import checks as marathon
from runbook.services.mesos.master import guards
from runbook.services.mesos.master.checks import MasterEnsemble
from runbook.services.mesos.master.guards import with_votes
from runbook.services.zookeeper import peers
from runbook.services.zookeeper.checks import Ensemble
from runbook.site import HostParameters, Role, Site
from runbook.site.roles import ROLES

FEWEST = 3
"""The fewest voters of which a majority remains without one."""

_CAN_SPARE: Mapping[Role, Callable[[Site, str], CheckOutcome]] = {
    "zookeeper": lambda site, host: Ensemble.ask(site).can_spare(host),
    "mesos_master": lambda site, host: with_votes(site, MasterEnsemble.ask(site)).can_spare(host),
}
_CAN_REJOIN: Mapping[Role, Callable[[Site, str, Hosts | None], CheckOutcome]] = {
    "zookeeper": peers.can_rejoin,
    "mesos_master": guards.can_rejoin,
    "marathon": marathon.can_rejoin,
}


def can_rejoin(site: Site, host: str, roles: Collection[Role], hosts: Hosts | None = None) -> CheckOutcome:
    """Check that new processes of the daemons with these `roles` on a host would get their connections."""
    for role in _CAN_REJOIN:
        if role in roles and not (outcome := _CAN_REJOIN[role](site, host, hosts)).holds:
            return replace(outcome, text=f"{ROLES[role].title}: {outcome.text}")
    return CheckOutcome(True, "its daemons can rejoin")


def takes_part(site: Site, host: HostParameters) -> CheckOutcome:
    """Check that for each role of a host, except the slave, all daemons of that role are part of the cluster."""
    return completeness(site, [role for role in host.roles if role != "mesos_slave"])


def can_do_without(site: Site, host: HostParameters) -> CheckOutcome:
    """Check that the services of a host are complete, and that each of its quorums holds without it.

    `can_spare` alone lets the only member restart, because a rollout has no other way. Raises ServiceError.
    """
    roles = [role for role in _CAN_SPARE if role in host.roles]
    for role in roles:
        voters = [other.name for other in site.having(role) if not (other.observer and role == "zookeeper")]
        if host.name in voters and len(voters) < FEWEST:
            text = f"{ROLES[role].title} has no quorum without {host.name}: only {' and '.join(voters)} can vote"
            hint = "add members with the operation change_members; or, to accept the outage, drain without `command`"
            return CheckOutcome(False, text, hint=hint, final=True)
    if not (complete := takes_part(site, host)).holds:
        return complete
    texts = [complete.text]
    for role in roles:
        outcome = _CAN_SPARE[role](site, host.name)
        texts.append(f"{ROLES[role].title}: {outcome.text}")
        if not outcome.holds:
            return replace(outcome, text=texts[-1])
    if not (rejoins := can_rejoin(site, host.name, host.roles)).holds:
        return rejoins
    if [other.name for other in site.having("marathon")] == [host.name]:
        texts.append("it has the only Marathon: tasks keep running, but none is replaced while the host is down")
    return CheckOutcome(True, "; ".join(texts))
