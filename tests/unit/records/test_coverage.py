"""Records claim only what was done: their scope, their statements, and what a resumed rollout keeps."""

import json
import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from runbook._util.hashing import file_sha256
from runbook.engine.modes import Mode
from runbook.records import closing, index, record, statement, terminal
from runbook.records.coverage import Coverage
from runbook.records.pruning import Pruning
from runbook.records.record import RECORD, REPORT
from runbook.records.verification import verify
from runbook.run.resuming import attempts as resuming
from runbook.run.resuming.attempts import Resumption
from runbook.run.resuming.scope import Scope
from runbook.site import Site
from tests.support.samples.records import SITE, Event, chapter, check, section, small, step, write

FORMAT_3 = Path(__file__).parents[2] / "payloads" / "records" / "20261226T011215Z-practice-403e3b"
COMPARED = section("1.1", "File", "ok", step("node1", "file", "ok"), check("it runs", True, "yes"))
ACTIVE = section("1.2", "Write", "not evaluated", check("it writes", False, "not allowed", evaluated=False))
FAILED = section("1.9", "Start", "failed", step("node1", "service", "failed"))


def rollout(outputs: Path, mode: Mode, outcome: str, *events: Event, name: str | None = None, **inputs: Any) -> Path:
    """A closed record of a rollout of chapter 1."""
    selection = {"chapters": ["1"], "unselected": []}
    inputs = {"site_file": "site.yml", "options": {"yes": False}, "sources": {}, "selection": selection, **inputs}
    directory = record.begin(outputs, Site.parse(SITE, outputs / "site.yml"), mode, name, inputs)
    write(directory, *chapter("1", "ZooKeeper", mode, outcome, *events))
    closing.close(directory)
    return directory


def predicate(directory: Path, name: str = statement.VERIFICATION) -> Any:
    return json.loads(statement.derive((directory / RECORD).read_bytes())[name])["predicate"]


@pytest.mark.parametrize(
    ("more", "inputs", "attested"),
    [
        ([], {}, ["NO_DRIFT", "CHAPTER_1", "SECTION_1.1"]),
        (section("1.3", "Only a table", "ok"), {}, ["NO_DRIFT", "CHAPTER_1", "SECTION_1.1"]),
        (ACTIVE, {}, ["NO_DRIFT", "SECTION_1.1"]),
        (
            section("1.2", "Half", "partial", step("node1", "a", "ok"), step("node2", "a", "skipped")),
            {},
            ["SECTION_1.1"],
        ),
        ([], {"selection": {"chapters": ["1"], "unselected": ["2"]}}, ["CHAPTER_1", "SECTION_1.1"]),
        ([], {"options": None, "selection": None}, ["SECTION_1.1"]),
        ([], {"options": {"hosts": "node1"}}, []),
    ],
)
def test_verification_attests_what_it_evaluated(
    tmp_path: Path, more: list[Event], inputs: dict[str, Any], attested: list[str]
) -> None:
    directory = rollout(tmp_path, Mode.VERIFY, "ok", *COMPARED, *more, **inputs)
    assert predicate(directory)["properties"] == [f"RUNBOOK_{name}" for name in (*attested, "CHECK_1.1: it runs")]


def test_a_read_only_host_is_named_once_and_not_attested(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(globals(), "SITE", SITE.replace("[docker]", "[docker], read_only: true"))
    assert Coverage.of(record.history_of(rollout(tmp_path, Mode.VERIFY, "ok", *COMPARED))).is_whole
    monkeypatch.setattr(record, "FORMAT", 8)  # whose `verify` left it out
    directory = rollout(tmp_path, Mode.VERIFY, "ok", *COMPARED)
    assert Coverage.of(record.history_of(directory)).lines() == ["scope: chapter 1, without the read-only host node2"]
    assert predicate(directory)["properties"] == ["RUNBOOK_CHECK_1.1: it runs"]
    assert predicate(directory)["scope"]["read_only"] == ["node2"]


def test_every_view_of_a_record_names_its_scope(tmp_path: Path) -> None:
    directory = rollout(tmp_path, Mode.VERIFY, "ok", *COMPARED, *ACTIVE, options={"hosts": "node1"})
    history, scope = record.history_of(directory), json.loads((directory / RECORD).read_text())["scope"]
    lines = ["not evaluated: section 1.2: not allowed", "scope: chapter 1, only host node1"]
    assert Coverage.of(history).lines() == lines
    assert set(lines) <= set(map(str, terminal.lines(history)))
    assert all(line.removeprefix("scope: ") in (directory / REPORT).read_text() for line in lines)
    assert (scope["whole"], scope["hosts"], scope["omitted"]) == (False, ["node1"], {"not evaluated": ["1.2"]})
    provenance = predicate(directory, statement.PROVENANCE)["buildDefinition"]
    assert provenance["externalParameters"]["hosts"] == ["node1"]
    assert [row.limited for row in index.rows(tmp_path)] == [True]
    assert predicate(directory)["scope"] == provenance["internalParameters"]["scope"] == scope


def test_check_that_does_not_apply_is_named_apart_and_not_attested(tmp_path: Path) -> None:
    absent = check("it leads", False, "no host has the role", evaluated=False, applies=False)
    directory = rollout(tmp_path, Mode.VERIFY, "ok", *ACTIVE, *section("1.3", "Leader", "not evaluated", absent))
    assert Coverage.of(record.history_of(directory)).lines() == [
        "not evaluated: section 1.2: not allowed",
        "does not apply: section 1.3: no host has the role",
    ]
    assert predicate(directory)["scope"]["omitted"] == {"not evaluated": ["1.2", "1.3"]}
    assert not [name for name in predicate(directory)["properties"] if "1.3" in name]


def test_change_without_a_result_is_unknown(tmp_path: Path) -> None:
    started: Event = {"event": "change_started", "host": "node1", "steps": ["file", "service"]}
    cut = section("1.1", "Start", "", started, step("node1", "file", "changed"))[:-1]
    directory = rollout(tmp_path, Mode.APPLY, "died", *cut)
    content = json.loads((directory / RECORD).read_text())
    assert record.history_of(directory).unknown == ["section 1.1: started, result unknown: node1: service"]
    assert content["unknown"] == 1
    assert [change["step"] for change in content["chapters"][0]["sections"][0]["unknown"]] == ["service"]
    assert "were sent without an answer" in (directory / REPORT).read_text()


def test_report_of_a_plan_has_its_gates_and_outages_come_first(tmp_path: Path) -> None:
    gates: list[Event] = [
        {"event": "gate_expected", "name": name, "question": "?", "hosts": [], "plan": name, "outage": outage}
        for name, outage in (("kill-task", False), ("restart-docker", True), ("kill-task", False))
    ]
    directory = rollout(tmp_path, Mode.PLAN, "ok", *section("1.1", "Start", "ok", *gates))
    expected = json.loads((directory / RECORD).read_text())["expected_gates"]
    assert [gate["name"] for gate in expected] == ["restart-docker", "kill-task"]
    page = (directory / REPORT).read_text()
    assert page.index("restart-docker") < page.index("kill-task") < page.index("Planned changes")


def test_apply_links_to_its_plan_which_is_not_pruned_before_it(tmp_path: Path) -> None:
    names = [f"200{year}0101T000000Z-practice-000000" for year in range(4)]
    closing.close(oldest := small(tmp_path, name=names[0]))
    plan = rollout(tmp_path, Mode.PLAN, "ok", *COMPARED, name=names[1])
    link = {"record": plan.name, "sha256": file_sha256(plan / RECORD)}
    closing.close(small(tmp_path, name=names[2]))
    applied = rollout(tmp_path, Mode.APPLY, "ok", *COMPARED, name=names[3], plan=link)
    assert json.loads((applied / RECORD).read_text())["plan"] == link
    (dependency,) = predicate(applied, statement.PROVENANCE)["buildDefinition"]["resolvedDependencies"][-1:]
    assert dependency["digest"]["sha256"] == link["sha256"]
    assert f'href="../{plan.name}/report.html"' in (applied / REPORT).read_text()

    pruning = Pruning.of(tmp_path, datetime.now(UTC) + timedelta(days=1))
    assert pruning.directories == [oldest]
    assert f"the reviewed plan of {applied.name}" in pruning.obstacle
    (plan / RECORD).write_text("{}")
    assert verify(applied).verdict == "modified"


# resuming


def kept(directory: Path, **reasons: tuple[str, ...]) -> list[str]:
    resumption = Resumption(directory, record.history_of(directory), **reasons)
    return [completed.number for completed in resumption.scope(Scope(), "1").completed]


def test_section_that_left_something_out_is_not_completed(tmp_path: Path) -> None:
    partly = section("1.3", "Half", "changed", step("node1", "a", "changed"), step("node2", "a", "skipped"))
    assert kept(rollout(tmp_path, Mode.APPLY, "failed", *COMPARED, *ACTIVE, *partly, *FAILED)) == ["1.1"]
    selected = rollout(tmp_path, Mode.APPLY, "failed", *COMPARED, *partly, *FAILED, options={"hosts": "node1"})
    assert kept(selected) == ["1.1", "1.3"]


def test_accepted_changes_invalidate_completed_sections_for_all_later_attempts(tmp_path: Path) -> None:
    directory = rollout(tmp_path, Mode.APPLY, "failed", *COMPARED, *FAILED)
    assert (kept(directory), kept(directory, accepted=("site.yml",))) == (["1.1"], [])
    closing.reopen(directory, {**record.history_of(directory).inputs, "accepted": ["site.yml"]})
    closing.close(directory)
    assert kept(directory) == []


def test_record_of_format_3_is_resumed_in_the_present_format(tmp_path: Path) -> None:
    directory = Path(shutil.copytree(FORMAT_3, tmp_path / FORMAT_3.name))
    history = closing.resumable(directory)
    assert kept(directory) == ["1.2"]  # not 1.11, which this format calls ok although it was skipped
    closing.reopen(directory, {name: value for name, value in history.inputs.items() if value})
    assert closing.close(directory).format == record.FORMAT
    assert verify(directory).verdict == "intact"


def test_retry_keeps_a_bound_in_its_chapter_and_names_what_it_leaves(tmp_path: Path) -> None:
    selection = {"chapters": ["1", "2"], "unselected": []}
    directory = rollout(tmp_path, Mode.APPLY, "failed", *FAILED, options={"from": "2.2.1"}, selection=selection)
    history = record.history_of(directory)
    retry = resuming.failed_part(directory, history)
    assert retry.options() == {"from": "2.2.1", "to": "1", "hosts": "node1"}
    assert resuming.unfinished(history, retry) == [
        "chapter 1 from section 1.9 on, on node2",
        "chapter 1 from section 1.9 on, for any steps that concern the whole cluster",
        "chapter 2, not started",
    ]
