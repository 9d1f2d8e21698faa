"""The Mesos cluster that contract tests ask, and a ZooKeeper for the doubles."""

import subprocess
import tempfile
import uuid
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import requests
from kazoo.client import KazooClient

import rehearsal as labs
from rehearsal import image
from rehearsal_support.daemons import free_port
from rehearsal_support.framework import Framework
from rehearsal_support.programs import real_command

Json = dict[str, Any]
ZOO_CFG = """tickTime=1000
dataDir={directory}
clientPort={port}
clientPortAddress=127.0.0.1
maxClientCnxns=0
admin.enableServer=false
# On a busy disk, an fsync can outlast the short sessions of the tests.
forceSync=no
"""
IN_A_CONTAINER = """
mkdir /tmp/zookeeper
cat >/tmp/zookeeper/zoo.cfg <<'END'
{config}END
/usr/hdp/2.4.0.0-169/zookeeper/bin/zkServer.sh start /tmp/zookeeper/zoo.cfg
exec sleep 3600
"""


@contextmanager
def zookeeper(port: int | None = None) -> Iterator[str]:
    """Run a ZooKeeper apart from the lab's nodes, and yield its `host:port`."""
    port = port or free_port()
    command = real_command("zookeeper")
    with _as_process(command, port) if command else _in_a_container(port):
        client = KazooClient(f"127.0.0.1:{port}")
        client.start(timeout=60)
        client.stop()
        client.close()
        yield f"127.0.0.1:{port}"


@contextmanager
def _as_process(command: list[str], port: int) -> Iterator[None]:
    with tempfile.TemporaryDirectory(prefix="zookeeper-") as directory:
        config = Path(directory, "zoo.cfg")
        config.write_text(ZOO_CFG.format(directory=directory, port=port), encoding="utf-8")
        with subprocess.Popen([*command, config], cwd=directory, stdout=subprocess.DEVNULL) as process:
            try:
                yield
            finally:
                process.kill()


@contextmanager
def _in_a_container(port: int) -> Iterator[None]:
    """Run the ZooKeeper of the node image."""
    script = IN_A_CONTAINER.format(config=ZOO_CFG.format(directory="/tmp/zookeeper", port=port))
    with labs.attach() or labs.up() as lab:
        container = lab.engine.client.containers.run(
            image.ensure(lab.engine, lab.directory, lambda stage: None),
            ["/bin/sh", "-c", script],
            detach=True,
            remove=True,
            init=True,
            network_mode="host",
        )
        try:
            yield
        finally:
            container.kill()


def unique(name: str) -> str:
    """Return a name that no other run uses."""
    return f"{name}-{uuid.uuid4().hex[:12]}"


def is_roomy(offer: Json) -> bool:
    """Return whether an offer has room for the tasks of a test. A busy slave may offer less."""
    amounts = {resource["name"]: resource for resource in offer["resources"]}
    needed = {"cpus": 0.5, "mem": 128}
    scalars = all(amounts.get(name, {}).get("scalar", {}).get("value", 0) >= least for name, least in needed.items())
    return scalars and "ports" in amounts


def answer_to(
    master: str, method: str, path: str, body: str = "", headers: Mapping[str, str] | None = None
) -> tuple[int, dict[str, str], str]:
    """Send a request with only these headers. Return status, headers (in lower case, without Date) and body."""
    connection = HTTPConnection(urlsplit(master).netloc, timeout=30)
    connection.request(method, path, body or None, dict(headers or {}))
    response = connection.getresponse()
    received = {name.lower(): value for name, value in response.getheaders() if name != "Date"}
    text = response.read().decode()
    connection.close()
    return response.status, received, text


@dataclass(frozen=True)
class Cluster:
    """The cluster under test, by base URLs. `standby` is None if it has a single master."""

    leader: str
    standby: str | None
    slave: str
    zookeeper: str  # host:port,.../path

    @property
    def agent_pid(self) -> str:
        return "slave(1)@" + self.slave.removeprefix("http://")

    def get(self, path: str) -> requests.Response:
        return requests.get(self.leader + path, timeout=10)

    def leader_json(self, path: str) -> Any:
        answer = self.get(path)
        assert answer.status_code == 200, answer.text
        assert answer.headers["Content-Type"] == "application/json"
        return answer.json()


@dataclass(frozen=True)
class Workload:
    """A framework with a running, a failed and a finished task, all acknowledged."""

    framework: Framework
    name: str  # of the framework
    agent: str
    running: str
    failed: str
    port: int
