"""Run the scripts that a chapter expects in one execution, and keep their output as readings."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable

from runbook.errors import RunbookError
from runbook.remote.queries import Queries, probe_pieces
from runbook.remote.readings import ScriptReading, readings
from runbook.remote.session import SshSession
from runbook.remote.step import Step

DEADLINE = 60.0
"""Seconds for all scripts of a host. After that, each section reads the host itself, with its own deadline."""

Reads = Iterable[str | Step]
"""Read-only scripts, and steps that stand for their probes."""


def take_readings(session: SshSession, reads: Callable[[], Reads]) -> None:
    """Run the scripts that `reads` returns, and keep the output of those that succeed.

    After a RunbookError nothing is kept: the section that needs the script meets the error again, and reports it.
    """
    try:
        probes = dict(map(_probe_of, reads()))
        if not probes:
            return
        probes[":\n"] = ()  # the probe of steps that were given their state
        pieces = probe_pieces({str(number): probe for number, probe in enumerate(probes.items())})
        sent, began = time.time(), time.monotonic()
        frames = session.execute(pieces, began + DEADLINE).frames
    except RunbookError:
        return
    received = sent + time.monotonic() - began
    for script, piece in zip(probes, pieces, strict=True):
        if frames[piece.key].status == 0:
            readings.keep(session, script, ScriptReading(frames[piece.key], sent, received))


def _probe_of(read: str | Step) -> tuple[str, Queries]:
    return (read, ()) if isinstance(read, str) else (read.probe(), read.queries)
