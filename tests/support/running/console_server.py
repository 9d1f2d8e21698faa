"""`runbook console` and `runbook board` as processes, each with a directory of its own for its records."""

import http.client
import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.paths import CHECKOUT


@dataclass
class Console:
    """A running server. `address` is without the token, `url` with it; `output` are the lines that it has printed."""

    process: subprocess.Popen[str]
    directory: Path
    port: int
    output: list[str] = field(default_factory=list)

    @property
    def address(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    @property
    def url(self) -> str:
        url = re.search(r"http://\S+", "".join(self.output))
        assert url is not None
        return url[0]

    @property
    def token(self) -> str:
        return self.url.partition("?token=")[2]

    @property
    def records(self) -> list[Path]:
        """The records of its sessions, the oldest first."""
        return sorted(path.parent for path in (self.directory / "outputs").glob("*/journal.jsonl"))

    def end(self, number: signal.Signals = signal.SIGTERM, seconds: float = 60.0) -> int:
        """Send a signal to end it, and return its exit status."""
        self.process.send_signal(number)
        return self.process.wait(seconds)


def site(port: int, more: str = "") -> str:
    """Return the parameters of a site whose registry listens at this port of the loopback, and `more` of them."""
    return (
        "name: console-test\n"
        "hosts: [{name: node1, address: 127.0.0.1, roles: [zookeeper, docker, registry]}]\n"
        "zookeeper: {allow_even: true, client_port: 9}\n"
        f"registry: {{port: {port}}}\n"
        "open_ports: 1-65535\n"
        f'images: {{registry: {{tag: "registry:2.8.2", file: registry.tar, sha256: "{"0" * 64}"}}}}\n'
        f"{more}"
    )


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port: int = listener.getsockname()[1]
        return port


@contextmanager
def serving(
    directory: Path,
    registry: int,
    mode: str = "apply",
    *,
    idle_timeout: int | None = None,
    seconds: float = 90.0,
    more: str = "",
) -> Iterator[Console]:
    """Run a console for the registry at a port of the loopback, and yield it once it answers.

    `idle_timeout`: seconds after which it ends the session of a page that disappeared. `more` is as in `site`.
    """
    (directory / "site.yml").write_text(site(registry, more))
    with serving_page("console", directory, Path("site.yml"), mode, idle_timeout=idle_timeout, seconds=seconds) as page:
        yield page


@contextmanager
def serving_page(
    name: str, directory: Path, site_file: Path, mode: str, *, idle_timeout: int | None = None, seconds: float = 300.0
) -> Iterator[Console]:
    """Run `runbook NAME` for a parameter file, and yield it once it answers."""
    (directory / "notebooks").symlink_to(CHECKOUT / "notebooks")
    (directory / "outputs").mkdir()
    port = free_port()
    main = "import signal\nfrom runbook import cli\nfrom runbook.pages import server\n"
    # A background job of a shell and nohup ignore these signals.
    main += "signal.signal(signal.SIGINT, signal.default_int_handler)\nsignal.signal(signal.SIGHUP, signal.SIG_DFL)\n"
    if idle_timeout is not None:
        main += f"server.IDLE_TIMEOUT, server.IDLE_INTERVAL = {idle_timeout}, 1\n"
    options = [name, str(site_file), "--mode", mode, "--port", str(port)]
    command = [sys.executable, "-c", f"{main}cli.main()", *options]
    own = {"IPYTHONDIR": f"{directory}/ipython", "JUPYTER_CONFIG_DIR": f"{directory}/config", "PYTHONUNBUFFERED": "1"}
    environment = {name: value for name, value in os.environ.items() if name != "RUNBOOK_RECORD"}
    process = subprocess.Popen(
        command, cwd=directory, env={**environment, **own}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    console = Console(process, directory, port)
    assert process.stdout is not None
    reading = threading.Thread(target=console.output.extend, args=(process.stdout,), daemon=True)
    reading.start()
    try:
        deadline = time.monotonic() + seconds
        while not _answers(port):
            assert process.poll() is None, "".join(console.output)
            assert time.monotonic() < deadline, "".join(console.output)
            time.sleep(0.05)
        yield console
    finally:
        if process.poll() is None:
            process.terminate()
            try:
                process.wait(60)
            finally:
                process.kill()
        reading.join(10)
        process.stdout.close()


def _answers(port: int) -> bool:
    """Whether it answers. It listens before its loop runs, without which it would not react to a signal."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    try:
        connection.request("GET", "/login")
        return connection.getresponse().status == http.client.OK
    except ConnectionRefusedError:
        return False
    finally:
        connection.close()
