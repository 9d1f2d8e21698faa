"""Answers of members, and what they mean for the ensemble."""

import socket
import struct
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace

import pytest

from runbook.errors import ConnectionCut, EndpointTimeout, EndpointUnreachable, NotReady, UnexpectedAnswer
from runbook.services.common.zookeeper_session import session
from runbook.services.zookeeper.client import ServerStats, four_letter_word, parse_mntr, parse_srvr
from runbook.services.zookeeper.config import ZooCfg
from runbook.services.zookeeper.ensemble import Ensemble, EnsembleMember
from tests.support.recorded.zookeeper import recorded, site

# answers of members


def test_srvr_in_the_format_of_3_4_6() -> None:
    assert parse_srvr(recorded("zookeeper-3.4.6/leader.srvr.txt")) == ServerStats(
        version="3.4.6-1569965",
        mode="leader",
        zxid=0x110A7A8F37,
        connections=81,
        znodes=306,
        latency=(0, 1, 10),
    )


def test_srvr_in_the_format_of_3_8() -> None:
    stats = parse_srvr(recorded("zookeeper-3.8/leader.srvr.txt"))
    assert (stats.mode, stats.zxid, stats.epoch, stats.znodes) == ("leader", 0x100000000, 1, 5)
    for mode in ("follower", "standalone"):
        assert parse_srvr(recorded(f"zookeeper-3.8/{mode}.srvr.txt")).mode == mode


@pytest.mark.parametrize(("version", "connections"), [("3.4.6", 2), ("3.8", 1)])
def test_stat_is_srvr_with_a_list_of_connections(version: str, connections: int) -> None:
    stats = parse_srvr(recorded(f"zookeeper-{version}/standalone.stat.txt"))
    assert (stats.mode, stats.connections) == ("standalone", connections)


@pytest.mark.parametrize("text", ["", "HTTP/1.1 400 Bad Request\r\n\r\n", "Mode: leader\n", "Zxid: nonsense\n"])
def test_answers_of_other_programs_are_refused(text: str) -> None:
    with pytest.raises(UnexpectedAnswer, match="not an answer of ZooKeeper"):
        parse_srvr(text)


@pytest.mark.parametrize("version", ["3.4.6", "3.8"])
def test_mntr_has_the_number_of_synced_followers(version: str) -> None:
    monitored = parse_mntr(recorded(f"zookeeper-{version}/leader.mntr.txt"))
    assert monitored["server_state"] == "leader"
    assert (monitored["followers"], monitored["synced_followers"]) == ("2", "2")


@contextmanager
def answering(reply: bytes | None, *, reset: bool = False, drip: bool = False) -> Iterator[int]:
    """The port of a server that reads four bytes, sends `reply` and closes; None: it stays silent."""
    ended = threading.Event()

    def serve() -> None:
        connection, _ = listener.accept()
        with connection, suppress(ConnectionError):  # the client may have left
            connection.recv(4)
            if reset:
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            elif reply is None:
                while not ended.wait(0.02 if drip else 10):
                    connection.sendall(b"x")
            else:
                connection.sendall(reply)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield listener.getsockname()[1]
        finally:
            ended.set()
            thread.join(5)
            assert not thread.is_alive()


def test_a_four_letter_word_is_answered() -> None:
    with answering(b"imok") as port:
        assert four_letter_word("127.0.0.1", port, "ruok") == "imok"


@pytest.mark.parametrize(
    ("reply", "error", "hint"),
    [
        (recorded("zookeeper-3.8/alone-of-three.srvr.txt").encode(), NotReady, "majority"),
        (
            b"mntr is not executed because it is not in the whitelist.\n",
            UnexpectedAnswer,
            "4lw.commands.whitelist=srvr,ruok,mntr",
        ),
        (b"", ConnectionCut, "log"),
        (None, EndpointTimeout, "network"),
    ],
)
def test_a_missing_answer_is_an_error_with_a_hint(reply: bytes | None, error: type[Exception], hint: str) -> None:
    with answering(reply) as port, pytest.raises(error, match=f"(?s)127.0.0.1:{port}.*hint.*{hint}"):
        four_letter_word("127.0.0.1", port, "mntr", timeout=0.1)


def test_a_dripping_answer_ends_at_the_time_out() -> None:
    with answering(None, drip=True) as port:
        began = time.monotonic()
        with pytest.raises(EndpointTimeout, match=r"did not answer `mntr` within 0\.2 s"):
            four_letter_word("127.0.0.1", port, "mntr", timeout=0.2)
    assert time.monotonic() - began < 20  # it would never end


def test_closed_connections_and_ports_are_errors() -> None:
    with answering(b"", reset=True) as port, pytest.raises(ConnectionCut, match="closed the connection"):
        four_letter_word("127.0.0.1", port, "srvr")
    with pytest.raises(EndpointUnreachable, match="does not listen"):
        four_letter_word("127.0.0.1", port, "srvr")


def test_a_session_needs_a_listening_member() -> None:
    with socket.socket() as deaf:  # bound, so that no other program gets the port
        deaf.bind(("127.0.0.1", 0))
        members = f"127.0.0.1:{deaf.getsockname()[1]}"
        with pytest.raises(NotReady, match=f"ZooKeeper at {members}: no member listens"), session(members, timeout=600):
            pass


# the ensemble


def stats(mode: str, znodes: int = 5) -> ServerStats:
    return ServerStats("3.4.6", mode, 1 << 32, 1, znodes, (0, 0, 0))


def ensemble(
    *modes: str, synced: int | None = None, znodes: int = 5, cfg: str = "", observers: tuple[int, ...] = ()
) -> Ensemble:
    """Members node1, node2, … in these modes; all followers are in sync unless `synced` is given."""
    following = modes.count("follower")
    members = []
    for number, mode in enumerate(modes, start=1):
        name = f"node{number}"
        member = EnsembleMember(name, myid=number, votes=number not in observers)
        if mode in ("no answer", "not serving"):
            member = replace(member, runs=mode == "not serving", problem=f"{name} is down")
        else:
            member = replace(member, stats=stats(mode, znodes))
        if mode == "leader":
            member = replace(member, followers=following, synced=following if synced is None else synced)
        members.append(member)
    return Ensemble(tuple(members), ZooCfg(cfg))


def test_a_majority_is_of_all_members_running_or_not() -> None:
    modes = ["leader", "follower", "not serving", "no answer"]
    assert [member.mode for member in ensemble(*modes).members] == modes
    assert [ensemble(*["no answer"] * count).majority for count in (1, 2, 3, 4, 5)] == [1, 2, 2, 3, 3]


@pytest.mark.parametrize(
    ("modes", "synced", "holds"),
    [
        (("leader", "follower", "follower"), 2, True),
        (("leader", "follower", "follower"), 1, False),
        (("leader", "follower", "no answer"), 1, True),
        (("follower", "follower", "no answer"), None, False),
        (("leader", "leader", "follower"), 1, False),
        (("standalone", "standalone", "standalone"), None, False),
        (("standalone",), None, True),
        (("not serving",), None, False),
    ],
)
def test_one_leader_has_its_followers_in_sync(modes: tuple[str, ...], synced: int | None, holds: bool) -> None:
    assert ensemble(*modes, synced=synced).led().holds is holds


def test_problems_of_members_are_named() -> None:
    members = (
        EnsembleMember("node1", stats("leader"), problem="mntr is not allowed"),
        EnsembleMember("node2", stats("follower")),
    )
    outcome = Ensemble(members).led()
    assert (outcome.holds, "mntr is not allowed" in outcome.text) == (False, True)
    assert ensemble("leader", "follower", "follower").complete().holds
    outcome = ensemble("leader", "not serving", "no answer").complete()
    assert (outcome.holds, outcome.text) == (False, "node2: node2 is down; node3: node3 is down")
    assert outcome.blamed == ("node2", "node3")
    assert ensemble("not serving", "no answer", "no answer").led().blamed == ()


@pytest.mark.parametrize(
    ("modes", "synced", "host", "spared"),
    [
        # a follower and the leader of a complete ensemble
        (("leader", "follower", "follower"), 2, "node2", True),
        (("leader", "follower", "follower"), 2, "node1", True),
        # one member is down or lags, so the others are needed
        (("leader", "follower", "no answer"), 1, "node2", False),
        (("leader", "follower", "no answer"), 1, "node1", False),
        (("leader", "follower", "follower"), 1, "node1", False),
        (("leader", "follower", "follower"), 1, "node2", False),
        # members that do not serve are not needed
        (("leader", "follower", "no answer"), 1, "node3", True),
        (("leader", "follower", "not serving"), 1, "node3", True),
        # without a quorum there is nothing to lose, except during an election
        (("not serving", "not serving", "not serving"), None, "node1", True),
        (("not serving", "no answer", "no answer"), None, "node1", True),
        (("follower", "follower", "not serving"), None, "node3", False),
        # five members tolerate the absence of two
        (("leader", "follower", "follower", "follower", "no answer"), 3, "node2", True),
        (("leader", "follower", "follower", "no answer", "no answer"), 2, "node2", False),
        # a single member must be stopped in any case
        (("standalone",), None, "node1", True),
    ],
)
def test_a_member_is_stopped_only_if_a_quorum_remains(
    modes: tuple[str, ...], synced: int | None, host: str, spared: bool
) -> None:
    outcome = ensemble(*modes, synced=synced).can_spare(host)
    assert outcome.holds is spared, outcome.text
    assert not outcome.final


@pytest.mark.parametrize(("third", "spared"), [("follower", True), ("not serving", False), ("no answer", False)])
def test_without_mntr_the_followers_count_that_serve(third: str, spared: bool) -> None:
    leader, *others = ensemble("leader", "follower", third).members
    members = Ensemble((replace(leader, followers=None, synced=None, refuses_mntr=True), *others))
    assert (members.led().holds, "mntr" in members.led().text) == (True, True)
    assert [members.can_spare(host).holds for host in ("node1", "node2")] == [spared, spared]


def test_standalone_members_join_if_only_one_has_data() -> None:
    assert ensemble("standalone", "standalone", "no answer").can_spare("node1").holds
    one = Ensemble((EnsembleMember("node1", stats("standalone", 300)), EnsembleMember("node2", stats("standalone"))))
    assert one.can_spare("node1").holds
    # if the empty member started the ensemble, the data of the other would be lost
    assert not one.can_spare("node2").holds
    two = ensemble("standalone", "standalone", znodes=300).can_spare("node1")
    assert (two.final, "node1, node2 have data" in two.text) == (True, True)


@pytest.mark.parametrize(
    ("modes", "host", "holds"),
    [
        # the first of three waits; with the second there must be a quorum
        (("not serving", "no answer", "no answer"), "node1", True),
        (("not serving", "not serving", "no answer"), "node2", False),
        (("follower", "leader", "no answer"), "node2", True),
        (("leader", "follower", "follower"), "node3", True),
        (("leader", "follower", "not serving"), "node3", False),
        (("leader", "follower", "no answer"), "node3", False),
        (("follower", "follower", "not serving"), "node1", False),
    ],
)
def test_a_restarted_member_is_back_when_it_serves(modes: tuple[str, ...], host: str, holds: bool) -> None:
    assert ensemble(*modes).is_back(host).holds is holds


def test_observers_do_not_count_towards_the_majority() -> None:
    five = ensemble("leader", "follower", "no answer", "observer", "observer", observers=(4, 5))
    assert five.majority == 2
    assert not five.can_spare("node2").holds
    assert five.can_spare("node4").holds
    assert five.led().holds
    assert ensemble("leader", "follower", "follower", "observer", observers=(4,)).can_spare("node1").holds
    alone = ensemble("not serving", "no answer", "no answer", "not serving", observers=(4,))
    assert "1 running, quorum needs 2" in alone.is_back("node1").text


@pytest.mark.parametrize(
    ("cfg", "host", "spared"),
    [
        ("group.1=1:2:3\ngroup.2=4\ngroup.3=5\n", "node5", True),
        ("group.1=1:2:3\ngroup.2=4\ngroup.3=5\n", "node1", True),
        ("group.1=1:2\ngroup.2=3:4\ngroup.3=5\nweight.5=0\n", "node1", False),  # half of a group, and one of two
        ("group.1=1:2:3:4:5\nweight.1=9\n", "node1", False),  # it has most of the weight
        ("group.1=1:2:3:4:5\nweight.1=9\n", "node2", True),
    ],
)
def test_groups_decide_which_member_can_be_stopped(cfg: str, host: str, spared: bool) -> None:
    outcome = ensemble("leader", *["follower"] * 4, cfg=cfg).can_spare(host)
    assert outcome.holds is spared, outcome.text
    assert "quorum of the groups in zoo.cfg" in outcome.text


def test_stopped_members_are_restarted_first_and_the_leader_last() -> None:
    order = ensemble("follower", "leader", "no answer", "not serving", "follower").order(site(5).having("zookeeper"))
    assert [host.name for host in order] == ["node3", "node4", "node1", "node5", "node2"]
    members = (
        EnsembleMember("node1", runs=False),
        EnsembleMember("node2", stats("standalone")),
        EnsembleMember("node3", stats("standalone", 9)),  # has data
    )
    assert Ensemble(members).order(site(3).having("zookeeper"))[0].name == "node3"


def test_the_table_has_a_column_for_problems_only_if_there_are_any() -> None:
    table = ensemble("leader", "follower", "no answer").table().cells
    assert list(table["host"]) == ["node1", "node2", "node3"]
    assert table.loc[0, ["mode", "epoch", "followers", "synced"]].tolist() == ["leader", 1, 1, 1]
    assert table["problem"].tolist() == ["", "", "node3 is down"]
    assert "problem" not in ensemble("leader", "follower").table().frame.columns
