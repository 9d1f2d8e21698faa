"""Share a computation among the processors. Threads do not help: Python runs one of them at a time."""

import multiprocessing
import os
import signal
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor

SHARE = 20
"""How many items a process gets at once."""


def compute_in_processes[T, R](function: Callable[[T], R], items: Sequence[T]) -> list[R]:
    """Return `function(item)` for each item, in order. The function must change nothing, and it must pickle.

    A few items are computed here. So are all if there are other threads, whose locks a fork would copy.
    """
    workers = min(os.process_cpu_count() or 1, len(items) // SHARE)
    if workers < 2 or threading.active_count() > 1:
        return list(map(function, items))
    try:
        return _compute_in_pool(function, items, workers)
    except OSError:  # a limit on processes, or no /dev/shm
        return list(map(function, items))


def _compute_in_pool[T, R](function: Callable[[T], R], items: Sequence[T], workers: int) -> list[R]:
    with ProcessPoolExecutor(workers, multiprocessing.get_context("fork"), _bind_to_parent) as pool:
        try:
            return list(pool.map(function, items, chunksize=SHARE))
        except BaseException:
            pool.kill_workers()  # its exit would wait for the remaining items
            raise


def _bind_to_parent() -> None:
    """Leave Ctrl-C to the parent, and end this process when the parent is killed."""

    def exit_after(parent: multiprocessing.process.BaseProcess) -> None:
        parent.join()
        os._exit(1)

    signal.signal(signal.SIGINT, signal.SIG_IGN)
    threading.Thread(target=exit_after, args=[multiprocessing.parent_process()], daemon=True).start()
