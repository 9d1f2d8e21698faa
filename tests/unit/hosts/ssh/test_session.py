"""Scripts on one host: their output, deadlines, lost connections, and the lock between them."""

import threading

import pytest

from runbook.errors import HostTimeout, HostUnreachable
from runbook.hosts.ssh.channels import Arrival
from runbook.hosts.ssh.session import ConnectionLost, DeadlinePassed, ShellBroken, SshSession
from runbook.hosts.ssh.shell import Frame, Piece
from tests.support.hosts.loopback import Fleet, ask, connect_late, deadline_at, soon, within
from tests.support.hosts.ssh_server import Faults, SshServer


def test_pieces_run_in_one_execution_over_one_connection(server: SshServer, session: SshSession) -> None:
    transcript = session.execute([Piece("a", "pwd"), Piece("b", "echo no >&2; exit 3")], soon())
    assert transcript.frames == {"a": Frame(f"{server.home}\n", "", 0), "b": Frame("", "no\n", 3)}
    assert (transcript.done, transcript.noise) == (True, "")
    assert ask(session, "echo again").out == "again\n"
    assert (server.connections, server.commands) == (1, ["/bin/sh -s"] * 2)


def test_the_script_appears_in_no_command_line(server: SshServer, session: SshSession) -> None:
    assert "hunter22" not in ask(session, "ps -eo args >&2; : hunter22").err
    assert server.commands == ["/bin/sh -s"]


def test_the_output_of_a_login_profile_is_separated(server: SshServer, session: SshSession) -> None:
    server.faults.noise = b"\xff Welcome!\nrunbook-0123 begin 0\nmotd without newline"
    transcript = session.execute([Piece("0", "echo out; echo err >&2")], soon())
    assert transcript.frames == {"0": Frame("out\n", "err\n", 0)}
    assert "Welcome!" in transcript.noise


def test_much_output_on_both_streams_is_read_together(session: SshSession) -> None:
    """More than the windows of the channel and the pipes hold."""
    script = "i=0; while [ $i -lt 3000 ]; do printf '%01000d\\n' $i; printf '%01000d\\n' $i >&2; i=$((i+1)); done"
    frame = ask(session, script, 60)
    assert (len(frame.out), len(frame.err)) == (3000 * 1001, 3000 * 1001)


def test_a_long_script_arrives(server: SshServer, session: SshSession) -> None:
    server.faults.noise = b"n" * 100_000
    assert ask(session, f"cat > '{server.home}/x' <<'E'\n{'y' * 3_000_000}\nE\n", 60).status == 0
    assert (server.home / "x").stat().st_size == 3_000_001


def test_bytes_that_are_not_utf8_are_shown_by_their_codes(session: SshSession) -> None:
    assert ask(session, r"printf 'a\377\303\251\n'").out == "a\\xffé\n"


def test_a_daemon_that_keeps_the_output_open_is_not_awaited(session: SshSession) -> None:
    with within(10):
        assert ask(session, "sleep 15 & echo started").out == "started\n"


def test_a_late_exit_status_needs_no_further_output(
    server: SshServer, session: SshSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    take = Arrival.take
    monkeypatch.setattr(Arrival, "take", lambda arrival, timeout: take(arrival, 60))
    server.faults.login_shell = "sh -s; sleep 0.2"
    ask(session, "sleep 60 &")
    assert not session.has_lost_connection  # as it would have at its deadline


def test_threads_take_turns(server: SshServer, session: SshSession) -> None:
    answers: list[str] = []
    threads = [threading.Thread(target=lambda n=n: answers.append(ask(session, f"echo {n}").out)) for n in range(5)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert sorted(answers) == [f"{n}\n" for n in range(5)]
    assert (server.connections, server.load.peak) == (1, 1)


def test_marks_are_reported_while_the_script_runs(server: SshServer, session: SshSession) -> None:
    marks: list[tuple[str, str]] = []

    def report(word: str, key: str) -> None:
        marks.append((word, key))
        (server.home / f"{word}-{key}").touch()

    pieces = [Piece("a", "until [ -e begin-a ]; do sleep 0.05; done"), Piece("b", "")]
    session.execute(pieces, soon(), report)
    assert marks == [("begin", "a"), ("end", "a"), ("begin", "b"), ("end", "b")]


# shells that do not run the script as they must


def test_a_syntax_error_is_no_lost_connection(session: SshSession) -> None:
    with pytest.raises(ShellBroken, match=r"node1: the host's shell did something unexpected.*status 2.*[Ss]yntax"):
        ask(session, "if true")


def test_a_shell_that_exits_is_no_lost_connection(session: SshSession) -> None:
    with pytest.raises(ShellBroken, match=r"after 1 completed step, in 'b': exit status 3; its output: halfway"):
        session.execute([Piece("a", ""), Piece("b", "echo halfway\n)\nexit 3\n( :")], soon())


def test_a_mark_out_of_order_is_an_error_of_the_shell(session: SshSession) -> None:
    """bash 4.2 dropped a null string, and so printed the last marker of a frame too early."""
    forge = "\n".join(["_mark() { printf '%s\\n' \"$_out\"; }", "_mark x"])
    with pytest.raises(ShellBroken, match="the host's shell did something unexpected"):
        session.execute([Piece("a", f"echo x\n)\n{forge}\n( :")], soon())


@pytest.mark.parametrize("killed", ["$PPID", "$$"], ids=["login shell", "shell"])
def test_a_killed_shell_is_a_lost_connection(session: SshSession, killed: str) -> None:
    with pytest.raises(ConnectionLost) as lost:
        session.execute([Piece("a", "echo x"), Piece("b", f"kill -9 {killed}")], soon())
    assert lost.value.transcript.frames["a"] == Frame("x\n", "", 0)


# deadlines


def test_a_hanging_script_is_left_at_the_deadline(server: SshServer, session: SshSession) -> None:
    hanging = deadline_at("begin b")
    with hanging, pytest.raises(DeadlinePassed, match=r"after 1 completed step; process \d+ may still") as hung:
        session.execute([Piece("a", "echo x"), Piece("b", "sleep 30")], soon(40))
    assert hung.value.transcript.frames == {"a": Frame("x\n", "", 0), "b": Frame("", "", None)}
    assert ask(session, "echo back").out == "back\n"
    assert server.connections == 2


def test_a_host_whose_output_stops_is_left_at_the_deadline(server: SshServer, session: SshSession) -> None:
    server.faults = Faults(hang_after_marks=2)
    with within(10), pytest.raises(DeadlinePassed):
        session.execute([Piece("a", "sleep 0.2"), Piece("b", "")], soon(0.5))


def test_a_frozen_host_is_left_at_the_deadline(server: SshServer, session: SshSession) -> None:
    ask(session, ":")
    server.faults = Faults(frozen=True)
    with within(10), pytest.raises(DeadlinePassed, match="after 0 completed steps"):
        ask(session, ":", 0.5)


def test_a_script_that_is_not_read_is_left_at_the_deadline(server: SshServer, session: SshSession) -> None:
    server.faults.delay = 30  # until then nothing reads the channel, whose window is 2 MB
    with within(10), pytest.raises(DeadlinePassed):
        ask(session, f": {'x' * 3_000_000}", 0.5)


def test_a_silent_host_is_left_at_the_deadline(server: SshServer, session: SshSession) -> None:
    server.faults = Faults(silent=True)
    with within(5), pytest.raises(HostUnreachable, match=rf"root@127.0.0.1:{server.port} "):
        ask(session, ":", 0.5)


def test_nothing_is_sent_after_the_deadline(server: SshServer, session: SshSession) -> None:
    ask(session, ":")
    with pytest.raises(DeadlinePassed):
        ask(session, "touch made", -1)
    assert not (server.home / "made").exists()


def test_the_deadline_of_a_script_starts_after_a_late_login(
    server: SshServer, session: SshSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    deadline = soon(0.3)
    connect_late(deadline, monkeypatch)
    with within(20), pytest.raises(DeadlinePassed):
        session.execute([Piece("a", "sleep 30; touch made")], deadline)
    assert not (server.home / "made").exists()


# lost connections


def test_a_lost_connection_shows_how_far_the_script_got(server: SshServer, session: SshSession) -> None:
    server.faults = Faults(drop_after_marks=3, times=1)
    with pytest.raises(ConnectionLost, match="after 1 completed step ") as lost:
        session.execute([Piece("a", "echo x; sleep 0.2"), Piece("b", "sleep 0.2"), Piece("c", "sleep 1")], soon())
    assert lost.value.transcript.frames["a"] == Frame("x\n", "", 0)
    assert not lost.value.transcript.done
    assert ask(session, "echo back").out == "back\n"


def test_an_exit_status_without_the_output_is_a_lost_connection(server: SshServer, session: SshSession) -> None:
    """OpenSSH sends the exit status as soon as the program has ended, perhaps before its last output."""
    server.faults = Faults(drop_after_exit=True, times=1)
    with pytest.raises(ConnectionLost, match="before all of the output had arrived"):
        session.execute([Piece("a", "echo x")], soon())


def test_no_piece_begins_after_the_connection_is_lost(server: SshServer, session: SshSession) -> None:
    server.faults = Faults(drop_after_marks=1, times=1)
    with pytest.raises(ConnectionLost):
        session.execute([Piece("a", "sleep 0.3; touch a"), Piece("b", "touch b")], soon())
    [child] = server.children
    child.wait(10)
    assert (server.home / "a").exists()
    assert not (server.home / "b").exists()


# exclusive scripts


def test_an_exclusive_script_waits_for_the_one_before(fleet: Fleet, server: SshServer) -> None:
    with fleet.session() as first, fleet.session() as second:
        began = threading.Event()
        log = "echo {0} >> log; sleep 0.3; echo {0} >> log"
        running = threading.Thread(
            target=first.execute,
            args=([Piece("a", log.format("first"))], soon(), lambda *_: began.set()),
            kwargs={"exclusive": True},
        )
        running.start()
        assert began.wait(10)
        second.execute([Piece("a", log.format("second"))], soon(), exclusive=True)
        running.join()
    assert (server.home / "log").read_text().split() == ["first", "first", "second", "second"]


def test_an_exclusive_script_waits_for_one_whose_connection_broke(server: SshServer, session: SshSession) -> None:
    server.faults = Faults(drop_after_marks=1, times=1)
    with pytest.raises(ConnectionLost):
        session.execute([Piece("a", "sleep 0.5; echo done > a")], soon(), exclusive=True)
    assert session.execute([Piece("a", "cat a")], soon(), exclusive=True).frames["a"].out == "done\n"


def test_a_script_that_holds_the_lock_too_long_is_named(fleet: Fleet, server: SshServer, session: SshSession) -> None:
    with pytest.raises(DeadlinePassed) as hung, deadline_at("begin a"):
        session.execute([Piece("a", "sleep 40")], soon(), exclusive=True)
    pid = hung.value.transcript.pid
    with fleet.session() as other:
        with within(20), pytest.raises(HostTimeout, match=rf"node1: another script .* process {pid} holds state/lock"):
            other.execute([Piece("a", "touch made")], soon(3), exclusive=True)
        assert ask(other, "echo read-only scripts need no lock").status == 0
    assert not (server.home / "made").exists()


def test_a_daemon_does_not_keep_the_lock(session: SshSession) -> None:
    for _ in range(2):
        piece = Piece("a", "nohup sleep 20 >/dev/null 2>&1 & echo ok")
        assert session.execute([piece], soon(5), exclusive=True).frames["a"].out == "ok\n"
