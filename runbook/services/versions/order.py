"""The preconditions that keep the order of an upgrade: masters, slaves, Marathon, and one hop at a time.

They read the whole cluster, whichever hosts and chapters a run selects. Source: Mesos, docs/upgrades.md.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial

lazy import pandas as pd

from runbook.cluster.cluster import Afresh, Cluster
from runbook.engine.change import Change
from runbook.engine.checks import CheckOutcome, Precondition, check, unmet
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.services.common.versions import version_numbers
from runbook.services.versions.inventory import EARLIER, PACKAGED, UNREADABLE, HostVersions, Inventory, package_of
from runbook.services.versions.routes import GUIDE, Hop, is_older, line, route
from runbook.services.versions.table import CGROUP_V2, Component, Refusal, conflict, unsupported
from runbook.site import Role, Site
from runbook.steps.services import Guard, starts

_BEFORE: dict[Role, tuple[Role, ...]] = {"mesos_slave": ("mesos_master",), "marathon": ("mesos_master", "mesos_slave")}
"""The roles that must have finished the upgrade of Mesos before a role takes its turn."""
_SECTIONS: dict[Role, str] = {"mesos_master": "chapter 2", "mesos_slave": "chapter 3"}
_NO_WORK_DIR = Refusal(
    "its slave uses the default work_dir, and from Mesos 1.0 on does not start without that flag",
    f"first apply chapter 3 with the current version: it sets the flag, which ends the slave's tasks ({GUIDE})",
)


def unreadable(component: Component) -> Refusal:
    """Return the refusal for a host whose package manager cannot read the version of a component."""
    hint = "repair the database of packages there: rpm --rebuilddb, or dpkg --audit"
    return Refusal(f"the package manager cannot read the version of {component}", hint)


def pending(inventory: Inventory) -> dict[Component, Hop]:
    """Return the hop from the oldest version in effect to that of the parameters, for each component that has one."""
    hops = {}
    for component in dict.fromkeys(PACKAGED.values()):
        due = [
            Hop(component, version, desired)
            for host, version in _list_versions(inventory, component)
            if (desired := inventory.desired(host, component)) and version not in (desired, UNREADABLE)
        ]
        if due:
            hops[component] = min(due, key=lambda hop: (version_numbers(hop.current), hop.current))
    return hops


def _list_versions(inventory: Inventory, component: Component) -> Iterator[tuple[str, str]]:
    """Yield each host with each known version of a component that is installed or runs there."""
    for host, role, versions in inventory.of(component):
        for version in dict.fromkeys((versions.installed.get(component, ""), versions.in_effect(role))):
            if version and version != EARLIER:
                yield host.name, version


def hop_refusals(inventory: Inventory, component: Component, target: str) -> Iterator[tuple[str, Refusal]]:
    """Yield each host that keeps the cluster from going to the version `target` in one hop, with the reason."""
    for name, version in _list_versions(inventory, component):
        if version == UNREADABLE:
            yield name, unreadable(component)
        elif version == inventory.desired(name, component) and _may_differ(component, version, target):
            continue
        elif refusal := Hop(component, version, target).refusal:
            yield name, refusal
    for host, role, versions in inventory.of(component):
        installed = versions.installed.get(component, "")
        if versions.running.get(role) == EARLIER and line(installed) != line(target):
            cause = f"the upgrade to {component} {installed} is unfinished: the daemon still runs {EARLIER}"
            yield host.name, Refusal(cause, f"apply the chapters with version {installed} first")
        if role == "mesos_slave" and installed not in ("", UNREADABLE, target):
            if versions.default_work_dir and line(installed) < (1, 0) <= line(target):
                yield host.name, _NO_WORK_DIR
            # `mesos.packaging` describes the desired package, so the host is asked about the installed one.
            old = versions.slave_program or _name_slave_program(inventory.site, installed)
            new = _name_slave_program(inventory.site, target)
            if old != new:
                cause = f"the slave of Mesos {target} reads /etc/{new}, and would lose the flags in /etc/{old}"
                yield host.name, Refusal(cause, f"keep the kind of package, or make this hop by hand ({GUIDE})")


def _may_differ(component: Component, kept: str, target: str) -> bool:
    """Return whether a host may stay at `kept` while others get `target`: Docker always, else if one hop apart."""
    return component is Component.DOCKER or Hop(component, target, kept).refusal is None  # engines are independent


def _name_slave_program(site: Site, version: str) -> str:
    return site.mesos.model_copy(update={"version": version}).slave_program


def _find_hosts_to_upgrade_first(inventory: Inventory, role: Role, target: str = "") -> Iterator[tuple[str, Refusal]]:
    """Yield each host that must run Mesos `target` (default: its desired one) before `role`, with a refusal."""
    for host, other_role, versions in inventory.of(Component.MESOS):
        version = versions.in_effect(other_role)
        mesos = target or inventory.site.on(host).mesos.version
        is_behind = version and (not version_numbers(version) or is_older(version, mesos))
        if other_role in _BEFORE.get(role, ()) and is_behind:
            cause = f"its {other_role} has {version}, and must run Mesos {mesos} first"
            hint = f"apply {_SECTIONS[other_role]} to all its hosts first"
            if host.read_only:
                hint = "upgrade this read-only host by other means first"
            elif inventory.desired(host.name, Component.MESOS) != mesos:
                hint = f"give it that mesos.version in the parameters, and {hint}"
            yield host.name, Refusal(cause, hint)


def _find_too_old_mesos(inventory: Inventory, marathon: str) -> Iterator[tuple[str, Refusal]]:
    """Yield each master's or slave's host whose Mesos is too old for the version `marathon`, with the refusal."""
    for host, role, versions in inventory.of(Component.MESOS):
        if refusal := conflict(Component.MARATHON, marathon, {Component.MESOS: versions.in_effect(role)}):
            yield host.name, refusal


def lacks_cgroups(site: Site, roles: Sequence[Role], versions: HostVersions) -> bool:
    """Return whether a host with these roles has a slave that cannot start on its version of cgroups."""
    return "mesos_slave" in roles and versions.cgroup_v2 and not site.mesos.slave.allow_cgroup_v2


def _fail_on_first_refusal(refusals: Iterator[tuple[str, Refusal]], otherwise: str) -> CheckOutcome:
    """Return a failed outcome for the first refusal; without any, one that holds with the text `otherwise`."""
    for host, refusal in refusals:
        text = f"{host}: {refusal.cause}"
        return CheckOutcome(False, text, hint=refusal.hint, final=True, keeps_hint=refusal.keeps_hint).blaming(host)
    return CheckOutcome(True, otherwise)


@dataclass(frozen=True)
class UpgradeOrder:
    """The place of a role in the order of an upgrade, and a guard for its daemon.

    `afresh`: makes the readings of its checks. `then`: the guard with the other preconditions of the daemon.
    """

    site: Site
    role: Role
    afresh: Afresh = Cluster
    then: Guard | None = None

    def before_package(self, host: str) -> Precondition:
        """Return what must hold before the package on `host` is replaced."""
        return Precondition(f"it is the turn of {host} in the upgrade", self._for_host(host)._check_replacement)

    def __call__(self, host: str, change: Change) -> Sequence[Precondition]:
        """Return what must hold before `change` of the daemon on `host`. A start activates the installed package."""
        fits = Precondition(f"the version on {host} fits the cluster", partial(self._for_host(host)._check_start, host))
        conditions = []
        if starts(change) and not change.undo.is_rollback:
            conditions.append(fits)
        if self.then:
            conditions.extend(self.then(host, change))
        return conditions

    def _for_host(self, host: str) -> UpgradeOrder:
        return replace(self, site=self.site.on(host))

    @property
    def _is_mixed(self) -> bool:
        """Whether the parameters give the hosts different versions."""
        return any(len(self.site.values_in_use(f"{name.lower()}.version")) > 1 for name in ("mesos", self._component))

    @property
    def _component(self) -> Component:
        return PACKAGED[self.role]

    @property
    def _desired(self) -> str:
        return package_of(self.site, self._component)[1] or ""

    def _read_inventory(self, *roles: Role, also: str = "") -> Inventory:
        """Read over SSH the versions on the hosts with one of these `roles`, and on the host `also`."""
        members = tuple(host for host in self.site.hosts if host.name == also or set(roles) & set(host.roles))
        with self.afresh(self.site) as cluster:
            # An operation may connect to another description of the site, with fewer hosts.
            known = {host.name for host in cluster.hosts.site.hosts}
            members = tuple(host for host in members if host.name in known)
            return Inventory.ask(replace(cluster.hosts, site=self.site, members=members))

    def _check_replacement(self) -> CheckOutcome:
        """Check that the package may be replaced now: the hop is allowed, and no other host must go first."""
        inventory = self._read_inventory("mesos_master", "mesos_slave", self.role)
        return _fail_on_first_refusal(
            self._find_refusals(inventory, self._desired, upgrades=True), "no host must go first"
        )

    def _check_start(self, host: str) -> CheckOutcome:
        """Check that the daemon on `host` may start with its installed version, beside the versions of the others."""
        # The slaves of a large cluster are all asked only for a start that changes the version of a master or Marathon.
        is_slave = self.role == "mesos_slave"
        inventory = self._read_inventory("mesos_master", *([] if is_slave else [self.role]), also=host)
        if host not in inventory.hosts:
            return CheckOutcome(False, f"could not read its versions: {inventory.silent.get(host)}", evaluated=False)
        own = inventory.hosts[host]
        upgrades = self.role in own.outdated
        starts_before_slaves = self.role in _BEFORE["mesos_slave"] and self.role not in own.running
        if starts_before_slaves or (upgrades and not is_slave):
            inventory = self._read_inventory("mesos_master", "mesos_slave", self.role)
        if self.role not in own.running and lacks_cgroups(self.site, (self.role,), own):
            return CheckOutcome(False, CGROUP_V2.cause, hint=CGROUP_V2.hint, final=True)
        target = own.installed.get(self._component)
        if target is None:
            return CheckOutcome(True, "the package is not installed yet")
        if target == UNREADABLE:
            return _fail_on_first_refusal(iter([(host, unreadable(self._component))]), "")
        if (target != self._desired or self._is_mixed) and not upgrades and self.role in own.running:
            return CheckOutcome(True, f"it keeps {target}")
        return _fail_on_first_refusal(self._find_refusals(inventory, target, upgrades), f"{self._component} {target}")

    def _find_refusals(self, inventory: Inventory, target: str, upgrades: bool) -> Iterator[tuple[str, Refusal]]:
        """Yield each host that keeps the daemon from running `target`. Unreadable hosts count only with `upgrades`."""
        if upgrades:
            yield from self._find_unknown_versions(inventory)
        for name, refusal in hop_refusals(inventory, self._component, target):
            # In the middle of an upgrade, a host that has not had its turn may start beside those that have.
            if target == self._desired or inventory.hosts[name].installed.get(self._component) != self._desired:
                yield name, refusal
        if self.role == "marathon":
            yield from _find_too_old_mesos(inventory, target)
            if upgrades:
                yield from _find_hosts_to_upgrade_first(inventory, self.role)
        else:
            yield from _find_hosts_to_upgrade_first(inventory, self.role, target)

    def _find_unknown_versions(self, inventory: Inventory) -> Iterator[tuple[str, Refusal]]:
        for name, reason in inventory.silent.items():
            hint = "start the host; if it is lost for good, remove it first (change_members)"
            yield name, Refusal(f"its versions cannot be read: {reason}", hint, keeps_hint=True)
        for host, role, versions in inventory.of(self._component):
            if host.read_only and not versions.in_effect(role):
                cause = f"it is read-only, and no package shows the version of its {role}"
                yield host.name, Refusal(cause, f"upgrade this cluster by other means ({GUIDE})")


def review_route(hosts: Hosts, role: Role) -> Inventory:
    """Check the route to the versions of the parameters, if the package of a selected host with `role` differs.

    `hosts`: all hosts of the site. Returns the versions of the selected hosts with the role. Raises CheckFailed if the
    hop is refused, except in verify mode.
    """
    component, site = PACKAGED[role], hosts.site
    if not any(site.values_in_use(f"{component.lower()}.version")):
        return Inventory(site, {})
    selected = Inventory.ask(hosts.having(role).selected())
    targets = {
        desired
        for host, versions in selected.hosts.items()
        if (desired := selected.desired(host, component)) and versions.installed.get(component) != desired
    }
    if not targets:
        return selected
    inventory = Inventory.ask(hosts)
    if component in pending(inventory) or UNREADABLE in inventory.installed(component).values():
        for desired in sorted(targets):
            _check_hop(inventory, component, desired, hosts.mode)
    return selected


def _check_hop(inventory: Inventory, component: Component, desired: str, mode: Mode) -> None:
    """Record the check that a component can go to `desired` in one hop. Raises CheckFailed, except in verify mode."""
    legs = list(route(pending(inventory)))
    outcome = _fail_on_first_refusal(hop_refusals(inventory, component, desired), f"route: {'; '.join(legs)}")
    if refusal := unsupported(component, desired):
        outcome = CheckOutcome(False, refusal.cause, hint=refusal.hint, final=True)
    outcome = replace(outcome, table=pd.DataFrame({"route": legs}))
    claim = f"{component} can go to {desired} in one hop"
    check(claim, lambda: outcome, mode=mode, deadline=0)
    if mode is Mode.PLAN and not outcome.holds:  # unlike most checks, no apply makes this one hold
        raise unmet(claim, outcome)


def upgrades_daemons(inventory: Inventory, role: Role) -> bool:
    """Return whether a host of `inventory` has another package than the parameters, while daemons of `role` run."""
    component = PACKAGED[role]
    installed = inventory.installed(component)
    differs = any(version != inventory.desired(host, component) for host, version in installed.items())
    return differs and any(role in versions.running for versions in inventory.hosts.values())


def awaiting_mesos(hosts: Hosts) -> set[str]:
    """In a plan, return the names of the hosts whose Mesos package chapter 2 or 3 has yet to replace.

    In the other modes there are none: their steps go by the package that is installed.
    """
    if hosts.mode is not Mode.PLAN:
        return set()
    installed = Inventory.ask(hosts).installed(Component.MESOS)
    return {
        name for name, version in installed.items() if version not in (hosts.site.on(name).mesos.version, UNREADABLE)
    }
