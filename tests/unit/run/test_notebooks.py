"""Which notebooks a rollout runs, and with which parameters."""

from pathlib import Path

import pytest

from runbook.errors import ParameterError
from runbook.run.notebooks import Notebook, choose, notebooks_in

CHAPTERS = tuple(Notebook(Path(f"{number:02}_chapter.ipynb")) for number in (0, 1, 2, 3, 5))


def test_chapters_are_the_numbered_notebooks_in_order(tmp_path: Path) -> None:
    for name in ("01_zookeeper.ipynb", "00_overview.ipynb", "draft.ipynb", "02_notes.md", "1_short.ipynb"):
        (tmp_path / name).touch()
    (tmp_path / "operations").mkdir()
    (tmp_path / "operations" / "03_drill.ipynb").touch()
    found = [(notebook.number, notebook.name) for notebook in notebooks_in(tmp_path)]
    assert found == [("0", "overview"), ("1", "zookeeper")]


@pytest.mark.parametrize(
    ("chapters", "numbers"),
    [
        (None, ["0", "1", "2", "3", "5"]),
        ("01", ["1"]),
        ("3, 0 - 1", ["0", "1", "3"]),
        ("1,1,1-2", ["1", "2"]),
    ],
)
def test_chapters_are_chosen_by_numbers_and_ranges(chapters: str | None, numbers: list[str]) -> None:
    assert [notebook.number for notebook in choose(CHAPTERS, chapters)] == numbers


@pytest.mark.parametrize(
    ("chapters", "message"),
    [
        ("one", "expected a name, a number or a range, got 'one'"),
        ("", "expected a name, a number or a range, got ''"),
        ("2-1", "expected a name, a number or a range, got '2-1'"),
        ("-1", "expected a name, a number or a range, got '-1'"),
        ("3-5", "there is no chapter 4\n  hint: available: 0, 1, 2, 3, 5"),
    ],
)
def test_other_choices_are_refused(chapters: str, message: str) -> None:
    with pytest.raises(ParameterError, match=f"command line: chapters: {message}"):
        choose(CHAPTERS, chapters)


def test_directory_without_chapters_is_refused() -> None:
    with pytest.raises(ParameterError, match="name the directory of the notebooks with --notebooks"):
        choose((), None)
