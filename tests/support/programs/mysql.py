"""A real MySQL on the loopback, from conda-forge.

RUNBOOK_CONTRACT_MYSQL names another installation, of 5.7 or later: a directory with `bin/mysqld` and `bin/mysql`.
"""

import getpass
import os
import socket
import subprocess
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from rehearsal.waiting import until
from tests.support.programs import conda_forge

SERIES = "8.4"
_SMALL = ("--performance-schema=OFF", "--innodb-buffer-pool-size=16M")


def installation(series: str = SERIES) -> Path:
    """Return the directory of the programs. Install them into the user's cache once, or skip the test."""
    if series == "5.7":
        return conda_forge.programs("mysql-5.7", "mysql=5.7.20")
    if given := os.environ.get("RUNBOOK_CONTRACT_MYSQL"):
        return Path(given, "bin")
    return conda_forge.programs(f"mysql-{SERIES}", f"mysql-server={SERIES}", f"mysql-client={SERIES}")


@dataclass
class Mysqld:
    """A server on a data directory. It listens on 127.0.0.1 alone: without the X plugin, and without a socket file."""

    programs: Path
    data: Path
    port: int = 0
    _process: subprocess.Popen[bytes] | None = field(default=None, repr=False)
    _is_touched: bool = False

    def files(self) -> Path:
        """Return the data directory, to a test that changes it behind the server's back."""
        self._is_touched = True
        return self.data

    @property
    def is_untouched(self) -> bool:
        """Whether it has been running since its first start, on files that it alone has changed."""
        return self.runs() and not self._is_touched

    @cached_property
    def is_5_7(self) -> bool:
        return " Ver 5.7." in subprocess.check_output([self.programs / "mysqld", "--version"], text=True)

    @property
    def tmpdir(self) -> str:
        """The option for temporary files. A server that starts deletes those of others in the same directory."""
        return f"--tmpdir={self.data.parent}"

    def command(self, *options: str) -> list[str]:
        fixed = ("--no-defaults", f"--user={getpass.getuser()}", f"--datadir={self.data}", "--skip-log-bin")
        network = ("--bind-address=127.0.0.1", "--socket=", "--skip-name-resolve")
        if self.is_5_7:
            by_version = ("--innodb-log-file-size=4M", f"--lc-messages-dir={self.programs.parent}/share/mysql")
        else:
            by_version = ("--innodb-redo-log-capacity=8M", "--mysqlx=OFF")
        return [str(self.programs / "mysqld"), *fixed, self.tmpdir, *network, *_SMALL, *by_version, *options]

    def run(self, *options: str) -> subprocess.CompletedProcess[str]:
        """Run a server that ends by itself."""
        return subprocess.run(self.command("--skip-networking", *options), capture_output=True, text=True, timeout=240)

    def initialize(self, statements: str) -> None:
        """Create the data directory with the accounts that `statements` create, one in each line, and no others."""
        script = self.data.with_suffix(".sql")
        script.write_text(f"{statements}DROP USER root@localhost;\n", encoding="utf-8")
        done = self.run("--initialize-insecure", "--innodb-flush-method=nosync", f"--init-file={script}")
        assert done.returncode == 0, done.stderr

    def start(self, *options: str) -> None:
        """Start the server, and wait until it accepts connections."""
        self._is_touched |= self._process is not None
        log = self.data.with_suffix(".log")
        for _ in range(5):  # another process may take the port before the server does
            with socket.create_server(("127.0.0.1", 0)) as free:
                self.port = free.getsockname()[1]
            with log.open("w") as output:
                self._process = subprocess.Popen(
                    self.command(f"--port={self.port}", *options), stdout=output, stderr=output
                )
            until(lambda: "ready for connections" in log.read_text() or not self.runs(), seconds=240)
            if self.runs():
                return
        raise AssertionError(log.read_text())

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait(60)

    def runs(self) -> bool:
        return self._process is not None and self._process.poll() is None
