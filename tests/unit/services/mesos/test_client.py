"""The clients for masters and slaves, with recorded answers of 0.28 and those that later versions give instead."""

import contextlib
import json
from collections.abc import Callable, Iterator

import pytest

from runbook.errors import EndpointUnreachable, NoLeader, NotReady, ServiceError, UnexpectedAnswer
from runbook.services.mesos.client import Masters, MesosMaster, MesosSlave
from runbook.services.mesos.election import MasterView
from tests.support.doubles.http_server import Loopback, Piece, Request, answer
from tests.support.recorded.mesos import payload

Answers = dict[str, bytes]


def master_answers(role: str, *, leader: str = "//localhost:15050") -> Answers:
    """The recorded answers of a master; `leader` is where it redirects to."""
    return {
        "/master/state": answer(200, payload(f"three-masters/{role}_state.json")),
        "/metrics/snapshot": answer(200, payload(f"three-masters/{role}_metrics_snapshot.json")),
        "/version": answer(200, payload("three-masters/leader_version.json")),
        "/master/redirect": answer(307, Location=leader),
        "/master/flags": answer(200, payload("three-masters/leader_flags.json")),
    }


def serving(answers: Answers) -> Loopback:
    return Loopback(lambda request: [answers.get(request.target, answer(404))])


@contextlib.contextmanager
def master(answers: Answers) -> Iterator[MesosMaster]:
    with serving(answers) as server, MesosMaster(server.url, name="node1") as client:
        yield client


# one master


def test_a_leader_returns_the_state_of_the_cluster() -> None:
    with master(master_answers("leader")) as client:
        assert client.state() == payload("three-masters/leader_state.json")
        assert client.leads()
        assert client.leader_address() == "localhost:15050"
        assert client.flags()["quorum"] == "2"
        assert client.view() == MasterView.of(
            payload("three-masters/leader_state.json"), payload("three-masters/leader_metrics_snapshot.json")
        )


def test_a_standby_of_0_28_is_not_an_empty_cluster() -> None:
    with master(master_answers("nonleader1")) as client:
        assert not client.leads()
        with pytest.raises(NoLeader, match=r"node1 does not lead, it names 127\.0\.0\.1:15050"):
            client.state()
        view = client.view()
    assert (view.leader, view.elected, view.quorum) == ("127.0.0.1:15050", None, 2)


LEADER = payload("three-masters/leader_state.json")


@pytest.mark.parametrize(
    ("state", "message"),
    [
        (payload("three-masters/nonleader_state_no-leader-known.json"), "node1 knows no leader"),
        (LEADER | {"elected_time": None}, "node1 does not lead"),
        (LEADER | {"leader": "master@127.0.0.1:15051"}, "it names 127.0.0.1:15051"),
    ],
    ids=["no leader", "not yet elected", "former leader"],
)
def test_a_master_that_does_not_lead_has_no_state(state: dict[str, object], message: str) -> None:
    with master({"/master/state": answer(200, state)}) as client, pytest.raises(NoLeader, match=message) as caught:
        client.state()
    assert caught.value.hint


def test_a_standby_of_1_x_redirects_to_the_leader() -> None:
    with serving(master_answers("leader")) as leader:
        location = f"//{leader.address}/master/state"
        with master(master_answers("nonleader1") | {"/master/state": answer(307, Location=location)}) as client:
            assert client.state()["id"] == LEADER["id"]
            view = client.view()
    assert (view.leader, view.elected, view.version) == (leader.address, None, "0.28.0")
    assert view.uptime is not None


def test_a_503_of_1_11_means_no_leader() -> None:
    with master(master_answers("nonleader1") | {"/master/state": answer(503, "No leader elected")}) as client:
        with pytest.raises(NoLeader, match="No leader elected"):
            client.state()
        assert client.view().leader is None


def test_another_503_means_not_ready() -> None:
    answers = master_answers("leader") | {"/master/state": answer(503, "Master has not finished recovery")}
    with master(answers) as client:
        for ask in (client.state, client.view):
            with pytest.raises(NotReady, match="has not finished recovery"):
                ask()


@pytest.mark.parametrize("body", ["{}", "[]", "null", '{"pid": "master@127.0.0.1:1"}'])
def test_other_json_is_not_a_state(body: str) -> None:
    with (
        master({"/master/state": answer(200, json.loads(body))}) as client,
        pytest.raises(UnexpectedAnswer, match="does not answer as Mesos does"),
    ):
        client.state()


# all masters of a site


@contextlib.contextmanager
def site(*replies: Callable[[list[Loopback]], Answers] | None) -> Iterator[tuple[Masters, list[Loopback]]]:
    """Masters m0, m1, …, whose answers are functions of all servers; None is a master that is down."""
    with contextlib.ExitStack() as stack:
        servers: list[Loopback] = []

        def reply_of(number: int) -> Callable[[Request], list[Piece]]:
            reply = replies[number]
            assert reply is not None
            return lambda request: [reply(servers).get(request.target, answer(404))]

        for number in range(len(replies)):
            servers.append(stack.enter_context(Loopback(reply_of(number) if replies[number] else lambda _: [])))
        masters = Masters(MesosMaster(server.url, name=f"m{number}") for number, server in enumerate(servers))
        yield stack.enter_context(masters), servers


def leader(servers: list[Loopback]) -> Answers:
    return master_answers("leader")


def standby(servers: list[Loopback]) -> Answers:
    return master_answers("nonleader1", leader=f"//{servers[-1].address}")


def test_the_leader_is_found_through_a_standby() -> None:
    with site(None, standby, leader) as (masters, _):
        assert masters.leader() is masters.masters[2]
        assert masters.leader().state()["slaves"]
    with (
        serving(master_answers("leader")) as elsewhere,
        site(lambda _: master_answers("nonleader1", leader=f"//{elsewhere.address}")) as (masters, _),
    ):
        assert masters.leader().address == elsewhere.address  # not among the masters of the site


def test_without_a_leader_the_answer_of_each_master_is_named() -> None:
    with site(None, standby) as (masters, servers), pytest.raises(NoLeader) as caught:
        masters.leader().state()
    assert "m0: mesos-master on m0" in caught.value.message
    assert f"m1 names {servers[1].address}, which does not lead" in caught.value.message
    with pytest.raises(NoLeader, match="the site has none"):
        Masters(()).leader()


def test_the_views_of_all_masters_contain_errors() -> None:
    with site(leader, None, standby) as (masters, _):
        views = masters.views()
    assert list(views) == ["m0", "m1", "m2"]
    assert isinstance(views["m0"], MasterView)
    assert isinstance(views["m1"], ServiceError)
    assert Masters(()).views() == {}


# slaves


def test_a_slave_returns_its_state_after_its_recovery() -> None:
    states = [answer(503, "Slave has not finished recovery"), answer(200, payload("three-masters/slave2_state.json"))]
    with Loopback(lambda request: [states.pop(0)]) as server, MesosSlave(server.url, name="node1") as slave:
        with pytest.raises(NotReady, match=r"mesos-slave on node1.*has not finished recovery") as caught:
            slave.state()
        assert caught.value.hint
        assert slave.state()["id"] == "03027f2a-2478-484b-971f-9994934aaeb6-S1"


def test_a_slave_that_is_down_is_named() -> None:
    with serving({}) as server:
        address = server.address
    with MesosSlave(f"http://{address}", name="node3") as slave, pytest.raises(EndpointUnreachable, match="node3"):
        slave.state()


# recorded from 0.28 during all nine chapters, with Docker tasks

ANSWERS = {entry["case"]: entry for entry in payload("nine-chapters/answers.json")}


def recorded(case: str) -> bytes:
    """A recorded answer byte for byte; those in plain text have no Content-Type."""
    entry = ANSWERS[case]
    headers = "".join(f"{name}: {value}\r\n" for name, value in entry["headers"].items())
    return f"HTTP/1.1 {entry['status']} Recorded\r\n{headers}\r\n{entry['body']}".encode()


def test_a_busy_leader_and_its_standby() -> None:
    answers = {
        "/master/state": answer(200, payload("nine-chapters/leader_state.json")),
        "/master/redirect": recorded("redirect at leader"),
    }
    with master(answers) as client:
        assert len(client.state()["slaves"]) == 3
        assert client.leader_address() == "198.51.100.11:8150"
    answers = {
        "/master/state": answer(200, payload("nine-chapters/standby_state.json")),
        "/metrics/snapshot": answer(200, payload("three-masters/nonleader1_metrics_snapshot.json")),
        "/master/redirect": recorded("redirect at standby"),
    }
    with master(answers) as client:
        with pytest.raises(NoLeader, match=r"node1 does not lead, it names 198\.51\.100\.11:8150"):
            client.state()
        view = client.view()
        assert (view.address, view.leader, view.elected) == ("198.51.100.12:8150", "198.51.100.11:8150", None)
        assert client.leader_address() == "198.51.100.11:8150"


@pytest.mark.parametrize("case", [case for case, entry in ANSWERS.items() if entry["status"] >= 400])
def test_a_recorded_refusal_is_an_error_with_its_text(case: str) -> None:
    with master({"/master/state": recorded(case)}) as client, pytest.raises(ServiceError) as caught:
        client.state()
    assert str(ANSWERS[case]["status"]) in caught.value.message
    assert ANSWERS[case]["body"].strip()[:40] in caught.value.message
