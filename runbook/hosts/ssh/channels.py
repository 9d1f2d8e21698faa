"""Waiting for a channel of paramiko, and ending it."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

import paramiko

BROKEN = (EOFError, OSError, paramiko.SSHException)
"""What paramiko raises if the connection is lost."""


class Arrival(threading.Event):
    """Set when a channel receives output on either stream, or ends. For one reader.

    `select` on a channel is unsafe. `Channel.close` closes the pipe behind `Channel.fileno` while the transport's
    thread may write to it (paramiko's pipe.py). That ends the connection with all its channels, or writes a byte to
    whatever has got the descriptor's number meanwhile.
    """

    def __init__(self, channel: paramiko.Channel) -> None:
        super().__init__()
        channel.in_buffer.set_event(self)
        channel.in_stderr_buffer.set_event(self)

    def clear(self) -> None:
        """Do nothing. A stream calls this when it is empty, but the other one may not be."""

    def take(self, timeout: float) -> bool:
        """Wait up to `timeout` seconds for an arrival since the last call, and return whether there was one.

        In either case, read the channel until it is empty before the next call.
        """
        has_arrived = self.wait(timeout)
        super().clear()
        return has_arrived


def send(channel: paramiko.Channel, text: str) -> bool:
    """Send input, and return whether the program took all of it. If it ended early, its output names the reason."""
    try:
        channel.sendall(text.encode())
    except OSError:
        if not channel.exit_status_ready() and not channel.closed:
            raise
        return False
    return True


def end_input(channel: paramiko.Channel) -> None:
    """End the input of a channel's program. If the connection is lost, reading the output will report that."""
    with _disconnect_on_failure(channel):
        channel.shutdown_write()


def close(channel: paramiko.Channel) -> None:
    """Close a channel. A lost connection has ended it too, and must not replace the caller's result or error."""
    with _disconnect_on_failure(channel):
        channel.close()


@contextmanager
def _disconnect_on_failure(channel: paramiko.Channel) -> Iterator[None]:
    """End the connection if the block cannot send its message, so that no script waits for it with the host's lock.

    paramiko sends such a message once, and keeps the connection if a key exchange delays it for too long.
    """
    try:
        yield
    except BROKEN:
        channel.get_transport().close()
