"""What the daily check foresees for ZooKeeper: connections, znodes, and a reboot."""

from collections.abc import Mapping

import pytest

from runbook.cluster.causes.thresholds import Thresholds
from runbook.hosts.facts import FactUnknown, Unknown
from runbook.hosts.facts.files import FileTree
from runbook.services.common.rules.starting import at_boot
from runbook.services.marathon.instances.checks import StoredState
from runbook.services.zookeeper.client import parse_srvr
from runbook.services.zookeeper.ensemble import Ensemble, EnsembleMember
from runbook.services.zookeeper.questions import MemberLoad, connections, member_loads, zookeeper_ensemble
from runbook.services.zookeeper.rules import load, quorum
from runbook.services.zookeeper.rules.daemon import ZooKeeperOnHost
from runbook.site import Site
from tests.support.models.cluster import ModelCluster
from tests.support.recorded.zookeeper import HADOOP, ZOO_CFG, recorded, running_member, site

STATS = parse_srvr(recorded("zookeeper-3.4.6/leader.srvr.txt"))


def with_marathon() -> Site:
    plain = site()
    hosts = [host.model_copy(update={"roles": ("zookeeper", "marathon")}) for host in plain.hosts]
    return plain.model_copy(update={"hosts": tuple(hosts)})


def cluster(clients: int, sizes: Mapping[str, int], **limits: float) -> ModelCluster:
    members = (EnsembleMember("node1", STATS), EnsembleMember("node2", problem="it has no quorum"))
    stat = "".join(f" /10.0.0.9:{port}[1](queued=0,recved=1,sent=1)\n" for port in range(clients))
    answers = {
        zookeeper_ensemble: Ensemble(members),
        member_loads: {"node1": MemberLoad(7, connections(stat))},
        load.stored_state: StoredState(sizes),
    }
    return ModelCluster(with_marathon(), {"node1": running_member()}, answers, limits=Thresholds(**limits))


def test_connections_are_counted_by_client() -> None:
    stat = recorded("zookeeper-3.4.6/standalone.stat.txt")
    assert connections(stat) == {"192.0.2.4": 1}  # the other connection is that of the question
    assert connections("") == {}


def test_findings_about_the_ensemble() -> None:
    busy = cluster(50, {"group:root": 950 * 1024, "app:x": 500 * 1024, "task:y": 90})
    findings = [
        item for rule in (load.connections, quorum.quorum, load.znodes, load.sizes) for item in busy.found(rule)
    ]
    assert [(item.subject, item.severity.value, item.evidence) for item in findings] == [
        ("node1", "warning", "50 connections from 10.0.0.9"),
        ("node2", "problem", "it has no quorum"),
        ("", "problem", "group:root: 950 kB of 1024 kB"),
        ("", "warning", "app:x: 500 kB of 1024 kB"),
    ]
    calm = cluster(0, {"group:root": 9})
    assert [calm.found(rule) for rule in (load.connections, load.znodes, load.sizes)] == [[], [], []]
    assert [item.cause for item in cluster(0, {}, znodes=1, ephemeral_znodes=1).found(load.znodes)] == [
        "ZooKeeper has many znodes",
        "ZooKeeper has many ephemeral znodes",
    ]


@pytest.mark.parametrize(
    ("setting", "clients", "count"), [("", 59, 0), ("", 60, 1), ("maxClientCnxns=0", 99, 0), ("maxClientCnxns=2", 2, 1)]
)
def test_a_client_at_the_limit_of_the_member(setting: str, clients: int, count: int) -> None:
    reading = cluster(clients, {})
    reading.models["node1"].write(ZOO_CFG, HADOOP + setting)
    assert len(reading.found(load.connection_limit, "node1")) == count


def test_the_members_that_a_reboot_leaves_down() -> None:
    hosts = {name: running_member() for name in ("node1", "node2", "node3")}
    hosts["node1"].write("/etc/rc.local", "zkServer.sh start", mode=0o755)
    hosts["node3"].given[FileTree] = Unknown("it hangs")
    reading, rule = ModelCluster(site(), hosts), at_boot(ZooKeeperOnHost)
    assert reading.found(rule, "node1") == []
    (finding,) = reading.found(rule, "node2")
    assert "zookeeper.start_at_boot: true" in finding.hint
    assert finding.hint.endswith("restarts one member at a time")
    with pytest.raises(FactUnknown, match="it hangs"):
        reading.found(rule, "node3")
