"""An HTTP server with one thread per connection, and events in RecordIO, the format of Mesos' scheduler API."""

import json
import socket
import threading
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from http import HTTPStatus
from http.client import HTTPException, HTTPResponse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from io import BufferedIOBase
from typing import Any, Protocol
from urllib.parse import parse_qs, urlsplit

Json = dict[str, Any]
JSON_TYPE = "application/json"
CHUNKED = {"Transfer-Encoding": "chunked"}
"""The header of a `Response` that is sent as one chunk, without its length."""


@dataclass(frozen=True)
class Request:
    method: str
    target: str  # path and query
    headers: Mapping[str, str]  # names in lower case
    body: bytes
    client: tuple[str, int]  # IP address and port

    @property
    def path(self) -> str:
        return urlsplit(self.target).path

    def values(self, name: str) -> list[str]:
        """Return all values of a query parameter."""
        return parse_qs(urlsplit(self.target).query).get(name, [])

    def flag(self, name: str, default: bool = False) -> bool:
        """Return a boolean query parameter, or `default` if it is missing.

        As in Java, any value but `true` is false.
        """
        values = self.values(name)
        return values[-1].lower() == "true" if values else default

    def json(self) -> Any:
        """Return the parsed JSON body. Raises ValueError."""
        return json.loads(self.body)


@dataclass(frozen=True)
class Response:
    status: int
    body: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict)


class Streamed(Protocol):
    """A response whose body is sent while the connection stays open."""

    @property
    def status(self) -> int: ...

    @property
    def headers(self) -> Mapping[str, str]: ...

    def serve(self, connection: socket.socket, incoming: BufferedIOBase) -> None:
        """Send the body. Reading from `incoming` ends when the client disconnects."""


class Server(ThreadingHTTPServer):
    """An HTTP server that answers each request with the result of `answer`, and adds `headers` to every response."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(
        self, address: tuple[str, int], answer: Callable[[Request], Response | Streamed], headers: Mapping[str, str]
    ) -> None:
        self.answer = answer
        self.headers = headers
        super().__init__(address, _Connection)

    def start(self) -> None:
        """Serve in a background thread."""
        threading.Thread(target=self.serve_forever, name="http", daemon=True).start()


class _Connection(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True  # otherwise a body waits for the delayed ACK of its head
    server: Server

    def _answer(self) -> None:
        headers = {name.lower(): value for name, value in self.headers.items()}
        body = self.rfile.read(int(headers.get("content-length", "0")))
        answer = self.server.answer(Request(self.command, self.path, headers, body, self.client_address))
        if isinstance(answer, Response) and CHUNKED.items() <= answer.headers.items():
            self._send_head(answer.status, answer.headers)
            chunk = b"%x\r\n%b\r\n" % (len(answer.body), answer.body) if answer.body else b""
            self.wfile.write(b"" if self.command == "HEAD" else chunk + b"0\r\n\r\n")
        elif isinstance(answer, Response):
            self._send_head(answer.status, {**answer.headers, "Content-Length": str(len(answer.body))})
            self.wfile.write(b"" if self.command == "HEAD" else answer.body)
        else:
            self.close_connection = True
            self._send_head(answer.status, answer.headers)
            answer.serve(self.connection, self.rfile)

    do_GET = do_POST = do_PUT = do_DELETE = do_HEAD = do_PATCH = do_OPTIONS = _answer

    def _send_head(self, status: int, headers: Mapping[str, str]) -> None:
        self.send_response_only(status, HTTPStatus(status).phrase)
        for name, value in {"Date": self.date_time_string(), **self.server.headers, **headers}.items():
            self.send_header(name, value)
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        """Log nothing here: each double logs requests in its own way."""


def read_records(response: HTTPResponse) -> Iterator[Json]:
    """Yield the events of a RecordIO stream. Raises HTTPException if a record is malformed.

    A record is the length of the event in bytes (decimal), a newline, and the event in JSON.
    """
    while length := response.readline():
        try:
            event = json.loads(response.read(int(length)))
        except ValueError as error:
            raise HTTPException(f"malformed record: {error}") from error
        yield event
