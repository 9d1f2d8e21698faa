"""The places at which the model replaces the world: SSH, sockets, HTTP, kazoo, the clock, threads, fsync, the journal.

Everything above them is the product's own code. While the seams are in place, no socket can be opened,
and no process started.
"""

import functools
import os
import socket
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any, ClassVar, Protocol
from urllib.parse import urlsplit

import msgspec
import pytest
import urllib3

from runbook._util import concurrency
from runbook.engine.applying import fetching
from runbook.engine.applying.script_runner import ScriptRunner
from runbook.engine.undo import host_note
from runbook.errors import HostUnreachable, RunbookError
from runbook.hosts.facts import Found
from runbook.hosts.facts.fact import AnyFact
from runbook.hosts.facts.host import FactBatch
from runbook.hosts.ssh import silence
from runbook.hosts.ssh.session import ConnectionLost, SshSession
from runbook.hosts.ssh.shell import Frame, Piece, Transcript
from runbook.operations.backup import configuration
from runbook.operations.backup.znodes.pipeline import ZnodePipeline
from runbook.operations.drain import command
from runbook.records import record
from runbook.run.open_chapter import sections
from runbook.run.open_chapter.diagnosis import SectionDiagnosis
from runbook.run.progress import Channel
from runbook.run.recording import Recording
from runbook.services.common import zookeeper_session
from runbook.services.common.http import client as http
from runbook.services.mesos.master import daemon as mesos
from runbook.services.mysql.client import MySqlServer
from runbook.services.syslog import steps as syslog
from runbook.site import Site, settings

from . import bad_values, facts, network, outages, shell
from .invariants import Entry, Judge, check_data, check_overrides
from .model import Cluster, Host, Refused
from .moves import Cut
from .network import NotModelled
from .znodes import Kazoo


class Process(Protocol):
    """The command that runs, as the seams see it."""

    cluster: Cluster
    acting: network.Acting
    judge: Judge
    cut_off: Host | None
    fills_record_disk: bool
    notified: list[str]

    def executing(self, host: Host, effects: Sequence[int]) -> Cut | None:
        """Return how the connection breaks in the execution that begins."""

    def executed(self, host: Host) -> bool:
        """Return whether an outage holds up the answer of the execution that has run."""

    def require_room(self) -> None:
        """Raise RecordError if the disk of the records is full."""

    def append(self, entry: Entry) -> None:
        """Write to the journal."""

    def between_changes(self) -> None:
        """Let happen what happens after a script has changed a host."""

    def reading(self) -> None:
        """Let happen what happens before a request or a stream is answered."""

    def syncing(self) -> None:
        """Let happen what happens when a file or directory of the backups is flushed to the disk."""


class World:
    """What the seams lead to. `naps`: how often in a row the product has slept while nothing was going to happen."""

    process: ClassVar[Process]
    run: ClassVar[ScriptRunner | None] = None
    naps: ClassVar[int] = 0
    batches: ClassVar[dict[str, FactBatch]] = {}
    shown: ClassVar[dict[str, tuple[object, facts.Shown]]] = {}


def _ignore(*arguments: object, **options: object) -> None:
    return None


# the clock and threads


def _sleep(seconds: float) -> None:
    """Sleep until the model changes. If it never will, let the second sleep in a row outlast any deadline."""
    cluster = World.process.cluster
    if (due := cluster.next_event) is None:
        World.naps += 1
        due = 0.0 if World.naps % 2 else 400.0
    cluster.wait(max(seconds, min(due, 10.0) if cluster.next_event else due))
    check_data(cluster)


class _OneThread:
    def __init__(self, *arguments: object, **options: object) -> None:
        self.map, self.shutdown = map, _ignore


# SSH


def _execute(session: SshSession, pieces: Iterable[Piece], *arguments: object, **options: object) -> Transcript:
    process, run = World.process, World.run
    World.run, host = None, process.cluster.hosts[session.name]
    outages.log_in(process.cluster, host)
    if host.lost or host.firewalled or host is process.cut_off:
        raise HostUnreachable(f"{host.name}: no answer") from TimeoutError()
    pieces, transcript = list(pieces), Transcript(done=True)
    effects = [number for number, piece in enumerate(pieces, 1) if piece.key.startswith(("change-", host_note.KEY))]
    cut = process.executing(host, effects)
    for piece in pieces[: cut.ran] if cut else pieces:
        frame = transcript.frames[piece.key] = _frame(process, host, run, piece)
        if frame.status:
            break
    if any(key.startswith("change-") for key in transcript.frames):
        process.between_changes()
    if process.executed(host) and outages.loses_connection(process.cluster, host):
        cut = Cut(0, ran=len(transcript.frames), heard=len(transcript.frames) - 1)
    if cut:
        heard = dict(list(transcript.frames.items())[: cut.heard])
        if cut.heard == len(transcript.frames) - 1:  # the last piece was seen to begin
            heard[pieces[cut.heard].key] = Frame()
        raise ConnectionLost(f"{host.name}: connection lost", None, Transcript(heard))
    return transcript


def _read_stream(session: SshSession, script: str, label: str, **options: object) -> Iterator[bytes]:
    World.process.reading()
    host = World.process.cluster.hosts[session.name]
    if host.lost or host.firewalled:
        raise HostUnreachable(f"{host.name}: no answer") from TimeoutError()
    check_overrides(host.name, script)
    yield shell.archive(host, script)


@dataclass
class _Answered(Frame):
    """In the place of the output of a script of facts, their answers."""

    answers: dict[AnyFact, Any] = field(default_factory=dict)


def _shown(cluster: Cluster, host: Host) -> facts.Shown:
    """Return the state of a host, which is made once while that stays as it is."""
    key = cluster.moment, cluster.now, frozenset((*host.enabled, *host.directories, *host.data)), host.refused
    key = *key, host.kept.get(host_note.fact().path)
    if World.shown.get(host.name, (None,))[0] != key:
        World.shown[host.name] = key, facts.shown(cluster, host)
    return World.shown[host.name][1]


def _frame(process: Process, host: Host, run: ScriptRunner | None, piece: Piece) -> Frame:
    if batch := World.batches.get(piece.text):
        model = _shown(process.cluster, host)
        return _Answered(status=0, answers={fact: model.answer(fact) for fact in batch.facts})
    if piece.key == host_note.KEY:
        bad_values.write_note(host, piece.text)
        return Frame(status=0)
    check_overrides(host.name, piece.text)
    if run is None:
        return Frame(shell.answer(process.cluster, host, piece.text), status=0)
    kind, _, index = piece.key.partition("-")
    planned = run.progress.runs[int(index)]
    if kind == "probe":
        if planned.own_probe is None:
            return Frame(status=0)
        return _Answered(status=0, answers={planned.own_probe: Found(shell.probe(host, planned.step))})
    process.judge.running_script(host.name, planned.step.label)
    try:
        with process.acting(host.name, planned.step.label), bad_values.keeping(host, piece.text, process.cluster.now):
            shell.perform(process.cluster, host, planned.step, planned.attempted)
    except Refused as refused:
        return Frame(err=str(refused), status=1)
    return Frame(status=0)


def _script_of(batch: FactBatch) -> str:
    """Return a word for the script of facts, by which `_frame` finds them again."""
    word = f"facts {batch.kind.__name__} {hash(batch)}"  # facts of two kinds about one path have the same hash
    World.batches[word] = batch
    return word


def _telling_the_steps(execute: Callable[..., Transcript]) -> Callable[..., Transcript]:
    def told(run: ScriptRunner, pieces: Sequence[Piece], exclusive: bool = False) -> Transcript:
        World.run = run
        return execute(run, pieces, exclusive)

    return told


# sockets, kazoo and HTTP


class _Connection:
    def __init__(self, address: tuple[str, int], timeout: float | None = None) -> None:
        self._host, _ = network.connect(World.process.cluster, *address)
        self._word = ""
        self.settimeout = self.setsockopt = self.close = _ignore

    def __enter__(self) -> _Connection:
        return self

    __exit__ = _ignore

    def sendall(self, word: bytes) -> None:
        self._word = word.decode()

    def recv(self, size: int) -> bytes:
        word, self._word = self._word, ""
        return network.four_letter_word(World.process.cluster, self._host, word).encode() if word else b""


def _no_socket(*arguments: object, **options: object) -> None:
    raise NotModelled("a socket")


_LIBRARY_ERRORS = {
    ConnectionRefusedError: lambda: urllib3.exceptions.NewConnectionError(None, "refused"),
    TimeoutError: lambda: urllib3.exceptions.ConnectTimeoutError("timed out"),
    ConnectionResetError: lambda: urllib3.exceptions.ProtocolError("reset"),
}


def _request(endpoint: http.Endpoint, method: str, path: str, **options: Any) -> http.Answer:
    process, url, parts = World.process, endpoint.url + path, urlsplit(endpoint.url)
    server, query = network.Http(process.cluster, process.acting, process.judge.receive), options.get("params") or {}
    process.reading()
    try:
        status, content = server.request(parts.hostname, parts.port, method, path, query, options.get("body"))
    except OSError as cause:
        error = _LIBRARY_ERRORS[type(cause)]()
        error.__cause__ = cause
        raise endpoint._convert_error(error, url, endpoint.timeouts.read) from error
    answer = http.Answer(url, status, {"location": content} if status == 307 else {}, msgspec.json.encode(content))
    if status not in options.get("expect", http.SUCCESS):
        endpoint._raise_for_status(answer, method)
    return answer


# the operator's maintenance command


def _reboot(words: Sequence[str], **options: object) -> SimpleNamespace:
    process = World.process
    with process.acting(words[1], command.LABEL):
        process.cluster.reboot(process.cluster.hosts[words[1]])
    return SimpleNamespace(wait=_ignore, returncode=0, pid=1)


# the record


def _recording(*arguments: object, **options: object) -> SimpleNamespace:
    journal = SimpleNamespace(append=World.process.append)
    methods = dict.fromkeys(("check_lock", "note", "close"), _ignore)
    return SimpleNamespace(directory=Path(World.process.record.name), journal=journal, lock=None, **methods)


def _raise_unexpected(section: object, error: Exception, show: object) -> None:
    """In place of showing the error of a section in plan and verify mode, which would hide a defect."""
    if not isinstance(error, RunbookError):
        raise error


_NO_DISPLAY = SimpleNamespace(send=_ignore, wake=_ignore, close=_ignore)
_load = functools.cache(Site.load)


@contextmanager
def installed() -> Iterator[pytest.MonkeyPatch]:
    """Put the seams in place. Further patches, through the object that is yielded, end with them."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "monotonic", lambda: World.process.cluster.now)
        patch.setattr(time, "sleep", _sleep)
        patch.setattr(concurrency, "ThreadPoolExecutor", _OneThread)
        patch.setattr(SshSession, "execute", _execute)
        patch.setattr(silence, "_read_all", lambda: outages.list_silences(World.process.cluster))
        patch.setattr(ScriptRunner, "_execute_pieces", _telling_the_steps(ScriptRunner._execute_pieces))
        patch.setattr(fetching, "script_of", _script_of)
        patch.setattr(fetching, "_convert_frame", lambda frame: frame)
        patch.setattr(FactBatch, "answers", lambda batch, frame: frame.answers)
        patch.setattr(socket, "socket", _no_socket)
        patch.setattr(socket, "create_connection", _Connection)
        patch.setattr(zookeeper_session, "KazooClient", lambda members, **_: Kazoo(World.process, members))
        patch.setattr(ZnodePipeline, "beside", nullcontext)
        patch.setattr(configuration, "read_stream", _read_stream)
        patch.setattr(os, "fsync", lambda handle: World.process.syncing())
        patch.setattr(settings, "signing", lambda: SimpleNamespace(key=None))
        patch.setattr(http.Endpoint, "request", _request)
        patch.setattr(http, "RoutedPools", lambda **options: set())
        patch.setattr(subprocess, "Popen", _reboot)
        patch.setattr("runbook.operations.drain.chapter.command_lock", lambda site, host: nullcontext())
        patch.setattr("runbook.operations.drain.chapter.list_boot_claims", lambda hosts, host: ())  # only warnings
        patch.setattr(record, "history_of", lambda directory: World.process.record.history)
        patch.setattr(Recording, "open", _recording)
        patch.setattr(Channel, "of_environment", lambda: _NO_DISPLAY)
        patch.setattr(Site, "load", _load)
        patch.setattr(Site, "check_files", _ignore)
        patch.setenv("MODEL_PASSWORD", "a-password-of-the-model")
        patch.setattr(MySqlServer, "session", lambda *login: nullcontext(SimpleNamespace(rows=_ignore)))
        patch.setattr(syslog, "steps", lambda site: ())
        for kind in shell.SETTLED:
            patch.setattr(kind, "needed_facts", ())
            patch.setattr(kind, "plan_on", _ignore)
        # What only explains or displays something takes most of the time.
        patch.setattr(SectionDiagnosis, "explain", _ignore)
        patch.setattr(SectionDiagnosis, "report_causes", _ignore)
        patch.setattr(mesos, "display", _ignore)
        patch.setattr(sections, "display", _ignore)
        patch.setattr(sections, "_show_section_error", _raise_unexpected)
        yield patch
