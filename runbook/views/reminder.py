"""Tell the operator what a command waits for, whenever it has printed nothing for some seconds."""

import threading
import time
from collections.abc import Callable
from typing import Self

LONGEST_SILENCE = 9.0
"""Seconds without output after which a reminder is due."""
START_UP = 3.0
"""Seconds that a command is assumed to have been silent before its reminder exists, as for imports."""
_TICK = 0.25


class Reminder:
    """Calls `show` with what `describe` returns after each `LONGEST_SILENCE`; a context manager with a thread.

    While `describe` returns an empty text, as at a prompt, the reminder stays due and nothing is shown.
    """

    def __init__(self, describe: Callable[[], str], show: Callable[[str], None]) -> None:
        self._describe = describe
        self._show = show
        self._last_output = time.monotonic() - START_UP
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._remind_until_end, name="reminder", daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._ended.set()
        self._thread.join()

    def note_output(self) -> None:
        """Begin the silence again, because the command has printed something itself."""
        self._last_output = time.monotonic()

    def remind_if_due(self) -> None:
        """Show a reminder if the silence has lasted long enough, and there is something to tell."""
        is_due = time.monotonic() - self._last_output >= LONGEST_SILENCE
        if is_due and (text := self._describe()):
            self._show(text)
            self.note_output()

    def _remind_until_end(self) -> None:
        while not self._ended.wait(_TICK):
            self.remind_if_due()
