"""The file that `adopt` writes describes what runs. The chapters' own sections judge it, on models of the hosts."""

from __future__ import annotations

import os
import socket
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import yaml
from adopted_hosts import PRELIMINARY
from drawn_clusters import DrawnCluster
from model_host import on_models

from runbook.errors import ApplyFailed, EndpointUnreachable
from runbook.findings import Finding, Severity
from runbook.operations.adopt import adoption
from runbook.operations.adopt.discovery import Access, Discovery, members
from runbook.operations.adopt.parameters import parameters
from runbook.operations.adopt.survey import HostSurvey
from runbook.remote.hosts import Hosts
from runbook.remote.modes import Status
from runbook.services.common import zookeeper_session
from runbook.services.common.http.client import Endpoint
from runbook.services.docker.chapter import DockerHosts
from runbook.services.marathon.chapter import MarathonChapter
from runbook.services.mesos.chapter import MesosMasters, MesosSlaves
from runbook.services.zookeeper.chapter import ZooKeeper
from runbook.site import Site

PATH = Path("/srv/test.yml")
SEEDS = range(int(os.environ.get("ADOPT_SEEDS", "20")))
SECTIONS = {
    ZooKeeper: ("connection_string", "identities", "server_lines", "start"),
    MesosMasters: ("quorum", "identities", "settings", "start"),
    MesosSlaves: ("start",),
    MarathonChapter: ("start",),
    DockerHosts: ("start",),
}


@dataclass
class Adopted:
    data: dict[str, Any]
    findings: list[Finding]

    @property
    def site(self) -> Site:
        return Site.parse(yaml.safe_dump(self.data, sort_keys=False), PATH)

    def differences(self, mode: str = "plan") -> dict[tuple[str, str], str]:
        """Return the status, summary and diff of each step that is not ok, by host and label."""
        hosts, results = Hosts.of(self.site, mode=mode), []
        for kind, names in SECTIONS.items():
            chapter = kind.included(hosts)
            for name in names:
                try:
                    results += getattr(chapter, name)()
                except ApplyFailed as error:
                    results += error.result
        assert {result.host for result in results} == {host.name for host in hosts}
        others = [result for result in results if result.status is not Status.OK]
        return {(other.host, other.step): f"{other.status}: {other.summary}\n{other.diff}" for other in others}


@pytest.fixture
def adopt(monkeypatch: pytest.MonkeyPatch):
    def refuse(*_: object, **__: object) -> None:
        raise EndpointUnreachable("the models have no network", "none")

    monkeypatch.setattr(socket.socket, "connect", Mock(side_effect=ConnectionRefusedError))
    monkeypatch.setattr(Endpoint, "request", refuse)
    monkeypatch.setattr(zookeeper_session, "session", refuse)
    monkeypatch.setattr(adoption, "left_behind", lambda *_: ())

    def adopt(cluster: DrawnCluster) -> Adopted:
        on_models(monkeypatch, cluster.hosts.__getitem__)
        surveys = [
            HostSurvey.read(PRELIMINARY, ip, cluster.hosts[name].facts()) for name, ip in cluster.addresses.items()
        ]
        discovery = Discovery(surveys)
        discovery.announce(members(surveys), "zookeeper")
        draft = parameters(discovery, Access(), "test", [])
        findings = adoption.describe_hosts(draft, adoption.accepted(draft, PATH)[1], PATH)
        text, _ = adoption.accepted(draft, PATH)
        print(text)
        return Adopted(yaml.safe_load(text), [*draft.findings, *findings])

    return adopt


@pytest.mark.parametrize("seed", SEEDS)
def test_the_plan_is_empty(adopt, seed: int) -> None:
    adopted = adopt(DrawnCluster(seed))
    assert adopted.differences("plan") == {}
    assert adopted.differences("verify") == {}
    assert [finding for finding in adopted.findings if finding.severity is Severity.PROBLEM] == []
    assert adopted.site.without_effect() == []
