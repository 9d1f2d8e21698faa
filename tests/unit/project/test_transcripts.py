"""`make transcripts` writes output to the right place, and covers every place in the manual."""

import re
from pathlib import Path

import pytest

from docs.transcripts.page import Page, excerpt
from docs.transcripts.reader import left_on_screen
from docs.transcripts.scenes import SCENES, page_of

DOCS = Path(__file__).parents[3] / "docs"
PAGE = """\
1. First:

   ```sh
   runbook plan
   ```

   <!-- output: ^b -->
   ```text
{}   ```

```sh
runbook apply
```

<!-- output -->
```text
of apply
```
"""


def test_output_replaces_only_the_place_of_its_block(tmp_path: Path) -> None:
    page = Page(tmp_path / "page.md")
    page.path.write_text(PAGE.format("   outdated\n"))
    page.show("plan", "a\na\nb  \r\n\nc\n")
    assert page.path.read_text() == PAGE.format("   …\n   b\n   …\n")
    assert page.code("plan") == "runbook plan\n"


def test_an_excerpt_without_a_line_is_refused() -> None:
    with pytest.raises(ValueError, match="no line matches"):
        excerpt("a\n", "b")


def test_erased_progress_is_no_part_of_a_transcript():
    progress = "\x1b[?25lone\r\ntwo\r\n\r\x1b[1A\x1b[2K\x1b[1A\x1b[2K"
    assert left_on_screen(f"before\r\n{progress}\x1b[1mafter\x1b[0m") == "before\nafter"


def test_every_place_has_output_and_a_scene() -> None:
    pages = {page: page.read_text("utf-8") for page in DOCS.rglob("*.md")}
    with_places = {page for page, text in pages.items() if re.search(r"(?m)^ *<!-- output", text)}
    assert with_places == set(map(page_of, SCENES))
    assert [page.name for page, text in pages.items() if re.search(r"```text\n *```", text)] == []
