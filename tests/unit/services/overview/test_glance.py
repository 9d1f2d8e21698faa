"""A healthy host shows no sign, so that `status` stays quick. Each fault that `ok` covers shows one."""

from pathlib import Path

import pytest

from runbook.hosts.facts.containers import ListedContainer, RunningContainers
from runbook.hosts.facts.disks import Disk, DiskSpace
from runbook.hosts.facts.firewall import NatRules
from runbook.hosts.facts.names import Interfaces
from runbook.hosts.facts.replies import HttpReply, Reply
from runbook.overview.glance import is_suspect, signs
from runbook.site import Site
from tests.support.models.cluster import ModelCluster
from tests.support.models.docker import run_in_container, running_docker, silenced
from tests.support.models.system import with_system

SITE = Site.parse("name: x\nhosts: [{name: node1, address: 192.0.2.1, roles: [docker, registry]}]", Path("x.yml"))


def healthy():
    host = with_system(running_docker(f"/usr/bin/dockerd --insecure-registry {SITE.registry_address}"))
    host.given |= {HttpReply: Reply("HTTP/1.0 200 OK"), NatRules: None, Interfaces: (("docker0", "172.17.0.1"),)}
    host.write("/proc/meminfo", "MemTotal: 1000 kB\nMemFree: 500 kB\nCached: 1 kB\n")
    return host.write("/proc/net/dev", "docker0: 0").mkdir(SITE.registry.data_dir)


def having(fact, value):
    host = healthy()
    host.given[fact] = value
    return host


def test_a_healthy_host_shows_no_sign():
    assert list(signs(ModelCluster(SITE, {"node1": healthy()}), "node1")) == []


@pytest.mark.parametrize(
    ("host", "words"),
    [
        (having(Disk, DiskSpace("/", "xfs", 1 << 30, 1 << 30, 0)), "a disk is full"),
        (having(Interfaces, ()), "bridge"),
        (having(HttpReply, Reply(error="No route to host")), "No route to host"),
        (having(RunningContainers, (ListedContainer("a", "a", "", "", "", "Up (Paused)", ""),)), "paused"),
        (healthy().write("/proc/mounts", "/dev/sda1 / xfs ro 0 0\n"), "read-only"),
        (healthy().write("/proc/sys/net/ipv4/ip_forward", "0\n"), "does not forward"),
        (healthy().run(40, "mysqld", state="T"), "suspended"),
        (healthy().run(40, "mesos-slave", "--ip=172.17.0.1"), "another address"),
        (healthy().run(7, "/usr/bin/dockerd"), "do not name the registry"),
        (healthy().mkdir(SITE.registry.data_dir, 0o500), "closed to its owner"),
    ],
)
def test_a_fault_shows_its_sign(host, words):
    (sign,) = signs(ModelCluster(SITE, {"node1": host}), "node1")
    assert words in sign


def test_the_full_volume_of_a_container_shows_a_sign():
    host = run_in_container(healthy(), "web", 40, "httpd", mounts={"/data": "/srv/web"})
    host.given[Disk("/srv/web")] = DiskSpace("/srv/web", "xfs", 1 << 30, 1 << 30, 0)
    assert list(signs(ModelCluster(SITE, {"node1": host}), "node1")) == ["a disk is full"]


def test_what_is_unknown_makes_a_host_suspect():
    assert is_suspect(ModelCluster(SITE, {"node1": silenced(healthy())}), "node1")
