"""Run calls at the same time, and wait for a condition."""

import threading
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from typing import Any

lazy import tenacity

WORKERS = 32
"""Default number of concurrent calls. More gains nothing for 300 hosts with 20 ms of latency."""

BEFORE_EACH_WAIT: list[Callable[[], None]] = []
"""What `poll` calls before it waits. The cache of facts enters itself, because a wait outdates them."""
INHERITED: list[ContextVar[Any]] = []
"""The context variables whose values `run_concurrently` passes on to its threads."""


def run_concurrently[T, R](
    function: Callable[[T], R], items: Iterable[T], *, workers: int | None = None, name: str = ""
) -> list[R]:
    """Call `function(item)` for each item, at most `workers` at the same time. Return the results in order.

    `name` is the prefix of the threads' names. If calls raise, the calls that have not started are cancelled, and the
    first exception in the order of the items is raised. During Python's exit, when thread pools refuse work, the
    calls run one after the other.
    """
    items = list(items)
    if len(items) <= 1 or not threading.main_thread().is_alive():
        return [function(item) for item in items]
    inherited = {variable: variable.get() for variable in INHERITED}

    def inherit() -> None:
        for variable, value in inherited.items():
            variable.set(value)

    pool = ThreadPoolExecutor(min(workers or WORKERS, len(items)), thread_name_prefix=name, initializer=inherit)
    try:
        return list(pool.map(function, items))
    finally:
        pool.shutdown(cancel_futures=True)


def poll[T](
    ask: Callable[[], T],
    *,
    until: Callable[[T], object] = bool,
    seconds: float,
    interval: float = 0.5,
    waiting: Callable[[T], None] | None = None,
) -> T:
    """Call `ask` every `interval` seconds, for at most `seconds`, until its answer satisfies `until`.

    Returns the last answer, even if it does not satisfy `until`. `waiting` is called with each answer that does not,
    before the next call.
    """

    def last_answer(state: tenacity.RetryCallState) -> Any:
        assert state.outcome is not None
        return state.outcome.result()

    def before_sleep(state: tenacity.RetryCallState) -> None:
        for notify in BEFORE_EACH_WAIT:
            notify()
        if waiting is not None:
            waiting(last_answer(state))

    retrying: tenacity.Retrying = tenacity.Retrying(
        retry=tenacity.retry_if_result(lambda answer: not until(answer)),
        stop=tenacity.stop_after_delay(seconds),
        wait=tenacity.wait_fixed(interval),
        before_sleep=before_sleep,
        retry_error_callback=last_answer,
    )
    return retrying(ask)
