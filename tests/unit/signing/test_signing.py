"""Signatures: keys in files and in ssh-agent, envelopes, allowed signers, and timestamps."""

import json
import os
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import load_ssh_public_key
from securesystemslib.dsse import Envelope as OtherEnvelope
from securesystemslib.signer import SSlibKey

from runbook.errors import SigningError
from runbook.records import signatures
from runbook.signing import keys, timestamps
from runbook.signing.allowed_signers import AllowedSigners, matches
from runbook.signing.envelope import Envelope
from tests.support.doubles import timestamp_authority
from tests.support.needs import needs_program
from tests.support.samples.signers import allow, make_key

NOW = datetime(2026, 12, 21, tzinfo=UTC)


@pytest.fixture
def key(tmp_path: Path) -> Path:
    return make_key(tmp_path / "id_ed25519")


@pytest.fixture
def agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """An empty ssh-agent of the test's own."""
    address = tmp_path / "agent"
    process = subprocess.Popen(["ssh-agent", "-D", "-a", str(address)], stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    process.stdout.readline()  # it listens
    monkeypatch.setenv("SSH_AUTH_SOCK", str(address))
    yield
    process.terminate()
    process.communicate()


# keys


def test_fingerprint_is_that_of_ssh_keygen(key: Path) -> None:
    printed = subprocess.run(["ssh-keygen", "-lf", key], capture_output=True, text=True, check=True).stdout
    assert keys.load(str(key)).public.fingerprint == printed.split()[1]


def test_agent_signs_for_keys_that_have_a_passphrase(tmp_path: Path, key: Path, agent: None) -> None:
    locked = make_key(tmp_path / "locked", passphrase="a passphrase")
    with pytest.raises(SigningError, match="locked: the key has a passphrase, and ssh-agent does not hold it") as error:
        keys.load(str(locked))
    assert error.value.hint == f"run: ssh-add {locked}"
    with pytest.raises(SigningError, match="ssh-agent does not hold an Ed25519 key; its Ed25519 keys: none"):
        keys.load("agent")

    subprocess.run(["ssh-add", "-q", key], check=True)
    signer = keys.load("agent")
    assert signer.public == keys.load(str(key)).public == keys.load(f"{key}.pub").public
    assert signer.public.verifies(signer.sign(b"data"), b"data")
    assert not signer.public.verifies(signer.sign(b"data"), b"date")

    ask = tmp_path / "ask"
    ask.write_text("#!/bin/sh\necho a passphrase\n")
    ask.chmod(0o700)
    environment = {**os.environ, "SSH_ASKPASS": str(ask), "SSH_ASKPASS_REQUIRE": "force"}
    subprocess.run(["ssh-add", "-q", locked], check=True, env=environment)
    with pytest.raises(SigningError, match="ssh-agent holds several Ed25519 keys"):
        keys.load("agent")
    unlocked = keys.load(str(locked))
    assert keys.load(f"agent:{unlocked.public.fingerprint}").public == unlocked.public != signer.public


def test_unusable_keys_are_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    other = tmp_path / "other"
    other.write_text("nothing")
    for reference, message in {
        "agent": "ssh-agent does not hold an Ed25519 key",
        str(tmp_path / "missing"): "missing: the key cannot be read: No such file or directory",
        str(other): "other: not a private key of OpenSSH",
    }.items():
        with pytest.raises(SigningError, match=message):
            keys.load(reference)


# envelopes


def test_another_program_verifies_an_envelope(tmp_path: Path, key: Path) -> None:
    second = make_key(tmp_path / "second")
    envelope = Envelope(b'{"a": 1}').sign(keys.load(str(key))).sign(keys.load(str(second)))
    others = [
        SSlibKey.from_crypto(
            load_ssh_public_key(path.with_name(f"{path.name}.pub").read_bytes()),
            keys.load(str(path)).public.fingerprint,
        )  # type: ignore[arg-type]
        for path in (key, second)
    ]
    verified = OtherEnvelope.from_dict(json.loads(envelope.serialize())).verify(others, 2)
    assert set(verified) == {other.keyid for other in others}


def test_envelope_is_read_only_as_it_was_written(key: Path) -> None:
    envelope = Envelope(b"{}").sign(keys.load(str(key)))
    data = envelope.serialize()
    assert Envelope.parse(data) == envelope
    assert envelope.invalid() == []
    for position in range(len(data)):
        changed = bytearray(data)
        changed[position] ^= 1
        try:
            found = Envelope.parse(bytes(changed))
        except ValueError:
            continue
        assert found.invalid(), position


def test_earlier_digests_are_those_before_each_signature(key: Path) -> None:
    unsigned = Envelope(b"{}")
    signed = unsigned.sign(keys.load(str(key)))
    assert signed.digests()[:-1] == unsigned.digests()
    assert signed.with_signature(signed.signatures[0]).digests()[:-1] == signed.digests()


# allowed signers


def test_signers_are_found_by_key_time_and_namespace(tmp_path: Path, key: Path) -> None:
    fingerprint = keys.load(str(key)).public.fingerprint
    cases = {
        "ann@example.org": "",
        "ann@example.org,*@example.com": "",
        'ann@example.org namespaces="git,run*"': "",
        'ann@example.org NAMESPACES="git"': "only for the namespaces git, not for runbook",
        'ann@example.org namespaces="*,!runbook"': "only for the namespaces",
        'ann@example.org valid-after="20260101Z",valid-before="20270101Z"': "",
        'ann@example.org valid-after="202701010000Z"': "valid only after 2027-01-01 00:00 UTC",
        'ann@example.org valid-before="20261220235959Z"': "valid only before 2026-12-20 23:59 UTC",
    }
    for line, reason in cases.items():
        file = allow(tmp_path / "allowed", ("# bob@example.org", key), (line, key))
        who, objection = AllowedSigners.load(file).find(fingerprint, NOW)
        assert (who is None) is bool(reason), line
        assert reason in objection
        assert who is None or who.startswith("ann@example.org")
    assert AllowedSigners.load(file).find("SHA256:other", NOW) == (None, f"its key is not in {file}")


def test_damaged_and_unsupported_lines_are_refused(tmp_path: Path, key: Path) -> None:
    for line, message in {
        "*@example.org cert-authority": "allowed:2: cert-authority is not supported",
        "a touch-required": "allowed:2: unknown options: touch-required",
        'a valid-after="tomorrow"': "allowed:2: 'tomorrow' is not a time like 20261231",
        "": "allowed:2: no principals before the key",
    }.items():
        with pytest.raises(SigningError, match=message):
            AllowedSigners.load(allow(tmp_path / "allowed", ("a", key), (line, key)))


def test_patterns_are_those_of_ssh_config() -> None:
    assert matches("file,run?ook", "runbook")
    assert not matches("*,!runbook", "runbook")
    assert not matches("[r]unbook", "runbook")


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("ann {key}", ""),
        ("!bob,ann {key}", ""),
        ("sk-lee@example.org,ann {key}", ""),
        ("ssh-admins,ann {key}", ""),
        ('ann valid-after="20200101UTC" {key}', ""),
        ('ann valid-after="20200101z" {key}', ""),
        ("!bob {key}", "match no name"),
        ('ann valid-before="20200101",valid-before="29990101" {key}', "valid-before is given twice"),
        ('ann namespaces="git",NAMESPACES="runbook" {key}', "namespaces is given twice"),
        ("ann namespaces= {key}", "namespaces has no value"),
        ("ann namespaces=git,runbook {key}", "unknown options"),
        ('ann namespaces="runbook", {key}', "unknown options"),
        ('ann valid-after="20200102",valid-before="20200101" {key}', "not later than valid-after"),
        ("ann ssh-rsa {encoded}", "does not match the key type"),
        ("ann {key}AAAA", "damaged"),
    ],
)
def test_lines_count_as_for_ssh_keygen(tmp_path: Path, key: Path, line: str, message: str) -> None:
    public = keys.load(str(key)).public
    file, signature = tmp_path / "allowed", tmp_path / "signature"
    file.write_text(line.format(key=public.text, encoded=public.text.split()[1]) + "\n")
    sign = ["ssh-keygen", "-Y", "sign", "-n", "runbook", "-f", str(key)]
    signature.write_bytes(subprocess.run(sign, input=b"data", capture_output=True, check=True).stdout)
    verify = ["ssh-keygen", "-Y", "verify", "-n", "runbook", "-f", str(file), "-I", "ann", "-s", str(signature)]
    assert (subprocess.run(verify, input=b"data", capture_output=True).returncode != 0) is bool(message)
    if message:
        with pytest.raises(SigningError, match=rf"(?s)allowed:1: .*{message}"):
            AllowedSigners.load(file)
    else:
        assert AllowedSigners.load(file).find(public.fingerprint, NOW) == (line.split()[0], "")


@pytest.mark.parametrize(
    ("option", "signer"), [("namespaces=runbook", "ann"), ("namespaces=git", None), ("valid-before=20200101", None)]
)
def test_an_option_without_quotes_is_in_force(tmp_path: Path, key: Path, option: str, signer: str | None) -> None:
    public = keys.load(str(key)).public
    (tmp_path / "allowed").write_text(f"ann {option} {public.text}\n")
    assert AllowedSigners.load(tmp_path / "allowed").find(public.fingerprint, NOW)[0] == signer


# an agent or an authority that fails


@contextmanager
def answering(server: socket.socket, reply: Callable[[socket.socket], object]) -> Iterator[None]:
    """Answer the first connection to a listening socket."""

    def serve() -> None:
        with server.accept()[0] as connection:
            connection.recv(65536)
            reply(connection)

    server.settimeout(60)
    thread = threading.Thread(target=serve)
    thread.start()
    with server:
        try:
            yield
        finally:
            thread.join()


def close_record(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, signing: str) -> tuple[Envelope, str]:
    """Return the envelope of a statement that is signed with these settings, and the note about it."""
    (tmp_path / "settings.yml").write_text(f"signing: {signing}\n")
    monkeypatch.setenv("RUNBOOK_SETTINGS", str(tmp_path / "settings.yml"))
    notes: list[str] = []
    (content,) = signatures.envelopes({"statement": b"{}"}, notes.append).values()
    (note,) = notes
    return Envelope.parse(content), note


@pytest.mark.parametrize("answer", [b"", b"\0\0\0\1\5"], ids=["closes", "SSH_AGENT_FAILURE"])
def test_record_closes_if_the_agent_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, answer: bytes) -> None:
    monkeypatch.chdir(tmp_path)  # keeps the socket's path short
    monkeypatch.setenv("SSH_AUTH_SOCK", "agent")
    server = socket.socket(socket.AF_UNIX)
    server.bind("agent")
    server.listen()
    with answering(server, lambda connection: connection.sendall(answer)):
        envelope, note = close_record(tmp_path, monkeypatch, "{key: agent}")
    assert not envelope.signatures
    assert "the record is not signed: ssh-agent cannot be used" in note


@needs_program("openssl")
def test_record_closes_if_the_answer_of_the_authority_is_cut(
    tmp_path: Path, key: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def cut(connection: socket.socket) -> None:
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 900\r\n\r\nabc")
        connection.shutdown(socket.SHUT_WR)
        while connection.recv(65536):  # closing with unread data would reset the connection
            continue

    server = socket.create_server(("127.0.0.1", 0))
    url = f"http://127.0.0.1:{server.getsockname()[1]}"
    with answering(server, cut):
        envelope, note = close_record(tmp_path, monkeypatch, f"{{key: {key}, tsa: '{url}'}}")
    assert [signature.timestamp for signature in envelope.signatures] == [None]
    assert "the signature has no timestamp" in note


@needs_program("openssl")
@pytest.mark.parametrize(
    ("data", "message"), [(b"other", "a different digest and nonce"), (b"data", "a different nonce")]
)
def test_timestamp_for_another_request_is_refused(tmp_path: Path, data: bytes, message: str) -> None:
    with timestamp_authority.serving(tmp_path, replay=True) as url:
        assert timestamps.verify(timestamps.request(url, b"data"), b"data", tmp_path / "ca.pem")
        with pytest.raises(SigningError, match=message):
            timestamps.request(url, data)
