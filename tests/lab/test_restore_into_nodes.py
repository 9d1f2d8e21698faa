"""docs/how-to/restore.md, by its own blocks: rows on the real MySQL 5.7, and the files of a running app."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from rehearsal import Lab
from rehearsal.waiting import next_second
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.site import Site
from tests.lab.nightly import mysql57
from tests.support import guide
from tests.support.lab.asking import Ask
from tests.support.lab.chapters import changed
from tests.support.lab.restore_desk import Desk

pytestmark = [pytest.mark.long(part="backups"), pytest.mark.usefixtures("operate")]

ORDERS = "SELECT * FROM shop.orders ORDER BY id"


def test_rows_come_back_beside_the_live_ones_or_in_their_place(lab: Lab, tmp_path: Path) -> None:
    with mysql57.running(lab, tmp_path) as server:
        desk = Desk.create(tmp_path / "desk", server.site_file)
        server.sql(*mysql57.SHOP)
        saved = server.sql(ORDERS)
        desk.run("runbook backup parameters/mine.yml --only database")
        accident = next_second()
        server.sql("DELETE FROM shop.orders WHERE id BETWEEN 101 AND 200")
        desk.run("runbook backup parameters/mine.yml --only database")
        with mysql57.writing(server) as writers:
            listing, loading = guide.blocks("restore", "Bring deleted rows back")
            assert {"1,000", "900"} <= set(desk.run(listing).split())
            assert "the time zone of this machine" in desk.run(loading, accident)
            assert "database shop_before exists, and --into overwrites nothing" in desk.run(loading, accident, status=1)
            [copy_back] = guide.blocks("restore", "Bring deleted rows back", "sql")
            server.sql(*copy_back.split(";")[:-1])
        assert server.sql(ORDERS) == [*saved, *sorted(writers.committed)]

        output = desk.run(*guide.blocks("restore", "Plan, then apply"), accident)
        assert "less than an hour old" in output
        assert server.sql(ORDERS) == saved


@pytest.fixture
def wiki(lab: Lab, site: Site, ask: Ask) -> Iterator[None]:
    """An app on node3 that writes to /srv/wiki."""
    node = lab.node("node3")
    app = {
        "id": "/wiki",
        "cmd": "sleep 100000",
        "cpus": 0.1,
        "mem": 32,
        "constraints": [["hostname", "CLUSTER", node.address]],
        "container": {
            "type": "DOCKER",
            "docker": {"image": site.image("userland").tag},
            "volumes": [{"containerPath": "/data", "hostPath": "/srv/wiki", "mode": "RW"}],
        },
    }
    ask(node, "rm -rf /srv/wiki /srv/wiki-before; mkdir -p /srv/wiki; echo saved > /srv/wiki/page")
    with Marathon.of(site) as marathon:
        try:
            follow(marathon, marathon.put(app))
            yield
        finally:
            follow(marathon, marathon.delete("/wiki", force=True))
            ask(node, "rm -rf /srv/wiki /srv/wiki-before")


@pytest.mark.usefixtures("wiki")
def test_files_come_back_beside_a_running_app(lab: Lab, ask: Ask, tmp_path: Path) -> None:
    node, desk = lab.node("node3"), Desk.create(tmp_path / "desk", changed(lab.site_file, tmp_path))
    desk.run("runbook backup parameters/mine.yml --only data --data /wiki")
    accident = next_second()
    ask(node, "rm /srv/wiki/page; echo later > /srv/wiki/new")
    desk.run(*guide.blocks("restore", "Bring deleted files back"), accident)
    assert ask(node, "grep -r . /srv/wiki*").split() == ["/srv/wiki/new:later", "/srv/wiki-before/page:saved"]
