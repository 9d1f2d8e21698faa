"""A connection that a host makes for this machine, through a real shell."""

import socket

import pytest

from runbook.errors import TunnelFailed
from runbook.hosts.ssh.vantage import open_from
from tests.support.hosts.loopback import Fleet


def test_bytes_pass_both_ways_until_the_server_closes(fleet: Fleet) -> None:
    data = bytes(range(256))
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        fleet.session() as session,
        open_from(session, 0, *server.getsockname(), 20) as client,
        client.makefile("rb") as received,
    ):
        with server.accept()[0] as peer:
            peer.sendall(data)
            client.sendall(data)
            assert peer.recv(len(data), socket.MSG_WAITALL) == data
        assert received.read() == data


def test_a_refusal_is_evidence_but_a_process_that_has_ended_is_not(fleet: Fleet) -> None:
    with socket.socket() as closed, fleet.session() as session:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(OSError, match="Connection refused"):
            open_from(session, 0, *closed.getsockname(), 20)
        with pytest.raises(TunnelFailed, match="nsenter"):
            open_from(session, 2**22 + 1, *closed.getsockname(), 20)
