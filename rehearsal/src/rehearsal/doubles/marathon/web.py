"""HTTP as Marathon serves it: JSON, error pages of its web server Jetty, and forwarding to the leader."""

import base64
import html
import json
import socket
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from http.client import HTTPConnection, HTTPException, HTTPResponse
from io import BufferedIOBase

from ..common.http import CHUNKED, JSON_TYPE, Request, Response
from ..common.releases import LATER
from .errors import Refused

VIA, LEADER = "X-Marathon-Via", "X-Marathon-Leader"
HOP_BY_HOP = {"host", "connection", "content-length", "date", "server"}
SERVER = {"Server": "Jetty(9.3.z-SNAPSHOT)"}
NO_CACHE = {"Cache-Control": "no-cache, no-store, must-revalidate", "Pragma": "no-cache", "Expires": "0"}
JETTY_NO_CACHE = {"Cache-Control": "must-revalidate,no-cache,no-store"}
PREFERRED_JSON = JSON_TYPE if LATER else f"{JSON_TYPE}; qs=2"
PIECE = 65536


@dataclass(frozen=True)
class Stream:
    """A response whose body is sent piece by piece, until either side closes the connection."""

    pieces: Iterable[bytes]
    headers: Mapping[str, str]
    status: int = 200

    def serve(self, connection: socket.socket, incoming: BufferedIOBase) -> None:
        try:
            for piece in self.pieces:
                connection.sendall(piece)
        except OSError:
            return  # closed by the client


Answer = Response | Stream


def reply(value: object, status: int = 200, **headers: str) -> Response:
    """Return a JSON response. In the names of `headers`, `_` stands for `-`."""
    named = {name.replace("_", "-"): text for name, text in headers.items()}
    return Response(status, json.dumps(value).encode(), {"Content-Type": PREFERRED_JSON, **CHUNKED, **named})


def reply_created(value: object, request: Request, created_id: str) -> Response:
    """Return a 201. Its Location is the URL of the request with the id appended, even if that URL ends in the id."""
    return reply(value, 201, Location=f"http://{request.headers.get('host')}{request.path.rstrip('/')}{created_id}")


def message(status: int, text: str, **more: object) -> Response:
    """Return an error in Marathon's own form: JSON with a `message`."""
    return reply({"message": text, **more}, status)


def refusal(refused: Refused) -> Response:
    return reply(refused.body, refused.status, Content_Type=JSON_TYPE if refused.thrown else PREFERRED_JSON)


def jetty_error(status: int, path: str, reason: str) -> Response:
    """Return an error page as Jetty, Marathon's web server, writes it."""
    page = (
        '<html>\n<head>\n<meta http-equiv="Content-Type" content="text/html;charset=ISO-8859-1"/>\n'
        f"<title>Error {status} </title>\n</head>\n<body>\n<h2>HTTP ERROR: {status}</h2>\n"
        f"<p>Problem accessing {html.escape(path)}. Reason:\n<pre>    {html.escape(reason)}</pre></p>\n"
        '<hr /><a href="http://eclipse.org/jetty">Powered by Jetty:// 9.3.z-SNAPSHOT</a><hr/>\n</body>\n</html>\n'
    )
    headers = {**JETTY_NO_CACHE, "Content-Type": "text/html;charset=iso-8859-1"}
    return Response(status, page.encode("latin-1", "replace"), headers)


def challenge(request: Request, credentials: str) -> Answer | None:
    """Return the refusal of a request that lacks `user:password`; None if it has them.

    Source: `HttpModule.scala` of mesosphere/chaos, which guards every path with Jetty's basic authentication.
    """
    if request.headers.get("authorization") == f"Basic {base64.b64encode(credentials.encode()).decode()}":
        return None
    return with_headers(
        jetty_error(401, request.path, "Unauthorized"), {"WWW-Authenticate": 'basic realm="Mesosphere"'}
    )


def forward(leader: str, standby: str, request: Request, connect: float, read: float) -> Answer:
    """Forward a request from a standby to the leader, and return the answer.

    `leader` and `standby` are `host:port`; `connect` and `read` are timeouts in seconds.
    """
    via = f"1.1 {standby}"
    if via in request.headers.get(VIA.lower(), "").split(", "):
        return jetty_error(502, request.path, "Detected proxying loop.")
    headers = {name: value for name, value in request.headers.items() if name not in HOP_BY_HOP}
    headers[VIA] = ", ".join(filter(None, [request.headers.get(VIA.lower()), via]))
    headers["X-Forwarded-For"] = request.client[0]
    if request.method == "POST" and not LATER:
        headers.setdefault("content-type", "application/x-www-form-urlencoded")  # as Java's HttpURLConnection does
    connection = HTTPConnection(leader, timeout=connect)
    try:
        connection.connect()
        connection.sock.settimeout(read)
        connection.request(request.method, request.target, request.body or None, headers)
        response = connection.getresponse()
        passed = {name: value for name, value in response.getheaders() if name.lower() not in HOP_BY_HOP}
        passed[VIA] = ", ".join(filter(None, [passed.get(VIA), via]))
        if response.headers.get_content_type() == "text/event-stream":
            return Stream(_pieces(connection, response), passed | {"Connection": "close"}, response.status)
        answer = Response(response.status, response.read(), passed)
    except ConnectionRefusedError:
        answer = jetty_error(502, request.path, "Connection to leader refused.")
    except (OSError, HTTPException):  # 1.1.1 has closed its answer before it notices (LeaderProxyFilter.scala)
        answer = jetty_error(504, request.path, "Connection to leader timed out.") if LATER else Response(200)
    connection.close()
    return answer


def _pieces(connection: HTTPConnection, response: HTTPResponse) -> Iterator[bytes]:
    try:
        while piece := response.read1(PIECE):
            yield piece
    except (OSError, HTTPException):
        return  # the leader has ended: end the client's stream as well
    finally:
        connection.close()


def with_headers(answer: Answer, headers: Mapping[str, str]) -> Answer:
    """Return the answer with those of the headers that it does not have yet."""
    return replace(answer, headers={**headers, **answer.headers})
