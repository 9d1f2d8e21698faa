"""Tables in notebooks and terminals."""

import io
import re

import pandas as pd
import pytest
from rich.console import Console

from runbook.views.excerpts import SHORT, excerpt_html, relevant
from runbook.views.marks import Tone, tone
from runbook.views.tables import LARGE, Table, blank_missing, folded

EVIL = "<script>alert('x')</script> & \"more\""


def table(rows: int = 2) -> Table:
    frame = pd.DataFrame({"host": [f"node{n}" for n in range(rows)], "state": "✓ ok", "text": EVIL})
    return Table(frame, f"hosts {EVIL}", states=("state",), literal=("text", "absent"))


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("✓ 40 GB free", Tone.GOOD),
        ("leader", Tone.GOOD),
        ("⚠ Debian", Tone.WARNING),
        ("would change", Tone.WARNING),
        ("✗ taken", Tone.BAD),
        ("unreachable: no route to host", Tone.BAD),
        ("Not installed", Tone.QUIET),
        ("node1", None),
        (None, None),
        (3, None),
    ],
)
def test_symbol_or_first_words_decide_the_tone(value: object, expected: Tone | None) -> None:
    assert tone(value) is expected


@pytest.mark.parametrize("rows", [2, LARGE])
def test_cells_are_escaped(rows: int) -> None:
    page = table(rows)._repr_html_()
    assert "<script>alert" not in page
    assert page.count("&lt;script&gt;alert") >= 2


def test_small_table_is_styled() -> None:
    page = table()._repr_html_()
    assert page.count("<tr>") == 3
    assert Tone.GOOD.tint in page
    assert "pre-wrap" in page


def test_numbers_have_no_trailing_zeros() -> None:
    page = Table(pd.DataFrame({"cpus": [0.1, None], "mem": [16.0, 1472.5]}))._repr_html_()
    assert re.findall(r"<td[^>]*>(.*?)</td>", page) == ["0.1", "16", "", "1472.5"]


def test_large_amounts_have_no_exponent() -> None:
    assert '<td class="n">2097152</td>' in Table(pd.DataFrame({"disk": [2097152.0]}))._repr_html_()


def test_large_table_is_small_and_complete_without_its_script() -> None:
    large = table(LARGE)
    assert large.large
    page = large._repr_html_()
    assert f"<td>node{LARGE - 1}</td>" in page.partition("<script>")[0]
    assert Tone.GOOD.tint in page
    assert len(page) < 10_000
    assert "http" not in page


def headings(page: str) -> list[list[str]]:
    return [re.findall(r"<th\b[^>]*>(.*?)</th>", head) for head in re.findall(r"<thead>(.*?)</thead>", page)]


def test_wide_table_is_whole_in_a_page_and_a_list_in_a_terminal() -> None:
    amounts = {f"resource{kind} {part}": 1 for kind in range(4) for part in ("total", "used")}
    wide = Table(pd.DataFrame({"host": "node1", "task": ["a", "b"], **amounts}), "resources")
    assert headings(wide._repr_html_()) == [["host", "task", *amounts]]
    out = io.StringIO()
    Console(file=out, width=80).print(wide)
    assert out.getvalue().startswith("resources\nhost: node1\ntask: a\nresource0 total: 1\n")
    assert out.getvalue().count("resource3 used: 1") == 2


def test_hidden_columns_are_only_in_the_frame() -> None:
    both = Table(pd.DataFrame({"old": ["1 / 2"], "used": [1], "total": [2]}), hidden=("old",))
    assert headings(both._repr_html_()) == [["used", "total"]]
    assert "old" not in repr(both)
    assert both.frame["old"].tolist() == ["1 / 2"]


def test_static_table_counts_the_rows_that_it_leaves_out() -> None:
    page = table(LARGE).static_html(2)
    assert (page.count("<tr>"), "<script>" in page) == (3, False)
    assert f"and {LARGE - 2} more" in page


def test_table_without_columns_is_empty() -> None:
    assert "<td" not in Table(pd.DataFrame())._repr_html_()


def test_named_index_is_shown() -> None:
    frame = pd.DataFrame({"free": [1, 2]}, index=pd.Index(["a", "a"], name="host"))
    assert "host" in Table(frame)._repr_html_()
    assert str(Table(frame)).split() == ["host", "free", "a", "1", "a", "2"]


def test_terminal_shows_colours_and_blanks_for_missing_values() -> None:
    out = io.StringIO()
    frame = pd.DataFrame({"host": ["node1", "node2"], "state": ["✗ down", None]})
    Console(file=out, force_terminal=True, width=80).print(Table(frame, "hosts", states=("state",)))
    assert "\x1b[1;31m✗ down" in out.getvalue()
    assert "None" not in out.getvalue()


def test_missing_numbers_become_blank() -> None:
    frame = pd.DataFrame({"host": ["node1", None], "port": [None, None], "size": [1.5, None]})
    assert blank_missing(frame.astype({"port": "float64"})).to_numpy().tolist() == [["node1", "", 1.5], ["", "", ""]]


def test_long_cells_of_messages_are_folded() -> None:
    lines = folded(pd.DataFrame({"host": ["node1"], "text": ["x" * 50]}), 30).splitlines()
    assert max(map(len, lines)) <= 30
    assert "".join(lines).count("x") == 50 + len("text") - 3  # and that of the heading


def test_a_message_with_many_columns_is_a_list() -> None:
    columns = [f"column {number}" for number in range(12)]
    lines = folded(pd.DataFrame([["value " * 3] * 12], columns=columns), 60).splitlines()
    assert max(map(len, lines)) <= 60
    assert [line.partition(":")[0] for line in lines] == columns


def test_logs_are_collapsed_to_the_relevant_lines() -> None:
    lines = [f"I1224 10:00:0{number} started" for number in range(9)]
    failed = "E1224 10:00:03 <cannot> bind"
    page = Table(pd.DataFrame({"log": ["\n".join([*lines[:4], failed, *lines[4:]])]}), logs=("log",))._repr_html_()
    summary, _, everything = page.partition("</summary>")
    assert "&lt;cannot&gt; bind" in summary
    assert "started" not in summary
    assert everything.count("started") == len(lines)


def test_relevant_lines_are_errors_then_warnings_then_the_last() -> None:
    assert relevant(["a", "W1224 slow", "b"]) == ["W1224 slow"]
    assert relevant(["a", "W1224 slow", "Caused by: x", "b"]) == ["Caused by: x"]
    assert relevant(["a", "b", "c", "d"]) == ["b", "c", "d"]
    assert "<details>" not in excerpt_html("\n".join("abc"[:SHORT]))


def test_table_without_rows_shows_only_its_caption() -> None:
    page = Table(pd.DataFrame(columns=["host"]), "<tasks>")._repr_html_()
    assert "&lt;tasks&gt;" in page
    assert "<table" not in page


def test_a_heading_replaces_the_name_of_its_column() -> None:
    assert headings(Table(pd.DataFrame({"used_by": ["web"]}), headings={"used_by": "used by"})._repr_html_()) == [
        ["used by"]
    ]


@pytest.mark.parametrize("width", [40, 80, 120])
def test_names_are_not_broken(width: int) -> None:
    name = "20270101T174200Z-production-d62ad3"
    frame = pd.DataFrame([{"backup": name, **dict.fromkeys("abcde", "some words " * 8)}])
    console = Console(width=max(width, 60))
    with console.capture() as captured:
        console.print(Table(frame))
    assert name in captured.get()
    assert name in folded(frame, width)


def test_the_text_in_a_notebook_has_no_escape_codes() -> None:
    assert "␛[2J" in repr(Table(pd.DataFrame({"output": ["\x1b[2J"]})))
