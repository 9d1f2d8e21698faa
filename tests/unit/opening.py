"""Open chapters on the text of a parameter file."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from runbook.chapter import ChapterT


@contextmanager
def opener(kind: type[ChapterT], directory: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., ChapterT]]:
    """Yield a function that opens a chapter with its records in `directory`. Close all of them at the end."""
    (directory / "outputs").mkdir()
    monkeypatch.chdir(directory)
    monkeypatch.delenv("RUNBOOK_RECORD", raising=False)

    def open_(text: str, mode: str = "plan") -> ChapterT:
        (directory / "site.yml").write_text(text)
        return opened.enter_context(closing(kind.open(directory / "site.yml", mode=mode)))

    with ExitStack() as opened:
        yield open_
