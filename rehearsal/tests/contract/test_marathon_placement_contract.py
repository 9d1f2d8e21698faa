"""Where Marathon starts tasks, and what health checks decide."""

from typing import Any

import pytest
import requests
from rehearsal_support.daemons import eventually
from rehearsal_support.marathons import SERVE, SLEEP, Contract, Instance, address, assert_deployed, assert_is, fresh

pytestmark = pytest.mark.long(part="variants")

Json = dict[str, Any]


def test_unique_hosts_get_one_task_each(marathon: Instance, contract: Contract) -> None:
    name = fresh("unique")
    app = marathon.deploy({"id": name, **SLEEP, "instances": 2, "constraints": [["hostname", "UNIQUE"]]})
    assert len({task["host"] for task in app["tasks"]}) == 2
    marathon.ask("PUT", f"/v2/apps{name}", {"instances": 50})

    def waiting() -> int:
        """The number of missing tasks, once every host has one."""
        counts = [item["count"] for item in marathon.get("/v2/queue")["queue"] if item["app"]["id"] == name]
        return counts[0] if counts and (counts[0] < 48 or contract.slaves < 3) else 0

    missing = eventually(waiting, "every other host gets one")
    tasks = marathon.running(name, 50 - missing)  # a task leaves the queue before its app lists it
    assert len({task["host"] for task in tasks}) == len(tasks)


def test_cluster_and_like_choose_hosts(marathon: Instance) -> None:
    host = marathon.deploy({"id": fresh("anywhere"), **SLEEP})["tasks"][0]["host"]
    for constraint in (["hostname", "CLUSTER", host], ["hostname", "LIKE", host.replace(".", "[.]")]):
        app = marathon.deploy({"id": fresh("there"), **SLEEP, "instances": 3, "constraints": [constraint]})
        assert {task["host"] for task in app["tasks"]} == {host}
    app = marathon.deploy({"id": fresh("elsewhere"), **SLEEP, "constraints": [["hostname", "UNLIKE", host]]})
    assert app["tasks"][0]["host"] != host


def test_group_by_spreads_evenly(marathon: Instance) -> None:
    constraint = ["hostname", "GROUP_BY", "2"]
    app = marathon.deploy({"id": fresh("spread"), **SLEEP, "instances": 4, "constraints": [constraint]})
    hosts = [task["host"] for task in app["tasks"]]
    counts = [hosts.count(host) for host in {*hosts}]
    assert len(counts) >= 2
    assert max(counts) - min(counts) <= 1


def test_a_required_port_is_used(marathon: Instance) -> None:
    port = marathon.deploy({"id": fresh("any-port"), **SLEEP})["tasks"][0]["ports"][0]
    port += 1 if port % 100 < 99 else -1
    app = marathon.deploy({"id": fresh("this-port"), **SLEEP, "ports": [port], "requirePorts": True})
    assert app["tasks"][0]["ports"] == [port]


# Health checks


def test_a_deployment_ends_when_the_first_health_check_succeeds(marathon: Instance) -> None:
    checks = [{"protocol": "HTTP", "intervalSeconds": 600}, {"protocol": "TCP", "intervalSeconds": 1}]
    app = marathon.deploy({"id": fresh("healthy"), **SERVE, "healthChecks": checks})
    assert (app["tasksHealthy"], app["tasksUnhealthy"]) == (1, 0)
    assert_is("App", app)
    (task,) = app["tasks"]
    results = task["healthCheckResults"]
    assert [result["alive"] for result in results] == [True]
    assert results[0].keys() >= {"consecutiveFailures", "firstSuccess", "lastSuccess", "lastFailure", "taskId"}


def test_a_task_is_killed_after_one_failure_more_than_allowed(marathon: Instance) -> None:
    """HealthCheckActor compares the number of failures before the last one. The next task starts without a delay."""
    name = fresh("sick")
    check = {"protocol": "HTTP", "path": "/", "gracePeriodSeconds": 20, "intervalSeconds": 1, "timeoutSeconds": 2}
    app = {"id": name, **SERVE, "healthChecks": [{**check, "maxConsecutiveFailures": 2}]}
    (task,) = marathon.deploy({**app, "backoffSeconds": 600, "maxLaunchDelaySeconds": 600})["tasks"]
    requests.post(f"{address(task)}/sick", timeout=5)
    failures: set[int] = set()

    def is_replaced() -> bool:
        tasks = marathon.tasks(name)
        old = [known for known in tasks if known["id"] == task["id"]]
        failures.update(result["consecutiveFailures"] for known in old for result in known["healthCheckResults"])
        return any(known["id"] != task["id"] and known["startedAt"] for known in tasks)

    eventually(is_replaced, "another task runs")
    assert 2 in failures
    assert "health check" in marathon.app(name)["lastTaskFailure"]["message"]


def test_failures_in_the_grace_period_do_not_count(marathon: Instance) -> None:
    name = fresh("unhealthy")
    check = {"protocol": "TCP", "gracePeriodSeconds": 600, "intervalSeconds": 1}
    marathon.ask("POST", "/v2/apps", {"id": name, **SLEEP, "healthChecks": [check]})
    marathon.running(name, 1)
    app = eventually(lambda: (app := marathon.app(name))["tasksUnhealthy"] and app, "the first check is made")
    assert (len(app["deployments"]), app["tasksHealthy"], app["tasksUnhealthy"]) == (1, 0, 1)
    (result,) = app["tasks"][0]["healthCheckResults"]
    assert (result["alive"], result["consecutiveFailures"]) == (False, 0)


@pytest.mark.parametrize(("capacity", "least"), [(1, 2), (0.5, 1)])
def test_a_rolling_upgrade_keeps_enough_healthy_tasks(marathon: Instance, capacity: float, least: int) -> None:
    name = fresh("rolling")
    check = {"protocol": "HTTP", "gracePeriodSeconds": 20, "intervalSeconds": 1, "timeoutSeconds": 2}
    strategy = {"minimumHealthCapacity": capacity, "maximumOverCapacity": 0.5}
    app = {"id": name, **SERVE, "instances": 2, "healthChecks": [check], "upgradeStrategy": strategy}
    before = marathon.deploy(app)
    assert_deployed(marathon.ask("PUT", f"/v2/apps{name}", {"env": {"NEW": "1"}}))
    counts, healthy = [], []

    def is_done() -> bool:
        current = marathon.app(name)
        counts.append(len(current["tasks"]))
        healthy.append(current["tasksHealthy"])
        return bool(current["deployments"] == [])

    eventually(is_done, "the upgrade ends", 60)
    assert min(healthy) >= least
    assert max(counts) <= 3
    after = marathon.running(name, 2)
    assert not {task["id"] for task in before["tasks"]} & {task["id"] for task in after}
