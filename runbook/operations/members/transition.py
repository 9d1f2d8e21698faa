"""The transition from one set of hosts and roles to another. Nothing here contacts a host."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import product

import pandas as pd

from runbook.errors import StepFailed
from runbook.operations.arguments import Validation, previous_site, with_former_hosts
from runbook.operations.lost import LostHosts
from runbook.services.common.versions import version_numbers
from runbook.services.mesos.master.steps import quorum_consequence
from runbook.services.mysql.steps import data_host
from runbook.site import HostParameters, Role, Site
from runbook.site.overrides import OVERRIDABLE, uses

Members = tuple[HostParameters, ...]

REGISTRY_ROLES: tuple[Role, ...] = ("registry", "registry_web")
"""The roles that only a lost host may lose here. `move_registry` sets them up on another host."""
LEADERLESS = "when the leader stops, no master leads for 10 to 12 s"
"""The session of the stopped leader must expire first (zk_session_timeout). Source: measured with Mesos 0.28.0."""


def check_restarts(version: str) -> None:
    """Raise StepFailed if the members of this version of ZooKeeper cannot be changed by rolling restarts.

    Source: ZOOKEEPER-3829, fixed in 3.5.9 and 3.6.2.
    """
    numbers = version_numbers(version)
    if (3, 5, 0) <= numbers < (3, 5, 9) or (3, 6, 0) <= numbers < (3, 6, 2):
        raise StepFailed(
            f"in ZooKeeper {version}, a change of members by restarts can leave a leader that commits nothing "
            "(ZOOKEEPER-3829); nothing was changed",
            "upgrade to 3.5.9, 3.6.2 or later; or set reconfigEnabled=true in zoo.cfg on all members, add it to "
            "zookeeper.allowed_settings, and run chapter 1",
        )


@dataclass(frozen=True)
class EnsembleStage:
    """A change of one ZooKeeper member. If both `joining` and `leaving` are set, the leaving member is a lost host."""

    before: Members
    joining: HostParameters | None = None
    leaving: HostParameters | None = None

    @property
    def staying(self) -> Members:
        return tuple(host for host in self.before if host != self.leaving)

    @property
    def after(self) -> Members:
        return (*self.staying, self.joining) if self.joining else self.staying

    def check_id(self, version: str) -> None:
        """Raise StepFailed if the new member cannot take part with its myid in this version of ZooKeeper.

        Of two members, the one with the higher id opens the connection; in 3.4, only to an address in its own list.
        From 3.5 on the leader counts only ids in its own list, so a successor with another id would not keep the
        quorum during the restarts. Sources: QuorumCnxManager and QuorumMaj of 3.4.6 and 3.8.0.
        """
        if self.joining is None:
            return
        if version.startswith("3.4."):
            highest = max(host.myid or 0 for host in self.staying)
            needed = "" if (self.joining.myid or 0) > highest else f"a myid above {highest}"
        else:
            needed = f"myid {self.leaving.myid}" if self.leaving and self.leaving.myid != self.joining.myid else ""
        if needed:
            raise StepFailed(
                f"{self.joining.name} cannot join the running ZooKeeper {version} with myid {self.joining.myid}",
                f"give it {needed} in the parameters",
            )


@dataclass(frozen=True)
class Transition:
    """The change from the site `previous` to `site`.

    lost: the names of former hosts that will never run again.
    order: the names of ZooKeeper members that join or leave, if the state of the ensemble decides who goes first.
    """

    previous: Site
    site: Site
    lost: frozenset[str] = frozenset()
    order: tuple[str, ...] = ()

    @classmethod
    def of(cls, site: Site, previous_file: object, lost: object) -> Transition:
        """Return the transition for the parameters of the notebook. Raises ParameterError if it is not safe."""
        previous = previous_site(site, previous_file)
        with Validation() as validation:
            transition = cls(previous, site, LostHosts.named(validation, previous, site, lost).names)
            for message, hint in (*transition._find_unrelated_changes(), *transition._find_unsafe_changes()):
                validation.refuse("previous", message, hint)
        return transition

    @property
    def losses(self) -> LostHosts:
        return LostHosts(self.previous, self.site, self.lost)

    def joining(self, role: Role) -> Members:
        return _subtract_hosts(self.site.having(role), self.previous.having(role))

    def leaving(self, role: Role) -> Members:
        """Return the hosts that lose a role, the lost ones first: removing them costs no redundancy."""
        hosts = _subtract_hosts(self.previous.having(role), self.site.having(role))
        return tuple(sorted(hosts, key=lambda host: host.name not in self.lost))

    def changes(self, role: Role) -> bool:
        return bool(self.joining(role) or self.leaving(role))

    def affected(self, role: Role) -> Members:
        """Return the hosts with a role that need a new configuration: all if the ensemble changes, else new ones."""
        return self.site.having(role) if self.changes("zookeeper") else self.joining(role)

    def alive(self, hosts: Iterable[HostParameters]) -> Members:
        return tuple(host for host in hosts if host.name not in self.lost)

    def with_role(self, role: Role, members: Iterable[HostParameters]) -> Site:
        """Return an intermediate state of the site, in which exactly `members` have `role`."""
        given = {host.name: host for host in members}
        former = {host.name: host.overrides for host in self.previous.hosts}
        hosts = []
        for host in with_former_hosts(self.site, self.previous).hosts:
            roles = [other for other in host.roles if other != role] + [role] * (host.name in given)
            own = former.get(host.name, {}) | host.overrides  # a daemon that leaves keeps its overrides until then
            hosts.append(given.get(host.name, host).model_copy(update={"roles": tuple(roles), "overrides": own}))
        return self.site.model_copy(update={"hosts": tuple(hosts)})

    def overlap(self, role: Role) -> Site:
        """Return the site in which the hosts that lose a role still have it, unless they are lost."""
        return self.with_role(role, (*self.site.having(role), *self.alive(self.leaving(role))))

    @cached_property
    def stages(self) -> list[EnsembleStage]:
        """The changes of the ensemble: successors of lost members, further members, then removals.

        Each changes one member, so that any majority before it shares a member with any majority after it. Without
        an `order`, members join by ascending myid and leave in the reverse order, the lost ones first.
        """
        rank = {name: position for position, name in enumerate(self.order)}
        members, stages = self.previous.having("zookeeper"), []
        leaving = {host.myid: host for host in self.leaving("zookeeper")}
        joining = sorted(self.joining("zookeeper"), key=lambda host: (rank.get(host.name, 0), host.myid))
        for host in sorted(joining, key=lambda host: host.myid not in leaving):
            lost = [old.myid for old in leaving.values() if old.name in self.lost and old.observer == host.observer]
            predecessor = lost[0] if lost and host.myid not in leaving else host.myid
            stages.append(EnsembleStage(members, host, leaving.pop(predecessor, None)))
            members = stages[-1].after
        removed = sorted(leaving.values(), key=lambda host: (host.name in self.lost, host.myid), reverse=True)
        for host in sorted(removed, key=lambda host: rank.get(host.name, 0)):
            stages.append(EnsembleStage(members, leaving=host))
            members = stages[-1].after
        return stages

    def table(self) -> pd.DataFrame:
        return pd.DataFrame(self.actions(), columns=["host", "role", "change"])

    def actions(self) -> list[tuple[str, Role, str]]:
        """Return the name of the host, the role, and what happens to it, for each role that is affected."""
        rows = []
        for role, (join, leave) in _ACTIONS.items():
            rows += [(host.name, role, f"joins: {join}") for host in self.joining(role)]
            for host in self.leaving(role):
                action = self._describe_loss(host, role) if host.name in self.lost else leave
                rows.append((host.name, role, f"leaves: {action}"))
            if reason := self._describe_restart(role):
                rows += [
                    (host.name, role, reason) for host in _subtract_hosts(self.site.having(role), self.joining(role))
                ]
        return rows

    def _describe_loss(self, host: HostParameters, role: Role) -> str:
        """Return what becomes of a lost host's role; for the slave with MySQL's data, add that this data is lost."""
        text = "not contacted; it must never run again"
        if role == "mesos_slave" and self._runs_mysql and data_host(self.previous).name == host.name:
            return f"{text}; the data of MySQL in {self.previous.mysql.volume or 'its container'} is lost with it"
        return text

    @property
    def _runs_mysql(self) -> bool:
        sites = self.previous, self.site
        return all(site.having("mesos_slave") and site.mysql.image in site.images for site in sites)

    def _describe_restart(self, role: Role) -> str:
        """Return why the hosts that keep a role restart its daemon; empty if they do not."""
        reasons = dict(_FOR_NEW_MEMBERS) if self.changes("zookeeper") else {}
        if self.previous.quorum != self.site.quorum:
            reasons["mesos_master"] = f"restarts with quorum {self.site.quorum}; {LEADERLESS}"
        return reasons.get(role, "")

    def _find_unrelated_changes(self) -> Iterator[tuple[str, str]]:
        """Yield message and hint for each difference between the files other than a change of members."""
        separately = "make this the same in both files; change it separately, with a rollout"
        counts = {"allow_even": True, "master": {"allow_even"}}
        for name in ("zookeeper", "mesos", "marathon", "syslog"):
            if self.previous.value(name).model_dump(exclude=counts) != self.site.value(name).model_dump(exclude=counts):
                yield f"the files differ in the section {name}", separately
        if any(self.changes(role) and not self._is_left_only_by_lost_hosts(role) for role in REGISTRY_ROLES):
            yield "the host of the registry or of its web UI differs", "move it first, with the operation move_registry"
        elif not self.actions():
            yield "both files give the same roles to the same hosts", "edit the hosts in the site's file first"
        for role in ("zookeeper", "mesos_master", "mesos_slave", "marathon"):
            if bool(self.previous.having(role)) != bool(self.site.having(role)):
                yield f"only one of the files has hosts with the role {role}", separately
        for setting in self._list_changed_host_settings():
            yield f"the files differ in {setting}", separately
        if self._runs_mysql:
            yield from self._find_mysql_move()

    def _list_changed_host_settings(self) -> Iterator[str]:
        """Yield the name of each host-specific setting that differs between the two files."""
        for old in self.previous.having("mesos_slave"):
            if any(new.name == old.name and new.slave != old.slave for new in self.site.having("mesos_slave")):
                yield f"the resources or attributes of {old.name}"
        former = {host.name: host for host in self.previous.hosts}
        staying = [(former[host.name], host) for host in self.site.hosts if host.name in former]
        for old, new in staying:
            for name in OVERRIDABLE:
                is_used = uses(new, name) and uses(old, name)
                is_own = name in new.overrides or name in old.overrides
                if is_used and is_own and self.site.on(new).value(name) != self.previous.on(new).value(name):
                    yield f"{name} of {new.name}"

    def _find_mysql_move(self) -> Iterator[tuple[str, str]]:
        """Yield message and hint if MySQL would move away from a host that is not lost, and so leave its data."""
        old, new = data_host(self.previous), data_host(self.site)
        if old.name != new.name and old.name not in self.lost:
            message = f"MySQL would move from {old.name} to {new.name} without its data"
            data = self.site.mysql.volume or "its data"
            yield message, f"set mysql.host to {old.name}; or copy {data} and run chapter 6 first"

    def _is_left_only_by_lost_hosts(self, role: Role) -> bool:
        return bool(self.leaving(role)) and not self.alive(self.leaving(role))

    def _find_unsafe_changes(self) -> Iterator[tuple[str, str]]:
        """Yield message and hint for each change that would lose a quorum or corrupt its data."""
        yield from self._find_unsafe_ids()
        if self.changes("zookeeper"):
            yield from self._find_unsafe_ensemble_changes()
        yield from self._find_outdated_as_found()
        yield from self._find_unsafe_master_changes()

    def _find_unsafe_ids(self) -> Iterator[tuple[str, str]]:
        """Yield message and hint if a member's myid or vote would change, or a new member would take a myid in use."""
        for before, after in product(self.previous.having("zookeeper"), self.site.having("zookeeper")):
            has_same_identity = (before.myid, before.observer) == (after.myid, after.observer)
            takes_id = before.myid == after.myid and after in self.joining("zookeeper")
            if before.name == after.name and not has_same_identity:
                message = f"the myid or the vote of {after.name} would change"
                yield message, f"write myid: {before.myid} and observer: {str(before.observer).lower()} for it"
            elif takes_id and before.name not in self.lost:
                message = f"{after.name} would take myid {after.myid} while {before.name} still has it"
                yield message, f"give {after.name} a myid above all others"

    def _find_unsafe_ensemble_changes(self) -> Iterator[tuple[str, str]]:
        """Yield message and hint if ZooKeeper has fewer than 3 voters before or after, or if no member stays."""
        voters_before = sum(not host.observer for host in self.previous.having("zookeeper"))
        voters_after = sum(not host.observer for host in self.site.having("zookeeper"))
        if min(voters_before, voters_after) < 3:
            yield "an ensemble of fewer than 3 voters cannot change while it serves", "plan a downtime: run chapter 1"
        if self.joining("zookeeper") == self.site.having("zookeeper"):
            yield "no member of ZooKeeper stays", "replace the members in two runs"

    def _find_outdated_as_found(self) -> Iterator[tuple[str, str]]:
        """Yield message and hint if `as_found` pins a ZooKeeper URL or a quorum that this change makes wrong."""
        for role, entries in _FOLLOW_THE_MEMBERS.items():
            kept = [name for name in entries if any(self.site.as_found.get(name, {}).values())]
            if kept and self.changes(role):
                message = f"as_found keeps {', '.join(kept)}, which must follow the hosts with the role {role}"
                yield message, "remove these entries from both files, and apply the previous file first"

    def _find_unsafe_master_changes(self) -> Iterator[tuple[str, str]]:
        """Yield message and hint if masters are replaced while their number changes, or the quorum change is unsafe."""
        joining = len(self.joining("mesos_master"))
        leaving = len(self.leaving("mesos_master"))
        if joining and leaving and joining != leaving:
            yield "masters are replaced and their number changes", "make these two changes in separate runs"
        if self.previous.quorum != self.site.quorum:
            try:
                quorum_consequence(self.previous.quorum, self.site.quorum)
            except StepFailed as error:
                yield error.message, error.hint or ""


_FOLLOW_THE_MEMBERS: dict[Role, tuple[str, ...]] = {
    "zookeeper": ("mesos_master.zk", "mesos_slave.master", "marathon.master", "marathon.zk"),
    "mesos_master": ("mesos_master.quorum",),
}
"""The entries of `as_found` whose values would be wrong after the hosts with a role have changed."""

_ACTIONS: dict[Role, tuple[str, str]] = {
    "zookeeper": ("copies the data from the leader", "stopped; its data is set aside and its myid removed"),
    "mesos_master": ("starts with an empty log", f"stopped and disabled; its log is set aside; {LEADERLESS}"),
    "marathon": ("starts as a standby", "stopped and disabled"),
    "docker": ("installed, with the images of the site", "Docker stays as it is"),
    "mesos_slave": ("registers and offers its resources", "drained, then stopped and disabled"),
    "registry": ("not started here: run move_registry afterwards, with the same parameters", "moved first"),
    "registry_web": ("not started here: run chapter 8 afterwards, unless move_registry follows", "moved first"),
}
"""What happens to a host that gets each role, and to one that loses it."""

_NEW_ADDRESS = "restarts with the new address of ZooKeeper"
_FOR_NEW_MEMBERS: dict[Role, str] = {
    "zookeeper": "restarts for each member that joins or leaves, unless reconfigEnabled is true",
    "mesos_master": f"{_NEW_ADDRESS}; {LEADERLESS}",
    "marathon": _NEW_ADDRESS,
    "mesos_slave": _NEW_ADDRESS,
}
"""What happens to the daemons that stay while the members of ZooKeeper change."""


def _subtract_hosts(hosts: Members, others: Members) -> Members:
    names = {host.name for host in others}
    return tuple(host for host in hosts if host.name not in names)
