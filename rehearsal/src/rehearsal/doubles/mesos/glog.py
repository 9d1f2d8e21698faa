"""Google's log format, as Mesos writes it to standard error and to files in `--log_dir`.

A line is `I1124 19:45:56.124348 13468 contender.cpp:147] Joining the ZK group`. In the log directory, each severity has
a file for its own and all higher severities, such as `mesos-master.HOST.USER.log.INFO.20160531-141238.101776`, and a
link to the newest file, such as `mesos-master.INFO` (document, 2.2.7).
"""

import getpass
import os
import socket
import sys
import threading
from datetime import datetime
from pathlib import Path
from typing import NoReturn, TextIO

SEVERITIES = ("INFO", "WARNING", "ERROR", "FATAL")


def format_line(severity: str, place: str, message: str) -> str:
    """Return a line of this moment and thread, with its newline."""
    return f"{severity[0]}{datetime.now():%m%d %H:%M:%S.%f} {threading.get_native_id():5d} {place}] {message}\n"


class Log:
    """The log of a daemon. `place` is the file and line of Mesos' source that logs the message."""

    def __init__(self, program: str, directory: str | None = None, level: str = "INFO", quiet: bool = False) -> None:
        self._quiet = quiet
        self._program = program
        self._directory = Path(directory) if directory else None
        self._threshold = SEVERITIES.index(level)
        self._lock = threading.Lock()
        self._files: dict[str, TextIO] = {}

    def announce_level(self) -> None:
        """Log the line with which Mesos creates the file of its lowest level."""
        level = SEVERITIES[self._threshold]
        self._write(level, "logging.cpp:188", f"{level} level logging started!")

    def info(self, place: str, message: str) -> None:
        self._write("INFO", place, message)

    def warning(self, place: str, message: str) -> None:
        self._write("WARNING", place, message)

    def error(self, place: str, message: str) -> None:
        self._write("ERROR", place, message)

    def fatal(self, place: str, message: str) -> NoReturn:
        """Log a message and abort the process, as a failed CHECK does. In a shell, the exit status is 134."""
        self._write("FATAL", place, message)
        sys.stderr.write("*** Check failure stack trace: ***\n")
        sys.stderr.flush()
        os.abort()

    def close(self) -> None:
        """Close the files."""
        with self._lock:
            while self._files:
                self._files.popitem()[1].close()

    def _write(self, severity: str, place: str, message: str) -> None:
        rank = SEVERITIES.index(severity)
        if rank < self._threshold:
            return
        now = datetime.now()
        line = format_line(severity, place, message)
        with self._lock:
            if severity == "FATAL" or not self._quiet:
                sys.stderr.write(line)
                sys.stderr.flush()
            if self._directory:
                for lower in SEVERITIES[self._threshold : rank + 1]:
                    file = self._files.get(lower) or self._open(self._directory, lower, now)
                    file.write(line)
                    file.flush()

    def _open(self, directory: Path, severity: str, now: datetime) -> TextIO:
        directory.mkdir(parents=True, exist_ok=True)
        host = socket.gethostname()
        name = f"{self._program}.{host}.{getpass.getuser()}.log.{severity}.{now:%Y%m%d-%H%M%S}.{os.getpid()}"
        file = (directory / name).open("a", encoding="utf-8")
        file.write(f"Log file created at: {now:%Y/%m/%d %H:%M:%S}\nRunning on machine: {host}\n")
        file.write("Log line format: [IWEF]mmdd hh:mm:ss.uuuuuu threadid file:line] msg\n")
        link = directory / f"{self._program}.{severity}"
        link.unlink(missing_ok=True)
        link.symlink_to(name)
        self._files[severity] = file
        return file
