"""What chapters and operations of earlier releases rely on in their base classes. Only the old way to open warns."""

from __future__ import annotations

from typing import Any

from runbook._released import OpensParameterFile
from runbook._util.numbering import is_chapter_number
from runbook.running.diagnosis import SectionDiagnosis
from runbook.running.run import ChapterRun


class ReleasedChapterType(OpensParameterFile):
    """The metaclass of chapters."""

    def __init__(cls, name: str, bases: tuple[type, ...], members: dict[str, Any], /, **options: Any) -> None:
        super().__init__(name, bases, members, **options)
        if "is_operation" not in members:
            _infer_operation(cls)

    def __setattr__(cls, name: str, value: Any) -> None:
        if isinstance(vars(cls).get(name), _OpenChapter):
            if not isinstance(value, _OpenChapter):  # which `mock.patch` puts back when it ends
                ChapterRun.open_chapter = value
            return
        super().__setattr__(name, value)
        if name == "number":
            _infer_operation(cls)


def _infer_operation(kind: Any) -> None:
    """Let the number decide where it contradicts the base class: a name once made any chapter an operation."""
    number = getattr(kind, "number", None)
    if not isinstance(number, str):
        return
    has_name = not is_chapter_number(number)
    if kind.is_operation != has_name:
        kind.is_operation = has_name


class _OpenChapter:
    """`Chapter.current`."""

    def __get__(self, instance: object, owner: type) -> object:
        return ChapterRun.open_chapter


def extend_chapter(module: Any) -> None:
    """Give `Chapter` its metaclass, `current`, and the names of its members that began with an underscore."""
    plain = module.Chapter
    members = {name: member for name, member in vars(plain).items() if name not in ("__dict__", "__weakref__")}
    members.update(
        current=_OpenChapter(),
        _store=plain.store,
        _stored=plain.stored,
        _check=plain.check,
        _examine=lambda self: self.examine_site(),
        _diagnose=lambda self, section, error: self.explain_failure(section, error),
    )
    # A plain class cannot change its metaclass, so it is made again, as `six.add_metaclass` does.
    module.Chapter = ReleasedChapterType(plain.__name__, plain.__bases__, members)
    # A run calls the two hooks by their old names, which lead to the new ones. So a subclass may override either.
    ChapterRun.examine = _examine  # type: ignore[method-assign]
    SectionDiagnosis.explain = _explain  # type: ignore[method-assign]


def _examine(self: Any) -> None:
    self.chapter._examine()


def _explain(self: Any, section: str, error: Exception) -> Any:
    return self.chapter._diagnose(section, error)


def extend_operation(module: Any) -> None:
    """Give `Operation` the names of its methods that began with an underscore."""
    kind = module.Operation
    kind._on = kind.on
    kind._include = kind.include
    kind._api = kind.run_step
    kind._ask = kind.ask
    kind._agree = kind.agree
    kind._await = kind.wait_until
    kind._changes = kind.changes
