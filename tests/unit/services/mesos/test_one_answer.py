"""`status`, `verify`, the rules and the board judge the same states of Mesos alike."""

from pathlib import Path
from typing import Any

import pytest

from runbook.errors import NoLeader
from runbook.overview.parts import framework_problem, slaves_status
from runbook.pages.board.health import ClusterReadings, node_states
from runbook.pages.board.sources import Reading
from runbook.pages.board.state import MesosState
from runbook.services.marathon.client import InstanceView
from runbook.services.marathon.instances.checks import MarathonFramework
from runbook.services.marathon.questions import instance_views
from runbook.services.marathon.rules import instances
from runbook.services.mesos import host_names, questions
from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.registrations import Registrations
from runbook.services.mesos.rules import slaves
from runbook.site import Site
from tests.support.models.cluster import ModelCluster

ONE, TWO = "192.0.2.1", "192.0.2.2"
SITE = Site.parse(
    "name: x\nzookeeper: {allow_even: true}\nmesos: {master: {allow_even: true}}\nhosts:\n"
    f"- {{name: node1, address: {ONE}, roles: [zookeeper, mesos_master, marathon, mesos_slave, docker]}}\n"
    f"- {{name: node2, address: {TWO}, roles: [mesos_slave, docker]}}\n",
    Path("x.yml"),
)


def slave(ip: str, hostname: str = "", port: int = 5051, *, active: bool = True) -> dict[str, Any]:
    return {"id": f"{ip}-{port}-{active}", "pid": f"slave(1)@{ip}:{port}", "hostname": hostname or ip, "active": active}


STATES = {
    "a shared hostname": ([slave(ONE, "localhost"), slave(TWO, "localhost")], {"node1", "node2"}),
    "the hostname of another host": ([slave(TWO, ONE)], {"node2"}),
    "registered again": ([slave(ONE), slave(ONE, active=False)], {"node1"}),
    "inactive beside another port": ([slave(ONE, active=False), slave(ONE, port=5052)], set()),
    "only at another port": ([slave(ONE, port=5052)], {"node1"}),
    "at another interface": ([slave("192.0.2.101", ONE)], {"node1"}),
    "a stranger called like a host": ([slave("192.0.2.9", "node1")], set()),
    "inactive beside its clone": ([slave(ONE, active=False), slave("192.0.2.9", ONE)], set()),
}


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("case", STATES)
def test_all_choose_the_same_slave(case: str, order: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host_names, "machine_of", lambda host: None)
    listed, expected = STATES[case]
    state, hosts = ClusterState.of({"slaves": listed[::order]}), {"node1", "node2"}
    status = slaves_status(SITE, state).members
    verify = Registrations({"node1": f"{ONE}:5051", "node2": f"{TWO}:5051"}, state)
    answers = {questions.leader_state: state, questions.machines_down: frozenset()}
    cluster = ModelCluster(SITE, answers=answers, derived=(slaves.registrations, questions.slave_hosts))
    mesos = MesosState(state, names=host_names.names_of_slaves(SITE, state))
    board = node_states(SITE, ClusterReadings(mesos=Reading(mesos, 1.0)))
    assert {host for host in hosts if status[host] == "active"} == expected
    assert {host for host in hosts if verify.registered([host]).holds} == expected
    assert hosts - {finding.subject for finding in cluster.found(slaves.registration)} == expected
    assert {host for host in hosts if board[host, "mesos_slave"] == "active"} == expected


@pytest.mark.parametrize("is_completed", [False, True])
@pytest.mark.parametrize("active", [True, False, None])
def test_all_judge_the_framework_alike(active: bool | None, is_completed: bool) -> None:
    listed = [] if active is None else [{"id": "F", "active": active}]
    state = ClusterState.of({"frameworks": listed, "completed_frameworks": [{"id": "F"}] * is_completed})
    view = InstanceView("node1", f"{ONE}:8080", "1.1.1", f"{ONE}:8080", "F")
    answers = {questions.leader_state: state, instance_views: [view], questions.master_views: NoLeader("not asked")}
    verify = MarathonFramework("marathon", "F", state).registered()
    problems = [
        framework_problem("F", state),
        "" if verify.holds else verify.text,
        "".join(finding.cause for finding in ModelCluster(SITE, answers=answers).found(instances.framework)),
    ]
    assert {not problem for problem in problems} == {bool(active)}
    assert {"removed" in problem for problem in problems} == {is_completed and not active}
