"""What the open chapter has read ahead: one execution per host answers the scripts of many sections.

A reading stands only for the very same script on the same connection, and only if that script succeeded. Every other
script runs on the host, so a wrong expectation costs time and changes no result. Mode `apply` uses no reading.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from runbook.errors import RunbookError
from runbook.hashing import sha256
from runbook.remote.modes import Mode
from runbook.remote.queries import Queries, probe_pieces
from runbook.remote.shell import Frame
from runbook.remote.step import Step

if TYPE_CHECKING:
    from runbook.remote.session import SshSession

DEADLINE = 60.0
"""Seconds for all scripts of a host. After that, each section reads the host itself, with its own deadline."""

Reads = Iterable[str | Step]
"""Read-only scripts, and steps that stand for their probes."""


@dataclass(frozen=True)
class ScriptReading:
    """The output of a script. It ran between `sent` and `received`, in seconds since 1970 by this machine's clock."""

    frame: Frame
    sent: float
    received: float


class Readings:
    """The readings of all hosts. `used` gets the time of a reading whenever it answers a script."""

    def __init__(self) -> None:
        self._kept: dict[tuple[SshSession, str], ScriptReading] = {}
        self.used: list[float] = []

    def take(self, session: SshSession, reads: Reads) -> None:
        """Run the scripts in one execution, and keep their output.

        After a RunbookError nothing is kept: the section that needs the script meets the error again, and reports it.
        """
        try:
            probes = dict(map(_probe_of, reads))
            if not probes:
                return
            probes[":\n"] = ()  # the probe of steps that were given their state
            pieces = probe_pieces({_key(script): (script, queries) for script, queries in probes.items()})
            sent, began = time.time(), time.monotonic()
            frames = session.execute(pieces, began + DEADLINE).frames
        except RunbookError:
            return
        received = sent + time.monotonic() - began
        for key, frame in frames.items():
            if frame.status == 0:
                self._kept[session, key] = ScriptReading(frame, sent, received)

    def answer(self, session: SshSession, script: str, mode: Mode) -> ScriptReading | None:
        """Return the reading of a script, or None if the script must run."""
        if mode is Mode.APPLY or not self._kept:
            return None
        if reading := self._kept.get((session, _key(script))):
            self.used.append(reading.sent)
        return reading

    def forget(self) -> None:
        """Drop all readings: from now on every script runs on its host."""
        self._kept.clear()


def _probe_of(read: str | Step) -> tuple[str, Queries]:
    return (read, ()) if isinstance(read, str) else (read.probe(), read.queries)


def _key(script: str) -> str:
    return sha256(script.encode())


readings = Readings()
"""The readings of this process, which has at most one open chapter."""
