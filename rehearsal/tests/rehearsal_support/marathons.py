"""Instances of Marathon as processes on the loopback interface, and requests to a Marathon."""

import json
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import requests
from jsonschema import Draft7Validator
from kazoo.client import KazooClient

from rehearsal_support import programs
from rehearsal_support.daemons import TASK_PORTS, TIMEOUT, Mesos, eventually, free_port
from rehearsal_support.recordings import PAYLOADS

Json = dict[str, Any]
SCHEMAS = PAYLOADS / "marathon" / "1.1.1" / "schema"
SERVER = """exec python3 -S -c '
import json, os
from http.server import BaseHTTPRequestHandler, HTTPServer
class Answer(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(500 if self.path == "/" and os.path.exists("sick") else 200)
        self.end_headers()
        self.wfile.write(json.dumps({**os.environ, "pid": os.getpid()}).encode())
    def do_POST(self):
        open("sick", "w").close()
        self.do_GET()
HTTPServer(("", int(os.environ["PORT"])), Answer).serve_forever()
'"""
"""A command with an HTTP server on $PORT. It answers with its environment and pid as JSON; after a POST, with 500."""

SLEEP = {"cmd": "exec sleep 1000", "cpus": 0.01, "mem": 16}
SERVE = {"cmd": SERVER, "cpus": 0.01, "mem": 16}


class Instance:
    """An instance of Marathon at a base URL."""

    def __init__(self, url: str) -> None:
        self.url = url.rstrip("/")

    def ask(self, method: str, path: str, body: object = None, **query: str) -> requests.Response:
        data = body if isinstance(body, str | bytes | None) else json.dumps(body)
        headers = {"Content-Type": "application/json", "Accept": "application/json"}
        return requests.request(method, self.url + path, params=query, data=data, headers=headers, timeout=20)

    def get(self, path: str, **query: str) -> Any:
        answer = self.ask("GET", path, **query)
        assert answer.status_code == 200, f"{path}: {answer.status_code} {answer.text}"
        return answer.json()

    def app(self, app_id: str) -> Json:
        app: Json = self.get(f"/v2/apps/{app_id.lstrip('/')}")["app"]
        return app

    def tasks(self, app_id: str) -> list[Json]:
        tasks: list[Json] = self.app(app_id)["tasks"]
        return tasks

    def ids(self, app_id: str) -> set[str]:
        """Return the ids of an app's tasks."""
        return {task["id"] for task in self.tasks(app_id)}

    def running(self, app_id: str, count: int, seconds: float = TIMEOUT) -> list[Json]:
        """Wait until exactly `count` tasks of the app exist and all of them run."""
        tasks: list[Json] = []

        def find() -> bool:
            tasks[:] = self.tasks(app_id)
            return len(tasks) == count and all(task["startedAt"] for task in tasks)

        eventually(find, f"{count} tasks of {app_id} run", seconds)
        return tasks

    def settle(self, seconds: float = TIMEOUT) -> None:
        """Wait until no deployment is running."""
        eventually(lambda: self.get("/v2/deployments") == [], "all deployments end", seconds)

    def deploy(self, app: Json, seconds: float = TIMEOUT) -> Json:
        """Create an app, wait for the end of its deployment, and return it."""
        answer = self.ask("POST", "/v2/apps", app)
        assert answer.status_code == 201, answer.text
        self.settle(seconds)
        return self.app(app["id"])

    @contextmanager
    def events(self, *kinds: str) -> Iterator[Iterator[Json]]:
        """Yield the events from now on, of these kinds or all. Marathon 1.1.1 does not filter them itself."""
        headers = {"Accept": "text/event-stream"}
        with requests.get(f"{self.url}/v2/events", headers=headers, stream=True, timeout=TIMEOUT) as answer:
            assert answer.status_code == 200, answer.text
            lines = answer.iter_lines(chunk_size=1, decode_unicode=True)
            events = (json.loads(line.removeprefix("data:")) for line in lines if line.startswith("data:"))
            yield (event for event in events if not kinds or event["eventType"] in kinds)


class Process(Instance):
    """An instance that a test has started: a double, or a real one (programs.py)."""

    def __init__(self, directory: Path, zk: str, master: str, flags: tuple[str, ...]) -> None:
        given = dict(zip(flags[::2], flags[1::2], strict=True))
        self.port = int(given.pop("--http_port", free_port()))
        super().__init__(f"http://127.0.0.1:{self.port}")
        self.log = directory / f"marathon-{self.port}.log"
        self.flags = [
            *("--hostname", "127.0.0.1", "--http_port", str(self.port), "--zk", zk, "--master", master),
            *("--http_address", "127.0.0.1"),
            *("--zk_session_timeout", "4000", "--min_revive_offers_interval", "250"),
            *(word for pair in given.items() for word in pair),
        ]
        self.process: subprocess.Popen[bytes] | None = None

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    def start(self) -> Self:
        self.process = programs.start("marathon", self.flags, self.log)
        return self

    def knows_a_leader(self) -> Self:
        """Wait until it answers with anything but 503."""
        eventually(lambda: self.ask("GET", "/ping").status_code != 503, "it knows a leader")
        return self

    def stop(self, number: int = signal.SIGKILL) -> int | None:
        """Send a signal, and return the exit status."""
        if self.process is None:
            return None
        self.process.send_signal(number)
        return self.process.wait(TIMEOUT)


class Marathons:
    """The instances of a test over a Mesos, with their own path in ZooKeeper."""

    def __init__(self, mesos: Mesos) -> None:
        self.mesos = mesos
        self.zk = mesos.zk.removesuffix("/mesos") + "/marathon"
        self.instances: list[Process] = []

    def instance(self, *flags: str, zk: str | None = None) -> Process:
        self.instances.append(Process(self.mesos.directory, zk or self.zk, self.mesos.zk, flags))
        return self.instances[-1].start()

    def leader(self) -> Process:
        """Wait for an instance that leads and is connected to Mesos."""

        def find() -> Process | None:
            for instance in self.instances:
                if instance.process and instance.process.poll() is None:
                    answer = instance.ask("GET", "/v2/info")
                    if answer.ok and answer.json()["frameworkId"]:
                        leader = answer.json()["leader"]
                        return next((instance for instance in self.instances if instance.address == leader), None)
            return None

        return eventually(find, "an instance leads")

    def standby(self) -> Process:
        """Wait for an instance that passes requests on to the leader."""
        leader = self.leader()
        standby = next(instance for instance in self.instances if instance is not leader)
        eventually(lambda: leader.address in standby.ask("GET", "/v2/leader").text, "the standby names the leader")
        return standby

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for instance in self.instances:
            status = instance.stop()
            output = instance.log.read_text(encoding="utf-8", errors="replace")
            print(f"{instance.address} ended with {status}:\n{output[-3000:]}")  # pytest shows it after a failure


@contextmanager
def zookeeper(marathons: Marathons) -> Iterator[tuple[KazooClient, str]]:
    """Yield a client, and the path of this Marathon."""
    client = KazooClient(marathons.mesos.zookeeper)
    client.start()
    try:
        yield client, marathons.zk.partition(marathons.mesos.zookeeper)[2]
    finally:
        client.stop()
        client.close()


@contextmanager
def elected(marathons: Marathons, data: str) -> Iterator[None]:
    """Stand for election with this address, before all instances."""
    with zookeeper(marathons) as (client, path):
        client.create(f"{path}/leader/member_", data.encode(), ephemeral=True, sequence=True, makepath=True)
        yield


def assert_is(kind: str, *answers: Any) -> None:
    """Check answers against a recorded schema of Marathon 1.1.1 (`App`, `Task`, …)."""
    schema = json.loads((SCHEMAS / f"{kind}.json").read_text(encoding="utf-8"))
    validator = Draft7Validator(schema)
    errors = [f"{error.json_path}: {error.message}" for answer in answers for error in validator.iter_errors(answer)]
    assert errors == []


def assert_deployed(answer: requests.Response, status: int = 200) -> Json:
    """Check the answer to a request that starts a deployment, and return it."""
    assert answer.status_code == status, answer.text
    deployed: Json = answer.json()
    assert deployed.keys() == {"version", "deploymentId"}
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{3})?Z", deployed["version"])
    assert re.fullmatch(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", deployed["deploymentId"])
    return deployed


def address(task: Json) -> str:
    """Return the URL of a task of `SERVE`."""
    return f"http://{task['host']}:{task['ports'][0]}"


def fresh(name: str) -> str:
    """Return the id of an app that does not exist yet."""
    return f"/contract-{time.time_ns()}-{name}"


@contextmanager
def over_mesos(zookeeper: str, directory: Path, slaves: int, masters: int = 1) -> Iterator[Marathons]:
    """Start masters and slaves. No Marathon is started yet."""
    with Mesos(zookeeper, directory) as mesos:
        for _ in range(masters):
            mesos.master(quorum=masters // 2 + 1)
        for number in range(1, slaves + 1):
            first = TASK_PORTS + 100 * number
            mesos.slave(
                f"--hostname=127.0.0.{number}",
                f"--attributes=rack:r{number % 2}",
                resources=f"cpus:1;mem:512;ports:[{first}-{first + 99}]",
            )
        mesos.registered(slaves)
        with Marathons(mesos) as marathons:
            yield marathons


@dataclass(frozen=True)
class Contract:
    """The Marathon under test: its leader, a standby if there is one, and the least number of its slaves."""

    leader: Instance
    standby: Instance | None
    slaves: int
