"""All chapters on new nodes: what a plan shows, what the first apply changes, and that the next one changes nothing."""

import re

import pytest

from runbook.engine.typed_events import StepEvent
from runbook.hosts.executions.execution import main_lines
from runbook.records.planned_changes import count_changes
from tests.support.lab.chapters import NOTEBOOKS, Rollouts


def test_a_plan_changes_nothing(rolled_out: Rollouts) -> None:
    assert rolled_out.changed_by_plan == {"node1": "", "node2": "", "node3": ""}


@pytest.mark.parametrize("chapter", NOTEBOOKS)
def test_a_plan_shows_what_apply_changes(rolled_out: Rollouts, chapter: int) -> None:
    planned, changed = rolled_out["plan", chapter], rolled_out["first", chapter]
    assert planned.statuses.keys() <= {"ok", "would change", "skipped"}
    assert changed.steps("changed").keys() <= planned.steps("would change").keys()


def test_a_plan_counts_what_apply_changes(rolled_out: Rollouts) -> None:
    planned = [step for chapter in NOTEBOOKS for step in rolled_out["plan", chapter].having("step")]
    changed = [step for chapter in NOTEBOOKS for step in rolled_out["first", chapter].having("step", status="changed")]
    counts = count_changes(map(StepEvent.of, planned))
    surely = counts["would_change"]
    assert 0 < surely <= len(changed) <= surely + counts["may_change"]
    first_listings = {(step["host"], step["step"]): step for step in reversed(planned)}
    certain = {
        key for key, step in first_listings.items() if step["status"] == "would change" and "uncertain" not in step
    }
    assert certain <= {(step["host"], step["step"]) for step in changed}


def _scripts_of_node2(rolled_out: Rollouts) -> list[str]:
    sent = [event for chapter in NOTEBOOKS for event in rolled_out["first", chapter].having("sent")]
    texts = {event["script"]: event["text"] for event in sent if "text" in event}
    return [texts[event["script"]].rstrip("\n") for event in sent if event["host"] == "node2"]


def _pattern(script: str) -> re.Pattern[str]:
    """Return a pattern for the recorded script, in which only the placeholders stand for something else."""
    wildcards = {"‹content›\n": "(?:[A-Za-z0-9+/=]*\n)*", "‹hash›": "[0-9a-f]{64}", "***": "[^\n]*"}
    parts = re.split(f"({'|'.join(map(re.escape, wildcards))})", script)
    return re.compile("".join(wildcards.get(part, re.escape(part)) for part in parts))


def test_the_record_has_the_scripts_that_a_node_has_received(rolled_out: Rollouts) -> None:
    recorded = _scripts_of_node2(rolled_out)
    patterns = list(map(_pattern, recorded))
    assert [
        text for text, pattern in zip(recorded, patterns, strict=True) if not pattern.search(rolled_out.received)
    ] == []

    piece = r'(?s)"begin (?:change|place)-\d+"\n\( :\n(.*?)\n\) </dev/null 9>&-\n'
    changes = re.findall(piece, rolled_out.received)
    assert len(changes) > 25
    assert [text for text in changes if not any(pattern.fullmatch(text) for pattern in patterns)] == []


def test_the_record_tells_which_command_has_installed_mesos(rolled_out: Rollouts) -> None:
    (script,) = (text for text in _scripts_of_node2(rolled_out) if re.search(r"(?m)^yum -y .* install mesos-0", text))
    (end,) = rolled_out["first", 2].having("returned", host="node2", step="package mesos")
    assert end["status"] == 0
    assert "mesos" in end["output"]
    assert main_lines(script)[0].startswith("yum -y ")


def test_a_plan_approves_every_gate_of_its_apply(rolled_out: Rollouts) -> None:
    asked = [gate for chapter in NOTEBOOKS for gate in rolled_out["first", chapter].having("gate")]
    assert ("7.2", "restart-docker") in [(gate["section"], gate["name"]) for gate in asked]
    assert [gate for gate in asked if gate["how"] != "reviewed plan of the test"] == []


@pytest.mark.parametrize("chapter", NOTEBOOKS)
def test_the_second_apply_changes_nothing(rolled_out: Rollouts, chapter: int) -> None:
    second = rolled_out["second", chapter]
    assert second.statuses.keys() <= {"ok"}
    assert second.having("gate") == second.having("change_started") == second.having("sent") == []
    others = [(check["section"], check["evaluated"]) for check in second.having("check", holds=False)]
    assert others == {4: [("4.3 crash", False)], 6: [("6.4 durability", False)]}.get(chapter, [])  # passed drills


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
@pytest.mark.parametrize("rollout", ["second", "verify"])
def test_kept_facts_show_that_nothing_differs(rolled_out: Rollouts, rollout: str, chapter: int) -> None:
    assert any("read_at" in end for end in rolled_out[rollout, chapter].having("section_finished"))


@pytest.mark.parametrize("chapter", NOTEBOOKS)
def test_no_change_rests_on_a_kept_fact(rolled_out: Rollouts, chapter: int) -> None:
    has_acted = False
    for event in rolled_out["first", chapter]:
        if event["event"] in ("change_started", "gate"):
            has_acted = True
        elif event["event"] == "section_finished":
            assert not (has_acted and "read_at" in event), event
            has_acted = False
