"""Claims about the instances of Marathon, their framework in Mesos, and their data in ZooKeeper.

- Each instance has an ephemeral znode that contains its `hostname:http_port`: `/marathon/leader/member_NNNNNNNNNN`, or
  from 1.2 on `/marathon/leader-curator/…-latch-NNNNNNNNNN`. The instance with the lowest number leads. If two znodes
  have the same content, either the session of an instance that died has not expired yet, or two hosts have the same
  name.
- `/v2/info` is answered by the leader, whichever instance is asked: standbys pass the request on.

Sources: `LeaderProxyFilter.scala`, `ZkPersistenceStore.scala`, `CuratorElectionService.scala` of 1.3.0,
`ZookeeperConf.scala` of 1.8.222, and 'High Availability' of Marathon's documentation.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

lazy import pandas as pd

from runbook._util.wording import plural
from runbook.engine.checks import CheckOutcome
from runbook.secrets import mask
from runbook.services.common.daemon.desired import declared_settings
from runbook.services.common.daemon.hiding import hidden, shown
from runbook.services.common.daemon.protection import without_digest
from runbook.services.common.daemon.spellings import resolved_on, same_machines, why_peers_miss
from runbook.services.common.http.client import join_failures
from runbook.services.common.machines import is_numeric
from runbook.services.marathon.client import InstanceView, Marathon
from runbook.services.marathon.instances.framework import FrameworkStanding
from runbook.services.marathon.instances.log_causes import NEW_FRAMEWORK_ID
from runbook.services.marathon.instances.steps import flag_source, place_of
from runbook.services.mesos.election import address_of
from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.tables import frameworks_table
from runbook.site import HostParameters, Site
from runbook.site.as_found import found_flags
from runbook.views.cells import time_cell, to_cells
from runbook.views.findings import Finding, list_blamed
from runbook.views.tables import Table


def _build_failed_outcome(findings: Sequence[Finding], table: pd.DataFrame, *, evaluated: bool = True) -> CheckOutcome:
    hints = dict.fromkeys(finding.hint for finding in findings)
    return CheckOutcome(
        False, "; ".join(finding.summary for finding in findings), table, "; ".join(hints), evaluated=evaluated
    )


# the instances

FOREIGN = "an instance that does not belong to this site"
_CHECK_ACCESS = "check the network, marathon.credentials and marathon.ca"


@dataclass(frozen=True, order=True)
class MarathonMember:
    """The znode by which an instance takes part in the election; the lowest sequence leads."""

    sequence: int
    znode: str
    address: str
    """`hostname:http_port`, as the instance announces itself."""

    @classmethod
    def parse(cls, name: str, data: bytes) -> MarathonMember | None:
        """Return the member for a znode with this name and data; None if the znode does not belong to a member.

        Names end with `member_NNNNNNNNNN`, or from Marathon 1.2 on with `-latch-NNNNNNNNNN` (Curator).
        """
        match = re.search(r"(?:member_|-latch-)(\d{10})$", name)
        return cls(int(match[1]), name, data.decode(errors="replace")) if match else None


def views_of(site: Site, marathon: Marathon) -> list[InstanceView]:
    """Return what each instance reports, with the leader's announced name replaced by the address that is asked."""
    views = {view.name: view for view in marathon.views()}
    return [
        replace(view, leader=view.leader and resolve_announced(site, views, view.leader)) for view in views.values()
    ]


def resolve_announced(site: Site, views: Mapping[str, InstanceView], announced: str) -> str:
    """Return the address that is asked for the instance announced as `hostname:port`; unchanged if unknown."""
    known = [view.address for view in views.values()]
    resolver = next((host for host in site.hosts if host.name in views and views[host.name].problem is None), None)
    if announced in known or resolver is None:
        return announced
    name, _, port = announced.rpartition(":")
    for address in known:
        if address.endswith(f":{port}") and same_machines(resolver, "hostname", name, address.rpartition(":")[0]):
            return address
    return announced


def find_misled_standbys(
    site: Site, views: Mapping[str, InstanceView], members: Sequence[MarathonMember], renamable: Collection[str]
) -> Iterator[str]:
    """Yield the standbys that take part in the election, but cannot resolve the name of a `renamable` leader."""
    leaders = [host for host, view in views.items() if view.problem is None and view.leader == view.address]
    if set(leaders).isdisjoint(renamable):
        return
    candidates = {member.address for member in members[1:]}
    for host, view in views.items():
        if view.address not in candidates or view.error is None or view.error.answer is None or view.silent:
            continue
        name = members[0].address.rpartition(":")[0]
        if not is_numeric(name) and why_peers_miss(resolved_on([site.host(host)], name)):
            yield host


@dataclass(frozen=True)
class Instances:
    """The state of all instances of a site at one moment.

    `views` has the answer of each instance by host name, `members` the members of the election, the leader first.
    `path` is the znode of the election, and `version` that of the package, which decides where flags are set.
    `misled`: the standbys that cannot forward requests, because they cannot resolve the name of the leader.
    `aliases`: for the `hostname:port` that each member announces, the address at which it is asked.
    """

    views: Mapping[str, InstanceView]
    members: tuple[MarathonMember, ...]
    path: str = "/marathon/leader"
    version: str = "1.1"
    misled: tuple[str, ...] = ()
    aliases: Mapping[str, str] = field(default_factory=dict)

    @property
    def answering(self) -> dict[str, InstanceView]:
        return {name: view for name, view in self.views.items() if view.problem is None}

    @property
    def elected(self) -> str | None:
        """The address of the leader according to ZooKeeper."""
        return self.members[0].address if self.members else None

    @property
    def leader(self) -> str | None:
        """The name of the leader's host; None unless ZooKeeper and all instances that answer name the same leader."""
        if {view.leader for view in self.answering.values()} != {self.elected}:
            return None
        return next((name for name, view in self.views.items() if view.address == self.elected), None)

    def may_lead(self, host: str) -> bool:
        """Return whether the instance on `host` leads, or is not known to be a standby or out of service."""
        view = self.views[host]
        return (view.problem is None or view.silent) and self.leader in (host, None)

    def led(self) -> CheckOutcome:
        """Check that one instance leads, according to ZooKeeper and to every instance that answers (4.2)."""
        return self._build_outcome(list(self._find_leader_problems()))

    def complete(self) -> CheckOutcome:
        """Check that every instance answers, has exactly one election znode, and names the same leader (4.2)."""
        if not self.answering:
            return self.led()
        return self._build_outcome([*self._find_leader_problems(), *self._find_instance_problems()])

    def can_spare(self, host: str) -> CheckOutcome:
        """Check that the instance on `host` may be restarted.

        A restart is allowed if another instance answers, if this is the only instance, or if it does not serve: it
        refuses connections, or reports a failure. One that is silent, or rejects the credentials, may serve others.
        None is started beside instances that elect their leader in another znode.
        """
        view = self.views[host]
        others = sorted(self.answering.keys() - {host})
        elect_elsewhere = not self.members and any(other.leader for other in self.answering.values())
        if view.problem is not None and elect_elsewhere:
            text = f"{', '.join(others)} name a leader, but no instance has a znode in {self.path}"
            return CheckOutcome(False, text, self._frame, "compare marathon.zk_path with their flag --zk")
        serves_nobody = view.problem is not None and not view.silent
        if len(self.views) == 1 or serves_nobody:
            return CheckOutcome(True, f"no other instance depends on {host}")
        if others:
            return CheckOutcome(True, f"{', '.join(others)} answer")
        if self.misled and not view.silent:
            return CheckOutcome(True, f"{', '.join(self.misled)} can take over, but cannot resolve the leader's name")
        if view.silent:
            hint = f"{_CHECK_ACCESS}; if the instance hangs, run systemctl stop marathon on {host}"
            text = f"unknown whether {host} serves, and no other instance answers: {view.problem}"
            return CheckOutcome(False, text, self._frame, hint, evaluated=False)
        return CheckOutcome(False, f"only {host} answers", self._frame, "start the other instances first")

    def is_back(self, host: str) -> CheckOutcome:
        """Check that the restarted instance on `host` answers, which it only does if it reaches a leader.

        One that is `misled` counts as back: it cannot answer before the leader, which is restarted last, is renamed.
        """
        view = self.views[host]
        if host in self.misled:
            return CheckOutcome(True, f"{host} stands for election, but cannot resolve the leader's name")
        if view.problem is not None:
            hint = "read its log: journalctl -t marathon"
            return CheckOutcome(False, view.problem, hint=hint, evaluated=not view.silent).blaming(host)
        return CheckOutcome(True, f"{host} answers, {view.leader} leads")

    def are_back(self, hosts: Sequence[HostParameters]) -> CheckOutcome:
        failed = (outcome for outcome in (self.is_back(host.name) for host in hosts) if not outcome.holds)
        return next(failed, CheckOutcome(True, f"{', '.join(host.name for host in hosts)} answer"))

    def order(self, hosts: Sequence[HostParameters]) -> list[HostParameters]:
        """Sort hosts for a rolling restart: instances that do not serve, then the standbys, then the leader."""

        def rank(host: HostParameters) -> int:
            if host.name not in self.answering and not self.views[host.name].silent:
                return 0
            return 2 if self.views[host.name].address == self.elected else 1

        return sorted(hosts, key=rank)

    def table(self) -> Table:
        return Table(
            self._frame,
            f"Marathon: {plural(len(self.views), 'instance')}",
            states=("role",),
            headings={"names": "names as leader"},
        )

    @property
    def _frame(self) -> pd.DataFrame:
        """A row for each instance. The column `problem` exists only if one does not answer."""
        rows = [
            {
                "host": name,
                "role": self._describe_role(view),
                "address": view.address,
                "version": view.version or "",
                "names": view.leader or "",
                "znodes": ", ".join(member.znode for member in self.members if member.address == view.address),
                "framework": view.framework_id or "",
                "problem": view.problem or "",
            }
            for name, view in self.views.items()
        ]
        frame = pd.DataFrame(rows)
        return frame if frame["problem"].any() else frame.drop(columns="problem")

    def _describe_role(self, view: InstanceView) -> str:
        """Return `does not answer`, `leader` if ZooKeeper names this instance, or else `standby`."""
        if view.problem is not None:
            return "does not answer"
        return "leader" if view.address == self.elected else "standby"

    def _build_outcome(self, findings: Sequence[Finding]) -> CheckOutcome:
        """Return a failed outcome with these findings; without any, one that holds and names the leader."""
        if findings:
            outcome = _build_failed_outcome(findings, self._frame, evaluated=bool(self.answering))
            return outcome.blaming(*list_blamed(findings, self.views))
        naming = f"named by {len(self.answering)} of {len(self.views)} instances"
        return CheckOutcome(
            True, f"{self.leader or FOREIGN} ({self.elected}) leads (znode {self.members[0].znode}), {naming}"
        )

    def _find_leader_problems(self) -> Iterator[Finding]:
        """Yield a finding if no instance answers, none is elected, or they disagree on the leader."""
        if not self.answering:
            evidence = join_failures([f"{name}: {view.problem}" for name, view in self.views.items()])
            host = next((name for name, view in self.views.items() if view.address == self.elected), None)
            hint = "start the instances, and read their logs: journalctl -t marathon"
            if host is not None:  # ZooKeeper names it as the leader, but it does not answer
                hint = f"ZooKeeper names {host} as the leader: run systemctl restart marathon there, then read its log"
            if any(view.silent for view in self.views.values()):
                hint = f"{_CHECK_ACCESS}; if they are right: {hint}"
            yield Finding("", "no instance answers", evidence, hint)
            return
        if self.elected is None:
            hint = f"check that {place_of('zk', self.version)} names this ZooKeeper and the same path on every host"
            yield Finding("", "no instance takes part in the election", f"no member below {self.path}", hint)
        hosts_by_leader: dict[str | None, list[str]] = {}
        for name, view in self.answering.items():
            hosts_by_leader.setdefault(view.leader, []).append(name)
        evidence = "; ".join(f"{leader} according to {', '.join(names)}" for leader, names in hosts_by_leader.items())
        if len(hosts_by_leader) > 1:
            hint = "wait 10 s for an election; if they still differ, check ZooKeeper's quorum with `runbook status`"
            yield Finding("", "the instances name different leaders", evidence, hint)
        elif self.elected is not None and self.elected not in hosts_by_leader:
            hint = "wait 10 s; if they still differ, restart Marathon on the host that ZooKeeper names as the leader"
            evidence = f"{self.elected} according to ZooKeeper; {evidence}"
            yield Finding("", "ZooKeeper and the instances name different leaders", evidence, hint)
        for name, view in self.answering.items():
            if view.elected is False and view.address == view.leader:
                hint = f"restart it: systemctl restart marathon on {name}"
                yield Finding(name, "the leader does not consider itself elected", "/v2/info: elected is false", hint)

    def _find_instance_problems(self) -> Iterator[Finding]:
        """Yield a finding for each instance that does not answer, has no or several znodes, or is foreign."""
        hosts = {view.address: name for name, view in self.views.items()}
        hostname = place_of("hostname", self.version)
        znodes: dict[str, list[str]] = {}
        for member in self.members:
            znodes.setdefault(member.address, []).append(member.znode)
        for name, view in self.views.items():
            if view.problem is not None:
                yield Finding(
                    name,
                    "does not answer",
                    view.problem,
                    "check that Marathon runs there, and read its log: journalctl -t marathon",
                )
            elif view.address not in znodes:
                evidence = f"no member of {self.path} has the address {view.address}"
                hint = f"on {name}, set {hostname} to the host's address in the parameters"
                yield Finding(name, "does not take part in the election", evidence, hint)
        for address, names in znodes.items():
            if len(names) > 1:
                hint = (
                    "wait 40 s: the session of an instance that died expires; if both znodes stay, two hosts have the "
                    f"same name in {hostname}"
                )
                evidence = f"{address}: {', '.join(names)}"
                yield Finding(hosts.get(address, ""), "has more than one election znode", evidence, hint)
            if address not in hosts:
                hint = f"stop that instance, or give its host the role marathon; check its {hostname}"
                yield Finding("", FOREIGN, address, hint)


# the framework


def other_settings(site: Site, info: Mapping[str, Any], *, with_flags: bool = True) -> list[str]:
    """Return a text for each setting of the leader that differs from the parameters.

    `info` is the answer to `/v2/info`; settings that it lacks are not compared. `with_flags`: also compare the declared
    `flags`. Source: the recorded answers of Marathon 1.1.1 to 1.11.
    """
    desired = {
        ("marathon_config", "master"): site.mesos_zk,
        ("zookeeper_config", "zk"): site.marathon_zk,
        ("http_config", "http_port"): site.marathon.http_port,
    }
    current = {(section, name): (info.get(section) or {}).get(name) for section, name in desired}
    # Any instance may lead. The steps on its host compare what it keeps as found.
    kept_as_found = {name for host in site.having("marathon") for name in found_flags(site, host.name, "marathon")}
    if (port := current["http_config", "http_port"]) in site.values_in_use("marathon.http_port"):
        desired["http_config", "http_port"] = port  # any instance may lead
    differences = [
        f"--{name} is {mask(str(current[section, name]))}, expected {mask(str(value))}"
        for (section, name), value in desired.items()
        if name not in kept_as_found
        if current[section, name] is not None and without_digest(str(current[section, name])) != str(value)
        if not any(
            same_machines(host, name, str(current[section, name]), str(value)) for host in site.having("marathon")
        )
    ]
    if with_flags:
        reported = [item for section, _ in desired for item in (info.get(section) or {}).items()]
        differences += _compare_declared_flags(site, reported)
    return differences


def _compare_declared_flags(site: Site, reported: Sequence[tuple[str, Any]]) -> list[str]:
    """Return a text for each flag that all instances declare, and that the leader reports with another value."""
    declared = [declared_settings(flag_source(site), site, host) for host in site.having("marathon")]
    differences = []
    for key, value in reported:
        if isinstance(value, list | dict):  # it is printed in another form than its flag
            continue
        name = key.removesuffix("_ms")
        text = str(value).lower() if isinstance(value, bool) else str(value)
        expected = [setting.value for settings in declared if (setting := settings.get(name))]
        all_declare_it = bool(expected) and len(expected) == len(declared)
        if all_declare_it and text not in expected:
            current = "not set" if value is None else shown(hidden(name, text))
            differences.append(f"--{name} is {current}, expected {shown(hidden(name, expected[0]))}")
    return differences


@dataclass(frozen=True)
class MarathonFramework:
    """The framework that Marathon registered: `id` as Marathon's leader reports it, `state` from the leading master."""

    name: str
    id: str | None
    state: ClusterState
    settings: tuple[str, ...] = ()
    """Settings of the leader that differ from the parameters."""

    def registered(self) -> CheckOutcome:
        """Check that the leading master lists the framework as active, and that no setting differs (4.2)."""
        frame = self._tabulate_frameworks()
        if findings := list(self._find_problems()):
            return _build_failed_outcome(findings, frame)
        leader, tasks = address_of(self.state.leader or ""), plural(len(self._tasks), "task")
        return CheckOutcome(True, f"{self.id} is active at {leader}, with {tasks}", frame)

    @property
    def _tasks(self) -> list[str]:
        return [task.id for task in self.state.live_tasks if task.framework_id == self.id]

    def _find_problems(self) -> Iterator[Finding]:
        """Yield a finding for each differing setting, and one if the framework is inactive or on loopback."""
        loopback = (
            "set LIBPROCESS_IP in /etc/default/marathon on the leader's host to an address that the masters reach"
        )
        for setting in self.settings:
            hint = "apply section 4.2, which restarts the leader; if it was started by hand, find its process with `ps`"
            yield Finding("", "a setting of the leader differs from the parameters", setting, hint)
        entry, standing = self.state.framework(self.id), FrameworkStanding.of(self.id, self.state)
        if self.id is None:
            yield Finding("", "Marathon has no framework id", "Mesos has not registered it yet", loopback)
        elif standing is FrameworkStanding.REMOVED:
            evidence = self.id + (f"; its tasks that still run: {', '.join(self._tasks)}" if self._tasks else "")
            yield Finding("", "Mesos removed the framework", evidence, NEW_FRAMEWORK_ID)
        elif entry is None:
            yield Finding("", "the framework is not registered in Mesos", self.id, loopback)
        elif standing is FrameworkStanding.DISCONNECTED:
            evidence = f"{self.id} at {entry.pid or entry.hostname}"
            yield Finding("", "the framework is not connected", evidence, loopback)
        elif address_of(entry.pid).startswith("127."):
            yield Finding("", "the framework announces a loopback address", entry.pid, loopback)

    def _tabulate_frameworks(self) -> pd.DataFrame:
        """Return the frameworks of this name or id."""
        frame = frameworks_table(self.state)
        own = frame[(frame["name"] == self.name) | (frame["id"] == self.id)].reset_index(drop=True)
        registered = to_cells(own["registered"], time_cell)
        return own[["id", "name", "status", "host", "tasks"]].assign(**{"registered (UTC)": registered})


# the data in ZooKeeper

LARGE = 400 * 1024
"""Znodes of at least this size, in bytes, are reported: ZooKeeper refuses requests of more than 1 MB."""


@dataclass(frozen=True)
class StoredState:
    """The size in bytes of each znode in which Marathon stores its state, by its path below `state`.

    The path begins with the kind: up to 1.3 `KIND:NAME` (`app`, `task`, `deployment`, `group`), later
    `KIND/BUCKET/NAME` (`apps`, …).
    """

    sizes: Mapping[str, int]

    def within_limit(self) -> CheckOutcome:
        """Check that every znode is smaller than 400 KB (4.2). ZooKeeper's limit is 1 MB."""
        large = [f"{name} ({size / 1024:.0f} KB)" for name, size in self.sizes.items() if size >= LARGE]
        if not large:
            return CheckOutcome(True, f"{plural(len(self.sizes), 'znode')}, all below 400 KB", self.table())
        hint = "use fewer or smaller apps; set Marathon's flag zk_max_versions to 3; cancel deployments that never end"
        return CheckOutcome(False, f"near ZooKeeper's limit of 1024 KB: {', '.join(large)}", self.table(), hint)

    def table(self) -> pd.DataFrame:
        """Return the number and sizes of the znodes of each kind."""
        kinds = [re.split("[:/]", name)[0] for name in self.sizes]
        frame = pd.DataFrame({"kind": kinds, "size": list(self.sizes.values())})
        totals = frame.groupby("kind")["size"].agg(["count", "max", "sum"]).reset_index()
        return totals.set_axis(["kind", "znodes", "largest (bytes)", "all (bytes)"], axis=1)
