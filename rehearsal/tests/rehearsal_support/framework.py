"""A small framework on Mesos' scheduler HTTP API."""

import contextlib
import json
import socket
import threading
import time
from collections.abc import Callable
from http.client import HTTPConnection
from types import TracebackType
from typing import Any, Self
from urllib.parse import urlsplit

Json = dict[str, Any]
PATH = "/api/v1/scheduler"
PATIENCE = 120.0
"""Seconds. A wait ends as soon as its condition holds, so that only a fault takes as long."""
TERMINAL = ("TASK_FINISHED", "TASK_FAILED", "TASK_KILLED", "TASK_LOST", "TASK_ERROR")
HEADERS = {"Content-Type": "application/json", "Accept": "application/json"}


def post(address: str, call: object, **headers: str) -> tuple[int, str, dict[str, str]]:
    """Send a call to the master at `host:port`. Return status, body and headers, with names in lower case."""
    connection = HTTPConnection(address, timeout=10)
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    connection.request("POST", PATH, json.dumps(call), HEADERS | named)
    response = connection.getresponse()
    answer = response.status, response.read().decode(), {name.lower(): value for name, value in response.getheaders()}
    connection.close()
    return answer


class Framework:
    """A framework that is subscribed while the `with` block runs, and torn down after it. It keeps all events."""

    def __init__(self, master: str, *, framework_id: str | None = None, stays: bool = False, **info: object) -> None:
        """`master` is the leader's base URL, `info` is added to the FrameworkInfo. `stays`: do not tear it down."""
        self.address = urlsplit(master).netloc
        self.info = {"user": "root", "name": "contract", "failover_timeout": 30, "checkpoint": True, **info}
        self.id = framework_id
        self.stays = stays
        self.stream_id = ""
        self.headers: dict[str, str] = {}
        self.events: list[Json] = []
        self.ended = False
        self._launched_on: list[Json] = []
        self._arrived = threading.Condition()
        self._connection = HTTPConnection(self.address, timeout=60)
        self._reader = threading.Thread(target=self._read)

    def __enter__(self) -> Self:
        call: Json = {"type": "SUBSCRIBE", "subscribe": {"framework_info": self.info}}
        if self.id:
            call["framework_id"] = {"value": self.id}
            self.info["id"] = {"value": self.id}
        self._connection.request("POST", PATH, json.dumps(call), HEADERS)
        self._response = self._connection.getresponse()
        assert self._response.status == 200, self._response.read()
        self.headers = {name.lower(): value for name, value in self._response.getheaders()}
        self.stream_id = self.headers["mesos-stream-id"]
        self._reader.start()
        with self._arrived:
            assert self._arrived.wait_for(lambda: self.events, PATIENCE)
        if self.events[0]["type"] == "SUBSCRIBED":
            self.id = self.events[0]["subscribed"]["framework_id"]["value"]
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if not self.ended and not self.stays:
            self.call("TEARDOWN")
        self.disconnect()

    def disconnect(self) -> None:
        """Close the connection without a TEARDOWN."""
        if self._connection.sock:
            with contextlib.suppress(OSError):  # closed by the master
                self._connection.sock.shutdown(socket.SHUT_RDWR)
        self._reader.join(timeout=10)
        assert not self._reader.is_alive()
        self._response.close()
        self._connection.close()

    def _read(self) -> None:
        while True:
            try:
                length = self._response.readline()
                record = self._response.read(int(length)) if length else b""
            except OSError, ValueError:
                record = b""
            with self._arrived:
                if record:
                    self.events.append(json.loads(record))
                else:
                    self.ended = True
                self._arrived.notify_all()
            if not record:
                return

    def wait(
        self,
        kind: str,
        matches: Callable[[Json], bool] = lambda content: True,
        *,
        since: int = 0,
        seconds: float = PATIENCE,
    ) -> Json:
        """Wait for an event of this kind that matches, from number `since` on. Return its content."""
        deadline = time.monotonic() + seconds
        with self._arrived:
            while True:
                for event in self.events[since:]:
                    content: Json = event.get(kind.lower(), {})
                    if event["type"] == kind and matches(content):
                        return content
                left = deadline - time.monotonic()
                assert not self.ended, f"the stream ended before {kind}: {self.events[since:]}"
                assert left > 0, f"no such {kind} from {since}: {self.events}"
                self._arrived.wait(left)

    def wait_for_end(self, seconds: float = PATIENCE) -> None:
        """Wait until the master has closed the stream."""
        with self._arrived:
            assert self._arrived.wait_for(lambda: self.ended, seconds)

    def status(self, task_id: str, state: str, *, since: int = 0, seconds: float = PATIENCE) -> Json:
        """Wait until a task is in this state, and return the status. Earlier statuses are acknowledged as well."""
        start = since
        deadline = time.monotonic() + seconds
        while True:
            left = deadline - time.monotonic()
            status: Json = self.wait(
                "UPDATE", lambda u: u["status"]["task_id"]["value"] == task_id, since=start, seconds=max(left, 0.01)
            )["status"]
            start = 1 + next(
                number
                for number, event in enumerate(self.events)
                if number >= start and event.get("update", {}).get("status") is status
            )
            self.acknowledge(status)
            if status["state"] == state:
                return status
            assert status["state"] not in TERMINAL, f"{task_id} ended without being {state}: {status}"

    def acknowledge(self, status: Json) -> None:
        if "uuid" in status:
            self.call("ACKNOWLEDGE", acknowledge={key: status[key] for key in ("agent_id", "task_id", "uuid")})

    def call(self, kind: str, **content: object) -> None:
        """Send a call, which the master must accept."""
        call = {"type": kind, "framework_id": {"value": self.id}, **content}
        status, text, _ = post(self.address, call, Mesos_Stream_Id=self.stream_id)
        assert status == 202, f"{kind}: {status} {text}"

    def offer(self, matches: Callable[[Json], bool] = lambda offer: True, *, since: int = 0) -> Json:
        """Wait for an offer that matches and was not used yet, from event number `since` on."""

        def fits(offer: Json) -> bool:
            return offer["id"] not in self._launched_on and matches(offer)

        offers = self.wait("OFFERS", lambda o: any(map(fits, o.get("offers", ()))), since=since)["offers"]
        return next(filter(fits, offers))

    def launch(self, offer: Json, *tasks: Json, refuse_seconds: float = 0) -> None:
        """Launch tasks, made by `task`, on an offer."""
        self._launched_on.append(offer["id"])
        infos = [{**info, "agent_id": offer["agent_id"]} for info in tasks]
        operations = [{"type": "LAUNCH", "launch": {"task_infos": infos}}]
        filters = {"refuse_seconds": refuse_seconds}
        self.call("ACCEPT", accept={"offer_ids": [offer["id"]], "operations": operations, "filters": filters})


def task(task_id: str, command: str | None, *, ports: tuple[int, ...] = (), **more: object) -> Json:
    """Return a TaskInfo without its agent: a shell command with 0.1 CPUs, 32 MB and these ports."""
    resources: list[Json] = [
        {"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.1}},
        {"name": "mem", "type": "SCALAR", "scalar": {"value": 32}},
    ]
    variables = [{"name": f"PORT{n}", "value": str(port)} for n, port in enumerate(ports)]
    if ports:
        ranges = [{"begin": port, "end": port} for port in ports]
        resources.append({"name": "ports", "type": "RANGES", "ranges": {"range": ranges}})
        variables.append({"name": "PORT", "value": str(ports[0])})
    info: Json = {"name": task_id.partition(".")[0], "task_id": {"value": task_id}, "resources": resources}
    if command is not None:
        info["command"] = {"shell": True, "value": command, "environment": {"variables": variables}}
    return info | more
