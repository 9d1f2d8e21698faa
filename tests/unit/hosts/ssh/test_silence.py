"""A command waits once for a host that does not answer, notices its return, and takes no closed port for death."""

import os
import socket
import subprocess
import sys
import threading
from contextlib import ExitStack, nullcontext
from pathlib import Path

import pytest

from runbook._util.concurrency import poll
from runbook.engine import checks
from runbook.engine.checks import CheckOutcome
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode
from runbook.errors import HostUnreachable, ServiceError
from runbook.hosts.presence import Presence, listening
from runbook.hosts.ssh import connection, dead_hosts, routes, session, silence, transport
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.streams import read_stream
from runbook.services.registry.checks import reached
from runbook.site import Site
from tests.support.hosts.loopback import ask, running


@pytest.fixture
def fleet(tmp_path, monkeypatch):
    monkeypatch.setattr(session, "CONNECT_TIMEOUT", 0.5)
    monkeypatch.setattr(session, "SILENT_AFTER", 0.4)
    monkeypatch.setattr(silence, "PROBE_INTERVAL", 0.05)
    monkeypatch.setattr(silence, "FIRST_ANSWER", 0)
    with running(tmp_path, 2) as hosts, silence.remembering():
        yield hosts


@pytest.fixture
def attempts(monkeypatch):
    """The logins that sessions try. Those of the probe are not among them."""
    tried = []

    def counting(login, timeout):
        tried.append(login)
        return connection.connect(login, timeout)

    monkeypatch.setattr(session, "connect", counting)
    return tried


def fail_to_connect(fleet):
    with fleet.session() as opened, pytest.raises(HostUnreachable) as failure:
        opened.connect()
    return failure.value


def test_a_silent_host_is_tried_once_and_found_again_when_it_returns(fleet, attempts, monkeypatch):
    fleet["node1"].faults.silent = True
    errors = [fail_to_connect(fleet) for _ in range(5)]
    assert len(attempts) == 1
    assert {(type(error), str(error)) for error in errors} == {(HostUnreachable, str(errors[0]))}
    assert silence.list_silent_hosts() == {"node1"}

    fleet["node1"].faults.silent = False
    assert poll(lambda: not silence.list_silent_hosts(), seconds=30, interval=0.05)
    monkeypatch.setattr(session, "CONNECT_TIMEOUT", 20)
    with fleet.session() as opened:
        assert ask(opened, "echo back").out == "back\n"


def test_the_kernel_of_a_later_chapter_knows_the_silence(fleet):
    fleet["node1"].faults.silent = True
    fail_to_connect(fleet)
    code = "from runbook.hosts.ssh import silence; print(*silence.list_silent_hosts())"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout == "node1\n"


def test_nothing_is_remembered_outside_a_command(fleet, attempts):
    del os.environ[silence.VARIABLE]
    fleet["node1"].faults.silent = True
    fail_to_connect(fleet)
    fail_to_connect(fleet)
    assert len(attempts) == 2


def test_a_short_wait_proves_no_silence(fleet, monkeypatch):
    monkeypatch.setattr(session, "SILENT_AFTER", 60)
    fleet["node1"].faults.silent = True
    fail_to_connect(fleet)
    assert not silence.list_silent_hosts()


@pytest.mark.parametrize("fault", ["closed port", "refused key"])
def test_a_refusal_is_no_silence(fleet, monkeypatch, fault):
    monkeypatch.setattr(session, "SILENT_AFTER", 0)
    monkeypatch.setattr(session, "CONNECT_TIMEOUT", 20)
    fleet["node1"].faults.refuse_key = True
    if fault == "closed port":
        fleet["node1"].stop()
    fail_to_connect(fleet)
    assert not silence.list_silent_hosts()


def test_a_closed_port_behind_a_bastion_is_no_silence(fleet, monkeypatch):
    monkeypatch.setattr(session, "SILENT_AFTER", 0)
    monkeypatch.setattr(session, "CONNECT_TIMEOUT", 20)
    fleet["node1"].stop()
    gateway = {"address": fleet["node2"].address, "port": fleet["node2"].port, "key": "id"}
    with fleet.session(gateway=gateway) as opened, pytest.raises(HostUnreachable, match="Connection refused"):
        opened.connect()
    assert not silence.list_silent_hosts()


def test_a_silence_that_no_process_has_probed_lately_does_not_hold(fleet, monkeypatch):
    monkeypatch.setattr(silence, "_start_watcher", lambda path, probe: None)  # as if its process had ended
    remember("node1")
    [path] = Path(os.environ[silence.VARIABLE]).iterdir()
    os.utime(path, (0, 0))
    assert not silence.list_silent_hosts()


def test_a_new_process_first_asks_a_host_that_another_one_found_silent(fleet, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(silence, "_start_watcher", lambda path, probe: None)
        remember("node1")
    monkeypatch.setattr(silence, "FIRST_ANSWER", 30)
    assert silence.recall("login", lambda: not threading.Event().wait(0.2)) is None  # an answer takes time


def test_a_script_on_a_host_that_falls_silent_ends_long_before_its_deadline(fleet, monkeypatch):
    monkeypatch.setattr(transport, "IDLE", 0.1)
    monkeypatch.setattr(connection, "KEEPALIVE", 0.05)
    monkeypatch.setattr(connection, "UNANSWERED", 2.0)
    monkeypatch.setattr(session, "CONNECT_TIMEOUT", 20)
    with fleet.session() as opened:
        assert ask(opened, "sleep 3; echo slow").out == "slow\n"  # its sshd answers meanwhile
        [server] = fleet["node1"].transports
        monkeypatch.setitem(server._handler_table, 80, lambda message: None)  # SSH_MSG_GLOBAL_REQUEST
        assert ask(opened, "for n in 1 2 3 4 5 6; do echo; sleep 0.5; done").out == "\n" * 6  # output is an answer
        with pytest.raises(session.ConnectionLost, match="no answer for 2 s"):
            ask(opened, "sleep 600", seconds=600)


@pytest.mark.parametrize(("outage", "survives"), [(60, True), (1, False)])
def test_a_transfer_survives_a_stall_that_would_end_a_script(fleet, monkeypatch, outage, survives):
    monkeypatch.setattr(transport, "IDLE", 0.1)
    monkeypatch.setattr(transport, "OUTAGE", outage)
    monkeypatch.setattr(connection, "KEEPALIVE", 0.05)
    monkeypatch.setattr(session, "CONNECT_TIMEOUT", 20)
    with fleet.session() as opened:
        chunks = read_stream(opened, "printf a; sleep 3; printf b", "read")
        assert next(chunks) == b"a"
        opened._transport.keep_alive(0.05, 0.5)
        [server] = fleet["node1"].transports
        monkeypatch.setitem(server._handler_table, 80, lambda message: None)  # SSH_MSG_GLOBAL_REQUEST
        with nullcontext() if survives else pytest.raises(HostUnreachable):
            assert b"".join(chunks) == b"b"


def remember(host, address="192.0.2.3", subject="login"):
    silence.remember(subject, silence.Silence(host, address, "no answer"), lambda: False)


@pytest.fixture
def member(monkeypatch):
    """The site of one ZooKeeper member whose port accepts connections, and the socket behind that port."""
    monkeypatch.setattr(dead_hosts, "ANSWER_TIMEOUT", 0.3)
    with ExitStack() as stack:
        stack.enter_context(silence.remembering())
        server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        hosts = "hosts: [{name: node1, address: 127.0.0.1, roles: [zookeeper]}]"
        zookeeper = f"zookeeper: {{client_port: {server.getsockname()[1]}, allow_even: true}}"
        site = Site.parse(f"name: x\n{hosts}\n{zookeeper}", Path("x.yml"))
        routes.use(site)
        stack.callback(routes.forget)
        yield site, server


def test_clients_of_a_frozen_host_fail_at_once_and_learn_nothing(member):
    site, _ = member
    port = site.zookeeper.client_port
    assert listening("127.0.0.1", port) is Presence.PRESENT
    remember("node1", subject=str(Login.of(site.hosts[0])))
    assert listening("127.0.0.1", port) is Presence.UNKNOWN
    with pytest.raises(OSError, match="node1 does not answer"):
        routes.open_connection("127.0.0.1", port, 600)


def test_no_docker_is_sent_to_the_registry_of_a_dead_host(member):
    site, server = member
    host = site.hosts[0].model_copy(update={"roles": ("zookeeper", "registry", "docker")})
    registry = site.registry.model_copy(update={"port": server.getsockname()[1]})
    site = site.model_copy(update={"hosts": (host,), "registry": registry})
    remember("node1", subject=str(Login.of(host)))
    with Hosts.of(site) as hosts, pytest.raises(ServiceError, match="node1 does not answer"):
        reached(hosts)


def test_a_service_that_outlives_its_sshd_is_still_asked(member, monkeypatch):
    site, server = member
    monkeypatch.setattr(dead_hosts, "ANSWER_TIMEOUT", 20)

    def answer():
        with server.accept()[0] as client:
            client.sendall(b"imok")

    threading.Thread(target=answer, daemon=True).start()
    remember("node1", subject=str(Login.of(site.hosts[0])))
    assert listening("127.0.0.1", site.zookeeper.client_port) is Presence.PRESENT


@pytest.mark.parametrize(
    ("mode", "blamed", "evaluations"),
    [
        (Mode.VERIFY, ("node3",), 1),
        (Mode.PLAN, ("node3",), 1),
        (Mode.VERIFY, ("node2", "node3"), 3),
        (Mode.VERIFY, ("node30",), 3),
        (Mode.VERIFY, (), 3),
        (Mode.APPLY, ("node3",), 3),
    ],
)
def test_only_an_apply_waits_for_a_silent_host(mode, blamed, evaluations):
    seen = []

    def probe():
        seen.append(blamed)
        return CheckOutcome(len(seen) == 3, "node3: not registered", blamed=blamed)

    with silence.remembering():
        remember("node3")
        checks.check("claim", probe, mode=mode, deadline=600, interval=0.01, required=True)
    assert len(seen) == evaluations


def test_a_wait_ends_when_a_host_of_the_call_has_died_but_not_for_one_that_never_answered(fleet):
    def probe():
        return CheckOutcome(False, "no quorum")

    with fleet.session() as reached, fleet.session() as unused:
        reached.connect(patience=20)
        assert not checks.unless_host_died([reached], probe).final
        fleet["node1"].faults.silent = True
        reached.close()
        outcome = checks.unless_host_died([reached], probe)
        assert (outcome.final, outcome.text) == (True, "node1 stopped answering: no quorum")
        assert not checks.unless_host_died([unused], probe).final
