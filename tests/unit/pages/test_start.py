"""The start page proposes a first rollout only where it has seen that nothing is installed."""

from pathlib import Path
from typing import Any

import pytest

from runbook.errors import ServiceError
from runbook.hosts.facts import Unknown
from runbook.overview.parts import PartStatus
from runbook.overview.status import ClusterStatus
from runbook.pages import start
from runbook.views.findings import Severity
from tests.support.models.cluster import ModelCluster
from tests.support.models.host import ModelHost

SITE = """\
name: shop
hosts:
  - {name: node1, address: 192.0.2.1, roles: [zookeeper, mesos_master, marathon]}
  - {name: node2, address: 192.0.2.2, roles: [mesos_slave, docker]}
zookeeper: {allow_even: true}
mesos: {master: {allow_even: true}}
"""


def with_script(name: str) -> ModelHost:
    return ModelHost().write(f"/etc/init.d/{name}", "")


class SilentCluster(ModelCluster):
    """No service answers."""

    def answer(self, question: Any, *arguments: Any, **options: Any) -> Any:
        if question.is_derived or question in self.given:
            return super().answer(question, *arguments, **options)
        raise ServiceError("connection refused")


@pytest.mark.parametrize(
    ("hosts", "service", "login", "is_empty"),
    [
        ({}, Severity.PROBLEM, Severity.OK, True),
        ({"node2": with_script("docker")}, Severity.PROBLEM, Severity.OK, True),
        ({"node1": with_script("zookeeper")}, Severity.PROBLEM, Severity.OK, False),
        ({"node2": with_script("mesos-slave")}, Severity.PROBLEM, Severity.OK, False),
        ({"node2": Unknown("timed out")}, Severity.PROBLEM, Severity.OK, False),
        ({}, Severity.PROBLEM, Severity.UNKNOWN, False),
        ({}, Severity.OK, Severity.OK, False),
    ],
)
def test_a_cluster_is_empty_only_if_every_daemon_is_known_to_be_absent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hosts: Any, service: Severity, login: Severity, is_empty: bool
) -> None:
    parts = (PartStatus("ZooKeeper", service, "", {}), PartStatus("hosts", login, "", {}))
    models = {"node1": ModelHost(), "node2": ModelHost(), **hosts}
    monkeypatch.setattr(ClusterStatus, "ask", lambda *_, **__: ClusterStatus("shop", parts))
    monkeypatch.setattr(start, "ExaminedCluster", lambda site: SilentCluster(site, models))
    (tmp_path / "site.yml").write_text(SITE)
    assert start.status(tmp_path / "site.yml").is_empty == is_empty
