"""Sign the statements of records: when a record closes, and later by other people."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from runbook.errors import COMMAND_LINE, ParameterError, RecordError, RunbookError, SigningError
from runbook.records import files, statement
from runbook.records.verification import Verification
from runbook.signing import keys, timestamps
from runbook.signing.allowed_signers import AllowedSigners
from runbook.signing.envelope import Envelope, EnvelopeSignature
from runbook.signing.keys import SigningKey
lazy from runbook.site import settings


def envelopes(statements: Mapping[str, bytes], note: Callable[[str], None]) -> dict[str, bytes]:
    """Return the content of the files with these statements, signed as the operator's settings ask.

    If that is not possible, they are not signed, and `note` is called with the reason: a record closes in any case.
    """
    unsigned = {name: Envelope(payload) for name, payload in statements.items()}
    signed = unsigned
    try:
        signing = settings.signing()
        if signing.key is not None:
            signed = _sign_envelopes(unsigned, keys.load(signing.key), signing.tsa, note)
    except RunbookError as error:
        note(f"the record is not signed: {error.message}\n  hint: correct this, then run: runbook record sign")
    return {name: envelope.serialize() for name, envelope in signed.items()}


@contextmanager
def signing_with(reference: str | None) -> Iterator[None]:
    """Use the key `reference` to sign all records that are closed in the `with` block, and at gates of its kernels.

    None selects the key in the settings. Raises ParameterError, before anything is done, if the key cannot be used.
    """
    if reference is not None and reference.partition(":")[0] != keys.AGENT:  # kernels have another working directory
        reference = str(Path(reference).expanduser().absolute())
    with settings.given(settings.KEY, reference):
        key = settings.signing().key
        try:
            if key is not None:
                keys.load(key)
        except SigningError as error:
            place, field = (settings.path(), "signing.key") if reference is None else (COMMAND_LINE, "sign")
            raise ParameterError.of(place, field, error.message, error.hint or "") from error
        yield


def add(directory: Path, reference: str | None, note: Callable[[str], None]) -> str:
    """Add a signature to the statement files of a closed record, and return the fingerprint of the key.

    `reference` names the key (`keys.load`); None selects the key in the settings. A key never signs twice. Raises
    RecordError if the record has no statements, and SigningError if the key cannot sign.
    """
    signing = settings.signing()
    if (reference := reference or signing.key) is None:
        raise SigningError("no signing key is given", f"use --sign, or set signing.key in {settings.path()}")
    key = keys.load(reference)
    # The record's own statement is last: if this is interrupted, the same call completes it.
    present = {
        name: _read_envelope(directory / name) for name in reversed(statement.STATEMENTS) if (directory / name).exists()
    }
    if statement.PROVENANCE not in present:
        hint = "close the record first; records before format 3 have none"
        raise RecordError(f"{directory}: no {statement.PROVENANCE} to sign", hint)
    lacking = {name: envelope for name, envelope in present.items() if key.public not in _list_signing_keys(envelope)}
    for name, envelope in _sign_envelopes(lacking, key, signing.tsa, note).items():
        files.replace(directory / name, envelope.serialize())
    return key.public.fingerprint


def _list_signing_keys(envelope: Envelope) -> list[keys.SshPublicKey]:
    return [signature.key for signature in envelope.signatures]


def _read_envelope(path: Path) -> Envelope:
    """Return the signed statement in a file. Raises RecordError if it cannot be read or parsed."""
    try:
        return Envelope.parse(files.read(path))
    except ValueError as error:
        raise RecordError(f"{path}: modified: {error}", "keep the record unchanged as evidence") from error


def _sign_envelopes(
    unsigned: Mapping[str, Envelope], key: SigningKey, authority: str | None, note: Callable[[str], None]
) -> dict[str, Envelope]:
    """Return the envelopes signed by `key`. Ask the server `authority` for timestamps; a failure goes to `note`."""
    signed = {}
    for name, envelope in unsigned.items():
        signature = EnvelopeSignature(key.public, key.sign(envelope.signed_text))
        if authority is not None:
            try:
                signature = replace(signature, timestamp=timestamps.request(authority, signature.value))
            except SigningError as error:
                note(f"{name}: the signature has no timestamp: {error.message}")
                authority = None  # do not wait for it again
        signed[name] = envelope.with_signature(signature)
    return signed


def describe(result: Verification, signers: AllowedSigners | None, authorities: Path | None) -> tuple[bool, list[str]]:
    """Return whether any signature of a verified record counts, and a line about each signature.

    `signers` decides whose signature counts; without it, all do. If a timestamp can be verified with `authorities` (a
    PEM file with root certificates), the key must have been valid at that time. Otherwise the signing time is unknown,
    and the key must have been valid at the end of the record or be valid today.
    """
    counts, lines = signers is None and bool(result.signatures), []
    for signature in result.signatures:
        now = datetime.now(UTC)
        times, stamp = [result.finished or now, now], ""
        if signature.timestamp is not None:
            stamp = ", timestamp not verified"
            if authorities is not None:
                try:
                    times = [timestamps.verify(signature.timestamp, signature.value, authorities)]
                    stamp = f", timestamp {times[0]:%Y-%m-%d %H:%M:%S} UTC"
                except SigningError as error:
                    stamp = f", timestamp not valid: {error.message}"
        key = signature.key.fingerprint
        if signers is None:
            lines.append(f"signed with {key}{stamp}; use --signers to check whose key it is")
            continue
        answers = [signers.find(key, time) for time in times]
        who, objection = next((answer for answer in answers if answer[0] is not None), answers[0])
        counts = counts or who is not None
        lines.append(
            f"signed by {who} with {key}{stamp}" if who else f"does not count: signed with {key}{stamp}: {objection}"
        )
    return counts, lines
