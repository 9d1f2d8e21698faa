"""The reply of an HTTP server, as the real script gets it."""

import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

from runbook.hosts.facts.fact import Fetched
from runbook.hosts.facts.replies import HttpReply


def test_the_request_is_one_write_because_a_tls_server_closes_after_the_first() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor(1) as pool:
        server.settimeout(60)

        def refuse_plain_http() -> bytes:
            with server.accept()[0] as connection:
                received = connection.recv(4096)
                connection.sendall(b"HTTP/1.0 400 Bad Request\r\n\r\n")
                return received

        request = pool.submit(refuse_plain_http)
        fact = HttpReply("127.0.0.1", server.getsockname()[1], "/v2/")
        done = subprocess.run(["sh", "-c", fact.script, "sh", *fact.arguments], capture_output=True, text=True)
    assert request.result() == b"GET /v2/ HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n"
    assert fact.read(Fetched(done.returncode, done.stdout, done.stderr)).line == "HTTP/1.0 400 Bad Request"
