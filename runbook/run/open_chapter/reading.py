"""Run a `show_` section of a chapter that is not open: without a lock, a record or an outcome."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from runbook import events
from runbook.engine.modes import Mode
from runbook.hosts.facts.cache import cache
from runbook.hosts.ssh import routes, silence
from runbook.run.open_chapter.run import ChapterRun

PREFIX = "show_"
"""How the name of a section begins that only reads."""


def read_once(closed: ChapterRun, method: Callable[[Any], Any]) -> Any:
    """Call `method` on a new chapter of the same class and site as `closed`, in mode `verify`. Return its result.

    That chapter has kept nothing from earlier readings, and its connections are closed afterwards. Its events reach no
    journal, even if another chapter is open. Raises what `examine_site` and `method` raise.
    """
    kind: Any = type(closed.chapter)
    reader = kind(closed.declared_site, Mode.VERIFY)
    reader.arguments = getattr(closed.chapter, "arguments", None)
    run: ChapterRun = reader._chapter_run
    run.is_reading = True
    cache.close()  # another, open chapter may keep facts
    with events.muted(), routes.borrowed(reader.site), silence.remembering():
        try:
            run.examine()
            return method(reader)
        finally:
            reader._release()
