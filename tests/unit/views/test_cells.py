"""A table shows the texts of its cells, and its frame has their values."""

import copy
import io
import subprocess
import sys
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pandas as pd
import pytest
from matplotlib.figure import Figure

from runbook import events
from runbook.engine.checks import CheckOutcome, CheckResult
from runbook.records import results
from runbook.services.common.typed_table import shared_frame
from runbook.views.cells import NO_COUNT, SPAN, TIME, count_cell, flag_cell, span_cell, time_cell, to_typed
from runbook.views.tables import Table, text_rows

COLUMNS = ["host", "version", "tasks", "load", "online", "since", "uptime", "followers"]
ROWS = [
    ("node1", "1.10", 3, 0.5, flag_cell(True), time_cell(86400), span_cell(7200), NO_COUNT),
    ("node2", "", count_cell(None), "", flag_cell(False), time_cell(None), span_cell(None), NO_COUNT),
]
CELLS = pd.DataFrame(ROWS, columns=COLUMNS, dtype=object)
TEXTS = [
    ["node1", "1.10", "3", "0.5", "yes", "1970-01-02 00:00:00", "2 hours", ""],
    ["node2", "", "", "", "no", "", "", ""],
]


@pytest.mark.parametrize("result", [Table(CELLS), CheckResult("claim", CheckOutcome(True, "it holds", CELLS), 0.0)])
def test_frame_has_values_and_dtypes(result: Table | CheckResult) -> None:
    frame = result.frame
    assert list(map(str, frame.dtypes)) == ["str", "str", "Int64", "float64", "boolean", TIME, SPAN, "Int64"]
    assert frame.iloc[0, 1:7].tolist() == ["1.10", 3, 0.5, True, datetime(1970, 1, 2, tzinfo=UTC), timedelta(hours=2)]
    assert frame.iloc[1].dropna().to_dict() == {"host": "node2", "online": False}


def test_texts_are_shown_even_by_a_copy() -> None:
    table = Table(CELLS)
    for shown in (table, replace(table, caption="other"), copy.deepcopy(table)):
        assert [list(row.values()) for row in text_rows(shown.shown)] == TEXTS


def test_another_frame_replaces_the_texts() -> None:
    table = Table(CELLS)
    assert repr(replace(table, frame=table.frame[["host"]])) == "host\nnode1\nnode2"


def test_journal_has_the_texts(emitted: list[events.Event]) -> None:
    results.record("title", Table(CELLS))
    assert list(emitted[-1]["rows"][0].values()) == ["node1", "1.10", 3, 0.5, *TEXTS[0][4:]]


def test_cached_rows_keep_their_own_values() -> None:
    frames = [to_typed(shared_frame(("uptime",), ((span_cell(seconds),),))) for seconds in (7200, 7201)]
    assert [frame["uptime"][0].total_seconds() for frame in frames] == [7200, 7201]


@pytest.mark.parametrize("values", [[1, "one"], [(1,), ()], [2**70, 1]])
def test_what_no_dtype_holds_is_kept(values: list[object]) -> None:
    assert Table(pd.DataFrame({"value": values}, dtype=object)).frame["value"].tolist() == values


def test_frame_with_missing_values_can_be_plotted() -> None:
    figure, picture = Figure(), io.BytesIO()
    Table(CELLS).frame.plot.bar(x="host", y=["tasks", "load"], ax=figure.subplots())
    figure.savefig(picture)
    assert picture.getvalue().startswith(b"\x89PNG")


@pytest.mark.slow
def test_only_a_plot_imports_matplotlib() -> None:
    code = "import sys, runbook.cli; from runbook.chapters import *; sys.exit('matplotlib' in sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True)
