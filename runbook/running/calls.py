"""What `@section` does when its method is called."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from functools import partial, update_wrapper
from typing import Any

from runbook._util.hashing import sha256
from runbook.errors import DriftFound
from runbook.live.view import LiveView
from runbook.outcomes import Outcome
from runbook.remote.modes import Mode
from runbook.rollout import outline
from runbook.running.run import ChapterRun
from runbook.secrets import redact


class SectionMethod:
    """A method of a chapter, with the number and the title that `@section` has given it."""

    def __init__(self, method: Callable[..., Any], number: str | Callable[..., str], title: str) -> None:
        self._method = method
        self._signature = inspect.signature(method)
        self._number = number
        self._title = title

    def mark(self, wrapper: Callable[..., Any]) -> None:
        """Give `wrapper` the method's name and docstring, and the number by which `--from` and `--to` find it."""
        update_wrapper(wrapper, self._method)
        setattr(wrapper, outline.ATTRIBUTE, self._number)

    def call(self, run: ChapterRun, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
        """Call the method as a section, and return its result; None if it is skipped, or its error is only shown."""
        values = self._by_name(args, kwargs)
        number = self._number if isinstance(self._number, str) else self._number(**values)
        title = self._title.format(site=run.chapter.site, **values)
        identity = sha256(redact(f"{self._method.__name__}{values!r}").encode())[:12]

        def diagnosed() -> Any:
            return run.diagnosis.call(number, partial(self._method, run.chapter, *args, **kwargs))

        if run.is_included:
            return diagnosed()
        run.refuse_closed()
        if run.itinerary.skip_unless_due(number, title, identity):
            return None
        return _run_section(run, number, title, identity, diagnosed)

    def _by_name(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> dict[str, Any]:
        """Return the arguments of a call, with the defaults and without `self`."""
        bound = self._signature.bind(None, *args, **kwargs)
        bound.apply_defaults()
        _, *arguments = bound.arguments.items()
        return dict(arguments)


def _run_section(run: ChapterRun, number: str, title: str, identity: str, method: Callable[[], Any]) -> Any:
    chapter = run.chapter
    with chapter.section(number, title, identity) as section, LiveView(chapter.mode, section.executions) as view:
        is_first = sum(bool(started.number) for started in run.sections.started) == 1
        if is_first:
            run.facts.read_ahead()
        result = _record_result(title, method) if chapter.is_operation else run.facts.call(method)
        if chapter.mode is Mode.VERIFY and section.worst is Outcome.FAILED:
            run.diagnosis.report_causes()
        return view.returns(result)


def _record_result(title: str, method: Callable[[], Any]) -> Any:
    """Run a section of an operation, and record what it returns, or the drift that it finds."""
    from runbook.records import results  # imports pandas, which some chapters do without

    try:
        result = method()
    except DriftFound as drift:
        results.record(title, drift.result)
        raise
    results.record(title, result)
    return result
