"""Verification: any modification is found, and whatever is in the place of a record has a verdict."""

import errno
import json
import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from runbook._util.hashing import sha256
from runbook.errors import RecordError
from runbook.records import closing, files, journal, record
from runbook.records.journal import Fault
from runbook.records.record import FORMAT, RECORD, REPORT, SEAL
from runbook.records.verification import verify
from tests.support.samples.records import invoke, small

EARLIER = Path(__file__).parents[2] / "payloads" / "records"
NOTEBOOK = "01_zookeeper.ipynb"
NAMES = (journal.NAME, RECORD, SEAL, REPORT, NOTEBOOK)
BEFORE, NAME, AFTER = (f"{year}0101T000000Z-practice-000000" for year in (2000, 2010, 2999))


@pytest.fixture(scope="module")
def originals(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Three records, closed one after the other."""
    outputs = tmp_path_factory.mktemp("originals")
    for name in (BEFORE, NAME, AFTER):
        directory = small(outputs, name=name)
        (directory / NOTEBOOK).write_text('{"cells": [], "metadata": {}, "nbformat": 4, "nbformat_minor": 5}')
        closing.close(directory)
    return outputs


@pytest.fixture
def closed(originals: Path, tmp_path: Path) -> Path:
    """A copy of the second record, between copies of the others."""
    shutil.copytree(originals, tmp_path / "outputs", copy_function=shutil.copy)
    return tmp_path / "outputs" / NAME


@pytest.fixture
def alone(closed: Path) -> Path:
    """A copy of the second record without later ones, which contain its hash."""
    shutil.rmtree(closed.parent / AFTER)
    return closed


def faults(directory: Path) -> list[str]:
    """The faults of a record, with paths relative to it."""
    return [str(fault).removeprefix(f"{directory}/") for fault in verify(directory).faults]


def seal_again(directory: Path) -> None:
    (directory / SEAL).write_text(f"{sha256((directory / RECORD).read_bytes())}  {RECORD}\n")


# records of earlier formats


@pytest.mark.parametrize("directory", record.all_of(EARLIER), ids=lambda path: path.name)
def test_records_of_earlier_versions_are_intact(directory: Path, tmp_path: Path) -> None:
    assert verify(directory).verdict == "intact"
    copy = tmp_path / directory.name
    shutil.copytree(directory, copy)
    path = copy / RECORD
    path.write_text(path.read_text().replace('"hosts": {', '"hosts": { '))
    line = path.read_text().splitlines().index('  "hosts": { ') + 1
    assert f'{RECORD}:{line}: modified: according to the other files, expected "hosts": {{' in faults(copy)


@pytest.mark.parametrize("directory", record.all_of(EARLIER), ids=lambda path: path.name)
def test_an_earlier_record_does_not_differ_from_itself(directory: Path) -> None:
    result = invoke("diff", directory, directory)
    assert (result.exit_code, "only in" in result.output) == (0, False), result.output


def test_chapters_whose_entries_alternate_are_read_in_order() -> None:
    directory = EARLIER / "20261228T024538Z-practice-b55f20"
    entries = journal.read(directory / journal.NAME)
    assert [entry["chapter"] for entry in entries if entry["event"] == "chapter_finished"] == ["3", "2", "1"]
    chapters = record.history_of(directory).chapters
    assert [(chapter.number, chapter.outcome) for chapter in chapters] == [("1", "drift"), ("2", "died"), ("3", "ok")]


# one modification


@pytest.mark.parametrize("name", NAMES)
def test_modified_byte_is_found_in_any_file(alone: Path, name: str) -> None:
    path = alone / name
    blamed = alone / RECORD if name == SEAL else path  # one of the two was modified
    whole = path.read_bytes()
    path.chmod(0o644)
    for position in range(0, len(whole), max(1, len(whole) // 50)):
        modified = bytearray(whole)
        modified[position] ^= 1
        path.write_bytes(modified)
        result = verify(alone)
        if not result.viewed:  # the byte may be in the metadata that a viewer changes
            assert {fault.file for fault in result.faults} == {blamed}, position


@pytest.mark.parametrize("key", ["format", "previous"])
def test_a_damaged_key_blames_only_record_json(alone: Path, key: str) -> None:
    path = alone / RECORD
    path.write_text(path.read_text().replace(f'\n  "{key}":', '\n  "damaged":'))
    assert {fault.file for fault in verify(alone).faults} == {path}


def test_resealed_record_json_is_found_with_its_line(alone: Path) -> None:
    path = alone / RECORD
    path.write_text(path.read_text().replace('"changed": 1', '"changed": 7'))
    seal_again(alone)
    assert faults(alone) == [f'{RECORD}:3: modified: according to the other files, expected "changed": 1,']


def test_removed_and_added_files_are_found(alone: Path) -> None:
    (alone / REPORT).unlink()
    (alone / "more.txt").write_text("more")
    (alone / "directory").mkdir()
    (alone / "link").symlink_to("nowhere")
    added = "added after the record was closed"
    assert faults(alone) == [f"{REPORT}: removed", *(f"{name}: {added}" for name in ("directory", "link", "more.txt"))]


def test_journal_is_verified_with_its_lines(alone: Path) -> None:
    path = alone / journal.NAME
    whole = path.read_text()
    path.write_text(whole.replace('"status": "changed"', '"status": "ok"'))
    assert faults(alone) == [f"{journal.NAME}:4: modified"]
    path.write_text("".join(whole.splitlines(keepends=True)[:-2]))
    assert faults(alone) == [f"{journal.NAME}:5: modified, or the lines after it were removed"]


def test_removed_record_json_is_found_by_the_record_after_it(closed: Path) -> None:
    (closed / SEAL).unlink()
    (closed / RECORD).unlink()
    path = closed / journal.NAME
    whole = path.read_text()
    path.write_text("".join(whole.splitlines(keepends=True)[:-1]))  # as if it had never been closed
    assert faults(closed) == [f"{RECORD}: removed after {AFTER} was closed, which contains its hash"]
    done = invoke("close", closed)
    assert done.exit_code == 1
    assert "which contains its hash" in done.stderr

    path.write_text(whole)
    shutil.rmtree(closed.parent / AFTER)
    assert verify(closed).verdict == "not completely closed"


def test_forged_record_is_found_by_the_record_after_it(closed: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in (RECORD, SEAL, REPORT):
        (closed / name).unlink()
    with record.journal_of(closed) as file:
        file.append({"event": "note", "text": "all is well"})
    closing.close(closed)  # with correct hashes
    forged = Fault(closed / RECORD, 0, f"modified after {AFTER} was closed, which contains its hash")
    assert verify(closed).faults == [forged]
    assert verify(closed.parent / AFTER).faults == [forged]


def test_missing_earlier_record_is_a_note(closed: Path) -> None:
    shutil.rmtree(closed.parent / BEFORE)
    result = verify(closed)
    assert result.verdict == "intact"
    assert result.notes == [f"{NAME}: the record before it, {BEFORE}, is missing and was not compared"]


def test_open_record_is_verified_as_far_as_possible(tmp_path: Path) -> None:
    directory = small(tmp_path)
    result = verify(directory)
    assert (result.ok, result.verdict) == (True, "not closed")
    assert result.notes == [f"{directory.name}: never closed, so only its journal can be verified"]


@pytest.mark.parametrize("name", ["20300101T000000Z-practice-ffffff", "other"])
def test_copied_record_is_found(alone: Path, name: str) -> None:
    copy = alone.parent / name
    shutil.copytree(alone, copy)
    assert faults(copy) == [f"{journal.NAME}:1: belongs to the record {NAME}: renamed or copied"]
    assert verify(alone).verdict == "intact"


@pytest.mark.parametrize("name", [journal.NAME, RECORD, SEAL, REPORT])
def test_renamed_record_is_recognised_by_any_file(alone: Path, name: str) -> None:
    moved = alone.rename(alone.parent / "elsewhere")
    shutil.rmtree(moved / "sealed")
    for path in moved.iterdir():
        if path.name != name:
            path.unlink()
    assert f"{moved}: modified" in invoke("verify", moved.parent).stdout


def test_record_is_verified_from_inside(alone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(alone)
    assert verify(Path()).verdict == "intact"


def test_record_that_lost_everything_but_its_name_is_found(alone: Path) -> None:
    shutil.rmtree(alone / "sealed")
    for path in alone.iterdir():
        path.unlink()
    assert alone in record.all_of(alone.parent)
    assert faults(alone) == [f"{journal.NAME}: removed"]
    alone.rmdir()
    alone.write_text("")
    assert verify(alone).verdict != "intact"


# formats


def test_newer_format_is_not_verified(alone: Path) -> None:
    path = alone / RECORD
    path.write_text(path.read_text().replace(f'"format": {FORMAT}', f'"format": {FORMAT + 1}').replace("@", " at "))
    seal_again(alone)
    result = verify(alone)
    assert (result.ok, result.verdict) == (False, "not verified")
    (reason,) = result.unverified
    assert f"written by a newer version of runbook (format {FORMAT + 1}, supported {FORMAT})" in reason


@pytest.mark.parametrize("form", ["1", "0", '"2"', "null", "true", "2.0"])
def test_wrong_format_is_a_modification(alone: Path, form: str) -> None:
    path = alone / RECORD
    path.write_text(path.read_text().replace(f'"format": {FORMAT}', f'"format": {form}'))
    seal_again(alone)
    assert verify(alone).verdict == "modified"


# any damage


def as_directory(path: Path) -> None:
    path.unlink()
    path.mkdir()


def as_pipe(path: Path) -> None:
    path.unlink()
    os.mkfifo(path)


def as_link(path: Path) -> None:
    target = path.parent.parent / f"moved-{path.name}"
    path.rename(target)
    path.symlink_to(target)


def as_huge(path: Path) -> None:
    os.truncate(path, files.LARGEST_HASHED + 1)  # a hole, which takes no room on the disk


def with_content(content: bytes) -> Callable[[Path], None]:
    def damage(path: Path) -> None:
        path.unlink(missing_ok=True)  # a notebook is read-only
        path.write_bytes(content)

    return damage


DAMAGE: dict[str, Callable[[Path], None]] = {
    "removed": Path.unlink,
    "a directory": as_directory,
    "a pipe": as_pipe,
    "a link": as_link,
    "huge": as_huge,
    "empty": with_content(b""),
    "rubbish": with_content(bytes(range(256)) * 40),
    "not UTF-8": with_content(b'{"text": "\xff\xfe"}\n'),
    "200,000 brackets": with_content(b"[" * 200_000 + b"\n"),
    "900 nested objects": with_content(b'{"a":' * 900 + b"1" + b"}" * 900 + b"\n"),
    "a list": with_content(b"[]\n"),
    "journal and files are numbers": with_content(b'{"journal": 5, "files": 5, "format": 1}\n'),
    "NaN": with_content(b'{"seq": NaN, "event": NaN, "format": NaN}\n'),
    "a number of 10,000 digits": with_content(b'{"seq": ' + b"9" * 10_000 + b"}\n"),
    "a duplicate key": with_content(b'{"format": 1, "format": 1, "seq": 1, "seq": 1, "event": "record_opened"}\n'),
    "an empty first entry": with_content(b'{"seq": 1, "event": "record_opened", "prev": 5}\n'),
    "a path as name": with_content(b'{"previous": {"record": "../\\u0000", "sha256": ""}, "format": 1}\n'),
}


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("damage", DAMAGE)
def test_damaged_record_has_a_verdict_and_affects_no_other(closed: Path, name: str, damage: str) -> None:
    (closed / name).chmod(0o644)
    DAMAGE[damage](closed / name)
    done = invoke("verify", closed.parent)
    assert done.exit_code == 1, done.output
    assert name in done.stdout
    verdicts = dict(line.rsplit(": ", 1) for line in done.stdout.splitlines() if not line.startswith(" "))
    assert verdicts[str(closed)] in ("modified", "not verified", "not completely closed")
    assert verdicts[str(closed.parent / BEFORE)] == "intact, unsigned"
    assert str(closed.parent / AFTER) in verdicts
    assert NAME in invoke("list", closed.parent).stdout


@pytest.mark.parametrize("name", NAMES)
def test_damaged_record_does_not_prevent_closing_others(alone: Path, name: str) -> None:
    for damage in ("rubbish", "a pipe"):
        DAMAGE[damage](alone / name)
        later = small(alone.parent)
        closing.close(later)
        assert [fault for fault in verify(later).faults if fault.file.parent == later] == []


def test_unreadable_file_is_not_verified(alone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    opened = os.open

    def refuse(path: str | Path, *options: int, **more: int) -> int:
        if Path(path) == alone / NOTEBOOK:
            raise PermissionError(errno.EACCES, "Permission denied")
        return opened(path, *options, **more)

    monkeypatch.setattr(os, "open", refuse)
    result = verify(alone)
    assert (result.verdict, result.faults) == ("not verified", [])
    assert result.unverified == [f"{alone}/{NOTEBOOK}: cannot be read: Permission denied"]


def test_other_directories_are_refused(tmp_path: Path) -> None:
    with pytest.raises(RecordError, match="not a record"):
        verify(tmp_path)


Change = Callable[[dict[str, bytes]], None]


@st.composite
def changes(draw: st.DrawFn) -> Change:
    """A change of the files of a record: of bytes, of lines, or of files."""
    kind = draw(st.sampled_from(["flip", "cut", "insert", "line out", "line twice", "lines exchanged", "file"]))
    name = draw(st.sampled_from(NAMES))
    place, other = draw(st.floats(0, 1, exclude_max=True)), draw(st.floats(0, 1, exclude_max=True))
    some = draw(st.binary(min_size=1, max_size=20) | st.sampled_from([b"\n", b"{", b"[" * 3000, b"\0", b'"']))
    into = draw(st.sampled_from([*NAMES, "more", None]))

    def change(held: dict[str, bytes]) -> None:
        content = held.get(name, b"")
        at = int(place * len(content))
        lines = content.splitlines(keepends=True) or [b""]
        first, second = int(place * len(lines)), int(other * len(lines))
        if kind == "file":
            held.pop(name, None)
            if into is not None:
                held[into] = content
            return
        if kind == "flip" and content:
            content = content[:at] + bytes([content[at] ^ some[0]]) + content[at + 1 :]
        elif kind == "cut":
            content = content[:at] + content[at + len(some) :]
        elif kind == "insert":
            content = content[:at] + some + content[at:]
        elif kind == "line out":
            content = b"".join(lines[:first] + lines[first + 1 :])
        elif kind == "line twice":
            content = b"".join([*lines[: first + 1], lines[first], *lines[first + 1 :]])
        elif kind == "lines exchanged":
            lines[first], lines[second] = lines[second], lines[first]
            content = b"".join(lines)
        held[name] = content

    return change


@pytest.fixture(scope="module")
def scratch(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A directory with the name of the record, beside no other."""
    directory = tmp_path_factory.mktemp("scratch") / NAME
    directory.mkdir()
    return directory


@settings(max_examples=100, deadline=None)
@given(made=st.lists(changes(), min_size=1, max_size=3), sealed=st.booleans())
def test_no_change_is_taken_for_the_original(originals: Path, scratch: Path, made: list[Change], sealed: bool) -> None:
    original = {name: (originals / NAME / name).read_bytes() for name in files.names(originals / NAME)}
    held = dict(original)
    for change in made:
        change(held)
    if sealed and RECORD in held:
        held[SEAL] = f"{sha256(held[RECORD])}  {RECORD}\n".encode()
    shutil.rmtree(scratch)
    (scratch / "sealed").mkdir(parents=True)
    for name, content in held.items():
        (scratch / name).write_bytes(content)
    result = verify(scratch)
    if result.viewed:  # only what a viewer changes, such as the layout of the JSON
        assert json.loads(held[NOTEBOOK])["cells"] == []
        held[NOTEBOOK] = original[NOTEBOOK]
    assert result.ok is (held == original), result
    assert (result.verdict == "intact") is (held == original)


def test_record_is_intact_from_inside_its_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for number in range(3):
        closing.close(last := small(tmp_path, name=f"2026110{number}T000000Z-a-00000{number}"))
    monkeypatch.chdir(last)
    assert invoke("verify", ".").stdout == ".: intact, unsigned\n"
