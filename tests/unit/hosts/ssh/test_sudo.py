"""Scripts as root by sudo, with a double of it. The real one is in tests/lab."""

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from runbook._util.concurrency import run_concurrently
from runbook.errors import BecomeFailed, LoginShellFailed
from runbook.hosts.ssh import passwords
from runbook.hosts.ssh.session import ConnectionLost
from runbook.hosts.ssh.shell import Piece
from runbook.hosts.ssh.streams import read_stream, write_stream
from runbook.hosts.ssh.sudo import SUDO
from runbook.run.locks.holder import Holder
from runbook.run.locks.host_lock import HostHeld, HostLock
from runbook.secrets import mask
from tests.support.hosts.loopback import Fleet, ask, soon
from tests.support.hosts.ssh_server import Faults, SshServer
from tests.support.hosts.sudo import DOUBLE, PASSWORD

WITH_AND_WITHOUT = pytest.mark.parametrize("ssh", [{"become": "sudo"}, PASSWORD], ids=["no password", "password"])


@pytest.fixture
def sudo(server: SshServer, monkeypatch: pytest.MonkeyPatch) -> Iterator[SshServer]:
    server.program("sudo", DOUBLE)
    (server.home / "password").write_text("it's \\secret $(x)")
    monkeypatch.setenv("BECOME", "it's \\secret $(x)")
    with passwords.one_command():
        yield server


def failures(server: SshServer) -> list[str]:
    """Return what PAM has counted, once no sudo runs."""
    for child in server.children:
        child.wait(10)
    path = server.home / "failures"
    return path.read_text().splitlines() if path.exists() else []


def refusal(fleet: Fleet) -> BecomeFailed:
    with fleet.session(**PASSWORD) as session, pytest.raises(BecomeFailed) as refused:
        session.execute([Piece("0", "touch made\n" * 1000)], soon())
    return refused.value


@pytest.fixture
def requiretty(sudo: SshServer) -> SshServer:
    """sudo as CentOS 7.0 to 7.2 configure it: it opens /dev/tty (sudo 1.8.6p7, plugins/sudoers/sudoers.c)."""
    (sudo.home / "requiretty").touch()
    return sudo


def test_a_script_runs_as_root_with_a_password(fleet: Fleet, sudo: SshServer) -> None:
    with fleet.session(**PASSWORD) as session:
        assert ask(session, "echo $SUDOED; cat").out == "yes\n"
    assert not any(os.environ["BECOME"] in command for command in sudo.commands)


@WITH_AND_WITHOUT
def test_sudo_that_requires_no_password_gets_none(fleet: Fleet, sudo: SshServer, ssh: dict[str, str]) -> None:
    (sudo.home / "nopasswd").touch()
    with fleet.session(**ssh) as session:
        transcript = session.execute([Piece("0", "echo $SUDOED; cat")], soon())
    assert (transcript.frames["0"].out, transcript.noise) == ("yes\n", "")
    assert failures(sudo) == []


@WITH_AND_WITHOUT
def test_sudo_that_requires_a_terminal_gets_one(fleet: Fleet, requiretty: SshServer, ssh: dict[str, str]) -> None:
    if ssh != PASSWORD:
        (requiretty.home / "nopasswd").touch()
    text = "i=0; while [ $i -lt 100 ]; do printf '%01000d\\n\\t\\3\\4' $i; printf '%01000d\\n' $i >&2; i=$((i+1)); done"
    script = f": {'x' * 100_000}; echo $SUDOED; cat; {text}; exit 3"
    with fleet.session(**ssh) as session:
        transcript = session.execute([Piece("0", script), Piece("1", "tty; echo é")], soon())
    frame = transcript.frames["0"]
    out = "".join(f"{i:01000}\n\t\3\4" for i in range(100))
    assert (frame.out, frame.status, transcript.noise) == (f"yes\n{out}", 3, "")
    assert frame.err == "".join(f"{i:01000}\n" for i in range(100))
    assert transcript.frames["1"].out == "not a tty\né\n"
    assert not any(os.environ["BECOME"] in command for command in requiretty.commands)


@WITH_AND_WITHOUT
def test_a_kept_shell_needs_sudo_once(fleet: Fleet, requiretty: SshServer, ssh: dict[str, str]) -> None:
    if ssh != PASSWORD:
        (requiretty.home / "nopasswd").touch()
    pieces = [Piece("0", 'echo "$SUDOED"', shares_shell=True)]
    with fleet.session(**ssh) as session:
        assert [session.execute(pieces, soon()).frames["0"].out for _ in range(2)] == ["yes\n"] * 2
    assert (len(requiretty.commands), failures(requiretty)) == (1, [])


def test_the_lock_of_the_cluster_holds_through_a_terminal(fleet: Fleet, requiretty: SshServer) -> None:
    with fleet.session(**PASSWORD) as first, fleet.session(**PASSWORD) as second:
        ann, bob = HostLock(first, Holder.here("ann")), HostLock(second, Holder.here("bob"))
        assert ann.take(is_patient=True) is None
        with pytest.raises(HostHeld, match="record ann"):
            bob.take(is_patient=True)
        assert ann.confirm()
        ann.release()
        assert bob.take(is_patient=True).record == "ann"


def test_a_daemon_outlives_the_terminal(fleet: Fleet, requiretty: SshServer) -> None:
    (requiretty.home / "nopasswd").touch()
    with fleet.session(become="sudo") as session:
        assert ask(session, "(sleep 0.3; echo well > outlived) >/dev/null 2>&1 & echo begun").out == "begun\n"
        outlived = requiretty.home / "outlived"
        assert ask(session, f"until [ -s '{outlived}' ]; do sleep 0.05; done; cat '{outlived}'").out == "well\n"


def test_a_script_in_the_terminal_ends_with_its_connection(fleet: Fleet, requiretty: SshServer) -> None:
    (requiretty.home / "nopasswd").touch()
    requiretty.faults = Faults(drop_after_marks=1, times=1)
    with fleet.session(become="sudo") as session, pytest.raises(ConnectionLost):
        session.execute([Piece("a", "sleep 0.3; touch a"), Piece("b", "touch b")], soon())
    [child] = requiretty.children
    child.wait(10)
    assert (requiretty.home / "a").exists()
    assert not (requiretty.home / "b").exists()


@pytest.mark.parametrize("policy", ["default", "requiretty", "one-try"])
def test_a_wrong_password_costs_all_threads_and_streams_one_failure(
    fleet: Fleet, sudo: SshServer, monkeypatch: pytest.MonkeyPatch, policy: str
) -> None:
    (sudo.home / policy).touch()
    monkeypatch.setenv("BECOME", "mistyped")
    errors = run_concurrently(lambda _: refusal(fleet), range(4))
    with fleet.session(**PASSWORD) as session:
        with pytest.raises(BecomeFailed, match="not sent again"):
            list(read_stream(session, "touch made", "read"))
        with pytest.raises(BecomeFailed, match="not sent again"):
            write_stream(session, "touch made", [b"data"], "write")
    assert failures(sudo) == ["mistyped"]
    assert not (sudo.home / "made").exists()
    assert sum("not sent again" in error.message for error in errors) == 3
    for error in errors:
        assert "mistyped" not in str(error)
        assert "runbook-sudo" not in str(error)
        assert re.search(r"ssh\.become_password.*may lock the account", str(error.hint))
        assert mask(str(error)) == str(error)


def test_a_corrected_password_works_in_the_same_session(
    fleet: Fleet, sudo: SshServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    with fleet.session(**PASSWORD) as session:
        with monkeypatch.context() as patch:
            patch.setenv("BECOME", "mistyped")
            with pytest.raises(BecomeFailed):
                ask(session, ":")
        assert ask(session, "echo $SUDOED").out == "yes\n"


def test_a_password_that_was_changed_during_the_command_is_refused_once(fleet: Fleet, sudo: SshServer) -> None:
    with fleet.session(**PASSWORD) as session:
        ask(session, ":")
    (sudo.home / "password").write_text("another")
    run_concurrently(lambda _: refusal(fleet), range(4))
    assert failures(sudo) == [os.environ["BECOME"]]


def test_a_password_that_sudo_does_not_read_is_not_executed(
    fleet: Fleet, sudo: SshServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """PAM may accept the user in another way, such as by ssh-agent."""
    (sudo.home / "needs-no-prompt").touch()
    monkeypatch.setenv("BECOME", "touch made")
    with fleet.session(**PASSWORD) as session:
        assert ask(session, "echo $SUDOED").out == "yes\n"
    assert not (sudo.home / "made").exists()


@WITH_AND_WITHOUT
def test_a_login_text_that_mentions_sudo_is_no_refusal(fleet: Fleet, sudo: SshServer, ssh: dict[str, str]) -> None:
    sudo.faults.login_shell = "echo 'Use of sudo is logged.'; echo 'This account is not available.' >&2; exit 1"
    with fleet.session(**ssh) as session, pytest.raises(LoginShellFailed, match=r"logged\.\nThis account is not"):
        ask(session, ":")


@WITH_AND_WITHOUT
def test_a_host_that_can_give_sudo_no_terminal_is_named(
    fleet: Fleet, requiretty: SshServer, ssh: dict[str, str]
) -> None:
    requiretty.program("script", "exit 1")
    message = "sudo refused root: sudo: sorry, you must have a tty to run sudo"
    with fleet.session(**ssh) as session, pytest.raises(BecomeFailed, match=message) as refused:
        ask(session, ":")
    assert "Defaults:root !requiretty" in str(refused.value.hint)


@WITH_AND_WITHOUT
def test_the_message_of_sudo_is_shown(fleet: Fleet, sudo: SshServer, ssh: dict[str, str]) -> None:
    message = "Sorry, user root is not allowed to execute '/bin/sh -c :' as root on node1."
    (sudo.home / "refuses").write_text(f"{message}\n")
    with fleet.session(**ssh) as session, pytest.raises(BecomeFailed, match=message) as refused:
        ask(session, ":")
    assert "none is configured" not in str(refused.value)
    assert "`root ALL=(ALL) ALL`" in str(refused.value.hint)


def test_sudo_that_accepts_the_password_but_not_the_command_is_named(fleet: Fleet, sudo: SshServer) -> None:
    message = "Sorry, user root is not allowed to execute '/bin/sh -s' as root on node1."
    (sudo.home / "forbids").write_text(f"{message}\n")
    assert refusal(fleet).message == f"node1: sudo refused root: {message}"
    (sudo.home / "forbids").unlink()
    with fleet.session(**PASSWORD) as session:
        assert ask(session, "echo $SUDOED").out == "yes\n"


def test_a_password_that_is_not_configured_is_named(fleet: Fleet, sudo: SshServer) -> None:
    message = "sudo asks for a password, and none is configured"
    with fleet.session(become="sudo") as session, pytest.raises(BecomeFailed, match=message):
        ask(session, ":")
    assert failures(sudo) == []


@pytest.mark.parametrize(
    "path", [p for p in ("/bin/csh", "/bin/tcsh", "/usr/bin/fish", "/bin/bash") if Path(p).exists()]
)
def test_every_login_shell_can_call_sudo(path: str) -> None:
    done = subprocess.run([path, "-c", SUDO], input=b"\n", capture_output=True, env={"PATH": "/nowhere"}, check=False)
    assert (done.returncode, b"sudo" in done.stderr) == (97, True)
