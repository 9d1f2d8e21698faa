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

import json
import re
import socket
import struct
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Any

from kazoo.client import KazooClient

from runbook.errors import RunbookError, UnexpectedAnswer
from runbook.services.common.zookeeper_session import read_children
from runbook.services.mesos import election_causes as causes
from runbook.views.findings import Finding, Severity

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
            raise _build_znode_error(node, f"the info of a master ({error})") from error


def _parse_replica_address(node: str, data: bytes) -> str:
    """Return the `ip:port` in the data of a child of `log_replicas`."""
    pid, at, address = data.decode(errors="replace").partition("@")
    if not at or not pid.startswith("log-replica("):
        raise _build_znode_error(f"log_replicas/{node}", f"a log replica: {data[:100]!r}")
    return address


def _build_znode_error(node: str, expected: str) -> UnexpectedAnswer:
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
            tuple(
                _parse_replica_address(node, replicas[node]) for node in sorted(replicas) if _REPLICA.fullmatch(node)
            ),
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
    findings = [causes.silent(name, error) for name, error in views.items() if isinstance(error, RunbookError)]
    findings += _judge_agreement(answering, election)
    findings += _judge_log(len(views), election, quorum)
    if other := [f"{name}: {view.quorum}" for name, view in answering.items() if view.quorum not in (None, quorum)]:
        findings.append(causes.OTHER_QUORUM.finding("", f"{', '.join(other)}; expected {quorum}"))
    for name, view in answering.items():
        if view.elected is not None and not view.recovered:
            findings.append(causes.RECOVERING.finding(name, ""))
    return sorted(findings, key=lambda finding: finding.severity is not Severity.PROBLEM)


def _judge_agreement(answering: Mapping[str, MasterView], election: Election) -> Iterator[Finding]:
    """Yield a finding for each disagreement between the masters and ZooKeeper about the leader."""
    if not answering:
        yield causes.NONE_ANSWERS.finding("", "")
        return
    # a redirect names the leader by hostname, the state by ip
    addresses = {record.name: record.address for record in election.masters}
    named_leaders = {name: addresses.get(view.leader, view.leader) for name, view in answering.items() if view.leader}
    if not named_leaders:
        yield causes.NONE_KNOWS.finding("", "")
    elif unaware := [name for name in answering if name not in named_leaders]:
        yield causes.UNAWARE.finding(", ".join(unaware), "")
    if len(set(named_leaders.values())) > 1:
        yield causes.DISAGREE.finding("", ", ".join(f"{name} names {leader}" for name, leader in named_leaders.items()))
    elected = [name for name, view in answering.items() if view.elected is not None]
    if len(elected) > 1:
        yield replace(causes.SEVERAL.finding("", ", ".join(elected)), cause=f"{len(elected)} masters claim leadership")
    leader = election.leader
    if leader is None:
        yield causes.UNREGISTERED.finding("", "")
        return
    if former := sorted({address for address in named_leaders.values() if address != leader.address}):
        yield causes.FORMER.finding("", f"{', '.join(former)} instead of {leader.address} ({leader.znode})")
    if not any(answering[name].address == leader.address for name in elected):
        yield causes.PASSIVE.finding("", leader.address)


def _judge_log(masters: int, election: Election, quorum: int) -> Iterator[Finding]:
    """Yield the findings about the replicas of the registry's log. `masters`: the number of masters of the site."""
    replicas = Counter(election.replicas)
    online = f"{len(replicas)} of {masters} log replicas online"
    if len(replicas) < quorum:
        evidence = f"{online}, quorum needs {quorum}; the leader exits within 60 s or at the next write"
        yield causes.NO_LOG_QUORUM.finding("", evidence)
    elif len(replicas) < masters:
        yield causes.REPLICAS_MISSING.finding("", online)
    for address, count in replicas.items():
        if count > 1:
            yield causes.REPLICA_TWICE.finding("", f"{address}: {count}")
    strangers = sorted(replicas.keys() - {record.address for record in election.masters})
    if strangers and election.masters:
        yield causes.STRANGER.finding("", ", ".join(strangers))
