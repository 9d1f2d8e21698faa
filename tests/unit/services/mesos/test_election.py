"""Who leads and whether that leader works, by recorded answers of masters and ZooKeeper in good and bad moments."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

from runbook.errors import EndpointUnreachable, RunbookError, UnexpectedAnswer
from runbook.services.mesos.election import (
    Election,
    MasterRecord,
    MasterView,
    judge_masters,
    read_election,
)
from runbook.views.findings import Finding, Severity
from tests.support.recorded.mesos import election, payload, znodes

Views = dict[str, MasterView | RunbookError]

DOWN = EndpointUnreachable("http://127.0.0.1:15050: Connection refused", "check that the service runs")


def view(state: str, metrics: str = "nonleader1_metrics_snapshot") -> MasterView:
    return MasterView.of(payload(f"three-masters/{state}.json"), payload(f"three-masters/{metrics}.json"))


LEADER = view("leader_state", "leader_metrics_snapshot")
STANDBY = view("nonleader1_state")
OTHER_STANDBY = replace(STANDBY, address="127.0.0.1:15052")
UNAWARE = view("nonleader_state_no-leader-known")
HEALTHY: Views = {"m0": LEADER, "m1": STANDBY, "m2": OTHER_STANDBY}


def without(*addresses: str) -> Election:
    """The recorded election after the sessions of these masters ended."""
    return Election(
        tuple(record for record in election().masters if record.address not in addresses),
        tuple(address for address in election().replicas if address not in addresses),
    )


def problems(findings: list[Finding], severity: Severity = Severity.PROBLEM) -> str:
    return "\n".join(finding.summary for finding in findings if finding.severity is severity)


def warnings(findings: list[Finding]) -> str:
    """The findings of an election in which a leader works."""
    assert not problems(findings)
    return problems(findings, Severity.WARNING)


# znodes


def test_the_recorded_znodes() -> None:
    recorded = election()
    assert recorded.leader == MasterRecord(1, "127.0.0.1:15050", "localhost:15050")
    assert [record.znode for record in recorded.masters] == [f"json.info_000000000{number}" for number in (1, 2, 3)]
    assert list(recorded.replicas) == [f"127.0.0.1:1505{number}" for number in (0, 1, 2)]


def test_the_lowest_sequence_leads_in_any_order_of_the_children() -> None:
    children = dict(reversed(znodes("/mesos").items()))
    leader = Election.parse(children | {"json.info_0000000000": children["json.info_0000000003"]}, {}).leader
    assert leader is not None
    assert leader.address == "127.0.0.1:15052"


def test_the_ip_of_a_record_without_address_is_little_endian() -> None:
    info = json.loads(znodes("/mesos")["json.info_0000000001"])
    del info["address"]
    assert MasterRecord.parse("json.info_0000000001", json.dumps(info).encode()).address == "127.0.0.1:15050"
    info["ip"] = 198 + (51 << 8) + (100 << 16) + (11 << 24)
    assert MasterRecord.parse("json.info_0000000001", json.dumps(info).encode()).address == "198.51.100.11:15050"


@pytest.mark.parametrize("data", [b"", b"{}", b"[]", b"null", b'{"id": "x", "pid": "y", "ip": "z"}', b"\xff\x00"])
def test_znodes_with_other_content_are_named(data: bytes) -> None:
    with pytest.raises(UnexpectedAnswer, match=r"json\.info_0000000007"):
        MasterRecord.parse("json.info_0000000007", data)
    with pytest.raises(UnexpectedAnswer, match="log_replicas/0000000001"):
        Election.parse({}, {"0000000001": data})


class Znodes(KazooClient):  # type: ignore[misc]
    """The recorded znodes; `gone` disappears after it was listed."""

    def __init__(self, gone: str = "") -> None:
        self.gone = gone

    def get_children(self, path: str, *_: Any) -> list[str]:
        if not path.startswith("/mesos"):
            raise NoNodeError
        return list(znodes(path))

    def get(self, path: str, *_: Any) -> tuple[bytes, None]:
        if path == self.gone:
            raise NoNodeError
        directory, _, name = path.rpartition("/")
        return znodes(directory)[name], None


def test_an_election_is_read_from_zookeeper() -> None:
    assert read_election(Znodes()) == election()
    assert [record.sequence for record in read_election(Znodes("/mesos/json.info_0000000001")).masters] == [2, 3]
    assert read_election(Znodes(), "/elsewhere") == Election()


# views


def test_the_views_of_a_leader_and_of_a_standby() -> None:
    assert (
        MasterView(
            address="127.0.0.1:15050",
            version="0.28.0",
            leader="127.0.0.1:15050",
            elected=datetime(2026, 11, 24, 19, 45, 56, 781110, UTC),
            quorum=2,
            recovered=True,
            uptime=timedelta(seconds=177.625647104),
        )
        == LEADER
    )
    assert (STANDBY.leader, STANDBY.elected, STANDBY.recovered) == ("127.0.0.1:15050", None, False)


# whether a leader works


def test_three_healthy_masters_have_no_findings() -> None:
    assert judge_masters(HEALTHY, election(), quorum=2) == []


def test_after_a_failover_the_dead_master_is_a_warning() -> None:
    new = replace(view("leader_state_after-failover_orphan-task"), recovered=True)
    views: Views = {"m0": DOWN, "m1": new, "m2": replace(OTHER_STANDBY, leader=new.address)}
    findings = judge_masters(views, without("127.0.0.1:15050"), quorum=2)
    assert "m0: the master does not answer: http://127.0.0.1:15050: Connection refused" in warnings(findings)
    assert "2 of 3 log replicas online" in warnings(findings)
    assert findings[0].hint == DOWN.hint


def test_a_standby_that_names_the_former_leader_is_a_problem() -> None:
    # zk-loss-timeline.log: for 8 s after ZooKeeper returned
    views: Views = {"m0": DOWN, "m1": STANDBY, "m2": OTHER_STANDBY}
    findings = judge_masters(views, without("127.0.0.1:15050"), quorum=2)
    assert "127.0.0.1:15050 instead of 127.0.0.1:15051 (json.info_0000000002)" in problems(findings)


def test_a_lone_master_is_elected_but_does_not_work() -> None:
    # lone-master-timeline.log: state 200 with elected_time for 60 s, then exit 134
    lone = view("leader_state_elected-but-not-recovered")
    assert lone.elected is not None
    alone = without("127.0.0.1:15051", "127.0.0.1:15052")
    findings = judge_masters({"m0": lone, "m1": DOWN, "m2": DOWN}, alone, quorum=2)
    assert "1 of 3 log replicas online, quorum needs 2" in problems(findings)
    assert "m0: the elected master has not recovered the registry" in problems(findings)


def test_a_leader_that_lost_its_quorum_does_not_work() -> None:
    # quorum-loss-timeline.log: it answers normally until the next write
    remaining = without("127.0.0.1:15051", "127.0.0.1:15052")
    findings = judge_masters({"m0": LEADER, "m1": DOWN, "m2": DOWN}, remaining, quorum=2)
    assert "the masters' replicated log has no quorum" in problems(findings)


@pytest.mark.parametrize(
    ("views", "znodes", "problem"),
    [
        ({"m0": DOWN, "m1": UNAWARE, "m2": UNAWARE}, Election(), "no master knows a leader"),
        ({"m0": DOWN, "m1": UNAWARE, "m2": UNAWARE}, Election(), "no master is registered in ZooKeeper"),
        ({"m0": DOWN, "m1": DOWN}, Election(), "no master answers"),
        (HEALTHY | {"m2": UNAWARE}, election(), "m2: knows no leader, while other masters do"),
        (HEALTHY | {"m0": DOWN}, election(), "the elected master does not act as the leader: 127.0.0.1:15050"),
        (HEALTHY | {"m1": replace(STANDBY, quorum=1)}, election(), "with another quorum: m1: 1; expected 2"),
        (
            HEALTHY | {"m2": replace(OTHER_STANDBY, leader="127.0.0.1:15052")},
            election(),
            "m0 names 127.0.0.1:15050, m1 names 127.0.0.1:15050, m2 names 127.0.0.1:15052",
        ),
        (
            HEALTHY | {"m1": replace(STANDBY, elected=LEADER.elected, leader=STANDBY.address, recovered=True)},
            election(),
            "2 masters claim leadership: m0, m1",
        ),
    ],
)
def test_masters_without_a_working_leader(views: Views, znodes: Election, problem: str) -> None:
    assert problem in problems(judge_masters(views, znodes, quorum=2))


def test_a_leader_may_be_named_by_hostname() -> None:
    # a standby of 1.0 and later names it only in its redirect
    views = HEALTHY | {"m1": replace(STANDBY, leader="localhost:15050")}
    assert judge_masters(views, election(), quorum=2) == []


def test_log_replicas_of_stale_sessions_and_strangers_are_warnings() -> None:
    replicas = election().replicas
    twice = replace(election(), replicas=(*replicas, replicas[0]))
    text = "a master announces several log replicas: 127.0.0.1:15050: 2"
    assert text in warnings(judge_masters(HEALTHY, twice, quorum=2))
    stranger = replace(election(), replicas=(*replicas, "127.0.0.1:15059"))
    text = "a log replica has no registered master: 127.0.0.1:15059"
    assert text in warnings(judge_masters(HEALTHY, stranger, quorum=2))


def test_a_replica_that_is_announced_twice_counts_once() -> None:
    first = election().replicas[0]
    twice = Election(election().masters, (first, first))
    assert "1 of 3 log replicas online, quorum needs 2" in problems(judge_masters(HEALTHY, twice, quorum=2))


def test_problems_come_before_warnings_and_each_has_a_hint() -> None:
    findings = judge_masters({"m0": DOWN, "m1": STANDBY}, without("127.0.0.1:15050"), quorum=3)
    severities = [finding.severity for finding in findings]
    assert severities == sorted(severities)  # 'problem' < 'warning'
    assert set(severities) == {Severity.PROBLEM, Severity.WARNING}
    assert all(finding.hint for finding in findings)
