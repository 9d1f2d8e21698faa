"""A transfer outlasts an outage of the network that would end a script."""

import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from runbook.errors import HostUnreachable
from runbook.hosts.ssh import session as sessions
from runbook.hosts.ssh import streams, transport
from runbook.hosts.ssh.connection import Gateway
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.session import SshSession
from runbook.hosts.ssh.streams import Dialogue, read_stream
from runbook.secrets import Secret
from runbook.services.mysql import console
from tests.support.hosts.loopback import Fleet, ask, keep_state_at_home, running

pytestmark = pytest.mark.slow

SCRIPT = "printf a; sleep 0.3; printf b"
CLIENT = """\
while read -r line; do
  case $line in
  (dump) printf '%0100d\\n' 0; sleep 0.3; echo last;;
  ("SELECT '"*".';") line=${line#*\\'}; echo "${line%??}";;
  esac
done"""
"""Stands for the client of MySQL: it prints rows, and the marker that ends an answer."""


@pytest.fixture
def fleet(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Fleet]:
    keep_state_at_home(monkeypatch)
    monkeypatch.setattr(transport, "IDLE", 0.1)
    with running(tmp_path, 2) as hosts:
        yield hosts


@pytest.fixture(params=["direct", "bastion"])
def session(request: pytest.FixtureRequest, fleet: Fleet) -> Iterator[SshSession]:
    """A session to node2, whose bastion is node1."""
    ssh = {}
    if request.param == "bastion":
        ssh = {"gateway": {"address": fleet["node1"].address, "port": fleet["node1"].port, "user": "jump", "key": "id"}}
    login = Login.of(fleet.site(ssh=ssh).hosts[1])
    with (
        closing(Gateway(login.gateway)) if login.gateway else nullcontext() as gateway,
        closing(SshSession("node2", login, gateway)) as opened,
    ):
        yield opened


@contextmanager
def stalled(fleet: Fleet, session: SshSession, seconds: float) -> Iterator[None]:
    """Hold back all packets on the present connections for some time. A script would be given up after 0.3 s."""
    has_ended = threading.Event()
    timer = threading.Timer(seconds, has_ended.set)
    with pytest.MonkeyPatch.context() as patch:
        for server in fleet.servers.values():
            for connection in server.transports:

                def write(data: bytes, send: Any = connection.packetizer.write_all) -> None:
                    has_ended.wait()
                    send(data)

                patch.setattr(connection.packetizer, "write_all", write)
        session._transport.keep_alive(0.05, 0.3)
        if session._gateway:
            session._gateway.connection(30).transport.keep_alive(0.05, 0.3)
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            has_ended.set()


def test_a_stream_survives(fleet: Fleet, session: SshSession) -> None:
    chunks = read_stream(session, SCRIPT, "read")
    first = next(chunks)
    with stalled(fleet, session, 1.5):
        assert first + b"".join(chunks) == b"ab"


@pytest.mark.parametrize(("outage", "survives"), [(60, True), (0.5, False)])
def test_a_dump_of_mysql_survives_all_but_a_long_outage(
    fleet: Fleet, session: SshSession, monkeypatch: pytest.MonkeyPatch, outage: float, survives: bool
) -> None:
    monkeypatch.setattr(console, "console_script", lambda *arguments, **options: CLIENT)
    server: Any = SimpleNamespace(session=session, account=SimpleNamespace(password=Secret("password")))
    with console.SqlConsole(lambda: server) as client:
        chunks = client.output([b"dump"])
        first = next(chunks)
        monkeypatch.setattr(transport, "OUTAGE", outage)
        outcome = nullcontext() if survives else pytest.raises(HostUnreachable)
        with stalled(fleet, session, 1.5 if survives else 60), outcome:
            assert (first + b"".join(chunks)).split() == [b"0" * 100, b"last"]


def test_the_cause_of_a_stall_is_not_sought_on_a_silent_host(
    fleet: Fleet, session: SshSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A restore asks for the free space when MySQL is silent."""

    def measure() -> None:
        ask(session, ":", seconds=0.2)

    script = "read line; printf %s $line; read line"
    with closing(Dialogue(session, script, "load", silence=60, exclusive=False, on_stall=measure)) as dialogue:
        monkeypatch.setattr(streams, "STALL", 0.8)
        with stalled(fleet, session, 2.5):
            dialogue.send(b"loaded\n")
            assert dialogue.receive() == b"loaded"


def test_a_script_during_the_stall_does_not_end_the_stream(
    fleet: Fleet, session: SshSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    chunks = read_stream(session, SCRIPT, "read")
    first = next(chunks)
    connect = session.connect
    monkeypatch.setattr(sessions, "CONNECT_TIMEOUT", 0.3)
    monkeypatch.setattr(session, "connect", lambda deadline: connect(deadline, patience=30))
    with stalled(fleet, session, 1.5):
        assert ask(session, "echo beside").out == "beside\n"
        assert first + b"".join(chunks) == b"ab"
