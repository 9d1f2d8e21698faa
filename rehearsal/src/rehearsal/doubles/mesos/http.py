"""HTTP as libprocess serves it, and the connections between master and slave.

An `EventStream` is an endless response, in which each chunk carries one event as a RecordIO record. Errors are plain
text without a Content-Type.
"""

import contextlib
import json
import socket
import struct
import threading
from collections.abc import Callable, Iterator, Mapping
from http.client import HTTPConnection, HTTPException
from io import BufferedIOBase
from typing import Any

from ..common.http import JSON_TYPE, Json, Request, Response, Server, read_records
from ..common.releases import LATER
from .glog import Log

INTERNAL = "/rehearsal/"  # paths that only doubles use
CONNECT_TIMEOUT = 2.0  # seconds; a host without power does not refuse connections
SEND_TIMEOUT = 5  # seconds without progress after which the peer counts as disconnected


def ok(value: object) -> Response:
    """Return a response with `value` in JSON as Mesos writes it: without spaces, sorted by key."""
    body = json.dumps(value, separators=(",", ":"), sort_keys=True)
    return Response(200, body.encode(), {"Content-Type": JSON_TYPE})


def text(status: int, message: str = "") -> Response:
    headers = {"Content-Type": "text/plain; charset=utf-8"} if LATER and message else {}
    return Response(status, message.encode(), headers)


def not_allowed(request: Request, method: str) -> Response:
    return Response(405, f"Expecting '{method}', received '{request.method}'".encode(), {"Allow": method})


class EventStream:
    """The server's end of a stream of events. Events sent before the stream is served are kept until then.

    `closed` is called once, from the thread that serves the stream, after either side has closed it.
    """

    status = 200

    def __init__(self, headers: Mapping[str, str], closed: Callable[[], None]) -> None:
        self.headers = {"Transfer-Encoding": "chunked", "Content-Type": JSON_TYPE, **headers}
        self._closed = closed
        self._lock = threading.Lock()
        self._pending: list[bytes] = []
        self._socket: socket.socket | None = None
        self._over = False

    def send(self, event: Json) -> None:
        """Send an event. If the peer is gone or does not read, the stream is closed; nothing is raised."""
        record = json.dumps(event).encode()
        record = b"%d\n%s" % (len(record), record)
        self._write(b"%x\r\n%s\r\n" % (len(record), record))

    def close(self) -> None:
        """Send the last chunk and close the stream."""
        self._write(b"0\r\n\r\n")
        with self._lock:
            self._shut_down()

    def serve(self, connection: socket.socket, incoming: BufferedIOBase) -> None:
        """Send the pending events, then wait until either side closes the stream."""
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("ll", SEND_TIMEOUT, 0))
        with self._lock:
            self._socket = connection
            pending, self._pending = self._pending, []
            for chunk in pending:
                self._push(chunk)
            if self._over:
                self._shut_down()
        with contextlib.suppress(OSError):  # a reset connection is closed as well
            while incoming.read(1):
                pass
        with self._lock:
            self._over = True
        self._closed()

    def _write(self, chunk: bytes) -> None:
        with self._lock:
            if self._over:
                return
            if self._socket is None:
                self._pending.append(chunk)
            else:
                self._push(chunk)

    def _push(self, chunk: bytes) -> None:
        assert self._socket is not None
        try:
            self._socket.sendall(chunk)
        except OSError:
            self._shut_down()

    def _shut_down(self) -> None:
        self._over = True
        if self._socket is not None:
            try:
                self._socket.shutdown(socket.SHUT_RDWR)
            except OSError:
                self._socket = None  # closed by the peer


Handler = Callable[[Request], Response | EventStream]


class Routes(Server):
    """A server with a handler for each path."""

    def __init__(self, address: tuple[str, int], log: Log) -> None:
        self.log = log
        self._handlers: dict[str, Handler] = {}
        super().__init__(address, self._handle, {})

    def route(self, handler: Handler, *paths: str) -> None:
        self._handlers.update(dict.fromkeys(paths, handler))

    def _handle(self, request: Request) -> Response | EventStream:
        if not request.path.startswith(INTERNAL):
            agent = f" with User-Agent='{request.headers['user-agent']}'" if "user-agent" in request.headers else ""
            client = "{}:{}".format(*request.client)
            self.log.info("http.cpp:312", f"HTTP {request.method} for {request.path} from {client}{agent}")
        handler = self._find(request.path)
        return handler(request) if handler else Response(404)

    def _find(self, path: str) -> Handler | None:
        """Return the handler with the longest path that is a prefix of `path`. `/` matches only itself."""
        path = path.rstrip("/") or "/"
        while (handler := self._handlers.get(path) or self._handlers.get(path.removesuffix(".json"))) is None:
            path = path.rpartition("/")[0]
            if not path:
                return None
        return handler


class Unreachable(Exception):
    """The other daemon did not answer, or answered with an error."""


def call(address: str, method: str, path: str, value: object = None, seconds: float = 5.0) -> Any:
    """Send a request to the daemon at `address` (`host:port`). Return the JSON of its answer, or None if that is empty.

    `value` is sent as JSON, and `seconds` is the timeout. Raises Unreachable.
    """
    connection = HTTPConnection(address, timeout=seconds)
    try:
        body = None if value is None else json.dumps(value)
        connection.request(method, path, body, {"Content-Type": JSON_TYPE})
        response = connection.getresponse()
        answer = response.read()
    except (OSError, HTTPException) as error:
        raise Unreachable(f"{address}: {error}") from error
    finally:
        connection.close()
    if not 200 <= response.status < 300:
        raise Unreachable(f"{address}: {response.status} {answer.decode(errors='replace')}")
    return json.loads(answer) if answer else None


class EventSource:
    """The client's end of a stream of events. Iterate over it to receive them."""

    def __init__(self, address: str, path: str, value: object, idle: float) -> None:
        """Open the stream with a POST. It times out after `idle` seconds without an event. Raises Unreachable."""
        self._connection = HTTPConnection(address, timeout=CONNECT_TIMEOUT)
        try:
            self._connection.connect()
            self.set_idle(idle)
            self._connection.request("POST", path, json.dumps(value), {"Content-Type": JSON_TYPE})
            self._response = self._connection.getresponse()
        except (OSError, HTTPException) as error:
            self.close()
            raise Unreachable(f"{address}: {error}") from error
        if self._response.status != 200:
            answer = self._response.read().decode(errors="replace")
            self.close()
            raise Unreachable(f"{address}: {self._response.status} {answer}")

    def __iter__(self) -> Iterator[Json]:
        """Yield events until the stream ends. Raises TimeoutError after `idle` seconds without one."""
        try:
            yield from read_records(self._response)
        except TimeoutError:
            raise
        except (OSError, HTTPException):
            return

    def set_idle(self, seconds: float) -> None:
        """Set the number of seconds without an event after which the stream times out."""
        self._connection.sock.settimeout(seconds)

    def stop(self) -> None:
        """End the stream. Call this from a thread other than the one that reads the events."""
        if self._connection.sock is not None:
            with contextlib.suppress(OSError):  # closed by the server
                self._connection.sock.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        """Close the connection. Call this from the thread that reads the events."""
        self._connection.close()
