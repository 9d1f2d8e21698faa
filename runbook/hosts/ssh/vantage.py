"""Connect to a service as an app does: from a host, or from the network of one of its containers.

sshd cannot forward from a container, and may forbid forwarding. So bash opens the connection, and `cat` copies it to a
channel. A password goes only through that connection. Sources: bash(1), /dev/tcp; nsenter(1).
"""

import errno
import socket
import time

import paramiko

from runbook._util.shell_text import Sh, quote, sh
from runbook.errors import TunnelFailed
from runbook.hosts.ssh import channels
from runbook.hosts.ssh.session import CONNECT_TIMEOUT, SshSession
from runbook.hosts.ssh.tunnel import bridge_to_socket
from runbook.secrets import mask

_BEGAN, _OPEN = "runbook: connecting", "runbook: connected"
# Only the second `cat` holds the channel's output, so that the channel ends when the server closes.
_COPY = sh(t"""\
echo "{Sh(_BEGAN)}"; exec 3<>"/dev/tcp/$0/$1" || exit
echo "{Sh(_OPEN)}"; exec 4>&0 2>/dev/null
cat <&4 >&3 &
exec cat <&3""")


def connection_script(pid: int, address: str, port: int) -> Sh:
    """Return the sh text that copies a connection for at most a minute. With a `pid`, in that process's network."""
    enter = sh(t"nsenter -t {pid} -n ") if pid else Sh("")
    return sh(t"LC_ALL=C; export LC_ALL; exec timeout 60 {enter}bash -c {quote(_COPY)} {address} {port} 2>&1\n")


def open_from(session: SshSession, pid: int, address: str, port: int, timeout: float) -> socket.socket:
    """Return a socket that the host of `session` has connected to a port; with a `pid`, from that process's network.

    Raises OSError if the host tried and failed, TunnelFailed if it did not try, and the errors of the SSH login.
    """
    channel = session.start(connection_script(pid, address, port), time.monotonic() + CONNECT_TIMEOUT)
    try:
        _await_connection(channel, session.name, timeout)
    except BaseException:
        channels.close(channel)
        raise
    channel.settimeout(None)
    return bridge_to_socket(channel, session.name, timeout)


def _await_connection(channel: paramiko.Channel, name: str, timeout: float) -> None:
    """Read the script's own lines from the channel. Raises as `open_from` does."""
    hint = f"check the SSH connection to {name}, and that it has bash and nsenter"
    try:
        channel.settimeout(CONNECT_TIMEOUT)
        has_begun, message = _read_until(channel, _BEGAN)
    except TimeoutError:
        has_begun, message = False, "no answer in time"
    if not has_begun:
        raise TunnelFailed(f"{name} could not try a connection: {mask(message)}", hint)
    channel.settimeout(timeout)
    is_open, message = _read_until(channel, _OPEN)
    if is_open:
        return
    if not channel.eof_received:
        raise TunnelFailed(f"the SSH connection to {name} broke", hint)
    raise OSError(errno.EHOSTUNREACH, message.rpartition(": ")[2])


def _read_until(channel: paramiko.Channel, mark: str) -> tuple[bool, str]:
    """Read up to the line `mark`, and no byte further. Return whether it came, and else the last line."""
    received = b""
    while not received.endswith(f"{mark}\n".encode()):
        byte = channel.recv(1)
        if not byte:
            return False, received.decode(errors="replace").strip().rpartition("\n")[2]
        received += byte
    return True, ""
