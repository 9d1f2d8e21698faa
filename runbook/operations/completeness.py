"""Check that every daemon is part of the cluster, which an operation requires before it stops one."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace

from runbook.remote.checks import CheckOutcome
from runbook.services.marathon.daemon.checks import Instances
from runbook.services.mesos.master.checks import MasterEnsemble
from runbook.services.mesos.slave.checks import Registrations
from runbook.services.zookeeper.checks import Ensemble
from runbook.site import Role, Site
from runbook.site.roles import ROLES


def completeness(site: Site, roles: Collection[Role] = tuple(ROLES)) -> CheckOutcome:
    """Check that every ZooKeeper, master, slave and Marathon with one of `roles` works. Raises ServiceError."""
    claims: dict[Role, Callable[[], CheckOutcome]] = {
        "zookeeper": lambda: Ensemble.ask(site).complete(),
        "mesos_master": lambda: MasterEnsemble.ask(site).complete(),
        "mesos_slave": lambda: Registrations.ask(site).registered([host.name for host in site.having("mesos_slave")]),
        "marathon": lambda: Instances.ask(site).complete(),
    }
    claims = {role: claim for role, claim in claims.items() if role in roles and site.having(role)}
    for role, claim in claims.items():
        if not (outcome := claim()).holds:
            return replace(outcome, text=f"{role}: {outcome.text}")
    return CheckOutcome(True, f"all {sum(len(site.having(role)) for role in claims)} daemons are part of the cluster")
