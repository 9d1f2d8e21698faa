"""Chapters: sections whose outcomes follow from their events, the record, and the lock."""

import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path

import pytest

from runbook import chapters, events
from runbook.chapters import ZooKeeper
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.engine.outcomes import Outcome
from runbook.errors import (
    ApplyFailed,
    ChapterFailed,
    CheckFailed,
    DriftFound,
    LockHeld,
    ParameterError,
    RecordError,
)
from runbook.records import journal, record
from runbook.records.journal import Entry
from runbook.records.verification import verify
from runbook.run import chapter
from runbook.run.chapter import section
from runbook.run.locks.holder import Holder
from runbook.run.locks.lock import SiteLock
from runbook.run.locks.lock_files import holder_of
from runbook.run.open_chapter.run import ChapterRun
from runbook.run.open_chapter.sections import ChapterMisused
from runbook.site import Site
from runbook.site.arguments import OperationArguments
from tests.support.running.notebook_runs import SITE


class Chapter(chapter.Chapter):
    number, title = "1", "Practice"


@pytest.fixture(autouse=True)
def elsewhere(working_directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PRACTICE_SECRET", "a-secret")


@pytest.fixture
def shared(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The record of a rollout, which holds the lock."""
    monkeypatch.setenv(record.VARIABLE, str(tmp_path))
    with SiteLock(Site.load(SITE), Holder.here(tmp_path.name)) as held:
        for name, value in held.environment().items():
            monkeypatch.setenv(name, value)
        yield tmp_path


def entries(directory: Path, *names: str) -> list[Entry]:
    """The entries of a journal, or those with these events."""
    return [entry for entry in journal.read(directory / journal.NAME) if not names or entry["event"] in names]


def recorded(directory: Path) -> dict[str, object]:
    return dict(json.loads((directory / record.RECORD).read_text()))


def step(status: str, host: str = "node1", diff: str = "") -> None:
    result = {"host": host, "step": "file /etc/conf", "status": status, "summary": "content", "diff": diff}
    events.emit(event="step", seconds=0.1, **result)


def check(holds: bool, evaluated: bool = True) -> None:
    events.emit(event="check", name="one leader", holds=holds, evaluated=evaluated, evidence="none", seconds=0.1)


# sections


def test_events_are_recorded_with_chapter_and_section(shared: Path) -> None:
    opened = Chapter.open(SITE, "apply")
    with opened.section("1.1", "Connection string"):
        step("changed")
        check(True)
        events.emit(event="progress", host="node1", step="upload", done=1, total=2)  # shown, not recorded
    opened.versions("node1", {"zookeeper": "3.4.6"})
    opened.finish()
    assert [(entry["event"], entry["chapter"], entry["section"]) for entry in entries(shared)] == [
        ("chapter_started", "1", None),
        ("section_started", "1", "1.1"),
        ("step", "1", "1.1"),
        ("check", "1", "1.1"),
        ("section_finished", "1", "1.1"),
        ("versions", "1", None),
        ("chapter_finished", "1", None),
    ]
    assert [entry["outcome"] for entry in entries(shared, "section_finished", "chapter_finished")] == ["changed"] * 2
    assert journal.verify(shared / journal.NAME) == []


def test_events_of_other_threads_belong_to_the_running_section(shared: Path) -> None:
    with Chapter.open(SITE, "apply").section("1.1", "Connection string"):
        threads = [threading.Thread(target=step, args=("ok", f"node{number}")) for number in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    steps = {(entry["host"], entry["section"]) for entry in entries(shared, "step")}
    assert steps == {(f"node{number}", "1.1") for number in range(8)}


def test_apply_raises_the_error_of_a_section(shared: Path) -> None:
    opened = Chapter.open(SITE, "apply")
    with pytest.raises(ApplyFailed, match="node1 failed"), opened.section("1.1", "Connection string"):
        raise ApplyFailed("node1 failed", "repair node1")
    (finished,) = entries(shared, "section_finished")
    assert (finished["outcome"], finished["error"]) == ("failed", "node1 failed\n  hint: repair node1")
    with pytest.raises(ChapterFailed, match=r"section 1\.1: node1 failed") as failed:
        opened.finish()
    assert failed.value.result.outcome is Outcome.FAILED  # type: ignore[attr-defined]
    assert entries(shared, "chapter_finished")[0]["outcome"] == "failed"


def test_repeated_section_counts_as_it_ended_last(shared: Path) -> None:
    opened = Chapter.open(SITE, "apply")
    with pytest.raises(ApplyFailed), opened.section("1.1", "Connection string"):
        raise ApplyFailed("node1 failed")
    with opened.section("1.1", "Connection string"):
        step("changed")
    assert opened.finish().outcome is Outcome.CHANGED


def test_verify_reports_drift_of_all_sections_at_the_end(shared: Path) -> None:
    opened = Chapter.open(SITE, "verify")
    with opened.section("1.1", "Connection string"):
        step("would change", diff="--- a\n+++ b\n@@ -3 +3 @@\n-x\n+y\n")
    with opened.section("1.2", "Start"):
        raise DriftFound("node2: runs another version")
    with opened.section("1.3", "State"):
        step("ok")
    with pytest.raises(DriftFound) as drift:
        opened.finish()
    assert [entry["outcome"] for entry in entries(shared, "section_finished")] == ["drift", "drift", "ok"]
    assert entries(shared, "chapter_finished")[0]["outcome"] == "drift"
    assert drift.value.message.splitlines() == [
        "1 Practice: drift",
        "section 1.1: drift: node1: file /etc/conf:3: content",
        "section 1.2: drift: node2: runs another version",
    ]
    assert [row[2] for row in drift.value.result.rows()] == ["drift", "drift", "ok"]  # type: ignore[attr-defined]


@pytest.mark.parametrize("mode", ["plan", "verify"])
def test_failed_section_does_not_end_plan_and_verify(
    shared: Path, capsys: pytest.CaptureFixture[str], mode: str
) -> None:
    opened = Chapter.open(SITE, mode)
    with opened.section("1.1", "Connection string"):
        step("failed")
        raise ApplyFailed("node1 failed", "repair node1", result="results of all hosts")
    with opened.section("1.2", "Start"):
        raise KeyError("probe-1")
    with opened.section("1.3", "State"):
        raise CheckFailed("one leader: there are two")
    with opened.section("1.4", "Logs"):
        step("would change")
    with opened.section("1.5", "Diagnosis"):
        step("ok")
    with pytest.raises(ChapterFailed) as failed:
        opened.finish()
    drift = "drift" if mode == "verify" else "would change"
    outcomes = ["failed", "failed", "failed", drift, "ok"]
    assert [entry["outcome"] for entry in entries(shared, "section_finished")] == outcomes
    assert failed.value.message.splitlines() == [
        "1 Practice: failed",
        "section 1.1: node1: file /etc/conf: content",
        "section 1.2: 'probe-1'",
        "section 1.3: one leader: there are two",
        *(["section 1.4: drift: node1: file /etc/conf: content"] if mode == "verify" else []),
    ]
    shown = capsys.readouterr()
    assert "results of all hosts" in shown.out
    assert "✗ node1 failed\n  Next:        Repair node1.\n" in shown.err
    assert shown.err.count("Traceback") == 1  # of the KeyError, which is unexpected


@pytest.mark.parametrize("mode", ["plan", "apply", "verify"])
@pytest.mark.parametrize("error", [RecordError("cannot write the journal"), KeyboardInterrupt()], ids=repr)
def test_lost_journal_and_interrupts_end_every_mode(shared: Path, mode: str, error: BaseException) -> None:
    with pytest.raises(type(error)), Chapter.open(SITE, mode).section("1.1", "Connection string"):
        raise error


def test_failed_check_fails_its_section_beside_drift(shared: Path) -> None:
    opened = Chapter.open(SITE, "verify")
    with opened.section("1.1", "Connection string"):
        step("would change")
        check(False)
    with opened.section("1.2", "Start"):
        check(False)
        raise DriftFound("node2: runs another version")
    with pytest.raises(ChapterFailed) as failed:
        opened.finish()
    assert failed.value.message.splitlines() == [
        "1 Practice: failed",
        "section 1.1: one leader: none",
        "section 1.2: one leader: none",
        "section 1.1: drift: node1: file /etc/conf: content",
        "section 1.2: drift: node2: runs another version",
    ]


def test_interrupted_section_died(shared: Path) -> None:
    opened = Chapter.open(SITE, "apply")
    with pytest.raises(SystemExit), opened.section("1.1", "Connection string"):
        sys.exit(0)
    assert entries(shared, "section_finished") == []
    with pytest.raises(ChapterFailed, match=r"section 1\.1: stopped before its end"):
        opened.finish()


def test_summary_is_a_table_of_the_sections(shared: Path) -> None:
    opened = Chapter.open(SITE)
    with opened.section("1.1", "<Connection> string"):
        step("would change")
        step("ok", "node2")
        for holds, evaluated in ((True, True), (False, True), (False, False)):
            check(holds, evaluated)
    with opened.section("1.2", "Start"):
        check(False, evaluated=False)
    summary = opened.finish()
    assert [row[:5] for row in summary.rows()] == [
        ("1.1", "<Connection> string", "would change", "1 would change, 1 ok", "1 of 2 hold, 1 not evaluated"),
        ("1.2", "Start", "not evaluated", "", "1 not evaluated"),
    ]
    assert "&lt;Connection&gt; string" in summary._repr_html_()
    assert repr(summary).splitlines()[0] == "1 Practice: would change (plan)"


def test_wrong_order_of_calls_is_an_error(shared: Path) -> None:
    first = Chapter.open(SITE)
    second = Chapter.open(SITE)
    with pytest.raises(ChapterMisused) as caught, first.section("1.2", "Start"):
        pass
    (shown,) = caught.value._render_traceback_()
    assert shown.endswith("is closed: rerun the notebook from the cell that opens the chapter")
    with (
        pytest.raises(ChapterMisused, match=r"section 1\.2 was called inside section 1\.1"),
        second.section("1.1", "Connection string"),
        second.section("1.2", "Start"),
    ):
        pass


# opening a chapter


def test_chapter_without_a_rollout_leaves_a_closed_record(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "parameters").mkdir()
    (tmp_path / "parameters" / "lab.yml").write_text(SITE.read_text())
    (tmp_path / "notebooks").mkdir()
    monkeypatch.chdir(tmp_path / "notebooks")
    opened = Chapter.open("parameters/lab.yml", "apply")
    effect = "removes the differences"
    assert repr(opened) == f"1 Practice on practice ({tmp_path}/parameters/lab.yml), mode apply: {effect}"
    for number in ("1.1", "1.2"):
        with opened.section(number, "Connection string"):
            step("changed")
    opened.finish()
    assert opened.directory.parent == tmp_path / "outputs"
    assert verify(opened.directory).verdict == "intact"
    content = recorded(opened.directory)
    assert (content["outcome"], content["changed"], content["notes"]) == ("changed", 2, [])
    shown = capsys.readouterr()
    assert (shown.out, shown.err) == (f"record: {opened.directory}\n", "")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"mode": "aply"}, "mode: 'aply' is not a mode\n  hint: use one of plan, apply, verify"),
        ({"approve_all": "no"}, "approve_all: expected true or false, got 'no'\n  hint: use True or False"),
        ({"approve_all": "no"}, "approve_all: expected true or false, got 'no'"),
        ({"reason": True}, "reason: expected text, got bool"),
        ({"active_checks": 1}, "active_checks: expected true or false, got 1"),
    ],
)
def test_wrong_parameters_are_refused(options: dict[str, object], message: str) -> None:
    with pytest.raises(ParameterError, match=message):
        Chapter.open(SITE, **options)  # type: ignore[arg-type]
    assert not os.listdir("outputs")


@pytest.mark.parametrize(("given", "kept"), [(None, ""), (" CHG-1 ", "CHG-1"), (4711, "4711")])
def test_reason_is_kept_as_text_and_approves_nothing(shared: Path, given: str | int | None, kept: str) -> None:
    opened = Chapter.open(SITE, "apply", reason=given)
    assert opened.reason == kept
    assert not opened.hosts().approval.yes


def test_own_argument_named_reason_is_still_passed(shared: Path) -> None:
    class Declared(Chapter):
        class Arguments(OperationArguments):
            reason: str = "maintenance"

    class Configured(Chapter):
        def configure(self, reason: object) -> None:  # type: ignore[override]
            self.arguments = reason

    assert Declared.open(SITE).arguments.reason == "maintenance"
    opened = Declared.open(SITE, reason="disk")
    assert (opened.arguments.reason, opened.reason) == ("disk", "disk")
    assert Configured.open(SITE, reason="").arguments == ""


def test_missing_role_is_refused() -> None:
    class NeedsMarathon(Chapter):
        needs = ("zookeeper", "marathon")

    with pytest.raises(ParameterError, match=r"site\.yml:2: hosts: no host has the role marathon, which chapter 1 is"):
        NeedsMarathon.open(SITE)
    assert not os.listdir("outputs")


@pytest.mark.parametrize(
    ("mode", "active_checks", "may"),
    [("apply", False, True), ("verify", False, False), ("verify", True, True), ("plan", True, False)],
)
def test_checks_may_write_in_apply_or_if_allowed(shared: Path, mode: str, active_checks: bool, may: bool) -> None:
    assert Chapter.open(SITE, mode, active_checks=active_checks).may_act is may


def test_missing_prerequisite_fails_the_chapter(tmp_path: Path) -> None:
    class NeedsCertificate(Chapter):
        def examine_site(self) -> None:
            raise ApplyFailed("a certificate is missing", "create it")

    with pytest.raises(ApplyFailed, match="a certificate is missing"):
        NeedsCertificate.open(SITE)
    (directory,) = record.all_of(tmp_path / "outputs")
    content = recorded(directory)
    assert content["outcome"] == "failed"
    assert content["chapters"][0]["reason"] == "a certificate is missing\n  hint: create it"  # type: ignore[index]
    assert ChapterRun.open_chapter is None


def test_hosts_are_connected_once_for_the_record(shared: Path) -> None:
    opened = Chapter.open(SITE, "apply", approve_all=True)
    hosts = opened.hosts("zookeeper")
    assert [host.name for host in hosts] == ["node1"]
    assert hosts.record == shared.name
    assert hosts.approval.yes
    assert hosts == opened.hosts().having("zookeeper")  # the same sessions
    assert list(opened.hosts("marathon")) == []


# the lock


def test_chapter_holds_the_lock_until_it_is_finished() -> None:
    opened = Chapter.open(SITE, "apply")
    holder = holder_of(opened.site)
    assert holder is not None
    assert (holder.record, holder.process) == (opened.directory.name, os.getpid())
    with pytest.raises(LockHeld), SiteLock(opened.site, Holder.here("theirs")):
        pass
    with pytest.raises(ParameterError):
        Chapter.open(SITE, "aply")
    Chapter.open(SITE, "apply").finish()  # the cell that opens it was run again
    with SiteLock(opened.site, Holder.here("theirs")):
        pass


def test_connection_that_fails_to_close_leaves_no_open_record_or_lock(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(hosts: Hosts) -> None:
        raise OSError("not connected")

    monkeypatch.setattr(Hosts, "close", fail)
    opened = Chapter.open(SITE, "apply")
    opened.hosts()
    with pytest.raises(OSError, match="not connected"):
        opened.finish()
    assert recorded(opened.directory)["outcome"] == "skipped"
    assert holder_of(opened.site) is None


def test_held_lock_refuses_apply_and_is_noted_by_other_modes() -> None:
    with SiteLock(Site.load(SITE), Holder.here("theirs")):
        with pytest.raises(LockHeld, match=r"site practice is running: .* \(process \d+\) .*, record theirs"):
            Chapter.open(SITE, "apply")
        assert not os.listdir("outputs")
        assert ChapterRun.open_chapter is None
        for mode in ("plan", "verify"):
            opened = Chapter.open(SITE, mode)
            opened.finish()
            (note,) = entries(opened.directory, "note")
            assert note["text"].endswith("record theirs is applying: the state shown here may be outdated")


def test_failure_to_begin_a_record_releases_the_lock(tmp_path: Path) -> None:
    (tmp_path / "outputs").rmdir()
    (tmp_path / "outputs").write_text("not a directory")
    with pytest.raises(RecordError):
        Chapter.open(SITE, "apply")
    assert holder_of(Site.load(SITE)) is None


def test_chapter_in_a_rollout_uses_its_lock(shared: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Chapter.open(SITE, "apply").finish()
    holder = holder_of(Site.load(SITE))
    assert holder is not None
    assert holder.record == shared.name
    monkeypatch.delenv("RUNBOOK_LOCK")  # the name of a record is not enough
    with pytest.raises(LockHeld):
        Chapter.open(SITE, "apply")


def test_end_of_the_process_closes_the_record_and_releases_the_lock(tmp_path: Path) -> None:
    program = f"""
from runbook.run.chapter import Chapter, section
class Practice(Chapter):
    number, title = "1", "Practice"
Practice.open({str(SITE)!r}, "apply")
input()
"""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
    with subprocess.Popen([sys.executable, "-c", program], text=True, **pipes) as process:
        assert process.stdout is not None
        directory = tmp_path / process.stdout.readline().removeprefix("record: ").strip()
        with pytest.raises(LockHeld, match=rf"process {process.pid}\)"):
            Chapter.open(SITE, "apply")
        process.communicate("end\n")
    assert recorded(directory)["outcome"] == "died"
    Chapter.open(SITE, "apply").finish()


# what was left out


class Scaling(Chapter):
    answers: Iterator[str]

    @chapter.section("1.1", "Scale")
    def scale(self, instances: int) -> None:
        step(next(self.answers))


@pytest.mark.parametrize(
    ("instances", "second", "fails"), [(4, "ok", False), (5, "ok", True), (4, "skipped", True)], ids=str
)
def test_failure_is_replaced_only_by_a_repetition_of_the_same_call(instances: int, second: str, fails: bool) -> None:
    opened = Scaling.open(SITE, "verify")
    opened.answers = iter(["failed", second])
    opened.scale(4)
    opened.scale(instances=instances)
    with pytest.raises(ChapterFailed) if fails else nullcontext():
        opened.finish()
    assert recorded(opened.directory)["outcome"] == ("failed" if fails else "ok")


def test_summary_shows_ok_only_for_what_was_examined_and_held() -> None:
    opened = Chapter.open(SITE, "plan")
    with opened.section("1.1", "Leader"):
        opened.check("one leads", lambda: CheckOutcome(False, "none"))
    with opened.section("1.2", "Versions"):
        opened.versions("node1", {"mesos": "0.28.0"})
    assert [row[2] for row in opened.finish().rows()] == ["does not hold yet", "done"]


def test_summary_names_what_was_left_out_and_the_gates_of_the_apply() -> None:
    opened = Chapter.open(SITE, "plan")
    with opened.section("1.1", "Drill"):
        step("skipped")
    with opened.section("1.2", "Half"):
        step("ok")
        step("skipped", "node2")
        events.emit(event="gate_expected", name="kill-task", question="kill it", plan="0", outage=True)
    summary = opened.finish()
    assert [row[2] for row in summary.rows()] == ["skipped", "partial"]
    remarks = [
        "skipped: section 1.1: content",
        "partial: section 1.2: content",
        "Outage in 1.2, needs approval (kill-task)",
        "  kill it",
        f"To apply this plan, run the notebook with mode apply and plan {opened.directory}",
    ]
    assert repr(summary).splitlines()[-5:] == remarks
    assert all(remark in summary._repr_html_() for remark in remarks)


def test_chapter_whose_sections_were_not_run_is_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ZooKeeper, "examine_site", lambda _: None)
    summary = ZooKeeper.open(SITE, "verify").finish()
    assert summary.outcome is Outcome.SKIPPED
    assert summary.limits()[0].startswith("not run: sections 1.1, 2.2.1, 2.2.2")


def test_an_unknown_cell_is_refused_with_the_cells_and_the_upgrade() -> None:
    with pytest.raises(AttributeError, match=r"(?s)no cell or attribute 'state'.*show_state.*runbook init --upgrade"):
        chapters.ZooKeeper.read(SITE).state()


def test_the_error_of_a_property_is_not_taken_for_an_unknown_cell() -> None:
    class Broken(chapter.Chapter):
        number, title = "9", "Broken"
        size = property(lambda self: self.site.no_such_field)

    with pytest.raises(AttributeError, match="no_such_field"):
        assert Broken.read(SITE).size


def test_a_section_may_name_a_type_that_only_a_type_checker_imports() -> None:
    class Typed(Chapter):
        number, title = "20", "Typed"

        def configure(self, size: Unimported = 1) -> None:  # noqa: F821
            self.size = size

        @section("20.1", "Size")
        def show_size(self) -> Unimported:  # noqa: F821
            return self.size

    assert Typed.open(SITE, "plan", reason="test", size=2).show_size() == 2
