"""Operations on the running cluster: the daily check, the diagnostic bundle and an investigation."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from rehearsal import Lab, Node
from runbook.cluster.cluster import Cluster
from runbook.errors import DriftFound
from runbook.operations.cluster_check import ClusterCheck
from runbook.operations.collect import CollectDiagnostics
from runbook.operations.investigate.chapter import Investigate
from runbook.services.mesos.questions import slave_registrations
from runbook.site import Site
from runbook.views.findings import Severity
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.chapters import Open

pytestmark = pytest.mark.usefixtures("rolled_out")

ELSEWHERE = {"disk_percent": 101, "disk_days": 0, "log_gb_per_day": 1e6, "task_failures": 1e6, "baseline_hours": 0}
"""Thresholds for what depends on this machine and on the tests that ran before."""


def causes(open_chapter: Open, mode: str = "plan", **thresholds: Any) -> dict[str, str]:
    """Check the cluster. Return the host of each finding by its cause, without the notes on earlier tests' logs."""
    check = open_chapter(ClusterCheck, mode, **{**ELSEWHERE, **thresholds})
    check.findings()
    assert check.headroom().gauges
    with pytest.raises(DriftFound):  # on every lab, nothing starts ZooKeeper at boot
        check.finish()
    return {found.cause: found.subject for found in check._examined["health"] if found.severity != Severity.NOTE}


@pytest.fixture
def without_slave(lab: Lab, ask: Ask, site: Site) -> Iterator[Node]:
    """The third node while its slave is stopped. Its tasks continue."""
    node = lab.nodes[2]
    ask(node, "systemctl stop mesos-slave")
    yield node
    ask(node, "systemctl start mesos-slave")
    wait_for(lambda: slave_registrations(Cluster(site)).registered([node.name]).holds)


@pytest.fixture
def without_ssh(lab: Lab, ask: Ask) -> Iterator[Node]:
    """The third node while it refuses SSH."""
    node = lab.nodes[2]
    ask(node, "systemctl stop ssh.service")
    yield node
    ask(node, "systemctl start ssh.service")


def test_healthy_cluster_lacks_only_a_start_of_zookeeper_at_boot(open_chapter: Open) -> None:
    assert list(causes(open_chapter)) == ["a reboot would leave the daemon down"]


@pytest.mark.long(part="chapters")
def test_stopped_slave_and_full_disk_are_drift(open_chapter: Open, without_slave: Node, site: Site) -> None:
    wait_for(lambda: not slave_registrations(Cluster(site)).registered([without_slave.name]).holds)
    found = causes(open_chapter, disk_percent=0)
    assert next(iter(found.items())) == ("the daemon is stopped", without_slave.name)
    assert "the disk is running out of space" in found
    check = open_chapter(ClusterCheck, "verify", **ELSEWHERE)
    check.findings()
    with pytest.raises(DriftFound, match=f"effects: .*{without_slave.name}: the slave is missing"):
        check.finish()


@pytest.mark.long(part="chapters")
def test_bundle_is_complete_without_one_host(open_chapter: Open, without_ssh: Node, site: Site) -> None:
    diagnostics = open_chapter(CollectDiagnostics, "plan", hours=0.2, source_mb=0.5)
    diagnostics.collect()
    diagnostics.finish()
    manifest = json.loads((diagnostics.directory / "collect" / "manifest.json").read_text())
    assert list(manifest["unreachable"]) == [without_ssh.name]
    files = {name.partition("/")[2]: entry for name, entry in manifest["files"].items() if name.startswith("node1/")}
    expected = {"journal.txt", "units.txt", "processes.txt", "configuration.txt", "docker.txt", "zookeeper.txt"}
    assert expected | {"mesos-master-state.json", "marathon-apps.json"} <= files.keys()
    assert "zk_server_state" in (diagnostics.directory / "collect" / "node1" / "zookeeper.txt").read_text()
    secrets = [reference.resolve().reveal() for reference in (site.mysql.password, site.mysql.root_password)]
    texts = [path.read_text() for path in (diagnostics.directory / "collect").rglob("*.*")]
    assert [secret for secret in secrets for text in texts if secret in text] == []


def test_an_investigation_measures_tasks_and_disks_and_reads_a_log(open_chapter: Open, site: Site) -> None:
    incident = open_chapter(Investigate, "plan", app="/mysql")
    (task,) = incident.usage("/mysql").itertuples()
    assert 10 < task.mem_mb < task.mem_limit_mb
    assert f"Starting task {task.task}" in incident.log(task.task, kb=1000)
    assert set(incident.disks().query("mount == '/' and percent > 0").host) == {host.name for host in site.hosts}
    assert incident.show_findings().subject == "/mysql"
    incident.finish()
