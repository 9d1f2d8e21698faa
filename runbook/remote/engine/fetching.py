"""Run the scripts of facts on a host: in an execution of their own, or together with other scripts."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from itertools import takewhile

from runbook._util.wording import first
from runbook.errors import HostUnreachable, RunbookError
from runbook.facts.cache import cache
from runbook.facts.fact import AnyFact, Fetched, Unknown
from runbook.facts.host import FactBatch, HostFacts
from runbook.remote.modes import Mode
from runbook.remote.ssh.session import ConnectionLost, DeadlinePassed, SshSession
from runbook.remote.ssh.shell import Frame, Piece, quote

GRACE = 10.0
"""Seconds that an execution may take beyond the time limits of its scripts."""

MAX_RECONNECTS = 2
"""Maximum number of times that a call reconnects to a host after a lost connection."""


def host_facts(session: SshSession, mode: Mode) -> HostFacts:
    """Begin a reading of a host. Its facts may come from the cache; in mode `apply` only inside `cache.consulted`."""
    kept = None
    if cache.is_open:
        login = session.login
        reader = (session.name, login.address, login.port, login.user, login.become)
        kept = cache.of(reader, for_apply=mode is Mode.APPLY)
    return HostFacts(partial(fetch, session), session.name, kept)


def script_of(batch: FactBatch) -> str:
    """Return the sh text that runs the script of a batch with its arguments, under its time limit."""
    arguments = " ".join(map(quote, batch.arguments))
    return f"exec timeout -k 2 {batch.seconds:g} sh -c {quote(batch.kind.script)} sh {arguments}\n"


def _piece(key: str, batch: FactBatch) -> Piece:
    paths = [argument for argument in batch.arguments if argument.startswith("/")]
    subject = f"read {batch.kind.__name__} {first(paths, 2)}".rstrip()
    return Piece(key, script_of(batch), short=True, subject=subject)


def fetch(
    session: SshSession, batches: Sequence[FactBatch], reconnects: int = MAX_RECONNECTS
) -> dict[FactBatch, Fetched | Unknown]:
    """Run the scripts of batches in one execution. Raises nothing: without a result, the answer is `Unknown`."""
    pieces = [_piece(str(number), batch) for number, batch in enumerate(batches)]
    try:
        if patience := next((batch.patience for batch in batches), None):
            session.connect(patience=patience)
        deadline = time.monotonic() + GRACE + sum(batch.seconds for batch in batches)
        frames = session.execute(pieces, deadline).frames
    except RunbookError as error:
        if isinstance(error, ConnectionLost) and reconnects:
            return fetch(session, batches, reconnects - 1)
        if isinstance(error, DeadlinePassed) and error.transcript.frames:
            return _around_the_hung_one(session, batches, list(error.transcript.frames.values()))
        return dict.fromkeys(batches, Unknown(error.message, error))
    return {batch: _fetched(frames[piece.key]) for batch, piece in zip(batches, pieces, strict=True)}


def _around_the_hung_one(
    session: SshSession, batches: Sequence[FactBatch], frames: Sequence[Frame]
) -> dict[FactBatch, Fetched | Unknown]:
    """Continue after a script that no signal could end, such as one that reads from a dead NFS server."""
    ended = takewhile(lambda frame: frame.status is not None, frames[:-1])
    results: dict[FactBatch, Fetched | Unknown] = dict(zip(batches, map(_fetched, ended), strict=False))
    hung, *later = batches[len(results) :]
    try:
        session.execute([], time.monotonic() + GRACE)
    except HostUnreachable as error:  # the whole host fell silent: its program is not to blame
        return results | dict.fromkeys((hung, *later), Unknown(error.message, error))
    results[hung] = hung.hung
    if later:
        results |= fetch(session, later)
    return results


def _fetched(frame: Frame) -> Fetched:
    assert frame.status is not None
    return Fetched(frame.status, frame.out, frame.err)


class PendingFacts:
    """Facts whose scripts run in an execution of the caller. Their keys end with a dash and `suffix`."""

    def __init__(self, host: HostFacts, facts: Iterable[AnyFact], suffix: object) -> None:
        self._host = host
        self._batches = {f"fact{number}-{suffix}": batch for number, batch in enumerate(host.lacking(facts))}

    @property
    def pieces(self) -> list[Piece]:
        """The scripts to run."""
        return [_piece(key, batch) for key, batch in self._batches.items()]

    def take(self, frames: Mapping[str, Frame]) -> HostFacts:
        """Return the reading with the answers in the frames of these scripts, all of which have ended."""
        batches, self._batches = self._batches, {}
        self._host.take({batch: _fetched(frames[key]) for key, batch in batches.items()})
        return self._host
