"""How an apply uses kept facts: to find that nothing differs, and for nothing else.

A section first runs on the cache, while its events are held back. If it reaches its end, they are recorded. If it is
about to act or to fail after it has used a kept fact, it is interrupted, its events are dropped, and it runs again
without the cache. So the steps that it declares come from fresh facts too, not only their plans.

Without the cache, an apply that changes nothing on three hosts needs 1056 scripts instead of 384, and takes at
least 40% longer. A cache that lasts for one section saves almost none of them.
"""

from collections.abc import Callable

from runbook import events
from runbook.hosts.facts.cache import AnswerStore, cache

_PASSING = ("progress", "stored", "sent", "returned", "active_check")
"""The events that are never held back. A value is stored only once, and what was sent cannot be dropped."""

_held: events.HeldEvents | None = None


class FreshFactsNeeded(BaseException):
    """The section must begin again. It is no Exception, so that no handler takes it for a failure."""


def require_fresh_facts() -> None:
    """Empty the cache of facts, and record the events that were held back. Call it before a difference, gate,
    precondition, change or failure has any effect.

    Raises FreshFactsNeeded in a first pass that has used a kept fact.
    """
    cache.close()
    if _held is None:
        return
    if cache.used:
        raise FreshFactsNeeded
    _held.release()


def with_first_pass[Result](
    call: Callable[[], Result], store: AnswerStore, before_second: Callable[[], None]
) -> Result:
    """Run `call` on the cached facts in `store`, and return its result. If it needs fresh facts, drop its events, call
    `before_second`, and run it again without the cache.
    """
    global _held
    cache.open(store, for_apply=True)
    cache.used.clear()
    with events.HeldEvents(_PASSING) as _held:
        try:
            return _call_with_cached_facts(call)
        except FreshFactsNeeded:
            _held.drop()
        finally:
            _held = None
    cache.used.clear()
    before_second()
    return call()


def _call_with_cached_facts[Result](call: Callable[[], Result]) -> Result:
    """Return `call()` on cached facts. If it fails after using one, raise FreshFactsNeeded in place of its error."""
    try:
        with cache.consulted():
            return call()
    except Exception:
        require_fresh_facts()
        raise
