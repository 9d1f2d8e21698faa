"""The display of a rollout, and the channel from its kernels."""

import io
import tempfile
import threading
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console

from runbook.engine.typed_events import TypedEvent, decode
from runbook.records import journal
from runbook.records.journal import Entry, Journal
from runbook.run import progress
from runbook.run.progress import Board, Channel, PlainProgress, ProgressServer
from runbook.run.progress.channel import Paused
from runbook.run.progress.lines import BriefLines, line_of

STARTED = {"event": "chapter_started", "chapter": "01", "section": None, "title": "ZooKeeper", "mode": "apply"}
FINISHED = {**STARTED, "event": "chapter_finished", "outcome": "changed", "seconds": 1.0}
SECTION = {"event": "section_started", "chapter": "01", "section": "1.2", "title": "Start"}
SECTION_END = {**SECTION, "event": "section_finished", "outcome": "changed", "error": None, "seconds": 1.0}
STEP = {"event": "step", "chapter": "01", "section": "1.2", "host": "node1", "step": "service zookeeper", "summary": ""}
UNEVALUATED = {"event": "check", "name": "it pulls", "holds": False, "evaluated": False, "evidence": "no image"}
UPLOAD = {"event": "progress", "host": "node1", "step": "upload image.tar", "done": 30, "total": 100}


class Recorder:
    """A view that keeps everything, and can be waited for."""

    def __init__(self) -> None:
        self.entries: list[str] = []
        self.events: list[dict[str, Any]] = []
        self._arrived = threading.Event()

    def entry(self, entry: TypedEvent) -> None:
        self.entries.append("paused" if isinstance(entry, Paused) else entry.stored["event"])
        self._arrived.set()

    def progress(self, event: dict[str, Any]) -> None:
        self.events.append(event)
        self._arrived.set()

    def wait(self) -> None:
        assert self._arrived.wait(10)
        self._arrived.clear()


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / journal.NAME


def test_view_receives_progress_and_new_entries(path: Path) -> None:
    view = Recorder()
    with ProgressServer(path, view) as listener, Journal(path) as file:
        channel = Channel(listener.address)
        channel.send(UPLOAD)
        view.wait()
        assert view.events == [UPLOAD]
        file.append(STARTED)
        channel.wake()
        view.wait()
        assert view.entries == ["chapter_started"]
        file.append(FINISHED)  # shown at the end, also if nobody announces it
        channel.close()
    assert view.entries == ["chapter_started", "chapter_finished"]
    assert not Path(listener.address).parent.exists()


def test_socket_works_with_a_long_tmpdir(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    directory = path.parent / ("a-job-of-a-batch-system-" * 4)
    directory.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(directory))
    view = Recorder()
    with ProgressServer(path, view) as listener:
        channel = Channel(listener.address)
        channel.send(UPLOAD)
        view.wait()
        channel.close()
    assert view.events == [UPLOAD]


def test_channel_does_nothing_without_a_listener(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with ProgressServer(path, Recorder()) as listener:
        ended = Channel(listener.address)
    monkeypatch.delenv(progress.VARIABLE, raising=False)
    for channel in (ended, Channel.of_environment()):
        channel.send(UPLOAD)
        channel.wake()
        channel.close()


def test_long_steps_are_shortened(path: Path) -> None:
    view = Recorder()
    with ProgressServer(path, view) as listener:
        channel = Channel(listener.address)
        channel.send({**UPLOAD, "step": "waiting for: 10,000 repositories (" + "✓" * 500_000})
        view.wait()
        channel.close()
    (event,) = view.events
    assert event["step"].startswith("waiting for: 10,000 repositories (✓")


def test_slow_display_does_not_delay_the_work(path: Path) -> None:
    class Stuck(Recorder):
        released = threading.Event()

        def progress(self, event: dict[str, Any]) -> None:
            assert self.released.wait(30)

    view = Stuck()
    with ProgressServer(path, view) as listener:
        channel = Channel(listener.address)
        for _ in range(5000):
            channel.send(UPLOAD)
        view.released.set()
        channel.close()


def test_log_has_a_line_for_each_result() -> None:
    output = io.StringIO()
    lines = PlainProgress(Console(file=output, width=200))
    diff = "--- a\n+++ b\n@@ -7 +7 @@\n-x\n+y\n"
    for entry in (
        {"event": "note", "text": "ann is applying"},
        STARTED,
        SECTION,
        {**STEP, "status": "ok"},
        {**STEP, "status": "changed", "summary": "restarted", "diff": diff},
        {**STEP, "event": "check", "name": "one leader", "holds": False, "evidence": "two lead"},
        {**STEP, "event": "gate", "name": "restart", "answer": "approved", "by": "--yes"},
        SECTION_END,
        {**FINISHED, "outcome": "died", "reason": "kernel killed by signal 9 (SIGKILL)"},
        {"event": "stopped", "reason": "interrupted by SIGTERM"},
        {"event": "record_closed", "outcome": "died"},
    ):
        lines.entry(decode({"seq": 1, "time": "", "prev": "", **entry}))
    lines.progress(UPLOAD)
    assert output.getvalue().splitlines() == [
        f"00:00 {line}"
        for line in (
            "note: ann is applying",
            "chapter 01 ZooKeeper (apply)",
            "    changed: node1: service zookeeper:7: restarted",
            "    DOES NOT HOLD: one leader: two lead",
            "    gate restart: approved --yes",
            "  1.2 Start: changed (1.0 s)",
            "chapter 01 ZooKeeper: died: kernel killed by signal 9 (SIGKILL)",
            "stopped: interrupted by SIGTERM",
        )
    ]


@pytest.mark.parametrize(
    ("entry", "line"),
    [
        (FINISHED, "chapter 01 ZooKeeper: changed"),
        ({**FINISHED, "chapter": "backup"}, "backup changed"),
        (UNEVALUATED, "not evaluated: it pulls: no image"),
        ({**UNEVALUATED, "applies": False}, "does not apply: it pulls: no image"),
        (
            {**SECTION_END, "outcome": "not evaluated", "omissions": "1 check does not apply"},
            "1.2 Start: 1 check does not apply (1.0 s)",
        ),
        ({**SECTION_END, "omissions": "1 step skipped"}, "1.2 Start: changed, 1 step skipped (1.0 s)"),
    ],
)
def test_a_line_names_its_subject_and_what_was_left_out(entry: Entry, line: str) -> None:
    assert str(line_of(decode(entry))).strip() == line


def text(board: Board) -> str:
    with board.console.capture() as captured:
        board.console.print(board)
    return captured.get()


def test_board_shows_chapters_the_section_and_current_steps() -> None:
    board = Board(Console(file=io.StringIO(), width=120))
    board.progress({"event": "progress", "host": "1", "step": "starting zookeeper"})
    assert "1  starting zookeeper" in text(board)
    board.entry(decode(STARTED))
    assert "starting" not in text(board)
    board.entry(decode(SECTION))
    board.progress(UPLOAD)
    shown = text(board)
    for part in ("01 ZooKeeper  00:00", "1.2 Start", "node1  upload image.tar"):
        assert part in shown
    board.entry(decode({**STEP, "status": "changed"}))
    assert "upload" not in text(board)
    board.entry(decode(SECTION_END))
    board.entry(decode(FINISHED))
    shown = text(board)
    assert "1.2 Start" not in shown
    assert shown.strip().endswith("changed")


@pytest.mark.parametrize("terminal", [True, False])
def test_terminal_gets_a_board_and_a_pipe_gets_lines(path: Path, terminal: bool) -> None:
    output = io.StringIO()
    console = Console(file=output, force_terminal=terminal, width=100)
    with progress.shown(path, console), Journal(path) as file:
        file.append(STARTED)
    assert ("\x1b[" in output.getvalue()) is terminal
    assert "ZooKeeper" in output.getvalue()


def test_a_log_shows_the_progress_of_a_long_stage(monkeypatch: pytest.MonkeyPatch) -> None:
    output = io.StringIO()
    log = PlainProgress(Console(file=output, width=200))
    log.progress({"host": "", "step": "save database", "stage": True})
    log.progress({"host": "node1", "step": "read", "done": 1, "total": 4})
    log.reminder.remind_if_due()
    monkeypatch.setattr("runbook.views.reminder.LONGEST_SILENCE", 0)
    log.progress({"host": "node1", "step": "read", "done": 2, "total": 4})
    log.reminder.remind_if_due()
    assert [line.split(maxsplit=1)[1] for line in output.getvalue().splitlines()] == ["node1: read (50%) ..."]


def test_a_silent_log_names_the_section_and_its_wait_unless_a_person_is_asked(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("runbook.views.reminder.LONGEST_SILENCE", 0)
    output = io.StringIO()
    log = PlainProgress(Console(file=output, width=200), describe=lambda entry: [])
    log.entry(decode(STARTED))
    log.entry(decode(SECTION))
    log.reminder.remind_if_due()
    log.progress({"chapter": STARTED["chapter"], "host": "node3", "step": "waiting for: log in"})
    log.reminder.remind_if_due()
    log.entry(Paused())
    log.reminder.remind_if_due()
    lines = [line.split(maxsplit=1)[1] for line in output.getvalue().splitlines()]
    assert lines == ["1.2 Start ...", "1.2 Start: node3: waiting for: log in ..."]


def test_a_brief_log_has_a_line_for_a_chapter_and_for_a_change_on_any_number_of_hosts():
    hosts = [f"node{number}" for number in range(300)]
    entries = [
        STARTED,
        SECTION,
        {"event": "note", "text": "for the end"},
        {"event": "note", "text": "waiting for bob", "at_once": True},
        *({**STEP, "host": host, "status": "changed", "summary": "restart"} for host in hosts),
        {**STEP, "step": "file a", "status": "failed", "summary": "for the end"},
        UNEVALUATED,
        {**FINISHED, "outcome": "died", "reason": "for the end"},
    ]
    describe = BriefLines(hosts)
    assert [
        line.plain for entry in entries for line in describe(Paused() if entry["event"] == "paused" else decode(entry))
    ] == [
        "note: waiting for bob",
        "  changed: all 300 hosts: service zookeeper: restart",
        "chapter 01 ZooKeeper: died",
    ]


def test_a_long_section_logs_its_changes_before_it_ends(monkeypatch):
    monkeypatch.setattr("runbook.run.progress.lines.HELD", 0)
    (line,) = BriefLines(["node1"])(decode({**STEP, "status": "changed"}))
    assert line.plain == "  changed: node1: service zookeeper"


def test_the_board_fits_a_screen_with_300_hosts():
    board = Board(Console(file=io.StringIO(), width=80))
    for number in range(300):
        board.progress({**UPLOAD, "host": f"node{number}", "step": "read [/etc]"})
    *rows, last = text(board).strip().splitlines()
    assert (len(rows), last.strip()) == (8, "and 292 more hosts")


def test_the_board_erases_itself(path):
    output = io.StringIO()
    console = Console(file=output, force_terminal=True, width=100, _environ={"TERM": "xterm"})
    with progress.shown(path, console, verbose=False), Journal(path) as file:
        for entry in (STARTED, {**STEP, "status": "changed"}, FINISHED):
            file.append(entry)
    up_and_erase = "\x1b[1A\x1b[2K"
    assert output.getvalue().endswith(up_and_erase)
    assert "service zookeeper" not in output.getvalue()


@pytest.mark.parametrize("terminal", [True, False])
def test_a_warning_is_shown_before_a_person_is_asked(path, terminal):
    output = io.StringIO()
    console = Console(file=output, force_terminal=terminal, width=100, _environ={"TERM": "xterm"})
    with progress.shown(path, console, verbose=False) as listener, Journal(path) as file:
        file.append({"event": "note", "text": "the backup is empty", "level": "warning"})
        for _ in range(2):
            with listener.paused():
                assert output.getvalue().count("⚠ the backup is empty") == 1
