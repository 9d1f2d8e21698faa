"""What happens when a notebook calls a chapter's method that is decorated with `@section`.

`SectionMethod.call` skips the section if it is out of range or already completed. Otherwise it records the section's
start and end, shows its progress, and adds a diagnosis to a failure.
"""

import inspect
from annotationlib import Format
from collections.abc import Callable, Mapping, Sequence
from functools import partial, update_wrapper
from typing import Any

from runbook import events
from runbook._util.hashing import sha256
from runbook.engine.modes import Mode
from runbook.engine.outcomes import Outcome
from runbook.errors import HINT, RENEW, DriftFound
from runbook.hosts.facts.cache import cache
from runbook.hosts.ssh import routes, silence
from runbook.run.cells import outline
from runbook.run.live.view import LiveView
from runbook.run.open_chapter.run import ChapterRun
from runbook.secrets import redact
lazy from runbook.records import results

PREFIX = "show_"
"""How the name of a section begins that only reads."""


class SectionMethod:
    """A method of a chapter, with the number and the title that `@section` has given it."""

    def __init__(self, method: Callable[..., Any], number: str | Callable[..., str], title: str) -> None:
        self._method = method
        self._signature = inspect.signature(method, annotation_format=Format.FORWARDREF)
        self._number = number
        self._title = title

    def mark(self, wrapper: Callable[..., Any]) -> None:
        """Set on `wrapper` the method's name and docstring, and the number by which `--from` and `--to` find it."""
        update_wrapper(wrapper, self._method)
        setattr(wrapper, outline.ATTRIBUTE, self._number)

    def call(self, run: ChapterRun, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
        """Call the method with these arguments as a section of `run`, and return its result.

        Returns None if the section is skipped, or fails in a mode that only shows the error. In a chapter that is
        included in another one, and inside its own override, the method runs without a section of its own. So does a
        `show_` method of a chapter that is not open.
        """
        values = self._bind_arguments(args, kwargs)
        number = self._number if isinstance(self._number, str) else self._number(**values)
        title = self._title.format(site=run.chapter.site, **values)
        name = self._method.__name__
        # Tells calls with different arguments apart, when a cell is rerun or a rollout is resumed.
        identity = sha256(redact(f"{name}{values!r}").encode())[:12]
        method = partial(self._method, run.chapter, *args, **kwargs)

        def call_with_diagnosis() -> Any:
            outer = run.running_method
            run.running_method = (name, self._method)
            try:
                return run.diagnosis.call(number, method)
            finally:
                run.running_method = outer

        if self._is_called_by_override(run, name):
            return method()
        if run.is_included:
            return call_with_diagnosis()
        only_reads = name.startswith(PREFIX)
        if only_reads and run.is_reading:
            return method()
        if only_reads and not run.is_open:
            return read_once(run, lambda reader: self._method(reader, *args, **kwargs))
        run.refuse_closed()
        if run.itinerary.skip_unless_due(number, title, identity):
            return None
        return _run_section(run, number, title, identity, call_with_diagnosis)

    def _is_called_by_override(self, run: ChapterRun, name: str) -> bool:
        """Return whether the running section overrides this method, which it then calls through `super()`."""
        if run.running_method is None:
            return False
        running_name, running = run.running_method
        return running_name == name and running is not self._method

    def _bind_arguments(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> dict[str, Any]:
        """Return the arguments of a call by their names, with the defaults and without `self`."""
        bound = self._signature.bind(None, *args, **kwargs)
        bound.apply_defaults()
        _, *arguments = bound.arguments.items()
        return dict(arguments)


def describe_unknown_cell(kind: type, name: str) -> str:
    """Return the message for a notebook that calls `name`, which a chapter of this kind lacks."""
    cells = [cell for cell, member in inspect.getmembers(kind) if hasattr(member, outline.ATTRIBUTE)]
    if not cells:  # a notebook without a class
        return f"{kind.__name__} has no attribute {name!r}{HINT}help({kind.__name__}) lists its methods"
    return (
        f"{kind.__name__} has no cell or attribute {name!r}; its cells are {', '.join(cells)}"
        f"{HINT}correct the name, or {RENEW}"
    )


def _run_section(run: ChapterRun, number: str, title: str, identity: str, method: Callable[[], Any]) -> Any:
    """Call `method` inside a recorded section with a live display, and return its result for the notebook to show.

    The first section of a chapter also prefetches the facts that the chapter expects to read. Returns None if the
    section fails with an error that is only shown.
    """
    chapter = run.chapter
    with chapter.section(number, title, identity) as section, LiveView(chapter.mode, section.executions) as view:
        is_first = sum(bool(started.number) for started in run.sections.started) == 1
        if is_first:
            run.facts.read_ahead()
        result = _call_and_record_result(title, method) if chapter.is_operation else run.facts.call(method)
        if chapter.mode is Mode.VERIFY and section.worst is Outcome.FAILED:
            run.diagnosis.report_causes()
        return view.returns(result)


def _call_and_record_result(title: str, method: Callable[[], Any]) -> Any:
    """Call the section `method` of an operation, record its result under `title`, and return it.

    If it raises DriftFound, the result of that error is recorded, and the error is raised again.
    """
    try:
        result = method()
    except DriftFound as drift:
        results.record(title, drift.result)
        raise
    results.record(title, result)
    return result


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
