"""The daily check: findings about hosts, ZooKeeper, Mesos and Marathon from their answers."""

import ast
from pathlib import Path

import nbformat
import pytest

from runbook.cluster.causes import baseline
from runbook.cluster.causes.baseline import DAY, Baseline
from runbook.cluster.causes.thresholds import Thresholds
from runbook.engine.modes import Mode
from runbook.errors import ParameterError
from runbook.operations.cluster_check.verdict import verdict
from runbook.records import closing, record
from runbook.views.findings import Finding, Severity
from runbook.views.headroom import SHOWN, Gauge, Headroom
from tests.support.samples.mesos_site import site as mesos_site

ROOT = Path(__file__).parents[4]
NOW = 1_796_070_400.0
LIMITS = Thresholds()


# parameters


def test_notebook_has_every_threshold_with_its_default() -> None:
    notebook = nbformat.read(ROOT / "notebooks" / "operations" / "cluster_check.ipynb", as_version=4)
    cell = next(cell for cell in notebook.cells if "parameters" in cell.metadata.get("tags", ()))
    values = {node.target.id: ast.literal_eval(node.value) for node in ast.parse(cell.source).body}  # type: ignore[attr-defined]
    assert Thresholds(**{name: values[name] for name in vars(LIMITS)}) == LIMITS
    assert values.keys() - vars(LIMITS) == {"site_file", "mode", "approve_all", "reason"}


@pytest.mark.parametrize("value", ["many", -1, True, None, float("nan")])
def test_thresholds_are_numbers(value: object) -> None:
    with pytest.raises(ParameterError, match="znodes"):
        Thresholds.of({"znodes": value, "disk_days": 3})


# the last check


def test_numbers_are_compared_with_the_last_check_of_the_same_site(tmp_path: Path) -> None:
    site = mesos_site()

    def check(name: str, time: float) -> Path:
        directory = record.begin(tmp_path, site, Mode.PLAN, name)
        with record.journal_of(directory) as journal:
            value = {"time": time, "hosts": {"node1": {"disk": {"/": 40_000_000}}}}
            journal.append({"event": "stored", "chapter": baseline.CHAPTER, "name": baseline.NAME, "value": value})
        closing.close(directory, lambda _: None)
        return directory

    check("20260101T000000Z-test-000001", NOW - 2 * DAY)
    check("20260102T000000Z-test-000002", NOW - DAY)
    check("20260103T000000Z-other-000003", NOW - 10)
    last = check("20260104T000000Z-test-000004", NOW - 60)
    assert Baseline.before(last, site.name, NOW).time == NOW - DAY  # not its own numbers
    earlier = Baseline.before(tmp_path / "20260105T000000Z-test-000005", site.name, NOW - 3600)
    assert earlier.time == NOW - DAY
    assert earlier.growth("node1", "disk", "/", 50_000_000, NOW) == 10_000_000
    assert earlier.growth("node2", "disk", "/", 1, NOW) is None
    assert Baseline.before(last, site.name, NOW - 5 * DAY) == Baseline()


# the picture


def test_headroom_shows_the_fullest_first() -> None:
    gauges = [Gauge("node1", f"disk <{number}>", f"{number} GB", number / 30) for number in range(40)]
    picture = Headroom([*gauges, Gauge("", "alone", "x", float("inf"), "warning")])
    assert [gauge.name for gauge in picture.fullest[:2]] == ["alone", "disk <39>"]
    html = picture._repr_html_()
    assert html.count("<g>") == SHOWN
    assert "disk &lt;39&gt;" in html
    assert "<39>" not in html
    assert Headroom([])._repr_html_() == "<p>nothing was measured</p>"


def test_a_note_does_not_count_for_the_verdict() -> None:
    note = Finding("node1", "new errors", "a line", "", Severity.NOTE)
    assert verdict("lab", [note], [note], []) == "✓ Cluster lab is healthy: nothing found."
