"""Progress of a rollout on the terminal, and the channel on which its Jupyter kernels report it."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import threading
import time
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import Any, Protocol, Self

from rich.console import Console, Group
from rich.live import Live
from rich.progress_bar import ProgressBar
from rich.spinner import Spinner
from rich.table import Table
from rich.text import Text

from runbook import outcomes, sockets
from runbook.outcomes import Outcome
from runbook.records.journal import Entry, Tail
from runbook.remote.modes import Mode, Status, Verdict
from runbook.rollout.pulse import Pulse
from runbook.views.marks import MARKS
from runbook.wording import chapter_ending, chapter_name, clock, duration

LONGEST = 1000
"""Maximum number of characters shown of a step's text: the evidence of a check may be long."""
SHOWN = ("event", "chapter", "section", "host", "done", "total", "stage")
"""Fields of a progress event that the display uses, besides `step`. Others may be too large for a datagram."""
QUIET = 15.0
"""Seconds without a line after which a log shows the progress within a stage."""
VARIABLE = "RUNBOOK_PROGRESS"
"""Environment variable that passes the path of a rollout's socket to its Jupyter kernels."""


Describe = Callable[[Entry], Text | None]
"""Returns the line for an entry of the journal; None for an entry that is not shown."""


class Channel:
    """The sending end of the socket, in a Jupyter kernel. Sending never blocks, and does nothing if no rollout listens.

    Progress that is shown but not recorded, such as the bytes of an upload, is sent as a datagram; an empty datagram
    means that the journal has a new entry.
    """

    def __init__(self, address: str | None) -> None:
        self._address = address
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.setblocking(False)

    @classmethod
    def of_environment(cls) -> Channel:
        """Return the channel to the rollout that started this kernel."""
        return cls(os.environ.get(VARIABLE))

    def send(self, event: dict[str, Any]) -> None:
        """Send a `progress` event to the display of the rollout."""
        shown = {name: event[name] for name in SHOWN if name in event}
        self._send(json.dumps({**shown, "step": event["step"][:LONGEST]}, default=str).encode())

    def wake(self) -> None:
        """Tell the display of the rollout that the journal has new entries."""
        self._send(b"")

    def close(self) -> None:
        self._socket.close()

    def _send(self, datagram: bytes) -> None:
        if self._address is None:
            return
        # a slow or missing display must not delay or fail the work
        with contextlib.suppress(BlockingIOError, ConnectionRefusedError, FileNotFoundError):
            self._socket.sendto(datagram, self._address)


class View(Protocol):
    """A display of the progress of a rollout."""

    def entry(self, entry: Entry) -> None:
        """Show an entry of the journal."""

    def progress(self, event: dict[str, Any]) -> None:
        """Show the progress of a step."""


class ProgressServer:
    """The receiving end of the socket, in the rollout; a context manager.

    A thread passes progress events and new entries of the journal to `view`. `address` is the value of `VARIABLE` for
    the kernels. `pulse` beats with each datagram.
    """

    def __init__(self, journal: Path, view: View, screen: _Screen | None = None) -> None:
        self.pulse = Pulse()
        self._pulses: dict[str | None, Pulse] = {}
        self._screen = screen
        self._showing = threading.Lock()
        self._tail = Tail(journal)
        self._tail.read()
        self._view = view
        self._directory = sockets.directory("progress")
        self.address = str(Path(self._directory.name) / "progress")
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(self.address)
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._listen, name="progress", daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self._ended.set()
        channel = Channel(self.address)
        channel.wake()  # wakes the thread; if the queue is full, it is awake already
        channel.close()
        self._thread.join()
        self._socket.close()
        self._directory.cleanup()

    def pulse_of(self, chapter: str) -> Pulse:
        """Return a pulse that beats only with the events of the chapter with this number."""
        return self._pulses.setdefault(chapter, Pulse())

    def _beat(self, event: dict[str, Any]) -> None:
        if pulse := self._pulses.get(event.get("chapter")):
            pulse.beat()

    def _listen(self) -> None:
        ended = False
        while not ended:
            datagram = self._socket.recv(65536)
            self.pulse.beat()
            ended = self._ended.is_set()
            if datagram:
                self._beat(event := json.loads(datagram))
                self._view.progress(event)
            with self._showing:
                self._show_entries()

    def _show_entries(self) -> None:
        for entry in self._tail.read():
            self._beat(entry)
            self._view.entry(entry)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Show what has happened so far, then leave the terminal to the `with` block."""
        with self._showing:
            self._show_entries()
            with self._screen.cleared() if self._screen else contextlib.nullcontext():
                yield


class _Screen:
    """Keeps a board at the bottom of its terminal; a context manager."""

    def __init__(self, board: Board) -> None:
        self._board = board

    def __enter__(self) -> Self:
        # A `Live` that is started again erases as many lines as it had before.
        self._live = Live(self._board, console=self._board.console, refresh_per_second=8)
        self._live.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self._live.stop()

    @contextlib.contextmanager
    def cleared(self) -> Iterator[None]:
        """Remove the board from the terminal during the `with` block."""
        self._live.transient = True
        self._live.stop()
        try:
            yield
        finally:
            self.__enter__()


def line_of(entry: Entry) -> Text | None:
    """Return the log line for an entry of the journal; None for entries that are not shown."""
    match entry["event"]:
        case "chapter_started":
            return Text(f"{chapter_name(entry['chapter'], entry['title'])} ({entry['mode']})", style="bold")
        case "chapter_finished":
            outcome = Outcome(entry["outcome"])
            reason = f": {entry['reason']}" if outcome is Outcome.DIED else ""  # a failure was shown with its section
            remarks = f" ({'; '.join(entry['remarks'])})" if entry.get("remarks") else ""
            ending = chapter_ending(entry["chapter"], entry.get("title", ""), outcome)
            return _text(outcome, f"{ending}{reason}{remarks}")
        case "section_finished":
            outcome = Outcome(entry["outcome"])
            text = f"  {entry['section']} {entry['title']}: {_section_ending(entry)} ({duration(entry['seconds'])})"
            return _text(outcome, text)
        case "section_skipped":
            return Text(f"  {entry['section']} {entry['title']}: {entry['reason']}", style="dim")
        case "step" if Status(entry["status"]) not in (Status.OK, Status.SKIPPED):
            return Text(f"    {entry['status']}: {outcomes.describe(entry)}")
        case "check":
            verdict = outcomes.verdict(entry)
            word = verdict.upper() if verdict is Verdict.FAILS else outcomes.verdict_text(entry)
            return Text(f"    {word}: {outcomes.describe(entry)}")
        case "gate":
            return Text(f"    gate {entry['name']}: {entry['answer']} {entry.get('how', entry['by'])}".rstrip())
        case "note":
            return Text(f"note: {entry['text']}", style="yellow")
        case "stopped":
            return Text(f"stopped: {entry['reason']}", style="bold red")
    return None


def _section_ending(entry: Entry) -> str:
    """Return the outcome of a `section_finished` entry, with its error or what it left out."""
    outcome: str = entry["outcome"]
    omissions: str = entry.get("omissions", "")
    if entry.get("error"):
        return f"{outcome}: {entry['error']}"
    if not omissions:
        return outcome
    if outcome == Outcome.NOT_EVALUATED:  # the omissions also state whether its checks apply
        return omissions
    return f"{outcome}, {omissions}"


def brief_line_of(entry: Entry, mode: Mode) -> Text | None:
    """Like `line_of`, only for chapters, changes and problems.

    The differences that `plan` and `verify` find are left to the end of the command, which groups them by host.
    """
    match entry["event"]:
        case "section_finished" if (outcome := Outcome(entry["outcome"])) is Outcome.OK or outcome.is_omission:
            return None
        case "section_finished" if entry["outcome"] == Outcome.DRIFT:
            return line_of({**entry, "error": None})
        case "section_skipped":
            return None
        case "step" if outcomes.of_event(entry, mode) in (Outcome.WOULD_CHANGE, Outcome.DRIFT):
            return None
        case "check" if outcomes.verdict(entry) is not Verdict.FAILS:
            return None
    return line_of(entry)


def operation_line_of(entry: Entry, mode: Mode) -> Text | None:
    """Like `brief_line_of`, without the messages of failures: the end of the command prints each of them once."""
    match entry["event"]:
        case "section_finished":
            entry = {**entry, "error": None}
        case "step" if outcomes.of_event(entry, mode) is Outcome.FAILED:
            entry = {**entry, "summary": ""}
        case "check" if outcomes.of_event(entry, mode) is Outcome.FAILED:
            return Text(f"    {Verdict.FAILS.upper()}: {entry['name']}")
    return brief_line_of(entry, mode)


@contextlib.contextmanager
def shown(
    journal: Path, console: Console, describe: Describe = line_of, beside: Collection[str] = ()
) -> Iterator[ProgressServer]:
    """Show a rollout while the `with` block runs: as a board on a terminal, as lines elsewhere.

    `beside` has the numbers of the chapters that run side by side. Their lines appear chapter by chapter.
    """
    order = InOrder(beside)
    if not console.is_terminal:
        with contextlib.closing(order), ProgressServer(journal, PlainProgress(console, describe, order)) as listener:
            yield listener
        return
    board = Board(console, describe=describe, order=order)
    with _Screen(board) as screen, contextlib.closing(order), ProgressServer(journal, board, screen) as listener:
        yield listener


class InOrder:
    """Holds back the entries of the chapters with these numbers until those that started earlier have ended."""

    def __init__(self, numbers: Collection[str] = ()) -> None:
        self._numbers = numbers
        self._held: dict[str, list[Callable[[], None]]] = {}  # by chapter, in the order of their start
        self._ended: set[str] = set()

    def add(self, entry: Entry, show: Callable[[Entry], None]) -> None:
        """Call `show` with the entry as soon as it is its turn."""
        if entry["event"] == "stopped":
            self.close()
        if (number := entry.get("chapter", "")) not in self._numbers:
            show(entry)
            return
        self._held.setdefault(number, []).append(partial(show, entry))
        if entry["event"] == "chapter_finished":
            self._ended.add(number)
        self._release()

    def close(self) -> None:
        """Show all that is held back. On a full disk the end of a chapter is never recorded."""
        self._ended.update(self._held)
        self._release()

    def _release(self) -> None:
        for number, held in self._held.items():
            while held:
                held.pop(0)()
            if number not in self._ended:
                break


class PlainProgress:
    """Progress for logs and pipes: a line with the elapsed time for each journal entry that has one."""

    def __init__(self, console: Console, describe: Describe = line_of, order: InOrder | None = None) -> None:
        self._console = console
        self._describe = describe
        self._order = order or InOrder()
        self._began = self._printed = time.monotonic()
        self._has_stages = False

    def entry(self, entry: Entry) -> None:
        self._order.add(entry, self._print)

    def _print(self, entry: Entry) -> None:
        if line := self._describe(entry):
            self._log(line)

    def _log(self, line: Text) -> None:
        self._printed = time.monotonic()
        self._console.print(Text(f"{clock(self._printed - self._began)} ") + line, soft_wrap=True)

    def progress(self, event: dict[str, Any]) -> None:
        """Log the beginning of each stage, and progress within a long one. Other runs log only their results."""
        is_stage = bool(event.get("stage"))
        self._has_stages |= is_stage
        if is_stage or (self._has_stages and time.monotonic() - self._printed >= QUIET):
            share = f" ({event['done'] / event['total']:.0%})" if event.get("total") and not is_stage else ""
            self._log(Text(f"    {event['step']}{share} ...", style="dim"))


@dataclass
class _Chapter:
    number: str
    title: str
    began: float
    ended: float | None = None
    outcome: Outcome | None = None
    section: str = ""


@dataclass
class Board:
    """A table of the chapters with their times and outcomes, and the current step of each host."""

    console: Console
    describe: Describe = field(default=line_of, kw_only=True)
    order: InOrder = field(default_factory=InOrder, kw_only=True)
    _chapters: list[_Chapter] = field(default_factory=list)
    _hosts: dict[str, dict[str, Any]] = field(default_factory=dict)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def entry(self, entry: Entry) -> None:
        """Update the table, and print the line of the entry, if it has one, above the table."""
        with self._lock:
            chapter = next((row for row in reversed(self._chapters) if row.number == entry.get("chapter")), None)
            match entry["event"]:
                case "chapter_started":
                    title = f"{entry['chapter']}  {entry['title']}"
                    self._chapters.append(_Chapter(entry["chapter"], title, time.monotonic()))
                    self._clear_hosts(entry)  # removes the row that showed the start of its kernel
                case "chapter_finished":
                    self._clear_hosts(entry)
                    if chapter:
                        chapter.ended, chapter.outcome = time.monotonic(), Outcome(entry["outcome"])
                case "section_started" if chapter:
                    chapter.section = f"{entry['section']} {entry['title']}"
                case "section_finished":
                    self._clear_hosts(entry)
                    if chapter:
                        chapter.section = ""
                case "step":
                    self._hosts.pop(entry["host"], None)
        self.order.add(entry, self._print)

    def _clear_hosts(self, entry: Entry) -> None:
        """Remove the rows of the hosts, except those that show another chapter than that of `entry`."""
        own = (None, entry.get("chapter"))
        self._hosts = {name: event for name, event in self._hosts.items() if event.get("chapter") not in own}

    def _print(self, entry: Entry) -> None:
        if line := self.describe(entry):
            self.console.print(line, soft_wrap=True)

    def progress(self, event: dict[str, Any]) -> None:
        with self._lock:
            if event.get("stage"):
                self._hosts.clear()
            self._hosts[event["host"]] = event

    def __rich__(self) -> Group:
        with self._lock:
            chapters = Table.grid(padding=(0, 2))
            for chapter in self._chapters:
                elapsed = (chapter.ended or time.monotonic()) - chapter.began
                running = Spinner("dots", chapter.section)
                chapters.add_row(chapter.title, clock(elapsed), _text(chapter.outcome) if chapter.outcome else running)
            hosts = Table.grid(padding=(0, 2))
            for name, event in sorted(self._hosts.items()):
                total = event.get("total") or 0
                bar = ProgressBar(total=total, completed=event.get("done", 0), width=30) if total else ""
                hosts.add_row("  ", name, event["step"], bar)
        return Group(chapters, hosts)


def _text(outcome: Outcome, text: str | None = None) -> Text:
    return Text(text or outcome, style=MARKS[outcome].tone.style)
