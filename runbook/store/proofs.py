"""The results of loading the parts of a backup into scratch servers. They are kept beside it, and are not signed."""

from collections.abc import Mapping
from datetime import UTC, datetime
from enum import StrEnum
from typing import Annotated, Any, Protocol

import msgspec

from runbook._util.decoding import from_builtins
from runbook.store.manifest import BackupManifest

_NAME = "proof"
_Time = Annotated[datetime, msgspec.Meta(tz=True)]


class _Annotatable(Protocol):
    """The methods of `Backup` that write and read an annotation."""

    def annotate(self, name: str, data: Any) -> None: ...

    def annotation(self, name: str) -> Any: ...


class ProofResult(StrEnum):
    """How the proof of a part ended. One that was not tried is no evidence about the backup."""

    EQUAL = "equal"
    DIFFERS = "differs"
    NOT_TRIED = "not tried"


class PartProof(msgspec.Struct, frozen=True):
    """The `result` of the proof of one part, its `time`, and the `record` of that run."""

    result: ProofResult
    time: _Time
    record: str

    def __str__(self) -> str:
        words = {ProofResult.EQUAL: "proved", ProofResult.DIFFERS: "proof failed"}.get(self.result, "proof not tried")
        return f"{words} {self.time:%Y-%m-%d}"


class RestoreProof(msgspec.Struct, frozen=True):
    """The annotation beside a backup, with the `results` of its proofs by part.

    In format 1 it has only the other fields: the `time` and `record` of the last proof, the `parts` that were loaded,
    and whether all of them were equal (`holds`).
    """

    time: _Time
    record: str
    parts: tuple[str, ...]
    holds: bool
    results: dict[str, PartProof] = {}  # msgspec copies it

    @classmethod
    def of(cls, backup: _Annotatable) -> RestoreProof | None:
        """Return the proof annotation of a backup; None if there is none that can be read."""
        try:
            return from_builtins(backup.annotation(_NAME), cls)
        except msgspec.ValidationError:
            return None

    def keep(self, backup: _Annotatable) -> None:
        """Write this annotation beside a backup. Raises RecordError."""
        backup.annotate(_NAME, msgspec.to_builtins(self))

    def __str__(self) -> str:
        return f"{'proved' if self.holds else 'proof failed'} {self.time:%Y-%m-%d}"


def list_provable(manifest: BackupManifest) -> set[str]:
    """Return the parts of a backup that have a proof. Asking the parts would double the time of `backup list`."""
    with_sqlite = {"data"} if manifest.parts.get("data", {}).get("sqlite") else set()
    return with_sqlite | ({"database", "znodes"} & manifest.parts.keys())


def proofs_of(backup: _Annotatable) -> dict[str, PartProof]:
    """Return the proof of each part that has one. In format 1, a failure counts for all parts that were loaded."""
    note = RestoreProof.of(backup)
    if note is None:
        return {}
    result = ProofResult.EQUAL if note.holds else ProofResult.DIFFERS
    return note.results or dict.fromkeys(note.parts, PartProof(result, note.time, note.record))


def refuted(backup: _Annotatable) -> set[str]:
    """Return the parts that differed when they were last loaded."""
    return {part for part, proof in proofs_of(backup).items() if proof.result is ProofResult.DIFFERS}


def keep_proofs(backup: _Annotatable, record: str, results: Mapping[str, ProofResult]) -> None:
    """Add a run's results to the annotation beside a backup. `NOT_TRIED` replaces no verdict. Raises RecordError."""
    now = datetime.now(UTC)
    proofs_by_part = proofs_of(backup)
    for part, result in results.items():
        has_verdict = part in proofs_by_part and proofs_by_part[part].result is not ProofResult.NOT_TRIED
        if result is not ProofResult.NOT_TRIED or not has_verdict:
            proofs_by_part[part] = PartProof(result, now, record)
    verdicts = {
        part: proof.result for part, proof in proofs_by_part.items() if proof.result is not ProofResult.NOT_TRIED
    }
    holds = set(verdicts.values()) == {ProofResult.EQUAL}
    RestoreProof(now, record, tuple(verdicts), holds, proofs_by_part).keep(backup)
