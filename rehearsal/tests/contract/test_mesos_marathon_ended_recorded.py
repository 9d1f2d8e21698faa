"""What Mesos and Marathon keep of tasks that have ended, compared with the recordings `ended-*` (see replay.py)."""

import os
import stat
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from rehearsal_support.daemons import Mesos, eventually
from rehearsal_support.marathons import SLEEP, Marathons
from rehearsal_support.programs import is_real
from rehearsal_support.recorded_programs import ENDED_IN_MARATHON, ENDED_IN_MESOS
from rehearsal_support.replay import replaying

from rehearsal.doubles.common.http import Response, Server

Json = dict[str, Any]
ONCE = {**SLEEP, "ports": [], "backoffSeconds": 3600}
"""A task of such an app is not replaced after it has failed or finished."""
AWAIT = "until [ -e go ]; do sleep 0.1; done"
APPS = "/v2/apps?embed=apps.tasks&embed=apps.counts&embed=apps.deployments&embed=apps.lastTaskFailure"
SANDBOXES = {
    "exits.shop": "ended-sandbox-exits",
    "finishes": "ended-sandbox-finishes",
    "scaled": "ended-sandbox-scaled",
    "unfetchable": "ended-sandbox-unfetchable",
    "unhealthy": "ended-sandbox-unhealthy",
}
"""The recording of each sandbox, by the name of its task."""
SOMETIMES = "Failed to synchronize with slave (it's probably exited)"
"""What the process for an executor prints after a failed fetch, unless the slave kills it first."""


@dataclass
class WebServer:
    """A server that answers each request with `status` if its path is /health, and otherwise with 404."""

    port: int = 0
    status: int = 200


@pytest.fixture
def web() -> Iterator[WebServer]:
    web = WebServer()
    with Server(
        ("127.0.0.1", 0), lambda request: Response(web.status if request.path == "/health" else 404, b"", {}), {}
    ) as server:
        web.port = server.server_port
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield web
        server.shutdown()


@pytest.fixture
def usual_umask() -> Iterator[None]:
    """The umask of a systemd unit, on which the modes in a sandbox depend."""
    before = os.umask(0o022)
    yield
    os.umask(before)


@pytest.fixture
def started(usual_umask: None, mesos: Mesos) -> Iterator[Marathons]:
    """A master, a slave and a Marathon."""
    mesos.master("--hostname=127.0.0.1")
    mesos.slave("--hostname=127.0.0.1", resources="cpus:2;mem:1024;disk:4096;ports:[31000-31000]")
    with Marathons(mesos) as marathons:
        marathons.instance("--scale_apps_initial_delay", "3600000")
        mesos.registered(1)
        yield marathons


def count_ended_executors(state: Json) -> int:
    """Count in a slave's state, where a framework is completed while it has no live executor."""
    frameworks = (*state["frameworks"], *state["completed_frameworks"])
    return sum(len(framework["completed_executors"]) for framework in frameworks)


def find_runs(work_dir: Path, task: Json) -> Path:
    (runs,) = work_dir.glob(f"slaves/*/frameworks/*/executors/{task['id']}/runs")
    return runs


def describe_file(path: Path, work_dir: Path) -> Json:
    shown: Json = {"path": str(path.relative_to(work_dir)), "mode": stat.filemode(path.lstat().st_mode)}
    if path.is_symlink():
        shown["target"] = str(path.readlink())
    elif path.is_file():
        shown["lines"] = [line for line in path.read_text(encoding="utf-8").splitlines() if line != SOMETIMES]
    return shown


def read_sandbox(work_dir: Path, task: Json) -> Json:
    """Return the files of a task in the form of an exchange."""
    files = [describe_file(path, work_dir) for path in sorted(find_runs(work_dir, task).rglob("*"))]
    return {"request": {"to": "the disk of the slave"}, "headers": [], "body": {"files": files}}


def end_tasks(started: Marathons, web: WebServer) -> None:
    """End a task of each of five apps. Only that of /unhealthy is replaced."""
    marathon, slave = started.leader(), started.mesos.slaves[0]
    check = {"path": "/health", "port": web.port, "intervalSeconds": 2, "timeoutSeconds": 1}
    apps: dict[str, Json] = {
        "/unhealthy": {"ports": [0], "healthChecks": [{**check, "maxConsecutiveFailures": 1}]},
        "/shop/exits": {"cmd": f"{AWAIT}; echo out; echo err >&2; exit 3"},
        "/finishes": {"cmd": f"{AWAIT}; echo done"},
        "/scaled": {},
    }
    for name, fields in apps.items():
        assert marathon.ask("POST", "/v2/apps", {**ONCE, "id": name, **fields}).ok
    marathon.settle()

    web.status = 503
    for name in ("/shop/exits", "/finishes"):
        (task,) = marathon.tasks(name)
        (find_runs(slave.directory, task) / "latest" / "go").touch()
    assert marathon.ask("PUT", "/v2/apps/scaled", {"instances": 0}).ok
    uris = [f"http://127.0.0.1:{web.port}/missing.tgz"]
    assert marathon.ask("POST", "/v2/apps", {**ONCE, "id": "/unfetchable", "uris": uris}).ok
    eventually(lambda: count_ended_executors(slave.get("/state")) == len(SANDBOXES), "all executors end")

    web.status = 200
    eventually(lambda: marathon.app("/unhealthy")["tasksHealthy"], "the replacement is healthy")


def test_tasks_that_end_in_five_ways(started: Marathons, web: WebServer) -> None:
    end_tasks(started, web)
    marathon, master, slave = started.leader(), started.mesos.leader(), started.mesos.slaves[0]
    private = {
        master.get("/flags")["flags"]["webui_dir"]: "/usr/share/mesos/webui",
        slave.get("/slave(1)/flags")["flags"]["launcher_dir"]: "/usr/libexec/mesos",
        **{str(daemon.directory): "/var/lib/mesos" for daemon in (master, slave)},
        str(slave.directory).replace("/", r"\\/"): r"\\/var\\/lib\\/mesos",  # in the JSON that the fetcher logs
        started.mesos.path: "/mesos",
    }
    with replaying(ENDED_IN_MESOS, real=is_real("slave"), private=private) as replay:
        replay.send("ended-slave-state", slave.url, "GET", "/slave(1)/state", to="slave")
        replay.send("ended-statistics", slave.url, "GET", "/monitor/statistics", to="slave")
        state = replay.send(
            "ended-state", master.url, "GET", "/master/state", until=lambda state: not state["frameworks"][0]["offers"]
        )
        for task in state["frameworks"][0]["completed_tasks"]:
            replay.check(SANDBOXES[task["name"]], read_sandbox(slave.directory, task))
        with replaying(ENDED_IN_MARATHON, real=is_real("marathon")) as of_marathon:
            of_marathon.send("ended-apps", marathon.url, "GET", APPS)
