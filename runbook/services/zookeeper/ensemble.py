"""What the members of ZooKeeper report at one moment, and what follows from it. `questions` asks them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum

from kazoo.protocol.states import ZnodeStat
lazy import pandas as pd

from runbook._util.wording import plural
from runbook.engine.checks import CheckOutcome
from runbook.errors import ServiceError
from runbook.hosts.presence import Presence
from runbook.services.common.typed_table import shared_frame
from runbook.services.zookeeper.client import ServerStats
from runbook.services.zookeeper.config import VotingRule, ZooCfg
from runbook.site import HostParameters
from runbook.views.cells import NO_AMOUNT, NO_COUNT, count_cell
from runbook.views.tables import Table

EMPTY = 5
"""Maximum number of znodes on a member that holds no client data: ZooKeeper 3.4.6 creates 4, and 3.8.0 creates 5."""
DIVERGED_HINT = (
    "if the difference persists, decide whose data to keep, usually the majority's. On each other member, one at a "
    "time: stop ZooKeeper (zkServer.sh stop), move version-2 aside, and apply chapter 1. It then copies the leader's "
    "data, and loses any data that the leader lacks"
)
DIAGNOSE_HINT = "run the diagnosis (section 1.3)"
_UNKNOWN = (
    "check the firewall, the load of the host, and maxClientCnxns; if the member hangs or listens at another port, "
    "stop it by hand (zkServer.sh stop), then repeat this command. If it still serves on its own host, it may be part "
    "of the quorum: first make sure that the others keep the quorum without it"
)


class MemberData(IntEnum):
    """How much data a member has, in ascending order.

    `FILES`: transactions without an epoch, as a standalone server leaves them. `IN_USE`: it has been part of a quorum,
    or serves the znodes of clients now.
    """

    NONE = 0
    FILES = 1
    IN_USE = 2


@dataclass(frozen=True)
class EnsembleMember:
    """One member as this machine sees it: its statistics, or the `problem` with its answer.

    `runs`: the member answers, perhaps without a quorum. `followers` is the number of followers, and `synced` the
    number of those that have every committed change; only the leader reports them. `votes` is False for an observer.
    `myid` is the member's number in zoo.cfg.

    `silent`: it does not answer, although its port did not refuse the connection. `has_process`: whether a probe over
    SSH found its process; None without such a probe. `listed`: the number of voters in the list with which that
    process runs; 0 if it is unknown. `outdated`: the process is older than its files. `refuses_mntr`: it leads, but
    does not allow the word that counts its followers, which is the default from 3.5.3 on. `data`: None unless its
    host was read. `lost_data`: it serves from memory, because its files are gone. It may end at the next election.
    `unread`: why its files could not be read, as on a failed disk. `counts`: its answer to `mntr`, if that was
    asked for.
    """

    host: str
    stats: ServerStats | None = None
    runs: bool = True
    followers: int | None = None
    synced: int | None = None
    problem: str = ""
    votes: bool = True
    myid: int = 0
    silent: bool = False
    has_process: bool | None = None
    listed: int = 0
    outdated: bool = False
    refuses_mntr: bool = False
    data: MemberData | None = None
    error: ServiceError | None = field(default=None, compare=False, repr=False)
    lost_data: bool = False
    unread: str = ""
    counts: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)

    def count(self, name: str) -> int | None:
        """Return one of the `counts`; None if it is unknown."""
        return int(self.counts[name]) if name in self.counts else None

    @property
    def presence(self) -> Presence:
        """Whether the member runs, by its own answer and process. `Ensemble.presence` also uses the others' answers."""
        if self.runs:
            return Presence.PRESENT
        doubtful = self.silent if self.has_process is None else self.has_process
        return Presence.UNKNOWN if doubtful else Presence.ABSENT

    @property
    def has_data(self) -> bool:
        """Whether the member serves znodes that clients wrote."""
        return self.stats is not None and self.stats.znodes > EMPTY

    @property
    def mode(self) -> str:
        """The mode: leader, follower, observer, standalone, `not serving` or `no answer`."""
        if self.stats is not None:
            return self.stats.mode
        return "not serving" if self.runs else "no answer"


@dataclass(frozen=True)
class Ensemble:
    """All members at one moment. `config` is their zoo.cfg, if it defines groups."""

    members: tuple[EnsembleMember, ...]
    config: ZooCfg | None = None

    @property
    def voters(self) -> list[EnsembleMember]:
        """The members that count towards the majority: all but observers."""
        return [member for member in self.members if member.votes]

    @property
    def majority(self) -> int:
        """How many voters must agree: more than half of those that are configured, running or not."""
        return len(self.voters) // 2 + 1

    @property
    def leaders(self) -> list[EnsembleMember]:
        """The leading members: one in a healthy ensemble. A single member runs `standalone` and leads itself."""
        leading = ("leader", "standalone") if len(self.members) == 1 else ("leader",)
        return [member for member in self.members if member.mode in leading]

    @property
    def followers(self) -> list[EnsembleMember]:
        return [member for member in self.members if member.mode == "follower"]

    @property
    def is_joined(self) -> bool:
        """Whether every member serves as a part of the ensemble."""
        modes = {"standalone"} if len(self.members) == 1 else {"leader", "follower", "observer"}
        return all(member.mode in modes for member in self.members)

    @property
    def _synced(self) -> int | None:
        """The number of the leader's followers that are in sync; None if it is unknown.

        Without `mntr` those count that serve: a follower serves only after it has caught up with the leader, and stops
        when it has not heard from it for syncLimit (Learner.syncWithLeader, Follower.followLeader).
        """
        return len(self.followers) if self.leaders[0].refuses_mntr else self.leaders[0].synced

    @property
    def may_be_electing(self) -> bool:
        """Whether no member leads, although enough run to elect one. One query cannot tell that from an outage."""
        running = [voter for voter in self.voters if voter.runs and voter.mode != "standalone"]
        return not self.leaders and len(running) >= self.majority

    def __getitem__(self, host: str) -> EnsembleMember:
        return next(member for member in self.members if member.host == host)

    def presence(self, host: str) -> Presence:
        """Return whether the member on `host` runs.

        A firewall refuses connections as a closed port does. So without a probe of its process, a member counts as
        stopped only if the answers of the others leave no room for it.
        """
        member = self[host]
        if member.presence is Presence.ABSENT and member.has_process is None and self._has_unseen_member:
            return Presence.UNKNOWN
        return member.presence

    @property
    def _has_unseen_member(self) -> bool:
        """Whether the members that serve may depend on one that does not answer this machine."""
        leaders = self.leaders
        if not leaders:
            return any(member.mode in ("follower", "observer") for member in self.members)
        if leaders[0].synced is None:
            return len(leaders) + len(self.followers) < self.majority
        return leaders[0].synced > len(self.followers)

    @property
    def unknown(self) -> list[EnsembleMember]:
        """The members that neither answer nor are known to be stopped."""
        return [member for member in self.members if not member.runs and self.presence(member.host) is Presence.UNKNOWN]

    def led(self) -> CheckOutcome:
        """Check that exactly one member leads, and that all its followers are in sync."""
        return self._build_outcome(*self.leadership())

    def leadership(self) -> tuple[bool, str, str]:
        """Return whether one member leads with all followers in sync, the evidence, and a hint (no table)."""
        if len(self.leaders) != 1:
            leading = ", ".join(member.host for member in self.leaders) or "no member"
            return False, f"{leading} leads", f"check which members run; {DIAGNOSE_HINT}"
        leader = self.leaders[0]
        if leader.problem:
            return False, f"{leader.host} leads: {leader.problem}", "check the load of its host"
        synced, following = self._synced or 0, len(self.followers)
        if leader.refuses_mntr:
            return True, f"{leader.host} leads, {following} followers serve (`mntr` is not allowed)", ""
        text = f"{leader.host} leads, {synced} of {following} followers are in sync"
        return synced >= following, text, "wait until the followers have loaded the missing changes"

    def complete(self) -> CheckOutcome:
        """Check that every member serves."""
        missing = {member.host: f"{member.host}: {member.problem}" for member in self.members if member.stats is None}
        text = "; ".join(missing.values()) or f"all {len(self.members)} serve"
        return self._build_outcome(not missing, text, DIAGNOSE_HINT).blaming(*missing)

    def can_spare(self, host: str) -> CheckOutcome:
        """Check that the member on `host` can be stopped, or started, without losing the quorum or data."""
        member, presence = self[host], self.presence(host)
        if presence is Presence.UNKNOWN:
            return self._fail_for_unknown_members([member])
        if presence is Presence.ABSENT:
            return self._can_start(member)
        if len(self.members) == 1 and member.lost_data:
            text = f"{host} is the only member, and its data files are gone: a restart would lose znodes"
            hint = "take a backup first, or you lose them; then stop it by hand (zkServer.sh stop), start and restore"
            return self._build_outcome(False, text, hint)
        if len(self.members) == 1 and member.mode not in ("leader", "follower"):
            return self._build_outcome(True, f"{host} is the only member: ZooKeeper is down while it restarts")
        if member.mode == "standalone":
            return self._can_join(member)
        leaders = self.leaders
        if len(leaders) > 1:
            return self.led()
        if not leaders:
            if self.followers:
                return self._build_outcome(False, "the members are electing a leader", "wait until one leads")
            if unknown := self.unknown:
                return self._fail_for_unknown_members(unknown)
            return self._build_outcome(True, "no member serves: there is no quorum to lose")
        if leaders[0].problem:
            return self.led()
        synced = self._synced or 0
        hint = "start the members that do not run, and wait until they are in sync"
        unreliable = self._list_unreliable(member)
        remark = ""
        if unread := [other for other in unreliable if other.unread]:
            remark = f"; not counted, because its files cannot be read: {unread[0].host} ({unread[0].unread})"
            hint = f"check the disk and the files of ZooKeeper on {unread[0].host}"
        elif unreliable:
            names = ", ".join(other.host for other in unreliable)
            remark = f"; not counted, because the data files are gone: {names}"
            hint = f"first restart ZooKeeper on {names}, one at a time and the leader last: it copies the data again"
        if self.config is not None and self.config.groups:
            outcome = self._check_group_quorum_without(member, self.config, hint)
            return replace(outcome, text=outcome.text + remark)
        remaining = synced if member is leaders[0] else synced + 1 - (member.mode == "follower")
        remaining = max(0, remaining - len(unreliable))
        needed = self._count_quorum_without(member)
        in_sync = plural(remaining, "member")
        text = f"without {host}, ZooKeeper has {in_sync} in sync, and its quorum needs {needed}{remark}"
        return self._build_outcome(remaining >= needed, text, hint)

    def _list_unreliable(self, stopped: EnsembleMember) -> list[EnsembleMember]:
        """Return the serving voters, other than `stopped`, whose data files are gone or unreadable.

        The list is empty if `stopped` is a follower that has lost its own data: its restart repairs it, and causes no
        election.
        """
        if stopped.lost_data and stopped.mode != "leader":
            return []
        others = [other for other in (*self.leaders, *self.followers) if other is not stopped]
        return [other for other in others if other.lost_data or other.unread]

    def can_spare_former(self, host: str) -> CheckOutcome:
        """Check that the members have a quorum without `host`, a former member, so that it can be stopped."""
        led = self.led()
        if not led.holds:
            return led
        serving = sum(not (member.lost_data or member.unread) for member in (*self.leaders, *self.followers))
        needed = max(self.majority, self.leaders[0].listed // 2 + 1)
        text = f"{serving} members serve without {host}, quorum needs {needed}"
        return self._build_outcome(serving >= needed, text, "start the members that do not run")

    def does_without(self, host: str) -> bool:
        """Return whether there are no other members, or they are known to serve as a quorum by themselves."""
        if len(self.members) == 1:
            return True
        if len(self.leaders) != 1 or (self.config is not None and self.config.groups):
            return False
        others = [member for member in (*self.leaders, *self.followers) if member is not self[host]]
        return len(others) - len(self._list_unreliable(self[host])) >= self._count_quorum_without(self[host])

    def _count_quorum_without(self, member: EnsembleMember) -> int:
        """Return the votes needed without `member`: a majority of the site's voters, or of a longer list in use."""
        leader = self.leaders[0]
        deciding = self.followers if member is leader else [leader]
        listed = max((other.listed for other in deciding), default=0)
        return max(self.majority, (listed or (self._synced or 0) + 1) // 2 + 1)

    def _check_group_quorum_without(self, member: EnsembleMember, config: ZooCfg, hint: str) -> CheckOutcome:
        """Check that the members in sync, without `member`, are a quorum of the groups in zoo.cfg."""
        synced = self._synced or 0
        if synced < len(self.followers):
            return self._build_outcome(False, f"{synced} of {len(self.followers)} followers are in sync", hint)
        absent = [member, *self._list_unreliable(member)]
        remaining = [other for other in (*self.leaders, *self.followers) if other not in absent]
        rule = VotingRule.of((voter.myid for voter in self.voters), config)
        holds = rule.is_quorum([other.myid for other in remaining])
        names = ", ".join(other.host for other in remaining) or "no member"
        text = f"{names} remain without {member.host}: {'a' if holds else 'no'} quorum of the groups in zoo.cfg"
        return self._build_outcome(holds, text, hint)

    def _can_start(self, member: EnsembleMember) -> CheckOutcome:
        """Check that a stopped member may start: it may not while none leads and a standalone member has data."""
        if not self.leaders and (waiting := self._list_standalone_with_data(member)):
            text = f"{', '.join(waiting)}: standalone, with data that an ensemble of the others would replace"
            return self._build_outcome(False, text, f"restart {waiting[0]} as a member first")
        return self._build_outcome(True, f"{member.host} does not run, so its start interrupts nothing")

    def _list_standalone_with_data(self, besides: EnsembleMember) -> list[str]:
        others = (member for member in self.members if member is not besides)
        return [member.host for member in others if member.mode == "standalone" and member.has_data]

    def _can_join(self, member: EnsembleMember) -> CheckOutcome:
        """Check that a standalone member can join without loss of data, its own or that of another member."""
        if unknown := self.unknown:
            return self._fail_for_unknown_members(unknown)
        rivals = self._list_standalone_with_data(member)
        if member.has_data:  # an ensemble that serves has a later epoch, so its data win even if it is empty
            rivals += [other.host for other in (*self.leaders, *self.followers)]
        if not rivals:
            return self._build_outcome(True, f"{member.host} is standalone, and no data are lost when it joins")
        with_data = sorted([*rivals, member.host] if member.has_data else rivals)
        return CheckOutcome(
            False,
            f"{member.host} is standalone, and {', '.join(with_data)} have data: only one member's data would survive",
            self.table().shown,
            "decide whose data to keep; on the others stop ZooKeeper (zkServer.sh stop) and move version-2 away: their "
            "clients lose all znodes, such as the apps of a Marathon",
            final=True,
        )

    def _fail_for_unknown_members(self, unknown: Sequence[EnsembleMember]) -> CheckOutcome:
        """Return (not raise) a failed outcome that names these members, and why it is unknown whether they vote."""
        reasons = "; ".join(
            f"cannot tell whether {member.host} votes: {self._describe_doubt(member)}" for member in unknown
        )
        return self._build_outcome(False, reasons, _UNKNOWN).blaming(*(member.host for member in unknown))

    @staticmethod
    def _describe_doubt(member: EnsembleMember) -> str:
        """Return why a member that gives no answer may still run: its process, its silence, or the others' answers."""
        if member.has_process:
            return f"its process runs, but {member.problem}"
        if member.silent:
            return member.problem
        return f"{member.problem}, but the other members' answers suggest that it runs"

    def is_back(self, host: str) -> CheckOutcome:
        """Check that the member on `host` is healthy, so that the next one may be restarted.

        Until a majority of the members runs with the current files, none may be able to serve: then it is enough that
        this member runs.
        """
        member = self[host]
        if member.mode == "standalone" and len(self.members) > 1:
            return self._build_outcome(False, f"{host} runs standalone, not as a member", DIAGNOSE_HINT)
        if member.stats is not None:
            return self.led()
        running = [voter for voter in self.voters if voter.runs and voter.mode != "standalone" and not voter.outdated]
        served = self.leaders or self.followers or len(self.unknown) >= self.majority
        if member.runs and len(running) < self.majority and not served:
            text = f"{host} runs and waits for a quorum: {len(running)} running, quorum needs {self.majority}"
            return self._build_outcome(True, text)
        blamed = () if member.runs else (host,)  # one that runs lacks the others
        return replace(
            self._build_outcome(False, member.problem, DIAGNOSE_HINT), evaluated=not member.silent, blamed=blamed
        )

    def order(self, hosts: Sequence[HostParameters]) -> list[HostParameters]:
        """Return the order in which to restart members, so that there is only one election.

        First a standalone member with data, then stopped members, followers, and the leader. A member whose state is
        unknown comes last, because it may lead. While no quorum serves, members with data come before empty ones.
        Of those that serve, a member that has lost its data comes first, since the others cannot count on it.
        """
        ranks = {"standalone": 1, "no answer": 1, "not serving": 2, "observer": 3, "follower": 3, "leader": 4}

        has_quorum = bool(self.leaders or self.followers)

        def rank(host: HostParameters) -> tuple[int, ...]:
            member = self[host.name]
            if self.presence(host.name) is Presence.UNKNOWN:
                return (2,)
            if member.mode == "standalone" and member.has_data:
                return (0,)
            data = 0 if has_quorum else member.data or 0
            is_intact = member.mode in ("observer", "follower", "leader") and not member.lost_data
            return 1, -data, is_intact, ranks.get(member.mode, 3)

        return sorted(hosts, key=rank)

    def table(self) -> Table:
        rows = []
        for member in self.members:
            row: dict[str, object] = {"host": member.host, "mode": member.mode, "problem": member.problem}
            row |= {"followers": count_cell(member.followers), "synced": count_cell(member.synced)}
            row |= dict.fromkeys(("epoch", "connections", "znodes"), NO_COUNT) | dict.fromkeys(_LATENCIES, NO_AMOUNT)
            if member.stats is not None:
                row |= {
                    "zxid": f"{member.stats.zxid:#x}",
                    "epoch": member.stats.epoch,
                    "connections": member.stats.connections,
                    "znodes": member.stats.znodes,
                    "latency (ms)": " / ".join(f"{value:.3g}" for value in member.stats.latency),
                    **dict(zip(_LATENCIES, member.stats.latency, strict=True)),
                    "version": member.stats.version,
                }
            rows.append(row)
        problems = ["problem"] if any(member.problem for member in self.members) else []
        frame = pd.DataFrame(rows, columns=[*_COLUMNS, *problems], dtype=object).fillna("")
        return Table(frame, f"ZooKeeper: {len(self.members)} members", states=("mode",), hidden=("latency (ms)",))

    def _build_outcome(self, holds: bool, text: str, hint: str | None = None) -> CheckOutcome:
        """Return a check outcome whose table has each member's mode, epoch and followers."""
        rows = []
        for member in self.members:
            numbers = (member.stats.epoch if member.stats else None, member.followers, member.synced)
            rows.append((member.host, member.mode, *map(count_cell, numbers)))
        evidence = shared_frame(("host", "mode", "epoch", "followers", "synced"), tuple(rows))
        return CheckOutcome(holds, text, evidence, hint)


_LATENCIES = ("latency min (ms)", "latency mean (ms)", "latency max (ms)")
_COLUMNS = [
    *("host", "mode", "zxid", "epoch", "connections", "followers", "synced"),
    *("znodes", "latency (ms)", "version", *_LATENCIES),
]


@dataclass(frozen=True)
class ComparedData:
    """Each member's statistics and the stats of some znodes, read after it has caught up with the leader."""

    ensemble: Ensemble
    stats: Mapping[str, Mapping[str, ZnodeStat | None]]

    @property
    def _epochs(self) -> list[int | None]:
        return [member.stats.epoch if member.stats else None for member in self.ensemble.members]

    @property
    def _serving(self) -> list[ServerStats]:
        return [member.stats for member in self.ensemble.members if member.stats]

    @property
    def is_settled(self) -> bool:
        """Whether the members agree, so that no write is on its way."""
        counts = {(stats.version, stats.znodes) for stats in self._serving}
        return not self.different and len(counts) == len(dict(counts))

    @property
    def different(self) -> list[str]:
        """The names of the values that differ between members. Znode counts are compared only at equal zxid and
        version.
        """
        different = ["epoch"] if len(set(self._epochs)) > 1 else []
        stats = list(self.stats.values())
        different += [path for path in stats[0] if len({member_stats[path] for member_stats in stats}) > 1]
        counts = {((member_stats.version, member_stats.zxid), member_stats.znodes) for member_stats in self._serving}
        if len(counts) > len(dict(counts)):
            different.append("the numbers of znodes")
        return different

    @property
    def evidence(self) -> str:
        """A sentence that names the differing values, and groups the members that agree."""
        alike: dict[tuple[object, ...], list[str]] = {}
        for member in self.ensemble.members:
            znodes = member.stats.znodes if member.stats else "?"
            alike.setdefault((znodes, *self.stats[member.host].values()), []).append(member.host)
        groups = "; ".join(f"{', '.join(hosts)}: {znodes} znodes" for (znodes, *_), hosts in alike.items())
        return f"{', '.join(self.different)} differ between members ({groups})"

    def outcome(self) -> CheckOutcome:
        """Check that all members have the same epoch, znode stats and number of znodes."""
        table = pd.DataFrame(
            {"member": host, "epoch": epoch} | {path: _describe_stat(stat) for path, stat in own.items()}
            for (host, own), epoch in zip(self.stats.items(), self._epochs, strict=True)
        )
        if self.different:
            return CheckOutcome(False, self.evidence, table, DIVERGED_HINT)
        paths = next(iter(self.stats.values()))
        return CheckOutcome(True, f"{len(paths)} znodes are the same (read only)", table)


def _describe_stat(stat: ZnodeStat | None) -> str:
    """Return the stat of a znode in one line: czxid/mzxid/pzxid, versions, number of children, bytes of data."""
    if stat is None:
        return "–"
    changes = "/".join(f"{zxid & (1 << 64) - 1:#x}" for zxid in (stat.czxid, stat.mzxid, stat.pzxid))
    return f"{changes} v{stat.version}.{stat.cversion}.{stat.aversion} {stat.numChildren} {stat.dataLength}"
