"""A real ZooKeeper (Debian's libzookeeper-java) on the loopback, without its AdminServer."""

import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from runbook._util.concurrency import poll
from runbook.errors import NotReady
from runbook.services.common.zookeeper_session import session

JAR = Path("/usr/share/java/zookeeper.jar")
IS_INSTALLED = JAR.exists() and bool(shutil.which("java"))


@contextmanager
def running(directory: Path, *options: str) -> Iterator[int]:
    """Run a standalone server with its data in `directory`, and yield its port. `options` are Java's."""
    with socket.socket() as reserved:  # it keeps others from the port, and Java binds with SO_REUSEADDR too
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        settings = f"dataDir={directory}\nclientPort={port}\nclientPortAddress=127.0.0.1\n"
        (directory / "zoo.cfg").write_text(f"{settings}admin.enableServer=false\nforceSync=no\n")
        words = ["java", *options, "-cp", str(JAR), "org.apache.zookeeper.server.ZooKeeperServerMain"]
        server = subprocess.Popen(
            [*words, str(directory / "zoo.cfg")], stdout=subprocess.DEVNULL, stderr=subprocess.STDOUT
        )

        def serves() -> bool:
            try:
                with session(f"127.0.0.1:{port}"):
                    return True
            except NotReady:
                return False

        try:
            assert poll(serves, seconds=120), "ZooKeeper did not start"
            yield port
        finally:
            server.kill()
            server.wait(60)
