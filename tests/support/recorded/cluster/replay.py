"""Answer the product's clients from a recording. What it lacks is unknown, and no socket is opened."""

import io
import os
import pkgutil
import socket
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NoReturn, Self

import msgspec
import pytest
import yaml
from kazoo.exceptions import NoNodeError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.states import ZnodeStat
from urllib3.connection import HTTPConnection

from runbook.cluster.causes import examined_cluster
from runbook.engine.hosts import Hosts
from runbook.engine.undo import host_note
from runbook.errors import StepFailed, TunnelFailed
from runbook.hosts.facts.fact import Fetched, Missing, Unknown
from runbook.hosts.facts.host import FactBatch, HostFacts
from runbook.hosts.facts.replies import HttpReply
from runbook.hosts.ssh import routes
from runbook.hosts.ssh.session import SshSession
from runbook.services.common import zookeeper_session
from runbook.services.mysql.client import MySqlServer, MySqlSession
from runbook.services.mysql.host_cache import VARIABLES
from runbook.services.mysql.rules.clients import _TRANSACTIONS
from runbook.services.platform.rules import clocks
from runbook.site import Site
from tests.support.recorded.cluster.recording import ClusterRecording, Port, Znode, request_line

NOT_RECORDED = "not recorded"
PASSWORDS = {"REPLAY_PASSWORD": "no-secret-of-the-user", "REPLAY_ROOT_PASSWORD": "no-secret-of-root"}


def replay(recording: ClusterRecording, patch: pytest.MonkeyPatch, directory: Path) -> Site:
    """Put the recording in the place of the cluster until `patch` is undone, and return its site."""
    patch.setattr(socket, "socket", lambda *_, **__: pytest.fail("the replay has opened a socket"))
    patch.setattr(examined_cluster, "time", SimpleNamespace(time=lambda: recording.time))
    patch.setattr(clocks, "clock_offset", lambda *_: 0.0)  # the nodes of a lab have the clock of its machine
    patch.setattr(Hosts, "reading", lambda _, name: _facts(recording, name))
    patch.setattr(SshSession, "connect", _no_script)
    patch.setattr(SshSession, "execute", _no_script)
    patch.setattr(routes, "_connect_directly", partial(_connect, recording))
    patch.setattr(HTTPConnection, "is_connected", False)
    patch.setattr(zookeeper_session, "KazooClient", lambda *_, **__: _ReplayedKazoo(recording.znodes))
    patch.setattr(MySqlServer, "session", lambda *_: nullcontext(MySqlSession(None, "mysql")))
    rows = {VARIABLES: [], _TRANSACTIONS: [], **recording.rows}  # older recordings lack these statements
    patch.setattr(MySqlSession, "rows", lambda _, statement, *values: _recorded(rows, statement))
    for name, password in PASSWORDS.items():
        patch.setenv(name, password)
    file = directory / "site.yml"
    file.write_text(yaml.safe_dump(recording.parameters))
    return Site.load(file)


def _ignore(*arguments: object) -> None:
    return None


def _no_script(*arguments: object, **options: object) -> NoReturn:
    raise StepFailed(NOT_RECORDED)


def _recorded(answers: dict[str, Any], request: str) -> Any:
    if request not in answers:
        raise TunnelFailed(f"{NOT_RECORDED}: {request}")  # the error that tells nothing about a service
    return answers[request]


def _facts(recording: ClusterRecording, name: str) -> HostFacts:
    """Return the facts of a host, parsed by today's code. As in a reading, the first answer counts."""
    host = HostFacts(lambda batches: {batch: _stand_in(batch) for batch in batches}, name)
    for run in recording.scripts:
        if run.host != name:
            continue
        facts = msgspec.convert(run.facts, tuple[pkgutil.resolve_name(run.kind), ...])
        for fact, answer in FactBatch(facts).answers(run.fetched()).items():
            if fact not in host._answers or isinstance(host._answers[fact], Unknown):
                host._answers[fact] = answer
    host._answers.setdefault(host_note.fact(), Missing())  # older recordings are of hosts without a state file
    return host


def _stand_in(batch: FactBatch) -> Fetched | Unknown:
    """Older recordings lack the requests of containers. No trouble in them cuts a container off."""
    (fact, *_) = batch.facts
    if isinstance(fact, HttpReply) and fact.pid:
        return Fetched(0, "began\nline HTTP/1.0 200 OK\nstatus 0\n")
    return Unknown(NOT_RECORDED)


class _ReplayedSocket:
    settimeout = setsockopt = shutdown = close = __exit__ = _ignore

    def __init__(self, port: Port) -> None:
        self._answers = port.answers
        self._unread = io.BytesIO(port.answers.get("", "").encode("latin-1"))

    def __enter__(self) -> Self:
        return self

    def sendall(self, data: bytes) -> None:
        self._unread = io.BytesIO(_recorded(self._answers, request_line(data)).encode("latin-1"))

    def recv(self, size: int) -> bytes:
        return self._unread.read(size)

    def makefile(self, mode: str) -> io.BytesIO:
        return self._unread


def _connect(recording: ClusterRecording, address: str, number: int, timeout: float) -> _ReplayedSocket:
    port = _recorded(recording.ports, f"{address}:{number}")
    if port.errno:
        raise OSError(port.errno, os.strerror(port.errno))
    return _ReplayedSocket(port)


class _ReplayedKazoo:
    stop = close = sync = _ignore

    def __init__(self, znodes: dict[str, Znode]) -> None:
        self._znodes = znodes

    def start(self, timeout: float) -> None:
        if not self._znodes:
            raise KazooTimeoutError

    def get(self, path: str) -> tuple[bytes, ZnodeStat]:
        znode = self._znode(path)
        return znode.data.encode("latin-1"), ZnodeStat(*znode.stat)

    def get_children(self, path: str) -> list[str]:
        return self._znode(path).children

    def exists(self, path: str) -> ZnodeStat | None:
        return self.get(path)[1] if path in self._znodes else None

    def exists_async(self, path: str) -> SimpleNamespace:
        return SimpleNamespace(get=lambda *_, **__: self.exists(path))

    def _znode(self, path: str) -> Znode:
        if path not in self._znodes:
            raise NoNodeError(path)
        return self._znodes[path]
