"""The one account of capacity: what Marathon's `ResourceMatcher.scala` counts, and that its users agree."""

from functools import partial
from random import Random
from typing import Any

import pytest

from runbook.operations.drain.placement import DrainForecast, Effect
from runbook.services.marathon.apps.capacity import ClusterCapacity, Shortage
from runbook.services.marathon.apps.room import Room
from runbook.services.marathon.model import MarathonApp
from runbook.services.mesos.model import ClusterState
from runbook.services.mesos.registrations import Registrations
from tests.support.samples.marathon_answers import task

Json = dict[str, Any]
UNIQUE = [["hostname", "UNIQUE"]]
PERSISTENT = {"volumes": [{"containerPath": "db", "mode": "RW", "persistent": {"size": 600}}]}


def slave(number: int, **fields: Any) -> Json:
    resources = {"cpus": 1.0, "mem": 1024.0, "disk": 1000.0, "ports": "[9000-9003]"}
    names = {"id": f"S-node{number}", "hostname": f"node{number}", "pid": f"slave(1)@192.0.2.{number}:5051"}
    return names | {"active": True, "resources": resources} | fields


def capacity(*slaves: Json) -> ClusterCapacity:
    return ClusterCapacity(ClusterState.of({"slaves": slaves}).slaves)


def test_a_task_of_an_earlier_definition_does_not_count_for_constraints() -> None:
    app = {"id": "/hello", "constraints": UNIQUE, "tasks": [task(0)]}
    assert capacity(slave(1)).place(app).hosts(False) == ["node1"]
    changed = app | {"versionInfo": {"lastConfigChangeAt": "2017-01-01T00:00:00.000Z"}}
    assert capacity(slave(1)).place(changed).hosts(True) == ["node1"]


def test_a_persistent_volume_needs_its_disk() -> None:
    (fit,) = capacity(slave(1)).place({"disk": 500, "container": PERSISTENT}).slaves
    assert [(lack.kind, str(lack)) for lack in fit.lacks] == [(Shortage.AMOUNT, "disk: 1100 needed, 1000 of 1000 free")]


def test_a_task_on_a_persistent_volume_ends_before_its_successor_starts() -> None:
    app = {"id": "/hello", "container": PERSISTENT, "residency": {}, "tasks": [task(0)]}
    full = slave(1, used_resources={"cpus": 1, "mem": 128, "disk": 600, "ports": "[9000-9000]"})
    assert str(Room(partial(capacity, full)).take(app, app)) == "fits"


def test_a_restart_frees_only_the_registration_on_which_the_task_runs() -> None:
    app = {"id": "/hello", "instances": 2, "upgradeStrategy": {"minimumHealthCapacity": 0}, "tasks": [task(0)]}
    both = [slave(1, used_resources={"cpus": 1}), slave(1, id="other", used_resources={"cpus": 1})]
    assert "room for 1 of 2" in str(Room(partial(capacity, *both)).take(app, app))


def test_a_slave_with_certain_room_is_preferred() -> None:
    doubtful = slave(1, reserved_resources={"public": {"cpus": 1.0}})
    best = capacity(doubtful, slave(2, used_resources={"mem": 500})).place({"id": "a"}).best
    assert best is not None
    assert (best.slave.hostname, best.fits) == ("node2", True)


@pytest.mark.parametrize(
    "network",
    [
        {"container": {"docker": {"network": "USER", "portMappings": [{"hostPort": 9001}, {"containerPort": 80}]}}},
        {"container": {"docker": {"network": "HOST", "portMappings": [{"hostPort": 9001}]}}, "ports": [0, 0]},
        {"networks": [{"mode": "container"}], "container": {"portMappings": [{"hostPort": 9001}, {}]}},
        {"networks": [{"mode": "host"}], "portDefinitions": [{"port": 9001}], "requirePorts": True},
    ],
)
def test_each_form_of_a_fixed_port_is_read(network: Json) -> None:
    assert MarathonApp.of(network).host_ports == (9001,)


def test_a_pattern_with_a_wildcard_ties_an_app_to_no_host() -> None:
    patterns = ("node1", r"db\.test", "node.", "node1|node2")
    apps = [MarathonApp.of({"constraints": [["hostname", "LIKE", pattern]]}) for pattern in patterns]
    assert [app.tied_to for app in apps] == ["node1", "db.test", "", ""]


def drawn(random: Random) -> tuple[list[Json], Json]:
    """Return slaves, and an app with all its tasks on the first, which is in a rack of its own."""
    slaves = [slave(1, attributes={"rack": "r0"})]
    for number in range(2, random.randint(3, 6)):
        used = {"cpus": random.randint(0, 10) / 10, "mem": random.choice([0, 512.3, 927.7])}
        used_ports = {"ports": f"[9000-{random.randint(9000, 9003)}]"} if random.random() < 0.5 else {}
        fields = {"attributes": {"rack": random.choice(["r1", "r2"])}, "active": random.random() < 0.9}
        slaves.append(slave(number, used_resources=used | used_ports, **fields))
    instances = random.randint(1, 6)
    app = {
        "id": "/hello",
        "instances": instances,
        "cpus": random.choice([0.1, 0.2, 0.3]),
        "mem": random.choice([32.1, 256]),
        "ports": random.choice([[], [0], [9002], [9003, 0]]),
        "requirePorts": True,
        "constraints": random.choice([[], UNIQUE, [["rack", "MAX_PER", "2"]], [["rack", "LIKE", "r1"]]]),
        "tasks": [task(number) for number in range(instances)],
    }
    return slaves, app


def test_a_deployment_and_a_drain_agree_on_drawn_clusters() -> None:
    """A drain moves as many tasks as a deployment of the same app can start on the other slaves."""
    verdicts = set()
    for seed in range(300):
        slaves, app = drawn(Random(seed))
        registrations = Registrations.of({"node1": "192.0.2.1:5051"}, {"slaves": slaves, "frameworks": []})
        moves = DrainForecast(registrations, [app], app["tasks"]).drain("node1")
        moved = sum(move.effect is Effect.MOVES for move in moves)
        expected = "fits" if moved == app["instances"] else f"DOES NOT FIT: room for {moved} of"
        assert str(Room(partial(capacity, *slaves[1:])).take(app)).startswith(expected), seed
        verdicts.add((moved > 0, moved == app["instances"]))
    assert verdicts == {(False, False), (True, False), (True, True)}


def test_a_task_with_a_null_state_or_an_empty_result_may_run() -> None:
    (listed,) = MarathonApp.of({"tasks": [task(0) | {"state": None, "healthCheckResults": [{"taskId": "t"}]}]}).tasks
    assert (listed.is_instance, listed.may_run, listed.state) == (True, True, "unhealthy")


def test_a_drain_names_a_task_that_marathon_lists_without_its_slave() -> None:
    listed = task(0) | {"slaveId": None}
    container = {"volumes": [{"host_path": "/opt/db", "container_path": "/db", "mode": "RW"}]}
    in_mesos = {"id": listed["id"], "slave_id": "S-node1", "state": "TASK_RUNNING", "container": container}
    state = {"slaves": [slave(1), slave(2)], "frameworks": [{"id": "F", "name": "marathon", "tasks": [in_mesos]}]}
    forecast = DrainForecast(Registrations.of({"node1": "192.0.2.1:5051"}, state), [{"id": "/hello"}], [listed])
    moves = forecast.drain("node1")
    assert [(move.task, move.effect, move.data) for move in moves] == [(listed["id"], Effect.STOPS, ("/opt/db",))]
