"""Run the core's scripts with a C SSH client, as a lower limit: `python -m benchmarks.run_libssh2 FLEET`.

It plans nothing: it sends the probe of each host, and the prepared changes if a desired text is missing from the
output. It checks host keys against known_hosts, like the core. Prints the number of changed hosts.
"""

import base64
import json
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from ssh2.session import Session

from benchmarks.fleet import Fleet, readable

POOL = 64  # as in the core


def main() -> None:
    fleet = Fleet.read(sys.argv[1])
    scripts = json.loads((fleet.directory / "scripts.json").read_text())
    keys = {}
    for line in fleet.known_hosts.read_text().splitlines():
        name, _, key = line.split()
        keys[name] = base64.b64decode(key)

    def converge(address: str) -> bool:
        with socket.create_connection((address, fleet.port)) as connection:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # libssh2 sets the mode of the socket again when the session is freed. Afterwards the descriptor may belong
            # to another connection, so the session must end before the socket is closed: it is local to converge_host.
            return converge_host(connection, fleet, keys[f"[{address}]:{fleet.port}"], scripts[address])

    with ThreadPoolExecutor(POOL) as pool:
        print(sum(pool.map(converge, fleet.hosts.values())))


def converge_host(connection: socket.socket, fleet: Fleet, key: bytes, scripts: dict[str, Any]) -> bool:
    """Bring the connected host to the desired state; return whether it was changed."""
    session = Session()
    session.handshake(connection)
    if session.hostkey()[0] != key:
        raise SystemExit(f"{connection.getpeername()} presents an unknown host key")
    session.userauth_publickey_fromfile(fleet.user, str(fleet.key))
    shown = readable(execute(session, scripts["probe"]))
    changed = not all(text in shown for text in scripts["desired"])
    if changed:
        execute(session, scripts["change"])
    session.disconnect()
    return changed


def execute(session: Session, script: str) -> list[str]:
    """Run a script, and return the lines of its standard output."""
    channel = session.open_session()
    channel.execute("/bin/sh -s")
    channel.write(script.encode())
    channel.send_eof()
    chunks = []
    while True:
        size, chunk = channel.read(1 << 16)
        if size <= 0:
            break
        chunks.append(chunk)
    channel.wait_eof()
    channel.close()
    channel.wait_closed()
    if channel.get_exit_status():
        raise SystemExit(f"a script ended with status {channel.get_exit_status()}")
    return b"".join(chunks).decode().splitlines()


if __name__ == "__main__":
    main()
