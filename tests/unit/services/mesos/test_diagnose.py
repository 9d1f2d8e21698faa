"""Known failures and milestones in the recorded logs of real daemons, and the settings of a slave that will fail."""

from pathlib import Path

import pytest

from runbook.cluster.causes import logged
from runbook.engine.hosts import Hosts
from runbook.services.common.logs import (
    Milestones,
    Reached,
    as_extended,
    find_milestones,
    logged_lines,
    reached_milestones,
)
from runbook.services.mesos.flags import duration, slave_warnings
from runbook.services.mesos.log_causes import ANSWERS_LOST
from runbook.services.mesos.log_lines import ELECTION, REGISTRATION
from runbook.site.ports import PortRanges
from tests.support.hosts.local import LocalHost
from tests.support.logged_ids import logged_ids
from tests.support.recorded.mesos import payload, section, text
from tests.support.samples.mesos_site import site

DOCKER_FLAGS = payload("one-node/slave_state.json")["flags"]
PORTS, OPEN_PORTS = PortRanges([(8401, 8599), (8601, 9100)]), PortRanges([(8000, 9100)])
LOOPBACK = "mesos.bound-to-loopback"  # as the recorded slaves were


# known failures


@pytest.mark.parametrize(
    ("log", "failures"),
    [
        ("slave-incompatible-resources.log", [LOOPBACK, "mesos.slave-info-changed"]),
        ("slave-incompatible-hostname.log", [LOOPBACK, "mesos.slave-info-changed"]),
        ("slave-reregister-after-removal.log", [LOOPBACK, "mesos.slave-returned"]),
        ("slave-systemd-support-exit1.log", ["mesos.no-systemd"]),
        ("quorum-loss-leader-abort.log", ["mesos.registry-unwritable"]),
    ],
)
def test_failures_in_recorded_logs(log: str, failures: list[str]) -> None:
    assert logged_ids(text(f"three-masters/{log}").splitlines()) == failures


@pytest.mark.parametrize(
    ("heading", "failures"),
    [
        ("slave lost (75 s of missed pings) and removed, master side", ["mesos.slave-removed"]),
        ("registry write without quorum", ["mesos.registry-unwritable"]),
        ("elected without quorum for 60 s", ["mesos.registry-unreadable"]),
        ("ZooKeeper lost: leader", ["mesos.zookeeper-unreachable", "mesos.leadership-lost"]),
        ("ZooKeeper lost: slave", ["mesos.no-pings"]),  # with 'Current disk usage 12.01%'
        ("election, first leader (master0)", []),
        ("election, a standby (master1) at start", []),
        ("standby taking over (master1), incl. slave re-registration", []),
        ("slave first registration, slave side", []),
        ("slave first registration, master side", []),
        ("master failover, slave side (slave1)", []),
        ("slave stops / comes back, master side", []),
        ("slave restart with recovery, slave side", []),
        ("new slave id at the same address (after rm -f meta/slaves/latest)", []),
        ("SIGUSR1 to a slave", []),
    ],
)
def test_failures_in_recorded_lines(heading: str, failures: list[str]) -> None:
    assert logged_ids(section(heading)) == failures


# not recorded: the wording is that of the sources in KnownCause.source
@pytest.mark.parametrize(
    ("line", "failure"),
    [
        (
            "E0607 10:00:00.000000  1 slave.cpp:3773] Container 'c' for executor 'e' of framework 'f' failed to start: "
            "None of the enabled containerizers (mesos) could create a container for the provided TaskInfo",
            "app.no-containerizer",
        ),
        (
            "I0607 10:00:00.000000  1 slave.cpp:4351] Terminating executor 'e' of framework f because it did not "
            "register within 1mins",
            "app.starts-too-slowly",
        ),
        (
            "docker: Error response from daemon: driver failed programming external connectivity on endpoint x: Bind "
            "for 0.0.0.0:8600 failed: port is already allocated.",
            "app.port-taken",
        ),
        ("Scheduler driver bound to loopback interface! Cannot communicate with remote master(s).", LOOPBACK),
        (
            "I0607 10:00:00.000000  1 slave.cpp:4374] Current disk usage 96.51%. Max allowed age: 0ns",
            "mesos.sandboxes-pruned",
        ),
        ("Duplicate flag 'port' on command line", "mesos.flag-twice"),
        ("Failed to load unknown flag 'ip.bak'", "mesos.unknown-flag"),
        ("Failed to parse docker version: Invalid version component 24+dfsg1", "mesos.docker-version-unreadable"),
        ("Incompatible agent info detected.", "mesos.slave-info-changed"),
    ],
)
def test_failures_in_documented_lines(line: str, failure: str) -> None:
    assert logged_ids([line]) == [failure]
    assert logged_ids([f"Jun  7 09:28:11 A5-302 mesos-slave[4711]: {line}"]) == [failure]


def test_a_failure_may_need_several_lines() -> None:
    line = "I0607 master.cpp:1980] Framework f at scheduler-x@127.0.0.1:1 already registered, resending acknowledgement"
    assert list(logged([line] * 2, [ANSWERS_LOST])) == []
    assert list(logged([line] * 3, [ANSWERS_LOST])) == [(ANSWERS_LOST, line)]


# milestones


def test_milestones_of_a_leader_and_of_a_standby() -> None:
    leader = find_milestones(section("election, first leader (master0)"), ELECTION)
    assert leader.keys() == ELECTION.keys()
    assert leader["names the leader"] == "master@127.0.0.1:15050"
    assert leader["has the registry"] == "Recovered 0 slaves from the Registry"
    standby = find_milestones(section("election, a standby (master1) at start"), ELECTION)
    assert ELECTION.keys() - standby.keys() == {"is elected", "has the registry"}


def test_the_election_lines_of_the_document_are_milestones() -> None:
    # document 2.2.7
    lines = [
        "contender.cpp:147] Joining the ZK group",
        "contender.cpp:263] New candidate (id='38') has entered the contest for leadership",
        "detector.cpp:479] A new leading master (UPID=master@10.142.233.155:8150) is detected",
        "master.cpp:1711] The newly elected leader is master@10.142.233.155:8150 with id "
        "4c57ed91-e91c-4187-ae82-95bb56ce8c5d",
    ]
    assert list(find_milestones(lines, ELECTION)) == list(ELECTION)[:4]


def test_the_last_registration_of_a_slave_counts() -> None:
    first = section("slave first registration, slave side")
    assert find_milestones(first, REGISTRATION)["is registered"] == "master@127.0.0.1:15050"
    for later in ("slave restart with recovery, slave side", "master failover, slave side (slave1)"):
        reached = find_milestones(first + section(later), REGISTRATION)
        assert reached.keys() == REGISTRATION.keys()
        assert reached["is registered"] == "master@127.0.0.1:15051"


@pytest.mark.parametrize(
    ("program", "heading", "milestones"),
    [
        ("mesos-master", "election, first leader (master0)", ELECTION),
        ("mesos-master", "election, a standby (master1) at start", ELECTION),
        ("mesos-slave", "slave first registration, slave side", REGISTRATION),
    ],
)
def test_grep_on_the_host_finds_the_lines_of_the_milestones(
    host: LocalHost, tmp_path: Path, program: str, heading: str, milestones: Milestones
) -> None:
    lines = ["I1124 19:45:56.1 1 http.cpp:312] HTTP GET for /state", *section(heading)]
    (tmp_path / f"{program}.INFO").write_text("\n".join(lines))
    logged = logged_lines(host.facts(), str(tmp_path), program, milestones.values())
    assert find_milestones(logged, milestones) == find_milestones(lines, milestones)
    assert "HTTP GET" not in "".join(logged)


def test_a_missing_log_is_a_problem_and_one_without_milestones_is_not(
    host: LocalHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Hosts, "reading", lambda *_: host.facts())
    hosts = Hosts.of(site()).only("node1")
    (tmp_path / "mesos-slave.INFO").write_text("I1124 another line\n")
    assert reached_milestones(hosts, str(tmp_path), "mesos-slave", REGISTRATION) == {"node1": Reached({})}
    missing = reached_milestones(hosts, str(tmp_path), "mesos-master", ELECTION)
    assert missing == {"node1": Reached({}, "no mesos-master.INFO yet")}


def test_patterns_are_rewritten_for_grep() -> None:
    for pattern in (*ELECTION.values(), *REGISTRATION.values()):
        assert not any(form in as_extended(pattern.pattern) for form in ("(?", "\\d", "\\S"))


# settings of a slave


@pytest.mark.parametrize(
    ("flags", "ports", "warning"),
    [
        ({"containerizers": "mesos"}, PORTS, "no Docker tasks"),
        ({"executor_registration_timeout": "1mins"}, PORTS, "within 1mins"),
        ({"work_dir": "/tmp/mesos"}, PORTS, "systemd-tmpfiles"),
        ({}, PortRanges([(9000, 9200)]), "[9101-9200]"),
        ({}, PortRanges(), "no ports"),
    ],
)
def test_settings_that_will_fail_are_reported(flags: dict[str, str], ports: PortRanges, warning: str) -> None:
    assert list(slave_warnings(DOCKER_FLAGS, ports=PORTS, open_ports=OPEN_PORTS)) == []
    (only,) = slave_warnings(DOCKER_FLAGS | flags, ports=ports, open_ports=OPEN_PORTS)
    assert warning in only


@pytest.mark.parametrize(("value", "seconds"), [("5mins", 300), ("1.5hrs", 5400), ("1weeks", 604800), ("0ns", 0)])
def test_durations(value: str, seconds: float) -> None:
    assert duration(value).total_seconds() == seconds


@pytest.mark.parametrize("value", ["5", "5 m", "mins", ""])
def test_invalid_durations(value: str) -> None:
    with pytest.raises(ValueError, match="duration"):
        duration(value)


def test_a_lost_zookeeper_is_no_cause_once_the_daemon_has_connected_again() -> None:
    lost = section("ZooKeeper lost: leader")
    connected = "group.cpp:349] Group process (group(1)@127.0.0.1:15061) connected to ZooKeeper"
    assert "mesos.zookeeper-unreachable" not in logged_ids([*lost, connected])
    assert "mesos.zookeeper-unreachable" in logged_ids([*lost, connected, *lost])
