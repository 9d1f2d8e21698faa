"""The SSH core with real sshd, sudo, systemd, yum and rpm, of which the unit tests have doubles."""

import json
import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from rehearsal import Lab
from runbook._util.concurrency import run_concurrently
from runbook._util.hashing import sha256
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Mode, Status
from runbook.engine.results import ApplyResult
from runbook.engine.step import FactStep
from runbook.errors import ApplyFailed, AuthenticationRefused, BecomeFailed
from runbook.hosts.ssh.login import Login
from runbook.hosts.ssh.relay import relay
from runbook.hosts.ssh.session import ConnectionLost, SshSession
from runbook.hosts.ssh.shell import Piece
from runbook.hosts.ssh.state_directory import Upload
from runbook.hosts.ssh.uploads import placing
from runbook.services.common.daemon.steps import AllowUnitStart, BlockUnitStart
from runbook.site import Site
from runbook.steps import Command, Directory, File, Package, Rpm, Service
from tests.support.lab.asking import Ask, wait_for

OK, CHANGED, FAILED = Status.OK, Status.CHANGED, Status.FAILED
PLACE = "/etc/runbook-core-test"
UNIT = "/etc/systemd/system/core-test.service"
MAIN = "systemctl show -p MainPID --value"

CLEAN = f"""
systemctl disable --now runbook-rehearsal core-test 2>/dev/null
rpm -q runbook-rehearsal >/dev/null && rpm -e runbook-rehearsal
rm -rf {PLACE} {UNIT} /etc/systemd/system/runbook-rehearsal.service.d
systemctl daemon-reload; systemctl reset-failed
"""

MakeSite = Callable[..., Site]


@pytest.fixture
def make_site(lab: Lab, tmp_path: Path) -> MakeSite:
    """Make a site of the lab's nodes. Keywords are the names of nodes, with `ssh:` of each; without any, all nodes."""

    def make(**nodes: dict[str, Any]) -> Site:
        ssh = {"user": "root", "key": str(lab.directory.user_key), "known_hosts": str(lab.directory.known_hosts)}
        hosts = [
            {"name": node.name, "address": node.address, "roles": ["docker"], "ssh": nodes.get(node.name, {})}
            for node in lab.nodes
            if not nodes or node.name in nodes
        ]
        return Site.parse(json.dumps({"name": "core", "ssh": ssh, "hosts": hosts}), tmp_path / "site.yml")

    return make


@pytest.fixture(autouse=True)
def clean(lab: Lab, ask: Ask) -> None:
    """Remove from all nodes what an earlier test has left."""
    run_concurrently(lambda node: ask(node, CLEAN), lab.nodes)


@pytest.fixture
def operator(lab: Lab) -> dict[str, str]:
    """The login of a user whose sudo requires a password, and like that of all users a terminal."""
    return {"user": "operator", "become": "sudo", "become_password": f"file:{lab.directory.operator_password}"}


def statuses(result: ApplyResult) -> dict[str, tuple[Status, ...]]:
    return {host: tuple(step.status for step in result if step.host == host) for host in result.hosts}


def package(lab: Lab, version: str) -> Rpm:
    file = next(lab.directory.packages.rglob(f"runbook-rehearsal-{version}*.rpm"))
    return Rpm("runbook-rehearsal", version, file, sha256(file.read_bytes()))


def once(name: str, script: str) -> Command:
    """Return a command that records each of its runs, and must run once."""
    script = f"mkdir -p {PLACE}; echo run >>{PLACE}/{name}.runs; {script}; touch {PLACE}/{name}\n"
    return Command(name, f"test -e {PLACE}/{name}", script)


# Root


def test_every_login_becomes_root(lab: Lab, ask: Ask, make_site: MakeSite, operator: dict[str, str]) -> None:
    deploy = {"user": "deploy", "become": "sudo"}
    steps: list[FactStep] = [
        Directory(PLACE, mode="0700"),
        File(f"{PLACE}/file", "a\n", mode="0600", owner="operator", group="users"),
        Command("who", f"test -e {PLACE}/who", f"{{ id -un; cat; }} >{PLACE}/who\n"),
        package(lab, "1.0-1"),
    ]
    with Hosts.of(make_site(node1={}, node2=operator, node3=deploy), mode=Mode.APPLY) as hosts:
        assert statuses(hosts.apply(steps)) == {node.name: (CHANGED,) * 4 for node in lab.nodes}
        assert statuses(hosts.apply(steps)) == {node.name: (OK,) * 4 for node in lab.nodes}
    for node in lab.nodes:
        assert ask(node, f"cat {PLACE}/who") == "root", "a script has an empty standard input"
        places = f"{PLACE}/file /var/lib/runbook/artifacts/*/runbook-rehearsal-1.0-1*"
        assert ask(node, f"stat -c '%a %U:%G' {places}").splitlines() == ["600 operator:users", "644 root:root"]


def test_a_wrong_password_is_tried_once(lab: Lab, ask: Ask, make_site: MakeSite, tmp_path: Path) -> None:
    node, wrong = lab.nodes[0], tmp_path / "wrong"
    wrong.write_text("not-the-password")
    wrong.chmod(0o600)
    log = "journalctl -q -o cat --no-pager _COMM=sudo | grep 'pam_unix(sudo:auth)' || true"
    before = ask(node, log).splitlines()
    site = make_site(node1={"user": "operator", "become": "sudo", "become_password": f"file:{wrong}"})
    session = SshSession(node.name, Login.of(site.hosts[0]))
    try:
        for cause in ("Sorry, try again", "not sent again"):
            with pytest.raises(BecomeFailed, match=cause) as refused:
                session.execute([Piece("0", f"mkdir {PLACE}\n" * 100)], time.monotonic() + 300)
    finally:
        session.close()
    assert "not-the-password" not in str(refused.value)
    attempts = wait_for(lambda: ask(node, log).splitlines()[len(before) :])
    assert ["authentication failure" in attempt for attempt in attempts] == [True]
    assert ask(node, f"ls -d {PLACE} 2>/dev/null || true") == ""


@pytest.mark.parametrize("method", ["password", "keyboard-interactive", "publickey,password"])
def test_openssh_takes_a_password_and_gets_a_wrong_one_once(
    lab: Lab, ask: Ask, make_site: MakeSite, operator: dict[str, str], tmp_path: Path, method: str
) -> None:
    node, wrong = lab.nodes[0], tmp_path / "wrong"
    wrong.write_text(f"not-the-password-{method}")  # this process does not send one again that the host has refused
    wrong.chmod(0o600)
    allowed = "-o PasswordAuthentication=yes -o KbdInteractiveAuthentication=yes -o UsePAM=yes"
    files = f"-o PidFile={PLACE}/pid -E {PLACE}/log"
    ask(node, f"mkdir {PLACE}; /usr/sbin/sshd -p 2222 {allowed} -o AuthenticationMethods={method} {files}")
    wait_for(lambda: ask(node, f"cat {PLACE}/pid 2>/dev/null || true"))

    def whoami(password: str) -> str:
        login = Login.of(make_site(node1=operator | {"password": password}).hosts[0])
        session = SshSession(node.name, replace(login, port=2222, host_key_alias=node.address))
        with closing(session):
            return session.execute([Piece("0", "id -un")], time.monotonic() + 60).frames["0"].out

    try:
        assert whoami(operator["become_password"]) == "root\n"
        for _ in range(3):
            with pytest.raises(AuthenticationRefused, match="did not accept the password"):
                whoami(f"file:{wrong}")
        assert ask(node, f"grep -cE '^Failed password|PAM: Authentication failure' {PLACE}/log") == "1"
    finally:
        ask(node, f"kill $(cat {PLACE}/pid)")


def test_the_password_is_in_no_process_log_or_output(
    lab: Lab, ask: Ask, make_site: MakeSite, operator: dict[str, str]
) -> None:
    node, password = lab.nodes[0], lab.directory.operator_password.read_text()
    processes = f"""
    until [ -e {PLACE}/running ]; do sleep 0.1; done
    for p in /proc/[0-9]*; do tr '\\0' ' ' <$p/cmdline; tr '\\0' ' ' <$p/environ; echo; done 2>/dev/null
    touch {PLACE}/listed
    """
    step = once("a", f"touch {PLACE}/running; until [ -e {PLACE}/listed ]; do sleep 0.1; done; env; cat; env >&2")
    with Hosts.of(make_site(node1=operator), mode=Mode.APPLY) as hosts, ThreadPoolExecutor(1) as pool:
        listing = pool.submit(ask, node, processes)
        result = hosts.apply([step])
        output = hosts.run("env; cat; env >&2")[node.name]
    assert "sudo" in listing.result()
    logs = ask(node, "journalctl -q --no-pager -n 2000; cat /var/log/*log /var/log/messages 2>/dev/null; true")
    for text in (listing.result(), logs, output.stdout, output.stderr, str(result), repr(result)):
        assert text
        assert password not in text


# Packages and services


@pytest.mark.long(part="chapters")
def test_packages_are_replaced_by_other_versions(lab: Lab, ask: Ask, make_site: MakeSite) -> None:
    """On the first node from the yum repository, on the second from a file."""
    yum, rpm = lab.nodes[:2]
    with Hosts.of(make_site(node1={}, node2={}), mode=Mode.APPLY) as hosts:
        for version, summary in (
            ("1.0-1", "install runbook-rehearsal"),
            ("1.1-1", "replace 1.0-1 by 1.1-1"),
            ("1.0-1", "replace 1.1-1 by 1.0-1"),
        ):
            steps = {yum.name: Package("runbook-rehearsal", version), rpm.name: package(lab, version)}
            result = hosts.apply(lambda host, steps=steps: [steps[host.name]])  # type: ignore[misc]
            assert statuses(result) == {yum.name: (CHANGED,), rpm.name: (CHANGED,)}
            assert result.results[0].summary == summary
            for node in (yum, rpm):
                assert ask(node, "rpm -q --qf '%{VERSION}-%{RELEASE}' runbook-rehearsal") == version
        missing = {yum.name: Package("no-such-package"), rpm.name: Package("runbook-rehearsal", "9.9-1")}
        with pytest.raises(ApplyFailed) as failed:
            hosts.apply(lambda host: [missing[host.name]])
    assert "no-such-package" in failed.value.message
    assert "runbook-rehearsal-9.9-1" in failed.value.message


@pytest.mark.long(part="chapters")
def test_a_service_restarts_only_for_newer_files(lab: Lab, ask: Ask, make_site: MakeSite) -> None:
    node, name = lab.nodes[0], "runbook-rehearsal"

    def steps(content: str) -> list[FactStep]:
        files = [Directory(PLACE), File(f"{PLACE}/rehearsal.conf", content)]
        return [*files, Service(name, restart_if_newer=(f"{PLACE}/rehearsal.conf",))]

    with Hosts.of(make_site(node1={}), mode=Mode.APPLY) as hosts:
        # An installed service cannot start before it is configured, whoever tries.
        hosts.apply([BlockUnitStart(name, name), Package(name)])
        ask(node, f"systemctl start {name}")
        assert ask(node, f"systemctl is-active {name} || true") == "inactive"
        hosts.apply([AllowUnitStart(name)])

        ask(node, f"systemctl disable {name}; systemctl enable --runtime {name}")  # until the next boot
        assert statuses(hosts.apply(steps("a\n"))) == {node.name: (CHANGED,) * 3}
        assert ask(node, f"systemctl is-active {name}; systemctl is-enabled {name}") == "active\nenabled"
        first = ask(node, f"{MAIN} {name}")
        assert statuses(hosts.apply(steps("a\n"))) == {node.name: (OK,) * 3}
        assert ask(node, f"{MAIN} {name}") == first
        hosts.apply(steps("b\n")[:2])  # a run that ends before the restart
        result = hosts.apply(steps("b\n"))
        assert statuses(result) == {node.name: (OK, OK, CHANGED)}
        assert result.results[-1].summary == "restart"
        assert ask(node, f"{MAIN} {name}") != first


def unit(command: str, *more: str) -> File:
    lines = ["[Service]", f"ExecStart={command}", *more, "[Install]", "WantedBy=multi-user.target", ""]
    return File(UNIT, "\n".join(lines))


@pytest.mark.long(part="chapters")
@pytest.mark.failing_start
def test_services_that_end_at_once_have_not_started(lab: Lab, make_site: MakeSite) -> None:
    """Like mesos-slave with an unknown flag: `systemctl restart` succeeds, and the process ends within a second."""
    ends = "/bin/sh -c 'sleep 0.3; echo the flag is unknown; exit 1'"
    units = {
        "node1": unit("/bin/false"),
        "node2": unit(ends, "Restart=always", "RestartSec=0.2"),
        "node3": unit(ends, "Restart=always", "RestartSec=20"),
    }
    service, stopped = (
        Service("core-test", restart_if_newer=(UNIT,)),
        Service("core-test", running=False, enabled=False),
    )
    with Hosts.of(make_site(), mode=Mode.APPLY) as hosts:
        with pytest.raises(ApplyFailed) as failed:
            hosts.apply(lambda host: [units[host.name], service])
        assert isinstance(failed.value.result, ApplyResult)
        assert statuses(failed.value.result) == dict.fromkeys(units, (CHANGED, FAILED))
        assert failed.value.message.count("the flag is unknown") >= 2
        # systemd may start the earlier program again between the two steps.
        steps = [unit("/bin/sleep infinity"), service]
        assert statuses(hosts.apply(steps)) == dict.fromkeys(units, (CHANGED, CHANGED))
        assert statuses(hosts.apply(steps)) == dict.fromkeys(units, (OK, OK))
        assert statuses(hosts.apply([stopped])) == dict.fromkeys(units, (CHANGED,))
        assert statuses(hosts.apply([stopped])) == dict.fromkeys(units, (OK,))


@pytest.mark.long(part="chapters")
def test_a_process_of_an_earlier_unit_is_restarted(lab: Lab, ask: Ask, make_site: MakeSite) -> None:
    """systemd restarts a process with the unit that it has read, so that the process may be younger than the file."""
    node = lab.nodes[0]
    before, after = (unit(f"/bin/sleep {seconds}", "Restart=always", "RestartSec=0") for seconds in (7001, 7002))
    service = Service("core-test", restart_if_newer=(UNIT,))
    command = f"ps -o args= -p $({MAIN} core-test)"
    with Hosts.of(make_site(node1={}), mode=Mode.APPLY) as hosts:
        hosts.apply([before, service])
        pid = ask(node, f"{MAIN} core-test")
        ask(node, f"sed -i s/7001/7002/ {UNIT}; kill -9 {pid}")
        wait_for(lambda: ask(node, f"{MAIN} core-test") not in (pid, "0"))
        assert ask(node, command) == "/bin/sleep 7001"
        assert statuses(hosts.apply([after, service])) == {node.name: (OK, CHANGED)}
        assert ask(node, command) == "/bin/sleep 7002"


def test_missing_and_masked_services_are_named(make_site: MakeSite) -> None:
    services = {"node1": Service("nowhere"), "node2": Service("systemd-logind")}
    with Hosts.of(make_site(node1={}, node2={}), mode=Mode.APPLY) as hosts:
        with pytest.raises(ApplyFailed) as failed:
            hosts.apply(lambda host: [services[host.name]])
        absent = Service("nowhere", running=False, enabled=False)
        assert statuses(hosts.apply([absent])) == {"node1": (OK,), "node2": (OK,)}
    assert "systemd has no service nowhere" in failed.value.message
    assert "is masked" in failed.value.message


# Connections that break

KILL_SSHD = "pkill -9 sshd; until ss -Hltn 'sport = :22' | grep -q .; do sleep 0.1; done"
"""Ends all connections. systemd starts sshd again."""


def test_a_script_continues_after_its_connection_broke(
    lab: Lab, ask: Ask, make_site: MakeSite, operator: dict[str, str]
) -> None:
    nodes = lab.nodes[:2]
    waiting = once("b", f"touch {PLACE}/running; until [ -e {PLACE}/go ]; do sleep 0.1; done")
    kill = f"until [ -e {PLACE}/running ]; do sleep 0.1; done; {KILL_SSHD}; touch {PLACE}/go"
    with Hosts.of(make_site(node1={}, node2=operator), mode=Mode.APPLY) as hosts, ThreadPoolExecutor() as pool:
        killing = [pool.submit(ask, node, kill) for node in nodes]
        result = hosts.apply([once("a", ":"), waiting, once("c", ":")])
        for killed in killing:
            killed.result()
    assert statuses(result) == {node.name: (CHANGED,) * 3 for node in nodes}
    for node in nodes:
        assert ask(node, f"cat {PLACE}/*.runs").split() == ["run"] * 3


@pytest.mark.long(part="chapters")
def test_an_interrupted_upload_is_resumed(lab: Lab, ask: Ask, make_site: MakeSite, tmp_path: Path) -> None:
    node, content = lab.nodes[0], os.urandom(32 << 20)
    (tmp_path / "image.tar").write_bytes(content)
    upload = Upload(tmp_path / "image.tar", sha256(content), f"{PLACE}/image.tar")
    deadline = time.monotonic() + 1800
    interrupted = False

    def interrupt(done: int, total: int) -> None:
        nonlocal interrupted
        if done > total / 2 and not interrupted:
            interrupted = True
            ask(node, KILL_SSHD)

    sent: list[int] = []
    session = SshSession(node.name, Login.of(make_site(node1={}).hosts[0]))
    try:
        with pytest.raises(ConnectionLost):
            session.upload(upload, deadline, interrupt)
        there = int(ask(node, f"stat -c %s /root/.cache/runbook/{upload.sha256}"))
        remote = session.upload(upload, deadline, lambda done, total: sent.append(done))
        frame = session.execute([Piece("0", placing(upload, remote))], deadline).frames["0"]
    finally:
        session.close()
    assert 0 < there < sent[0]
    assert (frame.status, frame.err) == (0, "")
    assert ask(node, f"sha256sum <{PLACE}/image.tar").split()[0] == upload.sha256


def test_hosts_are_reached_through_a_gateway(lab: Lab, make_site: MakeSite) -> None:
    address = lab.nodes[0].address
    gateway = {"gateway": {"address": address, "user": "deploy", "key": str(lab.directory.user_key)}}
    with Hosts.of(make_site(node2=gateway, node3=gateway)) as hosts:
        clients = [output.stdout.split()[0] for output in hosts.run("echo $SSH_CONNECTION").values()]
    assert clients == [address, address]


@pytest.mark.long(part="chapters")
def test_a_file_is_relayed_between_logins_and_no_key_remains(
    lab: Lab, ask: Ask, make_site: MakeSite, operator: dict[str, str], tmp_path: Path
) -> None:
    content = os.urandom(1 << 20)
    (tmp_path / "image.tar").write_bytes(content)
    upload = Upload(tmp_path / "image.tar", sha256(content), f"{PLACE}/image.tar")
    keys = "cd ~operator/.ssh; stat -c '%U %a' authorized_keys; cat authorized_keys"
    before = ask(lab.nodes[0], keys)
    sessions = [SshSession(host.name, Login.of(host)) for host in make_site(node1=operator, node2={}).hosts]
    deliveries = relay(upload, sessions, time.monotonic() + 120)
    assert deliveries["node2"].note == "relayed by node1"
    for node in lab.nodes[:2]:
        path = deliveries[node.name].path
        assert ask(node, f"sha256sum <{path}; rm {path}").split()[0] == upload.sha256
    assert ask(lab.nodes[0], keys) == before
