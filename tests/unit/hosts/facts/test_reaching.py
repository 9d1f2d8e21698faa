"""Attempts to connect, and the count of open files, with the programs of this machine."""

import os
import socket
from pathlib import Path

import pytest

from runbook.hosts.facts import Found, Missing, Unknown
from runbook.hosts.facts.processes import OpenFiles
from runbook.hosts.facts.reaching import ConnectionFault
from tests.support.hosts.local import LocalHost, write_program


def test_an_open_and_a_closed_port(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listening, socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        facts = [ConnectionFault(*end.getsockname()) for end in (listening, bound)]
        host = LocalHost("dash", tmp_path).facts()
        host.load(facts)
    assert [host[fact] for fact in facts] == [Missing(), Found("Connection refused")]


@pytest.mark.parametrize(
    ("bash", "kind"), [("exec sleep 60", Found), ("exit 0", Unknown), ("echo odd; exit 1", Unknown)]
)
def test_only_silence_of_the_port_is_a_fault(tmp_path: Path, bash: str, kind: type) -> None:
    write_program(tmp_path, "bash", bash)
    host = LocalHost("dash", tmp_path, environment={"PATH": f"{tmp_path}:{os.defpath}"}).facts()
    assert isinstance(host[ConnectionFault("127.0.0.1", 1)], kind)


def test_open_files_are_counted(tmp_path: Path) -> None:
    host = LocalHost("dash", tmp_path).facts()
    assert host.need(OpenFiles(os.getpid())) >= 3
    assert host.value(OpenFiles(1 << 30)) is None
