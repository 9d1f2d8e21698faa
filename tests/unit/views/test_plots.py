"""The charts of the board: the geometry follows the values."""

import xml.etree.ElementTree as ET

import pytest

from runbook.views import plots
from runbook.views.plots import Chart

SVG = "{http://www.w3.org/2000/svg}"


def sizes(chart: Chart, side: str) -> dict[str | None, float]:
    """The width or height of the last bar of each group, by its tooltip."""
    groups = ET.fromstring(chart.svg()).findall(f"{SVG}g")
    return {
        group.findtext(f"{SVG}title"): float(bars[-1].attrib[side])
        for group in groups
        if (bars := group.findall(f"{SVG}rect"))
    }


def test_shares_are_bars_that_end_at_the_whole() -> None:
    widths = sizes(plots.shares("t", {"<a>": {"CPUs": 0.25, "memory": 1.0, "disk": 1.5}}), "width")
    assert widths["<a>, CPUs: 25%"] * 4 == widths["<a>, memory: 100%"] == widths["<a>, disk: 150%"]


def test_histogram_counts_a_full_share_in_its_last_bin() -> None:
    heights = sizes(plots.histograms("t", {"CPUs": [0.0, 0.95, 1.0]}, "share", "slaves"), "height")
    assert heights["CPUs 90–100%: 2 slaves"] == 2 * heights["CPUs 0–10%: 1 slaves"] > 0


def test_segments_are_as_long_as_their_counts() -> None:
    widths = sizes(plots.stacked_rows("t", {"node1": {"web": 3, "db": 1}, "node2": {}}), "width")
    assert widths["node1, web: 3"] == pytest.approx(3 * widths["node1, db: 1"], rel=0.01)
    heights = sizes(plots.stacked_columns("t", {60.0: {"web": 2, "db": 1}}), "height")
    assert heights["01-01 00:01, web: 2"] == pytest.approx(2 * heights["01-01 00:01, db: 1"], rel=0.01)


def test_a_line_reaches_its_target() -> None:
    chart = plots.steps("t", {"web": [(0, 0), (10, 4)]}, {"web": [(0, 4), (10, 4)]})
    target, value = (path.attrib["d"] for path in ET.fromstring(chart.svg()).iter(f"{SVG}path"))
    assert value != target
    assert value.partition("H")[2] == target.partition("H")[2]


def test_charts_without_values_have_their_title() -> None:
    for chart in (
        plots.shares("t", {}),
        plots.histograms("t", {}, "share", "slaves"),
        plots.stacked_rows("t", {}),
        plots.steps("t", {}, {}),
        plots.stacked_columns("t", {}),
    ):
        assert ET.fromstring(chart.svg()).findtext(f"{SVG}text") == "t"
