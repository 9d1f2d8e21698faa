"""HTTP, streams of events and log files of the Mesos doubles."""

import re
import threading
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path

import pytest

from rehearsal.doubles.common.http import Request, Response
from rehearsal.doubles.mesos.glog import Log
from rehearsal.doubles.mesos.http import (
    EventSource,
    EventStream,
    Routes,
    Unreachable,
    call,
    not_allowed,
    ok,
)


@pytest.fixture
def server(capsys: pytest.CaptureFixture[str]) -> Iterator[Routes]:
    with Routes(("127.0.0.1", 0), Log("test")) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


def ask(server: Routes, method: str, path: str) -> tuple[int, bytes, dict[str, str]]:
    connection = HTTPConnection("127.0.0.1", server.server_port, timeout=5)
    connection.request(method, path)
    response = connection.getresponse()
    answer = response.status, response.read(), dict(response.getheaders())
    connection.close()
    return answer


def test_answers_have_the_form_of_libprocess(server: Routes) -> None:
    server.route(lambda request: Response(200), "/health")
    server.route(lambda request: not_allowed(request, "POST"), "/only")
    server.route(lambda request: ok({"b": request.values("b"), "a": 1}), "/echo")
    status, body, headers = ask(server, "GET", "/health")
    assert (status, body, sorted(headers)) == (200, b"", ["Content-Length", "Date"])
    status, body, headers = ask(server, "DELETE", "/only")
    assert (status, headers["Allow"], body) == (405, "POST", b"Expecting 'POST', received 'DELETE'")
    assert "Content-Type" not in headers
    assert ask(server, "GET", "/echo.json?b=2")[1] == b'{"a":1,"b":["2"]}'
    assert ask(server, "GET", "/nothing")[:2] == (404, b"")
    assert ask(server, "GET", "/health/below")[0] == 200, "the longest route that is a prefix of the path"


class Events:
    """A handler whose streams a test can write to. `ended` is set when a stream ends."""

    def __init__(self) -> None:
        self.streams: list[EventStream] = []
        self.ended = threading.Event()

    def __call__(self, request: Request) -> EventStream:
        stream = EventStream({"X-Id": "1"}, self.ended.set)
        stream.send({"first": request.json()})
        self.streams.append(stream)
        return stream


@pytest.fixture
def events(server: Routes) -> Events:
    events = Events()
    server.route(events, "/events")
    return events


@pytest.fixture
def source(server: Routes, events: Events) -> Iterator[EventSource]:
    source = EventSource(f"127.0.0.1:{server.server_port}", "/events", "hello", 5)
    yield source
    source.close()


def test_events_arrive_until_the_server_closes_the_stream(events: Events, source: EventSource) -> None:
    arriving = iter(source)
    assert next(arriving) == {"first": "hello"}
    events.streams[0].send({"text": "größer\n"})
    assert next(arriving) == {"text": "größer\n"}
    events.streams[0].close()
    assert list(arriving) == []
    assert events.ended.wait(5)


def test_the_server_notices_a_disconnected_client_immediately(events: Events, source: EventSource) -> None:
    next(iter(source))
    source.stop()
    source.close()
    assert events.ended.wait(5)
    events.streams[0].send({"has": "no effect"})


def test_a_stream_that_is_closed_before_it_is_served_still_delivers(server: Routes) -> None:
    def refuse(request: Request) -> EventStream:
        stream = EventStream({}, lambda: None)
        stream.send({"message": "no"})
        stream.close()
        return stream

    server.route(refuse, "/events")
    source = EventSource(f"127.0.0.1:{server.server_port}", "/events", None, 5)
    assert list(source) == [{"message": "no"}]
    source.close()


def test_a_stream_without_events_times_out(events: Events, source: EventSource) -> None:
    source.set_idle(0.05)
    arriving = iter(source)
    next(arriving)
    with pytest.raises(TimeoutError):
        next(arriving)
    events.streams[0].close()


def test_calls_between_the_doubles_name_their_failures(server: Routes) -> None:
    address = f"127.0.0.1:{server.server_port}"
    server.route(lambda request: ok(request.json()), "/echo")
    assert call(address, "POST", "/echo", {"a": [1]}) == {"a": [1]}
    with pytest.raises(Unreachable, match="404"):
        call(address, "GET", "/nothing")
    with pytest.raises(Unreachable, match="refused"):
        call("127.0.0.1:1", "GET", "/echo")
    with pytest.raises(Unreachable, match="404"):
        EventSource(address, "/nothing", None, 5)


def test_the_log_has_a_file_for_each_severity(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    log = Log("mesos-master", str(tmp_path))
    log.info("contender.cpp:147", "Joining the ZK group")
    log.error("registrar.cpp:506", "Registrar aborting")
    log.close()
    first, second = capsys.readouterr().err.splitlines()
    form = r"{}\d{{4}} \d\d:\d\d:\d\d\.\d{{6}} +\d+ {}\] {}"
    assert re.fullmatch(form.format("I", "contender.cpp:147", "Joining the ZK group"), first)
    assert re.fullmatch(form.format("E", "registrar.cpp:506", "Registrar aborting"), second)
    header, *_, info, error = (tmp_path / "mesos-master.INFO").read_text().splitlines()
    assert (info, error) == (first, second)
    assert header.startswith("Log file created at: ")
    for severity in ("WARNING", "ERROR"):
        assert (tmp_path / f"mesos-master.{severity}").read_text().splitlines()[-1] == second
    target = (tmp_path / "mesos-master.INFO").readlink().name
    assert re.fullmatch(r"mesos-master\..+\.log\.INFO\.\d{8}-\d{6}\.\d+", target)
