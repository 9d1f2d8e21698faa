"""Slaves of the running cluster are drained and returned."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from rehearsal import Lab
from runbook.cluster.cluster import Cluster
from runbook.errors import ApplyFailed, CheckFailed, GateRefused, StepFailed
from runbook.operations.drain import slaves
from runbook.operations.drain.surplus import SIZES
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.services.mesos.client import masters_of
from runbook.services.mesos.questions import slave_registrations
from runbook.site import Site
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import Operate, changed, is_settled, sampled


@pytest.fixture
def marathon(site: Site, operate: Operate) -> Iterator[Marathon]:
    with Marathon.of(site) as client:
        yield client
    operate("return_slaves", hosts="node1,node2,node3")
    wait_for(lambda: is_settled(site))


def sizes(marathon: Marathon) -> dict[str, int]:
    return {app["id"]: app["instances"] for app in marathon.apps()}


def busy_host(site: Site, marathon: Marathon) -> str:
    """Return the last host that runs a task: not that of MySQL."""
    return max(site.names[task["host"]] for task in marathon.tasks())


@pytest.mark.long(part="members")
def test_no_app_lacks_a_task_while_a_slave_is_drained(operate: Operate, site: Site, marathon: Marathon) -> None:
    before, host, tasks = sizes(marathon), busy_host(site, marathon), marathon.tasks()
    planned = operate("drain_slaves", mode="plan", hosts=host)
    assert {task["id"] for task in marathon.tasks()} == {task["id"] for task in tasks}
    with sampled(lambda: [app["id"] for app in marathon.apps() if app["tasksRunning"] < before[app["id"]]]) as lacking:
        drained = operate("drain_slaves", hosts=host)
    assert not any(lacking)
    moved = {step for step in drained.steps("changed") if step[0] != host}
    assert moved == {step for step in planned.steps("would change") if step[0] != host}
    assert [gate["plan"] for gate in drained.having("gate")] == [
        gate["plan"] for gate in planned.having("gate_expected")
    ]
    assert sizes(marathon) == before
    assert host not in slave_registrations(Cluster(site)).slaves
    assert operate("drain_slaves", yes=False, hosts=host).outcome == "ok"
    assert operate("return_slaves", mode="verify", hosts=host).outcome == "drift"

    assert operate("return_slaves", hosts=host).outcome == "changed"
    assert slave_registrations(Cluster(site)).registered([host]).holds
    assert operate("return_slaves", hosts=host).outcome == "ok"


def test_mysql_is_not_stopped_without_its_own_approval(
    operate: Operate, site: Site, marathon: Marathon, tmp_path: Path
) -> None:
    approved = changed(site.file, tmp_path, approvals=["drain-slave"])
    with pytest.raises(GateRefused, match=r"(?s)'interrupt-tasks'.*/mysql.*stops"):
        operate("drain_slaves", approved, yes=False, hosts="node1")
    with masters_of(site) as masters:
        assert not masters.leader().draining()


def test_stopped_slave_is_not_drained_while_its_tasks_run(
    operate: Operate, site: Site, marathon: Marathon, lab: Lab, ask: Ask, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(slaves, "REGISTRATION", 0.0)
    host = busy_host(site, marathon)
    ask(lab.node(host), "systemctl stop mesos-slave")
    try:
        wait_for(lambda: not slave_registrations(Cluster(site)).registered([host]).holds)
        with pytest.raises(CheckFailed, match="the host still runs"):
            operate("drain_slaves", hosts=host)
    finally:
        ask(lab.node(host), "systemctl start mesos-slave")
    with masters_of(site) as masters:
        assert not masters.leader().draining()


@pytest.mark.long(part="members")
@pytest.mark.parametrize("then", ["return_slaves", "drain_slaves"])
def test_unhealthy_replacement_leaves_the_task_serving(
    operate: Operate, site: Site, marathon: Marathon, lab: Lab, ask: Ask, then: str
) -> None:
    serve = "while [ -e /run/broken ]; do sleep 1; done; exec nc -lk $PORT"
    health = {"protocol": "TCP", "intervalSeconds": 1, "timeoutSeconds": 1, "gracePeriodSeconds": 600}
    app = {"id": "a-picky", "cmd": serve, "cpus": 0.1, "mem": 16, "healthChecks": [health]}
    follow(marathon, marathon.put({**app, "constraints": [["hostname", "UNLIKE", lab.nodes[0].address]]}))
    try:
        (task,) = marathon.tasks("a-picky")
        host = site.names[task["host"]]
        for node in lab.nodes:
            ask(node, "touch /run/broken")
        with pytest.raises(ApplyFailed, match="the deployment of /a-picky did not end"):
            operate("drain_slaves", hosts=host, minutes=0.1)
        assert (sizes(marathon)["/a-picky"], marathon.app("a-picky")["tasksHealthy"]) == (2, 1)
        assert json.loads(ask(lab.node(host), f"cat {SIZES}"))["/a-picky"] == 1
        for node in lab.nodes if then == "drain_slaves" else ():
            ask(node, "rm /run/broken")
        operate(then, hosts=host)
        (left,) = marathon.tasks("a-picky")
        assert (left["id"] == task["id"]) == (then == "return_slaves")
        ask(lab.node(host), f"[ ! -e {SIZES} ]")
    finally:
        for node in lab.nodes:
            ask(node, "rm -f /run/broken")
        follow(marathon, marathon.delete("a-picky", force=True))


@pytest.mark.long(part="members")
def test_hosts_are_maintained_in_turn_until_the_command_fails(
    operate: Operate, site: Site, marathon: Marathon, tmp_path: Path
) -> None:
    command = f"""sh -c 'echo "$0 $1" | tee -a {tmp_path}/maintained; [ $0 != node2 ]'"""
    with pytest.raises(StepFailed, match=r"(?s)exited with status 1.*node2 stays drained"):
        operate("drain_slaves", hosts="node1,node2,node3", command=command)
    maintained = (tmp_path / "maintained").read_text().splitlines()
    assert maintained == [f"{host.name} {host.address}" for host in site.hosts[:2]]
    assert slave_registrations(Cluster(site)).slaves.keys() == {"node1", "node3"}
    assert marathon.app(site.mysql.app)["tasksRunning"] == 1
