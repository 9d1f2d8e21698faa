"""Every way of access is cut in turn, for all rules: the failed access comes first, and nothing is concluded."""

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest

from runbook.cluster.causes import Area, ExaminedCluster
from runbook.cluster.causes.diagnosis import Diagnosis, check_everything, find_causes
from runbook.site import Site
from runbook.views.findings import NO_ACCESS_ID, Severity
from tests.support.hosts.loopback import Fleet

ROLES = ["zookeeper", "mesos_master", "mesos_slave", "marathon", "docker", "registry"]
Search = Callable[[ExaminedCluster], Diagnosis]
Port = Callable[..., int]

pytestmark = pytest.mark.parametrize("search", [find_causes, check_everything])


class Unauthorized(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_error(401)

    def log_message(self, *_: Any) -> None:
        pass


class Mute(BaseHTTPRequestHandler):
    def handle(self) -> None:
        """End the connection without a word."""


@pytest.fixture
def port() -> Iterator[Port]:
    """Return a function that opens a port with a handler, or reserves a closed one."""
    with ExitStack() as stack:

        def reserve(handler: type[BaseHTTPRequestHandler] | None = None) -> int:
            if handler is None:
                closed = stack.enter_context(socket.socket())
                closed.bind(("127.0.0.1", 0))
                return closed.getsockname()[1]
            server = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), handler))
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
            stack.callback(server.shutdown)
            return server.server_port

        yield reserve


def site_of(fleet: Fleet, port: Port, ssh: dict[str, Any], http: type | None = None, **secrets: str) -> Site:
    return fleet.site(
        {"port": fleet["node1"].port, **ssh},
        hosts=[{"name": "node1", "address": "127.0.0.1", "roles": ROLES}],
        zookeeper={"allow_even": True, "client_port": port(http and Mute)},
        mesos={"master": {"allow_even": True, "port": port(http)}, "slave": {"port": port()}, **secrets},
        marathon={"http_port": port(http), **secrets},
        registry={"port": port(http)},
        open_ports="1024-65535",
    )


def failed_accesses(site: Site, search: Search) -> list[str]:
    """Assert that the rules conclude nothing. Return the summary of each finding."""
    with ExaminedCluster(site, patience=None) as cluster:
        diagnosis = search(cluster)
    data = diagnosis.as_data()
    assert [finding.summary for finding in diagnosis if finding.severity is not Severity.UNKNOWN] == []
    assert [finding.summary for finding in diagnosis if "defect" in finding.hint] == []
    assert data["findings"][0]["id"] == diagnosis.findings("").items[0].id == NO_ACCESS_ID
    assert (data["ruled_out"], data["not_examined"], diagnosis.has_cause) == ({}, ("node1",), False)
    return [finding.summary for finding in diagnosis if finding.id == NO_ACCESS_ID]


@pytest.mark.parametrize("tunnel", ["always", "never"])
def test_a_closed_ssh_port(fleet: Fleet, port: Port, search: Search, tunnel: str) -> None:
    closed = port()
    (summary,) = failed_accesses(site_of(fleet, port, {"port": closed, "tunnel": tunnel}), search)
    assert f"root@127.0.0.1:{closed} cannot be reached" in summary


@pytest.mark.parametrize("handler", [None, Mute])
def test_a_gateway_that_fails(fleet: Fleet, port: Port, search: Search, handler: type | None) -> None:
    site = site_of(fleet, port, {"gateway": {"address": "127.0.0.1", "port": port(handler)}})
    assert ": gateway " in failed_accesses(site, search)[0]


@pytest.mark.parametrize("tunnel", ["always", "never"])
def test_a_refused_key(fleet: Fleet, port: Port, search: Search, tunnel: str) -> None:
    fleet["node1"].faults.refuse_key = True
    assert "refused the login" in failed_accesses(site_of(fleet, port, {"tunnel": tunnel}), search)[0]


def test_a_failed_sudo(fleet: Fleet, port: Port, search: Search) -> None:
    sudo = fleet["node1"].home / "bin" / "sudo"
    sudo.write_text("#!/bin/sh\necho 'sudo: a password is required' >&2\nexit 1\n")
    sudo.chmod(0o755)
    assert "sudo" in failed_accesses(site_of(fleet, port, {"become": "sudo"}), search)[0]


def test_a_missing_secret(fleet: Fleet, port: Port, search: Search) -> None:
    site = site_of(fleet, port, {"port": port()}, Unauthorized, credentials="env:RUNBOOK_NOT_SET")
    assert any("RUNBOOK_NOT_SET" in summary for summary in failed_accesses(site, search))


@pytest.mark.parametrize("handler", [Unauthorized, Mute])
def test_services_that_give_no_answer(fleet: Fleet, port: Port, search: Search, handler: type) -> None:
    summaries = " ".join(failed_accesses(site_of(fleet, port, {"port": port()}, handler), search))
    assert all(area in summaries for area in (Area.ZOOKEEPER, Area.MASTERS, Area.MARATHON, Area.REGISTRY))
