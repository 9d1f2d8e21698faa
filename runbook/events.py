"""Events by which all parts of the runbook report their work. The journal and the progress display subscribe to them.

An event is a flat mapping of names to JSON values; its key `event` names what happened (`step`, `check`, `gate`,
`progress`, …). Events are not stored: without an observer they are dropped, so services can be used in any program.

    unsubscribe = subscribe(print)
    emit_note("node2 was skipped")  # prints {'event': 'note', 'text': 'node2 was skipped'}
    unsubscribe()
"""

import threading
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from enum import StrEnum
from typing import Any, ClassVar, Self

from runbook._util import concurrency
from runbook._util.wording import size
from runbook.secrets import mask_output, redact_data

REPORT_INTERVAL = 1.0
"""Seconds between two progress events of a stream."""

Event = dict[str, Any]
Observer = Callable[[Event], None]

_observers: tuple[Observer, ...] = ()
_observers_lock = threading.Lock()
_is_muted: ContextVar[bool] = ContextVar("is_muted", default=False)
concurrency.INHERITED.append(_is_muted)


def subscribe(observer: Observer) -> Callable[[], None]:
    """Call `observer` with every event from now on. Returns a function that ends the subscription.

    Observers must be thread-safe: they are called in the thread that emits. Their exceptions are raised in that thread,
    so that no work continues unrecorded if the journal cannot be written.
    """
    global _observers
    with _observers_lock:
        _observers = (*_observers, observer)

    def unsubscribe() -> None:
        global _observers
        with _observers_lock:
            _observers = tuple(other for other in _observers if other is not observer)

    return unsubscribe


def emit(**event: Any) -> None:
    """Send an event to all observers, with known secrets masked. The argument `event` names its kind.

    While a `HeldEvents` is active, the event may be queued there instead. Raises what an observer raises.
    """
    if _is_muted.get():
        return
    held = HeldEvents.current
    if held is None or not held.hold(event):
        _notify_observers(event)


@contextmanager
def muted() -> Iterator[None]:
    """Drop the events of the `with` block, and of the calls that it runs concurrently. Other threads still emit."""
    token = _is_muted.set(True)
    try:
        yield
    finally:
        _is_muted.reset(token)


_OF_SCRIPTS = ("sent", "would_send")
_PROSE = ("text", "reason", "message", "summary", "error")


def mask_event(event: Event) -> Event:
    """Return an event without known values, and with all rules applied to its prose.

    Later runs read the other fields back, and a script has passed the rules for its kind.
    """
    masked: dict[str, Any] = redact_data(event)
    if event.get("event") not in _OF_SCRIPTS:
        masked |= {key: mask_output(text) for key in _PROSE if isinstance(text := masked.get(key), str)}
    return masked


def _notify_observers(event: Event) -> None:
    """Mask the secrets in an event, and call each observer with its own copy."""
    if observers := _observers:
        masked: Event = mask_event(event)
        for observer in observers:
            observer(dict(masked))


class HeldEvents:
    """A context manager that queues the events of all threads, so that they can be sent later or discarded.

    The queue is sent by `release`, or at the end of the `with` block. Events of the kinds in `passing` are sent at
    once.
    """

    current: ClassVar[HeldEvents | None] = None

    def __init__(self, passing: Collection[str]) -> None:
        self._passing = passing
        self._events: list[Event] = []
        self._is_released = False
        self._lock = threading.RLock()

    def __enter__(self) -> Self:
        HeldEvents.current = self
        return self

    def __exit__(self, *error: object) -> None:
        HeldEvents.current = None
        self.release()

    def hold(self, event: Event) -> bool:
        """Queue an event and return True. Return False, without queueing it, if the caller must send it now."""
        with self._lock:
            if self._is_released or event["event"] in self._passing:
                return False
            self._events.append(event)
            return True

    def release(self) -> None:
        """Send the queued events in their order, and stop queueing. Raises what an observer raises."""
        with self._lock:
            self._is_released = True
            events, self._events = self._events, []
            for event in events:
                _notify_observers(event)

    def drop(self) -> None:
        """Discard the queued events. Later ones are still queued."""
        with self._lock:
            self._events.clear()


class NoteLevel(StrEnum):
    """How the end of a run shows a note: before all else, marked with ⚠, plainly, or only with `--verbose`."""

    UNFINISHED = "unfinished"
    WARNING = "warning"
    NOTE = "note"
    DETAIL = "detail"


class Note(str):
    """A message for the operator: a string with a level. A plain string counts as a note of the level `note`.

    `at_once`: the operator must see it while the run lasts. Unless it is a detail, the end of the run repeats it.
    """

    level: NoteLevel
    at_once: bool

    def __new__(cls, text: str, level: NoteLevel = NoteLevel.NOTE, *, at_once: bool = False) -> Self:
        note = super().__new__(cls, text)
        note.level = level
        note.at_once = at_once
        return note

    @classmethod
    def warning(cls, text: str, *, at_once: bool = False) -> Self:
        """Return a note on a risk or a loss, or on something that the operator must do."""
        return cls(text, NoteLevel.WARNING, at_once=at_once)

    @classmethod
    def detail(cls, text: str, *, at_once: bool = False) -> Self:
        """Return a note that is routine, or of no use once the run has ended."""
        return cls(text, NoteLevel.DETAIL, at_once=at_once)

    @classmethod
    def of(cls, text: str) -> Self:
        """Return `text` itself if it is a `Note`, otherwise a note of the default level with that text."""
        return text if isinstance(text, cls) else cls(text)

    @property
    def marked(self) -> str:
        """The text, after ⚠ if it is a warning."""
        return f"⚠ {self}" if self.level in (NoteLevel.WARNING, NoteLevel.UNFINISHED) else str(self)

    def event(self) -> Event:
        """Return the `note` event for this note, without the fields that have their defaults. Nothing is emitted."""
        event: Event = {"event": "note", "text": str(self)}
        if self.level is not NoteLevel.NOTE:
            event["level"] = self.level.value
        if self.at_once:
            event["at_once"] = True
        return event


def emit_note(text: str) -> None:
    """Record something that the operator should know: a plain text, `Note.warning(…)` or `Note.detail(…)`."""
    emit(**Note.of(text).event())


def emit_progress(step: str, *, host: str = "", done: int = 0, total: int = 0, **details: Any) -> None:
    """Report work in progress. It is shown but not recorded, and restarts the timeout of the running cell.

    `step` describes the work. `host` names its host or service, if any. A `total` of 0 means that it is unknown.
    `details` are further fields for the displays, such as `unit="bytes"`.
    """
    emit(event="progress", host=host, step=step, done=done, total=total, **details)


def reported(chunks: Iterable[bytes], step: str, total: int = 0) -> Iterator[bytes]:
    """Yield the `chunks` of a stream of `total` bytes unchanged, and emit progress events under the name `step`.

    There is one event for the first chunk, and then at most one every `REPORT_INTERVAL` seconds.
    """
    done = 0
    due = time.monotonic()
    for chunk in chunks:
        done += len(chunk)
        if time.monotonic() >= due:
            emit_progress(f"{step}: {size(done)}", done=done, total=total, unit="bytes")
            due = time.monotonic() + REPORT_INTERVAL
        yield chunk
