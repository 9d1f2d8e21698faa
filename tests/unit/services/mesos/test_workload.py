"""The executors and containers on a host. What cannot be listed never counts as no tasks."""

import pytest

from runbook.errors import StepFailed
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import InspectedContainer, RunningContainers
from runbook.hosts.facts.processes import Environments
from runbook.hosts.facts.system import ReaderId
from runbook.hosts.facts.units import Unit
from runbook.services.mesos.slave.reset import EndSlaveTasks
from runbook.services.mesos.workload import MesosWorkload
from tests.support.models.mesos import HUNG, MesosHost

STOPPED = {RunningContainers: Unknown("Cannot connect to the Docker daemon")}


@pytest.mark.parametrize(
    "host",
    [
        MesosHost().contain("web", "nginx"),
        MesosHost(given={RunningContainers: None}),
        MesosHost(given=STOPPED).unit("docker"),
        MesosHost(given={InspectedContainer: None}).contain("mesos-a-S0.c1", "removed"),
    ],
)
def test_a_host_without_tasks_is_empty(host: MesosHost) -> None:
    workload = MesosWorkload.read(host.facts())
    assert (workload.running(), workload.empty().holds) == ((), True)


@pytest.mark.parametrize(
    "host",
    [
        MesosHost().hang_docker(),
        MesosHost(given=STOPPED).unit("docker", active="activating"),
        MesosHost(given=STOPPED).unit("docker").run(5, "mysqld", environment={"MESOS_CONTAINER_NAME": "mesos-c1"}),
        MesosHost(given={InspectedContainer: HUNG}).contain("mesos-c1", "mysql"),
        MesosHost(given={ReaderId: 1000}),
    ],
)
def test_an_incomplete_list_is_not_empty(host: MesosHost) -> None:
    workload = MesosWorkload.read(host.facts())
    assert (workload.running("a-S0"), workload.empty().holds) == (("tasks that cannot be listed",), False)
    with pytest.raises(StepFailed, match="could not"):
        host.plan(EndSlaveTasks(("/var/lib/mesos",)))


@pytest.mark.parametrize("given", [{Environments: Unknown("failed")}, {**STOPPED, Unit: Unknown("failed")}])
def test_unknown_processes_or_units_are_an_error(given: dict[object, object]) -> None:
    with pytest.raises(StepFailed, match="failed"):
        MesosWorkload.read(MesosHost(given=given).facts())


def test_a_container_that_cannot_be_inspected_may_have_data() -> None:
    host = MesosHost(given={InspectedContainer: HUNG}).contain("mesos-c1", "mysql").execute(5, "a-S0", "db.1")
    assert MesosWorkload.read(host.facts()).running() == ("db.1 with data in volumes that are unknown",)


def test_no_secret_of_a_task_is_kept() -> None:
    variables = {"MESOS_SLAVE_ID": "a-S0", "DSN": "workload-9"}
    host = MesosHost().run(5, "mysql", "--password=workload-9", environment=variables)
    workload = MesosWorkload.read(host.facts())
    assert workload.empty().text == "the host still runs process 5 mysql"
    assert "workload-9" not in repr(workload)
