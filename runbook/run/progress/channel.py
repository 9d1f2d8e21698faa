"""The socket on which the Jupyter kernels of a rollout report their progress."""

import contextlib
import json
import os
import socket
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from types import TracebackType
from typing import Any, Protocol, Self

from runbook._util import sockets
from runbook.engine.typed_events import TypedEvent, decode
from runbook.records.journal import Tail
from runbook.run.kernels.pulse import Pulse

LONGEST = 1000
"""Maximum number of characters shown of a step's text: the evidence of a check may be long."""
SHOWN = ("event", "chapter", "section", "host", "done", "total", "stage")
"""Fields of a progress event that the display uses, besides `step`. Others may be too large for a datagram."""


class Paused(TypedEvent):
    """The event that a view gets before a person is asked. It is in no journal."""


VARIABLE = "RUNBOOK_PROGRESS"
"""Environment variable that passes the path of a rollout's socket to its Jupyter kernels."""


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
        self._send_datagram(json.dumps({**shown, "step": event["step"][:LONGEST]}, default=str).encode())

    def wake(self) -> None:
        """Tell the display of the rollout that the journal has new entries."""
        self._send_datagram(b"")

    def close(self) -> None:
        self._socket.close()

    def _send_datagram(self, datagram: bytes) -> None:
        """Send a datagram to the rollout; drop it if there is none, or its queue is full."""
        if self._address is None:
            return
        # a slow or missing display must not delay or fail the work
        with contextlib.suppress(BlockingIOError, ConnectionRefusedError, FileNotFoundError):
            self._socket.sendto(datagram, self._address)


class View(Protocol):
    """A display of the progress of a rollout."""

    def entry(self, entry: TypedEvent) -> None:
        """Show an entry of the journal."""

    def progress(self, event: dict[str, Any]) -> None:
        """Show the progress of a step."""


class ProgressServer:
    """The receiving end of the socket, in the rollout; a context manager.

    A thread passes progress events and new entries of the journal to `view`. `address` is the value of `VARIABLE` for
    the kernels. `pulse` beats with each datagram. `cleared` keeps the view off the screen during a `with` block.
    """

    def __init__(
        self,
        journal: Path,
        view: View,
        cleared: Callable[[], contextlib.AbstractContextManager[None]] = contextlib.nullcontext,
    ) -> None:
        self.pulse = Pulse()
        self._pulses: dict[str | None, Pulse] = {}
        self._cleared = cleared
        self._showing = threading.Lock()
        self._tail = Tail(journal)
        self._tail.read()
        self._view = view
        self._directory = sockets.directory("progress")
        self.address = str(Path(self._directory.name) / "progress")
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(self.address)
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._receive_datagrams, name="progress", daemon=True)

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
        """Return the pulse that only events of the chapter with this number beat. The first call creates it."""
        return self._pulses.setdefault(chapter, Pulse())

    def _beat_chapter_pulse(self, event: dict[str, Any]) -> None:
        if pulse := self._pulses.get(event.get("chapter")):
            pulse.beat()

    def _receive_datagrams(self) -> None:
        """Until the server ends, beat the pulses and pass progress events and new journal entries to the view."""
        ended = False
        while not ended:
            datagram = self._socket.recv(65536)
            self.pulse.beat()
            ended = self._ended.is_set()
            if datagram:
                self._beat_chapter_pulse(event := json.loads(datagram))
                self._view.progress(event)
            with self._showing:
                self._show_entries()

    def _show_entries(self) -> None:
        for entry in self._tail.read():
            self._beat_chapter_pulse(entry)
            self._view.entry(decode(entry))

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Show the pending journal entries, then keep the view off the terminal during the `with` block."""
        with self._showing:
            self._show_entries()
            self._view.entry(Paused())
            with self._cleared():
                yield
