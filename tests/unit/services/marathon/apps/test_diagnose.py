"""Why Marathon or an app does not run: log lines, failures, waiting tasks, slaves without room, and locks."""

from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from runbook.cluster.causes import Area, logged
from runbook.cluster.causes.catalogue import causes_of
from runbook.errors import AppLocked, NoLeader, ServiceError
from runbook.services.marathon.apps.capacity import ClusterCapacity
from runbook.services.marathon.apps.diagnose import explain, explain_lock
from runbook.services.marathon.client import Marathon
from runbook.services.marathon.model import MarathonTask
from runbook.services.marathon.normal_form import host_ports
from runbook.site import Site
from runbook.views.findings import Finding
from tests.support.logged_ids import logged_ids
from tests.support.samples.capacity import capacity_of
from tests.support.samples.marathon_answers import VERSION, in_11, task

Json = dict[str, Any]
HELLO: Json = {"id": "hello", "cmd": "sleep 1", "cpus": 0.5, "mem": 256, "instances": 2}
LATER = "2016-05-31T08:00:00.000Z"
EARLIER = "2016-05-31T07:00:00.000Z"

# known failures in logs

LINES = {  # in the words of scallop, the shell, the JVM, libprocess, ZooKeeper and Mesos
    "[scallop] Error: Unknown option 'zk.bak'": "marathon.unknown-flag",
    "[scallop] Error: Bad arguments for option 'http_port' - you should provide exactly one argument for this option": (
        "marathon.invalid-flag"
    ),
    "[scallop] Error: Required option 'master' not found": "marathon.no-master",
    "/usr/bin/marathon: line 84: exec: java: not found": "daemon.java-missing",
    'Exception in thread "main" java.lang.UnsupportedClassVersionError: mesosphere/marathon/Main': (
        "daemon.java-too-old"
    ),
    "Failed to load native Mesos library from null": "marathon.no-libmesos",
    "java.io.IOException: Packet len4194321 is out of range!": "marathon.znode-refused",
    "KeeperErrorCode = ConnectionLoss for /marathon/state/group:root": "marathon.znode-refused",
    "KeeperErrorCode = ConnectionLoss for /marathon/leader": "marathon.zookeeper-unreachable",
    "Received error: Framework has been removed": "marathon.framework-removed",
    "Scheduler driver bound to loopback interface! Cannot communicate with remote master(s).": (
        "mesos.bound-to-loopback"
    ),
    "java.net.BindException: Address already in use": "mesos.cannot-bind",
}


@pytest.mark.parametrize(("line", "name"), LINES.items())
def test_a_log_line_reveals_its_failure(line: str, name: str) -> None:
    assert logged_ids([f"marathon[123]: {line}"], Area.MARATHON) == [name]


def test_a_lost_zookeeper_is_no_cause_once_marathon_has_a_session_again() -> None:
    lost = "WARN Session 0x0 for server null, unexpected error, closing socket connection and attempting reconnect"
    connected = "INFO Session establishment complete on server 127.0.0.11/127.0.0.11:2181"
    assert logged_ids([lost, connected], Area.MARATHON) == []
    assert logged_ids([connected, lost], Area.MARATHON) == ["marathon.zookeeper-unreachable"]


def test_a_healthy_start_reveals_no_failure() -> None:
    lines = ["[2016-05-31] INFO Elected: 198.51.100.11:8080", "INFO Registered as F to master 'M'"]
    assert logged_ids(lines, Area.MARATHON) == []


def test_repeated_acknowledgements_are_a_failure_from_the_third_on() -> None:
    line = "Framework F (marathon) at scheduler-1@127.0.0.1:1 already registered, resending acknowledgement"
    assert logged_ids([line] * 2, Area.MARATHON) == []
    ((cause, _),) = logged([line] * 3, causes_of([Area.MARATHON]))
    assert "LIBPROCESS_IP" in cause.hint


# an app that does not run as it should


def slaves(**hosts: Json) -> ClusterCapacity:
    """Return slaves with 2 CPUs, 1024 MB and ports 8401-8410 each, and what is `used` of that."""
    total = {"cpus": 2.0, "mem": 1024.0, "disk": 1000.0, "ports": "[8401-8410]"}
    return capacity_of(
        {
            "slaves": [
                {
                    "id": f"S-{host}",
                    "hostname": host,
                    "pid": f"slave(1)@{host}:5051",
                    "active": more.get("active", True),
                    "resources": total,
                    "used_resources": more.get("used", {}),
                    "attributes": more.get("attributes", {}),
                }
                for host, more in hosts.items()
            ],
            "frameworks": [],
        }
    )


def waiting(count: int, delay: int = 0) -> list[Json]:
    return [{"app": in_11(HELLO), "count": count, "delay": {"timeLeftSeconds": delay, "overdue": not delay}}]


def causes(findings: Iterable[Finding]) -> list[tuple[str, str]]:
    return [(finding.subject, finding.cause) for finding in findings]


def failed(message: str, time: str = LATER) -> Json:
    failure = {"timestamp": time, "state": "TASK_FAILED", "message": message, "host": "node2", "taskId": "hello.9"}
    return in_11(HELLO, lastTaskFailure=failure)


def test_an_app_that_runs_has_no_findings() -> None:
    assert list(explain(in_11(HELLO, tasks=[task(1), task(2)]), [], slaves(node1={}))) == []


@pytest.mark.parametrize(
    ("message", "cause", "hint"),
    [
        ("Command exited with status 3", "tasks fail", "correct the command"),
        ("Command terminated with signal Killed", "tasks are killed", "oom-killer"),
        ("Container exited with status 137", "tasks are killed", "oom-killer"),
        (
            "None of the enabled containerizers (mesos) could create a container for the provided TaskInfo",
            None,
            "docker,mesos",
        ),
    ],
)
def test_a_failed_task_is_explained_by_its_message(message: str, cause: str | None, hint: str) -> None:
    (finding,) = explain(failed(message), waiting(2, delay=9), slaves(node1={}))
    assert finding.subject == "node2"
    assert cause is None or finding.cause == cause
    assert message in finding.evidence
    assert "next attempt in 9 s" in finding.evidence
    assert hint in finding.hint


def test_a_failure_of_an_earlier_version_does_not_count() -> None:
    assert list(explain(failed("old", EARLIER), [], since=VERSION)) == []


def test_tasks_without_health_are_explained() -> None:
    app = {**HELLO, "healthChecks": [{"protocol": "HTTP"}]}
    sick = task(1, host="node1", healthCheckResults=[{"alive": False, "lastFailureCause": "500 Server Error"}])
    findings = list(explain(in_11(app, tasks=[sick, task(2, host="node2"), task(3, host="node3", startedAt=None)]), []))
    assert causes(findings) == [
        ("node1", "a task is unhealthy"),
        ("node2", "the health of a task is unknown"),
        ("node3", "a task is still starting"),
    ]
    assert "500 Server Error" in findings[0].evidence


def test_waiting_tasks_are_explained_by_the_slaves() -> None:
    assert causes(explain(in_11(HELLO), waiting(2), slaves())) == [("", "no slave is registered")]
    (offer,) = explain(in_11(HELLO), waiting(2), slaves(node1={"used": {"cpus": 2}}, node2={}))
    assert offer.cause == "Marathon waits for an offer"
    assert "room on node2" in offer.evidence
    (unknown,) = explain(in_11(HELLO), waiting(2))
    assert unknown.evidence == "2 tasks to be launched, next attempt in 0 s"
    (inactive,) = explain(in_11(HELLO), waiting(1), slaves(node1={"active": False}))
    assert inactive.hint.startswith("start the slave")
    zone = {**HELLO, "constraints": [["@zone", "IS", "x"]]}
    assert causes(explain(in_11(zone), waiting(1), slaves(node1={}, node2={"used": {"mem": 900}}))) == [
        ("node1", "unknown whether an instance fits"),
        ("node2", "an instance does not fit"),
    ]


# which slave has room


def lacks(app: Json, table: ClusterCapacity, tasks: Iterable[Json] = ()) -> list[str]:
    return ["; ".join(map(str, fit.lacks)) for fit in table.place(app, map(MarathonTask.of, tasks)).slaves]


def test_each_slave_without_room_is_listed_with_what_it_lacks() -> None:
    table = slaves(
        node1={"used": {"cpus": 0.6}},
        node2={"used": {"mem": 900}},
        node3={"active": False},
        node4={"used": {"ports": "[8401-8410]"}},
    )
    fits = table.place(HELLO).slaves
    assert [fit.fits for fit in fits] == [True, False, False, False]
    assert lacks(HELLO, table) == [
        "",
        "mem: 256 needed, 124 of 1024 free",
        "it is not active",
        "ports: 1 needed, 0 free",
    ]
    assert (fits[0].slave.free.amount("cpus"), fits[0].slave.free.amount("ports")) == (1.4, 10)


def bridge(*host_ports: int) -> Json:
    mappings = [{"containerPort": 80, "hostPort": port} for port in host_ports]
    docker = {"image": "web:1", "network": "BRIDGE", "portMappings": mappings}
    return {"id": "/web", "cpus": 0.1, "mem": 16, "container": {"type": "DOCKER", "docker": docker}}


@pytest.mark.parametrize(
    ("app", "ports"),
    [
        ({"id": "a"}, [0]),
        ({"id": "a", "ports": []}, []),
        ({"id": "a", "ports": [8080, 0]}, [0, 0]),
        ({"id": "a", "ports": [8080, 0], "requirePorts": True}, [8080, 0]),
        ({"id": "a", "portDefinitions": [{"port": 9}], "ports": [0, 0], "requirePorts": True}, [9]),
        (bridge(0, 8405), [0, 8405]),
        (
            {"id": "a", "networks": [{"mode": "container/bridge"}], "container": {"portMappings": [{"hostPort": 5}]}},
            [5],
        ),
        (
            {"id": "a", "networks": [{"mode": "container"}], "container": {"portMappings": [{"hostPort": None}, {}]}},
            [],  # only a bridge gets a default hostPort (AppNormalization.scala of 1.8.222)
        ),
    ],
)
def test_the_ports_of_a_task_depend_on_its_network(app: Json, ports: list[int]) -> None:
    assert host_ports(app) == ports


def test_a_fixed_port_must_be_free_and_offered() -> None:
    both = slaves(node1={"used": {"ports": "[8405-8405]"}}, node2={})
    assert lacks(bridge(8405), both) == ["port 8405: in use", ""]
    assert lacks(bridge(8290), both) == ["port 8290: not among its ports [8401-8410]"] * 2


HERE = slaves(node1={"attributes": {"rack": "r1"}}, node2={"attributes": {"rack": "r2"}}, node3={})
ONE, TWO = task(1, host="node1"), task(2, host="node2")


@pytest.mark.parametrize(
    ("constraint", "tasks", "violations"),
    [
        (["hostname", "UNIQUE"], [ONE], ["a task is on node1 already", "", ""]),
        (["rack", "UNIQUE"], [ONE], ["a task is on r1 already", "", "it has no rack"]),
        (["hostname", "CLUSTER", "node2"], [], ["its hostname is node1", "", "its hostname is node3"]),
        (["rack", "CLUSTER"], [ONE], ["", "the tasks are on r1", "it has no rack"]),
        (["hostname", "LIKE", "node[12]"], [], ["", "", "its hostname is node3"]),
        (["rack", "UNLIKE", "r1"], [], ["its rack is r1", "", ""]),
        (["hostname", "GROUP_BY"], [ONE, TWO], ["", "", ""]),
        (["hostname", "GROUP_BY"], [ONE, ONE, TWO], ["node1 has 2 tasks, another group 1", "", ""]),
        (
            ["hostname", "GROUP_BY", "3"],
            [ONE, TWO],
            [*(f"only 2 of 3 groups have tasks, and node{n} is one of them" for n in (1, 2)), ""],
        ),
        (["hostname", "MAX_PER", "1"], [ONE], ["node1 has 1 task already", "", ""]),
        (["@hostname", "UNIQUE"], [ONE], ["a task is on node1 already", "", ""]),
        (["@hostname", "LIKE", "node[12]"], [], ["", "", "its @hostname is node3"]),
        (["@hostname", "UNIQUE"], [task(1, host="node2", slaveId="gone")], ["", "a task is on node2 already", ""]),
        (["rack", "IS", "r2"], [], ["its rack is r1", "", "it has no rack"]),
    ],
)
def test_a_violated_constraint_is_named(constraint: list[str], tasks: list[Json], violations: list[str]) -> None:
    prefix = f"constraint {' '.join(constraint)}: "
    expected = [f"{prefix}{violation}" if violation else "" for violation in violations]
    assert lacks({**HELLO, "constraints": [constraint]}, HERE, tasks) == expected


@pytest.mark.parametrize(
    ("more", "reason"),
    [
        ({"constraints": [["@zone", "UNIQUE"]]}, "constraint @zone UNIQUE: @zone is unknown"),
        ({"constraints": [["@region", "UNLIKE", "x"]]}, "constraint @region UNLIKE x: @region is unknown"),
        ({"constraints": [["rack", "NEWER", "x"]]}, "constraint rack NEWER x: the operator NEWER is unknown"),
        ({"constraints": [["rack", "LIKE", "r1)"]]}, "constraint rack LIKE r1): the pattern is invalid"),
        ({"gpus": 2}, "gpus: 2 needed, number of free ones unknown"),
    ],
)
def test_what_mesos_does_not_show_leaves_the_fit_unknown(more: Json, reason: str) -> None:
    """Mesos' state has `domain` only from 1.5 on; `@zone` is no attribute (Constraints.scala of Marathon 1.6)."""
    app, table = {**HELLO, **more}, slaves(node1={}, node2={"used": {"mem": 900}})
    unknown, full = table.place(app).slaves
    assert (unknown.fits, full.fits) == (None, False)
    assert lacks(app, table) == ["", "mem: 256 needed, 124 of 1024 free"]
    assert unknown.doubts[0].startswith(reason)


# an app that is locked


class Locking(Marathon):
    """A Marathon in which a deployment of /hello waits."""

    def __init__(self, error: ServiceError | None = None) -> None:
        super().__init__({"m0": "http://127.0.0.1:1"})
        self.error = error

    def queue(self) -> list[Json]:
        return [{"app": {"id": "/hello"}, "count": 2, "delay": {"timeLeftSeconds": 0, "overdue": True}}]

    def deployments(self) -> list[Json]:
        if self.error is not None:
            raise self.error
        actions = [{"action": "ScaleApplication", "app": "/hello"}, {"action": "StartPod", "pod": "/pod"}]
        deployment = {"id": "d1", "version": VERSION, "affectedApps": ["/hello"], "currentActions": actions}
        return [{**deployment, "currentStep": 1, "totalSteps": 2}, {**deployment, "id": "d2"}]

    def find(self, name: str) -> Json | None:
        return in_11({"id": name, "cmd": "x", "instances": 2})

    def versions(self, name: str) -> list[str]:
        return []


def no_slaves() -> Any:
    raise NoLeader("no master leads")


SITE = Site.parse("name: site\nhosts: [{name: node1, address: 192.0.2.1, roles: [docker]}]", Path("site.yml"))
LOCKED = AppLocked("App is locked (locked by d1)", "wait", deployments=("d1",))


def test_a_lock_is_explained_by_its_deployment() -> None:
    explained = explain_lock(SITE, Locking(), LOCKED, no_slaves)
    assert f"since {VERSION}, step 1/2: ScaleApplication of /hello, StartPod of /pod" in explained.message
    assert explained.hint == "wait until it ends, or undo it: runbook board SITE"
    assert "tasks wait to be launched" in explained.message
    assert "no master leads" in explained.message
    assert explained.message.count("a deployment is running") == 1
    assert explained.deployments == ("d1",)


def test_a_lock_without_an_explanation_stays_the_same_error() -> None:
    assert explain_lock(SITE, Locking(NoLeader("gone")), LOCKED, no_slaves) is LOCKED
