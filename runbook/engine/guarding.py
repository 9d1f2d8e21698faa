"""Give the steps of one call the guards of the cluster's daemons that they concern (`FactStep.unguarded_roles`)."""

import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Protocol, Self, cast

from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome
from runbook.engine.step import FactStep
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.facts.system import DaemonSupport, Platform, support_for
from runbook.site import HostParameters, Role, Site
from runbook.site.roles import ROLES

_ZOOKEEPER_JOBS = ("/etc/init/zookeeper.conf", "/etc/init.d/zookeeper", "/etc/init.d/zookeeper-server")


class _Selection(Protocol):
    """`Hosts`, which imports this module."""

    def whole_site(self) -> Self: ...
    def having(self, role: str) -> Self: ...


class DaemonRules(Protocol):
    """What the engine needs of a `Daemon`, which describes these members."""

    patience: float

    def begin(self) -> None: ...
    def guarded(self, host: HostParameters, step: FactStep) -> FactStep: ...
    def must_run(self, host: HostParameters) -> bool: ...
    def order(self, hosts: Sequence[HostParameters]) -> Sequence[HostParameters]: ...
    def is_back(self, host: HostParameters) -> CheckOutcome: ...
    def works(self, host: HostParameters) -> CheckOutcome: ...
    def rollback_after(self) -> float: ...


class Scheduler(Protocol):
    """What the engine needs of the daemon that replaces ended tasks."""

    def count_tasks(self) -> Mapping[str, int]:
        """Return the number of tasks of each app, for the cost of a gate; nothing if it does not answer."""

    def require_successors(self, host: str, change: Change) -> None:
        """Raise StepFailed if one of the tasks that a change lists could not start again."""

    def guard_data(self, host: HostFacts, change: Change) -> Change:
        """Return a change with a gate if the tasks or containers that it lists lose data."""


def rules_of(hosts: _Selection, role: Role) -> DaemonRules:
    """Return the daemon of a role on all its hosts. `ROLES` names it, so no caller must register it to be safe."""
    rules: DaemonRules = ROLES[role].import_daemon()(hosts.whole_site().having(role))
    rules.begin()
    return rules


def scheduler_of(hosts: _Selection) -> Scheduler:
    return cast(Scheduler, rules_of(hosts, "marathon"))


def vet_ending(hosts: _Selection, host: HostFacts, change: Change, *, shows_gates: bool) -> Change:
    """Return a change that ends tasks, with the gate for their data. Raises StepFailed if one could not start again.

    Without `shows_gates`, as in `verify` and `status`, their containers are not surveyed, which can be slow.
    """
    scheduler = scheduler_of(hosts)
    scheduler.require_successors(host.name, change)
    return scheduler.guard_data(host, change) if shows_gates else change


def needs_systemd(site: Site, host: HostParameters) -> bool:
    """Return whether a daemon of a host needs a unit. ZooKeeper has one only to start at boot."""
    return set(host.roles) != {"zookeeper"} or site.zookeeper.start_at_boot


def daemon_support(site: Site, host: HostParameters, facts: HostFacts) -> DaemonSupport:
    """Return what the runbook can do for the daemons of a host, as far as its system decides. Raises FactUnknown.

    ZooKeeper alone needs no systemd if zkServer.sh starts it, and no job of another init.
    """
    platform = facts.need(Platform())
    if not (needs_systemd(site, host) or platform.has_systemd or facts.existing(map(PathStatus, _ZOOKEEPER_JOBS))):
        platform = replace(platform, has_systemd=True)
    return support_for(platform)


def unchangeable(support: DaemonSupport) -> str:
    """Return the message for a host whose daemons cannot be changed."""
    return f"cannot change or restart its daemons: {support.cause}"


def leave_out(host: str, support: DaemonSupport) -> str:
    """Return the hint for a host whose daemons cannot be changed."""
    return (
        f"give {host} `read_only: true` in the parameters, so that it is only read and backed up, "
        f"or name only other hosts with --hosts. For a daemon on {host}, {support.hint}"
    )


class CallGuards:
    """The daemons that the steps of a call turn out to concern. `rules_of` is called once for each."""

    def __init__(self, site: Site, rules_of: Callable[[Role], DaemonRules]) -> None:
        self._site, self._rules_of = site, rules_of
        self._adding = threading.Lock()
        self.rules: dict[Role, DaemonRules] = {}

    def guarded(self, host: HostParameters, step: FactStep, facts: HostFacts) -> FactStep:
        """Return `step` wrapped in the guards of a daemon that it may disturb, whose rules are then added to `rules`.
        If `facts` show no such daemon on this host, return `step` itself.
        """
        roles = tuple(step.unguarded_roles(self._site, facts))
        role = next((role for role in roles if role in host.roles), None)
        if roles == ("mesos_master",) and self._site.having("mesos_master"):
            role = "mesos_master"  # on any host: an extra master can corrupt the replicated log
        if role is None:
            return step
        with self._adding:
            if role not in self.rules:
                self.rules[role] = self._rules_of(role)
        return self.rules[role].guarded(host, step)

    @property
    def patience(self) -> float:
        """The seconds within which all these daemons must be back on a host."""
        return max((rules.patience for rules in self.rules.values()), default=0.0)

    def order(self, hosts: Sequence[HostParameters]) -> Sequence[HostParameters]:
        """Return the hosts in the order that the daemons need. With several daemons, ZooKeeper's order wins."""
        for role in sorted(self.rules):
            others = [host for host in hosts if role not in host.roles]
            hosts = [*others, *self.rules[role].order([host for host in hosts if role in host.roles])]
        return hosts

    def rollback_after(self) -> float:
        """Return the seconds for which the most urgent of these daemons may be away."""
        return min(rules.rollback_after() for rules in self.rules.values())

    def is_well(self, host: HostParameters) -> CheckOutcome:
        """Check that the next host may follow this one."""
        return self._check_each_daemon(host, lambda rules: rules.is_back(host))

    def works(self, host: HostParameters) -> CheckOutcome:
        """Check that these daemons work on a host."""
        return self._check_each_daemon(host, lambda rules: rules.works(host))

    def _check_each_daemon(self, host: HostParameters, check: Callable[[DaemonRules], CheckOutcome]) -> CheckOutcome:
        """Run `check` for each of these daemons that must run on the host. Return the first failure, or a success."""
        outcome = CheckOutcome(True, f"{host.name} has none of the daemons")
        for role in sorted(self.rules.keys() & set(host.roles)):
            if not self.rules[role].must_run(host):
                outcome = CheckOutcome(True, f"its {role} is not started by these steps")
            elif not (outcome := check(self.rules[role])).holds:
                break
        return outcome
