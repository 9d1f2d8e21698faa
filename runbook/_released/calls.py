"""The calls of 0.4.0 whose arguments differ from today's in more than a name. `EXTENSIONS` attaches them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, closing, contextmanager, nullcontext
from functools import wraps
from typing import Any

from runbook._released import warn


def _accept_former_call(
    owner: Any, name: str, former: Callable[..., Any], is_former: Callable[..., bool], successor: str
) -> None:
    """Replace `owner.name` by a wrapper that warns and calls `former` for the calls that `is_former` recognises."""
    function = getattr(owner, name)

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        if not is_former(args, kwargs):
            return function(*args, **kwargs)
        warn(f"this call of {function.__qualname__}", successor)
        return former(*args, **kwargs)

    del call.__wrapped__  # it has no one signature
    setattr(owner, name, call)


class _CacheWithStore:
    """A `FactCache` whose facts are in a store of the caller."""

    def __init__(self, cache: Any, store: Any) -> None:
        self._cache = cache
        self._store = store
        self.used = cache.used

    @property
    def store(self) -> Any:
        return self._store if self._cache.is_open else None


def extend_cache(module: Any) -> None:
    """Patch the module to accept the old call `KeptFacts(kept, owner)`."""

    def former(self: Any, kept: dict[Any, Any], owner: Any) -> None:
        store = module.FactStore()
        store._hosts[None] = kept
        module.KeptFacts.__init__(self, _CacheWithStore(owner, store), None, is_fresh=False)

    _accept_former_call(
        module.KeptFacts, "__init__", former, lambda _, kwargs: "is_fresh" not in kwargs, "FactCache.of"
    )


def extend_guarding(module: Any) -> None:
    """Patch the module to accept the old call `CallGuards.guarded(host, step, state)`."""

    def former(self: Any, host: Any, step: Any, state: str) -> Any:
        from runbook.remote.engine.probing import host_of

        return self.guarded(host, step, host_of(state))

    def is_former(args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
        return "state" in kwargs or isinstance(args[-1], str)

    _accept_former_call(module.CallGuards, "guarded", former, is_former, "guarded(host, step, facts)")


def extend_execution(module: Any) -> None:
    """Patch the module to accept the old call `NotebookState.stopped(cell, index, reason)`."""

    def former(self: Any, cell: Any, index: int, reason: str) -> None:
        first, _, _ = cell.source.strip().partition("\n")
        self.stopped(cell, f"cell {index + 1} ({first}): {reason}")

    def is_former(args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
        return len(args) + len(kwargs) == 4

    _accept_former_call(module.NotebookState, "stopped", former, is_former, "stopped(cell, reason)")


def extend_channel(module: Any) -> None:
    """Patch the module to accept the old call `ProgressServer(journal, view, screen)`."""

    def former(self: Any, journal: Any, view: Any, screen: Any) -> None:
        module.ProgressServer.__init__(self, journal, view, screen.cleared if screen else nullcontext)

    def is_former(args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
        return "screen" in kwargs or (len(args) == 4 and not callable(args[3]))

    _accept_former_call(module.ProgressServer, "__init__", former, is_former, "the argument cleared")


def extend_progress(module: Any) -> None:
    """Patch the module to accept `shown(journal, console, describe, beside)`; `describe` returns a line or None."""

    @contextmanager
    def former(journal: Any, console: Any, describe: Any, beside: Collection[str] = ()) -> Iterator[Any]:
        """Yield a progress server that shows the line that `describe` returns for each entry."""

        def lines(entry: Any) -> Iterator[Any]:
            if entry["event"] != module.channel.PAUSED and (line := describe(entry)):
                yield line

        order = module.InOrder(beside)
        with ExitStack() as stack:
            view, cleared = module.PlainProgress(console, lines, order), nullcontext
            if console.is_terminal:
                view = module.Board(console, describe=lines, order=order)
                cleared = stack.enter_context(module.Screen(view)).cleared
            stack.enter_context(closing(order))
            yield stack.enter_context(module.ProgressServer(journal, view, cleared))

    def is_former(args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
        return "describe" in kwargs or len(args) > 2

    _accept_former_call(module, "shown", former, is_former, "shown(verbose=…)")
