"""Upgrades on the running cluster. The later versions are the lab's own packages under another number."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from rehearsal import Lab
from runbook.cluster.cluster import Cluster
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Status
from runbook.errors import ApplyFailed, CheckFailed, GateRefused
from runbook.overview import preflight
from runbook.run.chapter import Chapter
from runbook.services.marathon.client import Marathon
from runbook.services.mesos.master.chapter import MesosMasters
from runbook.services.mesos.questions import master_ensemble
from runbook.services.mesos.slave.chapter import MesosSlaves
from runbook.services.versions.inventory import Inventory
from runbook.services.versions.table import Component
from runbook.site import Site
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import Open, changed

pytestmark = [pytest.mark.long(part="changes"), pytest.mark.usefixtures("operate")]

LATER = "0.28.1-1"
REPACKAGE = r"""
set -e
old=$(ls /opt/lab-repo/current/mesos-0.28.0-*.rpm)
rm -rf /opt/later; mkdir -p /opt/later; cd /opt/later
{
  printf '%s\n' 'Name: mesos' 'Version: 0.28.1' 'Release: 1' 'Summary: later' 'License: MIT' 'AutoReqProv: no' \
    '%define __os_install_post %{nil}' '%description' 'later' '%install' \
    "rpm2archive - < $old | tar -xzf - -C %{buildroot}" '%files'
  rpm -qp --qf '[%{FILEFLAGS:fflags}:%{FILEMODES:perms} %{FILENAMES}\n]' "$old" |
    sed -e 's/^cn:[^ ]*/%config(noreplace)/' -e 's/^:d[^ ]*/%dir/' -e 's/^[a-z]*:[^ ]* //'
} > mesos.spec
rpmbuild -bb --quiet --define '_topdir /opt/later/build' --define '_rpmdir /opt/later/repo' mesos.spec
createrepo_c -q repo
printf '%s\n' '[later]' 'name=later' 'baseurl=file:///opt/later/repo' 'gpgcheck=0' > /etc/yum.repos.d/later.repo
"""


@pytest.fixture
def pinned(site_file: Path, tmp_path: Path) -> Callable[[str], Path]:
    """Write the lab's parameters with another version of Mesos."""
    return lambda version: changed(site_file, tmp_path, mesos={"version": version})


@pytest.fixture
def later_package(lab: Lab, ask: Ask) -> Iterator[None]:
    for node in lab.nodes:
        ask(node, REPACKAGE)
    yield
    for node in lab.nodes:
        ask(node, "rm -rf /opt/later /etc/yum.repos.d/later.repo")


@contextmanager
def closing(chapter: Chapter) -> Iterator[Any]:
    try:
        yield chapter
    finally:
        chapter.close()


def inventory(site: Site) -> Inventory:
    with Hosts.of(site) as hosts:
        return Inventory.ask(hosts)


def tasks(site: Site) -> set[str]:
    with Marathon.of(site) as marathon:
        return {task["id"] for task in marathon.tasks()}


def test_a_skipped_hop_is_refused_with_the_route(site: Site, open_chapter: Open, pinned: Callable[[str], Path]) -> None:
    file, before = pinned("1.4.3-2.0.1"), inventory(site)
    problems = {finding.evidence for finding in preflight.run(Site.load(file)).checks["versions"]}
    assert ["skips 1.0" in evidence for evidence in problems] == [True]
    with (
        closing(open_chapter(MesosMasters, "apply", file, yes=True)) as masters,
        pytest.raises(CheckFailed, match="skips"),
    ):
        masters.install()
    assert inventory(site) == before


@pytest.mark.usefixtures("later_package")
def test_an_interrupted_upgrade_keeps_its_order_and_all_tasks(
    lab: Lab, ask: Ask, site: Site, open_chapter: Open, pinned: Callable[[str], Path]
) -> None:
    def apply(kind: type[Chapter], file: Path, *sections: str, yes: bool = True) -> list[tuple[str, str]]:
        with closing(open_chapter(kind, "apply", file, yes=yes)) as chapter:
            results = [getattr(chapter, section)() for section in sections]
        return [(step.host, step.step) for result in results for step in result.having(Status.CHANGED)]

    file, running = pinned(LATER), tasks(site)
    leader = master_ensemble(Cluster(site)).leader
    standby = next(node for node in lab.nodes if node.name != leader)
    try:
        with pytest.raises(GateRefused, match="upgrade"):
            apply(MesosMasters, file, "install", yes=False)
        with pytest.raises((ApplyFailed, CheckFailed), match=f"must run Mesos {LATER} first"):
            apply(MesosSlaves, file, "install")
        assert set(inventory(site).installed(Component.MESOS).values()) == {site.mesos.version}

        ask(standby, f"yum -y -q install mesos-{LATER}")  # as if a run had died before the restart
        with pytest.raises(CheckFailed, match=f"must run Mesos {LATER} first"):
            apply(MesosSlaves, file, "start")

        made = apply(MesosMasters, file, "install")
        assert {host for host, step in made if step == "service mesos-master"} == {node.name for node in lab.nodes}
        assert (standby.name, "package mesos") not in made
        assert apply(MesosMasters, file, "install", "start") == []
        assert [step for _, step in apply(MesosSlaves, file, "install", "start")] == ["service mesos-slave"] * 3
        after = inventory(site)
        assert set(after.installed(Component.MESOS).values()) == {LATER}
        assert not any(versions.outdated for versions in after.hosts.values())
        assert tasks(site) == running
    finally:
        apply(MesosMasters, site.file, "install", "start")
        apply(MesosSlaves, site.file, "install", "start")
