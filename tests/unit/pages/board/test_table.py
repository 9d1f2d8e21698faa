"""The table of the board sends the visible rows only; it searches and sorts in the kernel."""

import threading

from runbook.pages.board.labels import LABELS, Labels
from runbook.pages.board.table import ROWS, Column, DataTable, Row, Share

COLUMNS = (Column("host"), Column("state", kind="state"), Column("cpus", kind="share"), Column("tasks", kind="number"))


def rows(count: int) -> list[Row]:
    return [
        (
            f"S{number}",
            f"node{number}",
            "active" if number % 2 else "inactive",
            Share(number / count, "x"),
            number or None,
        )
        for number in range(count)
    ]


def table(count: int = 100, **options: object) -> DataTable:
    made = DataTable("Slaves", COLUMNS, Labels(), threading.RLock(), **options)  # type: ignore[arg-type]
    made.fill(rows(count))
    return made


def hosts(made: DataTable) -> list[str]:
    return [cells[0][0] for _, cells in made.view["rows"]]


def test_only_the_visible_rows_are_sent() -> None:
    made = table(20_000)
    assert made.view["total"] == 20_000
    assert hosts(made) == [f"node{number}" for number in range(ROWS)]
    made.handle({"start": 20_000})
    assert hosts(made)[-1] == "node19999"


def test_states_have_a_symbol_and_a_colour() -> None:
    _, cells = table().view["rows"][0]
    assert cells == [["node0", "", None], ["✗ inactive", "bad", None], ["x", "", 0.0], ["", "", None]]


def test_a_search_finds_all_words() -> None:
    made = table()
    made.handle({"query": "NODE1 inactive"})
    assert hosts(made) == ["node10", "node12", "node14", "node16", "node18"]
    made.fill(rows(13))  # the search stays
    assert hosts(made) == ["node10", "node12"]


def test_rows_are_sorted_by_value_and_missing_values_come_last() -> None:
    made = table()
    made.handle({"sort": 3})
    assert hosts(made)[0] == "node1"
    made.handle({"sort": 3})
    assert hosts(made)[0] == "node99"
    made.handle({"start": 96})
    assert hosts(made)[-1] == "node0"


def test_a_row_can_be_selected_if_the_page_wants_it() -> None:
    selected: list[str] = []
    made = table(selected=selected.append)
    made.handle({"selected": "S3"})
    assert selected == ["S3"]
    assert made.view["selected"] == "S3"
    other = table()
    other.handle({"selected": "S3"})
    assert other.selected is None


def test_every_text_is_there_in_both_languages() -> None:
    for name, (english, chinese) in LABELS.items():
        assert english, name
        assert chinese, name
        assert english.count("{") == chinese.count("{"), name
