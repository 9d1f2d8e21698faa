"""Run a ProxyCommand as the socket of a connection. Source: ssh_proxy_connect in OpenSSH's sshconnect.c."""

import os
import signal
import socket
import subprocess
import tempfile
import threading
from contextlib import suppress

from runbook._util.shell_text import Sh, sh
from runbook.secrets import mask
from runbook.site.ssh_config import shell
from runbook.site.ssh_route import ProxyCommand

_TAIL = 1000
"""Bytes of the command's standard error that are kept for a message."""


class ProxySocket(socket.socket):
    """A socket whose other end is the standard input and output of a command. Closing it ends the command.

    paramiko's own class uses no shell, leaves the process behind, and blocks once the command's standard error is full.
    Raises OSError if the shell cannot be started.
    """

    complaint = ""
    """The end of what the command wrote to its standard error, once the socket is closed."""

    def __init__(self, proxy: ProxyCommand) -> None:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            self._errors = tempfile.TemporaryFile()  # noqa: SIM115 (closed with the socket)
            try:
                # In a session of its own, Ctrl-C does not cut the connections that a rollout needs to clean up.
                self._process = subprocess.Popen(
                    [shell(), "-c", sh(t"exec {Sh(proxy.command)}")],
                    stdin=theirs.fileno(),
                    stdout=theirs.fileno(),
                    stderr=self._errors,
                    start_new_session=True,
                )
            except OSError:
                self._errors.close()
                raise
            super().__init__(fileno=ours.detach())
        self._closing = threading.Lock()

    def close(self) -> None:
        """Close the socket, kill the command, and store the end of its standard error in `complaint`."""
        with self._closing:
            super().close()
            if self._errors.closed:
                return
            with suppress(ProcessLookupError, PermissionError):  # it has ended, or runs as another user
                os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()
            with self._errors as errors:
                self.complaint = " ".join(mask(_read_tail(errors.fileno())).split())[-_TAIL:]


def _read_tail(descriptor: int) -> str:
    """Return more of a file's end than a message shows, so that no secret in the shown part is cut before masking."""
    start = max(0, os.fstat(descriptor).st_size - 64 * _TAIL)
    return os.pread(descriptor, 64 * _TAIL, start).decode("utf-8", "backslashreplace")
