"""All chapters on new nodes: what a plan shows, what the first apply changes, and that the next one changes nothing."""

from __future__ import annotations

import pytest
from chapters import NOTEBOOKS, Rollouts


def test_a_plan_changes_nothing(rolled_out: Rollouts) -> None:
    assert rolled_out.changed_by_plan == {"node1": "", "node2": "", "node3": ""}


@pytest.mark.parametrize("chapter", NOTEBOOKS)
def test_a_plan_shows_what_apply_changes(rolled_out: Rollouts, chapter: int) -> None:
    planned, changed = rolled_out["plan", chapter], rolled_out["first", chapter]
    assert planned.statuses.keys() <= {"ok", "would change", "skipped"}
    assert changed.steps("changed").keys() <= planned.steps("would change").keys()


@pytest.mark.parametrize("chapter", NOTEBOOKS)
def test_the_second_apply_changes_nothing(rolled_out: Rollouts, chapter: int) -> None:
    second = rolled_out["second", chapter]
    assert second.statuses.keys() <= {"ok"}
    assert [check["name"] for check in second.having("check", holds=False)] == []


@pytest.mark.parametrize("chapter", NOTEBOOKS)
def test_verify_finds_no_drift(rolled_out: Rollouts, chapter: int) -> None:
    (end,) = rolled_out["verify", chapter].having("chapter_finished")
    assert end["outcome"] == "ok"


def test_versions_of_all_software_are_recorded(rolled_out: Rollouts) -> None:
    versions: dict[str, str] = {}
    for chapter in NOTEBOOKS:
        for event in rolled_out["second", chapter].having("versions", host="node1"):
            versions |= event["versions"]
    assert versions["ZooKeeper"] == "3.8.0"
    assert versions["mesos-master"].startswith("0.28.0")
    assert versions["mesos-slave"].startswith("0.28.0")
    assert versions["marathon"].startswith("1.1.1")
    assert versions["docker storage"].startswith("overlay2")
    assert versions["registry"].startswith("2.8.2")


@pytest.mark.parametrize("chapter", NOTEBOOKS)
def test_verify_reads_ahead_and_apply_does_not(rolled_out: Rollouts, chapter: int) -> None:
    assert any("read_at" in end for end in rolled_out["verify", chapter].having("section_finished"))
    assert not any("read_at" in end for end in rolled_out["second", chapter].having("section_finished"))
