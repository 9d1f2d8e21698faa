"""Uploads by SFTP: they are resumed, checked, and put in place as root."""

import hashlib
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest

from runbook.errors import StepFailed
from runbook.hosts.ssh import uploads
from runbook.hosts.ssh.session import ConnectionLost, DeadlinePassed, SshSession
from runbook.hosts.ssh.shell import Frame
from runbook.hosts.ssh.state_directory import Upload
from runbook.hosts.ssh.uploads import placing
from tests.support.hosts.loopback import ask, connect_late, soon, within
from tests.support.hosts.ssh_server import Faults, SshServer

CONTENT = bytes(range(256)) * 3000
SHA256 = hashlib.sha256(CONTENT).hexdigest()


@pytest.fixture
def artifact(tmp_path: Path) -> Upload:
    local = tmp_path / "it's an $(artifact).rpm"
    local.write_bytes(CONTENT)
    return Upload(local, SHA256, f"state/artifacts/{SHA256}/{local.name}")


def arrived(server: SshServer) -> Path:
    return server.home / ".cache" / "runbook" / SHA256


def send(session: SshSession, upload: Upload) -> tuple[Frame, list[int]]:
    """Upload a file and put it in place. Return the output of the script, and the reported progress."""
    progress: list[int] = []
    remote = session.upload(upload, soon(), lambda done, total: progress.append(done))
    return ask(session, placing(upload, remote)), progress


def test_an_upload_is_put_in_its_place(server: SshServer, session: SshSession, artifact: Upload) -> None:
    frame, progress = send(session, artifact)
    placed = server.home / artifact.remote
    assert (frame.status, frame.err, placed.read_bytes()) == (0, "", CONTENT)
    assert (placed.stat().st_mode & 0o777, progress[-1], progress == sorted(progress)) == (0o644, len(CONTENT), True)
    assert not arrived(server).exists()
    assert [path.name for path in placed.parent.iterdir()] == [placed.name]
    assert (server.home / ".cache" / "runbook").stat().st_mode & 0o777 == 0o700


def test_an_interrupted_upload_is_resumed(server: SshServer, session: SshSession, artifact: Upload) -> None:
    server.faults = Faults(drop_upload_after=600_000, times=1)
    with pytest.raises(ConnectionLost, match="connection lost"):
        send(session, artifact)
    there = arrived(server).stat().st_size
    assert 0 < there <= 600_000
    server.uploaded = 0
    frame, progress = send(session, artifact)
    assert (frame.status, (server.home / artifact.remote).read_bytes()) == (0, CONTENT)
    assert server.uploaded == len(CONTENT) - there
    assert progress[0] > there


@pytest.mark.parametrize("there", [b"x" * 10, CONTENT[:500] + b"x", CONTENT + b"more", b"x" * len(CONTENT)])
def test_another_file_in_its_place_is_replaced(
    server: SshServer, session: SshSession, artifact: Upload, there: bytes
) -> None:
    arrived(server).parent.mkdir(parents=True)
    arrived(server).write_bytes(there)
    frame, _ = send(session, artifact)
    assert (frame.status, (server.home / artifact.remote).read_bytes()) == (0, CONTENT)
    assert server.uploaded == len(CONTENT)


def test_a_complete_file_is_not_sent_again(server: SshServer, session: SshSession, artifact: Upload) -> None:
    arrived(server).parent.mkdir(parents=True)
    arrived(server).write_bytes(CONTENT)
    frame, progress = send(session, artifact)
    assert (frame.status, server.uploaded, progress) == (0, 0, [])


def test_a_damaged_file_is_not_put_in_place(server: SshServer, session: SshSession, artifact: Upload) -> None:
    remote = session.upload(artifact, soon())
    arrived(server).write_bytes(CONTENT[:-1] + b"x")
    frame = ask(session, placing(artifact, remote))
    assert (frame.status, frame.err) == (1, f"{artifact.local.name} was damaged on its way: run again\n")
    assert list((server.home / artifact.remote).parent.iterdir()) == []


def test_a_local_file_that_is_missing_or_changed_is_named(session: SshSession, artifact: Upload) -> None:
    artifact.local.write_bytes(b"another")
    with pytest.raises(StepFailed, match=f"expected {SHA256}"):
        session.upload(artifact, soon())
    artifact.local.unlink()
    with pytest.raises(StepFailed, match="cannot be read: No such file"):
        session.upload(artifact, soon())


def test_a_host_that_cannot_store_it_is_named(server: SshServer, session: SshSession, artifact: Upload) -> None:
    server.faults.refuse_upload = True
    with pytest.raises(StepFailed, match=r"cannot be stored in ~/\.cache/runbook") as refused:
        session.upload(artifact, soon())
    assert "space" in str(refused.value.hint)


def test_an_upload_logs_in_again_after_a_refused_channel(
    server: SshServer, session: SshSession, artifact: Upload
) -> None:
    """sshd refuses a channel beyond MaxSessions."""
    held = session.start("{ echo ready; read line; echo $line; }\n", soon())
    assert held.makefile().readline() == "ready\n"
    server.faults = Faults(refuse_channels=True, times=1)
    frame, _ = send(session, artifact)
    assert (frame.status, server.connections) == (0, 2)
    held.sendall(b"alive\n")
    assert held.makefile().readline() == "alive\n"


def test_a_host_without_sftp_is_named(server: SshServer, session: SshSession, artifact: Upload) -> None:
    server.faults.no_sftp = True
    with pytest.raises(StepFailed, match="offers no SFTP"):
        session.upload(artifact, soon())


def test_a_login_profile_that_prints_before_sftp_is_named(
    server: SshServer, session: SshSession, artifact: Upload
) -> None:
    """sshd runs its subsystems by the login's shell (sshd_config(5)), which reads its profile."""
    server.faults.noise = b"Welcome!\n"
    with pytest.raises(StepFailed, match=r"node1: its SFTP server sent an invalid response \(Garbage packet"):
        session.upload(artifact, soon())
    assert ask(session, "echo still here").out == "still here\n"


def test_an_upload_has_its_time_after_a_late_login(
    session: SshSession, artifact: Upload, monkeypatch: pytest.MonkeyPatch
) -> None:
    deadline = soon(2)
    connect_late(deadline, monkeypatch)
    assert Path(session.upload(artifact, deadline)).read_bytes() == artifact.local.read_bytes()


def test_no_upload_begins_after_its_deadline(server: SshServer, session: SshSession, artifact: Upload) -> None:
    with within(5), pytest.raises(DeadlinePassed):
        session.upload(artifact, soon(-1))
    assert not (server.home / ".cache").exists()


def test_a_fourth_large_upload_waits_for_its_turn_but_not_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    waits = []

    class Turns(threading.Semaphore):
        def acquire(self, timeout):
            if not (has_turn := super().acquire(blocking=False)):
                waits.append(timeout)
            return has_turn

    monkeypatch.setattr(uploads, "_turns", Turns(3))
    for _ in range(2):  # all turns, and no more, are given back
        with ExitStack() as running:
            for size in (1, *[200_000_000] * 4, 1):
                running.enter_context(uploads.take_turn(size))
    assert waits == [20.0, 20.0]
