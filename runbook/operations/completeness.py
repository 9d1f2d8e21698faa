"""Check that every daemon is part of the cluster, which an operation requires before it stops one."""

from collections.abc import Collection
from dataclasses import replace

from runbook.cluster.daemon import daemon_of
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.site import Role
from runbook.site.roles import ROLES


def completeness(hosts: Hosts, roles: Collection[Role] = tuple(ROLES)) -> CheckOutcome:
    """Check that every ZooKeeper, master, slave and Marathon with one of `roles` works. Raises ServiceError."""
    site = hosts.site
    checked = [role for role, facts in ROLES.items() if facts.registers and role in roles and site.having(role)]
    for role in checked:
        if not (outcome := daemon_of(role, hosts.whole_site()).is_complete()).holds:
            return replace(outcome, text=f"{role}: {outcome.text}")
    return CheckOutcome(True, f"all {sum(len(site.having(role)) for role in checked)} daemons are part of the cluster")
