"""How a kernel ends while a chapter is open in mode `apply`: by itself, at a safe point.

SIGTERM, SIGHUP, the shutdown of the kernel and the end of its parent process all ask for the same *stop*:

1. The running cell is interrupted, but not between a restart and its rollback (`engine/applying/safe_point.py`).
2. The chapter rolls back the files whose restart did not follow, and closes its record.
3. The process exits.

One stop can bring several of these requests, so none of them aborts. Only SIGKILL does, or the end of `TIMEOUT`.
Until step 2 has ended, the kernel locks its connection file. A launcher waits for that lock (`provisioner.py`).

This module is also an extension of IPython. It replaces ipykernel's watch of the parent, which exits at once.
"""

import fcntl
import os
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable
from types import FrameType
from typing import Any, ClassVar

from runbook._util.stdio import write_to_terminal
from runbook.engine.applying import safe_point

TIMEOUT = 1800.0
"""Seconds from the first request until the kernel exits, even if its chapter is still open."""
SHUTDOWN = signal.SIGUSR2
"""The signal by which a launcher announces a shutdown. Unlike SIGTERM, it also follows the last cell of a notebook."""
CTRL_C = signal.SIGUSR1
"""The signal by which a launcher passes on its Ctrl-C. A SIGINT would abort the change if it were the second."""
ARGUMENTS = ("--IPKernelApp.parent_handle=1", f"--ext={__name__}")
"""The options with which ipykernel loads this extension, and leaves the watch of its parent to it: 1 never ends."""

_INTERVAL = 0.2
_LAST_REPLY = 3.0
"""Seconds that a kernel stays after its chapter has closed, so that its last output reaches the launcher."""
_CAUSES: dict[int, str] = {SHUTDOWN: "the shutdown of its kernel", CTRL_C: "SIGINT"}
_parent: int | None = None


def load_ipython_extension(_: object) -> None:
    """Call `watch_parent` for the process that has started this kernel, unless a fork server has done so."""
    if _parent is None:
        watch_parent(int(os.environ.get("JPY_PARENT_PID") or os.getppid()))


def watch_parent(pid: int) -> None:
    """Start a thread that exits this process once its parent `pid` has ended and no `StopGuard` is active."""
    global _parent
    _parent = pid

    def watch() -> None:
        while not is_orphaned() or StopGuard.current is not None:
            time.sleep(_INTERVAL)
        os._exit(1)

    threading.Thread(target=watch, name="parent", daemon=True).start()


def has_waiting_launcher() -> bool:
    """Return whether this kernel was started by the runbook's provisioner, which waits for a stop."""
    return _parent is not None


def is_orphaned() -> bool:
    """Return whether the process that started this kernel has ended. False without the extension."""
    return _parent is not None and os.getppid() != _parent


def is_requested() -> bool:
    """Return whether the open chapter must begin no further change."""
    guard = StopGuard.current
    return guard is not None and (bool(guard.reason) or is_orphaned())


def is_guarded(connection_file: str) -> bool:
    """Return whether the kernel with this connection file has a `StopGuard`. Any process may ask."""
    try:
        with open(connection_file, "rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


class StopGuard:
    """Takes the requests to stop this kernel, from its creation until `release`. Create it in the main thread.

    close: closes the chapter. After a request it is called in the main thread, when no cell runs.
    reason: describes the first request; empty before it.
    has_cut_cell: whether a request arrived while a cell ran.
    is_shutdown: whether the first request was `SHUTDOWN`.
    is_closing: set it when the chapter begins to close. No request interrupts that.
    """

    current: ClassVar[StopGuard | None] = None

    def __init__(self, close: Callable[[], None]) -> None:
        from ipykernel.kernelapp import IPKernelApp

        self.reason = ""
        self.has_cut_cell = self.is_shutdown = self.is_closing = False
        self._close = close
        self._application: Any = IPKernelApp.instance()
        self._released = threading.Event()
        # An ignored SIGHUP, as under nohup, stays ignored.
        numbers = [number for number in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(number) != signal.SIG_IGN]
        self._handlers = {number: signal.signal(number, self._handle_stop_signal) for number in numbers}
        for number in _CAUSES:  # never restored: by default, a late one would kill the kernel
            signal.signal(number, self._handle_stop_signal)
        self._lock = os.open(self._application.abs_connection_file, os.O_RDONLY)
        fcntl.flock(self._lock, fcntl.LOCK_SH)
        StopGuard.current = self
        threading.Thread(target=self._stop_on_request, name="stop", daemon=True).start()

    def release(self) -> None:
        """Unlock the connection file, so the launcher continues. If no stop was requested, restore the signals."""
        os.close(self._lock)
        self._released.set()
        if self.reason:
            return
        StopGuard.current = None
        if threading.current_thread() is threading.main_thread():
            for number, handler in self._handlers.items():
                signal.signal(number, handler)

    def _handle_stop_signal(self, number: int, frame: FrameType | None) -> None:
        """Store the reason to stop. In a cell, also request a safe point, and raise KeyboardInterrupt if at one."""
        if not self.reason:
            self.is_shutdown = number == SHUTDOWN
            self.reason = f"interrupted by {_CAUSES.get(number) or signal.Signals(number).name}"
        if self.is_closing or not self._is_in_cell(frame):
            return
        self.has_cut_cell = True
        is_safe = safe_point.request_stop()
        is_cleaning_up = sys.exception() is not None
        if is_safe and not is_cleaning_up:
            raise KeyboardInterrupt

    def _is_in_cell(self, frame: FrameType | None) -> bool:
        """Return whether a cell has called the code of `frame`. An exception in ipykernel would lose its reply."""
        namespace = self._application.shell.user_global_ns
        return any(caller.f_globals is namespace for caller, _ in traceback.walk_stack(frame))

    def _stop_on_request(self) -> None:
        """Wait for a stop request; then schedule `close`, keep interrupting until `release` or `TIMEOUT`, and exit."""
        while not self.reason:
            if self._released.wait(_INTERVAL) and not self.reason:
                return
            if is_orphaned():
                self.reason = self.reason or "interrupted by the end of its launcher"
        deadline = time.monotonic() + TIMEOUT
        self._application.io_loop.add_callback(self._close)
        while not self._released.is_set():
            if time.monotonic() > deadline:
                write_to_terminal(f"{self.reason}, and no safe point within {TIMEOUT:.0f} s: run `runbook status`\n")
                os._exit(1)
            signal.pthread_kill(threading.main_thread().ident or 0, SHUTDOWN)
            self._released.wait(_INTERVAL)
        time.sleep(_LAST_REPLY)
        os._exit(1)
