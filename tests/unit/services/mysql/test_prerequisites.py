"""Prerequisites of MySQL (6.3), judged on recorded answers of Mesos 0.28.0."""

import copy
from dataclasses import replace
from functools import cache
from typing import Any

import pytest

from runbook.errors import EndpointUnreachable, HostUnreachable
from runbook.services.mysql.host import DataHost, MySqlContainer
from runbook.services.mysql.places import DataPlace, DataPlaces
from runbook.services.mysql.prerequisites import Prerequisites
from runbook.services.mysql.steps import mysql_app
from runbook.services.versions.table import Component
from runbook.site import MySqlParameters, Site
from runbook.views.findings import Severity
from tests.support.recorded.mesos import payload
from tests.support.samples.capacity import capacity_of
from tests.support.samples.marathon_answers import in_11, task
from tests.support.samples.mysql_site import CONTAINER, site

ADDRESS = "198.51.100.12"
FLAGS = {"containerizers": "docker,mesos", "docker_stop_timeout": "30secs"}
EMPTY = DataHost(docker=True, image=True, directory="empty")
INITIALISED = replace(EMPTY, directory="initialised", database=True, written_by=(Component.MYSQL, "5.7.13"))
SITE = site()


@cache
def state() -> Any:
    return payload("one-node/master_state.json")


def slaves(hostname: str = ADDRESS, used: Any = None, **resources: Any) -> Any:
    """The recorded slave on the data's host with these resources, of which `used` are taken."""
    changed = copy.deepcopy(state())
    (slave,) = changed["slaves"]
    slave["hostname"] = hostname
    slave["resources"] = {"cpus": 2, "mem": 4096, "disk": 9999, "ports": "[8401-8599, 8601-9100]", **resources}
    slave["used_resources"] = {"cpus": 0, "mem": 0, "disk": 0, **(used or {})}
    return capacity_of(changed)


def with_mysql(**fields: Any) -> Site:
    """The site with values that a parameter file may not have."""
    return SITE.model_copy(update={"mysql": SITE.mysql.model_copy(update=fields)})


def before(**fields: Any) -> Prerequisites:
    """The cluster before the first deployment, with every prerequisite met."""
    table = fields.pop("slaves", slaves())
    return replace(Prerequisites(SITE, EMPTY, None if table is None else table, FLAGS, ()), **fields)


def deployed(**fields: Any) -> Prerequisites:
    """The cluster with the app deployed and its server running, which uses nearly all resources of the slave."""
    full = slaves(used={"cpus": 1.9, "mem": 3996, "ports": "[8500-8500, 8601-9100]"})
    running = task(1, app="/mysql", host=ADDRESS, slaveId=state()["slaves"][0]["id"], ports=[8500])
    app = in_11(mysql_app(SITE), tasks=[running])
    return before(**{"host": replace(INITIALISED, containers=(CONTAINER,)), "slaves": full, "apps": [app], **fields})


def judge(prerequisites: Prerequisites, name: str) -> tuple[Severity, str, str]:
    """Severity, text and hint of one prerequisite."""
    (finding,) = (finding for finding in prerequisites.findings() if finding.subject == name)
    return finding.severity, finding.cause, finding.hint


def test_all_prerequisites_met_before_the_first_deployment() -> None:
    outcome = before().outcome()
    assert outcome.holds
    assert outcome.text == "nothing keeps it from starting on node2"
    assert outcome.table is not None
    assert all(outcome.table["state"].str.startswith("✓"))


@pytest.mark.parametrize("mysql", ["", "host_port: 8500"])
def test_running_server_does_not_block_its_own_upgrade(mysql: str) -> None:
    outcome = deployed(site=site(mysql)).outcome()
    assert outcome.holds, outcome.text


def test_unreachable_cluster_is_unknown_and_not_a_problem() -> None:
    host = DataHost(problem=HostUnreachable("node2: no route"))
    errors = (EndpointUnreachable("no master leads", "start the masters"),)
    outcome = Prerequisites(SITE, host, errors=errors).outcome()
    assert not outcome.holds
    assert not outcome.evaluated
    assert "no master leads" in outcome.text
    assert outcome.hint == "start the masters"


@pytest.mark.parametrize(
    ("host", "blocks"), [(replace(EMPTY, image=False), False), (replace(EMPTY, directory="other"), True)]
)
def test_only_a_problem_that_no_section_repairs_fails_a_plan(host: DataHost, blocks: bool) -> None:
    outcome = before(host=host).outcome()
    assert (outcome.holds, outcome.blocks) == (False, blocks)


# the prerequisites


def test_memory_must_suffice() -> None:
    assert MySqlParameters().mem == 1024
    assert judge(before(site=with_mysql(mem=128.0)), "memory")[:2] == (
        Severity.PROBLEM,
        "128 MB: too little for MySQL to start",
    )
    assert judge(before(site=with_mysql(mem=256.0)), "memory")[0] is Severity.WARNING
    assert judge(before(), "memory")[:2] == (Severity.OK, "1024 MB")


FIXED = with_mysql(host_port=8500)


@pytest.mark.parametrize(
    ("parameters", "resources", "severity", "text"),
    [
        (SITE, {}, Severity.OK, "any of the slave's ports"),
        (FIXED, {}, Severity.WARNING, "8500 is fixed: one instance per host, and Mesos may give it to another task"),
        (
            FIXED,
            {"ports": "[31000-32000]"},
            Severity.PROBLEM,
            "8500 is not among the ports that the slave offers: [31000-32000]",
        ),
        (
            with_mysql(host_port=8500, instances=2),
            {},
            Severity.PROBLEM,
            "8500 for 2 instances on one host",
        ),
    ],
)
def test_fixed_port_must_be_among_the_offered_ones(
    parameters: Site, resources: dict[str, str], severity: Severity, text: str
) -> None:
    found = judge(before(site=parameters, slaves=slaves(**resources)), "port on the host")
    assert found == (severity, text, "" if severity is Severity.OK else "set mysql.host_port: 0")


def test_fixed_port_in_use_by_another_task_is_a_problem() -> None:
    used = slaves(used={"ports": "[8500-8500, 8601-9100]"})
    assert judge(before(site=FIXED, slaves=used), "port on the host")[:2] == (
        Severity.PROBLEM,
        "8500 is in use by another task",
    )


DIRECTORY = "one server per directory"


def other_app(volume: dict[str, str], constraint: list[str] | None = None) -> Any:
    """Another app that has a directory of the host."""
    app = mysql_app(SITE)
    container = {**app["container"], "volumes": [{"containerPath": "/x", **volume}]}
    return in_11({**app, "id": "other", "container": container, "constraints": [constraint or ["hostname", "UNIQUE"]]})


@pytest.mark.parametrize(
    ("volume", "constraint", "severity"),
    [
        ({"hostPath": "/opt/mysql", "mode": "RW"}, None, Severity.PROBLEM),
        ({"hostPath": "/opt", "mode": "RW"}, None, Severity.PROBLEM),
        ({"hostPath": "/opt/mysql/BucketList", "mode": "RW"}, ["hostname", "CLUSTER", ADDRESS], Severity.PROBLEM),
        ({"hostPath": "/"}, None, Severity.OK),
        ({"hostPath": "/", "mode": "RO"}, None, Severity.OK),  # a monitor of containers, such as cAdvisor
        ({"hostPath": "/opt/mysql2", "mode": "RW"}, None, Severity.OK),
        ({"hostPath": "/opt/mysql", "mode": "RW"}, ["hostname", "CLUSTER", "198.51.100.13"], Severity.OK),
    ],
)
def test_no_other_app_may_write_to_the_data_directory(
    volume: dict[str, str], constraint: list[str] | None, severity: Severity
) -> None:
    found, text, _ = judge(before(apps=[other_app(volume, constraint)]), DIRECTORY)
    assert found is severity
    assert text.startswith("/other also has /opt/mysql" if found is Severity.PROBLEM else "nothing else uses")


@pytest.mark.parametrize(
    ("host", "severity"), [("node2", Severity.PROBLEM), ("node3", Severity.OK), (None, Severity.PROBLEM)]
)
def test_other_app_may_name_its_host_in_another_way(
    host: str | None, severity: Severity, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("runbook.services.mysql.prerequisites.host_names", lambda _: {"db.test": host} if host else {})
    other = other_app({"hostPath": "/opt/mysql", "mode": "RW"}, ["hostname", "CLUSTER", "db.test"])
    assert judge(before(apps=[other]), DIRECTORY)[0] is severity


def test_two_instances_on_one_directory_are_a_problem() -> None:
    found = judge(before(site=with_mysql(instances=2)), DIRECTORY)
    assert found[:2] == (Severity.PROBLEM, "2 instances on /opt/mysql")


@pytest.mark.parametrize(
    "container", [replace(CONTAINER, app="", task="", name="by-hand"), replace(CONTAINER, task="mysql.0")]
)
def test_container_that_marathon_does_not_list_is_a_problem(container: MySqlContainer) -> None:
    host = replace(INITIALISED, containers=(CONTAINER, container))
    severity, text, hint = judge(deployed(host=host), DIRECTORY)
    assert severity is Severity.PROBLEM
    assert "Marathon does not list it" in text
    assert "docker stop" in hint


def test_other_apps_are_unknown_if_marathon_does_not_answer() -> None:
    for name in (DIRECTORY, "the data stays"):
        assert judge(before(apps=None), name)[:2] == (Severity.UNKNOWN, "unknown: Marathon does not answer")


@pytest.mark.parametrize(
    ("directory", "severity", "text"),
    [
        ("absent", Severity.OK, "6.1 creates"),
        ("empty", Severity.OK, "is empty"),
        ("initialised", Severity.OK, "stay as they are"),
        ("foreign", Severity.PROBLEM, "the image refuses it"),
    ],
)
def test_data_directory_is_empty_or_a_servers(directory: str, severity: Severity, text: str) -> None:
    found = judge(before(host=replace(EMPTY, directory=directory)), "data directory")
    assert found[0] is severity
    assert text in found[1]


def test_data_does_not_move_with_the_host_or_the_directory() -> None:
    assert judge(deployed(), "the data stays")[0] is Severity.OK
    assert judge(before(), "the data stays")[0] is Severity.OK
    assert judge(deployed(host=EMPTY, site=site("volume: /data/mysql")), "the data stays")[:2] == (
        Severity.PROBLEM,
        "the data is at 198.51.100.12:/opt/mysql, but the server would start empty at 198.51.100.12:/data/mysql",
    )
    moved = with_mysql(host="node1")
    assert judge(deployed(host=EMPTY, site=moved), "the data stays")[0] is Severity.PROBLEM
    assert judge(deployed(host=INITIALISED, site=moved), "the data stays")[0] is Severity.WARNING


ELSEWHERE = DataPlaces((DataPlace("node3", "/opt/mysql"),))


def test_server_never_starts_empty_while_another_host_has_data() -> None:
    suspended = deployed(host=EMPTY, places=ELSEWHERE, apps=[in_11(mysql_app(SITE), instances=0, tasks=[])])
    for cluster in (before(places=ELSEWHERE), suspended):
        assert judge(cluster, "the data stays")[:2] == (
            Severity.PROBLEM,
            "the data is at node3:/opt/mysql, but the server would start empty at 198.51.100.12:/opt/mysql",
        )
    assert judge(before(host=INITIALISED, places=ELSEWHERE), "the data stays")[0] is Severity.WARNING
    assert judge(deployed(places=ELSEWHERE), "the data stays")[0] is Severity.OK


def test_silent_host_refuses_a_start_or_a_move_but_no_upgrade_in_place() -> None:
    silent = DataPlaces(silent=("node3",))
    for cluster in (before(places=silent), deployed(site=with_mysql(host="node1"), places=silent)):
        assert judge(cluster, "the data stays")[0] is Severity.UNKNOWN
    outcome = before(places=silent).outcome()
    assert not outcome.holds
    assert "node3 does not answer" in outcome.text
    assert deployed(places=silent).outcome().holds


def test_data_of_an_app_without_a_constraint_is_where_its_task_runs() -> None:
    cluster = deployed()
    (app,) = cluster.apps or ()
    app["constraints"] = []
    assert judge(cluster, "the data stays")[0] is Severity.OK
    app["tasks"][0]["host"] = "198.51.100.13"
    assert "moves from 198.51.100.13:/opt/mysql" in judge(cluster, "the data stays")[1]


def test_data_inside_the_documents_container_would_be_lost() -> None:
    """The document's mysql.json (6.2) has no volume and no constraint."""
    cluster = deployed()
    (app,) = cluster.apps or ()
    del app["container"]["volumes"]
    app["constraints"] = []
    severity, text, hint = judge(replace(cluster, host=EMPTY), "the data stays")
    assert severity is Severity.PROBLEM
    assert text == (
        "the data is lost with the running container, and the server would start empty at 198.51.100.12:/opt/mysql"
    )
    assert hint.startswith("stop the apps that write, dump it (mysqldump --all-databases)")
    assert judge(cluster, "the data stays")[:2] == (
        Severity.WARNING,
        "the server moves from the data inside its container to the data at 198.51.100.12:/opt/mysql",
    )


def test_another_version_on_the_same_data_is_a_warning() -> None:
    cluster = deployed()
    (app,) = cluster.apps or ()
    app["container"]["docker"]["image"] = "mysql:5.6"
    severity, text, hint = judge(cluster, "the data stays")
    assert severity is Severity.WARNING
    assert text.startswith("mysql:5.7.13 takes over the data of mysql:5.6")
    assert "backup" in hint


@pytest.mark.parametrize("version", ["8.0.36", "5.7.44"])
def test_an_image_older_than_the_data_is_refused_also_without_an_app(version: str) -> None:
    outcome = before(host=replace(INITIALISED, written_by=(Component.MYSQL, version))).outcome()
    assert (outcome.holds, outcome.final) == (False, True)
    assert f"MySQL {version} -> 5.7.13 is a downgrade over newer data" in outcome.text


def test_data_of_an_unknown_version_is_accepted_only_under_the_deployed_image() -> None:
    unknown = replace(INITIALISED, written_by=None)
    assert judge(before(host=unknown), "version")[0] is Severity.PROBLEM
    assert judge(deployed(host=unknown), "version")[0] is Severity.OK


@pytest.mark.parametrize(("version", "severity"), [("5.7.44", Severity.OK), ("8.0.36", Severity.PROBLEM)])
def test_the_deployed_tag_is_judged_by_the_image_that_has_it_now(version: str, severity: Severity) -> None:
    host = replace(INITIALISED, image_release=(Component.MYSQL, version))
    assert judge(deployed(host=host), "version")[0] is severity


def test_data_without_the_database_is_a_warning() -> None:
    cluster = before(host=replace(INITIALISED, database=False))
    severity, text, hint = judge(cluster, "database")
    assert severity is Severity.WARNING
    assert text.startswith("the data does not contain BucketList")
    assert hint.startswith("after the start: CREATE DATABASE BucketList")
    outcome = cluster.outcome()
    assert outcome.holds
    assert outcome.text.endswith("; warnings: database")


def test_image_must_be_loaded() -> None:
    without_docker = before(host=DataHost())
    assert judge(without_docker, "image") == (
        Severity.UNKNOWN,
        "unknown: Docker does not answer",
        "install it with chapter 5",
    )
    assert not without_docker.outcome().evaluated
    severity, text, hint = judge(before(host=DataHost(docker=True)), "image")
    assert (severity, hint) == (Severity.PROBLEM, "load it with 6.1")
    assert "mysql:5.7.13 is missing" in text


def test_slave_of_the_data_must_have_room_and_the_hostname_of_the_constraint() -> None:
    severity, text, hint = judge(before(slaves=slaves(mem=512)), "slave")
    assert severity is Severity.PROBLEM
    assert text.startswith("mem: 1024")
    assert "which has MySQL's data" in hint
    severity, text, hint = judge(before(slaves=slaves(hostname="node2.example.org")), "slave")
    assert (severity, text) == (Severity.PROBLEM, "the slave of node2 is not registered as 198.51.100.12")
    assert "chapter 3" in hint


def test_slave_may_be_registered_by_a_name() -> None:
    app = in_11(mysql_app(SITE, "db.test"), tasks=[task(1, app="/mysql", host="db.test")])
    named = deployed(slaves=slaves(hostname="db.test"), apps=[app], hostname="db.test")
    assert named.outcome().text == "nothing keeps it from starting on node2"


def test_agent_that_mounts_the_whole_host_is_only_a_warning() -> None:
    agent = replace(CONTAINER, app="", task="", name="agent", volumes=("/", "/var/run/docker.sock"))
    found = judge(deployed(host=replace(INITIALISED, containers=(CONTAINER, agent))), DIRECTORY)
    assert found[:2] == (Severity.WARNING, "agent can write to all of the host")


def test_flags_of_the_slave_are_judged() -> None:
    default = payload("three-masters/slave1_state.json")["flags"]
    assert default.get("containerizers", "mesos") == "mesos"
    severity, _, hint = judge(before(flags=default), "runs Docker tasks")
    assert (severity, hint) == (Severity.PROBLEM, "set it to docker,mesos with chapter 5")
    severity, text, _ = judge(before(flags=payload("one-node/slave_state.json")["flags"]), "how tasks are stopped")
    assert severity is Severity.WARNING
    assert "docker_stop_timeout=0ns" in text


@pytest.mark.parametrize(("state", "has_room"), [("TASK_RUNNING", True), ("TASK_FAILED", False)])
def test_an_ended_task_has_no_resources_to_release(state: str, has_room: bool) -> None:
    cluster = deployed()
    (app,) = cluster.apps or ()
    app["tasks"][0]["state"] = state
    assert cluster.outcome().holds is has_room
