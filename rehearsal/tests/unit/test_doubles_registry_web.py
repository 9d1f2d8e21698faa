"""The double of the registry web UI: its variables, its pages, and how it reports problems."""

import json
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPResponse
from http.server import ThreadingHTTPServer
from pathlib import Path
from urllib.parse import quote

import pytest
from rehearsal_support.daemons import free_port

from rehearsal.doubles.common import http
from rehearsal.doubles.common.http import Request, Response
from rehearsal.doubles.registry_web import server
from rehearsal.doubles.registry_web.server import MANIFEST, Server, Settings

DIGEST = "sha256:" + "ab" * 32
CONFIG = "sha256:" + "cd" * 32
HOSTILE = "<img src=x onerror=alert(1)>"


class Registry:
    """A registry with tags by repository. It deletes the tags of a repository on request."""

    def __init__(self, repositories: dict[str, list[str] | None]) -> None:
        self.repositories = repositories
        self.requests: list[Request] = []

    def answer(self, request: Request) -> Response:
        self.requests.append(request)
        if request.path == "/v2/_catalog":
            size, last = int(request.values("n")[0]), (request.values("last") or [""])[0]
            names = [name for name in sorted(self.repositories) if name > last]
            link = f'</v2/_catalog?last={names[size - 1]}&n={size}>; rel="next"' if len(names) > size else ""
            return reply({"repositories": names[:size]}, **({"Link": link} if link else {}))
        if request.path.endswith("/tags/list"):
            name = request.path.removeprefix("/v2/").removesuffix("/tags/list")
            return reply({"name": name, "tags": self.repositories[name]})
        name, kind, reference = request.path.removeprefix("/v2/").rsplit("/", 2)
        if request.method == "DELETE":
            self.repositories[name] = None
            return Response(202)
        if kind == "blobs":
            return reply({"created": "2016-06-01T00:00:00Z", "history": [{"created_by": f"RUN {HOSTILE}"}]})
        if reference in (self.repositories[name] or ()) and request.headers["accept"] == MANIFEST:
            layers = [{"digest": DIGEST, "size": 1500}, {"digest": CONFIG, "size": 500}]
            return reply({"layers": layers, "config": {"digest": CONFIG}}, **{"Docker-Content-Digest": DIGEST})
        return Response(404, json.dumps({"errors": [{"code": "MANIFEST_UNKNOWN", "message": "unknown"}]}).encode())


def reply(value: object, **headers: str) -> Response:
    return Response(200, json.dumps(value).encode(), headers)


@contextmanager
def serving(running: ThreadingHTTPServer) -> Iterator[str]:
    """Run a server, and yield its address."""
    with running:
        thread = threading.Thread(target=running.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield f"127.0.0.1:{running.server_port}"
        finally:
            running.shutdown()
            thread.join()


def registry_at(answer: Callable[[Request], Response]) -> ThreadingHTTPServer:
    return http.Server(("127.0.0.1", 0), answer, {})


def ui(**variables: str) -> Server:
    return Server(("127.0.0.1", 0), Settings.of(variables))


def ask(address: str, path: str, method: str = "GET", **headers: str) -> tuple[HTTPResponse, str]:
    connection = HTTPConnection(address, timeout=10)
    connection.request(method, path, headers=headers)
    response = connection.getresponse()
    body = response.read().decode()
    connection.close()
    return response, body


@pytest.mark.parametrize(
    ("variables", "generation", "url"),
    [
        ({"REGISTRY_HOST": "h", "REGISTRY_PORT": "8600"}, "0.0", "http://h:8600/v2"),
        ({"REGISTRY_URL": "http://h:8600/v2/"}, "0.1", "http://h:8600/v2"),
        ({"REHEARSAL_GENERATION": "0.1", "REGISTRY_HOST": "h"}, "0.1", "http://localhost:5000/v2"),
        ({"REHEARSAL_GENERATION": "0.0", "REGISTRY_URL": "http://h:8600/v2"}, "0.0", "http://localhost:5000/v2"),
        ({}, "0.1", "http://localhost:5000/v2"),
    ],
)
def test_each_generation_reads_only_its_own_variables(variables: dict[str, str], generation: str, url: str) -> None:
    settings = Settings.of(variables)
    assert (settings.generation, settings.url) == (generation, url)


def test_deletion_is_enabled_by_default_only_in_the_old_generation() -> None:
    assert not Settings.of({"REGISTRY_HOST": "h"}).readonly
    assert Settings.of({"REGISTRY_HOST": "h", "READONLY": "true"}).readonly
    assert Settings.of({}).readonly
    assert not Settings.of({"REGISTRY_READONLY": "false"}).readonly


def test_an_unknown_generation_is_refused() -> None:
    with pytest.raises(ValueError, match="REHEARSAL_GENERATION is '2'"):
        Settings.of({"REHEARSAL_GENERATION": "2"})


def test_the_version_identifies_the_double() -> None:
    command = [sys.executable, "-S", str(Path(server.__file__)), "--version"]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert output == "registry-web 0.1 (a rehearsal double of hyper/docker-registry-web)\n"


def test_pages_show_repositories_tags_and_history_as_text() -> None:
    registry = Registry({"demo/hello": ["1.0"], "emptied": None})
    with (
        serving(registry_at(registry.answer)) as upstream,
        serving(ui(REGISTRY_URL=f"http://{upstream}/v2", REGISTRY_NAME=HOSTILE)) as address,
    ):
        response, index = ask(address, "/")
        assert response.status == 200
        assert '<a href="/repository/tags/demo%2Fhello">demo/hello</a>' in index
        assert "emptied" not in index
        assert "rehearsal double of hyper/docker-registry-web 0.1" in index
        _, tags = ask(address, "/repository/tags/demo%2Fhello")
        for text in ("abababababab", ">1.0</a>", "2016-06-01T00:00:00Z", "<td>2</td>", "2 KB"):
            assert text in tags
        assert "Delete" not in tags
        _, tag = ask(address, "/repository/tag/demo%2Fhello?name=1.0")
        assert HOSTILE not in index + tags + tag
        assert "RUN &lt;img src=x" in tag
        response, _ = ask(address, "/repository/tags/emptied")
        assert (response.status, response.headers["Location"]) == (302, "/repository/index")
        assert ask(address, "/repository/tag/demo%2Fhello?name=2.0")[0].status == 404
        assert ask(address, "/elsewhere/at/all")[0].status == 404


def test_a_page_lists_100_repositories_and_links_the_next(monkeypatch: pytest.MonkeyPatch) -> None:
    assert server.PAGE == 100
    monkeypatch.setattr(server, "PAGE", 5)
    names = [f"app/{number}" for number in range(8)]
    registry = Registry({name: ["1"] for name in names})
    with (
        serving(registry_at(registry.answer)) as upstream,
        serving(ui(REGISTRY_URL=f"http://{upstream}/v2")) as address,
    ):
        _, first = ask(address, "/")
        assert [name for name in names if f">{name}<" in first] == names[:5]
        link = "/repository/index?start=app%2F4"
        assert f'href="{link}"' in first
        _, second = ask(address, link)
        assert [name for name in names if f">{name}<" in second] == names[5:]
        assert "start=" not in second


@pytest.mark.parametrize(("generation", "status"), [("0.0", 500), ("0.1", 200)])
def test_an_unreachable_registry_is_reported_as_by_the_generation(
    capsys: pytest.CaptureFixture[str], generation: str, status: int
) -> None:
    port = free_port()  # not one that the kernel may give to the UI itself
    variables = {
        "REGISTRY_HOST": "127.0.0.1",
        "REGISTRY_PORT": str(port),
        "REGISTRY_URL": f"http://127.0.0.1:{port}/v2",
    }
    with serving(ui(REHEARSAL_GENERATION=generation, **variables)) as address:
        response, body = ask(address, "/")
    assert response.status == status
    assert ("An error has occurred" in body) is (generation == "0.0")
    assert (f"127.0.0.1:{port}/v2/_catalog" in body) is (generation == "0.1")
    log = capsys.readouterr().out
    assert f"ERROR Can't access registry: GET http://127.0.0.1:{port}/v2/_catalog?n=100: ConnectionRefused" in log
    assert 'INFO 127.0.0.1 "GET / HTTP/1.1"' in log


def test_an_answer_that_is_not_json_is_reported(capsys: pytest.CaptureFixture[str]) -> None:
    with (
        serving(registry_at(lambda request: Response(200, b"<no>"))) as upstream,
        serving(ui(REGISTRY_URL=f"http://{upstream}/v2")) as address,
    ):
        assert "not JSON" in ask(address, "/")[1]
    assert "not JSON" in capsys.readouterr().out


def test_credentials_are_sent_and_not_logged(capsys: pytest.CaptureFixture[str]) -> None:
    registry = Registry({})
    with serving(registry_at(registry.answer)) as upstream:
        running = ui(REGISTRY_URL=f"http://{upstream}/v2", REGISTRY_BASIC_AUTH="dXNlcjpwYXNz")
        with serving(running) as address:
            ask(address, "/")
    assert "dXNlcjpwYXNz" not in repr(running.pages.settings)
    assert registry.requests[0].headers["authorization"] == "Basic dXNlcjpwYXNz"
    assert "dXNlcjpwYXNz" not in capsys.readouterr().out


def test_tags_are_deleted_only_by_post_from_its_own_pages() -> None:
    path = f"/repository/delete/{quote('demo/hello', safe='')}?name=1.0"
    registry = Registry({"demo/hello": ["1.0"]})
    with serving(registry_at(registry.answer)) as upstream:
        with serving(ui(REGISTRY_URL=f"http://{upstream}/v2")) as address:
            assert ask(address, path, "POST")[0].status == 403, "it is read-only by default"
        with serving(ui(REGISTRY_URL=f"http://{upstream}/v2", REGISTRY_READONLY="false")) as address:
            assert "<button>Delete</button>" in ask(address, "/repository/tags/demo%2Fhello")[1]
            assert ask(address, path)[0].status == 404
            assert ask(address, path, "POST", Origin="http://198.51.100.99")[0].status == 403
            assert registry.repositories["demo/hello"] == ["1.0"]
            response, _ = ask(address, path, "POST", Origin=f"http://{address}")
            assert (response.status, response.headers["Location"]) == (303, "/repository/tags/demo%2Fhello")
    assert registry.repositories == {"demo/hello": None}
    deleted = [request.target for request in registry.requests if request.method == "DELETE"]
    assert deleted == [f"/v2/demo/hello/manifests/{DIGEST}"]


def test_control_characters_in_the_log_are_escaped(capsys: pytest.CaptureFixture[str]) -> None:
    server.log("GET /\nERROR forged \x1b[31m")
    assert capsys.readouterr().out == "GET /\\x0aERROR forged \\x1b[31m\n"
