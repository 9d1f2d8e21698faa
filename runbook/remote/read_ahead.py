"""Run the scripts that a chapter expects in one execution, and keep their output as readings."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial

from runbook.errors import HostUnreachable, RunbookError
from runbook.facts.fact import AnyFact, Fact, FactUnknown
from runbook.facts.host import HostFacts
from runbook.remote.engine.fetching import PendingFacts, fetch
from runbook.remote.engine.step import Step
from runbook.remote.queries import Queries, probe_pieces
from runbook.remote.readings import ScriptReading, readings
from runbook.remote.ssh.session import SshSession

DEADLINE = 60.0
"""Seconds for all scripts of a host. After that, each section reads the host itself, with its own deadline."""

Reads = Iterable[str | Step | AnyFact | Callable[[HostFacts], object]]
"""Read-only scripts, steps that stand for their probes and facts, facts, and functions that ask for further facts."""


def take_readings(session: SshSession, reads: Callable[[], Reads]) -> None:
    """Run the scripts that `reads` returns, and keep the output of those that succeed.

    After a RunbookError nothing is kept: the section that needs the script meets the error again, and reports it.
    """
    try:
        expected = list(reads())
        if not expected:
            return
        probes = dict(_probe_of(read) for read in expected if isinstance(read, str | Step))
        probes[":\n"] = ()  # the probe of steps that were given their state
        pieces = probe_pieces({str(number): probe for number, probe in enumerate(probes.items())})
        pending = PendingFacts(HostFacts(partial(fetch, session)), _facts_of(expected), "ahead")
        of_facts = probe_pieces({key: (script, ()) for key, script in pending.scripts.items()})
        sent, began = time.time(), time.monotonic()
        frames = session.execute([*pieces, *of_facts], began + DEADLINE).frames
    except RunbookError:
        return
    received = sent + time.monotonic() - began
    for script, piece in zip(probes, pieces, strict=True):
        if frames[piece.key].status == 0:
            readings.keep(session, script, ScriptReading(frames[piece.key], sent, received))
    host = pending.take(frames)
    for read in expected:
        if callable(read) and not isinstance(read, Step):
            with suppress(FactUnknown, HostUnreachable):  # the section asks again, and reports it
                read(host)
    readings.keep_facts(session, host.known, sent)


def _facts_of(reads: Reads) -> Iterator[AnyFact]:
    for read in reads:
        if isinstance(read, Step):
            yield from read.needed_facts
        elif isinstance(read, Fact):
            yield read


def _probe_of(read: str | Step) -> tuple[str, Queries]:
    return (read, ()) if isinstance(read, str) else (read.probe(), read.queries)
