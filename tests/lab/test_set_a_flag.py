"""docs/how-to/change-a-cluster.md on nodes: each daemon gets the guide's setting, reports it, and loses it again."""

import json
import re
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
import yaml

from rehearsal import Lab, Node
from runbook.site import Site
from runbook.site.declared import DECLARED_IN, DaemonRole
from tests.support import guide
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import Journal, Operate, changed, is_settled

pytestmark = pytest.mark.long(part="changes")

OF_SITE, OF_HOST = map(yaml.safe_load, guide.blocks("change-a-cluster", "Set a flag", "yaml"))


def answer(address: str, port: int, path: str) -> Any:
    with urlopen(f"http://{address}:{port}{path}", timeout=30) as response:
        return json.load(response)


def zookeeper(site: Site, node: Node, ask: Ask) -> object:
    with socket.create_connection((node.address, site.zookeeper.client_port), timeout=30) as connection:
        connection.sendall(b"conf")
        return int(re.findall(r"maxClientCnxns=(\d+)", connection.makefile().read())[0])


def master(site: Site, node: Node, ask: Ask) -> object:
    return int(answer(node.address, site.mesos.master.port, "/flags")["flags"]["max_completed_frameworks"])


def slave(site: Site, node: Node, ask: Ask) -> object:
    return answer(node.address, site.mesos.slave.port, "/flags")["flags"]["gc_delay"]


def marathon(site: Site, node: Node, ask: Ask) -> object:
    """Every instance answers with the configuration of the leader."""
    return answer(node.address, site.marathon.http_port, "/v2/info")["marathon_config"]["task_launch_timeout"]


def docker(site: Site, node: Node, ask: Ask) -> object:
    return re.findall(r"site=\w+", ask(node, "docker info 2>/dev/null"))


def nested(field: str, value: object) -> dict[str, Any]:
    for key in reversed(field.split(".")):
        value = {key: value}
    assert isinstance(value, dict)
    return value


def differences(journal: Journal) -> str:
    return "\n".join(step.get("diff", "") for step in journal.steps("would change").values())


@pytest.mark.parametrize(
    ("role", "chapter", "reported"),
    [
        ("zookeeper", 1, zookeeper),
        ("mesos_master", 2, master),
        ("mesos_slave", 3, slave),
        ("marathon", 4, marathon),
        ("docker", 5, docker),
    ],
)
def test_the_guide(
    role: DaemonRole,
    chapter: int,
    reported: Callable[[Site, Node, Ask], object],
    lab: Lab,
    ask: Ask,
    site: Site,
    operate: Operate,
    tmp_path: Path,
) -> None:
    def values() -> dict[str, object]:
        return {node.name: reported(site, node, ask) for node in lab.nodes}

    def declaring(directory: str, value: object, on_node3: object) -> Path:
        (tmp_path / directory).mkdir()
        hosts = {"node3": nested(of_host, {name: on_node3})}
        sections = nested(of_site, {name: value}) if role != "docker" else {}  # one restart of Docker is enough
        return changed(site.file, tmp_path / directory, hosts=hosts, **sections)

    (of_site, of_host), section = DECLARED_IN[role], OF_SITE
    for key in of_site.split("."):
        section = section[key]
    ((name, value),) = section.items()
    on_node3 = OF_HOST["hosts"][0]["slave"]["flags"][name] if role == "mesos_slave" else value
    before, file = values(), declaring("set", value, on_node3)
    expected = (before if role == "docker" else dict.fromkeys(before, value)) | {"node3": on_node3}
    assert expected != before

    plan = operate(chapter, file, "plan")
    assert name in differences(plan)
    gates = {gate["name"] for gate in plan.having("gate_expected")}
    assert gates <= {"restart-docker", "kill-task"}  # the second is the drill of 4.3
    assert name in differences(operate(chapter, file, "verify"))
    assert values() == before
    try:
        operate(chapter, file)
        assert values() == expected
        assert name not in differences(verified := operate(chapter, file, "verify"))
        assert not verified.steps("would change", "failed")
    finally:
        operate(chapter, declaring("removed", None, None))
        wait_for(lambda: is_settled(site))
    assert values() == before


@pytest.mark.parametrize(
    ("chapter", "field", "level"),
    [(2, "mesos.master.flags", "WARNING"), (3, "mesos.slave.flags", "WARNING"), (4, "marathon.flags", "warn")],
)
def test_a_daemon_without_info_lines_is_applied_and_verified(
    chapter: int, field: str, level: str, site: Site, operate: Operate, tmp_path: Path
) -> None:
    file = changed(site.file, tmp_path, **nested(field, {"logging_level": level}))
    try:
        assert operate(chapter, file).steps("changed")
        verified = operate(chapter, file, "verify")
        assert not verified.steps("would change", "failed")
        assert not [check for check in verified.having("check") if check["evaluated"] and not check["holds"]]
    finally:
        operate(chapter, changed(site.file, tmp_path, **nested(field, {"logging_level": None})))
        wait_for(lambda: is_settled(site))
