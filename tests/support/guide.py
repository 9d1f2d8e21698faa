"""The code blocks of the guides, so that a test runs them word for word."""

import re
import textwrap

from tests.support.paths import CHECKOUT

_GUIDES = CHECKOUT / "docs" / "how-to"
_PARTS = re.compile(r"(?ms)^ *```(?P<language>\w*)\n(?P<code>.*?)^ *```$|^(?P<level>#+) (?P<heading>[^\n]*)")


def blocks(page: str, heading: str, language: str = "sh") -> list[str]:
    """Return the blocks of a language between a heading of `docs/how-to/PAGE.md` and the next heading of any level."""
    text = (_GUIDES / f"{page}.md").read_text(encoding="utf-8")
    current, found = "", []
    for part in _PARTS.finditer(text):
        if part["level"]:
            current = part["heading"]
        elif (current, part["language"]) == (heading, language):
            found.append(textwrap.dedent(part["code"]))
    assert found, f"{page}.md has no block of {language} below {heading!r}"
    return found


def section(page: str, heading: str) -> str:
    """Return the text below a heading of the second level, with its subsections."""
    text = (_GUIDES / f"{page}.md").read_text(encoding="utf-8")
    _, found, rest = text.partition(f"\n## {heading}\n")
    assert found, f"{page}.md has no section {heading!r}"
    return rest.partition("\n## ")[0]
