"""Statements and signatures of records: their content, who can verify them, and that every modification is found."""

import json
import os
import random
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from google.protobuf import json_format
from in_toto_attestation.predicates.provenance.v1 import provenance_pb2
from in_toto_attestation.v1 import statement_pb2
from in_toto_attestation.v1.statement import Statement

from runbook.cli import main
from runbook.engine.modes import Mode
from runbook.records import closing, files, journal, record, statement
from runbook.records.record import RECORD
from runbook.records.statement import PROVENANCE, VERIFICATION
from runbook.records.verification import chain_in, verify
from runbook.run import anchors
from runbook.signing import keys
from runbook.signing.envelope import Envelope
from runbook.site import settings
from tests.support.doubles.timestamp_authority import serving
from tests.support.needs import needs_program
from tests.support.samples.records import full, invoke, small
from tests.support.samples.signers import allow, make_key

DOCUMENT = Path(__file__).parents[3] / "docs" / "record-format.md"
MUTATIONS = 1000


def content_of(path: Path) -> Any:
    return json.loads(Envelope.parse(path.read_bytes()).payload)


@pytest.fixture(scope="module")
def originals(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Three records, closed one after the other and signed with a timestamp; the second is of a verify.

    The key of the signer and the certificate of the timestamp authority are beside `outputs`.
    """
    home = tmp_path_factory.mktemp("signed")
    key = make_key(home / "key")
    allow(home / "allowed", ("ann@example.org", key))
    with pytest.MonkeyPatch.context() as patch, serving(home) as url:
        patch.setattr(record, "source", lambda: ("a" * 40, False))
        (home / "settings.yml").write_text(f"signing: {{key: {key}, tsa: '{url}'}}\n")
        patch.setenv(settings.FILE, str(home / "settings.yml"))
        closing.close(small(home / "outputs", name="20000101T000000Z-practice-000000"))
        closing.close(full(home / "outputs", Mode.VERIFY))
        closing.close(small(home / "outputs", name="29990101T000000Z-practice-000000"))
    return home / "outputs"


@pytest.fixture
def outputs(originals: Path, tmp_path: Path) -> Path:
    """A copy of the three records, whose files may be modified."""
    return Path(shutil.copytree(originals, tmp_path / "outputs"))


# content


def test_statement_names_what_was_run_with_what(originals: Path) -> None:
    first, second, _ = record.all_of(originals)
    content = content_of(second / PROVENANCE)
    names = set(files.names(second)) - {PROVENANCE, VERIFICATION}
    assert {item["name"] for item in content["subject"]} == names
    definition, details = content["predicate"]["buildDefinition"], content["predicate"]["runDetails"]
    gate = {"section": "1.1", "name": "restart", "by": "--yes"}
    expected = {"site": "practice", "mode": "verify", "chapters": ["1", "2"], "gates": [gate]}
    assert definition["externalParameters"] == expected
    assert definition["resolvedDependencies"][0]["digest"] == {"gitCommit": "a" * 40}
    assert details["metadata"]["invocationId"] == second.name
    head, previous = details["byproducts"]
    assert head["digest"]["sha256"] == json.loads((second / RECORD).read_text())["journal"]["last"]
    assert previous["name"] == f"{first.name}/{PROVENANCE}"
    assert previous["digest"]["sha256"] == Envelope.parse((first / PROVENANCE).read_bytes()).digests()[-1]


def test_statement_names_sources_and_uploads(originals: Path) -> None:
    content = json.loads((record.all_of(originals)[0] / RECORD).read_text())
    upload = {"file": "/srv/x.tar", "sha256": "b" * 64}
    content["parameters"] |= {"images": {"web": {"tag": "web:1", **upload}}, "artifacts": {"marathon": upload}}
    content["sources"] = {"notebooks/01_zookeeper.ipynb": "c" * 64}
    derived = json.loads(statement.derive(json.dumps(content).encode())[PROVENANCE])
    found = {item["name"]: item["digest"] for item in derived["predicate"]["buildDefinition"]["resolvedDependencies"]}
    assert found == {
        "runbook": {"gitCommit": "a" * 40},
        "notebooks/01_zookeeper.ipynb": {"sha256": "c" * 64},
        "images/web": {"sha256": "b" * 64},
        "artifacts/marathon": {"sha256": "b" * 64},
    }


def test_verification_names_only_what_held(originals: Path) -> None:
    _, verified, last = record.all_of(originals)
    predicate = content_of(verified / VERIFICATION)["predicate"]
    assert predicate["properties"] == ["RUNBOOK_CHECK_1.1: one leader"]
    assert not (last / VERIFICATION).exists()


def test_another_program_reads_the_statements(originals: Path) -> None:
    for path in sorted(originals.glob("*/*.intoto.json")):
        payload = Envelope.parse(path.read_bytes()).payload
        message = json_format.Parse(payload, statement_pb2.Statement())
        Statement.copy_from_pb(message).validate()
        if path.name == PROVENANCE:
            predicate = json_format.MessageToJson(message.predicate)
            provenance = json_format.Parse(predicate, provenance_pb2.Provenance())  # refuses unknown fields
            assert provenance.run_details.metadata.invocation_id == path.parent.name


# signatures


@needs_program("openssl")
def test_signers_decide_whose_signature_counts(outputs: Path, originals: Path, tmp_path: Path) -> None:
    home, directory = originals.parent, record.all_of(outputs)[-1]
    fingerprint = keys.load(str(home / "key")).public.fingerprint
    done = invoke("verify", directory)
    assert done.stdout.startswith(f"{directory}: intact, signed\n  signed with {fingerprint}, timestamp not verified;")
    checked = ("verify", directory, "--authorities", home / "ca.pem", "--signers")
    done = invoke(*checked, home / "allowed")
    assert done.exit_code == 0, done.output
    assert f"  signed by ann@example.org with {fingerprint}, timestamp 20" in done.stdout

    bob = make_key(tmp_path / "bob")
    allowed = allow(tmp_path / "allowed", ("bob@example.org", bob))
    done = invoke(*checked, allowed)
    assert (done.exit_code, f"{directory}: intact, unsigned\n" in done.stdout) == (1, True)
    assert f"its key is not in {allowed}" in done.stdout
    for _ in range(2):  # the second time changes nothing
        assert invoke("sign", directory, "--sign", bob).exit_code == 0
        done = invoke(*checked, allowed)
        assert (done.exit_code, done.stdout.count("signed by bob@example.org")) == (0, 1)
    assert [verify(path).verdict for path in record.all_of(outputs)] == ["intact"] * 3


def test_signature_can_be_added_before_a_later_record(outputs: Path, tmp_path: Path) -> None:
    directory = record.all_of(outputs)[1]
    assert invoke("sign", directory, "--sign", make_key(tmp_path / "bob")).exit_code == 0
    assert [verify(path).verdict for path in record.all_of(outputs)] == ["intact"] * 3
    assert len(verify(directory).signatures) == 2
    for name, message in {VERIFICATION: "signed with other keys", PROVENANCE: "modified after"}.items():
        envelope = Envelope.parse((directory / name).read_bytes())
        (directory / name).write_bytes(Envelope(envelope.payload).serialize())
        assert message in str(verify(directory).faults)


def test_record_closes_unsigned_if_the_key_is_missing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(settings.KEY, str(tmp_path / "missing"))
    notes: list[str] = []
    directory = small(tmp_path)
    closing.close(directory, notes.append)
    assert "missing: the key cannot be read" in notes[0]
    assert (verify(directory).verdict, verify(directory).signatures) == ("intact", ())
    done = invoke("sign", directory)
    assert (done.exit_code, "the key cannot be read" in done.stderr) == (1, True)


def test_rollout_with_an_unusable_key_is_refused(tmp_path: Path) -> None:
    site = Path(__file__).parents[1] / "notebooks" / "site.yml"
    done = CliRunner().invoke(
        main, ["rollout", str(site), "--sign", str(tmp_path / "none"), "--outputs", str(tmp_path)]
    )
    assert done.exit_code == 2
    assert "command line: sign: " in done.stderr
    assert list(tmp_path.iterdir()) == []
    assert settings.KEY not in os.environ


# an audit with the commands of the document


def audit(directory: Path, home: Path) -> subprocess.CompletedProcess[str]:
    """Run the commands of docs/record-format.md on a record."""
    _, _, text = DOCUMENT.read_text().partition("## Audit without runbook")
    commands = [re.sub("(?m)^   ", "", block) for block in re.findall(r"```sh\n(.*?)```", text, re.DOTALL)]
    assert len(commands) == 6
    signer = (home / "key.pub").read_text().split()[1]
    environment = {**os.environ, "SIGNER": signer, "AUTHORITIES": str(home / "ca.pem"), "TMPDIR": str(home)}
    script = "set -eu\n" + "".join(commands)
    return subprocess.run(["sh", "-c", script], cwd=directory, env=environment, capture_output=True, text=True)


@needs_program("jq", "openssl")
def test_record_is_audited_without_the_runbook(outputs: Path, originals: Path) -> None:
    directory = record.all_of(outputs)[1]
    done = audit(directory, originals.parent)
    assert done.returncode == 0, done.stderr
    assert "Signature Verified Successfully" in done.stdout
    assert "Verification: OK" in done.stdout + done.stderr
    for name in (journal.NAME, RECORD, PROVENANCE):
        path = directory / name
        original = path.read_bytes()
        path.write_bytes(original.replace(b"practice", b"Practice", 1).replace(b'"payload":"ey', b'"payload":"ez', 1))
        assert audit(directory, originals.parent).returncode != 0, name
        path.write_bytes(original)


# any modification


def _pieces(chance: random.Random, pieces: list[Any], other: Any) -> list[Any]:
    """Remove, repeat, add, replace or exchange pieces of a file: bytes, or lines."""
    at, to = chance.randrange(len(pieces)), chance.randrange(len(pieces))
    changed = list(pieces)
    kind = chance.choice(["remove", "repeat", "add", "replace", "exchange"])
    if kind == "remove":
        del changed[at]
    elif kind == "exchange":
        changed[at], changed[to] = changed[to], changed[at]
    elif kind == "replace":
        changed[at] = other
    else:
        changed.insert(at, pieces[at] if kind == "repeat" else other)
    return changed


@contextmanager
def modified_file(chance: random.Random, directory: Path) -> Iterator[bool]:
    """Modify, remove or add a file of a record. Yields whether anything was changed."""
    path = directory / chance.choice(files.names(directory))
    original = path.read_bytes()
    path.chmod(0o644)
    kind = chance.choice(["bytes", "bytes", "lines", "remove", "add", "exchange"])
    changed: bytes | None = None
    if kind == "add":
        path = path.with_name(chance.choice(["more", ".more", f"{path.name}.orig"]))
        changed = original
    elif kind == "exchange":
        changed = (directory / chance.choice(files.names(directory))).read_bytes()
    elif kind == "lines":
        changed = b"".join(_pieces(chance, original.splitlines(keepends=True), b"{}\n"))
    elif kind == "bytes":
        changed = bytes(_pieces(chance, list(original), chance.randrange(256)))
    if changed is None:
        path.unlink()
    else:
        path.write_bytes(changed)
    yield kind == "add" or changed != original
    if kind == "add":
        path.unlink()
    else:
        path.write_bytes(original)


@contextmanager
def modified_records(chance: random.Random, one: Path, other: Path) -> Iterator[None]:
    """Remove, copy, replace or exchange whole records."""
    aside, copy = one.parent.with_name("aside"), one.with_name("20200101T000000Z-practice-ffffff")
    kind = chance.choice(["remove", "copy", "replace", "exchange"])
    if kind == "copy":
        shutil.copytree(one, copy)
        yield
        shutil.rmtree(copy)
        return
    one.rename(aside)
    if kind == "replace":
        shutil.copytree(other, one)
    elif kind == "exchange":
        other.rename(one)
        aside.rename(other)
    yield
    if kind == "replace":
        shutil.rmtree(one)
    elif kind == "exchange":
        other.rename(aside)
        one.rename(other)
    aside.rename(one)


@needs_program("openssl")
def test_every_modification_is_reported(outputs: Path) -> None:
    directories = record.all_of(outputs)
    known = [anchors.Anchor.of(directory) for directory in directories]
    seed = random.randrange(2**32)
    chance = random.Random(seed)

    def all_intact() -> bool:
        chain, present = chain_in(outputs), record.all_of(outputs)
        results = [verify(directory, chain) for directory in present]
        if any(result.notes or not result.ok for result in results):
            return False
        return len(present) == 3 or not anchors.differences(known, outputs, "ZooKeeper")  # the newest was removed

    assert all_intact()
    chain, done = chain_in(outputs), 0
    while done < MUTATIONS:
        place = f"mutation {done} of seed {seed} in {outputs}"
        one, other = chance.sample(directories, 2)
        if done % 25:
            with modified_file(chance, one) as changed:
                result = verify(one, chain)
                assert not changed or not result.ok or result.viewed, place
                done += changed
        else:
            with modified_records(chance, one, other):
                assert not all_intact(), place
                done += 1
    assert all_intact()


@pytest.mark.parametrize("words", [["list"], ["list", "--changed"], ["show", "last"]])
def test_each_reader_flags_an_edited_journal(outputs: Path, monkeypatch: pytest.MonkeyPatch, words: list[str]) -> None:
    monkeypatch.chdir(outputs.parent)
    assert CliRunner().invoke(main, ["record", *words]).exit_code == 0
    journal = record.all_of(outputs)[-1] / "journal.jsonl"
    journal.chmod(0o600)
    journal.write_text(journal.read_text().replace("node1", "node9"))
    result = CliRunner().invoke(main, ["record", *words])
    assert (result.exit_code, "was modified" in result.output) == (1, True)
