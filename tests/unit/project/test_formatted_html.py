"""The package builds its HTML and SVG with `html`, which escapes each value, and not with f-strings."""

from pathlib import Path

import pytest

import runbook
from tests.support.lint.formatted_html import find_formatted_html

PACKAGE = Path(runbook.__file__).parent
EXCEPTIONS = [("records/notebook_outputs.py", "_DRAWN_HERE")]  # a regular expression that searches HTML
"""The formatted strings that have a tag and build no HTML: each by its file and the first word of its line."""


@pytest.mark.slow
def test_no_html_is_a_formatted_string() -> None:
    places = []
    for path in sorted(PACKAGE.rglob("*.py")):
        source = path.read_text(encoding="utf-8")
        for line in find_formatted_html(source):
            name, word = path.relative_to(PACKAGE).as_posix(), source.split("\n")[line - 1].split()[0]
            if (name, word) not in EXCEPTIONS:
                places.append(f"runbook/{name}:{line}")
    assert places == [], 'write html(t"…"): see "HTML and SVG" in docs/development/recipes.md'


@pytest.mark.parametrize(
    "source",
    [
        'f"<p>{name}</p>"',
        'f"<p>{escape(name)}</p>"',
        'f"<br>hint: {hint}"',
        'f"<td{attributes}>"',
        'f"<{tag}>{cell}</{tag}>"',
        "f'<rect x=\"{x}\"/>'",
        "f'<rect{kind} x=\"1\"/>'",
        '"<caption>" f"{name}" "</caption>"',
        'Markup(f"<style>{css}</style>")',
        'Markup("<b>{}</b>").format(name)',
        '"<b>{}</b>".format(name)',
        '"<b>%s</b>" % name',
        "html(t\"<p>{f'<b>{name}</b>'}</p>\")",
    ],
)
def test_formatted_html_is_found(source: str) -> None:
    assert find_formatted_html(source) == [1]


@pytest.mark.parametrize(
    "source",
    [
        'html(t"<p>{name}</p>")',
        'html(t"<p>{seconds:.1f}</p>")',
        'Markup("<br>").join(lines)',
        'f"<Site {name}>"',
        'f"run: runbook apply <site> {chapter}"',
        'f"{command} </dev/null >/dev/null"',
        'rf"(?P<code>{digits})"',
        'f"{low} < value, value > {high}"',
    ],
)
def test_other_text_is_accepted(source: str) -> None:
    assert find_formatted_html(source) == []
