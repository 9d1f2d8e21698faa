"""A few drawn histories, and those that have revealed a defect."""

from collections import Counter
from collections.abc import Iterator

import pytest

from . import search
from .histories import APPLIES, RUNS, History
from .model import EXITS, HANGS, MASTER, SLAVE, ZOOKEEPER
from .moves import Command, Edit, HandEdit, Incident, Move, Setup
from .parameters import Parameters
from .settings import SETTINGS
from .simulation import simulated

PLAN = Command(mode="plan", approval="")


@pytest.fixture(autouse=True)
def on_the_model() -> Iterator[None]:
    with simulated():
        yield


def _play(subject: str, *moves: Move) -> History:
    history = History(Setup(subject, Parameters(), is_history=True), Counter())
    for move in moves:
        history.play(move)
    return history


def _read_files(history: History, setting: str) -> list[str | None]:
    return [SETTINGS[setting].read(history.cluster.hosts[name].files) for name in history.parameters.hosts]


@pytest.mark.parametrize("number", [10, 14, 43, 91])
def test_history_that_release_0_6_0_fails_keeps_the_invariants(number: int) -> None:
    counts: Counter[str] = Counter()
    example = search.history(1, number, counts)
    assert example is None, str(example)
    assert counts["commands"] >= RUNS
    assert sum(counts[f"applies {outcome}"] for outcome in ("killed", "succeeded", "failed")) >= APPLIES


def test_a_deleted_flag_returns_to_what_each_slave_had() -> None:
    history = _play(
        "3",
        HandEdit("node2", "gc_delay", 9),
        Incident("restart", "node2", SLAVE),
        Edit("gc_delay", 7),
        Command(),
    )
    assert _read_files(history, "gc_delay") == ["7mins"] * 3
    history.play(Edit("gc_delay", 0))
    assert history.run(Command())
    assert _read_files(history, "gc_delay") == [None, "9mins", None]


def test_deleting_the_line_of_a_value_that_was_not_rolled_back_repairs_the_host() -> None:
    history = _play("1", Edit("connections", int(HANGS)), Command(no_rollback=True), Edit("connections", 0))
    assert history.run(Command())
    assert _read_files(history, "maxClientCnxns") == [None] * 3


@pytest.mark.parametrize("changes", [1, 2], ids=["written", "restarted"])
@pytest.mark.parametrize(
    ("setting", "number", "left"),
    [("syncLimit", 7, "9"), ("maxClientCnxns", 7, "9"), ("maxClientCnxns", 8, "8")],
    ids=["another line", "back to the confirmed value", "to a value of their own"],
)
def test_a_deleted_line_returns_after_a_killed_apply_and_an_edit(changes, setting, number, left) -> None:
    history = _play(
        "1",
        HandEdit("node1", "maxClientCnxns", 9),
        Incident("restart", "node1", ZOOKEEPER),
        *([Edit("connections", 7), Command()] if setting == "maxClientCnxns" else []),
        Edit("connections", 6),
        Command(crash_after=changes, hosts="1"),
        Edit("connections", 0),
        HandEdit("node1", setting, number),
    )
    assert history.run(Command())
    assert _read_files(history, "maxClientCnxns") == [left, None, None]


@pytest.mark.parametrize(("kept", "theirs"), [(6, 7), (7, 6)])
def test_of_two_written_values_only_the_one_that_an_edit_has_kept_is_reverted(kept: int, theirs: int) -> None:
    history = _play(
        "1",
        *(Edit("connections", 7), Command(), Edit("connections", 6), Command(crash_after=1)),
        HandEdit("node1", "autopurge.purgeInterval", 8) if kept == 6 else HandEdit("node1", "maxClientCnxns", 7),
        *(Edit("connections", kept), Command()),
        *(HandEdit("node1", "maxClientCnxns", theirs), Incident("restart", "node1", ZOOKEEPER)),
        *(Edit("connections", 0), Command()),
    )
    assert _read_files(history, "maxClientCnxns") == [str(theirs), None, None]


def test_a_withdrawn_write_does_not_return_to_a_value_that_was_edited_away() -> None:
    history = _play(
        "1",
        HandEdit("node1", "maxClientCnxns", 9),
        *(Edit("connections", 7), Command(), Edit("connections", 6), Command(crash_after=1)),
        HandEdit("node1", "maxClientCnxns", 7),
        *(Edit("connections", 7), Command(), Edit("connections", 8), Command(crash_after=1)),
        *(Edit("connections", 0), Command()),
    )
    assert _read_files(history, "maxClientCnxns")[0] == "7"


def test_a_rollback_that_is_held_up_after_a_start_by_hand_is_completed_once_the_quorum_is_known() -> None:
    history = _play(
        "2",
        Edit("offer_timeout", 8),
        Command(),
        Edit("offer_timeout", 0),
        Command(crash_after=1),
        HandEdit("node1", "cluster", 7),
        Incident("restart", "node1", MASTER),
        Incident("cut", "node2", MASTER),
        Command(again="resume"),
    )
    assert "node1: the rollback failed" in str(history.runs[-1].error)
    assert not history.run(Command())
    history.play(Incident("reconnect"))
    assert history.run(Command())
    assert _read_files(history, "offer_timeout") == [None] * 3


def test_a_reviewed_apply_rolls_back_its_write_with_which_someone_has_restarted_the_daemon() -> None:
    history = _play(
        "3",
        Edit("timeout", f"{HANGS}mins"),
        PLAN,
        Command(approval="--plan", crash_after=1),
        Incident("restart", "node1", SLAVE),
        Command(again="resume"),
    )
    assert "rolled back: service mesos-slave runs again, and is healthy" in str(history.runs[-1].error)


def test_a_refused_apply_also_takes_back_the_write_of_a_killed_one_below_its_own() -> None:
    history = _play(
        "1",
        Edit("sync_limit", 6),
        Command(crash_after=2),
        Edit("sync_limit", int(EXITS)),
        PLAN,
        HandEdit("node3", "syncLimit", 9),
        Command(approval="--plan"),
    )
    assert "unplanned-change" in str(history.runs[-1].error)
    assert _read_files(history, "syncLimit") == ["5", "5", "9"]


def test_a_plan_shows_the_rollback_of_each_write_to_one_file() -> None:
    history = _play(
        "1",
        Edit("sync_limit", 6),
        Command(crash_after=1),
        Edit("sync_limit", 7),
        Command(crash_after=1),
        Incident("kill", "node1", ZOOKEEPER),
        PLAN,
    )
    steps = [entry for entry in history.runs[-1].record.entries if entry["event"] == "step"]
    diffs = [entry["diff"] for entry in steps if entry["step"].startswith("rollback of /")]
    assert [diff.splitlines()[-2:] for diff in diffs] == [
        ["-syncLimit=7", "+syncLimit=6"],
        ["-syncLimit=6", "+syncLimit=5"],
    ]


def test_a_resumed_apply_keeps_its_write_with_which_someone_has_started_the_daemon() -> None:
    history = _play(
        "1",
        Incident("kill", "node1", ZOOKEEPER),
        Edit("sync_limit", 6),
        Command(crash_after=1),
        Incident("revive", "node1", ZOOKEEPER),
        Edit("sync_limit", int(EXITS)),
        Command(again="resume"),
    )
    assert "rolled back" in str(history.runs[-1].error)
    assert _read_files(history, "syncLimit") == ["6", "5", "5"]


def test_a_resumed_apply_takes_back_its_write_for_a_process_of_unknown_health() -> None:
    history = _play(
        "1",
        Edit("sync_limit", 6),
        Command(crash_after=4),
        Incident("timeout", "node1", ZOOKEEPER),
        Edit("sync_limit", int(EXITS)),
        Command(again="resume"),
    )
    assert history.runs[-1].error is not None
    assert _read_files(history, "syncLimit") == ["6", "5", "5"]


def test_a_resumed_apply_rolls_back_its_restart_after_a_reboot_if_the_daemon_fails_its_check() -> None:
    history = _play(
        "2",
        Edit("cluster", "c6"),
        Command(crash_after=6),
        Incident("reboot", "node1"),
        Incident("timeout", "node1", MASTER),
        Command(again="resume"),
    )
    assert history.runs[-1].error is not None
    assert _read_files(history, "cluster")[0] == "a"


def test_a_rollback_does_not_start_a_daemon_that_someone_has_stopped_and_whose_start_was_refused() -> None:
    history = _play(
        "2",
        Edit("cluster", "c7"),
        PLAN,
        Command(approval="--plan", crash=78),
        Incident("kill", "node2", MASTER),
        Command(again="resume", approval="--plan"),
    )
    assert "unplanned-change" in str(history.runs[-1].error)
    assert MASTER not in history.cluster.hosts["node2"].processes
