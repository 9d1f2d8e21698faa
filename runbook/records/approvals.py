"""Gates that need two approvers: the second one signs the plan in the record, and the waiting rollout continues.

For each such gate, `approvals/GATE-PLAN.json` in the directory of the record is a DSSE envelope (`runbook.signing`).
Its payload has the question and the table with their SHA-256 (`plan`); the first signature is that of the operator.
`runbook approve` appends another. It counts if its key is in the site's `allowed_signers` file, and no principal has
both keys.
"""

import json
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from runbook._util.concurrency import poll
from runbook._util.ownership import make_private_directory
from runbook.engine.gates.request import GateAnswer, GateRequest
from runbook.errors import RecordError, SigningError
from runbook.events import Note, emit_note, emit_progress
from runbook.records import files, journal
from runbook.signing import keys
from runbook.signing.allowed_signers import AllowedSigners, matches
from runbook.signing.envelope import Envelope, EnvelopeSignature
from runbook.site import settings

DIRECTORY = "approvals"
TYPE = "application/vnd.runbook.approval+json"
DEADLINE = 1800.0
"""Seconds to wait for the second person."""
SHORTEST = 8
"""The minimum number of characters of a plan's hash that name the plan."""


def command(directory: Path, gate: str, plan: str) -> str:
    """Return the command that shows one plan. With `--sign KEY` it approves that plan and no other."""
    return shlex.join(["runbook", "approve", str(directory), "--gate", gate, "--hash", plan[:16]])


@dataclass(frozen=True)
class SecondApproval:
    """Waits for the signature of a second person in the record in `directory`."""

    directory: Path
    allowed_signers: Path
    deadline: float = DEADLINE

    def __call__(self, request: GateRequest, answer: GateAnswer) -> str | None:
        """Write the signed request to the record; wait for a second signer, and return the name. None on timeout.

        Raises SigningError if the operator has no usable key or the allowed signers cannot be read, and RecordError if
        the request cannot be written.
        """
        key = settings.signing().key
        if key is None:
            raise SigningError(
                "the operator's signing key is not configured",
                f"set signing.key in {settings.path()}, or {settings.KEY}, to an Ed25519 key",
            )
        path = self.directory / DIRECTORY / f"{request.name}-{request.plan}.json"
        envelope = Envelope(_build_payload(self, request, answer), payload_type=TYPE).sign(keys.load(key))
        name, reason = _find_signer(AllowedSigners.load(self.allowed_signers), envelope.signatures[0])
        if name is None:  # otherwise the operator could sign again as the second person, with a listed key
            raise SigningError(
                f"the operator's signature would not count: {reason}",
                "sign with a key that is listed in the site's `allowed_signers` file",
            )
        try:
            make_private_directory(path.parent, exist_ok=True)
        except OSError as error:
            raise RecordError(f"{path.parent}: cannot be created: {error.strerror}") from error
        files.replace(path, envelope.serialize())
        signing = f"{command(self.directory, request.name, request.plan)} --sign KEY"
        emit_note(Note.detail(f"the gate {request.name} waits for a second person: {signing}", at_once=True))

        def show(_: object) -> None:
            emit_progress(f"waiting for a second person: {signing}")

        return poll(lambda: self._read_second_signer(path, envelope), seconds=self.deadline, interval=1.0, waiting=show)

    def _read_second_signer(self, path: Path, asked: Envelope) -> str | None:
        """Return the second signer if the file still has the requested payload and an acceptable second signature."""
        try:
            signed = Envelope.parse(files.read(path))
        except FileNotFoundError, ValueError:
            return None
        if (signed.payload, signed.payload_type) != (asked.payload, asked.payload_type):
            return None
        signers = AllowedSigners.load(self.allowed_signers)
        (own,) = asked.signatures
        valid = (signature for signature in signed.signatures if signature not in signed.invalid())
        return next((name for name in (second_signer(signers, own, other)[0] for other in valid) if name), None)


def second_signer(
    signers: AllowedSigners, first: EnvelopeSignature, other: EnvelopeSignature
) -> tuple[str | None, str]:
    """Return the principals of a signature by a second person, or None and the reason why it does not count."""
    operator, reason = _find_signer(signers, first)
    if operator is None:
        return None, f"the first signature no longer counts: {reason}"
    name, reason = _find_signer(signers, other)
    if name is not None and _may_be_same_person(_list_principals(signers, first), _list_principals(signers, other)):
        return None, "the key is that of the person who approved the gate first"
    return name, reason


def _list_principals(signers: AllowedSigners, signature: EnvelopeSignature) -> set[str]:
    """Return the principals of all lines that list the key of a signature, without negated ones."""
    lines = (signer for signer in signers.signers if signer.fingerprint == signature.key.fingerprint)
    return {name for line in lines for name in line.principals.split(",") if not name.startswith("!")}


def _may_be_same_person(first: set[str], second: set[str]) -> bool:
    """Return whether two sets of principals may name the same person. A principal can be a pattern."""
    return any(matches(left, right) or matches(right, left) for left in first for right in second)


def _find_signer(signers: AllowedSigners, signature: EnvelopeSignature) -> tuple[str | None, str]:
    return signers.find(signature.key.fingerprint, datetime.now(UTC))


def _build_payload(approval: SecondApproval, request: GateRequest, answer: GateAnswer) -> bytes:
    """Return the JSON that both approvers sign: the gate, its question, table and cost, and the plan's hash."""
    content = {
        "record": approval.directory.name,
        "gate": request.name,
        "question": request.question,
        "table": request.rows,
        **request.recorded_cost,
        **({"values": request.values_text} if request.values else {}),
        "plan": request.plan,
        "reason": answer.reason,
        "asked": journal.utc_now(),
        "allowed_signers": str(approval.allowed_signers),
    }
    return json.dumps(content, ensure_ascii=False, sort_keys=True).encode()


@dataclass(frozen=True)
class PendingApproval:
    """A plan that waits for a second person."""

    path: Path
    envelope: Envelope
    content: dict[str, Any]

    @classmethod
    def find(cls, directory: Path, gate: str, plan: str | None = None) -> PendingApproval:
        """Return the plan of a gate whose hash begins with `plan`, if it still needs a second signature.

        Without `plan`, return the newest such plan. Raises RecordError if there is none, or `plan` names several.
        """
        pending = [item for item in cls._read_all(directory, gate) if len(item.envelope.signatures) == 1]
        hint = "copy RECORD, --gate and --hash from the output of the waiting rollout"
        if plan is not None:
            pending = [item for item in pending if item.content["plan"].startswith(plan)]
            if len(pending) > 1:
                raise RecordError(f"{directory}: the hashes of {len(pending)} plans begin with {plan}", hint)
        if not pending:
            message = f"no plan{f' {plan}' if plan else ''} at the gate '{gate}' waits for a second person"
            raise RecordError(f"{directory}: {message}", hint)
        return max(pending, key=lambda item: str(item.content["asked"]))

    @property
    def is_only_plan(self) -> bool:
        """Whether its gate never had another plan in this record, so that the second person cannot have read one."""
        return [item.path for item in self._read_all(self.path.parents[1], self.content["gate"])] == [self.path]

    @classmethod
    def _read_all(cls, directory: Path, gate: str) -> Iterator[PendingApproval]:
        """Yield each plan of a gate in a record, signed once or more. Raises RecordError if any file is damaged."""
        for path in sorted((directory / DIRECTORY).glob("*.json")):
            try:
                envelope = Envelope.parse(files.read(path))
                content = json.loads(envelope.payload)
            except ValueError as error:
                raise RecordError(f"{path}: damaged: {error}", "find out who changed the file") from error
            if content["gate"] == gate:
                yield cls(path, envelope, content)

    def sign(self, reference: str) -> str:
        """Add a signature to the plan's file, with a key as in `runbook.signing.keys.load`. Return its principals.

        Raises SigningError if the key cannot sign or its signature would not count.
        """
        signed = self.envelope.sign(keys.load(reference))
        signers = AllowedSigners.load(Path(self.content["allowed_signers"]))
        name, reason = second_signer(signers, self.envelope.signatures[0], signed.signatures[-1])
        if name is None:
            raise SigningError(
                f"the signature would not count: {reason}",
                "ask someone else to sign, with a key that is listed in the site's `allowed_signers` file",
            )
        files.replace(self.path, signed.serialize())
        return name
