"""Which paths of a host are saved as the data of an app, and which a restore may write."""

from pathlib import Path

import pytest

from runbook.hosts.facts import Unknown
from runbook.hosts.facts.docker import DockerInfo
from runbook.hosts.facts.users import HomeDirectory
from runbook.places.host_paths import HostPaths
from runbook.places.place import NoData, Place
from runbook.places.volumes import DataVolume, Storage
from runbook.site import Site
from tests.support.doubles.marathon import parameters
from tests.support.models.host import ModelHost

OWN = """
/var/log/mesos /var/log/mesos/mesos-slave.INFO /var/log/messages /var/log/messages-20270101 /var/lib /var/lib/systemd
/usr/share/zoneinfo /usr/share/zoneinfo/Asia/Tokyo /usr/lib /usr/lib64/libdevmapper.so.1.02 /lib/modules /etc/hosts
/etc/ssh /root /root/.ssh /home/centos /home/operator /home/operator/.ssh /var/lib/docker /var/lib/docker/volumes
/var/lib/docker/overlay2/x /data/docker /data/docker/containers /var/lib/mesos /var/lib/mesos/meta
/var/lib/zookeeper/version-2
"""
RESTORED = """
/var/lib/docker/volumes/pg/_data /var/lib/docker/appdata /data/docker/volumes/pg/_data /var/lib/mesos/wiki /var/lib/wiki
/home/git /home/git/.ssh /home/operator/wiki /root/wiki /var/log/wiki /var/log/cron-ui /var/log/mesos/wiki
"""


@pytest.fixture(scope="module")
def places() -> HostPaths:
    """Those of a host whose Docker is down."""
    host = ModelHost(given={HomeDirectory: "/home/operator", DockerInfo: Unknown("it is stopped")})
    host.write("/etc/docker/daemon.json", '{"graph": "/data/docker/"}')
    return HostPaths.read(Site.parse(parameters(5), Path("test.yml")), host.facts(), "operator")


@pytest.mark.parametrize("path", OWN.split())
def test_what_belongs_to_the_host_is_neither_saved_nor_written(places: HostPaths, path: str) -> None:
    assert not places.is_app_data(path)
    assert places.objection_to(path)


@pytest.mark.parametrize("path", RESTORED.split())
def test_data_below_a_directory_of_the_host_is_saved_and_restored(places: HostPaths, path: str) -> None:
    assert (places.is_app_data(path), places.find_foreign_content(path), places.objection_to(path)) == (
        True,
        None,
        None,
    )


@pytest.mark.parametrize("path", ["/usr/lib/jenkins", "/etc/wiki", "/etc/docker/registry", "/home"])
def test_data_that_could_take_over_the_host_is_only_saved(places: HostPaths, path: str) -> None:
    assert (places.is_app_data(path), places.find_foreign_content(path)) == (True, None)
    assert places.objection_to(path)


@pytest.mark.parametrize(("host", "rule"), [("node1", NoData.CLUSTER), ("elsewhere", None)])
def test_the_directory_of_a_service_is_data_on_a_host_without_it(places: HostPaths, host: str, rule: NoData) -> None:
    path = places.site.zookeeper.data_dir
    assert places.judge(Place("container:kafka", host, DataVolume(Storage.PATH, path), path)).rule is rule


def test_a_directory_with_the_root_of_docker_cannot_be_saved(places: HostPaths) -> None:
    assert places.find_foreign_content("/data") == "/data/docker"
