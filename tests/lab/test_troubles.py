"""The table of troubles: each is planted, named on the first screen, and repaired by the command that was printed.

The troubles are in `troubles/`, with their sources. Where a hint leaves something to a person, the trouble declares
that `Choice`; everything else that repairs the cluster is read from the terminal. The lab cannot plant a wrong clock,
a slow disk or a full kernel table.
"""

import os
from pathlib import Path

import pytest

from rehearsal import Lab
from rehearsal.directory import LabDirectory
from runbook.site import Site
from tests.lab.troubles import apps, docker, hosts, mesos, zookeeper
from tests.lab.troubles.terminal import ROWS, Printed, Terminal
from tests.lab.troubles.trouble import Choice, Trouble
from tests.soak.cluster import Cluster
from tests.support.lab.asking import wait_for
from tests.support.lab.chapters import is_settled
from tests.support.paths import CHECKOUT
from tests.support.recorded.cluster.recorder import record

pytestmark = pytest.mark.long(part="troubles")

TROUBLES = [trouble for area in (apps, hosts, zookeeper, mesos, docker) for trouble in area.TROUBLES]
USUAL = ("daemon.not-at-boot", "app.fails-repeatedly", "docker.exited-containers")
"""True warnings about a healthy lab: as in the document, nothing starts ZooKeeper at boot; tests have ended tasks."""


def wait_until_well(cluster: Cluster, site: Site) -> None:
    wait_for(lambda: not cluster.defect() and is_settled(site))


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest, lab: Lab, site: Site) -> Cluster:
    if not is_settled(site):
        request.getfixturevalue("rolled_out")
    return Cluster(lab)


@pytest.fixture
def terminal(site: Site, tmp_path: Path) -> Terminal:
    (tmp_path / "notebooks").symlink_to(CHECKOUT / "notebooks")
    return Terminal(site.file, tmp_path)


def record_if_asked(name: str, site: Site) -> None:
    """Keep the answers of the cluster, as for tests/payloads/troubles."""
    if directory := os.environ.get("RUNBOOK_RECORD_TROUBLES"):
        record(site).save(Path(directory, f"{name}.json"), LabDirectory.default().path)


def choose(choice: Choice | None, cluster: Cluster) -> None:
    if choice:
        print(f"The test chooses, as a person would: {choice.what}")
        choice.make(cluster)


def follow(finding: Printed, terminal: Terminal, cluster: Cluster) -> None:
    assert finding.command
    if finding.host:
        print(cluster.run(finding.host, finding.command))
    else:
        ended = terminal.enter(finding.command)
        assert ended.status == 0, ended.text


@pytest.mark.parametrize("trouble", TROUBLES, ids=lambda trouble: trouble.name)
def test_trouble_is_named_and_its_hint_repairs_it(
    trouble: Trouble, cluster: Cluster, site: Site, terminal: Terminal
) -> None:
    if trouble.daily:
        terminal.daily_check()  # as yesterday's, which has reported the log lines of earlier troubles
    try:
        trouble.plant(cluster)
        wait_for(lambda: trouble.is_there(cluster))
        record_if_asked(trouble.name, site)

        look = terminal.daily_check if trouble.daily else terminal.status
        first, *others = look().findings
        assert (first.id, first.subject) == (trouble.cause, trouble.subject)
        assert trouble.mentions in first.text
        assert first.row <= ROWS

        choose(trouble.before, cluster)
        if trouble.before and not first.command:  # its chapter refused until that choice was made
            first = next(finding for finding in look().findings if finding.id == trouble.cause)
        follow(first, terminal, cluster)
        for finding in others:
            if finding.subject in trouble.also_on and finding.id == trouble.cause:
                follow(finding, terminal, cluster)
        choose(trouble.after, cluster)

        wait_for(lambda: not trouble.is_there(cluster))
        wait_until_well(cluster, site)
        wait_for(lambda: terminal.status().status == 0)
    finally:
        trouble.undo(cluster)
        wait_until_well(cluster, site)


@pytest.mark.usefixtures("cluster")
def test_healthy_lab_has_no_finding_in_status_and_no_problem_in_the_daily_check(terminal: Terminal) -> None:
    """It comes last, so that a whole run also shows that the log lines of past troubles are reported only once."""
    status = terminal.status()
    assert (status.status, status.findings) == (0, [])
    assert not any(item.is_problem for item in terminal.daily_check().findings)
    daily = terminal.daily_check()
    assert daily.status in (0, 3)
    usual = (*USUAL, "authentication.", "backup.")  # the lab's services are open, and it has no backups
    assert [item.text for item in daily.findings if item.is_problem or not item.id.startswith(usual)] == []
