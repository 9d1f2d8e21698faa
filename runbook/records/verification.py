"""Verification: find the files and lines of a record that were modified since it was written.

The content of a record is not trusted: a missing, damaged or replaced file leads to a verdict on the record, never to
an exception.
"""

import contextlib
import os
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from itertools import zip_longest
from pathlib import Path
from typing import Any

from runbook._util.hashing import sha256
from runbook.errors import RecordError
from runbook.records import attempts, fast_json, files, journal, record, record_json, sealed, viewing
from runbook.records.journal import MALFORMED, Fault, ParsedJournal
from runbook.records.record import FORMAT, RECORD, REPORT, SEAL
from runbook.records.statement import PROVENANCE, STATEMENTS, VERIFICATION, has_statements, of_content
from runbook.signing.envelope import IN_TOTO, Envelope, EnvelopeSignature

UNFINISHED = "missing: removed, or the rollout was killed while it closed the record"

Chain = Mapping[str, Mapping[str, Any] | None]
"""Maps the name of each record to the name and hashes of the record that was closed before it.

An earlier attempt has a link of its own, as `NAME/attempts/N`.
"""


@dataclass
class Verification:
    """The result of a verification.

    `faults` lists modifications, `unverified` what could not be verified, and `notes` limits of the verification, such
    as a missing earlier record. `signatures` are those that match the record, which ended at `finished`; whether their
    keys are trusted is not decided here. `closed` is False for a record without `record.json`.
    """

    directory: Path
    closed: bool
    faults: list[Fault] = field(default_factory=list)
    unverified: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    signatures: tuple[EnvelopeSignature, ...] = ()
    finished: datetime | None = None
    earlier: set[Path] = field(default_factory=set)
    """The files that earlier attempts left, as their `record.json` lists them."""
    listed: set[str] = field(default_factory=set)
    """The names of the files in `record.json`."""
    viewed: dict[Path, bytes] = field(default_factory=dict)
    """The recorded content of each notebook that a viewer has saved again."""
    restorable: dict[Path, bytes] = field(default_factory=dict)
    """The sealed bytes of each notebook that was edited or removed."""

    @property
    def ok(self) -> bool:
        """Whether no modification was found and everything could be verified."""
        return not self.faults and not self.unverified

    @property
    def interrupted(self) -> bool:
        """Whether the rollout may have been killed while it closed the record, and nothing else is wrong."""
        return not self.unverified and {fault.message for fault in self.faults} == {UNFINISHED}

    @property
    def verdict(self) -> str:
        """The result in words, such as `intact`, `modified` or `not closed`."""
        if self.interrupted:
            return "not completely closed"
        if self.faults:
            return "modified"
        if self.unverified:
            return "not verified"
        return "intact" if self.closed else "not closed"

    def list_files(self) -> list[str]:
        """Return the names of the files that belong to the record, and not to a viewer."""
        earlier = {path.relative_to(self.directory).as_posix() for path in self.earlier}
        return viewing.list_own_files(self.directory, self.listed | earlier)

    @contextlib.contextmanager
    def reading(self, path: Path) -> Iterator[None]:
        """Catch errors from reading `path` in the `with` block, and add them to the result. An error ends the block."""
        try:
            yield
        except FileNotFoundError:
            self.faults.append(Fault(path, 0, "removed"))
        except files.NotAFile as error:
            self.faults.append(Fault(path, 0, f"modified: {error.message.removeprefix(f'{path}: ')}"))
        except RecordError as error:
            self.unverified.append(error.message)
        except MALFORMED as error:
            self.faults.append(Fault(path, 0, f"modified: cannot be read ({type(error).__name__})"))


def verify(directory: Path, chain: Chain | None = None) -> Verification:
    """Verify a record: the chain of its journal, the hashes of all files, the statements and their signatures, its
    name, and the records closed before and after it.

    `chain` is the result of `chain_in` for the directory that contains the record, if it was already read.

    Raises RecordError if the directory is not a record.
    """
    if not record.is_record(directory):
        raise RecordError(f"{directory}: not a record, it has no {journal.NAME}", "name a directory below outputs/")
    result = Verification(directory, closed=os.path.lexists(directory / RECORD))
    chain = chain_in(record.parent_of(directory)) if chain is None else chain
    path = directory / journal.NAME
    with result.reading(path):
        text = files.read(path)
        parsed = ParsedJournal(text)
        if attempts.is_just_started(text):
            result.closed = False
        for number, earlier in enumerate(attempts.journals(text), 1):
            with result.reading(attempts.place(directory, RECORD, number)):
                result.earlier |= _verify_attempt(result, number, earlier, chain)
        if result.closed:
            with result.reading(directory / RECORD):
                _verify_closed(result, parsed, chain)
        else:
            _verify_open(result, parsed, chain)
        _verify_name(result, parsed)
    result.notes = list(dict.fromkeys(result.notes))  # several attempts may have the same link
    return result


def is_modified(directory: Path) -> bool:
    """Return whether what a reader takes from a closed record was modified: `record.json`, or the journal.

    It compares two hashes, and calls `verify` only if they differ.
    """
    with contextlib.suppress(OSError, RecordError, *MALFORMED):
        data = files.read(directory / RECORD)
        is_sealed = record_json.seal(data) == files.read(directory / SEAL)
        if is_sealed and fast_json.loads(data)["files"][journal.NAME] == files.digest(directory / journal.NAME):
            return False
    return (
        record.is_record(directory) and os.path.lexists(directory / RECORD) and verify(directory).verdict == "modified"
    )


def neighbours(directory: Path) -> list[Path]:
    """Return the paths of `record.json` of the other records beside this one."""
    parent = record.parent_of(directory)
    return [path / RECORD for path in record.all_of(parent) if path.name != record.name_of(directory)]


def _verify_name(result: Verification, parsed: ParsedJournal) -> None:
    name = record.name_of(result.directory)
    opened = (entry for entry in parsed.entries if entry["event"] == "record_opened")
    recorded = next(opened, {}).get("record")
    if recorded != name and (recorded is not None or not result.faults):
        message = f"belongs to the record {recorded}: renamed or copied" if recorded else "does not name its record"
        result.faults.append(Fault(result.directory / journal.NAME, 1, message))


def _verify_open(result: Verification, parsed: ParsedJournal, chain: Chain) -> None:
    """Check the journal of a record without `record.json`, and why it lacks one. Add faults and notes to `result`."""
    directory, path, text = result.directory, result.directory / journal.NAME, parsed.text
    torn = journal.torn_end(path, text)
    result.faults += [fault for fault in journal.faults_of(path, parsed) if fault not in torn]
    links = later(directory, chain).items()
    if successors := [other for other, link in links if _find_attempt_by_hash(directory, link["sha256"]) == directory]:
        message = f"removed after {min(successors)} was closed, which contains its hash"
        result.faults.append(Fault(directory / RECORD, 0, message))
    elif attempts.is_just_started(text):  # the files that closed the attempt before were verified with it
        pass
    elif any(entry["event"] == "record_closed" for entry in journal.entries(text[attempts.last_start(text) :])):
        result.faults.append(Fault(directory / RECORD, 0, UNFINISHED))
    else:  # both files are written after the last entry of the journal
        message = "added, or the end of the journal was removed"
        result.faults += [
            Fault(directory / name, 0, message)
            for name in (SEAL, REPORT, *STATEMENTS)
            if os.path.lexists(directory / name)
        ]
    moved = (directory / name for name in result.list_files() if name.startswith(f"{attempts.DIRECTORY}/"))
    result.faults += [Fault(path, 0, "added") for path in moved if path not in result.earlier]
    if not result.faults:
        result.notes.append(f"{record.name_of(directory)}: never closed, so only its journal can be verified")
        result.notes += [f"{fault.file.name} line {fault.line}: {fault.message}" for fault in torn]


def _verify_attempt(result: Verification, number: int, text: bytes, chain: Chain) -> set[Path]:
    """Verify the files that an earlier attempt left, add faults to `result`, and return the files' paths.

    `text` is the content that the journal had then.
    """
    directory = result.directory
    path, seal = (attempts.place(directory, name, number) for name in (RECORD, SEAL))
    data = files.read(path)
    content = fast_json.loads(data)
    hashes, paths = {}, {path, seal}
    for name, recorded in content["files"].items():
        own = attempts.place(directory, name, number)
        paths.add(own)
        hashes[name] = recorded
        with result.reading(own):
            if (sha256(text) if name == journal.NAME else _hash_file(result, own, recorded)) != recorded:
                result.faults.append(Fault(own, 0, f"modified since attempt {number}"))
    derived = _derive_record_json(directory, ParsedJournal(text), hashes, content["previous"])
    if difference := _find_first_difference(path, data, derived):
        result.faults.append(difference)
    elif not derived:
        result.faults.append(Fault(path, 0, "modified: does not match the journal"))
    with result.reading(seal):
        if files.read(seal) != record_json.seal(data):
            result.faults.append(Fault(seal, 0, f"modified, or {RECORD} was: the hashes differ"))
    for name, payload in of_content(content, data).items():
        own = attempts.place(directory, name, number)
        paths.add(own)
        with result.reading(own):
            envelope = Envelope.parse(files.read(own))
            if (envelope.payload, envelope.payload_type) != (payload, IN_TOTO) or envelope.invalid():
                result.faults.append(Fault(own, 0, f"modified since attempt {number}"))
    _verify_previous(result, content["previous"], chain)
    return paths


def _verify_closed(result: Verification, parsed: ParsedJournal, chain: Chain) -> None:
    """Verify a closed record's files, seal, statements and links to other records. Add the outcome to `result`."""
    directory, path = result.directory, result.directory / RECORD
    data = files.read(path)
    content = _parse_json(data)
    if not isinstance(content, dict):
        lines = journal.faults_of(directory / journal.NAME, parsed)
        result.faults += [*lines, Fault(path, 0, "modified: not a JSON object")]
        return
    seal = None
    if os.path.lexists(directory / SEAL):
        with result.reading(directory / SEAL):
            seal = files.read(directory / SEAL)
    else:
        result.faults.append(Fault(directory / SEAL, 0, UNFINISHED))
    with result.reading(directory):
        hashes, faults = _compare_files(result, content, parsed)
        newer = type(content.get("format")) is int and content["format"] > FORMAT
        derived = b"" if newer else _derive_record_json(directory, parsed, hashes, content.get("previous"))
        difference = _find_first_difference(path, data, derived)
        if difference and (not faults or seal == record_json.seal(derived)):
            faults = [difference]  # the other files are unchanged
        elif seal is not None and seal != record_json.seal(data):
            faults.append(Fault(path, 0, f"modified, or {SEAL} was: the hashes differ"))
        elif not derived and not newer and not faults:
            faults.append(Fault(path, 0, "modified: does not match the journal"))
        result.faults += faults
        if newer:
            message = f"{path}: written by a newer version of runbook (format {content['format']}, supported {FORMAT})"
            result.unverified.append(f"{message}: verify it with that version")
        elif faults == [difference] and "previous" in content:  # the other files do not give that link
            _verify_statements(result, fast_json.loads(derived), derived)
        elif seal in (None, record_json.seal(data)):
            _verify_statements(result, content, data)
    if seal in (None, record_json.seal(data)):
        _verify_previous(result, content.get("previous"), chain)
        _verify_plan(result, content.get("plan"))
    for other, link in later(directory, chain).items():
        _verify_link(result, directory, other, link)


def _compare_files(
    result: Verification, content: Mapping[str, Any], parsed: ParsedJournal
) -> tuple[dict[str, str], list[Fault]]:
    """Return the hash of each file of the record, and the faults found by comparing them with `record.json`.

    Sets `result.listed`. For an unreadable file, the error goes to `result`, and the hash is the recorded one.
    """
    directory = result.directory
    recorded = content.get("files")
    recorded = recorded if isinstance(recorded, dict) else {}
    last = content["journal"].get("last") if isinstance(content.get("journal"), dict) else None
    hashes: dict[str, str] = {}
    faults = journal.faults_of(directory / journal.NAME, parsed, last)
    others = {RECORD, SEAL}
    if has_statements(content) or "format" not in content:  # without that key, record.json itself is damaged
        others.update(STATEMENTS)
    result.listed = set(recorded)
    present = [name for name in viewing.list_own_files(directory, recorded) if name not in others]
    faults += [Fault(directory / name, 0, "removed") for name in recorded if name not in present]
    for name in present:
        path, expected = directory / name, recorded.get(name)
        hashes[name] = expected or ""
        with result.reading(path) if expected else contextlib.suppress(RecordError, OSError):
            hashes[name] = sha256(parsed.text) if name == journal.NAME else _hash_file(result, path, expected)
        if expected is None:
            faults.append(Fault(path, 0, "added after the record was closed"))
        elif hashes[name] != expected and path not in {fault.file for fault in faults}:
            faults.append(Fault(path, 0, "modified"))
    _find_restorable(result, recorded, faults)
    return hashes, faults


def _find_restorable(result: Verification, recorded: Mapping[str, Any], faults: list[Fault]) -> None:
    """Add to `result` each notebook with a fault whose sealed bytes are intact, and a note on how to restore it."""
    directory, faulty = result.directory, {fault.file for fault in faults}
    for name, digest in recorded.items():
        path = directory / name
        if path.suffix != ".ipynb" or path not in faulty:
            continue
        is_inside = Path(os.path.realpath(path.parent)).is_relative_to(os.path.realpath(directory))
        if is_inside and (content := sealed.read(directory, str(digest))):
            result.restorable[path] = content
            command = f"runbook record restore-notebooks {shlex.quote(str(directory))}"
            result.notes.append(f"{name} is only a copy, and its sealed bytes are intact; run: {command}")


def _hash_file(result: Verification, path: Path, recorded: str | None) -> str:
    """Return a file's hash. If a viewer only saved a notebook again, return `recorded`, and note it in `result`."""
    digest = files.digest(path)
    if recorded is None or digest == recorded:
        return digest
    content = viewing.recover_notebook(path, recorded)
    if content is None:
        return digest
    result.viewed[path] = content
    name = f"{record.name_of(result.directory)}/{path.relative_to(result.directory)}"
    result.notes.append(f"{name}: saved again by a viewer; its sources and outputs are unchanged")
    return recorded


def _derive_record_json(directory: Path, parsed: ParsedJournal, hashes: Mapping[str, str], previous: object) -> bytes:
    """Return the content of `record.json` as derived from the other files; empty if they are damaged."""
    try:
        return record_json.derive(record.history_from(directory, parsed.entries), parsed.text, hashes, previous)
    except (RecordError, *MALFORMED):
        return b""


def _find_first_difference(path: Path, data: bytes, derived: bytes) -> Fault | None:
    """Return a fault for the first line in which `data` differs from `derived`; None if none does, or that is empty."""
    if derived in (b"", data):
        return None
    lines = zip_longest(data.split(b"\n"), derived.split(b"\n"), fillvalue=b"the end")
    for number, (line, expected) in enumerate(lines, 1):
        if line != expected:
            return Fault(path, number, f"modified: according to the other files, expected {expected.decode().strip()}")
    return None


def _verify_statements(result: Verification, content: Mapping[str, Any], data: bytes) -> None:
    """Check the statements against `record.json`, and their signatures. Store faults, signatures and time in `result`.

    `data` is the text of `record.json`, and `content` the same, parsed.
    """
    directory, verified = result.directory, {}
    expected = of_content(content, data)
    for name in STATEMENTS if expected else ():
        path = directory / name
        if name not in expected and not os.path.lexists(path):
            continue
        with result.reading(path):
            envelope = Envelope.parse(files.read(path))
            if name not in expected:
                result.faults.append(Fault(path, 0, "added after the record was closed"))
            elif (envelope.payload, envelope.payload_type) != (expected[name], IN_TOTO):
                result.faults.append(Fault(path, 0, f"modified: the statement does not match {RECORD}"))
            elif invalid := envelope.invalid():
                message = f"modified: the signature with {invalid[0].key.fingerprint} does not match the statement"
                result.faults.append(Fault(path, 0, message))
            else:
                verified[name] = envelope.signatures
    if len({frozenset(signature.key for signature in signatures) for signatures in verified.values()}) > 1:
        message = f"signed with other keys than {PROVENANCE}: a signature was removed, or `record sign` was interrupted"
        result.faults.append(Fault(directory / VERIFICATION, 0, message))
    result.signatures = verified.get(PROVENANCE, ())
    result.finished = datetime.fromisoformat(content["finished"])


def chain_in(outputs: Path) -> Chain:
    """Return each record's link to its predecessor (name and hashes), by record name; None if it has no link."""
    chain: dict[str, Mapping[str, Any] | None] = {}
    for directory in record.all_of(outputs):
        chain[directory.name] = None
        for place in (directory, *attempts.directories(directory)):
            with contextlib.suppress(RecordError, OSError):  # damaged records are reported when they are verified
                match _parse_json(files.read(place / RECORD)):
                    case {"previous": {"record": str(), "sha256": str()} as previous}:
                        chain[place.relative_to(outputs).as_posix()] = previous
    return chain


def later(directory: Path, chain: Chain) -> dict[str, Mapping[str, Any]]:
    """Return the links that point to this record, by the name of the later record that contains each link."""
    name = record.name_of(directory)
    return {other: link for other, link in chain.items() if link and link["record"] == name and other != name}


def _verify_previous(result: Verification, previous: Any, chain: Chain) -> None:
    """Check the link to the record that was closed before this one. Add faults and notes to `result`."""
    name = record.name_of(result.directory)
    match previous:
        case {"record": str(earlier), "sha256": str()}:
            try:
                _verify_link(result, record.parent_of(result.directory) / earlier, name, previous)
            except FileNotFoundError, ValueError:
                _report_missing(result, earlier, chain)
            except RecordError as error:
                result.notes.append(f"{name}: the record before it was not compared: {error.message}")
            same_link = (other for other, link in chain.items() if link and link["sha256"] == previous["sha256"])
            if siblings := [other for other in same_link if other.partition("/")[0] != name]:
                message = (
                    f"{earlier} is also the record before {siblings[0]}: both were closed at once, or one was added"
                )
                result.notes.append(f"{name}: {message}")


def _verify_plan(result: Verification, plan: Any) -> None:
    """Check the link from an apply to its reviewed plan. Add a fault to `result`, or a note if the plan is absent."""
    name = record.name_of(result.directory)
    match plan:
        case {"record": str(reviewed), "sha256": str()}:
            try:
                _verify_link(result, record.parent_of(result.directory) / reviewed, name, plan)
            except FileNotFoundError, ValueError, RecordError:
                result.notes.append(f"{name}: its reviewed plan, {reviewed}, is not beside it and was not compared")


def _verify_link(result: Verification, directory: Path, later: str, link: Mapping[str, Any]) -> None:
    """Add a fault to `result` unless a record, or an attempt of it, has the hashes in the `link` from `later`."""
    message = f"modified after {later} was closed, which contains its hash"
    place = _find_attempt_by_hash(directory, link["sha256"])
    if files.digest(place / RECORD) != link["sha256"]:
        result.faults.append(Fault(directory / RECORD, 0, message))
    elif (envelope := link.get("envelope")) and not had_envelope(place, envelope):
        result.faults.append(Fault(place / PROVENANCE, 0, message))


def _find_attempt_by_hash(directory: Path, digest: str) -> Path:
    """Return the directory of the earlier attempt whose `record.json` has this hash; otherwise that of the record."""
    for place in attempts.directories(directory):
        with contextlib.suppress(RecordError, OSError):  # reported when the attempt is verified
            if files.digest(place / RECORD) == digest:
                return place
    return directory


def _report_missing(result: Verification, earlier: str, chain: Chain) -> None:
    """Add to `result` that the previous record is missing: a fault if older records still exist, else a note."""
    name = record.name_of(result.directory)
    if any(other < earlier for other in chain):
        message = f"removed: {name} was closed after it, and older records are still there"
        result.faults.append(Fault(record.parent_of(result.directory) / earlier, 0, message))
    else:
        result.notes.append(f"{name}: the record before it, {earlier}, is missing and was not compared")


def had_envelope(directory: Path, digest: object) -> bool:
    """Return whether a record's statement file has this hash now, or had it before further signatures were added."""
    with contextlib.suppress(RecordError, OSError):
        if sha256(files.read(directory / PROVENANCE)) == digest:  # as a rule, no signature was added since
            return True
    return digest in envelope_digests(directory)


def envelope_digests(directory: Path) -> list[str]:
    """Return the hashes of a record's envelope: unsigned, then after each signature; none if it is missing."""
    try:
        data = files.read(directory / PROVENANCE)
    except RecordError, OSError:
        return []
    try:
        return Envelope.parse(data).digests()
    except ValueError:
        return [sha256(data)]


def _parse_json(data: bytes) -> object:
    """Return the parsed JSON; None if the text is not valid JSON, not UTF-8, or nested more deeply than any record."""
    try:
        return fast_json.loads(data)
    except ValueError, RecursionError:
        return None
