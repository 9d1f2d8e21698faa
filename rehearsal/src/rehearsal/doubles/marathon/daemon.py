"""The program: it takes part in the election, answers requests while it leads, and forwards them otherwise."""

import logging
import os
import signal
import sys
import threading
import types

from kazoo.exceptions import KazooException

from ..common.http import Request, Response, Server
from ..common.releases import LATER
from . import flags as flag_tables
from . import zk
from .api import Api
from .flags import Flags
from .health import HealthChecker
from .mesos import Masters
from .readiness import ReadinessChecker
from .scheduler import Scheduler
from .web import LEADER, NO_CACHE, SERVER, Answer, challenge, forward, jetty_error, message, with_headers

RETRIES, PAUSE = 10, 0.25  # attempts of a request to find the leader, and seconds between them
LEVELS = {"warn": logging.WARNING, "error": logging.ERROR, "off": logging.CRITICAL + 1}
"""The values of `--logging_level` that drop INFO lines. An unknown one means debug (DebugConf.scala, logback)."""

log = logging.getLogger(__name__)


class Daemon:
    """One instance of Marathon."""

    def __init__(self, flags: Flags) -> None:
        self.flags = flags
        self.address = f"{flags['hostname']}:{flags['http_port']}"
        session = flags.seconds("zk_session_timeout")
        self._zookeeper, path = zk.connect(flags["zk"], session)
        self._store = zk.Store(self._zookeeper, path)
        self._masters = Masters(flags["master"], session)
        self._election = zk.Election(self._zookeeper, path, self.address, self._leadership_changed)
        self._term: tuple[Scheduler, Api] | None = None  # while it leads
        self._over = threading.Event()
        self._status = 0

    def run(self) -> None:
        """Serve until SIGTERM or SIGINT, then give up leadership and exit. Raises OSError if the port is in use."""
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, self._end)
        connected = self._zookeeper.start_async()
        while not LATER and not connected.wait(1):  # 1.1.1 opens no port until then
            log.warning(
                "Session 0x0 for server null, unexpected error, closing socket connection and attempting reconnect"
            )
            if self._over.is_set():
                os._exit(self._status)
        listens_at = (self.flags.get("http_address") or "0.0.0.0", self.flags.number("http_port"))
        Server(listens_at, self._answer, SERVER).start()
        self._election.start()
        self._over.wait()
        self._leadership_changed(False)
        self._election.leave()
        os._exit(self._status)  # without waiting for health checks

    def _end(self, number: int, frame: types.FrameType | None) -> None:
        self._status = 128 + number  # as the JVM does
        self._over.set()

    def _leadership_changed(self, leads: bool) -> None:
        if self._term:
            log.info("Lost leadership")
            self._term[0].stop()
            self._term = None
        if leads:
            log.info("Elected: %s" if LATER else "Elected (Leader Interface): %s", self.address)
            webui = f"http://{self.address}"
            scheduler = Scheduler(self.flags, self._store, self._masters, webui, self._election)
            self._term = scheduler, Api(scheduler, self.flags, self.address)
            scheduler.start()
            HealthChecker(scheduler).start()
            ReadinessChecker(scheduler).start()

    def _answer(self, request: Request) -> Answer:
        credentials = self.flags.get("http_credentials") or os.environ.get("MESOSPHERE_HTTP_CREDENTIALS")
        if credentials and (refusal := challenge(request, credentials)):
            return refusal
        for _ in range(RETRIES):
            term, leader = self._term, self._election.leader
            if term and not term[0].stopped:
                try:
                    return with_headers(term[1].answer(request), {LEADER: f"http://{self.address}", **NO_CACHE})
                except KazooException as error:
                    log.error("Lost the store: %r", error)
                    self._election.restart()
                    return message(500, f"The store failed: {error!r}")
            if leader not in (None, self.address):
                if LATER and request.path == "/v2/events":
                    return Response(302, headers={"Location": f"http://{leader}{request.target}"})
                timeouts = (
                    self.flags.seconds("leader_proxy_connection_timeout"),
                    self.flags.seconds("leader_proxy_read_timeout"),
                )
                return forward(str(leader), self.address, request, *timeouts)
            self._over.wait(PAUSE)
        return jetty_error(502 if LATER else 503, request.path, "Could not determine the current leader")


def _end_with_thread(failure: threading.ExceptHookArgs) -> None:
    """End the process when a thread fails. Otherwise, the instance would only seem to work."""
    threading.__excepthook__(failure)
    os._exit(1)


def main() -> None:
    """Run Marathon with the flags in `sys.argv`."""
    flags = flag_tables.load()
    logging.basicConfig(
        stream=sys.stdout,
        level=LEVELS.get((flags.get("logging_level") or "").lower(), logging.INFO),
        format="[%(asctime)s] %(levelname)s %(message)s (%(name)s:%(threadName)s)",
    )
    logging.getLogger("kazoo").setLevel(logging.WARNING)
    threading.excepthook = _end_with_thread
    try:
        Daemon(flags).run()
    except ValueError as error:
        sys.exit(str(error))
    except OSError as error:
        sys.exit(f"Failed to start: {error}")
