"""Envelopes of DSSE (Dead Simple Signing Envelope): a document with any number of signatures.

Signatures are only ever appended. The digest of an envelope at an earlier time is therefore that of the same envelope
with fewer signatures.

Source: https://github.com/secure-systems-lab/dsse, protocol.md and envelope.md (version 1). The fields `key` and
`timestamp` of a signature are additions, which other programs ignore.
"""

import base64
import json
from dataclasses import dataclass, replace
from typing import Any

from runbook._util.hashing import sha256
from runbook.signing.keys import SigningKey, SshPublicKey

IN_TOTO = "application/vnd.in-toto+json"
"""The type of in-toto statements."""


@dataclass(frozen=True)
class EnvelopeSignature:
    """A signature, the public key that verifies it, and optionally an RFC 3161 timestamp of the signature."""

    key: SshPublicKey
    value: bytes
    timestamp: bytes | None = None

    def fields(self) -> dict[str, Any]:
        """Return the signature as it is in the envelope. `keyid` is the key's fingerprint."""
        stamped = {}
        if self.timestamp is not None:
            stamped = {"timestamp": {"rfc3161": _encode_base64(self.timestamp), "sha256": sha256(self.timestamp)}}
        return {"keyid": self.key.fingerprint, "sig": _encode_base64(self.value), "key": self.key.text, **stamped}


@dataclass(frozen=True)
class Envelope:
    payload: bytes
    signatures: tuple[EnvelopeSignature, ...] = ()
    payload_type: str = IN_TOTO

    @classmethod
    def parse(cls, data: bytes) -> Envelope:
        """Return the envelope in a file.

        Raises ValueError if the file is not exactly what `serialize` writes, so that no byte can differ unnoticed. The
        signatures are not verified: see `invalid`.
        """
        try:
            content = json.loads(data)
            signatures = tuple(_parse_signature(fields) for fields in content["signatures"])
            payload = base64.b64decode(content["payload"], validate=True)
            envelope = cls(payload, signatures, str(content["payloadType"]))
        except (LookupError, TypeError, AttributeError, RecursionError) as error:
            raise ValueError(f"not an envelope: {error!r}") from error
        if envelope.serialize() != data:
            raise ValueError("not byte for byte the JSON that runbook writes for a DSSE envelope")
        return envelope

    def serialize(self) -> bytes:
        """Return the content of the envelope's file: compact JSON on one line, as `jq --compact-output` prints it."""
        content = {
            "payload": _encode_base64(self.payload),
            "payloadType": self.payload_type,
            "signatures": [signature.fields() for signature in self.signatures],
        }
        return json.dumps(content, separators=(",", ":")).encode() + b"\n"

    @property
    def signed_text(self) -> bytes:
        """What is signed: the type and the payload in DSSE's pre-authentication encoding."""
        kind = self.payload_type.encode()
        return b"DSSEv1 %d %b %d %b" % (len(kind), kind, len(self.payload), self.payload)

    def sign(self, key: SigningKey) -> Envelope:
        """Return the envelope with one more signature. Raises SigningError if ssh-agent refuses."""
        return self.with_signature(EnvelopeSignature(key.public, key.sign(self.signed_text)))

    def with_signature(self, signature: EnvelopeSignature) -> Envelope:
        return replace(self, signatures=(*self.signatures, signature))

    def invalid(self) -> list[EnvelopeSignature]:
        text = self.signed_text
        return [signature for signature in self.signatures if not signature.key.verifies(signature.value, text)]

    def digests(self) -> list[str]:
        """Return the SHA-256 of the envelope's file with its first 0, 1, … signatures; the last is the current hash."""
        earlier = (replace(self, signatures=self.signatures[:count]) for count in range(len(self.signatures) + 1))
        return [sha256(envelope.serialize()) for envelope in earlier]


def _parse_signature(fields: dict[str, Any]) -> EnvelopeSignature:
    stamp = fields.get("timestamp")
    timestamp = None if stamp is None else base64.b64decode(stamp["rfc3161"], validate=True)
    value = base64.b64decode(fields["sig"], validate=True)
    return EnvelopeSignature(SshPublicKey.parse(fields["key"]), value, timestamp)


def _encode_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()
