"""Fixtures for contract tests. They run against the doubles, or against real programs that environment variables name.

RUNBOOK_CONTRACT_MASTER, RUNBOOK_CONTRACT_SLAVE (base URLs) and RUNBOOK_CONTRACT_ZK (a connect string with the path of
the masters, `host:port,.../mesos`) name a cluster of real Mesos 0.28 that has a slave with 0.5 CPUs, 256 MB and a few
free ports. Other frameworks may run there: the tests look only at their own tasks, and remove only their own
frameworks.

RUNBOOK_CONTRACT_MARATHON, and optionally RUNBOOK_CONTRACT_MARATHON_STANDBY (base URLs), name a real Marathon 1.1.1 over
at least two slaves with 0.5 CPUs, 256 MB and ten free ports, whose hosts have `python3` and can reach this machine.

Otherwise the doubles run on the loopback interface, with a ZooKeeper in the lab's engine, or the one in
RUNBOOK_CONTRACT_ZOOKEEPER (`host:port`). The commands of real programs replace the doubles (programs.py).
"""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest
import requests
from kazoo.client import KazooClient

from rehearsal_support.clusters import Cluster, Json, Workload, is_roomy, unique, zookeeper
from rehearsal_support.daemons import Mesos, eventually
from rehearsal_support.framework import Framework, task
from rehearsal_support.marathons import Contract, Instance, Marathons, over_mesos

__all__ = [
    "cluster",
    "contract",
    "marathon",
    "marathons",
    "mesos",
    "without_mesos",
    "workload",
    "zookeeper_for_doubles",
]


@pytest.fixture(scope="session")
def zookeeper_for_doubles() -> Iterator[str]:
    """`host:port` of a ZooKeeper for the doubles."""
    given = os.environ.get("RUNBOOK_CONTRACT_ZOOKEEPER")
    if given:
        yield given
    else:
        with zookeeper() as address:
            yield address


# Mesos


@pytest.fixture(scope="session")
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The Mesos under test: a leader, a standby if there is one, and a slave."""
    given = {name: os.environ.get(f"RUNBOOK_CONTRACT_{name}") for name in ("MASTER", "SLAVE", "ZK")}
    if all(given.values()):
        yield _real_cluster(*map(str, given.values()))
        return
    with Mesos(request.getfixturevalue("zookeeper_for_doubles"), tmp_path_factory.mktemp("contract")) as mesos:
        for _ in range(3):
            mesos.master(quorum=2)
        slave = mesos.slave("--attributes=rack:r1")
        mesos.registered(1)
        leader = mesos.leader()
        standby = next(master for master in mesos.masters if master is not leader)
        yield Cluster(leader.url, standby.answers().url, slave.url, mesos.zookeeper + mesos.path)


def _real_cluster(master: str, slave: str, connect_string: str) -> Cluster:
    answer = requests.get(f"{master.rstrip('/')}/redirect", allow_redirects=False, timeout=10)
    leader = "http:" + answer.headers["Location"]
    client = KazooClient(connect_string)
    client.start()
    infos = [
        json.loads(client.get(f"/{name}")[0]) for name in client.get_children("/") if name.startswith("json.info_")
    ]
    client.stop()
    client.close()
    urls = [f"http://{info['address']['ip']}:{info['address']['port']}" for info in infos]
    pid = requests.get(f"{leader}/state", timeout=10).json()["pid"]
    standbys = [url for url in urls if url.removeprefix("http://") != pid.partition("@")[2]]
    return Cluster(leader, standbys[0] if standbys else None, slave.rstrip("/"), connect_string)


@pytest.fixture(scope="session")
def workload(cluster: Cluster) -> Iterator[Workload]:
    name = unique("workload")
    tag = name.rpartition("-")[2]
    with Framework(cluster.leader, name=name) as framework:
        agents = {slave["pid"]: slave["id"] for slave in cluster.leader_json("/slaves")["slaves"]}
        agent = agents[cluster.agent_pid]
        offer = framework.offer(lambda offer: offer["agent_id"]["value"] == agent and is_roomy(offer))
        ranges = next(r["ranges"]["range"] for r in offer["resources"] if r["name"] == "ports")
        port = ranges[0]["begin"]
        running, failed, finished = f"run.{tag}", f"fail.{tag}", f"finish.{tag}"
        discovery = {
            "visibility": "FRAMEWORK",
            "name": "run",
            "ports": {"ports": [{"number": port, "protocol": "tcp"}]},
        }
        framework.launch(
            offer,
            task(running, "exec sleep 100000", ports=(port,), discovery=discovery),
            task(failed, "exit 3"),
            task(finished, "exit 0"),
        )
        framework.call("SUPPRESS")  # leave the rest to the other tests
        for task_id, state in ((running, "TASK_RUNNING"), (failed, "TASK_FAILED"), (finished, "TASK_FINISHED")):
            framework.status(task_id, state)
        eventually(
            lambda: len(_completed_tasks(cluster, framework)) == 2,
            "the master moves acknowledged tasks to the completed",
        )
        yield Workload(framework, name, agent, running, failed, port)


def _completed_tasks(cluster: Cluster, framework: Framework) -> list[Json]:
    frameworks = cluster.leader_json("/frameworks")["frameworks"]
    tasks: list[Json] = next(known["completed_tasks"] for known in frameworks if known["id"] == framework.id)
    return tasks


@pytest.fixture
def mesos(zookeeper_for_doubles: str, tmp_path: Path) -> Iterator[Mesos]:
    """Doubles for a single test, none of which is started yet."""
    with Mesos(zookeeper_for_doubles, tmp_path) as mesos:
        yield mesos


# Marathon


@pytest.fixture(scope="session")
def contract(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Contract]:
    """The Marathon under test. The doubles have slaves with the hostnames 127.0.0.1 to 127.0.0.3."""
    given, standby = (os.environ.get(f"RUNBOOK_CONTRACT_MARATHON{suffix}") for suffix in ("", "_STANDBY"))
    if given:
        yield Contract(Instance(given), Instance(standby) if standby else None, slaves=2)
        return
    directory = tmp_path_factory.mktemp("marathon")
    with over_mesos(request.getfixturevalue("zookeeper_for_doubles"), directory, slaves=3) as marathons:
        for _ in range(2):
            marathons.instance()
        yield Contract(marathons.leader(), marathons.standby(), slaves=3)


@pytest.fixture
def marathon(contract: Contract) -> Iterator[Instance]:
    """The leader. The apps and groups of the test are removed after it."""
    yield contract.leader
    root = contract.leader.get("/v2/groups")
    for kind in ("apps", "groups"):
        for member in root[kind]:
            if member["id"].startswith("/contract-"):
                contract.leader.ask("DELETE", f"/v2/{kind}{member['id']}", force="true")
    contract.leader.settle()


@pytest.fixture
def marathons(zookeeper_for_doubles: str, tmp_path: Path) -> Iterator[Marathons]:
    """A master and two slaves for a single test. No Marathon is started yet."""
    with over_mesos(zookeeper_for_doubles, tmp_path, slaves=2) as marathons:
        yield marathons


@pytest.fixture
def without_mesos(zookeeper_for_doubles: str, tmp_path: Path) -> Iterator[Marathons]:
    """Marathons without a Mesos."""
    with Mesos(zookeeper_for_doubles, tmp_path) as mesos, Marathons(mesos) as marathons:
        yield marathons
