"""A timestamp authority (RFC 3161) on the loopback, which answers by `openssl ts`."""

import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cryptography.x509 import ExtendedKeyUsageOID

from tests.support.samples.certificates import Authority

CONFIG = """
[tsa]
default_tsa = here
[here]
serial = {directory}/serial
default_policy = 1.2.3.4
digests = sha256
accuracy = secs:1
ess_cert_id_alg = sha256
signer_digest = sha256
"""


@contextmanager
def serving(directory: Path, replay: bool = False) -> Iterator[str]:
    """Serve timestamps, and yield the URL. `ca.pem` in the directory is the root certificate.

    With `replay`, every request gets the answer to the first one.
    """
    authority = Authority("timestamps")
    certificate, key = authority.sign(usage=ExtendedKeyUsageOID.TIME_STAMPING)
    for name, content in {"ca.pem": authority.pem, "tsa.pem": certificate, "key.pem": key, "serial": b"01\n"}.items():
        (directory / name).write_bytes(content)
    (directory / "tsa.cnf").write_text(CONFIG.format(directory=directory))
    files = ["-config", directory / "tsa.cnf", "-signer", directory / "tsa.pem", "-inkey", directory / "key.pem"]

    queries: list[bytes] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            queries.append(self.rfile.read(int(self.headers["Content-Length"])))
            query = queries[0 if replay else -1]
            command = ["openssl", "ts", "-reply", *files, "-queryfile", "/dev/stdin"]
            answer = subprocess.run(command, input=query, capture_output=True, check=True).stdout
            self.send_response(200)
            self.send_header("Content-Type", "application/timestamp-reply")
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

        def log_message(self, format: str, *arguments: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05})
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()
