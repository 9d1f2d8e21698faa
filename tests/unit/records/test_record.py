"""Records: what they contain, how they are closed, and how they are listed."""

import errno
import json
import os
import subprocess
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from runbook._util.hashing import sha256
from runbook._util.interactive import operator
from runbook.engine.modes import Mode
from runbook.errors import RecordError
from runbook.records import closing, files, journal, record
from runbook.records.record import source
from runbook.records.statement import PROVENANCE
from runbook.records.verification import verify
from tests.support.samples.records import begin, chapter, full, invoke, section, small, write

# content


@pytest.fixture(scope="module")
def closed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = full(tmp_path_factory.mktemp("outputs"))
    closing.close(directory)
    return directory


@pytest.fixture(scope="module")
def content(closed: Path) -> dict[str, object]:
    return dict(json.loads((closed / record.RECORD).read_text()))


def test_record_json_begins_with_outcome_and_counts(content: dict[str, object]) -> None:
    counts = {"changed": 2, "ok": 1, "failed": 2, "would_change": 0, "skipped": 1, "checks": 2}
    assert list(content.items())[:7] == [("outcome", "failed"), *counts.items()]


def test_record_json_says_who_did_what_where(closed: Path, content: dict[str, object]) -> None:
    expected = {"site": "practice", "mode": "apply", "record": closed.name, "operator": operator()}
    assert expected.items() <= content.items()
    assert content["hosts"] == {
        "node1": {"address": "198.51.100.11", "versions": {"zookeeper": "3.4.6", "kernel": "3.10"}},
        "node2": {"address": "198.51.100.12", "versions": {}},
    }
    assert isinstance(content["chapters"], list)
    first, second = content["chapters"]
    assert (first["number"], first["title"], first["outcome"]) == ("1", "ZooKeeper", "changed")
    (part,) = first["sections"]
    changed = {"host": "node2", "step": "file /etc/conf", "status": "changed", "summary": "content differs"}
    assert part["steps"][0] == changed
    assert part["checks"] == [{"name": "one leader", "holds": True}]
    assert part["gates"] == [{"name": "restart", "answer": "approved", "by": "--yes"}]
    assert second["reason"].endswith("hint: look")


def test_record_json_has_parameters_with_references_to_secrets(content: dict[str, object]) -> None:
    assert isinstance(content["parameters"], dict)
    assert content["parameters"]["mysql"]["root_password"] == "env:PRACTICE_SECRET"


def test_record_json_has_the_hash_of_every_file(closed: Path, content: dict[str, object]) -> None:
    sealed = f"sealed/{files.digest(closed / '01_zookeeper.ipynb')}.json"
    names = {"01_zookeeper.ipynb", sealed, "journal.jsonl", "report.html"}
    assert content["files"] == {name: sha256((closed / name).read_bytes()) for name in names}
    assert set(files.names(closed)) == names | {record.RECORD, record.SEAL, PROVENANCE}


def test_sha256sum_reads_the_seal(closed: Path) -> None:
    command = ["sha256sum", "--check", record.SEAL]
    assert subprocess.run(command, cwd=closed, capture_output=True, text=True, check=True).stdout == "record.json: OK\n"


def test_chapter_without_an_end_died_unless_its_section_failed(tmp_path: Path) -> None:
    directory = begin(tmp_path)
    failed = chapter("1", "ZooKeeper", Mode.APPLY, "", *section("1.1", "Start", "failed", error="node1: no"))[:-1]
    died = chapter("2", "Masters", Mode.APPLY, "", *section("2.1", "Package", "ok")[:-1])[:-1]
    write(directory, *failed, *died)
    history = closing.close(directory)
    endings = [(part.outcome, part.reason) for part in history.chapters]
    assert endings == [("failed", "node1: no"), ("died", "ended without reporting a result")]
    assert history.chapters[1].sections[0].outcome == "died"
    assert history.outcome == "died"


def test_source_is_the_git_commit_and_whether_files_differ(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def git(*command: str) -> None:
        identity = ["-c", "user.name=t", "-c", "user.email=t@example.org"]
        subprocess.run(["git", "-C", tmp_path, *identity, *command], check=True, capture_output=True)

    module = tmp_path / "record.py"
    module.write_text("")
    monkeypatch.setattr(record, "__file__", str(module))
    assert source() == (None, None)  # not under git
    git("init")
    assert source() == (None, None)  # in an unrelated repository
    git("add", ".")
    git("commit", "-m", "first")
    commit, dirty = source()
    assert commit is not None
    assert (len(commit), dirty) == (40, False)
    module.write_text("changed")
    assert source() == (commit, True)


# begin and close


def test_names_sort_by_time_and_contain_the_site() -> None:
    names = {record.new_name("lab") for _ in range(3)}
    assert len(names) == 3
    assert all(record.NAME.fullmatch(name) and name.split("-")[1] == "lab" for name in names)


def test_no_record_is_begun_or_closed_over_another(tmp_path: Path, closed: Path) -> None:
    begin(tmp_path, name="one")
    with pytest.raises(RecordError, match="cannot create the directory of the record: File exists"):
        begin(tmp_path, name="one")
    with pytest.raises(RecordError, match="already closed"):
        closing.close(closed)


def test_record_contains_the_hash_of_the_one_closed_before(tmp_path: Path) -> None:
    first, second = small(tmp_path), small(tmp_path)
    closing.close(first)
    closing.close(second)
    previous = json.loads((second / record.RECORD).read_text())["previous"]
    envelope = sha256((first / PROVENANCE).read_bytes())
    assert previous == {
        "record": first.name,
        "sha256": sha256((first / record.RECORD).read_bytes()),
        "envelope": envelope,
    }


def test_closing_reads_each_line_of_the_journal_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    directory, parse, parsed = full(tmp_path), journal._parse_entry, []
    monkeypatch.setattr(journal, "_parse_entry", lambda line: parsed.append(line) or parse(line))
    history = closing.close(directory)
    lines = (directory / journal.NAME).read_bytes().split(b"\n")
    assert parsed == lines[:-1]
    assert history.closed
    assert history == record.history_of(directory)


def test_verifying_parses_the_journal_once(closed: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    parse, parsed = journal._parse_entry, []
    monkeypatch.setattr(journal, "_parse_entry", lambda line: parsed.append(line) or parse(line))
    assert verify(closed).verdict == "intact"
    lines = (closed / journal.NAME).read_bytes().splitlines()
    assert sorted(parsed) == sorted([*lines, lines[-1]])  # the last line also shows whether an attempt just started


def test_running_rollout_keeps_its_record_open(tmp_path: Path) -> None:
    directory = small(tmp_path)
    with pytest.raises(RecordError, match="the rollout is still running"):
        closing.close_abandoned(directory)
    record.release(directory)  # as when its process ends
    assert closing.close_abandoned(directory).outcome == "died"
    assert verify(directory).verdict == "intact"


def test_earlier_reason_of_an_abandoned_record_is_kept(tmp_path: Path) -> None:
    directory = small(tmp_path, {"event": "stopped", "reason": "interrupted by SIGTERM"})
    record.release(directory)
    stopped = closing.close_abandoned(directory, "power loss").stopped
    assert str(stopped).startswith("interrupted by SIGTERM; the rollout ended without closing its record")
    assert "\npower loss; closed by " in str(stopped)


def test_closed_and_modified_records_are_not_closed(tmp_path: Path, closed: Path) -> None:
    assert "already closed" in invoke("close", closed).stderr
    directory = small(tmp_path)
    record.release(directory)
    path = directory / journal.NAME
    path.write_text(path.read_text().replace("ZooKeeper", "zookeeper"))
    done = invoke("close", directory)
    assert done.exit_code == 1
    assert "this record cannot be closed" in done.stderr
    assert not (directory / record.RECORD).exists()


def test_unreadable_notebook_does_not_prevent_closing(tmp_path: Path) -> None:
    directory = small(tmp_path)
    (directory / "01_zookeeper.ipynb").write_bytes(b"[" * 100_000)
    assert closing.close(directory).outcome == "changed"
    assert "01_zookeeper.ipynb cannot be read" in (directory / "report.html").read_text()


# a full disk

Limit = Callable[[int | None], None]


@pytest.fixture
def room(monkeypatch: pytest.MonkeyPatch) -> Limit:
    """Let the disk be full after this many calls that need room; None: never."""
    left: list[int | None] = [None]

    def limited(call: Callable[..., object]) -> Callable[..., object]:
        def run(*arguments: object, **options: object) -> object:
            if left[0] is not None:
                left[0] -= 1
                if left[0] < 0:
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            return call(*arguments, **options)

        return run

    for module, name in ((os, "write"), (os, "fsync"), (os, "replace"), (files.tempfile, "NamedTemporaryFile")):
        monkeypatch.setattr(module, name, limited(getattr(module, name)))
    return lambda calls: left.__setitem__(0, calls)


def test_full_disk_at_any_moment_leaves_a_record_that_can_be_closed(tmp_path: Path, room: Limit) -> None:
    def failure(directory: Path, calls: int) -> RecordError | None:
        room(calls)
        try:
            closing.close(directory)
        except RecordError as error:
            return error
        finally:
            room(None)
        return None

    calls = 0
    while error := failure(directory := small(tmp_path / str(calls)), calls):
        assert "No space left on device" in error.message, calls
        assert str(error.hint).endswith(f"run: runbook record close {directory}")
        assert not any(path.name.startswith(files.TEMPORARY) for path in directory.iterdir())
        verdict = verify(directory).verdict
        assert verdict in ("not closed", "not completely closed", "intact"), calls
        if verdict != "intact":
            stopped = closing.close_abandoned(directory, "the disk was full").stopped
            assert verify(directory).verdict == "intact", calls
            assert "\nthe disk was full; closed by " in str(stopped)
        calls += 1
    assert calls > 8


def test_full_disk_leaves_no_torn_line(tmp_path: Path, room: Limit) -> None:
    directory = begin(tmp_path)
    with (directory / journal.NAME).open("ab") as file:
        file.write(b"torn by an earlier power loss")
    before = (directory / journal.NAME).read_bytes()
    for calls in range(2):  # the write, and the sync
        room(calls)
        with pytest.raises(RecordError, match="No space left"):
            write(directory, {"event": "note", "text": "x"})
        room(None)
        assert (directory / journal.NAME).read_bytes() == before
    write(directory, {"event": "note", "text": "x"})
    closing.close(directory)
    assert verify(directory).verdict == "intact"


def test_full_disk_at_the_beginning_leaves_nothing(tmp_path: Path, room: Limit) -> None:
    room(0)
    with pytest.raises(RecordError, match="No space left"):
        begin(tmp_path / "outputs")
    room(None)
    assert list((tmp_path / "outputs").glob("*")) == []


# the commands


def test_records_are_verified_one_or_all(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    directory = begin(Path("outputs"))
    closing.close(directory)
    for arguments in ([], ["outputs"], [directory], [directory.name], ["last"]):
        done = invoke("verify", *arguments)
        assert (done.exit_code, done.stdout) == (0, f"{directory}: intact, unsigned\n")
    path = directory / journal.NAME
    path.write_text(path.read_text().replace('"mode": "apply"', '"mode": "plan"'))
    done = invoke("verify", directory)
    assert (done.exit_code, done.stdout) == (1, f"{directory}: modified\n  {path}:1: modified\n")


def test_other_directories_are_no_records(tmp_path: Path) -> None:
    done = invoke("verify", tmp_path)
    assert done.exit_code == 1
    assert "not a record, it has no journal.jsonl" in done.stderr


def test_list_includes_open_and_unreadable_records(tmp_path: Path) -> None:
    closing.close(closed := begin(tmp_path, Mode.PLAN))
    still_open = begin(tmp_path, name="29991231T235959Z-practice-000000")
    unreadable = tmp_path / "20200101T000000Z-practice-000000"
    unreadable.mkdir()
    (unreadable / journal.NAME).write_text("nothing\n")
    done = invoke("list", tmp_path)
    assert done.exit_code == 0, done.output
    first, second, third = (line.split() for line in done.stdout.splitlines()[1:])
    assert first[0] == unreadable.name
    assert "missing" in first
    assert second[:3] == [closed.name, "plan", "died"]
    assert third[:4] == [still_open.name, "apply", "(not", "closed)"]
    assert still_open.name not in invoke("list", tmp_path, "--outcome", "died").stdout


def test_the_records_of_one_second_sort_by_time(monkeypatch: pytest.MonkeyPatch) -> None:
    moments = (datetime(2026, 12, 31, microsecond=1000 * count, tzinfo=UTC) for count in range(1000))
    monkeypatch.setattr(record, "datetime", SimpleNamespace(now=lambda zone: next(moments)))
    names = [record.new_name("lab") for _ in range(1000)]
    assert names == sorted(names)
    assert all(map(record.NAME.fullmatch, names))
