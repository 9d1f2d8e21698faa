"""The double of Marathon without a cluster: deployments, placement, launches, flags, and its start script."""

import json
import os
import random
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from rehearsal_support.recordings import CONVERSATION, recorded

from rehearsal import rpms
from rehearsal.doubles.common.http import Request, Response
from rehearsal.doubles.marathon import validation, zk
from rehearsal.doubles.marathon.api import Api
from rehearsal.doubles.marathon.apps import Clock, assign_ports, updated
from rehearsal.doubles.marathon.deployments import Deployment, replace, scale
from rehearsal.doubles.marathon.errors import Refused, refuse_invalid
from rehearsal.doubles.marathon.flags import Flags
from rehearsal.doubles.marathon.groups import Root
from rehearsal.doubles.marathon.mesos import Masters
from rehearsal.doubles.marathon.scheduler import Delay, Leadership, Scheduler
from rehearsal.doubles.marathon.tasks import Offer, Task

Json = dict[str, Any]


def make_app(before: Json | None = None, **update: Any) -> Json:
    app = updated(before, "/app", {"cmd": "true", **update})
    refuse_invalid(validation.of_single_app(app))
    assign_ports(app, before, (), 10000, 20000)
    version = Clock().version()
    return {**app, "version": version, "versionInfo": {"lastScalingAt": version, "lastConfigChangeAt": version}}


def make_task(number: int, version: str, *, running: bool = True) -> Task:
    started = "2016-05-31T07:00:00.000Z" if running else None
    staged = f"2016-05-31T06:00:00.{number:03}Z"
    return Task(f"app.{number}", "/app", version, "node1", "S0", {}, [9000 + number], staged, started)


# Upgrades and scaling


@settings(max_examples=60)
@given(
    instances=st.integers(1, 8),
    old=st.integers(0, 12),
    least=st.floats(0, 1),
    over=st.floats(0, 1),
    seed=st.integers(0, 10**6),
)
def test_an_upgrade_stays_within_its_limits_and_ends(
    instances: int, old: int, least: float, over: float, seed: int
) -> None:
    """In any order of the events: either a killed task ends next, or a staged task becomes healthy."""
    chance = random.Random(seed)
    app = make_app(instances=instances, upgradeStrategy={"minimumHealthCapacity": least, "maximumOverCapacity": over})
    tasks = [make_task(number, "2016-01-01T00:00:00.000Z") for number in range(old)]
    needed = -int(-instances * least // 1)
    most = max(old, int(instances * (1 + over)), needed + 1)
    launched = old
    for _ in range(400):
        moves = replace(app, tasks)
        if moves.done:
            break
        for task in moves.kill:
            task.killed_at = 0.0
        for _ in range(moves.launch):
            tasks.append(make_task(launched, app["version"], running=False))
            launched += 1
        serving = sum(task.ready(app) for task in tasks if task.live)
        assert serving >= min(needed, old)
        assert len(tasks) <= most
        killed = [task for task in tasks if not task.live]
        staged = [task for task in tasks if task.live and task.started_at is None]
        if killed and (not staged or chance.random() < 0.5):
            tasks.remove(killed[0])
        elif staged:
            staged[0].started_at = "2016-05-31T07:00:00.000Z"
    assert replace(app, tasks).done
    assert [task.version for task in tasks] == [app["version"]] * instances


def test_scaling_down_kills_condemned_tasks_and_then_the_youngest() -> None:
    app = make_app(instances=2)
    tasks = [make_task(number, app["version"]) for number in range(4)]
    moves = scale(app, tasks, condemned=["app.0"])
    assert [task.id for task in moves.kill] == ["app.0", "app.3"]
    assert (moves.launch, moves.done) == (0, False)


# Definitions

DOCKER = {"image": "a:1"}


@pytest.mark.parametrize(
    ("update", "status", "path"),
    [
        ({"container": {"docker": DOCKER, "volumes": [{"containerPath": "/a", "hostPath": "/b"}]}}, 400, "mode"),
        ({"container": {"docker": DOCKER, "volumes": [{"hostPath": "/b", "mode": "RW"}]}}, 400, "containerPath"),
        ({"container": {"docker": {**DOCKER, "parameters": [{"key": "a"}]}}}, 400, "parameters(0)/value"),
        ({"fetch": [{"extract": False}]}, 400, "/fetch(0)/uri"),
        ({"constraints": [["rack", "LIKE", "["]]}, 422, "/constraints(0)"),
    ],
)
def test_an_app_that_could_not_be_launched_is_refused(update: Json, status: int, path: str) -> None:
    """Otherwise it would end one leader after the other. Source: required fields in Formats.scala of 1.1."""
    with pytest.raises(Refused) as refused:
        make_app(**update)
    assert refused.value.status == status
    assert refused.value.body["details"][0]["path"].endswith(path)


def test_null_means_the_default_in_nested_objects() -> None:
    mapping = {"containerPort": 80, "hostPort": None, "protocol": None}
    docker = {**DOCKER, "network": "BRIDGE", "privileged": None, "parameters": None, "portMappings": [mapping]}
    app = make_app(
        container={"type": None, "volumes": None, "docker": docker},
        healthChecks=[{"protocol": "TCP", "portIndex": None, "timeoutSeconds": None}],
        upgradeStrategy={"minimumHealthCapacity": None, "other": "x"},
    )
    offer = make_offer()
    assert offer.place({**app, "cpus": 0.1, "mem": 16}, [])
    assert offer.launches[0]["container"]["docker"]["port_mappings"][0]["protocol"] == "tcp"
    assert (app["healthChecks"][0]["timeoutSeconds"], app["upgradeStrategy"]["minimumHealthCapacity"]) == (20, 1.0)


def test_versions_are_unique() -> None:
    clock = Clock()
    versions = [clock.version() for _ in range(50)]
    assert sorted(set(versions)) == versions


# The state of a new leader


class Memory(zk.Store):
    """A store in memory."""

    def __init__(self, **values: Json) -> None:
        self.values = {key.replace("_", ":", 1): value for key, value in values.items()}

    def get(self, key: str) -> Json | None:
        return self.values.get(key)

    def put(self, key: str, value: Json) -> None:
        self.values[key] = value

    def remove(self, key: str) -> None:
        self.values.pop(key, None)

    def keys(self, prefix: str) -> list[str]:
        return [key for key in self.values if key.startswith(prefix)]


FLAGS = Flags(["--master", "127.0.0.1:1"], {})


def lead(**stored: Json) -> Scheduler:
    """Return the scheduler of a leader that finds these values in the store."""
    return Scheduler(FLAGS, Memory(**stored), Masters("127.0.0.1:1", 10), "http://m:8080", Mock(Leadership))


def test_a_stored_deployment_overrides_the_stored_apps() -> None:
    """It is written first, so the apps may lack its change."""
    app = make_app(instances=2)
    starting = Deployment.plan(Root("u"), Root("v").with_apps({"/app": app}))
    starting.step = 1
    scheduler = lead(deployment_1=starting.kept(), group_root={"version": "u", "apps": {}})
    assert [(missing["id"], count) for missing, count, _ in scheduler.waiting()] == [("/app", 2)]
    stopping = Deployment.plan(Root("u").with_apps({"/app": app}), Root("v"))
    task = make_task(1, app["version"])
    scheduler = lead(
        deployment_1=stopping.kept(), group_root={"version": "u", "apps": {"/app": app}}, task_1=task.kept()
    )
    assert scheduler.apps == {}
    assert [moves.kill for moves in scheduler._moves().values()] == [(scheduler.tasks["app.1"],)]


def test_tasks_of_a_deleted_app_are_killed() -> None:
    scheduler = lead(task_1=make_task(1, "v").kept())
    assert [moves.kill for moves in scheduler._moves().values()] == [(scheduler.tasks["app.1"],)]


def test_tasks_of_an_app_that_is_changed_to_no_instances_end_at_the_periodic_scaling() -> None:
    app = make_app()
    scheduler = lead(group_root={"version": "u", "apps": {"/app": app}}, task_1=make_task(1, app["version"]).kept())
    with scheduler.lock:
        scheduler.deploy(scheduler.root.with_apps({"/app": {**app, "mem": 17, "instances": 0}}), "/", force=False)
        for _ in range(2):
            scheduler._tick()
        assert (scheduler.deployments, scheduler.tasks["app.1"].live) == ({}, True)
        scheduler._next_scaling = 0.0
        scheduler._tick()
    assert not scheduler.tasks["app.1"].live


def test_inverse_offers_are_ignored() -> None:
    scheduler = lead()
    scheduler._handle(*recorded("operations/scheduler-event-inverse-offers.json"))
    assert not scheduler.stopped
    assert scheduler.tasks == {}


def test_the_delay_after_a_failure_grows_until_it_is_over() -> None:
    """RateLimiterActor of 1.1 removes delays every 10 s: a crash per day must not end in delays of an hour."""
    scheduler = lead(group_root={"version": "u", "apps": {"/app": make_app(), "/other": make_app()}})
    present = time.monotonic()
    scheduler.delays = {"/app": Delay(3600.0, present - 1), "/other": Delay(3600.0, present + 3600)}
    scheduler._tick()
    assert list(scheduler.delays) == ["/other"]
    scheduler.add_failure(make_task(1, "v"), "TASK_FAILED", "")
    assert scheduler.delays["/app"].seconds == 1
    scheduler.delays["/app"].until = present - 1
    scheduler._tick()
    scheduler.add_failure(make_task(2, "v"), "TASK_FAILED", "")
    assert scheduler.delays["/app"].seconds == 1.15


@pytest.mark.parametrize("body", [{"id": 5}, [], [5]])
def test_a_malformed_update_is_refused(body: object) -> None:
    api = Api(lead(), FLAGS, "m:8080")
    answer = api.answer(Request("PUT", "/v2/apps/a", {}, json.dumps(body).encode(), ("client", 1)))
    assert isinstance(answer, Response)
    assert answer.status == 400


# Placement and launches


def make_offer(**attributes: str) -> Offer:
    event = next(entry["event"]["offers"] for entry in CONVERSATION if "offers" in entry.get("event", {}))
    typed = [{"name": name, "type": "TEXT", "text": {"value": value}} for name, value in attributes.items()]
    return Offer({**event["offers"][0], "attributes": typed})


def test_a_docker_task_is_launched_like_the_recorded_one() -> None:
    accept = next(entry["call"]["accept"] for entry in CONVERSATION if "accept" in entry.get("call", {}))
    recorded = accept["operations"][0]["launch"]["task_infos"][2]
    docker = {"image": "t:1", "network": "BRIDGE", "portMappings": [{"containerPort": 8080, "hostPort": 9010}]}
    offer = make_offer()
    assert offer.place(make_app(cmd="sleep 1000", cpus=0.1, mem=32, container={"docker": docker}), [])
    (info,) = offer.launches
    assert info.keys() == recorded.keys()
    for name in ("resources", "agent_id"):
        assert info[name] == recorded[name]
    assert info["discovery"]["ports"] == recorded["discovery"]["ports"]
    assert (info["command"]["shell"], info["command"]["value"]) == (True, "sleep 1000")
    variables = {v["name"]: v["value"] for v in info["command"]["environment"]["variables"]}
    assert {name: variables[name] for name in ("PORT", "PORT_8080", "MARATHON_APP_DOCKER_IMAGE")} == {
        "PORT": "9010",
        "PORT_8080": "9010",
        "MARATHON_APP_DOCKER_IMAGE": "t:1",
    }
    assert info["container"]["docker"].items() >= recorded["container"]["docker"].items()


def test_volumes_parameters_labels_uris_and_user_reach_mesos() -> None:
    docker = {"image": "m:1", "parameters": [{"key": "log-opt", "value": "max-size=1m"}], "forcePullImage": True}
    volumes = [{"containerPath": "/var/lib/mysql", "hostPath": "/opt/mysql", "mode": "RW"}]
    container = {"type": "DOCKER", "docker": docker, "volumes": volumes}
    offer = make_offer()
    assert offer.place(make_app(container=container, labels={"a": "b"}, uris=["http://f/x.tgz"], user="nobody"), [])
    (info,) = offer.launches
    assert info["container"]["volumes"] == [
        {"container_path": "/var/lib/mysql", "host_path": "/opt/mysql", "mode": "RW"}
    ]
    assert info["container"]["docker"]["parameters"] == docker["parameters"]
    assert info["container"]["docker"]["force_pull_image"] is True
    assert "network" not in info["container"]["docker"]
    assert info["labels"] == {"labels": [{"key": "a", "value": "b"}]}
    assert (info["command"]["uris"][0]["value"], info["command"]["user"]) == ("http://f/x.tgz", "nobody")


def test_a_container_without_a_command_runs_that_of_its_image() -> None:
    offer = make_offer()
    app = updated(None, "/app", {"container": {"docker": {"image": "m:1"}}})
    assert offer.place({**app, "version": "v", "ports": []}, [])
    command = offer.launches[0]["command"]
    assert (command["shell"], "value" in command, "arguments" in command) == (False, False, False)


def test_tasks_use_up_an_offer() -> None:
    offer = make_offer()
    app = make_app(cpus=0.9, mem=16)
    placed = [offer.place(app, []) for _ in range(3)]
    assert [task is not None for task in placed] == [True, True, False]
    ports = [port for task in placed if task for port in task.ports]
    assert len(set(ports)) == 2
    assert make_offer().place(make_app(ports=[8600], requirePorts=True), []) is None, "the offer has no port 8600"


@pytest.mark.parametrize(
    ("constraint", "others", "fits"),
    [
        (["rack", "LIKE", "r[12]"], [], True),
        (["rack", "LIKE", "r"], [], False),
        (["rack", "UNLIKE", "r1"], [], False),
        (["floor", "UNLIKE", "1"], [], True),
        (["floor", "LIKE", "1"], [], False),
        (["rack", "UNIQUE"], ["r1"], False),
        (["rack", "UNIQUE"], ["r2"], True),
        (["rack", "CLUSTER"], ["r2"], False),
        (["rack", "CLUSTER", "r1"], [], True),
        (["rack", "GROUP_BY"], ["r1", "r2"], True),
        (["rack", "GROUP_BY"], ["r1", "r1", "r2"], False),
        (["rack", "GROUP_BY", "3"], ["r1", "r2"], False),
    ],
)
def test_constraints_compare_attributes_of_slaves(constraint: list[str], others: list[str], fits: bool) -> None:
    tasks = []
    for number, rack in enumerate(others):
        task = make_task(number, "v")
        task.attributes = {"rack": rack}
        tasks.append(task)
    assert (make_offer(rack="r1").place(make_app(constraints=[constraint]), tasks) is not None) == fits


# The command line


def test_the_command_line_overrides_the_environment_and_the_defaults() -> None:
    environ = {"MARATHON_HTTP_PORT": "8081", "MARATHON_ZK": "zk://e:1/m", "MARATHON_APP_ID": "/x"}
    flags = Flags(["--master", "zk://h:2181/mesos", "--zk=zk://c:1/m", "--disable_ha", "--checkpoint"], environ)
    assert (flags["zk"], flags.number("http_port"), flags["framework_name"]) == ("zk://c:1/m", 8081, "marathon")
    assert flags.seconds("task_launch_timeout") == 300
    assert "ha" not in flags.switches
    assert "checkpoint" in flags.switches


@pytest.mark.parametrize("url", ["localhost:2181/marathon", "zk://host/marathon", "zk://host:2181", "zk://a:1,b/m"])
def test_a_zookeeper_url_needs_hosts_with_ports_and_a_path(url: str) -> None:
    with pytest.raises(ValueError, match=r"Validation failure for 'zk' option|expected host:port"):
        zk.connect(url, 10)


# The start script of Mesosphere's package (bin/marathon-framework)

Start = Callable[..., list[str]]


@pytest.fixture
def start(tmp_path: Path) -> Start:
    """Run the start script with `files` in /etc, and return the words that Marathon gets, and LIBPROCESS_IP."""
    script = (rpms.RECIPES / "marathon" / "marathon-framework").read_text(encoding="utf-8")
    script = script.replace("/etc/", f"{tmp_path}/etc/").replace("! -t 1", "-n ''")
    program = tmp_path / "marathon"
    program.write_text('#!/bin/sh\nprintf "%s\\n" "$@" "LIBPROCESS_IP=$LIBPROCESS_IP"\n')
    program.chmod(0o755)
    script = script.replace("/usr/libexec/marathon-rehearsal/marathon", str(program))

    def run(files: dict[str, str], *words: str) -> list[str]:
        for name, content in files.items():
            file = tmp_path / "etc" / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(content)
        environment = {"PATH": os.environ["PATH"]}
        command = ["bash", "-c", script, "marathon", *words]
        result = subprocess.run(command, capture_output=True, text=True, env=environment, check=True, timeout=30)
        return result.stdout.splitlines()

    return run


def test_files_become_flags_and_mesos_gives_the_missing_ones(start: Start) -> None:
    files = {
        "mesos/zk": "zk://a:2181,b:2181/mesos\n",
        "marathon/conf/hostname": "198.51.100.11\n",
        "marathon/conf/?disable_ha": "",
        "marathon/conf/.hidden": "x",
        "marathon/conf/sub/http_port": "8081\n",
    }
    assert start(files) == [
        *("--disable_ha", "--hostname", "198.51.100.11", "--http_port", "8081"),
        *("--zk", "zk://a:2181,b:2181/marathon", "--master", "zk://a:2181,b:2181/mesos"),
        "LIBPROCESS_IP=",
    ]


def test_files_and_arguments_are_not_replaced_by_those_of_mesos(start: Start) -> None:
    files = {
        "mesos/zk": "zk://a:2181/mesos",
        "marathon/conf/master": "zk://m:2181/mesos",
        "marathon/conf/zk": "zk://z:2181/marathon",
    }
    assert start(files, "--zk", "zk://own:2181/m") == [
        *("--master", "zk://m:2181/mesos", "--zk", "zk://own:2181/m"),
        "LIBPROCESS_IP=",
    ]


def test_variables_become_flags_and_environment(start: Start) -> None:
    defaults = "LIBPROCESS_IP=198.51.100.11\nMARATHON_FRAMEWORK_NAME='two words'\nMARATHON_APP_ID=/x\n"
    files = {"default/marathon": defaults, "mesos/zk": "zk://a:2181/mesos"}
    assert start(files) == [
        *("--framework_name", "two", "words"),
        *("--zk", "zk://a:2181/marathon", "--master", "zk://a:2181/mesos"),
        "LIBPROCESS_IP=198.51.100.11",
    ]


def test_http_can_only_be_turned_off() -> None:
    assert "disable_http" in Flags(["--master", "local", "--disable_http"], {}).switches
    with pytest.raises(SystemExit):
        Flags(["--master", "local", "--http"], {})
