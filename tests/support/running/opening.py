"""Open chapters on the text of a parameter file."""

from collections.abc import Callable
from pathlib import Path

from runbook.run.chapter import Chapter


def opener[ChapterT: Chapter](kind: type[ChapterT], directory: Path) -> Callable[..., ChapterT]:
    """Return a function that opens a chapter in `directory`, the value of the fixture `working_directory`."""

    def open_(text: str, mode: str = "plan") -> ChapterT:
        (directory / "site.yml").write_text(text)
        return kind.open(directory / "site.yml", mode=mode)

    return open_
