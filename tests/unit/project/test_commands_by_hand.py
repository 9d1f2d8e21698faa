"""Each changing section shows its commands, which suit CentOS 7. tests/lab/test_notebook_commands.py runs them."""

import re
from itertools import pairwise
from pathlib import Path

import nbformat
import pytest
from nbconvert.filters import markdown2html

from tests.support.lint.by_hand import BLOCK, read_commands
from tests.support.lint.centos7 import violations
from tests.support.paths import CHECKOUT

NOTEBOOKS = sorted((CHECKOUT / "notebooks").glob("0*.ipynb"))
FOLD = re.compile(r"<details>.*?</details>", re.DOTALL)

pytestmark = pytest.mark.parametrize("path", NOTEBOOKS, ids=lambda path: path.stem)


def read_texts(path: Path) -> list[str]:
    return [cell.source for cell in nbformat.read(path, as_version=4).cells if cell.cell_type == "markdown"]


def test_a_changing_section_shows_without_a_click_how_to_do_it_by_hand(path: Path) -> None:
    for text, cell in pairwise(nbformat.read(path, as_version=4).cells):
        if "> ● **Changes**" in text.source and cell.id not in ("open", "finish"):
            assert "**By hand,**" in FOLD.sub("", text.source), cell.source


def test_the_commands_suit_centos7(path: Path) -> None:
    assert [
        (commands.cell, problem) for commands in read_commands(path) for problem in violations(commands.script)
    ] == []


def test_the_chapter_explains_the_variables_of_its_commands(path: Path) -> None:
    prose = BLOCK.sub("", "\n".join(read_texts(path)))
    for commands in read_commands(path):
        for variable in re.findall(r"\$(?:NODE[13]|IP|ID|MEM)\b", commands.script):
            assert f"`{variable}`" in prose, commands.cell


def test_both_languages_have_the_same_commands_and_folds(path: Path) -> None:
    for english, chinese in zip(read_texts(path), read_texts(path.parent / "zh" / path.name), strict=True):
        assert BLOCK.findall(chinese) == BLOCK.findall(english)
        assert len(FOLD.findall(chinese)) == len(FOLD.findall(english))


def test_folded_text_is_rendered_as_markdown(path: Path) -> None:
    for text in (*read_texts(path), *read_texts(path.parent / "zh" / path.name)):
        for fold in FOLD.findall(markdown2html(text)):
            assert "<p>" in fold
            assert "`" not in fold
            assert "**" not in fold
