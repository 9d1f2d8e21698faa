"""Scripts that leave nothing behind share one shell, and get a new one whenever that has failed."""

import os
import signal

import pytest

from runbook.hosts.ssh.session import DeadlinePassed, ShellBroken, SshSession
from runbook.hosts.ssh.shell import Frame, Piece
from tests.support.hosts.loopback import Fleet, ask, deadline_at, soon
from tests.support.hosts.ssh_server import Faults, SshServer


def read(session: SshSession, script: str = "echo out", *, exclusive: bool = False) -> Frame:
    return session.execute([Piece("0", script, short=True, shares_shell=True)], soon(), exclusive=exclusive).frames["0"]


def test_scripts_share_a_shell_but_no_state(server: SshServer, session: SshSession) -> None:
    path = read(session, 'echo "$PATH"').out
    assert read(session, "cd /; left=over; echo out; echo err >&2; exit 3") == Frame("out\n", "err\n", 3)
    assert read(session, 'echo "$PWD$left"; echo "$PATH"') == Frame(f"{server.home}\n{path}", "", 0)
    assert (server.scripts, len(server.commands)) == (3, 1)


def test_other_scripts_and_those_with_the_lock_have_their_own_shell(session: SshSession) -> None:
    kept = read(session, "echo $$").out
    assert ask(session, "echo $$").out != kept == read(session, "echo $$").out
    assert read(session, "echo $$", exclusive=True).out != kept


def test_a_reading_after_a_change_sees_what_a_new_login_sees(server: SshServer, session: SshSession) -> None:
    server.faults.login_shell = ". ./profile; exec /bin/sh -s"
    (server.home / "profile").write_text("export SHOP=old")
    assert read(session, "echo $SHOP").out == "old\n"
    read(session, "echo export SHOP=new > profile", exclusive=True)
    assert read(session, "echo $SHOP").out == "new\n"


def test_a_reading_after_an_operators_command_sees_what_a_new_login_sees(fleet: Fleet, server: SshServer) -> None:
    server.faults.login_shell = ". ./profile; exec /bin/sh -s"
    (server.home / "profile").write_text("export SHOP=old")
    with fleet.hosts() as hosts:
        assert read(hosts.session("node1"), "echo $SHOP").out == "old\n"
        hosts.run_own("echo export SHOP=new > profile")
        assert read(hosts.session("node1"), "echo $SHOP").out == "new\n"


def test_the_shell_ends_with_the_session(server: SshServer, session: SshSession) -> None:
    read(session)
    session.close()
    assert server.children[0].wait(20) == 0
    assert read(session).out == "out\n"


def test_a_shell_that_has_ended_meanwhile_is_replaced(session: SshSession) -> None:
    os.kill(int(read(session, "echo $$").out), signal.SIGKILL)
    assert session._kept_shell.status_event.wait(20)
    assert read(session).out == "out\n"


def test_a_shell_that_ends_in_a_script_is_an_error(session: SshSession) -> None:
    read(session)
    with pytest.raises(ShellBroken):
        session.execute([Piece("0", ":", setup="exit 4\n", shares_shell=True)], soon())
    assert read(session).out == "out\n"


def test_a_script_that_hangs_loses_its_shell(session: SshSession) -> None:
    read(session)
    with deadline_at("begin 0"), pytest.raises(DeadlinePassed) as passed:
        read(session, "sleep 60")
    assert passed.value.transcript.frames == {"0": Frame()}
    assert read(session).out == "out\n"


def test_a_host_that_allows_one_session_costs_one_more_login(server: SshServer, session: SshSession) -> None:
    read(session)
    server.faults = Faults(refuse_channels=True, times=1)
    assert ask(session, "echo other").out == "other\n"
    assert server.children[0].wait(20) == 0
    assert read(session, "echo $$").out != read(session, "echo $$").out
    assert server.connections == 2


def test_a_script_beside_a_transfer_first_opens_a_channel(session: SshSession) -> None:
    kept = read(session, "echo $$").out
    with session.start("", soon()) as transfer:
        transfer.get_transport().protect_transfer(transfer)
        assert read(session, "echo $$").out != kept


@pytest.mark.parametrize("command", ["cat > audited; exec sh audited", "/bin/sh -s | sed ''"])
def test_a_forced_command_may_hold_back_the_script_or_its_output(
    server: SshServer, session: SshSession, command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("runbook.hosts.ssh.session.SLOWEST_SHELL", 0.2)
    server.faults.login_shell = command
    assert [read(session).out, read(session).out] == ["out\n"] * 2
