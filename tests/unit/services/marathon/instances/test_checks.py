"""Claims about the instances of Marathon, their framework, their data in ZooKeeper, and the answers of apps."""

import re
from collections.abc import Iterator
from dataclasses import replace
from itertools import chain, repeat
from typing import Any

import pytest

from runbook.engine.checks import CheckOutcome
from runbook.services.common.http.client import Timeouts
from runbook.services.marathon.apps import checks
from runbook.services.marathon.apps.checks import answers
from runbook.services.marathon.client import InstanceView
from runbook.services.marathon.instances.checks import (
    Instances,
    MarathonFramework,
    MarathonMember,
    StoredState,
    other_settings,
)
from runbook.services.mesos.model import ClusterState
from runbook.site import Site
from tests.support.doubles.http_server import Loopback, Piece, answer
from tests.support.doubles.marathon import FakeMarathon, marathon_site
from tests.support.models.marathon_instances import ADDRESSES, FIRST, REFUSED, down, instances, members, view
from tests.support.samples.marathon_answers import task
from tests.support.samples.mesos_site import site

Json = dict[str, Any]


def test_members_are_parsed_in_the_forms_of_all_versions() -> None:
    member = MarathonMember.parse("member_0000000007", b"a:8080")
    assert member == MarathonMember(7, "member_0000000007", "a:8080")
    latch = MarathonMember.parse("_c_0b8b7c3f-2b1a-4f5e-9b1d-1c2d3e4f5a6b-latch-0000000003", b"b:8080")
    assert latch is not None
    assert (latch.sequence, latch.address) == (3, "b:8080")
    assert MarathonMember.parse("lock", b"") is None


def test_the_leader_is_the_one_that_all_name() -> None:
    healthy = instances()
    assert healthy.leader == "node1"
    assert healthy.led().text == f"node1 ({FIRST}) leads (znode member_0000000000), named by 3 of 3 instances"
    assert healthy.complete().holds


@pytest.mark.parametrize(
    ("broken", "reason"),
    [
        (
            instances(view("node2", leader=ADDRESSES["node3"])),
            r"different leaders: 198\.51\.100\.11:8080 according to node1, node3; 198\.51\.100\.13:8080 according to n",
        ),
        (instances(znodes=("node2", "node1", "node3")), r"different leaders: 198\.51\.100\.12:8080 according to ZooK"),
        (instances(znodes=()), "no instance takes part in the election"),
        (
            instances(InstanceView("node1", FIRST, "1.1.1", FIRST, "F", elected=False)),
            "node1: the leader does not consider itself elected",
        ),
    ],
)
def test_contradictions_about_the_leader_are_named(broken: Instances, reason: str) -> None:
    outcome = broken.led()
    assert not outcome.holds
    assert broken.leader is None or "elected" in reason
    assert outcome.hint
    assert re.search(reason, outcome.text)


def test_if_no_instance_answers_the_leader_in_zookeeper_is_to_be_restarted() -> None:
    outcome = instances(*map(down, ADDRESSES)).led()
    assert not outcome.holds
    assert not outcome.evaluated
    assert outcome.hint == (
        "ZooKeeper names node1 as the leader: run systemctl restart marathon there, then read its log"
    )


@pytest.mark.parametrize(
    ("broken", "reason"),
    [
        (instances(down("node2"), znodes=("node1", "node3")), f"node2: does not answer: {REFUSED}"),
        (instances(znodes=("node1", "node2")), "node3: does not take part in the election"),
        (
            instances(znodes=("node1", "node2", "node3", "node2")),
            "node2: has more than one election znode: 198.51.100.12:8080: member_0000000001, member_0000000003",
        ),
        (
            instances(znodes=("node1", "node2", "node3", "other:8080")),
            "an instance that does not belong to this site: other:8080",
        ),
    ],
)
def test_an_incomplete_ensemble_may_still_have_a_leader(broken: Instances, reason: str) -> None:
    assert broken.led().holds
    outcome = broken.complete()
    assert not outcome.holds
    assert reason in outcome.text
    assert outcome.table is not None


def test_a_leader_outside_the_site_is_reported() -> None:
    foreign = instances(
        *(view(name, leader="other:8080") for name in ADDRESSES), znodes=("other:8080", "node1", "node2", "node3")
    )
    assert foreign.led().text.startswith(
        "an instance that does not belong to this site (other:8080) leads (znode member_0000000000)"
    )
    assert "an instance that does not belong to this site: other:8080" in foreign.complete().text
    assert foreign.complete().blamed == ()


def test_an_instance_is_restarted_only_while_another_one_answers() -> None:
    assert instances().can_spare("node1").holds
    alone = instances(down("node2"), down("node3"))
    assert not alone.can_spare("node1").holds
    assert alone.can_spare("node2").holds, "it does not answer anyway"
    assert Instances({"node1": view("node1")}, members("node1")).can_spare("node1").holds, "the only one of the site"
    assert instances().is_back("node2").holds
    assert instances().are_back(site(more="").hosts).holds
    assert not instances(down("node2")).are_back(site(more="").hosts).holds
    silent = replace(down("node1"), silent=True)
    assert not instances(silent, down("node2"), down("node3")).can_spare("node1").holds, "it may serve others"
    assert instances(silent).can_spare("node1").holds
    assert instances(silent).order(site(more="").hosts)[-1].name == "node1", "it leads"
    assert instances(down("node2")).is_back("node2").text == REFUSED


def test_silent_instances_are_restarted_first_and_the_leader_last() -> None:
    order = instances(down("node3"), znodes=("node1", "node2")).order(site(more="").hosts)
    assert [host.name for host in order] == ["node3", "node2", "node1"]


def test_the_table_of_instances_shows_role_znode_and_problem() -> None:
    table = instances(down("node2")).table().frame.set_index("host")
    assert list(table["role"]) == ["leader", "does not answer", "standby"]
    assert table.loc["node1", "znodes"] == "member_0000000000"
    assert table.loc["node2", "problem"] == REFUSED


# the framework


def framework(entry: Json | None = None, *, id: str | None = "F", completed: tuple[Json, ...] = ()) -> CheckOutcome:
    """Return whether Marathon's framework is registered, if `entry` is that of Mesos."""
    state: Json = {
        "leader": "master@198.51.100.11:8150",
        "slaves": [],
        "frameworks": [] if entry is None else [{"id": "F", "name": "marathon", "active": True, "tasks": [], **entry}],
        "completed_frameworks": list(completed),
        "orphan_tasks": [],
    }
    return MarathonFramework("marathon", id, ClusterState.of(state)).registered()


def test_an_active_framework_with_marathon_s_id_is_registered() -> None:
    outcome = framework({})
    assert outcome.holds
    assert outcome.text == "F is active at 198.51.100.11:8150, with 0 tasks"


REMOVED: Json = {
    "id": "F",
    "name": "marathon",
    "active": False,
    "tasks": [{"id": "hello.1", "framework_id": "F", "slave_id": "S", "state": "TASK_RUNNING"}],
}


@pytest.mark.parametrize(
    ("outcome", "reason", "hint"),
    [
        (framework({}, id=None), "Marathon has no framework id", "LIBPROCESS_IP"),
        (framework(None), "the framework is not registered in Mesos: F", "LIBPROCESS_IP"),
        (
            framework({"active": False, "pid": "scheduler-1@198.51.100.11:4000"}),
            "not connected: F at sch",
            "LIBPROCESS",
        ),
        (framework({"pid": "scheduler-1@127.0.0.1:4000"}), "a loopback address: scheduler-1@127", "LIBPROCESS_IP"),
        (
            framework(None, completed=(REMOVED,)),
            "Mesos removed the framework: F; its tasks that still run: hello.1",
            "registers with a new id",
        ),
    ],
)
def test_a_framework_that_is_not_registered_is_explained(outcome: CheckOutcome, reason: str, hint: str) -> None:
    assert not outcome.holds
    assert reason in outcome.text
    assert hint in (outcome.hint or "")


def info(**other: Any) -> Json:
    """Return `/v2/info` as Marathon 1.1.1 answers it (the recorded payloads), with the settings of the site."""
    config = {"master": site().mesos_zk, "failover_timeout": 604800, "hostname": "198.51.100.11", "webui_url": None}
    return {
        "marathon_config": {**config, "master": other.get("master", config["master"])},
        "zookeeper_config": {"zk": other.get("zk", site().marathon_zk), "zk_timeout": 10000},
        "http_config": {"assets_path": None, "http_port": other.get("port", 8080), "https_port": 8443},
    }


def test_settings_of_the_leader_that_differ_from_the_parameters_are_named() -> None:
    assert other_settings(site(), info()) == []
    assert other_settings(site(), {"name": "marathon"}) == []  # settings that an answer lacks are not compared
    assert other_settings(site(), info(port=8081, zk="zk://me:geheim@elsewhere:2181/m")) == [
        f"--zk is zk://***@elsewhere:2181/m, expected {site().marathon_zk}",
        "--http_port is 8081, expected 8080",
    ]


# the data in ZooKeeper


def test_a_znode_near_the_limit_is_named() -> None:
    stored = StoredState({"group:root": 500 * 1024, "app:hello:1": 300, "app:hello:2": 500, "task:hello.1": 200})
    outcome = stored.within_limit()
    assert not outcome.holds
    assert "group:root (500 KB)" in outcome.text
    assert stored.table().values.tolist() == [
        ["app", 2, 500, 800],
        ["group", 1, 512000, 512000],
        ["task", 1, 200, 200],
    ]
    assert StoredState({"group:root": 400 * 1024 - 1}).within_limit().holds
    assert StoredState({}).within_limit().holds


# the answers of an app


@pytest.fixture
def marathon() -> Iterator[tuple[Site, FakeMarathon]]:
    """A Marathon with the app /hello."""
    with marathon_site() as (site, fake):
        fake.put({"id": "hello", "cmd": "nc -l $PORT", "cpus": 0.1, "mem": 16, "instances": 1})
        yield site, fake


def cells(outcome: CheckOutcome) -> list[str]:
    assert outcome.table is not None
    return list(outcome.table["answer"])


def test_a_task_is_asked_at_the_address_in_the_parameters(
    marathon: tuple[Site, FakeMarathon], monkeypatch: pytest.MonkeyPatch
) -> None:
    site, fake = marathon
    monkeypatch.setattr("runbook.services.marathon.apps.checks.host_names", lambda site: {"127.0.0.77": "node1"})
    with Loopback(lambda request: [answer(200, "Hello World")]) as app:
        fake.apps["/hello"]["tasks"] = [task(1, host="127.0.0.77", ports=[app.port])]
        assert answers(site, "hello", "Hello World").holds


def test_every_instance_is_asked_at_its_own_address(marathon: tuple[Site, FakeMarathon]) -> None:
    site, fake = marathon
    with Loopback(lambda request: [b"HTTP/1.0 200 Ok\n\nHello World\n"]) as app:
        fake.apps["/hello"]["tasks"] = [task(1, host="127.0.0.1", ports=[app.port])]
        outcome = answers(site, "hello", "Hello World")
        assert outcome.holds
        assert outcome.text == f"node1:{app.port} answered 'Hello World'"
        assert len(app.requests) == 1
    with Loopback(lambda request: [answer(200, "Good Bye", kind="text/plain")]) as other:
        fake.apps["/hello"]["tasks"] = [task(1, host="127.0.0.1", ports=[other.port])]
        outcome = answers(site, "hello", "Hello World")
        assert not outcome.holds
        assert outcome.text == f"node1:{other.port} did not answer 'Hello World'"
        assert cells(outcome) == ["✗ Good Bye"]


@pytest.mark.parametrize(("before", "after"), [(0, 2000), (2000, 2000), (2000, 0)])
def test_the_text_is_found_anywhere_in_a_long_answer(
    marathon: tuple[Site, FakeMarathon], before: int, after: int
) -> None:
    site, fake = marathon
    with Loopback(lambda request: [answer(200, f"{'a' * before}Hello World{'z' * after}")]) as app:
        fake.apps["/hello"]["tasks"] = [task(1, host="127.0.0.1", ports=[app.port])]
        outcome = answers(site, "hello", "Hello World")
    assert outcome.holds
    assert len(cells(outcome)[0]) < 400


@pytest.mark.parametrize("piece", [b"tick\n", b"no line ends here "])
def test_an_endless_answer_is_cut(
    marathon: tuple[Site, FakeMarathon], piece: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    site, fake = marathon
    monkeypatch.setattr(checks, "PATIENCE", Timeouts(whole=0.05))
    endless: list[Piece] = [b"HTTP/1.0 200 Ok\n\n"]
    with Loopback(lambda request: chain(endless, repeat(piece))) as app:
        fake.apps["/hello"]["tasks"] = [task(1, host="127.0.0.1", ports=[app.port])]
        outcome = answers(site, "hello", "Hello World")
    assert not outcome.holds
    (reply,) = cells(outcome)
    assert reply.startswith(f"✗ {piece.decode().strip()} ")
    assert len(reply) < 400


def test_missing_instances_are_explained(marathon: tuple[Site, FakeMarathon]) -> None:
    site, fake = marathon
    failure = {"state": "TASK_FAILED", "message": "Command exited with status 127", "host": "127.0.0.1"}
    failure |= {"taskId": "hello.1", "timestamp": "2016-05-31T07:32:30Z"}
    fake.apps["/hello"] |= {"tasks": [], "instances": 2, "lastTaskFailure": failure}
    outcome = answers(site, "hello", "Hello World")
    assert not outcome.holds
    assert outcome.text.startswith("0 of 2 instances running; 127.0.0.1: the command of the app is missing")
    assert "TASK_FAILED: Command exited" in outcome.text
    assert "sandbox" in str(outcome.hint)
    fake.apps["/hello"] |= {"tasks": [task(1, host="198.51.100.99", state="TASK_LOST")], "instances": 1}
    lost = answers(site, "hello", "Hello World")
    assert lost.text.startswith("0 of 1 instance running; ")
    assert cells(lost) == [], "a lost task is not asked"
    missing = answers(site, "other", "Hello World")
    assert (missing.text, missing.evaluated) == ("there is no app /other", False)
