"""Run the scripts of facts on a host: in an SSH execution of their own, or in one of the caller (`PendingFacts`).

A *fact* is something that a read-only script finds out about a host, such as the text of a file. A *batch* has the
facts of one kind that one run of that script answers. A *reading* (`HostFacts`) holds the answers for one host, and
fetches a missing one when it is asked. A *piece* is a part of an execution's script, and a *frame* is its output.
"""

import time
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from itertools import takewhile

from runbook._util.shell_text import Sh, quote, sh
from runbook._util.wording import first
from runbook.engine.modes import Mode
from runbook.errors import RunbookError
from runbook.hosts.facts.cache import cache
from runbook.hosts.facts.fact import AnyFact, Fetched, Probe, Unknown
from runbook.hosts.facts.host import FactBatch, HostFacts
from runbook.hosts.ssh.session import ConnectionLost, DeadlinePassed, SshSession
from runbook.hosts.ssh.shell import Frame, Piece, question

GRACE = 10.0
"""Seconds that an execution may take beyond the time limits of its scripts."""

MAX_RECONNECTS = 2
"""Maximum number of times that a call reconnects to a host after a lost connection."""


def host_facts(session: SshSession, mode: Mode) -> HostFacts:
    """Return a new reading of a host, which fetches facts over `session` when they are asked for.

    Its facts may come from the cache; in mode `apply` only inside `cache.consulted`. There, a fresh reading
    also gets new shells, because a change may have altered what a login finds.
    """
    cached = None
    if cache.is_open:
        login = session.login
        reader = (session.name, login.address, login.port, login.user, login.become)
        cached = cache.of(reader, for_apply=mode is Mode.APPLY)
    shares_shell = cache.is_open or mode is not Mode.APPLY
    return HostFacts(partial(fetch, session, shares_shell=shares_shell), session.name, cached)


def script_of(batch: FactBatch) -> Sh:
    """Return the sh text that runs the script of a batch with its arguments, under its time limit."""
    if isinstance(probe := batch.facts[0], Probe):
        return question(probe.text)
    arguments = [quote(argument) for argument in batch.arguments]  # one word each, even if it is shell text
    return sh(t"exec timeout -k 2 {batch.seconds:g} sh -c {quote(batch.kind.script)} sh {arguments}\n")


def _build_piece(key: str, batch: FactBatch, shares_shell: bool) -> Piece:
    """Return the piece that runs the script of a batch. Its subject names the fact and up to two paths."""
    paths = [argument for argument in batch.arguments if argument.startswith("/")]
    subject = f"read {batch.kind.__name__} {first(paths, 2)}".rstrip()
    program = getattr(batch.kind, "program", "")  # an operator's own fact may name none
    awaited = program.partition(" for ")[0]  # of "a daemon for its flags"
    if awaited and paths:
        awaited += f" ({first(paths, 1)})"
    shares_shell &= batch.kind is not Probe  # it may leave a process behind
    return Piece(key, script_of(batch), short=True, subject=subject, awaited=awaited, shares_shell=shares_shell)


def fetch(
    session: SshSession, batches: Sequence[FactBatch], reconnects: int = MAX_RECONNECTS, *, shares_shell: bool = False
) -> dict[FactBatch, Fetched | Unknown]:
    """Run the scripts of batches in one execution, and return the output of each.

    After a lost connection, all run again, up to `reconnects` times. Raises nothing: a missing result is `Unknown`.
    """
    pieces = [_build_piece(str(number), batch, shares_shell) for number, batch in enumerate(batches)]
    try:
        if batches and batches[0].patience:  # a timeout of its own for the login
            session.connect(patience=batches[0].patience)
        deadline = time.monotonic() + GRACE + sum(batch.seconds for batch in batches)
        frames = session.execute(pieces, deadline).frames
    except RunbookError as error:
        if isinstance(error, ConnectionLost) and reconnects:
            return fetch(session, batches, reconnects - 1)
        if isinstance(error, DeadlinePassed) and error.transcript.frames:
            return _fetch_after_hung_script(session, batches, list(error.transcript.frames.values()))
        return dict.fromkeys(batches, Unknown(error.message, error))
    return {batch: _convert_frame(frames[piece.key]) for batch, piece in zip(batches, pieces, strict=True)}


def _fetch_after_hung_script(
    session: SshSession, batches: Sequence[FactBatch], frames: Sequence[Frame]
) -> dict[FactBatch, Fetched | Unknown]:
    """Return the results of all batches after an execution has timed out in the last of these `frames`.

    No signal could end that script, perhaps because it reads from a dead NFS server. The earlier batches keep their
    output, the hung one is unknown, and the later ones are fetched now. If the host is silent, these are unknown too.
    """
    ended = takewhile(lambda frame: frame.status is not None, frames[:-1])
    results: dict[FactBatch, Fetched | Unknown] = dict(zip(batches, map(_convert_frame, ended), strict=False))
    hung, *later = batches[len(results) :]
    try:
        session.execute([], time.monotonic() + GRACE)
    except RunbookError as error:  # the whole host fails: its program is not to blame
        return results | dict.fromkeys((hung, *later), Unknown(error.message, error))
    results[hung] = hung.hung
    if later:
        results |= fetch(session, later)
    return results


def _convert_frame(frame: Frame) -> Fetched:
    """Return the exit status and output of a script that has ended, in the form that facts parse."""
    assert frame.status is not None
    return Fetched(frame.status, frame.out, frame.err)


def take_probe(host: HostFacts, probe: Probe, frame: Frame) -> None:
    """Add the output of a probe, which the caller has run, to the reading `host`."""
    host.take({FactBatch((probe,)): _convert_frame(frame)})


class PendingFacts:
    """Those of the `facts` that the reading `host` lacks. The caller runs `pieces`, and passes the output to `take`.

    The keys of the pieces end with a dash and `suffix`.
    """

    def __init__(self, host: HostFacts, facts: Iterable[AnyFact], suffix: object) -> None:
        self._host = host
        self._batches = {f"fact{number}-{suffix}": batch for number, batch in enumerate(host.lacking(facts))}

    @property
    def pieces(self) -> list[Piece]:
        """The scripts to run."""
        return [_build_piece(key, batch, cache.is_open) for key, batch in self._batches.items()]

    def take(self, frames: Mapping[str, Frame]) -> HostFacts:
        """Add the output of the `pieces`, which must all have ended, to the reading, and return that.

        Nothing is pending afterwards, so a second call only returns the reading.
        """
        batches, self._batches = self._batches, {}
        self._host.take({batch: _convert_frame(frames[key]) for key, batch in batches.items()})
        return self._host
