"""The list of the files of a bundle, and its signatures."""

import json
from datetime import UTC, datetime

import msgspec

from runbook._util.decoding import from_json
from runbook._util.hashing import sha256
from runbook.errors import BackupError
from runbook.signing.allowed_signers import AllowedSigners
from runbook.signing.envelope import Envelope
from runbook.store.manifest import Digest, EntryName

FORMAT = 1
"""The format of bundles, which is independent of that of backups."""
LIST = "bundle.json"
STATEMENT = "bundle.dsse.json"
COPY_AGAIN = "copy the bundle again"


class BundledFile(msgspec.Struct, frozen=True, omit_defaults=True):
    """One file. `earlier`: it is left out of the archive, because the bundle `since` has it."""

    sha256: Digest
    size: int
    earlier: bool = False


class _Numbered(msgspec.Struct):
    format: int


class BundleContents(msgspec.Struct, frozen=True):
    """The content of `LIST`. `backup`: the id of its origin. `since`: the `id` of the bundle that it builds on.

    part_size: the bytes of each part but the last; 0 if it has no parts, or if they were not recorded.
    lacks: the reason for each item of the software that is missing or unusable.
    """

    format: int
    site: str
    backup: str
    created: datetime
    runbook: str
    since: str
    files: dict[EntryName, BundledFile]
    part_size: int = 0
    lacks: dict[str, str] = {}  # msgspec copies it

    @property
    def id(self) -> str:
        """A name for the bundle in messages."""
        return f"{self.site}-{self.created:%Y%m%dT%H%M%SZ}"

    def serialize(self) -> bytes:
        """Return the content of `LIST`."""
        return msgspec.json.format(msgspec.json.encode(self, order="deterministic"), indent=1) + b"\n"

    @classmethod
    def parse(cls, data: bytes, signed: bytes, place: object) -> tuple[BundleContents, Envelope]:
        """Return the contents of `LIST` and of `STATEMENT`. Raises BackupError unless they belong together."""
        try:
            if (number := from_json(data, _Numbered).format) != FORMAT:
                raise BackupError(f"{place}: format {number} is not known to this version", "use a later runbook")
            contents, envelope = from_json(data, cls), Envelope.parse(signed)
        except (msgspec.MsgspecError, ValueError) as error:
            raise BackupError(f"{place}: its list of contents is damaged: {error}", COPY_AGAIN) from error
        if envelope.payload != statement(data) or envelope.invalid():
            raise BackupError(f"{place}: its list of contents was modified", COPY_AGAIN)
        return contents, envelope


def statement(listed: bytes) -> bytes:
    """Return the payload to sign: an in-toto statement whose subject is `LIST`."""
    fields = {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"name": LIST, "digest": {"sha256": sha256(listed)}}],
        "predicateType": f"urn:runbook:bundle:{FORMAT}",
        "predicate": {},
    }
    return json.dumps(fields, separators=(",", ":")).encode()


def signed_by(envelope: Envelope, signers: AllowedSigners | None) -> str:
    """Describe the signatures. Raises BackupError if `signers` are given and no currently allowed key has signed."""
    keys = [signature.key.fingerprint for signature in envelope.signatures]
    if signers is None:
        return f"signed with {', '.join(keys)}; use --signers to check whose key it is" if keys else "not signed"
    answers = [signers.find(key, datetime.now(UTC)) for key in keys]
    if names := [name for name, _ in answers if name]:
        return f"signed by {', '.join(names)}"
    reason = "; ".join(objection for _, objection in answers) or "it is not signed"
    raise BackupError(f"no trusted signature: {reason}", "get a bundle that was made with --sign and a trusted key")
