"""What the undo log stores before a change, in the journal and in a host's state file. The host is a table of files."""

import json
import time
from dataclasses import asdict, dataclass, field, replace
from types import SimpleNamespace

import pytest

from runbook.engine.change import Change, ChangeUndo
from runbook.engine.restartable import DaemonReading
from runbook.engine.undo import host_note, undo_log
from runbook.engine.undo.life_cycle import FormerSetting, HostUndo, OpenRestart
from runbook.engine.undo.undo_log import UndoLog, without_tried
from runbook.errors import HostUnreachable, StepFailed
from runbook.hosts.ssh.shell import Frame
from tests.support.models.undo import HOST, OTHER, PATH, RUNNING, Daemon, Disk, notes, write

FAILED = OpenRestart("shop", RUNNING, failed="new", record="mine")
OPEN = HostUndo(restarts=(FAILED,))
SIZE, PORT = FormerSetting("hunter2", ("2",), "mine"), FormerSetting(80, (81,), "mine")
LATER_FORMAT = '{"format": 99}'


@dataclass
class Session:
    """Answers each write of the state file with `outcome`."""

    outcome: Frame | Exception = field(default_factory=lambda: Frame(status=0))
    name: str = HOST
    calls: list[SimpleNamespace] = field(default_factory=list)

    def execute(self, pieces, deadline, *, exclusive=False):
        self.calls.append(SimpleNamespace(pieces=pieces, seconds=deadline - time.monotonic(), exclusive=exclusive))
        if isinstance(self.outcome, Exception):
            raise self.outcome
        return SimpleNamespace(frames={host_note.KEY: self.outcome})


def rewriting(*paths: str) -> SimpleNamespace:
    return SimpleNamespace(rewrites=lambda change: paths, script=lambda change: f"write {change.undo.is_revocable}")


def stored(content: HostUndo | str | None) -> Disk:
    if isinstance(content, HostUndo):
        content = json.dumps({"format": host_note.FORMAT, **asdict(content)})
    return Disk().put(host_note.fact().path, content)


def opened(content=None, session=None, record="mine", **options) -> UndoLog:
    log = UndoLog(**options)
    log.read(session or Session(), stored(content), record)
    return log


def begin(log, *steps, readers=(), disk=None, **options) -> list[str]:
    disk = disk or Disk()
    wave = [(step, Change("change", undo=ChangeUndo(**options)), disk) for step in steps]
    return log.begin_changes(HOST, "mine", wave, True, [(daemon, disk) for daemon in readers])


def test_the_journal_has_each_new_state_once_and_no_former_setting(emitted):
    log, state = UndoLog(), HostUndo((write("mine", settings={"shop": {"size": SIZE}}),), (FAILED,))
    log.save(HOST, state)
    log.save(HOST, replace(state))
    (entry,) = emitted
    assert log[HOST] == state
    assert "hunter2" not in str(entry)
    assert UndoLog(lambda: {HOST: entry})[HOST] == HostUndo((write("mine"),), (FAILED,))


def test_a_log_tells_whether_it_was_used_and_which_hosts_it_has_read():
    log = UndoLog()
    assert not log.is_loaded
    log.read(Session(), Disk(), None)
    assert (log.is_loaded, log.has_read(HOST), log.has_read("node2")) == (True, True, False)


def test_a_new_state_is_written_once_and_waits_for_other_scripts():
    session = Session()
    log = opened(session=session)
    log.save(HOST, OPEN)
    log.save(HOST, OPEN)
    (call,) = session.calls
    assert (call.pieces, call.exclusive) == ([host_note.writing(OPEN)], True)
    assert 0 < call.seconds <= 30


@pytest.mark.parametrize("outcome", [Frame(err="no space\n", status=1), HostUnreachable("no space")])
def test_a_state_file_that_cannot_be_written_is_a_warning_and_stays_due(outcome, emitted):
    log = opened(session=Session(outcome))
    log.save(HOST, OPEN)
    assert notes(emitted) == [f"node1: could not update {host_note.fact().path}: no space"]
    log.read(Session(), stored(HostUndo()), "mine")
    assert (log[HOST], log.unsaved(HOST)) == (OPEN, [host_note.writing(OPEN)])


def test_a_state_file_that_was_not_read_is_not_written():
    log = UndoLog()
    log.save(HOST, OPEN)
    assert log.unsaved(HOST) == []


def test_the_state_that_a_plan_assumes_is_stored_nowhere(emitted):
    log = opened()
    log.assume(HOST, OPEN)
    assert (log[HOST], log.unsaved(HOST), emitted) == (OPEN, [], [])


@pytest.mark.parametrize(("record", "failed"), [(None, "new"), ("mine", "new"), ("another", None)])
def test_only_the_apply_of_another_record_takes_over_a_failed_restart(record, failed):
    assert opened(OPEN, record=record)[HOST].restart_by("shop").failed == failed


@pytest.mark.parametrize(("content", "state"), [(None, OPEN), ("{", OPEN), (HostUndo(), HostUndo())])
def test_the_journal_counts_only_without_a_usable_state_file(content, state):
    assert opened(content, earlier=lambda: {HOST: json.loads(json.dumps(asdict(OPEN)))})[HOST] == state


def test_a_saved_state_is_read_again():
    log = opened()
    log.read(Session(), stored(OPEN), "mine")
    assert log[HOST] == OPEN


@pytest.mark.parametrize(("hint", "shown"), [("update it", "update it"), (None, "inspect the host")])
def test_an_unusable_state_file_is_reported_with_a_hint(hint, shown, emitted, monkeypatch):
    def fail(facts):
        raise StepFailed("unreadable", hint)

    monkeypatch.setattr(host_note, "read", fail)
    opened(announces=True)
    assert notes(emitted) == [f"node1: unreadable; {shown}"]


@pytest.mark.parametrize("announces", [True, False])
@pytest.mark.parametrize(("is_apply", "when"), [(True, ", when this apply began"), (False, "")])
def test_an_unfinished_change_is_announced_once_if_at_all(announces, is_apply, when, emitted):
    log = opened(OPEN, announces=True) if announces else opened(OPEN)
    log.announce(HOST, FAILED, is_apply=is_apply)
    log.announce(HOST, FAILED, is_apply=is_apply)
    assert notes(emitted) == ([f"unfinished change on node1{when}: {OPEN.describe(FAILED)}"] if announces else [])


@pytest.mark.parametrize("is_notebook", [True, False])
def test_only_a_notebook_prints_an_announcement(is_notebook, monkeypatch):
    printed = []
    monkeypatch.setattr(undo_log, "is_interactive", lambda: is_notebook)
    monkeypatch.setattr(undo_log, "print_note", printed.append)
    opened(OPEN, announces=True).announce(HOST, FAILED, is_apply=False)
    assert bool(printed) is is_notebook


def test_a_damaged_state_file_is_set_aside_by_the_first_change_only():
    log = opened("{")
    begin(log, rewriting(PATH))
    assert log.unsaved(HOST) == [host_note.writing(log[HOST], is_damaged=True)]
    log.mark_saved(HOST)
    begin(log, rewriting(PATH))
    assert log.unsaved(HOST) == [host_note.writing(log[HOST])]


def test_the_state_file_of_a_later_release_stops_only_changes_that_would_replace_it(emitted):
    log = opened(LATER_FORMAT)
    assert begin(log, rewriting()) == ["write False"]
    with pytest.raises(StepFailed, match="later release"):
        begin(log, rewriting(PATH))
    assert (log[HOST], emitted) == (HostUndo(), [])


def test_each_write_of_a_file_gets_its_own_numbered_copy():
    log = UndoLog()
    scripts = begin(log, rewriting(PATH), rewriting(PATH))
    directories = [write.files[0].directory for write in log[HOST].writes]
    assert [directory.rpartition("-")[2] for directory in directories] == ["1", "2"]
    assert all(directory in script for directory, script in zip(directories, scripts, strict=True))


def test_a_secret_file_is_remembered_without_a_copy():
    log = UndoLog()
    assert begin(log, rewriting(PATH), irreversible="a password", hides_content=True) == ["write False"]
    (written,) = log[HOST].writes
    assert (written.irreversible, written.has_copies, written.files[0].is_secret) == ("a password", False, True)


def test_a_write_has_the_former_settings_of_its_own_files():
    log = UndoLog()
    log.remember(HOST, "shop", {"size": SIZE}, [PATH])
    log.remember(HOST, "shop", {"port": PORT}, [OTHER])
    begin(log, rewriting(PATH, OTHER), rewriting(PATH), rewriting("/a"))
    settings = [written.settings for written in log[HOST].writes]
    assert settings == [{"shop": {"size": SIZE, "port": PORT}}, {"shop": {"size": SIZE}}, {}]


def test_only_the_running_readers_of_a_file_wait_for_a_restart():
    log = UndoLog()
    stopped, unrelated = DaemonReading("", (PATH,)), DaemonReading("1", (OTHER,))
    begin(log, rewriting(PATH), readers=[Daemon("bank", stopped), Daemon("till", unrelated), Daemon()])
    assert [restart.label for restart in log[HOST].restarts] == ["shop"]
    assert log[HOST].writes[0].files[0].drift == ()


@pytest.mark.parametrize("is_costly", [True, False])
def test_a_file_has_the_drift_of_all_its_readers(is_costly):
    log = UndoLog()
    readers = [Daemon(drift={"size": False, "zone": is_costly}), Daemon("till", drift={"port": False})]
    begin(log, rewriting(PATH, OTHER), readers=readers)
    drift = [(file.drift, file.is_costly) for file in log[HOST].writes[0].files]
    assert drift == [(("port", "size", "zone"), is_costly), (None, False)]


@pytest.mark.parametrize(
    ("paths", "instance", "script"), [([PATH], "old", "revocable"), ([PATH], "", "final"), ([], "old", "final")]
)
def test_the_script_of_a_restart_learns_whether_it_will_be_rolled_back(paths, instance, script):
    daemon = Daemon(reading=replace(RUNNING, instance=instance))
    assert begin(UndoLog(), rewriting(*paths), daemon)[1] == script


@pytest.mark.parametrize(
    ("step", "is_open", "is_confirmed"),
    [(rewriting(PATH), False, True), (rewriting(PATH), True, False), (Daemon(), False, True), (Daemon(), True, True)],
)
def test_a_foreign_write_that_the_daemon_runs_with_is_confirmed_before_a_change(step, is_open, is_confirmed):
    log, theirs = UndoLog(), write("theirs")
    restart = OpenRestart("shop", DaemonReading("older", (PATH,)), record="theirs")
    log.assume(HOST, HostUndo((theirs,), (restart,) if is_open else ()))
    begin(log, step, readers=[Daemon()], disk=Disk().change(theirs.files[0], "a", "b", at=5))
    assert log[HOST].confirmed == (theirs.files if is_confirmed else ())


@pytest.mark.parametrize(
    ("record", "log", "restarts", "written_at", "is_confirmed"),
    [
        ("theirs", "kept", (), 5, True),
        ("theirs", "kept", (), 15, False),
        ("mine", "kept", (), 5, False),
        ("mine", "a later attempt", (), 5, True),
        ("theirs", "kept", (replace(FAILED, former=DaemonReading("older", (PATH,))),), 5, False),
    ],
)
def test_loaded_writes_of_earlier_runs_are_settled_except_in_a_retry(record, log, restarts, written_at, is_confirmed):
    written = write(record)
    disk = Disk().change(written.files[0], "a", "b", at=written_at)
    state = without_tried(HostUndo((written,), restarts), "shop", RUNNING, disk, "mine", log)
    assert state.writes == (() if is_confirmed else (written,))
