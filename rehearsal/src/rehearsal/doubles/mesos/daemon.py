"""Code shared by mesos-master and mesos-slave: address, log, HTTP server, and exit after an error."""

import socket
import sys
from dataclasses import dataclass
from typing import Any, NoReturn

from ..common.http import Request, Response
from ..common.releases import MESOS
from .flags import Flags
from .glog import Log
from .http import Routes, ok, text

BUILD: dict[str, Any] = {  # the date of the release
    "build_date": "2016-03-17 00:00:00",
    "build_time": 1458172800.0,
    "build_user": "rehearsal double",
    "git_sha": "0" * 40,
    "git_tag": MESOS,
    "version": MESOS,
}


@dataclass(frozen=True)
class Address:
    """The address by which other daemons reach this one."""

    ip: str
    port: int
    hostname: str

    @classmethod
    def of(cls, flags: Flags) -> "Address":
        ip = flags.get("advertise_ip") or flags.get("ip") or socket.gethostbyname(socket.gethostname())
        hostname = flags.get("hostname")
        if hostname is None:
            hostname = socket.getfqdn(ip) if flags.is_true("hostname_lookup") else ip
        return cls(ip, int(flags.get("advertise_port") or flags["port"]), hostname)


def open_log(program: str, flags: Flags, lines: tuple[int, int]) -> Log:
    """Open the log of a daemon, and write its build and version.

    `lines` are the line numbers in Mesos' main.cpp where these two messages are logged. An unknown level ends
    the process (`initialize` in src/logging/logging.cpp, 0.28.0 and 1.11.0).
    """
    level = flags["logging_level"]
    if level not in ("INFO", "WARNING", "ERROR"):
        possible = "Possible values for 'logging_level' flag are:  'INFO', 'WARNING', 'ERROR'."
        leave(f"'{level}' is not a valid logging level. {possible}")
    log = Log(program, flags.get("log_dir"), level, flags.is_true("quiet"))
    if flags.get("log_dir"):
        log.announce_level()
    log.info(f"main.cpp:{lines[0]}", f"Build: {BUILD['build_date']} by {BUILD['build_user']}")
    log.info(f"main.cpp:{lines[1]}", f"Version: {BUILD['version']}")
    return log


def listen(name: str, flags: Flags, log: Log) -> Routes:
    """Return an HTTP server with the paths that both daemons have. Abort if the port is in use."""
    address = flags.get("ip") or "0.0.0.0", int(flags["port"])
    try:
        server = Routes(address, log)
    except OSError as error:
        reason = f"Failed to bind on {address[0]}:{address[1]}: {error.strerror}"
        Log(name).fatal("process.cpp:889", f"Failed to initialize: {reason}")  # before Mesos opens its log files

    def front(request: Request) -> Response:
        page = f"<!DOCTYPE html><title>Mesos</title><p>A rehearsal double of mesos-{name} {MESOS}. "
        return Response(200, f"{page}See <a href=/state>/state</a>.".encode(), {"Content-Type": "text/html"})

    server.route(lambda request: text(200), "/health", f"/{'slave(1)' if name == 'slave' else name}/health")
    server.route(lambda request: ok(BUILD), "/version")
    server.route(front, "/")
    return server


def warn_of_loopback(address: Address, name: str, place: str, log: Log) -> None:
    """Log Mesos' warning if the daemon's address is a loopback address."""
    if address.ip.startswith("127."):
        stars = "*" * 50
        peers = "remote master(s)" if name == "Slave" else "remote schedulers or slaves"
        log.warning(
            place,
            f"\n{stars}\n{name} bound to loopback interface! Cannot communicate with {peers}. "
            f"You might want to set '--ip' flag to a routable IP address.\n{stars}",
        )


def leave(message: str) -> NoReturn:
    """Print an error and exit with status 1."""
    print(message, file=sys.stderr)
    sys.exit(1)
