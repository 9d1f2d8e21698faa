"""Binary output and input of scripts, on SSH servers of the loopback."""

import random
from collections.abc import Iterator

import pytest

from runbook import events
from runbook._util.concurrency import poll
from runbook.errors import BackupError, BecomeFailed, HostTimeout, HostUnreachable, StepFailed
from runbook.hosts.ssh.session import SshSession
from runbook.hosts.ssh.streams import CHUNK, read_stream, serving, write_stream
from tests.support.hosts.loopback import Fleet
from tests.support.hosts.ssh_server import SshServer
from tests.support.hosts.sudo import DOUBLE, PASSWORD

DATA = random.Random(1).randbytes(3 * CHUNK + 17)
PLACE = "cat > part && input_complete && mv part file && echo placed"


@pytest.mark.parametrize("content", [b"", b"\n", b"\x16\0\xff\nexit 0\n", DATA], ids=len)
def test_bytes_arrive_unchanged_in_both_directions(server: SshServer, session: SshSession, content: bytes) -> None:
    server.faults.noise = b"\xff Welcome!\nmotd without newline"
    assert write_stream(session, PLACE, [content[:5], b"", content[5:]], "write") == "placed\n"
    assert (server.home / "file").read_bytes() == content
    chunks = list(read_stream(session, "cat file", "read"))
    assert b"".join(chunks) == content
    assert all(0 < len(chunk) < 2 * CHUNK for chunk in chunks)


def test_streams_pass_through_sudo(fleet: Fleet, server: SshServer, monkeypatch: pytest.MonkeyPatch) -> None:
    server.program("sudo", DOUBLE)
    (server.home / "password").write_text("the password")
    (server.home / "requiretty").touch()
    monkeypatch.setenv("BECOME", "the password")
    with fleet.session(**PASSWORD) as session:
        write_stream(session, PLACE, [DATA], "write")
        assert b"".join(read_stream(session, "echo $SUDOED; cat file", "read")) == b"yes\n" + DATA
        (server.home / "password").write_text("another one")
        with pytest.raises(BecomeFailed):
            write_stream(session, PLACE, [DATA], "write")


def test_a_script_that_fails_after_its_output_is_an_error(session: SshSession) -> None:
    with pytest.raises(StepFailed, match="node1: dump: exit status 3: disk gone"):
        list(read_stream(session, "echo half; echo disk gone >&2; exit 3", "dump"))


def test_a_cut_connection_is_an_error(server: SshServer, session: SshSession) -> None:
    (server.home / "file").write_bytes(DATA)
    server.faults.drop_after_bytes = CHUNK
    with pytest.raises(HostUnreachable, match="node1: read: connection lost"):
        list(read_stream(session, "cat file", "read"))


def test_silence_is_an_error(session: SshSession) -> None:
    with pytest.raises(HostTimeout, match="no progress"):
        list(read_stream(session, "while echo waiting >&2; do sleep 1; done", "read", silence=1))


def test_input_that_ends_early_is_not_put_in_place(server: SshServer, session: SshSession) -> None:
    def damaged() -> Iterator[bytes]:
        yield DATA
        raise BackupError("damaged")

    with pytest.raises(BackupError):
        write_stream(session, f"trap '' PIPE; {PLACE}; touch ended", damaged(), "write")
    assert poll((server.home / "ended").exists, seconds=60, interval=0.05)
    assert not (server.home / "file").exists()


def test_input_that_the_script_leaves_is_never_run(server: SshServer, session: SshSession) -> None:
    with pytest.raises(StepFailed, match="exit status 4: refused"):
        write_stream(session, "echo refused >&2; exit 4", [b"touch ran\n" * CHUNK], "write")
    assert not (server.home / "ran").exists()


def test_a_script_may_print_much_while_it_reads(session: SshSession) -> None:
    printed = write_stream(session, "cat; echo end", [b"x" * 6 * CHUNK], "write")
    assert printed.endswith("xend\n")
    assert len(printed) < CHUNK


def test_a_server_lives_as_long_as_the_block(server: SshServer, session: SshSession) -> None:
    with serving(session, "touch up; echo ready; cat; rm up", "a server"):
        assert (server.home / "up").exists()
    assert not (server.home / "up").exists()
    with pytest.raises(StepFailed, match="exit status 1: no port"), serving(session, "echo no port >&2; false", "x"):
        pytest.fail("the server did not start")


def test_streams_run_beside_each_other_and_report_progress(session: SshSession) -> None:
    seen: list[events.Event] = []
    unsubscribe = events.subscribe(seen.append)
    try:
        endless = read_stream(session, "yes", "endless")
        assert next(endless).startswith(b"y")
        assert b"".join(read_stream(session, "echo other", "other", total=6)) == b"other\n"
        endless.close()
    finally:
        unsubscribe()
    assert ("progress", "node1", "other", 6) in [(e["event"], e["host"], e["step"], e["total"]) for e in seen]
