"""A chapter that reads ahead needs one execution, and reads afresh wherever an old answer could mislead."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from fleet import Fleet
from runbook.remote.read_ahead import Reads

from runbook import chapter
from runbook.chapter import Chapter, section
from runbook.errors import SecretError
from runbook.facts.files import FileText
from runbook.records import journal
from runbook.remote.changing import begin_change
from runbook.remote.checks import CheckOutcome
from runbook.remote.modes import Mode, Status
from runbook.rollout.resuming.interval import Span
from runbook.rollout.resuming.scope import Scope
from runbook.site import HostParameters, Site
from runbook.steps import Command

FACT = "cat fact"
STEP = Command("old fact", "grep -q old fact", "echo old > fact")


class Reader(Chapter):
    number, title = "1", "Practice"
    takes_lock = False

    def expected_reads(self, host: HostParameters) -> Reads:
        return FACT, STEP, "cat later", FileText("fact")

    @section(lambda number, script: number, "Script")
    def read(self, number: str, script: str = FACT) -> str:
        return self.hosts().run(script)["node1"].stdout.strip()

    @section(lambda number: number, "Fact")
    def ask(self, number: str) -> str:
        return self.hosts().ask(FileText("fact"))["node1"].value.text

    @section("step", "Step")
    def step(self) -> Status:
        (result,) = self.hosts().apply([STEP])
        return result.status


Begin = Callable[..., Reader]


@pytest.fixture
def begin(fleet: Fleet, working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Begin:
    """Open the chapter and run its first section. Then the fact on the host becomes `new`."""

    def begun(mode: str = "verify", *, batch: bool = True, fact: str = "old", **options: Any) -> Reader:
        monkeypatch.setattr(chapter, "is_batch", lambda: batch)
        monkeypatch.setattr(Site, "load", lambda path: fleet.site())
        (fleet["node1"].home / "fact").write_text(fact)
        reader = Reader.open("site.yml", mode, **options)
        assert reader.read("1") == fact
        (fleet["node1"].home / "fact").write_text("new")
        return reader

    return begun


@pytest.mark.parametrize("mode", ["plan", "verify"])
def test_sections_share_one_execution(begin: Begin, fleet: Fleet, mode: str) -> None:
    reader = begin(mode)
    assert (reader.read("2"), reader.ask("3"), reader.step()) == ("old", "old", Status.OK)
    assert len(fleet["node1"].commands) == 1


def test_a_fact_is_fresh_in_an_apply(begin: Begin) -> None:
    assert begin("apply").ask("2") == "new"


def test_a_fact_is_fresh_in_a_section_that_is_run_again(begin: Begin) -> None:
    reader = begin()
    assert (reader.ask("2"), reader.ask("2")) == ("old", "new")


@pytest.mark.parametrize(("first", "fact"), [("", "old"), ("1", "new")], ids=["whole", "range"])
def test_a_rollout_reads_ahead_unless_it_has_a_range(
    begin: Begin, monkeypatch: pytest.MonkeyPatch, first: str, fact: str
) -> None:
    for name, value in Scope(first, span=Span()).environment().items():
        monkeypatch.setenv(name, value)
    assert begin().read("2") == fact


def test_drift_is_found_in_a_reading(begin: Begin, fleet: Fleet) -> None:
    assert begin(fact="edited").step() is Status.WOULD_CHANGE
    assert len(fleet["node1"].commands) == 1


def test_the_record_has_the_time_of_the_reading(begin: Begin) -> None:
    reader = begin()
    reader.step()
    assert reader.read("unexpected", "cat ./fact") == "new"
    entries = journal.read(reader.directory / journal.NAME)
    first, step, unexpected = (entry for entry in entries if entry["event"] == "section_finished")
    assert step["read_at"] == first["read_at"] <= first["time"]
    assert "read_at" not in unexpected


@pytest.mark.parametrize("options", [{"mode": "apply"}, {"active_checks": True}, {"batch": False}], ids=str)
def test_an_apply_active_checks_and_jupyterlab_read_nothing_ahead(begin: Begin, fleet: Fleet, options: Any) -> None:
    assert begin(**options).read("2") == "new"
    assert len(fleet["node1"].commands) == 2


@pytest.mark.parametrize("batch", [True, False])
def test_a_cell_that_is_run_again_reads_again(begin: Begin, batch: bool) -> None:
    assert begin(batch=batch).read("1") == "new"


def test_an_apply_on_the_same_connection_probes_before_and_after_its_change(begin: Begin) -> None:
    (result,) = replace(begin().hosts(), mode=Mode.APPLY).apply([STEP])
    assert result.status is Status.CHANGED


def test_any_change_ends_the_readings(begin: Begin) -> None:
    reader = begin()
    begin_change("marathon", "app /a")
    assert reader.read("2") == "new"


def test_readings_end_with_their_chapter(begin: Begin) -> None:
    reader = begin()
    reader.close()
    with reader.hosts() as hosts:
        assert hosts.run(FACT)["node1"].stdout == "new"


def test_a_script_that_failed_runs_again(begin: Begin, fleet: Fleet) -> None:
    reader = begin()
    (fleet["node1"].home / "later").write_text("there")
    assert reader.read("2", "cat later") == "there"


def test_an_error_while_reading_ahead_fails_no_section(begin: Begin, monkeypatch: pytest.MonkeyPatch) -> None:
    def failing(reader: Reader, host: HostParameters) -> Reads:
        raise SecretError("the secret of a later section is missing")

    monkeypatch.setattr(Reader, "expected_reads", failing)
    assert begin().read("2") == "new"


def test_a_defect_in_the_expected_reads_fails_the_first_section(
    begin: Begin, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    begin().close()
    monkeypatch.setattr(Reader, "expected_reads", lambda reader, host: [host.typo])
    reader = Reader.open("site.yml", "verify")
    assert (reader.read("1"), reader.read("2")) == (None, "new")
    assert "has no attribute 'typo'" in capsys.readouterr().err


def test_a_check_that_fails_on_a_reading_asks_again(begin: Begin) -> None:
    reader = begin("plan")
    assert reader.check("it is new", lambda: CheckOutcome(reader.hosts().run(FACT)["node1"].stdout == "new", "")).holds


def test_after_a_check_has_waited_everything_is_read_afresh(begin: Begin) -> None:
    reader, answers = begin(), iter([False, True])
    assert reader.check("a leader is elected", lambda: CheckOutcome(next(answers), ""), deadline=600).holds
    assert reader.read("2") == "new"
