"""Events by which all parts of the runbook report their work. The journal and the progress display subscribe to them.

An event is a flat mapping of names to JSON values; its key `event` names what happened (`step`, `check`, `gate`,
`progress`, …). Events are not stored: without an observer they are dropped, so services can be used in any program.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any

from runbook.secrets import redact_data

Event = dict[str, Any]
Observer = Callable[[Event], None]

_observers: tuple[Observer, ...] = ()
_changing = threading.Lock()


def subscribe(observer: Observer) -> Callable[[], None]:
    """Call `observer` with every event from now on. Returns a function that ends the subscription.

    Observers must be thread-safe: they are called in the thread that emits. Their exceptions are raised in that thread,
    so that no work continues unrecorded if the journal cannot be written.
    """
    global _observers
    with _changing:
        _observers = (*_observers, observer)

    def unsubscribe() -> None:
        global _observers
        with _changing:
            _observers = tuple(other for other in _observers if other is not observer)

    return unsubscribe


def emit(**event: Any) -> None:
    """Send an event to all observers, with known secrets masked. The argument `event` names its kind."""
    if observers := _observers:
        masked: Event = redact_data(event)
        for observer in observers:
            observer(dict(masked))
