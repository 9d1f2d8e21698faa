"""Waiting for a condition, for work in the background, and for other labs on this machine."""

import errno
import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import CancelledError, Future, ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

from rehearsal.errors import LabError


def until[T](probe: Callable[[], T | None], *, seconds: float, pause: float = 0.1) -> T:
    """Call `probe` every `pause` seconds until it returns a true value, and return that value.

    Raises TimeoutError after `seconds`.
    """
    deadline = time.monotonic() + seconds
    while not (value := probe()):
        if time.monotonic() >= deadline:
            raise TimeoutError(f"not within {seconds:g} s")
        time.sleep(pause)
    return value


def next_second() -> datetime:
    """Wait until the next whole second has begun, and return it. MySQL's binary log has no finer unit of time."""
    second = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=1)
    until(lambda: datetime.now(UTC) > second + timedelta(milliseconds=50), seconds=5)
    return second


def concurrently[T](action: Callable[[T], object], items: Sequence[T]) -> None:
    """Call `action` with each item, eight at a time. Raises the first error."""
    with ThreadPoolExecutor(max_workers=8) as pool:
        list(pool.map(action, items))


@contextmanager
def in_background[T](
    work: Callable[[Callable[[str], None]], T], progress: Callable[[str], None]
) -> Iterator[Future[T]]:
    """Run `work` beside the `with` block, and wait for it at the end. Raises what `work` raises.

    `work` gets a function to report its stages. They reach `progress` only after the block has ended. If the block or
    the wait raises, as on Ctrl-C, the next report cancels the work.
    """
    awaited, cancelled = threading.Event(), threading.Event()

    def report(stage: str) -> None:
        if cancelled.is_set():
            raise CancelledError
        if awaited.is_set():
            progress(stage)

    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(work, report)
        try:
            yield future
            awaited.set()
            future.result()
        finally:
            cancelled.set()


@contextmanager
def turn(activity: str, *, seconds: float) -> Iterator[None]:
    """Hold a lock for `activity`, so that only one lab on this machine is busy with it at a time.

    Raises LabError if the lock is not free within `seconds`. The lock is an abstract Unix socket: it works across
    users, and the kernel releases it when the process ends.
    """
    with socket.socket(socket.AF_UNIX) as holder:

        def take() -> bool:
            try:
                holder.bind(f"\0runbook-lab-{activity}")
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
                return False
            return True

        try:
            until(take, seconds=seconds)
        except TimeoutError:
            raise LabError(
                f"another lab on this machine has been busy with {activity} for {seconds:g} s",
                "wait for it, or end its process",
            ) from None
        yield
