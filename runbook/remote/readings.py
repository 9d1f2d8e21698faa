"""What the open chapter has read ahead: one execution per host answers the scripts of many sections.

A reading stands only for the very same script on the same connection, and only if that script succeeded. Every other
script runs on the host, so a wrong expectation costs time and changes no result. Mode `apply` uses no reading.
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass

from runbook.hashing import sha256
from runbook.remote.modes import Mode
from runbook.remote.shell import Frame


@dataclass(frozen=True)
class ScriptReading:
    """The output of a script. It ran between `sent` and `received`, in seconds since 1970 by this machine's clock."""

    frame: Frame
    sent: float
    received: float


class Readings:
    """The readings of all hosts. `used` gets the time of a reading whenever it answers a script."""

    def __init__(self) -> None:
        self._kept: dict[tuple[Hashable, str], ScriptReading] = {}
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

    def forget(self) -> None:
        """Drop all readings: from now on every script runs on its host."""
        self._kept.clear()


def _key(script: str) -> str:
    return sha256(script.encode())


readings = Readings()
"""The readings of this process, which has at most one open chapter."""
