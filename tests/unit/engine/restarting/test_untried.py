"""Which files are rolled back because their restart did not follow, and what the operator is told about the others."""

from dataclasses import dataclass, field, replace
from types import SimpleNamespace

import pytest

from runbook.engine.modes import Status
from runbook.engine.restartable import DaemonReading
from runbook.engine.restarting import untried
from runbook.engine.undo.life_cycle import HostUndo, OpenRestart
from runbook.engine.undo.undo_log import UndoLog
from runbook.errors import HostUnreachable, RecordError
from tests.support.models.undo import HOST, OTHER, PATH, RUNNING, Daemon, Disk, notes, write

MINE, THEIRS = write("mine"), write("theirs")
WAITING = OpenRestart("shop", RUNNING, has_begun=False, record="mine")
BEGUN = replace(WAITING, has_begun=True)
SHOP = Daemon()
TAKEN_BACK = f"node1: shop was not restarted, so its files were rolled back: {PATH}"
STAYS = "the next start, also at a boot, reads the untried"
NEVER_RAN = f"node1: {STAYS} {PATH}: the daemon never ran with the former file, so it stays"


@dataclass
class Run:
    """A run on a host whose files are on `disk`. With `error`, the host cannot be read."""

    disk: Disk = field(default_factory=Disk)
    host: str = HOST
    record: str = "mine"
    error: Exception | None = None

    def read_for(self, step):
        if self.error:
            raise self.error
        return self.disk

    def apply(self, step):
        change = step.plan_on(self.disk, frozenset())
        if change is None:
            return SimpleNamespace(status=Status.OK, summary="")
        if not change.kept:
            self.disk.put(step.kept.path, self.disk.files[f"{step.kept.directory}/copy"].text)
        return SimpleNamespace(status=Status.KEPT if change.kept else Status.CHANGED, summary=change.summary)


@pytest.fixture(autouse=True)
def steps_change_the_disk(monkeypatch):
    monkeypatch.setattr(untried, "apply_rollback_steps", lambda run, steps, approval: list(map(run.apply, steps)))


def written(*writes, former_at=5.0) -> Run:
    """Return a run on a host where these writes have changed a file from 0 to 1, to 2, and so on."""
    run = Run()
    for number, unproved in enumerate(writes):
        run.disk.change(unproved.files[0], str(number), str(number + 1), at=20, former_at=former_at)
    return run


def take_back(run, writes, restarts, daemons=(SHOP,), examined=()) -> HostUndo:
    log = UndoLog()
    log.assume(HOST, HostUndo(tuple(writes), tuple(restarts)))
    log.daemons(HOST).update({daemon.label: daemon for daemon in daemons})
    log.examined(HOST).update(examined)
    untried.take_back([Run(host="untouched"), run], log, None)
    return log[HOST]


def content(run: Run) -> str:
    return run.disk.files[PATH].text


@pytest.mark.parametrize("restarts", [[WAITING], []])
def test_a_file_whose_restart_did_not_follow_is_rolled_back_and_forgotten(restarts, emitted):
    run = written(MINE)
    assert take_back(run, [MINE], restarts) == HostUndo()
    assert (content(run), notes(emitted)) == ("0", [TAKEN_BACK])
    assert emitted[0] == {"event": "rollback", "host": HOST}


def test_a_daemon_without_writes_is_not_read_and_does_not_hold_up_the_next(emitted):
    till = Daemon("till", DaemonReading("1", (OTHER,)))
    take_back(Run(error=HostUnreachable("lost")), [MINE], [], [till])
    take_back(written(MINE), [MINE], [WAITING], [till, SHOP])
    assert notes(emitted) == [TAKEN_BACK]


def test_the_files_of_a_waiting_restart_are_those_that_its_process_reads():
    run = written(MINE)
    take_back(run, [MINE], [WAITING], [Daemon(reading=replace(RUNNING, settings=()))])
    assert content(run) == "0"


@pytest.mark.parametrize(
    ("restart", "now", "is_rolled_back"),
    [
        (WAITING, DaemonReading("", (PATH,)), False),
        (BEGUN, RUNNING, False),
        (replace(BEGUN, record="theirs"), RUNNING, True),
        (BEGUN, replace(RUNNING, instance="new"), True),
        (BEGUN, replace(RUNNING, instance="other"), True),
        (WAITING, replace(RUNNING, instance="new", started=30), False),
    ],
    ids=["stopped", "may still restart", "foreign restart", "written later", "written later, too", "loaded"],
)
def test_a_file_stays_if_its_daemon_is_stopped_may_still_restart_or_has_loaded_it(
    restart, now, is_rolled_back, emitted
):
    run = written(MINE)
    state = take_back(run, [MINE], [restart], [Daemon(reading=now)])
    assert (content(run), state.writes) == (("0", ()) if is_rolled_back else ("1", (MINE,)))
    assert bool(emitted) is is_rolled_back


@pytest.mark.parametrize("label", ["bank", "till"])
@pytest.mark.parametrize(("has_begun", "expected"), [(True, "1"), (False, "0")])
def test_a_file_stays_if_another_daemon_was_restarted_with_it(label, has_begun, expected):
    run = written(MINE)
    take_back(run, [MINE], [WAITING, replace(WAITING, label=label, has_begun=has_begun)])
    assert content(run) == expected


@pytest.mark.parametrize(
    ("writes", "is_open", "examined", "expected"),
    [
        ([THEIRS], True, [], "1"),
        ([THEIRS], True, ["shop"], "0"),
        ([THEIRS], False, ["shop"], "1"),
        ([THEIRS, MINE], True, [], "0"),
        ([THEIRS, MINE], False, [], "1"),
    ],
)
def test_a_foreign_write_is_rolled_back_only_for_an_open_restart_that_the_run_has_met(
    writes, is_open, examined, expected
):
    run = written(*writes)
    take_back(run, writes, [replace(WAITING, record="theirs")] if is_open else [], examined=examined)
    assert content(run) == expected


def test_an_edited_file_is_reported_and_stays_open_while_the_others_are_settled(emitted):
    other, reading = write("mine", OTHER), replace(RUNNING, settings=(PATH, OTHER))
    run = written(MINE, other)
    run.disk.put(OTHER, "edited")
    state = take_back(run, [MINE, other], [replace(WAITING, former=reading)])
    cause = f"it was edited since this run wrote it; the former file is {other.files[0].directory}/copy"
    assert (state.writes, notes(emitted)) == ((other,), [TAKEN_BACK, f"node1: {STAYS} {OTHER}: {cause}"])
    assert [event.get("level") for event in emitted if event["event"] == "note"] == [None, "warning"]


def test_a_file_that_is_back_already_is_settled_silently(emitted):
    run = written(MINE)
    run.disk.put(PATH, "0")
    assert (take_back(run, [MINE], [WAITING]), notes(emitted)) == (HostUndo(), [])


def test_a_file_without_a_copy_is_reported_with_the_reason(emitted):
    secret = write("mine", irreversible="it has a password", has_copies=False)
    assert take_back(Run(), [secret], [WAITING]).writes == (secret,)
    assert notes(emitted) == [f"node1: {STAYS} {PATH}: it has a password"]


@pytest.mark.parametrize(("started", "note"), [(10, NEVER_RAN), (15, TAKEN_BACK), (0, TAKEN_BACK)])
def test_a_former_file_that_is_newer_than_the_process_does_not_return(started, note, emitted):
    take_back(written(MINE, former_at=12), [MINE], [WAITING], [Daemon(reading=replace(RUNNING, started=started))])
    assert notes(emitted) == [note]


@pytest.mark.parametrize(
    ("before", "now", "note"),
    [
        ((), [], TAKEN_BACK),
        (("size",), ["size"], TAKEN_BACK),
        (("size",), ["size", "port"], TAKEN_BACK),
        (("size",), [], NEVER_RAN),
        (("size",), ["port"], NEVER_RAN),
    ],
)
def test_drift_that_the_write_has_removed_does_not_return(before, now, note, emitted):
    drifted = replace(MINE, files=(replace(MINE.files[0], drift=before),))
    take_back(written(drifted, former_at=12), [drifted], [WAITING], [Daemon(drift=dict.fromkeys(now, False))])
    assert notes(emitted) == [note]


@pytest.mark.parametrize(
    ("restart", "daemons", "is_reported"),
    [
        (WAITING, [], True),
        (BEGUN, [], False),
        (replace(WAITING, record="theirs"), [], False),
        (replace(WAITING, record="a"), [], False),
        (WAITING, [Daemon(reading=DaemonReading("", (PATH,)))], False),
    ],
)
def test_a_daemon_of_a_later_chapter_is_reported_if_this_run_left_it_waiting(restart, daemons, is_reported, emitted):
    take_back(written(MINE), [MINE], [restart], daemons)
    assert notes(emitted) == ([f"node1: shop was not restarted: {STAYS} {PATH}"] if is_reported else [])


def test_a_journal_that_cannot_be_written_ends_the_rollback():
    with pytest.raises(RecordError):
        take_back(Run(error=RecordError("disk full")), [MINE], [WAITING])


def test_lost_hosts_share_one_warning_that_names_twenty_of_them(emitted):
    log, names = UndoLog(), [f"node{number}" for number in range(21)]
    for name in names:
        log.assume(name, HostUndo((MINE,)))
        log.daemons(name).update(shop=SHOP, till=Daemon("till"))
    untried.take_back([Run(host=name, error=HostUnreachable("lost")) for name in names], log, None)
    text = f"{', '.join(names[:20])} and 1 more: {STAYS} {PATH}, whose rollback failed: lost"
    assert emitted == [{"event": "note", "text": text, "level": "warning"}]


@pytest.mark.parametrize(("daemons", "error"), [([SHOP], None), ([SHOP], HostUnreachable("lost")), ([], None)])
def test_a_note_names_six_files(daemons, error, emitted):
    writes = [write("mine", f"/d/{number}") for number in range(7)]
    restart = replace(WAITING, former=replace(RUNNING, settings=("/d",)))
    take_back(replace(written(*writes), error=error), writes, [restart], daemons)
    (note,) = notes(emitted)
    assert "/d/5 and 1 more" in note
