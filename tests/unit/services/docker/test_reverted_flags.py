"""Chapter 5 configures the slaves, so it reverts their deleted flags as chapter 3 does."""

import json
from dataclasses import asdict
from pathlib import Path

from runbook.engine.undo import host_note
from runbook.engine.undo.life_cycle import FormerSetting, HostUndo
from runbook.services.docker.chapter import DockerHosts
from runbook.site import Site
from tests.support.doubles.marathon import parameters
from tests.support.models.cluster import ModelCluster
from tests.support.models.daemons import install_mesos
from tests.support.models.host import ModelHost, on_models


def test_deleted_lines_of_docker_and_of_the_slave_are_both_reverted(monkeypatch):
    site = Site.parse(parameters(5), Path("x.yml"))
    replaced = {
        "service docker": {"debug": FormerSetting(None, (True,), "earlier")},
        "service mesos-slave": {"gc_delay": FormerSetting(None, ("2days",), "earlier")},
    }
    host = install_mesos(ModelHost(), "mesos-slave", {"gc_delay": "2days"})
    host.write("/etc/docker/daemon.json", '{"debug": true}')
    host.write(host_note.fact().path, json.dumps({"format": 1, **asdict(HostUndo(replaced=replaced))}))
    on_models(monkeypatch, lambda name: host)
    with ModelCluster(site) as cluster:
        reverted = DockerHosts.included(cluster.hosts)._revert_deleted_settings()
    assert reverted.declared(site.hosts[0], "mesos_slave") == {"gc_delay": None}
    assert reverted.declared(site.hosts[0], "docker") == {"debug": None}


def test_a_setting_that_has_its_former_value_again_is_not_reverted(monkeypatch):
    site = Site.parse(parameters(5), Path("x.yml"))
    replaced = {"service docker": {"log-level": FormerSetting(None, (None,), "earlier")}}
    host = install_mesos(ModelHost(), "mesos-slave", {}).write("/etc/docker/daemon.json", "{}")
    host.write(host_note.fact().path, json.dumps({"format": 1, **asdict(HostUndo(replaced=replaced))}))
    on_models(monkeypatch, lambda name: host)
    with ModelCluster(site) as cluster:
        reverted = DockerHosts.included(cluster.hosts)._revert_deleted_settings()
    assert reverted.declared(site.hosts[0], "docker") == {}
