"""The znodes of mesos-masters 0.28, as recorded."""

import json
import re
import socket
import struct
from collections.abc import Iterator
from typing import Any

import pytest
from kazoo.client import KazooClient
from rehearsal_support.clusters import Cluster
from rehearsal_support.recordings import recorded
from rehearsal_support.shapes import Shape

RECORDED = [
    json.loads(entry["data_utf8"])
    for entry in recorded("three-masters/zookeeper_mesos.json")[0]
    if "json.info_" in entry["path"]
]


@pytest.fixture
def zookeeper(cluster: Cluster) -> Iterator[KazooClient]:
    """A client whose root is the masters' path."""
    client = KazooClient(cluster.zookeeper)
    client.start()
    yield client
    client.stop()
    client.close()


def candidates(zookeeper: KazooClient) -> dict[str, Any]:
    names = sorted(name for name in zookeeper.get_children("/") if name.startswith("json.info_"))
    return {name: json.loads(zookeeper.get(f"/{name}")[0]) for name in names}


def test_candidates_are_ephemeral_and_sequential(zookeeper: KazooClient) -> None:
    for name, info in candidates(zookeeper).items():
        assert re.fullmatch(r"json\.info_[0-9]{10}", name)
        assert list(Shape.of(RECORDED).differences(info)) == []
        assert zookeeper.get(f"/{name}")[1].ephemeralOwner != 0
        assert info["pid"] == f"master@{info['address']['ip']}:{info['address']['port']}"
    for info in [*RECORDED, *candidates(zookeeper).values()]:
        assert socket.inet_ntoa(struct.pack("<I", info["ip"])) == info["address"]["ip"]


def test_the_candidate_with_the_lowest_sequence_leads(cluster: Cluster, zookeeper: KazooClient) -> None:
    first = next(iter(candidates(zookeeper).values()))
    assert first["pid"] == cluster.leader_json("/state")["leader"]


def test_each_master_has_a_replica_of_the_log(zookeeper: KazooClient) -> None:
    names = zookeeper.get_children("/log_replicas")
    assert all(re.fullmatch(r"[0-9]{10}", name) for name in names)
    replicas = {zookeeper.get(f"/log_replicas/{name}")[0].decode() for name in names}
    masters = {info["pid"] for info in candidates(zookeeper).values()}
    assert replicas == {pid.replace("master@", "log-replica(1)@") for pid in masters}
