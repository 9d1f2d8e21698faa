"""A full disk of a host is named with its directory. `stat` is a double that shows which directories are full."""

import re
from pathlib import Path

import pytest

from runbook.errors import HostDiskFull, ServiceError, StepFailed
from runbook.hosts.ssh import full_disks, streams
from runbook.hosts.ssh.full_disks import writing_to
from runbook.hosts.ssh.streams import read_stream
from runbook.secrets import Secret
from runbook.services.mysql import console
from runbook.services.mysql.client import Account
from runbook.services.mysql.console import SqlConsole
from runbook.services.mysql.dumps import ContainedServer
from tests.support.hosts.loopback import keep_state_at_home

FULL, NO_INODES, ROOMY = "1000 1000000 0 9 9", "1000 1000000 500000 9 0", "1000 1000000 900000 0 0"
NO_SPACE = "No space left on device"


def fill(server, directory: object, numbers: str = FULL) -> None:
    server.program("stat", f'if [ "$4" = {directory} ]; then echo "{numbers} $4"; else echo "{ROOMY} $4"; fi')


@pytest.mark.parametrize(
    ("message", "full", "numbers", "named"),
    [
        (f"cannot create temp file for here-document: {NO_SPACE}", "/tmp", FULL, "/tmp (0 Bytes free now)"),
        (f"mktemp: {NO_SPACE}", "/var/tmp", NO_INODES, "/var/tmp (no inode free now)"),
        (f"write /etc/removed/layer.tar: {NO_SPACE.lower()}", "/etc", FULL, "/etc (0 Bytes free now)"),
        ("/bin/tar: /etc/removed/file: Wrote only 512 of 10240 bytes", "none", FULL, "/etc (900.0 MB free now)"),
    ],
    ids=["without a path", "inodes", "path of the message", "tidied up"],
)
def test_a_script_names_the_directory(server, session, message: str, full: str, numbers: str, named: str) -> None:
    fill(server, full, numbers)
    with pytest.raises(HostDiskFull, match=re.escape(f"{session.name}: No space left in {named}: save: exit status 1")):
        list(read_stream(session, f"echo '{message}' >&2; exit 1", "save"))


def test_another_error_of_a_script_is_not_blamed_on_the_disk(server, session) -> None:
    fill(server, "/tmp")
    with pytest.raises(StepFailed, match="save: exit status 1: denied") as failed:
        list(read_stream(session, "echo denied >&2; exit 1", "save"))
    assert not isinstance(failed.value, HostDiskFull)


@pytest.mark.parametrize(("full", "expected"), [("/var/tmp", HostDiskFull), ("/tmp", ServiceError)])
def test_a_server_that_dies_is_explained_by_its_own_disk(server, session, full: str, expected: type) -> None:
    fill(server, full)
    with pytest.raises(expected, match="connection lost"), writing_to(session, ["/var/tmp"]):
        raise ServiceError("connection lost")


@pytest.mark.parametrize(("full", "names_container"), [("none", True), ("/var/tmp", False)])
def test_a_container_may_be_full_on_a_disk_with_room(server, session, monkeypatch, full, names_container) -> None:
    monkeypatch.setattr(full_disks, "DOCKER_ROOT", "/var/tmp")
    fill(server, full)
    assert ("devicemapper" in full_disks.find_full_disk(session, NO_SPACE, ["/var/tmp"]).hint) is names_container


@pytest.fixture
def mysql(server, session, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ContainedServer:
    """A client that fails at an INSERT, waits at an UPDATE, and takes two seconds for a CHECKSUM."""
    keep_state_at_home(monkeypatch)
    monkeypatch.setattr(streams, "STALL", 0.0)
    server.program(
        "docker",
        r"""while read -r line; do case $line in
        (INSERT*) echo "ERROR 1114 (HY000) at line 1: The table 't' is full" >&2; exit 1;;
        (UPDATE*) cat >/dev/null;;
        (CHECKSUM*) sleep 2; echo 7;;
        ("SELECT '"*) echo "$line" | cut -d "'" -f 2;;
        esac; done""",
    )
    return ContainedServer(session, "db", 3306, Account("root", Secret("a password")), directory=str(tmp_path))


def test_a_session_ends_with_the_full_disk_although_the_failure_was_handled(server, mysql) -> None:
    fill(server, mysql.directory)
    with pytest.raises(HostDiskFull, match=f"in {mysql.directory} .*is full"), SqlConsole(lambda: mysql) as session:
        session.attempt("INSERT;")


def test_a_table_at_its_own_limit_fails_alone(server, mysql) -> None:
    fill(server, "none")
    with SqlConsole(lambda: mysql) as session:
        assert session.attempt("INSERT;") == "The table 't' is full (error 1114)"


def test_a_change_does_not_wait_for_space(server, mysql) -> None:
    fill(server, "none")
    with SqlConsole(lambda: mysql, changes=True) as session:
        assert session.rows("CHECKSUM;") == [["7"]]
        fill(server, mysql.directory)
        with pytest.raises(HostDiskFull, match="MySQL does not answer"):
            session.rows("UPDATE;")


def test_a_slow_query_works_on_a_full_disk(server, mysql) -> None:
    fill(server, mysql.directory)
    with SqlConsole(lambda: mysql) as session:
        assert session.rows("CHECKSUM;") == [["7"]]


def test_a_client_that_docker_cannot_start_is_not_tried_again(server, mysql) -> None:
    fill(server, "/tmp")
    server.program("docker", f"echo tried >> ~/tries; echo 'write /tmp/runc-process1: {NO_SPACE}' >&2; exit 126")
    with pytest.raises(HostDiskFull, match="No space left in /tmp "):
        SqlConsole(lambda: mysql).rows("SELECT 1;")
    assert (server.home / "tries").read_text() == "tried\n"


def test_a_server_that_has_crashed_on_a_full_disk_is_not_awaited(server, mysql) -> None:
    fill(server, mysql.directory)
    server.program("docker", "exit 137")
    with pytest.raises(HostDiskFull, match=f"in {mysql.directory} .*error {console.LOST[-1]}"):
        SqlConsole(lambda: mysql).rows("SELECT 1;")
