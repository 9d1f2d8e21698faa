"""Checks of a deployed MySQL, on answers of Marathon, Docker and clients."""

from dataclasses import replace
from datetime import datetime
from typing import Any

import pytest

from runbook.errors import EndpointUnreachable, HostUnreachable, LoginRefused, NotFound, NotReady, RunbookError
from runbook.services.marathon.tables import Task, with_host_names
from runbook.services.mysql import checks
from runbook.services.mysql.checks import ClientAnswer, Placement, ProofRow, agreement, outlived, placed
from runbook.services.mysql.client import MySqlCatalog
from runbook.services.mysql.host import DataHost, MySqlContainer
from tests.support.recorded.docker import CONTAINERS
from tests.support.samples.marathon_answers import task
from tests.support.samples.mysql_site import CONTAINER, site

PLACE = Placement("mysql.1", "node2", "198.51.100.12", 8500, "healthy")
HOST = DataHost(docker=True, image=True, directory="initialised", containers=(CONTAINER,))


# where it runs


def tasks(*answers: dict[str, object]) -> list[Task]:
    """As `placed_tasks` returns them: with the names of hosts."""
    return with_host_names(answers, site())


def test_newest_running_task_is_the_server() -> None:
    old = task(1, app="/mysql", host="198.51.100.12", startedAt="2016-05-31T07:00:00.000Z")
    new = task(2, app="/mysql", host="198.51.100.12")
    staged = task(3, app="/mysql", host="198.51.100.12", startedAt=None)
    place = Placement.of(site(), tasks(new, old, staged))
    assert place == Placement("mysql.2", "node2", "198.51.100.12", 9002, "running")
    server = place.server(site())
    assert (server.host, server.port, server.name) == ("198.51.100.12", 9002, "/mysql")


def test_without_a_running_task_mysql_is_not_ready() -> None:
    with pytest.raises(NotReady, match=r"no task of /mysql runs\n"):
        Placement.of(site(), tasks())
    lost = task(2, app="/mysql", state="TASK_LOST")  # later versions of Marathon list it for a while
    with pytest.raises(NotReady, match=r"no task of /mysql runs: mysql\.1 is staging, mysql\.2 is lost"):
        Placement.of(site(), tasks(task(1, app="/mysql", startedAt=None), lost))


def test_server_runs_where_its_data_is() -> None:
    outcome = placed(site(), PLACE, HOST)
    assert outcome.holds
    assert outcome.text.startswith("container 771b0ba79c3d on node2:8500, running since")
    assert outcome.table is not None
    assert outcome.table.loc[0, "ports by docker ps"] == "8500->3306"


@pytest.mark.parametrize(
    ("place", "container", "text"),
    [
        (replace(PLACE, port=8501), CONTAINER, "Marathon names port 8501, but the container publishes 8500->3306"),
        (replace(PLACE, host="node1"), CONTAINER, "the task runs on node1, but its data is on node2"),
        (PLACE, replace(CONTAINER, running=False, exit_code=1), "container 771b0ba79c3d exited with 1"),
        (replace(PLACE, state="unhealthy"), CONTAINER, "its health check fails"),
        (replace(PLACE, state="running"), CONTAINER, "not known to be healthy"),
    ],
)
def test_wrong_placement_does_not_hold(place: Placement, container: MySqlContainer, text: str) -> None:
    outcome = placed(site(), place, replace(HOST, containers=(container,)))
    assert not outcome.holds
    assert text in outcome.text


def test_placement_requires_the_container_and_its_host() -> None:
    with pytest.raises(NotFound, match=r"no container of the task mysql\.1"):
        placed(site(), PLACE, replace(HOST, containers=()))
    outcome = placed(site(), PLACE, DataHost(problem=HostUnreachable("node2: no route")))
    assert not outcome.holds
    assert not outcome.evaluated


# options of the container

APP: dict[str, Any] = {
    "id": "/mysql",
    "mem": 1024,
    "container": {
        "type": "DOCKER",
        "docker": {"image": "mysql:5.7.13", "network": "BRIDGE", "parameters": [{"key": "env-file", "value": "/x"}]},
        "volumes": [{"containerPath": "/var/lib/mysql", "hostPath": "/opt/mysql", "mode": "RW"}],
    },
}
BINDS = ["/opt/mysql:/var/lib/mysql:rw", f"/var/lib/mesos/slaves/S0/runs/1:{checks.SANDBOX}"]
OF_MESOS = {"Memory": 1 << 30, "MemorySwap": -1, "CpuShares": 512, "NetworkMode": "bridge", "Binds": BINDS}
"""What src/docker/docker.cpp of Mesos 0.28.0 sets."""


def unrequested(app: dict[str, Any] = APP, networks: tuple[str, ...] = ("bridge",), **options: Any) -> Any:
    host = CONTAINERS["paused"]["HostConfig"] | OF_MESOS | options
    inspected = {"HostConfig": host, "NetworkSettings": {"Networks": dict.fromkeys(networks)}}
    return dict(checks.unrequested_options(inspected, app))


def test_container_that_mesos_started_has_no_drift() -> None:
    assert unrequested() == {}
    assert unrequested(CpuQuota=50000, OomKillDisable=None, Dns=None) == {}  # later versions limit by quota


@pytest.mark.parametrize(
    ("options", "drift"),
    [
        ({"Memory": 2 << 30}, {"memory": ("2048 MiB", "1024 MiB")}),
        ({"RestartPolicy": {"Name": "always"}}, {"restart": ("always", "no")}),
        ({"CapAdd": ["SYS_ADMIN"], "PidMode": "host"}, {"cap-add": ("SYS_ADMIN", "-"), "pid": ("host", "-")}),
        ({"Binds": [*BINDS, "/etc:/host"]}, {"volume /etc": ("/host", "-")}),
        ({"NetworkMode": "host"}, {"network": ("host", "-")}),
        ({"networks": ("bridge", "other")}, {"network other": ("connected", "-")}),
    ],
)
def test_options_that_mesos_did_not_set_are_drift(options: dict[str, Any], drift: dict[str, tuple[str, str]]) -> None:
    assert unrequested(**options) == drift


def test_privileged_container_is_drift_unless_the_app_requests_it() -> None:
    assert unrequested(Privileged=True) == {"privileged": ("yes", "-")}
    docker = APP["container"]["docker"] | {"privileged": True, "parameters": [{"key": "cap-add", "value": "SYS_NICE"}]}
    app = APP | {"container": APP["container"] | {"docker": docker}}
    assert unrequested(app, Privileged=True, CapAdd=["SYS_NICE"]) == {}


# whether clients agree

ALL = MySqlCatalog("10.11.6", ("BucketList", "mysql", "sys"), {"mysql": ("user", "db"), "BucketList": ()})
OWN = MySqlCatalog("10.11.6", ("BucketList",), {"BucketList": ()})


def clients(
    root: MySqlCatalog | RunbookError = ALL,
    user: MySqlCatalog | RunbookError = OWN,
    inside: MySqlCatalog | RunbookError = ALL,
) -> list[ClientAnswer]:
    return [
        ClientAnswer("root, from here", "PyMySQL", "root", root),
        ClientAnswer("test, from here", "PyMySQL", "test", user),
        ClientAnswer("root, in the container", "docker exec", "root", inside),
    ]


def test_half_restored_server_is_reported() -> None:
    marked = MySqlCatalog(ALL.version, (*ALL.databases, "runbook_restore_unfinished"), ALL.tables)
    outcome = agreement(site(), clients(inside=marked))
    assert not outcome.holds
    assert "half restored" in outcome.text


def test_clients_that_see_the_same_agree() -> None:
    outcome = agreement(site(), clients())
    assert outcome.holds
    assert outcome.text == "3 clients log in and see BucketList on 10.11.6"
    assert outcome.table is not None
    assert list(outcome.table["BucketList"]) == ["✓ no tables"] * 3


def test_output_in_the_document_does_not_hold() -> None:
    """Its `show databases` lacks BucketList, because of MYSQL_DB."""
    shown = MySqlCatalog("5.7.13", ("information_schema", "mysql", "performance_schema", "sys"), {"mysql": ("user",)})
    outcome = agreement(site(), clients(shown, MySqlCatalog("5.7.13", ("information_schema",)), shown))
    assert not outcome.holds
    assert outcome.final
    assert "BucketList is not visible to root, from here, test, from here" in outcome.text
    assert "MYSQL_DATABASE" in str(outcome.hint)


def test_clients_of_two_servers_do_not_agree() -> None:
    other = replace(ALL, tables={**ALL.tables, "BucketList": ("bucket",)})
    outcome = agreement(site(), clients(inside=other))
    assert not outcome.holds
    assert outcome.text == "clients of root see different data: they may have reached two servers"


def test_refused_password_ends_the_check_with_its_hint() -> None:
    refused = LoginRefused("/mysql, as test: Access denied (1045)", "ALTER USER")
    outcome = agreement(site(), clients(user=refused))
    assert not outcome.holds
    assert outcome.evaluated
    assert outcome.final  # waiting changes no password
    assert (outcome.text, outcome.hint) == ("test, from here: /mysql, as test: Access denied (1045)", "ALTER USER")


def test_agreement_is_not_evaluated_if_no_client_connects() -> None:
    unreachable = EndpointUnreachable("/mysql: Connection refused", "check that it runs")
    assert not agreement(site(), clients(unreachable, unreachable, unreachable)).evaluated
    assert agreement(site(), clients(root=unreachable)).evaluated


# whether the data outlives its container

ROW = ProofRow("20160803T073216Z-lab-1", datetime(2016, 8, 3, 7, 32, 16), "mysql.1")
OLDER = replace(ROW, record="20160802T073216Z-lab-1")
BEFORE = replace(PLACE, port=8290, container="771b0ba79c3d")
AFTER = replace(PLACE, task="mysql.2", port=8291, container="3fcc29f52928")


def test_row_in_the_next_container_proves_durability() -> None:
    outcome = outlived("docker kill 771b0ba79c3d; 4 s later", ROW, BEFORE, AFTER, [OLDER, ROW])
    assert outcome.holds
    assert outcome.text == "docker kill 771b0ba79c3d; 4 s later mysql.2 serves at node2:8291, and the row is present"
    assert outcome.table is not None
    assert list(outcome.table["container"]) == ["771b0ba79c3d", "3fcc29f52928"]
    assert list(outcome.table.iloc[:, 4]) == ["2016-08-03 07:32:16"] * 2


@pytest.mark.parametrize("rows", [[], [OLDER], [replace(ROW, task="mysql.0")]])
def test_lost_row_ends_the_check(rows: list[ProofRow]) -> None:
    outcome = outlived("docker kill", ROW, BEFORE, AFTER, rows)
    assert not outcome.holds
    assert outcome.final
    assert "mysql.volume" in str(outcome.hint)


def test_a_running_task_without_a_health_check_is_placed() -> None:
    assert placed(site(), replace(PLACE, state="running"), HOST, has_health_check=False).holds
