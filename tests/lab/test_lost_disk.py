"""The short version of the drill in test_rebuild.py: one backup of all parts, one new node, and a restore.

Backup and restore pass a bastion, so that every kind of stream does.
"""

from contextlib import suppress
from pathlib import Path

import pyrage
import pytest

from rehearsal import Lab, Node
from runbook.cluster.cluster import Cluster
from runbook.errors import ServiceError
from runbook.operations.backup.parts import PARTS
from runbook.operations.bundle.reading import SoftwareBundle
from runbook.services.marathon.client import Marathon
from runbook.services.mesos.client import masters_of
from runbook.services.mesos.questions import slave_registrations
from runbook.site import Site
from runbook.store import Identities, Store
from tests.support.lab.asking import Ask, wait_for
from tests.support.lab.bastion import firewalled
from tests.support.lab.chapters import Operate, changed, is_settled
from tests.support.lab.filling import APP, REPOSITORY, ROWS, contents, empty, fill, without_packages

pytestmark = pytest.mark.long(part="rebuild")

REBUILT = "rpm -q --qf '%{BUILDHOST}\n' mesos docker-engine"


def is_given_up(site: Site, node: Node) -> bool:
    """Return whether Mesos has removed the slave of a node, and its tasks run elsewhere."""
    slaves = slave_registrations(Cluster(site))
    if slaves.problem is not None or node.name in slaves.slaves:
        return False
    with suppress(ServiceError), Marathon.of(site) as marathon:
        has_left = all(task["host"] != node.address for task in marathon.tasks())
        return has_left and all(app["tasksRunning"] == app["instances"] for app in marathon.apps())
    return False


def test_a_node_and_the_data_come_back(operate: Operate, site: Site, lab: Lab, ask: Ask, tmp_path: Path) -> None:
    with masters_of(site) as masters:  # a failover would only take time
        leader = masters.leader().address.partition(":")[0]
    node = next(node for node in lab.nodes[1:] if node.address != leader)  # the first has MySQL and the registry
    (key := tmp_path / "key").write_text(str(identity := pyrage.x25519.Identity.generate()))
    backups, unpacked = tmp_path / "backups", tmp_path / "unpacked"
    gateway = {"address": lab.nodes[0].address, "user": "deploy", "key": str(lab.directory.user_key)}
    behind = changed(site.file, tmp_path, ssh={"gateway": gateway})
    try:
        fill(site, ask, node)
        before = contents(site, ask, node)
        assert (before["rows"], before["running"]) == (ROWS, 1)
        with without_packages(ask, *lab.nodes), firewalled(lab, ask):
            operate("backup", behind, directory=str(backups), recipients=str(identity.to_public()), data=APP)
        backup = Store.open(backups, Identities.of([key])).find("last")
        assert backup.manifest.parts.keys() == {kind.name for kind in PARTS}

        empty(site, ask, node)
        # On a busy machine the loss may cost the leader its session. The next would wait 10 minutes for this slave.
        ask(node, "systemctl stop mesos-slave")
        wait_for(lambda: is_given_up(site, node))
        lab.reset(node)
        SoftwareBundle.of(backup).unpack(unpacked)
        rebuilt = changed(behind, unpacked, software=str(unpacked / "software"))
        with without_packages(ask, node):
            for chapter in (1, 2, 3, 4, 5, 7):  # those that change a node without MySQL and the web UI
                operate(chapter, rebuilt)
        assert ask(node, REBUILT).split() == ["rebuilt-by-runbook"] * 2

        with firewalled(lab, ask):
            source = {"directory": str(backups), "identities": str(key)}
            restored = operate("restore", rebuilt, **source).steps("changed")
            operate(2, rebuilt)  # activates the flag that the fixture `rolled_out` gave to masters
            assert operate("restore", rebuilt, "verify", **source).outcome == "ok"
        assert contents(site, ask, node) == before
        assert restored["registry", f"image {REPOSITORY}:1"]["summary"] == "restored; before: missing"
    finally:
        empty(site, ask, node)
    wait_for(lambda: is_settled(site))
