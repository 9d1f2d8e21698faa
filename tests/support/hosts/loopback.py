"""Loopback SSH servers as the hosts of a site. Their state directory is `state` in the home of each."""

import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

import fabric
import paramiko
import pytest
import yaml

from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.hosts.ssh import session
from runbook.hosts.ssh.connection import connect
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.session import SshSession
from runbook.hosts.ssh.shell import Frame, Piece, TranscriptReader
from runbook.site import HostParameters, Site
from tests.support.hosts.ssh_server import Load, SshServer


@cache
def host_key() -> paramiko.ECDSAKey:
    """The host key of all hosts: generating keys takes time."""
    return paramiko.ECDSAKey.generate()


@cache
def client_key() -> paramiko.ECDSAKey:
    return paramiko.ECDSAKey.generate()


@cache
def rsa_key() -> paramiko.RSAKey:
    return paramiko.RSAKey.generate(2048)


@contextmanager
def deadline_at(mark: str) -> Iterator[None]:
    """Let the deadline of scripts pass as soon as `mark`, such as `begin change-1`, has arrived, and not by the clock.

    So a test knows how far the host got, however busy this machine is.
    """
    reached = threading.Event()

    class Reader(TranscriptReader):
        def _parse_line(self, stream: str, line: str) -> None:
            super()._parse_line(stream, line)
            if stream == "out" and line == f"{self._marker} {mark}":
                reached.set()

    class Timer(threading.Timer):
        def run(self) -> None:
            while not self.finished.wait(0.02):
                if reached.is_set():
                    self.function()
                    return

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(session, "TranscriptReader", Reader)
        patch.setattr(threading, "Timer", Timer)
        yield


@dataclass
class Fleet:
    """Hosts named node1, node2, … and the files with which a site reaches them."""

    directory: Path
    servers: dict[str, SshServer]
    load: Load = field(default_factory=Load)

    def __getitem__(self, name: str) -> SshServer:
        return self.servers[name]

    def home(self, host: HostParameters) -> Path:
        return self.servers[host.name].home

    @property
    def known_hosts(self) -> Path:
        return self.directory / "known_hosts"

    def know(self, servers: Iterable[SshServer] | None = None) -> None:
        """Write known_hosts with the keys of these servers, or of all."""
        lines = [server.known_hosts() for server in (self.servers.values() if servers is None else servers)]
        self.known_hosts.write_text("".join(lines))

    def site(self, ssh: dict[str, Any] | None = None, **fields: Any) -> Site:
        """Return the site; `ssh` and the other fields are those of a parameter file."""
        data = {
            "name": "loopback",
            "ssh": {"user": "root", "key": "id", "known_hosts": "known_hosts", **(ssh or {})},
            "hosts": [
                {"name": name, "address": server.address, "roles": ["docker"], "ssh": {"port": server.port}}
                for name, server in self.servers.items()
            ],
            **fields,
        }
        return Site.parse(yaml.safe_dump(data), self.directory / "site.yml")

    @contextmanager
    def hosts(self, mode: Mode = Mode.APPLY, yes: bool = False, **fields: Any) -> Iterator[Hosts]:
        with Hosts.of(self.site(**fields), mode=mode, yes=yes) as hosts:
            yield hosts

    @contextmanager
    def session(self, name: str = "node1", **ssh: Any) -> Iterator[SshSession]:
        [host] = [host for host in self.site(ssh=ssh).hosts if host.name == name]
        opened = SshSession(name, Login.of(host))
        try:
            yield opened
        finally:
            opened.close()


@contextmanager
def running(directory: Path, count: int) -> Iterator[Fleet]:
    """Start a fleet of `count` hosts."""
    client_key().write_private_key_file(str(directory / "id"))
    load = Load()
    servers = {
        f"node{n}": SshServer(directory / f"node{n}", client_key(), [host_key()], f"127.0.0.{n}", load)
        for n in range(1, count + 1)
    }
    fleet = Fleet(directory, servers, load)
    fleet.know()
    try:
        yield fleet
    finally:
        for server in servers.values():
            server.stop()


def soon(seconds: float = 20.0) -> float:
    """Return a deadline."""
    return time.monotonic() + seconds


def ask(session: SshSession, script: str, seconds: float = 20.0) -> Frame:
    """Run a script on a host, and return its output."""
    return session.execute([Piece("0", script)], soon(seconds)).frames["0"]


@contextmanager
def within(seconds: float) -> Iterator[None]:
    """Fail if the body takes longer."""
    began = time.monotonic()
    yield
    assert time.monotonic() - began < seconds


def connect_late(deadline: float, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let connections open only after `deadline`."""

    def slowly(login: Login, timeout: float) -> fabric.Connection:
        connection = connect(login, 20.0)
        while time.monotonic() < deadline:
            time.sleep(0.05)
        return connection

    monkeypatch.setattr("runbook.hosts.ssh.session.connect", slowly)


def keep_state_at_home(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let scripts stage, lock and back up in the directory in which they run."""
    monkeypatch.setattr("runbook.hosts.ssh.state_directory.STATE_DIR", "state")
