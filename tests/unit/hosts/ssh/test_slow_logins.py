"""A host that has answered gets time to authenticate, on every route. ConnectTimeout limits the wait before."""

import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from runbook._util.concurrency import run_concurrently
from runbook.engine import probes
from runbook.errors import AuthenticationRefused, LoginTimeout, ParameterError
from runbook.hosts.ssh import connection, routes, time_limits, tunnel
from runbook.hosts.ssh.login import Login
from runbook.overview import status
from runbook.services.common.http.client import Endpoint, Timeouts
from tests.support.hosts.loopback import ask, running

LIMIT = 1.5
"""The time limit of the callers. A login takes longer."""


@pytest.fixture
def fleet(tmp_path):
    with running(tmp_path, 2) as hosts:
        hosts["node1"].faults.login_delay = LIMIT + 0.2
        yield hosts
        routes.forget()


def configured(fleet, text):
    (fleet.directory / "config").write_text(text)
    return fleet.site(ssh={"config": "config"})


def test_a_login_does_not_count_against_the_deadline_of_any_script_that_waits_for_it(fleet):
    with fleet.session() as session:
        frames = run_concurrently(lambda _: ask(session, "echo in", LIMIT), range(2))
    assert [frame.out for frame in frames] == ["in\n", "in\n"]


def test_a_login_does_not_blur_the_reading_of_a_clock(fleet):
    with fleet.hosts() as hosts:
        output = hosts.run(probes.timed("true"), read_only=True)["node1"]
        logged_in_since = time.monotonic() - hosts.session("node1").logged_in_at
    least, most = probes.ahead(output)
    assert least <= 0 <= most <= logged_in_since


def test_a_bastion_gets_time_too(fleet):
    gateway = {"address": fleet["node1"].address, "port": fleet["node1"].port, "key": "id"}
    with fleet.session("node2", gateway=gateway) as session:
        assert ask(session, "echo in", LIMIT).out == "in\n"


def test_the_login_of_a_tunnel_does_not_count_against_a_request(fleet, monkeypatch):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\nin")

    monkeypatch.setattr(tunnel, "LOGIN_TIMEOUT", LIMIT)
    routes.use(fleet.site(ssh={"tunnel": "always"}))
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        with Endpoint(f"http://127.0.0.1:{server.server_port}", timeouts=Timeouts(whole=LIMIT)) as endpoint:
            assert endpoint.get("/").text == "in"
    assert fleet["node1"].forwarded == [("127.0.0.1", server.server_port)]


def test_a_login_that_never_ends_is_no_refusal_and_names_dns(fleet, monkeypatch):
    monkeypatch.setattr(time_limits, "AUTHENTICATION", 0.2)
    fleet["node1"].faults.login_delay = 60
    with fleet.session() as session, pytest.raises(LoginTimeout, match="UseDNS") as failure:
        session.connect()
    assert not isinstance(failure.value, AuthenticationRefused)
    assert fleet["node1"].connections == 1


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        *(("60", 60), ("1m30s", 90), ("2M", 120), ("none", None), ("0", None)),
        *(("2.5", 2), ("1m1.9s", 61), (".5", None)),
        *(("none\nConnectTimeout 7", 7), ("0\nConnectTimeout 7", None)),
    ],
)
def test_connect_timeout_is_read_as_by_ssh(fleet, text, seconds):
    assert Login.of(configured(fleet, f"ConnectTimeout {text}\n").hosts[0]).connect_timeout == seconds


@pytest.mark.parametrize("text", ["soon", "1.5m", "1.", "1.2.3"])
def test_a_connect_timeout_that_is_no_time_is_refused_with_its_line(fleet, text):
    with pytest.raises(ParameterError, match=rf"config:2: ConnectTimeout: '{text}' is not a time"):
        configured(fleet, f"Host *\n ConnectTimeout {text}\n")


@pytest.mark.parametrize(("configured_seconds", "limits"), [(5, (5, 60)), (90, (90, 90))])
def test_connect_timeout_replaces_the_limit_of_a_connection(fleet, configured_seconds, limits):
    login = Login.of(configured(fleet, f"ConnectTimeout {configured_seconds}\n").hosts[1])
    with connection.connect(login, 15) as opened:
        assert (opened.transport.banner_timeout, opened.transport.auth_timeout) == limits


def test_connect_timeout_does_not_make_status_wait_longer_for_a_dead_host(fleet, monkeypatch):
    limits = []

    def look_at(cluster, without, *, explain):
        limits.extend(run_concurrently(lambda configured: time_limits.to_answer(5, configured), [60, 2]))
        return status.ClusterStatus("loopback", ())

    monkeypatch.setattr(status, "_read_status", look_at)
    status.ClusterStatus.ask(fleet.site())
    assert limits == [5, 2]
    assert time_limits.to_answer(5, 60) == 60
