"""Records that are continued after a failure: what their history shows, and what verification accepts."""

import json
import shutil
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path

import pytest

from runbook._util import concurrency
from runbook.engine.modes import Mode
from runbook.engine.outcomes import Outcome
from runbook.errors import RecordError
from runbook.records import attempts, closing, files, journal, record
from runbook.records.history import History
from runbook.records.process import ProcessIdentity, machine
from runbook.records.record import RECORD, REPORT, SEAL
from runbook.records.statement import PROVENANCE
from runbook.records.verification import verify
from runbook.run.kernels import stopping
from runbook.site import Site
from tests.support.samples.attempts import INPUTS, NOTEBOOK, again, run
from tests.support.samples.records import SITE, begin, chapter, section, small, step, write


def failed(outputs: Path) -> Path:
    """A closed record of a chapter that failed in its second section."""
    directory = begin(outputs)
    run(directory, "failed")
    closing.close(directory)
    return directory


def content(directory: Path) -> dict[str, object]:
    return dict(json.loads((directory / RECORD).read_text()))


# history


def test_chapter_counts_as_it_ended_last_and_all_sections_stay(tmp_path: Path) -> None:
    directory = failed(tmp_path)
    again(directory)
    history = record.history_of(directory)
    assert [attempt.number for attempt in history.attempts] == [1, 2]
    (only,) = history.chapters
    assert (history.outcome, only.attempt, history.failures) == (Outcome.CHANGED, 2, [])
    assert [(part.number, part.attempt, part.outcome) for part in only.sections] == [
        ("1.1", 1, "changed"),
        ("1.2", 1, "failed"),
        ("1.2", 2, "ok"),
    ]
    assert [part.attempt for part in only.counted] == [1, 2]
    assert {"changed": 1, "ok": 1, "failed": 0}.items() <= history.counts.items()


def test_change_of_a_section_that_died_is_counted(tmp_path: Path) -> None:
    directory = begin(tmp_path)
    changed = section("1.1", "Write", "", step("node1", "file /etc/conf", "changed", "content"))[:-1]
    write(directory, *chapter("1", "ZooKeeper", Mode.APPLY, "", *changed)[:-1])
    closing.close(directory)
    closing.reopen(directory, INPUTS)
    (died,) = record.history_of(directory).chapters
    assert (died.outcome, died.achieved_by(())) == (Outcome.DIED, Outcome.CHANGED)
    unchanged = section("1.1", "Write", "ok", step("node1", "file /etc/conf", "ok"))
    write(directory, *chapter("1", "ZooKeeper", Mode.APPLY, "changed", *unchanged))
    history = closing.close(directory)
    assert (history.outcome, history.counts["changed"], history.counts["ok"]) == ("changed", 1, 1)


def test_stopped_attempt_does_not_stop_the_next_one(tmp_path: Path) -> None:
    directory = begin(tmp_path)
    run(directory, "ok", outcome="changed")
    write(directory, {"event": "stopped", "reason": "interrupted by SIGTERM"})
    assert closing.close(directory).outcome == "died"
    closing.reopen(directory, INPUTS)
    assert closing.close(directory).outcome == "changed"


@pytest.mark.parametrize(("record_format", "outcome"), [(5, "died"), (6, "failed")])
def test_steps_after_a_failed_section_end_a_chapter_as_its_format_sealed_it(record_format: int, outcome: str) -> None:
    between = {"chapter": "1", "section": None, **step("node1", "rollback of /etc/conf", "changed")}
    *unfinished, _ = chapter("1", "ZooKeeper", Mode.APPLY, "", *section("1.1", "Write", "failed"), between)
    history = History(format=record_format)
    history.extend({"time": "2027-01-03T12:00:00.000Z", **event} for event in unfinished)
    assert history.outcome == outcome


# verification


def test_continued_record_is_intact_at_every_moment(tmp_path: Path) -> None:
    directory = failed(tmp_path)
    for attempt in (1, 2):
        closing.reopen(directory, INPUTS)
        assert verify(directory).verdict == "not closed"
        names = {path.name for path in (directory / "attempts" / str(attempt)).iterdir()}
        assert names == {RECORD, SEAL, REPORT, PROVENANCE}
        attempts.move(directory, NOTEBOOK, attempt)
        assert (verify(directory).verdict, verify(directory).faults) == ("not closed", [])
        run(directory, "failed")
        closing.close(directory)
        assert (verify(directory).verdict, verify(directory).faults) == ("intact", [])
    assert [entry["number"] for entry in content(directory)["attempts"]] == [1, 2, 3]  # type: ignore[attr-defined]


def test_kill_while_files_are_moved_leaves_a_record_that_can_be_closed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    moved = attempts.move
    for most in range(3):
        directory = failed(tmp_path / str(most))
        calls: list[str] = []

        def killed(directory: Path, name: str, attempt: int, most: int = most, calls: list[str] = calls) -> None:
            if len(calls) == most:
                raise KeyboardInterrupt
            calls.append(name)
            moved(directory, name, attempt)

        with monkeypatch.context() as patch:
            patch.setattr(attempts, "move", killed)
            with pytest.raises(KeyboardInterrupt):
                closing.reopen(directory, INPUTS)
        assert (verify(directory).verdict, verify(directory).faults) == ("not closed", []), most
        closing.close_abandoned(directory)
        assert (verify(directory).verdict, verify(directory).faults) == ("intact", []), most


def change_file(name: str) -> Callable[[Path], None]:
    def change(directory: Path) -> None:
        path = directory / "attempts" / "1" / name
        files.replace(path, path.read_bytes().replace(b"e", b"E", 1))

    return change


def remove_attempt(directory: Path) -> None:
    shutil.rmtree(directory / "attempts")


def add_file(directory: Path) -> None:
    (directory / "attempts" / "1" / "more.ipynb").write_text("{}")


def rewrite_journal(directory: Path) -> None:
    path = directory / journal.NAME
    path.write_text(path.read_text().replace("exit status 1", "exit status 2"))


CHANGES = {name: change_file(name) for name in (RECORD, SEAL, REPORT, PROVENANCE, NOTEBOOK)} | {
    "removed": remove_attempt,
    "added": add_file,
    "journal": rewrite_journal,
}


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("closed", [True, False])
def test_change_of_an_earlier_attempt_is_found(tmp_path: Path, change: str, closed: bool) -> None:
    directory = failed(tmp_path)
    again(directory)
    if not closed:
        for name in (RECORD, SEAL, REPORT, PROVENANCE):
            (directory / name).unlink()
        path = directory / journal.NAME
        path.write_text("".join(path.read_text().splitlines(keepends=True)[:-1]))
        assert verify(directory).verdict == "not closed"
    CHANGES[change](directory)
    assert verify(directory).verdict == "modified"


def test_attempt_after_an_open_one_is_a_modification(tmp_path: Path) -> None:
    directory = small(tmp_path)
    write(directory, {"event": "attempt_started", "attempt": 2, **record.origin(), **INPUTS})
    assert verify(directory).verdict == "modified"


# what can be continued


def test_only_failed_and_unmodified_records_are_continued(tmp_path: Path) -> None:
    directory = failed(tmp_path)
    assert closing.resumable(directory).outcome is Outcome.FAILED
    again(directory)
    with pytest.raises(RecordError, match="nothing to resume: its outcome is changed"):
        closing.resumable(directory)
    with pytest.raises(RecordError, match="its rollout may still be running"):
        closing.resumable(small(tmp_path))
    files.replace(directory / NOTEBOOK, b"{}")
    with pytest.raises(RecordError, match="modified: this record cannot be continued"):
        closing.resumable(directory)


def test_record_is_continued_after_a_later_one_contains_its_hash(tmp_path: Path) -> None:
    closing.close(earlier := small(tmp_path, name="20000101T000000Z-practice-000000"))
    directory = failed(tmp_path)
    closing.close(later := small(tmp_path, name="29990101T000000Z-practice-000000"))
    assert closing.resumable(directory).outcome is Outcome.FAILED
    closing.reopen(directory, INPUTS)
    assert [verify(path).verdict for path in (earlier, directory, later)] == ["intact", "not closed", "intact"]
    closing.close(directory)
    closing.close(last := small(tmp_path, name="29990102T000000Z-practice-000000"))
    results = [verify(path) for path in (earlier, directory, later, last)]
    assert [(result.verdict, result.notes) for result in results] == [("intact", [])] * 4
    change_file(RECORD)(directory)
    assert [verify(path).verdict for path in (directory, later)] == ["modified"] * 2


def test_attempt_that_another_process_made_is_not_made_again(tmp_path: Path) -> None:
    directory = failed(tmp_path)
    again(directory)
    with pytest.raises(RecordError, match="another process has resumed this record in the meantime"):
        closing.reopen(directory, {**INPUTS, "attempt": 2})
    assert verify(directory).verdict == "intact"


def test_apply_that_ends_before_the_record_is_reopened_is_noticed(tmp_path: Path) -> None:
    directory = failed(tmp_path)
    assert closing.overtaken(directory, closing.resumable(directory)) == ()
    closing.close(later := small(tmp_path))
    with pytest.raises(RecordError, match=f"{later.name}, has changed the site in the meantime"):
        closing.reopen(directory, {**INPUTS, "overtaken": []})
    assert [verify(path).verdict for path in (directory, later)] == ["intact"] * 2


# killed processes


def left_by(outputs: Path, process: ProcessIdentity, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An open record whose process is the given one."""
    with monkeypatch.context() as patch:
        patch.setattr(ProcessIdentity, "here", lambda: process)
        directory = small(outputs)
    record.release(directory)
    return directory


def test_records_of_killed_processes_are_closed_with_the_evidence(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    here = ProcessIdentity.here()
    host, boot, namespace = machine().split()
    ended = left_by(tmp_path, ProcessIdentity(here.pid, here.machine, here.started + 1), monkeypatch)
    restarted = left_by(tmp_path, ProcessIdentity(7, f"{host} {boot[::-1]} {namespace}", 7), monkeypatch)
    running = left_by(tmp_path, here, monkeypatch)
    elsewhere = left_by(tmp_path, ProcessIdentity(7, f"other{host} {boot} {namespace}", 7), monkeypatch)
    assert dict(closing.close_dead(tmp_path)) == {
        ended: f"process {here.pid} ended",
        restarted: f"{host} was restarted after process 7 began: its boot id changed",
    }
    for directory in (ended, restarted):
        assert verify(directory).verdict == "intact"
        assert record.history_of(directory).outcome is Outcome.DIED
    assert str(content(ended)["stopped"]).splitlines()[1].startswith(f"process {here.pid} ended; closed by ")
    assert [verify(directory).verdict for directory in (running, elsewhere)] == ["not closed"] * 2
    assert list(closing.close_dead(tmp_path)) == []


@pytest.mark.parametrize(("name", "is_notified"), [("practice", True), ("staging", False)])
def test_command_of_a_site_runs_only_for_its_own_dead_records(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, is_notified: bool
) -> None:
    here = ProcessIdentity.here()
    directory = left_by(tmp_path, ProcessIdentity(here.pid, here.machine, here.started + 1), monkeypatch)
    parameters = f"{SITE.replace('practice', name)}notify: sh -c 'touch {tmp_path}/sent'\n"
    assert list(dict(closing.close_dead(tmp_path, Site.parse(parameters, tmp_path / "site.yml")))) == [directory]
    assert (tmp_path / "sent").exists() is is_notified


def test_record_is_left_alone_while_a_kernel_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    here = ProcessIdentity.here()
    directory = left_by(tmp_path, ProcessIdentity(here.pid, here.machine, here.started + 1), monkeypatch)
    write(directory, {"event": "chapter_started", "chapter": "2", "title": "x", "mode": "apply", "process": here.row()})
    assert list(closing.close_dead(tmp_path)) == []
    assert not any(name.startswith(files.TEMPORARY) for name in files.names(directory))


@pytest.mark.parametrize("stage", ["rollback", "seal", "hung"])
def test_resume_waits_while_an_orphaned_kernel_lives(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], stage: str
) -> None:
    here = ProcessIdentity.here()
    directory = left_by(tmp_path, ProcessIdentity(here.pid, here.machine, here.started + 1), monkeypatch)
    kernel = {"event": "chapter_started", "chapter": "2", "title": "x", "mode": "apply", "process": here.row()}
    write(directory, kernel)
    if stage == "seal":
        closing.close_abandoned(directory)
        (directory / SEAL).rename(tmp_path / SEAL)

    def end_kernel(ask, *, seconds, **options):
        assert seconds > stopping.TIMEOUT
        assert not ask()
        if stage == "seal":
            (tmp_path / SEAL).rename(directory / SEAL)
        if stage != "hung":
            monkeypatch.setattr(ProcessIdentity, "ended", lambda process: "it ended")
        return ask()

    monkeypatch.setattr(closing, "poll", end_kernel)
    with pytest.raises(RecordError, match="may still be running") if stage == "hung" else nullcontext():
        assert closing.resumable(directory).outcome is Outcome.DIED
    assert f"process {here.pid}" in capsys.readouterr().err


def test_resume_waits_for_the_kernel_that_is_closing_the_record(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    here, poll = ProcessIdentity.here(), concurrency.poll
    directory = left_by(tmp_path, ProcessIdentity(here.pid, here.machine, here.started + 1), monkeypatch)
    assert record.claim(directory)

    def close_meanwhile(*arguments, **options):
        record.release(directory)
        closing.close_abandoned(directory)
        return poll(*arguments, **options)

    monkeypatch.setattr(closing, "poll", close_meanwhile)
    assert closing.resumable(directory).outcome is Outcome.DIED
