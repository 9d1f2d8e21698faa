"""The lab behind a network with latency. It needs root, but no netem, and changes neither the lab nor this machine.

The measured tool runs in a network namespace of its own. There the addresses of the nodes belong to the proxy of
`wan.py`, which serves every port on which a node listens: SSH, HTTP, ZooKeeper and MySQL are delayed alike.
"""

import asyncio
import os
import re
import socket
import subprocess
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack
from functools import partial

from benchmarks import wan
from benchmarks.fleet import BenchmarkError
from rehearsal import Lab


def from_afar[T](lab: Lab, rtt: float, work: Callable[[], T]) -> T:
    """Return the result of `work`, whose processes reach the nodes with round trips of `rtt` seconds."""
    listening = {node.address: lab.exec(node, ["ss", "-ltnH"]).stdout for node in lab.nodes}
    ports = {address: set(map(int, re.findall(r":(\d+)\s", table))) for address, table in listening.items()}
    return asyncio.run(_proxied(ports, rtt, work))


async def _proxied[T](ports: Mapping[str, set[int]], rtt: float, work: Callable[[], T]) -> T:
    loop = asyncio.get_running_loop()
    async with AsyncExitStack() as stack:
        thread = stack.enter_context(ThreadPoolExecutor(1))
        for listener in await loop.run_in_executor(thread, _isolate, ports):
            serve = partial(wan.serve, listener.getsockname()[1], rtt)
            await stack.enter_async_context(await asyncio.start_server(serve, sock=listener))
        result = await loop.run_in_executor(thread, work)
        await wan.last_connections()
    return result


def _isolate(ports: Mapping[str, set[int]]) -> list[socket.socket]:
    """Move the calling thread to a new network with these addresses, and return a listener for each of their ports."""
    try:
        os.unshare(os.CLONE_NEWNET)
    except OSError as error:
        raise BenchmarkError(f"could not create a network namespace ({error.strerror}): run as root") from error
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for address in ports:
        subprocess.run(["ip", "address", "add", address, "dev", "lo"], check=True)
    listeners = [socket.create_server((address, port)) for address in ports for port in ports[address]]
    for listener in listeners:  # Nagle's algorithm would add delays of its own
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return listeners
