"""`runbook console`: what it refuses before it listens, who is admitted, and how it ends."""

import signal
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
import requests
from click.testing import CliRunner, Result

from runbook.cli import main
from runbook.pages import server
from tests.support.doubles.http_server import Loopback, answer
from tests.support.running.console_server import Console, free_port, serving, site

PING = answer(200, {}, **{"Docker-Distribution-Api-Version": "registry/2.0"})
UPGRADE = {
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==",
}
KERNEL = "/api/kernels/00000000-0000-0000-0000-000000000000"


def console(tmp_path: Path, port: int, *options: str, text: str | None = None) -> Result:
    path = tmp_path / "site.yml"
    path.write_text(site(port) if text is None else text)
    return CliRunner().invoke(main, ["console", str(path), *options])


# before it listens


def test_a_parameter_file_with_problems_is_refused(tmp_path: Path) -> None:
    result = console(tmp_path, 8600, text=site(8600).replace("node1", "node 1").replace("zookeeper: {", "zookeper: {"))
    assert result.exit_code == 2
    assert "site.yml:2" in result.output
    assert "Did you mean zookeeper?" in result.output


def test_a_site_without_a_registry_is_refused(tmp_path: Path) -> None:
    result = console(tmp_path, 8600, text=site(8600).replace(", registry]", "]"))
    assert result.exit_code == 2
    assert "no host has the role registry" in result.output


def test_an_unreachable_registry_is_reported(tmp_path: Path) -> None:
    port = free_port()
    result = console(tmp_path, port)
    assert result.exit_code == 1
    assert f"127.0.0.1:{port}" in result.output
    assert "Next:" in result.output
    assert "token" not in result.output


def test_another_service_at_the_address_is_reported(tmp_path: Path) -> None:
    with Loopback(lambda request: [answer(200, "hello")]) as other:
        result = console(tmp_path, other.port)
    assert result.exit_code == 1
    assert "is not a registry" in result.output


def test_a_used_port_is_reported(tmp_path: Path) -> None:
    with Loopback(lambda request: [PING]) as registry, socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        result = console(tmp_path, registry.port, "--port", str(port))
    assert result.exit_code == 2
    assert f"cannot listen on 127.0.0.1:{port}: Address already in use" in result.output


def test_a_missing_notebook_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with Loopback(lambda request: [PING]) as registry:
        result = console(tmp_path, registry.port)
    assert result.exit_code == 2
    assert "notebooks/operations/registry_console.ipynb" in result.output


@pytest.mark.parametrize("option", [["--yes"], ["--mode", "verify"]])
def test_verify_and_advance_approval_are_no_options(tmp_path: Path, option: list[str]) -> None:
    assert console(tmp_path, 8600, *option).exit_code == 2


@pytest.mark.parametrize(
    ("bind", "host", "warned"),
    [
        ("127.0.0.1", "127.0.0.1", False),
        ("localhost", "localhost", False),
        ("0.0.0.0", socket.gethostname(), True),
    ],
)
def test_an_address_that_others_can_reach_causes_a_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bind: str, host: str, warned: bool
) -> None:
    started: list[tuple[object, ...]] = []

    class Server:
        def start(self) -> None:
            started.append(())

    monkeypatch.setattr(server, "_create_server", lambda *arguments: started.append(arguments) or Server())
    port = free_port()
    with Loopback(lambda request: [PING]) as registry:
        result = console(tmp_path, registry.port, "--bind", bind, "--port", str(port))
    assert result.exit_code == 0
    (_, prepared, *where, token), _ = started
    assert where == [bind, port]
    assert f"http://{host}:{port}/?token={token}\n" in result.output
    assert ("HTTP is not encrypted" in result.output) == warned
    injected = next(cell.source for cell in prepared.cells if "injected-parameters" in cell.metadata.get("tags", []))
    assert f'site_file = "{tmp_path}/site.yml"' in injected
    assert 'mode = "plan"' in injected


# while it listens


@pytest.fixture(scope="module")
def served(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Console]:
    directory = tmp_path_factory.mktemp("served")
    with Loopback(lambda request: [PING]) as registry, serving(directory, registry.port) as console:
        yield console
        assert console.end(signal.SIGHUP) == 0  # handled as SIGTERM


def status(served: Console, path: str, **headers: str) -> int:
    return requests.get(served.address + path, headers=headers, allow_redirects=False, timeout=10).status_code


def test_the_page_requires_the_token(served: Console) -> None:
    for query in ("", "?token=", "?token=wrong"):
        answered = requests.get(f"{served.address}/{query}", allow_redirects=False, timeout=10)
        assert (answered.status_code, answered.headers["Location"].partition("?")[0]) == (302, "/login")
    assert status(served, "/", Authorization="token wrong") == 302
    assert served.records == []  # and no kernel was started


def test_kernels_require_the_token(served: Console) -> None:
    assert status(served, f"{KERNEL}/channels", **UPGRADE) == 403
    assert status(served, KERNEL) == 403
    assert requests.post(f"{served.address}/voila/api/shutdown/{KERNEL[13:]}", timeout=10).status_code == 403
    assert (
        status(served, f"{KERNEL}/channels?token={served.token}", **UPGRADE) == 404
    )  # with it: there is no such kernel


def test_the_token_is_printed_once_and_stored_nowhere(served: Console) -> None:
    assert len(served.token) >= 32
    status(served, f"{KERNEL}?token={served.token}")
    assert "".join(served.output).count(served.token) == 1
    command = Path(f"/proc/{served.process.pid}/cmdline").read_text()
    assert "console" in command
    assert served.token not in command
    assert [path for path in served.directory.rglob("*") if path.is_file() and served.token in path.read_text()] == []


def test_it_listens_on_the_loopback_only(served: Console) -> None:
    listening = [
        line.split()[1]
        for name in ("tcp", "tcp6")
        for line in Path(f"/proc/{served.process.pid}/net/{name}").read_text().splitlines()[1:]
        if line.split()[1].endswith(f":{served.port:04X}") and line.split()[3] == "0A"
    ]
    assert listening == [f"0100007F:{served.port:04X}"]


def test_the_page_may_load_nothing_from_other_servers(served: Console) -> None:
    answered = requests.get(f"{served.address}/login", timeout=10)
    assert answered.headers["Content-Security-Policy"].startswith("default-src 'self';")


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("attacker.example", 403),
        ("attacker.example:8866", 403),
        ("127.0.0.1.attacker.example", 403),
        ("localhost.attacker.example", 403),
        ("192.0.2.1", 403),
        ("[::ffff:192.0.2.1]", 403),
        ("", 403),
        ("localhost", 200),
        ("LOCALHOST:1", 200),
        ("127.0.0.1:80", 200),
        ("[::1]:80", 200),
    ],
)
def test_foreign_host_names_are_refused(served: Console, host: str, expected: int) -> None:
    """DNS rebinding: the page of another site gives its own name the address of the loopback."""
    assert status(served, "/login", Host=host) == expected
    if expected == 403:
        assert status(served, f"/?token={served.token}", Host=host) == 403
        assert status(served, f"{KERNEL}/channels?token={served.token}", Host=host, **UPGRADE) == 403


@pytest.mark.parametrize(
    ("bind", "host", "own"),
    [
        ("192.0.2.7", "192.0.2.7:8866", True),
        ("192.0.2.7", "192.0.2.8:8866", False),
        ("0.0.0.0", "192.0.2.8", True),
        ("0.0.0.0", "attacker.example", False),
        ("0.0.0.0", f"{socket.gethostname()}:8866", True),
        ("::", "[2001:db8::1]:8866", True),
        ("2001:db8::1", "[2001:db8::1]:8866", True),
        ("console.example", "console.example", True),
    ],
)
def test_the_own_address_is_accepted(bind: str, host: str, own: bool) -> None:
    assert server.is_own(host, bind) == own


@pytest.mark.parametrize(
    "path",
    [
        *(
            "",
            "a",
            "lab",
            "lab/static",
            "lab/static/",
            "lab/other/x",
            "../x/y",
            "..%2f..%2fetc/passwd/x",
            "%2e%2e/static/x",
        ),
        *("lab/static/../../../../etc/passwd", "lab/static/%2e%2e/%2e%2e/%2e%2e/etc/passwd", "lab/static//etc/passwd"),
        *("lab/static/..%5c..%5cx", "lab/static/%00", "nothing/static/x", "lab/static/absent.js"),
    ],
)
def test_paths_outside_of_the_templates_are_refused(served: Console, path: str) -> None:
    with socket.create_connection(("127.0.0.1", served.port), 10) as raw:  # requests would normalize the path
        raw.sendall(f"GET /voila/templates/{path} HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())
        answered = b"".join(iter(lambda: raw.recv(65536), b""))
    assert answered.split()[1] in (b"403", b"404")
    assert "Traceback" not in "".join(served.output)


def test_the_token_is_exchanged_for_a_cookie(served: Console) -> None:
    answered = requests.get(served.url, allow_redirects=False, timeout=10)
    assert (answered.status_code, answered.headers["Location"]) == (302, "/")
    assert answered.headers["Referrer-Policy"] == "no-referrer"
    assert answered.headers["Cache-Control"] == "no-store"
    (cookie,) = [text for text in answered.raw.headers.getlist("Set-Cookie") if text.startswith("username-")]
    assert "HttpOnly" in cookie
    assert "SameSite=Strict" in cookie
    assert served.token not in cookie
    # The cookie is sufficient: without it the answer would be 403.
    name, _, value = cookie.partition(";")[0].partition("=")
    asked = requests.get(f"{served.address}{KERNEL}", cookies={name: value}, allow_redirects=False, timeout=10)
    assert asked.status_code == 404


@pytest.mark.slow
def test_a_long_tmpdir_leaves_room_for_the_sockets_of_kernels(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The length of a socket's path is limited to 107 bytes (unix(7), sun_path)."""
    directory = tmp_path / ("a-job-of-a-batch-system-" * 4)
    directory.mkdir()
    monkeypatch.setenv("TMPDIR", str(directory))
    settings = server._build_settings(Path("notebook.ipynb"), None, "127.0.0.1", 8866, "token")
    root = settings["Voila"]["connection_dir_root"]
    assert len(f"{root}/voila_{'x' * 8}/kernel-{'x' * 36}-ipc-99") <= 107


@pytest.mark.slow
def test_ctrl_c_ends_it(tmp_path: Path) -> None:
    with Loopback(lambda request: [PING]) as registry, serving(tmp_path, registry.port) as console:
        assert console.end(signal.SIGINT) == 0
        assert not Path(f"/proc/{console.process.pid}").exists()
    assert console.output[-1].strip() == "ended"
