"""The page of an app lists its ended tasks, and shows both logs of each."""

import threading
from pathlib import Path

from rehearsal.waiting import until
from runbook.errors import SecretsUnknown
from runbook.pages.board.app_page import MOST_ENDED, AppPage
from runbook.pages.board.labels import Labels
from runbook.pages.board.state import MesosState
from runbook.services.mesos.model import ClusterState
from runbook.site import Site
from tests.support.doubles.http_server import Loopback
from tests.support.doubles.marathon import FakeMarathon

SITE = """
name: test
hosts: [{{name: node1, address: 127.0.0.1, roles: [zookeeper, mesos_master, mesos_slave, docker, marathon]}}]
zookeeper: {{allow_even: true}}
mesos: {{master: {{allow_even: true}}, slave: {{ports: '[3-4]'}}}}
marathon: {{http_port: {port}}}
open_ports: 1-65535
"""


def test_the_last_ended_tasks_follow_the_live_one_and_have_both_logs() -> None:
    names = [f"shop.{number:08}-1111-11e6-8888-0242ac110002" for number in range(1, MOST_ENDED + 5)]
    ended = [
        {"id": name, "slave_id": "S", "state": "TASK_FAILED", "statuses": [{"timestamp": time}]}
        for time, name in enumerate([*names, "shopping.1", names[0].replace("shop.", "shop.v2.")], 1)
    ]
    slaves = [{"id": "S", "pid": "slave(1)@127.0.0.1:5051"}]
    mesos = MesosState(ClusterState.of({"slaves": slaves, "frameworks": [{"id": "F", "completed_tasks": ended}]}))
    marathon = FakeMarathon()
    marathon.put({"id": "/shop", "cmd": "false"})
    app = marathon.apps["/shop"]
    app["lastTaskFailure"] = {"taskId": names[-1], "host": "127.0.0.1", "state": "TASK_FAILED", "message": "status 1"}

    def read(task, stream, is_requested):
        if task.id == names[-2] and not is_requested:
            raise SecretsUnknown("it cannot be masked")
        return f"{stream}: {task.host}"

    with Loopback(marathon.reply) as server:
        site = Site.parse(SITE.format(port=server.port), Path("test.yml"))
        page = AppPage(site, Labels(), threading.RLock(), lambda: mesos, read, print)
        page.open("/shop")
        try:
            until(lambda: page.tasks._all, seconds=20)
            live, *others = page.tasks._all
            assert [live[0], *(row[0] for row in others)] == [app["tasks"][0]["id"], *names[::-1][:MOST_ENDED]]
            assert others[0][2:] == ("node1", "failed", None, len(names), "status 1")
            page.tasks.handle({"selected": names[-1]})
            until(lambda: page._output.text == "stderr: node1", seconds=20)
            page._stream.value = "stdout"
            until(lambda: page._output.text == "stdout: node1", seconds=20)
            page.tasks.handle({"selected": names[-2]})
            until(lambda: page._output.text == "it cannot be masked", seconds=20)
            page._anyway.click()
            until(lambda: page._output.text.endswith("so they are not masked.\nstderr: node1"), seconds=20)
        finally:
            page.close()
