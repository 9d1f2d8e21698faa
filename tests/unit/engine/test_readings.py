"""A chapter fetches each fact once, and reads afresh wherever an old answer could mislead."""

from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from runbook.engine.changing import begin_change
from runbook.engine.checks import CheckOutcome, Precondition, require
from runbook.engine.modes import Mode, Status
from runbook.errors import SecretError
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.files import FileText
from runbook.hosts.facts.system import ReaderId
from runbook.records import journal
from runbook.run.chapter import Chapter, section
from runbook.run.resuming.interval import Span
from runbook.run.resuming.scope import Scope
from runbook.site import HostParameters, Site
from runbook.steps import Command, Lines
from tests.support.hosts.loopback import Fleet

COMMAND = Command("old fact", "grep -q old fact", "echo old > fact")


class Reader(Chapter):
    number, title = "1", "Practice"
    takes_lock = False

    def path(self, name: str = "fact") -> str:
        return str(self.home / name)

    def text(self, name: str = "fact") -> str:
        return self.hosts().read(self.path(name))["node1"].strip()

    def lines(self) -> Lines:
        return Lines(self.path(), ((".*", "old"),))

    @section(lambda number, name: number, "Fact")
    def read(self, number: str, name: str = "fact") -> str:
        return self.text(name)

    @section("step", "Step")
    def step(self) -> Status:
        (result,) = self.hosts().apply([self.lines()])
        return result.status


class Expecting(Reader):
    """A chapter of a user, with every kind of read that releases have accepted."""

    def expected_reads(self, host: HostParameters) -> Iterable[object]:
        return "cat fact", COMMAND, self.lines(), FileText(self.path("later")), lambda facts: None


Begin = Callable[..., Reader]


@pytest.fixture
def begin(fleet: Fleet, working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> Begin:
    """Open the chapter and run its first section. Then the fact on the host becomes `new`."""

    def begun(
        mode: str = "verify", *, kind: type[Reader] = Reader, batch: bool = True, fact: str = "old", **options: Any
    ) -> Reader:
        monkeypatch.setattr(Reader, "home", fleet["node1"].home, raising=False)
        monkeypatch.setattr("runbook.run.launcher.Launcher.is_batch", batch)
        monkeypatch.setattr(Site, "load", lambda path: fleet.site())
        (fleet["node1"].home / "fact").write_text(fact)
        reader = kind.open("site.yml", mode, **options)
        assert reader.read("1") == fact
        (fleet["node1"].home / "fact").write_text("new")
        return reader

    return begun


def change(fleet: Fleet, name: str, text: str = "new") -> None:
    (fleet["node1"].home / name).write_text(text)


@pytest.mark.parametrize("mode", ["plan", "verify"])
def test_sections_fetch_a_fact_once(begin: Begin, fleet: Fleet, mode: str) -> None:
    reader = begin(mode)
    assert (reader.read("2"), reader.read("3")) == ("old", "old")
    assert fleet["node1"].scripts == 1
    assert reader.step() is Status.OK


@pytest.mark.parametrize("mode", ["plan", "verify"])
def test_sections_share_one_execution_for_what_is_expected(begin: Begin, fleet: Fleet, mode: str) -> None:
    reader = begin(mode, kind=Expecting)
    assert (reader.read("2"), reader.read("3", "later"), reader.step()) == ("old", "", Status.OK)
    assert fleet["node1"].scripts == 1


@pytest.mark.parametrize(("mode", "batch", "shells"), [("verify", True, 1), ("plan", False, 1), ("apply", True, 2)])
def test_facts_share_a_shell_unless_an_apply_reads_afresh(
    begin: Begin, fleet: Fleet, mode: str, batch: bool, shells: int
) -> None:
    begin(mode, batch=batch).read("2", "other")
    assert (fleet["node1"].scripts, len(fleet["node1"].commands)) == (2, shells)


def test_a_script_and_a_probe_always_run(begin: Begin) -> None:
    hosts = begin(kind=Expecting).hosts()
    assert hosts.run("cat fact", read_only=True)["node1"].stdout == "new"
    assert [result.status for result in hosts.apply([COMMAND])] == [Status.WOULD_CHANGE]


def test_a_fact_is_fresh_in_a_section_that_is_run_again(begin: Begin) -> None:
    reader = begin()
    assert (reader.read("2"), reader.read("2")) == ("old", "new")


@pytest.mark.parametrize(("first", "text"), [("", ""), ("1", "new")], ids=["whole", "range"])
def test_a_rollout_reads_ahead_unless_it_has_a_range(
    begin: Begin, fleet: Fleet, monkeypatch: pytest.MonkeyPatch, first: str, text: str
) -> None:
    for name, value in Scope(first, span=Span()).environment().items():
        monkeypatch.setenv(name, value)
    reader = begin(kind=Expecting)
    change(fleet, "later")
    assert reader.read("2", "later") == text


def test_drift_is_found_in_a_reading(begin: Begin, fleet: Fleet) -> None:
    reader = begin(kind=Expecting, fact="edited")
    change(fleet, "fact", "old")
    assert reader.step() is Status.WOULD_CHANGE
    assert fleet["node1"].scripts == 1


def test_the_record_has_the_time_of_the_reading(begin: Begin, fleet: Fleet) -> None:
    reader = begin(kind=Expecting)
    reader.step()
    change(fleet, "other")
    assert reader.read("unexpected", "other") == "new"
    entries = journal.read(reader.directory / journal.NAME)
    first, step, unexpected = (entry for entry in entries if entry["event"] == "section_finished")
    assert step["read_at"] == first["read_at"] <= first["time"]
    assert "read_at" not in unexpected


@pytest.mark.parametrize("kind", [Reader, Expecting])
@pytest.mark.parametrize("options", [{"mode": "apply"}, {"active_checks": True}, {"batch": False}], ids=str)
def test_an_apply_active_checks_and_jupyterlab_keep_nothing(
    begin: Begin, fleet: Fleet, options: Any, kind: type[Reader]
) -> None:
    assert begin(kind=kind, **options).read("2") == "new"
    assert fleet["node1"].scripts == 2


@pytest.mark.parametrize("batch", [True, False])
def test_a_cell_that_is_run_again_reads_again(begin: Begin, batch: bool) -> None:
    assert begin(batch=batch).read("1") == "new"


def test_an_apply_on_the_same_connection_reads_before_and_after_its_change(begin: Begin) -> None:
    reader = begin()
    (result,) = replace(reader.hosts(), mode=Mode.APPLY).apply([reader.lines()])
    assert result.status is Status.CHANGED


def test_any_change_ends_the_readings(begin: Begin, fleet: Fleet) -> None:
    reader = begin()
    begin_change("marathon", "app /a")
    assert reader.read("2") == "new"
    change(fleet, "fact", "newer")
    assert reader.read("3") == "newer"


def test_a_precondition_reads_afresh(begin: Begin) -> None:
    reader = begin()
    assert require([Precondition("it is new", lambda: CheckOutcome(reader.text() == "new", ""), 0)])


def test_readings_end_with_their_chapter(begin: Begin) -> None:
    reader = begin()
    reader.close()
    with reader.hosts() as hosts:
        assert hosts.read(reader.path())["node1"] == "new"


def test_a_fact_that_was_unknown_is_fetched_again(begin: Begin, monkeypatch: pytest.MonkeyPatch) -> None:
    hosts = begin().hosts()
    with monkeypatch.context() as patch:
        patch.setattr(ReaderId, "script", "exit 1")
        assert hosts.ask(ReaderId()) == {"node1": Unknown("id exited with status 1")}
    assert not isinstance(hosts.ask(ReaderId())["node1"], Unknown)


def test_an_error_while_reading_ahead_fails_no_section(
    begin: Begin, fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    def failing(reader: Reader, host: HostParameters) -> Iterable[object]:
        raise SecretError("the secret of a later section is missing")

    monkeypatch.setattr(Expecting, "expected_reads", failing)
    reader = begin(kind=Expecting)
    change(fleet, "later")
    assert reader.read("2", "later") == "new"


def test_a_defect_in_the_expected_reads_fails_the_first_section(
    begin: Begin, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    begin().close()
    monkeypatch.setattr(Expecting, "expected_reads", lambda reader, host: [host.typo])
    reader = Expecting.open("site.yml", "verify")
    assert (reader.read("1"), reader.read("2")) == (None, "new")
    assert "has no attribute 'typo'" in capsys.readouterr().err


def test_a_check_that_fails_on_a_reading_asks_again(begin: Begin) -> None:
    reader = begin("plan")
    assert reader.check("it is new", lambda: CheckOutcome(reader.text() == "new", "")).holds


def test_after_a_check_has_waited_everything_is_read_afresh(begin: Begin) -> None:
    reader, answers = begin(), iter([False, True])
    assert reader.check("a leader is elected", lambda: CheckOutcome(next(answers), ""), deadline=600).holds
    assert reader.read("2") == "new"
