"""Checks of the ensemble, based on what its members report.

Members are queried with four-letter words, which they answer even while they serve no clients, and through kazoo, like
any client does.
"""

from __future__ import annotations

import time
import uuid
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace

import pandas as pd
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError, NoNodeError, NotEmptyError
from kazoo.protocol.states import ZnodeStat

from runbook.concurrency import run_concurrently
from runbook.errors import NotReady, ServiceError, UnexpectedAnswer
from runbook.remote.checks import CheckOutcome
from runbook.services.common.zookeeper_session import session
from runbook.services.zookeeper.client import ServerStats, four_letter_word, parse_mntr, parse_srvr
from runbook.services.zookeeper.config import VotingRule, ZooCfg
from runbook.site import HostParameters, Site
from runbook.views.tables import Table

EMPTY = 5
"""Maximum number of znodes on a member that holds no client data: ZooKeeper 3.4.6 creates 4, and 3.8.0 creates 5."""

_DIAGNOSE = "run the diagnosis (section 1.3)"


@dataclass(frozen=True)
class EnsembleMember:
    """One member as this machine sees it: its statistics, or the `problem` with its answer.

    `runs`: the member answers, perhaps without a quorum. `followers` is the number of followers, and `synced` the
    number of those that have every committed change; only the leader reports them. `votes` is False for an observer.
    `myid` is the member's number in zoo.cfg.
    """

    host: str
    stats: ServerStats | None = None
    runs: bool = True
    followers: int | None = None
    synced: int | None = None
    problem: str = ""
    votes: bool = True
    myid: int = 0

    @property
    def mode(self) -> str:
        """The mode: leader, follower, observer, standalone, `not serving` or `no answer`."""
        if self.stats is not None:
            return self.stats.mode
        return "not serving" if self.runs else "no answer"

    @classmethod
    def ask(cls, host: HostParameters, port: int) -> EnsembleMember:
        """Query the member on a host. Errors are not raised: they become the `problem`."""
        member = cls(host.name, votes=not host.observer, myid=host.myid or 0)
        try:
            member = replace(member, stats=parse_srvr(four_letter_word(host.address, port, "srvr")))
            if member.mode != "leader":
                return member
            monitored = parse_mntr(four_letter_word(host.address, port, "mntr"))
        except ServiceError as error:
            runs = member.stats is not None or isinstance(error, NotReady | UnexpectedAnswer)
            return replace(member, runs=runs, problem=error.message)
        # If it lost its leadership between the two answers, it has no followers.
        followers, synced = int(monitored.get("followers", 0)), int(monitored.get("synced_followers", 0))
        return replace(member, followers=followers, synced=synced)


@dataclass(frozen=True)
class Ensemble:
    """All members at one moment. `config` is their zoo.cfg, if it defines groups."""

    members: tuple[EnsembleMember, ...]
    config: ZooCfg | None = None

    @classmethod
    def ask(cls, site: Site, config: ZooCfg | None = None) -> Ensemble:
        """Query all members of a site at once. `config` is their zoo.cfg, if it defines groups."""
        port = site.zookeeper.client_port
        members = run_concurrently(lambda host: EnsembleMember.ask(host, port), site.having("zookeeper"))
        return cls(tuple(members), config)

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
        """The following members."""
        return [member for member in self.members if member.mode == "follower"]

    def __getitem__(self, host: str) -> EnsembleMember:
        return next(member for member in self.members if member.host == host)

    def led(self) -> CheckOutcome:
        """Check that exactly one member leads, and that all its followers are in sync."""
        if len(self.leaders) != 1:
            leading = ", ".join(member.host for member in self.leaders) or "no member"
            return self._outcome(False, f"{leading} leads", f"check which members run; {_DIAGNOSE}")
        leader = self.leaders[0]
        if leader.problem:
            hint = "from 3.5 on, set 4lw.commands.whitelist=srvr,ruok,mntr,conf in zoo.cfg and restart the member"
            return self._outcome(False, f"{leader.host} leads: {leader.problem}", hint)
        synced, following = leader.synced or 0, len(self.followers)
        text = f"{leader.host} leads, {synced} of {following} followers are in sync"
        return self._outcome(synced >= following, text, "wait until the followers have loaded the missing changes")

    def complete(self) -> CheckOutcome:
        """Check that every member serves."""
        missing = [f"{member.host}: {member.problem}" for member in self.members if member.stats is None]
        return self._outcome(not missing, "; ".join(missing) or f"all {len(self.members)} serve", _DIAGNOSE)

    def can_spare(self, host: str) -> CheckOutcome:
        """Check that the member on `host` can be stopped without losing the quorum."""
        member = self[host]
        if not member.runs:
            return self._outcome(True, f"{host} does not run: it can be started at any time")
        if len(self.members) == 1:
            return self._outcome(True, f"{host} is the only member: ZooKeeper is down while it restarts")
        if member.mode == "standalone":
            return self._can_join(member)
        if not self.leaders:
            if self.followers:
                return self._outcome(False, "the members are electing a leader", "wait until one leads")
            return self._outcome(True, "no member serves: there is no quorum to lose")
        synced = self.leaders[0].synced or 0
        hint = "start the members that do not run, and wait until they are in sync"
        if self.config is not None and self.config.groups:
            return self._groups_can_spare(member, self.config, hint)
        remaining = synced if member in self.leaders else synced + 1 - (member in self.followers)
        text = f"{remaining} members in sync remain without {host}, quorum needs {self.majority}"
        return self._outcome(remaining >= self.majority, text, hint)

    def _groups_can_spare(self, member: EnsembleMember, config: ZooCfg, hint: str) -> CheckOutcome:
        """Apply `can_spare` to a quorum with groups: it matters which members remain, not only how many."""
        synced = self.leaders[0].synced or 0
        if synced < len(self.followers):
            return self._outcome(False, f"{synced} of {len(self.followers)} followers are in sync", hint)
        remaining = [other for other in (*self.leaders, *self.followers) if other is not member]
        rule = VotingRule.of((voter.myid for voter in self.voters), config)
        holds = rule.is_quorum([other.myid for other in remaining])
        names = ", ".join(other.host for other in remaining) or "no member"
        text = f"{names} remain without {member.host}: {'a' if holds else 'no'} quorum of the groups in zoo.cfg"
        return self._outcome(holds, text, hint)

    def _can_join(self, member: EnsembleMember) -> CheckOutcome:
        """Check that a standalone member can join without loss of data: no other member may have data."""
        with_data = [other.host for other in self.members if other.stats and other.stats.znodes > EMPTY]
        if not with_data or with_data == [member.host]:
            return self._outcome(True, f"{member.host} is standalone, and no other member has data")
        return CheckOutcome(
            False,
            f"{member.host} is standalone, and {', '.join(with_data)} have data: only one member's data would survive",
            self.table().frame,
            "decide whose data to keep; on the others stop ZooKeeper (zkServer.sh stop) and move version-2 away",
            final=True,
        )

    def is_back(self, host: str) -> CheckOutcome:
        """Check that the member on `host`, which was just started, is ready, so that the next one may be restarted.

        Until a majority of the members runs, none can serve: then it is enough that this member runs.
        """
        member, running = self[host], [voter for voter in self.voters if voter.runs]
        if member.runs and len(running) < self.majority:
            text = f"{host} runs and waits for a quorum: {len(running)} running, quorum needs {self.majority}"
            return self._outcome(True, text)
        if member.stats is None:
            return self._outcome(False, member.problem, _DIAGNOSE)
        return self.led()

    def order(self, hosts: Sequence[HostParameters]) -> list[HostParameters]:
        """Return the order in which to restart members, so that there is only one election.

        First a standalone member with data, then stopped members, followers, and the leader.
        """
        ranks = {"standalone": 0, "no answer": 1, "not serving": 2, "observer": 3, "follower": 3, "leader": 4}

        def rank(host: HostParameters) -> int:
            member = self[host.name]
            empty = member.stats is None or member.stats.znodes <= EMPTY
            return 1 if member.mode == "standalone" and empty else ranks.get(member.mode, 3)

        return sorted(hosts, key=rank)

    def table(self) -> Table:
        """Return the members as a table."""
        rows = []
        for member in self.members:
            row: dict[str, object] = {"host": member.host, "mode": member.mode, "problem": member.problem}
            row |= {"followers": member.followers, "synced": member.synced}
            if member.stats is not None:
                row |= {
                    "zxid": f"{member.stats.zxid:#x}",
                    "epoch": member.stats.epoch,
                    "connections": member.stats.connections,
                    "znodes": member.stats.znodes,
                    "latency (ms)": " / ".join(f"{value:.3g}" for value in member.stats.latency),
                    "version": member.stats.version,
                }
            rows.append(row)
        problems = ["problem"] if any(member.problem for member in self.members) else []
        frame = pd.DataFrame(rows, columns=[*_COLUMNS, *problems], dtype=object).fillna("")
        return Table(frame, f"ZooKeeper: {len(self.members)} members", states=("mode",))

    def _outcome(self, holds: bool, text: str, hint: str | None = None) -> CheckOutcome:
        return CheckOutcome(holds, text, self.table().frame[["host", "mode", "epoch", "followers", "synced"]], hint)


_COLUMNS = [
    *("host", "mode", "zxid", "epoch", "connections", "followers", "synced"),
    *("znodes", "latency (ms)", "version"),
]


# like a client


def written_and_read(site: Site) -> CheckOutcome:
    """Write a temporary znode through each member, and read it through the next member.

    The znodes are below `zookeeper.check_path`. If this path does not exist, it is created and removed at the end. If
    an ACL forbids writing there, the outcome is final: the check is not repeated.
    """
    hosts, port = site.having("zookeeper"), site.zookeeper.client_port
    directory = site.zookeeper.check_path
    rows = []
    with ExitStack() as sessions:
        clients = {host: sessions.enter_context(session(f"{host.address}:{port}")) for host in hosts}
        first = clients[hosts[0]]
        created = [path for path in _parents(directory)[:-1] if first.exists(path) is None]
        sessions.callback(_remove, first, created)
        for writer, reader in zip(hosts, [*hosts[1:], hosts[0]], strict=True):
            path, token, began = f"{directory}/check-{uuid.uuid4().hex}", uuid.uuid4().bytes, time.monotonic()
            try:
                clients[writer].create(path, token, ephemeral=True, makepath=True)
                clients[reader].sync(path)  # without `sync`, the member may return older data
                content, _ = clients[reader].get(path)
                clients[writer].delete(path)
            except NoAuthError:
                return _forbidden(clients[writer], directory)
            state = "✓ the same" if content == token else "✗ something else"
            rows.append((writer.name, reader.name, state, round(1000 * (time.monotonic() - began), 1)))
    table = pd.DataFrame(rows, columns=["written through", "read through", "read", "milliseconds"])
    return CheckOutcome(
        bool(table["read"].str.startswith("✓").all()), f"{len(rows)} znodes written and read", table, _DIAGNOSE
    )


def _parents(path: str) -> list[str]:
    """Return the path of a znode and those above it: `/a/b`, `/a`, `/`."""
    parts = path.split("/")[1:]
    return [f"/{'/'.join(parts[:count])}" for count in range(len(parts), -1, -1)]


def _remove(client: KazooClient, paths: Sequence[str]) -> None:
    """Remove the znodes that a check created, unless others use them by now."""
    for path in paths:
        with suppress(NotEmptyError, NoNodeError, NoAuthError):  # the lock of a rollout may be in it
            client.delete(path)


def _forbidden(client: KazooClient, directory: str) -> CheckOutcome:
    """Return the failed outcome for an ACL that forbids writing below `directory`."""
    znode = next(path for path in _parents(directory) if client.exists(path) is not None)
    hint = (
        "set zookeeper.check_path to a path below a znode whose ACL grants create and delete to this machine; or let "
        f"the owner of {znode} create {directory} with the ACL world:anyone:cdrwa (zkCli.sh: create, setAcl)"
    )
    text = f"znode {znode}: {_describe_acl(client, znode)}, so nothing can be written below {directory}"
    return CheckOutcome(False, text, hint=hint, final=True)


def _describe_acl(client: KazooClient, path: str) -> str:
    """Return the ACL of a znode in the notation of zkCli.sh, without password hashes."""
    try:
        acls, _ = client.get_acls(path)
    except NoAuthError:
        return "its ACL does not even allow this machine to read it"
    letters = {4: "c", 8: "d", 1: "r", 2: "w", 16: "a"}
    grants = [
        f"{acl.id.scheme}:{acl.id.id.partition(':')[0] if acl.id.scheme == 'digest' else acl.id.id}:"
        + "".join(letter for permission, letter in letters.items() if acl.perms & permission)
        for acl in acls
    ]
    return f"its ACL is {', '.join(grants)}"


def read_alike(site: Site) -> CheckOutcome:
    """Check that all members have the same data, without writing anything.

    Each member first catches up with the leader (`sync`). Then all members must report the same epoch, and the same
    versions and number of children for `/`, `/zookeeper` and the znodes of Mesos and Marathon.
    """
    ensemble, port = Ensemble.ask(site), site.zookeeper.client_port
    modes = {"standalone"} if len(ensemble.members) == 1 else {"leader", "follower", "observer"}
    if any(member.mode not in modes for member in ensemble.members):
        standalone = [member.host for member in ensemble.members if member.mode == "standalone"]
        outcome = ensemble.complete()
        text = f"{', '.join(standalone)}: standalone" if standalone else outcome.text
        return replace(outcome, holds=False, text=text, hint=_DIAGNOSE)
    paths = list(dict.fromkeys(("/", "/zookeeper", site.mesos.zk_path, site.marathon.zk_path)))
    rows = []
    with ExitStack() as sessions:
        for host in site.having("zookeeper"):
            client = sessions.enter_context(session(f"{host.address}:{port}"))
            client.sync("/")
            rows.append({"member": host.name} | {path: _describe_stat(client.exists(path)) for path in paths})
        ensemble = Ensemble.ask(site)
    table = pd.DataFrame(rows)
    table.insert(1, "epoch", [member.stats.epoch if member.stats else None for member in ensemble.members])
    different = [column for column in ("epoch", *paths) if table[column].nunique(dropna=False) > 1]
    text = f"{', '.join(different)} differ between members" if different else f"{len(paths)} znodes are the same"
    return CheckOutcome(not different, f"{text} (read only)", table, _DIAGNOSE)


def _describe_stat(stat: ZnodeStat | None) -> str:
    """Return the stat of a znode in one line: czxid/mzxid/pzxid, versions, number of children, bytes of data."""
    if stat is None:
        return "–"
    changes = "/".join(f"{zxid & (1 << 64) - 1:#x}" for zxid in (stat.czxid, stat.mzxid, stat.pzxid))
    return f"{changes} v{stat.version}.{stat.cversion}.{stat.aversion} {stat.numChildren} {stat.dataLength}"
