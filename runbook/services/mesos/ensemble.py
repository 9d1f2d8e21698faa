"""What the masters and ZooKeeper report at one moment, and what follows from it. `questions` asks them.

`MasterEnsemble` answers whether one master leads and works, whether a master may be stopped, whether a restarted one is
back, and in which order to restart them.

Sources: 'Operational Guide' of Mesos' documentation (how many masters a quorum allows); recordings of Mesos 0.28.0
(tests/payloads); the 2016 guide's 2.2.6, 2.2.7 and 2.3.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum, auto
from functools import cached_property

lazy import pandas as pd

from runbook._util.wording import plural
from runbook.engine.checks import CheckOutcome
from runbook.errors import EndpointUnreachable, RunbookError, TunnelFailed
from runbook.hosts.facts import HostFacts
from runbook.hosts.facts.files import PathStatus
from runbook.hosts.presence import Presence, presence_of
from runbook.services.common.daemon.flags import Flags
from runbook.services.common.machines import without_port
from runbook.services.common.precautions import KEEP_QUORUM
from runbook.services.common.typed_table import shared_frame
from runbook.services.mesos.election import Election, MasterView, judge_masters
from runbook.services.mesos.election_causes import REPLICAS_MISSING
from runbook.services.mesos.flags import MASTER, directories, replicated_log
from runbook.site import HostParameters, Site
from runbook.views.cells import NO_SPAN, NO_TIME, flag_cell, span_cell, time_cell
from runbook.views.findings import Finding, Severity, list_blamed
from runbook.views.tables import Table

_UNKNOWN = (
    "check the firewall and the load of the host, mesos.credentials and mesos.ca; if the master hangs or listens at "
    f"another address, stop it by hand (systemctl stop {MASTER}), then repeat this command. If it still answers on its "
    "own host, it may be part of the quorum: first make sure that the others keep the quorum without it"
)
_START_OTHERS = "start the masters that do not run, and wait until the log of each, read over SSH, shows that it votes"


def has_replica(host: HostFacts, work_dir: str) -> bool:
    """Return whether a master has run in a work_dir. Raises FactUnknown."""
    log = host.value(PathStatus(replicated_log(work_dir)))
    return log is not None and log.kind == "directory"


def find_process_and_replica(site: Site, host: HostFacts) -> tuple[bool, bool]:
    """Return whether a host runs a master, and whether it has a log replica. Raises StepFailed."""
    directory = directories(site, MASTER, "work_dir")
    flags = Flags.read(directory.source, host)
    (work_dir,) = directory.of(flags, host.name)
    return flags.launch.process is not None, has_replica(host, work_dir)


def is_one_step(before: int, after: int) -> bool:
    """Return whether a restart may change the quorum in this way: by one, and neither from nor to a single master."""
    return abs(before - after) == 1 and 1 not in (before, after)


class _Turn(IntEnum):
    """When a master is restarted, the earliest first. `MasterEnsemble.order` gives the reasons."""

    STOPPED = auto()
    STANDBY = auto()
    LEADER = auto()
    JOINING = auto()
    STANDBY_WITH_NEW_QUORUM = auto()
    LEADER_WITH_NEW_QUORUM = auto()
    UNKNOWN = auto()


@dataclass(frozen=True)
class MasterEnsemble:
    """All masters of a site at one moment.

    `views`: the report of each master, or the error if it does not answer, by host name. `election`: the znodes of the
    masters. `addresses`: the `ip:port` that each master announces, by host name. `quorum`: the quorum set in the
    parameters. `processes`: whether a probe over SSH found the process of a master that does not answer, by host name.
    `with_log`: those of these hosts that have a log replica on disk. `catching_up`: the hosts whose master announces a
    replica that is not known to vote.
    """

    views: Mapping[str, MasterView | RunbookError]
    election: Election
    addresses: Mapping[str, str]
    quorum: int
    processes: Mapping[str, bool] = field(default_factory=dict)
    with_log: frozenset[str] = frozenset()
    catching_up: frozenset[str] = frozenset()

    @cached_property
    def answering(self) -> dict[str, MasterView]:
        """The reports of the masters that answer, by host name."""
        return {name: view for name, view in self.views.items() if isinstance(view, MasterView)}

    def presence(self, host: str) -> Presence:
        """Return whether the master on `host` runs.

        A firewall refuses connections as a closed port does. So without a probe of its process, a master counts as
        stopped only if ZooKeeper no longer lists its replica either.
        """
        view = self.views[host]
        if isinstance(view, MasterView):
            return Presence.PRESENT
        if host in self.processes:
            stopped = not self.processes[host]
        else:
            stopped = _is_refusal(view) and self.addresses[host] not in self.replicas
        return Presence.ABSENT if stopped else Presence.UNKNOWN

    @property
    def unknown(self) -> list[str]:
        """The hosts whose master neither answers nor is known to be stopped."""
        return [host for host in self.views if self.presence(host) is Presence.UNKNOWN]

    @property
    def strangers(self) -> list[str]:
        """The `ip:port` of each log replica that belongs to none of these masters."""
        return sorted(self.replicas - {*self.addresses.values(), *(view.address for view in self.answering.values())})

    @property
    def leaderless(self) -> bool:
        """Whether it is certain that no master works as the leader, not even one that this machine cannot ask."""
        return self.leader is None and not (self.unknown or self.strangers or self.elected_elsewhere)

    @property
    def elected_elsewhere(self) -> list[str]:
        """The hosts whose master reports itself elected, but has no znode in this election: it may use another."""
        listed = {record.address for record in self.election.masters}
        return [name for name, view in self.answering.items() if view.elected and view.address not in listed]

    @property
    def may_be_electing(self) -> bool:
        """Whether no master leads, although a quorum of them runs. One look cannot tell a failover from an outage."""
        quorum = min((view.quorum or self.quorum for view in self.answering.values()), default=self.quorum)
        return self.leader is None and len(self.answering) >= quorum

    @property
    def leader(self) -> str | None:
        """The host of the working leader: elected, named by ZooKeeper, and with the registry recovered; or None."""
        record = self.election.leader
        for name, view in self.answering.items():
            if view.elected and view.recovered and record is not None and record.address == self.addresses[name]:
                return name
        return None

    @cached_property
    def replicas(self) -> frozenset[str]:
        """The `ip:port` of each master that announces a log replica."""
        return frozenset(self.election.replicas)

    def findings(self) -> list[Finding]:
        """Return the findings about the masters, problems first."""
        return judge_masters(self.views, self.election, quorum=self.quorum)

    def led(self) -> CheckOutcome:
        """2.3: check that ZooKeeper and all masters that answer name the same leader, and that the leader works."""
        return self._summarize_findings(
            [finding for finding in self.findings() if finding.severity is Severity.PROBLEM]
        )

    def complete(self) -> CheckOutcome:
        """2.2.6: check that every master answers and has its log replica online, and that there is no other finding."""
        return self._summarize_findings(self.findings())

    def _summarize_findings(self, findings: Sequence[Finding]) -> CheckOutcome:
        """Return an outcome that names the leader and the findings. It holds only if there are no findings."""
        record, leader, parts = self.election.leader, self.leader, []
        if leader is not None and record is not None:
            naming = sum(view.leader is not None for view in self.answering.values())
            parts.append(
                f"{leader} ({record.address}) leads (znode {record.znode}), named by {naming} of {len(self.views)} "
                f"masters, with {len(self.replicas)} log replicas for a quorum of {self.quorum}"
            )
        parts += [finding.summary for finding in findings]
        hints = "; ".join(dict.fromkeys(finding.hint for finding in findings))
        return self._build_outcome(not findings, "; ".join(parts), hints or None).blaming(*self._list_blamed(findings))

    def _list_blamed(self, findings: Sequence[Finding]) -> tuple[str, ...]:
        """Return the hosts that the findings blame; `REPLICAS_MISSING` blames each host without a log replica."""
        by_host = []
        for finding in findings:
            if finding.id == REPLICAS_MISSING.id:
                absent = (name for name, address in self.addresses.items() if address not in self.replicas)
                by_host += [replace(finding, subject=name) for name in absent]
            else:
                by_host.append(finding)
        return list_blamed(by_host, self.views)

    def can_spare(self, host: str, *, leaderless: bool = False) -> CheckOutcome:
        """Check that the master on `host` may be started or restarted.

        A running master may be restarted if the log replicas of the others form a quorum. A stopped one may be started
        if no more than 2 * quorum - 1 masters then run, for the smallest quorum among them: more can corrupt the log.
        `leaderless`: there was no leader before the rollout, so a missing leader does not prevent a restart.
        """
        if elected := self.elected_elsewhere:
            return self._refuse_other_election(elected)
        view = self.views[host]
        if isinstance(view, MasterView):
            return self._check_restart(host, view, leaderless)
        if self.presence(host) is Presence.ABSENT:
            return self._check_start(host)
        return self._refuse_unknown_state([host])

    def _check_restart(self, host: str, view: MasterView, was_leaderless: bool) -> CheckOutcome:
        """Check that the running master on `host` may restart: its quorum may change, and the others keep theirs."""
        if view.quorum is not None and view.quorum != self.quorum:
            if not is_one_step(view.quorum, self.quorum):
                text = f"{host} runs with quorum {view.quorum}: Mesos cannot change it to {self.quorum} by a restart"
                hint = "plan section 2.2.3, which explains what to do"
                return replace(self._build_outcome(False, text, hint), final=True)
            if view.quorum > self.quorum:  # a smaller quorum allows fewer masters
                fits = self._check_master_count(host, self.quorum, "restarts")
                if not fits.holds:
                    return fits
        if len(self.views) == 1 and not self.strangers:
            return self._build_outcome(True, f"{host} is the only master: no master leads while it restarts")
        leader = self.leader
        if leader is None:
            return self._check_leaderless_restart(was_leaderless)
        return self._check_remaining_quorum(host, view, leader)

    def _check_leaderless_restart(self, was_leaderless: bool) -> CheckOutcome:
        """Allow a restart without a leader only if there was none before the rollout, and certainly is none now."""
        if was_leaderless and self.leaderless:
            return self._build_outcome(True, "no master leads, so there is no quorum to lose")
        if unknown := self.unknown:
            return self._refuse_unknown_state(unknown)
        outcome = self.led()
        return self._build_outcome(False, outcome.text or "no master leads", outcome.hint)

    def _check_remaining_quorum(self, host: str, view: MasterView, leader: str) -> CheckOutcome:
        """Check that the leader can write without `host`, or that a change of the quorum leaves no other way."""
        # The leader uses the quorum with which it was started, even if the parameters have changed since.
        needed = self.answering[leader].quorum or self.quorum
        outcome = self._check_other_voters(host, needed)
        if outcome.holds:
            return outcome
        remaining = self._count_other_voters(host)

        all_declared_vote = remaining == len(self.views) - 1 and not self.strangers
        if all_declared_vote and remaining >= self.quorum:
            # 'Decreasing the quorum size': once the removed masters are gone, the old quorum needs all remaining ones.
            return self._build_outcome(True, f"the quorum decreases: writes to the registry wait while {host} restarts")

        own_quorum = view.quorum or self.quorum
        lags_behind_leader = own_quorum < self.quorum and needed == self.quorum
        allows_no_more_masters = remaining + 1 == 2 * own_quorum - 1
        all_running_vote = remaining == len(self.answering) - 1 and not (self.unknown or self.strangers)
        if lags_behind_leader and allows_no_more_masters and all_running_vote:
            # The leader has the new quorum already, and no master may start while this one has the old one.
            return self._build_outcome(True, f"the quorum increases: writes to the registry wait while {host} restarts")
        return outcome

    def can_stop(self, host: str) -> CheckOutcome:
        """Check that the master on `host` may be stopped for good: the others have the quorum with which they run."""
        if self.election.leader is None and (others := self.elected_elsewhere) and len(self.answering) > 1:
            return self._refuse_other_election(others)
        if without_port(self.addresses[host]) not in map(without_port, self.replicas):
            return self._build_outcome(True, f"{host} has no replica of this cluster's log")
        elected = self.election.leader
        if elected is not None and elected.address not in (view.address for view in self.answering.values()):
            return self._build_outcome(False, f"the elected master at {elected.address} does not answer", _UNKNOWN)
        quorums = [view.quorum or self.quorum for name, view in self.answering.items() if name != host]
        return self._check_other_voters(host, max(quorums, default=self.quorum))

    def _check_other_voters(self, host: str, needed: int) -> CheckOutcome:
        remaining = self._count_other_voters(host)
        text = f"{remaining} log replicas remain without {host}, quorum needs {needed}"
        return self._build_outcome(remaining >= needed, text, _START_OTHERS)

    def _refuse_other_election(self, hosts: Sequence[str]) -> CheckOutcome:
        text = f"the master on {', '.join(hosts)} reports itself elected, but has no znode below mesos.zk_path"
        return self._build_outcome(False, text, "compare mesos.zk_path and the members of ZooKeeper with its flag --zk")

    def _count_other_voters(self, host: str) -> int:
        """Count the replicas of the other masters that answer and vote. The znode of a dead master stays for 10 s."""
        others = self.answering.keys() - self.catching_up - {host}
        return sum(self.addresses[name] in self.replicas for name in others)

    def _check_start(self, host: str) -> CheckOutcome:
        """Check that the stopped master on `host` may start, given the smallest quorum that any master may have."""
        quorums = [view.quorum for view in self.answering.values()]
        quorums += [None for name in self.unknown if self.addresses[name] in self.replicas]
        if self.strangers and not self.answering:
            quorums.append(None)
        # A master whose quorum cannot be read may still have the one before: it changes by one, and never from 1.
        previous_quorum = max(self.quorum - 1, 2)
        smallest = min([self.quorum, *(quorum or previous_quorum for quorum in quorums)])
        fits = self._check_master_count(host, smallest, "does not run")
        if fits.holds and smallest < self.quorum and host in self.processes and host not in self.with_log:
            # It would wait for `self.quorum` voters to copy the log from, and look like a voter meanwhile.
            text = f"{host} has no log replica, and a master still runs with a quorum of {smallest}"
            return self._build_outcome(False, text, "first restart the running masters with the new quorum")
        return fits

    def _check_master_count(self, host: str, quorum: int, state: str) -> CheckOutcome:
        """Check that at most 2 * `quorum` - 1 masters run with that on `host`. `state` is a verb for the message."""
        strangers = self.strangers
        others = [name for name in self.views if name != host and self.presence(name) is not Presence.ABSENT]
        running, most = 1 + len(others) + len(strangers), 2 * quorum - 1
        hint = "first restart the running masters with the new quorum; each must answer this machine"
        if strangers:
            hint = f"stop the other masters at {', '.join(strangers)}: {KEEP_QUORUM}"
        text = f"{host} {state}; with it, {running} masters would run ({most} at most) for a quorum of {quorum}"
        return self._build_outcome(running <= most, text, hint)

    def _refuse_unknown_state(self, hosts: Sequence[str]) -> CheckOutcome:
        """Return a failed outcome for masters that do not answer, but may still vote."""
        reasons = []
        for host in hosts:
            error = self.views[host]
            assert isinstance(error, RunbookError)
            signs = ["its process runs"] if self.processes.get(host) else []
            signs += ["ZooKeeper lists its replica"] if self.addresses[host] in self.replicas else []
            reasons.append(f"cannot tell whether the master on {host} votes: {', but '.join([error.message, *signs])}")
        return self._build_outcome(False, "; ".join(reasons), _UNKNOWN).blaming(*hosts)

    def can_spare_silent(self, host: str) -> CheckOutcome:
        """Check that a master that does not answer may restart: it is the only one, or the others are a quorum."""
        if len(self.views) == 1 and not self.strangers:
            return self._build_outcome(True, f"{host} is the only master")
        if self.leader is None:
            return self._refuse_unknown_state([host])
        return self._check_other_voters(host, self.answering[self.leader].quorum or self.quorum)

    def is_back(self, host: str) -> CheckOutcome:
        """2.2.6: check that the master on `host` answers, names a living leader, and has its log replica online.

        The next master may then follow. Whether the leader works is checked before the next restart (`can_spare`) and
        at the end (`led`), because no leader works until a quorum of masters runs.
        """
        view = self.views[host]
        if isinstance(view, RunbookError):
            outcome = self._build_outcome(False, view.message, view.hint)
            return replace(outcome, evaluated=_is_refusal(view)).blaming(host)
        count = f"{len(self.replicas)} of {len(self.views)} log replicas online"
        if self.addresses[host] not in self.replicas:
            hint = "read its log, and check that --ip is an address that the others reach"
            return self._build_outcome(False, f"{count}, the one on {host} ({self.addresses[host]}) is missing", hint)
        if view.leader is None:
            return self._build_outcome(False, f"{host} knows no leader", "wait about 10 s; then check ZooKeeper")
        # a redirect names the leader by hostname, the state by ip
        named = (record.address for record in self.election.masters if record.name == view.leader)
        leader_address = next(named, view.leader)
        elected = [self.addresses[name] for name, other in self.answering.items() if other.elected]
        if leader_address in self.addresses.values() and leader_address not in elected:
            hint = "wait about 10 s, until the session of the former leader expires"
            return self._build_outcome(False, f"{host} names {view.leader}, which does not lead", hint)
        return self._build_outcome(True, f"{count}, {host} names {view.leader}")

    def order(self, hosts: Sequence[HostParameters]) -> list[HostParameters]:
        """Return the hosts in the order in which to restart their masters: stopped ones, standbys, then the leader.

        If any master runs with a smaller quorum than that of the parameters, stopped masters without a log follow the
        leader: an additional master must not join before the running ones have the new quorum. A master that has it
        already follows those that join, if its restart needs their replicas. A master whose state is unknown comes
        last.
        """
        smallest = min((view.quorum or self.quorum for view in self.answering.values()), default=self.quorum)
        grows = smallest < self.quorum
        # The restarts of the others may need the replica of a stopped master, if the smaller quorum has room for it.
        returning = [name for name in self.views if name in self.with_log and self.presence(name) is Presence.ABSENT]
        early = returning[: max(0, 2 * smallest - 1 - len(self.answering) - len(self.unknown))]

        def turn(host: HostParameters) -> _Turn:
            """Return the place of a host's master in the order of restarts."""
            view = self.views[host.name]
            if isinstance(view, MasterView):
                if grows and view.quorum == self.quorum and len(self.answering) <= self.quorum:
                    return _Turn.LEADER_WITH_NEW_QUORUM if view.elected else _Turn.STANDBY_WITH_NEW_QUORUM
                return _Turn.LEADER if view.elected else _Turn.STANDBY
            if self.presence(host.name) is Presence.UNKNOWN:
                return _Turn.UNKNOWN
            return _Turn.JOINING if grows and host.name not in early else _Turn.STOPPED

        return sorted(hosts, key=turn)

    def table(self) -> Table:
        return Table(
            self._tabulate_masters().copy(),
            f"Mesos: {plural(len(self.views), 'master')}",
            states=("role", "log replica"),
            headings={"names": "names as leader"},
        )

    def _tabulate_masters(self) -> pd.DataFrame:
        """Return a row for each master: role, address, version, election, uptime and log replica."""
        znodes = {record.address: record.znode for record in self.election.masters}
        rows = []
        for name, view in self.views.items():
            address = self.addresses[name]
            row: dict[str, object] = {"host": name, "role": "does not answer", "address": address}
            row |= {"znode": znodes.get(address, ""), "log replica": flag_cell(address in self.replicas)}
            if isinstance(view, MasterView):
                role = "elected, has not recovered" if view.elected else "standby"
                row |= {
                    "role": "leader" if name == self.leader else role,
                    "version": view.version,
                    "elected (UTC)": time_cell(view.elected),
                    "uptime": span_cell(view.uptime or None),
                    "names": view.leader or "",
                }
            else:
                row |= {"elected (UTC)": NO_TIME, "uptime": NO_SPAN, "problem": view.message}
            rows.append(row)
        columns = ["host", "role", "address", "version", "elected (UTC)", "uptime", "znode", "log replica", "names"]
        columns += ["problem"] if len(self.answering) < len(self.views) else []
        return shared_frame(tuple(columns), tuple(tuple(row.get(name, "") for name in columns) for row in rows))

    def _build_outcome(self, holds: bool, text: str, hint: str | None = None) -> CheckOutcome:
        return CheckOutcome(holds, text, None if holds else self._tabulate_masters(), hint)


def _is_refusal(error: RunbookError) -> bool:
    """Return whether an error means that the port refused the connection, judging by its cause if it has one."""
    if error.__cause__ is None:
        return isinstance(error, EndpointUnreachable) and not isinstance(error, TunnelFailed)
    return presence_of(error) is Presence.ABSENT
