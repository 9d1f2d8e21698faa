"""Each kind of damage to a record is reported once, with its file and what has happened to it."""

import json
import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from runbook._util.hashing import sha256
from runbook.engine.modes import Mode
from runbook.records import closing, files, journal, record
from runbook.records.journal import Fault, Journal
from runbook.records.record import RECORD, REPORT, SEAL
from runbook.records.statement import PROVENANCE, VERIFICATION
from runbook.records.verification import UNFINISHED, Verification, envelope_digests, neighbours, verify
from runbook.signing.envelope import Envelope
from runbook.site import settings
from tests.support.samples.attempts import NOTEBOOK, again, run
from tests.support.samples.records import begin, chapter, write
from tests.support.samples.signers import make_key

FIRST, RESUMED, CHECKED = (f"{year}0101T000000Z-practice-000000" for year in (2000, 2010, 2020))
EARLIER = f"{RESUMED}/attempts/1"
Damage = Callable[[Path], object]


@pytest.fixture(scope="module")
def originals(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Three signed records: an apply, an apply with two attempts, and a verify."""
    home = tmp_path_factory.mktemp("signed")
    (home / "settings.yml").write_text(f"signing: {{key: {make_key(home / 'key')}}}\n")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(settings.FILE, str(home / "settings.yml"))
        for name, outcome in ((FIRST, "ok"), (RESUMED, "failed")):
            run(directory := begin(home / "outputs", name=name), outcome)
            closing.close(directory)
        again(directory)
        write(directory := begin(home / "outputs", Mode.VERIFY, CHECKED), *chapter("1", "One", Mode.VERIFY, "ok"))
        closing.close(directory)
    return home / "outputs"


@pytest.fixture
def outputs(originals: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(originals, tmp_path / "outputs", copy_function=shutil.copyfile))


def faults(outputs: Path, name: str) -> list[str]:
    return [str(fault).removeprefix(f"{outputs}/") for fault in verify(outputs / name).faults]


def text(content: str) -> Damage:
    return lambda path: files.replace(path, content.encode())


def envelope(**fields: object) -> Damage:
    return lambda path: path.write_bytes(replace(Envelope.parse(path.read_bytes()), **fields).serialize())


def forged_signature(path: Path) -> None:
    (signature,) = Envelope.parse(path.read_bytes()).signatures
    envelope(signatures=(replace(signature, value=signature.value[:-1] + bytes([signature.value[-1] ^ 1])),))(path)


def directory_instead(path: Path) -> None:
    path.unlink()
    path.mkdir()


def other_outcome(path: Path) -> None:
    path.write_text(path.read_text().replace('"outcome": "', '"outcome": "not ', 1))


@pytest.mark.parametrize(
    ("file", "damage", "message"),
    [
        (f"{CHECKED}/{REPORT}", text(""), "modified"),
        (f"{CHECKED}/{REPORT}", Path.unlink, "removed"),
        (f"{CHECKED}/{REPORT}", directory_instead, "modified: not a regular file"),
        (f"{CHECKED}/extra", text(""), "added after the record was closed"),
        (f"{CHECKED}/{RECORD}", text("[]"), "modified: not a JSON object"),
        (f"{CHECKED}/{RECORD}", Path.unlink, UNFINISHED),
        (f"{CHECKED}/{RECORD}", directory_instead, "modified: "),
        (f"{CHECKED}/{SEAL}", Path.unlink, UNFINISHED),
        (f"{CHECKED}/{PROVENANCE}", Path.unlink, "removed"),
        (f"{CHECKED}/{PROVENANCE}", text("{}"), "modified: cannot be read (ValueError)"),
        (f"{CHECKED}/{PROVENANCE}", envelope(payload=b"{}"), f"modified: the statement does not match {RECORD}"),
        (f"{CHECKED}/{PROVENANCE}", envelope(payload_type="text"), f"modified: the statement does not match {RECORD}"),
        (f"{CHECKED}/{PROVENANCE}", forged_signature, "modified: the signature with SHA256:"),
        (f"{CHECKED}/{VERIFICATION}", envelope(signatures=()), f"signed with other keys than {PROVENANCE}"),
        (f"{FIRST}/{VERIFICATION}", lambda path: shutil.copy(path.with_name(PROVENANCE), path), "added after"),
        (f"{FIRST}/{PROVENANCE}", envelope(signatures=()), f"modified after {RESUMED} was closed"),
        (f"{FIRST}/{RECORD}", Path.unlink, f"removed after {RESUMED} was closed"),
        (f"{EARLIER}/{NOTEBOOK}", text(""), "modified since attempt 1"),
        (f"{EARLIER}/{SEAL}", text(""), f"modified, or {RECORD} was: the hashes differ"),
        (f"{EARLIER}/{PROVENANCE}", forged_signature, "modified since attempt 1"),
        (f"{EARLIER}/{PROVENANCE}", envelope(payload=b"{}", signatures=()), "modified since attempt 1"),
    ],
)
def test_the_first_fault_names_the_damaged_file(outputs: Path, file: str, damage: Damage, message: str) -> None:
    damage(outputs / file)
    first, *others = faults(outputs, file.partition("/")[0])
    assert first.startswith(f"{file}: {message}")
    assert all(other.startswith(f"{file}: ") for other in others)


def test_a_seal_that_differs_may_be_the_fault_of_either_file(outputs: Path) -> None:
    (outputs / CHECKED / SEAL).write_text("")
    assert faults(outputs, CHECKED) == [f"{CHECKED}/{RECORD}: modified, or {SEAL} was: the hashes differ"]


@pytest.mark.parametrize("place", [CHECKED, EARLIER])
def test_an_edit_of_record_json_is_found_with_its_line(outputs: Path, place: str) -> None:
    path = outputs / place / RECORD
    other_outcome(path)
    line = path.read_text().partition('"not ')[0].count("\n") + 1
    assert faults(outputs, place.partition("/")[0])[0].startswith(f"{place}/{RECORD}:{line}: modified: according to")


def test_statements_are_verified_although_record_json_was_edited(outputs: Path) -> None:
    other_outcome(outputs / CHECKED / RECORD)
    forged_signature(outputs / CHECKED / PROVENANCE)
    assert [fault.file.name for fault in verify(outputs / CHECKED).faults] == [RECORD, PROVENANCE]


def test_a_hash_that_was_edited_in_record_json_is_blamed_on_that_file(outputs: Path) -> None:
    path = outputs / CHECKED / RECORD
    path.write_text(path.read_text().replace(json.loads(path.read_text())["files"][REPORT], "0" * 64))
    assert [fault.file.name for fault in verify(outputs / CHECKED).faults] == [RECORD]


def test_files_of_a_closed_record_betray_a_journal_that_lost_its_end(outputs: Path) -> None:
    (outputs / CHECKED / RECORD).unlink()
    path = outputs / CHECKED / journal.NAME
    path.write_text("".join(path.read_text().splitlines(keepends=True)[:-1]))
    message = "added, or the end of the journal was removed"
    assert set(faults(outputs, CHECKED)) == {
        f"{CHECKED}/{name}: {message}" for name in (SEAL, REPORT, PROVENANCE, VERIFICATION)
    }


def test_a_missing_record_is_a_fault_only_while_an_older_one_remains(outputs: Path) -> None:
    shutil.rmtree(outputs / RESUMED)
    message = f"removed: {CHECKED} was closed after it, and older records are still there"
    assert faults(outputs, CHECKED) == [f"{RESUMED}: {message}"]
    shutil.rmtree(outputs / FIRST)
    assert verify(outputs / CHECKED).verdict == "intact"


def test_a_record_is_compared_with_the_hash_in_the_next_one(outputs: Path) -> None:
    other_outcome(outputs / RESUMED / RECORD)
    assert faults(outputs, CHECKED) == [
        f"{RESUMED}/{RECORD}: modified after {CHECKED} was closed, which contains its hash"
    ]


def test_a_copy_is_found_by_its_name_and_noted_by_the_original(outputs: Path) -> None:
    shutil.copytree(outputs / CHECKED, outputs / (copy := CHECKED.replace("2020", "2030")))
    assert faults(outputs, copy) == [f"{copy}/{journal.NAME}:1: belongs to the record {CHECKED}: renamed or copied"]
    (note,) = verify(outputs / CHECKED).notes
    assert note.startswith(f"{CHECKED}: {RESUMED} is also the record before {copy}")


def test_an_intact_record_has_its_signature_its_neighbours_and_no_notes(originals: Path) -> None:
    result = verify(originals / RESUMED)
    assert (result.verdict, result.notes, len(result.signatures)) == ("intact", [], 1)
    assert neighbours(originals / RESUMED) == [originals / FIRST / RECORD, originals / CHECKED / RECORD]


def test_an_envelope_that_cannot_be_parsed_has_only_its_own_hash(outputs: Path) -> None:
    (outputs / FIRST / PROVENANCE).write_text("{}")
    assert (envelope_digests(outputs / FIRST), envelope_digests(outputs)) == ([sha256(b"{}")], [])


@pytest.mark.parametrize(
    ("messages", "unverified", "verdict"),
    [
        ([UNFINISHED], [], "not completely closed"),
        ([UNFINISHED], ["unreadable"], "modified"),
        ([UNFINISHED, "removed"], [], "modified"),
        ([], ["unreadable"], "not verified"),
    ],
)
def test_a_kill_excuses_a_record_only_if_all_else_is_intact(
    messages: list[str], unverified: list[str], verdict: str
) -> None:
    result = Verification(Path(), True, [Fault(Path(), 0, message) for message in messages], unverified)
    assert (result.verdict, result.ok) == (verdict, False)


def test_an_apply_is_compared_with_the_plan_that_it_names(outputs: Path) -> None:
    def apply_of(plan: str, digest: str) -> Verification:
        directory = begin(outputs)
        path = directory / journal.NAME
        opened = {name: value for name, value in journal.read(path)[0].items() if name not in ("seq", "prev")}
        path.write_text("")
        write(directory, opened | {"plan": {"record": plan, "sha256": digest}})
        closing.close(directory)
        return verify(directory)

    assert apply_of(FIRST, sha256((outputs / FIRST / RECORD).read_bytes())).verdict == "intact"
    assert [fault.file for fault in apply_of(FIRST, "0" * 64).faults] == [outputs / FIRST / RECORD]
    assert "its reviewed plan, elsewhere, is not beside it" in apply_of("elsewhere", "0" * 64).notes[0]


# the chain of a journal


def chain(path: Path, *edits: int | bytes) -> list[str]:
    """Write six lines, keep those whose numbers are given among other text, and return the faults."""
    with Journal(path) as file:
        for _ in range(6):
            file.append({"event": "note"})
    lines = path.read_bytes().splitlines(keepends=True)
    path.write_bytes(b"".join(lines[edit - 1] if isinstance(edit, int) else edit for edit in edits))
    return [f"{fault.line}: {fault.message}" for fault in journal.verify(path)]


NO_ENTRY = "modified: not an entry, and no torn_line entry accounts for it"


@pytest.mark.parametrize(
    ("edits", "expected"),
    [
        ((), []),
        ((1, 3), ["1: line 2 was removed after it"]),
        ((1, 2, 6), ["2: lines 3 to 5 were removed after it"]),
        ((1, 2, 2), ["2: lines were inserted after it"]),
        ((1, 2, 3, 1), ["3: lines were inserted after it"]),
        ((2,), ["1: the lines before it were removed"]),
        ((2, 4), ["1: modified"]),
        ((1, b'{"seq": "2", "event": "note"}\n'), [f"2: {NO_ENTRY}"]),
        ((1, b'{"seq": 2}\n'), [f"2: {NO_ENTRY}"]),
        ((1, b"{\n", b'{"seq": 3, "event": "note", "line": 2}\n'), [f"2: {NO_ENTRY}"]),
        ((1, b"{\n", b'{"seq": 3, "event": "torn_line", "line": 1}\n'), [f"2: {NO_ENTRY}"]),
        ((1, 2, b'{"s'), ["3: torn: 3 bytes without a newline, as after a power loss"]),
    ],
)
def test_a_broken_chain_is_reported_where_it_breaks(
    tmp_path: Path, edits: tuple[int | bytes, ...], expected: list[str]
) -> None:
    assert chain(tmp_path / journal.NAME, *edits) == expected


def test_a_record_that_was_never_closed_notes_its_torn_line(tmp_path: Path) -> None:
    directory = begin(tmp_path)
    with (directory / journal.NAME).open("a") as file:
        file.write("{")
    result = verify(directory)
    assert (result.verdict, len(result.notes)) == ("not closed", 2)
    assert record.name_of(directory) in result.notes[0]
    assert "torn: 1 bytes" in result.notes[1]


def test_an_intact_chain_that_names_no_record_is_a_fault(tmp_path: Path) -> None:
    directory = begin(tmp_path, name=FIRST)
    (directory / journal.NAME).write_text("")
    write(directory, {"event": "note"})
    assert faults(tmp_path, FIRST) == [f"{FIRST}/{journal.NAME}:1: does not name its record"]
