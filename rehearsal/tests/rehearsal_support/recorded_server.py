"""An HTTP server that gives recorded answers (replay.py) to the runbook's clients."""

import json
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from urllib.parse import urlsplit

from rehearsal.doubles.common.http import Request, Response, Server
from rehearsal_support.replay import Json, Program


def response(exchange: Json) -> Response:
    body = exchange["body"]
    headers = {name: value for name, value in exchange["headers"] if name not in ("Date", "Content-Length")}
    if exchange["request"]["path"] == "/v2/events":
        body = "".join(f"event: {event['eventType']}\r\ndata: {json.dumps(event)}\r\n\r\n" for event in body)
    return Response(exchange["status"], (body if isinstance(body, str) else json.dumps(body)).encode(), headers)


@contextmanager
def serving(program: Program, names: Iterable[str], otherwise: str, path: str = "") -> Iterator[str]:
    """Yield the URL of a server that has these recordings.

    A request gets the next recording with its method and path, and the last one repeatedly. `otherwise` answers all
    other requests. `path` replaces the recorded paths.
    """
    by_route: dict[tuple[str, str], list[Json]] = {}
    for exchange in map(program.load, names):
        request = exchange["request"]
        by_route.setdefault((request["method"], path or urlsplit(request["path"]).path), []).append(exchange)

    def answer(request: Request) -> Response:
        left = by_route.get((request.method, request.path), [program.load(otherwise)])
        return response(left.pop(0) if len(left) > 1 else left[0])

    with Server(("127.0.0.1", 0), answer, {}) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
