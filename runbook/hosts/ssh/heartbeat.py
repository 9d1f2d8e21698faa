"""Time limits that bound silence, not work: a deadline that moves with each sign of progress.

A script shows progress by writing the byte `BEAT` to its standard error. `SshSession` removes it from the output, and
gives the script its whole time again. Scripts send it only for real progress, such as a file that has grown.
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import TracebackType
from typing import Self

from runbook._util.shell_text import Sh

BEAT = "\x16"
"""The sign of progress: SYN of ASCII. One byte cannot be split, and may be written in the middle of a line."""

BEATING = Sh(r"""
beat() { printf '\026' >&2; }
while_growing() {
  patience=$1 growing=$2; shift 2
  "$@" > "$growing" &
  worker=$!
  (
    had=0 idle=0
    while sleep 1 2>/dev/null && kill -0 "$worker" 2>/dev/null; do
      has=$(stat -c %s "$growing" 2>/dev/null) || exit 0
      if [ "$has" = "$had" ]; then idle=$((idle+1)); else had=$has idle=0; beat; fi
      if [ "$idle" -ge "$patience" ]; then echo "no progress for $patience s" >&2; kill "$worker"; exit 0; fi
    done
  ) >/dev/null &
  wait "$worker" 2>/dev/null
}
while_printing() {
  printed=$(mktemp) || return 1
  patience=$1 ended=0; shift
  while_growing "$patience" "$printed" "$@" || ended=$?
  cat "$printed"; rm -f "$printed"
  return "$ended"
}
""")
"""Defines three sh functions.

- `beat` sends a sign of progress.
- `while_growing SECONDS FILE COMMAND…` runs a command with its output in FILE, and beats while the file grows. It ends
  the command after SECONDS without growth, and returns its exit status.
- `while_printing SECONDS COMMAND…` does the same, and prints the output at the end.
"""


class Watchdog:
    """Call `expire` at `deadline`, a value of `time.monotonic()`, unless the `with` block has ended by then.

    `renew` moves the deadline: the time that was left at the beginning starts again.
    """

    def __init__(self, deadline: float, expire: Callable[[], None]) -> None:
        self._deadline = deadline
        self._patience = deadline - time.monotonic()
        self._expire = expire
        self._expired = False
        self._lock = threading.Lock()
        self._timer: threading.Timer | None = None

    @property
    def expired(self) -> bool:
        """Whether the deadline has passed."""
        return self._expired or time.monotonic() >= self._deadline

    @property
    def deadline(self) -> float:
        """The deadline as it is now."""
        return self._deadline

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Stop the clock during the `with` block: the deadline moves by the time that it takes."""
        self._cancel_timer()
        began = time.monotonic()
        try:
            yield
        finally:
            with self._lock:
                self._deadline += time.monotonic() - began
                self._start_timer()

    def renew(self) -> None:
        """Move the deadline: the whole timeout starts again from now."""
        self._deadline = time.monotonic() + self._patience

    def __enter__(self) -> Self:
        with self._lock:
            self._start_timer()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self._cancel_timer()

    def _cancel_timer(self) -> None:
        with self._lock:
            timer, self._timer = self._timer, None
        if timer is not None:
            timer.cancel()

    def _start_timer(self) -> None:
        deadline = self._deadline
        self._timer = threading.Timer(max(0.0, deadline - time.monotonic()), lambda: self._handle_timer(deadline))
        self._timer.daemon = True
        self._timer.start()

    def _handle_timer(self, deadline: float) -> None:
        """Mark the watchdog as expired and call `expire`. If the deadline has moved, restart the timer instead."""
        with self._lock:
            if self._timer is None:  # the block has ended
                return
            if self._deadline > deadline:
                self._start_timer()
                return
            self._expired = True
        self._expire()
