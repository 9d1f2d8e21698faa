"""Files in an image's VOLUME are data, although no definition shows them."""

import pytest

from runbook.hosts.facts import Unknown
from runbook.hosts.facts.containers import InspectedContainer
from runbook.services.common.host_data import DataVolume, Storage
from runbook.services.marathon.apps.deployments import DeployedApp
from runbook.services.marathon.apps.image_volumes import _read_anonymous_volumes
from runbook.services.marathon.client import Marathon
from tests.support.doubles.marathon import marathon_site
from tests.support.models.docker import add_container, running_docker

DATA = DataVolume(Storage.ANONYMOUS, "/data", mounted_at="/data")
REDIS = {"id": "/redis", "instances": 1, "container": {"type": "DOCKER", "docker": {"image": "redis:3"}}}


def test_only_an_anonymous_volume_with_files_counts():
    names = {"/data": "a" * 64, "/empty": "b" * 64, "/named": "cache"}
    mounts = [{"Name": name, "Source": f"/v/{name}", "Destination": path, "RW": True} for path, name in names.items()]
    host = add_container(running_docker(), "mesos-1", mounts=mounts)
    host.given[InspectedContainer("id-mesos-1")].inspected["Config"]["Env"] = ["MESOS_TASK_ID=redis.0"]
    for name in names.values():
        host.mkdir(f"/v/{name}")
    host.mkdir(f"/v/{'b' * 64}/client_temp")
    host.write(f"/v/{'a' * 64}/dump.rdb", "x").write("/v/cache/page", "x")
    assert _read_anonymous_volumes(host.facts()) == {"redis.0": [DATA]}


@pytest.mark.parametrize(
    ("answer", "update", "gate"),
    [
        ({"redis.0": [DATA]}, {"mem": 64}, "move-app-data"),
        ({"redis.0": [DATA]}, {"instances": 0}, "move-app-data"),
        ({"redis.0": [DATA]}, {"instances": 2}, None),
        (Unknown("no answer"), {"mem": 64}, "move-app-data"),
        ({}, {"mem": 64}, None),
    ],
)
def test_a_change_that_ends_the_task_asks(image_volumes, answer, update, gate):
    image_volumes["node1"] = answer
    with marathon_site() as (site, fake), Marathon.of(site) as marathon:
        fake.put(REDIS)
        step = DeployedApp(site, REDIS | update)
        assert step.plan(step.read(marathon)).gate == gate


def test_a_disposable_volume_does_not_count(image_volumes):
    image_volumes["node1"] = {"redis.0": [DATA]}
    with marathon_site() as (site, fake), Marathon.of(site) as marathon:
        fake.put(REDIS)
        disposing = site.marathon.model_copy(update={"disposable_volumes": ("/redis:/data",)})
        step = DeployedApp(site.model_copy(update={"marathon": disposing}), REDIS | {"mem": 64})
        assert step.plan(step.read(marathon)).gate is None
