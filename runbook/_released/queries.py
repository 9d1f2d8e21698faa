"""The queries that probes once shared. Each probe now runs its own command, as it did when it found no answer."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from runbook._util.hashing import sha256
from runbook.remote.ssh.shell import Piece, question


@dataclass(frozen=True)
class Query:
    """A command for many subjects. It never runs."""

    command: str

    def variable(self, subject: str) -> str:
        """Return the name of a sh variable that is unset."""
        return f"_q{sha256(ascii((self.command, subject)).encode())[:16]}"


Queries = tuple[tuple[Query, str], ...]


def setups(probes: Sequence[Queries]) -> list[str]:
    """Return the sh text to run before each of the probes: none."""
    return [""] * len(probes)


def probe_pieces(probes: Mapping[str, tuple[str, Queries]]) -> list[Piece]:
    """Return the pieces of an execution that changes nothing."""
    return [Piece(key, question(script), short=True) for key, (script, _) in probes.items()]
