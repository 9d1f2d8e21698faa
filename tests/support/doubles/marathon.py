"""A Marathon on the loopback that stores apps and starts their tasks at once, and a site that uses it."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from runbook.site import Site
from tests.support.doubles.http_server import Loopback, Piece, Request, answer
from tests.support.samples.marathon_answers import LOCKED, VERSION, in_11, task

Json = dict[str, Any]


class FakeMarathon:
    """A Marathon with these `apps` by id.

    `runs`: whether tasks of deployed apps start. `locked`: answer every change with 409. `elections`: how many requests
    for the leader are answered with 404. `deployments`: those that run. `asked`: the requests so far.
    `versions`: the earlier definitions of each app, by version. `killing`: how many changes are answered with the 409
    that has no deployment. `sent`: the bodies of the changes so far.
    """

    def __init__(self) -> None:
        self.apps: dict[str, Json] = {}
        self.versions: dict[str, dict[str, Json]] = {}
        self.runs = True
        self.locked = False
        self.killing = 0
        self.elections = 0
        self.sent: list[Json] = []
        self.deployments: list[Json] = []
        self.asked: list[str] = []
        self.info: Json = {"version": "1.1.1", "leader": "m:8080", "frameworkId": "F", "elected": True}

    def put(self, app: Json) -> None:
        """Store an app in the form in which Marathon 1.1 answers it, with its tasks."""
        name = "/" + app["id"].strip("/")
        count = app.get("instances", 1)
        tasks = [task(number, app=name, host="127.0.0.1") for number in range(count if self.runs else 0)]
        self.apps[name] = in_11(app, instances=count, tasks=tasks, tasksRunning=len(tasks))

    def reply(self, request: Request) -> Iterator[Piece]:
        path, _, query = request.target.partition("?")
        self.asked.append(f"{request.method} {path}{f'?{query}' if request.method != 'GET' and query else ''}")
        if request.method == "PUT" and "force=true" in query and not self.locked:
            self._cancel_deployments(path.removeprefix("/v2/apps"))
        yield self._answer(request.method, path, json.loads(request.body) if request.body else {})

    def _cancel_deployments(self, name: str) -> None:
        self.deployments = [item for item in self.deployments if name not in item["affectedApps"]]
        if name in self.apps:
            self.apps[name]["deployments"] = []

    def _answer(self, method: str, path: str, body: Json) -> bytes:
        name = path.removeprefix("/v2/apps").removesuffix("/tasks")
        changed = {"version": VERSION, "deploymentId": "d1"}
        if method != "GET" and self.locked:
            return answer(409, LOCKED)
        if method != "GET" and self.killing:
            self.killing -= 1
            return answer(409, {**LOCKED, "deployments": []})
        self.sent += [body] if method != "GET" else []
        group = path.removeprefix("/v2/groups")
        match method, path:
            case "GET", _ if path.startswith("/v2/groups/"):
                return answer(200, {"apps": [app for key, app in self.apps.items() if key.rpartition("/")[0] == group]})
            case "PUT", _ if path.startswith("/v2/groups/"):
                for app in body["apps"]:
                    self.put(app)
                return answer(200, changed)
            case "GET", "/v2/info":
                return answer(200, self.info)
            case "GET", "/v2/leader":
                self.elections -= 1
                leaderless = answer(404, {"message": "There is no leader"})
                return leaderless if self.elections >= 0 else answer(200, {"leader": self.info["leader"]})
            case "DELETE", "/v2/leader":  # the next leader receives offers
                self.runs = True
                for app in list(self.apps.values()):
                    self.put(app)
                return answer(200, {"message": "Leadership abdicated"})
            case "GET", "/v2/deployments":
                return answer(200, self.deployments)
            case "DELETE", _ if path.startswith("/v2/deployments/"):
                for name in self.apps:
                    self._cancel_deployments(name)
                self.deployments = []
                return answer(200, changed)
            case "POST", "/v2/tasks/delete":  # with scale=true
                for app in self.apps.values():
                    left = [item for item in app["tasks"] if item["id"] not in body["ids"]]
                    app |= {"instances": app["instances"] - len(app["tasks"]) + len(left), "tasks": left}
                return answer(200, changed)
            case "GET", "/v2/queue":
                return answer(200, {"queue": []})
            case "GET", "/v2/apps":
                return answer(200, {"apps": list(self.apps.values())})
            case "GET", "/v2/tasks":
                return answer(200, {"tasks": [item for app in self.apps.values() for item in app["tasks"]]})
            case "POST", "/v2/apps":
                self.put(body)
                return answer(201, {**self.apps[body["id"]], "deployments": [{"id": "d1"}]})
        app, history, version = name.partition("/versions")
        if history and app in self.versions:
            return answer(200, self.versions[app][version[1:]] if version else {"versions": list(self.versions[app])})
        name, _, task = name.partition("/tasks/")
        name = name.removesuffix("/restart") if method == "POST" else name
        if name not in self.apps:
            return answer(404, {"message": f"App '{name}' does not exist"})
        match method:
            case "GET" if path.endswith("/tasks"):
                return answer(200, {"tasks": self.apps[name]["tasks"]})
            case "GET":
                return answer(200, {"app": self.apps[name]})
            case "DELETE" if task:
                self.apps[name]["tasks"] = [item for item in self.apps[name]["tasks"] if item["id"] != task]
            case "POST":
                self.put(self.apps[name])
            case "DELETE":
                del self.apps[name]
            case _:
                kept = {
                    name: value for name, value in self.apps[name].items() if name not in ("tasks", "portDefinitions")
                }
                self.put({**kept, **body, "id": name})
        return answer(200, changed)


@contextmanager
def marathon_site() -> Iterator[tuple[Site, FakeMarathon]]:
    """Start a fake Marathon, and yield a site of one host with it. The masters of the site do not answer."""
    fake = FakeMarathon()
    with Loopback(fake.reply) as server:
        yield site_of(server.port), fake


def site_of(port: int) -> Site:
    """Return a site of one host, `node1`, at 127.0.0.1, with Marathon at this port."""
    return Site.parse(parameters(port), Path("test.yml"))


DRILLS = "improvements: {drills: true}\n"
"""A line for `parameters` that requests the drills."""


def parameters(port: int) -> str:
    """Return the parameters of the site."""
    roles = "[zookeeper, mesos_master, mesos_slave, docker, marathon]"
    text = [
        "name: test",
        f"hosts: [{{name: node1, address: 127.0.0.1, roles: {roles}}}]",
        "zookeeper: {allow_even: true, client_port: 1}",
        "mesos: {master: {allow_even: true, port: 2}, slave: {ports: '[3-4]'}}",
        "open_ports: 1-65535",
        f"marathon: {{http_port: {port}}}",
    ]
    return "\n".join([*text, ""])
