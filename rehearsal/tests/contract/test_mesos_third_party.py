"""pymesos, a client library of another project, on the scheduler HTTP API."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from rehearsal_support.clusters import Cluster, unique

pytestmark = pytest.mark.long(part="variants")

LAUNCH = Path(__file__).with_name("third_party") / "launch.py"


@pytest.mark.parametrize(
    ("by", "command", "end"),
    [
        ("leader", "true", "TASK_FINISHED"),
        ("standby", "true", "TASK_FINISHED"),
        ("zookeeper", "exit 1", "TASK_FAILED"),
    ],
)
def test_pymesos_launches_a_task(cluster: Cluster, by: str, command: str, end: str) -> None:
    masters = {
        "leader": urlsplit(cluster.leader).netloc,
        "standby": cluster.standby and urlsplit(cluster.standby).netloc,
        "zookeeper": f"zk://{cluster.zookeeper}",
    }
    if masters[by] is None:
        pytest.skip("the cluster under test has a single master")
    name = unique("pymesos")
    result = subprocess.run(
        [sys.executable, str(LAUNCH), str(masters[by]), command, name],
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    output: Any = json.loads(result.stdout)
    assert output["states"] == ["TASK_RUNNING", end]
    frameworks = cluster.leader_json("/frameworks")["completed_frameworks"]
    framework = next(known for known in frameworks if known["name"] == name and known["tasks"] == [])
    assert [task["id"] for task in framework["completed_tasks"]] == ["pymesos-task"]
