"""The summary with which a report opens: the lines of the briefing, their links, and no paths of the machine."""

import html
import re
from pathlib import Path

import pytest

from runbook.records import closing, record, report
from runbook.records.briefing import failures
from runbook.records.briefing.shown import ShownRecord
from runbook.records.briefing.whole import briefing
from runbook.records.history import History
from runbook.views.lines import Line
from tests.support.paths import PAYLOADS
from tests.support.recorded.briefings import NAMES, entries_of
from tests.support.samples.records import HOSTILE, full

RECORDS = sorted(path.parent for path in (PAYLOADS / "records").glob("*/record.json"))


def summary_of(page: str) -> str:
    return page.partition('id="summary"')[2].partition("</section>")[0]


def lines_of(page: str) -> list[str]:
    lines = re.findall(r'(?s)<div class="line [^>]*>(.*?)</div>', summary_of(page))
    return [html.unescape(re.sub("<[^>]+>", "", line)) for line in lines]


def target_of(page: str, text: str) -> str:
    """Return the page from the part on to which the first line with this text links."""
    link = re.findall(rf'href="#([^"]+)">[^<]*{re.escape(text)}', summary_of(page))[0]
    return page.partition(f' id="{link}"')[2]


def assert_links_have_one_target(page: str) -> None:
    ids = re.findall(r' id="([^"]+)"', page)
    assert len(ids) == len(set(ids))
    assert set(re.findall(r'href="#([^"]+)"', page)) <= set(ids)
    assert "cannot be summarized" not in page


@pytest.mark.parametrize("name", NAMES)
def test_links_have_a_target(name: str, tmp_path: Path) -> None:
    page = report.render(tmp_path, History.of(entries_of(name)))
    assert_links_have_one_target(page)
    assert str(tmp_path) not in page


@pytest.mark.parametrize("directory", RECORDS, ids=lambda path: path.name)
def test_links_have_a_target_in_earlier_formats_and_resumed_records(directory: Path) -> None:
    assert_links_have_one_target(report.render(directory, record.history_of(directory)))


def test_summary_has_the_lines_of_the_terminal_with_the_failure_first(tmp_path: Path) -> None:
    directory = full(tmp_path)
    history = closing.close(directory)
    page = (directory / "report.html").read_text()
    printed = {line.text for line in briefing(ShownRecord(directory, history)) if str(directory) not in line.text}
    lines = lines_of(page)
    assert set(lines) == printed
    assert lines[0].startswith("✗ ")
    assert "restart: approved by --yes" in lines
    assert any(HOSTILE in line for line in lines)
    assert HOSTILE not in page


def test_lines_of_a_rollback_link_to_their_section_and_step(tmp_path: Path) -> None:
    page = report.render(tmp_path, History.of(entries_of("bad-mesos-flag")))
    assert re.findall(r"<h3>(\S+)", target_of(page, "restart failed"))[0] == "2.2.6"
    step = "file /etc/mesos-master/logging_level"
    assert re.findall("<code>(.*?)</code>", target_of(page, step))[0] == step


def test_commands_have_placeholders_instead_of_paths(tmp_path: Path) -> None:
    lines = lines_of(report.render(tmp_path, History.of(entries_of("bad-mesos-flag"))))
    assert "Then: runbook plan SITE --chapters 2" in lines
    assert "the error mentions mesos.master.flags.logging_level (lab.yml:18)" in lines
    page = report.render(tmp_path, History.of(entries_of("plan-one-setting")))
    assert "To apply this plan: runbook apply --plan RECORD" in lines_of(page)
    assert "<code>RECORD</code> is the directory of this page." in page


def test_the_data_directory_of_a_restore_is_no_placeholder() -> None:
    assert report._explain_placeholders([Line("move DIRECTORY.before-restore-TIME back")]) == []
    assert report._explain_placeholders([Line("runbook plan --notebooks NOTEBOOKS")]) == [
        "`NOTEBOOKS` has the notebooks that were run."
    ]


def test_record_is_closed_although_it_cannot_be_summed_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failures, "lines", lambda shown: {}["missing"])
    directory = full(tmp_path)
    closing.close(directory)
    reason, warning = lines_of((directory / "report.html").read_text())
    assert "package mesos" in reason
    assert warning.endswith("read the chapters below")
