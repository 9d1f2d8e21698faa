"""Clients of MySQL: every failure is a named error, and no password is shown. tests/lab uses a real server."""

import hashlib
import socket
import threading
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pymysql
import pytest

from runbook.engine.hosts import Output
from runbook.errors import (
    ConnectionCut,
    EndpointTimeout,
    EndpointUnreachable,
    HostUnreachable,
    LoginRefused,
    NotFound,
    NotReady,
    RunbookError,
    StatementRefused,
    UnexpectedAnswer,
)
from runbook.secrets import Secret
from runbook.services.mysql.client import Account, MySqlCatalog, MySqlServer, exec_script, read_catalog
from tests.support.hosts.local import PRESENT
from tests.support.recorded.docker import answer
from tests.support.samples.mysql_site import ROOT_PASSWORD

ROOT = Account("root", Secret(ROOT_PASSWORD))


@contextmanager
def listening(reply: Callable[[socket.socket], None]) -> Iterator[MySqlServer]:
    """A server on the loopback that answers one connection."""
    with socket.create_server(("127.0.0.1", 0)) as server:

        def serve() -> None:
            connection, _ = server.accept()
            with connection:
                reply(connection)

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield MySqlServer("127.0.0.1", server.getsockname()[1])
        thread.join(timeout=5)


def failure(server: MySqlServer) -> RunbookError:
    """Connect, and return the error."""
    with pytest.raises(RunbookError) as caught, server.session(ROOT):
        pass
    assert ROOT_PASSWORD not in "".join(traceback.format_exception(caught.value))
    return caught.value


# from here


def test_closed_port_is_unreachable() -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    error = failure(MySqlServer("127.0.0.1", port, "/mysql"))
    assert type(error) is EndpointUnreachable
    assert f"/mysql (127.0.0.1:{port}), as root" in error.message
    assert "change when it moves" in str(error.hint)


def test_starting_server_closes_the_connection() -> None:
    """Docker's proxy takes connections before the server in the container listens, and then drops them."""
    with listening(lambda connection: None) as server:
        assert type(failure(server)) is ConnectionCut


def test_silent_server_times_out() -> None:
    ended = threading.Event()

    def wait(connection: socket.socket) -> None:
        ended.wait(5)

    with listening(wait) as server:
        assert type(failure(replace(server, patience=0.05))) is EndpointTimeout
        ended.set()


def test_another_protocol_is_an_unexpected_answer() -> None:
    with listening(lambda connection: connection.sendall(b"\x05\x00\x00\x00\x01ABCD")) as server:
        assert type(failure(server)) is UnexpectedAnswer


def test_refusal_before_the_login_keeps_its_message() -> None:
    packet = b"\xff" + (1040).to_bytes(2, "little") + b"Too many connections"
    head = len(packet).to_bytes(3, "little") + b"\x00"
    with listening(lambda connection: connection.sendall(head + packet)) as server:
        error = failure(server)
    assert type(error) is NotReady
    assert "Too many connections (1040)" in error.message


def test_password_is_sent_in_utf8() -> None:
    """The image reads it in UTF-8, but PyMySQL's default is Latin-1, which has no snowman. The greeting is that of
    protocol 10, the proof that of mysql_native_password (MySQL's 'Client/Server Protocol')."""
    password, salt, received = "häron-under-☃", b"12345678abcdefghijkl", list[bytes]()
    greeting = b"\x0a5.7.13\x00" + bytes(4) + salt[:8] + b"\x00\x00\x82\x21\x02\x00\x08\x00\x15" + bytes(10)
    greeting += salt[8:] + b"\x00mysql_native_password\x00"

    def greet(connection: socket.socket) -> None:
        connection.sendall(len(greeting).to_bytes(3, "little") + b"\x00" + greeting)
        received.append(connection.recv(4096))

    with listening(greet) as server, pytest.raises(RunbookError), server.session(Account("root", Secret(password))):
        pass
    digest = hashlib.sha1(password.encode()).digest()
    mask = hashlib.sha1(salt + hashlib.sha1(digest).digest()).digest()
    assert bytes(a ^ b for a, b in zip(digest, mask, strict=True)) in received[0]


@pytest.mark.parametrize(
    ("error", "named"),
    [
        (pymysql.err.OperationalError(1045, "Access denied for user 'root'@'h' (using password: YES)"), LoginRefused),
        (pymysql.err.OperationalError(1129, "Host 'h' is blocked because of many connection errors"), LoginRefused),
        (pymysql.err.OperationalError(1049, "Unknown database 'BucketList'"), NotFound),
        (pymysql.err.ProgrammingError(1146, "Table 'BucketList.x' doesn't exist"), NotFound),
        (pymysql.err.OperationalError(2006, "MySQL server has gone away"), ConnectionCut),
        (
            pymysql.err.OperationalError(2013, "Lost connection to MySQL server during query (timed out)"),
            EndpointTimeout,
        ),
        (pymysql.err.ProgrammingError(1064, "You have an error in your SQL syntax"), StatementRefused),
        (pymysql.err.InterfaceError(0, ""), UnexpectedAnswer),
        (pymysql.err.InternalError("Packet sequence number wrong - got 1 expected 0"), UnexpectedAnswer),
        (RuntimeError("'cryptography' package is required"), UnexpectedAnswer),
        (BrokenPipeError(32, "Broken pipe"), ConnectionCut),
        (TimeoutError("timed out"), EndpointTimeout),
    ],
)
def test_errors_of_pymysql_are_named(
    error: Exception, named: type[RunbookError], monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(**_: object) -> None:
        raise error

    monkeypatch.setattr(pymysql, "connect", refuse)
    raised = failure(MySqlServer("127.0.0.1", 3306))
    assert type(raised) is named
    assert raised.hint


def test_programming_errors_are_raised_unchanged(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(**_: object) -> None:
        raise TypeError("connect() got an unexpected keyword argument")

    monkeypatch.setattr(pymysql, "connect", refuse)
    with pytest.raises(TypeError), MySqlServer("127.0.0.1", 3306).session(ROOT):
        pass


def test_account_shows_no_password() -> None:
    assert "heron" not in f"{ROOT} {ROOT!r}"


# in the container

CATALOG = """\
== version
10.11.6-MariaDB
== databases
BucketList
information_schema
mysql
== mysql
columns_priv
user
== BucketList
"""


DOCKER = '{ echo "docker $*" | tr "\\n" " "; echo; } >> "$LOG"; shift 3; exec "$@"'
MYSQL = 'echo "mysql $*" >> "$LOG"; echo "password $MYSQL_PWD" >> "$LOG"; cat >> "$LOG"'


@pytest.mark.parametrize("shell", PRESENT)
def test_password_is_in_no_argument_of_the_containers_client(tmp_path: Path, shell: str) -> None:
    log = tmp_path / "log"
    account = Account("root", Secret("a 'quote', a $HOME and a \\"))
    script = exec_script("771b0ba79c3d", 3306, account, ("mysql", "Bucket`List"))
    output = answer(tmp_path, shell, script, {"LOG": str(log)}, docker=DOCKER, mysql=MYSQL)
    assert (output.status, output.stderr) == (0, "")
    docker, mysql, password, *statements = log.read_text().splitlines()
    assert docker.startswith("docker exec -i 771b0ba79c3d sh -c IFS= read -r MYSQL_PWD")
    assert mysql == (
        "mysql --no-defaults --protocol=TCP --host=127.0.0.1 --port=3306 --user=root --connect-timeout=5 "
        "--batch --skip-column-names"
    )
    assert password == "password a 'quote', a $HOME and a \\"
    assert "quote" not in docker + mysql
    assert statements[-1] == "SELECT '== Bucket`List'; SHOW TABLES FROM `Bucket``List`;"


def test_output_of_the_containers_client_is_read() -> None:
    catalog = read_catalog(Output(CATALOG, "", 0), "the client")
    assert catalog == MySqlCatalog(
        "10.11.6-MariaDB",
        ("BucketList", "information_schema", "mysql"),
        {"mysql": ("columns_priv", "user"), "BucketList": ()},
    )


@pytest.mark.parametrize(
    ("message", "named"),
    [
        ("ERROR 1045 (28000): Access denied for user 'root'@'127.0.0.1' (using password: YES)", LoginRefused),
        ("ERROR 2003 (HY000): Can't connect to MySQL server on '127.0.0.1' (111)", EndpointUnreachable),
        ("ERROR 2002 (HY000): Can't connect to server on '127.0.0.1' (115)", EndpointUnreachable),
        ("ERROR 1049 (42000) at line 6: Unknown database 'BucketList'", NotFound),
        ("Error response from daemon: No such container: 771b0ba79c3d", UnexpectedAnswer),
    ],
)
def test_errors_of_the_containers_client_are_named(message: str, named: type[RunbookError]) -> None:
    with pytest.raises(RunbookError) as caught:
        read_catalog(Output("", message + "\n", 1), "the client in container 771b0ba79c3d")
    assert type(caught.value) is named
    assert caught.value.message.startswith("the client in container 771b0ba79c3d: ")


def test_unreachable_host_is_raised() -> None:
    with pytest.raises(HostUnreachable, match="no route"):
        read_catalog(Output(error=HostUnreachable("no route")), "the client")


def test_output_of_another_program_is_unexpected() -> None:
    with pytest.raises(UnexpectedAnswer, match="not that of a MySQL client"):
        read_catalog(Output("hello\n", "", 0), "the client")
