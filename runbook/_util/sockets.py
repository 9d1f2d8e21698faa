"""Where this machine can listen: TCP ports, and directories whose paths are short enough for Unix sockets."""

import os
import socket
import sys
import tempfile
from pathlib import Path

from runbook.errors import COMMAND_LINE, ParameterError, RunbookError

LIMIT = 103 if sys.platform == "darwin" else 107
"""Maximum length of a socket's path in bytes: `sun_path` of unix(7) without its final NUL."""


def root(below: str) -> Path:
    """Return the first of TMPDIR, XDG_RUNTIME_DIR and /tmp in which the socket path `below` fits within LIMIT.

    `below` is the longest path, relative to the directory. Raises RunbookError if none is short enough and writable.
    """
    runtime = os.environ.get("XDG_RUNTIME_DIR", "")
    candidates = [
        Path(tempfile.gettempdir()).absolute(),
        *([Path(runtime)] if runtime.startswith("/") else []),
        Path("/tmp"),
    ]
    for directory in candidates:
        if len(os.fsencode(directory / below)) <= LIMIT and os.access(directory, os.W_OK | os.X_OK):
            return directory
    raise RunbookError(
        f"no directory for Unix sockets: their paths are limited to {LIMIT} bytes, and "
        f"{', '.join(map(str, candidates))} are too long or not writable",
        "set TMPDIR to a writable directory with a short path",
    )


def directory(longest: str) -> tempfile.TemporaryDirectory[str]:
    """Create a private temporary directory in which the path of a socket named `longest` fits within LIMIT."""
    return tempfile.TemporaryDirectory(prefix="runbook-", dir=root(f"runbook-{'x' * 8}/{longest}"))


def check_port(host: str, port: int, option: str, hint: str) -> None:
    """Check that a server can listen on a TCP port. If not, raise ParameterError for the command-line `option`."""
    try:
        family, kind, protocol, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
        with socket.socket(family, kind, protocol) as listener:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(address)
    except OSError as error:
        message = f"cannot listen on {host}:{port}: {error.strerror}"
        raise ParameterError.of(COMMAND_LINE, option, message, hint) from error
