"""Whatever a section returns has `.frame`, a DataFrame with its rows."""

import inspect
import re
from annotationlib import Format
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

from runbook import chapters
from runbook.engine.checks import CheckOutcome, CheckResult
from runbook.engine.modes import Mode, Status
from runbook.engine.results import ApplyResult, StepResult
from runbook.overview.preflight import Preflight
from runbook.records.history import ChapterHistory
from runbook.records.section_history import SectionHistory
from runbook.records.summary import Summary
from runbook.run.cells.outline import ATTRIBUTE
from runbook.services.registry.garbage import Garbage, GarbageBlob
from runbook.views.availability import Availability, Sample, ServiceLane
from runbook.views.distribution import Distribution
from runbook.views.findings import Finding, Findings
from runbook.views.headroom import Gauge, Headroom
from runbook.views.tables import Table
from runbook.views.topology import Topology
from runbook.views.usage import Usage
from tests.support.frames import list_untyped
from tests.support.samples.mesos_site import site

ROW = pd.DataFrame([{"task": "a", "host": "node1", "ports": "9000", "state": "running"}])
SAMPLES: list[tuple[Any, str]] = [
    (Table(ROW), "host"),
    (Usage(ROW), "host"),
    (ApplyResult("call", Mode.PLAN, (StepResult("node1", "step", Status.OK),)), "host"),
    (CheckResult("claim", CheckOutcome(True, "it holds", ROW), 0.0), "host"),
    (Findings("hosts", (Finding("node1", "cause", "evidence", "hint"),)), "subject"),
    (Headroom([Gauge("node1", "disk", "50%", 0.5)]), "subject"),
    (Availability([ServiceLane("Mesos", [Sample(0, "node1"), Sample(1, "node1")], 1)], (0, 1)), "leader"),
    (Distribution("/app", ROW, ["node1"]), "host"),
    (Garbage(blobs=(GarbageBlob("sha256:0", 1, ("node1",)),)), "repositories"),
    (Topology(site()), "host"),
]
"""A result of each type, and the column whose first row is `node1`."""


def returned() -> Iterator[str]:
    """Yield the names of the types that the sections of all chapters and operations declare as their results."""
    for name in chapters.__all__:
        for _, method in inspect.getmembers(getattr(chapters, name), lambda member: hasattr(member, ATTRIBUTE)):
            yield from re.findall(
                r"[A-Z]\w+", inspect.signature(method, annotation_format=Format.STRING).return_annotation
            )


def test_every_type_of_result_has_a_frame() -> None:
    assert set(returned()) - {"None"} == {type(sample).__name__ for sample, _ in SAMPLES} | {"Preflight"}
    assert isinstance(Preflight.frame, property)


@pytest.mark.parametrize(("result", "column"), SAMPLES, ids=[type(sample).__name__ for sample, _ in SAMPLES])
def test_frame_has_the_rows(result: Any, column: str) -> None:
    assert result.frame[column].iloc[0] == "node1"
    assert list_untyped(result.frame) == []


def test_summary_has_a_row_per_section() -> None:
    chapter = ChapterHistory("1", "ZooKeeper", Mode.PLAN, sections=[SectionHistory("1.1", "Address", Mode.PLAN)])
    assert Summary(chapter, Path()).frame[["section", "seconds"]].to_numpy().tolist() == [["1.1", 0.0]]


def test_results_without_rows_have_empty_frames() -> None:
    assert ApplyResult("call", Mode.PLAN, ()).frame["status"].empty
    assert Findings("hosts", ()).frame["cause"].empty
    assert Headroom([]).frame["share"].empty
    assert CheckResult("claim", CheckOutcome(True, "it holds"), 0.0).frame.empty
