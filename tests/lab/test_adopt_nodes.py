"""`runbook adopt` on the shared cluster: its parameters, read back from its nodes."""

from __future__ import annotations

from pathlib import Path

import pytest
from chapters import changed, run_notebook

from rehearsal import Lab
from runbook.findings import Severity
from runbook.operations.adopt import Access, Adoption, adopt
from runbook.services.mysql.steps import data_host
from runbook.site import Site

pytestmark = [pytest.mark.long(part="readings"), pytest.mark.usefixtures("rolled_out")]


@pytest.fixture(scope="module")
def adoption(lab: Lab, site: Site, tmp_path_factory: pytest.TempPathFactory) -> Adoption:
    """The cluster as read from its second node on. The file is written."""
    path = tmp_path_factory.mktemp("adopted") / f"{site.name}.yml"
    result = adopt(
        [lab.nodes[1].address], Access(site.ssh.user, site.ssh.port, site.ssh.key, site.ssh.known_hosts), path
    )
    path.write_text(result.text)
    return result


def test_parameters_are_those_of_the_cluster(site: Site, adoption: Adoption, tmp_path: Path) -> None:
    assert adoption.complete
    assert adoption.site.hosts == site.hosts
    for section in ("zookeeper", "syslog", "marathon", "docker", "registry", "registry_web", "open_ports"):
        assert getattr(adoption.site, section) == getattr(site, section)
    waiver = {"slave": {"allow_cgroup_v2"}}  # the operator's decision, which no host shows
    declared = {"master": {"allowed_flags": [], "flags": {"slave_ping_timeout": "3secs"}}}  # `site` only allows it
    mesos = Site.load(changed(site.file, tmp_path, mesos=declared)).mesos
    assert adoption.site.mesos.model_dump(exclude=waiver) == mesos.model_dump(exclude=waiver)
    assert adoption.site.mysql.host == data_host(site).name
    assert site.apps.keys() <= adoption.site.apps.keys()


def test_verify_finds_no_difference(adoption: Adoption, tmp_path: Path) -> None:
    assert [finding for finding in adoption.findings if finding.severity is Severity.PROBLEM] == []
    for chapter in (1, 2, 3, 4):
        journal = run_notebook(chapter, tmp_path / str(chapter), adoption.site.file, "verify")
        assert journal.statuses.keys() <= {"ok", "skipped"}
        assert [end["outcome"] for end in journal.having("chapter_finished")] == ["ok"]
