"""What counts for a chapter besides its sections. tests/unit/run/test_entries.py runs that in kernels."""

from pathlib import Path

import pytest

from runbook import events
from runbook.engine.checks import CheckOutcome
from runbook.engine.modes import Status
from runbook.engine.results import StepResult
from runbook.errors import ChapterFailed, DriftFound
from runbook.records import record
from runbook.records.history import History
from runbook.run.chapter import Chapter
from runbook.run.progress.finished import Finished
from tests.support.running.opening import opener

SITE = "name: practice\nhosts:\n  - {name: node1, address: 127.0.0.1, roles: [docker]}\n"


class Practice(Chapter):
    number, title = "1", "Practice"


@pytest.fixture
def open_in(working_directory: Path):
    return lambda mode: opener(Practice, working_directory)(SITE, mode)


def step(status: Status) -> None:
    StepResult("node1", "marker", status, "a summary").record()


def history_of(chapter: Chapter) -> History:
    return record.history_of(chapter.directory)


@pytest.mark.parametrize(
    ("mode", "status", "outcome"),
    [("apply", Status.CHANGED, "changed"), ("plan", Status.WOULD_CHANGE, "would change"), ("verify", Status.OK, "ok")],
)
def test_a_step_outside_the_sections_gives_the_outcome(open_in, mode, status, outcome):
    chapter = open_in(mode)
    step(status)
    assert chapter.finish().rows()[0][:3] == ("", "own cell", outcome)
    assert history_of(chapter).outcome == outcome


@pytest.mark.parametrize(
    ("mode", "status", "error"), [("apply", Status.FAILED, ChapterFailed), ("verify", Status.WOULD_CHANGE, DriftFound)]
)
def test_a_later_section_or_step_does_not_hide_it(open_in, mode, status, error):
    chapter = open_in(mode)
    step(status)
    with chapter.section("1.1", "Work"):
        step(Status.OK)
    step(Status.OK)
    with pytest.raises(error, match="node1: marker: a summary"):
        chapter.finish()
    assert [section.name for section in history_of(chapter).sections] == ["own cell", "1.1", "own cell"]


def test_a_check_that_does_not_hold_fails_the_chapter(open_in):
    chapter = open_in("verify")
    chapter.check("it works", lambda: CheckOutcome(False, "it does not"), deadline=0)
    with pytest.raises(ChapterFailed, match="it works: it does not"):
        chapter.finish()


def test_a_refused_gate_qualifies_the_outcome(open_in):
    chapter = open_in("apply")
    step(Status.OK)
    events.emit(event="gate", name="restart", answer="refused", by="ops", how="terminal", hosts=["node1"])
    assert chapter.finish().limits() == ["refused: section own cell: 1 gate refused"]


def interrupt(chapter: Chapter) -> None:
    try:
        with chapter.section("1.1", "Work"):
            raise KeyboardInterrupt
    except KeyboardInterrupt:
        chapter.close()


@pytest.mark.parametrize(("end", "shown"), [(interrupt, "interrupted"), (Chapter.close, "died")])
def test_only_a_clean_stop_is_shown_as_interrupted(open_in, end, shown):
    chapter = open_in("apply")
    end(chapter)
    finished = Finished(chapter.directory, history_of(chapter), 1)
    assert finished.lines()[-2].startswith(f"{shown}: 0 changed")
    assert (finished.data()["outcome"], finished.data()["interrupted"]) == ("died", shown == "interrupted")
    assert f"· apply · {shown} ·" in (chapter.directory / record.REPORT).read_text()
