"""Dask's scheduler, workers and client, with settings that suit machines which hold root keys."""

import asyncio
import ipaddress
import logging
import os
import secrets
import socket
import ssl
import tempfile
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import dask.config
import msgspec
from distributed import Client, LocalCluster, Scheduler, Security, Worker
from distributed.comm.addressing import unparse_host_port

from runbook._util.wording import plural
from runbook.errors import RunbookError
from runbook.fleet.order import FleetAccess, refusal
from runbook.fleet.station import Station, stations

SETTINGS = {
    "distributed.scheduler.http.routes": [],  # Dask always serves HTTP, and without TLS: so nothing, and on loopback
    "distributed.worker.http.routes": [],
    "distributed.scheduler.work-stealing": False,
    "distributed.scheduler.allowed-failures": 0,
    "distributed.scheduler.worker-ttl": "1 minute",
    "distributed.worker.profile.enabled": False,  # the threads of a worker only wait
    "distributed.admin.tick.interval": "500ms",
    "distributed.admin.system-monitor.interval": "5s",
    "distributed.admin.system-monitor.gil.enabled": False,
    "distributed.diagnostics.nvml": False,
    "distributed.diagnostics.computations.max-history": 0,
}
"""No guarantee rests on these: each task is bound to one worker, and the command watches the workers itself."""
LOCAL_SETTINGS = {"distributed.scheduler.worker-ttl": None}
"""For the cluster in the command's own process. Its parts are silent only while all are paused, as by Ctrl-Z."""
LOGGERS = ("distributed", "distributed.client", "distributed.gc", "tornado.application", "asyncio")
"""Those that Dask writes to. None inherits from another (`_initialize_logging_old_style` in distributed/config.py)."""
NO_HTTP: dict[str, Any] = {"dashboard": False, "dashboard_address": "127.0.0.1:0"}
ANSWER = 30.0
"""Seconds in which the scheduler must answer."""
RETRY = 1.0
"""Seconds between two searches for a route to the scheduler."""


class SchedulerLost(RunbookError):
    """The scheduler cannot be reached."""


def at_once() -> int:
    """Return how many sites a worker runs at the same time by default. A site mostly waits for its hosts."""
    return 2 * (os.cpu_count() or 1)


def is_protected(address: str) -> bool:
    """Return whether an address of Dask has TLS, or is the HTTP port without pages on loopback."""
    parts = urlsplit(address)
    if parts.scheme != "http":
        return parts.scheme in ("tls", "https")
    try:
        return ipaddress.ip_address(parts.hostname or "").is_loopback
    except ValueError:
        return False


def security_of(access: FleetAccess, option: str = "--scheduler") -> Security:
    """Return the TLS settings for the scheduler of `access`. Raises ParameterError, with `option` for its address."""
    address, hint = access.scheduler, "write tls://HOST:PORT, with --tls-ca, --tls-cert and --tls-key"
    try:
        parts = urlsplit(address)
        is_address = parts.scheme in ("tcp", "tls") and parts.hostname and parts.port is not None
    except ValueError:
        is_address = False
    if not is_address:
        raise refusal(option, f"{address!r} is not the address of a scheduler", hint)
    if not is_protected(address):
        raise refusal(
            option, f"{address} has no TLS, and anyone who can connect to it could run code on the workers", hint
        )
    given = {"--tls-ca": access.tls_ca, "--tls-cert": access.tls_cert, "--tls-key": access.tls_key}
    if missing := [name for name, path in given.items() if not os.path.isfile(path)]:
        problem = f"{given[missing[0]]} is not a file" if given[missing[0]] else f"needed for {address}"
        raise refusal(missing[0], problem, "name a PEM file")
    try:
        ssl.create_default_context(cafile=access.tls_ca).load_cert_chain(access.tls_cert, access.tls_key, password="")
    except OSError as error:
        hint = "give a CA, a certificate, and its key without a passphrase, all in PEM"
        raise refusal("--tls-cert", f"the files for TLS cannot be used: {error}", hint) from None
    own = {"cert": access.tls_cert, "key": access.tls_key}
    roles = {f"tls_{role}_{kind}": path for role in ("client", "scheduler", "worker") for kind, path in own.items()}
    return Security(require_encryption=True, tls_ca_file=access.tls_ca, **roles)


def _resolve_host(address: str) -> tuple[socket.AddressFamily, str]:
    """Return the family and one IP address of the host in a Dask address, IPv4 if it has both. Raises OSError."""
    try:
        answers = socket.getaddrinfo(urlsplit(address).hostname, None, type=socket.SOCK_STREAM)
    except UnicodeError as error:  # an empty or overlong label
        raise OSError(f"not a host name: {error}") from None
    family, _, _, _, (host, *_) = min(answers, key=lambda answer: answer[0] != socket.AF_INET)
    return family, str(host)


def _build_listen_arguments(address: str) -> dict[str, Any]:
    """Return the arguments with which a Dask server listens at exactly one IP address, and serves HTTP on loopback.

    Without a host Dask listens on all interfaces, and with a name on all of its addresses, yet it reports only one.
    Raises OSError.
    """
    parts, host = urlsplit(address), unparse_host_port(_resolve_host(address)[1])
    return {"protocol": parts.scheme, "host": host, "port": parts.port, **NO_HTTP}


async def _find_own_address(scheduler: str, report: Callable[[str], None]) -> str:
    """Return the address of this machine that leads to the scheduler, with port 0. Wait until there is a route."""
    parts, reported = urlsplit(scheduler), ""
    while True:
        try:
            family, host = _resolve_host(scheduler)
            with socket.socket(family, socket.SOCK_DGRAM) as probe:
                probe.connect((host, parts.port))  # selects a route, and sends nothing
                return f"{parts.scheme}://{unparse_host_port(probe.getsockname()[0])}:0"
        except OSError as error:
            if str(error) != reported:
                reported = str(error)
                report(f"no route to {scheduler} yet: {error.strerror or error}")
        await asyncio.sleep(RETRY)


@contextmanager
def _configure_dask() -> Iterator[str]:
    """Apply the settings, and keep Dask's log off the terminal. Yield a directory for a worker's scratch files."""
    with ExitStack() as stack:
        stack.enter_context(dask.config.set(SETTINGS))
        for log in map(logging.getLogger, LOGGERS):
            stack.callback(log.setLevel, log.level)
            log.setLevel(logging.CRITICAL + 1)
        yield stack.enter_context(tempfile.TemporaryDirectory(prefix="runbook-dask-", ignore_cleanup_errors=True))


@contextmanager
def connected(access: FleetAccess, directory: Path, outputs: Path) -> Iterator[Client]:
    """Yield a client of the scheduler. Raises ParameterError and SchedulerLost.

    Without a scheduler in `access`, this process is scheduler and worker, and its sites run in `directory` and write
    to `outputs`. They use TLS with a key of their own, since other users of the machine can reach loopback.
    """
    with _configure_dask() as scratch, ExitStack() as stack:
        if access.scheduler:
            address, security = access.scheduler, security_of(access)
        else:
            stack.enter_context(dask.config.set(LOCAL_SETTINGS))
            station, security = stack.enter_context(closing(Station(directory, outputs))), Security.temporary()
            cluster = LocalCluster(
                processes=False,
                n_workers=1,
                threads_per_worker=access.parallel or at_once(),
                host="127.0.0.1",
                security=security,
                scheduler_kwargs=NO_HTTP,
                name=socket.gethostname(),
                memory_limit=0,
                local_directory=scratch,
                silence_logs=False,
            )
            address = stack.enter_context(cluster).scheduler_address
            stations[cluster.workers[0]] = station
        try:
            client = Client(address, security=security, timeout=ANSWER, set_as_default=False, direct_to_workers=False)
        except (OSError, RuntimeError) as error:
            hint = "start it with `runbook fleet scheduler`; if it runs, check that --tls-ca signed both certificates"
            raise SchedulerLost(
                f"{address}: no connection to the scheduler: {error.__cause__ or error}", hint
            ) from None
        stack.callback(_close_client, client)
        yield client


def _close_client(client: Client) -> None:
    with suppress(OSError):  # the run is recorded, and a scheduler that does not answer must not hide its result
        client.close(timeout=5)


def serve_scheduler(access: FleetAccess, ready: Callable[[str], None]) -> None:
    """Run a scheduler at the address of `access` until the process is ended. `ready` is called with its address.

    Raises ParameterError, and RunbookError if it cannot listen there.
    """
    security = security_of(access, "ADDRESS")

    async def serve() -> None:
        async with Scheduler(security=security, **_build_listen_arguments(access.scheduler)) as scheduler:
            ready(scheduler.listen_address)
            await scheduler.finished()

    with _configure_dask(), _explain_start_errors(access.scheduler):
        asyncio.run(serve())


def serve_worker(
    access: FleetAccess, outputs: Path, reaches: Collection[str], listen: str, report: Callable[[str], None]
) -> None:
    """Run a worker in the working directory until the process is ended. It joins again if the scheduler is restarted.

    `reaches` has its resources, `listen` the `HOST:PORT` at which the scheduler reaches it. Without that, it
    listens only at the address that leads to the scheduler. Raises ParameterError, and RunbookError if it cannot
    listen there.
    """
    security, slots = security_of(access, "ADDRESS"), access.parallel or at_once()
    address = f"tls://{listen}" if listen else ""
    if address:
        security_of(msgspec.structs.replace(access, scheduler=address), "--listen")

    async def serve(station: Station, scratch: str) -> None:
        """Start a worker and report its address. Start a new one whenever it ends."""
        while True:
            report(f"waiting for {access.scheduler}")
            binding = _build_listen_arguments(address or await _find_own_address(access.scheduler, report))
            name = f"{socket.gethostname()}-{secrets.token_hex(2)}"
            worker = Worker(
                access.scheduler,
                name=name,
                security=security,
                nthreads=slots,
                resources=dict.fromkeys(reaches, slots),
                memory_limit=0,
                local_directory=scratch,
                **binding,
            )
            stations[worker] = station
            async with worker:
                where = worker.listen_address
                if where != worker.address:  # --listen names all interfaces
                    where += f" (reached at {worker.address})"
                report(f"{name} has joined at {where}, for {plural(slots, 'site')} at once")
                await worker.finished()

    with (
        _configure_dask() as scratch,
        closing(Station(Path.cwd(), outputs)) as station,
        _explain_start_errors(listen or "worker"),
    ):
        asyncio.run(serve(station, scratch))


@contextmanager
def _explain_start_errors(address: str) -> Iterator[None]:
    """Raise an OSError or RuntimeError of the `with` block as a RunbookError that names the address."""
    try:
        yield
    except (OSError, RuntimeError) as error:  # Dask wraps the error of a start
        hint = "check that the address is one of this machine, that the port is free, and that the files for TLS match"
        raise RunbookError(f"{address}: cannot start: {error.__cause__ or error}", hint) from error
