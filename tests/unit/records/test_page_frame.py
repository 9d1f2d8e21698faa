"""The frame that all HTML files share."""

import re
from pathlib import Path

import pytest

import runbook
from runbook.operations.collect import page as collect_page
from runbook.records import templates

PACKAGE = Path(runbook.__file__).parent
PAGES = sorted(path for path in PACKAGE.rglob("*.html.j2") if path.name != "page.html.j2")


def undefined_variables(text: str) -> set[str]:
    """The CSS variables that are used without a definition or a fallback."""
    return set(re.findall(r"var\((--[\w-]+)\)", text)) - set(re.findall(r"(--[\w-]+):", text))


@pytest.mark.parametrize("template", PAGES, ids=lambda path: str(path.relative_to(PACKAGE)))
def test_each_page_has_the_frame_and_all_its_colours(template: Path) -> None:
    source = template.read_text()
    style = template.with_name(template.name.replace(".html.j2", ".css")).read_text()
    assert source.startswith('{% extends "page.html.j2" %}')
    assert undefined_variables(templates.read("page.css") + style + source) == set()


def test_the_page_of_collect_has_its_style_and_allows_no_script() -> None:
    page = collect_page.render("lab", (0, 1), [], [], [], {}, {})
    assert ".card {" in page
    assert undefined_variables(page) == set()
    assert "script" not in page


def test_control_characters_are_shown_as_symbols() -> None:
    page = collect_page.render("lab", (0, 1), [], [], [], {"node1/log": 1}, {"node1/log": "\x1b[2Jcut\r\n"})
    assert "␛[2Jcut\r\n" in page
