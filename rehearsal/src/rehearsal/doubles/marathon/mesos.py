"""The connection to Mesos, over its scheduler HTTP API as recorded from Mesos 0.28.0."""

import json
import logging
import threading
from collections.abc import Callable
from http.client import HTTPConnection, HTTPException
from urllib.parse import urlsplit

from kazoo.exceptions import KazooException, NoNodeError

from ..common.http import JSON_TYPE, Json, read_records
from ..common.zookeeper import ZooKeeperUrl

PATH = "/api/v1/scheduler"
PAUSE = 1.0  # seconds between two attempts to subscribe
IDLE = 45.0  # seconds: three heartbeats of Mesos
CALL_TIMEOUT = 5.0  # seconds

log = logging.getLogger(__name__)


class Masters:
    """A lookup of the leading master.

    `master` is `zk://…/mesos`, to find the leader in ZooKeeper, or the fixed `host:port` of a master.
    """

    def __init__(self, master: str, session_timeout: float) -> None:
        self._address: str | None = None
        if master.startswith("zk://"):
            url = ZooKeeperUrl.parse(master)
            self._zookeeper, self._path = url.client(session_timeout), url.path
            self._zookeeper.start_async()
        else:
            self._address = urlsplit(master).netloc or master

    def leader(self) -> str | None:
        """Return `host:port`, or None if no master leads or ZooKeeper does not answer."""
        if self._address:
            return self._address
        try:
            names = self._zookeeper.get_children(self._path)
            first = min(name for name in names if name.startswith("json.info_"))
            info = json.loads(self._zookeeper.get(f"{self._path}/{first}")[0])
        except (ValueError, NoNodeError):
            return None
        except (KazooException, self._zookeeper.handler.timeout_exception) as error:
            log.warning("Could not look up the leading master: %r", error)
            return None
        return f"{info['address']['ip']}:{info['address']['port']}"


class Driver(threading.Thread):
    """A thread that keeps the framework subscribed to the leading master, and calls `handle` with each event, in order.

    `info` returns the FrameworkInfo for a subscription, with the framework's id once it has one. `disconnected`
    is called when a subscription ends, unless by `stop`.
    """

    def __init__(
        self,
        masters: Masters,
        info: Callable[[], Json],
        handle: Callable[[Json], None],
        disconnected: Callable[[], None],
    ) -> None:
        super().__init__(name="mesos", daemon=True)
        self._masters = masters
        self._info = info
        self._on_event = handle
        self._disconnected = disconnected
        self._stopped = threading.Event()
        self._stream: HTTPConnection | None = None
        self._leader: str | None = None  # as ZooKeeper named it before the current subscription
        self.master = ""  # `host:port` of the last subscription
        self._stream_id = ""
        self._framework_id: Json | None = None  # while subscribed

    def run(self) -> None:
        threading.Thread(target=self._follow, name="mesos-leader", daemon=True).start()
        while not self._stopped.is_set():
            self._leader = master = self._masters.leader()
            if master:
                try:
                    self._subscribe(master)
                except (OSError, HTTPException) as error:
                    log.warning("Lost the connection to the master %s: %r", master, error)
            self._stopped.wait(PAUSE)

    def stop(self) -> None:
        """Disconnect. Mesos keeps the framework for its failover_timeout."""
        self._stopped.set()
        self._disconnect()

    def _follow(self) -> None:
        """End the subscription when another master leads: the stream of a host that died is never closed."""
        while not self._stopped.wait(PAUSE):
            if (leader := self._masters.leader()) and leader != self._leader:
                self._disconnect()

    def _disconnect(self) -> None:
        if self._stream and (stream := self._stream.sock):
            try:
                stream.shutdown(2)
            except OSError:
                return  # closed by Mesos

    def call(self, kind: str, **content: object) -> bool:
        """Send a call to Mesos. Return whether Mesos accepted it. Without a subscription, nothing is sent."""
        if self._framework_id is None:
            return False
        message = {"type": kind, "framework_id": self._framework_id, **content}
        connection = HTTPConnection(self.master, timeout=CALL_TIMEOUT)
        try:
            connection.request("POST", PATH, json.dumps(message), _headers(Mesos_Stream_Id=self._stream_id))
            response = connection.getresponse()
            body = response.read().decode(errors="replace")
        except (OSError, HTTPException) as error:
            log.warning("Could not send %s to Mesos: %r", kind, error)
            return False
        finally:
            connection.close()
        if response.status != 202:
            log.warning("Mesos answered %d to %s: %s", response.status, kind, body)
        return response.status == 202

    def _subscribe(self, master: str, redirects: int = 2) -> None:
        info = self._info()
        call: Json = {"type": "SUBSCRIBE", "subscribe": {"framework_info": info}}
        if "id" in info:
            call["framework_id"] = info["id"]
        self._stream = connection = HTTPConnection(master, timeout=CALL_TIMEOUT)
        try:
            connection.connect()
            connection.sock.settimeout(IDLE)
            connection.request("POST", PATH, json.dumps(call), _headers())
            response = connection.getresponse()
            if response.status == 307 and redirects:
                self._subscribe(urlsplit(response.headers["Location"]).netloc, redirects - 1)
                return
            if response.status != 200:
                body = response.read().decode(errors="replace")
                log.warning("The master %s answered %d to SUBSCRIBE: %s", master, response.status, body)
                return
            self.master, self._stream_id = master, response.headers["Mesos-Stream-Id"]
            for event in read_records(response):
                if self._stopped.is_set():
                    return
                if event["type"] == "SUBSCRIBED":
                    self._framework_id = event["subscribed"]["framework_id"]
                self._on_event(event)
        finally:
            was_subscribed, self._framework_id = self._framework_id is not None, None
            connection.close()
            if was_subscribed and not self._stopped.is_set():
                self._disconnected()


def _headers(**more: str) -> dict[str, str]:
    named = {name.replace("_", "-"): value for name, value in more.items()}
    return {"Content-Type": JSON_TYPE, "Accept": JSON_TYPE, **named}
