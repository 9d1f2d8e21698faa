"""The correction of a stuck app leaves Marathon no choice between the tasks that serve and those that do not."""

import pytest

from runbook.pages.board.actions import RollBack
from runbook.services.marathon.apps.deployments import DeployedApp
from runbook.services.marathon.apps.unserving import list_unserving
from runbook.services.marathon.client import Marathon
from tests.support.doubles.http_server import Loopback
from tests.support.doubles.marathon import FakeMarathon, site_of
from tests.support.samples.marathon_answers import VERSION, task

STUCK = "2030-01-01T00:00:00.000Z"
APP = {"id": "/web", "cpus": 0.1, "mem": 16, "healthChecks": [{"protocol": "HTTP", "path": "/"}]}
DEPLOYMENT = {"id": "d0", "version": STUCK, "affectedApps": ["/web"], "currentActions": []}


class Stuck(FakeMarathon):
    """`met` has the versions of the tasks that ran when the new definition arrived."""

    def __init__(self, app, serving, failing):
        super().__init__()
        self.put({**app, "cmd": "good"})
        self.versions["/web"] = {VERSION: {**self.apps["/web"], "tasks": []}}
        self.put({**app, "cmd": "mistyped"})
        kinds = [(VERSION, True)] * serving + [(STUCK, False)] * failing
        tasks = [
            task(number, app="/web", host="127.0.0.1", version=version, healthCheckResults=[{"alive": is_alive}])
            for number, (version, is_alive) in enumerate(kinds)
        ]
        self.apps["/web"] |= {"tasks": tasks, "version": STUCK, "deployments": [{"id": "d0"}]}
        self.versions["/web"][STUCK] = self.apps["/web"]
        self.deployments = [DEPLOYMENT]

    def reply(self, request):
        if request.method == "PUT":
            self.met = [item["version"] for item in self.apps["/web"]["tasks"]]
        return super().reply(request)


@pytest.mark.parametrize("keep_instances", [False, True])
@pytest.mark.parametrize(
    ("instances", "capacity", "serving", "failing", "met"),
    [
        (2, 1, 2, 2, [VERSION] * 2),
        (4, 0.5, 2, 2, [VERSION] * 2),
        (4, 0.5, 2, 3, [VERSION] * 2),
        (2, 1, 0, 2, [STUCK] * 2),
    ],
)
def test_only_serving_tasks_meet_the_correction(instances, capacity, serving, failing, met, keep_instances):
    app = APP | {"instances": instances, "upgradeStrategy": {"minimumHealthCapacity": capacity}}
    fake = Stuck(app, serving, failing)
    with Loopback(fake.reply) as server, Marathon.of(site := site_of(server.port)) as marathon:
        step = DeployedApp(site, {**app, "cmd": "corrected"}, gated=True, keep_instances=keep_instances)
        step.apply(marathon, step.plan(step.read(marathon)))
    assert fake.met == met
    assert (fake.apps["/web"]["cmd"], fake.apps["/web"]["instances"]) == ("corrected", instances)


def test_a_rollback_on_the_board_spares_them_too():
    fake = Stuck(APP | {"instances": 2}, 2, 2)
    with Loopback(fake.reply) as server, Marathon.of(site := site_of(server.port)) as marathon:
        step = RollBack(site, "d0")
        step.apply(marathon, step.plan(step.read(marathon)))
    assert (fake.met, fake.sent[-1]) == ([VERSION] * 2, {"version": VERSION})


def test_without_a_health_check_every_running_task_serves():
    tasks = [task(number, app="/web", version=version) for number, version in enumerate([VERSION] * 2 + [STUCK] * 6)]
    current = {"id": "/web", "instances": 10, "tasks": [item | {"healthCheckResults": []} for item in tasks]}
    assert list_unserving(current, {"id": "/web", "instances": 6, "mem": 64}, [DEPLOYMENT]) == []
