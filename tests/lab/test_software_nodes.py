"""The part `software` and the parameter of that name, with the real rpm and yum of a node."""

import base64
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from rehearsal import Lab, Node
from runbook.engine.hosts import Hosts
from runbook.engine.modes import Status
from runbook.operations.backup.selection import BackupSelection
from runbook.operations.backup.software.coverage import rebuildable
from runbook.operations.backup.software.part import SoftwarePart
from runbook.operations.bundle.reading import SoftwareBundle
from runbook.site import Site
from runbook.steps import Package
from runbook.store import Backup, Recipients, Store
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import Operate

pytestmark = pytest.mark.long(part="chapters")

RPMS = Path(__file__).parents[1] / "payloads" / "rpm"
SAMPLE, TOP = "runbook-sample", "/opt/runbook-sample"
REMOVE = f"""
for name in {SAMPLE} {SAMPLE}-library runbook-rehearsal; do rpm -e $name 2>/dev/null; done
rm -rf {TOP} /var/lib/runbook/artifacts/*/{SAMPLE}*.rpm
"""
DESCRIBE = f"""
rpm -q --scripts --triggers --requires --provides --configfiles {SAMPLE} 2>/dev/null
cd {TOP}; stat -c '%N %A %U %G %s' program hardlink symlink empty settings zk; cat program settings zk
"""


@pytest.fixture
def node(operate: Operate, lab: Lab, ask: Ask) -> Iterator[Node]:
    """A node of the running cluster, without the packages of these tests."""
    ask(lab.nodes[2], REMOVE)
    yield lab.nodes[2]
    ask(lab.nodes[2], REMOVE)


def alone(site: Site, node: Node, package: str, **more: str) -> Site:
    """Return a site of one node, whose only role installs `package`."""
    ssh = {"key": str(site.ssh.key), "known_hosts": str(site.ssh.known_hosts)}
    hosts = [{"name": node.name, "address": node.address, "roles": ["docker"]}]
    parameters = {"name": "alone", "ssh": ssh, "hosts": hosts, "docker": {"package": package}, **more}
    return Site.parse(yaml.safe_dump(parameters), site.file)


def back_up(site: Site, directory: Path) -> Backup:
    with Hosts.of(site) as hosts, Store.create(directory).writer(site.name, Recipients()) as writer:
        writer.parts["software"] = SoftwarePart(hosts, BackupSelection()).save(writer)
        backup = writer.finish()
        assert list(rebuildable(backup, hosts).values()) == [[]]
    return backup


def test_a_package_that_no_file_has_any_more_comes_back(node: Node, site: Site, ask: Ask, tmp_path: Path) -> None:
    for file in RPMS.glob("*.rpm"):
        ask(node, f"echo {base64.b64encode(file.read_bytes()).decode()} | base64 -d > /tmp/{file.name}")
    ask(node, f"rpm -i /tmp/{SAMPLE}*.rpm && rm /tmp/{SAMPLE}*.rpm {TOP}/*manual && echo edited > {TOP}/settings")
    before = ask(node, DESCRIBE)

    backup = back_up(alone(site, node, SAMPLE), tmp_path / "backups")
    assert backup.manifest.parts["software"]["rebuilt"] == [f"{SAMPLE}-1.0-1", f"{SAMPLE}-library-1.0-1"]
    facts = backup.entry(f"software/packages/{SAMPLE}-1.0-1.noarch.rpm").facts
    assert {line.rpartition("/")[2] for line in facts["verify"] if TOP in line} == {"settings", "it's a manual"}

    ask(node, REMOVE)
    SoftwareBundle.of(backup).unpack(tmp_path / "unpacked")
    bare = alone(site, node, SAMPLE, software=str(tmp_path / "unpacked/software"))
    with Hosts.of(bare, mode="apply") as hosts:
        # The site calls it Docker's package only to have it saved. It does not replace the node's Docker.
        step = Package(SAMPLE, "1.0-1", software=bare.saved_software, has_guards=True)
        assert [result.status for _ in range(2) for result in hosts.apply([step])] == [Status.CHANGED, Status.OK]
    assert ask(node, DESCRIBE) == before
    assert ask(node, f"rpm -V {SAMPLE} && rpm -q --qf '%{{BUILDHOST}}' {SAMPLE}") == "rebuilt-by-runbook"


def test_a_repository_gives_the_original_of_the_installed_version(
    node: Node, site: Site, ask: Ask, tmp_path: Path
) -> None:
    ask(node, "yum -y -q install runbook-rehearsal-1.0-1")
    installed = ask(node, query := "rpm -q --qf '%{VERSION} %{INSTALLTID}' runbook-rehearsal")
    backup = back_up(alone(site, node, "runbook-rehearsal"), tmp_path / "backups")
    entry = backup.entry(f"software/packages/{(name := 'runbook-rehearsal-1.0-1.noarch.rpm')}")
    assert entry.sha256 == ask(node, f"find -L /opt/lab-repo/current -name {name} -exec sha256sum {{}} +")[:64]
    assert not entry.facts["rebuilt"]
    assert ask(node, query) == installed
