"""The first screen of a report, and the notes below it."""

import html
import re
from pathlib import Path

import nbformat
import pytest
from nbformat.v4 import new_markdown_cell, new_notebook

from runbook.engine.modes import Mode
from runbook.records import closing, index, record, report
from runbook.records.history import ChapterHistory, History
from runbook.records.notebook_outputs import outputs_of
from tests.support.paths import PAYLOADS
from tests.support.recorded.briefings import NAMES, entries_of
from tests.support.samples.records import HOSTILE, PIXEL, begin, chapter, full, section, step, write

RECORDS = sorted(path.parent for path in (PAYLOADS / "records").glob("*/record.json"))


def read_first_screen(page: str) -> str:
    markup = page.partition("<header")[2].partition(">")[2].partition('<h2 class="group"')[0]
    return " ".join(html.unescape(re.sub("<[^>]+>", " ", markup)).split())


def read_recorded(name: str) -> str:
    return read_first_screen(report.render(Path("/nowhere"), History.of(entries_of(name))))


def close_run(outputs: Path, outcome: str, *events: dict) -> str:
    directory = begin(outputs)
    write(directory, *chapter("4", "One app", Mode.APPLY, outcome, *events))
    closing.close(directory)
    return read_first_screen((directory / record.REPORT).read_text())


def assert_is_whole(page: str) -> None:
    ids = re.findall(r' id="([^"]+)"', page)
    assert len(ids) == len(set(ids))
    assert set(re.findall(r'href="#([^"]+)"', page)) <= set(ids)
    assert "cannot be summarized" not in page


@pytest.mark.parametrize("name", NAMES)
def test_recorded_runs_have_a_page_without_paths_of_the_machine(name: str, tmp_path: Path) -> None:
    page = report.render(tmp_path, History.of(entries_of(name)))
    assert_is_whole(page)
    assert str(tmp_path) not in page


@pytest.mark.parametrize("directory", RECORDS, ids=lambda path: path.name)
def test_records_of_earlier_formats_have_a_page(directory: Path) -> None:
    assert_is_whole(report.render(directory, record.history_of(directory)))


def test_a_rollback_has_cause_state_and_hint_before_its_changes() -> None:
    text = read_recorded("bad-mesos-flag")
    parts = [
        "✗ failed mesos-master apply on lab",
        "It printed 'warning' is not a valid logging level",
        "mesos.master.flags.logging_level in lab.yml:18",
        "All changes of this run were rolled back.",
        "Next Correct the setting. Then plan again: runbook plan SITE --chapters 2",
        "(none) warning node2 ↶ rolled back",
    ]
    assert sorted(parts, key=text.index) == parts


def test_a_plan_has_its_outage_before_its_changes() -> None:
    text = read_recorded("plan-one-setting")
    assert text.index("Outage in 5.2") < text.index("Planned changes") < text.index("runbook apply --plan RECORD")


def test_a_check_that_found_a_problem_is_not_headed_ok() -> None:
    text = read_recorded("daily-check-hung-docker")
    assert "⚠ findings Cluster check" in text
    assert "problem the process of the daemon is suspended node2" in text


def test_a_change_that_was_sent_before_a_failure_is_in_the_table(tmp_path: Path) -> None:
    change = {"step": "app /a", "subject": "app /a", "values": [["cmd", "good", HOSTILE]]}
    sent = {"event": "change_started", "host": "marathon", "steps": ["app /a"], "changes": [change]}
    text = close_run(
        tmp_path, "failed", *section("4.1", "Deploy", "failed", sent, step("marathon", "app /a", "failed"))
    )
    assert f"app /a cmd good {HOSTILE} marathon ✗ sent, then failed possibly in effect" in text


def test_a_run_with_only_a_refusal_is_refused_in_report_and_index(tmp_path: Path) -> None:
    gate = {"event": "gate", "name": "scale", "answer": "refused", "by": "ann", "values": "instances: 1 → 3"}
    text = close_run(tmp_path, "skipped", *section("4.1", "Scale", "skipped", gate))
    assert "⊘ refused One app" in text
    assert text.index("scale: refused by ann") < text.index("instances: 1 → 3")
    assert [row.outcome_text for row in index.rows(tmp_path)] == ["refused"]


def test_a_notebook_without_steps_is_not_headed_skipped(tmp_path: Path) -> None:
    assert "· done One app" in close_run(tmp_path, "skipped")


def test_notes_are_markdown_without_html_or_remote_pictures_or_stock_prose(tmp_path: Path) -> None:
    stock = nbformat.read(PAYLOADS.parents[1] / "notebooks/01_zookeeper.ipynb", 4).cells[0]
    text = f"# Why\n**T-1** {HOSTILE} ![](attachment:a%20b.png) ![](https://example.org/a.png) [x](javascript:go())"
    note = new_markdown_cell(text, attachments={"a b.png": {"image/png": PIXEL}})
    nbformat.write(new_notebook(cells=[stock, note]), tmp_path / "01_zookeeper.ipynb")
    (block,) = outputs_of(tmp_path, ChapterHistory("1", "ZooKeeper")).blocks
    assert block.content.startswith("<h3>Why</h3>\n<p><strong>T-1</strong>")
    assert re.findall(r'src="([^,"]+)', block.content) == ["data:image/png;base64"]
    assert "<script" not in block.content
    assert "javascript:" not in block.content


def test_record_is_closed_although_it_cannot_be_summed_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(report, "describe_run", lambda shown: {}["missing"])
    directory = full(tmp_path)
    closing.close(directory)
    text = read_first_screen((directory / "report.html").read_text())
    assert text.index("package mesos") < text.index("cannot be summarized")
