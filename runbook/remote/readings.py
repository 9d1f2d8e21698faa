"""What the open chapter has read ahead: one execution per host answers the scripts of many sections.

A reading stands only for the very same script on the same connection, and only if that script succeeded. A fact
stands for an equal one, unless it was unknown. All else is read from the host, so a wrong expectation costs time and
changes no result. Mode `apply` uses no reading.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from dataclasses import dataclass
from typing import Any

from runbook.facts.fact import AnyFact, FactAnswer
from runbook.hashing import sha256
from runbook.remote.modes import Mode
from runbook.remote.ssh.shell import Frame


@dataclass(frozen=True)
class ScriptReading:
    """The output of a script. It ran between `sent` and `received`, in seconds since 1970 by this machine's clock."""

    frame: Frame
    sent: float
    received: float


class Readings:
    """The readings of all hosts. `used` gets the time of a reading whenever it answers a script or a fact."""

    def __init__(self) -> None:
        self._kept: dict[tuple[Hashable, str], ScriptReading] = {}
        self._facts: dict[tuple[Hashable, AnyFact], tuple[FactAnswer[Any], float]] = {}
        self.used: list[float] = []

    def keep(self, session: Hashable, script: str, reading: ScriptReading) -> None:
        """Keep the reading of a script on the connection `session`."""
        self._kept[session, _key(script)] = reading

    def answer(self, session: Hashable, script: str, mode: Mode) -> ScriptReading | None:
        """Return the reading of a script, or None if the script must run."""
        if mode is Mode.APPLY or not self._kept:
            return None
        if reading := self._kept.get((session, _key(script))):
            self.used.append(reading.sent)
        return reading

    def keep_facts(self, session: Hashable, answers: Mapping[AnyFact, FactAnswer[Any]], sent: float) -> None:
        """Keep facts of the connection `session`. None was read before the time `sent`."""
        self._facts |= {(session, fact): (answer, sent) for fact, answer in answers.items()}

    def fact(self, session: Hashable, fact: AnyFact, mode: Mode) -> FactAnswer[Any] | None:
        """Return the answer that is kept for a fact, or None if the fact must be fetched."""
        if mode is Mode.APPLY or (session, fact) not in self._facts:
            return None
        answer, sent = self._facts[session, fact]
        self.used.append(sent)
        return answer

    def forget(self) -> None:
        """Drop all readings: from now on every script runs on its host."""
        self._kept.clear()
        self._facts.clear()


def _key(script: str) -> str:
    return sha256(script.encode())


readings = Readings()
"""The readings of this process, which has at most one open chapter."""
