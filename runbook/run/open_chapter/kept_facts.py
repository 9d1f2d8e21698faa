"""When a chapter uses the cache of facts (docs/architecture.md, "Reading each fact once")."""

from collections.abc import Callable

from IPython.display import clear_output

from runbook.engine.first_pass import with_first_pass
from runbook.hosts.facts.cache import cache
from runbook.run.launcher import Launcher
from runbook.run.resuming.scope import Scope
from runbook.run.shared_facts import SharedFacts
from runbook.run.supervision import Terms
lazy from runbook.run.chapter import Chapter
lazy from runbook.run.open_chapter.read_ahead import fetch_reads


class FactKeeping:
    """One chapter's use of the cache. `expects_reads`: whether the chapter has `expected_reads` of its own."""

    def __init__(self, chapter: Chapter, scope: Scope, *, expects_reads: bool) -> None:
        self._chapter = chapter
        self._scope = scope
        self._expects_reads = expects_reads
        self._shared: SharedFacts | None = None

    def begin(self, launcher: Launcher, terms: Terms) -> None:
        """Open the fact cache: the rollout's if it is shared, else a new one for a batch run that only reads."""
        chapter = self._chapter
        is_borrowed = self._scope.span is not None and self._scope.notebook != chapter.number  # by a user's notebook
        wants_cache = self._expects_reads or not chapter.is_operation
        if launcher.supervisor is not None and terms.shares_facts and not is_borrowed:
            self._shared = SharedFacts(launcher.supervisor)
            cache.open(self._shared, for_apply=chapter.may_act)
        elif wants_cache and launcher.is_batch and not chapter.may_act:
            cache.open()

    def read_ahead(self) -> None:
        """Fetch the chapter's `expected_reads` into the cache, unless it is closed or only a range of sections runs."""
        has_range = self._scope.first or self._scope.last  # a range needs only some of them
        if cache.is_open and self._expects_reads and not has_range:
            fetch_reads(self._chapter.hosts().selected(), self._chapter.expected_reads)

    def call[Result](self, method: Callable[[], Result]) -> Result:
        """Call `method`, and return its result. An apply first tries it on the shared facts (`first_pass.py`)."""
        if self._shared is None or not self._chapter.may_act:
            return method()
        return with_first_pass(method, self._shared, before_second=clear_output)

    def end(self) -> None:
        """Stop using the cache without emptying it, so that later chapters can use its facts."""
        cache.leave()
