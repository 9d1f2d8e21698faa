"""Refusals and redirects of a mesos-master, compared with recorded answers of Mesos 0.28.0. They change nothing."""

import json

import pytest
from rehearsal_support.clusters import Cluster, Json, answer_to
from rehearsal_support.recordings import MESOS, recorded

NOT_IN_THE_DOUBLE = (
    *("not JSON", "no type", "unknown type", "subscribe without body", "revive without framework"),
    *("kill without kill", "wrong content type", "wrong accept"),  # malformed calls
    *("quota", "quota by unknown role", "reserve without body"),
    *("files browse without path", "files read of unknown"),
)
"""Recorded answers to requests that neither the product nor a client library makes."""
ANSWERS: list[Json] = [
    entry for entry in recorded("nine-chapters/answers.json")[0] if entry["case"] not in NOT_IN_THE_DOUBLE
]
RECORDED_LEADER = "198.51.100.11:8150"
RECORDED_MACHINE = '{"hostname":"198.51.100.13","ip":"198.51.100.13"}'
"""The machine of a registered slave."""


@pytest.mark.parametrize("entry", ANSWERS, ids=[entry["case"] for entry in ANSWERS])
def test_an_answer_is_the_recorded_one(cluster: Cluster, entry: Json) -> None:
    """Status, headers except Date, and body, with this leader and one of its slaves instead of the recorded ones."""
    master = cluster.standby if "standby" in entry["case"] else cluster.leader
    if master is None:
        pytest.skip("the cluster under test has a single master")
    state = cluster.leader_json("/state")
    leader = f"{state['hostname']}:{state['pid'].rpartition(':')[2]}"
    headers = {name.lower(): text.replace(RECORDED_LEADER, leader) for name, text in entry["headers"].items()}
    request = entry["request"]
    sent, body = request["body"] or "", entry["body"]
    if RECORDED_MACHINE in sent:
        slave = state["slaves"][0]
        ip = slave["pid"].partition("@")[2].rpartition(":")[0]
        machine = json.dumps({"hostname": slave["hostname"], "ip": ip}, separators=(",", ":"))
        sent, body = sent.replace(RECORDED_MACHINE, machine), body.replace(RECORDED_MACHINE, machine)
        headers["content-length"] = str(len(body))
    answer = answer_to(master, request["method"], request["path"], sent, request["headers"])
    assert answer == (entry["status"], headers, body)


@pytest.mark.parametrize("mode", ["down", "up"])
def test_a_machine_without_a_slave_or_a_window_is_refused_as_recorded(cluster: Cluster, mode: str) -> None:
    body = (MESOS / "operations/machine-unknown-to-the-master.txt").read_text(encoding="utf-8").splitlines()[3]
    machine = body.split("'")[1]
    answer = answer_to(cluster.leader, "POST", f"/master/machine/{mode}", f"[{machine}]")
    assert answer == (400, {"content-length": str(len(body))}, body)


def test_maintenance_is_answered_as_recorded(cluster: Cluster) -> None:
    """With an address that no slave has, instead of the recorded one. The schedule is empty before and after."""
    if cluster.leader_json("/master/maintenance/schedule"):
        pytest.skip("the cluster under test has a maintenance schedule")
    entries = json.dumps(recorded("nine-chapters/maintenance.json")[0]).replace("198.51.100.13", "203.0.113.213")
    for entry in json.loads(entries):
        request, headers = entry["request"], {name.lower(): text for name, text in entry["headers"].items()}
        body = "" if request["body"] is None else json.dumps(request["body"])
        answer = answer_to(cluster.leader, request["method"], request["path"], body)
        assert answer == (entry["status"], headers, entry["body"]), entry["case"]
