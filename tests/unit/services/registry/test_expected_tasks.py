"""The gate of 7.2 in a plan whose earlier chapters start tasks, and which restarts that approves."""

import json
from pathlib import Path
from typing import Any

import pytest

from runbook.engine.change import Change, ChangeReview
from runbook.engine.modes import Mode
from runbook.engine.step import ANYTHING
from runbook.hosts.facts.docker import SETTINGS
from runbook.services.registry.expected_tasks import ExpectedTasks, due_apps
from runbook.services.registry.steps import trust_steps
from runbook.services.registry.trust import Trust
from runbook.site import Site
from tests.support.doubles.marathon import marathon_site, parameters
from tests.support.models.docker import add_container, running_docker, silenced, stopped_docker, without_docker
from tests.support.models.host import ModelHost
from tests.support.samples.registry_site import ZERO

SITE = Site.parse(
    f"""\
name: test
hosts:
  - {{name: node1, address: 127.0.0.1, roles: [zookeeper, mesos_master, mesos_slave, marathon, docker, registry]}}
  - {{name: node2, address: 127.0.0.2, roles: [zookeeper, mesos_master, mesos_slave, docker]}}
  - {{name: node3, address: 127.0.0.3, roles: [zookeeper, mesos_master, docker]}}
images:
  mysql: {{tag: "mysql:5.7.13", file: mysql.tar, sha256: "{ZERO}"}}
  registry: {{tag: "registry:2.3.0", file: registry.tar, sha256: "{ZERO}"}}
mysql: {{host: node2, volume: /opt/mysql, root_password: "env:TEST_ROOT", password: "env:TEST_USER"}}
apps:
  web: {{container: {{type: DOCKER, docker: {{image: nginx}}}}}}
  command: {{cmd: sleep 9}}
  suspended: {{instances: 0, container: {{type: DOCKER, docker: {{image: nginx}}}}}}
  later: {{container: {{type: DOCKER, docker: {{image: "127.0.0.1:8600/later"}}}}}}
""",
    Path("test.yml"),
)
NOT_INSTALLED = without_docker()


def container(name: str, app: str = "", data: str = "") -> dict[str, Any]:
    mounts = [{"Source": data, "Destination": "/data", "RW": True}] if data else []
    return {"name": name, "app": app, "mounts": mounts}


def running(*containers: dict[str, Any]) -> ModelHost:
    host = running_docker()
    for described in containers:
        add_container(host, **described)
    return host


def restart(mode: Mode, state: ModelHost, *pending: str, due: frozenset[str] = frozenset()) -> Change:
    """The change of Docker 1.11 on node2, after daemon.json was edited."""
    tasks = ExpectedTasks.on(SITE, SITE.hosts[1], due)
    *_, service = trust_steps(SITE, Trust(version="1.11.1"), mode, tasks=tasks)
    change = state.plan(service, SETTINGS, *pending)
    assert change is not None
    return change


def test_a_slave_expects_the_docker_apps_of_earlier_chapters_that_may_run_on_it() -> None:
    node1, node2, node3 = (ExpectedTasks.on(SITE, host) for host in SITE.hosts)
    assert node1 == ExpectedTasks({"/web": ()})
    assert node2 == ExpectedTasks({"/mysql": ("/opt/mysql",), "/web": ()})
    assert node3 is None


@pytest.mark.parametrize(("state", "pending"), [(NOT_INSTALLED, (ANYTHING,)), (stopped_docker(), ())])
def test_the_plan_for_a_host_without_a_running_docker_has_the_gate(state: ModelHost, pending: tuple[str, ...]) -> None:
    planned = restart(Mode.PLAN, state, *pending)
    assert planned.gates == ("restart-docker",)
    assert "by then for /mysql, /web; /mysql keeps data on this host: /opt/mysql" in planned.consequence


def test_no_restart_is_foreseen_if_the_settings_stay() -> None:
    *_, service = trust_steps(SITE, Trust(), Mode.PLAN, tasks=ExpectedTasks.on(SITE, SITE.hosts[1]))
    change = stopped_docker().plan(service)
    assert change is not None
    assert (change.summary, change.gates) == ("start", ())


@pytest.mark.parametrize(
    ("containers", "is_covered"),
    [
        (running(container("mesos-1", "/web")), True),
        (running(container("mesos-1", "/web"), container("mesos-2", "/mysql", "/opt/mysql")), True),
        (running(container("mesos-1", "/web"), container("by-hand")), False),
        (running(container("copy-by-hand", "/web")), False),
        (running(container("mesos-1", "/undeclared")), False),
        (running(container("mesos-1", "/later")), False),
        (running(container("mesos-1", "/web", "/opt/uploads")), False),
        (running(container("mesos-1", "/web") | {"mounts": None}), False),
        (silenced(running()), False),
    ],
)
def test_that_gate_covers_only_tasks_of_its_apps_with_their_declared_data(
    containers: ModelHost, is_covered: bool
) -> None:
    planned, applied = restart(Mode.PLAN, NOT_INSTALLED, ANYTHING), restart(Mode.APPLY, containers)
    assert applied.gates == ("restart-docker",)
    assert "by then" not in applied.consequence
    assert (applied.review.foreseen_consequence == planned.consequence) is is_covered


def test_the_plan_for_a_running_docker_lists_its_containers_unless_tasks_are_due() -> None:
    state = running(container("by-hand"), container("mesos-1", "/web"))
    assert restart(Mode.PLAN, state).consequence == restart(Mode.APPLY, state).consequence
    planned = restart(Mode.PLAN, state, due=frozenset({"/web"}))
    assert "1 container: by-hand (image); every task" in planned.consequence
    assert (
        restart(Mode.APPLY, running(container("by-hand"), container("mesos-2", "/web"))).review.foreseen_consequence
        == planned.consequence
    )
    assert (
        restart(Mode.APPLY, running(container("other"), container("mesos-1", "/web"))).review.foreseen_consequence
        != planned.consequence
    )


def test_a_further_gate_extends_both_consequences() -> None:
    change = Change("restart", gate="a", consequence="ends web.1", review=ChangeReview(foreseen_consequence="ends web"))
    assert change.with_gate("b", "activates a flag").review.foreseen_consequence == "ends web; activates a flag"


def test_apps_are_due_unless_they_run_as_declared() -> None:
    app = {"container": {"type": "DOCKER", "docker": {"image": "nginx"}}, "instances": 1}
    apps = json.dumps({"same": app, "scaled": app | {"instances": 2}, "new": app})

    def site_at(port: int) -> Site:
        return Site.parse(f"{parameters(port)}apps: {apps}", Path("test.yml"))

    with marathon_site() as (site, marathon):
        marathon.put({"id": "same", **app})
        marathon.put({"id": "scaled", **app})
        assert due_apps(site_at(site.marathon.http_port)) == {"/scaled", "/new"}
    assert due_apps(site_at(5)) == {"/same", "/scaled", "/new"}
