"""Which writes and restarts the state of a host remembers, whose they are, and when they end."""

from dataclasses import replace

import pytest

from runbook.engine.change import Change, ChangeUndo
from runbook.engine.restartable import DaemonReading
from runbook.engine.undo.former_files import KeptFile, WriteTrace
from runbook.engine.undo.life_cycle import (
    UNREAD_WRITES,
    FormerSetting,
    HostUndo,
    OpenRestart,
    RestartStage,
    UnprovedWrite,
    why_irreversible,
)
from runbook.engine.undo.reconciling import Observation, read_loaded, read_observation, reconcile
from tests.support.models.undo import PATH, Daemon, Disk, signed, write

OTHER = "/etc/till.conf"
OLD, NEW, STOPPED = (
    DaemonReading(name, (PATH,), started=started) for name, started in [("old", 10), ("new", 30), ("", 0)]
)
TILL = OpenRestart("till", DaemonReading("till", (OTHER,)), record="mine")
BEGUN = OpenRestart("shop", OLD, was_well=True, record="mine")
WAITING = replace(BEGUN, has_begun=False)
FOREIGN = replace(BEGUN, record="theirs")
FAILED = replace(FOREIGN, failed="new", loaded={"new": (PATH,)})
MINE, THEIRS = write("mine"), write("theirs")
SIZE, PORT = FormerSetting(1, (2,), "mine"), FormerSetting(80, (81,), "mine")
RESTART = Change("restart")


@pytest.mark.parametrize(("record", "is_foreign"), [("mine", False), ("", False), ("theirs", True), ("a", True)])
def test_only_what_names_another_record_is_foreign(record, is_foreign):
    assert write(record).is_foreign_to("mine") is is_foreign
    assert replace(BEGUN, record=record).is_foreign_to("mine") is is_foreign


@pytest.mark.parametrize(
    ("restart", "stage"),
    [
        (WAITING, RestartStage.WRITTEN),
        (BEGUN, RestartStage.RESTARTING),
        (FAILED, RestartStage.FAILED),
        (replace(BEGUN, failed=""), RestartStage.FAILED),
    ],
)
def test_a_restart_has_failed_even_if_no_process_ran(restart, stage):
    assert restart.stage is stage


def test_only_a_reversible_restart_of_a_running_daemon_can_be_rolled_back():
    assert BEGUN.is_revocable
    assert not replace(BEGUN, former=STOPPED).is_revocable
    assert not replace(BEGUN, irreversible="reset").is_revocable


def test_each_daemon_has_its_own_restart():
    state = HostUndo(restarts=(TILL, WAITING)).with_restart(BEGUN)
    assert state.restarts == (TILL, BEGUN)
    assert [state.restart_by(label) for label in ("shop", "till", "bank")] == [BEGUN, TILL, None]


@pytest.mark.parametrize(
    ("restart", "writes", "is_retry"),
    [
        (TILL, (), False),
        (WAITING, (MINE,), False),
        (BEGUN, (MINE,), True),
        (FOREIGN, (THEIRS,), False),
        (FAILED, (), True),
        (FAILED, (THEIRS,), True),
        (FAILED, (THEIRS, write("mine", OTHER)), True),
        (FAILED, (THEIRS, MINE), False),
    ],
)
def test_a_retry_continues_an_own_restart_or_replaces_a_failed_process_without_new_files(restart, writes, is_retry):
    assert HostUndo(writes, (restart,)).is_retry("shop", NEW, "mine") is is_retry


def test_a_write_makes_its_readers_wait_unless_they_have_an_open_restart():
    assert HostUndo().with_write(MINE, [("shop", OLD)]) == HostUndo((MINE,), (WAITING,))
    assert HostUndo((THEIRS,), (FAILED,)).with_write(MINE, [("shop", NEW)]) == HostUndo((THEIRS, MINE), (FAILED,))


@pytest.mark.parametrize(("record", "forgotten"), [("a", 2), ("theirs", 2), ("mine", 0)])
def test_only_the_oldest_unread_writes_of_other_records_are_forgotten(record, forgotten):
    unread = tuple(write(record, f"/srv/{number}") for number in range(UNREAD_WRITES + 2))
    state = HostUndo((THEIRS, *unread), (TILL, FOREIGN)).with_write(MINE, [])
    assert state.writes == (THEIRS, *unread[forgotten:], MINE)


@pytest.mark.parametrize(
    ("state", "daemon", "change", "is_open"),
    [
        (HostUndo(), OLD, RESTART, False),
        (HostUndo((write("mine", OTHER),)), OLD, RESTART, False),
        (HostUndo((MINE,)), OLD, RESTART, True),
        (HostUndo((MINE,)), STOPPED, RESTART, True),
        (HostUndo(restarts=(WAITING,)), OLD, RESTART, True),
        (HostUndo(), OLD, Change("restart", undo=ChangeUndo(irreversible="reset")), True),
        (HostUndo(), STOPPED, Change("start", undo=ChangeUndo(irreversible="reset")), False),
    ],
)
def test_a_restart_is_remembered_only_if_a_rollback_must_know_of_it(state, daemon, change, is_open):
    restart = replace(BEGUN, former=daemon, irreversible=change.undo.irreversible)
    assert state.with_begun(restart, change).restarts == ((restart,) if is_open else ())


@pytest.mark.parametrize(
    ("earlier", "now", "former"),
    [(BEGUN, NEW, OLD), (WAITING, STOPPED, OLD), (WAITING, NEW, NEW), (FOREIGN, NEW, NEW), (FAILED, NEW, OLD)],
)
def test_a_rollback_returns_to_the_running_process_unless_an_earlier_restart_continues(earlier, now, former):
    (restart,) = HostUndo((THEIRS,), (earlier,)).with_begun(replace(BEGUN, former=now), RESTART).restarts
    assert (restart.former, restart.has_begun) == (former, True)


def test_a_retry_whose_process_still_runs_starts_afresh():
    earlier = replace(BEGUN, was_well=False, failed="old")
    assert HostUndo((MINE,), (earlier,)).with_begun(BEGUN, RESTART).restarts == (BEGUN,)


def test_a_continued_restart_covers_the_files_of_both_processes_and_stays_irreversible():
    earlier = replace(BEGUN, irreversible="reset")
    again = replace(BEGUN, former=replace(NEW, settings=(OTHER,)))
    (restart,) = HostUndo((MINE,), (earlier,)).with_begun(again, RESTART).restarts
    assert restart == replace(earlier, former=replace(OLD, settings=(PATH, OTHER)))


def test_a_restart_covers_only_the_shared_files_that_its_record_wrote():
    state = HostUndo((write("mine", "/a"), write("theirs", "/b"), MINE))
    restart = replace(BEGUN, former=replace(OLD, shared=("/a", "/b", "/c")))
    assert state.with_begun(restart, RESTART).restart_by("shop").former.shared == ("/a",)


def test_an_irreversible_write_makes_the_restart_of_its_daemon_irreversible():
    state = HostUndo((write("mine", OTHER, irreversible="other"), MINE, write("mine", irreversible="reset")))
    assert state.with_begun(BEGUN, RESTART).restart_by("shop").irreversible == "reset"


@pytest.mark.parametrize(
    ("options", "cause"), [({}, "file"), ({"irreversible": "own"}, "own"), ({"keeps_former": True}, "")]
)
def test_the_files_make_a_restart_irreversible_unless_the_former_container_is_kept(options, cause):
    assert why_irreversible(Change("restart", undo=ChangeUndo(**options)), ["", "file", "later"]) == cause


@pytest.mark.parametrize(
    ("failed", "known", "loaded"),
    [
        ("new", {}, {"new": (PATH,)}),
        ("new", {"older": (OTHER,)}, {"new": (PATH,)}),
        ("new", {"new": (OTHER,)}, {"new": (OTHER,)}),
        ("", {}, {}),
    ],
)
def test_the_files_of_a_failed_process_are_noted_once(failed, known, loaded):
    restart = replace(BEGUN, failed=failed, loaded=known)
    assert HostUndo((MINE,), (BEGUN,)).with_failed(restart).restarts == (replace(restart, loaded=loaded),)


def test_a_confirmation_settles_one_daemon_and_keeps_the_last_write_of_each_file():
    last, other = write("mine", settings={"shop": {"size": SIZE}}), write("mine", OTHER)
    before = KeptFile("/etc/hosts", "earlier")
    state = HostUndo((THEIRS, other, last), (BEGUN, TILL), (before,), {"shop": {"size": PORT, "port": PORT}})
    settings = {"shop": {"size": SIZE, "port": PORT}}
    assert state.with_confirmed(BEGUN) == HostUndo((other,), (TILL,), (before, *last.files), settings)


@pytest.mark.parametrize(("restart", "left"), [(WAITING, ()), (BEGUN, (BEGUN,))])
def test_only_a_waiting_restart_ends_with_its_last_file(restart, left):
    kept, gone = KeptFile(OTHER, "1"), KeptFile(PATH, "2")
    state = HostUndo((UnprovedWrite((kept, gone)), MINE), (restart,))
    assert state.without_files([gone]).restarts == (restart,)
    assert state.without_files([gone, *MINE.files]) == HostUndo((UnprovedWrite((kept,)),), left)


@pytest.mark.parametrize(("names", "left"), [(["size"], {"shop": {"port": PORT}}), (["size", "port"], {})])
def test_a_setting_is_forgotten_for_one_daemon_whether_confirmed_or_not(names, left):
    def state(settings):
        settings = settings | {"till": {"size": SIZE}}
        return HostUndo((write("mine", settings=settings),), replaced=settings)

    assert state({"shop": {"size": SIZE, "port": PORT}}).without_settings("shop", names) == state(left)


@pytest.mark.parametrize(("record", "failed"), [("theirs", "new"), ("mine", None)])
def test_a_rollback_is_due_only_for_the_record_whose_restart_failed(record, failed):
    assert HostUndo(restarts=(FAILED,)).continued_by(record).restarts == (replace(FAILED, failed=failed),)


def test_an_open_restart_is_described_with_six_files_and_its_record():
    writes = tuple(write("mine", f"/d/{number}") for number in range(7))
    state = HostUndo(writes, (replace(WAITING, former=DaemonReading("old", ("/d",))), replace(TILL, record="")))
    assert list(state.unfinished()) == [
        "shop was not restarted; new files: /d/0, /d/1, /d/2, /d/3, /d/4, /d/5 and 1 more (record mine)",
        "till is not known to be back from its restart (record unknown)",
    ]
    assert len(list(state.unfinished(apart_from="a"))) == 2


def test_a_record_may_roll_back_its_own_writes_and_those_for_an_open_restart():
    own, unread = write("mine", "/a"), write("theirs", "/b")
    assert HostUndo((own, unread, THEIRS), (TILL, FOREIGN)).revocable("mine") == [own, THEIRS]
    assert HostUndo((own, unread, THEIRS)).revocable("mine") == [own]


@pytest.mark.parametrize(
    ("restarts", "now", "loaded"),
    [
        ((), NEW, [THEIRS, MINE]),
        ((), OLD, []),
        ((BEGUN,), replace(NEW, started=20), [THEIRS]),
        ((BEGUN,), replace(NEW, settings=()), [THEIRS, MINE]),
        ((BEGUN,), replace(NEW, instance="old"), []),
        ((BEGUN,), replace(NEW, instance=""), []),
        ((BEGUN,), replace(NEW, started=0), [MINE]),
        ((), replace(NEW, started=0), []),
    ],
)
def test_a_new_process_has_loaded_what_was_written_before_its_start(restarts, now, loaded):
    disk = Disk().change(THEIRS.files[0], "a", "b", at=20).change(MINE.files[0], "b", "c", at=25)
    assert read_loaded(HostUndo((THEIRS, MINE), restarts), "shop", now, disk) == loaded


def test_an_observation_has_the_files_of_its_daemon_and_no_hash_of_a_secret():
    secret = write("mine", OTHER, has_copies=False)
    disk = Disk().change(MINE.files[0], "a", "b").put(OTHER, "password", modified=7)
    daemon = Daemon(reading=replace(NEW, settings=(OTHER,)))
    observed = read_observation(daemon, disk, HostUndo((MINE, secret, write("mine", "/a")), (BEGUN,)))
    traces = {MINE.files[0]: WriteTrace(signed("a"), signed("b"), 20), secret.files[0]: WriteTrace("", "", 7)}
    assert observed == Observation("shop", daemon.reading, traces, {PATH: signed("b")})


def reconciled(state, now, *, written_at=20.0, content="b", is_healthy=True) -> HostUndo:
    observed = Observation("shop", now, {MINE.files[0]: WriteTrace("a", "b", written_at)}, {PATH: content})
    return reconcile(state, observed, is_healthy=is_healthy)


@pytest.mark.parametrize(
    ("written_at", "is_healthy", "is_confirmed"),
    [(29, True, True), (30, True, True), (31, True, False), (29, False, False)],
)
def test_a_write_without_a_restart_is_confirmed_by_a_healthy_later_start(written_at, is_healthy, is_confirmed):
    other = write("mine", OTHER)
    state = reconciled(HostUndo((other, MINE)), NEW, written_at=written_at, is_healthy=is_healthy)
    assert state.writes == ((other,) if is_confirmed else (other, MINE))


def test_a_failed_process_that_has_recovered_ends_its_restart():
    failed = replace(FAILED, record="mine", loaded={"new": ()})
    assert reconciled(HostUndo((MINE,), (failed,)), NEW) == HostUndo(confirmed=MINE.files)


@pytest.mark.parametrize("content", ["0", "a", "c"])
def test_a_write_is_forgotten_once_its_file_has_any_other_content(content):
    assert reconciled(HostUndo((MINE,), (WAITING,)), OLD, content=content) == HostUndo()
