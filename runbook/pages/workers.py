"""Background threads that read for a page, so that no request blocks it."""

import threading
import time
from collections.abc import Callable

from runbook.errors import RunbookError


def explained(error: Exception) -> RunbookError:
    """Return an error as a page shows it. An unexpected one gets its type and a request to report it."""
    if isinstance(error, RunbookError):
        return error
    return RunbookError(f"{type(error).__name__}: {error}", "this is an error in the runbook: please report it")


class Superseded(Exception):
    """The job was cancelled because a newer one was submitted."""


class CancelToken:
    """Tells a job whether it was cancelled."""

    def __init__(self) -> None:
        self._cancelled = threading.Event()

    def cancel(self) -> None:
        """Cancel the job; it stops at its next `check` or `sleep`."""
        self._cancelled.set()

    def check(self) -> None:
        self.sleep(0)

    def sleep(self, seconds: float) -> None:
        """Wait. Raises Superseded as soon as the job is cancelled."""
        if self._cancelled.wait(seconds):
            raise Superseded


Job = Callable[[CancelToken], None]


class Worker:
    """A thread that runs the most recently submitted job. Earlier jobs are cancelled.

    `failed` is called with an error that a job raised. The thread starts with the first job and ends after `close`.
    """

    def __init__(self, name: str, failed: Callable[[RunbookError], None]) -> None:
        self._name = name
        self._failed = failed
        self._changed = threading.Condition()
        self._waiting: Job | None = None
        self._running: CancelToken | None = None
        self._started = False
        self._closed = False

    def submit(self, job: Job) -> None:
        """Cancel the running job, and run `job` next, in place of any that waits. Do nothing after `close`."""
        with self._changed:
            if self._closed:
                return
            self._replace_job(job)
            if not self._started:
                self._started = True
                threading.Thread(target=self._run_jobs, name=self._name, daemon=True).start()

    def close(self) -> None:
        """Cancel the running job and accept no other."""
        with self._changed:
            self._closed = True
            self._replace_job(None)

    def wait_idle(self, seconds: float) -> bool:
        """Wait until all jobs have ended. Returns False if they have not after `seconds`."""
        with self._changed:
            return self._changed.wait_for(lambda: self._waiting is None and self._running is None, seconds)

    def _replace_job(self, job: Job | None) -> None:
        self._waiting = job
        if self._running is not None:
            self._running.cancel()
        self._changed.notify_all()

    def _run_jobs(self) -> None:
        """Run each waiting job until `close`, and pass its error to `failed`."""
        while True:
            with self._changed:
                self._running = None
                self._changed.notify_all()
                self._changed.wait_for(lambda: self._waiting is not None or self._closed)
                if self._waiting is None:
                    return
                job, self._waiting = self._waiting, None
                token = self._running = CancelToken()
            try:
                job(token)
            except Superseded:
                continue
            except Exception as error:  # noqa: BLE001 (shown on the page; the thread must continue)
                self._failed(explained(error))


class Throttle:
    """Limits an action to once every `seconds`."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._next = 0.0

    def __call__(self) -> bool:
        """Return whether the action is allowed now. If so, the next interval begins."""
        now = time.monotonic()
        if now < self._next:
            return False
        self._next = now + self._seconds
        return True
