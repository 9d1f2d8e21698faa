"""Whatever ends a task asks for the data that only its container shows."""

from dataclasses import replace

import pytest

from runbook.engine.change import Change
from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import InspectedContainer
from runbook.places.containers import LAYER
from runbook.places.place import Place
from runbook.places.volumes import DataVolume, Storage
from runbook.services.docker.workload import Workload
from runbook.services.marathon.apps.deployments import AbsentApp, DeployedApp
from runbook.services.marathon.apps.ended_tasks import guard_data
from runbook.services.marathon.client import Marathon
from runbook.steps.containers import Container
from tests.support.doubles.marathon import marathon_site
from tests.support.models.docker import running_docker, silenced
from tests.support.models.places import add_owner, bind, volume

ANONYMOUS = "a" * 64
VOLUME = Place("/redis", "node1", DataVolume(Storage.ANONYMOUS, "/data", mounted_at="/data"), task="redis.0")
FILES = Place("/redis", "node1", LAYER, task="redis.0", files={"/opt/redis/dump": 5})
REDIS = {"id": "/redis", "instances": 1, "container": {"type": "DOCKER", "docker": {"image": "redis:3"}}}


@pytest.mark.parametrize(
    ("answer", "update", "gate"),
    [
        ([VOLUME], {"mem": 64}, "move-app-data"),
        ([FILES], {"mem": 64}, "move-app-data"),
        ([VOLUME], {"instances": 0}, "move-app-data"),
        ([VOLUME], {"instances": 2}, None),
        (Unknown("no answer"), {"mem": 64}, "move-app-data"),
        ([], {"mem": 64}, None),
    ],
)
def test_a_change_that_ends_the_task_asks(task_places, answer, update, gate):
    task_places["node1"] = answer
    with marathon_site() as (site, fake), Marathon.of(site) as marathon:
        fake.put(REDIS)
        step = DeployedApp(site, REDIS | update)
        assert step.plan(step.read(marathon)).gate == gate


def test_a_retirement_says_what_is_lost(task_places):
    task_places["node1"] = [FILES]
    with marathon_site() as (site, fake), Marathon.of(site) as marathon:
        fake.put(REDIS)
        step = AbsentApp(site, "/redis")
        assert (
            "the data in the container's own files (/opt/redis) is lost" in step.plan(step.read(marathon)).consequence
        )


def test_what_is_declared_disposable_does_not_count(task_places):
    task_places["node1"] = [VOLUME, FILES]
    with marathon_site() as (site, fake), Marathon.of(site) as marathon:
        fake.put(REDIS)
        disposing = site.marathon.model_copy(update={"disposable_volumes": ("/redis:/data", "/redis:/opt/redis")})
        step = DeployedApp(site.model_copy(update={"marathon": disposing}), REDIS | {"mem": 64})
        assert step.plan(step.read(marathon)).gate is None


def restart_docker(site, host):
    """Return the further gates of a restart of Docker, and what they add to its consequence."""
    workload = Workload.of(host.facts())
    change = Change("restart").with_gate("restart-docker", f"it ends {workload}").listing(workload.listing)
    guarded = guard_data(site, host.facts(), change)
    return guarded.further_gates, guarded.consequence.removeprefix(change.consequence).removeprefix("; ")


@pytest.fixture
def host():
    return running_docker().write(f"/var/lib/docker/volumes/{ANONYMOUS}/_data/dump.rdb", "x")


def test_a_restart_of_docker_loses_the_volume_of_a_task(host):
    add_owner(host, "mesos-1", volume(ANONYMOUS), app="/redis")
    with marathon_site() as (site, fake):
        fake.put(REDIS)
        assert restart_docker(site, host) == (
            ("move-app-data",),
            "the data of /redis in anonymous volume at /data is lost",
        )
    assert [row.fate for row in Workload.of(host.facts()).listing.tasks] == [""]


@pytest.mark.parametrize(
    ("inspected", "is_lost"),
    [
        ({}, False),
        ({"HostConfig": {"AutoRemove": True}}, True),
        ({"Config": {"AttachStdout": True}}, True),
        ({"Config": {"AttachStdout": True}, "HostConfig": {"AutoRemove": False}}, False),
    ],
)
def test_another_container_keeps_its_data_unless_it_is_removed(host, inspected, is_lost):
    add_owner(host, "redis", volume(ANONYMOUS), **inspected)
    with marathon_site() as (site, _):
        assert restart_docker(site, host)[0] == ("move-app-data",) * is_lost


@pytest.mark.parametrize("is_tied", [True, False])
def test_a_directory_of_the_host_is_at_stake_unless_the_app_is_tied(host, is_tied):
    add_owner(host, "mesos-1", bind("/srv/redis"), app="/redis")
    container = REDIS["container"] | {"volumes": [{"hostPath": "/srv/redis", "containerPath": "/data", "mode": "RW"}]}
    with marathon_site() as (site, fake):
        constraints = [["hostname", "CLUSTER", site.hosts[0].address]] * is_tied
        fake.put(REDIS | {"container": container, "constraints": constraints})
        expected = "" if is_tied else "/redis may start on another host, without /srv/redis"
        assert restart_docker(site, host)[1] == expected


def test_containers_that_cannot_be_listed_may_have_data(host):
    with marathon_site() as (site, _):
        slave = site.hosts[0].model_copy(update={"roles": ("docker", "mesos_slave")})
        gates, text = restart_docker(site.model_copy(update={"hosts": (slave,)}), silenced(host))
    assert (gates, text) == (("move-app-data",), "it is unknown what data the containers lose")


@pytest.mark.parametrize(
    ("mounts", "layer", "lacking"),
    [
        ([volume(ANONYMOUS)], {}, "anonymous volume at /data"),
        ([], {"/opt/rows": "x"}, "the container's own files (/opt)"),
        ([bind("/srv/former")], {}, "/srv/former"),
        ([bind("/srv/kept", "/kept"), volume("b" * 64)], {"/run/app.pid": "1"}, None),
    ],
)
def test_a_container_step_asks_before_it_replaces_data(host, mounts, layer, lacking):
    details = add_owner(host, "store", *mounts, layer=layer)
    host.given[InspectedContainer("store")] = replace(details, inspected={**details.inspected, "Image": "sha256:1"})
    change = host.plan(Container("store", "other:2", volumes={"/srv/kept": "/kept"}))
    assert change.gates == (("recreate-container",) if lacking else ())
    assert change.consequence.endswith(f"it starts without the data in {lacking}") is bool(lacking)
