"""The sources of the board: for each system, one thread that polls it.

A source sends one request after the other, so that requests never pile up, and a slow or dead system delays only its
own source. After an error it waits longer each time, and keeps its last data.
"""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace

from runbook.errors import RunbookError
from runbook.pages.workers import Superseded, explained

LONGEST_PAUSE = 15.0
"""Maximum number of seconds between two attempts after errors. Longer pauses would hide the end of an election."""
SHORTEST_PAUSE = 0.2
"""Minimum number of seconds between two readings, however often `refresh` is called."""
PROBE_INTERVAL = 5.0
"""Seconds between two probes of a source that is read rarely."""


@dataclass(frozen=True)
class Reading[Data]:
    """The last data of a source, when it was read, and the error since then. Times are seconds since 1970."""

    data: Data | None = None
    read_at: float | None = None
    error: RunbookError | None = None

    @property
    def current(self) -> Data | None:
        """The data, unless the source has failed since."""
        return None if self.error else self.data

    def age(self, now: float) -> float | None:
        return None if self.read_at is None else max(0.0, now - self.read_at)


type Publish[Data] = Callable[[Data], None]


class Source[Data]:
    """Reads one system every `interval` seconds in its own thread.

    `read` is called with a function that publishes data, which it may call more than once; a stream publishes for as
    long as its connection lasts. `changed` is called with the source after each change of `reading`. `interrupt` is
    called by `close` to end the current request; `release` closes the connections at the end of the thread.

    `probe` is a cheap request that raises an error if the system is down. It is sent between the readings.
    """

    def __init__(
        self,
        name: str,
        read: Callable[[Publish[Data]], None],
        interval: float,
        changed: Callable[[Source[Data]], None],
        interrupt: Callable[[], None] = lambda: None,
        release: Callable[[], None] = lambda: None,
        probe: Callable[[], None] | None = None,
    ) -> None:
        self.name, self.interval = name, interval
        self.reading: Reading[Data] = Reading()
        self.has_read = False
        """Whether a reading has ended without an error. Until then, the data may be a part only."""
        self._read, self._changed, self._probe = read, changed, probe
        self._has_tried = threading.Event()
        self._interrupt, self._release = interrupt, release
        self._wake, self._closed = threading.Event(), threading.Event()
        self._thread = threading.Thread(target=self._poll_until_closed, name=f"board {name}", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def refresh(self) -> None:
        """Read again at once, or as soon as the current reading has ended."""
        self._wake.set()

    def await_first_attempt(self, seconds: float) -> None:
        """Wait until the first reading has ended or failed, but no longer than `seconds`."""
        self._has_tried.wait(seconds)

    def close(self) -> None:
        """Stop reading. The thread ends at once, or when the current request has ended."""
        self._closed.set()
        self._wake.set()
        self._interrupt()

    def join(self, seconds: float) -> bool:
        """Wait for the end of the thread after `close`. Returns False if it needs more than `seconds`."""
        if self._thread.ident is not None:
            self._thread.join(seconds)
        return not self._thread.is_alive()

    def _publish_data(self, data: Data) -> None:
        """Replace `reading`, and call `changed`. Raises Superseded if the source is closed, to end the reading."""
        if self._closed.is_set():
            raise Superseded
        self.reading = Reading(data, time.time())
        self._changed(self)

    def _publish_error(self, error: RunbookError) -> None:
        if not self._closed.is_set():
            self.reading = replace(self.reading, error=error)
            self._changed(self)

    def _poll_until_closed(self) -> None:
        """Read and publish until `close`, then release the connections. Double the pause after each error."""
        pause = usual = PROBE_INTERVAL if self._probe else self.interval
        next_reading = 0.0
        while not self._closed.is_set():
            is_due = self._wake.is_set() or self.reading.error is not None or time.monotonic() >= next_reading
            self._wake.clear()
            pause = min(2 * pause, max(usual, LONGEST_PAUSE))  # unless the request succeeds
            try:
                if self._probe is None or is_due:
                    self._read(self._publish_data)
                    self.has_read, next_reading = True, time.monotonic() + self.interval
                else:
                    self._probe()
                pause = usual
            except Superseded:
                break
            except Exception as error:  # noqa: BLE001 (shown on the page; the thread must continue)
                self._publish_error(explained(error))
            self._has_tried.set()
            self._closed.wait(SHORTEST_PAUSE)
            self._wake.wait(pause - SHORTEST_PAUSE)
        with suppress(RunbookError):
            self._release()
