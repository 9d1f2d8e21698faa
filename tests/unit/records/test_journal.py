"""The journal: chained lines, several writers, power losses, and modifications that are found."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from runbook._util.hashing import sha256
from runbook.errors import RecordError
from runbook.records import journal
from runbook.records.journal import GENESIS, Fault, Journal, Tail, read, verify

WRITER = """
import itertools, sys
from pathlib import Path
from runbook.records.journal import Journal
count = itertools.count() if sys.argv[3] == "forever" else range(int(sys.argv[3]))
with Journal(Path(sys.argv[1])) as file:
    for number in count:
        file.append({"event": "note", "by": sys.argv[2], "number": number, "text": "x" * 200})
        print(number, flush=True)
"""


def writer(path: Path, name: str, count: int | str) -> subprocess.Popen[str]:
    command = [sys.executable, "-c", WRITER, str(path), name, str(count)]
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)


def add(path: Path, **event: object) -> journal.Entry:
    with Journal(path) as file:
        return file.append({"event": "note", **event})


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / journal.NAME


@pytest.fixture
def written(path: Path) -> list[bytes]:
    """The lines of a journal with five entries."""
    for number in range(5):
        add(path, number=number, text="ü\u2028\r\n")
    return path.read_bytes().split(b"\n")[:-1]


def test_each_line_has_its_number_and_the_hash_of_the_line_before(path: Path, written: list[bytes]) -> None:
    entries = read(path)
    assert [entry["seq"] for entry in entries] == [1, 2, 3, 4, 5]
    assert [entry["prev"] for entry in entries] == [GENESIS, *map(sha256, written[:-1])]
    assert [entry["text"] for entry in entries] == ["ü\u2028\r\n"] * 5
    assert verify(path) == []
    assert verify(path, sha256(written[-1])) == []


def test_append_returns_the_entry(path: Path) -> None:
    entry = add(path, at=Path("/etc"))
    assert json.loads(path.read_bytes()) == {**entry, "at": "/etc"}


def test_several_processes_write_one_chain(path: Path) -> None:
    writers = [writer(path, name, 40) for name in "ab"]
    assert [process.wait() for process in writers if process.communicate()] == [0, 0]
    assert verify(path) == []
    for name in "ab":
        assert [entry["number"] for entry in read(path) if entry["by"] == name] == list(range(40))


def test_entries_of_a_killed_process_are_on_the_disk(path: Path) -> None:
    killed = writer(path, "a", "forever")
    assert killed.stdout is not None
    reported = [int(killed.stdout.readline()) for _ in range(20)]
    killed.send_signal(signal.SIGKILL)
    reported += map(int, killed.communicate()[0].split())
    add(path, number="after")
    numbers = [entry["number"] for entry in read(path) if entry["event"] == "note"]
    assert numbers[:-1] == list(range(len(numbers) - 1))
    assert len(numbers) - 1 >= len(reported)
    assert verify(path) == []


@pytest.mark.parametrize("torn", [b'{"seq": 6, "ti', b"\0" * 4096, b'{"seq": 6, "text": "\xc3'])
def test_torn_last_line_is_kept_and_accounted_for(path: Path, written: list[bytes], torn: bytes) -> None:
    with path.open("ab") as file:
        file.write(torn)
    assert verify(path) == [Fault(path, 6, f"torn: {len(torn)} bytes without a newline, as after a power loss")]
    add(path)
    lines = path.read_bytes().split(b"\n")
    assert lines[:6] == [*written, torn]
    notice, after = (json.loads(line) for line in lines[6:8])
    assert (notice["event"], notice["line"]) == ("torn_line", 6)
    assert (notice["bytes"], notice["prev"], notice["before"]) == (len(torn), sha256(torn), sha256(written[-1]))
    assert after["seq"] == 8
    assert [entry["seq"] for entry in read(path)] == [1, 2, 3, 4, 5, 7, 8]
    assert verify(path) == []


def test_line_that_only_lost_its_newline_is_not_torn(path: Path, written: list[bytes]) -> None:
    path.write_bytes(b"\n".join(written))
    assert add(path)["seq"] == 6
    assert verify(path) == []


@pytest.mark.parametrize("torn", [b"", b'{"seq": 6, "ti'])
def test_every_modified_byte_is_found_in_its_line(path: Path, written: list[bytes], torn: bytes) -> None:
    if torn:
        path.write_bytes(path.read_bytes() + torn)
        add(path)
    whole = path.read_bytes()
    last = sha256(whole.splitlines()[-1])
    assert verify(path, last, whole) == []
    for position, byte in enumerate(whole):
        modified = bytearray(whole)
        modified[position] = byte ^ 1
        lines = [fault.line for fault in verify(path, last, bytes(modified))]
        if byte == ord("\n"):  # two lines became one
            assert lines, position
        else:
            assert lines == [whole[:position].count(b"\n") + 1], position


@pytest.mark.parametrize(
    ("order", "faults"),
    [
        pytest.param([0, 1, 3, 4], [(2, "line 3 was removed after it")], id="a line removed"),
        pytest.param([0, 4], [(1, "lines 2 to 4 were removed after it")], id="three lines removed"),
        pytest.param([1, 2, 3, 4], [(1, "the lines before it were removed")], id="the first line removed"),
        pytest.param([0, 1, 2, 3], [(4, "modified, or the lines after it were removed")], id="the last line removed"),
        pytest.param([0, 2, 1, 3, 4], [(3, "modified")], id="two lines exchanged"),
        pytest.param([0, 1, 1, 2, 3, 4], [(2, "lines were inserted after it")], id="a line inserted"),
    ],
)
def test_moved_lines_are_found(
    path: Path, written: list[bytes], order: list[int], faults: list[tuple[int, str]]
) -> None:
    path.write_bytes(b"".join(written[index] + b"\n" for index in order))
    assert [(fault.line, fault.message) for fault in verify(path, sha256(written[-1]))] == faults


def test_line_that_is_no_entry_is_found(path: Path, written: list[bytes]) -> None:
    path.write_bytes(b"\n".join([*written[:2], b"nothing", *written[3:], b""]))
    assert verify(path) == [Fault(path, 3, "modified: not an entry, and no torn_line entry accounts for it")]


def test_truncated_journal_is_not_continued(path: Path) -> None:
    with Journal(path) as file:
        file.append({"event": "note"})
        os.truncate(path, 10)
        with pytest.raises(RecordError, match="the journal was truncated"):
            file.append({"event": "note"})
    assert path.stat().st_size == 10


def test_errors_name_the_file_and_the_reason(tmp_path: Path) -> None:
    with Journal(Path("/dev/full")) as file, pytest.raises(RecordError, match=r"/dev/full: .*No space left"):
        file.append({"event": "note"})
    with pytest.raises(RecordError, match=r"missing/journal.jsonl: cannot write the journal: No such file"):
        Journal(tmp_path / "missing" / "journal.jsonl")


@pytest.mark.parametrize("text", [b"", b"\n", b"A", b"A\n", b"\nA\nB\n", b"A\n{\n\nB\n[]\n", b"A\nB\nA"])
def test_entries_can_be_read_from_the_end(text: bytes) -> None:
    text = text.replace(b"A", b'{"seq": 1, "event": "a"}').replace(b"B", b'{"seq": 2, "event": "b"}')
    assert list(journal.backwards(text)) == journal.entries(text)[::-1]


def test_tail_returns_each_complete_line_once(path: Path) -> None:
    tail = Tail(path)
    assert tail.read() == []
    add(path, number=1)
    assert [entry["number"] for entry in tail.read()] == [1]
    assert tail.read() == []
    add(path, number=2)
    with path.open("ab") as unfinished:
        unfinished.write(b'{"seq": 3, "ev')
    assert [entry["number"] for entry in tail.read()] == [2]
    with path.open("ab") as unfinished:
        unfinished.write(b'ent": "note"}\n')
    assert [entry["seq"] for entry in tail.read()] == [3]
