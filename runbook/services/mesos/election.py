"""Determine which master leads and whether it works, from the masters' znodes and from what each master reports.

- `/mesos/json.info_NNNNNNNNNN`: one ephemeral node per master; the master with the lowest sequence number leads.
- `/mesos/log_replicas/NNNNNNNNNN`: one ephemeral node per replica of the registry's log; each master has one.

A master that answers with status 200 and an `elected_time` is not necessarily a working leader. If it is elected
without a quorum of log replicas, it answers like that for 60 s (`--registry_fetch_timeout`) and then exits. If it loses
the quorum later, it keeps answering until the next write to the registry. Only a master that has recovered the registry
has the metric `registrar/registry_size_bytes`, so `judge_masters` compares the masters, the znodes and that metric.

Sources: recorded from Mesos 0.28.0 (zookeeper_mesos.json, and the timelines of a lone master, a lost quorum and a lost
ZooKeeper); `src/master/detector.cpp`, `src/master/registrar.hpp`.
"""

from __future__ import annotations

import json
import re
import socket
import struct
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

from kazoo.client import KazooClient

from runbook.errors import RunbookError, UnexpectedAnswer
from runbook.findings import Finding, Severity
from runbook.services.common.zookeeper_session import read_children

_MASTER = re.compile(r"json\.info_\d{10}")
_REPLICA = re.compile(r"\d{10}")
RECOVERED = "registrar/registry_size_bytes"
"""The metric that only a working leader has."""


# znodes


@dataclass(frozen=True)
class MasterRecord:
    """The announcement of a master in ZooKeeper."""

    sequence: int
    address: str  # ip:port
    name: str  # hostname:port

    @property
    def znode(self) -> str:
        """The name of the node below `/mesos`."""
        return f"json.info_{self.sequence:010}"

    @classmethod
    def parse(cls, node: str, data: bytes) -> MasterRecord:
        """Parse the data of a znode `json.info_…`. Raises `UnexpectedAnswer` if it does not describe a master.

        If the data has no `address`, its number `ip` is used: the four bytes of the address, read as a little-endian
        number, so that 127.0.0.1 is 16777343.
        """
        try:
            info = json.loads(data)
            address = {**info, **info.get("address", {})}
            ip = address["ip"] if isinstance(address["ip"], str) else socket.inet_ntoa(struct.pack("<I", address["ip"]))
            hostname = address.get("hostname", "")
            return cls(int(node[-10:]), f"{ip}:{int(address['port'])}", f"{hostname}:{address['port']}")
        except (ValueError, KeyError, TypeError, AttributeError, struct.error) as error:
            raise _unexpected(node, f"the info of a master ({error})") from error


def _replica_address(node: str, data: bytes) -> str:
    """Return the `ip:port` in the data of a child of `log_replicas`."""
    pid, at, address = data.decode(errors="replace").partition("@")
    if not at or not pid.startswith("log-replica("):
        raise _unexpected(f"log_replicas/{node}", f"a log replica: {data[:100]!r}")
    return address


def _unexpected(node: str, expected: str) -> UnexpectedAnswer:
    hint = "check that the zk path is that of the Mesos masters"
    return UnexpectedAnswer(f"the znode {node} does not contain {expected}", hint)


@dataclass(frozen=True)
class Election:
    """The znodes of the election at one moment, sorted by sequence number.

    `replicas`: for each log replica, the `ip:port` of its master.
    """

    masters: tuple[MasterRecord, ...] = ()
    replicas: tuple[str, ...] = ()

    @property
    def leader(self) -> MasterRecord | None:
        """The leading master according to ZooKeeper; None if no master is registered."""
        return self.masters[0] if self.masters else None

    @classmethod
    def parse(cls, masters: Mapping[str, bytes], replicas: Mapping[str, bytes]) -> Election:
        """Parse the data of the children of `/mesos` and of `/mesos/log_replicas`, by name. Other children are ignored.

        Raises `UnexpectedAnswer` if the data was not written by Mesos.
        """
        return cls(
            tuple(MasterRecord.parse(node, masters[node]) for node in sorted(masters) if _MASTER.fullmatch(node)),
            tuple(_replica_address(node, replicas[node]) for node in sorted(replicas) if _REPLICA.fullmatch(node)),
        )


def read_election(zookeeper: KazooClient, path: str = "/mesos") -> Election:
    """Read the znodes of the election below `path`, as in `zk://…/mesos`. If it does not exist, the result is empty."""
    return Election.parse(read_children(zookeeper, path), read_children(zookeeper, f"{path}/log_replicas"))


# masters


@dataclass(frozen=True)
class MasterView:
    """What one master reports about itself and the leader. Addresses are `host:port`, as the master writes them."""

    address: str
    version: str
    leader: str | None  # None: the master knows no leader
    elected: datetime | None  # None: the master does not lead
    quorum: int | None
    recovered: bool  # whether it has recovered the registry
    uptime: timedelta | None

    @classmethod
    def of(cls, state: Mapping[str, Any], metrics: Mapping[str, float]) -> MasterView:
        """Parse a master's own `/master/state` and `/metrics/snapshot`."""
        leader, elected = state.get("leader"), state.get("elected_time")
        quorum = state.get("flags", {}).get("quorum")
        return cls(
            address=address_of(state["pid"]),
            version=state["version"],
            leader=address_of(leader) if leader else None,
            elected=datetime.fromtimestamp(elected, UTC) if elected else None,
            quorum=None if quorum is None else int(quorum),
            recovered=RECOVERED in metrics,
            uptime=uptime_of(metrics),
        )


def uptime_of(metrics: Mapping[str, float]) -> timedelta | None:
    """Return how long a master has run according to its metrics; None if they do not contain the uptime."""
    seconds = metrics.get("master/uptime_secs")
    return None if seconds is None else timedelta(seconds=seconds)


def address_of(pid: str) -> str:
    """Return `ip:port` of a libprocess pid such as `master@127.0.0.1:5050` or `slave(1)@127.0.0.1:5051`."""
    return pid.rpartition("@")[2]


# whether there is a working leader


def judge_masters(views: Mapping[str, MasterView | RunbookError], election: Election, *, quorum: int) -> list[Finding]:
    """Return the findings about the masters, problems first. A problem means that there is no reliable leader.

    `views`: the report of each master of the site, or the error if it does not answer, by host name. `quorum`: the
    quorum set in the parameters.
    """
    answering = {name: view for name, view in views.items() if isinstance(view, MasterView)}
    findings = [
        _warning(name, "the master does not answer", error.message, error.hint or "start it and read its log")
        for name, error in views.items()
        if isinstance(error, RunbookError)
    ]
    findings += _judge_agreement(answering, election)
    findings += _judge_log(len(views), election, quorum)
    if other := [f"{name}: {view.quorum}" for name, view in answering.items() if view.quorum not in (None, quorum)]:
        findings.append(
            Finding(
                "",
                "masters run with another quorum",
                f"{', '.join(other)}; expected {quorum}",
                "apply chapter 2, which sets /etc/mesos-master/quorum and restarts the masters in a safe order; with "
                "too small a quorum the log can split",
            )
        )
    findings += [
        Finding(
            name,
            "the elected master has not recovered the registry",
            "",
            "wait up to 60 s; after that it exits unless it has a quorum of log replicas",
        )
        for name, view in answering.items()
        if view.elected is not None and not view.recovered
    ]
    return sorted(findings, key=lambda finding: finding.severity is not Severity.PROBLEM)


def _warning(subject: str, cause: str, evidence: str, hint: str) -> Finding:
    return Finding(subject, cause, evidence, hint, Severity.WARNING)


def _judge_agreement(answering: Mapping[str, MasterView], election: Election) -> Iterator[Finding]:
    """Yield a finding for each disagreement between the masters and ZooKeeper about the leader."""
    if not answering:
        yield Finding("", "no master answers", "", "start the masters, one at a time, and read their logs")
        return
    # a redirect names the leader by hostname, the state by ip
    addresses = {record.name: record.address for record in election.masters}
    named = {name: addresses.get(view.leader, view.leader) for name, view in answering.items() if view.leader}
    if not named:
        hint = "check that ZooKeeper has a quorum, then wait about 10 s"
        yield Finding("", "no master knows a leader", "", hint)
    elif unaware := [name for name in answering if name not in named]:
        hint = "wait about 10 s; then check the connection to ZooKeeper"
        yield Finding(", ".join(unaware), "knows no leader, while other masters do", "", hint)
    if len(set(named.values())) > 1:
        evidence = ", ".join(f"{name} names {leader}" for name, leader in named.items())
        yield Finding("", "masters name different leaders", evidence, "wait about 10 s; then check their ZooKeeper")
    elected = [name for name, view in answering.items() if view.elected is not None]
    if len(elected) > 1:
        hint = (
            "wait for ZooKeeper's session time-out (10 s); then stop the one that ZooKeeper does not name, and start "
            "it again with chapter 2: the quorum may need it"
        )
        yield Finding("", f"{len(elected)} masters claim leadership", ", ".join(elected), hint)
    leader = election.leader
    if leader is None:
        hint = "check that ZooKeeper answers and that /etc/mesos/zk names it"
        yield Finding("", "no master is registered in ZooKeeper", "", hint)
        return
    if former := sorted({address for address in named.values() if address != leader.address}):
        evidence = f"{', '.join(former)} instead of {leader.address} ({leader.znode})"
        hint = "wait about 10 s, until the session of the former leader expires"
        yield Finding("", "masters name a leader that ZooKeeper does not", evidence, hint)
    if not any(answering[name].address == leader.address for name in elected):
        hint = "check that this machine reaches that address, and read the log of its mesos-master"
        yield Finding("", "the elected master does not act as the leader", leader.address, hint)


def _judge_log(masters: int, election: Election, quorum: int) -> Iterator[Finding]:
    """Yield the findings about the replicas of the registry's log. `masters`: the number of masters of the site."""
    replicas = Counter(election.replicas)
    online = f"{len(replicas)} of {masters} log replicas online"
    if len(replicas) < quorum:
        yield Finding(
            "",
            "the masters' replicated log has no quorum",
            f"{online}, quorum needs {quorum}; the leader exits within 60 s or at the next write",
            "start the other masters; check that each announces an address (--ip) that the others reach",
        )
    elif len(replicas) < masters:
        yield _warning("", "log replicas are missing", online, "start the missing master; check the --ip of each")
    for address, count in replicas.items():
        if count > 1:
            hint = "wait for the session time-out (10 s) of the master that ran there before"
            yield _warning("", "a master announces several log replicas", f"{address}: {count}", hint)
    strangers = sorted(replicas.keys() - {record.address for record in election.masters})
    if strangers and election.masters:
        hint = "wait until its session expires; an extra master can corrupt the log"
        yield _warning("", "a log replica has no registered master", ", ".join(strangers), hint)
