"""Time the frames of an incident on a big cluster: `python -m benchmarks.frames [SLAVES] [TASKS]`.

Another process serves the leader, Marathon and each slave on a loopback address of its own, with answers that are
multiplied from recorded ones. Each time is the CPU time of this process, in all its threads, and the best of five.
The first rows replay the servers' bytes, so they have the decoding, merging and typing alone. The disks are given as
parsed facts: SSH is not measured.
"""

import asyncio
import gc
import json
import multiprocessing
import socket
import tempfile
import time
import uuid
from collections.abc import Callable, Mapping
from functools import partial
from multiprocessing.synchronize import Event
from pathlib import Path
from typing import Any
from unittest import mock

import click
import pandas as pd

from benchmarks import report
from benchmarks.mesos_tables import RECORDED, ROUNDS
from benchmarks.report import Sheet
from runbook.hosts.facts.disks import DiskSpace
from runbook.operations.investigate import readings
from runbook.operations.investigate.chapter import Investigate
from runbook.operations.investigate.frames import tabulate_disks
from runbook.services.common.http.client import Answer, Endpoint
from runbook.services.platform.rules.disks import UsedDisk

APPS = 200
ENDED = 20
"""Every twentieth task has failed: a leader keeps 1000 ended tasks."""
MOUNTS = ("/", "/run", "/var/lib/docker", "/var/lib/mesos")
Answers = Mapping[tuple[str, str], bytes]
"""The body of each answer, by `address:port` and path."""


def read_recorded(name: str) -> Any:
    return json.loads((RECORDED.parent.parent / "nine-chapters" / name).read_bytes())


def build_cluster(slaves: int, tasks: int) -> tuple[str, Answers]:
    """Return the parameter file of a cluster on the loopback, and its answers."""
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        master, marathon = first.getsockname()[1], second.getsockname()[1]
    addresses = [f"127.1.{number // 250}.{number % 250 + 1}" for number in range(slaves)]
    state, own = read_recorded("leader_state.json"), read_recorded("slave_state.json")
    (use,) = read_recorded("slave_statistics.json")
    framework, slave = state["frameworks"][0], state["slaves"][0]
    models = {False: framework["tasks"][0], True: framework["completed_tasks"][1]}
    state["slaves"] = [
        slave | {"id": f"S{number}", "hostname": address, "pid": f"slave(1)@{address}:15051"}
        for number, address in enumerate(addresses)
    ]
    framework["tasks"], framework["completed_tasks"], state["completed_frameworks"] = [], [], []
    state["frameworks"], own["completed_frameworks"] = [framework], []
    apps: list[dict[str, Any]] = [{"id": f"/app{number}", "tasks": []} for number in range(APPS)]
    executors: list[dict[str, list[Any]]] = [{"executors": [], "completed_executors": []} for _ in addresses]
    for number in range(tasks):
        place, app, has_ended = number % slaves, apps[number % APPS], number // slaves % ENDED == ENDED - 1
        name, kind = f"{app['id'][1:]}.{uuid.UUID(int=number)}", "completed_" if has_ended else ""
        task = models[has_ended] | {"id": name, "slave_id": f"S{place}"}
        framework[f"{kind}tasks"].append(task)
        executor = own["frameworks"][0]["executors"][0] | {"id": name, "tasks": [], f"{kind}tasks": [task]}
        executors[place][f"{kind}executors"].append(executor)
        listed = {"host": addresses[place], "slaveId": f"S{place}", "version": "2026-12-27T05:14:18.572Z"}
        if has_ended:
            status = {"taskId": name, "state": "TASK_FAILED", "message": "Command exited with status 1"}
            app["lastTaskFailure"] = listed | status | {"timestamp": listed["version"]}
        else:
            times = dict.fromkeys(("stagedAt", "startedAt"), listed["version"])
            app["tasks"].append(listed | times | {"id": name, "ports": [8401], "healthCheckResults": [{"alive": True}]})
    answers = {
        (f"127.0.0.1:{master}", "/metrics/snapshot"): {"master/elected": 1},
        (f"127.0.0.1:{master}", "/master/state"): state,
        (f"127.0.0.1:{marathon}", "/v2/apps"): {"apps": apps},
    }
    for address, lists in zip(addresses, executors, strict=True):
        answers[f"{address}:15051", "/slave(1)/state"] = own | {"frameworks": [own["frameworks"][0] | lists]}
        uses = [use | {"executor_id": executor["id"]} for executor in lists["executors"]]
        answers[f"{address}:15051", "/monitor/statistics"] = uses
    hosts = [{"name": "master", "address": "127.0.0.1", "roles": ["zookeeper", "mesos_master", "marathon"]}]
    hosts += [{"name": f"node{n}", "address": address, "roles": ["mesos_slave"]} for n, address in enumerate(addresses)]
    mesos = {
        "master": {"port": master, "allow_even": True},
        "slave": {"port": 15051, "containerizers": "mesos", "ports": "[3-4]"},
    }
    site = {"name": "big", "hosts": hosts, "zookeeper": {"allow_even": True}, "mesos": mesos, "open_ports": "1-65535"}
    site["marathon"] = {"http_port": marathon}
    return json.dumps(site), {key: json.dumps(value).encode() for key, value in answers.items()}


def serve(answers: Answers, ready: Event) -> None:
    """Answer GET requests until the process is ended."""

    async def reply(address: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        target = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
        body = answers[address, target.partition("?")[0]]
        writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
        await writer.drain()
        writer.close()

    async def listen() -> None:
        addresses = {address for address, _ in answers}
        servers = [await asyncio.start_server(partial(reply, address), *address.split(":")) for address in addresses]
        ready.set()
        await servers[0].serve_forever()

    asyncio.run(listen())


def measure_cpu(action: Callable[[], pd.DataFrame]) -> tuple[str, str]:
    """Return the rows of a frame, and the least CPU seconds in which it was made."""
    seconds = []
    for _ in range(ROUNDS):
        gc.collect()
        started = time.process_time()
        frame = action()
        seconds.append(time.process_time() - started)
        if frame.attrs.get("unanswered"):
            raise click.ClickException(f"a server did not answer: {frame.attrs['unanswered']}")
    return f"{len(frame):,}", f"{min(seconds):.2f}"


@click.command()
@click.argument("slaves", type=click.IntRange(min=1, max=60_000), default=1_000)
@click.argument("tasks", type=click.IntRange(min=1), default=20_000)
@report.SAVE
def main(slaves: int, tasks: int, save: bool) -> None:
    """Measure the CPU time of tasks(), usage() and disks()."""
    text, answers = build_cluster(slaves, tasks)
    disks = {mount: UsedDisk(DiskSpace(mount, "xfs", 2**40, 2**39, 2**39, 10**6, 10**5)) for mount in MOUNTS}

    def replay(endpoint: Endpoint, _method: str, path: str, **_: object) -> Answer:
        return Answer(path, 200, {}, answers[endpoint.address, path])

    processes = multiprocessing.get_context("spawn")
    ready = processes.Event()
    server = processes.Process(target=serve, args=(answers, ready), daemon=True)
    server.start()
    try:
        if not ready.wait(120):
            raise click.ClickException("the servers did not start: check `ulimit -n`")
        with tempfile.TemporaryDirectory() as directory, mock.patch.object(readings, "SAMPLING", 0):
            (Path(directory) / "big.yml").write_text(text)
            run = Investigate.read(Path(directory) / "big.yml")
            with mock.patch.object(Endpoint, "request", replay):
                rows = [
                    ("tasks(), from bytes", *measure_cpu(run.tasks)),
                    ("usage(), from bytes", *measure_cpu(run.usage)),
                ]
            given = {f"node{number}": disks for number in range(slaves)}
            rows.append(("disks(), from facts", *measure_cpu(lambda: tabulate_disks(given))))
            rows += [("tasks(), with HTTP", *measure_cpu(run.tasks)), ("usage(), with HTTP", *measure_cpu(run.usage))]
    finally:
        server.terminate()
        server.join()
    title = f"{slaves} slaves, {tasks} tasks, {sum(map(len, answers.values())) / 1e6:.0f} MB of JSON"
    sheet = Sheet(title, ("frame", "rows", "seconds of CPU"), rows)
    report.publish("frames", "The frames of an incident", {"pandas": pd.__version__}, [sheet], save=save)


if __name__ == "__main__":
    main()
