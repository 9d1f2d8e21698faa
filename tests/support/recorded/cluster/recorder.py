"""Record the answers that `status` and the rules of the daily check get from the lab."""

import errno
import re
import socket
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
import yaml
from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

from runbook.cluster.causes import ExaminedCluster, examined_cluster
from runbook.cluster.causes.diagnosis import check_everything
from runbook.engine.applying import fetching
from runbook.engine.applying.fetching import fetch
from runbook.errors import ServiceError
from runbook.hosts.facts.fact import Fetched, Unknown
from runbook.hosts.facts.host import FactBatch
from runbook.hosts.ssh import routes
from runbook.hosts.ssh.session import SshSession
from runbook.overview.status import ClusterStatus
from runbook.services.common.zookeeper_session import session_of
from runbook.services.mysql.client import MySqlSession
from runbook.site import Site
from tests.support.recorded.cluster.recording import ClusterRecording, Port, ScriptRun, Znode, request_line

_READABLE = re.compile(r"(GET|HEAD|OPTIONS) .*|[a-z]{4}|")
"""HTTP, a four-letter word, or nothing, which MySQL answers with its greeting."""


def record(site: Site) -> ClusterRecording:
    """Ask the services as `status` does, run all rules, and return what was read."""
    recording = ClusterRecording(time.time(), _parameters(site))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(examined_cluster, "time", SimpleNamespace(time=lambda: recording.time))
        _tap_facts(recording, patch)
        _tap_ports(recording, patch)
        _tap_mysql(recording, patch)
        ClusterStatus.ask(site)
        with ExaminedCluster(site, patience=None) as cluster:
            check_everything(cluster)
    with suppress(ServiceError), session_of(site) as zookeeper:
        recording.znodes = dict(_znodes(zookeeper, "/"))
    return recording


def _parameters(site: Site) -> dict[str, Any]:
    """Return the parameters without the files of this machine."""
    parameters = yaml.safe_load(site.file.read_text())
    del parameters["ssh"], parameters["artifacts"]
    for image in parameters["images"].values():
        image["file"] = image["file"].rpartition("/")[2]
    parameters["mysql"] |= {"password": "env:REPLAY_PASSWORD", "root_password": "env:REPLAY_ROOT_PASSWORD"}
    return parameters


def _tap_facts(recording: ClusterRecording, patch: pytest.MonkeyPatch) -> None:
    def tapped(session: SshSession, batches: Sequence[FactBatch], *more: int) -> dict[FactBatch, Fetched | Unknown]:
        results = fetch(session, batches, *more)
        for batch, result in results.items():
            if isinstance(result, Fetched):
                kind = f"{batch.kind.__module__}:{batch.kind.__name__}"
                facts = msgspec.to_builtins(batch.facts, enc_hook=str)
                run = ScriptRun(session.name, kind, facts, result.status, result.out, result.err)
                run.unwrap()
                recording.scripts.append(run)
        return results

    patch.setattr(fetching, "fetch", tapped)


class _TappedSocket(socket.socket):
    """Takes over a connection, and keeps the answers to readable requests in `port`."""

    def __init__(self, connection: socket.socket, port: Port) -> None:
        timeout = connection.gettimeout()
        super().__init__(fileno=connection.detach())
        self.settimeout(timeout)
        self._port = port
        self._request = self._answer = ""

    def send(self, data: bytes) -> int:
        self._request, self._answer = request_line(bytes(data)), ""
        return super().send(data)

    def sendall(self, data: bytes) -> None:
        self._request, self._answer = request_line(data), ""
        super().sendall(data)

    def recv(self, size: int) -> bytes:
        data = super().recv(size)
        self._answer += data.decode("latin-1")
        if _READABLE.fullmatch(self._request):
            self._port.answers[self._request] = self._answer
        return data

    def recv_into(self, buffer: memoryview) -> int:
        data = self.recv(len(buffer))
        buffer[: len(data)] = data
        return len(data)


def _tap_ports(recording: ClusterRecording, patch: pytest.MonkeyPatch) -> None:
    connect = routes._connect_directly

    def tapped(address: str, number: int, timeout: float) -> socket.socket:
        port = recording.ports.setdefault(f"{address}:{number}", Port())
        try:
            return _TappedSocket(connect(address, number, timeout), port)
        except OSError as error:
            port.errno = error.errno or errno.ETIMEDOUT
            raise

    patch.setattr(routes, "_connect_directly", tapped)


def _tap_mysql(recording: ClusterRecording, patch: pytest.MonkeyPatch) -> None:
    rows = MySqlSession.rows

    def tapped(session: MySqlSession, statement: str, *values: object) -> list[tuple[Any, ...]]:
        recording.rows[statement] = rows(session, statement, *values)
        return recording.rows[statement]

    patch.setattr(MySqlSession, "rows", tapped)


def _znodes(zookeeper: KazooClient, path: str) -> Iterator[tuple[str, Znode]]:
    """Yield a tree. Marathon's stored state is large and has passwords, so only ephemeral znodes keep their data."""
    with suppress(NoNodeError):
        data, stat = zookeeper.get(path)
        if not stat.ephemeralOwner and not path.endswith("/framework:id"):
            data = b""
        children = zookeeper.get_children(path)
        yield path, Znode(data.decode("latin-1"), children, list(stat))
        for child in children:
            yield from _znodes(zookeeper, f"{path.rstrip('/')}/{child}")
