"""Time limits bound silence: work that makes progress outlasts its deadline, and work that stalls does not."""

import hashlib
import time
from pathlib import Path

import pytest

from runbook import events
from runbook.hosts.ssh.heartbeat import BEAT, BEATING
from runbook.hosts.ssh.session import DeadlinePassed, SshSession
from runbook.hosts.ssh.shell import Frame, Piece
from runbook.hosts.ssh.state_directory import Upload
from tests.support.hosts.local import PRESENT, LocalHost
from tests.support.hosts.loopback import ask, soon, within

LIMIT = 2.5
SLOW = "slow() { for n in 1 2 3 4 5 6 7 8; do echo $n; sleep 0.5; done; return 7; }\n"


@pytest.mark.long(part="variants")
@pytest.mark.slow
def test_a_script_that_makes_progress_outlasts_its_deadline(session: SshSession, emitted: list[events.Event]) -> None:
    ask(session, ":")
    frame = ask(session, f"{BEATING}{SLOW}while_printing 60 slow", LIMIT)
    assert frame == Frame("1\n2\n3\n4\n5\n6\n7\n8\n", "", 7)
    assert {(event["event"], event["host"]) for event in emitted} == {("progress", "node1")}


def test_a_script_that_stalls_is_left_after_its_last_beat(session: SshSession) -> None:
    with within(10), pytest.raises(DeadlinePassed):
        ask(session, f"{BEATING}beat; sleep 15", 1.0)


@pytest.mark.parametrize("shell", PRESENT)
def test_a_command_whose_output_stops_is_ended(tmp_path: Path, shell: str) -> None:
    script = f"set -e\n{BEATING}stalls() {{ echo begun; exec sleep 60; }}\nwhile_printing 1 stalls"
    with within(20):
        frame = LocalHost(shell, tmp_path).run(Piece("0", script))["0"]
    assert (frame.out, frame.err.replace(BEAT, ""), frame.status) == ("begun\n", "no progress for 1 s\n", 143)


@pytest.fixture
def artifact(tmp_path: Path) -> Upload:
    content = bytes(8 << 18)
    (tmp_path / "large").write_bytes(content)
    return Upload(tmp_path / "large", hashlib.sha256(content).hexdigest(), "large")


@pytest.mark.long(part="variants")
@pytest.mark.slow
def test_a_slow_upload_outlasts_its_deadline(session: SshSession, artifact: Upload) -> None:
    ask(session, ":")
    deadline = soon(LIMIT)
    arrived = session.upload(artifact, deadline, lambda done, total: time.sleep(0.5))  # a slow link
    assert time.monotonic() > deadline
    assert Path(arrived).stat().st_size == artifact.local.stat().st_size


def test_an_upload_that_stalls_is_ended(session: SshSession, artifact: Upload) -> None:
    ask(session, ":")
    with within(15), pytest.raises(DeadlinePassed):
        session.upload(artifact, soon(1.0), lambda done, total: time.sleep(2.0))


def test_the_copy_of_a_blob_reports_progress(monkeypatch: pytest.MonkeyPatch, emitted: list[events.Event]) -> None:
    monkeypatch.setattr(events, "REPORT_INTERVAL", 0.0)
    assert list(events.reported([b"ab", b"c"], "copy")) == [b"ab", b"c"]
    assert [event["step"] for event in emitted] == ["copy: 2 Bytes", "copy: 3 Bytes"]


def test_a_stream_reports_once_per_interval(monkeypatch: pytest.MonkeyPatch, emitted: list[events.Event]) -> None:
    monkeypatch.setattr(events, "REPORT_INTERVAL", 3600.0)
    assert list(events.reported([b"ab", b"c"], "read", total=3)) == [b"ab", b"c"]
    assert [(event["done"], event["total"]) for event in emitted] == [(2, 3)]
