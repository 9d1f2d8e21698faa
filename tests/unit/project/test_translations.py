"""The Chinese notebooks have the cells of the English ones, and no translation is outdated."""

import re
from pathlib import Path

import nbformat
import pytest
from nbformat.v4 import new_code_cell, new_markdown_cell, new_notebook

from docs.translations import README, README_ZH, Entry, notebooks, prose, read, sections, translated, update, write


@pytest.mark.parametrize(("path", "catalogue"), list(notebooks()), ids=lambda path: path.name)
def test_notebook_is_translated(path: Path, catalogue: Path) -> None:
    """If this fails, run `make translations`; docs/development/releases.md describes what to do next."""
    english, entries = nbformat.read(path, as_version=4), read(catalogue)
    assert {name: entry.english for name, entry in entries.items()} == prose(english)
    assert [name for name, entry in entries.items() if entry.outdated] == []
    assert nbformat.read(catalogue.with_suffix(".ipynb"), as_version=4) == translated(english, entries)


def test_readme_is_translated() -> None:
    entries = read(README_ZH)
    assert {name: entry.english for name, entry in entries.items()} == sections(README.read_text(encoding="utf-8"))
    assert [name for name, entry in entries.items() if entry.outdated] == []
    for name, entry in entries.items():
        english, chinese = (re.findall(r"\]\((?!README)(.*?)\)", text) for text in (entry.english, entry.text))
        assert chinese == english, f"the links of {name}"


def test_changed_and_new_text_is_outdated_until_it_is_translated(tmp_path: Path) -> None:
    entries = {"same": Entry("Same.", "相同。"), "changed": Entry("Old.", "旧。"), "removed": Entry("Gone.", "无。")}
    write(tmp_path / "catalogue.md", entries)
    assert read(tmp_path / "catalogue.md") == entries
    updated = update(entries, {"new": "New.\n\n- more", "changed": "Changed.", "same": "Same."})
    assert updated == {
        "new": Entry("New.\n\n- more", "New.\n\n- more", outdated=True),
        "changed": Entry("Changed.", "旧。", outdated=True),
        "same": Entry("Same.", "相同。"),
    }
    write(tmp_path / "catalogue.md", updated)
    assert read(tmp_path / "catalogue.md") == updated


def test_translation_replaces_only_prose() -> None:
    english = new_notebook(
        cells=[new_markdown_cell("Text", id="text"), new_code_cell("call()", id="call", metadata={"tags": ["x"]})],
        metadata={"runbook": {"needs": ["zookeeper"]}},
    )
    chinese = translated(english, {"text": Entry("Text", "文本")})
    assert [cell.source for cell in chinese.cells] == ["文本", "call()"]
    assert (chinese.cells[1], chinese.metadata) == (english.cells[1], english.metadata)
    assert english.cells[0].source == "Text"
