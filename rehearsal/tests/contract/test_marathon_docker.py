"""Docker apps, with a docker command that runs `sleep` (fake_docker.sh)."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from rehearsal_support.daemons import Mesos, eventually
from rehearsal_support.marathons import Instance, Marathons

pytestmark = pytest.mark.long(part="variants")

Json = dict[str, Any]


@pytest.fixture
def docker(tmp_path: Path) -> Path:
    """The docker command of a test."""
    link = tmp_path / "docker"
    link.symlink_to(Path(__file__).with_name("fake_docker.sh"))
    return link


@pytest.fixture
def marathon(zookeeper_for_doubles: str, tmp_path: Path, docker: Path) -> Iterator[Instance]:
    with Mesos(zookeeper_for_doubles, tmp_path / "mesos") as mesos:
        mesos.master()
        mesos.slave("--containerizers=docker,mesos", f"--docker={docker}")
        mesos.registered(1)
        with Marathons(mesos) as marathons:
            marathons.instance()
            yield marathons.leader()


def runs(docker: Path) -> list[str]:
    """Return the arguments of each `docker run`."""
    return [file.read_text() for file in sorted(Path(f"{docker}.d").glob("mesos-*.argv"))]


def test_a_bridged_app_gets_its_port_volume_and_environment(marathon: Instance, docker: Path) -> None:
    """The document's mysql, corrected."""
    container = {
        "type": "DOCKER",
        "docker": {
            "image": "t:1",
            "network": "BRIDGE",
            "portMappings": [{"containerPort": 3306, "hostPort": 0, "servicePort": 0, "protocol": "tcp"}],
        },
        "volumes": [{"containerPath": "/var/lib/mysql", "hostPath": "/opt/mysql", "mode": "RW"}],
    }
    app = {"id": "mysql", "cpus": 0.5, "mem": 128, "container": container, "env": {"MYSQL_DATABASE": "BucketList"}}
    (task,) = marathon.deploy(app)["tasks"]
    (port,) = task["ports"]
    assert 8401 <= port <= 9100
    assert task["ipAddresses"] == [{"ipAddress": "172.17.0.2", "protocol": "IPv4"}]
    (run,) = runs(docker)
    for part in (
        f"-p {port}:3306/tcp",
        "--net bridge",
        "--cpu-shares 512",
        f"--memory {128 * 2**20}",
        "-v /opt/mysql:/var/lib/mysql:rw",
        "-e MYSQL_DATABASE=BucketList",
        f"-e PORT_3306={port}",
        "-e MARATHON_APP_DOCKER_IMAGE=t:1",
    ):
        assert part in run
    assert re.search(r"--name mesos-\S+-S0\.[0-9a-f-]{36} t:1$", run)
    assert "--entrypoint" not in run, "the image's own command"


def test_an_app_without_a_network_uses_that_of_the_host(marathon: Instance, docker: Path) -> None:
    """The document's centos-marathon."""
    container = {"type": "DOCKER", "docker": {"image": "t:1"}}
    command = "while sleep 10; do date -u +%T; done"
    app = {"id": "centos-marathon", "container": container, "instances": 3, "cpus": 0.1, "mem": 32, "cmd": command}
    tasks = marathon.deploy({**app, "uris": []})["tasks"]
    assert len({task["ports"][0] for task in tasks}) == 3
    assert len(runs(docker)) == 3
    for run in runs(docker):
        assert "--net host" in run
        assert run.strip().endswith(f"t:1 -c {command}")


def test_a_missing_image_is_the_last_task_failure(marathon: Instance) -> None:
    app = {"id": "none", "cpus": 0.1, "mem": 32, "container": {"docker": {"image": "none:1"}}, "cmd": "true"}
    assert marathon.ask("POST", "/v2/apps", {**app, "backoffSeconds": 60}).status_code == 201
    failure: Json = eventually(lambda: marathon.app("none").get("lastTaskFailure"), "the task fails")
    assert failure["state"] == "TASK_FAILED"
    assert failure["message"].startswith("Failed to launch container: Failed to '")
