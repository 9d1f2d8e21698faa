"""Logins with a password: who gets it, and how often. tests/lab/test_core.py has them with OpenSSH and PAM."""

import os
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

import paramiko
import pytest
from click.testing import CliRunner

from runbook._util.concurrency import run_concurrently
from runbook.cli import main
from runbook.errors import AuthenticationRefused, HostKeyChanged, HostKeyUnknown, TunnelFailed
from runbook.hosts.ssh import passwords, routes
from runbook.hosts.ssh.connection import connect
from runbook.hosts.ssh.login import Login
from tests.support.hosts.loopback import ask, running

RIGHT, WRONG = "correct horse battery", "tr0ub4dor&3"
ONLY_PASSWORD = {"key": None, "password": "env:LOGIN"}


@pytest.fixture
def fleet(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("LOGIN", RIGHT)
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    with passwords.one_command(), running(tmp_path, 2) as hosts:
        for server in hosts.servers.values():
            server.password = RIGHT
            server.faults.allowed_logins = "publickey,password"
        yield hosts
        routes.forget()


def log_in(fleet, position=0, **ssh):
    login = Login.of(fleet.site(ssh=ONLY_PASSWORD | ssh).hosts[position])
    with closing(connect(login, 20)) as connection:
        assert connection.transport.is_authenticated()


def refusal(fleet, **ssh):
    with pytest.raises(AuthenticationRefused) as refused:
        log_in(fleet, **ssh)
    return refused.value


@pytest.mark.parametrize("methods", ["password", "keyboard-interactive", "publickey,password,keyboard-interactive"])
def test_a_password_logs_in(fleet, methods):
    fleet["node1"].faults.allowed_logins = methods
    with fleet.session(**ONLY_PASSWORD) as session:
        assert ask(session, "echo in").out == "in\n"
    assert fleet["node1"].passwords == [RIGHT]


@pytest.mark.parametrize("methods", ["password", "keyboard-interactive", "publickey,password,keyboard-interactive"])
def test_a_refused_password_is_sent_once_by_all_threads_and_tunnels(fleet, monkeypatch, methods):
    monkeypatch.setenv("LOGIN", WRONG)
    fleet["node1"].faults.allowed_logins = methods
    errors = run_concurrently(lambda _: refusal(fleet), range(6))
    with pytest.raises(TunnelFailed, match="not sent again"):
        routes.open_on_loopback(fleet.site(ssh=ONLY_PASSWORD).hosts[0], 1, 5)
    assert fleet["node1"].passwords == [WRONG]
    for error in errors:
        assert "did not accept the password" in error.message
        assert "env:LOGIN" in error.hint
        assert WRONG not in str(error)


def test_the_processes_of_a_command_share_a_refusal(fleet, monkeypatch):
    monkeypatch.setenv("LOGIN", WRONG)
    refusal(fleet)
    program = (
        "import sys; from pathlib import Path; from runbook.hosts.ssh.connection import Login, connect;"
        "from runbook.secrets import SecretReference as R;"
        "connect(Login('localhost', 'root', int(sys.argv[1]), None, Path(sys.argv[2]), password=R('env:LOGIN'),"
        "host_key_alias=f'[127.0.0.1]:{sys.argv[1]}'), 20)"
    )
    arguments = [sys.executable, "-c", program, str(fleet["node1"].port), fleet.known_hosts]
    child = subprocess.run(arguments, capture_output=True, text=True, check=False)
    assert "not sent again" in child.stderr
    assert fleet["node1"].passwords == [WRONG]


def test_a_login_that_has_failed_opens_no_further_connection(fleet, monkeypatch):
    monkeypatch.setenv("LOGIN", WRONG)
    refusal(fleet)
    monkeypatch.setattr(paramiko.SSHClient, "connect", lambda *_, **__: pytest.fail("it has connected"))
    assert "not sent again" in refusal(fleet).message


def test_a_refusal_holds_for_one_host_and_one_password(fleet, monkeypatch):
    fleet["node1"].password = "another one"
    refusal(fleet)
    log_in(fleet, 1)
    monkeypatch.setenv("LOGIN", "another one")
    log_in(fleet)


@pytest.fixture
def directory(fleet, tmp_path):
    """Six hosts that share one account, as with LDAP."""
    (tmp_path / "six").mkdir()
    with running(tmp_path / "six", 6) as hosts:
        for server in hosts.servers.values():
            server.password = RIGHT
            server.faults.allowed_logins = "password"
        yield hosts


def test_a_wrong_password_is_tried_on_two_hosts_at_most(directory, monkeypatch):
    monkeypatch.setenv("LOGIN", WRONG)
    errors = run_concurrently(lambda position: refusal(directory, position=position), range(6))
    assert [sent for server in directory.servers.values() for sent in server.passwords] == [WRONG, WRONG]
    assert sum("other hosts have counted 2 failures" in error.message for error in errors) == 4


def test_a_password_that_has_worked_is_tried_on_every_host(directory):
    log_in(directory)
    for name in ("node2", "node3", "node4"):
        directory[name].password = "another one"
    for position in (1, 2, 3):
        refusal(directory, position=position)
    run_concurrently(lambda position: log_in(directory, position), (4, 5))
    assert [server.passwords for server in directory.servers.values()] == [[RIGHT]] * 6


def test_a_host_gets_its_own_password_after_another_was_given_up(directory, monkeypatch):
    monkeypatch.setenv("LOGIN", WRONG)
    for position in range(3):
        refusal(directory, position=position)
    monkeypatch.setenv("OWN", RIGHT)
    log_in(directory, 3, password="env:OWN")
    assert directory["node4"].passwords == [RIGHT]


def test_a_password_that_was_changed_during_the_command_is_refused_once(fleet):
    log_in(fleet)
    fleet["node1"].password = "another one"
    run_concurrently(lambda _: refusal(fleet), range(4))
    assert fleet["node1"].passwords == [RIGHT, RIGHT]


def test_a_connection_that_breaks_does_not_make_an_accepted_password_a_refused_one(fleet):
    log_in(fleet)
    fleet["node1"].faults.end_logins = True
    assert "did not accept" not in refusal(fleet).message
    fleet["node1"].faults.end_logins = False
    log_in(fleet)


def test_the_next_command_tries_again_and_leaves_nothing(fleet, monkeypatch, tmp_path):
    monkeypatch.setenv("LOGIN", WRONG)
    monkeypatch.setattr(tempfile, "tempdir", tempfile.mkdtemp(dir=tmp_path))
    with monkeypatch.context() as patch:  # `monkeypatch` would put the fixture's key back after the fixture has ended
        patch.delenv(passwords.VARIABLE)
        for _ in range(2):
            with passwords.one_command():
                refusal(fleet)
                refusal(fleet)
    assert fleet["node1"].passwords == [WRONG, WRONG]
    assert not os.listdir(tempfile.gettempdir())


def test_no_password_reaches_a_host_whose_key_is_unknown_or_changed(fleet):
    fleet.know([fleet["node2"]])
    with pytest.raises(HostKeyUnknown):
        log_in(fleet)
    fleet.known_hosts.write_text(fleet["node1"].known_hosts([paramiko.ECDSAKey.generate()]))
    with pytest.raises(HostKeyChanged):
        log_in(fleet)
    assert fleet["node1"].passwords == []


def test_no_password_reaches_a_host_that_allows_none(fleet):
    fleet["node1"].faults.allowed_logins = "publickey"
    assert "allows no password" in refusal(fleet).message
    log_in(fleet, key="id")
    assert fleet["node1"].passwords == []


def test_a_named_key_comes_before_the_password(fleet):
    log_in(fleet, key="id")
    assert fleet["node1"].passwords == []
    fleet["node1"].faults.refuse_key = True
    log_in(fleet, key="id")
    assert fleet["node1"].passwords == [RIGHT]


def test_a_second_question_of_pam_does_not_get_the_password(fleet):
    fleet["node1"].faults.allowed_logins = "keyboard-interactive"
    fleet["node1"].faults.questions = ("Password: ", "Verification code: ")
    assert "asks for more than the password: 'Verification code:'" in refusal(fleet).message
    assert fleet["node1"].passwords == [RIGHT]


def test_a_bastion_gets_only_its_own_password(fleet, monkeypatch):
    monkeypatch.setenv("JUMP", "of the bastion")
    fleet["node2"].password = "of the bastion"
    gateway = {"address": fleet["node2"].address, "port": fleet["node2"].port}
    assert refusal(fleet, gateway=gateway).is_of_gateway
    log_in(fleet, gateway=gateway | {"password": "env:JUMP"})
    assert fleet["node2"].passwords == ["of the bastion"]
    assert fleet["node1"].passwords == [RIGHT]


def test_a_missing_password_is_named_before_a_connection(fleet, monkeypatch):
    monkeypatch.delenv("LOGIN")
    assert "env:LOGIN: the environment variable is not set" in refusal(fleet).message
    assert fleet["node1"].connections == 0
    assert [problem.field for problem in fleet.site(ssh=ONLY_PASSWORD).missing_secrets()] == ["ssh.password"]


def test_a_host_that_wants_a_password_names_the_parameter(fleet):
    fleet["node1"].faults.allowed_logins = "password"
    fleet["node1"].faults.refuse_key = True
    assert refusal(fleet, key="id", password=None).hint.startswith("set ssh.password")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--password", WRONG], "--password: must be a reference to a secret"),
        (["--password", "env:ABSENT"], "--password: env:ABSENT: the environment variable is not set"),
        (["--ask-password"], "standard input is not a terminal"),
        (["--ask-password", "--password", "env:LOGIN"], "cannot be used with --password"),
    ],
)
def test_adopt_refuses_a_password_that_it_cannot_get(fleet, options, message):
    target = ["127.0.0.1", "--port", str(fleet["node1"].port), "--to", str(Path.home() / "mine.yml")]
    result = CliRunner().invoke(main, ["adopt", *target, *options])
    assert result.exit_code == 2
    assert message in result.output
    assert WRONG not in result.output
    assert fleet["node1"].connections == 0
