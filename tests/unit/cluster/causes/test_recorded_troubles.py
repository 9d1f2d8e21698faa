"""The rules on the answers of real Mesos 0.28.0 and Marathon 1.1.1, from tests/payloads/troubles."""

from collections.abc import Callable, Iterable
from pathlib import Path

import pytest

from runbook.cluster.causes import ExaminedCluster
from runbook.cluster.causes.diagnosis import check_everything
from runbook.overview.status import ClusterStatus
from runbook.site import Site
from runbook.views.findings import Finding, Severity
from tests.support.recorded.cluster.recording import ClusterRecording, load_all
from tests.support.recorded.cluster.replay import NOT_RECORDED, replay

ARCHIVE = Path(__file__).parents[3] / "payloads/troubles/recordings.tar.xz"

Replayed = Callable[[str], Site]

WELL = ("healthy", "volume-relaunched")
IN_STATUS = {
    "app-too-large": ("app.too-big", "/troubled", "mem"),
    "image-not-in-the-registry": ("app.image-missing", "/troubled", "userland:7"),
    "command-fails": ("app.tasks-fail", "/troubled", "no database"),
    "health-check-is-wrong": ("app.unhealthy", "/troubled", "404"),
    "port-not-offered": ("app.port-not-offered", "/troubled", "32080"),
    "constraint-cannot-be-met": ("app.constraint-unmet", "/troubled", "UNIQUE"),
    "task-outgrows-its-memory": ("app.out-of-memory", "/troubled", "OOMKilled"),
    "uri-cannot-be-fetched": ("app.fetch-fails", "/troubled", "fetch"),
    "port-is-taken": ("daemon.port-taken", "node3", "ncat"),
    "firewall-rejects-a-master": ("daemon.blocked", "node3", "8150"),
    "daemon-killed-for-memory": ("daemon.out-of-memory", "node3", "6.3 MB"),
    "slave-stopped": ("daemon.stopped", "node3", "mesos-slave"),
    "resources-of-a-slave-changed": ("mesos.slave-info-changed", "node3", "Incompatible"),
    "containerizer-missing": ("slave.no-containerizer", "node3", "containerizers"),
    "quorum-is-wrong": ("master.quorum-wrong", "node3", "3"),
    "stray-file-among-the-flags": ("mesos.unknown-flag", "node3", "quorum.bak"),
    "slave-looks-in-another-znode": ("mesos.zk-url-wrong", "node3", "mesos-test"),
    "unit-masked": ("daemon.masked", "node3", "marathon"),
    "registry-not-trusted": ("docker.registry-untrusted", "node3", "8600"),
}
"""For each recording, the id and the subject of the first finding, and a part of its evidence."""
IN_DAILY_CHECK = {
    "unit-not-enabled": ("daemon.not-at-boot", "node3", "marathon"),
    "orphaned-container": (
        "app.orphan-container",
        "node3",
        "mesos-11111111-2222-3333-4444-555555555555-S9.aaaaaaaa-bbbb-cccc-dddd-eeeeeeeeeeee",
    ),
}


@pytest.fixture(scope="module")
def recordings() -> dict[str, ClusterRecording]:
    return load_all(ARCHIVE)


@pytest.fixture
def replayed(recordings: dict[str, ClusterRecording], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Replayed:
    return lambda name: replay(recordings[name], monkeypatch, tmp_path)


def without_gaps(findings: Iterable[Finding]) -> list[Finding]:
    """Leave out the notes that a rule has asked for something that the recording lacks."""

    def is_gap(finding: Finding) -> bool:
        return finding.severity is Severity.UNKNOWN and NOT_RECORDED in finding.evidence

    return [finding for finding in findings if not is_gap(finding)]


def daily_findings(site: Site) -> list[Finding]:
    """Return the findings of all rules, but for a true one about every lab: nothing starts ZooKeeper at boot."""
    with ExaminedCluster(site) as cluster:
        findings = without_gaps(check_everything(cluster))
    return [finding for finding in findings if "crontab starts ZooKeeper" not in finding.evidence]


def assert_first(findings: list[Finding], cause: str, subject: str, evidence: str) -> None:
    assert (findings[0].id, findings[0].subject) == (cause, subject)
    assert evidence in findings[0].evidence


def test_every_recording_is_replayed(recordings: dict[str, ClusterRecording]) -> None:
    assert recordings.keys() == {*WELL, *IN_STATUS, *IN_DAILY_CHECK}


@pytest.mark.parametrize("name", WELL)
def test_cluster_that_is_well_has_no_finding(name: str, replayed: Replayed) -> None:
    site = replayed(name)
    parts = ClusterStatus.ask(site, explain=True).parts
    # The recordings lack systemd's own messages, which are read for a young daemon.
    unwell = [part for part in parts if part.state is not Severity.OK]
    assert all(part.state is Severity.UNKNOWN and f"journalctl: {NOT_RECORDED}" in part.summary for part in unwell)
    assert daily_findings(site) == []


@pytest.mark.parametrize("name", IN_STATUS)
@pytest.mark.slow
def test_status_names_the_cause_first(name: str, replayed: Replayed) -> None:
    status = ClusterStatus.ask(replayed(name), explain=True)
    assert status.exit_status != 0
    assert_first(without_gaps(status.diagnosis), *IN_STATUS[name])


@pytest.mark.parametrize("name", IN_DAILY_CHECK)
def test_daily_check_names_the_cause_first(name: str, replayed: Replayed) -> None:
    assert_first(daily_findings(replayed(name)), *IN_DAILY_CHECK[name])
